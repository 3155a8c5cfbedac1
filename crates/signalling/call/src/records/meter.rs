//! Computes how long a call may last on its reserved credit.

use crate::context::NodeContextWithTime;
use crate::effect::CreditReservation;
use ledger::bundle_book::{BundleBookName, units};
use ledger::credit::{CreditTerms, LimitScope, Money, ReservationRequest, daily_name};
use primitives::clock::{Instant, Wall};
use rating::{LegRating, Tariff};
use rust_decimal::Decimal;
use schema::Name;
use smallvec::SmallVec;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

/// How many seconds of talk time each credit request covers, rounded up to whole billing increments.
const CREDIT_RESERVATION_SECONDS: u64 = 60;
/// How long before a reservation runs out more credit is requested. If half of the remaining time is later than that,
/// the request waits until then. That rule covers small reservations, and retries after a request got nothing, because
/// a payment may arrive meanwhile.
const CREDIT_RENEWAL_LEAD_TIME: Duration = Duration::from_secs(15);
/// The payer is warned when this node's allocation of its credit lasts no more than this many seconds.
const LOW_CREDIT_WARNING_SECONDS: u64 = 30;
/// The credit that a node keeps, as a multiple of what it grants: a call gets an eighth of low credit at a time.
const SPARE_CREDIT_TO_GRANT_RATIO: u64 = 7;
/// The minimum interval between credit requests.
const MIN_CREDIT_REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// The timeout after which an unanswered credit request is repeated.
const CREDIT_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A duration in seconds that no call reaches. Credit that lasts this long counts as unlimited.
const UNLIMITED_CREDIT_SECONDS: u64 = 7 * 86_400;

/// A tariff that an account pays.
#[derive(Clone, PartialEq, Debug)]
struct PaidTariff {
    tariff: Tariff,
    /// From the tariff's currency to the account's.
    exchange_rate: Decimal,
}

/// What one account pays for a call leg.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct AccountLegPrice {
    account: Name,

    tariffs: SmallVec<[PaidTariff; 1]>,
    /// The book of the bundle that covers the account's only tariff.
    bundle: Option<Name>,
    limits: LimitScope,
}

