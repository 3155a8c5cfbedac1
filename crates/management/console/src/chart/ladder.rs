//! The ladder diagram of a call: a lifeline per party, an arrow per SIP message, and a note per decision.
//!
//! It is a list with one small SVG per row, so that a screen reader follows it in order, notes wrap like any text, and
//! a row can open to show its message without a script.

use super::{centre, percent};
use api::{Call, TraceStep};
use maud::{Markup, html};

/// The most lifelines. Further attempts share the last one.
const MAX_LIFELINES: usize = 6;

/// The party at one lifeline.
struct Lifeline<'c> {
    /// The leg; empty for the switch itself.
    leg: &'c str,
    name: &'c str,
    address: &'c str,
}

struct Ladder<'c> {
    lanes: Vec<Lifeline<'c>>,
    /// The index of the switch's own lane.
    switch: usize,
    began_us: u64,
}

/// Draws the steps of `call`. Only legs with messages get a lifeline, so it also draws a trace cut down to one leg.
/// `own_name` heads the switch's lifeline.
pub(crate) fn draw(call: &Call, own_name: &str) -> Markup {
    let ladder = Ladder::new(call, own_name);
    html! {
        div.ladder-scroll role="region" aria-label="Ladder diagram" tabindex="0" {
            div class={ "ladder lanes-" (ladder.lanes.len()) } {
                div.lanes {
                    @for lane in &ladder.lanes {
                        div.own[lane.leg.is_empty()] {
                            strong { (lane.name) }
                            span title=(lane.address) { (lane.address) }
                        }
                    }
                }
                ol {
                    @for step in &call.ladder {
                        li { @if step.way == "note" { (ladder.note(step)) } @else { (ladder.message(step)) } }
                    }
                }
            }
        }
    }
}

impl<'c> Ladder<'c> {
    fn new(call: &'c Call, own_name: &'c str) -> Self {
        let messages = || call.ladder.iter().filter(|step| step.way != "note");
        let mut lanes: Vec<Lifeline<'c>> = Vec::new();
        for step in messages().filter(|step| step.leg != "?") {
            if lanes.iter().all(|lane| lane.leg != step.leg) {
                let address = step.remote.as_deref().unwrap_or_default();
                lanes.push(Lifeline { leg: &step.leg, name: party(call, &step.leg), address });
            }
        }
        lanes.sort_by_key(|lane| lane.leg != "a");
        let switch = lanes.iter().filter(|lane| lane.leg == "a").count();
        let node = messages().next().map_or("", |step| &*step.node);
        lanes.insert(switch, Lifeline { leg: "", name: own_name, address: node });
        if lanes.len() > MAX_LIFELINES {
            lanes.truncate(MAX_LIFELINES - 1);
            lanes.push(Lifeline { leg: "?", name: "Later attempts", address: "" });
        }
        Self { lanes, switch, began_us: call.ladder.first().map_or(0, |step| step.unix_us) }
    }

    fn x(&self, lane: usize) -> String {
        percent(centre(lane, self.lanes.len()))
    }

    fn lifelines(&self) -> Markup {
        html! {
            @for lane in 0..self.lanes.len() { line.lifeline x1=(self.x(lane)) x2=(self.x(lane)) y2="100%" {} }
        }
    }

    fn time(&self, step: &TraceStep) -> Markup {
        let ms = step.unix_us.saturating_sub(self.began_us) / 1_000;
        html! { span.at { (format!("{}.{:03}", ms / 1_000, ms % 1_000)) } }
    }

    fn note(&self, step: &TraceStep) -> Markup {
        let kind = step.kind.as_deref().unwrap_or_default();
        html! {
            div.rung.remark {
                (self.time(step))
                div {
                    svg aria-hidden="true" { (self.lifelines()) }
                    p.failed[kind == "failed"].moved[kind == "moved"] { (step.what) }
                }
            }
        }
    }

