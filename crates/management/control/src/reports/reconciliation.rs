//! Reads a partner's uploaded CDR file and compares it with the CDR store. The `cdr-reports` crate does the comparison.

use crate::cdr_search::problem;
use crate::imports::workbook;
use crate::reports::{complete_until, in_slot, times, timezone, with_store};
use crate::{ControlPlane, Upload};
use api::{Problem, ReconcileQuery, ReconciliationDifference, ReconciliationFinding, show_time};
use cdr::Amount;
use cdr_reports::reconcile::{CallDiscrepancy, DiscrepancyCause, Reconciliation, ReconciliationPartner};
use importer::{Calls, ImportOptions, PartnerCallList, ReadOptions};
use primitives::clock::Wall;
use schema::Tables;
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;
use supervise::AccountConcurrencyLimiter;

/// The most concurrent reconciliations. Each may hold a million calls.
const MAX_CONCURRENT_RECONCILIATIONS: usize = 1;

static RECONCILIATION_SLOTS: LazyLock<AccountConcurrencyLimiter> =
    LazyLock::new(|| AccountConcurrencyLimiter::new(MAX_CONCURRENT_RECONCILIATIONS, 0, 0));

/// Compares a partner's file with our CDRs. The result reveals costs, so the caller must not serve it to a customer.
///
/// # Errors
/// The query or the file is invalid or ambiguous, or the CDR store is unavailable.
pub async fn reconcile(
    control: &dyn ControlPlane,
    tables: &raft_store::Handle,
    query: ReconcileQuery,
    profile: ImportOptions,
    upload: Upload,
) -> Result<api::Reconciliation, Problem> {
    let file = query.file.clone().unwrap_or_else(|| "the body".to_owned());
    let (party, period) = scope(tables.view().tables(), query)?;
    with_store(control, RECONCILIATION_SLOTS.acquire(None), move |store| {
        let theirs = read(Calls::new(Path::new(&file)), profile, upload)?;
        let result = cdr_reports::reconcile::reconcile(store, &party, &theirs, period).map_err(problem)?;
        let mut notes = notes(&theirs, &result);
        let lag = complete_until(store, result.period.start, result.period.end);
        notes.extend(lag.map(|time| format!("the CDR store is behind: our calls after {time} may be missing")));
        Ok(present(result, notes))
    })
    .await
}

/// Compares the CDRs of another switch with what our tables would do. The result reveals costs.
///
/// # Errors
/// The file is invalid or ambiguous, or the node is busy with another comparison.
pub async fn simulate(
    tables: &raft_store::Handle,
    query: api::MigrationQuery,
    profile: ImportOptions,
    upload: Upload,
) -> Result<api::MigrationCheck, Problem> {
    let view = tables.view();
    in_slot(RECONCILIATION_SLOTS.acquire(None), move || {
        let file = read(Calls::of_switch(Path::new(query.file.as_deref().unwrap_or("the body"))), profile, upload)?;
        if file.calls.is_empty() {
            return Err(Problem::new(422, "the file has no answered calls").hint("check its column of durations"));
        }
        let mut result = crate::reports::migration::check(&view, &file, query.current_rates.then(api::now));
        result.differences.retain(|_| query.differences);
        result.notes.extend(file_notes(&file));
        let lacking = ["amount", "vendor", "cost"]
            .into_iter()
            .filter(|field| file.report.columns.iter().all(|(_, it)| *it != Some(field)));
        result.notes.extend(lacking.map(|field| format!("the file has no column `{field}`, so that is not compared")));
        Ok(result)
    })
    .await
}

fn scope(tables: &Tables, query: ReconcileQuery) -> Result<(ReconciliationPartner, Option<Range<Wall>>), Problem> {
    let unknown = |field: &str, kind: &str, name: &str| {
        Problem::new(404, format!("there is no {kind} `{name}`"))
            .field(field)
            .hint(format!("`tandem {kind}s` lists them"))
    };
    let account = |field: &str, name: &str| match tables.accounts().get(name) {
        Some(_) => Ok(timezone(tables, Some(name))),
        None => Err(unknown(field, "account", name)),
    };
    let (zone, party) = match (query.payer, query.vendor, query.carrier) {
        (Some(name), None, None) => (account("payer", &name)?, ReconciliationPartner::Payer(name)),
        (None, Some(name), None) => (account("vendor", &name)?, ReconciliationPartner::Vendor(name)),
        (None, None, Some(name)) => {
            let trunk = tables.trunks().get(name.as_str()).ok_or_else(|| unknown("carrier", "trunk", &name))?;
            (timezone(tables, trunk.account.as_deref()), ReconciliationPartner::Carrier(name))
        }
        _ => return Err(Problem::new(400, "exactly one of `payer`, `vendor` and `carrier` must name the partner")),
    };
    match (&query.since, &query.until) {
        (None, None) => Ok((party, None)),
        (Some(_), Some(_)) => {
            let now = api::now();
            let range = times(query.since, query.until, now).resolve(&zone, now).map_err(problem)?;
            Ok((party, Some(range.since..range.until)))
        }
        _ => Err(Problem::new(400, "a period needs both `since` and `until`")),
    }
}

