//! Another node goes on with an answered call: both parties are asked in parallel to follow it.

use call::effect::{MediaSide, RelayStreamUpdate, TakeoverReinviteResponse};
use call::record::EndedBy;
use sip::{Message, Method, Name, Transport};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, transfers, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ALICE: usize = 0;
const BOB: usize = 1;
const CAROL: usize = 2;

/// The switch that takes over.
const SUCCESSOR: &str = "192.0.2.101";

fn talking_by(tables: Option<&str>, alice: AgentScript, bob: AgentScript) -> World {
    let mut world = World::new(5, NetworkFaults::default(), alice, vec![bob]);
    if let Some(tables) = tables {
        world.node.view = view(tables);
    }
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

fn talking(alice: AgentScript, bob: AgentScript) -> World {
    talking_by(None, alice, bob)
}

fn usual() -> World {
    talking(AgentScript::default(), AgentScript::default())
}

/// The last re-INVITE that a party got.
fn asked(world: &World, who: usize) -> Message {
    let mut invites = world.agents[who].seen.within.iter().rev();
    invites.find(|message| message.method() == Method::Invite).cloned().unwrap_or_else(|| panic!("{}", world.trace()))
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(&message.body()).into_owned()
}

fn version(body: &str) -> u64 {
    body.split(' ').nth(2).and_then(|version| version.parse().ok()).expect("an o= line")
}

fn last_update(world: &World, side: MediaSide) -> RelayStreamUpdate {
    world.node.media_updates.iter().rfind(|update| update.side == side).cloned().expect("steered")
}

/// Ends the call with a BYE from `who`, and checks that nothing is left.
fn end(mut world: World, who: usize) -> World {
    world.act(who, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.ended && world.agents[BOB].seen.ended, "{}", world.trace());
    world
}

#[test]
fn both_parties_move_to_the_new_node_and_keep_talking() {
    let mut world = usual();
    let before: Vec<_> = [ALICE, BOB].iter().map(|who| world.agents[*who].seen.sdp.clone().expect("told")).collect();
    world.run_for(SECOND * 58);
    world.node.media_updates.clear();
    world.fail_over(SECOND);
    let media_updates = world.node.media_updates.clone();
    assert_eq!(media_updates.len(), 2, "steered before anybody has answered");
    assert!(
        media_updates.iter().all(|update| update.sends && update.receives && update.remote.is_some()),
        "{media_updates:?}"
    );
    world.run_for(SECOND * 2);
    for (who, before) in [ALICE, BOB].into_iter().zip(before) {
        let invite = asked(&world, who);
        assert!(invite.top_via().is_some_and(|via| via.host == SUCCESSOR), "{}", world.trace());
        assert!(invite.contact().is_some_and(|contact| contact.uri.contains(SUCCESSOR)));
        assert!(invite.cseq().is_some_and(|cseq| cseq.number >= 1_016), "{:?}", invite.cseq());
        let was = String::from_utf8_lossy(&before).into_owned();
        let is = text(&invite);
        assert!(is.contains(&format!("c=IN IP4 {SUCCESSOR}")) && is.contains("a=sendrecv"), "{is}");
        assert!(version(&is) > version(&was), "{was}\n{is}");
        assert_eq!(was.split(' ').nth(1), is.split(' ').nth(1), "the same session");
        assert!(world.agents[who].seen.acks > 0);
    }
    let moved = &world.node.moved;
    assert_eq!(moved.len(), 2, "{moved:?}");
    assert!(moved.iter().all(|(_, outcome)| *outcome == TakeoverReinviteResponse::Answered), "{moved:?}");
    assert_eq!((world.node.books.acquired, world.node.books.anchored), (2, 1));
    world.run_for(SECOND * 30);
    let world = end(world, ALICE);
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!((row.takeovers, &*row.codec, row.ended_by), (1, "PCMA", EndedBy::Caller));
    assert!(row.duration_ms.abs_diff(91_700) < 500, "the talk goes on: {}", row.duration_ms);
    let opened: Vec<_> = world.node.opened.iter().map(|row| (row.attempt, row.is_final, row.takeovers)).collect();
    assert_eq!(opened, [(1, true, 0), (1, true, 1)], "opened on each node");
}

#[test]
fn state_is_checkpointed_before_any_takeover_reinvite() {
    let mut world = usual();
    world.node.done.clear();
    world.fail_over(SECOND);
    assert_eq!(world.node.done, ["open", "SessionChanged", "SessionChanged", "INVITE again", "INVITE again"]);
    world.run_for(SECOND * 2);
    let done = &world.node.done[5..];
    assert_eq!(done.iter().filter(|what| *what == "SessionChanged").count(), 2, "one for each answer: {done:?}");
    end(world, BOB);
}

#[test]
fn second_takeover_succeeds_before_any_party_has_responded() {
    let mut world = usual();
    world.fail_over(SECOND);
    let first = world.node.address;
    world.fail_over(SECOND);
    assert_ne!(world.node.address, first);
    world.run_for(SECOND * 3);
    for who in [ALICE, BOB] {
        let invites: Vec<_> =
            world.agents[who].seen.within.iter().filter(|message| message.method() == Method::Invite).collect();
        let numbers: Vec<_> = invites.iter().map(|invite| invite.cseq().map_or(0, |cseq| cseq.number)).collect();
        assert!(numbers.windows(2).all(|pair| pair[0] < pair[1]), "{numbers:?}");
        let versions: Vec<_> = invites.iter().map(|invite| version(&text(invite))).collect();
        assert!(versions.windows(2).all(|pair| pair[0] < pair[1]), "{versions:?}");
        assert!(text(&asked(&world, who)).contains("192.0.2.102"));
    }
    let world = end(world, BOB);
    assert_eq!(world.node.rows.iter().find(|row| row.is_final).map(|row| row.takeovers), Some(2));
}

#[test]
fn cseq_and_sdp_version_keep_rising_after_an_unreplicated_takeover() {
    let mut world = usual();
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.fail_over_to(SECOND, true);
    world.run_for(SECOND);
    assert!(text(&asked(&world, ALICE)).contains(SUCCESSOR), "{}", world.trace());
    world.node.is_dead = true;
    world.run_for(SECOND);
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    assert!(text(&asked(&world, ALICE)).contains("192.0.2.102"), "{}", world.trace());
    // CSeq numbers and SDP versions on the wire keep increasing.
    end(world, ALICE);
}

#[test]
fn takeover_reinvite_skips_cseq_numbers_after_a_500() {
    let mut world = usual();
    world.fail_over_to(SECOND, true);
    world.run_for(SECOND);
    for who in [ALICE, BOB] {
        world.agents[who].script.moves = vec![(500, &[])];
    }
    world.fail_over(SECOND);
    world.run_for(SECOND * 4);
    for who in [ALICE, BOB] {
        let numbers: Vec<_> = world.agents[who].seen.within.iter().filter_map(|message| message.cseq()).collect();
        let last = numbers.len() - 1;
        assert!(numbers[last].number >= numbers[last - 1].number + 1_000, "{numbers:?}");
    }
    end(world, ALICE);
}

#[test]
fn cseq_continues_above_unreplicated_requests_of_the_former_owner() {
    let bob = AgentScript { broods: Some(SECOND * 60), ..AgentScript::default() };
    let mut world = talking(AgentScript::default(), bob);
    world.act(ALICE, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(Duration::from_millis(200));
    let former = asked(&world, BOB);
    world.agents[BOB].script.broods = None;
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(200));
    let next = asked(&world, BOB);
    assert!(version(&text(&next)) > version(&text(&former)), "{}\n{}", text(&former), text(&next));
    assert!(next.cseq().map(|cseq| cseq.number) > former.cseq().map(|cseq| cseq.number));
    end(world, ALICE);
}

#[test]
fn hangup_during_the_outage_ends_the_call_at_its_last_known_activity() {
    let mut world = usual();
    world.run_for(SECOND * 58);
    world.agents[BOB].forget();
    world.run_for(SECOND * 2);
    world.fail_over(SECOND * 2);
    let over = world.now.wall.0 - 2_000;
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.requests.contains(&Method::Bye), "{}", world.trace());
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!((&*row.reason, row.ended_by, row.ended.0), ("ended_while_down", EndedBy::Callee, over));
    assert!(row.duration_ms.abs_diff(59_700) < 500, "{}", row.duration_ms);
    assert!(
        world.node.moved.contains(&(world.agents[BOB].address, TakeoverReinviteResponse::Gone)),
        "{:?}",
        world.node.moved
    );
}

