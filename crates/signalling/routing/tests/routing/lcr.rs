//! Least-cost routing and margins, one rule per test.

use crate::affected::advice;
use crate::{read, view_of};
use primitives::clock::Wall;
use routing::plan::{PastCall, ReplayContext, replay};
use routing::quality::FinishedAttempt;
use routing::{CallOrigin, Candidate, CarrierRuntimeState, Query, Refusal, View};

/// 2026-03-01.
const MARCH: Wall = Wall(1_772_323_200_000);

/// `PLAN` is a placeholder for the plan's settings.
const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "sell"
plan = "world"
[[account]]
name = "free"
currency = "EUR"
[[account]]
name = "trader"
currency = "USD"

[[trunk]]
name = "pbx"
account = "acme"
ingress = { from = ["192.0.2.1"], plan = "world" }
[[trunk]]
name = "unpriced"
account = "free"
ingress = { from = ["192.0.2.2"], plan = "world" }
[[trunk]]
name = "trader-in"
account = "trader"
ingress = { from = ["192.0.2.3"], plan = "world" }

[[trunk]]
name = "alpha"
egress = { gateways = [{ address = "192.0.2.11" }], buy_deck = "alpha" }
[[trunk]]
name = "beta"
egress = { gateways = [{ address = "192.0.2.12" }], buy_deck = "beta" }
[[trunk]]
name = "trader-out"
account = "trader"
egress = { gateways = [{ address = "192.0.2.13" }], buy_deck = "trader" }
[[trunk]]
name = "flat"
egress = { gateways = [{ address = "192.0.2.14" }] }

[[plan]]
name = "world"
PLAN
[[plan.route]]
prefix = ""
trunks = ["alpha", "beta", "trader-out", "flat"]
[[plan.route]]
prefix = "49"
trunks = [{ trunk = "flat", priority = 1, weight = 1 }]

[[deck]]
name = "sell"
currency = "EUR"
rate = [
  { prefix = "44", rate = "0.0200" },
  { prefix = "4470", closed = true },
  { prefix = "49", rate = "0.0100" },
  { prefix = "33", rate = "0.0200" },
]
[[deck]]
name = "alpha"
currency = "EUR"
rate = [
  { prefix = "44", rate = "0.0100", to = "2026-03-01T00:00:00Z" },
  { prefix = "44", rate = "0.0180", from = "2026-03-01T00:00:00Z" },
  { prefix = "447", closed = true },
  { prefix = "33", rate = "0.0100", connect_fee = "0.0600" },
]
[[deck]]
name = "beta"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.0150", initial = 60, next = 60 }, { prefix = "33", rate = "0.0250" }]
[[deck]]
name = "trader"
currency = "USD"
rate = [{ prefix = "44", rate = "0.0150" }, { prefix = "1", rate = "0.0050" }]

[[exchange]]
from = "USD"
to = "EUR"
rate = "0.8"
"#;

fn view(plan: &str) -> View {
    view_of(&TABLES.replace("PLAN", plan))
}

struct CallOutcome {
    tries: Vec<String>,
    refusal: Option<Refusal>,
    candidates: Vec<Candidate>,
}

impl CallOutcome {
    /// Why a trunk is not tried; empty if it is.
    fn why_not(&self, trunk: &str) -> &str {
        let of = |candidate: &&Candidate| candidate.what == format!("trunk {trunk}");
        let found = self.candidates.iter().find(of).expect("it was looked at");
        if found.kept { "" } else { &found.why }
    }

    /// The remarks on a candidate that is tried.
    fn doubts(&self, trunk: &str) -> &str {
        let found = self.candidates.iter().find(|candidate| candidate.what == format!("trunk {trunk}"));
        &found.filter(|candidate| candidate.kept).expect("it is tried").why
    }

    fn money(&self, trunk: &str) -> (&str, &str) {
        let found = self.candidates.iter().find(|candidate| candidate.what == format!("trunk {trunk}"));
        let found = found.expect("it was looked at");
        (found.cost.as_deref().unwrap_or("-"), found.profit.as_deref().unwrap_or("-"))
    }
}

