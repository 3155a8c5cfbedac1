//! Further parties join a call with a Join header (RFC 3911).

use call::effect::{MediaEncryption, MediaEngineRequest, MediaSide, RelayStreamUpdate};
use call::input::ChannelRefusal;
use call::{Effect, Input};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};
use transcoder::{Digit, EnginePlan};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;
const DAVE: usize = 3;
const OUTSIDE: &str = "4930123456";
const MENU: &str = "442071230000";

const PASSES_REFER: &str = "refer = 'pass'";
const TABLES: &str = "
deck = [{ name = 'sell', currency = 'EUR', rate = [{ prefix = '49', rate = '0.6' }] }]
account = [
  { name = 'acme', currency = 'EUR', plan = 'all', sell_deck = 'sell', announcements.hold = 'ringback' },
  { name = 'carrier', currency = 'EUR' },
]
plan = [{ name = 'all', route = [{ prefix = '49', trunks = ['t2'] }, { prefix = '33', trunks = ['t4'] }] }]
menu = [{ name = 'main', prompt = 'no-credit', options = [{ digits = '1', to = 'trunk:t4' }] }]
number = [{ number = '+442071230000', account = 'acme', to = 'menu:main' }]
screen = [{ name = 'all', emergency = [{ number = '112', trunks = ['t2'] }] }]
";

/// Bob is the carrier, and the others are Alice's colleagues. Their trunks have further keys.
fn idle(tables: &str, trunks: [&str; 4], script: AgentScript) -> World {
    let script = AgentScript { negotiates: true, ..script };
    let mut world = World::new(5, NetworkFaults::default(), script.clone(), vec![script; 3]);
    let trunk = |(last, more): (u8, &str)| {
        let account = if last == 2 { "carrier" } else { "acme" };
        let (refer, more) = if more == PASSES_REFER { ("pass", "") } else { ("follow", more) };
        format!(
            "\n[[trunk]]\nname = 't{last}'\naccount = '{account}'\nrefer = '{refer}'\n{more}\n\
             ingress = {{ from = ['192.0.2.{last}'], plan = 'all', caller_policy = 'pass' }}\n\
             egress = {{ gateways = ['192.0.2.{last}:5060'] }}"
        )
    };
    world.node.view = view(&[tables, &(1..).zip(trunks).map(trunk).collect::<String>()].concat());
    world.node.effects = Some(Vec::new());
    world
}

/// Alice has called `number`.
fn calling_with(tables: &str, number: &str, trunks: [&str; 4], script: AgentScript) -> World {
    let mut world = idle(tables, trunks, script);
    world.call(number);
    world.run_for(SECOND * 2);
    world
}

fn calling(number: &str, trunks: [&str; 4]) -> World {
    calling_with(TABLES, number, trunks, AgentScript::default())
}

/// Sends an INVITE with this Join header, and returns its final status.
fn request(world: &mut World, sender: usize, dialog: String) -> u16 {
    world.agents[sender].script.headers = vec![("Join", dialog), ("Require", "join".into())];
    world.act(sender, |agent, now| agent.call(now, "barge-in"));
    world.run_for(SECOND);
    world.agents[sender].seen.finals[0]
}

fn join(world: &mut World, sender: usize, party: usize) -> u16 {
    let dialog = world.agents[party].dialog_id();
    request(world, sender, dialog)
}

fn joined(number: &str, trunks: [&str; 4]) -> World {
    let mut world = calling(number, trunks);
    assert_eq!(join(&mut world, CAROL, ALICE), 200, "{}", world.trace());
    world
}

/// The effects of the call with this number, from 1, the latest first.
fn effects(world: &World, call: u64) -> impl Iterator<Item = &Effect> {
    world.node.effects.iter().flatten().rev().filter(move |(id, _)| id.call == call).map(|(_, effect)| effect)
}

fn engine(world: &World, call: u64) -> impl Iterator<Item = &MediaEngineRequest> {
    effects(world, call).filter_map(|effect| if let Effect::Engine(it) = effect { Some(&**it) } else { None })
}

