//! Paces the takeover of a failed node's calls. Each call sends to two peers, and 10,000 re-INVITEs at once would harm
//! a peer that has just lost a site's worth of calls itself.
//!
//! The responses set the pace, as in TCP. Each peer has a window of unanswered requests, which grows with every response
//! and is halved by a 503 or a retransmission. The node's own window keeps its queues short for new calls.

use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::net::SocketAddr;
use std::time::Duration;

/// A peer's initial window, in requests.
const INITIAL_PEER_TAKEOVER_WINDOW_SIZE: usize = 50;
/// A peer's smallest window.
const MIN_PEER_TAKEOVER_WINDOW_SIZE: usize = 4;
/// A peer's largest window.
const MAX_PEER_TAKEOVER_WINDOW_SIZE: usize = 400;
/// The window of all peers together.
const MAX_TAKEOVER_REQUESTS_IN_FLIGHT: usize = 1_000;
/// The same while new calls are delayed. A slow machine needs so long for a full window that it would reject them.
const THROTTLED_TAKEOVER_REQUESTS_IN_FLIGHT: usize = 200;
/// How long one delayed new call throttles the takeovers.
const TAKEOVER_THROTTLE_TIME: Duration = Duration::from_secs(1);
/// When a request counts as lost: T1 (RFC 3261 §17.1.1.1). A window is halved at most once in this time.
const TAKEOVER_RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a ringing call occupies the windows. It sends no re-INVITE whose response would free them.
const RINGING_TAKEOVER_SLOT_TIME: Duration = Duration::from_millis(100);

/// A peer's response to a takeover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerTakeoverResponse {
    /// A normal response: the call continues or had already ended.
    Success,
    /// 503 or no response.
    Failure,
}

/// The order in which calls move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TakeoverPriority {
    /// An emergency call.
    Emergency,
    /// The parties hear nothing until the call has moved.
    Silent,
    /// The call has audio meanwhile.
    Audible,
}

/// What the takeover of one call sends.
#[derive(Clone, Debug)]
pub struct TakeoverRequests {
    /// Identifies the call in [`TakeoverPacer::on_response`].
    pub call: u64,
    /// The recipients.
    pub peers: SmallVec<[SocketAddr; 2]>,
    /// The call is unanswered, so no response will be reported.
    pub is_ringing: bool,
    /// The earliest time. Jitter keeps the first requests of several nodes from reaching a peer together.
    pub not_before: Instant,
}

#[derive(Debug)]
struct TakeoverCongestionWindow {
    size: usize,
    used: usize,
    halved: Option<Instant>,
}

impl TakeoverCongestionWindow {
    fn halve(&mut self, now: Instant) {
        if self.halved.is_none_or(|at| now.since(at) >= TAKEOVER_RESPONSE_TIMEOUT) {
            (self.size, self.halved) = ((self.size / 2).max(MIN_PEER_TAKEOVER_WINDOW_SIZE), Some(now));
        }
    }
}

#[derive(Debug)]
struct PendingTakeoverRequest {
    call: u64,
    peer: SocketAddr,
    is_ringing: bool,
    sent: Instant,
}

/// The queue of calls waiting to be taken over.
#[derive(Debug)]
pub struct TakeoverPacer<T> {
    /// One queue per [`TakeoverPriority`].
    queues: [Vec<(T, TakeoverRequests)>; 3],
    windows: FxHashMap<SocketAddr, TakeoverCongestionWindow>,
    unanswered: Vec<PendingTakeoverRequest>,
    polled: Instant,
    throttled_until: Instant,
}