fn call(view: &View, from: &str, called: &str, at: Wall) -> CallOutcome {
    let origin = CallOrigin::Trunk(view.trunk(from).expect("a trunk"));
    let query = Query { origin, called, caller: "", at, seed: 1, explain: false, quality: None };
    let (result, candidates) = view.explain(&query);
    let tries = result.as_ref().map_or_else(
        |_| Vec::new(),
        |plan| plan.attempts.iter().map(|attempt| attempt.target.to_string().replace("trunk ", "")).collect(),
    );
    assert_eq!(view.plan(&query).is_ok(), result.is_ok(), "to be asked why changes nothing");
    CallOutcome { tries, refusal: result.err(), candidates }
}

#[test]
fn the_cheapest_at_the_time_of_the_call_comes_first_in_whatever_currency() {
    let view = view("order = \"cost\"");
    let february = call(&view, "pbx", "+442012345678", Wall(MARCH.0 - 1));
    assert_eq!(february.tries, ["alpha", "trader-out", "beta", "flat"], "nobody knows what the last one costs");
    assert_eq!(february.money("trader-out"), ("0.045 USD", "0.024 EUR"));
    assert!(february.doubts("flat").contains("no `buy_deck`"));
    assert_eq!(call(&view, "pbx", "+442012345678", MARCH).tries, ["trader-out", "beta", "alpha", "flat"]);
}

#[test]
fn the_price_of_a_whole_call_counts_with_its_fee() {
    let view = view("order = \"cost\"");
    // 0.01 a minute and 0.06 are more than 0.025 a minute.
    assert_eq!(call(&view, "pbx", "+33123456789", MARCH).tries[..2], ["beta", "alpha"]);
}

#[test]
fn trunk_is_skipped_for_a_blocked_prefix_and_comes_last_without_a_rate() {
    let view = view("order = \"cost\"");
    let mobile = call(&view, "pbx", "+447512345678", MARCH);
    assert_eq!(mobile.tries, ["trader-out", "beta", "flat"], "nor does it cost what a shorter code does");
    assert_eq!(mobile.why_not("alpha"), "its rate deck blocks 447");
    let france = call(&view, "pbx", "+33123456789", MARCH);
    assert_eq!(france.tries, ["beta", "alpha", "trader-out", "flat"]);
    assert!(france.doubts("trader-out").contains("its rate deck has no rate for this number"));
    let earning = call(&self::view("margin = \"-0.02\""), "pbx", "+33123456789", MARCH);
    assert_eq!(earning.tries, ["alpha", "beta"]);
    assert_eq!(earning.why_not("trader-out"), "its rate deck has no rate for this number");
    // A customer without a price for a number calls as it did before there were margins.
    let america = call(&view, "pbx", "+12125550123", MARCH);
    assert_eq!(america.tries[0], "trader-out");
    assert!(america.doubts("trader-out").contains("the rate deck of acme has no rate for this number"));
    // Closed codes hold whatever the plan goes by.
    let priorities = self::view("");
    assert_eq!(call(&priorities, "pbx", "+447512345678", MARCH).tries, ["beta", "trader-out", "flat"]);
}

#[test]
fn destination_that_the_sell_deck_does_not_sell_is_rejected() {
    for plan in ["", "order = \"cost\"", "margin = \"0\""] {
        let outcome = call(&view(plan), "pbx", "+447012345678", MARCH);
        assert_eq!(outcome.refusal, Some(Refusal::DeniedCalled("price list")), "{plan}");
        assert_eq!(outcome.candidates[0].why, "its rate deck blocks 4470");
    }
    assert_eq!(call(&view(""), "unpriced", "+447012345678", MARCH).refusal, None, "others may sell it");
}

