//! Interned destination names from rate decks, such as `Ghana mobile`.
//!
//! A deck of a million rates has a few thousand names, and a hundred decks share the same ones. So each name is stored
//! once per process and never freed. A rate holds only its index, which keeps it small and cheap to copy.

use crate::digits::serde_by_text;
use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;
use std::sync::{PoisonError, RwLock};

/// An interned destination name; empty if the rate deck has none.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct DestinationName(u32);

/// The names by index, starting at 1, and the reverse map.
struct DestinationNameInterner {
    texts: Vec<&'static str>,
    numbers: FxHashMap<&'static str, u32>,
}

/// The most destination names that a process interns, which take about 130 MB. Imports add no names beyond this limit.
const MAX_DESTINATION_NAMES: usize = 1_000_000;

static INTERNED_DESTINATION_NAMES: RwLock<DestinationNameInterner> =
    RwLock::new(DestinationNameInterner { texts: Vec::new(), numbers: FxHashMap::with_hasher(FxBuildHasher) });

impl DestinationName {
    /// The value for a rate without a destination name.
    pub const NONE: Self = Self(0);

    /// The maximum length of a name in bytes. Longer ones are truncated.
    pub const MAX_BYTES: usize = 64;

    /// Interns a name.
    #[must_use]
    pub fn named(text: &str) -> Self {
        if text.contains(char::is_control) {
            return Self::named(&text.replace(char::is_control, " "));
        }
        let text = text[..text.floor_char_boundary(Self::MAX_BYTES)].trim();
        if text.is_empty() {
            return Self::default();
        }
        if let Some(number) =
            INTERNED_DESTINATION_NAMES.read().unwrap_or_else(PoisonError::into_inner).numbers.get(text)
        {
            return Self(*number);
        }
        let mut known = INTERNED_DESTINATION_NAMES.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(number) = known.numbers.get(text) {
            return Self(*number);
        }
        let text: &'static str = Box::leak(text.into());
        known.texts.push(text);
        let number = u32::try_from(known.texts.len()).unwrap_or(u32::MAX);
        known.numbers.insert(text, number);
        Self(number)
    }

    /// As [`DestinationName::named`] for an uploaded file. Names are never freed, so there is a limit: `None` for a new
    /// name beyond it.
    pub fn imported(text: &str) -> Option<Self> {
        let known = INTERNED_DESTINATION_NAMES.read().unwrap_or_else(PoisonError::into_inner);
        let cut = text[..text.floor_char_boundary(Self::MAX_BYTES)].trim();
        if let Some(number) = known.numbers.get(cut) {
            return Some(Self(*number));
        }
        let has_room = cut.is_empty() || known.texts.len() < MAX_DESTINATION_NAMES;
        drop(known);
        has_room.then(|| Self::named(text))
    }

    /// The destination name as text.
    #[must_use]
    #[inline]
    pub fn as_str(self) -> &'static str {
        let Some(place) = self.0.checked_sub(1) else { return "" };
        INTERNED_DESTINATION_NAMES
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .texts
            .get(place as usize)
            .copied()
            .unwrap_or_default()
    }

    /// Whether there is no name.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The index within this process, or 0 for no name. Only for packing rates in memory.
    pub(crate) const fn number(self) -> u32 {
        self.0
    }

    /// The inverse of [`DestinationName::number`].
    pub(crate) const fn of_number(number: u32) -> Self {
        Self(number)
    }
}

impl FromStr for DestinationName {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self::named(text))
    }
}

impl fmt::Display for DestinationName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for DestinationName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.as_str())
    }
}

serde_by_text!(DestinationName, "the name of a destination");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_names_are_interned_once() {
        let ghana = DestinationName::named("Ghana mobile");
        assert_eq!((ghana, ghana.as_str()), (DestinationName::named(" Ghana mobile "), "Ghana mobile"));
        assert_ne!(ghana, DestinationName::named("Ghana"));
        assert_eq!(DestinationName::named("Ghana\nmobile"), ghana);
        assert!(DestinationName::named("  ").is_empty() && DestinationName::default().as_str().is_empty());
        let long = "ü".repeat(40);
        assert_eq!(DestinationName::named(&long).as_str().len(), 64);
    }
}
