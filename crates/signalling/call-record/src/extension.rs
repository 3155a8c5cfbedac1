//! The extension block of a stored CDR ([`crate::tail`]).

pub use crate::stored::{CdrExtension as Extension, RecordedHeader};

impl Extension {
    /// The sell and buy destination names of an unanswered attempt.
    #[must_use]
    pub fn unrated_destinations(&self) -> [&str; 2] {
        [&self.unrated_sell_destination, &self.unrated_buy_destination]
    }
}
