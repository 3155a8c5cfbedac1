//! The live state of call queues and conference rooms.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The callers and agents of a queue.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueStatus {
    /// The waiting callers, the next one first.
    pub callers: Vec<QueueCaller>,
    /// The agents that are logged in.
    pub agents: Vec<QueueAgent>,
}

/// A caller in a queue.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueCaller {
    /// The call's ID.
    pub call_id: String,
    /// The caller ID, or `anonymous`.
    pub caller: String,
    /// How long it has waited, in milliseconds.
    pub wait_ms: u64,
    /// The agents that ring for it.
    pub ringing: Vec<String>,
}

/// An agent of a queue.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueAgent {
    /// The SIP user.
    pub user: String,
    /// `free`, `ringing`, `busy`, `wrap_up`, `missed_call`, `paused`, or `offline` without a registration.
    pub state: String,
}

/// The callers that have left a queue in the last 24 hours, from its CDRs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueStatistics {
    /// Those whom an agent answered.
    pub answered: QueueWaits,
    /// Those whose call ended while they waited.
    pub abandoned: QueueWaits,
    /// Those who found the queue full, reached its maximum wait, or were transferred elsewhere.
    pub overflowed: QueueWaits,
}

/// The waiting times of some callers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct QueueWaits {
    /// How many there were.
    pub calls: u64,
    /// The sum in milliseconds.
    pub total_wait_ms: u64,
    /// The longest in milliseconds.
    pub longest_wait_ms: u64,
}

/// The participants of a conference room.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RoomStatus {
    /// In the order in which they called.
    pub participants: Vec<Participant>,
    /// Nobody can join, because of too many wrong PINs. Changing a PIN unlocks the room.
    pub locked: bool,
}

/// A participant of a conference room.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Participant {
    /// The call's ID.
    pub call_id: String,
    /// The caller ID, or `anonymous`.
    pub caller: String,
    /// The milliseconds since the room answered.
    pub duration_ms: u64,
    /// It has entered the moderator's PIN.
    pub moderator: bool,
    /// The others do not hear it.
    pub muted: bool,
    /// It hears music until a moderator joins.
    pub waiting: bool,
}

/// Mutes or unmutes a participant.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ParticipantChange {
    /// `true` to mute, `false` to unmute.
    pub muted: bool,
}
