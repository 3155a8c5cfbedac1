//! The preview of a change names every essential call that it breaks.

use crate::view_of;
use primitives::clock::Wall;
use routing::plan::essential::{
    DefectiveEssentialCall, EssentialCallChangedRows, EssentialCallDefect, EssentialCallKind, RoutingOnly,
    defective_calls, new_defects,
};
use routing::{CallOrigin, Query, View};
use schema::{RowDiff, RowKey};
use std::collections::BTreeSet;

const NOW: Wall = Wall(1_795_258_800_000);

/// Tables in which `<A|B>` is a choice. With all first choices, every call works.
const TABLES: &str = "
deck = [
  { name = 'sell', currency = 'EUR', rate = [{ prefix = '49', rate = '0.1' }<, { prefix = '44', rate = '0.2' }|>] },
  { name = 'buy', currency = 'EUR', rate = [{ prefix = '4', rate = '<0.01|0.15>' }] },
]
plan = [{ name = 'out', <margin = '0'|order = 'cost'>, route = [{ prefix = '<|49>', trunks = [<'a', 'b'|'a'>] }] }]
screen = [{ name = 's', block_called = ['<882|4917|116|49301000002>'], emergency = [
  { number = '112', country = 'DE', trunks = [<'a', 'b'|'a'>] }, { number = '<110|19222>', trunks = ['a', 'b'] },
] }]
account = [
  { name = 'telco', currency = 'EUR', suspended = <false|true> },
  { name = 'acme', currency = 'EUR', credit_limit = '9', sell_deck = 'sell', numbering = { country = '<DE|US>' }<, plan = 'out'|><|, countries = ['DE']|, max_rate = '0.15'> },
  { name = 'bolt', currency = 'EUR', plan = 'out', numbering = { country = 'DE' }<|, suspended = true|, divert = 'number:+447700900123'|, divert = 'trunk:bolt'> },
]
trunk = [
  { name = 'in', ingress = { from = '192.0.2.1' } },
  { name = 'a', account = 'telco', disabled = <false|true>, egress = { gateways = ['192.0.2.2'], buy_deck = 'buy' } },
  { name = 'b', disabled = <false|true>, egress = { gateways = ['192.0.2.3'], buy_deck = 'buy' } },
  { name = 'acme', account = 'acme', disabled = <false|true>, egress = { gateways = ['192.0.2.4'] }, ingress = { from = '192.0.2.4'<, plan = 'out'|><|, deny = ['44']|, allow = ['49']> } },
  { name = 'bolt', account = 'bolt', disabled = <false|true>, egress = { gateways = ['192.0.2.5'] } },
]
user = [
  { name = 'ann', account = 'acme', password = 'a long enough password'<|, forward_to = 'number:+447700900124'><|, countries = ['DE']> },
  { name = 'bob', account = 'bolt', password = 'a long enough password'<|, on_busy = 'number:+49301000001'> },
]
group = [{ name = 'team', account = 'acme', members = [<'user:ann', 'number:+447700900125'|'number:+49301000004'>] }]
number = [
  { number = '+49301000001', account = 'acme', to = '<trunk:acme|number:+447700900126|number:+49301000005>' },
  { number = '+49301000002', account = 'acme', to = 'user:ann'<|, on_failure = 'number:+491713920005'> },
  { number = '+49301000003', account = 'acme', to = '<group:team|trunk:acme>' },
  { number = '+49301000004', <account = 'bolt', to = 'trunk:bolt'|to = 'trunk:bolt'|status = 'free'> },
  { number = '+49301000005', account = 'bolt', to = 'number:<+49301000003|+49301000002|+491713920006>' },
]";

fn view(choices: &[usize]) -> View {
    let parts = TABLES.split(['<', '>']).enumerate().map(|(at, part)| {
        let choice = choices.get(at / 2).copied().unwrap_or(0);
        part.split('|').cycle().nth(choice).expect("a cycle")
    });
    view_of(&String::from_iter(parts))
}

