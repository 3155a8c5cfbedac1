//! A position in the cluster's events, valid on every node.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// The most origins in a cursor that a client sends.
const ORIGINS: usize = 1024;
/// The text of a cursor without positions.
const START: &str = "0";

/// The sequence number of the last event read, per origin.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cursor(pub(crate) BTreeMap<String, u64>);

impl Cursor {
    pub(crate) fn of(&self, origin: &str) -> Option<u64> {
        self.0.get(origin).copied()
    }

    /// Moves forward to `sequence`, never back.
    pub(crate) fn advance(&mut self, origin: &str, sequence: u64) {
        match self.0.get_mut(origin) {
            Some(known) => *known = sequence.max(*known),
            None => drop(self.0.insert(origin.to_owned(), sequence)),
        }
    }

    /// Moves forward to wherever `other` is further.
    pub(crate) fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(origin, sequence)| self.advance(origin, *sequence));
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(START)?;
        self.0.iter().try_for_each(|(origin, sequence)| write!(f, ".{origin}-{sequence:x}"))
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split('.');
        if parts.next() != Some(START) || parts.clone().count() > ORIGINS {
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
