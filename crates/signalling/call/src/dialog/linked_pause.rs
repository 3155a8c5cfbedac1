//! Shares the pauses of a recording between calls that an attended transfer has linked, which carry the same audio.
//!
//! Each call sends its whole list, so a report can be repeated. It uses OPTIONS, which no release forwards: a party can
//! neither receive a report nor forge one.

use crate::context::Env;
use crate::core::transactions::RequestPurpose;
use crate::core::{Core, Request};
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::input::LOCAL_FLOW;
use crate::media::PauseReport;
use primitives::clock::Instant;
use sip::{Flow, Message, Method};
use std::time::Duration;

/// The start of a report's body. One account per line follows.
const REPORT_PREFIX: &str = "paused\n";
const REPORT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the report to `side`, if that is a linked call and there has been a pause.
fn report_to(core: &Core, side: MediaSide) -> Option<PauseReport> {
    let (report, flow) = (core.media.pauses()?.reports[side.index()], core.paths.first()?.leg(side).flow);
    (flow.is_between_calls() && flow != LOCAL_FLOW).then_some(report)
}

/// Whether the linked calls have applied this call's pauses.
pub(crate) fn is_confirmed(core: &Core) -> bool {
    core.media.have_members_paused()
        && SIDES.into_iter().filter_map(|side| report_to(core, side)).all(|report| report == PauseReport::Confirmed)
}

/// When [`update`] is due.
pub(crate) fn poll_timeout(core: &Core) -> Option<Instant> {
    let due = |side| if let PauseReport::RetryAt(at) = report_to(core, side)? { Some(at) } else { None };
    SIDES.into_iter().filter_map(due).min()
}

/// Sends the reports that are due, or whose request has timed out.
pub(crate) fn update(core: &mut Core, env: &Env<'_>) {
    for side in SIDES {
        match report_to(core, side) {
            None | Some(PauseReport::Confirmed) => continue,
            Some(PauseReport::RetryAt(at)) if env.now.mono < at => continue,
            Some(PauseReport::RetryAt(_)) => core.media.pauses_mut().reports[side.index()] = PauseReport::Due,
            Some(PauseReport::Due | PauseReport::Sent(_)) => {}
        }
        // A report must not overtake a request (RFC 3261 §12.2.2), or the 2xx that creates the dialog.
        let mut requests = core.tx.clients.iter().filter(|client| client.side == side && client.to.is_between_calls());
        if requests.any(|client| client.is_needed() && client.is_calling()) || core.tx.unacknowledged(side).is_some() {
            continue;
        }
        let body = core
            .media
            .pauses_mut()
            .towards(side)
            .fold(REPORT_PREFIX.to_owned(), |body, name| body + name.as_str() + "\n");
        let request = Request::new(env, "OPTIONS", RequestPurpose::FireAndForget, body.as_bytes());
        if let Some(client) = core.request(env, side, Request { content_type: "text/plain", ..request }, |_| {}) {
            core.media.pauses_mut().reports[side.index()] = PauseReport::Sent(client);
            // A node that takes over must use a higher CSeq number.
            core.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }
}

/// Notes a response, if it is the final one to a report.
pub(crate) fn on_response(core: &mut Core, env: &Env<'_>, side: MediaSide, client: u32, code: u16) {
    if code >= 200 && report_to(core, side) == Some(PauseReport::Sent(client)) {
        let report = if code < 300 {
            PauseReport::Confirmed
        } else {
            PauseReport::RetryAt(env.now.mono + REPORT_RETRY_INTERVAL)
        };
        core.media.pauses_mut().reports[side.index()] = report;
    }
}

/// Inspects an in-dialog request from `side`. Returns `true` if it is a report, which has then been applied.
pub(crate) fn on_request(core: &mut Core, side: MediaSide, request: &Message, flow: &Flow) -> bool {
    if !flow.is_between_calls() {
        return false;
    }
    // The linked call may have been taken over from a checkpoint that lacks the last report.
    if matches!(request.method(), Method::Invite | Method::Update) && report_to(core, side).is_some() {
        core.media.pauses_mut().reports[side.index()] = PauseReport::Due;
    }
    let body = request.body();
    let text = std::str::from_utf8(&body).ok().filter(|_| request.method() == Method::Options);
    let Some(accounts) = text.and_then(|text| text.strip_prefix(REPORT_PREFIX)) else { return false };
    core.media.follow_pauses(&mut core.out, side, accounts.lines().map(str::to_owned).collect());
    true
}
