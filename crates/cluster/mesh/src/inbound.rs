//! Streams opened by other nodes: one per kind and node. A newer stream, or one from a restarted node, replaces the
//! older one.

use parking_lot::Mutex;
use placement::NodeId;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The kind of stream.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum StreamKind {
    Control,
    Messages,
}

/// The registry of inbound streams, by node.
#[derive(Debug, Default)]
pub(crate) struct InboundStreams(Mutex<BTreeMap<NodeId, PeerInboundStreams>>);

#[derive(Debug, Default)]
struct PeerInboundStreams {
    /// The node's newest incarnation (membership period) that has opened a stream. It is kept after the streams end.
    incarnation: u64,
    /// The highest route generation seen in the node's messages. The sender increases it whenever it changes the route
    /// to this node.
    generation: u64,
    lanes: BTreeMap<StreamKind, oneshot::Sender<()>>,
}

/// The error for a stream from an outdated incarnation (membership period) of a node. Holds the newer incarnation in
/// which that node has already opened a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StaleIncarnationError(pub(crate) u64);

impl InboundStreams {
    /// Registers a stream. The returned receiver completes when another stream replaces it.
    pub(crate) fn open(
        &self,
        node: NodeId,
        incarnation: u64,
        lane: StreamKind,
    ) -> Result<oneshot::Receiver<()>, StaleIncarnationError> {
        let mut nodes = self.0.lock();
        let known = nodes.entry(node).or_default();
        if incarnation < known.incarnation {
            return Err(StaleIncarnationError(known.incarnation));
        }
        if incarnation > known.incarnation {
            // End all streams of the older incarnation.
            *known = PeerInboundStreams { incarnation, ..PeerInboundStreams::default() };
        }
        let (holds, replaced) = oneshot::channel();
        known.lanes.insert(lane, holds);
        Ok(replaced)
    }

    /// Whether `incarnation` is still the node's newest known one, that is, the node has not rejoined since.
    pub(crate) fn is_current(&self, node: NodeId, incarnation: u64) -> bool {
        self.0.lock().get(&node).is_none_or(|known| known.incarnation <= incarnation)
    }

    /// Whether a message from `node` may be delivered. It may not if a message that the node sent after a later restart
    /// (`incarnation`) or route change (`generation`) has already arrived. A stalled link delivers its backlog when it
    /// recovers, and outdated call state in that backlog could revive an ended call.
    pub(crate) fn is_in_order(&self, node: NodeId, incarnation: u64, generation: u64) -> bool {
        let mut nodes = self.0.lock();
        let known = nodes.entry(node).or_default();
        if incarnation > known.incarnation {
            *known = PeerInboundStreams { incarnation, ..PeerInboundStreams::default() };
        }
        let is_in_order = incarnation == known.incarnation && generation >= known.generation;
        if is_in_order {
            known.generation = generation;
        }
        is_in_order
    }

    /// Drops nodes that are no longer members and ends their streams.
    pub(crate) fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.0.lock().retain(|node, _| is_member(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_incarnation_ends_all_streams_of_the_older_and_is_never_replaced_by_it() {
        let inbound = InboundStreams::default();
        let mut control = inbound.open(2, 5, StreamKind::Control).expect("opens");
        let mut messages = inbound.open(2, 5, StreamKind::Messages).expect("opens");
        assert_eq!(inbound.open(2, 4, StreamKind::Control).expect_err("older"), StaleIncarnationError(5));
        assert!(control.try_recv().is_err_and(|e| e == oneshot::error::TryRecvError::Empty), "still open");
        let mut newer = inbound.open(2, 6, StreamKind::Control).expect("opens");
        for old in [&mut control, &mut messages] {
            assert!(old.try_recv().is_err_and(|e| e == oneshot::error::TryRecvError::Closed), "ended");
        }
        assert!(inbound.is_current(2, 6) && !inbound.is_current(2, 5));
        assert!(newer.try_recv().is_err_and(|e| e == oneshot::error::TryRecvError::Empty));
    }

    #[test]
    fn the_same_incarnation_replaces_only_the_same_stream() {
        let inbound = InboundStreams::default();
        let mut control = inbound.open(2, 5, StreamKind::Control).expect("opens");
        let mut messages = inbound.open(2, 5, StreamKind::Messages).expect("opens");
        let _again = inbound.open(2, 5, StreamKind::Control).expect("opens");
        assert!(control.try_recv().is_err_and(|e| e == oneshot::error::TryRecvError::Closed));
        assert!(messages.try_recv().is_err_and(|e| e == oneshot::error::TryRecvError::Empty));
    }
}