impl AccountLegPrice {
    /// The price for each paying account, except those without a credit limit and those for which the call is free.
    pub(crate) fn for_credit_limited_payers<'a>(
        context: &'a NodeContextWithTime<'_>,
        rating: &'a LegRating,
        at: Wall,
    ) -> impl Iterator<Item = Self> {
        let view = context.view;
        rating.payers().filter_map(move |account| {
            let payer = view.account(account).filter(|payer| CreditTerms::may_hold(payer))?;
            let priced = rating
                .tariffs_of(account)
                .filter(|tariff| !tariff.highest_amount(UNLIMITED_CREDIT_SECONDS * 1000).is_zero());
            let tariffs: SmallVec<[_; 1]> = priced
                .map(|tariff| PaidTariff {
                    tariff: *tariff,
                    exchange_rate: tariff.exchange_rate(view.tables(), account, at),
                })
                .collect();
            let bundle = match tariffs.as_slice() {
                [] => return None,
                [only] => BundleBookName::of(payer, &only.tariff, at).map(BundleBookName::name),
                _ => None,
            };
            let limits = bundle.as_ref().and(payer.daily_spend_limit).map_or(LimitScope::Both, |_| LimitScope::Balance);
            Some(Self { account: account.clone(), tariffs, bundle, limits })
        })
    }

    /// Adds the full price for the daily limit, if this one is only for the bundle and the balance.
    pub(crate) fn with_daily_limit(self) -> impl Iterator<Item = Self> {
        let daily =
            || Self { account: daily_name(&self.account), bundle: None, limits: LimitScope::Daily, ..self.clone() };
        let daily = (self.limits == LimitScope::Balance).then(daily);
        std::iter::once(self).chain(daily)
    }

    fn sum_over_tariffs(&self, amount: impl Fn(&Tariff) -> Decimal) -> Money {
        self.tariffs.iter().map(|paid| ledger::converted(amount(&paid.tariff), paid.exchange_rate)).sum()
    }

    /// The credit that a call needs to last up to this many seconds.
    fn credit_needed_for(&self, seconds: u64) -> Money {
        self.sum_over_tariffs(|tariff| tariff.highest_amount(seconds.saturating_mul(1000)))
    }

    /// The charge for exactly this many seconds.
    fn charge_for(&self, seconds: u64) -> Money {
        self.sum_over_tariffs(|tariff| tariff.charge(seconds.saturating_mul(1000)).amount)
    }

    /// What a call of this many seconds takes from its bundle.
    fn bundle_usage_for(&self, seconds: u64) -> Money {
        units(self.tariffs.iter().map(|paid| paid.tariff.charge(seconds.saturating_mul(1000)).seconds).sum())
    }

    /// The duration that the next reservation must cover. It is past the grace period, or calls would need no credit.
    fn min_seconds_to_reserve(&self, seconds: u64) -> u64 {
        let grace = |tariff: &Tariff| {
            u64::from(tariff.short_calls.grace_seconds).saturating_sub((tariff.earlier_ms / 1000).into())
        };
        self.tariffs.iter().map(|paid| grace(&paid.tariff)).fold(seconds, u64::max) + 1
    }

    /// The total credit to request after `seconds` of talk time: at least enough for one more second, and at most
    /// enough for [`CREDIT_RESERVATION_SECONDS`] more seconds. A bundle has covered the amount `included`.
    fn next_credit_request(&self, seconds: u64, included: Money) -> CreditReservation {
        let least = self.credit_needed_for(self.min_seconds_to_reserve(seconds)) - included;
        let most = (self.credit_needed_for(seconds + CREDIT_RESERVATION_SECONDS) - included).max(least);
        CreditReservation {
            account: self.account.clone(),
            amount: ReservationRequest { least, most, limits: self.limits },
            fallback: None,
        }
    }

    /// Like [`Self::next_credit_request`] for the bundle, which has covered the first `included` seconds.
    fn next_bundle_request(&self, seconds: u64, included: u64) -> Option<CreditReservation> {
        let account = self.bundle.clone()?;
        let least = self.bundle_usage_for(self.min_seconds_to_reserve(included));
        let amount = ReservationRequest {
            least,
            most: self.bundle_usage_for(seconds + CREDIT_RESERVATION_SECONDS).max(least),
            limits: LimitScope::Both,
        };
        Some(CreditReservation { account, amount, fallback: None })
    }

    pub(crate) const fn account(&self) -> &Name {
        &self.account
    }

    /// What an attempt reserves before it starts.
    pub(crate) fn first_reservation(&self) -> CreditReservation {
        let money = self.next_credit_request(0, Money::ZERO);
        match self.next_bundle_request(0, 0) {
            Some(seconds) => CreditReservation { fallback: Some(Box::new(money)), ..seconds },
            None => money,
        }
    }
}

/// A leg's credit reservations, as one `CreditMeter` per account under credit control. Boxed so that it takes only one
/// pointer in the many legs that have none.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct CreditMeters(Option<Box<SmallVec<[CreditMeter; 1]>>>);

impl FromIterator<CreditMeter> for CreditMeters {
    fn from_iter<I: IntoIterator<Item = CreditMeter>>(meters: I) -> Self {
        let meters: SmallVec<_> = meters.into_iter().collect();
        Self((!meters.is_empty()).then(|| Box::new(meters)))
    }
}

impl Deref for CreditMeters {
    type Target = [CreditMeter];

    fn deref(&self) -> &[CreditMeter] {
        self.0.as_deref().map_or(&[], SmallVec::as_slice)
    }
}

impl DerefMut for CreditMeters {
    fn deref_mut(&mut self) -> &mut [CreditMeter] {
        self.0.as_deref_mut().map_or(&mut [], SmallVec::as_mut_slice)
    }
}

/// The credit that an answered leg has reserved from one account, and how long it lasts.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CreditMeter {
    price: AccountLegPrice,
    reserved: Money,
    /// The billed seconds reserved from the bundle. They cover the start of the leg, and `reserved` the rest.
    reserved_from_bundle: Money,
    /// What the attempt had reserved from the account and from the bundle. Checkpoints need these amounts until the
    /// requests made at the answer have set `reserved` and `bundled`, which alone decide what is requested next.
    of_attempt: [Money; 2],
    /// The seconds that the bundle was last asked for, until money has been requested for those that it lacked.
    asked_of_bundle: Money,
    /// The leg's duration at the last reservation, in seconds.
    talked_seconds: u64,
    /// When to request more credit; `None` if the reservation covers any duration.
    ask_at: Option<Instant>,
    /// When the reservation runs out, if known.
    until: Option<Instant>,
}

