//! A null relay without threads or sockets. It allocates and frees ports like the real one, but forwards nothing. For
//! simulations, where everything must follow the simulated clock.

use crate::event::EventSink;
use crate::port_pool::PortPair;
use crate::{FinalSessionStats, RemoteAddress, SessionEvent, SessionId, StreamSdpUpdate};
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// A session's ports, unordered: one pair per side and stream.
pub(crate) type PortPairs = SmallVec<[PortPair; 2]>;

/// A session of the null relay (which forwards nothing), with the addresses of its first stream. A simulation derives
/// the media paths from them.
#[derive(Clone, Copy, Debug)]
pub struct NullSession {
    /// The session.
    pub id: SessionId,
    /// The RTP addresses advertised to sides A and B.
    pub local: [SocketAddr; 2],
    /// The RTP ports in the SDP of sides A and B, once known.
    pub remote_ports: [Option<u16>; 2],
    /// [`SessionEvent::Quiet`] has been requested, and not emitted yet.
    pub awaits_quiet: bool,
}

/// The null relay's open sessions.
#[derive(Default)]
pub(crate) struct NullRelay(Mutex<BTreeMap<SessionId, (PortPairs, EventSink, NullSession)>>);

impl NullRelay {
    pub(crate) fn open(&self, id: SessionId, pairs: PortPairs, local: [SocketAddr; 2], events: EventSink) {
        self.0
            .lock()
            .insert(id, (pairs, events, NullSession { id, local, remote_ports: [None; 2], awaits_quiet: false }));
    }

    /// Adds port pairs to a session, and sets the addresses of its first stream to `local`.
    pub(crate) fn extend(&self, id: SessionId, more: PortPairs, local: [SocketAddr; 2]) {
        if let Some((pairs, _, session)) = self.0.lock().get_mut(&id) {
            pairs.extend(more);
            session.local = local;
        }
    }

    pub(crate) fn update(&self, id: SessionId, update: &StreamSdpUpdate) {
        if let Some((_, _, session)) = self.0.lock().get_mut(&id).filter(|_| update.stream == 0) {
            session.remote_ports[update.side.index()] = match update.remote {
                RemoteAddress::At(address) => Some(address.port()),
                RemoteAddress::Unknown { port, .. } => Some(port),
                RemoteAddress::Nowhere => None,
            };
        }
    }

    pub(crate) fn list(&self) -> Vec<NullSession> {
        self.0.lock().values().map(|(_, _, session)| *session).collect()
    }

    pub(crate) fn request_quiet(&self, id: SessionId) {
        if let Some((_, _, session)) = self.0.lock().get_mut(&id) {
            session.awaits_quiet = true;
        }
    }

    pub(crate) fn emit(&self, id: SessionId, event: SessionEvent) {
        if let Some((_, events, session)) = self.0.lock().get_mut(&id) {
            session.awaits_quiet &= !matches!(event, SessionEvent::Quiet(_));
            events(event);
        }
    }

    /// Ends a session. `give_back` receives its ports before the last event is emitted.
    pub(crate) fn release(&self, id: SessionId, give_back: impl FnOnce(PortPairs)) {
        let Some((pairs, events, _)) = self.0.lock().remove(&id) else { return };
        give_back(pairs);
        events(SessionEvent::Released(Box::<FinalSessionStats>::default()));
    }

    pub(crate) fn sessions(&self) -> u64 {
        self.0.lock().len() as u64
    }
}

#[cfg(test)]
mod tests {
    use crate::{Handle, Options, SessionEvent};
    use std::net::Ipv4Addr;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[test]
    fn null_relay_allocates_and_frees_ports_without_a_thread() {
        let options = Options { still: true, ..Options::new(vec![Ipv4Addr::LOCALHOST.into()], 20000..=20007) };
        let relay = Handle::prepare(options).expect("good options");
        assert_eq!(relay.shards(), 0, "nothing to start");
        let released = Arc::new(AtomicU32::new(0));
        let notify = Arc::clone(&released);
        let count = move |event: SessionEvent| {
            notify.fetch_add(u32::from(matches!(event, SessionEvent::Released(_))), Ordering::Relaxed);
        };
        let (one, other) = (relay.allocate(1, Box::new(count)).expect("ports"), relay.allocate(1, Box::new(|_| {})));
        let other = other.expect("ports");
        assert_ne!(one.local[0], other.local[0]);
        assert!(relay.allocate(1, Box::new(|_| {})).is_err(), "all four pairs are out");
        assert_eq!((relay.gauges().sessions, relay.gauges().free_pairs), (2, 0));
        relay.release(one.id);
        relay.release(one.id);
        assert_eq!((relay.gauges().sessions, relay.gauges().free_pairs), (1, 2));
        assert_eq!(released.load(Ordering::Relaxed), 1);
    }
}
