//! Availability as time in service, and the list of outages.

use super::{check_parameters, frame};
use crate::ControlPlane;
use crate::permissions::visibility::check_trunk;
use api::{Principal, Problem, Report, ReportQuery, ReportRow, show_time};
use availability::{OutageTimeline, ServiceCondition, ServiceTime, Span, Subject};
use cdr::{Dimension, GroupKey};
use cdr_reports::{MAX_ROWS, Request, Row, TrafficSide};
use primitives::clock::Wall;
use raft_store::Handle;
use schema::Tables;
use schema::tables::IndexTerm;
use std::collections::BTreeSet;

pub(super) fn timeline(control: &dyn ControlPlane, tables: &Handle, now: Wall) -> OutageTimeline {
    // In this order, a span that is being replicated is in at least one of the two.
    let mut spans = control.pending_spans();
    spans.extend(tables.availability().spans());
    OutageTimeline::new(spans, now)
}

/// The trunks or accounts that a report covers even without calls, because a dead trunk gets none.
pub(super) fn subjects(tables: &Tables, request: &Request) -> Vec<GroupKey> {
    let (known, keys): (&[Dimension], Vec<GroupKey>) = if request.side() == TrafficSide::Vendor {
        let takes_calls = tables.trunks().values().filter(|trunk| trunk.egress.is_some());
        let keys = takes_calls.map(|trunk| GroupKey {
            egress_trunk: trunk.name.to_string(),
            vendor: trunk.account.as_deref().unwrap_or_default().to_owned(),
            ..GroupKey::default()
        });
        (&[Dimension::EgressTrunk, Dimension::Vendor], keys.collect())
    } else {
        let keys = tables.accounts().values().map(|it| GroupKey { payer: it.name.to_string(), ..GroupKey::default() });
        (&[Dimension::Payer], keys.collect())
    };
    let by = request.dimensions();
    if !by.iter().all(|dimension| known.contains(dimension)) {
        return Vec::new();
    }
    let is_selected = |key: &&GroupKey| request.only.iter().all(|(dimension, value)| key.get(*dimension) == value);
    keys.iter().filter(is_selected).map(|key| key.project(&by)).collect()
}

/// The time of each row's trunk or account, followed by the total.
pub(super) fn service_times(tables: &Tables, timeline: &OutageTimeline, rows: &[Row]) -> Vec<ServiceTime> {
    let (mut times, mut total, mut counted) = (Vec::new(), ServiceTime::default(), BTreeSet::new());
    for Row { key, figures, search, .. } in rows {
        let subject = match figures.side {
            TrafficSide::Vendor => Subject::Trunk(key.egress_trunk.as_str().into()),
            TrafficSide::Customer => Subject::Account(key.payer.as_str().into()),
        };
        let mut needed = vec![subject.clone()];
        needed
            .extend((figures.side == TrafficSide::Customer && has_users(tables, &key.payer)).then_some(Subject::Users));
        let time = timeline.service_time(&needed, search.since.unwrap_or_default()..search.until.unwrap_or_default());
        // Grouping by destination repeats a trunk's time in several rows.
        if counted.insert((subject, search.since)) {
            total += time;
        }
        times.push(time);
    }
    times.push(total);
    times
}

fn has_users(tables: &Tables, account: &str) -> bool {
    tables.users().count(IndexTerm::Account(account)) > 0
}

pub(super) fn show(row: &mut ReportRow, time: ServiceTime) {
    row.availability = time.percent();
    if row.availability.is_some() {
        (row.downtime_seconds, row.outages) = (Some(time.down_ms as f64 / 1_000.0), Some(time.outages));
    }
}

/// The outages, oldest first. An account has its own and its trunks'. Those of the cluster match every filter.
pub(super) fn list(
    control: &dyn ControlPlane,
    tables: &Handle,
    principal: &Principal,
    mut query: ReportQuery,
    now: Wall,
) -> Result<Report, Problem> {
    let view = tables.view();
    query.account = principal.account_filter(query.account.take())?;
    principal.account_filter(query.vendor.clone())?;
    check_trunk(&view, principal, query.trunk.as_deref())?;
    check_parameters(&query, &["trunk", "vendor"])?;
    let (range, report) = frame(view.tables(), &query, now)?;
    let row = |span: &Span| {
        let (account, trunk) = match &span.subject {
            Subject::Cluster => (None, None),
            Subject::Users => (query.account.as_deref().filter(|name| has_users(view.tables(), name)), None),
            Subject::Trunk(name) => (view.trunk(name).and_then(|trunk| trunk.account.as_deref()), Some(&**name)),
            Subject::Account(name) => (Some(&**name), None),
        };
        let filters = [(&query.account, account), (&query.vendor, trunk.and(account)), (&query.trunk, trunk)];
        let is_selected = filters.iter().all(|(wanted, value)| wanted.is_none() || wanted.as_deref() == *value);
        (is_selected || span.subject == Subject::Cluster).then(|| ReportRow {
            started: Some(show_time(span.since)),
            ended: span.until.map(show_time),
            downtime_seconds: (span.condition != ServiceCondition::NotMeasured)
                .then(|| span.until.unwrap_or(now).0.saturating_sub(span.since.0) as f64 / 1_000.0),
            account: account.map(str::to_owned),
            trunk: trunk.map(str::to_owned),
            cause: Some(span.condition.label().to_owned()),
            ..ReportRow::default()
        })
    };
    let timeline = timeline(control, tables, now);
    let mut rows: Vec<_> = timeline.outages(range.since..range.until).filter_map(row).take(MAX_ROWS + 1).collect();
    if rows.len() > MAX_ROWS {
        return Err(Problem::new(400, format!("more than {MAX_ROWS} outages; shorten the range")));
    }
    rows.sort_by_cached_key(|row| row.started.clone());
    let columns = ["started", "ended", "downtime_seconds", "account", "trunk", "cause"].map(str::to_owned).to_vec();
    Ok(Report { columns, rows, ..report })
}