impl CreditMeter {
    /// A meter without a reservation or a deadline. [`Self::request_credit_now`] or [`Self::set_reserved_total`] starts
    /// it.
    pub(crate) const fn new(price: AccountLegPrice) -> Self {
        Self {
            price,
            reserved: Money::ZERO,
            reserved_from_bundle: Money::ZERO,
            of_attempt: [Money::ZERO; 2],
            asked_of_bundle: Money::ZERO,
            talked_seconds: 0,
            ask_at: None,
            until: None,
        }
    }

    pub(crate) const fn account(&self) -> &Name {
        &self.price.account
    }

    pub(crate) fn reserved_credit(&self) -> Money {
        self.reserved.max(self.of_attempt[0])
    }

    /// Notes the attempt's reservations, given as totals per account or bundle.
    pub(crate) fn note_attempt_reservations(&mut self, totals: &[(Name, Money)]) {
        let total = |book| totals.iter().find(|(name, _)| Some(name) == book).map_or(Money::ZERO, |(_, total)| *total);
        self.of_attempt = [Some(&self.price.account), self.price.bundle.as_ref()].map(total);
    }

    pub(crate) const fn talk_seconds_at_reservation(&self) -> u64 {
        self.talked_seconds
    }

    /// The amounts reserved from the account and from its bundle's book.
    pub(crate) fn reservations(&self) -> impl Iterator<Item = (&Name, Money)> {
        std::iter::once((self.account(), self.reserved_credit()))
            .chain(self.price.bundle.iter().map(|book| (book, self.reserved_from_bundle.max(self.of_attempt[1]))))
    }

    /// The amount reserved from `book`; `None` if this meter does not use it.
    pub(crate) fn reserved_from(&self, book: &str) -> Option<Money> {
        self.reservations().find(|(name, _)| ***name == *book).map(|(_, amount)| amount)
    }

    /// The part of [`Self::reserved_from`] that was already spent when it was reserved.
    pub(crate) fn spent_from(&self, book: &str) -> Option<Money> {
        let reserved = self.reserved_from(book)?;
        let begun = self.talked_seconds + 1;
        let spent = match **self.account() == *book {
            true => self.price.charge_for(begun) - self.price.charge_for(self.bundle_seconds()),
            false => self.price.bundle_usage_for(begun),
        };
        Some(spent.min(reserved).max(Money::ZERO))
    }

    /// The seconds of talk time that the bundle covers.
    fn bundle_seconds(&self) -> u64 {
        if self.reserved_from_bundle == Money::ZERO {
            return 0;
        }
        self.reserved_from_bundle
            .lasts(CREDIT_RESERVATION_SECONDS, UNLIMITED_CREDIT_SECONDS, |seconds| self.price.bundle_usage_for(seconds))
            .unwrap_or(UNLIMITED_CREDIT_SECONDS)
    }

    /// The seconds of talk time that the bundle and `money` cover; `None` for unlimited.
    fn covered_seconds(&self, money: Money) -> Option<u64> {
        match self.bundle_seconds() {
            0 => money.lasts(CREDIT_RESERVATION_SECONDS, UNLIMITED_CREDIT_SECONDS, |seconds| {
                self.price.credit_needed_for(seconds)
            }),
            included if money == Money::ZERO => Some(included),
            included => (money + self.price.charge_for(included))
                .lasts(CREDIT_RESERVATION_SECONDS, UNLIMITED_CREDIT_SECONDS, |seconds| {
                    self.price.credit_needed_for(seconds)
                })
                .map(|paid| paid.max(included)),
        }
    }

