//! Rates and routes by origin, jurisdiction and time band, and decks with a base.

use crate::affected::advice;
use crate::{complaints, read, tables_of, view_of};
use importer::date;
use routing::plan::{PastCall, ReplayContext, replay};
use routing::{CallOrigin, CallerId, CarrierRuntimeState, IndexRebuildScope, PlannedAttempts, Query, Refusal, View};
use schema::{ApplyScope, Change, Kind, RowKey, Tables};

const FRANCE: &str = "+33142685300";
const GERMANY: &str = "+493012345678";
const GHANA: &str = "+233244123456";
const VIENNA: &str = "+43151510123";
const MONDAY: &str = "2027-01-04T12:00:00Z";

const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", sell_deck = "sell" }]
zone = [{ name = "eea", prefixes = ["33", "43", "49"] }, { name = "de", prefixes = ["49"] }, { name = "paris", prefixes = ["331"] }]
state = [{ name = "NJ", prefixes = ["1201"] }, { name = "NY", prefixes = ["1212", "1201999"] }]
ported = [{ number = "+12015550199", lrn = "+12125550000" }]
band = [
  { name = "night", hours = "daily 20:00-08:00 Europe/Berlin" },
  { name = "sunday", hours = "Sun 00:00-24:00 Europe/Berlin" },
]
[[trunk]]
name = "pbx"
account = "acme"
ingress = { from = ["192.0.2.1"], plan = "world" }
[[trunk]]
name = "alpha"
egress = { gateways = ["192.0.2.2"], buy_deck = "alpha" }
#ALPHA
[[trunk]]
name = "flat"
egress = { gateways = ["192.0.2.3"], buy_deck = "flat" }
[[plan]]
name = "world"
order = "cost"
#PLAN
route = [
  { prefix = "", trunks = ["alpha", "flat"] },
  { prefix = "41", trunks = ["flat"], origin = "eea" },
  { prefix = "41", trunks = ["alpha"], origin = "de" },
  { prefix = "417", trunks = ["flat"], origin = "invalid" },
]
[[deck]]
name = "flat"
currency = "EUR"
rate = [{ prefix = "", rate = "0.05" }]
[[deck]]
name = "alpha"
currency = "EUR"
rate = [{ prefix = "", rate = "0.01" }, { prefix = "43", rate = "0.2", surcharge = true }, { prefix = "43", rate = "0", surcharge = true, origin = "eea" }]
[[deck]]
name = "list"
currency = "EUR"
rate = [
  { prefix = "43", rate = "0.30" },
  { prefix = "43", rate = "0.03", origin = "eea" },
  { prefix = "43", rate = "0.02", origin = "de" },
  { prefix = "43", rate = "0.50", origin = "invalid" },
  { prefix = "43664", rate = "0.04", origin = "paris" },
  { prefix = "44", rate = "0.10" },
  { prefix = "44", rate = "0.07", band = "night" },
  { prefix = "44", rate = "0.06", band = "sunday" },
  { prefix = "48", rate = "0.11" },
  { prefix = "485", rate = "0.12" },
  { prefix = "4870", closed = true },
  { prefix = "4871", closed = true },
  { prefix = "48", rate = "1", surcharge = true, origin = "invalid" },
  { prefix = "1", rate = "0.061", jurisdiction = "interstate" },
  { prefix = "1", rate = "0.062", jurisdiction = "intrastate" },
  { prefix = "1212", rate = "0.063", jurisdiction = "indeterminate" },
]
[[deck]]
name = "sell"
currency = "EUR"
base = "list"
rate = [{ prefix = "48", rate = "0.08", to = "2027-02-01" }, { prefix = "4871", rate = "0.9" }]
"#;

fn plan(view: &View, caller: CallerId, called: &str, at: &str) -> Result<PlannedAttempts, Refusal> {
    let (origin, at) = (CallOrigin::Trunk(view.trunk("pbx").expect("a trunk")), date(at).expect("a time"));
    view.plan_from(caller, &Query { origin, called, caller: "", at, seed: 1, explain: false, quality: None })
}

