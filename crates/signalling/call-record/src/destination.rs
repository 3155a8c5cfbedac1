//! Where a call leg went, independent of the number formats of its trunks.

pub use crate::stored::{CallDirection, Destination};

use schema::E164;

impl CallDirection {
    /// The value in CDRs. Released values never change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "",
            Self::Outbound => "outbound",
            Self::Inbound => "inbound",
            Self::Forwarded => "forwarded",
            Self::Internal => "internal",
        }
    }
}

impl Destination {
    /// `called` is a normalised number, possibly with URI parameters.
    #[must_use]
    pub fn new(called: &str, direction: CallDirection) -> Self {
        let number = called.split_once(';').map_or(called, |(number, _)| number).parse::<E164>();
        Self { packed_number: number.map_or(0, |number| number.digits().word()), direction: direction.into() }
    }

    /// The called number, if it is an E.164 number.
    #[must_use]
    pub fn number(&self) -> Option<E164> {
        E164::of_word(self.packed_number)
    }
}
