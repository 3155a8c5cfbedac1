//! DTMF digits in SIP INFO requests, to and from the media engine.

use crate::context::NodeContextWithTime;
use crate::core::transactions::RequestPurpose;
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::effect::MediaSide;
use sip::{Message, Method, Name, status};
use transcoder::Digit;

/// The duration of a digit whose request gives none, in milliseconds.
const DEFAULT_DTMF_DURATION_MS: u32 = 160;
/// The most digits that wait for a party to answer an INFO. Further ones are dropped.
const MAX_QUEUED_INFO_DIGITS: usize = 64;

/// Converts the digit in a request from `side` and answers the request. Returns `false` if it has no digit or is not
/// converted. `was_rejected` means that it was forwarded and the other party does not accept INFO.
pub(crate) fn convert_info_digit(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    side: MediaSide,
    request: &Message,
    was_rejected: bool,
) -> bool {
    let is_converted = digit_in(request)
        .is_some_and(|digit| core.media.convert_info_to_digit(&mut core.effects, side, digit, was_rejected));
    if is_converted {
        core.respond_with_status(context, server, status::OK);
    }
    is_converted
}

/// The digit in an INFO request with an `application/dtmf-relay` or `application/dtmf` body.
fn digit_in(request: &Message) -> Option<Digit> {
    if request.method() != Method::Info {
        return None;
    }
    let kind = request.get(Name::ContentType)?.split(';').next()?.trim();
    let body = request.body();
    let body = std::str::from_utf8(&body).ok()?;
    let field = |name: &str| {
        let mut fields = body.lines().filter_map(|line| line.split_once('='));
        fields.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let signal = match kind.to_ascii_lowercase().as_str() {
        "application/dtmf-relay" => field("Signal")?,
        "application/dtmf" => body.trim(),
        _ => return None,
    };
    // Some peers send the event code: 10 for `*` and 11 for `#`.
    let code = match signal.as_bytes() {
        [key] => Digit::code_of(*key)?,
        _ => signal.parse().ok().filter(|code| *code < 16)?,
    };
    Some(Digit {
        code,
        duration_ms: field("Duration").and_then(|ms| ms.parse().ok()).unwrap_or(DEFAULT_DTMF_DURATION_MS),
    })
}

/// Queues a digit from the media engine for the party on `to`.
pub(crate) fn queue_digit(core: &mut CommonState, to: MediaSide, digit: Digit) {
    if let Some(services) =
        core.media.services.as_mut().filter(|services| services.outgoing_digits.len() < MAX_QUEUED_INFO_DIGITS)
    {
        services.outgoing_digits.push_back((to, digit));
    }
}

/// Sends the next queued digit, once the previous INFO is answered. A request that overtook a lost one would make the
/// party reject its retransmission (RFC 3261 §12.2.2).
pub(crate) fn send_next(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    let Some(services) = &mut core.media.services else { return };
    if core
        .transactions
        .clients
        .iter()
        .any(|client| client.purpose == RequestPurpose::Digit && client.awaits_final_response())
    {
        return;
    }
    let Some((to, digit)) = services.outgoing_digits.pop_front() else { return };
    let Some(key) = digit.key() else { return };
    let path = if core.setup.invite.is_some() { core.leg_pairs.len().saturating_sub(1) } else { 0 };
    let body = format!("Signal={key}\r\nDuration={}\r\n", digit.duration_ms);
    let content_type = "application/dtmf-relay";
    let request = OutgoingDialogRequest {
        path,
        content_type,
        ..OutgoingDialogRequest::new(context, "INFO", RequestPurpose::Digit, body.as_bytes())
    };
    core.send_dialog_request(context, to, request, |_| {});
}
