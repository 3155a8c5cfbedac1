//! The reports on one account: its incoming calls, and its use of channels.

use super::{
    REPORT_GROUPING_PERIODS, REPORT_SLOTS, check_parameters, complete_until, dated, frame, grouping, with_store,
};
use crate::ControlPlane;
use crate::cdr_search::problem;
use crate::permissions::visibility::check_trunk;
use api::{Principal, Problem, Report, ReportQuery, ReportRow};
use cdr::Period;
use cdr_reports::{channels, incoming};
use primitives::clock::Wall;
use raft_store::Handle;

/// Confines the query to the principal's account, and returns the account that it is about.
fn account(principal: &Principal, query: &mut ReportQuery) -> Result<String, Problem> {
    query.account = principal.account_filter(query.account.take())?;
    query.account.clone().ok_or_else(|| Problem::parameter("account", "this report needs an account"))
}

fn columns(period: Option<Period>, others: &[&str]) -> Vec<String> {
    let period =
        REPORT_GROUPING_PERIODS.iter().filter(|(_, known)| period == Some(*known)).map(|(name, _)| (*name).to_owned());
    period.chain(others.iter().map(|name| (*name).to_owned())).collect()
}

fn hundredths(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

pub(super) async fn incoming(
    control: &dyn ControlPlane,
    tables: &Handle,
    principal: &Principal,
    mut query: ReportQuery,
    now: Wall,
) -> Result<Report, Problem> {
    let account = account(principal, &mut query)?;
    check_parameters(&query, &["by"])?;
    let (mut names, period) = grouping(query.by.as_deref().unwrap_or("did"), &[("did", "did"), ("user", "user")])?;
    let by = incoming::IncomingCallsGrouping { did: names.contains(&"did"), user: names.contains(&"user"), period };
    names.sort_unstable();
    names.extend(["attempts", "answered", "missed", "minutes"]);
    let columns = columns(period, &names);
    let (range, report) = frame(tables.view().tables(), &query, now)?;
    with_store(control, REPORT_SLOTS.acquire(principal.account.as_deref()), move |store| {
        let (rows, total) = incoming::report(store, &account, &range, by).map_err(problem)?;
        let shown = |row: incoming::IncomingCallsRow| ReportRow {
            did: row.did,
            user: row.user,
            attempts: Some(row.answered + row.missed),
            answered: Some(row.answered),
            missed: Some(row.missed),
            minutes: Some(hundredths(row.talk_ms as f64 / 60_000.0)),
            ..dated(ReportRow::default(), period, row.period)
        };
        let complete_until = complete_until(store, range.since, range.until);
        Ok(Report {
            columns,
            totals: vec![shown(total)],
            rows: rows.into_iter().map(shown).collect(),
            complete_until,
            ..report
        })
    })
    .await
}

pub(super) async fn channels(
    control: &dyn ControlPlane,
    tables: &Handle,
    principal: &Principal,
    mut query: ReportQuery,
    now: Wall,
) -> Result<Report, Problem> {
    let account = account(principal, &mut query)?;
    check_trunk(&tables.view(), principal, query.trunk.as_deref())?;
    check_parameters(&query, &["by", "trunk"])?;
    let (_, period) = grouping::<()>(query.by.as_deref().unwrap_or_default(), &[])?;
    let columns = columns(period, &["attempts", "peak_calls", "refused", "busy_hour", "erlangs", "channels_needed"]);
    let (range, report) = frame(tables.view().tables(), &query, now)?;
    with_store(control, REPORT_SLOTS.acquire(principal.account.as_deref()), move |store| {
        let (rows, total) = channels::report(store, (&account, query.trunk), &range, period).map_err(problem)?;
        let shown = |row: channels::ChannelUsageRow| ReportRow {
            channels_needed: Some(row.channels_needed()),
            attempts: Some(row.calls),
            peak_calls: Some(row.peak),
            refused: Some(row.refused),
            busy_hour: row.busy_hour,
            erlangs: Some(hundredths(row.erlangs)),
            ..dated(ReportRow::default(), period, row.period)
        };
        let complete_until = complete_until(store, range.since, range.until);
        Ok(Report {
            columns,
            totals: vec![shown(total)],
            rows: rows.into_iter().map(shown).collect(),
            complete_until,
            ..report
        })
    })
    .await
}