fn plan(world: &World, call: u64) -> Option<&EnginePlan> {
    engine(world, call)
        .find_map(|it| if let MediaEngineRequest::Configure(plan) = it { Some(plan) } else { None })?
        .as_ref()
}

/// The numbers of the calls with which a call exchanges audio.
fn links(world: &World, call: u64) -> Vec<u64> {
    plan(world, call).into_iter().flat_map(|plan| &plan.links).map(|link| link.call as u64).collect()
}

/// Whether the latest playback request for a party has a sound.
fn plays(world: &World, call: u64, side: MediaSide) -> bool {
    let last = engine(world, call).find(|it| matches!(it, MediaEngineRequest::Play { to, .. } if *to == side));
    matches!(last, Some(MediaEngineRequest::Play { playback: Some(_), .. }))
}

fn relay(world: &World, call: u64, side: MediaSide) -> &RelayStreamUpdate {
    let mut updates =
        effects(world, call).filter_map(|it| if let Effect::UpdateMedia(it) = it { Some(it) } else { None });
    updates.find(|update| update.side == side).expect("the call is relayed")
}

fn talking(world: &World) -> Vec<usize> {
    (0..4).filter(|party| world.agents[*party].is_talking()).collect()
}

fn take_over(world: &mut World) {
    world.node.effects = Some(Vec::new());
    world.fail_over(Duration::ZERO);
    world.run_for(SECOND * 2);
}

fn hang_up(world: &mut World, party: usize) {
    world.act(party, Agent::hang_up);
    world.run_for(SECOND);
}

fn input(world: &mut World, call: usize, input: Input) {
    world.node.input(world.now, &mut world.net, call - 1, input);
}

fn reinvite(world: &mut World, party: usize, direction: &str) {
    world.act(party, |agent, now| {
        let offer = agent.describe(direction);
        agent.request(now, "INVITE", "application/sdp", &offer);
    });
    world.run_for(SECOND);
}

fn end(world: &mut World) {
    talking(world).into_iter().for_each(|party| world.act(party, Agent::hang_up));
    world.run_for(SECOND * 120);
    world.assert_settled();
}

#[test]
fn joined_calls_mix_through_a_takeover_and_the_last_two_parties_are_relayed_again() {
    let mut world = joined(OUTSIDE, [""; 4]);
    assert_eq!(join(&mut world, DAVE, ALICE), 200);
    take_over(&mut world);
    world.run_for(SECOND * 100);
    assert_eq!([1, 2, 3].map(|call| links(&world, call)), [vec![2, 3], vec![1], vec![1]]);
    hang_up(&mut world, CAROL);
    hang_up(&mut world, DAVE);
    assert_eq!((talking(&world), plan(&world, 1)), (vec![ALICE, BOB], None));
    end(&mut world);
    let row = &world.node.rows[0];
    assert_eq!((&*row.ingress_trunk, &*row.egress_trunk, &*row.called_out), ("t3", "bridge:join", "1.1.1"));
    assert!(row.duration_ms > 100_000 && row.bill().sell_amount.is_none(), "{row:?}");
}

#[test]
fn refused_join_leaves_the_call_as_it_is() {
    type Case = (u16, fn(&mut World) -> String);
    let cases: [Case; 5] = [
        (403, |world| world.agents[BOB].dialog_id()),
        (481, |world| world.agents[ALICE].dialog_id() + "x"),
        (481, |_| "other;to-tag=1;from-tag=2".into()),
        (400, |_| "no-tags".into()),
        (503, |world| {
            world.node.policy.admit = Some(ChannelRefusal::Channels);
            world.agents[ALICE].dialog_id()
        }),
    ];
    for (status, header) in cases {
        let mut world = calling(OUTSIDE, [""; 4]);
        let header = header(&mut world);
        assert_eq!(
            (request(&mut world, CAROL, header), talking(&world), plan(&world, 1)),
            (status, vec![ALICE, BOB], None)
        );
        end(&mut world);
    }
    for (trunks, formats) in [(["media = 'bypass'"; 4], "8 101"), ([""; 4], "18 101")] {
        let mut world = calling_with(TABLES, OUTSIDE, trunks, AgentScript { formats, ..AgentScript::default() });
        world.agents[CAROL].script.formats = "8 101";
        assert_eq!((join(&mut world, CAROL, ALICE), talking(&world)), (488, vec![ALICE, BOB]), "{formats}");
    }
}

