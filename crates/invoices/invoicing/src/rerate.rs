//! Rates a period's calls again, and posts the difference. The CDRs stay as they are.

mod legacy;

use crate::calls::label;
use crate::error::Error;
use crate::history::DailyCallCorrection;
use crate::period::Period;
use crate::snapshot::AccountSnapshot;
use cdr::{Cdr, Charge, ChargeTerms, Column};
use ledger::credit::{Day, Money};
use ledger::{Change, EntryKind, LedgerEntry};
use legacy::ChargesFromEarlierLegs;
use primitives::clock::Wall;
use rating::{RateLookupResult, Tariff};
use schema::{Name, Prefix, Supply};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The most destinations in a preview.
const MAX_RERATE_PREVIEW_DESTINATIONS: usize = 20;
/// How long before a period the earlier legs of its calls are looked for, in milliseconds.
const EARLIER_LEG_LOOK_BACK_MS: u64 = 86_400_000;

/// What to re-rate.
#[derive(Clone, Debug)]
pub struct RerateOptions {
    /// The days on which the calls ended.
    pub period: Period,
    /// The deck for outbound calls, instead of the one that priced each call.
    pub deck: Option<Name>,
    /// The explanation for the customer.
    pub reason: String,
    /// The token of the requester.
    pub token: String,
}

/// The effect of re-rating an account's calls. Amounts are without tax, and positive if the customer owes them,
/// or if we owe them to a vendor.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RerateResult {
    /// The currency of all amounts.
    pub currency: String,
    /// The number of call charges in the period.
    pub calls: u64,
    /// The charges whose new amount differs from that in their CDR.
    pub changed: u64,
    /// The charges that keep their amount, because the deck has no rate for them or the CDR lacks the number.
    pub unrated: u64,
    /// The answered outbound calls that have no sell price in their CDR. They stay free.
    #[serde(default)]
    pub unpriced: u64,
    /// The sum of the amounts in the CDRs.
    #[schemars(extend("format" = "decimal"))]
    pub charged: String,
    /// The sum of the new amounts.
    #[schemars(extend("format" = "decimal"))]
    pub rerated: String,
    /// The part of the change that falls on calls that bundles have already credited.
    #[schemars(extend("format" = "decimal"))]
    pub in_bundles: String,
    /// What earlier re-ratings have posted for these days.
    #[schemars(extend("format" = "decimal"))]
    pub already_posted: String,
    /// What is left to post: `rerated` minus `charged`, `in_bundles` and `already_posted`.
    #[schemars(extend("format" = "decimal"))]
    pub difference: String,
    /// The days that `difference` leaves out, because their invoice is cancelled and not reissued, or because calls
    /// of an earlier re-rating can no longer be rated.
    pub skipped_days: Vec<String>,
    /// `adjustment` or `credit_note`; absent if there is nothing to post.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub posts: Option<String>,
    /// The destinations with the largest changes, at most 20.
    pub destinations: Vec<ReratedDestination>,
}

/// The changed calls to one destination.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReratedDestination {
    /// The destination, as on an invoice.
    pub description: String,
    /// The number of changed charges.
    pub calls: u64,
    /// Their amounts in the CDRs.
    #[schemars(extend("format" = "decimal"))]
    pub charged: String,
    /// Their new amounts.
    #[schemars(extend("format" = "decimal"))]
    pub rerated: String,
}

/// Some charges with their old and new amounts.
#[derive(Clone, Copy, Default)]
struct OldAndNewCharges {
    calls: u64,
    old: Money,
    new: Money,
}

impl OldAndNewCharges {
    fn add(&mut self, old: Money, new: Money) {
        *self = Self { calls: self.calls + 1, old: self.old + old, new: self.new + new };
    }

    fn change(self) -> Money {
        self.new - self.old
    }
}

#[derive(Default)]
struct RerateSums {
    all: OldAndNewCharges,
    unrated: u64,
    unpriced: u64,
    /// The number of rated charges per day.
    rated: BTreeMap<Day, DailyCallCorrection>,
    changed: BTreeMap<String, OldAndNewCharges>,
    /// By day and covering bundle.
    days: BTreeMap<(Day, Option<Name>), OldAndNewCharges>,
    /// The changes within each of `days`, by jurisdiction.
    changes: BTreeMap<(Day, Option<Name>, Supply), Money>,
}

/// The outcome for one charge.
#[derive(Default)]
struct ReratedCharge {
    /// `None` if it cannot be rated.
    amount: Option<Money>,
    bundle: Option<Name>,
}

impl RerateSums {
    fn add(
        &mut self,
        day: Day,
        supply: Supply,
        charge: &Charge,
        old: Money,
        ReratedCharge { amount, bundle }: ReratedCharge,
    ) {
        self.unrated += u64::from(amount.is_none());
        self.rated.entry(day).or_default().rated += u64::from(amount.is_some());
        let new = amount.unwrap_or(old);
        self.all.add(old, new);
        // A free call has used no minutes.
        let bundle = bundle.filter(|_| old != Money::ZERO);
        if new != old {
            *self.changes.entry((day, bundle.clone(), supply)).or_default() += new - old;
            self.changed.entry(label(charge)).or_default().add(old, new);
        }
        self.days.entry((day, bundle)).or_default().add(old, new);
    }
}

