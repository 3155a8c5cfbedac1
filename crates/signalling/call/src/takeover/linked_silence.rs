//! Tells a linked call that a party has had no audio since a takeover, so that it does not bill the wait either.
//!
//! The report is an OPTIONS, which earlier releases ignore and no party can forge. The next re-INVITE withdraws it.
//! It is repeated, so that it needs no checkpoint, and is passed along a chain of transfers.
//!
//! A call that runs out of credit also reports the end of its audio, because a node without a lease holds its BYE back.

use crate::context::NodeContextWithTime;
use crate::core::event::IncomingRequest;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::{Effect, MediaSide};
use crate::records::answered::{ConnectedCall, LinkedCallSilenceReport};
use primitives::clock::Instant;
use sip::Method;
use std::time::Duration;

/// The start of a report's body. The milliseconds since the last audio follow.
const SILENCE_REPORT_PREFIX: &str = "silent\n";
/// The body of the report that the audio has ended for good.
const AUDIO_ENDED_REPORT_BODY: &[u8] = b"cut off\n";
/// How often a report is sent.
pub(super) const SILENCE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a report counts. By then the party has returned, or its call has ended.
const SILENCE_REPORT_VALIDITY: Duration = Duration::from_secs(100);

/// Reports to the linked call on `side` that there has been no audio `since` then.
pub(super) fn report_silence(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    since: Instant,
) {
    let body = format!("{SILENCE_REPORT_PREFIX}{}\n", context.now.mono.since(since).as_millis());
    send_report(core, context, side, body.as_bytes());
}

/// Reports to `side`, if that is a linked call, that the audio has ended for good.
pub(crate) fn report_cut_off(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide) {
    if core.is_linked_to_other_call(side) {
        send_report(core, context, side, AUDIO_ENDED_REPORT_BODY);
    }
}

impl Effect {
    /// Whether this only stops the billed time of a linked call. No party notices that, and a call that has seen a
    /// takeover of the sender rejects it for its CSeq, so it needs no lease.
    #[must_use]
    pub fn only_stops_linked_billing(&self) -> bool {
        matches!(self, Self::Send { bytes, to, outline: summary, .. }
            if to.is_between_calls() && summary.method == Method::Options && bytes.ends_with(AUDIO_ENDED_REPORT_BODY))
    }
}

fn send_report(core: &mut CommonState, context: &NodeContextWithTime<'_>, side: MediaSide, body: &[u8]) {
    let request = OutgoingDialogRequest::new(context, "OPTIONS", RequestPurpose::FireAndForget, body);
    core.send_dialog_request(context, side, OutgoingDialogRequest { content_type: "text/plain", ..request }, |_| {});
}

/// Notes a request that is a report or withdraws one. It is then answered as usual.
pub(crate) fn on_request(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    call: &mut ConnectedCall,
    IncomingRequest { side, message, .. }: &IncomingRequest,
) {
    if !core.is_linked_to_other_call(*side) {
        return;
    }
    let reported_ms =
        || str::from_utf8(&message.body()).ok()?.strip_prefix(SILENCE_REPORT_PREFIX)?.trim_end().parse().ok();
    if message.method() == Method::Invite {
        call.early_end.iter_mut().for_each(|end| end.linked_silence = None);
    } else if message.method() == Method::Options && message.body() == AUDIO_ENDED_REPORT_BODY {
        call.early_end.get_or_insert_default().linked_silence =
            Some(LinkedCallSilenceReport { since: context.now, expires: None });
        report_cut_off(core, context, side.other());
    } else if message.method() == Method::Options
        && let Some(ms) = reported_ms()
    {
        let since = super::time_before(context.now, Duration::from_millis(ms));
        call.early_end.get_or_insert_default().linked_silence =
            Some(LinkedCallSilenceReport { since, expires: Some(context.now.mono + SILENCE_REPORT_VALIDITY) });
        // A report must not overtake a request (RFC 3261 §12.2.2).
        let is_busy = core
            .transactions
            .clients
            .iter()
            .any(|it| it.side == side.other() && it.awaits_final_response() && it.is_calling());
        if core.is_linked_to_other_call(side.other()) && !is_busy {
            report_silence(core, context, side.other(), since.mono);
        }
    }
}