#[test]
fn others_go_on_when_an_original_party_leaves_and_only_the_outside_leg_is_charged() {
    for (leaves, stays, seconds) in [(ALICE, BOB, 60..70), (BOB, ALICE, 1..5)] {
        for last in [stays, CAROL] {
            let mut world = joined(OUTSIDE, [""; 4]);
            hang_up(&mut world, leaves);
            take_over(&mut world);
            world.run_for(SECOND * 60);
            assert_eq!((talking(&world), links(&world, 1)), (vec![stays, CAROL], vec![2]), "{}", world.trace());
            hang_up(&mut world, last);
            assert!(talking(&world).is_empty(), "{}", world.trace());
            end(&mut world);
            let charged = world.node.rows.iter().filter(|row| row.deal.is_some());
            assert!(seconds.contains(&charged.map(|row| row.duration_ms / 1000).sum::<u64>()), "{:?}", world.node.rows);
        }
    }
}

#[test]
fn others_go_on_and_are_charged_when_a_takeover_loses_an_original_party() {
    let cases = [
        (&[ALICE][..], &[BOB, CAROL][..], 120, 120..130),
        (&[ALICE], &[BOB, CAROL], 20, 20..30),
        (&[BOB], &[ALICE, CAROL], 120, 1..5),
        (&[BOB], &[ALICE, CAROL], 20, 1..5),
        (&[ALICE, CAROL], &[], 120, 1..5),
    ];
    for (lost, stay, seconds, billed) in cases {
        let mut world = joined(OUTSIDE, [""; 4]);
        lost.iter().for_each(|party| world.agents[*party].script.unresponsive = true);
        take_over(&mut world);
        world.run_for(SECOND * seconds);
        let left = Vec::from_iter(talking(&world).into_iter().filter(|party| !lost.contains(party)));
        assert_eq!(left, stay, "{}", world.trace());
        stay.iter().take(1).for_each(|party| hang_up(&mut world, *party));
        world.run_for(SECOND * 200);
        assert!(world.node.calls.is_empty(), "{}", world.trace());
        let charged = world.node.rows.iter().filter(|row| row.deal.is_some()).map(|row| row.duration_ms / 1000);
        assert!(billed.contains(&charged.sum::<u64>()), "{lost:?} {seconds}: {:?}", world.node.rows);
    }
}

#[test]
fn hold_concerns_only_its_own_leg_while_there_is_a_third_party() {
    for (direction, holds_first) in [("sendonly", false), ("sendonly", true), ("inactive", false), ("inactive", true)] {
        let mut world = calling(OUTSIDE, [""; 4]);
        reinvite(&mut world, ALICE, if holds_first { direction } else { "sendrecv" });
        assert_eq!(join(&mut world, CAROL, ALICE), 200);
        if !holds_first {
            reinvite(&mut world, ALICE, direction);
        }
        for _ in 0..2 {
            let flows =
                [MediaSide::A, MediaSide::B].map(|side| relay(&world, 1, side)).map(|it| [it.sends, it.receives]);
            assert_eq!(flows, [[false; 2], [true; 2]], "{direction} {holds_first}");
            assert!(!plays(&world, 1, MediaSide::B));
            take_over(&mut world);
        }
        reinvite(&mut world, ALICE, "sendrecv");
        assert!(relay(&world, 1, MediaSide::A).sends && relay(&world, 1, MediaSide::A).receives);
        reinvite(&mut world, ALICE, direction);
        reinvite(&mut world, CAROL, direction);
        assert!(!relay(&world, 2, MediaSide::A).sends && !plays(&world, 2, MediaSide::B));
        hang_up(&mut world, CAROL);
        assert!(plays(&world, 1, MediaSide::B), "Bob is alone");
        end(&mut world);
    }
}

