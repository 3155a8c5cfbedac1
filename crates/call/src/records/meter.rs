//! Computes how long a call may last on its reserved credit.

use crate::context::Env;
use crate::effect::Reservation;
use clock::{Instant, Wall};
use credit::{Money, Terms};
use rating::{Deal, Tariff, exchange};
use rust_decimal::Decimal;
use std::sync::Arc;
use std::time::Duration;

/// How many seconds of talk time each credit request covers, rounded up to whole billing increments.
const STRETCH: u64 = 60;
/// More credit is requested this long before the reservation runs out, or after half of the remaining time if that is
/// later. This covers small reservations, and retries after a request got nothing, because a payment may arrive
/// meanwhile.
const LEAD: Duration = Duration::from_secs(15);
/// The minimum interval between credit requests.
const PAUSE: Duration = Duration::from_millis(200);
/// The timeout after which an unanswered credit request is repeated.
const PATIENCE: Duration = Duration::from_secs(10);
/// A duration in seconds that no call reaches.
const LONGEST: u64 = 7 * 86_400;

/// What an account pays for a call.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Price {
    tariff: Tariff,
    /// The exchange rate from the tariff's currency to the account's.
    worth: Decimal,
}

impl Price {
    /// `None` if the paying account has no credit limit or the call is free.
    pub(crate) fn of(env: &Env<'_>, deal: &Deal, at: Wall) -> Option<Self> {
        let payer = env.view.account(&deal.payer).filter(|payer| Terms::may_hold(payer))?;
        let tariff = deal.sold?;
        let worth = exchange::rate(env.view.tables(), tariff.currency, payer.currency, at).unwrap_or(Decimal::ONE);
        Some(Self { tariff, worth }).filter(|price| price.cost(LONGEST) > Money::ZERO)
    }

    /// The cost of a call of this many seconds.
    fn cost(&self, seconds: u64) -> Money {
        let amount = self.tariff.charge(seconds.saturating_mul(1000)).amount;
        Money::of_charge(amount.checked_mul(self.worth).unwrap_or(Decimal::MAX))
    }

    /// How many seconds this amount pays for, in whole billing increments; `None` for unlimited.
    fn lasts(&self, money: Money) -> Option<u64> {
        let (initial, next) = (u64::from(self.tariff.initial), u64::from(self.tariff.next.max(1)));
        let length = |steps: u64| initial + steps * next;
        if self.cost(LONGEST) <= money {
            return None;
        }
        if self.cost(length(0)) > money {
            return Some(0);
        }
        let (mut paid, mut unpaid) = (0, LONGEST / next + 1);
        while unpaid - paid > 1 {
            let between = paid + (unpaid - paid) / 2;
            if self.cost(length(between)) <= money { paid = between } else { unpaid = between }
        }
        Some(length(paid))
    }

    /// The total reservation after `seconds` of talk time: at least one more second, and at most [`STRETCH`] more.
    pub(crate) fn wants(&self, account: &Arc<str>, seconds: u64) -> Reservation {
        let least = self.cost(seconds + 1);
        Reservation { account: account.clone(), least, most: self.cost(seconds + STRETCH).max(least) }
    }
}

/// The credit reserved for an answered leg, and how long it lasts.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Meter {
    price: Price,
    reserved: Money,
    /// When to request more; `None` if the reservation covers any duration.
    ask_at: Option<Instant>,
    /// When the reservation runs out, if known.
    until: Option<Instant>,
}

impl Meter {
    /// Creates the meter of a leg from its start and answer times and its reservation. `None` if [`Price::of`] returns
    /// `None`.
    pub(crate) fn new(env: &Env<'_>, deal: Option<&Deal>, since: (Wall, Instant), reserved: Money) -> Option<Self> {
        let price = Price::of(env, deal?, since.0)?;
        let mut meter = Self { price, reserved: Money::ZERO, ask_at: None, until: None };
        meter.reserve(env.now.mono, since.1, reserved);
        Some(meter)
    }

    pub(crate) const fn reserved(&self) -> Money {
        self.reserved
    }

    /// Sets the total reservation.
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

    /// Whether it is time to ask for more.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.ask_at.is_some_and(|at| at <= now)
    }

    /// Schedules a credit request now, and lets the call continue until the response arrives.
    pub(crate) const fn look(&mut self, now: Instant) {
        (self.ask_at, self.until) = (Some(now), None);
    }

    /// The next reservation to request, for a call that has lasted `talked` seconds.
    pub(crate) fn next(&mut self, now: Instant, account: &Arc<str>, talked: u64) -> Reservation {
        self.ask_at = Some(now + PATIENCE);
        let paid = self.price.lasts(self.reserved).unwrap_or(talked);
        self.price.wants(account, paid.max(talked))
    }
}
