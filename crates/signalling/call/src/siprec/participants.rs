//! Who takes part in a recorded call, for the recording session's metadata (RFC 7865).
//!
//! All IDs are derived from the call's ID and its legs' tags. Every session of a call therefore has the same IDs, on
//! any node, and the recorder can join their recordings.

use crate::core::CommonState;
use crate::core::leg::Leg;
use crate::core::siprec::{Participant, Participants};
use crate::id::CallId;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use primitives::clock::Wall;
use sha2::{Digest as _, Sha256};
use sip::addr::NameAddr;
use sip::recording::{self, SiprecMetadata};
use sip::uri::Uri;

/// The URI of a party whose identity is withheld (RFC 3323 §4.1.1.3).
const SIPREC_ANONYMOUS_URI: &str = "sip:anonymous@anonymous.invalid";

impl Participants {
    /// Notes the parties that have joined the call, and returns whether there are any. A withheld caller is named only
    /// to a recorder that `is_trusted`.
    pub(super) fn note_joined_parties(&mut self, core: &CommonState, now: Wall, is_trusted: bool) -> bool {
        if self.all.is_empty() {
            self.started_ms = now.0;
        }
        let is_withheld = !is_trusted && core.caller.as_ref().is_some_and(|caller| caller.requests_privacy);
        let mut has_changed = false;
        for (side, leg) in (0..).zip(core.leg_pairs.first().into_iter().flat_map(|path| &path.legs)) {
            if self.all.iter().all(|known| known.tag != leg.dialog.local_tag()) {
                self.replace_participant(side, leg, now, is_withheld && leg.attempt == 0);
                has_changed = true;
            }
        }
        has_changed
    }

    fn replace_participant(&mut self, side: u32, leg: &Leg, now: Wall, is_withheld: bool) {
        self.all.retain(|known| known.side != side || known.left_ms.is_none());
        self.all.iter_mut().filter(|known| known.side == side).for_each(|known| known.left_ms = Some(now.0));
        let address = if is_withheld { None } else { NameAddr::parse(leg.dialog.remote()) };
        let link = if leg.flow.is_between_calls() { Uri::parse(leg.dialog.remote_target()) } else { None };
        let linked = link.and_then(|uri| Some(format!("sip:{}@{}", uri.params.get("party")?, uri.host)));
        self.all.push(Participant {
            tag: leg.dialog.local_tag().to_owned(),
            side,
            aor: linked.unwrap_or_else(|| address.map_or(SIPREC_ANONYMOUS_URI, |address| address.uri).to_owned()),
            name: address.map(|address| address.display_text()).unwrap_or_default(),
            joined_ms: now.0,
            left_ms: None,
        });
    }

    pub(super) fn build_metadata(&self, call: CallId) -> SiprecMetadata<'_> {
        let participants = self.all.iter().map(|known| recording::SiprecParticipant {
            id: id(call, &known.tag),
            aor: &known.aor,
            name: &known.name,
            stream: known.side as usize,
            joined: format_time(known.joined_ms),
            left: known.left_ms.map(format_time),
        });
        SiprecMetadata {
            session: id(call, "session"),
            started: format_time(self.started_ms),
            call: call.to_string(),
            streams: ["1", "2"].map(|label| id(call, label)),
            participants: participants.collect(),
        }
    }
}

/// The ID of a part of a call: a name-based UUID (RFC 9562 §5.8) in base64.
fn id(call: CallId, part: &str) -> String {
    let mut hash = Sha256::new().chain_update(call.to_bits().to_be_bytes()).chain_update(part).finalize();
    hash[6] = hash[6] & 0x0f | 0x80;
    hash[8] = hash[8] & 0x3f | 0x80;
    STANDARD.encode(&hash[..16])
}

fn format_time(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    format!("{time:.3}")
}
