//! Peers in several countries and offices: short numbers, forwarding of missed calls, and conflicting settings.

use crate::{complaints, view_of};
use primitives::clock::Wall;
use routing::{CallOrigin, MissedCallReason, PlannedAttempts, Query, Refusal, View};

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "GBP"
plan = "world"
[account.numbering]
country = "GB"

[[account]]
name = "yankee"
currency = "USD"
plan = "world"
numbering = { country = "US" }

[[user]]
name = "ann"
account = "acme"
password = "p"
extension = "101"
caller = "+442071230101"
[[user]]
name = "bob"
account = "acme"
password = "p"
extension = "102"
[[user]]
name = "joe"
account = "yankee"
password = "p"
[[user]]
name = "old"
password = "p"
plan = "world"

[[trunk]]
name = "leeds"
account = "acme"
extensions = ["2xxx"]
[trunk.ingress]
from = ["192.0.2.1"]
deny = ["2"]
[trunk.egress]
gateways = [{ address = "192.0.2.1" }]

[[trunk]]
name = "carrier"
egress = { gateways = [{ address = "192.0.2.2" }] }
[[trunk]]
name = "delhi"
egress = { gateways = [{ address = "192.0.2.3" }] }
[[trunk]]
name = "german"
numbering = { country = "DE" }
egress = { gateways = [{ address = "192.0.2.4" }] }
[[trunk]]
name = "british"
numbering = { country = "GB" }
egress = { gateways = [{ address = "192.0.2.5" }] }

[[plan]]
name = "world"
[[plan.route]]
prefix = ""
trunks = ["german", "british"]
[[plan.route]]
prefix = "1"
trunks = ["carrier"]
[[plan.route]]
prefix = "91"
trunks = ["delhi"]
[[plan.route]]
prefix = "911"
trunks = ["carrier"]
[[plan.route]]
prefix = "118"
trunks = ["carrier"]

[[number]]
number = "+442071230101"
account = "acme"
to = "user:ann"
on_busy = "user:bob"
on_no_answer = "trunk:leeds"
on_unreachable = "trunk:carrier"
on_failure = "trunk:german"
[[number]]
number = "+442071230102"
account = "acme"
to = "number:+442071230101"
on_busy = "trunk:british"

[[screen]]
name = "emergency"
emergency = [
  { number = "112", trunks = ["german"], country = "DE" },
  { number = "112", trunks = ["british"], country = "GB" },
  { number = "999", trunks = ["british"], country = "GB" },
  { number = "911", trunks = ["carrier"], country = "US" },
]
"#;

fn plan(view: &View, from: &str, called: &str) -> Result<PlannedAttempts, Refusal> {
    let origin = match view.trunk(from) {
        Some(trunk) => CallOrigin::Trunk(trunk),
        None => CallOrigin::User(view.user(from).expect("a trunk or a user")),
    };
    view.plan(&Query { origin, called, caller: "", at: Wall(0), seed: 1, explain: false, quality: None })
}

fn tries(view: &View, from: &str, called: &str) -> Vec<String> {
    match plan(view, from, called) {
        Ok(plan) => plan.attempts.iter().map(|attempt| format!("{} {}", attempt.target, attempt.called)).collect(),
        Err(refusal) => vec![refusal.to_string()],
    }
}

#[test]
fn short_numbers_lead_to_lines_and_offices_of_the_same_account() {
    let view = view_of(TABLES);
    assert_eq!(tries(&view, "leeds", "102"), ["user bob 102"], "though 2 is denied and there is no plan");
    assert_eq!(tries(&view, "ann", "2104"), ["trunk leeds 2104"]);
    assert_eq!(tries(&view, "ann", "101")[0], "user ann +442071230101", "by her number, which says what becomes of it");
    assert_eq!(plan(&view, "leeds", "2104").expect_err("its own"), Refusal::UnknownNumber);
    assert_eq!(tries(&view, "joe", "102"), ["no route to the called number"], "it is a number of another company");
}