fn read(reader: Calls, profile: ImportOptions, upload: Upload) -> Result<PartnerCallList, Problem> {
    let reading = ReadOptions { profile, workbook: Some(Box::new(workbook::parse)), ..ReadOptions::default() };
    let mut reader = reader.with(reading);
    upload.feed(|bytes| {
        reader.feed(bytes);
        reader.has_failed()
    })?;
    reader.finish().map_err(|errors| Problem::of_tables(&errors))
}

/// How a file was read.
fn file_notes(theirs: &PartnerCallList) -> Vec<String> {
    let columns = theirs.report.columns.iter().filter_map(|(header, field)| Some(format!("{header}={}", (*field)?)));
    let mut notes = vec![format!("columns: {}", columns.collect::<Vec<_>>().join(", "))];
    notes.extend(theirs.report.notes.iter().cloned());
    if theirs.unanswered > 0 {
        notes.push(format!("calls skipped because they have no duration and no charge: {}", theirs.unanswered));
    }
    notes
}

fn notes(theirs: &PartnerCallList, result: &Reconciliation) -> Vec<String> {
    let mut notes = file_notes(theirs);
    if theirs.calls.iter().all(|call| call.amount.is_none()) {
        notes.push("the file has no column `amount`, so its amounts are estimated at our rates".to_owned());
    }
    let seconds = result.offset_ms.unsigned_abs() / 1_000;
    if seconds > 0 {
        let direction = if result.offset_ms > 0 { "ahead of" } else { "behind" };
        let is_zone = seconds >= 1_740 && (seconds + 60) % 900 <= 120;
        let cause = if is_zone { "its time zone is probably not the given one" } else { "a clock is probably wrong" };
        let offset = format!("{}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60);
        notes.push(format!("the file's times are {offset} {direction} ours and were corrected; {cause}"));
    }
    notes
}

fn present(result: Reconciliation, notes: Vec<String>) -> api::Reconciliation {
    let findings = result.subtotals.iter().map(|((finding, cause), subtotal)| ReconciliationFinding {
        finding: finding.name().to_owned(),
        cause: cause_name(*cause),
        calls: subtotal.calls,
        difference: subtotal.amount.to_string(),
    });
    api::Reconciliation {
        since: show_time(result.period.start),
        until: show_time(result.period.end),
        clock_offset_seconds: result.offset_ms / 1_000,
        their_calls: result.theirs.calls,
        their_amount: result.theirs.amount.to_string(),
        our_calls: result.ours.calls,
        our_amount: result.ours.amount.to_string(),
        matched: result.matched.calls,
        rounding: result.matched.amount.to_string(),
        disputed: result.disputed().to_string(),
        findings: findings.collect(),
        currency: result.currency.unwrap_or_default(),
        differences: result.differences.iter().map(difference).collect(),
        notes,
    }
}

fn cause_name(cause: Option<DiscrepancyCause>) -> String {
    cause.map_or("unknown", DiscrepancyCause::name).to_owned()
}

fn difference(difference: &CallDiscrepancy) -> ReconciliationDifference {
    let (their, our) = (difference.theirs.as_ref(), difference.ours.as_ref());
    let our_number = || our?.numbers.iter().rfind(|number| !number.is_empty());
    ReconciliationDifference {
        finding: difference.finding.name().to_owned(),
        cause: cause_name(difference.cause),
        time: their.map(|call| call.time).or(our.map(|call| call.started)).map(show_time).unwrap_or_default(),
        called: their.map(|call| &call.called).or_else(our_number).map(ToString::to_string).unwrap_or_default(),
        line: their.map(|call| call.line),
        id: our.map(|call| call.id.to_string()),
        their_seconds: their.map(|call| call.duration_ms.div_ceil(1_000)),
        our_seconds: our.map(|call| call.duration_ms.div_ceil(1_000)),
        our_billed_seconds: our.map(|call| call.billed_seconds),
        their_amount: their.and_then(|call| call.amount).map(|amount| Amount(amount).to_string()),
        our_amount: our.map(|call| call.amount.to_string()),
        difference: difference.amount.to_string(),
    }
}
