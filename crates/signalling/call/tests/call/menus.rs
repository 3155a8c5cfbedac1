//! Ring groups and menus: who rings, who pays, and what survives a takeover.

use call::Input;
use call::effect::{MediaEngineRequest, MediaSide};
use ledger::credit::Money;
use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::ScriptedFinalResponse;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};
use transcoder::Digit;

const SECOND: Duration = Duration::from_secs(1);
const DID: &str = "442071230000";
/// The agents. The last two are carriers.
const CALLER: usize = 0;
const ONE: usize = 1;
const TWO: usize = 2;
const ALPHA: usize = 3;
const BETA: usize = 4;

const TABLES: &str = r#"
account = [
  { name = "caller", currency = "EUR", sell_deck = "sell" },
  { name = "acme", currency = "EUR", sell_deck = "sell", inbound_deck = "sell", plan = "retail" },
]
trunk = [
  { name = "ingress", account = "caller", ingress = { from = ["192.0.2.1"], plan = "retail", caller_policy = "pass" } },
  { name = "one", account = "acme", refer = "follow", egress = { gateways = ["192.0.2.2:5060"] } },
  { name = "two", account = "acme", codecs = ["PCMU"], egress = { gateways = ["192.0.2.3:5060"] } },
  { name = "alpha", egress = { gateways = ["192.0.2.4:5060"], buy_deck = "sell" } },
  { name = "beta", egress = { gateways = ["192.0.2.5:5060"], buy_deck = "sell" } },
]
plan = [{ name = "retail", route = [{ prefix = "44", trunks = ["alpha", "beta"] }] }]
deck = [{ name = "sell", currency = "EUR", rate = [{ prefix = "4", rate = "0.6000", connect_fee = "0.10" }] }]
screen = [{ name = "premium", block_called = ["449"] }]

[[number]]
number = "+442071230000"
account = "acme"
DID

[[number]]
number = "+442071230009"
account = "acme"
to = "menu:main"

[[group]]
name = "all"
members = ["trunk:one", "trunk:two", "number:+447700900123", "number:+449090000000"]
ring_seconds = 5

[[group]]
name = "hunt"
members = ["trunk:one", "trunk:two"]
ring = "in_order"
ring_seconds = 5
on_failure = "number:+447700900123"

[[menu]]
name = "main"
prompt = "no-credit"
invalid_prompt = "not-allowed"
retries = 1
on_failure = "trunk:two"
options = [
  { digits = "1", to = "trunk:one" },
  { digits = "12", to = "number:+447700900123" },
  { digits = "3", to = "group:all" },
  { digits = "4", to = "menu:sub" },
  { digits = "9", to = "number:+449090000000" },
]

[[menu]]
name = "sub"
prompt = "unknown-number"
options = [{ digits = "*", to = "menu:main" }, { digits = "55", to = "trunk:one" }]

[[menu]]
name = "endless"
prompt = "no-credit"
on_failure = "number:+442071230000"
"#;

fn rings() -> AgentScript {
    AgentScript { answers: Vec::new(), ..AgentScript::default() }
}

fn answers(after_ms: u64) -> AgentScript {
    AgentScript {
        answers: vec![ScriptedFinalResponse { after: Duration::from_millis(after_ms), code: 200, fork: 0 }],
        ..AgentScript::default()
    }
}

fn world(did: &str, seed: u64, faults: NetworkFaults, caller: AgentScript, callees: [AgentScript; 4]) -> World {
    let mut world = World::new(seed, faults, caller, callees.into());
    world.node.view = view(&TABLES.replace("DID", did));
    world.call(DID);
    world.run_for(SECOND);
    world
}

/// A call to the DID with these keys, one second after the INVITE.
fn calling(did: &str, callees: [AgentScript; 4]) -> World {
    world(did, 7, NetworkFaults::default(), AgentScript::default(), callees)
}

fn in_menu(callees: [AgentScript; 4]) -> World {
    calling("to = 'menu:main'", callees)
}

