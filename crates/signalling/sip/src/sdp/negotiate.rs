//! The result of an offer and its answer for one stream (RFC 3264 §6–§8). Neither SDP is modified.

use super::payload::RtpPayloadFormat;
use super::session::SessionDescription;
use smallvec::SmallVec;

/// One codec that both sides named.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommonCodec<'a> {
    /// The codec in the offer. The answerer sends with this payload type.
    pub offer: RtpPayloadFormat<'a>,
    /// The codec in the answer. The offerer sends with this payload type.
    pub answer: RtpPayloadFormat<'a>,
}

/// The negotiated parameters of one stream; `a` made the offer, `b` the answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NegotiatedStream<'a> {
    /// Media may flow from the offerer to the answerer.
    pub a_to_b: bool,
    /// Media may flow from the answerer to the offerer.
    pub b_to_a: bool,
    /// Both want RTCP on the RTP port (RFC 5761 §5.1.1).
    pub rtcp_mux: bool,
    /// The codecs in common, in the order of the answer; empty for media that is not RTP.
    pub payloads: SmallVec<[CommonCodec<'a>; 4]>,
}

impl<'a> NegotiatedStream<'a> {
    /// The codec that both sides are expected to use: the first common one that is not auxiliary, such as DTMF.
    #[must_use]
    pub fn codec(&self) -> Option<&CommonCodec<'a>> {
        self.payloads.iter().find(|common| !common.answer.is_auxiliary())
    }
}

/// The negotiated parameters of the stream at `index`; `None` if either SDP lacks or rejects it.
#[must_use]
pub fn negotiated<'a>(
    offer: &'a SessionDescription,
    answer: &'a SessionDescription,
    index: usize,
) -> Option<NegotiatedStream<'a>> {
    let (a, b) = (offer.media(index)?, answer.media(index)?);
    if a.is_rejected() || b.is_rejected() {
        return None;
    }
    let (from_a, from_b) = (a.direction(), b.direction());
    let offered: SmallVec<[RtpPayloadFormat<'a>; 16]> = a.payloads().collect();
    let pair = |answer: RtpPayloadFormat<'a>| answer.counterpart(&offered).map(|offer| CommonCodec { offer, answer });
    Some(NegotiatedStream {
        a_to_b: from_a.sends() && from_b.receives(),
        b_to_a: from_b.sends() && from_a.receives(),
        rtcp_mux: a.rtcp_mux() && b.rtcp_mux(),
        payloads: if a.is_rtp() { b.payloads().filter_map(pair).collect() } else { SmallVec::new() },
    })
}

/// The answerer's side of [`NegotiatedStream::codec`], without computing the rest.
#[must_use]
pub fn common_codec<'a>(
    offer: &SessionDescription,
    answer: &'a SessionDescription,
    index: usize,
) -> Option<RtpPayloadFormat<'a>> {
    let (a, b) = (offer.media(index)?, answer.media(index)?);
    if a.is_rejected() || b.is_rejected() || !a.is_rtp() {
        return None;
    }
    let is_common = |answer: &RtpPayloadFormat<'_>| a.payloads().any(|offer| offer.same_codec(answer));
    b.payloads().find(|payload| !payload.is_auxiliary() && is_common(payload))
}

/// True if the sender of the description has the call on hold: it wants to receive none of its live audio and video.
/// A description without live media is not a hold.
#[must_use]
pub fn hold(session: &SessionDescription) -> bool {
    let mut live = session.medias().filter(|media| media.is_rtp() && !media.is_rejected()).peekable();
    live.peek().is_some() && live.all(|media| !media.direction().receives())
}

#[cfg(test)]
mod tests {
    use super::super::samples::{ASTERISK_SDP, BARESIP_SDP, PJSIP_SDP, T38_SDP, WEBRTC_SDP};
    use super::*;

    fn session(body: &str) -> SessionDescription {
        SessionDescription::parse(body.as_bytes()).unwrap()
    }

