//! Allowed countries and the maximum rate on every kind of leg, and numbers that resemble extensions.

use crate::{read, view_of};
use primitives::clock::Wall;
use routing::{CallOrigin, CallerId, PlannedAttempts, Query, Refusal, View};

const CALL_TIME: Wall = Wall(1_795_258_800_000);
const PARIS: &str = "+33123456789";
const COUNTRY_REFUSAL: Option<Refusal> = Some(Refusal::DeniedCalled("allowed countries"));
const RATE_REFUSAL: Option<Refusal> = Some(Refusal::DeniedCalled("maximum rate"));
const TABLES: &str = r#"
plan = [{ name = "all", route = [{ prefix = "", trunks = ["carrier"] }, { prefix = "277", trunks = ["carrier"] }] }]
screen = [{ name = "s", emergency = [{ number = "999", country = "GB", trunks = ["carrier"] }] }]
group = [{ name = "g", account = "acme", members = ["number:+33123456789"] }]
trunk = [{ name = "carrier", ingress.from = ["192.0.2.2"], egress.gateways = ["192.0.2.2:5060"] }]
number = [
  { number = "+442079460001", account = "acme", to = "user:ann", on_busy = "number:+33123456789" },
  { number = "+442079460002", account = "acme", to = "number:+33123456789" },
  { number = "+442079460003", account = "acme", to = "group:g" },
  { number = "+33199000000", account = "other", to = "user:eve" },
]
[[deck]]
name = "sell"
currency = "EUR"
rate = [{ prefix = "44", rate = "0.01" }, { prefix = "33", rate = "0.10" }, { prefix = "49", rate = "0", connect_fee = "2" }]
[[account]]
name = "other"
currency = "EUR"
[[account]]
name = "acme"
currency = "EUR"
plan = "all"
sell_deck = "sell"
numbering.country = "GB"
ACCOUNT
[[user]]
name = "eve"
account = "other"
password = "p"
[[user]]
name = "ann"
account = "acme"
password = "p"
USER
"#;

fn tables(account: &str, user: &str) -> String {
    TABLES.replace("ACCOUNT", account).replace("USER", user)
}

fn query<'a>(view: &'a View, from: &str, called: &'a str) -> Query<'a> {
    let trunk = view.trunk(from).map(|trunk| CallOrigin::Trunk(trunk));
    let origin = trunk.unwrap_or_else(|| CallOrigin::User(view.user(from).expect("a user")));
    Query { origin, called, caller: "", at: CALL_TIME, seed: 1, explain: false, quality: None }
}

fn plan(view: &View, from: &str, called: &str) -> Result<PlannedAttempts, Refusal> {
    view.plan(&query(view, from, called))
}

#[test]
fn every_kind_of_leg_is_restricted() {
    for (account, user, refusal) in [
        ("countries = ['FR']\nmax_rate = '0.10'", "countries = ['FR', 'DE']", None),
        ("countries = ['DE']\ncustomer_countries = ['FR']", "", COUNTRY_REFUSAL),
        ("countries = ['FR']\ncustomer_countries = ['DE']", "", COUNTRY_REFUSAL),
        ("countries = ['FR']", "countries = ['GB']", COUNTRY_REFUSAL),
        ("max_rate = '0.09'", "", RATE_REFUSAL),
        ("max_rate = '1'", "max_rate = '0.09'", RATE_REFUSAL),
    ] {
        let view = view_of(&tables(account, user));
        let domestic = plan(&view, "ann", "+441632960001").expect("its own country is allowed");
        let inbound = plan(&view, "carrier", "+442079460001").expect("the phone rings");
        assert_eq!(inbound.attempts.len(), 1 + usize::from(refusal.is_none()), "on busy: {account} {user}");
        let (answered, to) = (inbound.attempts[0].answered("").expect("a DID"), format!("number:{PARIS}"));
        let (caller, ann) = (query(&view, "carrier", "+442079460001"), query(&view, "ann", PARIS));
        for (way, outcome) in [
            ("dialled", view.plan(&ann).err()),
            ("on-net", plan(&view, "ann", "+33199000000").err()),
            (
                "onward",
                view.plan_onward(
                    CallerId::default(),
                    Default::default(),
                    &caller,
                    &answered,
                    &to.parse().expect("valid"),
                )
                .err(),
            ),
            ("carrier's 3xx", view.carrier_redirect(ann.origin, &domestic.attempts[0], PARIS, CALL_TIME).err()),
        ] {
            assert_eq!(outcome, refusal, "{way}: {account} {user}");
        }
        for did in ["+442079460002", "+442079460003"] {
            assert_eq!(plan(&view, "carrier", did).err(), refusal.clone().filter(|_| user.is_empty()), "{account}");
        }
    }
}

