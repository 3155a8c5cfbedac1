//! The overview: the cluster's load, its sites and nodes, and what is wrong now.

use super::issue::{self, HealthIssue};
use super::snapshots::{self, HOUR_MS, LastDayCallTotals, known, shown};
use super::snippets::{UNKNOWN_VALUE_DASH, clock, counted, figure};
use super::status::ClusterSnapshot;
use crate::chart::{self, Chart, SeriesColour, float};
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply};
use cdr::Measures;
use cdr_reports::{TrafficFigures, TrafficSide};
use control::findings::cluster::{is_down, nodes_by_site};
use control::reports::degradation::{CallQualitySurvey, LAST_HOUR_FIRST_QUARTER_INDEX, recent};
use maud::{Markup, html};
use primitives::clock::Wall;

/// The troubles that are shown before the operator asks for all.
const MAX_OVERVIEW_ISSUES: usize = 6;

pub(super) async fn page(cx: Cx) -> Reply {
    let (status, survey, day, findings) =
        tokio::join!(snapshots::status(&cx), snapshots::survey(&cx), snapshots::day(&cx), snapshots::findings(&cx));
    let (status, survey) = (status?, known(survey.as_ref()));
    let troubles =
        known(findings.as_ref()).map(|found| super::doctor::to_issues(&cx, found, survey)).unwrap_or_default();
    let body = html! {
        // Until the cluster declares a silent node down, nothing else explains why its calls are not counted.
        @if !status.cluster.nodes.iter().any(is_down) { (ui::missing(&status.cluster.missing)) }
        (stats(&cx, &status, survey))
        div.split {
            (ui::card("Needs attention", attention(&cx, &troubles, survey.is_some(), findings.is_some())))
            (ui::card("Sites and nodes", sites(&status.cluster)))
        }
        (ui::columns(html! {
            (ui::card("Live calls by site", live_chart(&cx, &status)))
            (ui::card("Calls per hour", shown(day.as_ref(), |day| day_chart(&cx, day))))
        }))
    };
    cx.page("Overview", html! { (crate::checklist::while_unused(&cx)) (ui::live("overview", body)) })
}

fn stats(cx: &Cx, status: &ClusterSnapshot, survey: Option<&CallQualitySurvey>) -> Markup {
    let nodes = &status.cluster.nodes;
    let up = nodes.iter().filter(|node| !is_down(node)).count();
    let sites = nodes_by_site(&status.cluster);
    let sites_up = sites.values().filter(|nodes| nodes.iter().any(|node| !is_down(node))).count();
    let calls = ui::count(nodes.iter().filter_map(|node| node.calls).sum());
    let registered = counted(nodes.iter().filter_map(|node| node.registrations).sum::<u64>(), "registration");
    let cps = figure(status.samples.back().and_then(|sample| sample.cps), 1, "");
    let cps_trend =
        chart::sparkline("CPS", SeriesColour::Series(0), status.samples.iter().filter_map(|sample| sample.cps));
    let hour = TrafficFigures {
        side: TrafficSide::Customer,
        sums: survey.map(|survey| recent(&survey.total)).unwrap_or_default(),
    };
    let ended = match survey {
        Some(survey) => {
            format!(
                "{} since {}",
                counted(hour.attempts(), "call"),
                clock(cx, survey.quarter(LAST_HOUR_FIRST_QUARTER_INDEX))
            )
        }
        None => "CDRs not read yet".to_owned(),
    };
    let pdd = figure(hour.pdd_ms().map(|ms| float(ms) / 1_000.0), 1, " s");
    ui::stats(html! {
        (ui::stat("Live calls", html! { a href="/live" { (calls) } }, registered, StatusColour::Neutral))
        (ui::stat("Calls per second", cps, cps_trend, StatusColour::Neutral))
        (ui::stat("ASR", figure(hour.asr(), 0, " %"), ended, StatusColour::Neutral))
        (ui::stat("MOS", figure(hour.mos(), 1, ""), format!("PDD {pdd}"), StatusColour::Neutral))
        (ui::stat(
            "Nodes up",
            format!("{up} of {}", nodes.len()),
            format!("{sites_up} of {} up", counted(sites.len(), "site")),
            if up == nodes.len() { StatusColour::Good } else { StatusColour::Bad },
        ))
    })
}

fn attention(cx: &Cx, troubles: &[HealthIssue], has_cdrs: bool, has_findings: bool) -> Markup {
    if troubles.is_empty() && !has_findings {
        return ui::empty("Checking the cluster", "The findings appear in a moment.");
    }
    if troubles.is_empty() {
        let checked = if has_cdrs { "trunks, accounts and the calls of the last hour" } else { "trunks and accounts" };
        return ui::empty("Nothing is wrong", format!("Checked: nodes, {checked}."));
    }
    issue::shortlist(cx, troubles, MAX_OVERVIEW_ISSUES)
}

fn sites(cluster: &api::Cluster) -> Markup {
    let state = |node: &api::Member| match &*node.state {
        _ if is_down(node) => ui::badge(StatusColour::Bad, "down"),
        _ if node.uplink_lost => ui::badge(StatusColour::Bad, "no uplink"),
        "draining" => ui::badge(StatusColour::Info, "drained"),
        state => ui::badge(StatusColour::Good, state),
    };
    let place = |node: &api::Member| match node.rtt_ms {
        _ if node.name == cluster.me => ", this node".to_owned(),
        Some(rtt) if !is_down(node) => format!(", {rtt:.0} ms away"),
        Some(_) | None => String::new(),
    };
    html! {
        ul.sites {
            @for (index, (site, nodes)) in nodes_by_site(cluster).into_iter().enumerate() {
                li {
                    strong class={ "key " (SeriesColour::Series(index).class()) } { (site) }
                    ul {
                        @for node in nodes {
                            li {
                                span { (node.name) small { (node.role) (place(node)) } }
                                span.num {
                                    (node.calls.map_or_else(|| UNKNOWN_VALUE_DASH.to_owned(), |calls| counted(calls, "call")))
                                }
                                (state(node))
                            }
                        }
                    }
                }
            }
        }
    }
}

fn live_chart(cx: &Cx, status: &ClusterSnapshot) -> Markup {
    let labels = status.samples.iter().map(|sample| cx.local(sample.at).strftime("%H:%M:%S").to_string()).collect();
    let add = |chart: Chart, (index, site): (usize, &str)| {
        let calls = status.samples.iter().map(|sample| float(sample.calls.get(site).copied().unwrap_or(0)));
        chart.series(site, SeriesColour::Series(index), calls)
    };
    let chart = nodes_by_site(&status.cluster).into_keys().enumerate().fold(Chart::new("Live calls", labels), add);
    if status.samples.len() < 2 { chart.columns() } else { chart.areas() }
}

fn day_chart(cx: &Cx, LastDayCallTotals { since, totals }: &LastDayCallTotals) -> Markup {
    let starts: Vec<Wall> = (0..24).map(|hour| Wall(since.0 + hour * HOUR_MS)).collect();
    let sums = |start: &Wall| totals.groups.iter().find(|group| group.start == Some(*start)).map(|it| it.measures);
    let hours: Vec<Measures> = starts.iter().map(|start| sums(start).unwrap_or_default()).collect();
    super::quality::outcomes(cx, "Calls per hour", &starts, &hours, TrafficSide::Customer)
}