fn press(world: &mut World, keys: &str) {
    for code in keys.bytes().filter_map(Digit::code_of) {
        let input = Input::MediaDigit { to: MediaSide::B, digit: Digit { code, duration_ms: 80 } };
        world.node.input(world.now, &mut world.net, 0, input);
        world.run_for(SECOND);
    }
}

/// The built-in announcements that the caller has been played, in order.
fn prompts(world: &World) -> Vec<&'static str> {
    let name = |request: &MediaEngineRequest| {
        let MediaEngineRequest::Play { to: MediaSide::A, playback: Some(playback) } = request else { return None };
        prompts::BUILT_IN_NAMES.iter().copied().find(|name| prompts::built_in(name).as_ref() == Some(&playback.sound))
    };
    world.node.engine.iter().filter_map(name).collect()
}

/// Asserts that the caller talks to `callee` and nobody else, and ends the call.
#[track_caller]
fn talks_to(world: &mut World, callee: usize) {
    let talking: Vec<usize> = (0..world.agents.len()).filter(|agent| world.agents[*agent].is_talking()).collect();
    assert_eq!(talking, [CALLER, callee], "{}", world.trace());
    world.act(CALLER, testkit::Agent::hang_up);
    settle(world);
}

fn settle(world: &mut World) {
    world.run_for(SECOND * 300);
    world.assert_settled();
}

/// The egress trunk, status and reason of each CDR row, in the order of the attempts.
fn rows(world: &World) -> Vec<(&str, u16, &str)> {
    let mut rows: Vec<_> = world.node.rows.iter().collect();
    rows.sort_by_key(|row| row.attempt);
    rows.into_iter().map(|row| (&*row.egress_trunk, row.sip_code, &*row.reason)).collect()
}

fn invites(world: &World, agent: usize) -> usize {
    world.agents[agent].seen.requests.iter().filter(|method| **method == Method::Invite).count()
}

#[test]
fn a_menu_keeps_the_channel_of_its_account_through_a_takeover() {
    let is_counted =
        |world: &World| world.node.calls.iter().flat_map(call::Call::accounts_with_channels).any(|it| &**it == "acme");
    let mut world = in_menu([answers(100), rings(), rings(), rings()]);
    assert!(is_counted(&world));
    world.fail_over(SECOND);
    world.run_for(SECOND);
    assert!(is_counted(&world) && invites(&world, TWO) == 0, "{}", world.trace());
    world.act(CALLER, testkit::Agent::hang_up);
    world.run_for(SECOND);
    assert!(!is_counted(&world), "{}", world.trace());
}

#[test]
fn all_members_ring_and_the_first_to_answer_gets_the_call() {
    let mut world = calling("to = 'group:all'", [rings(), answers(2_000), rings(), rings()]);
    assert_eq!([ONE, TWO, ALPHA, BETA].map(|agent| invites(&world, agent)), [1, 1, 1, 0], "{}", world.trace());
    assert_eq!(world.agents[CALLER].seen.provisionals, [100, 180]);
    assert!(world.agents[CALLER].seen.finals.is_empty(), "the group does not answer");
    world.run_for(SECOND * 2);
    let cancel = world.agents[ONE].seen.cancel.as_ref().expect("cancelled");
    assert!(cancel.get(Name::Reason).is_some_and(|reason| reason.contains("cause=200")));
    talks_to(&mut world, TWO);
    let elsewhere = "answered elsewhere";
    assert_eq!(rows(&world), [("one", 487, elsewhere), ("two", 200, "bye"), ("alpha", 487, elsewhere)]);
    let offers_pcma = |agent: usize| {
        let invite = world.agents[agent].seen.invite.as_ref().expect("called");
        String::from_utf8_lossy(&invite.body()).contains("RTP/AVP 8 ")
    };
    assert_eq!([ONE, TWO, ALPHA].map(offers_pcma), [true, false, true], "each member has its own codec list");
}

