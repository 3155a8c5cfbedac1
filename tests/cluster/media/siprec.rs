//! SIPREC, judged by what an external recorder receives. `peers/siprec.rs` has a third-party recorder.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use primitives::clock::Wall;
use sip_agent::{DialogId, Endpoint, Message, Script, UserAgent};
use srtp::{IndexSnapshot, Keys, Suite, Unprotector};
use tests::agent::endpoint;
use tests::audio::G711::{Pcma, Pcmu};
use tests::audio::{self, G711};
use tests::handset::HandsetOptions;
use tests::process::{report, wait_until};
use tests::tables::{PORT, Tables};
use tests::{Cluster, Handset, Lab, Node, timing};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The hosts of the parties. Each sends a tone of 50 Hz times its number.
const CALLER: u8 = 10;
const CALLEE: u8 = 20;
const TARGET: u8 = 21;
const RECORDER: u8 = 30;
const MEDIA_PORTS: [u16; 2] = [6000, 6002];

#[derive(Clone)]
struct Packet {
    at: Instant,
    sequence: u16,
    ssrc: u32,
    samples: Vec<i16>,
}

#[derive(Default)]
struct Received {
    sockets: Vec<UdpSocket>,
    requests: Vec<Message>,
    streams: [Vec<Packet>; 2],
    openers: Vec<Unprotector>,
}

/// A recorder that accepts every session with PCMA, and with SRTP if keys are offered.
struct Recorder(UserAgent<Received>);

impl Recorder {
    fn start(lab: &Lab) -> Self {
        let bind = |port: u16| {
            let socket = UdpSocket::bind((lab.host(RECORDER), port)).expect("the lab's addresses are free");
            socket.set_nonblocking(true).expect("a socket option");
            socket
        };
        let received = Received { sockets: MEDIA_PORTS.map(bind).into(), ..Received::default() };
        Self(UserAgent::start(endpoint(lab, RECORDER, PORT, "recorder"), received))
    }

    fn streams(&self) -> [Vec<Packet>; 2] {
        self.0.with(|_, received| received.streams.clone())
    }

    fn requests(&self) -> Vec<Message> {
        self.0.with(|_, received| received.requests.clone())
    }

    fn bodies(&self, method: &str) -> Vec<String> {
        self.requests().iter().filter(|request| request.is_request(method)).map(|it| it.body().to_owned()).collect()
    }

    /// Waits until the two streams carry the tones of these hosts.
    #[track_caller]
    fn wait_for(&self, hosts: [u8; 2]) {
        let began = Instant::now();
        let carries = |stream: usize| {
            let streams = self.streams();
            let recent = streams[stream].iter().filter(|packet| packet.at >= began);
            let samples: Vec<i16> = recent.flat_map(|packet| packet.samples.iter().copied()).collect();
            samples.last_chunk::<1600>().is_some_and(|last| audio::tone_share(last, tone_of(hosts[stream])) > 0.9)
        };
        wait_until(&format!("the recorder receives the parties {hosts:?}"), WAIT_TIMEOUT, || carries(0) && carries(1));
    }
}

impl Script for Received {
    const TICK_INTERVAL: Duration = Duration::from_millis(4);

    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, request: &Message) {
        let here = endpoint.sockets.address();
        let offer = if request.body().contains("m=audio ") { request.body() } else { "" };
        let keys: Vec<&str> = offer.lines().filter(|line| line.starts_with("a=crypto:")).collect();
        let section = |stream: usize| {
            let direction = if offer.contains("a=inactive") { "inactive" } else { "recvonly" };
            let (proto, key) = keys.get(stream).map_or(("AVP", String::new()), |key| ("SAVP", format!("{key}\r\n")));
            format!("m=audio {} RTP/{proto} 8\r\n{key}a={direction}\r\n", MEDIA_PORTS[stream])
        };
        let head = format!("v=0\r\no=- 1 1 IN IP4 {0}\r\ns=-\r\nc=IN IP4 {0}\r\nt=0 0\r\n", here.ip());
        let answer = if offer.is_empty() { String::new() } else { head + &section(0) + &section(1) };
        if !offer.is_empty() {
            let key = |line: &&str| Keys::from_sdes(Suite::AesCm128HmacSha1_80, line.rsplit(' ').next()?).ok();
            self.openers = keys
                .iter()
                .filter_map(key)
                .map(|keys| Unprotector::new(&keys, &IndexSnapshot::default(), Wall(0)))
                .collect();
        }
        endpoint.respond(id, 200, &answer);
    }

    fn on_message(&mut self, _: &mut Endpoint, _: Option<DialogId>, request: &Message) {
        self.requests.push(request.clone());
    }

    fn on_tick(&mut self, _: &mut Endpoint) {
        let mut buffer = [0; 2048];
        for stream in 0..self.sockets.len() {
            while let Ok(length) = self.sockets[stream].recv(&mut buffer) {
                self.store(stream, &mut buffer[..length]);
            }
        }
    }
}