#[test]
fn pause_applies_to_the_recordings_of_all_calls_of_the_bridge() {
    let mut world = joined(OUTSIDE, ["record = true", "", "record = true", "record = true"]);
    let paused = |world: &World| [1, 2, 3].map(|call| plan(world, call).is_some_and(|plan| plan.is_paused));
    let is_pending = |world: &World| world.node.calls[1].summary(world.now).recording.is_some_and(|it| it.is_pending);
    input(&mut world, 2, Input::PauseAccountRecording { account: "acme".into(), is_paused: true });
    assert!(is_pending(&world));
    assert_eq!(join(&mut world, DAVE, ALICE), 200);
    assert!(!is_pending(&world));
    for calls in [3..=3, 1..=3] {
        assert_eq!(paused(&world), [true; 3]);
        let mut requests = calls.flat_map(|call| engine(&world, call));
        assert!(!requests.any(|it| matches!(it, MediaEngineRequest::Configure(Some(plan)) if !plan.is_paused)));
        drop(requests);
        take_over(&mut world);
    }
    input(&mut world, 2, Input::PauseAccountRecording { account: "acme".into(), is_paused: false });
    world.run_for(SECOND);
    assert_eq!(paused(&world), [false; 3]);
    end(&mut world);
}

#[test]
fn everybody_hears_the_notice_of_a_recording_except_in_an_emergency_call() {
    let keys = "record = true\nrecord_notice = 'no-credit'";
    for (number, trunks) in [(OUTSIDE, [keys, "", "", ""]), (OUTSIDE, ["", "", keys, ""]), ("112", ["", "", keys, ""])]
    {
        let mut world = joined(number, trunks);
        let told =
            [(1, MediaSide::A), (1, MediaSide::B), (2, MediaSide::A)].map(|(call, side)| plays(&world, call, side));
        assert_eq!((told, world.node.recordings.len()), ([number == OUTSIDE; 3], 1));
        hang_up(&mut world, ALICE);
        assert_eq!(talking(&world), [BOB, CAROL]);
        end(&mut world);
    }
}

#[test]
fn third_party_stays_through_a_menu_and_a_transfer() {
    for number in [MENU, OUTSIDE] {
        let mut world = joined(number, [""; 4]);
        assert_eq!(plan(&world, 1).map(|plan| plan.shares_clips), Some([number == MENU, false]));
        if number == MENU {
            input(&mut world, 1, Input::MediaDigit { to: MediaSide::B, digit: Digit { code: 1, duration_ms: 80 } });
        } else {
            world.act(BOB, |bob, now| bob.refer(now, "<sip:+33123456789@192.0.2.100>"));
        }
        world.run_for(SECOND * 5);
        assert_eq!((talking(&world), links(&world, 1)), (vec![ALICE, CAROL, DAVE], vec![2]), "{}", world.trace());
        end(&mut world);
    }
}

#[test]
fn others_go_on_when_the_transfer_by_a_party_that_has_left_fails() {
    let mut world = joined(OUTSIDE, [""; 4]);
    world.agents[DAVE].script.answers.clear();
    world.act(ALICE, |alice, now| alice.refer(now, "<sip:+33123456789@192.0.2.100>"));
    world.run_for(SECOND);
    hang_up(&mut world, ALICE);
    world.run_for(SECOND * 400);
    assert_eq!((talking(&world), links(&world, 1)), (vec![BOB, CAROL], vec![2]), "{}", world.trace());
    assert!(!plays(&world, 1, MediaSide::B));
    end(&mut world);
}

