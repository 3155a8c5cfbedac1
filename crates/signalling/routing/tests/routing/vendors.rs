//! Many vendors with long price lists: the world of the benchmark of that name, in small.

#[path = "../../benches/vendors/world.rs"]
mod world;

use rating::{RateLookupResult, TYPICAL_CALL_MS};
use schema::Prefix;
use world::{CALL_TIME, CALLERS, SeededRng, call, qualified, view};

#[test]
fn of_many_vendors_the_cheapest_come_first() {
    const VENDORS: u64 = 40;
    let (view, mut rng) = (view(VENDORS, 3_000), SeededRng(11));
    for _ in 0..300 {
        let called = rng.number();
        let plan = view.plan(&call(&view, &called, rng.0)).expect("a plan");
        let cost = |trunk: &str| {
            let deck = view.deck(&trunk.replace('t', "d")).expect("its list");
            RateLookupResult::of(deck, Prefix::leading(&called), false, CALL_TIME)
                .tariff()
                .expect("a price")
                .charge(TYPICAL_CALL_MS)
                .amount
        };
        let mut costs: Vec<_> = (0..VENDORS).map(|vendor| cost(&format!("t{vendor}"))).collect();
        costs.sort_unstable();
        let tried: Vec<_> =
            plan.attempts.iter().map(|attempt| cost(&attempt.target.trunk().expect("a trunk").name)).collect();
        assert_eq!(tried, costs[..32], "{called}: a call has 32 attempts");
    }
}

#[test]
fn vendors_with_qualified_rates_are_ordered_by_what_they_will_bill() {
    let (view, mut rng) = (qualified(&view(8, 3_000)), SeededRng(11));
    for caller in CALLERS.into_iter().cycle().take(400) {
        let called = rng.number();
        let plan = view.plan(&routing::Query { caller, ..call(&view, &called, 1) }).expect("a plan");
        let cost = |attempt: &routing::Attempt| {
            let deal = view.deal(&attempt.sale("acme", CALL_TIME)).expect("a deal");
            deal.bought.expect("a cost").charge(TYPICAL_CALL_MS).amount
        };
        assert!(plan.attempts.len() == 8 && plan.attempts.iter().map(cost).is_sorted(), "{caller} to {called}");
    }
}