impl AccountSnapshot<'_> {
    /// Rates the calls of a period by the rates that their decks now have for their time. Returns the preview, and the
    /// change that posts it unless there is no difference.
    ///
    /// # Errors
    /// The store lacks calls of past days, or one credit note cannot cover the period.
    pub fn rerate(&self, options: &RerateOptions) -> Result<(RerateResult, Option<Change>), Error> {
        let until = self.span(options.period).end.min(self.calendar().start(self.today()));
        if until > self.store.complete_until()? {
            return Err(Error::Incomplete);
        }
        let sums = self.compare(options)?;
        let (mut days, mut in_bundles, mut posted) = (sums.rated.clone(), Money::ZERO, Money::ZERO);
        for ((day, bundle), sum) in &sums.days {
            let covered = bundle.as_ref().map_or(Money::ZERO, |bundle| self.covered(*day, bundle, *sum));
            in_bundles += covered;
            days.entry(*day).or_default().amount += sum.change() - covered;
        }
        let mut skipped = BTreeSet::new();
        for earlier in self.history.rerated().filter(|earlier| options.period.contains(earlier.day)) {
            let due = days.entry(earlier.day).or_default();
            due.amount -= earlier.amount;
            posted += earlier.amount;
            // CDRs that have expired, or been masked or erased since, must keep their correction.
            skipped.extend((due.rated < earlier.rated || due.erased > earlier.erased).then_some(earlier.day));
        }
        // The customer owes nothing for these days, so there is nothing to correct until they are invoiced again.
        let changed = days.iter().filter(|(_, due)| due.amount != Money::ZERO).map(|(day, _)| *day);
        skipped.extend(changed.filter(|day| self.history.is_waived(*day)));
        days.retain(|day, due| due.amount != Money::ZERO && !skipped.contains(day));
        let difference: Money = days.values().map(|due| due.amount).sum();
        let rerated = days
            .into_iter()
            .flat_map(|(day, due)| self.by_jurisdiction(DailyCallCorrection { day, ..due }, &sums))
            .collect();
        let posting =
            (difference != Money::ZERO).then(|| self.post_rerating(options, difference, rerated)).transpose()?;
        let mut changed: Vec<_> = sums.changed.into_iter().collect();
        changed.sort_by_key(|(_, sum)| Reverse(sum.change().0.unsigned_abs()));
        let destination = |(description, sum): (String, OldAndNewCharges)| ReratedDestination {
            description,
            calls: sum.calls,
            charged: self.shown(sum.old),
            rerated: self.shown(sum.new),
        };
        let result = RerateResult {
            currency: self.account.currency.to_string(),
            calls: sums.all.calls,
            changed: changed.iter().map(|(_, sum)| sum.calls).sum(),
            unrated: sums.unrated,
            unpriced: sums.unpriced,
            charged: self.shown(sums.all.old),
            rerated: self.shown(sums.all.new),
            in_bundles: self.shown(in_bundles),
            already_posted: self.shown(posted),
            difference: self.shown(difference),
            skipped_days: skipped.iter().map(ToString::to_string).collect(),
            posts: posting.as_ref().map(|(kind, _)| (*kind).to_owned()),
            destinations: changed.into_iter().take(MAX_RERATE_PREVIEW_DESTINATIONS).map(destination).collect(),
        };
        Ok((result, posting.map(|(_, change)| change)))
    }

    /// Divides a day's correction among the jurisdictions of the calls that changed, because their taxes differ.
    fn by_jurisdiction(&self, due: DailyCallCorrection, sums: &RerateSums) -> Vec<DailyCallCorrection> {
        let mut amounts = BTreeMap::<Supply, Money>::new();
        for ((day, bundle, supply), change) in sums.changes.iter().filter(|(key, _)| key.0 == due.day) {
            let all = sums.days[&(*day, bundle.clone())];
            let own = OldAndNewCharges { new: all.old + *change, ..all };
            let covered = bundle.as_ref().map_or(Money::ZERO, |bundle| self.covered(*day, bundle, own));
            *amounts.entry(*supply).or_default() += *change - covered;
        }
        for earlier in self.history.rerated().filter(|earlier| earlier.day == due.day) {
            *amounts.entry(earlier.supply.unwrap_or(Supply::Calls)).or_default() -= earlier.amount;
        }
        // The shares of a bundle are rounded separately.
        let rest = due.amount - amounts.values().copied().sum::<Money>();
        if let Some(largest) = amounts.values_mut().max_by_key(|amount| amount.0.unsigned_abs()) {
            *largest += rest;
        }
        amounts.retain(|_, amount| *amount != Money::ZERO);
        amounts
            .into_iter()
            .map(|(supply, amount)| DailyCallCorrection { supply: Some(supply), amount, ..due })
            .collect()
    }

    fn compare(&self, options: &RerateOptions) -> Result<RerateSums, Error> {
        let (mut sums, mut calendar) = (RerateSums::default(), self.calendar());
        let (calls, span) = (self.calls(), self.span(options.period));
        let (mut continuing, uncertain_days) = (ChargesFromEarlierLegs::default(), self.days_of_cancelled_bundles());
        let closed: Vec<_> = self.history.invoices().map(|(_, billed)| billed).collect();
        let open = self.parties().map(|it| it.schedule().split(options.period, &calendar)).unwrap_or_default();
        calls.scan_answered(&(Wall(span.start.0.saturating_sub(EARLIER_LEG_LOOK_BACK_MS))..span.end), |row| {
            let (is_in_period, day) = (row.ended() >= span.start, calendar.day(row.ended()));
            sums.unpriced += u64::from(is_in_period && calls.lacks_price(row));
            for (charge, usage) in calls.charges(row) {
                let earlier = continuing.follow(row, &charge);
                if !is_in_period {
                    continue;
                }
                let deck = options
                    .deck
                    .as_deref()
                    .filter(|_| charge.role.pays_outbound() || charge.role == rating::ChargeRole::Vendor);
                let rerated = match &charge.terms {
                    Some(terms) => ReratedCharge {
                        amount: self
                            .tariff((row, &charge), terms, deck.unwrap_or(&charge.deck))
                            .map(|it| self.amount(row, &charge, &it)),
                        bundle: charge.bundle().map(Name::from),
                    },
                    // No deck has the price of bursting.
                    None if charge.role == rating::ChargeRole::Burst => {
                        ReratedCharge { amount: Some(usage.amount), bundle: None }
                    }
                    None if charge.role.pays_outbound() && uncertain_days.contains(&day) => ReratedCharge::default(),
                    None if continuing.is_erased(row) || !charge.pays() => ReratedCharge::default(),
                    None => self.rerate_legacy((row, &charge), usage.amount, deck, earlier.as_ref()),
                };
                sums.rated.entry(day).or_default().erased +=
                    u64::from(rerated.amount.is_none() && row.has_erased_party());
                let split = closed.iter().find(|it| it.period.contains(day)).map_or(&open, |it| &it.split);
                sums.add(day, split.supply(&charge), &charge, usage.amount, rerated);
            }
            Ok::<_, Error>(())
        })?;
        Ok(sums)
    }

    /// Repeats a charge's rate lookup in `deck`; `None` without a rate, or if a needed number is masked or erased.
    fn tariff(&self, (row, charge): (&Cdr, &Charge), terms: &ChargeTerms, deck: &str) -> Option<Tariff> {
        let digits = |stored: Option<&str>, column| {
            stored.unwrap_or(row.get(column)).trim_start_matches('+').parse::<Prefix>().ok()
        };
        let chain = self.view.tables().deck_chain(deck)?;
        // Before data format 16, a vendor's terms did not record the numbers of the lookup.
        let number = match &terms.rated_number {
            None if !charge.pays() => legacy::rated_number(row, charge)?,
            stored => digits(stored.as_deref(), Column::CalledE164)?,
        };
        let caller = match &terms.rated_caller {
            _ if !chain.is_qualified() => Prefix::EMPTY,
            None if !charge.pays() && row.get(Column::CallerIn).starts_with('0') => digits(None, Column::CallerOut)?,
            stored => digits(stored.as_deref(), Column::CallerIn)?,
        };
        let at = terms.rated_at_ms.map(Wall).or_else(|| row.time(Column::Started))?;
        let mut class = self.view.classify(caller, number, at);
        // The caller may have been ported since.
        class.jurisdiction = terms.jurisdiction.or(class.jurisdiction);
        let tariff = RateLookupResult::of_call(&chain, number, terms.short_code, at, &class).tariff()?;
        Some(tariff.after(terms.earlier_ms.unwrap_or(0).into()))
    }

    /// What a charge would have posted with another tariff.
    fn amount(&self, row: &Cdr, charge: &Charge, tariff: &Tariff) -> Money {
        let amount = match charge.terms.as_ref().and_then(|terms| terms.refunded_ms) {
            Some(refunded_ms) => -tariff.charge(refunded_ms).amount,
            None => tariff.charge(row.integer(Column::DurationMs).unwrap_or(0)).amount,
        };
        ledger::converted(amount, self.calls().exchange_rate(row, charge, tariff.currency.as_str()))
    }

    /// The part of a day's change that falls on the calls that a bundle has credited.
    fn covered(&self, day: Day, bundle: &Name, sum: OldAndNewCharges) -> Money {
        let is_credit = |entry: &&LedgerEntry| {
            entry.day == day && matches!(&entry.item, EntryKind::Bundle { name, .. } if name == bundle)
        };
        let credit = self.entries.iter().find(is_credit).map_or(Money::ZERO, |entry| entry.amount).min(sum.old);
        let share = (i128::from(sum.change().0) * i128::from(credit.0)).checked_div(sum.old.0.into());
        Money(share.and_then(|share| i64::try_from(share).ok()).unwrap_or(0))
    }
}