#[test]
fn call_with_end_to_end_keys_stays_encrypted_without_a_new_offer() {
    let tables = TABLES.replace(", announcements.hold = 'ringback'", "");
    let mut world =
        calling_with(&tables, OUTSIDE, [""; 4], AgentScript { requires_sdes: true, ..AgentScript::default() });
    assert_eq!(relay(&world, 1, MediaSide::A).protection, MediaEncryption::Passed);
    assert_eq!(join(&mut world, CAROL, ALICE), 200);
    for (call, side) in [(1, MediaSide::A), (1, MediaSide::B), (2, MediaSide::A)] {
        assert!(matches!(relay(&world, call, side).protection, MediaEncryption::Keys { .. }));
    }
    assert!(world.agents[ALICE].seen.within.is_empty());
    end(&mut world);
}

#[test]
fn call_that_is_lost_leaves_the_bridge_after_a_timeout() {
    for lost in [0, 1] {
        let mut world = joined(OUTSIDE, [""; 4]);
        world.node.calls.remove(lost);
        world.run_for(SECOND * 62);
        assert!(if lost == 0 { !world.agents[CAROL].is_talking() } else { plan(&world, 1).is_none() });
    }
}

#[test]
fn parties_of_one_account_go_on_when_the_call_between_them_ends() {
    for (named, leaving, left, linked) in
        [(CAROL, &[CAROL][..], &[ALICE, BOB, DAVE][..], 1), (ALICE, &[ALICE, BOB], &[CAROL, DAVE], 2)]
    {
        let mut world = joined(OUTSIDE, [""; 4]);
        assert_eq!(join(&mut world, DAVE, named), 200);
        take_over(&mut world);
        leaving.iter().for_each(|party| hang_up(&mut world, *party));
        world.run_for(SECOND * 100);
        assert_eq!(talking(&world), left, "{}", world.trace());
        assert_eq!([links(&world, 3), links(&world, linked)], [[linked], [3]]);
        end(&mut world);
    }
}

#[test]
fn limits_are_suspended_while_another_call_of_the_bridge_has_an_emergency_service() {
    let tables = TABLES.replace("'112', trunks = ['t2']", "'112', trunks = ['t4']");
    let mut world = calling_with(&tables, OUTSIDE, ["max_call_seconds = 10", "", "", ""], AgentScript::default());
    assert_eq!(join(&mut world, CAROL, ALICE), 200);
    world.act(CAROL, |carol, now| carol.refer(now, "<sip:112@192.0.2.100>"));
    world.run_for(SECOND * 40);
    take_over(&mut world);
    assert_eq!(talking(&world), [ALICE, BOB, DAVE], "{}", world.trace());
    hang_up(&mut world, DAVE);
    world.run_for(SECOND * 2);
    assert!(talking(&world).is_empty(), "{}", world.trace());
    assert!(world.node.rows.iter().all(|row| !row.caller_in.contains('.')), "{:?}", world.node.rows);
}

#[test]
fn refer_is_followed_instead_of_splitting_the_bridge() {
    let mut world = joined(OUTSIDE, [PASSES_REFER; 4]);
    world.act(BOB, |bob, now| bob.refer(now, "<sip:+33123456789@192.0.2.100>"));
    world.run_for(SECOND * 5);
    assert_eq!((talking(&world), links(&world, 1)), (vec![ALICE, CAROL, DAVE], vec![2]), "{}", world.trace());
    end(&mut world);
}

#[test]
fn inbound_charge_ends_when_the_outside_caller_leaves() {
    let tables = TABLES.replace("to = 'menu:main'", "to = 'trunk:t4'").replace("'49', rate", "'44', rate");
    let mut world = calling_with(&tables.replace("sell_deck", "inbound_deck"), "0", [""; 4], AgentScript::default());
    world.act(BOB, |bob, now| bob.call(now, MENU));
    world.run_for(SECOND * 2);
    assert_eq!(join(&mut world, CAROL, DAVE), 200);
    hang_up(&mut world, BOB);
    take_over(&mut world);
    world.run_for(SECOND * 60);
    assert_eq!(talking(&world), [CAROL, DAVE], "{}", world.trace());
    end(&mut world);
    let charged = world.node.rows.iter().filter(|row| row.deal.is_some());
    assert!((1..5).contains(&charged.map(|row| row.duration_ms / 1000).sum::<u64>()), "{:?}", world.node.rows);
}

