//! Decides what the callers of a queue or conference room (a venue) cannot decide alone: admission, order and agents.
//!
//! One node coordinates all venues of an account. It stores nothing. Each call checkpoints its own visit and reports it
//! every second, so another node can rebuild this state, and a lost message only causes a delay.

mod agents;
mod pin_throttle;

pub use agents::{PhoneState, PhoneStates};

use agents::QueueAgents;
use pin_throttle::PinThrottle;
use primitives::clock::Instant;
use proto::{QueueAgent, RoomAction, VisitRefusal, VisitReport, VisitStatus, VisitVerdict};
use schema::{Name, Queue, Room, Tables, Trunk};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A call that has not reported for this long is gone. Until then it keeps its place, which covers a takeover.
const CALL_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Verdicts, each with the node of its call.
pub type VisitVerdictsWithNode = Vec<(u64, VisitVerdict)>;

fn queue<'t>(tables: &'t Tables, venue: &str) -> Option<&'t Queue> {
    tables.queues().get(venue.strip_prefix(Trunk::QUEUE_PREFIX)?).map(|row| &**row)
}

fn room<'t>(tables: &'t Tables, venue: &str) -> Option<&'t Room> {
    tables.rooms().get(venue.strip_prefix(Trunk::ROOM_PREFIX)?).map(|row| &**row)
}

/// The account of `queue:NAME` or `room:NAME`, which is empty for the provider; `None` if there is no such row.
#[must_use]
pub fn account_of<'t>(tables: &'t Tables, venue: &str) -> Option<&'t str> {
    let account = queue(tables, venue).map(|it| &it.account).or_else(|| Some(&room(tables, venue)?.account))?;
    Some(account.as_deref().unwrap_or_default())
}

/// The agents of a venue.
#[must_use]
pub fn agents_of<'t>(tables: &'t Tables, venue: &str) -> &'t [Name] {
    queue(tables, venue).map_or(&[], |queue| &queue.agents)
}

/// One call in a venue.
struct QueueOrRoomVisit {
    node: u64,
    report: VisitReport,
    heard: Instant,
    /// What the call should be doing. Its `agents` are reserved.
    verdict: VisitVerdict,
}

impl QueueOrRoomVisit {
    fn elapsed(&self, now: Instant) -> Duration {
        Duration::from_millis(self.report.elapsed_ms) + now.since(self.heard)
    }

    /// The verdict, unless the call has followed it.
    fn pending(&self) -> Option<(u64, VisitVerdict)> {
        let Self { report, verdict, .. } = self;
        let is_followed = (report.is_admitted, report.is_mixed) == (verdict.is_admitted, verdict.is_mixed)
            && report.agents == verdict.agents
            && verdict.is_muted.is_none()
            && verdict.refusal() == VisitRefusal::None;
        (!is_followed).then(|| (self.node, verdict.clone()))
    }

    fn act(&mut self, action: RoomAction) -> Option<(u64, VisitVerdict)> {
        match action {
            RoomAction::None => return None,
            RoomAction::Mute | RoomAction::Unmute => self.verdict.is_muted = Some(action == RoomAction::Mute),
            RoomAction::Remove => self.verdict.set_refusal(VisitRefusal::Removed),
        }
        self.pending()
    }
}

#[derive(Default)]
struct QueueOrRoom {
    /// By call and attempt.
    visits: BTreeMap<(String, u32), QueueOrRoomVisit>,
    guesses: PinThrottle,
}

impl QueueOrRoom {
    fn admitted(&self) -> impl Iterator<Item = &QueueOrRoomVisit> {
        self.visits.values().filter(|visit| visit.verdict.is_admitted)
    }

