//! Routes and prices the calls of another switch with our tables, and lists the differences by cause.

mod directory;
#[cfg(test)]
mod tests;

use api::{MigrationCheck, MigrationDifference, MigrationFinding};
use cdr::Amount;
use cdr_reports::reconcile::{
    DiscrepancyCause, DiscrepancyGroup, DiscrepancyGroupKey, DiscrepancyGrouper, DiscrepancyTally,
    MAX_LISTED_DISCREPANCIES, tariff_cause,
};
use directory::TrunkDirectory;
use importer::{CallParties, PartnerCall, PartnerCallList};
use primitives::clock::Wall;
use rating::Tariff;
use routing::plan::{PastCall, PastCallReplayer};
use routing::{Attempt, CallOrigin, View};
use schema::{Name, Prefix, Trunk};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most findings in a result.
const MAX_MIGRATION_FINDINGS: usize = 1_000;
/// The most parties and prefixes that a finding names.
const MAX_NAMES_PER_MIGRATION_FINDING: usize = 3;
/// The finding for a vendor that is not our first choice. Failover and shares cause it too, so it is no mismatch.
const VENDOR_ORDER_FINDING: &str = "order";

/// One way in which a call differs.
#[derive(Default)]
struct MigrationMismatch {
    finding: &'static str,
    cause: String,
    /// The likely cause of another amount, on which the calls of a finding vote.
    price_cause: Option<DiscrepancyCause>,
    /// The deck or plan.
    table: Option<Name>,
    party: Arc<str>,
    prefix: Option<Prefix>,
    currency: String,
    /// The file's amount and ours.
    amounts: Option<[Amount; 2]>,
}

impl MigrationMismatch {
    fn new(finding: &'static str, cause: impl Into<String>, party: &Arc<str>) -> Self {
        Self { finding, cause: cause.into(), party: Arc::clone(party), ..Self::default() }
    }
}

/// What one party is charged or paid for a call.
struct MigrationPartyCharge<'a> {
    finding: &'static str,
    trunk: &'a Trunk,
    deck: Option<&'a Name>,
    tariff: Option<Tariff>,
    /// The file's amount, and the most decimal places of such amounts.
    theirs: (i64, u32),
}

struct MigrationComparison<'a> {
    view: &'a View,
    file: &'a PartnerCallList,
    replayer: PastCallReplayer,
    customers: TrunkDirectory,
    vendors: TrunkDirectory,
    /// The time whose rates apply, instead of each call's.
    rates_at: Option<Wall>,
}

/// Compares the calls in a file of [`importer::Calls::of_switch`].
pub(crate) fn check(view: &View, file: &PartnerCallList, rates_at: Option<Wall>) -> MigrationCheck {
    let customers = TrunkDirectory::new(view.tables(), |trunk| trunk.ingress.is_some());
    let vendors = TrunkDirectory::new(view.tables(), |trunk| trunk.egress.is_some());
    let mut comparison =
        MigrationComparison { view, file, replayer: PastCallReplayer::new(view), customers, vendors, rates_at };
    let mut result = MigrationCheck { calls: file.calls.len() as u64, ..MigrationCheck::default() };
    let mut attribution = DiscrepancyGrouper::default();
    for (call, parties) in file.calls.iter().zip(&file.parties) {
        memory_budget::check();
        let mismatches = comparison.compare(call, parties).unwrap_or_else(|unrouted| vec![*unrouted]);
        result.matched += u64::from(mismatches.iter().all(|it| it.finding == VENDOR_ORDER_FINDING));
        for mismatch in mismatches {
            if mismatch.finding != VENDOR_ORDER_FINDING && result.differences.len() < MAX_LISTED_DISCREPANCIES {
                result.differences.push(difference(call, &mismatch));
            }
            let MigrationMismatch { finding, cause, price_cause, table, party, prefix, currency, amounts } = mismatch;
            let tally = DiscrepancyTally::of(
                call.line,
                amounts.unwrap_or_default(),
                price_cause.map_or("", DiscrepancyCause::name),
            );
            let prefix = prefix.map_or_else(Arc::default, |prefix| prefix.to_string().into());
            attribution.add(
                DiscrepancyGroupKey { finding, cause, table: table.unwrap_or_default(), currency },
                [party, prefix],
                tally,
            );
        }
    }
    let mut groups = attribution.groups();
    groups.sort_by_key(|group| group.symptom.finding == VENDOR_ORDER_FINDING);
    result.notes.extend(
        (groups.len() > MAX_MIGRATION_FINDINGS)
            .then(|| format!("only {MAX_MIGRATION_FINDINGS} of {} findings are listed", groups.len())),
    );
    MigrationCheck { findings: groups.into_iter().take(MAX_MIGRATION_FINDINGS).map(finding).collect(), ..result }
}

