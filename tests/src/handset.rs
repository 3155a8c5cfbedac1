//! A telephone for the tests of media services: one call at a time over UDP, with G.711 audio, SRTP and DTMF.
//!
//! It sends a steady tone and keeps every packet that it receives, so a test can ask what the party heard and when. It
//! follows its call to another node after a takeover. Its SIP messages are logged to `handset-HOST.sip`.

mod script;
mod stream;

pub use stream::ReceivedPacket;

use std::time::{Duration, Instant};

use sip_agent::{DialogState, UserAgent};

use crate::Lab;
use crate::agent::{endpoint, udp};
use crate::audio::{self, G711};
use crate::process::{holds_within, wait_until};
use script::HandsetScript;
use stream::Stream;

/// How long a response or a sound may take. It covers a takeover on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A way to send digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dtmf {
    /// RFC 4733 events.
    Events,
    /// INFO with `application/dtmf-relay`.
    Info,
    /// Tones in the audio.
    Tones,
}

/// What a handset supports and how it behaves.
#[derive(Clone, Copy, Debug)]
pub struct HandsetOptions {
    /// Its only codec. It rejects an offer without it with 488.
    pub codec: G711,
    /// The tone that it sends, in hertz; 0 for silence.
    pub tone_hz: u32,
    /// Whether its SDP lists `telephone-event`.
    pub events: bool,
    /// Whether it uses SRTP with SDES keys.
    pub srtp: bool,
    /// Its response to a new call. After 180 it waits for [`Handset::answer`].
    pub responds: u16,
}

impl HandsetOptions {
    /// A handset with plain RTP and RFC 4733 that answers at once.
    pub const fn new(codec: G711, tone_hz: u32) -> Self {
        Self { codec, tone_hz, events: true, srtp: false, responds: 200 }
    }
}

/// A running handset. It falls silent when it is dropped.
pub struct Handset(UserAgent<HandsetScript>);

impl Handset {
    /// Listens for SIP on `port` at host number `host`.
    pub fn bind(lab: &Lab, host: u8, port: u16, options: HandsetOptions) -> Self {
        let mut endpoint = endpoint(lab, host, port, "handset");
        endpoint.sockets.log_to(&lab.path(&format!("handset-{host}.sip"))).expect("the lab's directory is writable");
        Self(UserAgent::start(endpoint, HandsetScript::new(Stream::new(lab.host(host), options))))
    }

    fn stream<R>(&self, work: impl FnOnce(&mut Stream) -> R) -> R {
        self.0.with(|_, line| work(&mut line.stream))
    }

    /// Sends an INVITE and does not wait. The previous call and its audio are forgotten.
    pub fn dial(&self, node: &str, number: &str) {
        self.0.with(|endpoint, line| line.dial(endpoint, udp(node), number, ""));
    }

    /// Joins the call of another handset (RFC 3911), and returns the code of the final response.
    #[track_caller]
    pub fn join(&self, node: &str, other: &Self) -> u16 {
        let header = other.0.with(|endpoint, line| {
            let id = line.call.expect("there is a call");
            let (call_id, tag) = (&endpoint[id].call_id, endpoint[id].remote_tag.as_deref().unwrap_or_default());
            format!("Join: {call_id};to-tag={tag};from-tag={}\r\n", id.tag())
        });
        self.0.with(|endpoint, line| line.dial(endpoint, udp(node), "join", &header));
        self.final_response()
    }

    /// Places a call and returns the code of its final response.
    #[track_caller]
    pub fn call(&self, node: &str, number: &str) -> u16 {
        self.dial(node, number);
        self.final_response()
    }

    /// Waits for the final response to its latest request, and returns the code.
    #[track_caller]
    pub fn final_response(&self) -> u16 {
        let last = || self.responses().last().copied().filter(|code| *code >= 200);
        wait_until("a final response", WAIT_TIMEOUT, || last().is_some());
        last().expect("it has arrived")
    }

    /// The codes of the responses to its latest request.
    pub fn responses(&self) -> Vec<u16> {
        self.0.with(|endpoint, line| {
            line.call.iter().flat_map(|id| &endpoint[*id].responses).filter_map(|response| response.code).collect()
        })
    }

    /// Waits until it rings, and answers.
    #[track_caller]
    pub fn answer(&self) {
        wait_until("the handset rings", WAIT_TIMEOUT, || self.0.with(|endpoint, line| line.answer(endpoint)));
    }

    /// Whether a call is established.
    pub fn is_talking(&self) -> bool {
        self.0.with(|endpoint, line| line.state(endpoint)) == Some(DialogState::Confirmed)
    }

