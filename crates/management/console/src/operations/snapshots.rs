//! The readings of live state and of the CDR store that all open consoles share.

use super::poll_cache::{PollCache, PollFn, PollResult, PollTiming};
use super::status::ClusterSnapshot;
use crate::{Cx, ui};
use api::Problem;
use cdr::{Period, Store, Totals, TotalsQuery};
use control::billing::exposure::{self, FraudExposure};
use control::reports::degradation::CallQualitySurvey;
use control::{ControlPlane, cdr_search};
use ledger::credit::Money;
use maud::{Markup, html};
use primitives::clock::Wall;
use schema::Name;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most live calls in one reading. Each is asked for its state, so this bounds the work of the nodes.
pub(super) const MAX_LIVE_CALLS_PER_SNAPSHOT: usize = 2_000;
pub(super) const HOUR_MS: u64 = 3_600_000;

const fn pace(shortest: u64, longest: u64, linger: u64, wait_ms: u64) -> PollTiming {
    let rest = (Duration::from_secs(shortest), Duration::from_secs(longest));
    PollTiming { rest, linger: Duration::from_secs(linger), wait: Duration::from_millis(wait_ms) }
}

/// It lingers so that the overview's chart has no gap after a look at another page.
const STATUS_POLLING: PollTiming = pace(2, 3, 600, 8_000);
const CALLS_POLLING: PollTiming = pace(1, 5, 10, 8_000);
/// For what a page can show later, rather than wait for.
const AUXILIARY_POLLING: PollTiming = pace(3, 30, 120, 40);
/// Reading findings mostly waits for other nodes, which is no reason for a long rest during an incident.
const FINDINGS_POLLING: PollTiming = pace(3, 5, 120, 40);

/// The state that the operator's pages keep between requests.
#[derive(Default)]
struct SnapshotCache {
    status: PollCache<ClusterSnapshot>,
    survey: PollCache<CallQualitySurvey>,
    day: PollCache<LastDayCallTotals>,
    calls: PollCache<api::Calls>,
    spending: PollCache<LiveCallSpending>,
    rejections: PollCache<api::Rejections>,
    findings: PollCache<api::Findings>,
}

fn shared(cx: &Cx) -> Arc<SnapshotCache> {
    Arc::clone(cx.app.page_state.lock().get_or_insert_default::<Arc<SnapshotCache>>())
}

/// Shows a reading, or why there is none. The rest of the page works either way.
pub(super) fn shown<T>(reading: Option<&PollResult<T>>, show: impl FnOnce(&T) -> Markup) -> Markup {
    match reading {
        Some(Ok(value)) => show(value),
        Some(Err(problem)) => ui::notice(ui::StatusColour::Warn, ui::sentence(&problem.error)),
        None => html! { p.chart-empty { "Reading the CDRs…" } },
    }
}

/// The value of a reading, if there is one.
pub(super) fn known<T>(reading: Option<&PollResult<T>>) -> Option<&T> {
    reading?.as_deref().ok()
}

fn required<T>(reading: Option<PollResult<T>>) -> PollResult<T> {
    reading.unwrap_or_else(|| Err(Problem::new(503, "the nodes have not responded yet").hint("reload the page")))
}

pub(super) fn store(control: &dyn ControlPlane) -> Result<Arc<dyn Store>, Problem> {
    control.cdr_store().ok_or_else(cdr_search::switched_off)
}

pub(super) async fn status(cx: &Cx) -> PollResult<ClusterSnapshot> {
    let control = cx.control_arc();
    let reader: PollFn<ClusterSnapshot> = Arc::new(move |runtime, previous| {
        let at = api::now();
        let (cluster, trunks) = runtime.block_on(async { tokio::join!(control.cluster(), control.trunks()) });
        Ok(ClusterSnapshot::new(at, cluster?, trunks?.trunks, previous))
    });
    required(shared(cx).status.get("", STATUS_POLLING, reader).await)
}

/// The trunks of the latest reading, and the nodes that it omits.
pub(crate) async fn trunk_states(cx: &Cx) -> Result<(Arc<Vec<api::Trunk>>, Vec<api::Missing>), Problem> {
    let status = status(cx).await?;
    Ok((Arc::clone(&status.trunks), status.cluster.missing.clone()))
}

pub(super) async fn survey(cx: &Cx) -> Option<PollResult<CallQualitySurvey>> {
    let control = cx.control_arc();
    let reader: PollFn<CallQualitySurvey> = Arc::new(move |_, previous| {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        CallQualitySurvey::take(&*store(&*control)?, api::now(), previous).map_err(cdr_search::problem)
    });
    shared(cx).survey.get("", AUXILIARY_POLLING, reader).await
}

/// All calls of the last 24 hours, by hour.
pub(super) struct LastDayCallTotals {
    pub(super) since: Wall,
    pub(super) totals: Totals,
}

