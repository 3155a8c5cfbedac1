//! Charges and tariffs as stored in the extension blocks of CDRs and checkpoints.

use crate::error::Error;
use crate::stored::Terms;
pub use crate::stored::{DealTerms, StoredCharge};
use rating::{Charge, Deal, Role, Tariff};
use schema::qualifier::Label;
use schema::{Round, Rounding};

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
            terms: Terms::of(&charge.tariff),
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
                tariff: Terms::add(stored.terms.as_ref(), postcard::from_bytes(&stored.tariff)?)?,
            })
        };
        stored.iter().map(charge).collect()
    }
}

impl Terms {
    /// `None` if all these fields have their defaults.
    fn of(tariff: &Tariff) -> Option<Self> {
        let Tariff { first_rate, rounding, origin_class, earlier_ms, .. } = tariff;
        (first_rate.is_some() || origin_class.is_some() || *earlier_ms > 0 || !rounding.is_default()).then(|| Self {
            first_rate: first_rate.map(|rate| rate.to_string()),
            round_seconds: rounding.seconds.as_str().to_owned(),
            round_amount: rounding.amount.as_str().to_owned(),
            decimals: rounding.decimals.into(),
            origin_class: origin_class.map(|class| class.as_str().to_owned()),
            earlier_ms: *earlier_ms,
        })
    }

    /// Completes a decoded tariff.
    fn add(terms: Option<&Self>, tariff: Tariff) -> postcard::Result<Tariff> {
        let Some(terms) = terms else { return Ok(tariff) };
        let complete = || {
            let rounding = Rounding {
                seconds: Round::of_word(&terms.round_seconds)?,
                amount: Round::of_word(&terms.round_amount)?,
                decimals: terms.decimals.try_into().ok()?,
            };
            let first_rate = terms.first_rate.as_deref().map(str::parse).transpose().ok()?;
            let origin_class = terms.origin_class.as_deref().map(Label::of);
            Some(Tariff { first_rate, rounding, origin_class, earlier_ms: terms.earlier_ms, ..tariff })
        };
        complete().ok_or(postcard::Error::DeserializeBadEncoding)
    }
}

impl DealTerms {
    /// `None` if all these fields have their defaults.
    #[must_use]
    pub fn of(deal: &Deal) -> Option<Box<Self>> {
        let (sold, bought) = (deal.sold.as_ref().and_then(Terms::of), deal.bought.as_ref().and_then(Terms::of));
        (sold.is_some() || bought.is_some()).then(|| Box::new(Self { sold, bought }))
    }

    /// Completes a decoded deal with its `terms` and its other `charges`.
    ///
    /// # Errors
    /// [`Error::Malformed`] if either is corrupt.
    pub fn restore(deal: &mut Deal, terms: Option<&Self>, charges: &[StoredCharge]) -> Result<(), Error> {
        deal.other_charges = StoredCharge::read(charges)?;
        if let Some(Self { sold, bought }) = terms {
            deal.sold = deal.sold.map(|tariff| Terms::add(sold.as_ref(), tariff)).transpose()?;
            deal.bought = deal.bought.map(|tariff| Terms::add(bought.as_ref(), tariff)).transpose()?;
        }
        Ok(())
    }
}
