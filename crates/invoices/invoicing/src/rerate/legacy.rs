//! Re-rates the charges of releases before data format 10, whose terms have to be inferred from the CDR and the tables.

use super::ReratedCharge;
use crate::snapshot::AccountSnapshot;
use cdr::{Cdr, Charge, Column};
use ledger::EntryKind;
use ledger::credit::{Day, Money};
use primitives::clock::Wall;
use rating::{ChargeRole, RateLookupResult, Tariff};
use schema::qualifier::ZoneOrBandName;
use schema::tables::IndexTerm;
use schema::{CallRatingClass, E164, Jurisdiction, Name, Prefix};
use std::collections::{BTreeMap, BTreeSet};

/// A number with fewer digits is a short code.
const MIN_E164_DIGITS: usize = 7;

/// The part of a charge that transferred legs have billed before a later leg of the same call.
#[derive(Clone)]
pub(super) struct EarlierLegCharge {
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

/// What earlier CDRs of a call have left for later ones.
#[derive(Default)]
pub(super) struct ChargesFromEarlierLegs {
    /// The charges that continue, by call, role and number.
    charges: BTreeMap<[String; 3], EarlierLegCharge>,
    /// The transferred calls that have an erased number.
    erased: BTreeSet<String>,
}

impl ChargesFromEarlierLegs {
    /// Whether a number of the row's call is erased. It may have selected the rate, or linked the legs of a charge.
    pub(super) fn is_erased(&self, row: &Cdr) -> bool {
        row.has_erased_party() || self.erased.contains(row.get(Column::CallId))
    }

    /// Returns what precedes a charge, and notes the charge if it continues. Rows must come oldest first.
    pub(super) fn follow(&mut self, row: &Cdr, charge: &Charge) -> Option<EarlierLegCharge> {
        let is_local = ["menu:", "stream:"].iter().any(|kind| row.get(Column::EgressTrunk).starts_with(kind));
        let continues = row.get(Column::Reason) == "transferred";
        if !continues && self.charges.is_empty() {
            return None;
        }
        // The sell columns have the caller's number as it was dialled, and `other_charges` has it normalised.
        let number = if charge.role == ChargeRole::Caller { "" } else { charge.number.as_str() };
        let key = [row.get(Column::CallId), charge.role.name(), number].map(str::to_owned);
        let attempt = row.integer(Column::Attempt)?;
        // After a REFER, a caller in the sell columns is the transferor, whose charge is new.
        let may_be_new = charge.is_main && charge.role == ChargeRole::Caller;
        let precedes = |earlier: &&EarlierLegCharge| earlier.attempt < attempt && (earlier.is_local || !may_be_new);
        let earlier = self.charges.get(&key).filter(precedes).cloned();
        if continues {
            self.erased.extend(row.has_erased_party().then(|| row.get(Column::CallId).to_owned()));
            let earlier = earlier.as_ref();
            let trunk = earlier.map_or_else(|| row.get(Column::IngressTrunk).into(), |earlier| earlier.trunk.clone());
            let started = earlier.map(|earlier| earlier.started).or_else(|| row.time(Column::Started))?;
            let duration_ms = earlier.map_or(0, |earlier| earlier.duration_ms) + row.integer(Column::DurationMs)?;
            self.charges.insert(key, EarlierLegCharge { trunk, is_local, started, duration_ms, attempt });
        } else if earlier.is_some() {
            self.charges.remove(&key);
        }
        earlier
    }
}

impl AccountSnapshot<'_> {
    /// The days with a credit from a bundle that has since been cancelled. Which calls it covered is unknown.
    pub(super) fn days_of_cancelled_bundles(&self) -> BTreeSet<Day> {
        let is_cancelled = |item: &EntryKind| matches!(item, EntryKind::Bundle { name, .. } if self.account.bundles.iter().all(|it| it.name != *name));
        self.entries.iter().filter(|entry| is_cancelled(&entry.item)).map(|entry| entry.day).collect()
    }

