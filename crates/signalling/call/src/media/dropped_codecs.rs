//! The codecs that a party has offered but has left out of its later SDP, as most answers do. A new peer may need them.

use crate::effect::MediaSide;
use crate::media::recoding::{is_live_audio, payload_of};
use crate::media::services::codec_of;
use crate::media::{Media, copy_body};
use sip::sdp::{MediaDescription as Stream, ReplacementStreamFormats, SessionDescription, recoded};
use transcoder::Codec;

/// The bit of each codec, which checkpoints store. These have static payload types, so they fit into any SDP.
const CHECKPOINT_CODEC_BITS: [(u8, Codec); 4] =
    [(1, Codec::Pcma), (2, Codec::Pcmu), (4, Codec::G722), (8, Codec::G729)];

fn listed_codec_bits(sdp: &SessionDescription) -> u8 {
    let lists =
        |codec| sdp.live_audio().is_some_and(|(_, audio)| audio.payloads().any(|it| codec_of(&it) == Some(codec)));
    CHECKPOINT_CODEC_BITS.into_iter().filter(|(_, codec)| lists(*codec)).map(|(bit, _)| bit).sum()
}

impl Media {
    /// Stores the SDP of a side, while `offerer` is still that of the previous negotiation.
    pub(super) fn set_received_sdp(&mut self, side: MediaSide, sdp: &SessionDescription, is_compact: bool) {
        if self.legs[side.index()].remote.as_ref() == Some(sdp.body()) {
            return;
        }
        // The other party has the former SDP until it is sent another.
        if self.bypasses_relay() && self.legs[side.other().index()].last_bypass_sdp.is_none() {
            self.legs[side.other().index()].last_bypass_sdp = self.last_bypass_sdp(side.other()).map(Box::new);
        }
        if self.offerer == side
            && let Some(offer) = self.last_received_description(side)
        {
            self.legs[side.index()].dropped_codecs |= listed_codec_bits(&offer) & !listed_codec_bits(sdp);
        }
        self.legs[side.index()].remote = Some(if is_compact { sdp.body().clone() } else { copy_body(sdp.body()) });
    }

    /// A side's last SDP, with the dropped codecs after its current ones.
    pub(crate) fn sdp_with_dropped_codecs(&self, side: MediaSide) -> Option<SessionDescription> {
        let sdp = self.last_received_description(side)?;
        let missing = self.legs[side.index()].dropped_codecs & !listed_codec_bits(&sdp);
        if missing == 0 {
            return Some(sdp);
        }
        recoded(&sdp, &Vec::from_iter(sdp.medias().map(|stream| add_missing_codecs(stream, missing))))
            .ok()
            .or(Some(sdp.clone()))
    }
}

fn add_missing_codecs(stream: Stream<'_>, missing: u8) -> Option<ReplacementStreamFormats<'_>> {
    let mut payloads = Vec::from_iter(stream.payloads());
    for (_, codec) in CHECKPOINT_CODEC_BITS.into_iter().filter(|(bit, _)| missing & bit != 0) {
        payloads.push(payload_of(codec));
    }
    payloads.sort_by_key(|payload| payload.is_auxiliary());
    is_live_audio(&stream).then_some(ReplacementStreamFormats { payloads, ptime: None })
}
