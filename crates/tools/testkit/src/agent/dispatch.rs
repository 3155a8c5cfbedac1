//! Dispatches an agent's incoming messages and timers.

use super::{
    Agent, ClientTransactionMachine, ScheduledAgentAction, ScriptedFinalResponse, ScriptedProvisionalResponse,
    ServerTransactionMachine,
};
use bytes::Bytes;
use primitives::clock::{Instant, Now};
use sip::sdp::SessionDescription;
use sip::transaction::{AnswerRetransmit, ReliableProvisional, TransactionAction};
use sip::{Message, Method};
use std::net::SocketAddr;

/// Whether the SDP `next` repeats `previous`, or has its session ID and a higher version.
fn follows(previous: &Bytes, next: &Bytes) -> bool {
    let origin = |body: &Bytes| {
        let sdp = SessionDescription::from_bytes(body.clone()).ok()?;
        let origin = sdp.origin()?;
        Some((origin.id.to_owned(), origin.version.parse::<u64>().ok()?))
    };
    match (origin(previous), origin(next)) {
        (Some((previous_id, previous_version)), Some((id, version))) => {
            next == previous || (id == previous_id && version > previous_version)
        }
        _ => true,
    }
}

impl Agent {
    /// Handles a datagram.
    pub fn receive(&mut self, now: Now, from: SocketAddr, bytes: Bytes) {
        if self.script.unresponsive {
            return;
        }
        let Ok(message) = Message::parse(bytes) else { return };
        message.check().expect("the switch sends valid messages");
        self.seen.last = Some(message.clone());
        if super::isup::has_isup(&message) {
            self.seen.isup.push(message.clone());
        }
        if message.is_request() {
            self.on_request(now, from, message);
        } else {
            self.on_response(now, &message);
        }
        self.send_due_offer(now);
    }

    pub(super) fn perform(&mut self, action: TransactionAction) -> bool {
        match action {
            TransactionAction::Send(bytes) => {
                self.out.push(bytes);
                false
            }
            TransactionAction::SendAndDeliver(bytes) => {
                self.out.push(bytes);
                true
            }
            TransactionAction::Deliver => true,
            TransactionAction::Timeout => {
                self.seen.timeouts += 1;
                false
            }
            TransactionAction::Nothing | TransactionAction::Over => false,
        }
    }

    pub(super) fn heed(&mut self, message: &Message) {
        if message.has_sdp() {
            let previous = self.heeded_sdp.replace(message.body());
            if let Some(previous) = previous
                && self.is_talking()
                && !follows(&previous, &message.body())
            {
                self.seen.origin_faults.push(format!("{:?} after {previous:?}", message.body()));
            }
        }
    }

    /// The agent's next timer deadline.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let clients = self.clients.iter().filter_map(|client| match &client.machine {
            ClientTransactionMachine::Invite(machine) => machine.poll_timeout(),
            ClientTransactionMachine::Other(machine) => machine.poll_timeout(),
        });
        let servers = self.servers.iter().filter_map(|server| match &server.machine {
            ServerTransactionMachine::Invite(machine) => machine.poll_timeout(),
            ServerTransactionMachine::Other(machine) => machine.poll_timeout(),
        });
        let answers = self.answers.iter().filter_map(AnswerRetransmit::poll_timeout);
        let reliable = self.reliable.iter().filter_map(ReliableProvisional::poll_timeout);
        let plans = self.plans.iter().map(|(at, _)| *at);
        clients.chain(servers).chain(answers).chain(reliable).chain(plans).chain(self.next_offer_time()).min()
    }

    /// Handles due timers.
    pub fn handle_timeout(&mut self, now: Now) {
        let mut actions = Vec::new();
        for client in &mut self.clients {
            actions.push(match &mut client.machine {
                ClientTransactionMachine::Invite(machine) => machine.handle_timeout(now.mono),
                ClientTransactionMachine::Other(machine) => machine.handle_timeout(now.mono),
            });
        }
        for server in &mut self.servers {
            actions.push(match &mut server.machine {
                ServerTransactionMachine::Invite(machine) => machine.handle_timeout(now.mono),
                ServerTransactionMachine::Other(machine) => machine.handle_timeout(now.mono),
            });
        }
        actions.extend(self.answers.iter_mut().map(|answer| answer.handle_timeout(now.mono)));
        actions.extend(self.reliable.iter_mut().map(|response| response.handle_timeout(now.mono)));
        for action in actions {
            self.perform(action);
        }
        let (due, later) = std::mem::take(&mut self.plans).into_iter().partition(|(at, _)| *at <= now.mono);
        self.plans = later;
        let mut due: Vec<(Instant, ScheduledAgentAction)> = due;
        due.sort_by_key(|(at, _)| *at);
        for (_, plan) in due {
            self.follow(now, plan);
        }
        self.send_due_offer(now);
    }

    fn follow(&mut self, now: Now, plan: ScheduledAgentAction) {
        match plan {
            ScheduledAgentAction::Ring(ScriptedProvisionalResponse { code, sdp, reliable, fork, .. }) => {
                self.respond_to(now, Method::Invite, code, fork, sdp, reliable);
            }
            ScheduledAgentAction::Answer(ScriptedFinalResponse { code, fork, .. }) => {
                let sdp = self.script.sdp && !self.script.quiet_answer && code < 300;
                self.respond_to(now, Method::Invite, code, fork, sdp, false);
            }
            ScheduledAgentAction::Hangup => self.hang_up(now),
            ScheduledAgentAction::Cancel => self.cancel(now),
            ScheduledAgentAction::Brood => self.respond_last_invite(now, 100),
        }
    }
}
