//! Sends the INVITE of a lookup by SIP, and completes its transaction even if the call has stopped waiting.

use crate::clients::ClientTransactions;
use crate::transport::SendOutcome;
use crate::{hops, random};
use ::lookup::{Answer, Failure, Request, redirect};
use bytes::Bytes;
use schema::Gateway;
use sip::transaction::{ClientInvite, TransactionAction};
use sip::{Flow, Message, MessageBuilder, Method, Name, Transport};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use transport::resolver::Resolver;

/// How long after the deadline a response is still acknowledged.
const LATE_LOOKUP_RESPONSE_GRACE: Duration = Duration::from_secs(2);

/// Queries a redirect server. The caller enforces the deadline `until`.
pub(super) async fn query_redirect_server(
    clients: &Arc<ClientTransactions>,
    resolver: &Resolver,
    server: &Gateway,
    request: &Request,
    until: Instant,
) -> Result<Answer, Failure> {
    let hops =
        hops::resolve_gateways(resolver, std::slice::from_ref(server), None, random::seed()).await.unwrap_or_default();
    let hop = hops.first().ok_or(Failure::Unreachable)?;
    let local = clients.sip_sender.locals.pick_listener(hop.transport, hop.remote).ok_or(Failure::Unreachable)?;
    let flow = Flow::new(hop.transport, local.bound, hop.remote);
    let transaction =
        SipLookupTransaction { clients: Arc::clone(clients), flow, branch: clients.new_branch(random::seed()), until };
    let invite = transaction.build_invite(server, request);
    let (reply, response) = oneshot::channel();
    supervise::spawn(supervise::catch_panic("lookup", transaction.run_transaction(invite, reply)));
    redirect::answer(request, &response.await.map_err(|_| Failure::Unreachable)?)
}

struct SipLookupTransaction {
    clients: Arc<ClientTransactions>,
    flow: Flow,
    branch: String,
    until: Instant,
}

impl SipLookupTransaction {
    fn begin_request(&self, method: Method, uri: &str, branch: &str) -> MessageBuilder {
        let transport = self.flow.transport.via_token();
        let own_address = self.clients.sip_sender.locals.advertised_address(&self.flow);
        MessageBuilder::request(method, uri)
            .header(Name::Via, format_args!("SIP/2.0/{transport} {own_address};branch={branch};rport"))
            .header(Name::MaxForwards, 70)
            .header(Name::UserAgent, "Tandem")
    }

    fn build_invite(&self, server: &Gateway, request: &Request) -> Bytes {
        let own_address = self.clients.sip_sender.locals.advertised_address(&self.flow);
        let uri = format!("sip:{}@{};user=phone", request.called, server.address);
        let from = match request.caller {
            Some(caller) => format!("<sip:{caller}@{own_address};user=phone>"),
            None => "<sip:anonymous@anonymous.invalid>".to_owned(),
        };
        let transport = Some(self.flow.transport).filter(|transport| *transport != Transport::Udp);
        let transport = transport.map(|transport| format!(";transport={}", transport.param())).unwrap_or_default();
        self.begin_request(Method::Invite, &uri, &self.branch)
            .header(Name::From, format_args!("{from};tag={:x}", random::seed()))
            .header(Name::To, format_args!("<{uri}>"))
            .header(Name::CallId, format_args!("{:016x}", random::seed()))
            .header(Name::CSeq, "1 INVITE")
            .header(Name::Contact, format_args!("<sip:lookup@{own_address}{transport}>"))
            .finish()
    }

    fn send_bytes(&self, bytes: Bytes) -> SendOutcome {
        self.clients.sip_sender.send_message(bytes, &self.flow)
    }

    /// Runs the transaction (RFC 3261 §17.1.1) until its final response, which goes to `reply`. After the deadline the
    /// INVITE is not retransmitted, and is cancelled if the server is processing it.
    async fn run_transaction(self, invite: Bytes, reply: oneshot::Sender<Message>) {
        let (mut responses, _waiting) = self.clients.listen_for_responses(&self.branch);
        let is_reliable = self.flow.transport.is_reliable();
        let mut machine = ClientInvite::new(supervise::now().mono, invite.clone(), is_reliable, self.clients.timers());
        if self.send_bytes(invite) == SendOutcome::Unreachable {
            return;
        }
        let mut is_cancelled = false;
        loop {
            let now = Instant::now();
            let mono = supervise::now().mono;
            let is_late = now >= self.until;
            if is_late
                && !is_cancelled
                && let Some(cancel) = machine.cancel(mono, None)
            {
                is_cancelled = true;
                self.send_bytes(cancel);
            }
            let resend = machine.poll_timeout().map_or(self.until, |at| self.until.min(now + at.since(mono)));
            tokio::select! {
                Some(response) = responses.recv() => {
                    // The response to our CANCEL has the same branch.
                    let is_of_invite = response.get(Name::CSeq).is_some_and(|cseq| cseq.ends_with("INVITE"));
                    if is_of_invite && self.acknowledge_if_final(&mut machine, &response) {
                        let _ = reply.send(response);
                        return;
                    }
                }
                () = sleep_until(if is_late { self.until + LATE_LOOKUP_RESPONSE_GRACE } else { resend }) => {
                    if is_late {
                        return;
                    }
                    if let TransactionAction::Send(again) = machine.handle_timeout(supervise::now().mono) {
                        self.send_bytes(again);
                    }
                }
            }
        }
    }

    /// Whether a response is final. If so it is acknowledged, and a session that the server wrongly accepted is ended.
    fn acknowledge_if_final(&self, machine: &mut ClientInvite, response: &Message) -> bool {
        if let TransactionAction::SendAndDeliver(ack) = machine.handle_response(supervise::now().mono, response) {
            self.send_bytes(ack);
        }
        let code = response.code().unwrap_or_default();
        if let (200..300, Some(contact)) = (code, response.contact()) {
            for (method, cseq) in [(Method::Ack, "1 ACK"), (Method::Bye, "2 BYE")] {
                let head = self.begin_request(method, contact.uri, &self.clients.new_branch(random::seed()));
                self.send_bytes(
                    head.copy(response, &[Name::From, Name::To, Name::CallId]).header(Name::CSeq, cseq).finish(),
                );
            }
        }
        code >= 200
    }
}
