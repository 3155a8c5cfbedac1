//! Where a call leg went, independent of the number formats of its trunks.

use routing::Attempt;
use schema::E164;

/// The direction of a call leg, as in the CDR column `direction`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum CallDirection {
    /// The number is invalid, or an older release handled the call.
    Unknown = 0,
    /// To an outside number.
    Outbound = 1,
    /// To one of our DIDs, from outside the DID's account.
    Inbound = 2,
    /// To one of our DIDs, and from there to an outside number.
    Forwarded = 3,
    /// Within one account.
    Internal = 4,
}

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

/// The called number and the direction of a leg, as stored in the extension blocks of CDRs and checkpoints.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Destination {
    /// The called number's packed digits ([`schema::Prefix::word`]); 0 if it is not an E.164 number.
    #[prost(fixed64, tag = "1")]
    packed_number: u64,
    /// The leg's [`CallDirection`].
    #[prost(enumeration = "CallDirection", tag = "2")]
    pub direction: i32,
}

impl Destination {
    /// `called` is a normalised number, possibly with URI parameters.
    #[must_use]
    pub fn new(called: &str, direction: CallDirection) -> Self {
        let number = called.split_once(';').map_or(called, |(number, _)| number).parse::<E164>();
        Self { packed_number: number.map_or(0, |number| number.digits().word()), direction: direction.into() }
    }

    /// The destination of an attempt, as far as it does not depend on the caller.
    pub(crate) fn of(attempt: &Attempt) -> Self {
        let direction = match (attempt.forwarded_by.is_some(), attempt.plan.is_some()) {
            (false, true) => CallDirection::Outbound,
            (true, false) => CallDirection::Inbound,
            (true, true) => CallDirection::Forwarded,
            (false, false) => CallDirection::Internal,
        };
        Self::new(&attempt.called, direction)
    }

    /// The called number, if it is an E.164 number.
    #[must_use]
    pub fn number(&self) -> Option<E164> {
        E164::of_word(self.packed_number)
    }
}
