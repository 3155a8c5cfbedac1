//! The state and traffic of all trunks, and of one.

use super::issue::{self, HealthIssue};
use super::quality;
use super::snapshots::{self, known, shown};
use super::snippets::{UNKNOWN_VALUE_DASH, account_url, clock, figure, trunk_url};
use super::status::ClusterSnapshot;
use crate::chart::{self, RankingBar, SeriesColour, float};
use crate::list::{Cell, Column, List};
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply, row_url, url};
use api::{Problem, Scope, Severity};
use cdr_reports::TrafficFigures;
use control::findings::trunks::check_trunk;
use control::reports::degradation::{CallQualitySurvey, QualitySubject, QualitySubjectKind, recent};
use maud::{Markup, html};
use schema::RowKey;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The trunk that the path names.
pub(super) fn named(cx: &Cx) -> Result<Arc<schema::Trunk>, Problem> {
    let name = cx.param("name");
    cx.view().trunk(name).cloned().ok_or_else(|| Problem::new(404, format!("there is no trunk `{name}`")))
}

/// Until when a trunk is out of service, in words; `None` if it is in service.
fn outage(cx: &Cx, trunk: &schema::Trunk) -> Option<String> {
    let until = trunk.disabled_until.filter(|_| !trunk.disabled);
    trunk.is_disabled(api::now()).then(|| until.map_or_else(|| "further notice".to_owned(), |until| clock(cx, until)))
}

/// A trunk's state in a word or two.
fn state(
    cx: &Cx,
    survey: Option<&CallQualitySurvey>,
    row: &schema::Trunk,
    trunk: &api::Trunk,
) -> (StatusColour, String) {
    let gateways =
        |state: &str| trunk.gateways.iter().filter(|gateway| gateway.show_state(&gateway.state) == state).count();
    let (tone, state) = match outage(cx, row) {
        Some(until) => return (StatusColour::Info, format!("Out until {until}")),
        None if gateways("down") > 0 && gateways("down") == trunk.gateways.len() => (StatusColour::Bad, "Down"),
        None if trunk.registered == Some(false) => (StatusColour::Bad, "Not registered"),
        None if is_degraded(survey, &row.name) => (StatusColour::Warn, "Degraded"),
        None if gateways("down") > 0 => (StatusColour::Warn, "Partly down"),
        None if trunk.channels_limit.is_some_and(|limit| trunk.channels_used >= limit) => (StatusColour::Warn, "Full"),
        None if gateways("up") > 0 => (StatusColour::Good, "Up"),
        None if trunk.channels_used > 0 => (StatusColour::Good, "In use"),
        None => (StatusColour::Neutral, "Idle"),
    };
    (tone, state.to_owned())
}

fn is_degraded(survey: Option<&CallQualitySurvey>, name: &str) -> bool {
    let mut current = survey.iter().flat_map(|survey| &survey.degradations).filter(|found| found.until.is_none());
    current.any(|found| found.subject.name == name && subjects(name).contains(&found.subject))
}

fn subjects(name: &str) -> [QualitySubject; 2] {
    [QualitySubjectKind::EgressTrunk, QualitySubjectKind::IngressTrunk]
        .map(|kind| QualitySubject { kind, name: name.to_owned() })
}

/// The last hour's figures of a trunk's busier direction.
fn last_hour(survey: &CallQualitySurvey, name: &str) -> Option<TrafficFigures> {
    let figures = |subject: QualitySubject| Some(subject.figures(recent(survey.trends.get(&subject)?)));
    subjects(name).into_iter().filter_map(figures).max_by_key(TrafficFigures::attempts)
}

fn channels(trunk: &api::Trunk) -> String {
    let used = ui::count(trunk.channels_used.into());
    trunk.channels_limit.map_or_else(|| used.clone(), |limit| format!("{used} of {}", ui::count(limit.into())))
}

