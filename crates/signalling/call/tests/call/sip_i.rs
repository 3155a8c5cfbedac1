//! ISUP bodies (SIP-I) in whole calls.

use isup::MessageType::{self, Acm, Anm, Con, Cpg, Iam, Rel, Rlc};
use sip::{Message, Name};
use std::time::Duration;
use testkit::agent::ScriptedProvisionalResponse;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

/// To +44 20 7123 0000, from the restricted number +44 20 7123 0001.
const IAM: &[u8] = b"\x01\x00\x20\x01\x0f\x00\x02\x0a\x08\x04\x10\x44\x02\x17\x32\x00\x00\
    \x0a\x08\x04\x17\x44\x02\x17\x32\x00\x10\x00";
const ACM: &[u8] = b"\x06\x16\x14\x00";
const ANM: &[u8] = b"\x09\x00";
const BUSY: &[u8] = b"\x0c\x02\x00\x02\x84\x91";
const NO_CIRCUIT: &[u8] = b"\x0c\x02\x00\x02\x83\xa2";
const SUSPEND: &[u8] = b"\x0d\x00\x00";

const GENERATE: &str = "isup = 'generate'";
const PASS: &str = "";
const STRIP: &str = "isup = 'strip'";
const UNTRUSTED: &str = "ingress.caller_policy = 'owned'";

/// The first party calls the second, with failover to the last, which prefix 49 also reaches. Each has a trunk with
/// the given keys.
fn call<const N: usize>(parties: [(&str, AgentScript); N]) -> World {
    let mut tables = String::from("[[account]]\nname = 'acme'\ncurrency = 'EUR'\n");
    for (host, (keys, _)) in (1..).zip(&parties) {
        tables += &format!(
            "[[trunk]]\nname = 't{host}'\naccount = 'acme'\nrefer = 'follow'\ningress.from = ['192.0.2.{host}']\n\
             ingress.plan = 'all'\negress.gateways = ['192.0.2.{host}:5060']\n{keys}\n"
        );
    }
    let backup = if N > 2 { ", 't3'" } else { "" };
    tables += &format!(
        "[[plan]]\nname = 'all'\norder = 'priority'\n\
         route = [{{ prefix = '44', trunks = ['t2'{backup}] }}, {{ prefix = '49', trunks = ['t{N}'] }}]"
    );
    let mut scripts: Vec<_> = parties.into_iter().map(|(_, script)| script).collect();
    let mut world = World::new(3, NetworkFaults::default(), scripts.remove(0), scripts);
    world.node.view = view(&tables);
    world.call("+442071230000");
    world.run_for(SECOND * 2);
    world
}

fn plain() -> AgentScript {
    AgentScript::default()
}

fn exchange() -> AgentScript {
    AgentScript { isup: vec![(0, IAM), (180, ACM), (200, ANM)], ..plain() }
}

fn received(world: &World, who: usize) -> Vec<isup::Message> {
    let decode = |message: &Message| isup::SplitBody::of(message).decode().expect("ISUP").expect("valid");
    world.agents[who].seen.isup.iter().map(decode).collect()
}

fn kinds(world: &World, who: usize) -> Vec<MessageType> {
    received(world, who).iter().map(isup::Message::kind).collect()
}

fn iam_has(world: &World, who: usize, bytes: &[u8]) -> bool {
    received(world, who)[0].to_bytes().windows(bytes.len()).any(|window| window == bytes)
}

fn send(world: &mut World, who: usize, method: &str, body: &[u8]) {
    world.act(who, |agent, now| agent.request(now, method, "application/isup", body));
    world.run_for(SECOND);
}

fn settle(world: &mut World) {
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn isup_reaches_a_plain_party_in_no_message() {
    for (carrier, other) in [(PASS, UNTRUSTED), (PASS, STRIP), (GENERATE, UNTRUSTED), (GENERATE, PASS)] {
        for at in [0, 1] {
            let mut parties = [(carrier, exchange()), (other, plain())];
            parties.rotate_left(at);
            let mut world = call(parties);
            for method in ["INFO", "MESSAGE", "UPDATE"] {
                send(&mut world, at, method, SUSPEND);
            }
            send(&mut world, at, "BYE", BUSY);
            settle(&mut world);
            let seen = &world.agents[1 - at].seen;
            assert!(seen.isup.is_empty(), "{carrier} to {other}: {:?}", seen.isup);
            assert_eq!((seen.within.last().and_then(Message::q850), world.node.rows[0].q850), (Some(17), 17));
        }
    }
}

#[test]
fn restriction_in_the_iam_alone_withholds_the_number() {
    let world = call([(PASS, exchange()), (UNTRUSTED, plain())]);
    let invite = world.agents[1].seen.invite.as_ref().expect("an INVITE");
    assert_eq!(invite.get(Name::ContentType), Some("application/sdp"));
    assert!(!String::from_utf8_lossy(invite.bytes()).contains("71230001"));
}

#[test]
fn untrusted_caller_cannot_supply_an_iam() {
    let world = call([(UNTRUSTED, exchange()), (GENERATE, exchange())]);
    assert!(iam_has(&world, 1, b"\x01\x10\x48\x00\x0a") && !iam_has(&world, 1, b"\x32\x00\x10"));
    assert!(kinds(&world, 0).is_empty());
}

#[test]
fn transit_keeps_isup_that_agrees_with_the_headers() {
    for keys in [PASS, GENERATE] {
        let rings = vec![ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 180) }];
        let mut world = call([(keys, exchange()), (keys, AgentScript { rings, quiet_answer: true, ..exchange() })]);
        send(&mut world, 0, "BYE", BUSY);
        settle(&mut world);
        let bytes = |who| received(&world, who).iter().map(isup::Message::to_bytes).collect::<Vec<_>>();
        assert_eq!(bytes(0), [ACM, ANM, &b"\x10\x00"[..]], "{keys}");
        assert_eq!(bytes(1), [IAM, BUSY], "{keys}");
    }
}