#[test]
fn a_route_that_earns_too_little_is_left_out() {
    // Sold at 0.02 a minute, bought at 0.018, 0.015 and 0.012.
    let tries = |margin: &str| call(&view(&format!("margin = \"{margin}\"")), "pbx", "+442012345678", MARCH);
    assert_eq!(tries("0").tries, ["alpha", "beta", "trader-out"]);
    assert_eq!(tries("0.005").tries, ["beta", "trader-out"], "as much as it has to is enough");
    let percent = tries("25%");
    assert_eq!(percent.tries, ["beta", "trader-out"]);
    assert_eq!(percent.why_not("alpha"), "it earns less than 25% of the price");
    assert_eq!(percent.money("alpha"), ("0.054 EUR", "0.006 EUR"));
    assert!(percent.why_not("flat").contains("no `buy_deck`"));
    assert_eq!(tries("0.01").refusal, Some(Refusal::NoTrunk("no trunk meets the margin")));
    assert_eq!(
        call(&view("margin = \"-0.01\""), "pbx", "+33123456789", MARCH).tries,
        ["alpha", "beta"],
        "a loss may be meant"
    );
    let unsold = call(&view("margin = \"0\""), "pbx", "+12125550123", MARCH);
    assert!(unsold.why_not("trader-out").contains("acme has no rate"), "{}", unsold.why_not("trader-out"));
}

#[test]
fn margin_applies_only_to_accounts_with_a_sell_deck() {
    let view = view("margin = \"0\"");
    assert_eq!(call(&view, "unpriced", "+442012345678", MARCH).tries, ["alpha", "beta", "trader-out", "flat"]);
}

/// Tables of a release that kept these columns, and did nothing by them.
#[test]
fn no_calls_are_lost_to_unset_settings() {
    const ALL_TRUNKS: [&str; 4] = ["alpha", "beta", "trader-out", "flat"];
    for plan in ["order = \"cost\"", "margin = \"0.001\"", "order = \"cost\"\nmargin = \"5%\""] {
        let text = TABLES.replace("PLAN", plan);
        let tries = |text: &str, called: &str| call(&view_of(text), "pbx", called, MARCH).tries;
        assert_eq!(tries(&text, "+4930123456"), ["flat"], "{plan}: no trunk of the route has a price list");
        assert_eq!(tries(&text, "112"), ALL_TRUNKS, "{plan}: nor has any list a price for help");
        // All carriers are paid in dollars, and there is no exchange rate.
        let foreign = ["alpha", "beta"].iter().fold(text.clone(), |text, deck| {
            let head = |currency: &str| format!("[[deck]]\nname = \"{deck}\"\ncurrency = \"{currency}\"");
            text.replace(&head("EUR"), &head("USD"))
        });
        let foreign = foreign.split("[[exchange]]").next().expect("the begin");
        assert_eq!(tries(foreign, "+442012345678"), ALL_TRUNKS, "{plan}");
        // Lists that wait for their prices.
        let empty = foreign.replace("rate = [", "rate = []\n#").replace("\n  {", "\n# {").replace("\n]", "\n# ]");
        assert_eq!(tries(&empty, "+442012345678"), ALL_TRUNKS, "{plan}");
    }
}

#[test]
fn where_no_trunk_has_a_price_list_priority_decides() {
    let view = view("order = \"cost\"");
    assert_eq!(call(&view, "pbx", "+4930123456", MARCH).tries, ["flat"]);
}

#[test]
fn a_partner_never_gets_its_own_call_back() {
    for plan in ["", "order = \"cost\""] {
        let text = TABLES.replace("PLAN", plan);
        let buys = text.replace("currency = \"USD\"\n\n", "currency = \"USD\"\nsell_deck = \"sell\"\n\n");
        let outcome = call(&view_of(&buys), "trader-in", "+442012345678", MARCH);
        assert!(!outcome.tries.contains(&"trader-out".to_owned()), "{plan}: {:?}", outcome.tries);
        assert!(outcome.why_not("trader-out").contains("hairpin"));
        let company = call(&view_of(&text), "trader-in", "+442012345678", MARCH);
        assert!(company.tries.contains(&"trader-out".to_owned()), "{plan}: a company calls by its own carriers");
    }
}