pub(super) async fn list(cx: Cx) -> Reply {
    let (status, survey) = tokio::join!(snapshots::status(&cx), snapshots::survey(&cx));
    let (status, survey, view) = (status?, known(survey.as_ref()), cx.view());
    // The tables name the trunks, so that a new one is listed before the next reading.
    let unread = api::Trunk::default();
    let mut trunks: Vec<_> = view.trunks().map(|row| (row, status.trunk(&row.name).unwrap_or(&unread))).collect();
    trunks.sort_by_cached_key(|(row, trunk)| {
        let worst = check_trunk(&view, trunk, api::now()).first().map(|trouble| trouble.severity);
        let worst = worst.or(is_degraded(survey, &row.name).then_some(Severity::Warning));
        (worst.is_none(), worst, Reverse(trunk.channels_used), row.name.clone())
    });
    let row = |(row, trunk): (&Arc<schema::Trunk>, &api::Trunk)| {
        let ((tone, state), hour) =
            (state(&cx, survey, row, trunk), survey.and_then(|survey| last_hour(survey, &row.name)));
        let direction = match (row.ingress.is_some(), row.takes_calls()) {
            (true, true) => "In and out",
            (true, false) => "In",
            (false, _) => "Out",
        };
        vec![
            Cell::text(&*row.name).link(trunk_url(&row.name)),
            Cell::badge(tone, state),
            Cell::text(direction),
            Cell::text(row.account.as_deref().unwrap_or_default()),
            Cell::text(channels(trunk)).sort_key(trunk.channels_used.into()),
            status.cps(trunk).map_or_else(Cell::none, |cps| Cell::number(format!("{cps:.1}"))),
            Cell::count(hour.map_or(0, |hour| hour.attempts())),
            Cell::percent(hour.and_then(|hour| hour.ner())),
            Cell::percent(hour.and_then(|hour| hour.asr())),
        ]
    };
    let [direction, account] = ["Direction", "Account"].map(|name| Column::text(name).wide_only());
    let [cps, calls, ner, asr] = ["CPS", "Last hour", "NER", "ASR"].map(|name| Column::number(name).wide_only());
    let columns = [
        Column::text("Trunk"),
        Column::text("State"),
        direction,
        account,
        Column::number("Channels"),
        cps,
        calls,
        ner,
        asr,
    ];
    let list = List::new("trunks", columns)
        .empty("No trunks yet", "A trunk connects a carrier or a customer's PBX.")
        .live()
        .render(&cx, trunks.into_iter().map(row))?;
    let actions = html! {
        @if cx.may(Scope::Tables) {
            (ui::link_button("/config/new/trunk", "Add a trunk")) (ui::primary_link("/new/carrier", "Add carrier"))
        }
    };
    cx.page_with("Trunks", actions, html! { (ui::live("missing", ui::missing(&status.cluster.missing))) (list) })
}

pub(super) async fn page(cx: Cx) -> Reply {
    let row = named(&cx)?;
    let (status, reading) = tokio::join!(snapshots::status(&cx), snapshots::survey(&cx));
    let (status, name) = (status?, &*row.name);
    let unread = api::Trunk { name: name.to_owned(), ..api::Trunk::default() };
    let (trunk, subjects) = (status.trunk(name).unwrap_or(&unread), subjects(name));
    let findings = check_trunk(&cx.view(), trunk, api::now());
    let mut troubles = Vec::from_iter(findings.iter().map(|finding| HealthIssue::from_finding(&cx, finding)));
    if let Some(survey) = known(reading.as_ref()) {
        troubles.extend(quality::troubles(&cx, survey, |found| subjects.contains(&found.subject)));
    }
    troubles.iter_mut().for_each(|trouble| trouble.href = None);
    troubles.sort_by_key(|trouble| trouble.severity);
    let is_urgent = troubles.iter().any(|trouble| trouble.severity < Severity::Notice);
    let body = html! {
        @if !troubles.is_empty() {
            (ui::card(if is_urgent { "Needs attention" } else { "Notices" }, issue::list(&troubles)))
        }
        (super::addresses::card(&cx, &row))
        (ui::columns(html! {
            (ui::card("Now", now(&cx, &status, known(reading.as_ref()), &row, trunk)))
            @if !trunk.gateways.is_empty() { (ui::card("Gateways", gateways(trunk))) }
            (rejected(trunk))
        }))
        (shown(reading.as_ref(), |survey| traffic(&cx, survey, &subjects)))
    };
    let actions = html! {
        (ui::link_button(url("/calls", &[("trunk", name)]), "Calls"))
        @if cx.may(Scope::Tables) && row.takes_calls() { (ui::link_button(crate::test_call::link(name), "Test call")) }
        (ui::link_button(row_url(&RowKey::Trunk(row.name.clone())), "Settings"))
        @if cx.may(Scope::Tables) && row.is_disabled(api::now()) {
            (ui::action(&cx, format!("{}/enable", trunk_url(name)), "Return to service", StatusColour::Info))
        } @else if cx.may(Scope::Tables) && row.takes_calls() {
            (ui::primary_link(format!("{}/disable", trunk_url(name)), "Take out of service"))
        }
    };
    cx.page_with(format!("Trunk {name}"), actions, ui::live("trunk", body))
}

