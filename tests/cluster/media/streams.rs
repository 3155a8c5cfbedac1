//! Calls to WebSocket services, judged by what the caller hears and what the service receives.

use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tests::audio::G711::{Pcma, Pcmu};
use tests::audio::{self, FRAME_SAMPLES};
use tests::handset::{Dtmf, HandsetOptions};
use tests::process::{report, wait_until};
use tests::tables::{PORT, Tables};
use tests::voice_service::{Transcript, VoiceService};
use tests::{Cluster, Handset, Lab, Node, timing};

const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
const NUMBER: &str = "442071239999";
/// The hosts of the caller, the service and the person who takes the calls that the service does not.
const CALLER: u8 = 10;
const SERVICE: u8 = 30;
const PERSON: u8 = 20;
/// The tones of the caller and of that person.
const CALLER_HZ: u32 = 500;
const PERSON_HZ: u32 = 900;

/// A DID that leads to the stream `agent`, which has `more` lines, and falls back to the trunk `person`.
fn tables(lab: &Lab, url: &str, more: &str) -> Tables {
    let [caller, person] = [CALLER, PERSON].map(|host| lab.host(host));
    Tables::default().with(&format!(
        r#"[[account]]
        name = "acme"
        currency = "EUR"
        [[trunk]]
        name = "carrier"
        srtp = "optional"
        ingress = {{ from = ["{caller}/32"], caller_policy = "pass" }}
        [[trunk]]
        name = "person"
        account = "acme"
        egress = {{ gateways = ["{person}:{PORT}"] }}
        [[number]]
        number = "+{NUMBER}"
        account = "acme"
        to = "stream:agent"
        on_unreachable = "trunk:person"
        [[stream]]
        name = "agent"
        url = "{url}"
        parameters = ["to_number={{called}}", 'note="{{call_id}}"']
        {more}"#
    ))
}

fn caller(lab: &Lab) -> Handset {
    Handset::bind(lab, CALLER, PORT, HandsetOptions { srtp: true, ..HandsetOptions::new(Pcma, CALLER_HZ) })
}

/// Sends a tone in pieces that are not whole frames, followed by a mark with its frequency as the name.
fn play_audio(service: &VoiceService, hz: u32, ms: u32) {
    let ulaw: Vec<u8> = audio::tone(hz, ms as _).into_iter().map(|sample| Pcmu.encode(sample)).collect();
    for piece in ulaw.chunks(3001) {
        service.send(&json!({ "event": "media", "media": { "payload": BASE64_STANDARD.encode(piece) } }));
    }
    service.send(&json!({ "event": "mark", "mark": { "name": hz.to_string() } }));
}

fn has_mark(transcript: &Transcript, name: &str) -> bool {
    transcript.bodies("mark").any(|mark| mark["name"] == name)
}

/// Waits until the caller's tone arrives on a connection, and returns the body of that connection's `start`.
#[track_caller]
fn hear_caller(service: &VoiceService, index: usize) -> Value {
    let has_tone = |transcript: &Transcript| {
        let payload = transcript.bodies("media").last().and_then(|media| media["payload"].as_str());
        let ulaw = BASE64_STANDARD.decode(payload.unwrap_or_default()).expect("Base64");
        let samples: Vec<i16> = ulaw.into_iter().map(|byte| Pcmu.decode(byte)).collect();
        samples.len() == FRAME_SAMPLES && audio::tone_share(&samples, CALLER_HZ) > 0.9
    };
    service.wait(index, "the service hears the caller", has_tone).bodies("start").next().expect("a start").clone()
}

/// The milliseconds of a tone that a handset has received in this call.
fn heard_ms(handset: &Handset, hz: u32) -> usize {
    handset.heard().chunks_exact(FRAME_SAMPLES).filter(|frame| audio::tone_share(frame, hz) > 0.9).count() * 20
}