#[test]
fn outside_member_fails_over_while_the_others_ring_and_the_dids_account_pays() {
    let mut world =
        calling("to = 'group:all'", [rings(), AgentScript::refuses(603), AgentScript::refuses(503), answers(1_000)]);
    world.run_for(SECOND);
    talks_to(&mut world, BETA);
    let deal = world.node.rows.last().and_then(|row| row.deal.as_deref()).expect("a priced row");
    assert!(&*deal.payer == "acme" && deal.sold.is_some() && deal.bought.is_some(), "{deal:?}");
    assert_eq!(world.node.rows.len(), 4);
}

#[test]
fn member_without_a_free_channel_does_not_ring() {
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::default(), vec![answers(100), answers(500)]);
    world.node.view = view(&TABLES.replace("DID", "to = 'group:all'"));
    world.node.policy.full = vec!["one", "alpha", "beta"];
    world.call(DID);
    world.run_for(SECOND);
    talks_to(&mut world, TWO);
    assert_eq!((invites(&world, ONE), world.node.rows.len()), (0, 4));
}

#[test]
fn dids_fallback_follows_the_outcome_of_the_whole_group() {
    let did = "to = 'group:all'\non_busy = 'announcement:no-credit'\non_no_answer = 'announcement:not-allowed'";
    let busy = || AgentScript::refuses(486);
    let gone = || AgentScript::refuses(503);
    for (one, expected) in [(rings(), "not-allowed"), (busy(), "no-credit")] {
        let mut world = calling(did, [one, busy(), gone(), gone()]);
        settle(&mut world);
        assert_eq!(prompts(&world), [expected], "{}", world.trace());
    }
    let mut world = calling("to = 'group:all'", [busy(), busy(), gone(), gone()]);
    settle(&mut world);
    assert_eq!(world.agents[CALLER].seen.finals, [486]);
}

#[test]
fn callers_cancel_reaches_every_member() {
    let caller = AgentScript { cancel: Some(SECOND * 2), ..AgentScript::default() };
    let mut world =
        world("to = 'group:all'", 7, NetworkFaults::default(), caller, [rings(), rings(), rings(), rings()]);
    settle(&mut world);
    assert!([ONE, TWO, ALPHA].iter().all(|agent| world.agents[*agent].seen.cancel.is_some()));
    assert_eq!(rows(&world), ["one", "two", "alpha"].map(|trunk| (trunk, 487, "cancelled")));
}

#[test]
fn members_ring_in_order_and_then_the_fallback() {
    let mut world = calling("to = 'group:hunt'", [rings(), AgentScript::refuses(603), answers(300), rings()]);
    assert_eq!([ONE, TWO].map(|agent| invites(&world, agent)), [1, 0]);
    world.run_for(SECOND * 6);
    talks_to(&mut world, ALPHA);
    let codes: Vec<_> = rows(&world).into_iter().map(|(trunk, code, _)| (trunk, code)).collect();
    assert_eq!(codes, [("one", 480), ("two", 603), ("alpha", 200)]);
}

#[test]
fn groups_ring_on_after_a_takeover() {
    for group in ["all", "hunt"] {
        let mut world = calling(&format!("to = 'group:{group}'"), [rings(), answers(3_000), rings(), rings()]);
        world.fail_over(SECOND);
        world.run_for(SECOND * 12);
        // One of them asks whether the first was answered.
        assert_eq!(invites(&world, ONE), 3, "{}", world.trace());
        talks_to(&mut world, TWO);
    }
}

