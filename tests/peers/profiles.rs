//! What a peer with each shipped profile receives, compared with the profile's sources. `teams` has its own module.

use sip_agent::{DialogId, Endpoint, Message, Script, UserAgent};
use std::time::Duration;
use tests::agent::{endpoint, silent_sdp, udp};
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const CALLED: &str = "+442079460000";
const CALLER_ID: &str = "+442071230001";
const DIVERSION: &str = "Diversion: <sip:+442071230002@pbx.test>;reason=unconditional\r\n";
const REGISTERING_INGRESS: &str = "ingress = { username = 'line', password = 'a-long-password', registers = true }";
/// Number formats that no profile has, so that each must set its own.
const ACCOUNT: &str = "[[account]]\nname = 'peer'\ncurrency = 'EUR'\nbilling = 'postpaid'\n\
                       numbering = { country = 'GB', called = 'national', caller = 'national' }";
/// The carriers' domains. They get the suffix `.invalid`, so that no fault can send them a request.
const DOMAINS: [&str; 4] = ["telnyx.com", "nexmo.com", "sipgate.de", "t-online.de"];

/// Answers every call, and keeps the messages.
#[derive(Default)]
struct Peer(Vec<Message>);

impl Script for Peer {
    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, _: &Message) {
        let sdp = silent_sdp(endpoint);
        endpoint.respond(id, 200, &sdp);
    }

    fn on_message(&mut self, _: &mut Endpoint, _: Option<DialogId>, message: &Message) {
        self.0.push(message.clone());
    }
}

struct Scene<'l> {
    lab: &'l Lab,
    node: Node<'l>,
    caller: UserAgent<()>,
    peer: UserAgent<Peer>,
}

impl<'l> Scene<'l> {
    /// Routes all calls to a trunk with a profile and further `keys`, in which `PEER` is the peer's address.
    fn start(lab: &'l Lab, profile: &str, keys: &str) -> Self {
        let mut peer = endpoint(lab, GATEWAY, PORT, "line");
        peer.sockets.listen().expect("the port is free");
        let peer = UserAgent::start(peer, Peer::default());
        let node = Node::start(lab, &Tables::usual(lab));
        let shipped = node.cli(&["profiles", profile]).1;
        let safe = DOMAINS.iter().fold(shipped.clone(), |text, it| text.replace(it, &format!("{it}.invalid")));
        let keys = keys.replace("PEER", &format!("{}:{PORT}", lab.host(GATEWAY)));
        let trunk = format!("[[trunk]]\nname = 'peer'\naccount = 'peer'\nprofile = '{profile}'\n{keys}");
        let tables = Tables::default().with(if safe == shipped { "" } else { &safe });
        node.apply(&tables.with(ACCOUNT).with(&trunk).plan("retail", &["peer"]));
        Self { lab, node, caller: UserAgent::start(endpoint(lab, CALLER, PORT, "pbx"), ()), peer }
    }

    /// Registers the peer as `line`.
    fn register(&self, contact_parameters: &'static str) {
        let id = self.peer.with(|endpoint, _| {
            let id = endpoint.open_registration("line", &self.node.sip(), "a-long-password", udp(&self.node.sip()));
            endpoint.contact_parameters = contact_parameters;
            endpoint.request(id, "REGISTER", "Expires: 120\r\n", "");
            id
        });
        assert_eq!(self.peer.final_response(id, WAIT_TIMEOUT).and_then(|response| response.code), Some(200));
    }

    /// The peer's latest request with this method.
    fn received(&self, method: &str) -> Message {
        let find = |peer: &Peer| peer.0.iter().rfind(|message| message.is_request(method)).cloned();
        assert!(self.peer.wait(WAIT_TIMEOUT, |_, peer| find(peer).is_some()), "no {method}:\n{}", self.node.log());
        self.peer.with(|_, peer| find(peer)).expect("it has arrived")
    }

    /// An offer of PCMA and GSM in packets of 30 ms, without DTMF events.
    fn offer(&self) -> String {
        let host = self.lab.host(CALLER);
        format!(
            "v=0\r\no=- 1 1 IN IP4 {host}\r\ns=-\r\nc=IN IP4 {host}\r\nt=0 0\r\nm=audio 4000 RTP/AVP 8 3\r\n\
             a=rtpmap:8 PCMA/8000\r\na=rtpmap:3 GSM/8000\r\na=ptime:30\r\n"
        )
    }