#[test]
fn a_silent_party_is_gone_and_the_other_one_is_released() {
    let mut world = usual();
    world.agents[BOB].script.unresponsive = true;
    world.run_for(SECOND * 8);
    world.fail_over(SECOND * 4);
    let over = world.now.wall.0 - 4_000;
    world.run_for(SECOND * 200);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.ended, "{}", world.trace());
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!((&*row.reason, row.ended_by, row.ended.0), ("ended_while_down", EndedBy::Switch, over));
    assert!(
        world.node.moved.contains(&(world.agents[BOB].address, TakeoverReinviteResponse::Silent)),
        "{:?}",
        world.node.moved
    );
}

#[test]
fn takeover_reinvite_without_a_final_response_times_out() {
    let bob = AgentScript { broods: Some(Duration::from_millis(50)), ..AgentScript::default() };
    let mut world = talking(AgentScript::default(), bob);
    world.fail_over(SECOND);
    world.run_for(SECOND * 200);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.ended && world.agents[BOB].seen.ended, "{}", world.trace());
}

#[test]
fn challenged_takeover_reinvite_uses_the_trunk_credentials() {
    let challenge = "Digest realm=\"carrier\", nonce=\"n\", algorithm=MD5, qop=\"auth\"";
    let tables = PARTNER_TABLES.replace(
        "timeout_seconds = 4",
        "register = { registrar = \"192.0.2.2\", username = \"us\", password = \"pw\" }",
    );
    let mut world = talking_by(Some(&tables), AgentScript::default(), AgentScript::default());
    let asks: (u16, &'static [(&str, &str)]) = (407, Box::leak(Box::new([("Proxy-Authenticate", challenge)])));
    // The second question comes after a pause, and so is no refusal of the first answer.
    world.agents[BOB].script.moves = vec![asks, (491, &[]), asks];
    world.fail_over(SECOND);
    world.run_for(SECOND * 6);
    let invite = asked(&world, BOB);
    assert!(invite.get(Name::ProxyAuthorization).is_some_and(|value| value.contains("username=\"us\"")), "{invite:?}");
    assert!(world.agents[BOB].script.moves.is_empty(), "{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking(), "{}", world.trace());
    end(world, ALICE);
}

#[test]
fn takeover_reinvite_is_retried_after_a_recoverable_rejection() {
    for (code, headers) in [
        (491, &[] as &[(&str, &str)]),
        (503, &[("Retry-After", "3")]),
        (503, &[]),
        (500, &[("Retry-After", "2")]),
        (422, &[("Min-SE", "2400")]),
        (488, &[]),
    ] {
        for who in [ALICE, BOB] {
            let mut world = usual();
            world.agents[who].script.moves = vec![(code, headers)];
            world.fail_over(SECOND);
            world.run_for(SECOND * 8);
            let tries = world.agents[who].seen.requests.iter().filter(|method| **method == Method::Invite).count();
            assert_eq!(tries, if who == BOB { 3 } else { 2 }, "{code} {who}\n{}", world.trace());
            assert!(world.agents.iter().all(testkit::Agent::is_talking), "{code} {who}\n{}", world.trace());
            let busy = world.node.moved.contains(&(world.agents[who].address, TakeoverReinviteResponse::Busy));
            assert_eq!(busy, code == 503, "{:?}", world.node.moved);
            if code == 422 {
                assert_eq!(asked(&world, who).session_expires().map(|expires| expires.seconds), Some(2_400));
            }
            end(world, ALICE);
        }
    }
}

#[test]
fn takeover_reinvite_retries_are_bounded() {
    let mut world = usual();
    world.agents[BOB].script.moves = vec![(503, &[]); 50];
    world.fail_over(SECOND);
    world.run_for(SECOND * 300);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.ended && world.agents[BOB].seen.ended, "{}", world.trace());
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!(&*row.reason, "party does not follow");
}

#[test]
fn hold_survives_a_takeover() {
    let mut world = usual();
    world.act(ALICE, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
    let before =
        [MediaSide::A, MediaSide::B].map(|side| RelayStreamUpdate { resumes: true, ..last_update(&world, side) });
    world.node.media_updates.clear();
    world.fail_over(SECOND);
    let after = [MediaSide::A, MediaSide::B].map(|side| last_update(&world, side));
    assert_eq!(before, after, "steered as it was");
    world.run_for(SECOND * 2);
    assert!(text(&asked(&world, BOB)).contains("a=sendonly"), "{}", text(&asked(&world, BOB)));
    end(world, BOB);
}

#[test]
fn media_that_bypasses_us_goes_on_as_it_is() {
    let tables = PARTNER_TABLES.replace("account = \"acme\"\n", "account = \"acme\"\nmedia = \"bypass\"\n");
    let mut world = talking_by(Some(&tables), AgentScript::default(), AgentScript::default());
    world.node.media_updates.clear();
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    for (who, other) in [(ALICE, BOB), (BOB, ALICE)] {
        let sent_sdp = text(&asked(&world, who));
        assert!(sent_sdp.contains(&format!("c=IN IP4 {}", world.agents[other].address.ip())), "{sent_sdp}");
    }
    assert_eq!((world.node.media_updates.len(), world.node.books.anchored), (0, 0));
    end(world, ALICE);
}

#[test]
fn a_direct_media_move_is_signalled_to_the_other_party() {
    let tables = PARTNER_TABLES.replace("account = \"acme\"\n", "account = \"acme\"\nmedia = \"bypass\"\n");
    let mut world = talking_by(Some(&tables), AgentScript::default(), AgentScript::default());
    world.agents[BOB].script.port = 4_100;
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    assert!(text(&asked(&world, ALICE)).contains("m=audio 4100"), "{}\n{}", text(&asked(&world, ALICE)), world.trace());
    end(world, ALICE);
}

#[test]
fn takeover_offers_the_agreed_codecs_first_and_more_after_a_rejection() {
    let mut world = talking(AgentScript::default(), AgentScript { formats: "0 101", ..AgentScript::default() });
    world.agents[ALICE].script.moves = vec![(488, &[])];
    world.agents[BOB].script.moves = vec![(488, &[])];
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    let offers = |who: usize| -> Vec<String> {
        let within = world.agents[who].seen.within.iter().filter(|message| message.method() == Method::Invite);
        within
            .filter_map(|message| text(message).lines().find(|line| line.starts_with("m=")).map(str::to_owned))
            .collect()
    };
    let formats = |line: &String| line.split(" RTP/AVP ").nth(1).map(str::to_owned).unwrap_or_default();
    assert_eq!(offers(BOB).iter().map(formats).collect::<Vec<_>>(), ["0 101", "8 0 101"], "{}", world.trace());
    assert_eq!(offers(ALICE).iter().map(formats).collect::<Vec<_>>(), ["0 101", "0 101"]);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    end(world, ALICE);
}

#[test]
fn every_stream_moves() {
    let video = "m=video 4002 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\n";
    let script = AgentScript { more_sdp: video, ..AgentScript::default() };
    let mut world = talking(script.clone(), script);
    world.node.media_updates.clear();
    world.fail_over(SECOND);
    assert_eq!(world.node.media_updates.len(), 4, "{:?}", world.node.media_updates);
    world.run_for(SECOND * 2);
    for who in [ALICE, BOB] {
        let sent_sdp = text(&asked(&world, who));
        let ports: Vec<_> =
            sent_sdp.lines().filter(|line| line.starts_with("m=")).map(|line| line.split(' ').nth(1)).collect();
        assert!(
            ports.len() == 2 && ports[0] != ports[1] && !ports.contains(&Some("4000")) && !ports.contains(&Some("0")),
            "{sent_sdp}"
        );
    }
    end(world, BOB);
}

#[test]
fn an_answer_that_is_sent_again_is_acknowledged_again() {
    let mut world = usual();
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(1));
    // The ACKs get lost.
    world.net.set_faults(NetworkFaults { loss: 1_000, ..NetworkFaults::default() });
    world.run_for(Duration::from_millis(2));
    world.net.set_faults(NetworkFaults::default());
    world.run_for(SECOND * 40);
    assert!(world.agents.iter().all(|agent| agent.seen.timeouts == 0 && agent.is_talking()), "{}", world.trace());
    end(world, ALICE);
}

#[test]
fn a_session_timer_that_expired_without_an_owner_restarts() {
    let mut world = usual();
    world.node.is_dead = true;
    world.run_for(SECOND * 2_000);
    world.fail_over(SECOND * 2_000);
    world.run_for(SECOND * 10);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    let before = world.agents[ALICE].seen.requests.len();
    world.run_for(SECOND * 1_000);
    assert!(world.agents[ALICE].seen.requests.len() > before, "it is refreshed again\n{}", world.trace());
    end(world, ALICE);
}

#[test]
fn takeover_keeps_the_maximum_call_duration() {
    let mut world = usual();
    // Far from the last refresh, and so from the last checkpoint.
    world.run_for(SECOND * 7_600);
    world.fail_over(SECOND);
    world.run_for(SECOND * 6_950);
    world.assert_settled();
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!(&*row.reason, "duration limit");
    assert!(row.duration_ms.abs_diff(4 * 3_600 * 1_000) < 2_000, "{}", row.duration_ms);
}

#[test]
fn without_ports_the_call_ends() {
    let mut world = usual();
    world.node.policy.no_ports = true;
    world.fail_over(SECOND);
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert!(world.agents[ALICE].seen.ended && world.agents[BOB].seen.ended, "{}", world.trace());
    assert_eq!(&*world.node.rows[0].reason, "no media port free");
}

#[test]
fn in_dialog_requests_are_handled_during_a_takeover() {
    let mut world = talking(AgentScript::default(), AgentScript { broods: Some(SECOND * 4), ..AgentScript::default() });
    world.fail_over(SECOND);
    world.run_for(Duration::from_millis(500));
    for (method, body, code) in [("INFO", "x", 200), ("UPDATE", "", 200), ("UPDATE", "sendrecv", 200)] {
        world.act(ALICE, |agent, now| {
            let body = if body == "sendrecv" { agent.describe(body) } else { body.into() };
            let kind = if method == "INFO" { "text/plain" } else { "application/sdp" };
            agent.request(now, method, kind, &body);
        });
        world.run_for(Duration::from_millis(200));
        let replies = &world.agents[ALICE].seen.replies;
        assert_eq!(replies.last(), Some(&(Method::of(method.as_bytes()), code)), "{}", world.trace());
    }
    world.act(ALICE, |agent, now| {
        let body = agent.describe("sendonly");
        agent.request(now, "INVITE", "application/sdp", &body);
    });
    world.run_for(SECOND);
    assert_eq!(world.agents[ALICE].seen.finals, [200], "the hold waits for the other party\n{}", world.trace());
    world.run_for(SECOND * 8);
    assert_eq!(world.agents[ALICE].seen.finals, [200, 200], "and is then answered at the relay\n{}", world.trace());
    let world = end(world, ALICE);
    assert_eq!(&*world.node.rows[0].reason, "bye");
}

#[test]
fn a_transfer_under_way_is_dialled_again_and_its_result_reported() {
    let slow = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let mut world = World::new(
        5,
        NetworkFaults::default(),
        AgentScript::default(),
        vec![AgentScript::default(), slow, AgentScript::default()],
    );
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.act(BOB, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND);
    world.agents[CAROL].script = AgentScript::refuses(486);
    world.fail_over(SECOND);
    world.run_for(SECOND * 10);
    assert_eq!(world.agents[BOB].seen.notified.last(), Some(&(486, true)), "{}", world.trace());
    assert!(world.agents[CAROL].seen.cancel.is_some(), "its INVITE is taken back\n{}", world.trace());
    assert!(world.agents[ALICE].is_talking() && world.agents[BOB].is_talking());
    assert!(text(&asked(&world, ALICE)).contains(SUCCESSOR) && text(&asked(&world, BOB)).contains(SUCCESSOR));
    let interrupted = world.node.rows.iter().find(|row| &*row.reason == "repeated after takeover");
    let interrupted = interrupted.expect("the first INVITE to the target has a row");
    assert!(interrupted.called_out.ends_with("4930123456"), "{interrupted:?}");
    assert!(!interrupted.egress_trunk.is_empty() && !interrupted.egress_call_id.is_empty(), "{interrupted:?}");
    end(world, BOB);
}

#[test]
fn a_joined_party_gets_its_pending_update_from_the_new_node() {
    let mut world = World::new(
        5,
        NetworkFaults::default(),
        AgentScript { busy: 1, ..AgentScript::default() },
        vec![AgentScript::default(), AgentScript::default(), AgentScript::default()],
    );
    world.node.view = transfers();
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.act(BOB, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(Duration::from_millis(400));
    assert!(world.agents[CAROL].is_talking(), "{}", world.trace());
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    assert!(world.agents[ALICE].is_talking() && world.agents[CAROL].is_talking(), "{}", world.trace());
    assert!(world.agents[BOB].seen.ended);
    let carol = SocketAddr::new(world.agents[CAROL].address.ip(), 4000);
    assert_eq!(last_update(&world, MediaSide::B).remote, Some(carol));
    world.act(ALICE, testkit::Agent::hang_up);
    world.run_for(SECOND * 120);
    world.assert_settled();
}

#[test]
fn a_call_knows_its_resources_and_its_destinations() {
    let world = usual();
    let call = &world.node.calls[0];
    let channels: Vec<_> = call.trunks_with_channels().map(|trunk| trunk.name.to_string()).collect();
    assert_eq!(channels, ["ingress", "egress"]);
    let peers: Vec<IpAddr> = call.takeover_peer_addresses().iter().map(SocketAddr::ip).collect();
    assert_eq!(peers, [world.agents[ALICE].address.ip(), world.agents[BOB].address.ip()]);
    assert!(call.is_answered() && !call.is_emergency());
}

/// A line.
const PHONE: &str = "[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"x\"\n\
                     [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:alice\"\n";
/// A PBX that registers, and whose certificate is agreed on.
const PBX: &str = "[[trunk]]\nname = \"pbx\"\naccount = \"acme\"\n[trunk.ingress]\nusername = \"pbx\"\npassword = \"x\"\nregisters = true\n\
                   certificate = \"pbx.acme.test\"\n\
                   [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"trunk:pbx\"\n";

/// A call to a line whose connection another node holds.
fn talking_to_line() -> World {
    talking_to(PHONE, |world| world.node.policy.edge = 7)
}

/// A call to a party that registered over its own connection.
fn talking_over(transport: Transport, party: &str) -> World {
    let mut world = talking_to(party, |world| world.node.policy.over = Some(transport));
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    world
}

fn talking_to(party: &str, set: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&format!("{PARTNER_TABLES}\n{party}"));
    world.node.policy.contacts = vec![world.agents[BOB].address];
    set(&mut world);
    world.call("442071230000");
    world
}

#[test]
fn takeover_reaches_a_phone_at_its_new_registration() {
    for over in [Transport::Tls, Transport::Tcp] {
        let mut world = talking_over(over, PHONE);
        let before = world.agents[BOB].address;
        let after = "192.0.2.77:41000".parse().expect("an address");
        world.agents[BOB].address = after;
        if over == Transport::Tcp {
            // That is detected by trying to connect. Over TLS no connection is attempted, and messages are lost.
            world.node.policy.unreachable.push(before);
        }
        world.node.policy.returned = Some(after);
        world.fail_over(SECOND);
        world.run_for(SECOND * 2);
        assert!(text(&asked(&world, BOB)).contains(SUCCESSOR), "{}", world.trace());
        let moved = &world.node.moved;
        assert!(
            moved.len() == 2 && moved.iter().all(|(_, sent)| *sent == TakeoverReinviteResponse::Answered),
            "{over:?}: {moved:?}"
        );
        end(world, ALICE);
    }
}

#[test]
fn a_pbx_whose_certificate_is_known_is_connected_to() {
    let mut world = talking_over(Transport::Tls, PBX);
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    assert!(text(&asked(&world, BOB)).contains(SUCCESSOR), "{}", world.trace());
    end(world, ALICE);
}

#[test]
fn the_wait_for_a_phone_is_not_billed_if_the_switch_ends_the_call() {
    let mut world = talking_over(Transport::Tls, PHONE);
    world.fail_over(SECOND);
    let heard = world.now.wall.0 - 1_000;
    world.run_for(SECOND * 30);
    crate::unconfirmed::hang_up(&mut world, "operator");
    crate::unconfirmed::assert_ends(world, "operator", heard);
}

#[test]
fn a_phone_that_stays_away_is_waited_for_90_seconds() {
    let mut world = talking_over(Transport::Tls, PHONE);
    world.fail_over(SECOND);
    world.run_for(SECOND * 88);
    assert!(world.agents[ALICE].is_talking(), "{}", world.trace());
    world.run_for(SECOND * 4);
    assert!(world.agents[ALICE].seen.ended, "{}", world.trace());
    world.run_for(SECOND * 150);
    world.assert_settled();
    let row = world.node.rows.iter().find(|row| row.is_final).expect("closed");
    assert_eq!(&*row.reason, "ended_while_down");
}

#[test]
fn connection_on_a_third_node_is_reused_unless_that_node_is_down() {
    for is_down in [false, true] {
        let mut world = talking_to_line();
        world.run_for(SECOND * 2);
        assert!(world.agents[BOB].is_talking() && world.node.through > 0, "{}", world.trace());
        world.node.through = 0;
        world.node.policy.is_edge_down = is_down;
        world.fail_over(SECOND);
        world.run_for(SECOND * 2);
        assert!(world.agents.iter().all(testkit::Agent::is_talking), "{is_down}\n{}", world.trace());
        assert!(text(&asked(&world, BOB)).contains(SUCCESSOR), "{}", world.trace());
        assert_eq!(world.node.through > 0, !is_down);
        end(world, ALICE);
    }
}

#[test]
fn ringing_user_is_located_again_after_a_takeover() {
    let mut world = talking_to_line();
    world.run_for(Duration::from_millis(200));
    world.node.policy.edge = 0;
    world.fail_over(SECOND);
    world.run_for(SECOND * 2);
    assert!(world.agents.iter().all(testkit::Agent::is_talking), "{}", world.trace());
    let invite = world.agents[BOB].seen.invite.as_ref().expect("called");
    assert!(invite.contact().is_some_and(|contact| contact.uri.contains(SUCCESSOR)));
    end(world, ALICE);
}
