//! Limits the wrong PINs of a room over all calls and nodes.
//!
//! The limit per caller ID keeps one careless caller from locking the others out. The limit per room stops an attacker
//! who varies the caller ID.

use primitives::clock::Instant;
use schema::{Name, Room};
use std::time::Duration;

/// How long a wrong PIN counts.
const WRONG_PIN_WINDOW: Duration = Duration::from_secs(600);
const MAX_WRONG_PINS_PER_CALLER: usize = 9;
/// A room allows one more for every five places, because more participants make more mistakes.
const MAX_WRONG_PINS_PER_ROOM: usize = 20;

#[derive(Default)]
pub(crate) struct PinThrottle {
    /// Each with its caller ID. A locked room adds none.
    wrong: Vec<(Instant, String)>,
    /// The PINs that they missed. New ones unlock the room.
    pins: [Option<Name>; 2],
}

impl PinThrottle {
    /// Forgets old guesses, and returns whether any remain.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        self.wrong.retain(|(at, _)| now.since(*at) < WRONG_PIN_WINDOW);
        !self.wrong.is_empty()
    }

    /// Whether even the right PIN is refused. Callers without an ID have only the room's limit.
    pub(crate) fn is_locked(&mut self, now: Instant, room: &Room, caller: &str) -> bool {
        let pins = [room.pin.clone(), room.moderator_pin.clone()];
        if pins != self.pins {
            *self = Self { wrong: Vec::new(), pins };
        }
        self.expire(now);
        let own = self.wrong.iter().filter(|(_, by)| by == caller && !caller.is_empty()).count();
        own >= MAX_WRONG_PINS_PER_CALLER
            || self.wrong.len() >= MAX_WRONG_PINS_PER_ROOM + room.max_participants as usize / 5
    }

    pub(crate) fn add(&mut self, now: Instant, caller: &str) {
        self.wrong.push((now, caller.to_owned()));
    }
}