/// The sell rate with its origin class, or the refusal.
fn sold(view: &View, caller: &str, called: &str, at: &str) -> String {
    let plan = match plan(view, CallerId::presented(caller), called, at) {
        Ok(plan) => plan,
        Err(refusal) => return refusal.to_string(),
    };
    let deal = view.deal(&plan.attempts[0].sale("acme", date(at).expect("a time"))).expect("a deal");
    let tariff = deal.sold.expect("a sell rate");
    format!("{} {}", tariff.rate.normalize(), tariff.origin_class.map_or("-", |class| class.as_str()))
}

/// The trunks in order, each with the rate that it will bill.
fn bought(view: &View, caller: CallerId, called: &str) -> String {
    let plan = plan(view, caller, called, MONDAY).expect("a plan");
    let cost = |attempt: &routing::Attempt| {
        let deal = view.deal(&attempt.sale("acme", date(MONDAY).expect("a time"))).expect("a deal");
        format!("{} {}", attempt.target.trunk().expect("a trunk").name, deal.bought.expect("a cost").rate.normalize())
    };
    plan.attempts.iter().map(cost).collect::<Vec<_>>().join(", ")
}

#[test]
fn the_longest_prefix_wins_and_then_the_most_specific_zone() {
    let view = view_of(TABLES);
    for (caller, called, expected) in [
        (FRANCE, VIENNA, "0.03 eea"),
        (GERMANY, VIENNA, "0.02 de"),
        (GHANA, VIENNA, "0.3 -"),
        (FRANCE, "+436641234567", "0.04 paris"),
        (GERMANY, "+436641234567", "0.02 de"),
    ] {
        assert_eq!(sold(&view, caller, called, MONDAY), expected, "{caller} to {called}");
    }
}

#[test]
fn an_implausible_caller_id_is_in_no_zone() {
    let view = view_of(TABLES);
    for caller in
        ["", "alice", "+331", "+3314268530012345", "33142685300x", "+99912345678", "+11015550100", "+12011550100"]
    {
        assert_eq!(sold(&view, caller, VIENNA, MONDAY), "0.5 invalid", "{caller}");
    }
}

#[test]
fn jurisdiction_follows_the_lrn_and_a_missing_caller_id_does_not_make_a_call_interstate() {
    let view = view_of(TABLES);
    for (caller, called, expected) in [
        ("+12015550100", "+12015550101", "0.062 intrastate"),
        ("+12015550100", "+12125550101", "0.061 interstate"),
        ("+12015550100", "+12019990101", "0.061 interstate"),
        ("+12015550100", "+12015550199", "0.061 interstate"),
        ("+12015550199", "+12125550101", "0.062 intrastate"),
        (FRANCE, "+12125550101", "0.063 indeterminate"),
        ("", "+12015550101", "0.062 indeterminate"),
        ("+12015550100", "+13125550101", "0.062 indeterminate"),
    ] {
        assert_eq!(sold(&view, caller, called, MONDAY), expected, "{caller} to {called}");
    }
}

#[test]
fn bands_follow_local_time_and_the_shortest_wins() {
    let view = view_of(TABLES);
    for (at, expected) in [
        ("2027-01-04T18:59:59Z", "0.1 -"),
        ("2027-01-04T19:00:00Z", "0.07 -"),
        ("2027-07-05T18:00:00Z", "0.07 -"),
        // Summer time begins on this Sunday, which therefore ends an hour earlier in UTC.
        ("2027-03-27T23:00:00Z", "0.06 -"),
        ("2027-03-28T21:59:00Z", "0.06 -"),
        ("2027-03-28T22:00:00Z", "0.07 -"),
    ] {
        assert_eq!(sold(&view, FRANCE, "+442071230000", at), expected, "{at}");
    }
}

#[test]
fn an_exception_replaces_only_the_same_prefix_of_its_base() {
    let view = view_of(TABLES);
    for (caller, called, at, expected) in [
        (FRANCE, "+48221234567", MONDAY, "0.08 -"),
        (FRANCE, "+48221234567", "2027-02-01", "0.11 -"),
        (FRANCE, "+48501234567", MONDAY, "0.12 -"),
        (FRANCE, "+48701234567", MONDAY, "destination not allowed (price list)"),
        (FRANCE, "+48711234567", MONDAY, "0.9 -"),
        ("", "+48221234567", MONDAY, "1.08 invalid"),
    ] {
        assert_eq!(sold(&view, caller, called, at), expected, "{caller} to {called}");
    }
}

