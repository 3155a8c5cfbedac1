//! Delivers the 2xx to a caller whose INVITE was forwarded by a node that has stopped or failed since.
//!
//! Nothing reports that. So a 2xx that gets no ACK is also sent from this node, with this node's Contact, and over a
//! new connection if necessary (RFC 3261 §18.2.2). The address of the ACK shows which copy the caller has read.
//! A phone behind NAT admits neither copy, so an OPTIONS [finds the node](crate::core::recovery) at which it has
//! registered since, and the 2xx follows.

use crate::context::NodeContextWithTime;
use crate::core::reroute::response_flow_after_takeover;
use crate::core::transactions::{RequestPurpose, UnackedAnswer};
use crate::core::{CommonState, OutgoingDialogRequest};
use crate::dialog::ack;
use crate::effect::MediaSide;
use crate::setup::final_response;
use primitives::clock::Instant;
use sip::transaction::AnswerRetransmit;
use sip::{Flow, Message, Name};
use std::time::Duration;

/// How long the 2xx goes only through the forwarding node. It has been sent twice by then.
const EDGE_BYPASS_ANSWER_DELAY: Duration = Duration::from_secs(1);

/// The direct copy of a 2xx.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EdgeBypassAnswer {
    /// When to send it; `None` once it was sent.
    at: Option<Instant>,
    /// The flow for our requests to a caller that has read it.
    flow: Flow,
}

impl EdgeBypassAnswer {
    /// Starts waiting for the ACK. `None` if the INVITE was not forwarded, or this node cannot reach the caller.
    pub(crate) fn start_waiting_for_ack(core: &CommonState, context: &NodeContextWithTime<'_>) -> Option<Self> {
        let leg = core.leg(MediaSide::A).filter(|leg| leg.flow.edge != 0 && !leg.flow.is_between_calls())?;
        let locals = context.locals.filter_for_trunk(core.trunk_on_side(MediaSide::A).map(|trunk| &**trunk));
        if locals.sip.is_empty() {
            return None;
        }
        let flow = leg.direct_flow(&locals, core.has_certificate_name(MediaSide::A))?;
        Some(Self { at: Some(context.now.mono + EDGE_BYPASS_ANSWER_DELAY), flow })
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Sends the copy if it is due.
    pub(crate) fn on_timer(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        if self.at.take_if(|at| context.now.mono >= *at).is_some() {
            self.send_answer_directly(core, context);
            if core.registered_party(0, MediaSide::A).is_some() {
                let options = OutgoingDialogRequest::new(context, "OPTIONS", RequestPurpose::FireAndForget, b"");
                core.send_dialog_request(context, MediaSide::A, options, |_| {});
            }
        }
    }

    fn send_answer_directly(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>) -> Option<()> {
        let first = core.transactions.unacknowledged_answer(MediaSide::A)?;
        let response = Message::parse(first.machine.response()?.clone()).ok()?;
        // Only the address changes, because the trunk's rules may have edited the rest.
        let trunk = core.trunk_on_side(MediaSide::A).map(|trunk| &**trunk);
        let [theirs, ours] =
            [&first.to, &self.flow].map(|flow| context.locals.advertised_address_for_trunk(flow, trunk));
        let contact = response.get(Name::Contact)?.replace(&*theirs, &ours);
        let bytes = final_response::with_contact(&response, &contact, response.sdp().as_ref());
        let to = Flow {
            local: self.flow.local,
            ..response_flow_after_takeover(context, Flow { edge: 0, ..first.to }, &response)
        };
        let machine =
            AnswerRetransmit::new(context.now.mono, bytes.clone(), response.cseq()?.number, &context.settings.timers);
        let copy = UnackedAnswer { to, machine, ..*first };
        core.send_message(copy.summary, bytes, to, 0);
        core.transactions.answers.push(Box::new(copy));
        Some(())
    }

    /// Moves the caller's leg to this node if its ACK is for the copy. Returns whether it is.
    pub(crate) fn on_ack(&self, core: &mut CommonState, context: &NodeContextWithTime<'_>, ack: &Message) -> bool {
        // If both nodes have the same Contact, the ACK does not show that this node reaches the caller.
        let is_direct = self.at.is_none()
            && ack::is_for_contact(core, context, ack, &self.flow)
            && !ack::is_for_this_node(core, context, ack);
        if is_direct {
            core.leg_pairs[0].leg_mut(MediaSide::A).flow = self.flow;
        }
        is_direct
    }
}