    /// Why a new caller is not admitted, if so.
    fn refusal(&mut self, now: Instant, tables: &Tables, report: &VisitReport) -> VisitRefusal {
        let mut capacity = queue(tables, &report.venue).map_or(0, |queue| queue.max_callers);
        if let Some(room) = room(tables, &report.venue) {
            if self.guesses.is_locked(now, room, &report.caller) {
                return VisitRefusal::Locked;
            }
            if report.has_wrong_pin {
                self.guesses.add(now, &report.caller);
                return VisitRefusal::WrongPin;
            }
            // Otherwise a full room could wait for ever, and nobody could make space.
            let is_first_moderator = report.is_moderator && !self.admitted().any(|it| it.report.is_moderator);
            capacity = room.max_participants + u32::from(is_first_moderator);
        }
        if self.admitted().count() < capacity as usize { VisitRefusal::None } else { VisitRefusal::Full }
    }

    /// Applies a moderator's keys to those who are no moderators.
    fn moderate(&mut self, now: Instant, action: RoomAction) -> VisitVerdictsWithNode {
        let others = self.visits.values_mut().filter(|it| it.verdict.is_admitted && !it.report.is_moderator);
        match action {
            RoomAction::None => Vec::new(),
            RoomAction::Mute | RoomAction::Unmute => others.filter_map(|visit| visit.act(action)).collect(),
            RoomAction::Remove => Vec::from_iter(others.min_by_key(|it| it.elapsed(now)).and_then(|it| it.act(action))),
        }
    }
}

/// The venues that one node coordinates.
#[derive(Default)]
pub struct Coordinator {
    venues: BTreeMap<String, QueueOrRoom>,
    agents: QueueAgents,
}

impl Coordinator {
    /// Handles the report of a call on `node`. Nobody is admitted until the cluster `is_settled`, because earlier
    /// callers may not have reported yet.
    pub fn handle_report(
        &mut self,
        now: Instant,
        tables: &Tables,
        (node, report): (u64, VisitReport),
        is_settled: bool,
    ) -> VisitVerdictsWithNode {
        let (venue, key) =
            (self.venues.entry(report.venue.clone()).or_default(), (report.call.clone(), report.attempt));
        let mut verdict = venue.visits.remove(&key).map(|visit| visit.verdict).unwrap_or_default();
        if report.has_left {
            if let Some((agent, queue)) = report.agents.first().zip(queue(tables, &report.venue)) {
                self.agents.answered(now, agent, queue);
            }
            return Vec::new();
        }
        if verdict.round != report.round {
            std::mem::take(&mut verdict).agents.iter().for_each(|agent| self.agents.missed(now, agent));
        }
        (verdict.call, verdict.attempt, verdict.round) = (report.call.clone(), report.attempt, report.round);
        verdict.is_admitted |= report.is_admitted;
        verdict.is_muted.take_if(|is_muted| *is_muted == report.is_muted);
        if !report.agents.is_empty() {
            verdict.agents.clone_from(&report.agents);
        }
        if is_settled && !verdict.is_admitted && verdict.refusal() == VisitRefusal::None {
            verdict.set_refusal(venue.refusal(now, tables, &report));
            verdict.is_admitted = verdict.refusal() == VisitRefusal::None;
        }
        let has_begun = |room: &Room| {
            !room.wait_for_moderator || report.is_moderator || venue.admitted().any(|it| it.verdict.is_mixed)
        };
        verdict.is_mixed =
            report.is_mixed || (verdict.is_admitted && room(tables, &report.venue).is_some_and(has_begun));
        let mut verdicts = venue.moderate(now, report.action());
        let visit = QueueOrRoomVisit { node, report, heard: now, verdict };
        verdicts.extend(visit.pending());
        venue.visits.insert(key, visit);
        verdicts
    }

    /// Mutes, unmutes or removes the participant with the ID `call`, if it is in this venue.
    pub fn act(&mut self, venue: &str, call: &str, action: RoomAction) -> VisitVerdictsWithNode {
        let visits = self.venues.get_mut(venue).into_iter().flat_map(|venue| venue.visits.values_mut());
        visits.filter(|it| it.verdict.is_admitted && it.report.call == call).filter_map(|it| it.act(action)).collect()
    }

