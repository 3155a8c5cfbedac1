//! Finds out whether this node reaches a party of a fenced node, whether its call has ended, and whether that node
//! still runs.

use super::Takeover;
use crate::clients::ClientTransactions;
use crate::cluster::SipProbe;
use crate::transport::net::UdpSocketFactory;
use crate::{random, registrations};
use ::call::effect::{MediaSide, UnresponsiveRegisteredParty};
use ::call::{Call, PartyToReachOnTakeover, ReachedParty, shows_ended_dialog};
use bytes::Bytes;
use parking_lot::Mutex;
use placement::Liveness;
use placement::{Member, NodeId};
use primitives::clock::Instant;
use sip::dialog::Dialog;
use sip::{Flow, Message, MessageBuilder, Method, Name, status};
use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How often a search checks that its party is still wanted.
const PARTY_SEARCH_CHECK_INTERVAL: Duration = Duration::from_secs(8);
/// How often a new OPTIONS is sent. Its retransmissions would soon be too rare to notice a reopened NAT.
const PARTY_OPTIONS_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a party has to say whether it still has the call: three transmissions over UDP. Without a response it is
/// assumed to have it.
const TAKEOVER_DIALOG_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// The same before a BYE, which delays no audio.
const BYE_DIALOG_CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// The interval for probing a silent node. Linux sends one ICMP error per second.
const SILENT_NODE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// After this time, a party that may ignore OPTIONS outside a dialog is also asked within its own.
const DIALOG_PROBE_DELAY: Duration = Duration::from_millis(250);

/// What the SIP addresses of silent nodes have shown. They are probed before the nodes are fenced, so that the calls of
/// a crashed process move without any wait.
#[derive(Default)]
pub(super) struct SilentNodeProbeResults(Mutex<BTreeMap<NodeId, SilentNode>>);

struct SilentNode {
    next_probe: Instant,
    /// Whether it has responded or its port is closed; `None` if neither is known.
    is_running: Option<bool>,
}

impl SilentNodeProbeResults {
    /// Whether the node has responded or its port is closed; `None` if neither is known.
    pub(super) fn is_node_running(&self, node: NodeId) -> Option<bool> {
        self.0.lock().get(&node)?.is_running
    }

    /// The number of nodes that are silent although their port is not known to be closed.
    pub(super) fn count_possibly_running_nodes(&self) -> usize {
        self.0.lock().values().filter(|node| node.is_running != Some(false)).count()
    }
}

/// Sends probes to parties and to other nodes.
pub(crate) struct TakeoverProber {
    clients: Arc<ClientTransactions>,
    nodes: SipProbe,
}

impl TakeoverProber {
    pub(crate) fn new(clients: &Arc<ClientTransactions>, net: &Arc<dyn UdpSocketFactory>) -> Self {
        Self { clients: Arc::clone(clients), nodes: SipProbe(Arc::clone(net)) }
    }

    /// Whether a node responds at its SIP address or that port is closed; `None` if neither is known.
    pub(super) async fn probe_node_liveness(&self, member: &Member) -> Option<bool> {
        self.nodes.is_running(member.sip.first()?).await
    }

    /// The branch and Via for a request over `flow`, which may leave through another node.
    fn new_via(&self, flow: Flow) -> (String, String) {
        let branch = self.clients.new_branch_with_node_id();
        let via = format!(
            "SIP/2.0/{} {};branch={branch};rport",
            flow.transport.via_token(),
            self.clients.advertised_address(&flow)
        );
        (branch, via)
    }

    fn build_contact(&self, flow: Flow) -> String {
        format!(
            "<sip:{};transport={}>",
            self.clients.advertised_address(&flow),
            flow.transport.via_token().to_ascii_lowercase()
        )
    }

    /// Whether a party says that it has left the call. OPTIONS would not do: many answer it without regard to the
    /// dialog.
    async fn probe_whether_party_left(&self, call: &mut Call, side: MediaSide, flow: Flow) -> bool {
        let (branch, via) = self.new_via(flow);
        let Some(request) = call.build_session_probe(side, &via, &self.build_contact(flow)) else { return false };
        let response =
            tokio::time::timeout(TAKEOVER_DIALOG_CHECK_TIMEOUT, self.clients.send_request(&branch, request, flow))
                .await;
        let Ok(Ok(response)) = response else { return false };
        // PJSIP sends 500 while its BYE transaction lingers. A party that is only busy adds Retry-After (RFC 3311
        // §5.2).
        matches!(
            (response.code(), response.retry_after()),
            (Some(status::CALL_DOES_NOT_EXIST), _) | (Some(status::SERVER_INTERNAL_ERROR), None)
        )
    }

