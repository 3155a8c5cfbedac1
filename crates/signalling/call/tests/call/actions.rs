//! Calls that the API places and controls, and the CDRs of refused transfers.

use call::effect::{AudioStreamRequest, MediaEngineRequest, MediaSide};
use call::input::{AudioStreamEndReason, ChannelRefusal};
use call::{Effect, Input};
use ledger::credit::Money;
use proto::ActionKind::{self, Collect, Hangup, Join, Listen, Play, Transfer};
use proto::{CallAction, PlaceCallRequest};
use std::collections::BTreeMap;
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};
use transcoder::{Digit, EnginePlan};

const SECOND: Duration = Duration::from_secs(1);
/// Alice and Carol belong to acme. Bob and Dave are behind carriers.
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;
const DAVE: usize = 3;
const TO_BOB: &str = "+4930123456";
const TO_CAROL: &str = "+442071230003";
const TO_DAVE: &str = "+33123456789";
const TO_AGENT: &str = "+442071230000";
const DENIED: &str = "+74951234567";

const TABLES: &str = "
deck = [{ name = 'sell', currency = 'EUR', rate = [{ prefix = '4', rate = '0.6' }, { prefix = '33', rate = '1.2' }] }]
account = [
  { name = 'acme', currency = 'EUR', plan = 'all', sell_deck = 'sell', credit_limit = '100' },
  { name = 'carrier', currency = 'EUR' },
]
plan = [{ name = 'all', route = [{ prefix = '49', trunks = ['t2'] }, { prefix = '33', trunks = ['t4'] }] }]
stream = [{ name = 'agent', url = 'wss://agent.example' }]
number = [
  { number = '+442071230000', account = 'acme', to = 'stream:agent' },
  { number = '+442071230003', account = 'acme', to = 'trunk:t3' },
]
screen = [{ name = 'all', emergency = [{ number = '112', trunks = ['t2'] }] }]
";

/// Alice's trunk has the `more` keys.
fn world_with(more: &str) -> World {
    let mut script = AgentScript { negotiates: true, ..AgentScript::default() };
    script.answers[0].after = SECOND / 2;
    let mut world = World::new(5, NetworkFaults::default(), script.clone(), vec![script; 3]);
    let trunks = [(1, "acme", more), (2, "carrier", ""), (3, "acme", ""), (4, "carrier", "")].map(|(host, owner, more)| {
        format!(
            "\n[[trunk]]\nname = 't{host}'\naccount = '{owner}'\n{more}\negress.gateways = ['192.0.2.{host}:5060']\n\
             ingress = {{ from = ['192.0.2.{host}'], plan = 'all', deny = ['7'] }}"
        )
    });
    world.node.view = view(&[TABLES, &trunks.concat()].concat());
    world.node.effects = Some(Vec::new());
    world
}

fn talking(more: &str, number: &str) -> World {
    let mut world = world_with(more);
    world.call(number);
    world.run_for(SECOND * 2);
    world
}

fn action(kind: ActionKind, argument: &str) -> CallAction {
    let kind = kind.into();
    let argument = argument.into();
    let account = Some("acme".into());
    CallAction { kind, argument, account, max_digits: 3, timeout_seconds: 5, ..CallAction::default() }
}

fn place(world: &mut World, called: &str, actions: Vec<CallAction>) {
    let request = PlaceCallRequest {
        source: "t1".into(),
        is_user: false,
        called: called.into(),
        caller: TO_AGENT.into(),
        actions,
    };
    world.node.begin(world.now, &mut world.net, Input::Place(Box::new(request)));
}

/// Passes an input to the first call, and lets a second pass.
fn input(world: &mut World, input: Input) {
    world.node.input(world.now, &mut world.net, 0, input);
    world.run_for(SECOND);
}

fn request(world: &mut World, action: CallAction) {
    input(world, Input::Action(Box::new(action)));
}

fn callee_presses(world: &mut World, keys: &str) {
    for code in keys.bytes().filter_map(Digit::code_of) {
        input(world, Input::MediaDigit { to: MediaSide::A, digit: Digit { code, duration_ms: 80 } });
    }
}

/// The reported results: the reason of a failure, or else `done` with any digits.
fn results(world: &World) -> Vec<String> {
    let ended = world.node.effects.iter().flatten().filter_map(|(call, effect)| {
        let Effect::ActionEnded(it) = effect else { return None };
        Some(((*call, it.id), if it.reason.is_empty() { format!("done{}", it.digits) } else { it.reason.clone() }))
    });
    BTreeMap::from_iter(ended).into_values().collect()
}

