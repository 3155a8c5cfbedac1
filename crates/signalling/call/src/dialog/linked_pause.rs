//! Shares the pauses of a recording between calls that an attended transfer has linked, which carry the same audio.
//!
//! Each call sends its whole list, so a report can be repeated. It uses OPTIONS, which no release forwards: a party can
//! neither receive a report nor forge one.

use crate::context::NodeContextWithTime;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::{CheckpointKind, Effect, MediaSide, SIDES};
use crate::input::ANNOUNCEMENT_PSEUDO_FLOW;
use crate::media::RecordingPauseReportState;
use primitives::clock::Instant;
use sip::{Flow, Message, Method};
use std::time::Duration;

/// The start of a report's body. One account per line follows.
const RECORDING_PAUSE_REPORT_PREFIX: &str = "paused\n";
const PAUSE_REPORT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the report to `side`, if that is a linked call and there has been a pause.
fn report_to(core: &CommonState, side: MediaSide) -> Option<RecordingPauseReportState> {
    let report = core.media.recording_pauses()?.reports[side.index()];
    let flow = core.leg_pairs.first()?.leg(side).flow;
    (flow.is_between_calls() && flow != ANNOUNCEMENT_PSEUDO_FLOW).then_some(report)
}

/// Whether the linked calls have applied this call's pauses.
pub(crate) fn is_confirmed(core: &CommonState) -> bool {
    core.media.have_members_applied_recording_pauses()
        && SIDES
            .into_iter()
            .filter_map(|side| report_to(core, side))
            .all(|report| report == RecordingPauseReportState::Confirmed)
}

/// When [`send_due_reports`] is due.
pub(crate) fn poll_timeout(core: &CommonState) -> Option<Instant> {
    let due = |side| if let RecordingPauseReportState::RetryAt(at) = report_to(core, side)? { Some(at) } else { None };
    SIDES.into_iter().filter_map(due).min()
}

/// Sends the reports that are due, or whose request has timed out.
pub(crate) fn send_due_reports(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    for side in SIDES {
        match report_to(core, side) {
            None | Some(RecordingPauseReportState::Confirmed) => continue,
            Some(RecordingPauseReportState::RetryAt(at)) if context.now.mono < at => continue,
            Some(RecordingPauseReportState::RetryAt(_)) => {
                core.media.recording_pauses_mut().reports[side.index()] = RecordingPauseReportState::Due
            }
            Some(RecordingPauseReportState::Due | RecordingPauseReportState::Sent(_)) => {}
        }
        // A report must not overtake a request (RFC 3261 §12.2.2), or the 2xx that creates the dialog.
        let mut requests =
            core.transactions.clients.iter().filter(|client| client.side == side && client.to.is_between_calls());
        if requests.any(|client| client.awaits_final_response() && client.is_calling())
            || core.transactions.unacknowledged_answer(side).is_some()
        {
            continue;
        }
        let body = core
            .media
            .recording_pauses_mut()
            .pauses_to_report_to(side)
            .fold(RECORDING_PAUSE_REPORT_PREFIX.to_owned(), |body, name| body + name.as_str() + "\n");
        let request = OutgoingDialogRequest::new(context, "OPTIONS", RequestPurpose::FireAndForget, body.as_bytes());
        if let Some(client) = core.send_dialog_request(
            context,
            side,
            OutgoingDialogRequest { content_type: "text/plain", ..request },
            |_| {},
        ) {
            core.media.recording_pauses_mut().reports[side.index()] = RecordingPauseReportState::Sent(client);
            // A node that takes over must use a higher CSeq number.
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
    }
}

/// Notes a response, if it is the final one to a report.
pub(crate) fn on_response(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    client: u32,
    code: u16,
) {
    if code >= 200 && report_to(core, side) == Some(RecordingPauseReportState::Sent(client)) {
        let report = if code < 300 {
            RecordingPauseReportState::Confirmed
        } else {
            RecordingPauseReportState::RetryAt(context.now.mono + PAUSE_REPORT_RETRY_INTERVAL)
        };
        core.media.recording_pauses_mut().reports[side.index()] = report;
    }
}

/// Inspects an in-dialog request from `side`. Returns `true` if it is a report, which has then been applied.
pub(crate) fn on_request(core: &mut CommonState, side: MediaSide, request: &Message, flow: &Flow) -> bool {
    if !flow.is_between_calls() {
        return false;
    }
    // The linked call may have been taken over from a checkpoint that lacks the last report.
    if matches!(request.method(), Method::Invite | Method::Update) && report_to(core, side).is_some() {
        core.media.recording_pauses_mut().reports[side.index()] = RecordingPauseReportState::Due;
    }
    let body = request.body();
    let text = if request.method() == Method::Options { std::str::from_utf8(&body).ok() } else { None };
    let Some(accounts) = text.and_then(|text| text.strip_prefix(RECORDING_PAUSE_REPORT_PREFIX)) else { return false };
    core.media.set_pauses_of_linked_calls(&mut core.effects, side, accounts.lines().map(str::to_owned).collect());
    true
}
