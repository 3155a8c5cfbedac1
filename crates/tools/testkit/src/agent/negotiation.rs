//! An agent's SDP: fixed by its script, or negotiated as in RFC 3264.

use super::Agent;
use bytes::Bytes;
use primitives::clock::Now;
use sip::sdp::{MediaDirection, SessionDescription};
use sip::{Message, Method, Name};

const SRTP_SUITE: &str = "AES_CM_128_HMAC_SHA1_80";
const DTMF_PAYLOAD_TYPE: &str = "101";

impl Agent {
    /// SDP with this direction, on the agent's media port. An agent that negotiates keeps the direction in later SDP.
    #[must_use]
    pub fn describe(&mut self, direction: &str) -> Bytes {
        self.direction = MediaDirection::from_attribute(direction).unwrap_or(self.direction);
        let profile = if self.script.requires_sdes { "RTP/SAVP" } else { "RTP/AVP" };
        let tag = (self.script.requires_sdes || self.script.prefers_sdes).then_some(1);
        let audio = || self.audio(profile, self.script.formats, direction, tag);
        let media = self.script.media.map_or_else(audio, str::to_owned);
        self.session(&media)
    }

    /// Sends a re-INVITE without SDP. An agent that negotiates answers the offer in the 200 with this direction.
    pub fn reinvite_without_offer(&mut self, now: Now, direction: &str) {
        self.direction = MediaDirection::from_attribute(direction).unwrap_or(self.direction);
        self.request(now, "INVITE", "", b"");
    }

    /// The answer to the offer in `message`, or an offer if it has none.
    pub(super) fn sdp_for(&mut self, message: &Message) -> Bytes {
        if !self.script.negotiates {
            return self.describe("sendrecv");
        }
        let Some(offer) = message.sdp() else { return self.describe(self.direction.attribute()) };
        let media = self.accept(offer);
        self.session(media.as_deref().unwrap_or("m=audio 0 RTP/AVP 0\r\n"))
    }

    /// The status for a request whose offer or extensions the agent cannot work with.
    pub(super) fn objection(&self, request: &Message) -> Option<u16> {
        let is_initial = request.method() == Method::Invite && request.to_tag().is_none();
        let has_100rel = || request.lists(Name::Supported, "100rel") || request.lists(Name::Require, "100rel");
        if self.script.requires_100rel && is_initial && !has_100rel() {
            return Some(421);
        }
        (self.script.negotiates && self.accept(request.sdp()?).is_none()).then_some(488)
    }

    /// The media section that answers `offer` with the agent's preferred codec.
    fn accept(&self, offer: Bytes) -> Option<String> {
        let offer = SessionDescription::from_bytes(offer).ok()?;
        let (_, audio) = offer.live_audio()?;
        let shared = || self.script.formats.split(' ').filter(|own| audio.formats().any(|format| format == *own));
        let mut formats = vec![shared().find(|format| *format != DTMF_PAYLOAD_TYPE)?];
        formats.extend(shared().find(|format| *format == DTMF_PAYLOAD_TYPE));
        let offered = audio.cryptos().find(|crypto| crypto.suite == SRTP_SUITE).map(|crypto| crypto.tag);
        let tag = match self.script.requires_sdes {
            true => Some(offered?),
            false if self.script.prefers_sdes => offered,
            false if audio.proto() == "RTP/AVP" => None,
            false => return None,
        };
        let (own, offered) = (self.direction, audio.direction());
        let direction = MediaDirection::of(own.sends() && offered.receives(), own.receives() && offered.sends());
        Some(self.audio(audio.proto(), &formats.join(" "), direction.attribute(), tag))
    }

    fn audio(&self, profile: &str, formats: &str, direction: &str, crypto_tag: Option<u32>) -> String {
        let (port, more) = (self.script.port, self.script.more_sdp);
        let key = || self.address.ip().to_string().replace(['.', ':'], "x");
        let crypto = crypto_tag.map(|tag| format!("a=crypto:{tag} {SRTP_SUITE} inline:{:K<40}\r\n", key()));
        format!("m=audio {port} {profile} {formats}\r\na=rtpmap:101 telephone-event/8000\r\na={direction}\r\n{more}")
            + &crypto.unwrap_or_default()
    }

    pub(super) fn session(&mut self, media: &str) -> Bytes {
        self.version += 1;
        let (ip, version) = (self.address.ip(), self.version);
        let sdp = format!("v=0\r\no=agent 1 {version} IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\n{media}");
        self.sent_sdp.insert(sdp.into()).clone()
    }
}