#[test]
fn failover_follows_the_rel_and_sends_one_acm() {
    let failing = |release: &'static [u8]| AgentScript {
        isup: vec![(180, ACM), (500, release)],
        rings: plain().rings,
        ..AgentScript::refuses(500)
    };
    let national = "isup = 'generate'\nnumbering.country = 'GB'\negress.rules = [{ action = 'called', match = '0000$', value = '0099' }]";
    let world = call([(GENERATE, exchange()), (GENERATE, failing(NO_CIRCUIT)), (national, exchange())]);
    assert_eq!(kinds(&world, 0), [Acm, Cpg, Anm], "{}", world.trace());
    assert!(iam_has(&world, 2, b"\x07\x03\x90\x02\x17\x32\x00\x99"));

    let world = call([(GENERATE, exchange()), (GENERATE, failing(BUSY)), (national, exchange())]);
    assert_eq!(received(&world, 0)[1].to_bytes(), BUSY);
    assert!(world.agents[2].seen.invite.is_none());
}

#[test]
fn rel_has_the_cause_that_a_rule_maps_to() {
    let mapping = "ingress.rules = [{ action = 'map', code = 486, to_code = 503, to_cause = 34 }]";
    let world =
        call([(mapping, exchange()), (PASS, AgentScript { isup: vec![(486, BUSY)], ..AgentScript::refuses(486) })]);
    assert_eq!(received(&world, 0)[0].cause(), Some(34));
}

#[test]
fn answer_without_ringing_is_a_con() {
    let world = call([(GENERATE, exchange()), (PASS, AgentScript { rings: Vec::new(), ..plain() })]);
    assert_eq!(kinds(&world, 0), [Con]);
}

#[test]
fn requests_are_repeated_without_isup_after_a_415() {
    let mut world = call([(PASS, exchange()), (PASS, AgentScript { refuses_isup: true, ..plain() })]);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    send(&mut world, 0, "BYE", BUSY);
    assert!(world.agents[1].seen.ended, "{}", world.trace());
    assert_eq!(kinds(&world, 1), [Iam, Rel]);
}

#[test]
fn answer_that_crosses_the_cancel_is_released() {
    let callee = AgentScript { answer_crosses_cancel: true, ..exchange() };
    let world = call([(PASS, AgentScript { cancel: Some(SECOND / 5), ..plain() }), (GENERATE, callee)]);
    assert_eq!(kinds(&world, 1), [Iam, Rel], "{}", world.trace());
}

#[test]
fn transfer_releases_one_leg_and_addresses_the_next() {
    let mut world = call([(GENERATE, exchange()), (GENERATE, exchange()), (GENERATE, exchange())]);
    world.act(1, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND * 5);
    send(&mut world, 0, "BYE", BUSY);
    settle(&mut world);
    assert_eq!(kinds(&world, 0), [Acm, Anm, Rlc], "{}", world.trace());
    assert_eq!([kinds(&world, 1), kinds(&world, 2)], [[Iam, Rel]; 2], "{}", world.trace());
    assert!(iam_has(&world, 2, b"\x07\x04\x90\x94\x03\x21\x43\x65"));
}

#[test]
fn takeovers_continue_the_sequence() {
    for (keys, of_callee) in [(GENERATE, 2), (UNTRUSTED, 0)] {
        let mut slow = exchange();
        slow.answers[0].after = SECOND * 4;
        let mut world = call([(GENERATE, exchange()), (keys, slow)]);
        for _ in 0..2 {
            world.fail_over(SECOND);
            world.run_for(SECOND * 8);
        }
        world.act(1, Agent::hang_up);
        settle(&mut world);
        assert_eq!(kinds(&world, 0), [Acm, Cpg, Cpg, Anm, Rel], "{}", world.trace());
        assert_eq!(received(&world, 1).iter().filter(|it| it.to_bytes() == IAM).count(), of_callee);
    }
}
