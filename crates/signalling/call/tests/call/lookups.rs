//! External lookups and routing numbers from peers: their effect on the route, the price, the INVITE and the CDR.

use crate::payers::charged;
use call::inquiry::ExternalQueryReply;
use lookup::{Answer, Failure, Outcome};
use sip::{Message, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALPHA: usize = 1;
const BRAVO: usize = 2;
const DIP: usize = 3;
const DIALLED: &str = "+12025550122";
const LRN: &str = "+13035550000";

/// The caller is at 192.0.2.1. `KEYS` stands for further keys of its trunk.
const TABLES: &str = r#"
account = [{ name = "acme", currency = "USD", sell_deck = "sell" }]
trunk = [
  { name = "pbx", account = "acme", KEYS ingress = { from = ["192.0.2.1"], plan = "us" } },
  { name = "alpha", egress = { gateways = ["192.0.2.2:5060"], buy_deck = "sell" } },
  { name = "bravo", egress = { gateways = ["192.0.2.3:5060"] } },
  { name = "dip", egress = { gateways = ["192.0.2.4:5060"] } },
]
screen = [{ name = "e", emergency = [{ number = "911", trunks = ["alpha"] }] }]
[[plan]]
name = "us"
route = [
  { prefix = "1202", trunks = ["alpha"] },
  { prefix = "1303", trunks = ["bravo"] },
  { prefix = "1404", trunks = ["dip", "alpha"] },
  { prefix = "1976", trunks = ["bravo"] },
]
[[deck]]
name = "sell"
currency = "USD"
rate = [{ prefix = "1", rate = "0.01" }, { prefix = "1303", rate = "0.03" }, { prefix = "1976", closed = true }]
"#;

fn lookup(name: &str, keys: &str) -> String {
    format!("[[lookup]]\nname = '{name}'\nurl = 'sip:192.0.2.9'\n{keys}\n")
}

/// A switch whose lookups get these outcomes; `None` for one that gets none.
fn world(lookups: &str, outcomes: impl IntoIterator<Item = Option<Outcome>>) -> World {
    let mut world = World::new(4, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 3]);
    world.node.view = view(&(TABLES.replace("KEYS", "") + lookups));
    world.node.policy.replies = outcomes.into_iter().map(|outcome| outcome.map(ExternalQueryReply::Lookup)).collect();
    world
}

fn call(mut world: World, number: &str) -> World {
    world.call(number);
    world.run_for(5 * SECOND);
    world
}

fn ported(lrn: &str) -> Option<Outcome> {
    Some(Outcome::Answered(Answer { lrn: lrn.parse().ok(), name: Some("J \"D\"".into()), ..Answer::default() }))
}

fn routed(targets: &[&str]) -> Option<Outcome> {
    Some(Outcome::Answered(Answer { route: targets.iter().map(ToString::to_string).collect(), ..Answer::default() }))
}

#[track_caller]
fn invite(world: &World, at: usize) -> &Message {
    world.agents[at].seen.invite.as_ref().unwrap_or_else(|| panic!("{}", world.trace()))
}

/// Ends the call, and returns the CDR columns `lookups`, `lrn` and `caller_name`.
#[track_caller]
fn recorded(mut world: World) -> [String; 3] {
    if world.agents[0].is_talking() {
        world.act(0, Agent::hang_up);
    }
    world.run_for(120 * SECOND);
    world.assert_settled();
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    let findings = row.extension.findings.clone().unwrap_or_default();
    [findings.lookups, row.lrn.to_string(), findings.caller_name]
}

#[track_caller]
fn assert_ported(world: &World, dialled: &str) {
    let uri = invite(world, BRAVO).uri();
    assert!(uri.starts_with(&format!("sip:{dialled};npdi;rn={LRN}@")), "{uri}");
    assert_eq!(charged(world), "acme 0.03");
}