    /// The text of each request of this method that it has received, without retransmissions.
    pub fn requests(&self, method: &str) -> Vec<String> {
        self.0.with(|_, line| {
            line.requests
                .iter()
                .filter(|request| request.method == method)
                .map(|request| request.text.clone())
                .collect()
        })
    }

    /// Sends a request in the call, and returns the code of the final response. An INVITE carries an offer.
    #[track_caller]
    fn request(&self, method: &str, headers: &str, body: &str) -> u16 {
        self.0.with(|endpoint, line| {
            let body = if method == "INVITE" { &line.stream.describe(None) } else { body };
            endpoint.request(line.call.expect("there is a call"), method, headers, body);
        });
        self.final_response()
    }

    /// Hangs up. Returns the code of the response, as do the other requests.
    #[track_caller]
    pub fn hang_up(&self) -> u16 {
        self.0.with(|endpoint, line| endpoint[line.call.expect("there is a call")].state = DialogState::Ended);
        self.request("BYE", "", "")
    }

    /// Holds the call with `a=sendonly`, or resumes it.
    #[track_caller]
    pub fn set_hold(&self, holds: bool) -> u16 {
        self.stream(|stream| stream.holds = holds);
        self.request("INVITE", "", "")
    }

    /// Offers another codec in a re-INVITE.
    #[track_caller]
    pub fn change_codec(&self, codec: G711) -> u16 {
        self.stream(|stream| stream.options.codec = codec);
        self.request("INVITE", "", "")
    }

    /// Requests a blind transfer of the other party.
    #[track_caller]
    pub fn transfer(&self, number: &str) -> u16 {
        self.request("REFER", &format!("Refer-To: <sip:{number}@tandem.test>\r\n"), "")
    }

    /// Sends these samples once, instead of its tone.
    pub fn play_audio(&self, samples: &[i16]) {
        self.stream(|stream| stream.play_audio(samples));
    }

    /// Presses each key for 100 ms, by all `methods` at once, and returns after the pause that follows the last one.
    #[track_caller]
    pub fn press(&self, keys: &str, methods: &[Dtmf]) {
        for key in keys.chars() {
            self.stream(|stream| stream.press(key, methods));
            if methods.contains(&Dtmf::Info) {
                let body = format!("Signal={key}\r\nDuration=100\r\n");
                assert_eq!(self.request("INFO", "Content-Type: application/dtmf-relay\r\n", &body), 200);
            }
            wait_until("the key is released", WAIT_TIMEOUT, || self.stream(|stream| stream.is_idle()));
        }
    }

    /// The digits that it has received by one method in this call.
    pub fn digits(&self, method: Dtmf) -> String {
        let signal = |text: &String| text.split_once("Signal=")?.1.trim_start().chars().next();
        match method {
            Dtmf::Events => self.stream(|stream| stream.event_digits()),
            Dtmf::Info => self.requests("INFO").iter().filter_map(signal).collect(),
            Dtmf::Tones => audio::tone_digits(&self.heard()),
        }
    }

    /// The RTP packets that it has received in this call, decrypted.
    pub fn packets(&self) -> Vec<ReceivedPacket> {
        self.stream(|stream| stream.received.clone())
    }

    /// The audio that it has received in this call, at 8 kHz. Packets in another codec than its own are left out.
    pub fn heard(&self) -> Vec<i16> {
        self.stream(|stream| stream.received.iter().flat_map(|packet| packet.samples.iter().copied()).collect())
    }

    /// The audio that has arrived since a moment.
    pub fn heard_since(&self, since: Instant) -> Vec<i16> {
        self.stream(|stream| {
            let recent = stream.received.iter().filter(|packet| packet.at >= since);
            recent.flat_map(|packet| packet.samples.iter().copied()).collect()
        })
    }

    /// Waits until 200 ms of audio that arrives from now on satisfy `is_right`.
    #[track_caller]
    pub fn wait_audio(&self, what: &str, is_right: impl Fn(&[i16]) -> bool) {
        let began = Instant::now();
        let arrives = || self.heard_since(began).last_chunk::<1600>().is_some_and(|samples| is_right(samples));
        let samples = || self.heard_since(began).len();
        assert!(holds_within(WAIT_TIMEOUT, arrives), "waited for {what}, and received {} other samples", samples());
    }

    /// Waits until it hears this tone and nothing else.
    #[track_caller]
    pub fn wait_tone(&self, hz: u32) {
        self.wait_audio(&format!("a tone of {hz} Hz"), |samples| audio::tone_share(samples, hz) > 0.9);
    }

    /// The longest time without a packet, from `since` until now.
    pub fn longest_gap(&self, since: Instant) -> Duration {
        let arrivals = self.packets().into_iter().map(|packet| packet.at).filter(|at| *at > since);
        let moments: Vec<_> = [since].into_iter().chain(arrivals).chain([Instant::now()]).collect();
        moments.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}