#[test]
fn applying_tables_warns_of_free_or_loss_making_rates_and_expiring_decks() {
    // France costs 0.075 for three minutes by the cheapest, and is sold for 0.06.
    let text = TABLES.replace("PLAN", "");
    let (view, document) = (view_of(&text), read(&text).expect("it reads"));
    let outcome = advice(&view, &document, Wall(MARCH.0 - 3 * 86_400_000));
    let [free, unsold, losing] = &outcome[..] else { panic!("one price ends, and another one follows: {outcome:#?}") };
    assert_eq!(free, "account free: its calls are not priced, because it has no `sell_deck` (and 1 more)");
    assert!(unsold.starts_with("plan world routes numbers that have no price for account acme (+1 and "), "{unsold}");
    assert_eq!(
        losing,
        "account acme: with plan world, calls to 33 always lose money: three minutes are sold for 0.06 EUR and cost at least 0.075"
    );
    let ends = text.replace("{ prefix = \"44\", rate = \"0.0180\", from = \"2026-03-01T00:00:00Z\" },", "");
    let outcome = advice(&view_of(&ends), &document, Wall(MARCH.0 - 3 * 86_400_000));
    assert_eq!(
        outcome[3],
        "deck alpha: its rate for 44 expires in 3 days with no successor; import the next rate sheet"
    );
    assert_eq!(advice(&view, &read("number = []").expect("it reads"), MARCH), [""; 0], "nobody asked for money");
    let pounds = text.replace("name = \"sell\"\ncurrency = \"EUR\"", "name = \"sell\"\ncurrency = \"GBP\"");
    assert_ne!(pounds, text, "the customer pays in another currency");
    let outcome = advice(&view_of(&pounds), &document, MARCH);
    assert!(outcome[1].starts_with("account acme: plan world cannot calculate margins"), "{outcome:?}");
    assert!(outcome[1].contains("to GBP"), "{outcome:?}");
}

#[test]
fn a_route_to_an_unsold_destination_warns_unless_refused_or_intended() {
    let is_reported = |text: &str| {
        let outcome = advice(&view_of(text), &read(text).expect("it reads"), MARCH);
        outcome.iter().any(|line| line.starts_with("plan world routes numbers that have no price for account acme"))
    };
    let text = |plan: &str| TABLES.replace("PLAN", plan);
    assert!(is_reported(&text("")) && is_reported(&text("order = \"cost\"")));
    assert!(!is_reported(&text("margin = \"0\"")));
    let free = "name = \"sell\"\ncurrency = \"EUR\"\nrate = [\n  { prefix = \"\", rate = \"0\" },";
    assert!(!is_reported(&text("").replace("name = \"sell\"\ncurrency = \"EUR\"\nrate = [", free)));
    let known = "prefix = \"44\"\ntrunks = [\"alpha\", \"beta\", \"trader-out\", \"flat\"]";
    let only_britain = text("").replace(&known.replace("44", ""), known);
    assert!(!is_reported(&only_britain), "Germany and Britain are sold");
}

#[test]
fn a_partner_is_found_by_the_name_in_its_certificate() {
    let trunk = "[[trunk]]\nname = \"t\"\n[trunk.ingress]\ncertificate = \"SIP.acme.example\"\n";
    let found = view_of(trunk).trunk_by_certificate("sip.acme.example").map(|trunk| trunk.name.to_string());
    assert_eq!(found.as_deref(), Some("t"));
    let twice = format!("{trunk}{}", trunk.replace("\"t\"", "\"u\""));
    assert!(crate::complaints(&twice)[0].contains("is also used by trunk `t`"));
    assert!(crate::complaints(&trunk.replace("SIP.", "*."))[0].contains("is not a valid host name"));
}