    fn message(&self, step: &TraceStep) -> Markup {
        let lane = self.lanes.iter().position(|lane| lane.leg == step.leg).unwrap_or(self.lanes.len() - 1);
        let (from, to) = if step.way == "in" { (lane, self.switch) } else { (self.switch, lane) };
        // The label starts at the switch's lifeline, however many lanes the arrow crosses.
        let (anchor, indent) = if lane < self.switch { ("end", -12) } else { ("start", 12) };
        let head = if to < from { "M1 0l8 -4v8z" } else { "M-1 0l-8 -4v8z" };
        let label = label(step);
        let spoken = format!("{label}, from {} to {}", self.lanes[from].name, self.lanes[to].name);
        let arrow = html! {
            (self.time(step))
            svg class=(colour(step)) role="img" aria-label=(spoken) {
                (self.lifelines())
                line.arrow.unsent[step.way == "unsent"] x1=(self.x(from)) x2=(self.x(to)) y1="23" y2="23" {}
                svg x=(self.x(to)) y="23" { path d=(head) {} }
                text x=(self.x(self.switch)) dx=(indent) y="16" text-anchor=(anchor) { (label) }
            }
        };
        let Some(text) = &step.message else { return html! { div.rung { (arrow) } } };
        let [transport, local, remote] =
            [&step.transport, &step.local, &step.remote].map(|part| part.as_deref().unwrap_or("?"));
        let (source, target) = if step.way == "in" { (remote, local) } else { (local, remote) };
        html! {
            details {
                summary.rung { (arrow) }
                pre { span.muted { (transport.to_uppercase()) " " (source) " → " (target) "\n" } (text.trim_end()) }
            }
        }
    }
}

/// The trunk or SIP user at a leg: the one that a decision names, or else the call's own.
fn party<'c>(call: &'c Call, leg: &str) -> &'c str {
    let noted = call.ladder.iter().filter(|step| step.leg == leg).find_map(|step| step.party.as_deref());
    let (trunk, user, role) = match leg {
        "a" => (&call.ingress_trunk, &call.ingress_user, "Caller"),
        _ => (&call.egress_trunk, &call.egress_user, "Callee"),
    };
    noted.or(user.as_deref()).or(Some(&**trunk).filter(|name| !name.is_empty())).unwrap_or(role)
}

fn label(step: &TraceStep) -> String {
    let mut label: String = step.what.chars().take(32).collect();
    if step.sdp {
        label.push_str(" (SDP)");
    }
    if step.repeats > 0 {
        label += &format!(" ×{}", step.repeats + 1);
    }
    if step.way == "unsent" {
        label.push_str(", not sent");
    }
    label
}

fn colour(step: &TraceStep) -> &'static str {
    match step.what.get(..3).and_then(|code| code.parse::<u16>().ok()) {
        _ if step.way == "unsent" => "ink-bad",
        None => "ink-text",
        Some(..200) => "ink-muted",
        Some(200..300) => "ink-good",
        // Redirects, challenges and the response to a CANCEL are no failures.
        Some(300..=399 | 401 | 407 | 487) => "ink-warn",
        Some(_) => "ink-bad",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(leg: &str, way: &str, what: &str) -> TraceStep {
        TraceStep { leg: leg.into(), way: way.into(), what: what.into(), ..TraceStep::default() }
    }

    #[test]
    fn each_attempt_has_a_lifeline_and_a_single_leg_has_only_its_own() {
        let alpha = TraceStep { party: Some("alpha".into()), ..step("b1", "note", "attempt 1") };
        let ladder = vec![
            step("a", "in", "INVITE"),
            alpha,
            step("b1", "in", "503 <b>"),
            TraceStep { repeats: 2, ..step("b2", "out", "INVITE") },
        ];
        let mut call = Call { ingress_trunk: "pbx".into(), egress_trunk: "beta".into(), ladder, ..Call::default() };
        let drawn = draw(&call, "Tandem").into_string();
        for spoken in ["INVITE, from pbx to Tandem", "503 &lt;b&gt;, from alpha to Tandem", "×3, from Tandem to beta"]
        {
            assert!(drawn.contains(spoken), "{spoken}: {drawn}");
        }
        call.ladder.retain(|step| step.leg == "b2");
        assert_eq!(
            Ladder::new(&call, "Tandem").lanes.iter().map(|lane| lane.name).collect::<Vec<_>>(),
            ["Tandem", "beta"]
        );
    }
}
