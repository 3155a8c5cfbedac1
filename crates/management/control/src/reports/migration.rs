//! Routes and prices the calls of another switch with our tables, and lists the differences by cause.

mod directory;
#[cfg(test)]
mod tests;

use api::{MigrationCheck, MigrationDifference, MigrationFinding};
use cdr::Amount;
use cdr_reports::reconcile::{Attribution, CallGroup, Cause, MAX_DIFFERENCES, Symptom, Tally, tariff_cause};
use directory::TrunkDirectory;
use importer::{CallList, CallParties, PartnerCall};
use primitives::clock::Wall;
use rating::Tariff;
use routing::plan::{PastCall, Replayer};
use routing::{Attempt, Origin, View};
use schema::{Name, Prefix, Trunk};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most findings in a result.
const MAX_FINDINGS: usize = 1_000;
/// The most parties and prefixes that a finding names.
const MAX_NAMED: usize = 3;
/// The finding for a vendor that is not our first choice. Failover and shares cause it too, so it is no mismatch.
const ORDER_FINDING: &str = "order";

/// One way in which a call differs.
#[derive(Default)]
struct Mismatch {
    finding: &'static str,
    cause: String,
    /// The likely cause of another amount, on which the calls of a finding vote.
    price_cause: Option<Cause>,
    /// The deck or plan.
    table: Option<Name>,
    party: Arc<str>,
    prefix: Option<Prefix>,
    currency: String,
    /// The file's amount and ours.
    amounts: Option<[Amount; 2]>,
}

impl Mismatch {
    fn new(finding: &'static str, cause: impl Into<String>, party: &Arc<str>) -> Self {
        Self { finding, cause: cause.into(), party: Arc::clone(party), ..Self::default() }
    }
}

/// What one party is charged or paid for a call.
struct ChargedSide<'a> {
    finding: &'static str,
    trunk: &'a Trunk,
    deck: Option<&'a Name>,
    tariff: Option<Tariff>,
    /// The file's amount, and the most decimal places of such amounts.
    theirs: (i64, u32),
}

struct Comparison<'a> {
    view: &'a View,
    file: &'a CallList,
    replayer: Replayer,
    customers: TrunkDirectory,
    vendors: TrunkDirectory,
    /// The time whose rates apply, instead of each call's.
    rates_at: Option<Wall>,
}

/// Compares the calls in a file of [`importer::Calls::of_switch`].
pub(crate) fn check(view: &View, file: &CallList, rates_at: Option<Wall>) -> MigrationCheck {
    let customers = TrunkDirectory::new(view.tables(), |trunk| trunk.ingress.is_some());
    let vendors = TrunkDirectory::new(view.tables(), |trunk| trunk.egress.is_some());
    let mut comparison = Comparison { view, file, replayer: Replayer::new(view), customers, vendors, rates_at };
    let mut result = MigrationCheck { calls: file.calls.len() as u64, ..MigrationCheck::default() };
    let mut attribution = Attribution::default();
    for (call, parties) in file.calls.iter().zip(&file.parties) {
        let mismatches = comparison.compare(call, parties).unwrap_or_else(|unrouted| vec![*unrouted]);
        result.matched += u64::from(mismatches.iter().all(|it| it.finding == ORDER_FINDING));
        for mismatch in mismatches {
            if mismatch.finding != ORDER_FINDING && result.differences.len() < MAX_DIFFERENCES {
                result.differences.push(difference(call, &mismatch));
            }
            let Mismatch { finding, cause, price_cause, table, party, prefix, currency, amounts } = mismatch;
            let tally = Tally::of(call.line, amounts.unwrap_or_default(), price_cause.map_or("", Cause::name));
            let prefix = prefix.map_or_else(Arc::default, |prefix| prefix.to_string().into());
            attribution.add(
                Symptom { finding, cause, table: table.unwrap_or_default(), currency },
                [party, prefix],
                tally,
            );
        }
    }
    let mut groups = attribution.groups();
    groups.sort_by_key(|group| group.symptom.finding == ORDER_FINDING);
    result.notes.extend(
        (groups.len() > MAX_FINDINGS).then(|| format!("only {MAX_FINDINGS} of {} findings are listed", groups.len())),
    );
    MigrationCheck { findings: groups.into_iter().take(MAX_FINDINGS).map(finding).collect(), ..result }
}

/// The account of a trunk, or else the trunk.
fn party_of(trunk: &Trunk) -> &Name {
    trunk.account.as_ref().unwrap_or(&trunk.name)
}

/// The calling code of a number, for calls that have no rate or route to name a prefix.
fn calling_code(number: &str) -> Option<Prefix> {
    schema::country::code_of(Prefix::leading(number))
}

