//! What a node has learned about its UDP peers: which of them accept large requests over TCP.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most peers that are remembered.
const MAX_TCP_SUPPORT_CACHE_PEERS: usize = 20_000;
/// How many large requests start on UDP before TCP is tried again. A period instead of a count would delay every call
/// of a quiet trunk.
const UDP_REQUESTS_BEFORE_TCP_RETRY: u16 = 1_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LargeRequestTransport {
    Tcp,
    Udp { requests_left: u16 },
}

/// The transport over which each peer last accepted a large request.
#[derive(Debug, Default)]
pub struct PeerTcpSupportCache(Mutex<BTreeMap<SocketAddr, LargeRequestTransport>>);

impl PeerTcpSupportCache {
    /// Counts a large request, and returns whether it should start on TCP.
    pub(crate) fn count_request_and_choose_tcp(&self, peer: SocketAddr) -> bool {
        let mut peers = self.lock();
        let Some(LargeRequestTransport::Udp { requests_left }) = peers.get_mut(&peer) else { return true };
        *requests_left = requests_left.checked_sub(1).unwrap_or(UDP_REQUESTS_BEFORE_TCP_RETRY);
        *requests_left == UDP_REQUESTS_BEFORE_TCP_RETRY
    }

    pub(crate) fn note_accepted_transport(&self, peer: SocketAddr, over_tcp: bool) {
        let mut peers = self.lock();
        if peers.len() >= MAX_TCP_SUPPORT_CACHE_PEERS && !peers.contains_key(&peer) {
            peers.pop_last();
        }
        peers.insert(
            peer,
            if over_tcp {
                LargeRequestTransport::Tcp
            } else {
                LargeRequestTransport::Udp { requests_left: UDP_REQUESTS_BEFORE_TCP_RETRY }
            },
        );
    }

    pub(crate) fn has_accepted_tcp(&self, peer: SocketAddr) -> bool {
        self.lock().get(&peer) == Some(&LargeRequestTransport::Tcp)
    }

    pub(crate) fn forget_peer(&self, peer: SocketAddr) {
        self.lock().remove(&peer);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, LargeRequestTransport>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn udp_peer_is_tried_over_tcp_after_every_thousand_requests() {
        let support = PeerTcpSupportCache::default();
        let peer = SocketAddr::from(([192, 0, 2, 1], 5060));
        assert!(support.count_request_and_choose_tcp(peer));
        support.note_accepted_transport(peer, false);
        assert_eq!(
            (0..2_500).filter(|_| support.count_request_and_choose_tcp(peer)).collect::<Vec<_>>(),
            [1_000, 2_001]
        );
    }
}