fn traffic(cx: &Cx, survey: &CallQualitySurvey, subjects: &[QualitySubject; 2]) -> Markup {
    let titles = ["Calls to the trunk", "Calls from the trunk"];
    let used: Vec<_> = subjects.iter().zip(titles).filter(|(subject, _)| survey.trends.contains_key(subject)).collect();
    html! {
        @for (subject, title) in &used { h2.section { (title) } (quality::figures(cx, survey, subject)) }
        @if used.is_empty() { (ui::card("Traffic", quality::figures(cx, survey, &subjects[0]))) }
    }
}

fn now(
    cx: &Cx,
    status: &ClusterSnapshot,
    survey: Option<&CallQualitySurvey>,
    row: &schema::Trunk,
    trunk: &api::Trunk,
) -> Markup {
    let (tone, state) = state(cx, survey, row, trunk);
    let channels = html! {
        a href=(url("/live", &[("trunk", &row.name)])) { (channels(trunk)) " in use" }
        @if let Some(limit) = trunk.channels_limit {
            @let share = f64::from(trunk.channels_used) / f64::from(limit.max(1));
            " " (ui::meter(share, if share < 0.8 { StatusColour::Info } else { StatusColour::Warn }, ""))
        }
    };
    let cps_limit = trunk.cps_limit.map(|limit| format!(" of {limit}")).unwrap_or_default();
    let account = html! { @if let Some(name) = &row.account { a href=(account_url(name)) { (name) } } @else { (UNKNOWN_VALUE_DASH) } };
    ui::facts(&[
        ("State", ui::badge(tone, state)),
        ("Channels", channels),
        ("Calls per second", html! { (figure(status.cps(trunk), 1, &cps_limit)) }),
        ("Account", account),
    ])
}

fn gateways(trunk: &api::Trunk) -> Markup {
    let tone = |state: &str| match state {
        "up" => StatusColour::Good,
        "down" => StatusColour::Bad,
        _ => StatusColour::Neutral,
    };
    html! {
        ul.gateways {
            @for gateway in &trunk.gateways {
                li {
                    span.mono { (gateway.address) }
                    div.row {
                        @for seen in &gateway.sites {
                            @let state = gateway.show_state(&seen.state);
                            @let why = seen.why.as_deref().filter(|_| state != "up").unwrap_or(state);
                            (ui::badge(tone(state), format!("{}: {why}", seen.site)))
                        }
                    }
                }
            }
        }
    }
}

fn rejected(trunk: &api::Trunk) -> Markup {
    let mut counts = BTreeMap::<&str, u64>::new();
    for (reason, count) in trunk.nodes.iter().flat_map(|share| &share.rejected) {
        *counts.entry(reason).or_default() += count;
    }
    let mut counts: Vec<_> = counts.into_iter().filter(|(_, count)| *count > 0).collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let bar = |&(reason, count): &(&str, u64)| RankingBar {
        label: ui::capitalised(&reason.replace('_', " ")),
        href: None,
        value: float(count),
        text: ui::count(count),
        colour: SeriesColour::Bad,
    };
    html! {
        @if !counts.is_empty() {
            (ui::card("Rejected since the nodes started", chart::bars(counts.iter().map(bar))))
        }
    }
}
