//! Rates a period's calls again, and posts the difference. The CDRs stay as they are.

use crate::calls::Charge;
use crate::error::Error;
use crate::history::{Body, Correction};
use crate::invoice::{Invoice, Lines};
use crate::period::Period;
use crate::snapshot::Billing;
use cdr::{Cdr, Column};
use ledger::credit::{Day, Money};
use ledger::{Change, Item, LedgerEntry};
use primitives::clock::Wall;
use rating::{Quote, Role, Tariff};
use schema::qualifier::Label;
use schema::{CallClass, E164, Jurisdiction, Name, Prefix};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The most destinations in a preview.
const MAX_DESTINATIONS: usize = 20;
/// A number with fewer digits is a short code.
const MIN_E164_DIGITS: usize = 7;
/// How long before a period the earlier legs of its calls are looked for, in milliseconds.
const LOOK_BACK_MS: u64 = 86_400_000;

/// What to re-rate.
#[derive(Clone, Debug)]
pub struct RerateOptions {
    /// The days on which the calls ended.
    pub period: Period,
    /// The deck for outbound calls, instead of the current one of the account or trunk.
    pub deck: Option<Name>,
    /// The explanation for the customer.
    pub reason: String,
    /// The token of the requester.
    pub token: String,
}

/// The effect of re-rating an account's calls. Amounts are without tax, and positive if the customer owes them.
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
    /// The days that `difference` leaves out, because fewer of their calls can be rated than at an earlier re-rating.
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
struct Comparison {
    calls: u64,
    old: Money,
    new: Money,
}

impl Comparison {
    fn add(&mut self, old: Money, new: Money) {
        *self = Self { calls: self.calls + 1, old: self.old + old, new: self.new + new };
    }

    fn change(self) -> Money {
        self.new - self.old
    }
}

#[derive(Default)]
struct Sums {
    all: Comparison,
    unrated: u64,
    unpriced: u64,
    /// The number of rated charges per day.
    rated: BTreeMap<Day, Correction>,
    changed: BTreeMap<String, Comparison>,
    /// By day and covering bundle.
    days: BTreeMap<(Day, Option<Name>), Comparison>,
}

/// The part of a charge that transferred legs have billed before a later leg of the same call.
#[derive(Clone)]
struct Earlier {
    /// The ingress trunk of the first leg, which determines the deck.
    trunk: Name,
    /// Whether the last leg went to a menu or stream.
    is_local: bool,
    /// The start of the first leg, which determines the rate.
    started: Wall,
    duration_ms: u64,
    /// The attempt number of the last leg.
    attempt: u64,
}

/// The charges that continue in a later CDR, by call, role and number.
#[derive(Default)]
struct Continuing(BTreeMap<[String; 3], Earlier>);

impl Continuing {
    /// Returns what precedes a charge, and notes the charge if it continues. Rows must come oldest first.
    fn follow(&mut self, row: &Cdr, charge: &Charge) -> Option<Earlier> {
        let is_local = ["menu:", "stream:"].iter().any(|kind| row.get(Column::EgressTrunk).starts_with(kind));
        let continues = row.get(Column::Reason) == "transferred";
        if !continues && self.0.is_empty() {
            return None;
        }
        // The sell columns have the caller's number as it was dialled, and `other_charges` has it normalised.
        let number = if charge.is(Role::Caller) { "" } else { charge.number.as_str() };
        let key = [row.get(Column::CallId), charge.role.as_str(), number].map(str::to_owned);
        let attempt = row.integer(Column::Attempt)?;
        // After a REFER, a caller in the sell columns is the transferor, whose charge is new.
        let may_be_new = charge.is_main && charge.is(Role::Caller);
        let precedes = |earlier: &&Earlier| earlier.attempt < attempt && (earlier.is_local || !may_be_new);
        let earlier = self.0.get(&key).filter(precedes).cloned();
        if continues {
            let earlier = earlier.as_ref();
            let trunk = earlier.map_or_else(|| row.get(Column::IngressTrunk).into(), |earlier| earlier.trunk.clone());
            let started = earlier.map(|earlier| earlier.started).or_else(|| row.time(Column::Started))?;
            let duration_ms = earlier.map_or(0, |earlier| earlier.duration_ms) + row.integer(Column::DurationMs)?;
            self.0.insert(key, Earlier { trunk, is_local, started, duration_ms, attempt });
        } else if earlier.is_some() {
            self.0.remove(&key);
        }
        earlier
    }
}

