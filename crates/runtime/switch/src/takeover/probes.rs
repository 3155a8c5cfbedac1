//! Finds out whether this node reaches a party of a fenced node, whether its call has ended, and whether that node
//! still runs.

use crate::calls::Calls;
use crate::clients::ClientTransactions;
use crate::cluster::SipProbe;
use crate::transport::net::UdpSocketFactory;
use crate::{random, registrations};
use ::call::effect::{MediaSide, UnresponsiveRegisteredParty};
use ::call::{Call, PartyToReachOnTakeover};
use parking_lot::Mutex;
use placement::Liveness;
use placement::{Member, NodeId};
use primitives::clock::Instant;
use sip::dialog::Dialog;
use sip::{Flow, MessageBuilder, Method, Name};
use std::collections::BTreeMap;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How often a search checks that its party is still wanted.
const PARTY_SEARCH_CHECK_INTERVAL: Duration = Duration::from_secs(8);
/// How often a new OPTIONS is sent. Its retransmissions would soon be too rare to notice a reopened NAT.
const PARTY_OPTIONS_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a takeover waits for a party to say whether it still has the call: three transmissions over UDP.
const TAKEOVER_DIALOG_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval for probing a silent node. Linux sends one ICMP error per second.
const SILENT_NODE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// After this time, a party that may ignore OPTIONS outside a dialog is also asked within its own.
const DIALOG_PROBE_DELAY: Duration = Duration::from_millis(250);

/// How a party was found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PartyReachability {
    /// It responds to this node, or was already registered at another one.
    Reachable,
    /// It has registered at another node during the search.
    FailedOver,
}

/// What the SIP addresses of silent nodes have shown. They are probed before the nodes are fenced, so that the calls of
/// a crashed process move without any wait.
#[derive(Default)]
pub(super) struct SilentNodeProbeResults(Mutex<BTreeMap<NodeId, (Instant, Option<bool>)>>);

impl SilentNodeProbeResults {
    /// Whether the node has responded or its port is closed; `None` if neither is known.
    pub(super) fn is_running(&self, node: NodeId) -> Option<bool> {
        self.0.lock().get(&node)?.1
    }

    /// The number of nodes that are silent although their port is not known to be closed.
    pub(super) fn silent_nodes(&self) -> usize {
        self.0.lock().values().filter(|(_, is_running)| *is_running != Some(false)).count()
    }

