//! Serves reports from the CDR store. The `cdr-reports` crate does the calculations.

mod customer;
pub mod degradation;
pub mod filters;
pub(crate) mod migration;
mod outages;
pub mod reconciliation;

use crate::ControlPlane;
use crate::cdr_search::{problem, switched_off};
use crate::memory::{self, JobKind};
use api::{Principal, Problem, ReportQuery, ReportRow, show_time};
use cdr::{Dimension, Filter, OutcomeFilter, Period, Store};
use cdr_reports::{
    BundleCredit, FeeRevenue, Kind as Sums, Request, Row, TimeRange, TimeRangeInput, TrafficFigures, TrafficSide,
};
use ledger::EntryKind;
use ledger::credit::{Calendar, Day};
use primitives::clock::Wall;
use schema::Tables;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;
use supervise::{AccountConcurrencyLimiter, ConcurrencyPermit};

/// The most concurrent reports for the provider's tokens, and for accounts' tokens. One account gets half.
const MAX_CONCURRENT_REPORTS: usize = 4;
/// How long a request waits for a running job to finish.
const REPORT_SLOT_TIMEOUT: Duration = Duration::from_secs(10);
/// How far the store may be behind before a result says so.
const REPORT_CDR_LAG_WARNING_MS: u64 = 60_000;

pub(crate) static REPORT_SLOTS: LazyLock<AccountConcurrencyLimiter> = LazyLock::new(|| {
    AccountConcurrencyLimiter::new(MAX_CONCURRENT_REPORTS, MAX_CONCURRENT_REPORTS, MAX_CONCURRENT_REPORTS / 2)
});

const REPORT_GROUPING_PERIODS: [(&str, Period); 3] =
    [("hour", Period::Hour), ("day", Period::Day), ("month", Period::Month)];

/// What a report is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReportKind {
    /// Volume and quality.
    Traffic,
    /// What customers pay.
    Spend,
    /// Revenue and cost.
    Profit,
    /// The time in service of trunks or customers.
    Availability,
    /// The list of outages.
    Outages,
    /// One account's incoming and missed calls.
    Incoming,
    /// The channels that one account uses and needs.
    Channels,
}

/// Computes a report. A token of an account gets only that account's figures, and no profit.
///
/// # Errors
/// The query is invalid or not permitted, or the CDR store is unavailable.
pub async fn report(
    control: &dyn ControlPlane,
    tables: &raft_store::Handle,
    principal: &Principal,
    kind: ReportKind,
    query: ReportQuery,
) -> Result<api::Report, Problem> {
    let now = api::now();
    let kind = match kind {
        ReportKind::Traffic => Sums::Traffic,
        ReportKind::Spend => Sums::Spend,
        ReportKind::Profit => Sums::Profit,
        ReportKind::Availability => Sums::Availability,
        ReportKind::Outages => return outages::list(control, tables, principal, query, now),
        ReportKind::Incoming => return customer::incoming(control, tables, principal, query, now).await,
        ReportKind::Channels => return customer::channels(control, tables, principal, query, now).await,
    };
    let mut request = request(tables.view().tables(), principal, kind, query, now)?;
    if kind == Sums::Profit {
        let resold = tables.ledger().list_resold_accounts(tables.view().tables());
        request.resellers =
            resold.iter().map(|(account, reseller)| (account.to_string(), reseller.to_string())).collect();
        request.bundle_credits = bundle_credits(tables, &request, now).await?;
        request.fees = read_fees(tables, &request, now).await?;
    }
    let timeline = (kind == Sums::Availability).then(|| {
        request.always_listed = outages::subjects(tables.view().tables(), &request);
        outages::timeline(control, tables, now)
    });
    let view = tables.view();
    with_store(control, REPORT_SLOTS.acquire(principal.account.as_deref()), move |store| {
        let mut report = request.run(store, now).map_err(problem)?;
        // A menu is no trunk, and its time in service would dilute the total.
        report.rows.retain(|row| timeline.is_none() || !schema::Trunk::names_local_party(&row.key.egress_trunk));
        let total = |(currency, sums): (String, TrafficFigures)| ReportRow {
            currency: Some(currency).filter(|currency| !currency.is_empty()),
            ..figures(kind, &sums)
        };
        let times = timeline.map(|timeline| outages::service_times(view.tables(), &timeline, &report.rows));
        let mut shown = api::Report {
            since: show_time(report.range.since),
            until: show_time(report.range.until),
            counts: if request.side() == TrafficSide::Vendor { "attempts" } else { "calls" }.to_owned(),
            columns: columns(&request),
            rows: report.rows.into_iter().map(|one| row(&request, one)).collect(),
            totals: report.totals.into_iter().map(total).collect(),
            complete_until: complete_until(store, report.range.since, report.range.until),
            timezone: request.timezone,
            account_timezones: !request.account_zones.is_empty(),
        };
        for (row, time) in shown.rows.iter_mut().chain(&mut shown.totals).zip(times.into_iter().flatten()) {
            outages::show(row, time);
        }
        if shown.rows.iter().chain(&shown.totals).any(|row| row.calls_without_cost.is_some()) {
            shown.columns.push("calls_without_cost".to_owned());
        }
        Ok(shown)
    })
    .await
}