    pub(super) fn rerate_legacy(
        &self,
        (row, charge): (&Cdr, &Charge),
        old: Money,
        deck: Option<&str>,
        earlier: Option<&EarlierLegCharge>,
    ) -> ReratedCharge {
        let Some(number) = rated_number(row, charge) else { return ReratedCharge::default() };
        let decks = deck.map_or_else(|| self.likely_decks(row, charge, earlier), |deck| [deck].into());
        let amounts: BTreeSet<Money> =
            decks.into_iter().filter_map(|deck| self.price(row, charge, number, old, deck, earlier)).collect();
        // Among several decks, only one that explains the old amount is certain.
        let amount = amounts.get(&old).or(amounts.first().filter(|_| amounts.len() == 1)).copied();
        let bundle =
            rating::covering_bundle(&self.account.bundles, charge.role, number, Prefix::leading(&charge.prefix));
        ReratedCharge { amount, bundle: bundle.map(|bundle| bundle.name.clone()) }
    }

    /// The decks that may have priced a charge. A forwarded call may have had that of any of the account's trunks.
    fn likely_decks<'d>(
        &'d self,
        row: &Cdr,
        charge: &'d Charge,
        earlier: Option<&EarlierLegCharge>,
    ) -> BTreeSet<&'d str> {
        let own = self.account.sell_deck.as_ref();
        let decks: Vec<&Name> = if !charge.deck.is_empty() {
            return [charge.deck.as_str()].into();
        } else if charge.role == ChargeRole::Called {
            self.account.inbound_deck.iter().collect()
        } else if charge.role == ChargeRole::Caller {
            let trunk = earlier.map_or(row.get(Column::IngressTrunk), |earlier| &earlier.trunk);
            self.view.trunk(trunk).and_then(|trunk| trunk.sell_deck()).or(own).into_iter().collect()
        } else {
            let trunks = self.view.tables().trunks().find(IndexTerm::Account(&self.account.name));
            trunks.filter_map(|trunk| trunk.sell_deck()).chain(own).collect()
        };
        decks.into_iter().map(|name| &**name).collect()
    }

    /// A charge's amount by the rates that a deck has for the time of the call.
    fn price(
        &self,
        row: &Cdr,
        charge: &Charge,
        number: Prefix,
        old: Money,
        deck: &str,
        earlier: Option<&EarlierLegCharge>,
    ) -> Option<Money> {
        let (chain, at) = (self.view.tables().deck_chain(deck)?, row.time(Column::Started)?);
        let (at, earlier_ms) = earlier.map_or((at, 0), |earlier| (earlier.started, earlier.duration_ms));
        let tariff = |class: &CallRatingClass<'_>| {
            RateLookupResult::of_call(&chain, number, number.len() < MIN_E164_DIGITS, at, class)
                .tariff()
                .map(|tariff| tariff.after(earlier_ms))
        };
        let amount = |tariff: Tariff| self.amount(row, charge, &tariff);
        let caller = caller(row);
        let by_number = self.view.classify(caller, number, at);
        let (mut recorded, origin) = (by_number.clone(), row.get(Column::OriginClass));
        let zone = (!origin.is_empty()).then(|| [ZoneOrBandName::of(origin)]);
        // The CDR records the class that was applied, but not the asserted identity that may have decided it.
        match (Jurisdiction::of_word(origin), &zone) {
            (Some(jurisdiction), _) => recorded.jurisdiction = recorded.jurisdiction.and(Some(jurisdiction)),
            (None, Some(zone)) if !recorded.origins.contains(&zone[0]) => recorded.origins = zone,
            // The number may be in a national format, which must not draw the rate for `invalid`.
            (None, None) if caller.is_empty() => recorded.origins = &[],
            (None, Some(_) | None) => {}
        }
        // Where the CDR allows two readings, the one that explains the old amount is right: the recorded class may be
        // the carrier's, and older releases began a new increment for a charge that continued after a transfer.
        let is_to_did = charge.role == ChargeRole::Caller && row.get(Column::Direction) != "outbound";
        let may_continue = (charge.role == ChargeRole::Called || is_to_did)
            && row.integer(Column::Attempt).is_some_and(|attempt| attempt > 1);
        let likely = tariff(&recorded)?;
        let others = [tariff(&by_number).filter(|_| !caller.is_empty()), may_continue.then(|| likely.continued())];
        Some(others.into_iter().flatten().map(amount).find(|new| *new == old).unwrap_or_else(|| amount(likely)))
    }
}

/// The digits by which a charge was rated: the first of the row's numbers that has the prefix of its rate.
pub(super) fn rated_number(row: &Cdr, charge: &Charge) -> Option<Prefix> {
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
