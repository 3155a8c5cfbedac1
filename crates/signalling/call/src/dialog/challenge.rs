//! Resends a request with credentials after a carrier has challenged it (RFC 3261 §22), without ISUP after a 415
//! (§8.1.3.5), over UDP after it was refused over TCP, or past the CSeq of a takeover that was given back (§12.2.2).

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::sip_i;
use crate::core::transactions::RequestPurpose;
use crate::effect::{CheckpointKind, Effect};
use bytes::Bytes;
use sip::{Message, MessageBuilder, Method, Name, status};

/// The headers that are regenerated, rather than copied, in the resent request.
const HEADERS_REGENERATED_ON_RESEND: [Name; 6] =
    [Name::Via, Name::CSeq, Name::Authorization, Name::ProxyAuthorization, Name::ContentType, Name::ContentLength];

/// Above any CSeq of a takeover, and below the limit of 2^31 (RFC 3261 §8.1.1.5).
const LAST_BYE_CSEQ: u32 = 1 << 30;

/// Resends a challenged or refused request, and returns whether that was possible. The code waiting for the
/// response does not see the challenge. `sent` is the original request.
pub(crate) fn answer_challenge(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    sent: Bytes,
    challenge: &Message,
) -> bool {
    let Some(entry) = core.transactions.client_by_id(client) else { return false };
    let flow = entry.to;
    let transports = entry.transports;
    let is_fire_and_forget = entry.purpose == RequestPurpose::FireAndForget;
    let code = challenge.code().unwrap_or(0);
    let is_challenged = matches!(code, status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED)
        && entry.credentials.as_mut().is_some_and(|it| it.accept_challenge(challenge));
    // An INFO exists only for its body.
    let stripped = if code == status::UNSUPPORTED_MEDIA_TYPE && entry.method != Method::Info {
        sip_i::strip_isup(&sent)
    } else {
        None
    };
    let is_out_of_sequence = code == status::SERVER_INTERNAL_ERROR && core.takeover.may_be_out_of_sequence;
    let skipped_cseq = if is_out_of_sequence { cseq_past_takeover(&sent) } else { None };
    let is_changed = is_challenged || stripped.is_some() || skipped_cseq.is_some();
    if !is_changed && !transports.check_for_udp_fallback(context, &flow, code, entry.summary.is_within) {
        return false;
    }
    let Ok(former) = Message::parse(stripped.unwrap_or(sent)) else { return false };
    let method = former.method_text();
    let seed = core.rng.next_u64();
    let headers = entry
        .credentials
        .as_mut()
        .map(|it| it.build_authorization_headers(method, former.uri(), seed))
        .unwrap_or_default();
    let seq = skipped_cseq.unwrap_or_else(|| next_seq(core, &former, is_fire_and_forget));
    let branch = core.allocate_transaction_number();
    let sequence_gap = core.allocate_transaction_number();
    let mut again = MessageBuilder::request_as(method, former.uri());
    again.add(Name::Via, core.build_via(context, &flow, branch));
    for field in former.fields().iter().filter(|field| !HEADERS_REGENERATED_ON_RESEND.contains(&field.name)) {
        again.field_ref(&former, field);
    }
    again.add_cseq(seq, method);
    for (name, value) in &headers {
        again.add(*name, value);
    }
    let bytes = again.finish_with(former.get(Name::ContentType).unwrap_or(""), &former.body());
    core.transactions.resend_with_new_branch(context, client, (branch, sequence_gap), bytes.clone());
    let Some(entry) = core.transactions.client_by_id(client) else { return false };
    entry.transports = transports.for_replacement_request(context, &flow, &bytes, !is_changed);
    core.effects.push_back(entry.transports.build_send_effect(entry.summary, bytes, flow, client));
    true
}

/// The CSeq for repeating a BYE; `None` if it has been repeated already.
fn cseq_past_takeover(bye: &Bytes) -> Option<u32> {
    let cseq = Message::parse(bye.clone()).ok()?.cseq()?.number;
    (cseq < LAST_BYE_CSEQ).then_some(LAST_BYE_CSEQ)
}

/// The next CSeq number in the request's dialog (RFC 3261 §22.2).
fn next_seq(core: &mut CommonState, former: &Message, is_fire_and_forget: bool) -> u32 {
    let transferor = core.change.transferor.as_mut().map(|transferor| &mut transferor.leg);
    let recorders = core.siprec.as_deref_mut().into_iter().flatten().filter_map(|session| session.leg.as_mut());
    let legs = core.leg_pairs.iter_mut().flat_map(|path| &mut path.legs).chain(transferor).chain(recorders);
    let Some(dialog) = legs.map(|leg| &mut leg.dialog).find(|dialog| dialog.has_sent(former)) else {
        // The dialog was discarded, so this request was its last.
        return former.cseq().map_or(1, |cseq| cseq.number.saturating_add(1));
    };
    let reserved = dialog.ceiling();
    let seq = dialog.next_seq();
    if dialog.ceiling() != reserved && !is_fire_and_forget {
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
    }
    seq
}
