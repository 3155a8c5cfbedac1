//! Ring groups and menus: their validation, and how a route through them is explained.

use crate::{complaints, tables_of, view_of};
use primitives::clock::Wall;
use routing::{CallOrigin, Query};

/// Two Wednesdays at 13:30 UTC, which is 09:30 and 08:30 in New York.
const SUMMER: Wall = Wall(1_782_912_600_000);
const WINTER: Wall = Wall(1_796_218_200_000);

const TABLES: &str = r#"
account = [{ name = "acme", currency = "EUR", plan = "retail" }]
trunk = [{ name = "alpha", egress = { gateways = ["192.0.2.2"] } }]
plan = [{ name = "retail", route = [{ prefix = "44", trunks = ["alpha"] }] }]
screen = [{ name = "premium", block_called = ["449"] }]
user = [
  { name = "alice", account = "acme", password = "correct horse" },
  { name = "bob", account = "acme", password = "battery staple" },
]
number = [
  { number = "+442071230001", to = "group:sales" },
  { number = "+442071230002", to = "menu:main" },
  { number = "+442071230003", to = "user:bob", on_no_answer = "announcement:no-credit" },
]

[[group]]
name = "sales"
account = "acme"
members = ["user:alice", "number:+442071230003", "number:+447700900123", "number:+442071230002"]
on_failure = "user:bob"

[[menu]]
name = "main"
account = "acme"
prompt = "no-credit"
options = [{ digits = "1", to = "group:sales" }, { digits = "9#", to = "number:+449090000000" }]
hours = "Mon-Fri 09:00-17:00 America/New_York"
on_closed = "user:bob"
"#;

/// The explanation of a call from alice, one line per candidate.
fn explained(called: &str, at: Wall) -> Vec<String> {
    let view = view_of(TABLES);
    let origin = CallOrigin::User(view.user("alice").expect("a user"));
    let (_, candidates) =
        view.explain(&Query { origin, called, caller: "", at, seed: 0, explain: true, quality: None });
    let line = |one: &routing::Candidate| {
        format!("{} {} by {}: {}", if one.kept { '+' } else { '-' }, one.what, one.by, one.why)
    };
    candidates.iter().map(|candidate| line(candidate).replace("+44207123", "")).collect()
}

#[test]
fn members_are_explained_and_their_own_forwarding_is_ignored() {
    let expected = [
        "+ group sales by number 0001: its members ring at once, for 20 s",
        "- user alice by number 0001 group sales member 1: it is the caller",
        "+ user bob by number 0003: attempt 1, calling 0003",
        "+ trunk alpha by number 0001 group sales member 3 plan retail prefix \"44\": attempt 2, calling +447700900123",
        "- menu:main by number 0002: it cannot be a member of a group",
        "+ user bob by number 0001 group sales on failure: attempt 3, calling 0001",
    ];
    assert_eq!(explained("+442071230001", SUMMER), expected);
}

#[test]
fn menu_is_open_by_local_time_and_each_option_is_explained() {
    let open = [
        "+ menu main by number 0002: attempt 1, calling 0002",
        "+ group sales by menu main digits 1: user bob, calling 0003, and 2 more",
        "- number +449090000000 by menu main digits 9#: destination not allowed (screen)",
    ];
    assert_eq!(explained("+442071230002", SUMMER), open);
    let closed = [
        "- menu main by number 0002: closed: open Mon-Fri 09:00-17:00 America/New_York",
        "+ user bob by number 0002 menu main when closed: attempt 1, calling 0002",
    ];
    assert_eq!(explained("+442071230002", WINTER), closed);
}

#[test]
fn ring_time_of_a_did_replaces_that_of_its_group() {
    for (key, seconds) in [("ring_seconds = 7", 7), ("on_no_answer = 'user:bob'", 20)] {
        let view = view_of(&TABLES.replace("0001\",", &format!("0001\", {key},")));
        let (origin, called) = (CallOrigin::User(view.user("alice").expect("a user")), "+442071230001");
        let plan = view.plan(&Query { origin, called, caller: "", at: SUMMER, seed: 0, explain: false, quality: None });
        let members = plan.expect("a plan").attempts.into_iter().filter(|attempt| attempt.member.is_some());
        assert_eq!(Vec::from_iter(members.map(|attempt| attempt.ring_seconds)), [Some(seconds); 2], "{key}");
    }
}

#[test]
fn export_keeps_groups_and_menus() {
    let tables = tables_of(TABLES);
    let again = tables_of(&tables.to_toml());
    assert_eq!((again.groups(), again.menus()), (tables.groups(), tables.menus()));
}

#[test]
fn errors_and_loops_are_refused() {
    for (right, wrong, expected) in [
        ("on_failure = \"user:bob\"", "on_failure = 'group:sales'", "into a loop"),
        ("on_closed = \"user:bob\"", "on_closed = 'menu:main'", "into a loop"),
        ("on_closed = \"user:bob\"", "", "`hours` needs `on_closed`"),
        ("on_closed = \"user:bob\"", "on_closed = 'plan:retail'", "names no number"),
        ("[\"user:alice\"", "['menu:main'", "cannot be a member"),
        ("[\"user:alice\"", "['user:alise'", "did you mean `alice`"),
        ("\"9#\"", "'1'", "two options have the digits"),
        ("\"9#\"", "'x'", "cannot be pressed"),
        ("prompt = \"no-credit\"", "prompt = 'welcome'", "announcement `welcome`, which does not exist"),
    ] {
        let found = complaints(&TABLES.replace(right, wrong));
        assert!(matches!(&found[..], [only] if only.contains(expected)), "{wrong}: {found:?}");
    }
}