#[test]
fn a_service_exchanges_audio_digits_and_marks_with_a_caller() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let node = Node::start(&lab, &tables(&lab, &service.url(), "password = 'key'"));
    assert_eq!(caller.call(&node.sip(), NUMBER), 200, "{}", node.log());
    let start = hear_caller(&service, 0);

    service.send(&"not JSON");
    let began = Instant::now();
    play_audio(&service, 1000, 600);
    service.wait(0, "the mark", |it| has_mark(it, "1000"));
    assert!(began.elapsed() > Duration::from_millis(560), "the mark returned before its audio had left");
    wait_until("the caller has heard all of it", WAIT_TIMEOUT, || heard_ms(&caller, 1000) >= 560);

    play_audio(&service, 1500, 30_000);
    caller.wait_tone(1500);
    service.send(&json!({ "event": "clear" }));
    service.wait(0, "the mark of the cleared audio", |it| has_mark(it, "1500"));
    caller.wait_audio("silence", |samples| audio::peak(samples) < 20);

    assert_eq!([caller.set_hold(true), caller.set_hold(false)], [200; 2]);
    caller.press("1#", &[Dtmf::Events]);
    caller.press("7", &[Dtmf::Info]);
    service.wait(0, "the last digit", |it| it.bodies("dtmf").any(|dtmf| dtmf["digit"] == "7"));
    assert_eq!(caller.hang_up(), 200);
    let all = service.wait(0, "the node closes", |it| it.closed_with == Some(1000));

    assert_eq!(all.bodies("dtmf").filter_map(|dtmf| dtmf["digit"].as_str()).collect::<String>(), "1#7");
    let events: Vec<_> = all.messages.iter().map(|(_, message)| &message["event"]).collect();
    assert_eq!([events[0], events[1], events[events.len() - 1]], ["connected", "start", "stop"]);
    for (index, (_, message)) in all.messages.iter().enumerate().skip(1) {
        assert_eq!(
            [&message["sequenceNumber"], &message["streamSid"]],
            [&json!(index.to_string()), &start["streamSid"]]
        );
    }
    assert_eq!(all.headers["authorization"], "Bearer key");
    let cdr = &node.wait_cdrs(1)[0];
    assert_eq!((&*cdr.egress_trunk, &*cdr.reason), ("stream:agent", "bye"));
    let parameters = json!({ "to_number": format!("+{NUMBER}"), "note": format!("\"{}\"", cdr.call_id) });
    assert_eq!((&start["accountSid"], &start["customParameters"]), (&json!("acme"), &parameters));
    node.wait_metric("tandem_stream_dropped_total", "reason=\"invalid\"", |count| count == 1.0);
}

#[test]
fn a_lost_connection_returns_and_a_normal_closure_ends_the_call() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let node = Node::start(&lab, &tables(&lab, &service.url(), ""));
    assert_eq!(caller.call(&node.sip(), NUMBER), 200, "{}", node.log());
    let start = hear_caller(&service, 0);

    service.close(1011);
    assert_eq!(hear_caller(&service, 1), start);
    service.set_down(true);
    node.wait_metric("tandem_stream_connections_total", "result=\"failed\"", |count| count > 0.0);
    caller.press("5", &[Dtmf::Events]);
    service.set_down(false);
    assert_eq!(hear_caller(&service, 2), start);
    service.wait(2, "the digit that was pressed meanwhile", |it| it.bodies("dtmf").count() == 1);

    play_audio(&service, 1000, 500);
    service.close(1000);
    wait_until("the node hangs up", WAIT_TIMEOUT, || !caller.is_talking());
    assert!(heard_ms(&caller, 1000) >= 460, "the last words were cut off");
    assert_eq!(node.wait_cdrs(1)[0].reason, "stream ended");
}

#[test]
fn a_call_ends_when_its_service_rejects_it_or_keeps_failing() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let node = Node::start(&lab, &tables(&lab, &service.url(), ""));
    for (status, connections) in [(1008, 0..1), (1011, 1..4)] {
        assert_eq!(caller.call(&node.sip(), NUMBER), 200, "{}", node.log());
        for index in connections {
            hear_caller(&service, index);
            service.close(status);
        }
        wait_until("the node hangs up", WAIT_TIMEOUT, || !caller.is_talking());
    }
    assert!(node.wait_cdrs(2).iter().all(|cdr| cdr.reason == "stream unreachable"));
}

#[test]
fn agent_finishes_its_sentence_and_hands_its_caller_to_an_allowed_person() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let person = Handset::bind(&lab, PERSON, PORT, HandsetOptions::new(Pcma, PERSON_HZ));
    let node = Node::start(&lab, &tables(&lab, &service.url(), "transfer_to = ['trunk:person']"));
    let transfer = |to: &str| service.send(&json!({ "event": "transfer", "transfer": { "to": to } }));
    assert_eq!(caller.call(&node.sip(), NUMBER), 200, "{}", node.log());
    hear_caller(&service, 0);
    transfer("number:+447700900123");
    node.wait_metric("tandem_stream_dropped_total", "reason=\"transfer\"", |count| count == 1.0);
    play_audio(&service, 1500, 500);
    transfer("trunk:person");
    caller.wait_tone(PERSON_HZ);
    person.wait_tone(CALLER_HZ);
    assert!(caller.heard().chunks_exact(FRAME_SAMPLES).any(|frame| audio::tone_share(frame, 1500) > 0.9));
    service.wait(0, "stop", |transcript| transcript.bodies("stop").count() == 1);
}

