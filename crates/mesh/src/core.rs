//! What all parts of a running mesh share.

use crate::connections::Connections;
use crate::event::Event;
use crate::inbound::Inbound;
use crate::link::Link;
use crate::proto::Identity;
use crate::proto::join_reply::Answer;
use crate::routes::Route;
use crate::status::Status;
use crate::{Error, Options, Receiver};
use arc_swap::ArcSwap;
use bytes::Bytes;
use clock::Instant;
use placement::NodeId;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc, watch};

/// How many events may wait for the control loop: about ten a node and second come in.
const EVENTS: usize = 4096;

/// See the module.
pub(crate) struct Core {
    pub(crate) options: Options,
    pub(crate) connections: Arc<Connections>,
    pub(crate) tables: tables::Handle,
    pub(crate) receiver: Arc<dyn Receiver>,
    /// One a member, this node left out.
    pub(crate) links: ArcSwap<BTreeMap<NodeId, Arc<Link>>>,
    /// Written by the control loop. Kept here so that generations keep rising when that loop restarts.
    pub(crate) routes: ArcSwap<BTreeMap<NodeId, Route>>,
    pub(crate) inbound: Inbound,
    /// What newcomers were answered lately, by their request ids: the member that a lost answer has made is not refused as a second one
    /// of its name. The lock is held over the whole join, so that they come one after the other.
    pub(crate) joined: Mutex<VecDeque<(Bytes, Answer)>>,
    pub(crate) status: Status,
    pub(crate) phase: watch::Sender<Phase>,
    /// A node of another cluster that takes this one for a member of it.
    pub(crate) claim: watch::Sender<Option<Identity>>,
    events: mpsc::Sender<Event>,
    /// Held by the control loop while it runs.
    pub(crate) events_in: Mutex<mpsc::Receiver<Event>>,
}

/// How far this node is with its entry.
#[derive(Clone, Debug)]
pub(crate) enum Phase {
    /// It founds, joins or starts; or comes back after it was fenced.
    Entering,
    /// It takes part.
    In,
    /// It is refused for good.
    Out(Error),
}

impl Core {
    pub(crate) fn new(
        options: Options,
        connections: Arc<Connections>,
        tables: tables::Handle,
        receiver: Arc<dyn Receiver>,
    ) -> Self {
        let (events, events_in) = mpsc::channel(EVENTS);
        Self {
            options,
            connections,
            tables,
            receiver,
            links: ArcSwap::default(),
            routes: ArcSwap::default(),
            inbound: Inbound::default(),
            joined: Mutex::default(),
            status: Status::default(),
            phase: watch::channel(Phase::Entering).0,
            claim: watch::channel(None).0,
            events,
            events_in: Mutex::new(events_in),
        }
    }

    pub(crate) fn now(&self) -> Instant {
        (self.options.clock)()
    }

    /// Hands something to the control loop. Lost if that is far behind, and counted: everything in it is repeated.
    pub(crate) fn event(&self, event: Event) {
        if self.events.try_send(event).is_err() {
            metrics::counter!("tandem_queue_full_total", "queue" => "mesh_events").increment(1);
        }
    }

    /// What people call a node.
    pub(crate) fn name(&self, node: NodeId) -> String {
        self.tables.cluster().member(node).map_or_else(String::new, |member| member.name.to_string())
    }

    pub(crate) fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.load().get(&node).map(Arc::clone)
    }
}

/// Counts something from another node that was not taken.
pub(crate) fn count_refused(reason: &'static str) {
    metrics::counter!("tandem_mesh_refused_total", "reason" => reason).increment(1);
}