    #[test]
    fn the_codecs_in_common_come_in_the_order_of_the_answer() {
        let (offer, answer) = (session(PJSIP_SDP), session(BARESIP_SDP));
        let agreed = negotiated(&offer, &answer, 0).unwrap();
        let names: Vec<_> = agreed.payloads.iter().map(|common| common.answer.name).collect();
        assert_eq!(names, ["PCMA", "PCMU", "telephone-event"]);
        assert_eq!((agreed.a_to_b, agreed.b_to_a, agreed.rtcp_mux), (true, true, false));
        assert_eq!(agreed.codec().map(|common| common.offer.number), Some(8));
    }

    #[test]
    fn common_codec_agrees_with_full_negotiation() {
        for offer in [ASTERISK_SDP, BARESIP_SDP, PJSIP_SDP, T38_SDP, WEBRTC_SDP] {
            for answer in [ASTERISK_SDP, BARESIP_SDP, PJSIP_SDP, T38_SDP, WEBRTC_SDP] {
                let (offer, answer) = (session(offer), session(answer));
                for index in 0..3 {
                    let whole = negotiated(&offer, &answer, index);
                    let codec = whole.as_ref().and_then(NegotiatedStream::codec).map(|common| common.answer);
                    assert_eq!(common_codec(&offer, &answer, index), codec);
                }
            }
        }
    }

    #[test]
    fn payload_types_may_differ_between_the_sides() {
        let (offer, answer) = (session(WEBRTC_SDP), session(ASTERISK_SDP));
        let agreed = negotiated(&offer, &answer, 0).unwrap();
        let numbers: Vec<_> =
            agreed.payloads.iter().map(|common| (common.offer.number, common.answer.number)).collect();
        assert_eq!(numbers, [(0, 0), (126, 101)]);
    }

    #[test]
    fn directions_of_both_sides_decide() {
        let flows = |offer: &str, answer: &str| {
            let with = |body: &str, direction: &str| session(&body.replace("a=sendrecv", &format!("a={direction}")));
            let (offer, answer) = (with(PJSIP_SDP, offer), with(BARESIP_SDP, answer));
            negotiated(&offer, &answer, 0).map(|agreed| (agreed.a_to_b, agreed.b_to_a))
        };
        assert_eq!(flows("sendrecv", "sendrecv"), Some((true, true)));
        assert_eq!(flows("sendonly", "recvonly"), Some((true, false)));
        assert_eq!(flows("sendonly", "sendrecv"), Some((true, false)), "an answer that oversteps changes nothing");
        assert_eq!(flows("sendrecv", "sendonly"), Some((false, true)));
        assert_eq!(flows("inactive", "sendrecv"), Some((false, false)));
    }

    #[test]
    fn refused_and_missing_media_agree_on_nothing() {
        let (audio, fax) = (session(PJSIP_SDP), session(T38_SDP));
        assert_eq!(negotiated(&audio, &fax, 0), None);
        assert_eq!(negotiated(&audio, &audio, 1), None);
        let agreed = negotiated(&fax, &fax, 1).unwrap();
        assert!(agreed.a_to_b && agreed.b_to_a && agreed.payloads.is_empty());
    }

    #[test]
    fn hold_is_detected_by_direction_and_by_zero_address() {
        assert!(!hold(&session(BARESIP_SDP)));
        assert!(hold(&session(&BARESIP_SDP.replace("sendrecv", "sendonly"))));
        assert!(hold(&session(&BARESIP_SDP.replace("sendrecv", "inactive"))));
        assert!(!hold(&session(&BARESIP_SDP.replace("sendrecv", "recvonly"))));
        assert!(hold(&session(&BARESIP_SDP.replace("c=IN IP4 192.0.2.20", "c=IN IP4 0.0.0.0"))));
        assert!(!hold(&session(T38_SDP)), "fax without audio is no hold");
    }
}
