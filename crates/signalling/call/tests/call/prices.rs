//! A call's sell and buy rates are fixed when it begins.

use call::record::CdrRow;
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
sell_deck = "sell"

[[trunk]]
name = "ingress"
account = "acme"
[trunk.ingress]
from = ["192.0.2.1/32"]
plan = "retail"
caller_policy = "pass"

[[trunk]]
name = "egress"
[trunk.egress]
gateways = [ { address = "192.0.2.2:5060" } ]
buy_deck = "buy"

[[plan]]
name = "retail"
[[plan.route]]
prefix = ""
trunks = ["egress"]

[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "44", rate = "SOLD", initial = 60, next = 60 }, { prefix = "4420", rate = "0.0200" }]
[[deck]]
name = "buy"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.0100" }]
"#;

fn talking(number: &str) -> World {
    talking_by(&TABLES.replace("SOLD", "0.0300"), number)
}

fn talking_by(tables: &str, number: &str) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(tables);
    world.call(number);
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

/// The final row after the caller has hung up.
fn ended(mut world: World) -> CdrRow {
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    world.node.rows.pop().expect("a final row")
}

#[test]
fn each_side_is_charged_by_its_own_rate_deck() {
    let world = talking("447700900123");
    let opened = world.node.opened.last().expect("it is open").deal.clone();
    let row = ended(world);
    assert_eq!(row.deal, opened);
    let deal = row.deal.as_deref().expect("prices");
    let prefixes = [&deal.sold, &deal.bought].map(|side| side.expect("a price").prefix.to_string());
    assert_eq!((&*deal.payer, prefixes), ("acme", ["44".to_owned(), "44".into()]));
    let bill = row.bill();
    assert_eq!((bill.billed_seconds, bill.sell_amount.map(|amount| amount.to_string())), (60, Some("0.030000".into())));
    assert_eq!(bill.buy_billed_seconds, Some(row.duration_ms.div_ceil(1000)));
}

/// Another customer's trunk can also be the target of a route, and its cost is unknown.
#[test]
fn call_to_another_customer_has_its_whole_price_as_margin() {
    let other = "[[account]]\nname = \"globe\"\ncurrency = \"EUR\"\n\
                 [[number]]\nnumber = \"+442071230000\"\naccount = \"globe\"\nto = \"trunk:egress\"\n";
    let tables = TABLES.replace("SOLD", "0.0300").replace("buy_deck = \"buy\"\n", "");
    let tables = tables.replace("name = \"egress\"\n", "name = \"egress\"\naccount = \"globe\"\n") + other;
    let earned = |number| {
        let bill = ended(talking_by(&tables, number)).bill();
        assert!(bill.sell_amount.is_some_and(|amount| !amount.is_zero()));
        (bill.profit, bill.sell_amount)
    };
    let (profit, amount) = earned("442071230000");
    assert_eq!(profit, amount);
    assert_eq!(earned("442071230001").0, None);
}

#[test]
fn neither_new_prices_nor_a_takeover_change_those_of_a_call() {
    let mut world = talking("447700900123");
    world.node.view = view(&TABLES.replace("SOLD", "9.9900"));
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    let row = ended(world);
    assert_eq!(row.takeovers, 1);
    assert_eq!(row.bill().sell_rate.map(|rate| rate.to_string()).as_deref(), Some("0.0300"));
}

#[test]
fn an_unanswered_call_has_no_price() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::refuses(486)]);
    world.node.view = view(&TABLES.replace("SOLD", "0.0300"));
    world.call("447700900123");
    world.run_for(SECOND * 60);
    let row = world.node.rows.pop().expect("a final row");
    assert!(row.deal.is_none() && row.bill().billed_seconds == 0);
}
