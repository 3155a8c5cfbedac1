//! When a watched call last had both parties, which is where its billed time stops. `crate::audio_watch` updates it.

use crate::effect::{MediaSide, SIDES};
use primitives::clock::{Instant, Now};
use sip::status;
use std::time::Duration;

/// The interval for asking a silent party, and how long its response stands in for its audio.
pub(crate) const SILENT_PARTY_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// What the relay has reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct AudioPresenceWatch {
    /// When both parties were last present.
    pub(crate) last_present: Now,
    /// The time of the first report.
    pub(crate) began: Option<Instant>,
    pub(crate) is_interrupted: bool,
    pub(crate) is_proved: bool,
    /// Another node has re-invited a party since the audio stopped.
    pub(crate) has_moved_party: bool,
    /// That is so, and no party is left here.
    pub(crate) is_superseded: bool,
    pub(crate) next_probe: Instant,
    /// The transaction of each side's probe.
    pub(crate) probes: [Option<u32>; 2],
    pub(crate) listens_until: [Instant; 2],
}

impl AudioPresenceWatch {
    /// The end of the billed time, unless the audio returns.
    pub(crate) fn interrupted_at(&self) -> Option<Now> {
        self.is_interrupted.then_some(self.last_present)
    }

    /// The side that the transaction `client` probes.
    pub(crate) fn probed_side(&self, client: u32) -> Option<MediaSide> {
        SIDES.into_iter().find(|side| self.probes[side.index()] == Some(client))
    }

    /// Handles a probe's response other than 481.
    pub(crate) fn on_probe_response(&mut self, now: Instant, side: MediaSide, code: u16) {
        match code {
            status::SERVER_INTERNAL_ERROR => self.has_moved_party = true,
            // A proxy may respond for a party that is gone.
            ..200
            | status::NOT_FOUND
            | status::REQUEST_TIMEOUT
            | status::GONE
            | status::TEMPORARILY_UNAVAILABLE
            | 502..=504 => {}
            _ => self.listens_until[side.index()] = now + SILENT_PARTY_PROBE_INTERVAL,
        }
    }
}
