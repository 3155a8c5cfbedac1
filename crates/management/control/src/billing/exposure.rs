//! What the live calls cost per minute, by account and destination, so that toll fraud shows while the calls are up.
//!
//! These are estimates from the current rates. The exact cost so far is
//! [`ControlPlane::running_costs`](crate::ControlPlane::running_costs).

use crate::billing::rates::RateLookupParties;
use fraud::MonitoredLeg;
use ledger::credit::Money;
use primitives::clock::Wall;
use routing::View;
use schema::{Name, Prefix};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The fewest leading digits by which numbers are grouped, so that a catch-all rate does not hide the country.
const MIN_EXPOSURE_PREFIX_DIGITS: usize = 3;

/// One account's live calls to one prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FraudExposure {
    /// The paying account.
    pub account: Name,
    /// The first digits of the called numbers, in E.164.
    pub prefix: Prefix,
    /// The destination's name in the rate deck; empty if it has none.
    pub destination: String,
    /// Whether the fraud detectors count the destination as high-risk.
    pub is_high_risk: bool,
    /// The calls, ringing or answered.
    pub calls: u64,
    /// What the answered ones cost the account per minute, in its currency.
    pub per_minute: Money,
}

/// Groups calls by account and prefix, high-risk and expensive ones first. Calls without an account or a route
/// are left out.
#[must_use]
pub fn of(view: &View, calls: &[api::Call], now: Wall) -> Vec<FraudExposure> {
    let mut groups = BTreeMap::<(Name, Prefix), FraudExposure>::new();
    for one in calls.iter().filter_map(|call| of_call(view, call, now)) {
        let add = |sum: &mut FraudExposure| {
            sum.calls += 1;
            sum.per_minute += one.per_minute;
            sum.is_high_risk |= one.is_high_risk;
        };
        groups.entry((one.account.clone(), one.prefix)).and_modify(add).or_insert_with(|| one.clone());
    }
    let mut all: Vec<FraudExposure> = groups.into_values().collect();
    all.sort_by_key(|one| Reverse((one.is_high_risk, one.per_minute, one.calls)));
    all
}

fn of_call(view: &View, call: &api::Call, at: Wall) -> Option<FraudExposure> {
    // The first payer is the account that chose the final number, which for a forwarded call is not the caller's.
    let account = view.account(call.payers.first().or(call.ingress_account.as_ref())?)?;
    let called = call.destination.as_deref()?;
    let number = Prefix::leading(called.strip_prefix('+')?);
    let (ingress_trunk, egress_trunk) = (&*call.ingress_trunk, &*call.egress_trunk);
    let deal = RateLookupParties { payer: &account.name, ingress_trunk, egress_trunk, called }.deal(view, at);
    let (sold, bought) = deal.as_ref().map_or((None, None), |deal| (deal.sold, deal.bought));
    Some(FraudExposure {
        account: account.name.clone(),
        prefix: number.first(sold.or(bought).map_or(0, |tariff| tariff.prefix.len()).max(MIN_EXPOSURE_PREFIX_DIGITS)),
        destination: sold.or(bought).map(|tariff| tariff.destination.to_string()).unwrap_or_default(),
        is_high_risk: MonitoredLeg::classify(view.tables(), account, number, deal.as_ref(), at)
            .is_some_and(|leg| leg.is_high_risk()),
        calls: 1,
        per_minute: sold.filter(|_| call.answered.is_some()).map_or(Money::ZERO, |it| Money::of_charge(it.rate)),
    })
}
