//! Applies a trunk's codec policy, which filters and orders the formats of a media description but never adds any.

use super::media::MediaDescription;
use super::payload::RtpPayloadFormat;
use primitives::codec::{NO_TELEPHONE_EVENT, codec_name};
use smallvec::SmallVec;
use std::sync::Arc;

/// The remaining formats, in output order.
pub(super) type FilteredSdpFormats<'a> = SmallVec<[&'a str; 16]>;

/// The formats of an RTP media description that `allowed` permits, in the policy's order. Empty if no codec remains,
/// since DTMF or comfort noise alone cannot carry a call. DTMF is kept, after the codecs, unless [`NO_TELEPHONE_EVENT`]
/// is listed, because IVRs, voicemail and PINs need it.
pub(super) fn apply<'a>(media: &MediaDescription<'a>, allowed: &[Arc<str>]) -> FilteredSdpFormats<'a> {
    let has_digits = !allowed.iter().any(|entry| **entry == *NO_TELEPHONE_EVENT);
    let mut kept: SmallVec<[(usize, &'a str, bool); 16]> = SmallVec::new();
    for format in media.formats() {
        let Some(payload) = media.payload(format) else { continue };
        let is_digits = payload.name.eq_ignore_ascii_case("telephone-event");
        let listed = allowed.iter().position(|entry| names(entry, &payload));
        if let Some(rank) = listed.or((is_digits && has_digits).then_some(allowed.len())) {
            kept.push((rank, format, payload.is_auxiliary()));
        }
    }
    if kept.iter().all(|(_, _, auxiliary)| *auxiliary) {
        return FilteredSdpFormats::new();
    }
    // A stable sort, so that formats of one codec, such as H264 profiles, keep the offerer's order.
    kept.sort_by_key(|(rank, _, _)| *rank);
    kept.into_iter().map(|(_, format, _)| format).collect()
}

/// True if a policy entry matches this payload: a name such as `PCMA` in any common spelling, optionally with a rate,
/// as in `L16/44100`.
fn names(entry: &str, payload: &RtpPayloadFormat<'_>) -> bool {
    let (name, clock) = entry.split_once('/').map_or((entry, None), |(name, rest)| (name, rest.split('/').next()));
    (name.eq_ignore_ascii_case(payload.name) || codec_name(name) == Some(payload.name))
        && clock.is_none_or(|clock| clock.parse().is_ok_and(|clock: u32| clock == payload.clock))
}

/// The format that an attribute applies to, if it is format-specific.
pub(super) fn format_of<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    const PER_FORMAT_ATTRIBUTES: [&str; 6] = ["rtpmap", "fmtp", "rtcp-fb", "imageattr", "framesize", "gpmd"];
    let format = value.split_ascii_whitespace().next()?;
    (PER_FORMAT_ATTRIBUTES.contains(&name) && format != "*").then_some(format)
}