    /// Sets the total reserved from the account or from its bundle's book, and recomputes when the leg must end.
    pub(crate) fn set_reserved_total(&mut self, now: Instant, answered: Instant, book: &str, total: Money) {
        *(if **self.account() == *book { &mut self.reserved } else { &mut self.reserved_from_bundle }) = total;
        self.talked_seconds = now.since(answered).as_secs();
        let needs_money = self.reserved_from_bundle < self.asked_of_bundle;
        // After `look`, the leg must not end before the money has been requested too.
        if !needs_money || self.until.is_some() {
            self.schedule_deadlines(now, answered);
        }
        if needs_money {
            self.ask_at = Some(now);
        }
    }

    /// Continues from a checkpoint. `stored` returns a book's reservation and [`Self::talk_seconds_at_reservation`].
    pub(crate) fn resume_from_checkpoint(
        &mut self,
        now: Instant,
        answered: Instant,
        stored: impl Fn(&str) -> (Money, u64),
    ) {
        (self.reserved, self.talked_seconds) = stored(self.account());
        if self.price.limits == LimitScope::Daily && self.reserved == Money::ZERO {
            // An older release reserved nothing, and a refusal must not end the leg at its answer.
            self.reserved = self.price.credit_needed_for(now.since(answered).as_secs());
        }
        self.reserved_from_bundle = self.price.bundle.as_deref().map_or(Money::ZERO, |book| stored(book).0);
        self.schedule_deadlines(now, answered);
    }

    fn schedule_deadlines(&mut self, now: Instant, answered: Instant) {
        self.until = self.covered_seconds(self.reserved).map(|seconds| answered + Duration::from_secs(seconds));
        self.ask_at = self.until.map(|until| {
            let left = until.since(now);
            now + left.saturating_sub(CREDIT_RENEWAL_LEAD_TIME).max(left / 2).max(MIN_CREDIT_REQUEST_INTERVAL)
        });
    }

    /// The times at which more credit is requested and at which it runs out.
    pub(crate) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        self.ask_at.into_iter().chain(self.until)
    }

    /// When the credit ran out, if it has.
    pub(crate) fn exhausted_at(&self, now: Instant) -> Option<Instant> {
        self.until.filter(|until| *until <= now)
    }

    /// Lets the leg continue until `later` if its reservation has run out.
    pub(crate) fn postpone_exhaustion(&mut self, now: Instant, later: Instant) {
        self.until = self.exhausted_at(now).map(|_| later).or(self.until);
    }

    /// Whether the account's credit is about to run out, judged by a request that raises the reservation to `total`
    /// after `talked` seconds. A small reservation alone does not say so, because low credit is granted in parts.
    pub(crate) fn is_running_out(&self, talked: u64, total: Money) -> bool {
        self.covered_seconds(total).is_some_and(|paid| {
            let granted = paid.saturating_sub(self.covered_seconds(self.reserved).unwrap_or(paid));
            paid.saturating_sub(talked) + granted * SPARE_CREDIT_TO_GRANT_RATIO <= LOW_CREDIT_WARNING_SECONDS
        })
    }

    /// Whether it is time to request more credit.
    pub(crate) fn is_request_due(&self, now: Instant) -> bool {
        self.ask_at.is_some_and(|at| at <= now)
    }

    /// Makes a credit request due now and clears the expiry time, so that the call continues until the response
    /// arrives.
    pub(crate) const fn request_credit_now(&mut self, now: Instant) {
        self.ask_at = Some(now);
        self.until = None;
    }

    /// Returns the next reservation to request for a call that has lasted `talked` seconds, and schedules a repeat in
    /// case the request gets no response. The bundle is asked first, and then the account for what the bundle lacked.
    pub(crate) fn take_next_request(&mut self, now: Instant, talked: u64) -> CreditReservation {
        self.ask_at = Some(now + CREDIT_REQUEST_TIMEOUT);
        let paid = self.covered_seconds(self.reserved).unwrap_or(talked).max(talked);
        let included = self.bundle_seconds();
        let of_bundle = if self.reserved_from_bundle >= self.asked_of_bundle {
            self.price.next_bundle_request(paid, included)
        } else {
            None
        };
        self.asked_of_bundle = of_bundle.as_ref().map_or(Money::ZERO, |wants| wants.amount.most);
        of_bundle.unwrap_or_else(|| self.price.next_credit_request(paid, self.price.charge_for(included)))
    }
}
