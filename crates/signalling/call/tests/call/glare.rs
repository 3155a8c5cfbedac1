//! Requests that cross, come twice, are taken back, or belong to nothing (RFC 3261 §8.2.2.2, §9, §14.2).

use call::effect::MediaSide;
use sip::{MessageBuilder, Method, Name};
use std::time::Duration;
use testkit::agent::{PlannedOffer, SessionChange};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

fn talking(callee: AgentScript) -> World {
    let mut world = World::new(8, NetworkFaults::default(), AgentScript::default(), vec![callee]);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

fn offer(world: &mut World, agent: usize, method: &str) {
    world.act(agent, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, method, "application/sdp", &body);
    });
}

fn settle(mut world: World) {
    world.act(0, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

fn has_hold(message: Option<&sip::Message>) -> bool {
    let sdp = message.and_then(sip::Message::sdp).unwrap_or_default();
    String::from_utf8_lossy(&sdp).contains("a=sendonly")
}

fn strict() -> AgentScript {
    AgentScript { detects_glare: true, negotiates: true, ..AgentScript::default() }
}

fn plan(world: &mut World, agent: usize, method: Method, change: SessionChange) {
    let now = world.now.mono;
    world.agents[agent].plan_offer(now, PlannedOffer { method, change });
}

fn reinvites(world: &World, agent: usize) -> usize {
    world.agents[agent].seen.within.iter().filter(|request| request.method() == Method::Invite).count()
}

#[test]
fn new_address_and_refresh_concern_only_their_own_leg() {
    for (agent, side) in [(0, MediaSide::A), (1, MediaSide::B)] {
        for method in [Method::Invite, Method::Update] {
            let mut world = talking(strict());
            world.node.media_updates.clear();
            plan(&mut world, agent, method, SessionChange::Refresh);
            plan(&mut world, agent, method, SessionChange::Address);
            world.run_for(SECOND);
            assert!(!world.agents[agent].has_unfinished_offer(), "{}", world.trace());
            assert_eq!(world.agents[agent].seen.failed_offers, [0; 0]);
            assert!(world.agents[1 - agent].seen.within.is_empty(), "{}", world.trace());
            let update = world.node.media_updates.last().expect("the relay is updated");
            assert_eq!((update.side, update.remote.map(|it| it.port())), (side, Some(4_100)));
            settle(world);
        }
    }
}

#[test]
fn pbxs_that_move_their_audio_and_drop_unused_codecs_do_not_collide() {
    let mut world = talking(AgentScript::default());
    for agent in [0, 1] {
        world.agents[agent].script.port = 4_100;
        plan(&mut world, agent, Method::Invite, SessionChange::Formats("8 101"));
        plan(&mut world, agent, Method::Invite, SessionChange::Formats("8 0 9 101"));
    }
    world.run_for(SECOND / 10);
    for agent in &world.agents {
        assert!(!agent.has_unfinished_offer() && agent.seen.within.is_empty(), "{}", world.trace());
    }
    // Another preference is a change of codec.
    plan(&mut world, 0, Method::Invite, SessionChange::Formats("0 8 101"));
    world.run_for(SECOND / 10);
    assert_eq!(reinvites(&world, 1), 1, "{}", world.trace());
    settle(world);
}

#[test]
fn relay_expects_no_audio_from_a_party_that_has_not_accepted_the_end_of_a_hold() {
    let mut world = talking(strict());
    offer(&mut world, 0, "INVITE");
    world.run_for(SECOND);
    world.node.media_updates.clear();
    world.agents[1].script.busy = 1;
    plan(&mut world, 0, Method::Invite, SessionChange::Direction("sendrecv"));
    let callee_sends = |world: &World| Some(world.node.media_updates.iter().rfind(|it| it.side == MediaSide::B)?.sends);
    world.run_for(SECOND);
    assert_eq!(callee_sends(&world), Some(false), "{}", world.trace());
    world.run_for(SECOND * 4);
    assert_eq!(callee_sends(&world), Some(true), "{}", world.trace());
    settle(world);
}

#[test]
fn any_change_but_the_version_is_forwarded_if_the_media_bypasses_the_relay() {
    let mut world = World::new(8, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    let tables = testkit::tables::PARTNER_TABLES.replace("[[trunk]]\n", "[[trunk]]\nmedia = 'bypass'\n");
    world.node.view = testkit::tables::view(&tables);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(world.node.media_updates.is_empty(), "{}", world.trace());
    for (lines, forwarded) in [("", 0), ("a=ice-ufrag:second\r\n", 1), ("a=ice-ufrag:second\r\n", 1)] {
        world.agents[0].script.more_sdp = lines;
        plan(&mut world, 0, Method::Invite, SessionChange::Direction("sendrecv"));
        world.run_for(SECOND);
        assert!(!world.agents[0].has_unfinished_offer() && world.agents[0].seen.failed_offers.is_empty());
        assert_eq!(reinvites(&world, 1), forwarded, "{lines}\n{}", world.trace());
    }
    settle(world);
}

#[test]
fn of_two_offers_that_cross_only_the_one_that_meets_ours_gets_491() {
    for (first, method, second) in [(0, "INVITE", 1), (1, "INVITE", 0), (0, "UPDATE", 1), (1, "UPDATE", 0)] {
        let mut world = talking(strict());
        world.agents[0].script.detects_glare = true;
        let before = [world.agents[0].seen.finals.len(), world.agents[1].seen.finals.len()];
        offer(&mut world, first, "INVITE");
        world.run_for(Duration::from_micros(500));
        offer(&mut world, second, method);
        world.run_for(SECOND / 10);
        assert_eq!(world.agents[first].seen.finals[before[first]..], [200], "{}", world.trace());
        let seen = &world.agents[second].seen;
        let refused = if method == "INVITE" { seen.finals[before[second]..].to_vec() } else { vec![seen.replies[0].1] };
        assert_eq!(refused, [491], "{}", world.trace());
        // The party that has responded 491 gets the hold after the back-off.
        assert_eq!(reinvites(&world, second), 1, "{}", world.trace());
        world.run_for(SECOND * 5);
        assert_eq!(reinvites(&world, second), 2, "{}", world.trace());
        assert!(has_hold(world.agents[second].seen.within.last()), "{}", world.trace());
        settle(world);
    }
}

#[test]
fn parties_that_switch_to_fax_at_once_are_answered_from_each_other() {
    const FAX: &str = "m=image 4000 udptl t38\r\na=T38FaxVersion:0\r\n";
    let mut world = talking(AgentScript { detects_glare: true, ..AgentScript::default() });
    for agent in [0, 1] {
        world.agents[agent].script.media = Some(FAX);
        plan(&mut world, agent, Method::Invite, SessionChange::Direction("sendrecv"));
    }
    world.run_for(SECOND * 2);
    for agent in &world.agents {
        assert!(!agent.has_unfinished_offer() && agent.seen.failed_offers.is_empty(), "{}", world.trace());
        assert!(String::from_utf8_lossy(agent.seen.sdp.as_ref().expect("an answer")).contains("m=image 2000"));
    }
    let updates = &world.node.media_updates[world.node.media_updates.len() - 2..];
    assert!(updates.iter().all(|it| it.sends && it.protocol == sip::sdp::MediaProtocol::Datagrams), "{updates:?}");
    settle(world);
}

#[test]
fn offer_that_only_the_other_party_can_answer_is_repeated_after_its_491() {
    for (rejections, status) in [(1, 200), (9, 488)] {
        let mut world = talking(AgentScript { formats: "8 101", busy: rejections, ..AgentScript::default() });
        world.agents[0].script.formats = "9 101";
        world.agents[1].script.formats = "9 101";
        offer(&mut world, 0, "INVITE");
        world.run_for(SECOND * 9);
        assert_eq!(world.agents[0].seen.finals, [200, status], "{}", world.trace());
        settle(world);
    }
}

#[test]
fn offer_that_removes_all_streams_is_accepted_although_the_other_party_rejects_it() {
    let mut world = talking(AgentScript { moves: vec![(488, &[])], ..AgentScript::default() });
    world.agents[0].script.media = Some("m=audio 0 RTP/AVP 8\r\n");
    offer(&mut world, 0, "INVITE");
    world.run_for(SECOND * 9);
    assert_eq!(world.agents[0].seen.finals, [200, 200], "{}", world.trace());
    assert!(String::from_utf8_lossy(world.agents[0].seen.sdp.as_ref().expect("an answer")).contains("m=audio 0 "));
    assert_eq!(reinvites(&world, 1), 1, "{}", world.trace());
    settle(world);
}

#[test]
fn takeover_outlasts_a_request_that_was_sent_to_the_failed_node() {
    let mut world = talking(AgentScript::default());
    world.agents[0].script.busy = u32::MAX;
    world.fail_over(Duration::ZERO);
    world.run_for(SECOND * 31);
    world.agents[0].script.busy = 0;
    world.run_for(SECOND * 5);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    assert_eq!(world.agents[0].media_target().map(|it| it.ip()), Some(world.node.address.ip()));
    settle(world);
}

#[test]
fn only_eight_offers_wait_for_the_answer_in_an_ack() {
    let mut world = talking(AgentScript::default());
    world.net.delays.insert(world.agents[0].address, SECOND / 5);
    world.act(0, |agent, now| agent.reinvite_without_offer(now, "sendrecv"));
    world.run_for(SECOND / 10);
    for _ in 0..10 {
        offer(&mut world, 0, "UPDATE");
    }
    world.run_for(SECOND * 2 / 5 + SECOND / 20);
    assert_eq!(world.agents[0].seen.replies, [(Method::Update, 491); 2], "{}", world.trace());
    world.run_for(SECOND);
    assert_eq!(world.agents[0].seen.replies.len(), 10, "{}", world.trace());
    settle(world);
}

#[test]
fn cancel_ends_a_reinvite_that_waits() {
    let mut world = talking(AgentScript { busy: 1, ..AgentScript::default() });
    world.agents[0].script.formats = "9 101";
    offer(&mut world, 0, "INVITE");
    world.run_for(SECOND);
    world.act(0, testkit::Agent::cancel_reinvite);
    world.run_for(SECOND * 9);
    assert_eq!(world.agents[0].seen.finals, [200, 487], "{}", world.trace());
    assert_eq!(reinvites(&world, 1), 1, "{}", world.trace());
    settle(world);
}

#[test]
fn takeover_finishes_the_exchanges_of_both_legs() {
    let mut world = talking(strict());
    world.agents[0].script = strict();
    world.net.delays.insert(world.agents[1].address, SECOND / 5);
    plan(&mut world, 0, Method::Invite, SessionChange::Direction("sendonly"));
    // The caller has its 100, and the callee's 200 goes to the failed node.
    world.run_for(SECOND / 4);
    world.fail_over(Duration::ZERO);
    world.run_for(SECOND * 40);
    assert_eq!(world.agents[0].seen.finals, [200, 200], "{}", world.trace());
    assert_eq!(world.agents[1].seen.timeouts, 0, "the callee's 200 is acknowledged\n{}", world.trace());
    assert!(has_hold(world.agents[1].seen.within.last()), "{}", world.trace());
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    settle(world);
}

#[test]
fn second_offer_from_the_same_side_gets_500_with_retry_after() {
    let mut world = talking(AgentScript { broods: Some(Duration::ZERO), ..AgentScript::default() });
    offer(&mut world, 0, "INVITE");
    world.run_for(Duration::from_millis(100));
    offer(&mut world, 0, "INVITE");
    world.run_for(SECOND);
    let answer = world.agents[0].seen.answer.as_ref().expect("a final response");
    assert_eq!((answer.code(), answer.get(Name::RetryAfter).is_some()), (Some(500), true), "{}", world.trace());
    settle(world);
}

#[test]
fn a_bye_ends_an_unanswered_reinvite() {
    for pause in [Duration::ZERO, SECOND * 4] {
        let mut world = talking(AgentScript { broods: Some(pause), ..AgentScript::default() });
        offer(&mut world, 0, "INVITE");
        world.run_for(SECOND);
        let left = world.now.wall.0;
        world.act(0, testkit::Agent::hang_up);
        world.run_for(SECOND * 60);
        assert_eq!(world.agents[0].seen.finals.last(), Some(&487), "{}", world.trace());
        let row = &world.node.rows[0];
        assert!(row.ended.0 - left < 1_000, "{row:?}");
        assert!(world.agents[1].seen.requests.contains(&Method::Cancel), "{}", world.trace());
        world.assert_settled();
    }
}

#[test]
fn cancel_of_a_reinvite_waits_for_the_other_sides_first_response() {
    let mut world = talking(AgentScript { broods: Some(SECOND * 2), ..AgentScript::default() });
    offer(&mut world, 0, "INVITE");
    world.run_for(Duration::from_millis(100));
    world.act(0, testkit::Agent::cancel_reinvite);
    world.run_for(SECOND);
    assert_eq!(world.agents[0].seen.replies.last(), Some(&(Method::Cancel, 200)), "{}", world.trace());
    assert!(!world.agents[1].seen.requests.contains(&Method::Cancel), "not before a response\n{}", world.trace());
    world.run_for(SECOND * 5);
    assert_eq!(world.agents[1].seen.requests.last(), Some(&Method::Cancel), "{}", world.trace());
    assert_eq!(world.agents[0].seen.finals.last(), Some(&487), "{}", world.trace());
    // The call goes on, and its media may change again.
    world.agents[1].script.broods = None;
    offer(&mut world, 1, "INVITE");
    world.run_for(SECOND);
    assert_eq!(world.agents[1].seen.finals.last(), Some(&200), "{}", world.trace());
    settle(world);
}

#[test]
fn request_that_overtakes_the_other_partys_ack_is_deferred() {
    for method in ["INVITE", "UPDATE", "REFER"] {
        let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.call("442071230000");
        while !world.agents[1].is_talking() {
            world.run_for(Duration::from_millis(1));
        }
        if method == "REFER" {
            world.act(1, |agent, now| agent.refer(now, "<sip:+442071230009@192.0.2.100>"));
        } else {
            offer(&mut world, 1, method);
        }
        let asks = |line: &String| line.contains("192.0.2.100:5060 > 192.0.2.1:5060") && line.contains(method);
        // Long before it would be sent again.
        world.run_for(Duration::from_millis(100));
        let seen = &world.agents[1].seen;
        let is_answered = seen.finals.last() == Some(&200) || !seen.replies.is_empty();
        assert!(is_answered, "{method}\n{}", world.trace());
        let ladder = &world.net.trace;
        let acknowledged = ladder.iter().position(|line| line.contains("192.0.2.1:5060 > 192.0.2.100:5060 ACK"));
        let asked = ladder.iter().rposition(asks);
        assert!(asked.is_none_or(|asked| acknowledged.is_some_and(|ack| ack < asked)), "{}", world.trace());
        settle(world);
    }
}

/// A request of the caller's with this branch and To, as a proxy that forks or a confused peer may send it.
fn stray(world: &mut World, method: Method, cseq: u32, to: &str) -> Option<u16> {
    let from = world.agents[0].address;
    let switch = world.node.address;
    let bytes = MessageBuilder::request(method, "sip:442071230000@192.0.2.100")
        .header(Name::Via, format_args!("SIP/2.0/UDP {from};branch=z9hG4bK-other-way-{cseq};rport"))
        .header(Name::MaxForwards, 70)
        .header(Name::From, format_args!("<sip:+442071230001@{}>;tag=caller", from.ip()))
        .header(Name::To, to)
        .header(Name::CallId, format_args!("call-of-{}", from.ip()))
        .header(Name::CSeq, format_args!("{cseq} {}", method.token()))
        .header(Name::Contact, format_args!("<sip:agent@{from}>"))
        .finish();
    world.agents[0].seen.last = None;
    world.net.send(world.now.mono, from, switch, bytes);
    world.run_for(Duration::from_millis(100));
    world.agents[0].seen.last.as_ref().and_then(sip::Message::code)
}

#[test]
fn merged_invite_gets_482_and_unknown_dialog_gets_481() {
    let mut world = talking(AgentScript::default());
    let merged = stray(&mut world, Method::Invite, 1, "<sip:442071230000@192.0.2.100>");
    assert_eq!(merged, Some(482), "{}", world.trace());
    let answer = world.agents[0].seen.answer.as_ref().expect("it was answered");
    let to = answer.get(Name::To).expect("checked").to_owned();
    for (cseq, method) in [(7, Method::Bye), (8, Method::Invite), (9, Method::Info)] {
        assert_eq!(stray(&mut world, method, cseq, &format!("{to}0")), Some(481), "{}", world.trace());
    }
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "the call goes on");
    assert_eq!(stray(&mut world, Method::Bye, 10, &to), Some(200), "{}", world.trace());
    world.run_for(SECOND * 60);
    assert_eq!((world.node.rows.len(), world.node.ended), (1, 1), "{}", world.trace());
}
