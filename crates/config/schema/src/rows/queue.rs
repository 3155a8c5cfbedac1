//! `[[queue]]`: call queues. `[[room]]`: conference rooms.

use super::Extension;
use super::menu::ONWARD_DESTINATION_SYNTAX;
use super::user::EXTENSION_SYNTAX;
use super::user::USER_REFERENCE_SYNTAX;
use super::{Destination, Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, NAME_SYNTAX, PASSWORD_SYNTAX, keyword, name_of, number, seconds};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text};
use serde::{Deserialize, Serialize};

words! {
    /// Which of its free agents a queue calls.
    Distribution {
        /// The one that has waited longest for a call.
        LongestIdle = "longest_idle",
        /// All at once. The first to answer gets the call.
        All = "all",
    }
}

table! {
    /// A [call queue](../routing/queues-and-conferences.md#queues), which is called as the destination `queue:NAME`.
    #[section(heading = "`[[queue]]`", since = 20)]
    #[check(check_queue)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Queue {
        /// Unique name of this queue.
        name: Name = NAME_SYNTAX.required(),
        /// The account that owns the queue.
        account: Option<Name> = name_of("account").optional(),
        /// The SIP users that are logged in, up to 200.
        agents: Vec<Name> = USER_REFERENCE_SYNTAX.set().at_most(200, "split the queue"),
        /// The agents that take no calls at present.
        paused: Vec<Name> = USER_REFERENCE_SYNTAX.set(),
        /// Whether the agent that has been idle longest rings, or up to 20 free agents at once.
        ring: Distribution = keyword().or(Distribution::LongestIdle),
        /// How long an agent may ring.
        ring_seconds: u32 = seconds(1..=120).or(15),
        /// How long an agent gets no call from any queue after a call from this one.
        wrap_up_seconds: u32 = seconds(0..=600).or(0),
        /// Played while callers wait. Without it, they hear the built-in music.
        music: Option<Name> = name_of("announcement").optional(),
        /// The most callers that wait. Further ones overflow.
        max_callers: u32 = number(1..=500).or(50),
        /// How long a caller waits before it overflows. An agent that is ringing may still answer.
        max_wait_seconds: u32 = seconds(1..=3600).or(600),
        /// Where a caller goes that overflows. Without it, the call ends.
        on_overflow: Option<Destination> = ONWARD_DESTINATION_SYNTAX.optional(),
        /// The number that the account's phones dial, or transfer a call to, such as `"500"`. The account needs a DID.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        extension: Option<Extension> = EXTENSION_SYNTAX.optional().since(21),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

impl Queue {
    /// The fallback destination, with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        self.on_overflow.iter().map(|to| ("on_overflow", to))
    }
}

table! {
    /// A [conference room](../routing/queues-and-conferences.md#conference-rooms), which is called as the destination
    /// `room:NAME`.
    #[section(heading = "`[[room]]`", since = 20)]
    #[check(check_room)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Room {
        /// Unique name of this room.
        name: Name = NAME_SYNTAX.required(),
        /// The account that owns the room.
        account: Option<Name> = name_of("account").optional(),
        /// The 6 to 12 digits that a participant enters. Without them, every caller joins.
        pin: Option<Name> = PASSWORD_SYNTAX.read_by(pin).optional(),
        /// The digits that a moderator enters instead.
        moderator_pin: Option<Name> = PASSWORD_SYNTAX.read_by(pin).optional(),
        /// Participants hear music until a moderator has joined.
        wait_for_moderator: bool = BOOLEAN_SYNTAX.or(false),
        /// The most participants. The first moderator can also join a full room.
        max_participants: u32 = number(2..=500).or(25),
        /// The number that the account's phones dial, or transfer a call to, such as `"600"`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        extension: Option<Extension> = EXTENSION_SYNTAX.optional().since(21),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

impl Room {
    /// The most digits of a PIN.
    pub const MAX_PIN_DIGITS: usize = 12;
}

fn check_queue(row: &Queue, fields: &FieldReader<'_, '_>) {
    if let Some(user) = row.paused.iter().find(|user| !row.agents.contains(user)) {
        let hint = "add it to `agents`, or remove it from `paused`";
        fields.wrong("paused", &format!("`{user}` is paused, but is no agent"), hint);
    }
}

fn check_room(row: &Room, fields: &FieldReader<'_, '_>) {
    if fields.has("moderator_pin") && !fields.has("pin") {
        fields.wrong("moderator_pin", "`moderator_pin` needs `pin`", "set a PIN for the other participants");
    } else if row.moderator_pin.is_some() && row.moderator_pin == row.pin {
        fields.wrong("moderator_pin", "both PINs are the same", "choose different ones");
    } else if row.wait_for_moderator && !fields.has("moderator_pin") {
        fields.wrong("wait_for_moderator", "the room has no moderator to wait for", "set `moderator_pin`");
    }
}

/// A shorter PIN could be guessed in a few days, although wrong ones are limited.
fn pin(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let pin = text(value)?;
    if (6..=Room::MAX_PIN_DIGITS).contains(&pin.len()) && pin.bytes().all(|key| key.is_ascii_digit()) {
        return Ok(pin.into());
    }
    problem(value, "the PIN is not valid", format!("write 6 to {} digits", Room::MAX_PIN_DIGITS))
}