#[test]
fn emergency_calls_go_to_the_services_of_the_callers_country() {
    let view = view_of(TABLES);
    for (from, called, trunk) in [
        ("ann", "112", "trunk british 112"),
        ("ann", "+112", "trunk british 112"),
        ("ann", "+44999", "trunk british 999"),
        ("ann", "urn:service:sos", "trunk british 112"),
        ("joe", "911", "trunk carrier 911"),
        ("joe", "urn:service:sos.fire", "trunk carrier 911"),
        ("old", "112", "trunk german 112"),
        ("ann", "911", "trunk british 112"),
        ("joe", "+112", "trunk carrier 911"),
    ] {
        assert_eq!(tries(&view, from, called), [trunk], "{from} {called}");
        assert!(plan(&view, from, called).expect("a plan").emergency);
    }
}

#[test]
fn emergency_number_never_becomes_that_of_another_country() {
    let (rows, _) = TABLES.split_once("emergency = [").expect("the screen comes last");
    let german = "emergency = [{ number = '110', trunks = ['german'] }, { number = '112', trunks = ['german'] }]";
    let view = view_of(&format!("{rows}{german}"));
    for (from, called, sent) in [
        ("joe", "911", "911"),
        ("joe", "999", "911"),
        ("joe", "urn:service:sos", "911"),
        ("joe", "urn:service:sos.fire", "911"),
        ("ann", "999", "112"),
        ("ann", "urn:service:sos", "112"),
    ] {
        assert_eq!(tries(&view, from, called), [format!("trunk german {sent}")], "{from} {called}");
        assert!(plan(&view, from, called).expect("a plan").emergency);
    }
}

#[test]
fn route_for_911_does_not_match_delhi_numbers() {
    let view = view_of(TABLES);
    assert_eq!(tries(&view, "old", "+911123456789"), ["trunk delhi +911123456789"]);
    assert_eq!(tries(&view, "old", "911"), ["trunk carrier 911"]);
}

#[test]
fn a_short_number_means_nothing_in_another_country() {
    let view = view_of(TABLES);
    assert_eq!(tries(&view, "ann", "118500"), ["trunk carrier 118500"]);
    assert_eq!(tries(&view, "ann", "150"), ["trunk british 150"], "neither North America nor Germany");
    assert_eq!(
        tries(&view, "old", "150"),
        ["trunk carrier 150"],
        "who does not say where it is has any digits in its plan"
    );
}

#[test]
fn a_missed_call_is_forwarded_by_its_reason() {
    let view = view_of(TABLES);
    let plan = plan(&view, "old", "+442071230101").expect("a plan");
    let names: Vec<_> = plan.attempts.iter().map(|attempt| attempt.target.to_string()).collect();
    assert_eq!(names, ["user ann", "user bob", "trunk leeds", "trunk carrier", "trunk german"]);
    assert_eq!((plan.attempts[0].ring_seconds, plan.attempts[1].ring_seconds), (Some(30), None));
    let next = |failed: usize, why| {
        let stands_in = |next: &usize| {
            view.stands_in("+442071230101", &plan.attempts[failed], &plan.attempts[*next], why) == Some(true)
        };
        (failed + 1..plan.attempts.len()).find(stands_in)
    };
    assert_eq!(next(0, Some(MissedCallReason::Busy)), Some(1));
    assert_eq!(next(0, Some(MissedCallReason::NoAnswer)), Some(2));
    assert_eq!(next(0, Some(MissedCallReason::Unreachable)), Some(3));
    assert_eq!(next(0, None), None, "what is refused for another reason is refused");
    assert_eq!(next(1, Some(MissedCallReason::Unreachable)), Some(4), "who stands in is not there either");
    assert_eq!(next(4, Some(MissedCallReason::Unreachable)), None);
    // Another number that leads there has its own word for those that are busy.
    let plan = self::plan(&view, "old", "+442071230102").expect("a plan");
    let last = plan.attempts.last().expect("one");
    assert_eq!(last.target.to_string(), "trunk british");
    assert_eq!(view.stands_in("+442071230102", &plan.attempts[0], last, Some(MissedCallReason::Busy)), Some(true));
    assert_eq!(view.stands_in("+442071230102", &plan.attempts[0], last, Some(MissedCallReason::NoAnswer)), Some(false));
}

