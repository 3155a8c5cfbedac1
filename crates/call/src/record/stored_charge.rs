//! A charge as stored in the extension blocks of CDRs and checkpoints.

use crate::error::Error;
use rating::{Charge, Deal, Role};

/// The stored form of a [`Charge`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoredCharge {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(string, tag = "2")]
    account: String,
    #[prost(string, tag = "3")]
    number: String,
    #[prost(string, tag = "4")]
    deck: String,
    /// The charge's tariff, encoded with postcard like the tariffs of a [`Deal`].
    #[prost(bytes = "vec", tag = "5")]
    tariff: Vec<u8>,
}

impl StoredCharge {
    /// Converts for storage the charges of a `Deal` that its fixed-order (postcard) encoding leaves out.
    #[must_use]
    pub fn of(deal: &Deal) -> Vec<Self> {
        let stored = |charge: &Charge| Self {
            role: charge.role.name().to_owned(),
            account: charge.account.to_string(),
            number: charge.number.to_string(),
            deck: charge.deck.to_string(),
            // Writing to memory cannot fail.
            tariff: postcard::to_extend(&charge.tariff, Vec::new()).unwrap_or_default(),
        };
        deal.other_charges.iter().map(stored).collect()
    }

    /// Decodes stored charges; the reverse of [`Self::of`].
    ///
    /// # Errors
    /// [`Error::Malformed`] if a tariff is corrupt, or a role is unknown: its charge might be owed to the account.
    pub fn read(stored: &[Self]) -> Result<Box<[Charge]>, Error> {
        let charge = |stored: &Self| {
            Ok(Charge {
                role: Role::named(&stored.role).ok_or(postcard::Error::DeserializeBadEnum)?,
                account: stored.account.as_str().into(),
                number: stored.number.as_str().into(),
                deck: stored.deck.as_str().into(),
                tariff: postcard::from_bytes(&stored.tariff)?,
            })
        };
        stored.iter().map(charge).collect()
    }
}