    /// Completes a call with further `headers`, and returns the INVITE that the peer has received.
    fn call(&self, headers: &str) -> Message {
        let (from, to) = (format!("sip:{CALLER_ID}@pbx.test"), format!("sip:{CALLED}@{}", self.node.sip()));
        let id = self.caller.with(|endpoint, ()| endpoint.open(&from, &to, udp(&self.node.sip())));
        for (method, headers, body) in [("INVITE", headers, &*self.offer()), ("BYE", "", "")] {
            self.caller.with(|endpoint, ()| endpoint.request(id, method, headers, body));
            let code = self.caller.final_response(id, WAIT_TIMEOUT).and_then(|response| response.code);
            assert_eq!(code, Some(200), "{method}:\n{}", self.node.log());
        }
        self.received("INVITE")
    }
}

/// Asserts that a line matches each pattern, or that none does if the pattern starts with `!`. A pattern is the start
/// of a line, and after `*` a later part of it.
#[track_caller]
fn check(text: &str, patterns: &[&str]) {
    for pattern in patterns {
        let wanted = pattern.trim_start_matches('!');
        let (start, later) = wanted.split_once('*').unwrap_or((wanted, ""));
        let is_found = text.lines().any(|line| line.trim().strip_prefix(start).is_some_and(|it| it.contains(later)));
        assert_eq!(is_found, wanted == *pattern, "{pattern}\n{text}");
    }
}

#[test]
fn twilio_gets_e164_at_the_termination_uri() {
    let lab = Lab::shared();
    let scene = Scene::start(&lab, "twilio", "ingress = {}\negress = { gateways = ['pstn.invalid'], proxy = 'PEER' }");
    let lines = ["INVITE sip:+442079460000@pstn.invalid", "From: <sip:+442071230001@", "a=rtpmap*telephone-event"];
    check(&scene.call("").text, &lines);
    let inbound = Tables::default().with(&format!("[[number]]\nnumber = '{CALLER_ID}'\nto = 'trunk:alpha'"));
    scene.node.apply(&inbound);
    let own = format!("Diversion: <sip:{CALLER_ID}@twilio.com>");
    let route =
        scene.node.cli(&["route", "peer", CALLER_ID, "--invite", "--header", &own, "--header", DIVERSION.trim()]);
    check(&route.1, &["Diversion*+442071230002", "!Diversion*+442071230001"]);

    check(&scene.node.cli(&["profiles"]).1, &["twilio*shipped", "3cx*3CX"]);
    check(&scene.node.cli(&["profiles", "--trunk", "peer"]).1, &["ingress.from*54.172.60.0/30", "overrides*proxy"]);
    assert_eq!(scene.node.cli(&["profiles", "twillio"]).0, Some(2));
    for path in ["config/profile", "config/profile/twilio?edit=true", "config/trunk/peer", "api/v1/profiles/twilio"] {
        let mut response = ureq::get(format!("{}/{path}", scene.node.url())).call().expect(path);
        assert!(response.body_mut().read_to_string().expect(path).contains("54.172.60.0/30"), "{path}");
    }
    let history = scene.node.json(&["history"]);
    scene.node.apply(&Tables::default().with(&scene.node.cli(&["export"]).1));
    assert_eq!(scene.node.json(&["history"]), history);
}

#[test]
fn telnyx_gets_a_valid_number_with_a_withheld_call() {
    let lab = Lab::shared();
    let invite = Scene::start(&lab, "telnyx", "egress.proxy = 'PEER'").call("Privacy: id\r\n");
    let lines = ["INVITE sip:+442079460000@sip.telnyx.com", "P-Asserted-Identity: <sip:+442071230001@", "Privacy: id"];
    check(&invite.text, &lines);
    check(&invite.text, &["!a=rtpmap*GSM"]);
}

#[test]
fn bandwidth_gets_e164_and_even_a_large_invite_over_udp() {
    let lab = Lab::shared();
    let scene = Scene::start(&lab, "bandwidth", "egress.gateways = ['PEER']");
    let invite = scene.call(&format!("X-Long: {}\r\n", "x".repeat(900)));
    check(&invite.text, &["INVITE sip:+442079460000@", "From: <sip:+442071230001@", "Via: SIP/2.0/UDP", "X-Long"]);
}