impl Received {
    fn store(&mut self, stream: usize, packet: &mut [u8]) {
        let length =
            self.openers.get_mut(stream).map_or(Some(packet.len()), |unprotector| unprotector.open_rtp(packet).ok());
        let Some((&[_, _, high, low, .., a, b, c, d], payload)) =
            packet[..length.unwrap_or(0)].split_first_chunk::<12>()
        else {
            return;
        };
        self.streams[stream].push(Packet {
            at: Instant::now(),
            sequence: u16::from_be_bytes([high, low]),
            ssrc: u32::from_be_bytes([a, b, c, d]),
            samples: payload.iter().map(|code| Pcma.decode(*code)).collect(),
        });
    }
}

fn tone_of(host: u8) -> u32 {
    u32::from(host) * 50
}

fn party(lab: &Lab, host: u8, codec: G711) -> Handset {
    Handset::bind(lab, host, PORT, HandsetOptions::new(codec, tone_of(host)))
}

/// A trunk for each party, reached by `44` and its host number. The caller's is recorded, and the recorder's has the
/// lines `more`.
fn tables(lab: &Lab, more: &str) -> Tables {
    let mut tables = Tables::default().account("acme", "retail").with("[[plan]]\nname = \"retail\"");
    for host in [CALLEE, TARGET] {
        tables = tables.with(&format!("[[plan.route]]\nprefix = \"44{host}\"\ntrunks = [\"t{host}\"]"));
    }
    for (host, more) in [(CALLER, "siprec = \"t30\"\ntranscode = true"), (CALLEE, ""), (TARGET, ""), (RECORDER, more)] {
        let ip = lab.host(host);
        tables = tables.with(&format!(
            "[[trunk]]\nname = \"t{host}\"\naccount = \"acme\"\nrefer = \"follow\"\n{more}\n\
             ingress = {{ from = [\"{ip}/32\"], plan = \"retail\", caller_policy = \"pass\" }}\n\
             egress = {{ gateways = [\"{ip}:{PORT}\"] }}"
        ));
    }
    tables
}

fn metadata(body: &str) -> &str {
    body.split_once("<recording").map_or("", |(_, metadata)| metadata)
}

/// Pauses or resumes the recording of the call that the recorder's metadata names.
#[track_caller]
fn set_paused(url: &str, recorder: &Recorder, is_paused: bool) {
    let body = recorder.bodies("INVITE").remove(0);
    let call = body.split_once("</call>").and_then(|(before, _)| before.rsplit('>').next()).expect("the call's ID");
    let (url, body) = (format!("{url}/api/v1/calls/{call}/recording"), format!("{{\"paused\": {is_paused}}}"));
    assert_eq!(tests::node::send("PATCH", &url, "application/json", &body), (204, String::new()));
}

