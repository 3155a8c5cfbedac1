//! The SDP of the local party, which stands in for a callee while this node plays audio itself.
//!
//! Its address is a placeholder that never reaches the relay or a peer.

use crate::effect::{Effect, MediaSide};
use crate::media::Media;
use crate::media::recoding::{events_at, is_live_audio, payload_of};
use crate::media::services::{convertible_codec, is_event};
use bytes::Bytes;
use schema::Srtp;
use sip::sdp::{MediaDirection, RtpPayloadFormat, SdpError, SessionDescription};
use std::collections::VecDeque;
use std::fmt::Write as _;
use transcoder::Codec;

const LOCAL_SDP_SESSION_LINES: &str = "v=0\r\no=- 1 1 IN IP4 192.0.2.0\r\ns=-\r\nc=IN IP4 192.0.2.0\r\nt=0 0\r\n";

/// Accepts the first audio stream that has a codec the engine supports. Fails if there is none.
pub(crate) fn build_answer(offer: Bytes) -> Result<Bytes, SdpError> {
    let offer = SessionDescription::from_bytes(offer)?;
    let mut body = LOCAL_SDP_SESSION_LINES.to_owned();
    let mut has_audio = false;
    for stream in offer.medias() {
        let codec = stream.payloads().find(|payload| convertible_codec(payload).is_some());
        if let Some(codec) = codec
            && is_live_audio(&stream)
            && !has_audio
        {
            has_audio = true;
            let events = stream.payloads().filter(is_event).min_by_key(|events| events.clock != codec.clock);
            let payloads: Vec<_> = [RtpPayloadFormat { fmtp: None, ..codec }].into_iter().chain(events).collect();
            write_stream(&mut body, "audio", stream.proto(), &payloads, stream.direction().reversed());
        } else if stream.is_video() && !stream.is_rejected() && stream.payloads().next().is_some() {
            // A browser stops its camera for good if the stream is rejected.
            write_stream(
                &mut body,
                "video",
                stream.proto(),
                &Vec::from_iter(stream.payloads()),
                MediaDirection::Inactive,
            );
        } else {
            let _ =
                write!(body, "m={} 0 {} {}\r\n", stream.kind(), stream.proto(), stream.formats().next().unwrap_or("0"));
        }
    }
    has_audio.then(|| body.into()).ok_or(SdpError::NoCommonCodec)
}

/// Offers all codecs that the engine supports.
pub(crate) fn build_offer() -> Bytes {
    build_offer_with_codecs(Codec::STANDARD.into_iter().filter(|codec| codec.is_available()))
}

impl Media {
    /// Answers the open `offer`, as it was written for the local party on `side`. Returns the SDP for the offerer.
    pub(crate) fn answer_locally(
        &mut self,
        effects: &mut VecDeque<Effect>,
        side: MediaSide,
        offer: Bytes,
    ) -> Result<Bytes, SdpError> {
        build_answer(offer)
            .and_then(|sdp| self.process_answer(effects, side, &sdp, true, true))
            .inspect_err(|_| self.close_offer())
    }

    /// An offer to the callee in place of the caller's: of the trunks' `codecs`, or else of G.711. An emergency call
    /// is transcoded if its caller turns out to lack the callee's choice.
    pub(crate) fn build_own_offer_to_callee(&mut self, is_emergency: bool) -> Result<Bytes, SdpError> {
        if is_emergency {
            self.services.get_or_insert_default().transcodes = true;
        }
        let offer = self.own_offer_template()?;
        self.run_with_caller_srtp_optional(|media| media.write_offer_with_allowed_codecs(MediaSide::B, &offer))
    }

    /// The SDP from which [`Self::build_own_offer_to_callee`] is written.
    pub(super) fn own_offer_template(&self) -> Result<SessionDescription, SdpError> {
        let codecs = &self.legs[MediaSide::B.index()].codecs;
        let known = Codec::STANDARD.into_iter().chain([Codec::G729]);
        SessionDescription::from_bytes(build_offer_with_codecs(
            known.filter(|codec| codecs.is_some() || matches!(codec, Codec::Pcma | Codec::Pcmu)),
        ))
    }

    /// Runs `negotiate` for a caller that has sent no SDP. Its keys are checked in its answer.
    pub(super) fn run_with_caller_srtp_optional<T>(&mut self, negotiate: impl FnOnce(&mut Self) -> T) -> T {
        let (policy, link) = self.security_of(MediaSide::A).unwrap_or_default();
        self.set_srtp_policy_of_side(MediaSide::A, policy.min(Srtp::Optional), link);
        let result = negotiate(self);
        self.set_srtp_policy_of_side(MediaSide::A, policy, link);
        result
    }

    /// Notes that the open offer is also the callee's answer to [`Self::build_own_offer_to_callee`], so that its keys
    /// remain valid.
    pub(crate) fn store_open_offer_as_callee_answer(&mut self) {
        self.legs[MediaSide::B.index()].remote =
            self.offer.as_ref().map(|offer| super::copy_body(offer.session.body()));
    }
}

fn build_offer_with_codecs(codecs: impl Iterator<Item = Codec>) -> Bytes {
    let codecs = codecs.map(payload_of);
    let mut body = LOCAL_SDP_SESSION_LINES.to_owned();
    write_stream(
        &mut body,
        "audio",
        "RTP/AVP",
        &codecs.chain([events_at(8000)]).collect::<Vec<_>>(),
        MediaDirection::SendRecv,
    );
    body.into()
}

fn write_stream(
    body: &mut String,
    kind: &str,
    proto: &str,
    payloads: &[RtpPayloadFormat<'_>],
    direction: MediaDirection,
) {
    // Writes to a string cannot fail.
    let numbers: Vec<String> = payloads.iter().map(|payload| payload.number.to_string()).collect();
    let _ = write!(body, "m={kind} 9 {proto} {}\r\na={}\r\n", numbers.join(" "), direction.attribute());
    for RtpPayloadFormat { number, name, clock, channels, fmtp } in payloads {
        let _ = write!(body, "a=rtpmap:{number} {name}/{clock}{}\r\n", if *channels == 2 { "/2" } else { "" });
        if let Some(fmtp) = fmtp {
            let _ = write!(body, "a=fmtp:{number} {fmtp}\r\n");
        }
    }
}