/// The range of a report that is in one time zone, and the report without its columns and rows.
fn frame(tables: &Tables, query: &ReportQuery, now: Wall) -> Result<(TimeRange, api::Report), Problem> {
    let account = query.account.as_deref().or(query.vendor.as_deref());
    if let Some(name) = account.filter(|name| tables.accounts().get(*name).is_none()) {
        return Err(Problem::new(404, format!("there is no account `{name}`")));
    }
    let timezone = query.timezone.clone().unwrap_or_else(|| timezone(tables, account));
    let range = times(query.since.clone(), query.until.clone(), now).resolve(&timezone, now).map_err(problem)?;
    let (since, until) = (show_time(range.since), show_time(range.until));
    Ok((range, api::Report { since, until, timezone, counts: "calls".to_owned(), ..api::Report::default() }))
}

/// Rejects the groupings and filters that a report would ignore.
fn check_parameters(query: &ReportQuery, supported: &[&str]) -> Result<(), Problem> {
    let ReportQuery { by, ingress_trunk, vendor, trunk, destination, .. } = query;
    let all = [
        ("by", by),
        ("ingress_trunk", ingress_trunk),
        ("vendor", vendor),
        ("trunk", trunk),
        ("destination", destination),
    ];
    let other = all.into_iter().find(|(name, value)| value.is_some() && !supported.contains(name));
    other.map_or(Ok(()), |(name, _)| Err(Problem::parameter(name, format!("this report does not take `{name}`"))))
}

/// The bundle credits of the days that a report may cover in any time zone.
async fn bundle_credits(
    tables: &raft_store::Handle,
    request: &Request,
    now: Wall,
) -> Result<Vec<BundleCredit>, Problem> {
    let (range, view) = (request.times.resolve(&request.timezone, now).map_err(problem)?, tables.view());
    let mut accounts = tables.ledger().bundle_users();
    accounts.retain(|name| request.only.iter().all(|(by, value)| *by != Dimension::Payer || **value == **name));
    let mut credits = Vec::new();
    for name in accounts {
        let Some(account) = view.account(&name) else { continue };
        let mut calendar = Calendar::of(account.timezone.as_deref());
        let days = Day((calendar.day(range.since).0 - 2).max(0))..Day(calendar.day(range.until).0 + 3);
        let entries = tables.entries(&name, days, None, usize::MAX).await;
        for entry in entries.map_err(|error| Problem::new(503, error.to_string()))? {
            let EntryKind::Bundle { name: bundle, .. } = entry.item else { continue };
            credits.push(BundleCredit {
                account: name.to_string(),
                bundle: bundle.to_string(),
                day: calendar.start(entry.day)..calendar.start(Day(entry.day.0 + 1)),
                amount: cdr::Amount(entry.amount.0),
                currency: account.currency.to_string(),
            });
        }
    }
    Ok(credits)
}

