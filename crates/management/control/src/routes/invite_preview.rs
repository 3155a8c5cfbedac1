//! Adds to a route explanation the INVITE that each attempt would send, and the trunk rules that shaped it.

use api::Problem;
use call::preview::PreviewCallerInvite;
use call::{NodeContext, TraceNote};
use routing::Attempt;

/// Describes what a rule did. `attempt` is 0 for an ingress rule.
pub(crate) fn rule_text(attempt: u32, trunk: &str, rule: u32, what: &str) -> String {
    format!("{} rule {rule} of trunk {trunk} {what}", if attempt == 0 { "ingress" } else { "egress" })
}

/// Splits the query's `headers` into names and values.
///
/// # Errors
/// 400 for a line that is not a header.
pub(crate) fn headers(text: &str) -> Result<Vec<(&str, &str)>, Problem> {
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic());
    let header = |line| {
        let parts = str::split_once(line, ':').filter(|(name, _)| is_name(name));
        parts.map(|(name, value)| (name, value.trim())).ok_or_else(|| invalid(&format!("{line:?} is not a header")))
    };
    text.lines().map(header).collect()
}

fn invalid(what: &str) -> Problem {
    Problem::new(400, what).field("headers").hint("write optional headers as `X-Account: 42`")
}

/// Fills in the INVITE of one attempt.
///
/// # Errors
/// 400 if the sample's headers make its INVITE invalid.
pub(crate) fn add(
    cx: &NodeContext<'_>,
    at: primitives::clock::Wall,
    sample: &PreviewCallerInvite<'_>,
    planned: &Attempt,
    shown: &mut api::Attempt,
) -> Result<(), Problem> {
    let now = primitives::clock::Now { mono: primitives::clock::Instant::ORIGIN, wall: at };
    let preview = sample
        .preview_outgoing_invite(cx, now, planned)
        .ok_or_else(|| invalid("the caller's INVITE would be invalid"))?;
    for note in preview.notes {
        if let TraceNote::Rule { attempt, trunk, rule, what } = note {
            shown.rules.push(rule_text(attempt, &trunk, rule, &what));
        }
    }
    shown.rules.extend(preview.failure.map(|why| format!("no INVITE is sent: {why}")));
    shown.invite = preview.invite;
    Ok(())
}
