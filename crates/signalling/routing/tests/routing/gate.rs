//! Forwarded and ported numbers are screened and priced like dialled ones.

use crate::view_of;
use primitives::clock::Wall;
use routing::{CallOrigin, CallerId, ExternalCallHints, Query, Refusal};
use schema::Ported;

const DID: &str = "+12025550100";
const TABLES: &str = r#"
account = [
  { name = "acme", currency = "USD", billing = "prepaid", plan = "all" },
  { name = "carrier", currency = "USD", credit_limit = "1" },
]
plan = [{ name = "all", route = [{ prefix = "", trunks = ["carrier"] }] }]
screen = [{ name = "s", block_called = ["1976"] }]
group = [{ name = "g", account = "acme", members = ["number:+13035550123"] }]
number = [{ number = "+12025550100", account = "acme", to = "TO" }]
[[trunk]]
name = "pbx"
account = "acme"
ingress = { from = ["192.0.2.1"], plan = "all", KEYS }
[[trunk]]
name = "carrier"
account = "carrier"
ingress = { from = ["192.0.2.2"] }
egress = { gateways = ["192.0.2.2:5060"] }
[[deck]]
name = "sell"
currency = "USD"
rate = [
  { prefix = "1", rate = "1" },
  { prefix = "1303", rate = "2" },
  { prefix = "1876", rate = "9" },
  { prefix = "1900", closed = true },
]
"#;
const PRICED: &str = "sell_deck = 'sell'";

/// The payer and the sell prefix of a call. `keys` are those of the PBX, and `to` is the DID's.
fn sold(keys: &str, to: &str, from: &str, called: &str, lrn: &str) -> Result<String, Refusal> {
    let view = view_of(&TABLES.replace("KEYS", keys).replace("TO", to));
    let (origin, at) = (CallOrigin::Trunk(view.trunk(from).expect("a trunk")), Wall(1_795_258_800_000));
    let query = Query { origin, called, caller: "", at, seed: 1, explain: false, quality: None };
    let ported = lrn.parse().ok().map(|lrn| Ported { number: called.parse().expect("E.164"), lrn });
    let plan =
        view.plan_with(CallerId::default(), ExternalCallHints { ported, ..ExternalCallHints::default() }, &query)?;
    let deal = view.deal(&plan.attempts[0].sale(origin.account().expect("an account"), at)).expect("a deal");
    Ok(format!("{} {}", deal.payer, deal.sold.expect("a sell rate").prefix))
}

#[test]
fn forwarding_has_the_price_and_the_blocks_of_a_dialled_call() {
    for (keys, expected) in [
        (PRICED, Ok("acme 1303".to_owned())),
        ("deny = []", Err(Refusal::Unpriced)),
        ("sell_deck = 'sell', deny = ['1303']", Err(Refusal::DeniedCalled("deny"))),
        ("sell_deck = 'sell', allow = ['1202']", Err(Refusal::DeniedCalled("allow"))),
    ] {
        assert_eq!(sold(keys, "group:g", "pbx", "+13035550123", ""), expected, "{keys}");
        assert_eq!(sold(keys, "number:+13035550123", "carrier", DID, ""), expected, "{keys}");
        assert_eq!(sold(keys, "group:g", "carrier", DID, "").ok(), expected.clone().ok(), "{keys}");
        let view = view_of(&TABLES.replace("KEYS", keys).replace("TO", "number:+13035550123"));
        let defects = routing::plan::essential::defective_calls(
            &view,
            &routing::plan::essential::RoutingOnly,
            Wall(1_795_258_800_000),
        );
        assert_eq!(
            defects.iter().any(|it| it.to == "+13035550123" && it.defect.is_failure()),
            expected.is_err(),
            "{keys}"
        );
    }
}

#[test]
fn did_is_not_sent_back_to_its_carrier_under_the_same_number() {
    assert_eq!(sold(PRICED, "plan:all", "carrier", DID, ""), Err(Refusal::NoRoute));
}

#[test]
fn lrn_opens_no_blocked_number_and_changes_no_country() {
    for (called, lrn, expected) in [
        ("+14155550123", "+13035550000", Ok("acme 1303")),
        ("+18765550123", "+13035550000", Ok("acme 1876")),
        ("+14155550123", "+19765550000", Err("screen")),
        ("+14155550123", "+17125550000", Err("deny")),
        ("+19005550123", "+13035550000", Err("price list")),
    ] {
        let sold = sold("sell_deck = 'sell', deny = ['1712']", "group:g", "pbx", called, lrn);
        assert_eq!(sold, expected.map(str::to_owned).map_err(Refusal::DeniedCalled), "{called} {lrn}");
    }
}
