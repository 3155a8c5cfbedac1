//! Charges and tariffs as stored in the extension blocks of CDRs and checkpoints.

use crate::error::Error;
pub use crate::stored::{DealTerms, StoredCharge};
use crate::stored::{StoredBasis, Terms};
use primitives::clock::Wall;
use rating::{Charge, ChargeRole, LegRating, RatingBasis, Tariff};
use schema::qualifier::ZoneOrBandName;
use schema::{Jurisdiction, Prefix, Round, Rounding, ShortCalls};

impl StoredCharge {
    /// Converts for storage the charges of a `LegRating` that its fixed-order (postcard) encoding leaves out.
    #[must_use]
    pub fn of(deal: &LegRating) -> Vec<Self> {
        let stored = |charge: &Charge| Self {
            role: charge.role.name().to_owned(),
            account: charge.account.to_string(),
            number: charge.number.to_string(),
            deck: charge.deck.to_string(),
            // Writing to memory cannot fail.
            tariff: postcard::to_extend(&charge.tariff, Vec::new()).unwrap_or_default(),
            terms: Terms::of(&charge.tariff),
            basis: StoredBasis::of(&charge.tariff),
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
                role: ChargeRole::named(&stored.role).ok_or(postcard::Error::DeserializeBadEnum)?,
                account: stored.account.as_str().into(),
                number: stored.number.as_str().into(),
                deck: stored.deck.as_str().into(),
                tariff: complete(postcard::from_bytes(&stored.tariff)?, stored.terms.as_ref(), stored.basis.as_ref())?,
            })
        };
        stored.iter().map(charge).collect()
    }
}

impl Terms {
    /// `None` if all these fields have their defaults.
    fn of(tariff: &Tariff) -> Option<Self> {
        let Tariff { first_rate, rounding, origin_class, earlier_ms, short_calls, .. } = tariff;
        let has_prices = first_rate.is_some() || !short_calls.is_none();
        (has_prices || origin_class.is_some() || *earlier_ms > 0 || !rounding.is_default()).then(|| Self {
            first_rate: first_rate.map(|rate| rate.to_string()),
            round_seconds: rounding.seconds.as_str().to_owned(),
            round_amount: rounding.amount.as_str().to_owned(),
            decimals: rounding.decimals.into(),
            origin_class: origin_class.map(|class| class.as_str().to_owned()),
            earlier_ms: *earlier_ms,
            grace_seconds: short_calls.grace_seconds.into(),
            short_call_seconds: short_calls.seconds.into(),
            short_call_fee: (!short_calls.fee.is_zero()).then(|| short_calls.fee.to_string()),
        })
    }

    fn add_to(&self, tariff: Tariff) -> Option<Tariff> {
        let rounding = Rounding {
            seconds: Round::of_word(&self.round_seconds)?,
            amount: Round::of_word(&self.round_amount)?,
            decimals: self.decimals.try_into().ok()?,
        };
        let short_calls = ShortCalls {
            grace_seconds: self.grace_seconds.try_into().ok()?,
            seconds: self.short_call_seconds.try_into().ok()?,
            fee: self.short_call_fee.as_deref().unwrap_or("0").parse().ok()?,
        };
        let first_rate = self.first_rate.as_deref().map(str::parse).transpose().ok()?;
        let origin_class = self.origin_class.as_deref().map(ZoneOrBandName::of);
        Some(Tariff { first_rate, rounding, origin_class, earlier_ms: self.earlier_ms, short_calls, ..tariff })
    }
}

impl StoredBasis {
    fn of(tariff: &Tariff) -> Option<Self> {
        let RatingBasis { deck, digits, is_short_code, caller, at, jurisdiction, bundle, conversion } = tariff.basis?;
        let (bundle, bundle_minutes) = bundle.map_or(("", 0), |(name, minutes)| (name.as_str(), minutes));
        let (currency, exchange_rate) =
            conversion.map(|(to, rate)| (to.to_string(), rate.to_string())).unwrap_or_default();
        Some(Self {
            deck: deck.as_str().to_owned(),
            packed_digits: digits.word(),
            packed_caller: caller.word(),
            is_short_code,
            at: at.0,
            jurisdiction: jurisdiction.map(|word| word.to_string()).unwrap_or_default(),
            bundle: bundle.to_owned(),
            bundle_minutes,
            currency,
            exchange_rate,
        })
    }

    fn read(&self) -> Option<RatingBasis> {
        Some(RatingBasis {
            deck: ZoneOrBandName::of(&self.deck),
            digits: Prefix::of_word(self.packed_digits)?,
            is_short_code: self.is_short_code,
            caller: Prefix::of_word(self.packed_caller)?,
            at: Wall(self.at),
            jurisdiction: Jurisdiction::of_word(&self.jurisdiction),
            bundle: (!self.bundle.is_empty()).then(|| (ZoneOrBandName::of(&self.bundle), self.bundle_minutes)),
            conversion: match self.currency.as_str() {
                "" => None,
                currency => Some((currency.parse().ok()?, self.exchange_rate.parse().ok()?)),
            },
        })
    }
}

/// Adds to a decoded tariff what its fixed-order encoding leaves out.
fn complete(tariff: Tariff, terms: Option<&Terms>, basis: Option<&StoredBasis>) -> postcard::Result<Tariff> {
    const CORRUPT_STORED_CHARGE_ERROR: postcard::Error = postcard::Error::DeserializeBadEncoding;
    let tariff =
        Tariff { basis: basis.map(|basis| basis.read().ok_or(CORRUPT_STORED_CHARGE_ERROR)).transpose()?, ..tariff };
    terms.map_or(Ok(tariff), |terms| terms.add_to(tariff).ok_or(CORRUPT_STORED_CHARGE_ERROR))
}

impl DealTerms {
    /// `None` if all these fields have their defaults.
    #[must_use]
    pub fn of(deal: &LegRating) -> Option<Box<Self>> {
        let (sold, bought) = (deal.sold.as_ref(), deal.bought.as_ref());
        let terms = Self {
            sold: sold.and_then(Terms::of),
            bought: bought.and_then(Terms::of),
            sold_basis: sold.and_then(StoredBasis::of),
            bought_basis: bought.and_then(StoredBasis::of),
        };
        (terms != Self::default()).then(|| Box::new(terms))
    }

    /// Completes a decoded deal with its `terms` and its other `charges`.
    ///
    /// # Errors
    /// [`Error::Malformed`] if either is corrupt.
    pub fn restore(deal: &mut LegRating, terms: Option<&Self>, charges: &[StoredCharge]) -> Result<(), Error> {
        deal.other_charges = StoredCharge::read(charges)?;
        if let Some(Self { sold, bought, sold_basis, bought_basis }) = terms {
            deal.sold = deal.sold.map(|tariff| complete(tariff, sold.as_ref(), sold_basis.as_ref())).transpose()?;
            deal.bought =
                deal.bought.map(|tariff| complete(tariff, bought.as_ref(), bought_basis.as_ref())).transpose()?;
        }
        Ok(())
    }
}