#[test]
fn choice_replaces_the_menu_and_no_connect_fee_is_charged_twice() {
    let mut world = in_menu([rings(), rings(), answers(1_500), rings()]);
    press(&mut world, "12");
    assert_eq!(prompts(&world), ["no-credit", "ringback"]);
    world.run_for(SECOND * 2);
    let invite = world.agents[ALPHA].seen.invite.as_ref().expect("called");
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("Agent") && from.contains("442071230001")));
    assert!(invite.get(Name::Diversion).is_some_and(|diversion| diversion.contains(DID)));
    talks_to(&mut world, ALPHA);
    assert_eq!(rows(&world), [("menu:main", 200, "transferred"), ("alpha", 200, "bye")]);
    let fees = |row: &call::record::CdrRow| {
        let deal = row.deal.as_deref().expect("a priced row");
        let others = deal.other_charges.iter().map(|charge| (&charge.account, charge.tariff));
        let charges = others.chain(deal.sold.map(|sold| (&deal.payer, sold)));
        charges.map(|(account, tariff)| format!("{account} {}", tariff.connect_fee.normalize())).collect::<Vec<_>>()
    };
    assert_eq!(fees(&world.node.rows[0]), ["acme 0.1", "caller 0.1"]);
    assert_eq!(fees(&world.node.rows[1]), ["acme 0", "caller 0", "acme 0.1"]);
    assert_eq!(&*world.node.rows[1].ingress_trunk, "ingress");
}

/// A call to a menu that is billed by the minute. `billing` has further keys of the DID's account.
fn in_menu_by_the_minute(billing: &str) -> World {
    let tables = TABLES
        .replace("DID", "to = 'menu:sub'")
        .replace("connect_fee =", "initial = 60, next = 60, connect_fee =")
        .replace("inbound_deck =", &format!("{billing} inbound_deck ="));
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::default(), vec![answers(300)]);
    world.node.view = view(&tables);
    world.call(DID);
    world.run_for(SECOND);
    world
}

/// The seconds and the amount that an account is billed in all CDR rows.
fn billed(world: &World, account: &str) -> (u64, Money) {
    let mut seconds = 0;
    let mut amount = Money::ZERO;
    for row in &world.node.rows {
        for tariff in row.deal.iter().flat_map(|deal| deal.tariffs_of(account)) {
            let billed = tariff.charge(row.duration_ms);
            seconds += billed.seconds;
            amount += Money::of_charge(billed.amount);
        }
    }
    (seconds, amount)
}

#[test]
fn menu_and_conversation_are_rounded_as_one_call_even_after_a_takeover() {
    for (talk, expected) in [(5, (60, Money(700_000))), (70, (120, Money(1_300_000)))] {
        let mut world = in_menu_by_the_minute("");
        press(&mut world, "55");
        world.run_for(SECOND * 2);
        world.fail_over(SECOND);
        world.run_for(SECOND * talk);
        talks_to(&mut world, ONE);
        assert_eq!(["caller", "acme"].map(|account| billed(&world, account)), [expected; 2], "{:?}", world.node.rows);
    }
}

#[test]
fn prepaid_call_goes_on_after_the_choice_until_the_paid_minute_ends() {
    let mut world = in_menu_by_the_minute("billing = 'prepaid', balance = '0.70',");
    // The menu's leg has reserved the whole balance.
    world.node.policy.credit = Some(Money::ZERO);
    press(&mut world, "55");
    world.run_for(SECOND * 50);
    assert!(world.agents[ONE].is_talking(), "{}", world.trace());
    settle(&mut world);
    assert_eq!(rows(&world), [("menu:sub", 200, "transferred"), ("one", 200, "no credit left")]);
    assert_eq!(billed(&world, "acme"), (60, Money(700_000)));
}

#[test]
fn digits_that_begin_a_longer_option_wait_for_the_timeout() {
    let mut world = in_menu([answers(300), rings(), rings(), rings()]);
    press(&mut world, "1");
    world.run_for(SECOND * 3);
    assert_eq!(invites(&world, ONE), 0);
    world.run_for(SECOND * 2);
    talks_to(&mut world, ONE);
}

#[test]
fn wrong_digits_and_silence_use_up_the_retries() {
    let mut world = in_menu([rings(), answers(300), rings(), rings()]);
    press(&mut world, "7");
    world.run_for(SECOND * 30);
    assert_eq!(prompts(&world)[..3], ["no-credit", "not-allowed", "no-credit"]);
    assert_eq!(prompts(&world).iter().filter(|name| **name == "no-credit").count(), 2);
    talks_to(&mut world, TWO);
}