    /// Forgets silent calls, and the venues that `has_moved` to another node. Returns whether anything is left that
    /// needs regular calls of this method and of [`Self::distribute`].
    pub fn expire(&mut self, now: Instant, tables: &Tables, has_moved: impl Fn(&str) -> bool) -> bool {
        self.venues.retain(|name, venue| {
            venue.visits.retain(|_, visit| now.since(visit.heard) < CALL_REPORT_TIMEOUT);
            (venue.guesses.expire(now) || !venue.visits.is_empty()) && !has_moved(name)
        });
        self.agents.forget_deleted(tables);
        self.calls() > 0 || self.agents.serving().next().is_some()
    }

    /// The number of calls in all venues.
    #[must_use]
    pub fn calls(&self) -> usize {
        self.venues.values().map(|venue| venue.visits.len()).sum()
    }

    /// The agents whose lines [`Self::distribute`] needs.
    #[must_use]
    pub fn watched(&self, tables: &Tables) -> BTreeSet<Name> {
        self.venues.keys().flat_map(|venue| agents_of(tables, venue)).chain(self.agents.serving()).cloned().collect()
    }

    /// Gives free agents to the callers that have waited longest, in any queue. `lines` were requested at `asked`.
    pub fn distribute(
        &mut self,
        now: Instant,
        tables: &Tables,
        (asked, lines): (Instant, &PhoneStates),
    ) -> VisitVerdictsWithNode {
        self.agents.observe(now, asked, lines);
        let (mut ringing, mut verdicts, mut exhausted) = (self.ringing(), Vec::new(), BTreeSet::new());
        let visits = self.venues.values_mut().flat_map(|venue| venue.visits.values_mut());
        // A caller that is about to be admitted holds its place too.
        let waiting = visits.filter(|it| it.verdict.agents.is_empty() && it.verdict.refusal() == VisitRefusal::None);
        let mut waiting: Vec<_> = waiting.filter_map(|it| Some((queue(tables, &it.report.venue)?, it))).collect();
        waiting.sort_by_key(|(_, visit)| Reverse(visit.elapsed(now)));
        for (queue, visit) in waiting {
            if visit.verdict.is_admitted && !exhausted.contains(&queue.name) {
                visit.verdict.agents = self.agents.choose(now, queue, lines, &ringing);
            }
            if visit.verdict.agents.is_empty() {
                exhausted.insert(&queue.name);
            } else {
                ringing.extend(visit.verdict.agents.iter().cloned());
                verdicts.extend(visit.pending());
            }
        }
        verdicts
    }

    /// The reserved agents. They follow from the visits, so none stays reserved after its caller has gone.
    fn ringing(&self) -> BTreeSet<String> {
        self.venues
            .values()
            .flat_map(QueueOrRoom::admitted)
            .flat_map(|visit| visit.verdict.agents.iter().cloned())
            .collect()
    }

    /// The callers and agents of the venue with this name. `lines` are those of [`agents_of`] it.
    pub fn status(&mut self, now: Instant, tables: &Tables, name: &str, lines: &PhoneStates) -> VisitStatus {
        let mut status = VisitStatus::default();
        if let Some(venue) = self.venues.get_mut(name) {
            let report = |it: &QueueOrRoomVisit| VisitReport {
                elapsed_ms: it.elapsed(now).as_millis() as u64,
                ..it.report.clone()
            };
            status.visits = venue.admitted().map(report).collect();
            status.visits.sort_by_key(|visit| Reverse(visit.elapsed_ms));
            status.is_locked = room(tables, name).is_some_and(|room| venue.guesses.is_locked(now, room, ""));
        }
        if let Some(queue) = queue(tables, name) {
            let ringing = self.ringing();
            let state =
                |user: &Name| self.agents.obstacle(now, (queue, user), lines, &ringing).unwrap_or("free").to_owned();
            status.agents =
                queue.agents.iter().map(|it| QueueAgent { user: it.to_string(), state: state(it) }).collect();
        }
        status
    }
}
