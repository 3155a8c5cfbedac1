//! Reads each trunk's minutes of the month and of the day from the CDR history, for its commitment or cap.

use crate::plane::ControlPlane;
use cdr::{Dimension, Period, Store, TotalsQuery};
use jiff::tz::TimeZone;
use primitives::clock::Wall;
use routing::View;
use routing::volumes::MonthlyTrunkVolume;
use schema::{Name, Trunk};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const TRUNK_MINUTES_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// This long after the start of a month is always in the next.
const INTO_NEXT_MONTH_MS: u64 = 32 * 24 * 3_600_000;
/// The same for a day, which has 25 hours when summer time ends.
const INTO_NEXT_DAY_MS: u64 = 26 * 3_600_000;

/// The trunks with a commitment or cap.
pub(crate) fn counted_trunks(view: &View) -> impl Iterator<Item = &Arc<Trunk>> {
    view.trunks().filter(|trunk| trunk.steering().is_some_and(schema::Steering::counts_minutes))
}

/// Keeps routing's volumes current. While the history cannot be read, the last ones apply.
pub(crate) async fn watch(control: &dyn ControlPlane, tables: &raft_store::Handle) {
    let mut is_failing = false;
    loop {
        let view = tables.view();
        if let Some(store) = counted_trunks(&view).next().and_then(|_| control.cdr_store()) {
            let view = Arc::clone(&view);
            let volumes =
                tokio::task::spawn_blocking(move || read(&*store, &view, supervise::now().wall)).await.ok().flatten();
            if !std::mem::replace(&mut is_failing, volumes.is_none()) && is_failing {
                tracing::warn!(
                    "routing: the CDR history cannot be read; commitments and caps use the last known minutes"
                );
            }
            volumes.into_iter().for_each(|volumes| control.quality().volumes.replace(volumes));
        }
        drop(view);
        tokio::time::sleep(TRUNK_MINUTES_REFRESH_INTERVAL).await;
    }
}

fn read(store: &dyn Store, view: &View, now: Wall) -> Option<Vec<(Name, MonthlyTrunkVolume)>> {
    let volume = |trunk: &Arc<Trunk>| {
        let zone = TimeZone::get(&crate::reports::timezone(view.tables(), trunk.account.as_deref())).ok()?;
        let span = |period: Period, into_next_ms: u64| {
            let since = period.start(&zone, now)?;
            Some(since..period.start(&zone, Wall(since.0 + into_next_ms))?)
        };
        let month = span(Period::Month, INTO_NEXT_MONTH_MS)?;
        let day = span(Period::Day, INTO_NEXT_DAY_MS)?;
        let minutes = read_minutes(store, trunk, &month)?;
        let has_daily_cap = trunk.steering().is_some_and(|terms| terms.daily_cap_minutes.is_some());
        let day_minutes = if has_daily_cap { read_minutes(store, trunk, &day)? } else { 0 };
        Some((trunk.name.clone(), MonthlyTrunkVolume { month, minutes, day, day_minutes }))
    };
    counted_trunks(view).map(volume).collect()
}

fn read_minutes(store: &dyn Store, trunk: &Trunk, span: &Range<Wall>) -> Option<u64> {
    let only = vec![(Dimension::EgressTrunk, trunk.name.to_string())];
    let query = TotalsQuery { since: span.start, until: span.end, only, ..TotalsQuery::default() };
    let groups = store.totals(&query).ok()?.groups;
    Some(groups.iter().map(|group| group.measures.duration_ms).sum::<u64>() / 60_000)
}
