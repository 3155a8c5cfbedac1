//! Finds the calls that were harmed, and decides whether the faults made that unavoidable.
//!
//! The bounds are those of docs/operate/failover.md. While a call's node runs and reaches both parties, nothing excuses
//! harm to it.

use crate::call_log::{EgressTrunk, FinalResponse, PartyEvent, PlacedCall, SLOW_RESPONSE_TIME, Silence};
use crate::office;
use crate::timeline::{Timeline, WorldState};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tests::Cdr;

/// The longest silence that failover.md promises when a node dies, and when it loses its uplink.
const GAP_AFTER_DEATH: Duration = Duration::from_millis(800);
const GAP_AFTER_LOST_UPLINK: Duration = Duration::from_millis(3500);
/// Added to each promise, which holds for round trips of 60 ms without loss: an election and a takeover take about
/// eight round trips between sites, each up to 90 ms longer here, and one TCP segment and one SIP message may be lost.
const WAN_ALLOWANCE: Duration = Duration::from_millis(8 * 90 + 350 + 500);
/// Added if the failed node was the leader, whose successor waits for the longest lease that it may have granted.
const LEADER_ALLOWANCE: Duration = Duration::from_millis(1200);
/// How long the nodes may need to find a party that they reach again (docs/operate/phones.md), and to replicate their
/// calls again after a fault.
const RECOVERY_TIME: Duration = Duration::from_secs(4);
/// A call that no node could take over for this long may be given up. That is the limit for a ringing call.
const PATIENCE: Duration = Duration::from_secs(6);
/// The longest that a new call waits for its trunk's limits during a failure.
const MAX_QUOTA_WAIT: Duration = Duration::from_secs(10);
/// Without a failure, a node's first call waits this long for credit and channels from other sites.
const FIRST_CALL_WAIT: Duration = Duration::from_secs(1);
/// The time that a message, or the checkpoint behind it, may be under way.
const IN_FLIGHT: Duration = Duration::from_millis(500);
/// The hosts take turns, so a BYE may seem to arrive this long before it was sent.
const CLOCK_RESOLUTION: Duration = Duration::from_millis(10);
/// Every callee answers within this time, even if it is called twice.
const MAX_RING_TIME: Duration = Duration::from_secs(12);
/// How many calls a run reports for each kind of harm.
const MAX_REPORTED: usize = 2;

/// Why harm to a call is no fault. A call counts under the first one in this order that it needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Excuse {
    CopiesDestroyed,
    NoNodeReachedBoth,
    NoQuorum,
    PromisedGap,
    SentToFailedNode,
    RefusedWithoutQuorum,
    RefusedWithStalledDisk,
    Overbooked,
    Operator,
}

impl Excuse {
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::CopiesDestroyed => "its node failed, and its standby had failed or never got a copy",
            Self::NoNodeReachedBoth => "no node reached both parties",
            Self::NoQuorum => "its node failed, and no node with a quorum reached both parties",
            Self::PromisedGap => "its node failed, and it went on within the promised gap",
            Self::SentToFailedNode => "new call: its node failed before it rang",
            Self::RefusedWithoutQuorum => "new call: its node had no quorum, and so no credit",
            Self::RefusedWithStalledDisk => "new call: its node's disk stalled",
            Self::Overbooked => "new call: refused by the trunk that is overbooked on purpose",
            Self::Operator => "an operator ended it",
        }
    }
}

/// The result for all calls of a run.
#[derive(Default)]
pub(crate) struct Judgement {
    pub(crate) faults: Vec<String>,
    /// The number of calls, by excuse.
    pub(crate) excused: BTreeMap<Excuse, u64>,
}

/// Judges the calls that were placed after the timeline's start.
pub(crate) fn judge(calls: &BTreeMap<u64, PlacedCall>, timeline: &Timeline, rows: &[Cdr], now: Duration) -> Judgement {
    let mut judgement = Judgement::default();
    let mut harmed: BTreeMap<&str, usize> = BTreeMap::new();
    for (serial, call) in calls.iter().filter(|(_, call)| call.invited >= timeline.start()) {
        let harms = Case { call, timeline }.harms(now);
        if let Some(harm) = harms.iter().find(|harm| harm.excuse.is_none()) {
            let count = harmed.entry(harm.kind).or_default();
            *count += 1;
            if *count <= MAX_REPORTED {
                judgement.faults.push(describe(&format!("call-of-{serial}"), call, harm, rows));
            }
        } else if let Some(excuse) = harms.iter().filter_map(|harm| harm.excuse).min() {
            *judgement.excused.entry(excuse).or_default() += 1;
        }
    }
    if harmed.values().any(|count| *count > MAX_REPORTED) {
        judgement.faults.push(format!("all harmed calls: {harmed:?}"));
    }
    judgement
}