#[test]
fn blocked_or_busy_choice_goes_to_the_fallback_and_then_the_call_ends() {
    let mut world = in_menu([rings(), answers(300), rings(), rings()]);
    press(&mut world, "9");
    assert_eq!(invites(&world, ALPHA), 0);
    talks_to(&mut world, TWO);

    let mut world = in_menu([rings(), AgentScript::refuses(486), AgentScript::refuses(486), rings()]);
    press(&mut world, "12");
    settle(&mut world);
    let busy = |trunk| (trunk, 486, "the carrier refused the call");
    assert_eq!(rows(&world), [("menu:main", 200, "onward leg failed"), busy("alpha"), busy("two")]);
}

#[test]
fn menu_leads_to_a_ring_all_group() {
    let mut world = in_menu([rings(), answers(2_000), rings(), rings()]);
    press(&mut world, "3");
    assert_eq!([ONE, TWO, ALPHA].map(|agent| invites(&world, agent)), [1; 3]);
    world.run_for(SECOND * 2);
    talks_to(&mut world, TWO);
    assert_eq!(world.node.rows.len(), 4);
}

#[test]
fn submenu_keeps_its_position_and_digits_through_takeovers() {
    let mut world = in_menu([answers(2_000), rings(), rings(), rings()]);
    press(&mut world, "4*4");
    assert_eq!(prompts(&world), ["no-credit", "unknown-number", "no-credit", "unknown-number"]);
    // During the prompt, between the digits, and while the destination rings.
    for keys in ["5", "5", ""] {
        world.fail_over(SECOND);
        world.run_for(SECOND);
        press(&mut world, keys);
    }
    world.run_for(SECOND * 3);
    let invite = world.agents[ONE].seen.invite.as_ref().expect("called");
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("Agent") && from.contains("442071230001")));
    // Between the two calls, a re-INVITE asks whether the first was answered.
    assert_eq!(invites(&world, ONE), 3, "{}", world.trace());
    talks_to(&mut world, ONE);
    assert_eq!(
        rows(&world),
        [("menu:main", 200, "transferred"), ("one", 487, "repeated after takeover"), ("one", 200, "bye")]
    );
}

#[test]
fn a_group_member_that_has_answered_the_failed_node_is_kept() {
    let mut world = in_menu([rings(), rings(), answers(1_500), rings()]);
    press(&mut world, "3");
    let first_invite = world.agents[ALPHA].seen.invite.clone().expect("called");
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.fail_over(SECOND);
    world.run_for(SECOND * 4);
    let last_invite = world.agents[ALPHA].seen.invite.as_ref().expect("called");
    assert_eq!(last_invite.call_id(), first_invite.call_id(), "{}", world.trace());
    talks_to(&mut world, ALPHA);
}

#[test]
fn a_second_carrier_that_has_answered_the_failed_node_is_kept() {
    let mut world = in_menu([rings(), rings(), AgentScript::refuses(503), answers(1_500)]);
    press(&mut world, "12");
    let first_invite = world.agents[BETA].seen.invite.clone().expect("called");
    world.agents[ALPHA].script = rings();
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.fail_over(SECOND);
    world.run_for(SECOND * 4);
    let last_invite = world.agents[BETA].seen.invite.as_ref().expect("called");
    assert_eq!(last_invite.call_id(), first_invite.call_id(), "{}", world.trace());
    assert_eq!(invites(&world, ALPHA), 1, "{}", world.trace());
    talks_to(&mut world, BETA);
}