#[test]
fn quality_order_prefers_the_recent_best_and_demotes_failing_trunks() {
    let view = view("order = \"quality\"");
    assert!(view.goes_by_quality());
    let quality = CarrierRuntimeState::default();
    let note = |trunk: &str, country: &str, is_delivered: bool| {
        let finished = FinishedAttempt { is_delivered, talked_ms: None, pdd_ms: None, mos: 0.0 };
        (0..30).for_each(|_| quality.note(1, &trunk.into(), country.parse().expect("digits"), &finished, MARCH));
    };
    note("beta", "44", true);
    note("alpha", "44", false);
    // The route is the same one, for all the world.
    note("beta", "233", false);
    let origin = CallOrigin::Trunk(view.trunk("pbx").expect("a trunk"));
    let query = Query {
        origin,
        called: "+442012345678",
        caller: "",
        at: MARCH,
        seed: 0,
        explain: false,
        quality: Some(&quality),
    };
    let (planned, candidates) = view.explain(&query);
    let tries: Vec<_> = planned.expect("a plan").attempts.iter().map(|attempt| attempt.target.to_string()).collect();
    assert_eq!(tries, ["trunk beta", "trunk trader-out", "trunk flat", "trunk alpha"]);
    assert!(
        candidates.iter().any(|candidate| candidate.why.starts_with("alpha is tried last until 00:10 UTC")),
        "{candidates:#?}"
    );
    let ghana = view.plan(&Query { called: "+233244123456", ..query }).expect("a plan");
    let tries: Vec<_> = ghana.attempts.iter().map(|attempt| attempt.target.to_string()).collect();
    assert_eq!(tries, ["trunk alpha", "trunk trader-out", "trunk flat", "trunk beta"]);

    // A change of the tables is tried by what is known, too.
    let priorities = self::view("order = \"priority\"");
    let call = PastCall {
        trunk: "pbx".into(),
        caller: String::new(),
        called: "+442012345678".into(),
        started: MARCH,
        talked_ms: 60_000,
    };
    let tried = |view, quality| ReplayContext { view, at: MARCH, quality };
    let outcome = |quality| replay([tried(&priorities, quality), tried(&view, quality)], [call.clone()]);
    assert_eq!(outcome(&quality)[1], "1 via trunk beta instead of trunk alpha");
    assert_eq!(outcome(&CarrierRuntimeState::default())[0], "of 1 calls 0 would take another route");
}

#[test]
fn replay_of_past_calls_shows_the_effect_of_a_change() {
    let made = |called: &str| PastCall {
        trunk: "pbx".into(),
        caller: String::new(),
        called: called.into(),
        started: MARCH,
        talked_ms: 60_000,
    };
    let calls = || ["+442012345678", "+442012345679", "+33123456789", "+4930123456"].map(made);
    let (before, after) = (view("order = \"priority\""), view("order = \"cost\"\nmargin = \"0\""));
    let quality = CarrierRuntimeState::default();
    let replay = |after: &View, calls: Vec<PastCall>| {
        replay([&before, after].map(|view| ReplayContext { view, at: MARCH, quality: &quality }), calls)
    };
    // Two calls to Britain at 0.02, bought at 0.018 and then at 0.012. France always loses money, and Germany has no
    // known price.
    assert_eq!(
        replay(&after, calls().into()),
        [
            "of 4 calls 2 would take another route",
            "2 via trunk trader-out instead of trunk alpha",
            "1 would be refused: no trunk meets the margin",
            "cost 0 EUR, not 0.106",
            "cost 0.03 USD, not 0",
            "profit 0.016 EUR, not -0.046",
        ]
    );
    // Without a margin France goes by the cheapest, which charges 0.025 for what is sold at 0.02.
    let outcome = replay(&view("order = \"cost\""), calls().into());
    assert_eq!(
        outcome.last().map(String::as_str),
        Some("account acme: calls sold below cost: 1, with a total loss of 0.005 EUR")
    );
    assert_eq!(replay(&before, calls().into())[0], "of 4 calls 0 would take another route");
    assert!(replay(&before, Vec::new())[0].starts_with("there were no calls"));
}

#[test]
fn calls_that_are_replayed_share_trunks_by_their_weights() {
    let shared = |weights: [u32; 2]| {
        let [alpha, beta] = weights;
        let trunks = format!("[{{ trunk = \"alpha\", weight = {alpha} }}, {{ trunk = \"beta\", weight = {beta} }}]");
        view_of(
            &TABLES
                .replace("PLAN", "order = \"weight\"")
                .replace("[\"alpha\", \"beta\", \"trader-out\", \"flat\"]", &trunks),
        )
    };
    let made = |_| PastCall {
        trunk: "pbx".into(),
        caller: String::new(),
        called: "+442012345678".into(),
        started: MARCH,
        talked_ms: 60_000,
    };
    let quality = CarrierRuntimeState::default();
    let outcome = |after: [u32; 2]| {
        let views = [shared([1, 0]), shared(after)];
        replay(views.each_ref().map(|view| ReplayContext { view, at: MARCH, quality: &quality }), (0..1_000).map(made))
    };
    let moved = outcome([70, 30])[1].split(' ').next().and_then(|calls| calls.parse::<u32>().ok());
    assert!(moved.is_some_and(|calls| (250..350).contains(&calls)), "{moved:?}");
    assert_eq!(outcome([1, 0])[0], "of 1000 calls 0 would take another route");
}