/// The engine's plan for the first call.
fn plan(world: &World) -> Option<&EnginePlan> {
    let mut effects = world.node.effects.iter().flatten().rev().filter(|(id, _)| id.call == 1);
    effects.find_map(|(_, effect)| {
        let Effect::Engine(request) = effect else { return None };
        if let MediaEngineRequest::Configure(plan) = &**request { Some(plan.as_ref()) } else { None }
    })?
}

fn talkers(world: &World) -> Vec<usize> {
    (0..4).filter(|party| world.agents[*party].is_talking()).collect()
}

/// Lets a party hang up, and checks that this ends everything.
fn finish(world: &mut World, party: usize) {
    world.act(party, Agent::hang_up);
    world.run_for(SECOND * 200);
    world.assert_balanced_for(5);
}

#[test]
fn placed_call_collects_across_a_takeover_and_is_recorded_and_charged_for_its_source() {
    let mut world = world_with("srtp = 'required'\nrecord = true");
    let collects = [action(Collect, "no-credit"), action(Collect, ""), action(Collect, "")];
    place(&mut world, TO_BOB, [&collects[..], &[action(Play, "no-credit"), action(Hangup, "")]].concat());
    world.run_for(SECOND * 2);
    assert_eq!(world.node.recordings, [["acme"]], "{}", world.trace());
    callee_presses(&mut world, "1");
    world.fail_over(Duration::ZERO);
    world.run_for(SECOND);
    callee_presses(&mut world, "234#");
    world.run_for(SECOND * 200);
    assert_eq!(results(&world), ["done123", "done4", "done", "done", "done"]);
    world.assert_balanced_for(5);
    let [row] = &world.node.rows[..] else { panic!("{:?}", world.node.rows) };
    assert_eq!((&*row.ingress_account, &*row.reason), ("acme", "hangup action"));
    assert!(row.bill().sell_amount.is_some() && row.caller_out.ends_with(&TO_AGENT[1..]));
    assert!(world.agents[ALICE].seen.last.is_none(), "its source takes no part");
}

#[test]
fn click_to_call_survives_a_takeover_at_any_stage() {
    for after_ms in [0, 100, 510, 700, 1_100, 3_000] {
        let mut world = world_with("");
        place(&mut world, TO_BOB, vec![action(Transfer, TO_DAVE)]);
        world.run_for(Duration::from_millis(after_ms));
        world.fail_over(Duration::ZERO);
        world.run_for(SECOND * 100);
        assert_eq!((talkers(&world), results(&world)), (vec![BOB, DAVE], vec!["done".into()]), "{}", world.trace());
        assert_eq!(plan(&world), None, "the audio is only relayed");
        finish(&mut world, DAVE);
        let charged = world.node.rows.iter().filter(|row| row.duration_ms > 90_000 && row.bill().sell_amount.is_some());
        assert_eq!(charged.count(), 2, "{after_ms}");
    }
}

#[test]
fn placed_call_passes_the_gate_but_an_emergency_call_is_never_refused() {
    for (called, admit, credit) in
        [(DENIED, None, None), (TO_BOB, Some(ChannelRefusal::Channels), None), (TO_BOB, None, Some(Money(0)))]
    {
        let mut world = world_with("");
        world.node.policy.admit = admit;
        world.node.policy.credit = credit;
        place(&mut world, called, vec![action(Play, "no-credit")]);
        world.run_for(SECOND * 20);
        assert!(world.agents[BOB].seen.last.is_none());
        assert_eq!(results(&world), ["call ended"]);
        world.assert_balanced_for(5);
        place(&mut world, "112", Vec::new());
        world.run_for(SECOND * 100);
        assert_eq!(talkers(&world), [BOB]);
    }
}

#[test]
fn placed_call_ends_without_a_further_action() {
    for (actions, seconds) in [(Vec::new(), 60), (vec![action(Transfer, DENIED)], 5)] {
        let mut world = world_with("");
        place(&mut world, TO_BOB, actions);
        world.run_for(SECOND * 200);
        world.assert_balanced_for(5);
        let row = world.node.rows.last().expect("a CDR");
        assert_eq!((&*row.reason, row.duration_ms / 1000), ("no further action", seconds));
        let repeats =
            |it: &MediaEngineRequest| matches!(it, MediaEngineRequest::Play { playback: Some(it), .. } if it.repeats);
        assert!(world.node.engine.iter().any(repeats), "no RTP while the call waits");
    }
}

