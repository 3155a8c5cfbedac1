//! The codecs that a party has offered but has left out of its later SDP, as most answers do. A new peer may need them.

use crate::effect::MediaSide;
use crate::media::recoding::{is_live_audio, payload_of};
use crate::media::services::codec_of;
use crate::media::{Media, compact};
use sip::sdp::{MediaDescription as Stream, ReplacementStreamFormats, SessionDescription, recoded};
use transcoder::Codec;

/// The bit of each codec, which checkpoints store. These have static payload types, so they fit into any SDP.
const CHECKPOINT_CODEC_BITS: [(u8, Codec); 4] =
    [(1, Codec::Pcma), (2, Codec::Pcmu), (4, Codec::G722), (8, Codec::G729)];

fn listed(sdp: &SessionDescription) -> u8 {
    let lists =
        |codec| sdp.live_audio().is_some_and(|(_, audio)| audio.payloads().any(|it| codec_of(&it) == Some(codec)));
    CHECKPOINT_CODEC_BITS.into_iter().filter(|(_, codec)| lists(*codec)).map(|(bit, _)| bit).sum()
}

impl Media {
    /// Stores the SDP of a side, while `offerer` is still that of the previous negotiation.
    pub(super) fn set_received(&mut self, side: MediaSide, sdp: &SessionDescription, is_compact: bool) {
        if self.legs[side.index()].remote.as_ref() == Some(sdp.body()) {
            return;
        }
        // The other party has the former SDP until it is sent another.
        if self.bypasses() && self.legs[side.other().index()].passed.is_none() {
            self.legs[side.other().index()].passed = self.last_passed(side.other()).map(Box::new);
        }
        if self.offerer == side
            && let Some(offer) = self.received(side)
        {
            self.legs[side.index()].dropped_codecs |= listed(&offer) & !listed(sdp);
        }
        self.legs[side.index()].remote = Some(if is_compact { sdp.body().clone() } else { compact(sdp.body()) });
    }

    /// A side's last SDP, with the dropped codecs after its current ones.
    pub(crate) fn capabilities(&self, side: MediaSide) -> Option<SessionDescription> {
        let sdp = self.received(side)?;
        let missing = self.legs[side.index()].dropped_codecs & !listed(&sdp);
        if missing == 0 {
            return Some(sdp);
        }
        recoded(&sdp, &Vec::from_iter(sdp.medias().map(|stream| widened(stream, missing)))).ok().or(Some(sdp.clone()))
    }
}

fn widened(stream: Stream<'_>, missing: u8) -> Option<ReplacementStreamFormats<'_>> {
    let mut payloads = Vec::from_iter(stream.payloads());
    for (_, codec) in CHECKPOINT_CODEC_BITS.into_iter().filter(|(bit, _)| missing & bit != 0) {
        payloads.push(payload_of(codec));
    }
    payloads.sort_by_key(|payload| payload.is_auxiliary());
    is_live_audio(&stream).then_some(ReplacementStreamFormats { payloads, ptime: None })
}
