//! ACK of a 2xx to an INVITE: sending ours and waiting for the peer's (RFC 3261 §13.2.2.4, §13.3.1.4).

use crate::context::NodeContextWithTime;
use crate::core::leg::Leg;
use crate::core::negotiation::NegotiationEvent;
use crate::core::transactions::SentAck;
use crate::core::{CommonState, sip_i, trunk_rules};
use crate::effect::{Effect, MediaSide};
use bytes::Bytes;
use sip::uri::Uri;
use sip::{Method, Name, OutgoingMessageSummary, SentRequest};

/// Acknowledges the 2xx of an INVITE of ours, with the SDP answer to a late offer if there is one.
pub(crate) fn acknowledge_2xx(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    client: u32,
    path: usize,
    sdp: &[u8],
) {
    let number = core.allocate_transaction_number();
    let Some(side) = core.transactions.client_by_id(client).map(|client| client.side) else { return };
    let ack = core.leg_pairs.get(path).and_then(|path| build_ack(core, context, (client, number), path.leg(side), sdp));
    send_ack(core, client, ack);
}

/// Like [`acknowledge_2xx`], on a leg that is not one of the call's own.
pub(crate) fn acknowledge_on(core: &mut CommonState, context: &NodeContextWithTime<'_>, client: u32, leg: &Leg) {
    let number = core.allocate_transaction_number();
    send_ack(core, client, build_ack(core, context, (client, number), leg, b""));
}

/// Acknowledges the 2xx to our INVITE with CSeq number `invite`, whose transaction was lost with a checkpoint.
pub(crate) fn acknowledge_lost(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    side: MediaSide,
    invite: u32,
    sdp: &[u8],
) {
    let number = core.allocate_transaction_number();
    let Some(leg) = core.leg(side) else { return };
    let flow = leg.flow;
    let ack = leg.dialog.ack(invite, core.build_via(context, &flow, number), context.settings.max_forwards);
    let ack = trunk_rules::apply_to_sent_request(core, ack.finish_with("application/sdp", sdp));
    core.send_message(OutgoingMessageSummary::request(Method::Ack, &ack), ack, flow, 0);
}

/// Builds the ACK with the branch `number`. It repeats the INVITE's credentials (RFC 3261 §13.2.2.4).
fn build_ack(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    (client, number): (u32, u32),
    leg: &Leg,
    sdp: &[u8],
) -> Option<SentAck> {
    let client = core.transactions.clients.iter().find(|entry| entry.id == client)?;
    let seq = client.request.as_ref().map_or(1, SentRequest::number);
    let mut ack = leg.dialog.ack(seq, core.build_via(context, &leg.flow, number), context.settings.max_forwards);
    let proves = client.credentials.as_ref().is_some_and(|credentials| credentials.has_sent_credentials());
    if proves && let Some(invite) = client.request.as_ref().and_then(SentRequest::message) {
        ack.copy_ref(&invite, &[Name::Authorization, Name::ProxyAuthorization]);
    }
    let ack = ack.finish_with("application/sdp", sdp);
    let summary = OutgoingMessageSummary::request(Method::Ack, &ack).proving(proves);
    Some(SentAck { tag: leg.dialog.remote_tag().into(), ack, summary, to: leg.flow, retransmissions: 0 })
}

fn send_ack(core: &mut CommonState, client: u32, acked: Option<SentAck>) {
    core.advance_negotiations(NegotiationEvent::Finished { transaction: client });
    let acked = acked.map(|acked| SentAck { ack: trunk_rules::apply_to_sent_request(core, acked.ack), ..acked });
    let (Some(client), Some(acked)) = (core.transactions.client_by_id(client), acked) else { return };
    core.effects.push_back(Effect::Send { bytes: acked.ack.clone(), to: acked.to, mark: 0, outline: acked.summary });
    client.accepted_to_tag.get_or_insert_with(|| acked.tag.clone());
    client.sent_acks.push(acked);
}

/// Sends a 2xx. One to an INVITE is retransmitted until the ACK arrives; `late` is as in `UnackedAnswerSnapshot`.
pub(crate) fn send_2xx(
    core: &mut CommonState,
    context: &NodeContextWithTime<'_>,
    server: u32,
    code: u16,
    bytes: Bytes,
    late: Option<u32>,
) {
    let cseq = core
        .transactions
        .server_by_id(server)
        .and_then(|server| server.request.as_ref()?.cseq())
        .map_or(1, |cseq| cseq.number);
    let (code, bytes) = trunk_rules::sent_response(core, server, code, bytes);
    let bytes = sip_i::sent_response(core, server, code, bytes);
    core.send_response_without_rules(context, server, code, bytes.clone());
    let answer = core
        .transactions
        .server_by_id(server)
        .and_then(|sent| sent.create_2xx_retransmission(context, bytes, cseq, late));
    if let Some(answer) = answer {
        if late.is_some() {
            core.advance_negotiation(0, answer.side, NegotiationEvent::OfferSentInResponse);
        }
        core.transactions.answers.push(Box::new(answer));
    }
}

/// Whether the caller's ACK is addressed to this node's Contact, which shows that it has read this node's 2xx.
pub(crate) fn is_for_this_node(core: &CommonState, context: &NodeContextWithTime<'_>, ack: &sip::Message) -> bool {
    core.leg_pairs.first().is_some_and(|path| is_for_contact(core, context, ack, &path.leg(MediaSide::A).flow))
}

/// Whether the caller's ACK is addressed to our Contact on `flow`.
pub(crate) fn is_for_contact(
    core: &CommonState,
    context: &NodeContextWithTime<'_>,
    ack: &sip::Message,
    flow: &sip::Flow,
) -> bool {
    let ours = core.build_leg_contact(context, flow, MediaSide::A);
    let ours = ours.trim_matches(['<', '>']);
    // Rules may change everything in our Contact but its address.
    let address = |uri| Uri::parse(uri).map(|uri| (uri.host, uri.port));
    !core.takeover.has_same_address
        && (ours == ack.uri() || core.rules_for(ack).is_some() && address(ours) == address(ack.uri()))
}