impl<T> TakeoverPacer<T> {
    /// Creates an empty pacer.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self {
            queues: Default::default(),
            windows: FxHashMap::default(),
            unanswered: Vec::new(),
            polled: now,
            throttled_until: Instant::ORIGIN,
        }
    }

    /// Queues a call.
    pub fn push(&mut self, what: T, priority: TakeoverPriority, requests: TakeoverRequests) {
        self.queues[priority as usize].push((what, requests));
    }

    /// Shrinks the node's window for a while, because a new request had waited too long at this time.
    pub fn on_delayed_request(&mut self, at: Instant) {
        self.throttled_until = at + TAKEOVER_THROTTLE_TIME;
    }

    /// Removes and returns the calls that may proceed now. Poll it every few milliseconds while any call waits.
    pub fn due(&mut self, now: Instant) -> Vec<T> {
        self.expire(now);
        let is_throttled = now < self.throttled_until;
        let limit = if is_throttled { THROTTLED_TAKEOVER_REQUESTS_IN_FLIGHT } else { MAX_TAKEOVER_REQUESTS_IN_FLIGHT };
        let Self { queues, windows, unanswered, .. } = self;
        let mut admit = |TakeoverRequests { call, peers, is_ringing, not_before }: &TakeoverRequests| {
            let has_room = |peer: &SocketAddr| windows.get(peer).is_none_or(|window| window.used < window.size);
            if unanswered.len() >= limit || now < *not_before || !peers.iter().all(has_room) {
                return false;
            }
            for peer in peers {
                windows
                    .entry(*peer)
                    .or_insert(TakeoverCongestionWindow {
                        size: INITIAL_PEER_TAKEOVER_WINDOW_SIZE,
                        used: 0,
                        halved: None,
                    })
                    .used += 1;
                unanswered.push(PendingTakeoverRequest {
                    call: *call,
                    peer: *peer,
                    is_ringing: *is_ringing,
                    sent: now,
                });
            }
            true
        };
        let mut due = Vec::new();
        for queue in queues {
            due.extend(queue.extract_if(.., |(_, requests)| admit(requests)).map(|(what, _)| what));
        }
        due
    }

    fn expire(&mut self, now: Instant) {
        // After a pause, the windows belong to an earlier failure.
        if now.since(std::mem::replace(&mut self.polled, now)) > 2 * TAKEOVER_RESPONSE_TIMEOUT {
            self.windows.clear();
            self.unanswered.clear();
        }
        let is_over = |it: &mut PendingTakeoverRequest| {
            now.since(it.sent) >= if it.is_ringing { RINGING_TAKEOVER_SLOT_TIME } else { TAKEOVER_RESPONSE_TIMEOUT }
        };
        for request in self.unanswered.extract_if(.., is_over) {
            let Some(window) = self.windows.get_mut(&request.peer) else { continue };
            window.used -= 1;
            if !request.is_ringing {
                window.halve(now);
            }
        }
    }

    /// Adapts a peer's window to its response. A rejected request stays in the window until its timeout.
    pub fn on_response(&mut self, now: Instant, call: u64, peer: SocketAddr, response: PeerTakeoverResponse) {
        let Some(window) = self.windows.get_mut(&peer) else { return };
        if response == PeerTakeoverResponse::Failure {
            return window.halve(now);
        }
        window.size = (window.size + 1).min(MAX_PEER_TAKEOVER_WINDOW_SIZE);
        if let Some(at) = self.unanswered.iter().position(|it| it.call == call && it.peer == peer) {
            self.unanswered.swap_remove(at);
            window.used -= 1;
        }
    }

    /// The waiting calls.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.queues.iter().flatten().map(|(what, _)| what)
    }

    /// The number of waiting calls.
    #[must_use]
    pub fn len(&self) -> usize {
        self.queues.iter().map(Vec::len).sum()
    }

    /// Whether no call is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Instant {
        Instant::from_micros(1_000_000 + ms * 1_000)
    }

    fn peer(port: u16) -> SocketAddr {
        ([127, 0, 9, 1], port).into()
    }

    fn requests(call: u64, port: u16) -> TakeoverRequests {
        TakeoverRequests { call, peers: SmallVec::from_slice(&[peer(port)]), is_ringing: false, not_before: ms(0) }
    }

    fn filled(count: u64) -> TakeoverPacer<u64> {
        let mut pacer = TakeoverPacer::new(ms(0));
        (0..count).for_each(|call| pacer.push(call, TakeoverPriority::Silent, requests(call, 1)));
        pacer
    }

    /// The number of calls released in a period, if each gets `response` after 50 ms.
    fn sent(
        pacer: &mut TakeoverPacer<u64>,
        period_ms: std::ops::Range<u64>,
        response: Option<PeerTakeoverResponse>,
    ) -> usize {
        let before = pacer.len();
        for at in period_ms.step_by(50) {
            for call in pacer.due(ms(at)) {
                response.into_iter().for_each(|it| pacer.on_response(ms(at + 50), call, peer(1), it));
            }
        }
        before - pacer.len()
    }

    #[test]
    fn window_grows_for_a_responsive_peer_and_shrinks_for_a_failing_one() {
        assert_eq!(sent(&mut filled(10_000), 0..1_500, Some(PeerTakeoverResponse::Success)), 10_000);
        for response in [Some(PeerTakeoverResponse::Failure), None] {
            let mut pacer = filled(10_000);
            assert!(sent(&mut pacer, 0..1_000, response) <= 100);
            sent(&mut pacer, 1_000..5_000, response);
            assert_eq!(sent(&mut pacer, 5_000..6_000, response), 2 * MIN_PEER_TAKEOVER_WINDOW_SIZE);
        }
    }

    #[test]
    fn the_node_keeps_room_for_new_calls_whatever_the_peers_take() {
        let mut pacer = TakeoverPacer::new(ms(0));
        (0..10_000_u16).for_each(|port| pacer.push(0, TakeoverPriority::Silent, requests(port.into(), port)));
        assert_eq!(sent(&mut pacer, 0..500, None), MAX_TAKEOVER_REQUESTS_IN_FLIGHT);
        pacer.on_delayed_request(ms(500));
        assert_eq!(sent(&mut pacer, 500..1_500, None), 2 * THROTTLED_TAKEOVER_REQUESTS_IN_FLIGHT);
        assert_eq!(sent(&mut pacer, 1_500..2_000, None), MAX_TAKEOVER_REQUESTS_IN_FLIGHT);
    }

    #[test]
    fn emergency_and_silent_calls_go_first_and_one_blocked_peer_blocks_no_other() {
        let mut pacer = filled(1_000);
        pacer.push(7_000, TakeoverPriority::Audible, requests(7_000, 2));
        pacer.push(6_000, TakeoverPriority::Silent, requests(6_000, 2));
        pacer.push(5_000, TakeoverPriority::Emergency, requests(5_000, 1));
        let first = pacer.due(ms(0));
        assert_eq!((first[0], &first[INITIAL_PEER_TAKEOVER_WINDOW_SIZE..]), (5_000, &[6_000, 7_000][..]));
    }

    #[test]
    fn ringing_calls_need_no_response_and_none_starts_early() {
        let mut pacer = TakeoverPacer::new(ms(0));
        for call in 0..500 {
            pacer.push(
                call,
                TakeoverPriority::Silent,
                TakeoverRequests { is_ringing: true, not_before: ms(200), ..requests(call, 1) },
            );
        }
        assert_eq!([0..200, 200..1_200].map(|period| sent(&mut pacer, period, None)), [0, 500]);
    }
}
