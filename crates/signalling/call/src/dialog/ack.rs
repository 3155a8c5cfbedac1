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
pub(crate) fn acknowledge(core: &mut CommonState, env: &NodeContextWithTime<'_>, client: u32, path: usize, sdp: &[u8]) {
    let number = core.number();
    let Some(side) = core.tx.client(client).map(|client| client.side) else { return };
    let ack = core.paths.get(path).and_then(|path| build(core, env, (client, number), path.leg(side), sdp));
    send(core, client, ack);
}

/// Like [`acknowledge`], on a leg that is not one of the call's own.
pub(crate) fn acknowledge_on(core: &mut CommonState, env: &NodeContextWithTime<'_>, client: u32, leg: &Leg) {
    let number = core.number();
    send(core, client, build(core, env, (client, number), leg, b""));
}

/// Acknowledges the 2xx to our INVITE with CSeq number `invite`, whose transaction was lost with a checkpoint.
pub(crate) fn acknowledge_lost(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    side: MediaSide,
    invite: u32,
    sdp: &[u8],
) {
    let number = core.number();
    let Some(leg) = core.leg(side) else { return };
    let flow = leg.flow;
    let ack = leg.dialog.ack(invite, core.via(env, &flow, number), env.settings.max_forwards);
    let ack = trunk_rules::sent(core, ack.finish_with("application/sdp", sdp));
    core.send(OutgoingMessageSummary::request(Method::Ack, &ack), ack, flow, 0);
}

/// Builds the ACK with the branch `number`. It repeats the INVITE's credentials (RFC 3261 §13.2.2.4).
fn build(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
    (client, number): (u32, u32),
    leg: &Leg,
    sdp: &[u8],
) -> Option<SentAck> {
    let client = core.tx.clients.iter().find(|entry| entry.id == client)?;
    let seq = client.request.as_ref().map_or(1, SentRequest::number);
    let mut ack = leg.dialog.ack(seq, core.via(env, &leg.flow, number), env.settings.max_forwards);
    let proves = client.credentials.as_ref().is_some_and(|credentials| credentials.is_given());
    if let Some(invite) = client.request.as_ref().filter(|_| proves).and_then(SentRequest::message) {
        ack.copy_ref(&invite, &[Name::Authorization, Name::ProxyAuthorization]);
    }
    let ack = ack.finish_with("application/sdp", sdp);
    let outline = OutgoingMessageSummary::request(Method::Ack, &ack).proving(proves);
    Some(SentAck { tag: leg.dialog.remote_tag().into(), ack, outline, to: leg.flow, repeated: 0 })
}

fn send(core: &mut CommonState, client: u32, acked: Option<SentAck>) {
    core.advance_negotiations(NegotiationEvent::Finished { transaction: client });
    let acked = acked.map(|acked| SentAck { ack: trunk_rules::sent(core, acked.ack), ..acked });
    let (Some(client), Some(acked)) = (core.tx.client(client), acked) else { return };
    core.out.push_back(Effect::Send { bytes: acked.ack.clone(), to: acked.to, mark: 0, outline: acked.outline });
    client.won.get_or_insert_with(|| acked.tag.clone());
    client.acked.push(acked);
}

/// Sends a 2xx. One to an INVITE is retransmitted until the ACK arrives; `late` is as in `UnackedAnswerSnapshot`.
pub(crate) fn accept(
    core: &mut CommonState,
    env: &NodeContextWithTime<'_>,
    server: u32,
    code: u16,
    bytes: Bytes,
    late: Option<u32>,
) {
    let cseq = core.tx.server(server).and_then(|server| server.request.as_ref()?.cseq()).map_or(1, |cseq| cseq.number);
    let (code, bytes) = trunk_rules::sent_response(core, server, code, bytes);
    let bytes = sip_i::sent_response(core, server, code, bytes);
    core.respond_as_is(env, server, code, bytes.clone());
    let answer = core.tx.server(server).and_then(|sent| sent.await_ack(env, bytes, cseq, late));
    if let Some(answer) = answer {
        if late.is_some() {
            core.advance_negotiation(0, answer.side, NegotiationEvent::OfferSentInResponse);
        }
        core.tx.answers.push(Box::new(answer));
    }
}

/// Whether the caller's ACK is addressed to this node's Contact, which shows that it has read this node's 2xx.
pub(crate) fn is_for_this_node(core: &CommonState, env: &NodeContextWithTime<'_>, ack: &sip::Message) -> bool {
    core.paths.first().is_some_and(|path| is_for_contact(core, env, ack, &path.leg(MediaSide::A).flow))
}

/// Whether the caller's ACK is addressed to our Contact on `flow`.
pub(crate) fn is_for_contact(
    core: &CommonState,
    env: &NodeContextWithTime<'_>,
    ack: &sip::Message,
    flow: &sip::Flow,
) -> bool {
    let ours = core.contact(env, flow, MediaSide::A);
    let ours = ours.trim_matches(['<', '>']);
    // Rules may change everything in our Contact but its address.
    let address = |uri| Uri::parse(uri).map(|uri| (uri.host, uri.port));
    !core.takeover.has_same_address
        && (ours == ack.uri() || core.rules_for(ack).is_some() && address(ours) == address(ack.uri()))
}
