//! Computes how long a call may last on its reserved credit.

use crate::context::Env;
use crate::effect::Reservation;
use ledger::credit::{Money, Terms};
use primitives::clock::{Instant, Wall};
use rating::{Deal, Tariff, exchange};
use rust_decimal::Decimal;
use schema::Name;
use smallvec::SmallVec;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// How many seconds of talk time each credit request covers, rounded up to whole billing increments.
const STRETCH: u64 = 60;
/// How long before a reservation runs out more credit is requested. If half of the remaining time is later than that,
/// the request waits until then. That rule covers small reservations, and retries after a request got nothing, because
/// a payment may arrive meanwhile.
const LEAD: Duration = Duration::from_secs(15);
/// The payer is warned when this node's allocation of its credit lasts no more than this many seconds.
const WARNING: u64 = 30;
/// The credit that a node keeps, as a multiple of what it grants: a call gets an eighth of low credit at a time.
const SPARE_PER_GRANT: u64 = 7;
/// The minimum interval between credit requests.
const PAUSE: Duration = Duration::from_millis(200);
/// The timeout after which an unanswered credit request is repeated.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A duration in seconds that no call reaches. Credit that lasts this long counts as unlimited.
const LONGEST: u64 = 7 * 86_400;

/// What one account pays for a call leg.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Price {
    account: Name,
    /// Each tariff that the account pays, with the exchange rate from the tariff's currency to the account's.
    tariffs: SmallVec<[(Tariff, Decimal); 1]>,
}

impl Price {
    /// The price for each paying account, except those without a credit limit and those for which the call is free.
    pub(crate) fn all<'a>(env: &'a Env<'_>, deal: &'a Deal, at: Wall) -> impl Iterator<Item = Self> {
        let view = env.view;
        deal.payers().filter_map(move |account| {
            let payer = view.account(account).filter(|payer| Terms::may_hold(payer))?;
            let worth = |tariff: &Tariff| exchange::rate(view.tables(), tariff.currency, payer.currency, at);
            let tariffs = deal.tariffs_of(account).map(|tariff| (*tariff, worth(tariff).unwrap_or(Decimal::ONE)));
            Some(Self { account: account.clone(), tariffs: tariffs.collect() })
                .filter(|price| price.cost(LONGEST) > Money::ZERO)
        })
    }

    /// The cost of a call of this many seconds.
    fn cost(&self, seconds: u64) -> Money {
        let cost = |(tariff, worth): &(Tariff, Decimal)| {
            let amount = tariff.charge(seconds.saturating_mul(1000)).amount;
            Money::of_charge(amount.checked_mul(*worth).unwrap_or(Decimal::MAX))
        };
        self.tariffs.iter().map(cost).sum()
    }

    /// How many seconds of talk time this amount pays for, in whole billing increments; `None` for unlimited.
    fn lasts(&self, money: Money) -> Option<u64> {
        if self.cost(LONGEST) <= money {
            return None;
        }
        let (mut paid, mut unpaid) = (0, STRETCH + 1);
        while self.cost(unpaid) <= money {
            (paid, unpaid) = (unpaid, unpaid * 2);
        }
        while unpaid - paid > 1 {
            let between = paid + (unpaid - paid) / 2;
            if self.cost(between) <= money { paid = between } else { unpaid = between }
        }
        Some(paid)
    }

    /// The total credit to request after `seconds` of talk time: at least enough for one more second, and at most
    /// enough for [`STRETCH`] more seconds.
    pub(crate) fn wants(&self, seconds: u64) -> Reservation {
        let least = self.cost(seconds + 1);
        Reservation { account: self.account.clone(), least, most: self.cost(seconds + STRETCH).max(least) }
    }
}

/// A leg's credit reservations, as one `Meter` per account under credit control. Boxed so that it takes only one
/// pointer in the many legs that have none.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Meters(Option<Box<SmallVec<[Meter; 1]>>>);

impl FromIterator<Meter> for Meters {
    fn from_iter<I: IntoIterator<Item = Meter>>(meters: I) -> Self {
        let meters: SmallVec<_> = meters.into_iter().collect();
        Self((!meters.is_empty()).then(|| Box::new(meters)))
    }
}

impl Deref for Meters {
    type Target = [Meter];

    fn deref(&self) -> &[Meter] {
        self.0.as_deref().map_or(&[], SmallVec::as_slice)
    }
}

impl DerefMut for Meters {
    fn deref_mut(&mut self) -> &mut [Meter] {
        self.0.as_deref_mut().map_or(&mut [], SmallVec::as_mut_slice)
    }
}

/// The credit that an answered leg has reserved from one account, and how long it lasts.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Meter {
    price: Price,
    reserved: Money,
    /// When to request more credit; `None` if the reservation covers any duration.
    ask_at: Option<Instant>,
    /// When the reservation runs out, if known.
    until: Option<Instant>,
}

impl Meter {
    /// A meter without a reservation or a deadline. [`Self::look`] or [`Self::reserve`] starts it.
    pub(crate) const fn new(price: Price) -> Self {
        Self { price, reserved: Money::ZERO, ask_at: None, until: None }
    }

    pub(crate) const fn account(&self) -> &Name {
        &self.price.account
    }

    pub(crate) const fn reserved(&self) -> Money {
        self.reserved
    }

    /// Sets the total credit reserved for the leg, and recomputes when it runs out.
    pub(crate) fn reserve(&mut self, now: Instant, answered: Instant, total: Money) {
        self.reserved = total;
        self.until = self.price.lasts(total).map(|seconds| answered + Duration::from_secs(seconds));
        self.ask_at = self.until.map(|until| {
            let left = until.since(now);
            now + left.saturating_sub(LEAD).max(left / 2).max(PAUSE)
        });
    }

    /// The times at which more credit is requested and at which it runs out.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        self.ask_at.into_iter().chain(self.until)
    }

    /// When the credit ran out, if it has.
    pub(crate) fn ended(&self, now: Instant) -> Option<Instant> {
        self.until.filter(|until| *until <= now)
    }

    /// Lets the leg continue until `later` if its reservation has run out.
    pub(crate) fn postpone(&mut self, now: Instant, later: Instant) {
        self.until = self.ended(now).map(|_| later).or(self.until);
    }

    /// Whether the account's credit is about to run out, judged by a request that raises the reservation to `total`
    /// after `talked` seconds. A small reservation alone does not say so, because low credit is granted in parts.
    pub(crate) fn is_running_dry(&self, talked: u64, total: Money) -> bool {
        self.price.lasts(total).is_some_and(|paid| {
            let granted = paid.saturating_sub(self.price.lasts(self.reserved).unwrap_or(paid));
            paid.saturating_sub(talked) + granted * SPARE_PER_GRANT <= WARNING
        })
    }

    /// Whether it is time to request more credit.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.ask_at.is_some_and(|at| at <= now)
    }

    /// Makes a credit request due now and clears the expiry time, so that the call continues until the response
    /// arrives.
    pub(crate) const fn look(&mut self, now: Instant) {
        (self.ask_at, self.until) = (Some(now), None);
    }

    /// Returns the next reservation to request for a call that has lasted `talked` seconds, and schedules a repeat in
    /// case the request gets no response.
    pub(crate) fn next(&mut self, now: Instant, talked: u64) -> Reservation {
        self.ask_at = Some(now + TIMEOUT);
        let paid = self.price.lasts(self.reserved).unwrap_or(talked);
        self.price.wants(paid.max(talked))
    }
}