#[test]
fn inbound_charge_ends_when_the_callers_colleague_has_left_too() {
    let tables = TABLES.replace("to = 'menu:main'", "to = 'trunk:t4'").replace("'49', rate", "'44', rate");
    let mut world = calling_with(&tables.replace("sell_deck", "inbound_deck"), "0", [""; 4], AgentScript::default());
    let address = "192.0.2.2:5062".parse().expect("an address");
    let script = world.agents[BOB].script.clone();
    world.agents[ALICE] = Agent::new(address, world.node.address, script);
    world.agents[ALICE].name = "colleague".into();
    world.act(BOB, |bob, now| bob.call(now, MENU));
    world.run_for(SECOND * 2);
    assert_eq!([join(&mut world, CAROL, DAVE), join(&mut world, ALICE, BOB)], [200; 2]);
    for party in [BOB, ALICE] {
        hang_up(&mut world, party);
        world.run_for(SECOND * 20);
    }
    take_over(&mut world);
    assert_eq!(talking(&world), [CAROL, DAVE], "{}", world.trace());
    end(&mut world);
    let charged = world.node.rows.iter().filter(|row| row.deal.is_some());
    assert!((22..28).contains(&charged.map(|row| row.duration_ms / 1000).sum::<u64>()), "{:?}", world.node.rows);
}

/// Whether `account` may see and end the first call, and whether its recording gets the audio.
fn access_of(world: &World, account: &str) -> [bool; 2] {
    let summary = world.node.calls[0].summary(world.now);
    let is_recorded = |plan: &EnginePlan| !plan.is_paused || plan.unpaused.accounts.iter().any(|name| name == account);
    [[&*summary.ingress_account, &*summary.egress_account].contains(&account), plan(world, 1).is_some_and(is_recorded)]
}

/// Dave of acme and Bob are in a call that both record. Bob's colleague has joined it, in Alice's place.
fn joined_by_bobs_colleague(caller: usize) -> World {
    let tables = TABLES.replace("to = 'menu:main'", "to = 'trunk:t4'");
    let mut world = idle(&tables, ["", "record = true", "", "record = true"], AgentScript::default());
    let script = world.agents[BOB].script.clone();
    world.agents[ALICE] = Agent::new("192.0.2.2:5062".parse().expect("an address"), world.node.address, script);
    world.agents[ALICE].name = "colleague".into();
    world.act(caller, |agent, now| agent.call(now, if caller == BOB { MENU } else { OUTSIDE }));
    world.run_for(SECOND * 2);
    assert_eq!(join(&mut world, ALICE, BOB), 200, "{}", world.trace());
    world
}

#[test]
fn account_loses_the_call_and_its_audio_when_its_last_party_leaves() {
    for (caller, leaving) in [(DAVE, &[DAVE][..]), (BOB, &[DAVE]), (DAVE, &[DAVE, CAROL])] {
        let mut world = joined_by_bobs_colleague(caller);
        if leaving.contains(&CAROL) {
            assert_eq!(join(&mut world, CAROL, DAVE), 200);
        }
        for party in leaving {
            assert_eq!(access_of(&world, "acme"), [true; 2]);
            hang_up(&mut world, *party);
        }
        for _ in 0..2 {
            assert_eq!(talking(&world), [ALICE, BOB], "{}", world.trace());
            assert_eq!(["acme", "carrier"].map(|name| access_of(&world, name)), [[false; 2], [true; 2]], "{leaving:?}");
            take_over(&mut world);
        }
        end(&mut world);
    }
}