pub(super) async fn day(cx: &Cx) -> Option<PollResult<LastDayCallTotals>> {
    let control = cx.control_arc();
    let reader: PollFn<LastDayCallTotals> = Arc::new(move |_, _| {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        let until = Wall((api::now().0 / HOUR_MS + 1) * HOUR_MS);
        let since = Wall(until.0.saturating_sub(24 * HOUR_MS));
        let query = TotalsQuery { since, until, period: Some(Period::Hour), ..TotalsQuery::default() };
        Ok(LastDayCallTotals { since, totals: store(&*control)?.totals(&query).map_err(cdr_search::problem)? })
    });
    shared(cx).day.get("", AUXILIARY_POLLING, reader).await
}

/// Up to [`MAX_LIVE_CALLS_PER_SNAPSHOT`] live calls.
pub(super) async fn calls(cx: &Cx, account: Option<&str>, trunk: Option<&str>) -> PollResult<api::Calls> {
    let (control, key) = (cx.control_arc(), format!("{account:?} {trunk:?}"));
    let (account, trunk) = (account.map(str::to_owned), trunk.map(str::to_owned));
    let filter =
        api::CallFilter { account, trunk, limit: Some(MAX_LIVE_CALLS_PER_SNAPSHOT), ..api::CallFilter::default() };
    let reader: PollFn<api::Calls> = Arc::new(move |runtime, _| runtime.block_on(control.calls(filter.clone())));
    required(shared(cx).calls.get(&key, CALLS_POLLING, reader).await)
}

/// What live calls cost.
pub(super) struct LiveCallSpending {
    pub(super) exposures: Vec<FraudExposure>,
    /// Whether `exposures` covers only some of the calls.
    pub(super) is_sample: bool,
    /// The cost so far of all live calls, per account.
    pub(super) running: BTreeMap<Name, Money>,
    pub(super) missing: Vec<api::Missing>,
}

/// Live calls, with as many as possible of those that `account` pays for. The nodes' filter by account misses the calls
/// that it only forwards, so that filter is used only to add to an incomplete listing.
async fn paid_calls(control: &dyn ControlPlane, account: Option<&str>) -> Result<api::Calls, Problem> {
    let filter = api::CallFilter { limit: Some(MAX_LIVE_CALLS_PER_SNAPSHOT), ..api::CallFilter::default() };
    let mut page = control.calls(filter.clone()).await?;
    if let Some(account) = account.filter(|_| page.more) {
        page.calls.retain(|call| !call.involves(account));
        page.calls.extend(control.calls(api::CallFilter { account: Some(account.to_owned()), ..filter }).await?.calls);
    }
    Ok(page)
}

/// The spending of one account, or of all.
pub(super) async fn spending(cx: &Cx, account: Option<&str>) -> PollResult<LiveCallSpending> {
    let (control, tables, only) = (cx.control_arc(), cx.tables().clone(), account.map(str::to_owned));
    let reader: PollFn<LiveCallSpending> = Arc::new(move |runtime, _| {
        let is_wanted = |name: &str| only.as_deref().is_none_or(|only| only == name);
        let view = tables.view();
        let names = view.tables().accounts().values().map(|account| account.name.clone());
        let names = names.filter(|name| is_wanted(name)).collect();
        let (calls, running) = runtime
            .block_on(async { tokio::join!(paid_calls(&*control, only.as_deref()), control.running_costs(names)) });
        let api::Calls { calls, more, missing, .. } = calls?;
        let mut exposures = exposure::of(&view, &calls, api::now());
        exposures.retain(|exposure| is_wanted(&exposure.account));
        Ok(LiveCallSpending { exposures, is_sample: more, running: running?.costs, missing })
    });
    required(shared(cx).spending.get(account.unwrap_or_default(), CALLS_POLLING, reader).await)
}

pub(super) async fn rejections(cx: &Cx) -> Option<PollResult<api::Rejections>> {
    let control = cx.control_arc();
    let reader: PollFn<api::Rejections> = Arc::new(move |runtime, _| runtime.block_on(control.rejections()));
    shared(cx).rejections.get("", AUXILIARY_POLLING, reader).await
}

/// The findings of `tandem doctor`, if they are already there.
pub(super) async fn findings(cx: &Cx) -> Option<PollResult<api::Findings>> {
    read_findings(cx, FINDINGS_POLLING).await
}

pub(super) async fn awaited_findings(cx: &Cx) -> PollResult<api::Findings> {
    required(read_findings(cx, PollTiming { wait: STATUS_POLLING.wait, ..FINDINGS_POLLING }).await)
}

async fn read_findings(cx: &Cx, pace: PollTiming) -> Option<PollResult<api::Findings>> {
    let control = cx.control_arc();
    let reader: PollFn<api::Findings> = Arc::new(move |runtime, _| runtime.block_on(control.doctor()));
    shared(cx).findings.get("", pace, reader).await
}