#[test]
fn lcr_and_margin_use_the_surcharged_cost() {
    let view = view_of(TABLES);
    assert_eq!(bought(&view, CallerId::presented(FRANCE), VIENNA), "alpha 0.01, flat 0.05");
    assert_eq!(bought(&view, CallerId::presented(GHANA), VIENNA), "flat 0.05, alpha 0.21");
    let view = view_of(&TABLES.replace("#PLAN", "margin = \"0.10\""));
    assert_eq!(bought(&view, CallerId::presented(GHANA), VIENNA), "flat 0.05");
}

#[test]
fn the_cost_follows_the_number_that_the_vendor_receives() {
    let (withheld, forged) = (CallerId::new(Some(FRANCE), None), CallerId::new(Some(FRANCE), Some(GHANA)));
    let (cheap, surcharged) = ("alpha 0.01, flat 0.05", "flat 0.05, alpha 0.21");
    for (alpha, caller, expected) in [
        ("", withheld, cheap),
        ("", forged, cheap),
        ("", CallerId::new(Some(GHANA), Some(FRANCE)), surcharged),
        ("", CallerId::new(Some("junk"), Some(FRANCE)), surcharged),
        ("numbering = { identity = [\"from\"] }", withheld, surcharged),
        ("numbering = { identity = [\"from\"] }", forged, surcharged),
        (
            "ingress = { from = [\"192.0.2.2\"], caller_policy = \"replace\", default_caller = \"+442071230000\" }",
            withheld,
            surcharged,
        ),
    ] {
        assert_eq!(bought(&view_of(&TABLES.replace("#ALPHA", alpha)), caller, VIENNA), expected, "{alpha} {caller:?}");
    }
}

#[test]
fn routes_are_chosen_by_origin_and_follow_a_changed_zone() {
    let view = view_of(TABLES);
    let route = |view: &View, caller: &str| bought(view, CallerId::presented(caller), "+41791234567");
    assert_eq!(
        [FRANCE, GERMANY, GHANA, ""].map(|caller| route(&view, caller)),
        ["flat 0.05", "alpha 0.01", "alpha 0.01, flat 0.05", "flat 0.05"]
    );
    let mut tables = view.tables().clone();
    let change = crate::change_of(&tables, "zone = [{ name = \"eea\", prefixes = [\"233\"] }]", ApplyScope::Merge);
    tables.apply(&change).expect("it applies");
    assert_eq!(route(&View::rebuild(&view, &tables, &IndexRebuildScope::by(&change), 2), GHANA), "flat 0.05");
}

#[test]
fn a_rate_is_explained_with_its_base_surcharge_and_rivals() {
    let (view, at) = (view_of(TABLES), date(MONDAY).expect("a time"));
    let reasons = |caller: &str, called: &str| {
        let plan = plan(&view, CallerId::presented(caller), called, MONDAY).expect("a plan");
        let sale = plan.attempts[0].sale("acme", at);
        view.describe_rate(&sale, &view.charges(&sale)[0])
    };
    assert_eq!(
        reasons("", "+48221234567"),
        [
            "rate: prefix \"48\" at 0.08",
            "plus surcharge: prefix \"48\" for origin=invalid at 1, from base deck list",
            "not prefix \"48\" at 0.11: the exception replaces it"
        ]
    );
    assert!(
        reasons(FRANCE, VIENNA)
            .contains(&"not prefix \"43\" for origin=de at 0.02: it does not match this call".into())
    );
    assert_eq!(
        view.describe_class(CallerId::presented("+12015550100"), "+12015550199", at),
        ["origin: +12015550100 is in no zone", "jurisdiction: interstate, from NJ to NY", "band: none"]
    );
}

#[test]
fn warnings_and_replay_see_a_loss_on_one_origin() {
    let text = TABLES.replace("rate = \"0.03\", origin", "rate = \"0.005\", origin");
    let (before, after, at) = (view_of(TABLES), view_of(&text), date(MONDAY).expect("a time"));
    let warnings = advice(&after, &read(&text).expect("it reads"), at).join("\n");
    assert!(warnings.contains("calls to 43 with origin=eea always lose money"), "{warnings}");
    let changes = routing::plan::repriced(&before, &after, "list", at, 10_000);
    let lines = changes.summary.into_iter().chain(changes.losses.into_iter().map(|loss| loss.text));
    let changes = lines.collect::<Vec<_>>().join("\n");
    assert!(changes.contains("that fall: 1 (43)") && changes.contains("account acme"), "{changes}");
    let quality = CarrierRuntimeState::default();
    let made = |caller: &str| PastCall {
        trunk: "pbx".into(),
        called: VIENNA.into(),
        caller: caller.into(),
        started: at,
        talked_ms: 60_000,
    };
    let lines =
        replay([&before, &after].map(|view| ReplayContext { view, at, quality: &quality }), [FRANCE, GHANA].map(made));
    assert!(lines.concat().contains("calls sold below cost: 1, with a total loss of 0.005 EUR"), "{lines:?}");
}

