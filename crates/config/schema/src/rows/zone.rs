//! `[[zone]]`, `[[state]]` and `[[band]]`: the tables that classify a call for rate qualifiers.

use super::Name;
use crate::digits::Prefix;
use crate::hours::Hours;
use serde::{Deserialize, Serialize};

/// A named set of number prefixes: an origin zone of callers, or the NPA-NXX codes of a North American state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Zone {
    /// The name, unique within its table.
    pub name: Name,
    /// The leading E.164 digits of its numbers.
    pub prefixes: Vec<Prefix>,
}

impl Zone {
    /// The most origin zones.
    pub const MOST: usize = 10_000;

    /// The prefixes, separated by commas.
    #[must_use]
    pub fn listed_prefixes(&self) -> String {
        self.prefixes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    }
}

/// A time band, such as peak or weekend.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Band {
    /// The name, unique among bands.
    pub name: Name,
    /// The band's weekly periods, in local time.
    pub hours: Hours,
}

impl Band {
    /// The most bands. Each is tested for every call that is rated by a deck with qualifiers.
    pub const MOST: usize = 100;
}