    pub(super) fn follow(&self, here: &Arc<Calls>) {
        let (replicated, now) = (here.cluster.replicated(), supervise::now().mono);
        let mut silent = here.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let has_calls = |node| {
            here.replication.kept.incarnations().iter().any(|it| it.node == node)
                || here.takeover.postponed.waits_for(node)
        };
        silent.retain(|peer| !peer.linked || !peer.is_heard());
        self.0.lock().retain(|node, _| silent.iter().any(|peer| peer.id == *node));
        for member in silent
            .iter()
            .filter_map(|peer| replicated.member(peer.id))
            .filter(|it| it.liveness != Liveness::Fenced || has_calls(it.id))
        {
            let mut nodes = self.0.lock();
            let (due, _) = nodes.entry(member.id).or_insert((now, None));
            if now < *due {
                continue;
            }
            *due = now + SILENT_NODE_PROBE_INTERVAL;
            let (here, member) = (Arc::clone(here), member.clone());
            supervise::spawn(async move {
                let is_running = here.effects.probes.is_running(&member).await;
                here.takeover.health.0.lock().entry(member.id).and_modify(|known| known.1 = is_running);
            });
        }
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
    pub(super) async fn is_running(&self, member: &Member) -> Option<bool> {
        self.nodes.is_running(member.sip.first()?).await
    }

    /// Whether a party says that it has left the call. OPTIONS would not do: many answer it without regard to the
    /// dialog.
    async fn has_left(&self, call: &mut Call, side: MediaSide, flow: Flow) -> bool {
        let (us, branch, transport) =
            (self.clients.host(&flow), self.clients.routed_branch(), flow.transport.via_token());
        let via = format!("SIP/2.0/{transport} {us};branch={branch};rport");
        let contact = format!("<sip:{us};transport={}>", transport.to_ascii_lowercase());
        let Some(request) = call.session_probe(side, &via, &contact) else { return false };
        let response =
            tokio::time::timeout(TAKEOVER_DIALOG_CHECK_TIMEOUT, self.clients.request(&branch, request, flow)).await;
        let Ok(Ok(response)) = response else { return false };
        // PJSIP sends 500 while its BYE transaction lingers. A party that is only busy adds Retry-After (RFC 3311
        // §5.2).
        matches!((response.code(), response.retry_after()), (Some(481), _) | (Some(500), None))
    }

    /// The status with which a party responds to [`Dialog::probe`].
    async fn probe_dialog(&self, dialog: &Dialog, flow: Flow) -> Option<u16> {
        let (us, branch, transport) =
            (self.clients.host(&flow), self.clients.routed_branch(), flow.transport.via_token());
        let request = dialog.probe(format!("SIP/2.0/{transport} {us};branch={branch};rport"), 70).finish();
        tokio::time::timeout(TAKEOVER_DIALOG_CHECK_TIMEOUT, self.clients.request(&branch, request, flow))
            .await
            .ok()?
            .ok()?
            .code()
    }

    /// Like [`Self::await_ping`], for a peer that responds only within its calls. Once no call `is_waiting`, the dialog
    /// has been taken over, and a probe would arrive out of sequence.
    async fn await_response(&self, party: &PartyToReachOnTakeover, is_waiting: impl Fn() -> bool) -> Flow {
        let in_dialog = async {
            let Some(flow) = party.direct.filter(|_| !party.is_tied) else { return pending().await };
            loop {
                tokio::time::sleep(DIALOG_PROBE_DELAY).await;
                if is_waiting() && self.probe_dialog(&party.dialog, flow).await.is_some() {
                    return flow;
                }
            }
        };
        tokio::select! { biased; flow = self.await_ping(party) => flow, flow = in_dialog => flow }
    }

    /// Returns the flow once the party has responded. The request is outside its dialog, where a higher CSeq would make
    /// the party reject the requests that the fenced node forwards (RFC 3261 §12.2.2).
    async fn await_ping(&self, party: &PartyToReachOnTakeover) -> Flow {
        let Some(flow) = party.direct else { return pending().await };
        let (us, transport) = (self.clients.outlet.locals.advertised(&flow), flow.transport.via_token());
        loop {
            let (branch, next) =
                (self.clients.branch(random::seed()), tokio::time::Instant::now() + PARTY_OPTIONS_PROBE_INTERVAL);
            let request = MessageBuilder::request(Method::Options, &party.contact)
                .header(Name::Via, format!("SIP/2.0/{transport} {us};branch={branch};rport"))
                .header(Name::MaxForwards, 70)
                .header(Name::From, format!("<sip:ping@{us}>;tag={:x}", random::seed()))
                .header(Name::To, format!("<{}>", party.contact))
                .header(Name::CallId, format!("{:016x}", random::seed()))
                .header(Name::CSeq, "1 OPTIONS")
                .finish();
            if let Ok(Ok(_)) = tokio::time::timeout_at(next, self.clients.request(&branch, request, flow)).await {
                return flow;
            }
            tokio::time::sleep_until(next).await;
        }
    }
}

/// Whether every party says that it has left a restored call. `found` has the former and the new flow of those that
/// were missing. They are asked first, so that a carrier gets no extra request for a call that continues.
pub(super) async fn has_ended(here: &Calls, call: &mut Call, found: &[(Flow, Flow)]) -> bool {
    let new_flow = |former: Flow| found.iter().find(|flows| flows.0 == former).map(|flows| flows.1);
    let mut parties = call.party_flows(&here.contexts.locals);
    parties.sort_by_key(|(_, former, _)| new_flow(*former).is_none());
    for (side, former, flow) in parties {
        let Some(flow) = here.cluster.usable_flow(new_flow(former).unwrap_or(flow)) else { return false };
        if !here.effects.probes.has_left(call, side, flow).await {
            return false;
        }
    }
    true
}

/// Whether the caller of an unanswered call has a dialog that the checkpoint lacks. Its node then still serves it, with
/// a callee that this node could not find. The second probe exposes a caller that responds alike for any dialog.
pub(super) async fn has_progressed(here: &Calls, call: &Call, found: &[(Flow, Flow)]) -> bool {
    let caller = call.remote_parties(&here.contexts.locals).first().map(|caller| caller.flow);
    let Some(([own, unknown], former)) = call.unexpected_caller_dialogs().zip(caller) else { return false };
    let (probes, flow) =
        (&here.effects.probes, found.iter().find(|flows| flows.0 == former).map_or(former, |flows| flows.1));
    let Some(flow) = here.cluster.usable_flow(flow) else { return false };
    probes.probe_dialog(&own, flow).await.is_some_and(|code| code != 481)
        && probes.probe_dialog(&unknown, flow).await == Some(481)
}

/// Looks for a flow to a party that avoids the `fenced` node, for as long as it `is_wanted`.
pub(super) async fn search(
    here: &Calls,
    fenced: NodeId,
    party: &PartyToReachOnTakeover,
    is_wanted: impl Fn() -> bool,
    is_waiting: impl Fn() -> bool,
) -> Option<(PartyReachability, Flow)> {
    let (began, mut response) = (supervise::now().mono, pin!(here.effects.probes.await_response(party, is_waiting)));
    let registered = |timeout| registration(here, fenced, party, supervise::now().mono.since(began), timeout);
    tokio::select! {
        biased;
        known = registered(Duration::ZERO) => if let Some(flow) = known {
            return Some((PartyReachability::Reachable, flow));
        },
        flow = &mut response => return Some((PartyReachability::Reachable, flow)),
    }
    while is_wanted() {
        tokio::select! {
            biased;
            Some(flow) = registered(PARTY_SEARCH_CHECK_INTERVAL) => return Some((PartyReachability::FailedOver, flow)),
            flow = &mut response => {
                // A REGISTER to this node may be what has opened the party's NAT.
                let has_registered = registered(Duration::ZERO).await.is_some();
                return Some((if has_registered { PartyReachability::FailedOver } else { PartyReachability::Reachable }, flow));
            }
            () = tokio::time::sleep(PARTY_SEARCH_CHECK_INTERVAL) => {}
        }
    }
    None
}

/// Waits up to `timeout` for a registration at another node. The longer the call has `waited`, the less often the
/// registrar is asked.
async fn registration(
    here: &Calls,
    fenced: NodeId,
    party: &PartyToReachOnTakeover,
    waited: Duration,
    timeout: Duration,
) -> Option<Flow> {
    let edge = if party.flow.edge == 0 { fenced } else { party.flow.edge };
    let (contact, tried) = (party.contact.clone(), vec![Flow { edge, ..party.flow }]);
    let absent =
        UnresponsiveRegisteredParty { mark: 0, party: party.registrant.clone()?, contact, tried, waited, timeout };
    registrations::returned(&here.effects.registrar, &absent).await.filter(|flow| flow.edge != fenced)
}