impl Billing<'_> {
    /// Rates the calls of a period with the current decks. Returns the preview, and the change that posts it unless
    /// there is no difference.
    ///
    /// # Errors
    /// The store lacks calls of past days, or one credit note cannot cover the period.
    pub fn rerate(&self, options: &RerateOptions) -> Result<(RerateResult, Option<Change>), Error> {
        let until = self.span(options.period).end.min(self.calendar().start(self.today()));
        if until > self.store.complete_until()? {
            return Err(Error::Incomplete);
        }
        let sums = self.compare(options)?;
        let (mut days, mut in_bundles, mut posted) = (sums.rated, Money::ZERO, Money::ZERO);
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
            // CDRs that have expired or been masked since must keep their correction.
            skipped.extend((due.rated < earlier.rated).then_some(earlier.day));
        }
        days.retain(|day, due| due.amount != Money::ZERO && !skipped.contains(day));
        let difference: Money = days.values().map(|due| due.amount).sum();
        let rerated = days.into_iter().map(|(day, due)| Correction { day, ..due }).collect();
        let body = Body { rerated, token: options.token.clone(), ..Body::default() };
        let posting = (difference != Money::ZERO).then(|| self.post(options, difference, body)).transpose()?;
        let mut changed: Vec<_> = sums.changed.into_iter().collect();
        changed.sort_by_key(|(_, sum)| Reverse(sum.change().0.unsigned_abs()));
        let destination = |(description, sum): (String, Comparison)| ReratedDestination {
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
            destinations: changed.into_iter().take(MAX_DESTINATIONS).map(destination).collect(),
        };
        Ok((result, posting.map(|(_, change)| change)))
    }

    fn compare(&self, options: &RerateOptions) -> Result<Sums, Error> {
        let (mut sums, mut calendar) = (Sums::default(), self.calendar());
        let (calls, mut unpriced) = (self.calls(), 0);
        let mut add = |row: &Cdr, charge: &Charge, old: Money, earlier: Option<Earlier>| {
            let number = rated_number(row, charge);
            let new = number.and_then(|number| self.price(row, charge, number, old, options.deck.as_ref(), earlier));
            let day = calendar.day(row.ended());
            sums.unrated += u64::from(new.is_none());
            sums.rated.entry(day).or_default().rated += u64::from(new.is_some());
            let new = new.unwrap_or(old);
            sums.all.add(old, new);
            if new != old {
                sums.changed.entry(charge.label()).or_default().add(old, new);
            }
            // Free and inbound calls use no bundle.
            let number = number.filter(|_| old != Money::ZERO && !charge.is(Role::Called));
            let prefix = Prefix::leading(&charge.prefix);
            let bundle = number.and_then(|number| ledger::covering_bundle(&self.account.bundles, number, prefix));
            sums.days.entry((day, bundle.map(|it| it.name.clone()))).or_default().add(old, new);
        };
        let (span, mut continuing) = (self.span(options.period), Continuing::default());
        calls.scan_answered(&(Wall(span.start.0.saturating_sub(LOOK_BACK_MS))..span.end), |row| {
            if row.ended() < span.start {
                for (charge, _) in calls.charges(row) {
                    continuing.follow(row, &charge);
                }
                return Ok(());
            }
            let is_outbound = row.customer() == calls.account && row.get(Column::Direction) == "outbound";
            unpriced += u64::from(is_outbound && row.get(Column::SellAmount).is_empty());
            for (charge, usage) in calls.charges(row) {
                add(row, &charge, usage.amount, continuing.follow(row, &charge));
            }
            Ok::<_, Error>(())
        })?;
        Ok(Sums { unpriced, ..sums })
    }

    /// A charge's amount by the current decks, with the rates that they have for the time of the call.
    fn price(
        &self,
        row: &Cdr,
        charge: &Charge,
        number: Prefix,
        old: Money,
        deck: Option<&Name>,
        earlier: Option<Earlier>,
    ) -> Option<Money> {
        let deck = if charge.is(Role::Called) {
            self.account.inbound_deck.as_ref()
        } else {
            let trunk = earlier.as_ref().map_or(row.get(Column::IngressTrunk), |earlier| &earlier.trunk);
            let trunk = self.view.trunk(trunk).filter(|_| charge.is(Role::Caller));
            deck.or_else(|| trunk?.sell_deck()).or(self.account.sell_deck.as_ref())
        };
        let (chain, at) = (self.view.tables().deck_chain(deck?)?, row.time(Column::Started)?);
        let (at, earlier_ms) = earlier.map_or((at, 0), |earlier| (earlier.started, earlier.duration_ms));
        let duration_ms = row.integer(Column::DurationMs)?;
        let tariff = |class: &CallClass<'_>| {
            Quote::of_call(&chain, number, number.len() < MIN_E164_DIGITS, at, class)
                .tariff()
                .map(|tariff| tariff.after(earlier_ms))
        };
        let amount = |tariff: Tariff| {
            let billed = tariff.charge(duration_ms);
            self.calls().convert(row, Money::of_charge(billed.amount), tariff.currency)
        };
        let caller = caller(row);
        let by_number = self.view.classify(caller, number, at);
        let (mut recorded, origin) = (by_number.clone(), row.get(Column::OriginClass));
        let zone = (!origin.is_empty()).then(|| [Label::of(origin)]);
        // The CDR records the class that was applied, but not the asserted identity that may have decided it.
        match (Jurisdiction::of_word(origin), &zone) {
            (Some(jurisdiction), _) => recorded.jurisdiction = recorded.jurisdiction.and(Some(jurisdiction)),
            (None, Some(zone)) if !recorded.origins.contains(&zone[0]) => recorded.origins = zone,
            // The number may have been erased or be in a national format, which must not draw the rate for `invalid`.
            (None, None) if caller.is_empty() => recorded.origins = &[],
            (None, Some(_) | None) => {}
        }
        // Where the CDR allows two readings, the one that explains the old amount is right: the recorded class may be
        // the carrier's, and older releases began a new increment for a charge that continued after a transfer.
        let is_to_did = charge.is(Role::Caller) && row.get(Column::Direction) != "outbound";
        let may_continue =
            (charge.is(Role::Called) || is_to_did) && row.integer(Column::Attempt).is_some_and(|attempt| attempt > 1);
        let likely = tariff(&recorded)?;
        let others = [tariff(&by_number).filter(|_| !caller.is_empty()), may_continue.then(|| likely.continued())];
        Some(others.into_iter().flatten().map(amount).find(|new| *new == old).unwrap_or_else(|| amount(likely)))
    }

    /// The part of a day's change that falls on the calls that a bundle has credited.
    fn covered(&self, day: Day, bundle: &Name, sum: Comparison) -> Money {
        let is_credit = |entry: &&LedgerEntry| {
            entry.day == day && matches!(&entry.item, Item::Bundle { name, .. } if name == bundle)
        };
        let credit = self.entries.iter().find(is_credit).map_or(Money::ZERO, |entry| entry.amount).min(sum.old);
        let share = (i128::from(sum.change().0) * i128::from(credit.0)).checked_div(sum.old.0.into());
        Money(share.and_then(|share| i64::try_from(share).ok()).unwrap_or(0))
    }

    /// A credit note if the customer has been invoiced too much, and otherwise an adjustment for the next invoice.
    fn post(&self, options: &RerateOptions, difference: Money, body: Body) -> Result<(&'static str, Change), Error> {
        let (period, name, sequence) = (options.period, &self.account.name, self.history.sequence());
        let (today, credit) = (self.today(), Money::ZERO - difference);
        let reason = format!("Re-rating of the calls of {period}: {}", options.reason);
        let invoices = || self.history.invoices();
        let is_invoiced = |day: &Day| invoices().any(|(_, billed)| billed.period.contains(*day));
        let corrects = invoices().filter(|(_, billed)| body.rerated.iter().any(|it| billed.period.contains(it.day)));
        let corrects: Vec<&Invoice> = corrects.map(|(invoice, _)| invoice).collect();
        let is_refund = credit > Money::ZERO && body.rerated.iter().all(|it| is_invoiced(&it.day));
        let Some(original) = corrects.first().copied().filter(|_| is_refund) else {
            // It is dated with its last call, so that the invoice for those calls has it if that is still to come.
            let is_open = |day: &Day| invoices().all(|(_, billed)| billed.period.last < *day);
            let day = body.rerated.last().map(|it| it.day).filter(is_open).unwrap_or(today);
            let (id, item) = (format!("rerating-{sequence}"), Item::Adjustment { reason });
            let entry = LedgerEntry { account: name.clone(), day, id, at: Some(self.now.0), amount: credit, item };
            return Ok(("adjustment", self.history.append(name, None, &body, vec![entry])));
        };
        let terms =
            |it: &Invoice| [&it.seller.name, &it.customer.name, &it.currency, &it.tax_percent].map(String::clone);
        if corrects.iter().any(|other| terms(other) != terms(original)) {
            return Err(Error::MixedTerms);
        }
        let tax_percent = original.tax_percent.parse().map_err(|_| Error::Unreadable("its tax rate".to_owned()))?;
        let mut lines = Lines::new(self.account.currency, tax_percent);
        lines.add("adjustment", reason, difference);
        let entries = lines.entries(name, sequence, (today, self.now.0), credit);
        let note = lines.fill(Invoice {
            kind: "credit_note".to_owned(),
            number: String::new(),
            date: today.to_string(),
            due: None,
            from: period.first.to_string(),
            through: period.last.to_string(),
            corrects: corrects.iter().map(|invoice| invoice.number.clone()).collect(),
            summary: None,
            ..original.clone()
        });
        let series = Some(self.parties()?.1.series.clone());
        Ok(("credit_note", self.history.append(name, series, &Body { invoice: Some(note), ..body }, entries)))
    }
}

/// The digits by which a charge was rated: the first of the row's numbers that has the prefix of its rate.
fn rated_number(row: &Cdr, charge: &Charge) -> Option<Prefix> {
    let (lrn, own) = (row.get(Column::Lrn), charge.number.as_str());
    let main = [lrn, row.get(Column::CalledE164), own, row.get(Column::CalledOut)];
    let numbers = if charge.is_main { &main[..] } else { &[own, lrn][..] };
    let prefix = Prefix::leading(&charge.prefix);
    // A masked number could match a shorter prefix than the whole one.
    let whole = numbers.iter().filter(|number| number.trim_start_matches('+').bytes().all(|it| it.is_ascii_digit()));
    whole.map(|number| Prefix::leading(number)).find(|number| !number.is_empty() && prefix.begins(*number))
}

/// The caller's number in E.164, as received or else as sent; empty if neither is one.
fn caller(row: &Cdr) -> Prefix {
    let numbers = [Column::CallerIn, Column::CallerOut].map(|column| row.get(column));
    let with_plus = numbers.iter().find_map(|number| number.parse::<E164>().ok());
    with_plus.or_else(|| numbers.into_iter().find_map(E164::dialled)).map_or(Prefix::EMPTY, E164::digits)
}
