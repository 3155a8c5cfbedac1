//! A position in the cluster's events, valid on every node.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The most origins (per-node event logs) in a cursor that a client sends.
const MAX_NODE_LOGS_PER_CURSOR: usize = 1024;
/// The text form of an empty cursor, which has no position in any node's event log.
const EMPTY_CURSOR: &str = "0";

/// A reader's position: for each origin (one node's event log), the sequence number of the last event read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cursor(pub(crate) BTreeMap<String, u64>);

proto::convert_with!(Cursor, proto::EventCursor, |Self(sequences)| proto::EventCursor { sequences }, |wire| Some(
    Self(wire.sequences)
));
proto::convert_required!(Cursor, EventCursor);

impl Cursor {
    /// Whether this position is at or after `other` in every origin.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|(origin, sequence)| self.of(origin).unwrap_or(0) >= *sequence)
    }

    pub(crate) fn of(&self, origin: &str) -> Option<u64> {
        self.0.get(origin).copied()
    }

    /// Advances the position in one node's event log to `sequence`. It never moves back.
    pub(crate) fn advance(&mut self, origin: &str, sequence: u64) {
        match self.0.get_mut(origin) {
            Some(known) => *known = sequence.max(*known),
            None => drop(self.0.insert(origin.to_owned(), sequence)),
        }
    }

    /// Advances the position in each node's event log to that of `other`, where that is further.
    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(origin, sequence)| self.advance(origin, *sequence));
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EMPTY_CURSOR)?;
        self.0.iter().try_for_each(|(origin, sequence)| write!(f, ".{origin}-{sequence:x}"))
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split('.');
        if parts.next() != Some(EMPTY_CURSOR) || parts.clone().count() > MAX_NODE_LOGS_PER_CURSOR {
            return Err(());
        }
        let position = |part: &str| {
            let (origin, sequence) = part.split_once('-')?;
            let is_origin = origin.len() == 8 && origin.bytes().all(|digit| digit.is_ascii_hexdigit());
            Some((is_origin.then(|| origin.to_owned())?, u64::from_str_radix(sequence, 16).ok()?))
        };
        parts.map(position).collect::<Option<_>>().map(Self).ok_or(())
    }
}
