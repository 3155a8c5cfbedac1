//! Simulates a configuration change on past calls by routing each with both the current and the proposed tables.

use super::{Attempt, CallOrigin, Query, Refusal};
use crate::quality::CarrierRuntimeState;
use crate::view::View;
use primitives::clock::Wall;
use rating::CdrPrices;
use rust_decimal::Decimal;
use schema::{Currency, Name};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum route changes and customers listed, most frequent first.
const MAX_LISTED_REPLAY_CHANGES: usize = 10;

/// A past call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PastCall {
    /// The trunk that the call came from.
    pub trunk: String,
    /// The normalised called number.
    pub called: String,
    /// The normalised caller ID; empty if there was none.
    pub caller: String,
    /// When the call started, which selects time bands and opening hours.
    pub started: Wall,
    /// Talk time in milliseconds; 0 if unanswered.
    pub talked_ms: u64,
}

/// The inputs for replaying calls against one version of the tables, either the current or the proposed one.
#[derive(Clone, Copy, Debug)]
pub struct ReplayContext<'t> {
    /// The tables.
    pub view: &'t View,
    /// The simulated time, which selects the rates in effect.
    pub at: Wall,
    /// The trunk quality statistics up to that time.
    pub quality: &'t CarrierRuntimeState,
}

/// A call's first routing target and its rating there.
struct ReplayRatedTarget {
    target: String,
    payer: Name,
    bill: CdrPrices,
    /// What other accounts pay for the same call.
    other_revenue: Vec<(Currency, Decimal)>,
}

/// The values with the current and with the proposed tables.
type AmountBeforeAndAfter = [Decimal; 2];

/// The totals over all replayed calls.
#[derive(Default)]
struct ReplayTotals {
    calls: u64,
    moved: BTreeMap<(String, String), u64>,
    refused: BTreeMap<String, u64>,
    let_through: u64,
    costs: BTreeMap<Currency, AmountBeforeAndAfter>,
    profits: BTreeMap<Currency, AmountBeforeAndAfter>,
    /// Customers whose calls would cost more than they pay: call count and total loss.
    losses: BTreeMap<(Name, Currency), (u64, Decimal)>,
}

/// Describes how many calls would change route, be newly rejected or be newly allowed, their cost and profit, and which
/// customers would be sold below cost. Trunks that were busy or down at the time are not taken into account.
#[must_use]
pub fn replay(tables: [ReplayContext<'_>; 2], calls: impl IntoIterator<Item = PastCall>) -> Vec<String> {
    let (mut outcome, mut views) = (ReplayTotals::default(), tables.map(|tried| tried.view.clone()));
    for (call, seed) in calls.into_iter().zip(0..) {
        views.iter_mut().for_each(|view| view.replayed_at = Some(call.started));
        // Each call has its own seed for weighted trunks, the same for both tables.
        outcome.count([0, 1].map(|side| way(ReplayContext { view: &views[side], ..tables[side] }, &call, seed)));
    }
    outcome.lines()
}

fn way(
    ReplayContext { view, at, quality }: ReplayContext<'_>,
    call: &PastCall,
    seed: u64,
) -> Result<ReplayRatedTarget, Refusal> {
    let (origin, attempts) = route(view, call, (at, seed), Some(quality))?;
    let first = attempts.first().ok_or(Refusal::NoRoute)?;
    let sale = first.sale(origin.account().map_or("", |account| account), at);
    let deal = view.deal(&sale);
    let bill = CdrPrices::of(deal.as_ref(), call.talked_ms);
    let others = deal.iter().flat_map(|deal| &deal.other_charges);
    let revenue = |charge: &rating::Charge| {
        let amount = charge.tariff.charge(call.talked_ms).amount;
        (charge.tariff.currency, if charge.role.pays() { amount } else { -amount })
    };
    let other_revenue = others.map(revenue).collect();
    Ok(ReplayRatedTarget { target: first.target.to_string(), bill, other_revenue, payer: sale.payer.into() })
}

/// Adds an amount to the per-currency sums for the current or the proposed tables, as selected by `side`.
fn add(
    sums: &mut BTreeMap<Currency, AmountBeforeAndAfter>,
    side: usize,
    currency: Option<Currency>,
    amount: Option<Decimal>,
) {
    if let Some((currency, amount)) = currency.zip(amount) {
        let sum = &mut sums.entry(currency).or_default()[side];
        *sum = sum.saturating_add(amount);
    }
}

fn route<'v>(
    view: &'v View,
    call: &PastCall,
    (at, seed): (Wall, u64),
    quality: Option<&CarrierRuntimeState>,
) -> Result<(CallOrigin<'v>, Vec<Attempt>), Refusal> {
    let origin = CallOrigin::Trunk(view.trunk(&call.trunk).ok_or(Refusal::NoPlan)?);
    let query = Query { origin, called: &call.called, caller: &call.caller, at, seed, explain: false, quality };
    Ok((origin, view.plan(&query)?.attempts.into_iter().collect()))
}