/// The fees in a report's range. Each keeps its date in the report's time zone, so that a month has its own fees.
async fn read_fees(tables: &raft_store::Handle, request: &Request, now: Wall) -> Result<Vec<FeeRevenue>, Problem> {
    let view = tables.view();
    let mut accounts = tables.ledger().fee_payers();
    accounts.retain(|name| request.only.iter().all(|(by, value)| *by == Dimension::Payer && **value == **name));
    let mut fees = Vec::new();
    for name in accounts {
        let Some(account) = view.account(&name) else { continue };
        let zone = request.account_zones.get(&*name).unwrap_or(&request.timezone);
        let range = request.times.resolve(zone, now).map_err(problem)?;
        let mut calendar = Calendar::of(Some(zone));
        let days = calendar.day(range.since)..Day(calendar.day(range.until).0 + 1);
        let entries = tables.entries(&name, days, None, usize::MAX).await;
        for entry in entries.map_err(|error| Problem::new(503, error.to_string()))? {
            if matches!(entry.item, EntryKind::Fee { .. }) {
                fees.push(FeeRevenue {
                    account: name.to_string(),
                    at: calendar.start(entry.day),
                    amount: cdr::Amount(-entry.amount.0),
                    currency: account.currency.to_string(),
                });
            }
        }
    }
    Ok(fees)
}

/// Runs a job with the CDR store on a blocking thread at low priority, once it has its slot.
pub(crate) async fn with_store<T: Send + 'static>(
    control: &dyn ControlPlane,
    slot: impl Future<Output = ConcurrencyPermit> + Send,
    job: impl FnOnce(&dyn Store) -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let store = control.cdr_store().ok_or_else(switched_off)?;
    in_slot(slot, move || job(&*store)).await
}

/// Runs a job at low priority and within the memory budget, once it has a slot.
pub(crate) async fn in_slot<T: Send + 'static>(
    slot: impl Future<Output = ConcurrencyPermit> + Send,
    job: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let Ok(slot) = tokio::time::timeout(REPORT_SLOT_TIMEOUT, slot).await else {
        metrics::counter!("tandem_queue_full_total", "queue" => "reports").increment(1);
        return Err(Problem::new(503, "this node is busy with other reports").hint("try again later"));
    };
    let job = tokio::task::spawn_blocking(move || {
        let _held = (slot, raft_store::LowThreadPriorityGuard::begin());
        memory::within_budget(JobKind::Query, job)
    });
    job.await.map_err(|error| Problem::new(500, format!("internal error: {error}")))?
}

/// The time after which CDRs of a range may be missing from the store, unless it is up to date.
pub(crate) fn complete_until(store: &dyn Store, since: Wall, until: Wall) -> Option<String> {
    let complete = store.complete_until().unwrap_or(since);
    let is_behind = complete < until && complete.0.saturating_add(REPORT_CDR_LAG_WARNING_MS) < api::now().0;
    is_behind.then_some(complete.max(since)).into_iter().chain(store.first_loss(since..until)).min().map(show_time)
}

/// Replaces ages such as `7d` by times.
pub(crate) fn times(since: Option<String>, until: Option<String>, now: Wall) -> TimeRangeInput {
    let time = |text: String| api::span_ms(&text).map_or(text, |age| show_time(Wall(now.0.saturating_sub(age))));
    TimeRangeInput { since: since.map(time), until: until.map(time) }
}

/// The time zone of an account; UTC if it has none.
pub(crate) fn timezone(tables: &Tables, account: Option<&str>) -> String {
    let account = account.and_then(|name| tables.accounts().get(name));
    account.and_then(|account| account.timezone.as_deref()).unwrap_or("UTC").to_owned()
}

/// The dimensions by name. A customer's trunk is the one that its calls come from.
const fn dimensions(is_customer: bool) -> &'static [(&'static str, Dimension)] {
    use Dimension::{Destination, EgressTrunk, IngressTrunk, Payer, Vendor};
    if is_customer {
        &[("account", Payer), ("trunk", IngressTrunk), ("destination", Destination)]
    } else {
        &[
            ("account", Payer),
            ("ingress_trunk", IngressTrunk),
            ("vendor", Vendor),
            ("trunk", EgressTrunk),
            ("destination", Destination),
        ]
    }
}