#[test]
fn caller_can_be_transferred_to_a_menu() {
    let mut world = calling("to = 'trunk:one'", [answers(300), answers(300), rings(), rings()]);
    world.act(ONE, |agent, now| agent.refer(now, "<sip:+442071230009@192.0.2.100>"));
    world.run_for(SECOND * 2);
    assert_eq!(prompts(&world), ["no-credit"], "{}", world.trace());
    press(&mut world, "9");
    talks_to(&mut world, TWO);
    assert_eq!(&*world.node.rows.last().expect("a row").ingress_trunk, "one", "the transferor stays the payer");
}

#[test]
fn menus_on_both_sides_keep_their_positions_through_a_takeover() {
    let mut world = in_menu([answers(300), rings(), answers(300), rings()]);
    world.node.view = view(
        &TABLES
            .replace("DID", "to = 'menu:main'")
            .replace("account = \"caller\",", "account = 'caller', refer = 'follow',"),
    );
    let press_on_a = |world: &mut World, code| {
        let input = Input::MediaDigit { to: MediaSide::A, digit: Digit { code, duration_ms: 80 } };
        world.node.input(world.now, &mut world.net, 0, input);
    };
    press(&mut world, "45");
    world.act(CALLER, |agent, now| agent.refer(now, "<sip:+442071230009@192.0.2.100>"));
    world.run_for(SECOND);
    press_on_a(&mut world, 1);
    world.fail_over(SECOND);
    // Neither digit is an option by itself.
    press(&mut world, "5");
    press_on_a(&mut world, 2);
    world.run_for(SECOND * 2);
    assert!(world.agents[ONE].is_talking() && world.agents[ALPHA].is_talking(), "{}", world.trace());
    world.act(ONE, testkit::Agent::hang_up);
    settle(&mut world);
}

#[test]
fn menu_option_plays_an_announcement_and_the_call_ends() {
    let did = "to = 'menu:m'\n[[menu]]\nname = 'm'\nprompt = 'no-credit'\n\
               options = [{ digits = '1', to = 'announcement:not-allowed' }]";
    let mut world = calling(did, [rings(), rings(), rings(), rings()]);
    press(&mut world, "1");
    settle(&mut world);
    assert_eq!(prompts(&world), ["no-credit", "not-allowed"]);
    assert_eq!(rows(&world)[1], ("announcement:not-allowed", 200, "announcement ended"));
}

#[test]
fn loop_through_a_did_is_bounded() {
    let mut world = calling("to = 'menu:endless'", [rings(), rings(), rings(), rings()]);
    settle(&mut world);
    let last = world.node.rows.last().expect("a row");
    assert_eq!((&*last.reason, world.node.rows.len()), ("too many menus", 33));
    assert_eq!(last.deal.as_ref().map(|deal| deal.other_charges.len()), Some(1), "the DID is charged once");
}

#[test]
fn all_resources_are_released_on_a_lossy_network() {
    for seed in 0..120 {
        let faults = NetworkFaults { loss: 150, duplication: 100, jitter_ms: 300 };
        let did = ["to = 'group:all'", "to = 'group:hunt'", "to = 'menu:endless'"][seed as usize % 3];
        let tables = TABLES.replace("DID", did).replace("number:+442071230000", "group:all");
        let cancel = (seed % 5 == 0).then_some(Duration::from_millis(seed * 10));
        let caller = AgentScript { cancel, ..AgentScript::hanging_up(3_000 + seed * 30) };
        let callees = vec![answers(900), answers(1_000), AgentScript::refuses(503), answers(500)];
        let mut world = World::new(seed, faults, caller, callees);
        world.node.view = view(&tables);
        world.call(DID);
        world.run_for(SECOND * 400);
        world.assert_settled_for(seed);
    }
}

#[test]
fn group_whose_only_member_is_blocked_is_refused_like_that_member() {
    let finals = |did| calling(did, [rings(), rings(), rings(), rings()]).agents[0].seen.finals.clone();
    let of_group = finals("to = 'group:g'\n[[group]]\nname = 'g'\nmembers = ['number:+449090000000']");
    assert_eq!(of_group, finals("to = 'number:+449090000000'"));
    assert_ne!(of_group, [404]);
}