#[test]
fn vonage_gets_numbers_without_plus_and_only_its_codecs() {
    let lab = Lab::shared();
    let invite = Scene::start(&lab, "vonage", "egress = { proxy = 'PEER', username = 'key', password = 's' }").call("");
    check(&invite.text, &["INVITE sip:442079460000@sip.nexmo.com", "From: <sip:442071230001@sip.nexmo.com"]);
    check(&invite.text, &["!a=rtpmap*GSM", "a=rtpmap*telephone-event"]);
}

#[test]
fn sipgate_gets_the_sip_id_in_from_and_the_number_as_preferred_identity() {
    let lab = Lab::shared();
    let keys = "egress = { proxy = 'PEER', register = { username = '1234567t0', password = 's' } }";
    let scene = Scene::start(&lab, "sipgate", keys);
    check(&scene.received("REGISTER").text, &["To: <sip:1234567t0@sipconnect.sipgate.de"]);
    let invite = scene.call(DIVERSION).text;
    check(&invite, &["INVITE sip:442079460000@", "From: <sip:1234567t0@sipconnect.sipgate.de"]);
    check(&invite, &["P-Preferred-Identity: <sip:442071230001@sipconnect.sipgate.de", "Diversion*:442071230002@"]);
}

#[test]
fn deutsche_telekom_gets_tcp_and_the_invite_that_route_prints() {
    let lab = Lab::shared();
    let keys = "egress.proxy = 'PEER'\n\
                egress.register = { username = '+491992960', auth_username = '+491992960@tel.test', password = 's' }";
    let scene = Scene::start(&lab, "deutsche-telekom", keys);
    check(&scene.received("REGISTER").text, &["Via: SIP/2.0/TCP", "To: <sip:+491992960@tel.t-online.de"]);
    let invite = scene.call("").text;
    check(&invite, &["INVITE sip:+442079460000@tel.t-online.de*;user=phone", "Via: SIP/2.0/TCP", "a=ptime:20"]);
    check(&invite, &["From: <sip:+442071230001@tel.t-online.de", "P-Preferred-Identity: <sip:+44", "!a=rtpmap*GSM"]);

    let route = |more: &[&str]| {
        scene.node.cli(&[&["route", "pbx", CALLED, "--caller", CALLER_ID, "--invite"][..], more].concat()).1
    };
    let with_offer = |sdp: &str| route(&["--sdp", &lab.write("offer.sdp", sdp).to_string_lossy()]);
    let per_call = ["Via", "From", "Call-ID", "CSeq", "Contact", "Content-Length", "o=", "c=", "m=", "a=rtcp"];
    let lines: Vec<&str> = invite.lines().filter(|line| !per_call.iter().any(|it| line.starts_with(it))).collect();
    check(&with_offer(&scene.offer()), &lines);
    check(&route(&[]), &["a=rtpmap*G722", "!a=rtpmap*opus", "a=ptime:20"]);
    check(&with_offer(&scene.offer().replace("AVP 8 3", "AVP 3")), &["no INVITE is sent", "!INVITE"]);
}

#[test]
fn sipconnect_pbx_gets_user_phone_and_one_asserted_identity() {
    let lab = Lab::shared();
    let scene = Scene::start(&lab, "sipconnect", REGISTERING_INGRESS);
    scene.register("");
    let headers = format!("P-Asserted-Identity: <sip:{CALLER_ID}@pbx.test>, <tel:{CALLER_ID}>\r\n{DIVERSION}");
    let invite = scene.call(&headers).text;
    check(&invite, &["INVITE sip:+442079460000@*;user=phone", "P-Asserted-Identity: <sip:+442071230001@*;user=phone"]);
    check(&invite, &["!P-Asserted-Identity*tel:", "History-Info*+442071230002", "!Diversion"]);
}

#[test]
fn freepbx_gets_the_did_in_the_request_uri() {
    let lab = Lab::shared();
    let scene = Scene::start(&lab, "freepbx", REGISTERING_INGRESS);
    scene.register("");
    check(&scene.call("").text, &["INVITE sip:+442079460000@", "From: <sip:+442071230001@"]);
}

#[test]
fn three_cx_gets_its_rinstance_relayed_audio_and_dtmf_events() {
    let lab = Lab::shared();
    let scene = Scene::start(&lab, "3cx", REGISTERING_INGRESS);
    scene.register(";rinstance=2622c879");
    let invite = scene.call("").text;
    check(&invite, &["INVITE sip:line@*;rinstance=2622c879", "To: <sip:+442079460000@", "a=rtpmap*telephone-event"]);
    check(&invite, &[&format!("!c=IN IP4 {}", lab.host(CALLER))]);
}