/// The account of a trunk, or else the trunk.
fn party_of(trunk: &Trunk) -> &Name {
    trunk.account.as_ref().unwrap_or(&trunk.name)
}

/// The calling code of a number, for calls that have no rate or route to name a prefix.
fn calling_code(number: &str) -> Option<Prefix> {
    schema::country::code_of(Prefix::leading(number))
}

impl MigrationComparison<'_> {
    /// The differences of a call. The error says why we would not route it at all.
    fn compare(
        &mut self,
        call: &PartnerCall,
        parties: &CallParties,
    ) -> Result<Vec<MigrationMismatch>, Box<MigrationMismatch>> {
        let trunk = self.ingress(call, parties)?;
        let written = |digits: &str, has_plus: bool| [if has_plus { "+" } else { "" }, digits].concat();
        let (caller, called) = (written(&call.caller, parties.has_plus[0]), written(&call.called, parties.has_plus[1]));
        let started = Wall(call.time.0.saturating_sub(if self.file.has_end_times { call.duration_ms } else { 0 }));
        let dialled = PastCall { trunk: trunk.name.to_string(), caller, called, started, talked_ms: call.duration_ms };
        let has_tech_prefix = trunk.ingress.as_ref().is_none_or(|it| call.called.starts_with(&it.tech_prefix));
        let refused = |why: String, prefix| {
            let why = if has_tech_prefix { why } else { why + ", or another tech prefix" };
            MigrationMismatch { prefix, ..MigrationMismatch::new("refused", why, party_of(&trunk)) }
        };
        let made = crate::simulate::made(self.view, &dialled).ok_or_else(|| refused("invalid number".into(), None))?;
        let at = self.rates_at.unwrap_or(started);
        let attempts = self.replayer.attempts(&made, at, call.line.into());
        let attempts = attempts.map_err(|refusal| refused(refusal.to_string(), calling_code(&made.called)))?;
        let (same_vendor, rerouted) = self.egress(&attempts, &parties.vendor);
        let account = trunk.account.as_deref().unwrap_or_default();
        let deal = same_vendor.or(attempts.first()).and_then(|attempt| self.replayer.deal(&attempt.sale(account, at)));
        let sold = call.amount.map(|amount| MigrationPartyCharge {
            finding: "price",
            trunk: &trunk,
            deck: self.view.sell_deck_of(CallOrigin::Trunk(&trunk)),
            tariff: deal.as_ref().and_then(|deal| deal.sold),
            theirs: (amount, self.file.amount_decimals),
        });
        let bought =
            parties.cost.zip(same_vendor.and_then(|it| it.target.trunk())).map(|(cost, trunk)| MigrationPartyCharge {
                finding: "cost",
                trunk,
                deck: trunk.egress.as_ref().and_then(|egress| egress.buy_deck.as_ref()),
                tariff: deal.as_ref().and_then(|deal| deal.bought),
                theirs: (cost, self.file.cost_decimals),
            });
        let currency = self.view.account(account).map(|it| it.currency);
        let price = match currency
            .filter(|ours| !parties.currency.is_empty() && !ours.as_str().eq_ignore_ascii_case(&parties.currency))
        {
            Some(_) => Some(MigrationMismatch::new("price", "currency", party_of(&trunk))),
            None => sold.and_then(|side| self.other_amount(&side, &made, at)),
        };
        let cost = bought.and_then(|side| self.other_amount(&side, &made, at));
        Ok([rerouted, price, cost].into_iter().flatten().collect())
    }

    /// The customer's trunk: the one with the longest tech prefix of the called number, or else its first.
    fn ingress(&self, call: &PartnerCall, parties: &CallParties) -> Result<Arc<Trunk>, Box<MigrationMismatch>> {
        let lacking = |cause| Box::new(MigrationMismatch::new("customer", cause, &parties.account));
        let fit = |trunk: &&Arc<Trunk>| {
            let prefix = &trunk.ingress.as_ref()?.tech_prefix;
            call.called.starts_with(prefix).then_some(prefix.len())
        };
        let trunks = self.customers.trunks(&parties.account).map_err(lacking)?;
        trunks.iter().rev().max_by_key(fit).cloned().ok_or_else(|| lacking("no_trunk"))
    }

    /// Our attempt through the vendor that the file names, and the mismatch unless it is our first.
    fn egress<'t>(
        &self,
        attempts: &'t [Attempt],
        vendor: &Arc<str>,
    ) -> (Option<&'t Attempt>, Option<MigrationMismatch>) {
        let Some(first) = attempts.first().filter(|_| !vendor.is_empty()) else { return (attempts.first(), None) };
        let trunks = match self.vendors.trunks(vendor) {
            Err(cause) => return (None, Some(MigrationMismatch::new("vendor", cause, vendor))),
            Ok(trunks) => trunks,
        };
        let is_theirs =
            |attempt: &Attempt| attempt.target.trunk().is_some_and(|it| trunks.iter().any(|own| own.name == it.name));
        let mismatch = |finding, cause| MigrationMismatch {
            table: first.plan.clone(),
            prefix: calling_code(&first.called),
            ..MigrationMismatch::new(finding, cause, party_of(&trunks[0]))
        };
        match attempts.iter().position(is_theirs) {
            Some(0) => (Some(first), None),
            Some(later) => (attempts.get(later), Some(mismatch(VENDOR_ORDER_FINDING, "not_first"))),
            None => (None, Some(mismatch("route", "not_offered"))),
        }
    }

    /// Compares an amount in the currency of its account.
    fn other_amount(&self, side: &MigrationPartyCharge<'_>, call: &PastCall, at: Wall) -> Option<MigrationMismatch> {
        let (party, theirs) = (party_of(side.trunk), Amount(side.theirs.0));
        let (ours, cause) = side.tariff.map_or((Amount(0), None), |tariff| {
            let exchange_rate = tariff.exchange_rate(self.view.tables(), party, at);
            let price =
                |tariff: Tariff| Amount(ledger::converted(tariff.charge(call.talked_ms).amount, exchange_rate).0);
            (price(tariff), tariff_cause((theirs, side.theirs.1), tariff, price))
        });
        let certain = match cause {
            None if side.tariff.is_some() || theirs == ours => return None,
            None => "no_rate",
            Some(DiscrepancyCause::Rounding) => DiscrepancyCause::Rounding.name(),
            Some(_) => "",
        };
        let currency = self.view.account(party).map(|it| it.currency).or(side.tariff.map(|it| it.currency));
        Some(MigrationMismatch {
            price_cause: cause,
            table: side.deck.cloned(),
            prefix: side.tariff.map(|tariff| tariff.prefix).or_else(|| calling_code(&call.called)),
            currency: currency.map(|it| it.to_string()).unwrap_or_default(),
            amounts: Some([theirs, ours]),
            ..MigrationMismatch::new(side.finding, certain, party)
        })
    }
}