#[test]
fn calls_fall_back_when_the_service_is_unreachable_or_its_address_is_forbidden() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let person = Handset::bind(&lab, PERSON, PORT, HandsetOptions::new(Pcma, PERSON_HZ));
    let node =
        Node::start(&lab, &tables(&lab, &service.url(), "reconnect_seconds = 1\non_disconnect = 'trunk:person'"));
    let talk_to_person = || {
        caller.wait_tone(PERSON_HZ);
        person.wait_tone(CALLER_HZ);
        assert_eq!(caller.hang_up(), 200);
        wait_until("the person's call ends", WAIT_TIMEOUT, || !person.is_talking());
    };
    assert_eq!(caller.call(&node.sip(), NUMBER), 200, "{}", node.log());
    hear_caller(&service, 0);
    service.set_down(true);
    talk_to_person();

    assert_eq!(caller.call(&node.sip(), NUMBER), 200);
    talk_to_person();
    wait_until("the attempt's CDR", WAIT_TIMEOUT, || node.cdrs().iter().any(|cdr| cdr.reason == "stream unreachable"));

    node.apply(&tables(&lab, &node.url().replace("http", "ws"), ""));
    assert_eq!(caller.call(&node.sip(), NUMBER), 200);
    talk_to_person();
    node.wait_metric("tandem_destinations_refused_total", "kind=\"stream\"", |count| count == 1.0);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_call_falls_back_when_the_service_accepts_connections_but_hangs() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let person = Handset::bind(&lab, PERSON, PORT, HandsetOptions::new(Pcma, PERSON_HZ));
    let node =
        Node::start(&lab, &tables(&lab, &service.url(), "reconnect_seconds = 1\non_disconnect = 'trunk:person'"));
    service.hang();
    assert_eq!(caller.call(&node.sip(), NUMBER), 200, "{}", node.log());
    // Each of two connections takes 8 s to miss its pings.
    wait_until("the person is called", 2 * WAIT_TIMEOUT, || person.is_talking());
    caller.wait_tone(PERSON_HZ);
    assert_eq!(node.metric("tandem_stream_connections_total", "result=\"lost\""), 2.0);
}

#[test]
fn a_menu_option_leads_to_a_stream() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let menu = "[[menu]]\nname = 'main'\nprompt = 'hold-music'\noptions = [{ digits = '1', to = 'stream:agent' }]\n\
        [[number]]\nnumber = '+442071230000'\naccount = 'acme'\nto = 'menu:main'";
    let node = Node::start(&lab, &tables(&lab, &service.url(), menu));
    assert_eq!(caller.call(&node.sip(), "442071230000"), 200, "{}", node.log());
    caller.wait_audio("the prompt", |samples| audio::peak(samples) > 100);
    caller.press("1", &[Dtmf::Events]);
    assert_eq!(hear_caller(&service, 0)["customParameters"]["to_number"], "+442071230000");
    play_audio(&service, 1000, 5000);
    caller.wait_tone(1000);
    caller.press("2", &[Dtmf::Events]);
    let all = service.wait(0, "a digit", |it| it.bodies("dtmf").count() > 0);
    assert!(all.bodies("dtmf").all(|dtmf| dtmf["digit"] == "2"), "the menu's digit reached the service");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_stream_continues_with_the_same_ids_when_its_node_is_killed() {
    let lab = Lab::shared();
    let (service, caller) = (VoiceService::bind(&lab, SERVICE), caller(&lab));
    let mut cluster = Cluster::three_sites(&lab);
    let revision = cluster.apply("fra-1", tables(&lab, &service.url(), "").text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    assert_eq!(caller.call(&cluster.member("lon-1").sip(), NUMBER), 200);
    let start = hear_caller(&service, 0);
    let kept = || ["fra-1", "ams-1"].map(|name| cluster.member(name).metric("tandem_checkpoints_kept", ""));
    wait_until("the call has a standby", WAIT_TIMEOUT, || kept().iter().sum::<f64>() >= 1.0);

    let killed = Instant::now();
    cluster.kill("lon-1");
    assert_eq!(hear_caller(&service, 1), start);
    let unheard = killed.elapsed();
    play_audio(&service, 1000, 5000);
    caller.wait_tone(1000);
    let gap = caller.longest_gap(killed);
    report(&format!("the service heard the caller again after {unheard:.2?}; the caller had no RTP for {gap:.2?}"));
    timing::within("the longest silence", unheard.max(gap), Duration::from_secs(10));

    caller.press("42", &[Dtmf::Events]);
    service.wait(1, "the digits", |it| it.bodies("dtmf").count() == 2);
    assert_eq!(caller.hang_up(), 200);
    service.wait(1, "the stop", |it| it.bodies("stop").count() == 1);
}