#[test]
fn the_margin_of_a_short_call_catches_a_long_first_increment() {
    let number = "+442012345678";
    let plain = call(&view("margin = \"0\""), "pbx", number, MARCH);
    assert_eq!(plain.tries, ["alpha", "beta", "trader-out"]);
    let outcome = call(&view("margin = \"0\"\nshort_call_seconds = 6"), "pbx", number, MARCH);
    assert_eq!(outcome.tries, ["alpha", "trader-out"]);
    assert_eq!(outcome.why_not("beta"), "a call of 6 s would earn -0.013, which is below the margin");
    // An amount is per minute: alpha earns 0.002 and the trader 0.008.
    assert_eq!(call(&view("margin = \"0.002\"\nshort_call_seconds = 6"), "pbx", number, MARCH).tries, outcome.tries);
}

#[test]
fn the_sell_deck_of_a_trunk_decides_margin_and_blocked_prefixes() {
    let premium = "[[trunk]]\nname = \"premium\"\naccount = \"acme\"\n\
        ingress = { from = [\"192.0.2.1\"], tech_prefix = \"77\", plan = \"world\", sell_deck = \"premium\" }\n\
        [[deck]]\nname = \"premium\"\ncurrency = \"EUR\"\n\
        rate = [{ prefix = \"44\", rate = \"0.1\" }, { prefix = \"33\", closed = true }]\n";
    let view = view_of(&[&TABLES.replace("PLAN", "margin = \"50%\""), premium].concat());
    assert_eq!(call(&view, "pbx", "+442012345678", MARCH).refusal, Some(Refusal::NoTrunk("no trunk meets the margin")));
    assert_eq!(call(&view, "premium", "+442012345678", MARCH).money("alpha"), ("0.054 EUR", "0.246 EUR"));
    assert_eq!(call(&view, "premium", "+33123456789", MARCH).refusal, Some(Refusal::DeniedCalled("price list")));
}

#[test]
fn a_vendor_without_credit_is_skipped() {
    let (view, quality) = (view(""), CarrierRuntimeState::default());
    quality.exhausted.replace(["trader".into()].into());
    let origin = CallOrigin::Trunk(view.trunk("pbx").expect("a trunk"));
    let called = "+442012345678";
    let query = Query { origin, called, caller: "", at: MARCH, seed: 1, explain: false, quality: Some(&quality) };
    let (plan, candidates) = view.explain(&query);
    assert_eq!(plan.expect("other trunks").attempts.len(), 3);
    let skipped: Vec<_> = candidates.iter().filter(|candidate| !candidate.kept).collect();
    assert!(matches!(skipped[..], [one] if one.why.contains("our credit with trader is used up")), "{skipped:?}");
}

#[test]
fn a_change_of_rounding_reaches_the_cost_cache() {
    let before = view("order = \"cost\"");
    assert_eq!(call(&before, "pbx", "+442012345678", MARCH).money("beta").0, "0.045 EUR");
    let mut tables = before.tables().clone();
    let head = &before.deck("beta").expect("a deck").head;
    let rounding = schema::Rounding { amount: schema::Round::Up, decimals: 1, ..schema::Rounding::DEFAULT };
    let row = schema::Row::Deck(schema::Deck { rounding, ..schema::Deck::clone(head) }.into());
    let change = schema::Change { put: vec![row], delete: Vec::new() };
    tables.apply(&change).expect("valid");
    let after = View::rebuild(&before, &tables, &routing::IndexRebuildScope::by(&change), 2);
    assert_eq!(call(&after, "pbx", "+442012345678", MARCH).money("beta").0, "0.1 EUR");
}
