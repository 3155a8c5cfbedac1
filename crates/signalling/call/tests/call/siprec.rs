//! The recording session with an external recorder (SIPREC).

use call::Input;
use call::effect::siprec::{SiprecFailure, SiprecRequest, SiprecStreamTarget};
use sip::multipart::Multipart;
use sip::{Message, Method, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
/// The agents after the caller: the callee, the recorder's two gateways, and a transfer target.
const CALLEE: usize = 1;
const RECORDER: usize = 2;
const SPARE_RECORDER: usize = 3;

const TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"

[[trunk]]
name = "ingress"
account = "acme"
siprec = "recorder"
record_required = REQUIRED
ingress = { from = ["192.0.2.1"], plan = "retail", caller_policy = "pass" }

[[trunk]]
name = "egress"
account = "acme"
refer = "follow"
ingress = { from = ["192.0.2.2"], plan = "retail", caller_policy = "pass" }
egress = { gateways = ["192.0.2.2:5060"] }

[[trunk]]
name = "recorder"
OPTIONS
egress = { gateways = ["192.0.2.3:5060", "192.0.2.4:5060"], username = "tandem", password = "open sesame" }

[[trunk]]
name = "target"
egress = { gateways = ["192.0.2.5:5060"] }

[[plan]]
name = "retail"
route = [{ prefix = "44", trunks = ["egress"] }, { prefix = "49", trunks = ["target"] }]
"#;

const STREAMS: &str = "m=audio 6000 RTP/AVP 8\r\na=recvonly\r\nm=audio 6002 RTP/AVP 0\r\na=recvonly\r\n";

fn recorder() -> AgentScript {
    AgentScript { rings: Vec::new(), media: Some(STREAMS), ..AgentScript::default() }
}

fn calling_with(caller: AgentScript, gateways: [AgentScript; 2], is_required: bool, options: &str) -> World {
    let others = [AgentScript::default()].into_iter().chain(gateways).chain([AgentScript::default()]);
    let mut world = World::new(3, NetworkFaults::default(), caller, others.collect());
    world.node.view = view(&TABLES.replace("REQUIRED", &is_required.to_string()).replace("OPTIONS", options));
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world
}

fn calling(gateways: [AgentScript; 2]) -> World {
    calling_with(AgentScript::default(), gateways, false, "")
}

fn reports(world: &World) -> Vec<Option<SiprecFailure>> {
    let report =
        |request: &SiprecRequest| if let SiprecRequest::Report { failure } = request { Some(*failure) } else { None };
    world.node.siprec.iter().filter_map(report).collect()
}

/// Where the streams were last directed.
fn targets(world: &World) -> [Option<SiprecStreamTarget>; 2] {
    let aim =
        |request: &SiprecRequest| if let SiprecRequest::Aim { targets, .. } = request { Some(*targets) } else { None };
    world.node.siprec.iter().rev().find_map(aim).unwrap_or_default()
}

fn ports(world: &World) -> [Option<u16>; 2] {
    targets(world).map(|target| Some(target?.rtp.port()))
}

/// The SDP and the metadata of the last INVITE that an agent has received.
fn offered(agent: &Agent) -> [String; 2] {
    let again = agent.seen.within.iter().rev().find(|request| request.method() == Method::Invite);
    let invite: &Message = again.or(agent.seen.invite.as_ref()).expect("an INVITE");
    assert!(invite.lists(Name::Require, "siprec"));
    assert!(invite.get(Name::Contact).is_some_and(|contact| contact.ends_with(";+sip.src")));
    let parts = Multipart::parse(invite.get(Name::ContentType).expect("a type"), invite.body()).expect("multipart");
    assert_eq!([parts.content_type(0), parts.content_type(1)], ["application/sdp", "application/rs-metadata+xml"]);
    [0, 1].map(|part| String::from_utf8_lossy(&parts.content(part)).into_owned())
}

fn assert_parties_talk(world: &World) {
    assert!(world.agents[..=CALLEE].iter().all(Agent::is_talking), "{}", world.trace());
}

fn finish(mut world: World) {
    world.act(0, Agent::hang_up);
    world.run_for(SECOND * 200);
    world.assert_settled();
    assert!(!world.agents.iter().any(Agent::is_talking), "a dialog was left open\n{}", world.trace());
}

#[test]
fn each_leg_is_offered_as_a_labelled_stream_and_names_are_escaped() {
    let caller = AgentScript { display_name: "</name> & Co", ..AgentScript::default() };
    let world = calling_with(caller, [AgentScript { guards: true, ..recorder() }, recorder()], false, "");
    let [sdp, metadata] = offered(&world.agents[RECORDER]);
    assert!(
        sdp.contains("a=sendonly\r\na=label:1\r\nm=audio") && sdp.ends_with("a=sendonly\r\na=label:2\r\n"),
        "{sdp}"
    );
    assert!(metadata.contains("<name>&lt;/name&gt; &amp; Co</name>"), "{metadata}");
    assert!(metadata.contains("aor=\"sip:+442071230000@192.0.2.2"), "{metadata}");
    let formats = targets(&world).map(|target| target.map(|target| (target.rtp.to_string(), target.encoding.number)));
    assert_eq!(formats, [Some(("192.0.2.3:6000".into(), 8)), Some(("192.0.2.3:6002".into(), 0))]);
    assert_eq!(reports(&world), [None]);
    finish(world);
}

#[test]
fn transfer_updates_the_participants_and_keeps_the_streams() {
    let mut world = calling([recorder(), recorder()]);
    world.act(CALLEE, |callee, now| callee.refer(now, "<sip:+4930123456@192.0.2.100>"));
    world.run_for(SECOND * 3);
    let [sdp, metadata] = offered(&world.agents[RECORDER]);
    assert!(sdp.contains("m=audio 30000") && metadata.contains("4930123456@192.0.2.5"), "{}", world.trace());
    let count = |element: &str| metadata.matches(element).count();
    assert_eq!([count("<participant "), count("<disassociate-time>"), count("<send>")], [3, 1, 2], "{metadata}");
    assert_eq!(reports(&world), [None]);
    finish(world);
}

#[test]
fn takeover_moves_the_streams_within_the_dialog() {
    let mut world = calling([recorder(), recorder()]);
    let [_, before] = offered(&world.agents[RECORDER]);
    for node in ["192.0.2.101", "192.0.2.102"] {
        world.fail_over(SECOND);
        world.run_for(SECOND * 50);
        let [sdp, metadata] = offered(&world.agents[RECORDER]);
        assert!(sdp.contains(&format!("c=IN IP4 {node}")), "{}", world.trace());
        assert_eq!(metadata, before);
    }
    assert_eq!(reports(&world), [None]);
    finish(world);
}

#[test]
fn paused_session_stays_inactive_through_a_takeover() {
    let mut world = calling([recorder(), recorder()]);
    let inactive = |world: &mut World| {
        world.run_for(SECOND * 5);
        offered(&world.agents[RECORDER])[0].matches("a=inactive").count()
    };
    world.node.input(world.now, &mut world.net, 0, Input::PauseRecording(true));
    assert_eq!(inactive(&mut world), 2);
    world.fail_over(SECOND);
    assert_eq!(inactive(&mut world), 2);
    assert!(offered(&world.agents[RECORDER])[0].contains("192.0.2.101"));
    // The recorder is changing the session at the same moment.
    world.agents[RECORDER].script.busy = 1;
    world.node.input(world.now, &mut world.net, 0, Input::PauseRecording(false));
    assert_eq!((inactive(&mut world), reports(&world)), (0, vec![None]));
    assert_eq!(world.agents[RECORDER].seen.acks, 4, "the rejected re-INVITE is repeated");
    finish(world);
}

#[test]
fn recorder_that_has_lost_the_session_gets_a_new_one_with_the_same_metadata() {
    let mut world = calling_with(AgentScript::default(), [recorder(), recorder()], true, "");
    let [_, before] = offered(&world.agents[RECORDER]);
    world.agents[RECORDER].forget();
    world.run_for(SECOND * 45);
    world.act(RECORDER, Agent::hang_up);
    world.run_for(SECOND * 2);
    assert_eq!(reports(&world), [None, Some(SiprecFailure::Rejected(481)), None, Some(SiprecFailure::Ended), None]);
    assert_eq!(offered(&world.agents[RECORDER])[1], before);
    assert_parties_talk(&world);
    finish(world);
}

#[test]
fn failed_recorder_is_retried_without_disturbing_the_call() {
    let mut world = calling([AgentScript::unresponsive(), AgentScript::refuses(486)]);
    // The INVITE to the silent gateway is pending, which must not count as glare.
    let hold = world.caller().describe("sendonly");
    world.act(0, |caller, now| caller.request(now, "INVITE", "application/sdp", &hold));
    world.run_for(SECOND * 3);
    assert_eq!(world.agents[0].seen.finals, [200, 200]);
    assert_eq!(reports(&world), [Some(SiprecFailure::Timeout), Some(SiprecFailure::Rejected(486))]);
    world.run_for(SECOND * 600);
    assert!(reports(&world).len() < 50, "the attempts slow down");
    world.agents[SPARE_RECORDER].script = recorder();
    world.run_for(SECOND * 40);
    assert_eq!((reports(&world).pop(), ports(&world)), (Some(None), [Some(6000), Some(6002)]));
    assert_parties_talk(&world);
    finish(world);
}

#[test]
fn required_recording_ends_the_call_only_if_all_gateways_fail() {
    assert_parties_talk(&calling_with(AgentScript::default(), [AgentScript::refuses(503), recorder()], true, ""));
    let mut world =
        calling_with(AgentScript::default(), [AgentScript::refuses(503), AgentScript::refuses(403)], true, "");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(&*world.node.rows[0].reason, "recording failed");
}

#[test]
fn rejected_stream_fails_a_gateway_only_if_recording_is_required() {
    let partial =
        || AgentScript { media: Some("m=audio 7000 RTP/AVP 8\r\na=recvonly\r\nm=audio 0 RTP/AVP 8\r\n"), ..recorder() };
    let optional = calling([partial(), recorder()]);
    assert_eq!((reports(&optional), ports(&optional)), (vec![None], [Some(7000), None]));
    finish(optional);

    let spared = calling_with(AgentScript::default(), [partial(), recorder()], true, "");
    assert_eq!((reports(&spared), ports(&spared)), (vec![Some(SiprecFailure::Media), None], [Some(6000), Some(6002)]));
    finish(spared);

    let mut failed = calling_with(AgentScript::default(), [partial(), partial()], true, "");
    failed.run_for(SECOND * 60);
    failed.assert_settled();
    assert_eq!(&*failed.node.rows[0].reason, "recording failed");
}

#[test]
fn recorder_can_pause_and_move_the_streams_and_bad_offers_are_rejected() {
    let mut world = calling([recorder(), recorder()]);
    let mut offer = |media: &'static str| {
        world.agents[RECORDER].script.media = Some(media);
        let sdp = world.agents[RECORDER].describe("");
        world.act(RECORDER, |recorder, now| recorder.request(now, "INVITE", "application/sdp", &sdp));
        world.run_for(SECOND);
        (world.agents[RECORDER].seen.finals.pop(), ports(&world))
    };
    let moved = [None, Some(7002)];
    assert_eq!(offer("m=audio 6000 RTP/AVP 8\r\na=inactive\r\nm=audio 7002 RTP/AVP 8\r\n"), (Some(200), moved));
    assert_eq!(offer("m=audio 6000 RTP/AVP 18\r\nm=audio 0 RTP/AVP 8\r\n"), (Some(488), moved));
    assert!(world.agents[..=CALLEE].iter().all(|party| party.seen.within.is_empty()), "nothing reaches the parties");
    finish(world);
}

