//! Reads each trunk's minutes of the month from the CDR history, for its commitment or cap.

use crate::plane::ControlPlane;
use cdr::{Dimension, Period, Store, TotalsQuery};
use jiff::tz::TimeZone;
use primitives::clock::Wall;
use routing::View;
use routing::volumes::MonthlyTrunkVolume;
use schema::{Name, Trunk};
use std::sync::Arc;
use std::time::Duration;

const TRUNK_MINUTES_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// This long after the start of a month is always in the next.
const INTO_NEXT_MONTH_MS: u64 = 32 * 24 * 3_600_000;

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
        let since = Period::Month.start(&zone, now)?;
        let until = Period::Month.start(&zone, Wall(since.0 + INTO_NEXT_MONTH_MS))?;
        let only = vec![(Dimension::EgressTrunk, trunk.name.to_string())];
        let groups = store.totals(&TotalsQuery { since, until, only, ..TotalsQuery::default() }).ok()?.groups;
        let minutes = groups.iter().map(|group| group.measures.duration_ms).sum::<u64>() / 60_000;
        Some((trunk.name.clone(), MonthlyTrunkVolume { month: since..until, minutes }))
    };
    counted_trunks(view).map(volume).collect()
}