/// The serial numbers of the calls that no disk and no standby had when their node died.
pub(crate) fn find_calls_without_copy(calls: &BTreeMap<u64, PlacedCall>, timeline: &Timeline) -> BTreeSet<u64> {
    let lost = calls.iter().filter(|(_, call)| Case { call, timeline }.has_lost_disk_and_standby());
    lost.map(|(serial, _)| *serial).collect()
}

/// For each call whose node died in a disk stall while its standby failed too, the length of that stall. No node can
/// know that the call went on in it.
pub(crate) fn find_unrecorded_times(calls: &BTreeMap<u64, PlacedCall>, timeline: &Timeline) -> BTreeMap<u64, Duration> {
    calls
        .iter()
        .filter_map(|(serial, call)| Some((*serial, Case { call, timeline }.last_stall_without_standby()?)))
        .collect()
}

fn describe(call_id: &str, call: &PlacedCall, harm: &Harm, rows: &[Cdr]) -> String {
    let caller = call.plan.desk.map_or("the PBX", |desk| office::USERS[desk]);
    let carrier = if call.plan.is_carrier_slow { "slow" } else { "prompt" };
    let rows = rows.iter().filter(|row| row.ingress_call_id == call_id);
    let reasons: Vec<String> = rows.map(|row| format!("{}: {}", row.node, row.reason)).collect();
    format!(
        "{call_id} {} {}; {caller} called a {carrier} carrier at {} at {:?}; rows {reasons:?}",
        harm.kind, harm.detail, call.node, call.invited
    )
}

struct Harm {
    kind: &'static str,
    detail: String,
    excuse: Option<Excuse>,
}

/// A node that a call depended on died, or lost a party.
#[derive(Clone, Copy)]
struct Failure {
    node: usize,
    at: Duration,
    is_death: bool,
}

/// One call among the faults of its run.
struct Case<'a> {
    call: &'a PlacedCall,
    timeline: &'a Timeline,
}