#[test]
fn replay_prices_each_call_in_the_band_of_its_start() {
    let (before, after) = (view_of(TABLES), view_of(&TABLES.replace("\"0.07\", band", "\"0.005\", band")));
    let (quality, at) = (CarrierRuntimeState::default(), date(MONDAY).expect("a time"));
    let made = |started: &str| {
        let started = date(started).expect("a time");
        PastCall {
            trunk: "pbx".into(),
            called: "+442071230000".into(),
            caller: FRANCE.into(),
            started,
            talked_ms: 60_000,
        }
    };
    let calls = ["2027-01-04T02:00:00Z", "2027-01-04T11:00:00Z"].map(made);
    let lines = replay([&before, &after].map(|view| ReplayContext { view, at, quality: &quality }), calls);
    assert!(lines.concat().contains("calls sold below cost: 1, with a total loss of 0.005 EUR"), "{lines:?}");
}

#[test]
fn qualified_rows_survive_export_storage_keys_and_urls() {
    let tables = tables_of(TABLES);
    assert_eq!(tables_of(&tables.to_toml()), tables);
    for key in tables.rows().map(|row| row.key()) {
        assert_eq!(RowKey::of_bytes(&key.to_bytes()).as_ref(), Some(&key));
        assert_eq!(RowKey::of_id(key.kind(), key.parent().map(|name| &**name), &key.id()).as_ref(), Some(&key));
    }
    let listed: Vec<RowKey> =
        tables.list((Kind::Rate, Some("list")), None, (None, None)).map(|row| row.key()).collect();
    assert!(listed.len() == 16 && listed.is_sorted() && listed.is_sorted_by_key(RowKey::to_bytes), "{listed:?}");
    let plain = RowKey::of_id(Kind::Rate, Some("d"), "44").expect("a key");
    assert_eq!(plain.to_bytes(), [&b"Ed\0\x44\0\0\0\0\0\0\x02"[..], &[0; 8]].concat(), "released keys stay");
    let change = Change {
        put: Vec::new(),
        delete: vec![RowKey::of_id(Kind::Rate, Some("list"), "43~origin=de").expect("a key")],
    };
    assert_eq!(change.lines(&tables), ["- rate list \"43\" origin=de"]);
    let mut after: Tables = tables.clone();
    after.apply(&change).expect("it applies");
    assert_eq!(tables.diff(&after), change);
}

#[test]
fn wrong_references_are_rejected() {
    for (from, to, expected) in [
        ("origin = \"paris\"", "origin = \"pariss\"", "names zone `pariss`, which does not exist"),
        ("band = \"night\"", "band = \"late\"", "names band `late`"),
        ("[\"flat\"], origin = \"eea\"", "[\"flat\"], origin = \"eu\"", "names zone `eu`"),
        ("name = \"list\"\n", "name = \"list\"\nbase = \"sell\"\n", "its own base: list -> sell -> list"),
        ("name = \"list\"\ncurrency = \"EUR\"", "name = \"list\"\ncurrency = \"USD\"", "its base `list` is in USD"),
        ("[\"1201\"]", "[\"1212\"]", "1212 is also in state NJ"),
        ("[\"1201\"]", "[\"201200\"]", "not a North American prefix"),
        ("name = \"de\"", "name = \"invalid\"", "reserved"),
        ("rate = \"0.2\", surcharge", "closed = true, surcharge", "a surcharge cannot have `closed`"),
    ] {
        let errors = complaints(&TABLES.replace(from, to)).join("\n");
        assert!(errors.contains(expected), "{to}: {errors}");
    }
    let mut tables = tables_of(TABLES);
    assert!(tables.apply(&Change { put: Vec::new(), delete: vec![RowKey::Zone("paris".into())] }).is_err());
}