    /// Whether `message` is a BYE whose recipient no longer has the dialog. It is asked with an UPDATE that precedes
    /// the BYE in the dialog.
    pub(super) async fn probe_whether_bye_needless(&self, message: &Bytes, flow: Flow) -> bool {
        let Ok(bye) = Message::parse(message.clone()) else { return false };
        let Some(cseq) = bye.cseq() else { return false };
        if !bye.is_request() || bye.method() != Method::Bye {
            return false;
        }
        let (branch, via) = self.new_via(flow);
        let mut update = MessageBuilder::request(Method::Update, bye.uri()).header(Name::Via, via);
        for field in bye.fields() {
            if matches!(field.name, Name::Route | Name::MaxForwards | Name::From | Name::To | Name::CallId) {
                update.field_ref(&bye, field);
            }
        }
        update.add_cseq(cseq.number.saturating_sub(1), Method::Update.token());
        let update = update.header(Name::Contact, self.build_contact(flow)).finish();
        let response =
            tokio::time::timeout(BYE_DIALOG_CHECK_TIMEOUT, self.clients.send_request(&branch, update, flow)).await;
        matches!(response, Ok(Ok(response)) if shows_ended_dialog(&response))
    }

    /// The status with which a party responds to [`Dialog::probe`]; `None` if the transaction fails.
    async fn probe_dialog(&self, dialog: &Dialog, flow: Flow) -> Option<u16> {
        let (branch, via) = self.new_via(flow);
        self.clients.send_request(&branch, dialog.probe(via, 70).finish(), flow).await.ok()?.code()
    }

    /// Returns the flow once the party has responded. Some peers respond only within their calls. Once no call
    /// `is_waiting`, the dialog has been taken over, and a probe in it would arrive out of sequence.
    async fn probe_until_party_responds(&self, party: &PartyToReachOnTakeover, is_waiting: impl Fn() -> bool) -> Flow {
        let Some(flow) = party.direct_flow else { return pending().await };
        let in_dialog = async {
            tokio::time::sleep(DIALOG_PROBE_DELAY).await;
            if party.is_tied {
                return pending().await;
            }
            let probe =
                || async { if is_waiting() { self.probe_dialog(&party.dialog, flow).await.is_some() } else { false } };
            repeat_until_answered(probe).await;
        };
        tokio::select! {
            biased;
            () = repeat_until_answered(|| self.ping_party(&party.contact, flow)) => {}
            () = in_dialog => {}
        }
        flow
    }

    /// Whether a party responds to OPTIONS. The request is outside its dialog, where a higher CSeq would make the party
    /// reject the requests that the fenced node forwards (RFC 3261 §12.2.2).
    pub(super) async fn ping_party(&self, contact: &str, flow: Flow) -> bool {
        let (branch, via) = self.new_via(flow);
        let request = MessageBuilder::request(Method::Options, contact)
            .header(Name::Via, via)
            .header(Name::MaxForwards, 70)
            .header(
                Name::From,
                format!("<sip:ping@{}>;tag={:x}", self.clients.advertised_address(&flow), random::seed()),
            )
            .header(Name::To, format!("<{contact}>"))
            .header(Name::CallId, format!("{:016x}", random::seed()))
            .header(Name::CSeq, "1 OPTIONS")
            .finish();
        self.clients.send_request(&branch, request, flow).await.is_ok()
    }
}