#[test]
fn digits_are_collected_in_a_plain_call_without_any_sip_message() {
    let mut world = talking("", TO_BOB);
    let before = world.trace();
    request(&mut world, action(Collect, "no-credit"));
    assert!(matches!(world.node.engine.last(), Some(MediaEngineRequest::Play { to: MediaSide::B, playback: Some(_) })));
    callee_presses(&mut world, "789");
    assert_eq!((results(&world), plan(&world), world.trace()), (vec!["done789".into()], None, before));
    (0..20).for_each(|_| request(&mut world, CallAction { timeout_seconds: 60, ..action(Collect, "") }));
    assert!(world.node.calls[0].api_action_refusal_reason().is_some());
    finish(&mut world, BOB);
    assert_eq!(results(&world)[1..], ["call ended"; call::MAX_QUEUED_API_ACTIONS]);
}

#[test]
fn account_transfers_only_at_its_own_cost_and_no_action_interrupts_an_emergency_call() {
    let mut world = talking("", TO_BOB);
    let of_party = |is_for_caller| CallAction { is_for_caller: Some(is_for_caller), ..action(Transfer, TO_DAVE) };
    for asked in [of_party(true), action(Transfer, DENIED), of_party(false), of_party(false)] {
        request(&mut world, asked);
    }
    assert_eq!(results(&world), ["peer is not the account's", "Forbidden", "done", "peer is not the account's"]);
    assert_eq!(talkers(&world), [BOB, DAVE]);
    finish(&mut world, BOB);

    let mut world = talking("", "112");
    for asked in [action(Play, "no-credit"), action(Transfer, TO_DAVE), action(Hangup, "")] {
        request(&mut world, asked);
    }
    assert_eq!(results(&world), ["emergency call"; 3]);
}

#[test]
fn joined_party_keeps_a_call_up_but_a_listener_does_not() {
    for (kind, left) in [(Join, vec![BOB, CAROL]), (Listen, Vec::new())] {
        let mut world = talking("", TO_BOB);
        place(&mut world, TO_CAROL, vec![action(kind, "1.1.1")]);
        world.run_for(SECOND * 2);
        world.fail_over(Duration::ZERO);
        world.run_for(SECOND * 100);
        assert_eq!((talkers(&world), results(&world)), (vec![ALICE, BOB, CAROL], vec!["done".into()]));
        assert_eq!(plan(&world).expect("it mixes").links[0].is_listener, kind == Listen);
        world.act(ALICE, Agent::hang_up);
        world.run_for(SECOND);
        assert_eq!(talkers(&world), left);
        finish(&mut world, BOB);
    }
}

#[test]
fn only_staff_listen_to_the_call_of_another_account() {
    for (account, result) in [(Some("acme".into()), "no call to join"), (None, "done")] {
        let mut world = world_with("");
        world.act(DAVE, |agent, now| agent.call(now, TO_BOB));
        world.run_for(SECOND);
        place(&mut world, TO_CAROL, vec![CallAction { account, ..action(Listen, "1.1.1") }]);
        world.run_for(SECOND);
        assert_eq!(results(&world), [result]);
        finish(&mut world, BOB);
    }
}

#[test]
fn caller_returns_to_the_voice_agent_if_the_transfer_is_unanswered() {
    let mut world = talking("", TO_AGENT);
    world.agents[CAROL].script = AgentScript::refuses(486);
    request(&mut world, action(Transfer, "trunk:t4"));
    for to in ["trunk:t3", "trunk:t4"] {
        input(
            &mut world,
            Input::Stream { attempt: 1, end: AudioStreamEndReason::Transfer(to.parse().expect("a destination")) },
        );
    }
    assert_eq!(results(&world), ["destination is not the account's", "Busy Here", "done"]);
    let starts =
        Vec::from_iter(world.node.streams.iter().map(|request| matches!(request, AudioStreamRequest::Start(_))));
    assert_eq!((starts, talkers(&world)), (vec![true, false, true, false], vec![ALICE, DAVE]));
    finish(&mut world, DAVE);
}

#[test]
fn refused_transfer_has_a_cdr_with_its_target_and_reason() {
    for (policy, code, reason) in
        [("follow", 403, "destination"), ("pass", 403, "destination"), ("refuse", 603, "not allowed")]
    {
        let mut world = talking(&format!("refer = '{policy}'"), TO_BOB);
        for _ in 0..120 {
            world.act(ALICE, |agent, now| agent.refer(now, &format!("<sip:{DENIED}@192.0.2.100>")));
            world.run_for(SECOND / 10);
        }
        let row = &world.node.rows[0];
        assert_eq!((&*row.ingress_trunk, &*row.called_in, row.sip_code, row.is_final), ("t1", DENIED, code, false));
        assert!(row.reason.starts_with(&format!("transfer refused: {reason}")), "{}", row.reason);
        finish(&mut world, BOB);
        assert_eq!(world.node.rows.len(), 100, "repeating it cannot fill the log");
    }
}