impl Comparison<'_> {
    /// The differences of a call. The error says why we would not route it at all.
    fn compare(&mut self, call: &PartnerCall, parties: &CallParties) -> Result<Vec<Mismatch>, Box<Mismatch>> {
        let trunk = self.ingress(call, parties)?;
        let written = |digits: &str, has_plus: bool| [if has_plus { "+" } else { "" }, digits].concat();
        let (caller, called) = (written(&call.caller, parties.has_plus[0]), written(&call.called, parties.has_plus[1]));
        let started = Wall(call.time.0.saturating_sub(if self.file.has_end_times { call.duration_ms } else { 0 }));
        let dialled = PastCall { trunk: trunk.name.to_string(), caller, called, started, talked_ms: call.duration_ms };
        let has_tech_prefix = trunk.ingress.as_ref().is_none_or(|it| call.called.starts_with(&it.tech_prefix));
        let refused = |why: String, prefix| {
            let why = if has_tech_prefix { why } else { why + ", or another tech prefix" };
            Mismatch { prefix, ..Mismatch::new("refused", why, party_of(&trunk)) }
        };
        let made = crate::simulate::made(self.view, &dialled).ok_or_else(|| refused("invalid number".into(), None))?;
        let at = self.rates_at.unwrap_or(started);
        let attempts = self.replayer.attempts(&made, at, call.line.into());
        let attempts = attempts.map_err(|refusal| refused(refusal.to_string(), calling_code(&made.called)))?;
        let (same_vendor, rerouted) = self.egress(&attempts, &parties.vendor);
        let account = trunk.account.as_deref().unwrap_or_default();
        let deal = same_vendor.or(attempts.first()).and_then(|attempt| self.replayer.deal(&attempt.sale(account, at)));
        let sold = call.amount.map(|amount| ChargedSide {
            finding: "price",
            trunk: &trunk,
            deck: self.view.sell_deck_of(Origin::Trunk(&trunk)),
            tariff: deal.as_ref().and_then(|deal| deal.sold),
            theirs: (amount, self.file.amount_decimals),
        });
        let bought = parties.cost.zip(same_vendor.and_then(|it| it.target.trunk())).map(|(cost, trunk)| ChargedSide {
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
            Some(_) => Some(Mismatch::new("price", "currency", party_of(&trunk))),
            None => sold.and_then(|side| self.other_amount(&side, &made, at)),
        };
        let cost = bought.and_then(|side| self.other_amount(&side, &made, at));
        Ok([rerouted, price, cost].into_iter().flatten().collect())
    }

    /// The customer's trunk: the one with the longest tech prefix of the called number, or else its first.
    fn ingress(&self, call: &PartnerCall, parties: &CallParties) -> Result<Arc<Trunk>, Box<Mismatch>> {
        let lacking = |cause| Box::new(Mismatch::new("customer", cause, &parties.account));
        let fit = |trunk: &&Arc<Trunk>| {
            let prefix = &trunk.ingress.as_ref()?.tech_prefix;
            call.called.starts_with(prefix).then_some(prefix.len())
        };
        let trunks = self.customers.trunks(&parties.account).map_err(lacking)?;
        trunks.iter().rev().max_by_key(fit).cloned().ok_or_else(|| lacking("no_trunk"))
    }

    /// Our attempt through the vendor that the file names, and the mismatch unless it is our first.
    fn egress<'t>(&self, attempts: &'t [Attempt], vendor: &Arc<str>) -> (Option<&'t Attempt>, Option<Mismatch>) {
        let Some(first) = attempts.first().filter(|_| !vendor.is_empty()) else { return (attempts.first(), None) };
        let trunks = match self.vendors.trunks(vendor) {
            Err(cause) => return (None, Some(Mismatch::new("vendor", cause, vendor))),
            Ok(trunks) => trunks,
        };
        let is_theirs =
            |attempt: &Attempt| attempt.target.trunk().is_some_and(|it| trunks.iter().any(|own| own.name == it.name));
        let mismatch = |finding, cause| Mismatch {
            table: first.plan.clone(),
            prefix: calling_code(&first.called),
            ..Mismatch::new(finding, cause, party_of(&trunks[0]))
        };
        match attempts.iter().position(is_theirs) {
            Some(0) => (Some(first), None),
            Some(later) => (attempts.get(later), Some(mismatch(ORDER_FINDING, "not_first"))),
            None => (None, Some(mismatch("route", "not_offered"))),
        }
    }

    /// Compares an amount in the currency of its account.
    fn other_amount(&self, side: &ChargedSide<'_>, call: &PastCall, at: Wall) -> Option<Mismatch> {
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
            Some(Cause::Rounding) => Cause::Rounding.name(),
            Some(_) => "",
        };
        let currency = self.view.account(party).map(|it| it.currency).or(side.tariff.map(|it| it.currency));
        Some(Mismatch {
            price_cause: cause,
            table: side.deck.cloned(),
            prefix: side.tariff.map(|tariff| tariff.prefix).or_else(|| calling_code(&call.called)),
            currency: currency.map(|it| it.to_string()).unwrap_or_default(),
            amounts: Some([theirs, ours]),
            ..Mismatch::new(side.finding, certain, party)
        })
    }
}

fn difference(call: &PartnerCall, mismatch: &Mismatch) -> MigrationDifference {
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

fn finding(CallGroup { symptom, parties, prefixes, tally }: CallGroup) -> MigrationFinding {
    let first = |names: &BTreeSet<Arc<str>>| names.iter().take(MAX_NAMED).map(ToString::to_string).collect();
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
