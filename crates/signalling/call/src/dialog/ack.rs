//! ACK of a 2xx to an INVITE: sending ours and waiting for the peer's (RFC 3261 §13.2.2.4, §13.3.1.4).

use crate::context::Env;
use crate::core::Core;
use crate::core::transactions::{Acked, Answer, Client};
use crate::core::trunk_rules;
use crate::effect::MediaSide;
use bytes::Bytes;
use sip::transaction::AnswerRetransmit;
use sip::{Builder, Method, Name, Outline, Sent};

/// Acknowledges the 2xx of an INVITE of ours, with the SDP answer to a late offer if there is one.
pub(crate) fn acknowledge(core: &mut Core, env: &Env<'_>, client: u32, path: usize, content_type: &str, body: &[u8]) {
    let number = core.number();
    let Some(entry) = core.tx.client(client) else { return };
    let side: MediaSide = entry.side;
    let seq = entry.request.as_ref().map_or(1, Sent::number);
    let Some(flow) = core.paths.get(path).map(|path| path.leg(side).flow) else { return };
    let via = core.via(env, &flow, number);
    let dialog = &core.paths[path].leg(side).dialog;
    let tag: Box<str> = dialog.remote_tag().into();
    let mut ack = dialog.ack(seq, via, env.settings.max_forwards);
    let proves = core.authorize_ack(client, &mut ack);
    let ack = ack.finish_with(content_type, body);
    let outline = Outline::request(Method::Ack, &ack).proving(proves);
    core.send(outline, ack.clone(), flow, 0);
    if let Some(entry) = core.tx.client(client) {
        entry.acked.push(Acked::new(tag, ack, outline, flow));
    }
}

impl Core {
    /// Copies the credentials of the INVITE with transaction ID `invite` into the ACK of its 2xx (RFC 3261 §13.2.2.4).
    /// Returns whether the INVITE had credentials.
    pub(crate) fn authorize_ack(&mut self, invite: u32, ack: &mut Builder) -> bool {
        let given = |client: &&mut Client| client.credentials.as_ref().is_some_and(|given| given.is_given());
        let invite = self.tx.client(invite).filter(given).and_then(|client| client.request.as_ref()?.message());
        if let Some(invite) = &invite {
            ack.copy_ref(invite, &[Name::Authorization, Name::ProxyAuthorization]);
        }
        invite.is_some()
    }
}

/// Sends a 2xx to an INVITE and retransmits it until the ACK arrives.
#[allow(clippy::too_many_arguments, reason = "one call, and every value is another thing")]
pub(crate) fn await_ack(
    core: &mut Core,
    env: &Env<'_>,
    server: u32,
    code: u16,
    bytes: Bytes,
    cseq: u32,
    side: MediaSide,
    late: Option<u32>,
) {
    let (code, bytes) = trunk_rules::sent_response(core, server, code, bytes);
    core.respond_as_is(env, server, code, bytes.clone());
    let Some((outline, to)) = core.tx.server(server).map(|server| (server.outline, server.to)) else { return };
    let machine = AnswerRetransmit::new(env.now.mono, bytes, cseq, &env.settings.timers);
    core.tx.answers.push(Box::new(Answer { side, outline, to, machine, late }));
}

/// Whether the caller's ACK is addressed to this node's Contact, which shows that it has read this node's 2xx.
pub(crate) fn is_for_this_node(core: &Core, env: &Env<'_>, ack: &sip::Message) -> bool {
    let flow = core.paths.first().map(|path| path.leg(MediaSide::A).flow);
    let ours = flow.map(|flow| core.contact(env, &flow, MediaSide::A));
    !core.has_same_address && ours.is_some_and(|ours| ours.trim_matches(['<', '>']) == ack.uri())
}