/// Sends a new probe every [`PARTY_OPTIONS_PROBE_INTERVAL`] until one is answered. The first stays open for its whole
/// transaction, so that a party which is slower than the interval is found too.
async fn repeat_until_answered<F: Future<Output = bool>>(probe: impl Fn() -> F) {
    let first = async {
        if !probe().await {
            pending::<()>().await;
        }
    };
    let repeated = async {
        let mut next = tokio::time::Instant::now() + PARTY_OPTIONS_PROBE_INTERVAL;
        loop {
            tokio::time::sleep_until(next).await;
            next += PARTY_OPTIONS_PROBE_INTERVAL;
            if tokio::time::timeout_at(next, probe()).await == Ok(true) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = first => {}
        () = repeated => {}
    }
}

impl Takeover {
    /// Whether a node's SIP port is closed, or an operator has removed it.
    pub(super) fn is_node_down(&self, node: NodeId) -> bool {
        self.silent_nodes.is_node_running(node) == Some(false) || self.cluster.replicated_state().member(node).is_none()
    }

    pub(super) fn is_node_fenced(&self, node: NodeId) -> bool {
        self.cluster.replicated_state().member(node).is_some_and(|member| member.liveness == Liveness::Fenced)
    }

    /// Probes the SIP address of each silent node whose calls may need a takeover.
    pub(super) fn probe_silent_nodes(self: &Arc<Self>) {
        let replicated = self.cluster.replicated_state();
        let now = supervise::now().mono;
        let mut silent = self.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        silent.retain(|peer| !peer.linked || !peer.is_heard());
        self.silent_nodes.0.lock().retain(|node, _| silent.iter().any(|peer| peer.id == *node));
        for member in silent.iter().filter_map(|peer| replicated.member(peer.id)) {
            let has_calls = self.replicas.stored_incarnations().iter().any(|incarnation| incarnation.node == member.id)
                || self.postponed.has_party_searches_for_node(member.id);
            if member.liveness == Liveness::Fenced && !has_calls {
                continue;
            }
            let mut nodes = self.silent_nodes.0.lock();
            let node = nodes.entry(member.id).or_insert(SilentNode { next_probe: now, is_running: None });
            if now < node.next_probe {
                continue;
            }
            node.next_probe = now + SILENT_NODE_PROBE_INTERVAL;
            let takeover = Arc::clone(self);
            let member = member.clone();
            supervise::spawn(async move {
                let is_running = takeover.effects.probes.probe_node_liveness(&member).await;
                takeover.silent_nodes.0.lock().entry(member.id).and_modify(|node| node.is_running = is_running);
            });
        }
    }

    /// Whether every party says that it has left a restored call. Those that were missing are asked first, so that a
    /// carrier gets no extra request for a call that continues.
    pub(super) async fn have_parties_left(&self, call: &mut Call, reached: &[ReachedParty]) -> bool {
        let mut parties = call.party_flows_before_and_after_takeover(&self.contexts.locals);
        parties.sort_by_key(|(_, former, _)| ReachedParty::find_flow(reached, *former).is_none());
        for (side, former, flow) in parties {
            let flow = ReachedParty::find_flow(reached, former).unwrap_or(flow);
            let Some(flow) = self.cluster.usable_flow(flow) else { return false };
            if !self.effects.probes.probe_whether_party_left(call, side, flow).await {
                return false;
            }
        }
        true
    }

    /// Whether the caller of an unanswered call has a dialog that the checkpoint lacks. Its node then still serves it,
    /// with a callee that this node could not find. The second probe exposes a caller that responds alike for any
    /// dialog.
    pub(super) async fn has_setup_progressed(&self, call: &Call, reached: &[ReachedParty]) -> bool {
        let caller = call.parties_to_reach_on_takeover(&self.contexts.locals).first().map(|caller| caller.flow);
        let Some(([own, unknown], former)) = call.possible_and_bogus_caller_dialogs().zip(caller) else { return false };
        let flow = ReachedParty::find_flow(reached, former).unwrap_or(former);
        let Some(flow) = self.cluster.usable_flow(flow) else { return false };
        let probes = &self.effects.probes;
        probes.probe_dialog(&own, flow).await.is_some_and(|code| code != status::CALL_DOES_NOT_EXIST)
            && probes.probe_dialog(&unknown, flow).await == Some(status::CALL_DOES_NOT_EXIST)
    }

    /// Looks for a flow to a party that avoids any `fenced` node, for as long as it `is_wanted`.
    pub(super) async fn search_for_flow(
        &self,
        fenced: Option<NodeId>,
        party: &PartyToReachOnTakeover,
        is_wanted: impl Fn() -> bool,
        is_waiting: impl Fn() -> bool,
    ) -> Option<Flow> {
        let began = supervise::now().mono;
        let mut response = pin!(self.effects.probes.probe_until_party_responds(party, is_waiting));
        let mut timeout = Duration::ZERO;
        while is_wanted() {
            let next_check = tokio::time::Instant::now() + timeout;
            let registration = async {
                let flow = self.await_registration(fenced, party, supervise::now().mono.since(began), timeout).await;
                if flow.is_none() {
                    tokio::time::sleep_until(next_check).await;
                }
                flow
            };
            tokio::select! {
                biased;
                flow = registration => if flow.is_some() {
                    return flow;
                },
                flow = &mut response => return Some(flow),
            }
            timeout = PARTY_SEARCH_CHECK_INTERVAL;
        }
        None
    }

    /// Waits up to `timeout` for a registration over another flow. The longer the call has `waited`, the less often the
    /// registrar is asked.
    async fn await_registration(
        &self,
        fenced: Option<NodeId>,
        party: &PartyToReachOnTakeover,
        waited: Duration,
        timeout: Duration,
    ) -> Option<Flow> {
        let edge = if party.flow.edge == 0 { fenced.unwrap_or(0) } else { party.flow.edge };
        let absent = UnresponsiveRegisteredParty {
            mark: 0,
            party: party.registrant.clone()?,
            contact: party.contact.clone(),
            tried: vec![Flow { edge, ..party.flow }],
            waited,
            timeout,
        };
        registrations::wait_for_new_flow(&self.effects.registrar, &absent)
            .await
            .filter(|flow| Some(flow.edge) != fenced)
    }
}