/// Routes and prices past calls one by one, each at its own time of day and with all vendors healthy.
#[derive(Debug)]
pub struct PastCallReplayer(View);

impl PastCallReplayer {
    /// Replays calls with these tables.
    #[must_use]
    pub fn new(view: &View) -> Self {
        Self(view.clone())
    }

    /// The attempts for a call by the rates of `at`, in order.
    ///
    /// # Errors
    /// The call would be refused.
    pub fn attempts(&mut self, call: &PastCall, at: Wall, seed: u64) -> Result<Vec<Attempt>, Refusal> {
        self.0.replayed_at = Some(call.started);
        Some(route(&self.0, call, (at, seed), None)?.1).filter(|attempts| !attempts.is_empty()).ok_or(Refusal::NoRoute)
    }

    /// The tariffs of an attempt of the last call.
    #[must_use]
    pub fn deal(&self, sale: &crate::view::CallRatingInputs<'_>) -> Option<rating::LegRating> {
        self.0.deal(sale)
    }
}

impl ReplayTotals {
    fn count(&mut self, ways: [Result<ReplayRatedTarget, Refusal>; 2]) {
        self.calls += 1;
        for (side, way) in ways.iter().enumerate() {
            let Ok(ReplayRatedTarget { bill, other_revenue, .. }) = way else { continue };
            add(&mut self.costs, side, bill.buy_currency, bill.buy_amount);
            add(&mut self.profits, side, bill.currency, bill.profit);
            for (currency, amount) in other_revenue {
                add(&mut self.profits, side, Some(*currency), Some(*amount));
            }
        }
        let [was, is] = ways;
        if let Ok(ReplayRatedTarget { bill, payer, .. }) = &is
            && let (Some(currency), Some(profit)) = (bill.currency, bill.profit)
            && profit < Decimal::ZERO
        {
            let (calls, loss) = self.losses.entry((payer.clone(), currency)).or_default();
            (*calls, *loss) = (*calls + 1, loss.saturating_sub(profit));
        }
        match (was, is) {
            (Ok(was), Ok(is)) if was.target != is.target => {
                *self.moved.entry((was.target, is.target)).or_default() += 1;
            }
            (Ok(_), Err(refusal)) => *self.refused.entry(refusal.to_string()).or_default() += 1,
            (Err(_), Ok(_)) => self.let_through += 1,
            (Ok(_), Ok(_)) | (Err(_), Err(_)) => {}
        }
    }

    fn lines(self) -> Vec<String> {
        if self.calls == 0 {
            return vec!["there were no calls in this period, so nothing was simulated".to_owned()];
        }
        let mut lines = Vec::new();
        let moved: u64 = self.moved.values().sum();
        lines.push(format!("of {} calls {moved} would take another route", self.calls));
        let mut ways: Vec<_> = self.moved.into_iter().collect();
        ways.sort_by_key(|(_, calls)| Reverse(*calls));
        lines.extend(
            ways.into_iter()
                .take(MAX_LISTED_REPLAY_CHANGES)
                .map(|((was, is), calls)| format!("{calls} via {is} instead of {was}")),
        );
        lines.extend(self.refused.into_iter().map(|(why, calls)| format!("{calls} would be refused: {why}")));
        lines.extend(
            (self.let_through > 0).then(|| format!("{} that are now rejected would be allowed", self.let_through)),
        );
        for (what, sums) in [("cost", self.costs), ("profit", self.profits)] {
            let sum = |(currency, [was, is]): (Currency, AmountBeforeAndAfter)| match was == is {
                true => format!("{what} {} {currency}, as before", is.normalize()),
                false => format!("{what} {} {currency}, not {}", is.normalize(), was.normalize()),
            };
            lines.extend(sums.into_iter().map(sum));
        }
        let mut losses: Vec<_> = self.losses.into_iter().collect();
        losses.sort_by_key(|(_, (calls, _))| Reverse(*calls));
        lines.extend(losses.into_iter().take(MAX_LISTED_REPLAY_CHANGES).map(|((payer, currency), (calls, loss))| {
            format!(
                "account {payer}: calls sold below cost: {calls}, with a total loss of {} {currency}",
                loss.normalize()
            )
        }));
        lines
    }
}
