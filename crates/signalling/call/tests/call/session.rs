//! The negotiated session stays in effect until both parties negotiate another, whichever party asks and even if one
//! does not respond (RFC 3261 §14, RFC 3264 §8, RFC 4028).

use call::effect::{MediaSide, RelayStreamUpdate};
use sip::{Message, Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const FAX: &str = "m=image 4002 udptl t38\r\n";
const OTHER_CODEC: &str = "m=audio 4000 RTP/AVP 18\r\n";

/// Without UPDATE a session is refreshed by INVITE.
const ALLOW_WITHOUT_UPDATE: &str = "INVITE, ACK, BYE";

fn allowing(methods: &str) -> AgentScript {
    AgentScript { headers: vec![("Allow", methods.to_owned())], ..AgentScript::default() }
}

fn talking_by(tables: &str, caller: AgentScript, callee: AgentScript) -> World {
    let mut world = World::new(5, NetworkFaults::default(), caller, vec![callee]);
    world.node.view = view(tables);
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert_talking(&world);
    world
}

fn talking(caller: AgentScript, callee: AgentScript) -> World {
    talking_by(PARTNER_TABLES, caller, callee)
}

fn assert_talking(world: &World) {
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
}

/// One party offers what it has, in this direction; its answer.
fn offer(world: &mut World, who: usize, method: &str, direction: &str) -> Message {
    world.act(who, |agent, now| {
        let body = agent.describe(direction);
        agent.request(now, method, "application/sdp", &body);
    });
    world.run_for(SECOND);
    world.agents[who].seen.last.clone().unwrap_or_else(|| panic!("{}", world.trace()))
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(&message.body()).into_owned()
}

fn last(world: &World, side: MediaSide) -> RelayStreamUpdate {
    world.node.media_updates.iter().rfind(|update| update.side == side).cloned().expect("steered")
}

fn end(mut world: World, who: usize) -> World {
    world.act(who, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    world
}

#[test]
fn rejected_offer_is_not_sent_again() {
    for (who, method) in [(0, "INVITE"), (1, "INVITE"), (0, "UPDATE"), (1, "UPDATE")] {
        for (media, direction) in [(Some(FAX), "sendrecv"), (Some(OTHER_CODEC), "sendrecv"), (None, "sendonly")] {
            // A party without UPDATE gets the same offer in a re-INVITE, which it rejects.
            let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
            let other = 1 - who;
            world.agents[other].script.moves = vec![(488, &[])];
            world.agents[who].script.media = media;
            offer(&mut world, who, method, direction);
            assert!(world.agents[other].script.moves.is_empty(), "{}", world.trace());
            world.agents[who].script.media = None;
            // Both the rejecting and the requesting party keep their previous SDP.
            for speaker in [other, who] {
                let answer = offer(&mut world, speaker, "INVITE", "sendrecv");
                let sent_sdp = text(&answer);
                assert_eq!(answer.code(), Some(200), "{}", world.trace());
                assert!(
                    sent_sdp.contains("RTP/AVP 8 0 101") && !sent_sdp.contains("image"),
                    "{who} {method}: {sent_sdp}"
                );
                assert!(!sent_sdp.contains("a=recvonly") && !sent_sdp.contains("a=sendonly"), "{sent_sdp}");
            }
            end(world, who);
        }
    }
}

#[test]
fn offer_rejected_during_ringing_does_not_become_the_session() {
    let ring = ScriptedProvisionalResponse { sdp: true, reliable: true, ..ScriptedProvisionalResponse::plain(50, 183) };
    let answer = ScriptedFinalResponse { after: SECOND * 2, ..AgentScript::default().answers[0] };
    let callee = AgentScript { rings: vec![ring], answers: vec![answer], quiet_answer: true, ..AgentScript::default() };
    let caller = AgentScript { headers: vec![("Supported", "100rel".to_owned())], ..AgentScript::default() };
    let mut world = World::new(5, NetworkFaults::default(), caller, vec![callee]);
    world.call("442071230000");
    world.run_for(SECOND);
    world.agents[1].script.moves = vec![(488, &[][..])];
    world.agents[0].script.media = Some(OTHER_CODEC);
    assert_eq!(offer(&mut world, 0, "UPDATE", "sendrecv").code(), Some(488), "{}", world.trace());
    world.agents[0].script.media = None;
    world.run_for(SECOND * 2);
    assert_talking(&world);
    let payloads = last(&world, MediaSide::A).payloads;
    assert!(payloads.iter().any(|payload| payload.number == 8), "{payloads:?}");
    for who in [1, 0] {
        let sent_sdp = text(&offer(&mut world, who, "INVITE", "sendrecv"));
        assert!(sent_sdp.contains("RTP/AVP 8 0 101"), "{sent_sdp}");
    }
    end(world, 0);
}

#[test]
fn takeover_does_not_repeat_a_rejected_offer() {
    for who in [0, 1] {
        let mut world = talking(AgentScript::default(), AgentScript::default());
        world.agents[1 - who].script.moves = vec![(488, &[][..])];
        world.agents[who].script.media = Some(FAX);
        offer(&mut world, who, "INVITE", "sendrecv");
        world.agents[who].script.media = None;
        let heard = [0, 1].map(|who| world.agents[who].seen.within.len());
        world.fail_over(SECOND);
        world.run_for(SECOND * 20);
        assert_talking(&world);
        for who in [0, 1] {
            let since: String = world.agents[who].seen.within[heard[who]..].iter().map(text).collect();
            assert!(since.contains("m=audio") && !since.contains("image"), "{since}\n{}", world.trace());
        }
        end(world, who);
    }
}

#[test]
fn the_answer_to_our_own_refresh_counts_as_any_other() {
    let tables = PARTNER_TABLES.replace("account = \"acme\"", "account = \"acme\"\nsession_expires = 90");
    for (who, side) in [(0, MediaSide::A), (1, MediaSide::B)] {
        let mut world = talking_by(&tables, allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
        world.agents[who].script.port = 4_100;
        world.run_for(SECOND * 50);
        assert_eq!(last(&world, side).remote.map(|remote| remote.port()), Some(4_100), "{}", world.trace());
        assert_eq!(last(&world, side.other()).remote.map(|remote| remote.port()), Some(4_000));
        let invites =
            |who: usize| world.agents[who].seen.within.iter().filter(|m| m.method() == Method::Invite).count();
        assert_eq!((invites(0), invites(1)), (1, 1), "behind the relay that is no news\n{}", world.trace());
        end(world, who);
    }
}

#[test]
fn changes_in_a_refresh_answer_are_sent_to_the_other_party() {
    for (more, port, formats, sent_sdp) in
        [("media = \"bypass\"", 4_100, "8 0 101", "m=audio 4100 "), ("", 4_000, "0 101", "RTP/AVP 0 101")]
    {
        let more = format!("account = \"acme\"\nsession_expires = 90\n{more}\n");
        let mut world = talking_by(
            &PARTNER_TABLES.replace("account = \"acme\"\n", &more),
            allowing(ALLOW_WITHOUT_UPDATE),
            allowing(ALLOW_WITHOUT_UPDATE),
        );
        world.agents[1].script.port = port;
        world.agents[1].script.formats = formats;
        world.run_for(SECOND * 50);
        let heard = world.agents[0].seen.within.iter().map(text).collect::<String>();
        assert!(heard.contains(sent_sdp), "{heard}\n{}", world.trace());
        assert_talking(&world);
        end(world, 0);
    }
}

#[test]
fn restored_call_survives_rejection_of_a_nonessential_reinvite() {
    let tables = PARTNER_TABLES.replace("name = \"egress\"\n", "name = \"egress\"\nsession_expires = 90\n");
    let mut world = talking_by(&tables, allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
    world.agents[1].script.formats = "0 101";
    world.agents[0].script.moves = vec![(491, &[]), (488, &[])];
    let latest = world.now.mono + SECOND * 60;
    while world.agents[0].seen.within.is_empty() && world.now.mono < latest {
        world.run_for(Duration::from_millis(1));
    }
    world.node.crash(world.now);
    world.run_for(SECOND * 20);
    assert!(world.agents[0].script.moves.is_empty(), "it was asked twice\n{}", world.trace());
    assert_talking(&world);
    end(world, 0);
}

#[test]
fn immediate_reinvite_from_the_callee_waits_for_the_caller() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.call("442071230000");
    while !world.agents[1].is_talking() {
        world.run_for(Duration::from_millis(1));
    }
    assert_eq!(offer(&mut world, 1, "INVITE", "sendonly").code(), Some(200), "{}", world.trace());
    assert_talking(&world);
    let line = |what: &str| world.net.trace.iter().position(|line| line.contains(what)).expect("sent");
    let acknowledged = line("192.0.2.1:5060 > 192.0.2.100:5060 ACK");
    let asked = line("192.0.2.100:5060 > 192.0.2.1:5060 INVITE");
    assert!(acknowledged < asked, "{}", world.trace());
    end(world, 0);
}

#[test]
fn hold_can_be_resumed_before_its_ack_arrives() {
    let mut world = talking(AgentScript::default(), AgentScript::default());
    let offer_now = |world: &mut World, direction: &str| {
        world.act(0, |agent, now| {
            let body = agent.describe(direction);
            agent.request(now, "INVITE", "application/sdp", &body);
        });
    };
    offer_now(&mut world, "sendonly");
    while !world.net.trace.last().is_some_and(|line| line.ends_with("> 192.0.2.1:5060 SIP/2.0 200 OK")) {
        world.run_for(Duration::from_millis(1));
    }
    world.net.set_faults(NetworkFaults { loss: 1000, ..NetworkFaults::default() });
    world.run_for(Duration::from_millis(1));
    world.net.set_faults(NetworkFaults::default());
    offer_now(&mut world, "sendrecv");
    world.run_for(SECOND * 40);
    assert_eq!(world.agents[0].seen.finals.last(), Some(&200), "{}", world.trace());
    assert!(last(&world, MediaSide::B).sends && last(&world, MediaSide::B).receives);
    assert_talking(&world);
    end(world, 1);
}

#[test]
fn missing_sdp_answer_falls_back_to_the_previous_sdp() {
    for (who, method) in [(0, "INVITE"), (1, "INVITE"), (0, "UPDATE")] {
        let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
        for (direction, sent_sdp) in
            [("sendonly", "a=recvonly"), ("sendrecv", "a=sendrecv"), ("inactive", "a=inactive")]
        {
            world.agents[1 - who].script.moves = vec![(200, &[])];
            let answer = offer(&mut world, who, method, direction);
            assert_eq!(answer.code(), Some(200), "{}", world.trace());
            assert!(text(&answer).contains(sent_sdp), "{method} {direction}: {}", text(&answer));
        }
        // Nothing stays open.
        assert_eq!(offer(&mut world, 1 - who, "INVITE", "sendrecv").code(), Some(200), "{}", world.trace());
        end(world, who);
    }
}

#[test]
fn hold_stays_in_effect_if_its_answer_ignores_the_direction() {
    let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
    let answer = offer(&mut world, 0, "INVITE", "sendonly");
    assert!(text(&answer).contains("a=recvonly"), "{}", text(&answer));
    // Half an hour later both sessions are refreshed.
    world.run_for(SECOND * 1_000);
    let holder = last(&world, MediaSide::A);
    let held = last(&world, MediaSide::B);
    assert!(holder.sends && !holder.receives && held.receives && !held.sends, "{}", world.trace());
    end(world, 1);
}

#[test]
fn refresh_rejected_by_the_far_end_is_accepted_locally() {
    for code in [488, 500, 501, 480] {
        let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
        world.agents[1].script.moves = vec![(code, &[])];
        world.agents[0].script.port = 4_200;
        // The identity can reach a party without UPDATE only in the re-INVITE.
        world.act(0, |agent, now| {
            let body = agent.describe("sendrecv");
            agent.request_in(now, 0, "INVITE", "application/sdp", &body, |request| {
                request.add(sip::Name::PAssertedIdentity, "<sip:+442071230001@192.0.2.1>");
            });
        });
        world.run_for(SECOND);
        assert!(world.agents[1].script.moves.is_empty(), "{}", world.trace());
        let answer = world.agents[0].seen.last.clone().expect("a response");
        assert_eq!((answer.code(), answer.has_sdp()), (Some(200), true), "{code}\n{}", world.trace());
        assert_eq!(last(&world, MediaSide::A).remote.map(|remote| remote.port()), Some(4_200), "and so is a new place");
        // The far end may reject a change that affects it.
        world.agents[1].script.moves = vec![(code, &[])];
        let refused = offer(&mut world, 0, "INVITE", "sendonly").code();
        assert_eq!(refused, Some(if code == 501 { code } else { 488 }), "{}", world.trace());
        end(world, 0);
    }
}

#[test]
fn party_that_has_lost_the_dialog_ends_the_call() {
    let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
    world.agents[1].script.moves = vec![(481, &[])];
    offer(&mut world, 0, "INVITE", "sendonly");
    world.run_for(SECOND * 60);
    assert_eq!(world.agents[0].seen.requests.last(), Some(&Method::Bye), "{}", world.trace());
    world.assert_settled();
}

#[test]
fn unanswered_forwarded_request_ends_neither_dialog() {
    let mut world = talking(AgentScript::default(), AgentScript::default());
    world.agents[1].script.unresponsive = true;
    world.act(0, |agent, now| agent.request(now, "INFO", "application/dtmf-relay", b"Signal=1"));
    world.run_for(SECOND * 40);
    assert_eq!(world.agents[0].seen.replies, [(Method::Info, 500)], "{}", world.trace());
    world.agents[1].script.unresponsive = false;
    assert_talking(&world);
    end(world, 0);
}

#[test]
fn rejected_or_lost_refresh_does_not_end_the_call() {
    // Repeated rejections show that the peer is alive.
    let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
    world.agents[1].script.moves = vec![(488, &[]); 100];
    world.run_for(SECOND * 6_000);
    assert_talking(&world);
    end(world, 0);
    // One refresh is lost, as when an SBC restarts.
    let mut world = talking(AgentScript::default(), allowing("INVITE, ACK, BYE, UPDATE"));
    world.run_for(SECOND * 890);
    world.agents[1].script.unresponsive = true;
    world.run_for(SECOND * 50);
    world.agents[1].script.unresponsive = false;
    world.run_for(SECOND * 1_000);
    assert_talking(&world);
    // And for good.
    world.agents[1].script.unresponsive = true;
    world.run_for(SECOND * 1_200);
    assert_eq!(&*world.node.rows[0].reason, "session refresh unanswered", "{}", world.trace());
}

#[test]
fn a_party_that_wants_a_longer_session_gets_it() {
    let mut world = talking(allowing(ALLOW_WITHOUT_UPDATE), allowing(ALLOW_WITHOUT_UPDATE));
    world.agents[1].script.moves = vec![(422, &[("Min-SE", "2400")])];
    world.run_for(SECOND * 1_000);
    let invites = world.agents[1].seen.within.iter().filter(|message| message.method() == Method::Invite);
    let asked: Vec<_> = invites.filter_map(|invite| Some(invite.session_expires()?.seconds)).collect();
    assert_eq!(asked, [1_800, 2_400], "{}", world.trace());
    assert_talking(&world);
    end(world, 0);
}

#[test]
fn party_that_misses_its_refresh_is_probed_before_the_session_expires() {
    let headers = vec![("Supported", "timer".to_owned()), ("Session-Expires", "90;refresher=uac".to_owned())];
    let mut world = talking(AgentScript { headers, ..AgentScript::default() }, AgentScript::default());
    world.run_for(SECOND * 300);
    assert_talking(&world);
    end(world, 0);
}

#[test]
fn a_short_session_lasts_until_our_own_refresh_is_lost() {
    let headers = vec![("Supported", "timer".to_owned()), ("Session-Expires", "90;refresher=uas".to_owned())];
    let mut world = talking(AgentScript::default(), AgentScript { headers, ..AgentScript::default() });
    // From now on the callee has no session timer, and is silent for a while.
    world.agents[1].script.headers.clear();
    assert_eq!(offer(&mut world, 0, "INVITE", "sendonly").code(), Some(200), "{}", world.trace());
    world.agents[1].script.unresponsive = true;
    world.run_for(SECOND * 75);
    assert_talking(&world);
    world.agents[1].script.unresponsive = false;
    world.run_for(SECOND * 200);
    assert_talking(&world);
    end(world, 0);
}

#[test]
fn call_ends_with_its_session_interval_when_a_peer_has_vanished() {
    for refresher in ["uac", "uas"] {
        let headers = vec![("Supported", "timer".to_owned()), ("Session-Expires", format!("90;refresher={refresher}"))];
        let mut world = talking(AgentScript::default(), AgentScript { headers, ..AgentScript::default() });
        world.agents[1].script.unresponsive = true;
        world.run_for(SECOND * 200);
        let row = &world.node.rows[0];
        assert!((60_000..=90_000).contains(&row.duration_ms), "{refresher}: {row:?}");
    }
}

#[test]
fn a_bye_passes_with_its_reasons_and_pstn_details() {
    for who in [0, 1] {
        let mut world = talking(AgentScript::default(), AgentScript::default());
        world.act(who, |agent, now| {
            agent.request_in(
                now,
                0,
                "BYE",
                "application/isup;version=itu-t92+",
                b"\x0c\x02\x00\x02\x83\x9f",
                |builder| {
                    builder.add(Name::Reason, "SIP;cause=200;text=\"done\"");
                    builder.add(Name::Reason, "Q.850;cause=31");
                },
            );
        });
        world.run_for(SECOND);
        let bye = world.agents[1 - who].seen.within.last().expect("a BYE");
        let reasons: Vec<_> = bye.lines(Name::Reason).collect();
        assert_eq!(reasons, ["SIP;cause=200;text=\"done\"", "Q.850;cause=31"], "{}", world.trace());
        assert_eq!(&bye.body()[..], b"\x0c\x02\x00\x02\x83\x9f");
        assert_eq!(bye.get(Name::ContentType), Some("application/isup;version=itu-t92+"));
        world.run_for(SECOND * 60);
        assert_eq!(world.node.rows[0].q850, 31);
    }
}

#[test]
fn a_cancel_passes_with_all_its_reasons_however_late_it_may_go_out() {
    let reasons = "SIP;cause=200;text=\"Call completed elsewhere\"\nQ.850;cause=26";
    for slow in [None, Some(SECOND)] {
        let caller = AgentScript {
            cancel: Some(Duration::from_millis(200)),
            cancels_for: Some(reasons),
            ..AgentScript::default()
        };
        let mut world =
            World::new(3, NetworkFaults::default(), caller, vec![AgentScript { slow, ..AgentScript::default() }]);
        world.call("442071230000");
        world.run_for(SECOND * 60);
        world.assert_settled();
        let cancel = world.agents[1].seen.cancel.as_ref().unwrap_or_else(|| panic!("{}", world.trace()));
        assert_eq!(cancel.lines(Name::Reason).collect::<Vec<_>>().join("\n"), reasons);
    }
}

#[test]
fn phone_that_changes_network_while_ringing_is_reached_at_its_new_address() {
    let callee = AgentScript { absent_at: Some("10.0.0.9:5060"), ..AgentScript::default() };
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![callee]);
    world.call("442071230000");
    world.run_for(Duration::from_millis(200));
    world.agents[1].address = "192.0.2.77:1024".parse().expect("an address");
    world.run_for(SECOND * 8);
    assert!(world.agents[1].seen.acks > 0, "{}", world.trace());
    world.run_for(SECOND * 40);
    assert_talking(&world);
    end(world, 0);
}

#[test]
fn callee_with_a_wrong_contact_is_reached_at_its_source_address() {
    let callee = AgentScript { absent_at: Some("192.0.2.77:5060"), ..AgentScript::default() };
    let mut world = talking(AgentScript::default(), callee);
    world.run_for(SECOND * 40);
    assert!(world.agents[1].seen.acks > 0 && world.agents[1].seen.timeouts == 0, "{}", world.trace());
    assert!(world.undelivered.iter().any(|line| line.starts_with("ACK")), "the Contact is tried first");
    let world = end(world, 0);
    assert_eq!(world.agents[1].seen.requests.last(), Some(&Method::Bye), "{}", world.trace());
}