#[test]
fn required_srtp_never_falls_back_to_plain_rtp() {
    const SRTP_STREAMS: &str = "m=audio 6000 RTP/SAVP 8\r\n\
        a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz\r\nm=audio 0 RTP/SAVP 8\r\n";
    let gateways = [recorder(), AgentScript { media: Some(SRTP_STREAMS), ..recorder() }];
    let world = calling_with(AgentScript::default(), gateways, false, "srtp = \"required\"");
    assert_eq!(reports(&world), [Some(SiprecFailure::Media), None]);
    assert_eq!(targets(&world).map(|target| Some(target?.is_encrypted)), [Some(true), None]);
    finish(world);
}

#[test]
fn call_that_ends_before_the_recorder_answers_leaves_no_session() {
    let slow = AgentScript { slow: Some(SECOND * 2), ..recorder() };
    finish(calling([slow, recorder()]));
}

#[test]
fn each_recorder_has_its_own_session_and_only_a_required_one_ends_the_call() {
    const REQUIRED_RECORDER: usize = 4;
    let others = vec![AgentScript::default(), recorder(), AgentScript::refuses(503), recorder()];
    let mut world = World::new(3, NetworkFaults::default(), AgentScript::default(), others);
    let tables = TABLES.replace("REQUIRED", "false").replace("OPTIONS", "");
    world.node.view = view(&tables.replace("refer =", "siprec = 'target'\nrecord_required = true\nrefer ="));
    world.call("442071230000");
    world.run_for(SECOND * 2);
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    assert_eq!(reports(&world), [None, None]);
    for (failing, is_talking) in [(RECORDER, true), (REQUIRED_RECORDER, false)] {
        assert!(offered(&world.agents[failing])[0].contains("192.0.2.101"), "{}", world.trace());
        world.agents[failing].script = AgentScript::refuses(503);
        world.act(failing, Agent::hang_up);
        world.run_for(SECOND * 30);
        assert_eq!(world.agents[0].is_talking(), is_talking, "{}", world.trace());
    }
    finish(world);
}

#[test]
fn attended_transfer_names_the_party_of_the_other_call() {
    let mut world = calling([recorder(), recorder()]);
    let line = world.agents.len();
    let address = "192.0.2.2:5062".parse().expect("an address");
    world.agents.push(Agent::new(address, world.node.address, AgentScript::default()));
    world.act(line, |agent, now| agent.call(now, "+4930123456"));
    world.run_for(SECOND * 2);
    let target = format!("<sip:switch@192.0.2.100?Replaces={}>", world.agents[line].replaces());
    world.act(CALLEE, |agent, now| agent.refer(now, &target));
    world.run_for(SECOND * 5);
    let [_, metadata] = offered(&world.agents[RECORDER]);
    assert!(metadata.contains("sip:+4930123456@"), "{metadata}\n{}", world.trace());
}