fn request(
    tables: &Tables,
    principal: &Principal,
    kind: Sums,
    query: ReportQuery,
    now: Wall,
) -> Result<Request, Problem> {
    if kind == Sums::Profit {
        principal.require_staff("this report")?;
    }
    let ReportQuery { by, since, until, timezone: zone, account, ingress_trunk, vendor, trunk, destination } = query;
    let account = principal.account_filter(account)?;
    let known = dimensions(principal.account.is_some()).iter().map(|(name, dimension)| (*name, Some(*dimension)));
    let known = Vec::from_iter(known.chain((kind == Sums::Traffic).then_some(("sip_code", None))));
    let (by, period) = grouping(by.as_deref().unwrap_or_default(), &known)?;
    let (by_sip_code, by) = (by.contains(&None), by.into_iter().flatten().collect());
    let mut request = Request { kind, times: times(since, until, now), by, by_sip_code, period, ..Request::default() };
    if zone.is_none() && account.is_none() && request.by.contains(&Dimension::Payer) {
        let zones = tables.accounts().values().filter_map(|it| Some((&it.name, it.timezone.as_deref()?)));
        request.account_zones = zones.map(|(name, zone)| (name.to_string(), zone.to_owned())).collect();
    }
    request.timezone = zone.unwrap_or_else(|| timezone(tables, account.as_deref().or(vendor.as_deref())));
    let conditions = [
        ("account", account),
        ("ingress_trunk", ingress_trunk),
        ("vendor", vendor),
        ("trunk", trunk),
        ("destination", destination),
    ];
    request.customer_trunks = principal.account.as_deref().map(|account| {
        let own = tables.trunks().values().filter(|trunk| trunk.account.as_deref() == Some(account));
        own.map(|trunk| trunk.name.to_string()).collect()
    });
    for (name, value) in conditions.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        let is_foreign = name == "trunk" && request.customer_trunks.as_ref().is_some_and(|own| !own.contains(&value));
        match dimensions(principal.account.is_some()).iter().find(|(known, _)| *known == name && !is_foreign) {
            Some((_, dimension)) => request.only.push((*dimension, value)),
            None => principal.require_staff("this filter").map_err(|problem| problem.field(name))?,
        }
    }
    Ok(request)
}

fn grouping<D: Copy + PartialEq>(text: &str, known: &[(&str, D)]) -> Result<(Vec<D>, Option<Period>), Problem> {
    let (mut by, mut period) = (Vec::new(), None);
    for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        if let Some((_, dimension)) = known.iter().find(|(name, _)| *name == word) {
            if !by.contains(dimension) {
                by.push(*dimension);
            }
        } else if let Some((_, named)) = REPORT_GROUPING_PERIODS.iter().find(|(name, _)| *name == word) {
            if period.replace(*named).is_some() {
                return Err(Problem::parameter("by", "a report has one period").hint("choose hour, day or month"));
            }
        } else {
            let names: Vec<&str> =
                known.iter().map(|(name, _)| *name).chain(REPORT_GROUPING_PERIODS.map(|(name, _)| name)).collect();
            let hint = format!("choose from {}", names.join(", "));
            return Err(Problem::parameter("by", format!("cannot group by `{word}`")).hint(hint));
        }
    }
    Ok((by, period))
}

