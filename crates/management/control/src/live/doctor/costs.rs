//! Finds vendors that have recently carried calls without a cost.

use api::Finding;
use api::Severity::Warning;
use cdr::{Dimension, Store, TotalsQuery};
use primitives::clock::Wall;
use routing::{CallOrigin, View};
use schema::Trunk;

const LOOKBACK_MS: u64 = 7 * 24 * 3_600_000;

/// One finding per such trunk. Other checks report a history that cannot be read.
pub(super) fn check_costs(store: &dyn Store, view: &View, now: Wall) -> Vec<Finding> {
    let is_vendor = |trunk: &Trunk| {
        trunk.egress.as_ref().is_some_and(|it| it.buy_deck.is_some() || view.is_carrier(CallOrigin::Trunk(trunk)))
    };
    if !view.trunks().any(|trunk| is_vendor(trunk)) {
        return Vec::new();
    }
    let since = Wall(now.0.saturating_sub(LOOKBACK_MS));
    let query = TotalsQuery { since, until: now, by: vec![Dimension::EgressTrunk], ..TotalsQuery::default() };
    let Ok(totals) = store.totals(&query) else { return Vec::new() };
    let mut findings = Vec::new();
    for group in totals.groups {
        let (name, calls) = (&group.key.egress_trunk, group.measures.uncosted);
        if calls > 0 && view.trunk(name).is_some_and(|trunk| is_vendor(trunk)) {
            let what = format!("trunk {name} has carried calls without a cost in the last 7 days: {calls}");
            let fix =
                "give it a `buy_deck` with rates for them; `tandem report profit --by trunk,destination` lists them";
            findings.push(Warning.finding("accounts", what, fix).about("trunk", name));
        }
    }
    findings
}
