//! The liveness of one peer: its heartbeats, and observers' reports while it is silent.

use crate::delays::DelayEstimator;
use crate::timing::{
    CROSS_SITE_TIMING, FIRST_CONTACT_TIMEOUT, HeartbeatTiming, OBSERVER_REPORT_TTL, PROBES_PER_FAILURE_TIMEOUT,
    SAME_SITE_TIMING, SLOW_HEARTBEAT_INTERVAL, UNCONFIRMED_DEATH_EXTRA_DELAY,
};
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// How many consecutive heartbeats a peer that was declared dead must send to count as alive again, unless it has
/// failed repeatedly.
const MIN_RECOVERY_HEARTBEATS: u32 = 3;
/// The most consecutive heartbeats that a dead peer must send to count as alive again. The required number doubles each
/// time that the peer was declared dead in the last minute.
const MAX_RECOVERY_HEARTBEATS: u32 = 12;
/// How long the failure detector remembers that a peer was declared dead, in order to recognise repeated failures.
const FLAP_WINDOW: Duration = Duration::from_secs(60);

/// A peer's liveness state.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum PeerState {
    /// The peer's heartbeats are arriving.
    Up,
    /// The peer is silent, or has never responded.
    Suspect,
    /// The peer has been silent for too long.
    Dead,
}

/// A peer's liveness statistics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerStats {
    /// The peer's liveness state.
    pub state: PeerState,
    /// The state to report to the Raft leader: a peer counts as up only while its heartbeats are frequent.
    pub opinion: PeerState,
    /// The peer's newest known incarnation (membership period).
    pub incarnation: u64,
    /// The time since the peer's last heartbeat.
    pub silent: Duration,
    /// The part of that time in which a heartbeat was expected.
    pub overdue: Duration,
    /// The smoothed round-trip time.
    pub rtt: Option<Duration>,
    /// How often the peer was declared dead in the last minute.
    pub flaps: u32,
}

/// How closely this node monitors a peer that is up. Any other peer gets a heartbeat in every interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PeerMonitoringLevel {
    /// A heartbeat in every interval.
    Full,
    /// The peer sends one in every interval. This node sends one every [`SLOW_HEARTBEAT_INTERVAL`], and when the peer's
    /// are late.
    Listening,
    /// A heartbeat every [`SLOW_HEARTBEAT_INTERVAL`]. The timeouts start when it is sent.
    Slow,
}

/// The reports of third nodes (observers) on whether they can reach a silent peer.
#[derive(Debug)]
struct SilentPeerReports {
    ask_at: Instant,
    /// The third nodes that were last asked about the silent peer.
    asked: Vec<NodeId>,
    /// Each observer's last answer, and when it arrived.
    answers: BTreeMap<NodeId, (bool, Instant)>,
    /// When the silent peer's SIP address last responded.
    answered: Option<Instant>,
    vetoed: bool,
}

#[derive(Debug)]
pub(super) struct PeerLiveness {
    near: bool,
    incarnation: u64,
    state: PeerState,
    heard_at: Instant,
    /// Whether the peer has responded since this process started or last had a long stall.
    met: bool,
    /// When the next heartbeat is due with [`PeerMonitoringLevel::Full`].
    beat_at: Instant,
    watch: PeerMonitoringLevel,
    /// The start of the timeouts; `None` between two slow heartbeats.
    awaited_since: Option<Instant>,
    /// Whether the last heartbeat arrived with [`PeerMonitoringLevel::Slow`], and so says little about the present.
    is_stale: bool,
    rtt: Option<Duration>,
    delays: DelayEstimator,
    /// The number of consecutive heartbeats received since the peer was declared dead.
    proof: u32,
    flaps: u32,
    died_at: Instant,
    round: u32,
    inquiry: Option<SilentPeerReports>,
}

