//! Which agents are free. An agent has one state for all of its queues.

use primitives::clock::Instant;
use schema::{Distribution, Group, Name, Queue, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an agent is skipped after it has rejected or missed a call. Otherwise a phone on "do not disturb" would be
/// called in a tight loop.
const AGENT_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The state of an agent's phones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PhoneState {
    /// Registered, and in no call.
    Idle,
    /// In any call, whether or not it came from a queue.
    Busy,
    /// Not registered.
    Offline,
}

/// The lines of SIP users, by name.
pub type PhoneStates = BTreeMap<Name, PhoneState>;

#[derive(Default)]
struct AgentAvailability {
    /// When it was last seen in a call, or missed one.
    active: Option<Instant>,
    /// When it answered the queue call that it is in, and the wrap-up time that will follow.
    serving: Option<(Instant, Duration)>,
    /// Until when it gets no call, and why.
    rests: Option<(Instant, &'static str)>,
}

#[derive(Default)]
pub(crate) struct QueueAgents(BTreeMap<Name, AgentAvailability>);

impl QueueAgents {
    pub(crate) fn answered(&mut self, now: Instant, user: &str, queue: &Queue) {
        let serving = Some((now, Duration::from_secs(queue.wrap_up_seconds.into())));
        self.0.insert(user.into(), AgentAvailability { active: Some(now), serving, rests: None });
    }

    pub(crate) fn missed(&mut self, now: Instant, user: &str) {
        let agent = self.0.entry(user.into()).or_default();
        (agent.active, agent.rests) = (Some(now), Some((now + AGENT_RETRY_DELAY, "missed_call")));
    }

    pub(crate) fn serving(&self) -> impl Iterator<Item = &Name> {
        self.0.iter().filter(|(_, agent)| agent.serving.is_some()).map(|(user, _)| user)
    }

    pub(crate) fn forget_deleted(&mut self, tables: &Tables) {
        self.0.retain(|user, _| tables.users().contains_key(user));
    }

    /// Follows `lines`, which say nothing about a call that was answered after they were `asked` for.
    pub(crate) fn observe(&mut self, now: Instant, asked: Instant, lines: &PhoneStates) {
        for (user, line) in lines {
            let agent = self.0.entry(user.clone()).or_default();
            if *line == PhoneState::Busy {
                agent.active = Some(now);
            } else if let Some((_, wrap_up)) = agent.serving.take_if(|(answered, _)| *answered < asked) {
                agent.rests = Some((now + wrap_up, "wrap_up"));
            }
        }
    }

    /// Why a queue cannot call an agent now, in the words of the API.
    pub(crate) fn obstacle(
        &self,
        now: Instant,
        (queue, user): (&Queue, &Name),
        lines: &PhoneStates,
        ringing: &BTreeSet<String>,
    ) -> Option<&'static str> {
        match (lines.get(user), self.0.get(user)) {
            _ if queue.paused.contains(user) => Some("paused"),
            _ if ringing.contains(&**user) => Some("ringing"),
            (Some(PhoneState::Busy), _) | (_, Some(AgentAvailability { serving: Some(_), .. })) => Some("busy"),
            (Some(PhoneState::Offline) | None, _) => Some("offline"),
            (Some(PhoneState::Idle), agent) => agent?.rests.filter(|(until, _)| now < *until).map(|(_, why)| why),
        }
    }

    /// The agents to ring for a queue's next caller.
    pub(crate) fn choose(
        &self,
        now: Instant,
        queue: &Queue,
        lines: &PhoneStates,
        ringing: &BTreeSet<String>,
    ) -> Vec<String> {
        let is_free = |user: &&Name| self.obstacle(now, (queue, *user), lines, ringing).is_none();
        let mut free: Vec<&Name> = queue.agents.iter().filter(is_free).collect();
        free.sort_by_key(|user| self.0.get(*user).and_then(|agent| agent.active));
        free.truncate(if queue.ring == Distribution::All { Group::MAX_MEMBERS } else { 1 });
        free.iter().map(ToString::to_string).collect()
    }
}