#[track_caller]
fn complains(text: &str, line: u32, words: &[&str]) {
    let messages = complaints(text);
    assert_eq!(messages.len(), 1, "{messages:#?}");
    assert!(messages[0].starts_with(&format!("t.toml:{line}: ")), "{messages:#?}");
    for words in words {
        assert!(messages[0].contains(words), "{words}: {messages:#?}");
    }
}

const ACCOUNT: &str = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n[account.numbering]\ncountry = \"US\"\n";

#[test]
fn rules_that_contradict_each_other_are_refused_with_both_lines() {
    let user = |more: &str| format!("{ACCOUNT}[[user]]\nname = \"u\"\naccount = \"a\"\npassword = \"p\"\n{more}");
    complains(
        &user("[user.numbering]\ndials = [\"national\", \"e164\"]\n"),
        11,
        &["in US, 10 digits may be `national` or `e164`", "`country` in t.toml:5", "leave one"],
    );
    complains(
        &user("[user.numbering]\narea_code = \"1202\"\n"),
        11,
        &["`area_code` is \"1202\"", "t.toml:5", "without the \"1\""],
    );
    let second =
        "extension = \"101\"\n[[user]]\nname = \"v\"\naccount = \"a\"\npassword = \"p\"\nextension = \"101\"\n";
    complains(
        &user(second),
        15,
        &["extension `101` routes to this row and overlaps `101`, which routes to user u", "`extension` in t.toml:10"],
    );
    let screen = "extension = \"911\"\n[[trunk]]\nname = \"t\"\negress = { gateways = [{ address = \"h\" }] }\n\
                  [[screen]]\nname = \"s\"\nemergency = [{ number = \"911\", trunks = [\"t\"] }]\n";
    complains(&user(screen), 10, &["the emergency number 911", "t.toml:14"]);
}

#[test]
fn settings_that_need_a_country_are_rejected_without_one() {
    let account = ACCOUNT.replace("country = \"US\"", "");
    for (line, field) in
        [("area_code = \"20\"", "area_code"), ("called = \"national\"", "called"), ("dials = [\"nsn\"]", "dials")]
    {
        complains(&format!("{account}{line}\n"), 6, &[&format!("`{field}` has no effect"), "write `country"]);
    }
    assert_eq!(complaints(&format!("{account}called = \"e164\"\ndials = [\"e164\"]\n")), [] as [&str; 0]);
    let trunk = "[[trunk]]\nname = \"t\"\n[trunk.numbering]\nidentity = [\"asserted\"]\n[trunk.egress]\ngateways = [{ address = \"h\" }]\n";
    complains(trunk, 4, &["leaves out `from`"]);
    complains(
        "[[trunk]]\nname = \"t\"\nextensions = [\"2xx\"]\negress = { gateways = [{ address = \"h\" }] }\n",
        3,
        &["write `account`"],
    );
}

#[test]
fn assistant_reaches_the_user_that_forwards_to_it() {
    let user = |name: &str| format!("[[user]]\nname = '{name}'\naccount = 'acme'\npassword = 'x'\n");
    let users = ["assistant", "colleague", "boss"].map(user).concat();
    let view = view_of(&format!("{TABLES}{users}extension = '109'\nforward_to = 'user:assistant'"));
    for (from, reached) in [("assistant", "user boss "), ("colleague", "user assistant ")] {
        let attempts = tries(&view, from, "109");
        assert!(attempts.len() == 1 && attempts[0].starts_with(reached), "{attempts:?}");
    }
}