fn preview(before: &View, after: &View) -> Vec<DefectiveEssentialCall> {
    let mut changed = EssentialCallChangedRows::default();
    before.tables().steps(after.tables(), |step| match step {
        RowDiff::Added(row) | RowDiff::Changed(row) => changed.add(&row.key(), false),
        RowDiff::Gone(key, _) => changed.add(&key, false),
    });
    new_defects([before, after], &changed, &RoutingOnly, NOW)
}

fn connects(view: &View, trunk: &str, called: &str) -> bool {
    let origin = CallOrigin::Trunk(view.trunk(trunk).expect("a trunk"));
    view.plan(&Query { origin, called, caller: "", at: NOW, seed: 0, explain: false, quality: None }).is_ok()
}

fn failures(calls: Vec<DefectiveEssentialCall>) -> BTreeSet<(EssentialCallKind, RowKey, String)> {
    calls.into_iter().filter(|it| it.defect.is_failure()).map(|it| (it.kind, it.row, it.to)).collect()
}

#[test]
fn every_essential_call_that_a_random_change_breaks_is_named() {
    let (mut state, mut kinds) = (1_u64, BTreeSet::new());
    let mut random = |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % below
    };
    let count = TABLES.matches('<').count();
    for _ in 0..500 {
        let mut choices: Vec<usize> = (0..count).map(|_| if random(3) == 0 { random(12) } else { 0 }).collect();
        let (before, changed) = (view(&choices), random(count));
        choices[changed] += 1;
        let after = view(&choices);
        let named = failures(preview(&before, &after));
        let broken = &failures(defective_calls(&after, &RoutingOnly, NOW))
            - &failures(defective_calls(&before, &RoutingOnly, NOW));
        assert_eq!(named, broken, "choice {changed} of {choices:?}");
        kinds.extend(named.iter().map(|(kind, ..)| *kind));

        // The same from outside, for the account that is never suspended.
        let is_german = after.account("acme").and_then(|it| it.country()) == "DE".parse().ok();
        let dialled = ["110", "112", "116117"].into_iter().filter(|_| is_german).map(|number| ("acme", number));
        for (trunk, number) in dialled.chain(["+49301000001", "+49301000002", "+49301000003"].map(|did| ("in", did))) {
            let was_named =
                || failures(defective_calls(&before, &RoutingOnly, NOW)).iter().any(|(.., to)| to == number);
            let is_lost = connects(&before, trunk, number) && !connects(&after, trunk, number);
            assert!(!is_lost || named.iter().any(|(.., to)| to == number) || was_named(), "{number}: {choices:?}");
        }
    }
    assert_eq!(kinds.len(), 4, "{kinds:?}");
}

#[test]
fn a_second_carrier_is_expected_to_carry_emergency_calls_too() {
    assert_eq!(defective_calls(&view(&[]), &RoutingOnly, NOW), []);
    let (one_carrier, two_carriers) = (view(&[0, 0, 0, 0, 1, 0, 1]), view(&[0, 0, 0, 0, 0, 0, 1]));
    assert_eq!(defective_calls(&one_carrier, &RoutingOnly, NOW), []);
    let named = BTreeSet::from_iter(preview(&one_carrier, &two_carriers).into_iter().map(|it| (it.to, it.defect)));
    assert_eq!(named, [("112".to_owned(), EssentialCallDefect::NoFailover("a".into()))].into());
}

#[test]
fn a_stored_number_with_a_trunk_prefix_is_reported_and_screened_like_a_dialled_one() {
    for (blocklist, is_failure) in [(0, false), (1, true)] {
        let mut tables = view(&[0, 0, 0, 0, 0, blocklist]).tables().clone();
        let did = tables.numbers().values().next().expect("a DID");
        let to = schema::Destination::Number("+4901713920005".parse().expect("digits"));
        tables.put(schema::Row::Number(schema::Number { to, ..(**did).clone() }.into()));
        let found = defective_calls(&View::build(&tables, 1), &RoutingOnly, NOW)
            .into_iter()
            .find(|it| it.to == "+4901713920005");
        assert_eq!(found.map(|it| it.defect.is_failure()), Some(is_failure));
    }
}