impl Case<'_> {
    fn harms(&self, now: Duration) -> Vec<Harm> {
        let call = self.call;
        let mut harms = Vec::from_iter(self.setup_harm(now));
        for silence in &call.silences {
            let length = silence.period.end.saturating_sub(silence.period.start);
            if length > WAN_ALLOWANCE {
                let detail = format!("for {length:?} from {:?} at {}", silence.period.start, silence.relay);
                harms.push(Harm { kind: "was silent", detail, excuse: self.excuse_silence(silence) });
            }
        }
        let is_connected = call.response.is_some_and(|response| response.status == 200);
        for cut in &call.cuts {
            // The callee of a call that has failed must be hung up, and the failure is judged above.
            if cut.is_unused_leg && !is_connected {
                continue;
            }
            if call.hung_up.is_none_or(|hung_up| cut.at + CLOCK_RESOLUTION < hung_up) {
                let detail = format!("at {:?}, on the leg {}", cut.at, cut.call_id);
                harms.push(Harm { kind: "was hung up", detail, excuse: self.excuse_cut(cut) });
            }
        }
        for bye in &call.second_byes {
            let detail = format!("at {:?}, on the leg {}", bye.at, bye.call_id);
            harms.push(Harm { kind: "got a second BYE", detail, excuse: self.excuse_second_bye(bye) });
        }
        harms
    }

    /// No caller cancels, and every callee answers.
    fn setup_harm(&self, now: Duration) -> Option<Harm> {
        let call = self.call;
        match (call.rang, call.response) {
            (rang, Some(FinalResponse { status: 200, at })) => self.late_ringing(rang.unwrap_or(at)),
            (None, Some(FinalResponse { status, at })) => Some(Harm {
                kind: "was refused",
                detail: format!("with {status} at {at:?}"),
                excuse: self.excuse_refusal(at),
            }),
            (Some(_), Some(FinalResponse { status, at })) => Some(Harm {
                kind: "rang and failed",
                detail: format!("with {status} at {at:?}"),
                excuse: self.excuse_loss(at),
            }),
            (rang, None) if now < rang.unwrap_or(call.invited) + MAX_RING_TIME => None,
            (None, None) => {
                let excuse = self.excuse_unrouted(call.invited + MAX_QUOTA_WAIT);
                Some(Harm { kind: "never rang", detail: String::new(), excuse })
            }
            (Some(_), None) => {
                let excuse = self.excuse_loss(call.invited + MAX_RING_TIME);
                Some(Harm { kind: "rang and was never connected", detail: String::new(), excuse })
            }
        }
    }

    fn late_ringing(&self, rang: Duration) -> Option<Harm> {
        let invited = self.call.invited;
        let is_troubled = self.timeline.ever(invited.saturating_sub(RECOVERY_TIME)..rang, |world| {
            world.nodes.iter().any(|node| !node.has_quorum || node.is_draining || !node.cut_from.is_empty())
        });
        let may_wait = is_troubled || self.call.plan.trunk == EgressTrunk::Overbooked;
        let limit = if may_wait { MAX_QUOTA_WAIT + WAN_ALLOWANCE } else { FIRST_CALL_WAIT + WAN_ALLOWANCE };
        // If the 180 is lost, the answer is the first response that counts.
        let ring_time = if self.call.rang.is_none() { self.call.plan.ring_time } else { Duration::ZERO };
        if rang <= invited + limit + ring_time {
            return None;
        }
        Some(Harm { kind: "rang late", detail: format!("at {rang:?}"), excuse: self.excuse_unrouted(rang) })
    }

    /// The nodes that may have had the call before it rang. The parties cannot see where a draining node sends it.
    fn first_nodes(&self, until: Duration) -> Vec<usize> {
        let node = self.timeline.place(self.call.node);
        let may_forward = |world: &WorldState| world.nodes[node].is_draining || world.nodes[node].is_disk_stalled;
        match self.call.dialled_by {
            Some(dialler) => vec![node, self.timeline.place(dialler)],
            None if self.timeline.ever(self.call.invited..until, may_forward) => {
                (0..self.timeline.before(until).nodes.len()).collect()
            }
            None => vec![node],
        }
    }

    /// Whether a fault dropped the caller's SIP flow while it waited for a final response.
    fn has_lost_flow_before_answer(&self, until: Duration) -> bool {
        let Some(desk) = self.call.plan.desk else { return false };
        if self.call.response.is_some_and(|response| response.at < until) {
            return false;
        }
        // The INVITE has opened the flow, but the timeline may not show that at once.
        let mut spans = self.timeline.during(self.call.invited..until);
        spans.any(|span| span.period.start >= self.call.invited && span.world.desks[desk].is_none())
    }

    /// For a call that has not rung until then.
    fn excuse_unrouted(&self, until: Duration) -> Option<Excuse> {
        if self.has_lost_flow_before_answer(until) {
            return Some(Excuse::NoNodeReachedBoth);
        }
        let nodes = self.first_nodes(until);
        let invited = self.call.invited;
        if self.timeline.ever(invited..until, |world| nodes.iter().any(|node| !self.serves(world, *node))) {
            return Some(Excuse::SentToFailedNode);
        }
        let lacks_quorum = |world: &WorldState| nodes.iter().any(|node| !world.nodes[*node].has_quorum);
        if self.timeline.ever(invited..until, lacks_quorum) {
            return Some(Excuse::RefusedWithoutQuorum);
        }
        None
    }

    fn excuse_refusal(&self, at: Duration) -> Option<Excuse> {
        if self.call.plan.trunk == EgressTrunk::Overbooked {
            return Some(Excuse::Overbooked);
        }
        let node = self.timeline.place(self.call.node);
        let recently = self.call.invited.saturating_sub(RECOVERY_TIME)..at;
        if self.timeline.ever(recently, |world| world.nodes[node].is_disk_stalled) {
            return Some(Excuse::RefusedWithStalledDisk);
        }
        self.excuse_unrouted(at).or_else(|| self.excuse_operator(at))
    }

    fn excuse_operator(&self, at: Duration) -> Option<Excuse> {
        let nodes = self.first_nodes(at);
        let has_call = |node: usize| {
            nodes.contains(&node) || self.call.moves.iter().any(|moved| self.timeline.place(moved.node) == node)
        };
        let mut hangups = self.timeline.hangups.iter();
        if hangups.any(|hangup| (self.call.invited..=at).contains(&hangup.at) && has_call(hangup.node)) {
            return Some(Excuse::Operator);
        }
        None
    }

    fn excuse_cut(&self, cut: &PartyEvent) -> Option<Excuse> {
        // A takeover repeats an attempt whose answer went to the failed node.
        if let Some(FinalResponse { status: 200, at }) = self.call.response
            && cut.is_unused_leg
            && self.failure_in(&self.first_nodes(at), self.call.invited..at).is_some()
        {
            return Some(Excuse::PromisedGap);
        }
        // The call was lost when one party was hung up without a replacement. The other one's BYE only follows from that.
        let is_replaced = |leg: &PartyEvent| leg.is_unused_leg && self.call.callee_legs > 1;
        let first_cut = self.call.cuts.iter().filter(|leg| !is_replaced(leg)).map(|leg| leg.at).min();
        self.excuse_loss(cut.at).or_else(|| self.excuse_loss(first_cut?))
    }

    /// Only a node that has nothing but the dialogs on its disk cannot ask the party first.
    fn excuse_second_bye(&self, bye: &PartyEvent) -> Option<Excuse> {
        let failure = self.failure_before(bye.at)?;
        if self.has_lost_copies(failure, bye.at) { Some(Excuse::CopiesDestroyed) } else { None }
    }

    /// For a call that failed or was cut at this time.
    fn excuse_loss(&self, at: Duration) -> Option<Excuse> {
        if let Some(excuse) = self.excuse_operator(at) {
            return Some(excuse);
        }
        if self.has_lost_flow_before_answer(at) {
            return Some(Excuse::NoNodeReachedBoth);
        }
        let failure = self.failure_before(at)?;
        if let Some(excuse) = self.excuse_for_good(failure, at) {
            return Some(excuse);
        }
        let mut blocked = Duration::ZERO;
        for span in self.timeline.during(failure.at..at) {
            let Some(obstacle) = self.obstacle(&span.world) else { continue };
            blocked += span.period.end.min(at).saturating_sub(span.period.start.max(failure.at));
            if blocked >= PATIENCE || span.period.end >= at.saturating_sub(IN_FLIGHT) {
                return Some(obstacle);
            }
        }
        None
    }

    /// The time of the promised gap starts again after each obstacle.
    fn excuse_silence(&self, silence: &Silence) -> Option<Excuse> {
        let end = silence.period.end;
        if let Some(excuse) = self.excuse_operator(end) {
            return Some(excuse);
        }
        let failure = self.failure_in(&[self.timeline.place(silence.relay)], silence.period.clone())?;
        if failure.at > silence.period.start + WAN_ALLOWANCE {
            return None;
        }
        let mut allowance = WAN_ALLOWANCE;
        if self.call.plan.is_carrier_slow {
            allowance += SLOW_RESPONSE_TIME;
        }
        if self.timeline.before(failure.at).leader == Some(failure.node) {
            allowance += LEADER_ALLOWANCE;
        }
        let gap = if failure.is_death { GAP_AFTER_DEATH } else { GAP_AFTER_LOST_UPLINK };
        let mut deadline = failure.at + gap + allowance;
        let mut excuse = Excuse::PromisedGap;
        let mut is_down = false;
        let mut life = self.timeline.before(failure.at).nodes[failure.node].life;
        for span in self.timeline.during(failure.at..end) {
            if end <= deadline || span.period.start > deadline {
                break;
            }
            // A node that restarts before it is fenced keeps its calls, and must join first.
            let node = &span.world.nodes[failure.node];
            if node.life > life || (node.is_up && is_down) {
                deadline = deadline.max(span.period.start + gap + allowance);
            }
            life = node.life;
            is_down = !node.is_up;
            if let Some(obstacle) = self.obstacle(&span.world) {
                // A quorum counts only once it has had time to recover, unlike a path to a party.
                let has_recovered = obstacle == Excuse::NoQuorum && failure.is_death;
                let recovery = if has_recovered { Duration::ZERO } else { RECOVERY_TIME };
                deadline = deadline.max(span.period.end.min(end) + recovery + allowance);
                excuse = excuse.min(obstacle);
            }
        }
        if end <= deadline {
            Some(excuse)
        } else if silence.is_final {
            self.excuse_loss(deadline)
        } else {
            self.excuse_for_good(failure, deadline)
        }
    }

    /// Whether nothing could bring the call back after what happened until then.
    fn excuse_for_good(&self, failure: Failure, until: Duration) -> Option<Excuse> {
        let stays_with_one_node = self.call.plan.desk.is_some_and(|desk| !office::fails_over(desk));
        if stays_with_one_node && self.timeline.ever(failure.at..until, |world| self.desk_node(world).is_none()) {
            return Some(Excuse::NoNodeReachedBoth);
        }
        if self.has_lost_copies(failure, until) { Some(Excuse::CopiesDestroyed) } else { None }
    }

    /// Whether the call's node died in a disk stall, and its standby failed too. The stall had begun before the answer
    /// or, if the caller never heard from the callee, before the call.
    fn has_lost_disk_and_standby(&self) -> bool {
        let (node, since) = match self.call.moves.first() {
            Some(first_move) if self.call.rang.is_some() || self.call.response.is_some() => {
                (first_move.node, first_move.at)
            }
            _ => (self.call.dialled_by.unwrap_or(self.call.node), self.call.invited),
        };
        let node = self.timeline.place(node);
        let is_stalled = |world: &WorldState| world.nodes[node].is_up && world.nodes[node].is_disk_stalled;
        let mut spans = self.timeline.during(since..Duration::MAX);
        let Some(end) = spans.find(|span| !is_stalled(&span.world)) else { return false };
        let failure = Failure { node, at: end.period.start, is_death: true };
        !end.world.nodes[node].is_up
            && is_stalled(self.timeline.before(failure.at))
            && self.has_lost_copies(failure, failure.at + RECOVERY_TIME)
    }

    /// For how long the disk of the call's node had stalled when that node died, if its standby failed too.
    fn last_stall_without_standby(&self) -> Option<Duration> {
        let first_move = self.call.moves.first()?;
        let node = self.timeline.place(first_move.node);
        let mut stalled_since = None;
        for span in self.timeline.during(first_move.at..Duration::MAX) {
            let state = &span.world.nodes[node];
            if !state.is_up {
                let failure = Failure { node, at: span.period.start, is_death: true };
                let stall = failure.at.saturating_sub(stalled_since?);
                return self.has_lost_copies(failure, failure.at + RECOVERY_TIME).then_some(stall);
            }
            stalled_since = if state.is_disk_stalled { stalled_since.or(Some(span.period.start)) } else { None };
        }
        None
    }

    /// A standby that dies or is fenced loses its checkpoints, and one that is cut off gets no new ones.
    fn has_lost_copies(&self, failure: Failure, until: Duration) -> bool {
        let since = failure.at.saturating_sub(RECOVERY_TIME);
        let standbys = self.standbys(failure.node, since..failure.at);
        let has_failed = |world: &WorldState| standbys.iter().any(|node| world.nodes[*node].may_be_fenced);
        if self.timeline.ever(since..until, has_failed) {
            return true;
        }
        let moves = self.call.moves.iter().map(|moved| moved.at);
        let changed = moves.filter(|at| *at <= failure.at + IN_FLIGHT).max().unwrap_or(self.call.invited);
        let is_cut_off = |world: &WorldState| standbys.iter().any(|it| world.nodes[failure.node].cut_from.contains(it));
        let mut spans = self.timeline.during(since..failure.at);
        spans.any(|span| is_cut_off(&span.world) && span.period.start < failure.at)
            && self.timeline.ever(changed.saturating_sub(RECOVERY_TIME)..changed + IN_FLIGHT, is_cut_off)
    }

    /// The nodes that may have held the checkpoint of the call on `node`.
    fn standbys(&self, node: usize, period: Range<Duration>) -> BTreeSet<usize> {
        let mut standbys = BTreeSet::new();
        for span in self.timeline.during(period) {
            match self.call.shard {
                Some(shard) => standbys.extend(span.world.shard_holders[usize::from(shard)].into_iter().flatten()),
                None => standbys.extend(0..span.world.nodes.len()),
            }
        }
        standbys.remove(&node);
        standbys
    }

    /// The failure that the call had not recovered from at this time.
    fn failure_before(&self, at: Duration) -> Option<Failure> {
        let Some(answer) = self.call.response.filter(|response| response.status == 200 && response.at <= at) else {
            return self.failure_in(&self.first_nodes(at), self.call.invited..at);
        };
        let end = self.call.hung_up.map_or(at, |hung_up| hung_up.min(at));
        let silence = self.call.silences.iter().rfind(|silence| silence.period.start <= end)?;
        let since = if silence.period.start <= answer.at { self.call.invited } else { silence.period.start };
        if silence.period.end + IN_FLIGHT < end {
            return None;
        }
        self.failure_in(&[self.timeline.place(silence.relay)], since..at)
    }

    /// The first failure in this period of one of these nodes, or of one that a party was just moved to.
    fn failure_in(&self, nodes: &[usize], period: Range<Duration>) -> Option<Failure> {
        let first_nodes = nodes;
        let mut nodes = nodes.to_vec();
        for moved in &self.call.moves {
            let node = self.timeline.place(moved.node);
            let is_recent = moved.at + RECOVERY_TIME >= period.start && moved.at <= period.end;
            // A node that takes one leg without reaching the other party has no excuse.
            let served_before = |delay| self.serves(self.timeline.before(moved.at.saturating_sub(delay)), node);
            let has_served =
                served_before(IN_FLIGHT) || (self.call.plan.is_carrier_slow && served_before(SLOW_RESPONSE_TIME));
            if is_recent && has_served {
                nodes.push(node);
            }
        }
        let mut since = period.start.saturating_sub(IN_FLIGHT);
        if self.call.plan.is_carrier_slow && self.was_moved_at(period.start) {
            // A slow carrier follows a re-INVITE that long after it was sent, by when its sender may have died.
            since = since.saturating_sub(SLOW_RESPONSE_TIME);
        }
        for span in self.timeline.during(since..period.end) {
            // Both parties cannot move at once, and a phone behind NAT follows only through its own node.
            let has_lost_phone = |node: usize| {
                !first_nodes.contains(&node)
                    && self.was_moved_at(span.period.start)
                    && self.desk_node(&span.world).is_some_and(|edge| span.world.nodes[node].cut_from.contains(&edge))
            };
            if let Some(node) =
                nodes.iter().copied().find(|node| !self.serves(&span.world, *node) || has_lost_phone(*node))
            {
                let at = span.period.start.max(period.start.saturating_sub(IN_FLIGHT));
                return Some(Failure { node, at, is_death: !span.world.nodes[node].is_up });
            }
        }
        None
    }

    /// Whether a party followed another node than the call's first one at about this time.
    fn was_moved_at(&self, at: Duration) -> bool {
        let Some(first) = self.call.moves.first() else { return false };
        self.call.moves.iter().any(|moved| moved.node != first.node && moved.at.abs_diff(at) <= IN_FLIGHT)
    }

    /// Whether this node runs, and has a network path to both parties.
    fn serves(&self, world: &WorldState, node: usize) -> bool {
        let node = &world.nodes[node];
        node.is_up && node.has_uplink && (self.call.plan.desk.is_some() || node.reaches_pbx)
    }

    /// The working node that the caller's NAT admits.
    fn desk_node(&self, world: &WorldState) -> Option<usize> {
        world.desks[self.call.plan.desk?].filter(|node| self.serves(world, *node))
    }

    /// What keeps all nodes from taking the call over.
    fn obstacle(&self, world: &WorldState) -> Option<Excuse> {
        let candidates: Vec<usize> = match self.call.plan.desk {
            Some(_) => Vec::from_iter(self.desk_node(world)),
            None => (0..world.nodes.len()).filter(|node| self.serves(world, *node)).collect(),
        };
        if candidates.is_empty() {
            Some(Excuse::NoNodeReachedBoth)
        } else if candidates.iter().any(|node| world.nodes[*node].has_quorum) {
            None
        } else {
            Some(Excuse::NoQuorum)
        }
    }
}
