//! Places essential calls through a real [`Call`](crate::Call), with the listeners of every node, and sends nothing.

mod driver;
mod peer;

use crate::context::{LocalListener, LocalListeners, NodeContext};
use crate::preview::PreviewCallerInvite;
use crate::settings::{Settings, SrtpDerivationSecret};
use primitives::clock::{Instant, Now};
use routing::plan::essential::{EssentialCall, EssentialCallPlacer};
use schema::{Gateway, Trunk};
use sip::Transport;
use std::net::SocketAddr;

/// What a node's node.toml decides about a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSetup {
    /// The node's name.
    pub name: String,
    /// The transport and bound address of each SIP listener.
    pub listeners: Vec<(Transport, SocketAddr)>,
    /// See [`Settings::clear_keys`].
    pub clear_keys: bool,
}

/// Nodes that treat every call alike.
struct NodeGroup {
    names: Vec<String>,
    locals: LocalListeners,
    clear_keys: bool,
}

/// The nodes on which calls are tried.
pub struct DryRun {
    groups: Vec<NodeGroup>,
}

impl DryRun {
    /// Without any node, nothing fails.
    #[must_use]
    pub fn new<'t>(nodes: &[NodeSetup], trunks: impl Iterator<Item = &'t Trunk>) -> Self {
        let mut blocks = Vec::from_iter(trunks.flat_map(|trunk| &trunk.local_address));
        blocks.dedup();
        let traits = |node: &NodeSetup| {
            let describe = |(transport, bound): &(Transport, SocketAddr)| {
                (*transport, bound.is_ipv4(), Vec::from_iter(blocks.iter().map(|block| block.holds(bound.ip()))))
            };
            (Vec::from_iter(node.listeners.iter().map(describe)), node.clear_keys)
        };
        let mut groups = Vec::<(_, NodeGroup)>::new();
        for node in nodes {
            let own = traits(node);
            match groups.iter_mut().find(|(known, _)| *known == own) {
                Some((_, group)) => group.names.push(node.name.clone()),
                None => groups.push((own, NodeGroup::new(node))),
            }
        }
        Self { groups: groups.into_iter().map(|(_, group)| group).collect() }
    }

    /// The gateways of a trunk that some node has no listener for, each with those nodes unless it is all of them.
    #[must_use]
    pub fn find_unreachable_gateways<'t>(&self, trunk: &'t Trunk) -> Vec<(&'t Gateway, Option<String>)> {
        let mut unreachable = Vec::new();
        for gateway in trunk.egress.iter().flat_map(|egress| &egress.gateways) {
            let lacks_listener = |group: &&NodeGroup| !peer::is_reachable(&group.locals, trunk, gateway);
            let groups = Vec::from_iter(self.groups.iter().filter(lacks_listener));
            if !groups.is_empty() {
                unreachable.push((gateway, self.node_names_unless_all(&groups)));
            }
        }
        unreachable
    }

    /// `None` for all nodes.
    fn node_names_unless_all(&self, groups: &[&NodeGroup]) -> Option<String> {
        let names = groups.iter().flat_map(|group| &group.names).map(String::as_str);
        (groups.len() < self.groups.len()).then(|| Vec::from_iter(names).join(", "))
    }

    fn run_on_every_node(
        &self,
        call: &EssentialCall<'_>,
        run: impl Fn(&NodeContext<'_>, Now) -> Result<(), String>,
    ) -> Result<(), String> {
        let now = Now { mono: Instant::ORIGIN, wall: call.at };
        let mut failed = Vec::new();
        let mut first_reason = None;
        for group in &self.groups {
            // New settings, so that no dry run is banned or taken for a loop because of another.
            let settings = Settings {
                key_secret: Some(SrtpDerivationSecret::new([0; 32])),
                clear_keys: group.clear_keys,
                ..Settings::default()
            };
            if let Err(why) = run(&NodeContext { view: call.view, settings: &settings, locals: &group.locals }, now) {
                first_reason.get_or_insert(why);
                failed.push(group);
            }
        }
        match (first_reason, self.node_names_unless_all(&failed)) {
            (None, _) => Ok(()),
            (Some(why), None) => Err(why),
            (Some(why), Some(nodes)) => Err(format!("on {nodes}, {why}")),
        }
    }
}

impl NodeGroup {
    fn new(node: &NodeSetup) -> Self {
        let to_listener = |(transport, bound): &(Transport, SocketAddr)| LocalListener {
            transport: *transport,
            bound: *bound,
            advertised: bound.to_string().into(),
        };
        let locals =
            LocalListeners { sip: node.listeners.iter().map(to_listener).collect(), ..LocalListeners::default() };
        Self { names: vec![node.name.clone()], locals, clear_keys: node.clear_keys }
    }
}

impl EssentialCallPlacer for DryRun {
    fn place_call(&self, call: &EssentialCall<'_>) -> Result<(), String> {
        self.run_on_every_node(call, |cx, now| driver::place_call(cx, now, call))
    }

    fn forward_call(&self, call: &EssentialCall<'_>) -> Result<(), String> {
        let sdp = peer::write_offer(call, peer::requires_srtp(call.origin));
        let EssentialCall { origin, called, caller, .. } = *call;
        let invite = PreviewCallerInvite {
            origin,
            called,
            caller,
            headers: &[],
            sdp: Some(&sdp),
            is_emergency: false,
            decision: None,
        };
        self.run_on_every_node(call, |cx, now| {
            let mut result = Ok(());
            for attempt in call.attempts {
                let hops = peer::find_hops(cx.locals, &attempt.target);
                let failure = match hops.iter().find(|hop| peer::has_listener(cx.locals, attempt.target.trunk(), hop)) {
                    Some(_) if attempt.target.trunk().is_some_and(|it| it.is_local_party()) => None,
                    Some(hop) => {
                        invite.preview_invite_to_hop(cx, now, attempt, hop.clone()).and_then(|preview| preview.failure)
                    }
                    None => Some(peer::NO_LISTENER_REASON),
                };
                let Some(why) = failure else { return Ok(()) };
                result = result.and(Err(format!("{}: {why}", peer::describe_target(&attempt.target))));
            }
            result
        })
    }
}