fn columns(request: &Request) -> Vec<String> {
    let period =
        REPORT_GROUPING_PERIODS.iter().filter(|(_, period)| request.period == Some(*period)).map(|(name, _)| *name);
    let known = dimensions(request.customer_trunks.is_some());
    let name = |dimension| known.iter().find(|(_, known)| *known == dimension).map_or("currency", |(name, _)| *name);
    let figures: &[&str] = match request.kind {
        Sums::Traffic => &["attempts", "answered", "asr", "ner", "acd_seconds", "pdd_ms", "mos", "minutes"],
        Sums::Spend => &["charges", "billed_minutes", "spend"],
        Sums::Profit => &["charges", "billed_minutes", "revenue", "cost", "profit", "margin"],
        Sums::Availability if request.side() == TrafficSide::Customer => {
            &["attempts", "availability", "ner", "pdd_ms", "downtime_seconds", "outages"]
        }
        Sums::Availability => &["attempts", "failures", "availability", "ner", "pdd_ms", "downtime_seconds", "outages"],
    };
    period
        .chain(request.dimensions().into_iter().map(name))
        .chain(request.by_sip_code.then_some("sip_code"))
        .chain(figures.iter().copied())
        .map(Into::into)
        .collect()
}

fn row(request: &Request, Row { period, key, figures: sums, search }: Row) -> ReportRow {
    let (grouped, is_customer) = (request.dimensions(), request.customer_trunks.is_some());
    let value = |dimension| grouped.contains(&dimension).then(|| key.get(dimension).to_owned());
    ReportRow {
        account: value(Dimension::Payer),
        ingress_trunk: value(Dimension::IngressTrunk).filter(|_| !is_customer),
        vendor: value(Dimension::Vendor),
        trunk: value(if is_customer { Dimension::IngressTrunk } else { Dimension::EgressTrunk }),
        destination: value(Dimension::Destination),
        currency: value(Dimension::Currency),
        sip_code: search.sip_code,
        search: Some(parameters(search)),
        ..dated(figures(request.kind, &sums), request.period, period)
    }
}

/// Adds the `name` of a row's period.
fn dated(row: ReportRow, period: Option<Period>, name: Option<String>) -> ReportRow {
    match period {
        Some(Period::Hour) => ReportRow { hour: name, ..row },
        Some(Period::Day) => ReportRow { day: name, ..row },
        Some(Period::Month) => ReportRow { month: name, ..row },
        None => row,
    }
}

fn figures(kind: Sums, figures: &TrafficFigures) -> ReportRow {
    let (sums, none) = (&figures.sums, ReportRow::default());
    let attempts = Some(figures.attempts());
    let (charges, billed_minutes) = (Some(sums.charges), figures.billed_minutes());
    match kind {
        Sums::Traffic => ReportRow {
            attempts,
            answered: Some(figures.answered()),
            asr: figures.asr(),
            ner: figures.ner(),
            acd_seconds: figures.acd_seconds(),
            pdd_ms: figures.pdd_ms(),
            mos: figures.mos(),
            minutes: figures.minutes(),
            ..none
        },
        Sums::Spend => ReportRow { charges, billed_minutes, spend: Some(sums.revenue.to_string()), ..none },
        Sums::Profit => ReportRow {
            charges,
            billed_minutes,
            revenue: Some(sums.revenue.to_string()),
            cost: Some(sums.cost.to_string()),
            profit: Some(figures.profit().to_string()),
            margin: figures.margin(),
            calls_without_cost: (sums.uncosted > 0).then_some(sums.uncosted),
            ..none
        },
        Sums::Availability => ReportRow {
            attempts,
            failures: (figures.side == TrafficSide::Vendor).then_some(sums.trunk_failures),
            ner: figures.ner(),
            pdd_ms: figures.pdd_ms(),
            ..none
        },
    }
}

/// The query parameters of the CDR search with a row's filter.
fn parameters(filter: Filter) -> BTreeMap<String, String> {
    let outcome = filter.outcome.map(|outcome| match outcome {
        OutcomeFilter::Answered => "answered",
        OutcomeFilter::Failed => "failed",
        OutcomeFilter::Final => "final",
    });
    let all = [
        ("since", filter.since.map(show_time)),
        ("until", filter.until.map(show_time)),
        ("charged_to", filter.payer),
        ("ingress_trunk", filter.ingress_trunk),
        ("vendor", filter.vendor),
        ("egress_trunk", filter.egress_trunk),
        ("destination", filter.destination),
        ("sip_code", filter.sip_code.map(|code| code.to_string())),
        ("outcome", outcome.map(str::to_owned)),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}