#[test]
fn a_recorder_receives_each_leg_as_one_stream_through_hold_pause_and_transfer() {
    let lab = Lab::shared();
    let (recorder, node) = (Recorder::start(&lab), Node::start(&lab, &tables(&lab, "")));
    let (caller, callee, _target) = (party(&lab, CALLER, Pcma), party(&lab, CALLEE, Pcmu), party(&lab, TARGET, Pcma));
    let free_pairs = node.metric("tandem_relay_free_port_pairs", "");
    assert_eq!(caller.call(&node.sip(), "4420123456"), 200, "{}", node.log());
    recorder.wait_for([CALLER, CALLEE]);
    assert_eq!([callee.set_hold(true), callee.set_hold(false)], [200; 2]);
    recorder.wait_for([CALLER, CALLEE]);

    set_paused(&node.url(), &recorder, true);
    wait_until("the streams are inactive", WAIT_TIMEOUT, || recorder.bodies("INVITE").concat().contains("a=inactive"));
    // The parties still hear each other, and the recorder has time to read what was in flight.
    caller.wait_tone(tone_of(CALLEE));
    let paused = recorder.streams().each_ref().map(Vec::len);
    callee.wait_tone(tone_of(CALLER));
    assert_eq!(recorder.streams().each_ref().map(Vec::len), paused);
    set_paused(&node.url(), &recorder, false);
    recorder.wait_for([CALLER, CALLEE]);

    assert_eq!(callee.transfer("4421123456"), 202);
    recorder.wait_for([CALLER, TARGET]);
    let last = recorder.bodies("INVITE").pop().unwrap_or_default();
    assert!(metadata(&last).contains("4421123456") && last.contains("<disassociate-time>"), "{last}");
    assert_eq!(caller.hang_up(), 200);
    wait_until("the session ends", WAIT_TIMEOUT, || recorder.bodies("BYE").len() == 1);
    for stream in &recorder.streams() {
        assert!(stream.iter().all(|packet| packet.ssrc == stream[0].ssrc));
        assert!(stream.windows(2).all(|pair| pair[1].sequence == pair[0].sequence.wrapping_add(1)));
    }
    assert_eq!(node.metric("tandem_siprec_sessions_total", "result=\"started\"") as u32, 1);
    node.wait_metric("tandem_relay_free_port_pairs", "", |free| free >= free_pairs);
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn an_encrypted_recording_session_continues_when_its_site_is_killed() {
    let lab = Lab::shared();
    let (recorder, mut cluster) = (Recorder::start(&lab), Cluster::three_sites(&lab));
    let revision = cluster.apply("fra-1", tables(&lab, "srtp = \"required\"").text());
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let (caller, callee) = (party(&lab, CALLER, Pcma), party(&lab, CALLEE, Pcma));
    assert_eq!(caller.call(&cluster.member("lon-1").sip(), "4420123456"), 200);
    recorder.wait_for([CALLER, CALLEE]);
    let kept = || ["fra-1", "ams-1"].map(|name| cluster.member(name).metric("tandem_checkpoints_kept", ""));
    wait_until("the call has a standby", WAIT_TIMEOUT, || kept().iter().sum::<f64>() >= 1.0);

    let killed = Instant::now();
    cluster.kill("lon-1");
    caller.wait_tone(tone_of(CALLEE));
    callee.wait_tone(tone_of(CALLER));
    recorder.wait_for([CALLER, CALLEE]);
    let gap = |stream: &Vec<Packet>| {
        let audible: Vec<_> = stream.iter().filter(|packet| audio::peak(&packet.samples) > 1_000).collect();
        audible.windows(2).map(|pair| pair[1].at - pair[0].at).max().unwrap_or_default()
    };
    let (lost, heard) = (recorder.streams().each_ref().map(gap), caller.longest_gap(killed));
    report(&format!("silence for the caller: {heard:.2?}; missing from the two recorded streams: {lost:.2?}"));
    timing::within("the gap in the recording", lost[0].max(lost[1]), heard + Duration::from_secs(5));

    assert_eq!(caller.hang_up(), 200);
    wait_until("the session ends", WAIT_TIMEOUT, || recorder.bodies("BYE").len() == 1);
    let invites = recorder.bodies("INVITE");
    assert_eq!(metadata(&invites[0]), metadata(&invites[1]));
    let keys: BTreeSet<_> =
        invites.iter().flat_map(|body| body.lines()).filter(|line| line.contains("inline:")).collect();
    assert_eq!(keys.len(), 4, "each node has its own key for each stream");
    assert_eq!(recorder.requests().iter().map(Message::call_id).collect::<BTreeSet<_>>().len(), 1);
}

#[test]
#[ignore = "waits for a gateway to be tried again"]
fn a_recorder_that_is_down_is_counted_and_joins_the_call_when_it_returns() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, ""));
    let (caller, callee) = (party(&lab, CALLER, Pcma), party(&lab, CALLEE, Pcma));
    assert_eq!(caller.call(&node.sip(), "4420123456"), 200);
    let failures = |result: &str| node.metric("tandem_siprec_sessions_total", &format!("result=\"{result}\""));
    wait_until("two attempts fail", WAIT_TIMEOUT, || failures("timeout") + failures("unreachable") >= 2.0);
    assert!(node.log().contains("siprec: recording session failed"), "{}", node.log());
    callee.wait_tone(tone_of(CALLER));

    let (recorder, returned) = (Recorder::start(&lab), Instant::now());
    wait_until("a new session", 5 * WAIT_TIMEOUT, || !recorder.bodies("INVITE").is_empty());
    recorder.wait_for([CALLER, CALLEE]);
    report(&format!("recording began {:.2?} after the recorder returned", returned.elapsed()));
    assert_eq!(caller.hang_up(), 200);
}