#[test]
fn unusual_numbers_and_rates_do_not_evade_restrictions() {
    for (account, called, refusal) in [
        ("countries = ['US']", "+12025550123", None),
        ("countries = ['US']", "+18765550123", COUNTRY_REFUSAL),
        ("countries = ['US']", "+88216012345", COUNTRY_REFUSAL),
        ("countries = ['US']", "118500", None),
        ("countries = ['US']", "+80012345678", None),
        ("countries = ['US']", "+80812345678", COUNTRY_REFUSAL),
        ("max_rate = '1'", "+80012345678", Some(Refusal::Unpriced)),
        ("max_rate = '1'", "+4930123456", RATE_REFUSAL),
        ("max_rate = '1'", "111", None),
        ("max_rate = '1'", "116123", None),
        ("max_rate = '1'", "118500", Some(Refusal::Unpriced)),
        ("max_rate = '1'", "+88216012345", Some(Refusal::Unpriced)),
    ] {
        assert_eq!(plan(&view_of(&tables(account, "")), "ann", called).err(), refusal, "{account} {called}");
    }
}

#[test]
fn emergency_calls_are_not_restricted_even_if_no_screen_lists_them() {
    let user = "numbering.country = 'CH'\nextension = '101'";
    let view = view_of(&tables("countries = ['GB']\nmax_rate = '0'", user));
    for called in ["112", "144", "+41144"] {
        assert_eq!(plan(&view, "ann", called).err(), None, "{called}");
    }
}

#[test]
fn a_listed_emergency_call_and_the_callback_pass_all_restrictions() {
    let strictest = "countries = ['FR']\nmax_rate = '0'";
    let view = view_of(&tables(strictest, strictest));
    assert!(plan(&view, "ann", "999").expect("routed").emergency);
    assert_eq!(plan(&view, "carrier", "+442079460001").err(), None);
}

#[test]
fn mistyped_extension_is_not_sent_to_the_carrier() {
    for (extension, mistyped, public) in [
        ("201", ["209", "2011", "309"], ["277", "109", "1471"]),
        ("102", ["109", "10", "1022"], ["111", "105", "118500"]),
    ] {
        let view = view_of(&tables("", &format!("extension = '{extension}'")));
        for called in mistyped {
            assert_eq!(plan(&view, "ann", called).err(), Some(Refusal::UnknownNumber), "{called}");
        }
        for called in public {
            assert_eq!(plan(&view, "ann", called).err(), None, "{called}");
        }
    }
}

#[test]
fn extension_does_not_take_emergency_calls() {
    for (number, is_emergency) in [("911", true), ("112", true), ("9999", false)] {
        let text = tables("", &format!("extension = '{number}'"));
        let view = view_of(&text);
        assert_eq!(plan(&view, "ann", number).expect("routed").emergency, is_emergency, "{number}");
        let warnings = view.tables().doubts(&read(&text).expect("it reads"));
        assert_eq!(warnings.iter().any(|line| line.contains("collides with")), is_emergency, "{warnings:?}");
    }
}