#[test]
fn lrn_decides_route_and_price_and_goes_on_with_the_name() {
    let world = call(world(&lookup("l", "provides = ['lrn', 'name']"), [ported(LRN)]), DIALLED);
    assert_ported(&world, DIALLED);
    for name in [Name::From, Name::PAssertedIdentity] {
        assert!(invite(&world, BRAVO).get(name).is_some_and(|value| value.starts_with(r#""J \"D\"" <sip:"#)));
    }
    assert_eq!(recorded(world), ["l=answered", LRN, "J \"D\""]);
}

#[test]
fn lrn_without_a_route_is_ignored_and_one_that_the_deck_blocks_is_rejected() {
    let to = |lrn| call(world(&lookup("l", "provides = 'lrn'"), [ported(lrn)]), DIALLED);
    assert!(to("+15555550000").agents[ALPHA].is_talking());
    assert_eq!(to("+19765550000").agents[0].seen.finals, [403]);
}

#[test]
fn number_without_an_entry_gets_no_npdi_and_the_backup_is_queried() {
    let no_data = || Some(Outcome::Answered(Answer::no_data()));
    let alone = call(world(&lookup("l", "provides = 'lrn'"), [no_data()]), DIALLED);
    assert!(invite(&alone, ALPHA).uri().starts_with(&format!("sip:{DIALLED}@")));
    let both = lookup("a", "provides = 'lrn'") + &lookup("b", "provides = 'lrn'");
    assert_ported(&call(world(&both, [no_data(), ported(LRN)]), DIALLED), DIALLED);
}

#[test]
fn failed_lookup_continues_rejects_or_falls_back_to_the_next() {
    let continued = call(world(&lookup("l", "provides = 'lrn'"), [None]), DIALLED);
    assert!(invite(&continued, ALPHA).uri().starts_with(&format!("sip:{DIALLED}@")));
    assert_eq!(recorded(continued), ["l=timeout", "", ""]);

    let both = lookup("a", "provides = 'lrn'") + &lookup("b", "provides = 'lrn'\non_failure = 'reject'");
    let down = || Some(Outcome::Failed(Failure::BreakerOpen));
    assert_eq!(recorded(call(world(&both, [ported(LRN)]), DIALLED))[0], "a=answered");
    assert_ported(&call(world(&both, [down(), ported(LRN)]), DIALLED), DIALLED);
    let rejected = call(world(&both, [down(), None]), DIALLED);
    assert_eq!(rejected.agents[0].seen.finals, [503]);
    assert_eq!(recorded(rejected)[0], "a=breaker_open b=timeout");
}

#[test]
fn blocked_call_gets_603_but_an_emergency_call_is_not_looked_up() {
    let blocked = || [Some(Outcome::Cached(Answer { is_blocked: true, ..Answer::default() }))];
    let row = lookup("l", "provides = 'block'\ncalls = 'all'");
    assert_eq!(call(world(&row, blocked()), DIALLED).agents[0].seen.finals, [603]);
    assert!(call(world(&row, blocked()), "911").agents[ALPHA].is_talking());
    for keys in ["calls = 'inbound'", "prefixes = ['44']", "trunks = ['dip']"] {
        let world = call(world(&lookup("l", &format!("provides = 'block'\n{keys}")), blocked()), DIALLED);
        assert!(world.node.policy.inquiries.is_empty() && world.agents[ALPHA].is_talking(), "{keys}");
    }
}

#[test]
fn lookup_chooses_only_among_its_trunks_and_for_numbers_that_may_be_called() {
    let row = lookup("l", "provides = 'route'\nroutes = ['alpha', 'bravo']");
    let mut chosen = world(&row, [routed(&["dip", "192.0.2.3", "alpha"])]);
    chosen.agents[BRAVO].script = AgentScript::refuses(503);
    let chosen = call(chosen, "+15555550100");
    let tried = [ALPHA, BRAVO, DIP].map(|at| chosen.agents[at].seen.invite.is_some());
    assert!(tried == [true, true, false] && chosen.agents[ALPHA].is_talking(), "{}", chosen.trace());
    assert_eq!(recorded(call(world(&row, [routed(&["203.0.113.9"])]), DIALLED))[0], "l=invalid");
    assert_eq!(call(world(&row, [routed(&["bravo"])]), "+19765550100").agents[0].seen.finals, [403]);
}

#[test]
fn caller_can_cancel_during_a_lookup() {
    let mut world = world(&lookup("l", "provides = 'lrn'"), [None]);
    world.agents[0].script.cancel = Some(SECOND / 4);
    let world = call(world, DIALLED);
    assert_eq!(world.agents[0].seen.finals, [487]);
    assert!(world.agents[ALPHA].seen.invite.is_none());
    assert_eq!(recorded(world)[0], "");
}

#[test]
fn takeover_keeps_finished_lookups_and_repeats_the_pending_one() {
    let rows = lookup("a", "provides = ['lrn', 'name']") + &lookup("b", "provides = 'block'");
    let clean = || Some(Outcome::Answered(Answer::default()));
    for (pending, after_ms) in [(true, 200), (false, 30), (false, 3_000)] {
        let second_reply = if pending { None } else { clean() };
        let mut world = world(&rows, [ported(LRN), second_reply, clean()]);
        world.call(DIALLED);
        world.run_for(Duration::from_millis(after_ms));
        world.fail_over(SECOND);
        world.run_for(5 * SECOND);
        assert_ported(&world, DIALLED);
        assert_eq!(world.node.policy.inquiries.len(), 2 + usize::from(pending));
        assert_eq!(recorded(world), ["a=answered b=answered", LRN, "J \"D\""], "{after_ms}");
    }
}

#[test]
fn rn_of_a_paying_customer_is_used_only_if_its_trunk_is_trusted() {
    let with = |keys: &str| {
        let mut world = world("", []);
        world.node.view = view(&(TABLES.replace("KEYS", keys) + &lookup("l", "provides = 'lrn'")));
        call(world, &format!("sip:{DIALLED};npdi;rn=3035550000;cic=+15555@192.0.2.100"))
    };
    let trusted = with("trust_rn = true,");
    let untrusted = with("");
    assert_ported(&trusted, DIALLED);
    assert_eq!([&trusted, &untrusted].map(|world| world.node.policy.inquiries.len()), [0, 1]);
    assert!(invite(&untrusted, ALPHA).uri().starts_with(&format!("sip:{DIALLED}@")));
    assert_eq!(charged(&untrusted), "acme 0.01");
}

#[test]
fn rn_in_a_302_replaces_the_route_unless_it_is_from_a_paid_carrier() {
    let redirected = |by: usize, number: &str| {
        let mut world = world("", []);
        let name = ("P-Asserted-Identity", "\"JANE DOE\" <sip:+442071230001@h>".to_owned());
        let headers = vec![("Contact", format!("<sip:{number};npdi;rn={LRN}@h>")), name];
        world.agents[by].script = AgentScript { headers, ..AgentScript::refuses(302) };
        call(world, number)
    };
    let world = redirected(DIP, "+14045550123");
    assert_ported(&world, "+14045550123");
    assert_eq!(recorded(world), ["", LRN, "JANE DOE"]);
    assert!(redirected(ALPHA, DIALLED).agents[BRAVO].seen.invite.is_none());
}

#[test]
fn signing_server_signs_dialled_and_forwarded_calls_that_lack_a_signature() {
    let forwarding = "+13125550199";
    let did = format!("[[number]]\nnumber = '{forwarding}'\naccount = 'acme'\nto = 'number:{DIALLED}'\n");
    let tables = TABLES.replace("KEYS", "").replace(r#"currency = "USD", "#, r#"currency = "USD", plan = "us", "#);
    let tables = [tables, did, lookup("a", "provides = 'signature'"), lookup("b", "provides = 'signature'")].concat();
    let sign = |origid| crate::shaken::key().shaken("13125550100", &DIALLED[1..], Default::default(), "A", origid);
    let servers = sign("server");
    let callers = sign("caller");
    for (number, received, queries) in
        [(DIALLED, None, "a=answered"), (forwarding, None, ""), (DIALLED, Some(&callers), "")]
    {
        let mut headers = vec![("P-Asserted-Identity", "<sip:+13125550100@a>".to_owned())];
        headers.extend(received.map(|identity| ("Identity", identity.clone())));
        let mut world = World::new(
            4,
            NetworkFaults::default(),
            AgentScript { headers, ..AgentScript::default() },
            vec![AgentScript::default()],
        );
        world.node.view = view(&tables);
        let answer = Answer { signatures: vec![servers.clone()], ..Answer::default() };
        world.node.policy.replies = [Some(ExternalQueryReply::Lookup(Outcome::Answered(answer)))].into();
        let world = call(world, number);
        let sent: Vec<_> = invite(&world, ALPHA).lines(Name::Identity).collect();
        assert_eq!(sent, [received.unwrap_or(&servers).as_str()], "{}", world.trace());
        assert_eq!(recorded(world)[0], queries);
    }
}