fn difference(call: &PartnerCall, mismatch: &MigrationMismatch) -> MigrationDifference {
    MigrationDifference {
        line: call.line,
        finding: mismatch.finding.to_owned(),
        cause: mismatch.price_cause.map_or(&*mismatch.cause, |cause| cause.name()).to_owned(),
        party: mismatch.party.to_string(),
        called: call.called.to_string(),
        seconds: call.duration_ms.div_ceil(1_000),
        their_amount: mismatch.amounts.map(|[theirs, _]| theirs.to_string()),
        our_amount: mismatch.amounts.map(|[_, ours]| ours.to_string()),
    }
}

fn finding(DiscrepancyGroup { symptom, parties, prefixes, tally }: DiscrepancyGroup) -> MigrationFinding {
    let first = |names: &BTreeSet<Arc<str>>| {
        names.iter().take(MAX_NAMES_PER_MIGRATION_FINDING).map(ToString::to_string).collect()
    };
    MigrationFinding {
        finding: symptom.finding.to_owned(),
        cause: symptom.cause,
        table: symptom.table.to_string(),
        parties: first(&parties),
        party_count: parties.len(),
        prefixes: first(&prefixes),
        prefix_count: prefixes.len(),
        calls: tally.calls,
        line: tally.line,
        difference: (!symptom.currency.is_empty()).then(|| tally.amount.to_string()),
        currency: symptom.currency,
    }
}
