//! Recognizes a header by its words in any order, so that `Connection Cost` and `cost_connect` need one pattern.
//!
//! A pattern is a list of slots such as `connect|setup fee|cost ?call`. Each word of the header must fill its own slot,
//! and only slots with a `?` may stay empty. One unknown word is therefore enough to leave a header unrecognized.

use crate::currency;
use crate::spelling::{plain, words};

/// Units that do not change which field a header names. The import format checks whether they fit that field.
const HEADER_PHRASE_UNITS: [&str; 7] = ["in", "cent", "cents", "ct", "s", "sec", "secs"];

/// The words of a header without its units. `per minute`, `per call` and `set up` count as one word each.
pub(super) struct HeaderPhrase(Vec<String>);

impl HeaderPhrase {
    pub(super) fn of(header: &str) -> Self {
        let (header, mut joined) = (header.replace('/', " per "), Vec::<String>::new());
        let is_unit =
            |token: &&str| HEADER_PHRASE_UNITS.contains(&&*plain(token)) || currency::of_word(token).is_some();
        // A unit within a token, as in `RateCents`, stays a word, because the checks of units would not see it.
        let tokens = header.split(|sign: char| !sign.is_alphanumeric()).filter(|token| !is_unit(token));
        for word in tokens.flat_map(header_words) {
            let compound = match (joined.last().map(String::as_str), word.as_str()) {
                (Some("per" | "by"), "min" | "minute") => "permin",
                (Some("per" | "on"), "call") => "percall",
                (Some("set"), "up") => "setup",
                _ => {
                    joined.push(word);
                    continue;
                }
            };
            joined.pop();
            joined.push(compound.to_owned());
        }
        Self(joined)
    }

    pub(super) fn matches(&self, pattern: &str) -> bool {
        let mut rest: Vec<&str> = self.0.iter().map(String::as_str).collect();
        for slot in pattern.split_whitespace() {
            let fits = |word: &&str| slot.trim_start_matches('?').split('|').any(|known| known == *word);
            if let Some(at) = rest.iter().position(fits) {
                rest.remove(at);
            } else if !slot.starts_with('?') {
                return false;
            }
        }
        rest.is_empty()
    }
}

/// The words of a header, with `CountryName` as two.
pub(super) fn header_words(header: &str) -> Vec<String> {
    let mut spaced = String::new();
    for sign in header.chars() {
        if sign.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(sign);
    }
    words(&spaced).collect()
}