impl PeerLiveness {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            near: false,
            incarnation: 0,
            state: PeerState::Suspect,
            heard_at: now,
            met: false,
            beat_at: now,
            watch: PeerMonitoringLevel::Full,
            awaited_since: Some(now),
            is_stale: false,
            rtt: None,
            delays: DelayEstimator::default(),
            proof: 0,
            flaps: 0,
            died_at: Instant::ORIGIN,
            round: 0,
            inquiry: None,
        }
    }

    pub(super) const fn state(&self) -> PeerState {
        self.state
    }

    /// The state, unless the peer has not been monitored closely enough to tell others. A late peer is suspect
    /// to them even before it is here, so that this node does not vouch for it.
    pub(super) fn opinion(&self, now: Instant) -> Option<PeerState> {
        if self.state == PeerState::Up && self.overdue(now) >= self.late_after() {
            return Some(PeerState::Suspect);
        }
        Some(self.state).filter(|state| *state != PeerState::Up || !self.is_stale)
    }

    fn overdue(&self, now: Instant) -> Duration {
        self.awaited_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    pub(super) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(super) fn figures(&self, now: Instant) -> PeerStats {
        PeerStats {
            state: self.state,
            incarnation: self.incarnation,
            silent: now.since(self.heard_at),
            overdue: self.overdue(now),
            opinion: self.opinion(now).unwrap_or(PeerState::Suspect),
            rtt: self.rtt,
            flaps: if now.since(self.died_at) > FLAP_WINDOW { 0 } else { self.flaps },
        }
    }

    const fn pace(&self) -> HeartbeatTiming {
        if self.near { SAME_SITE_TIMING } else { CROSS_SITE_TIMING }
    }

    /// The silence after which a peer that has responded before can be dead.
    fn dead_after(&self) -> Duration {
        if self.near { SAME_SITE_TIMING.dead } else { self.delays.timeout().min(CROSS_SITE_TIMING.dead) }
    }

    /// The silence after which third nodes are asked, early enough for two rounds of probes.
    fn late_after(&self) -> Duration {
        self.dead_after() * (PROBES_PER_FAILURE_TIMEOUT - 2) / PROBES_PER_FAILURE_TIMEOUT
    }

    pub(super) fn on_member(&mut self, now: Instant, near: bool, incarnation: u64) {
        if near != self.near {
            (self.near, self.beat_at) = (near, now);
        }
        if incarnation > self.incarnation {
            self.begin_incarnation(now, incarnation);
        }
    }

    /// Handles a peer that has rejoined with a new incarnation. It was alive a moment ago, so it gets the longer
    /// timeout for a first heartbeat.
    fn begin_incarnation(&mut self, now: Instant, incarnation: u64) {
        self.incarnation = incarnation;
        if self.state != PeerState::Up {
            (self.state, self.met, self.heard_at, self.inquiry) = (PeerState::Suspect, false, now, None);
            self.awaited_since = Some(now);
        }
    }

    pub(super) fn on_beat(&mut self, now: Instant, incarnation: u64, rtt: Option<Duration>) {
        let gap = now.since(self.heard_at);
        if incarnation > self.incarnation {
            self.begin_incarnation(now, incarnation);
        }
        if let Some(rtt) = rtt {
            self.delays.record(now, rtt);
        }
        self.rtt = match (self.rtt, rtt) {
            (Some(smoothed), Some(rtt)) => Some((smoothed * 7 + rtt) / 8),
            (smoothed, rtt) => rtt.or(smoothed),
        };
        (self.heard_at, self.inquiry) = (now, None);
        self.is_stale = self.watch == PeerMonitoringLevel::Slow && self.state == PeerState::Up;
        self.awaited_since = (!self.is_stale).then_some(now);
        if self.state == PeerState::Dead {
            self.proof = if gap > self.pace().beat * 3 { 1 } else { self.proof + 1 };
            if self.proof
                < (MIN_RECOVERY_HEARTBEATS << self.flaps.saturating_sub(1).min(4)).min(MAX_RECOVERY_HEARTBEATS)
            {
                return;
            }
        }
        (self.state, self.met) = (PeerState::Up, true);
    }

    /// Restarts the peer's timeouts after this process was stalled, because missing heartbeats during the stall do not
    /// show that the peer failed. `slept` means that the stall was so long that the links must reconnect too.
    pub(super) fn rejoin(&mut self, now: Instant, slept: bool) {
        (self.heard_at, self.beat_at, self.inquiry) = (now, now, None);
        self.met &= !slept;
        self.awaited_since = Some(now);
    }

    pub(super) const fn set_watch(&mut self, watch: PeerMonitoringLevel) {
        self.watch = watch;
    }

    fn next_beat(&self) -> Instant {
        // On a grid, so that one wake-up sends the heartbeats to all peers.

        let sent_at = self.beat_at.as_micros().saturating_sub(u64::try_from(self.pace().beat.as_micros()).unwrap_or(0));
        let [slow, full] = [SLOW_HEARTBEAT_INTERVAL, self.pace().beat]
            .map(|period| crate::timing::next_tick(Instant::from_micros(sent_at), period));
        match self.watch {
            PeerMonitoringLevel::Slow if self.awaited_since.is_none() => slow,
            PeerMonitoringLevel::Listening if self.state == PeerState::Up => {
                slow.min(self.beat_at.max(self.heard_at + self.pace().beat * 3 / 2))
            }
            PeerMonitoringLevel::Full => full.min(self.beat_at),
            PeerMonitoringLevel::Listening | PeerMonitoringLevel::Slow => self.beat_at,
        }
    }

    pub(super) fn beat_is_due(&mut self, now: Instant) -> bool {
        let due = now >= self.next_beat();
        if due {
            self.beat_at = now + self.pace().beat;
            self.awaited_since.get_or_insert(now);
        }
        due
    }

    /// Whether the peer is in another site and has been silent for long enough to ask third nodes about it.
    pub(super) fn needs_observers(&self, now: Instant) -> bool {
        !self.near && self.state != PeerState::Dead && self.overdue(now) >= self.late_after()
    }

    /// The number of the next probe round, if it is time to ask third nodes whether they reach this peer.
    pub(super) fn asks(&mut self, now: Instant) -> Option<u32> {
        if !self.needs_observers(now) || self.inquiry.as_ref().is_some_and(|inquiry| now < inquiry.ask_at) {
            return None;
        }
        let fresh = || SilentPeerReports {
            ask_at: now,
            asked: Vec::new(),
            answers: BTreeMap::new(),
            answered: None,
            vetoed: false,
        };
        // The rounds slow down, or the answers of a distant observer would always be outdated.
        let interval = self.overdue(now).clamp(self.dead_after(), CROSS_SITE_TIMING.dead) / PROBES_PER_FAILURE_TIMEOUT;
        self.inquiry.get_or_insert_with(fresh).ask_at = now + interval;
        self.round = self.round.wrapping_add(1);
        Some(self.round)
    }

    pub(super) fn observed_by(&mut self, observers: &[NodeId]) {
        if let Some(inquiry) = &mut self.inquiry {
            inquiry.asked = observers.to_vec();
        }
    }

    /// Records an observer's answer. Stale and unsolicited answers are ignored.
    pub(super) fn on_answer(&mut self, now: Instant, via: NodeId, round: u32, heard: bool) {
        let late = self.round.wrapping_sub(round) > 2;
        if let Some(inquiry) = self.inquiry.as_mut().filter(|inquiry| !late && inquiry.asked.contains(&via)) {
            inquiry.answers.insert(via, (heard, now));
        }
    }

    pub(super) fn on_sip_probe(&mut self, now: Instant, answered: bool) {
        if let Some(inquiry) = self.inquiry.as_mut().filter(|_| answered) {
            inquiry.answered = Some(now);
        }
    }

    /// How long the peer may be silent before it is declared dead.
    fn timeout(&self) -> Duration {
        if self.met { self.dead_after() } else { FIRST_CONTACT_TIMEOUT }
    }

    /// Updates the state from the duration of the silence. Returns whether an observer or a SIP response has just
    /// prevented the peer from being declared dead.
    pub(super) fn judge(&mut self, now: Instant) -> bool {
        let silent = self.overdue(now);
        if self.state == PeerState::Up && silent >= self.pace().suspect {
            self.state = PeerState::Suspect;
        }
        if self.state == PeerState::Dead || silent < self.timeout() {
            return false;
        }
        if self.near || self.is_agreed(now, silent) {
            self.state = PeerState::Dead;
            (self.proof, self.inquiry) = (0, None);
            self.flaps = if now.since(self.died_at) > FLAP_WINDOW { 1 } else { self.flaps.saturating_add(1) };
            self.died_at = now;
            return false;
        }
        let vetoed = self.is_vetoed(now);
        self.inquiry.as_mut().is_some_and(|inquiry| vetoed && !std::mem::replace(&mut inquiry.vetoed, true))
    }

    fn is_vetoed(&self, now: Instant) -> bool {
        let fresh = |at: Instant| now.since(at) < OBSERVER_REPORT_TTL;
        self.inquiry.as_ref().is_some_and(|inquiry| {
            inquiry.answered.is_some_and(fresh) || inquiry.answers.values().any(|(heard, at)| *heard && fresh(*at))
        })
    }

    /// Whether a third node confirms that the peer is silent, and none reaches it. If there is no third node to ask, a
    /// longer silence suffices.
    fn is_agreed(&self, now: Instant, silent: Duration) -> bool {
        let Some(inquiry) = &self.inquiry else { return false };
        let unreachable = inquiry.answers.values().any(|(heard, at)| !*heard && now.since(*at) < OBSERVER_REPORT_TTL);
        let alone = inquiry.asked.is_empty() && silent >= self.timeout() + UNCONFIRMED_DEATH_EXTRA_DELAY;
        !self.is_vetoed(now) && (unreachable || alone)
    }

    /// The next timer deadline.
    pub(super) fn due(&self, now: Instant) -> Instant {
        let marks = self
            .awaited_since
            .map(|since| [self.late_after(), self.pace().suspect, self.timeout()].map(|mark| since + mark));
        let ahead = marks.into_iter().flatten().filter(|at| self.state != PeerState::Dead && *at > now);
        // A heartbeat can be overdue when slow heartbeats have just ended, and a deadline in the past would look like a
        // stall.
        let beat_at = self.next_beat().max(now);
        ahead.chain(self.inquiry.as_ref().map(|inquiry| inquiry.ask_at)).fold(beat_at, Instant::min)
    }
}
