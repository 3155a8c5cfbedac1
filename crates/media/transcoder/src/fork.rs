//! One channel of the tap as an RTP stream of its own, for an external recorder.

use crate::codec::NARROWBAND_HZ;
use crate::packetizer::Packetizer;
use crate::reception::RtpReceiveState;
use crate::sender::RtpSender;
use crate::{Encoding, EngineOutput, TapFrame};
use primitives::clock::{Instant, Wall};

/// The length of a [`TapFrame`] in milliseconds.
const FRAME_MS: u64 = 20;

/// Encodes one leg's audio and numbers its packets. The stream keeps its SSRC for its whole life, and its timestamps
/// follow the clock across pauses.
pub struct RecorderForkStream {
    leg: usize,
    seed: u64,
    /// Created with the first frame, whose time it needs.
    sender: Option<RtpSender>,
    packetizer: Option<Packetizer>,
    /// The time of the last frame that was sent.
    last: Wall,
}

impl RecorderForkStream {
    /// Creates the stream of a leg, 0 or 1. `seed` determines its SSRC and initial numbers.
    #[must_use]
    pub const fn new(leg: usize, seed: u64) -> Self {
        Self { leg, seed, sender: None, packetizer: None, last: Wall(0) }
    }

    /// Passes the RTP for a frame, and any RTCP that is due, to `out`. Nothing is sent for a paused frame.
    pub fn send(&mut self, frame: &TapFrame, encoding: Encoding, mut out: impl FnMut(EngineOutput<'_>)) {
        if frame.is_paused {
            return;
        }
        let now = Instant::from_micros(frame.at.0.saturating_mul(1_000));
        let sender = self.sender.get_or_insert_with(|| RtpSender::new(now, self.seed));
        let is_new = self.packetizer.take_if(|known| known.encoding != encoding).is_some();
        let packetizer = self.packetizer.get_or_insert_with(|| Packetizer::new(encoding, NARROWBAND_HZ));
        if std::mem::replace(&mut self.last, frame.at).0.abs_diff(frame.at.0) >= 2 * FRAME_MS || is_new {
            packetizer.restart(sender.resume_at(now));
        }
        packetizer.push(now, NARROWBAND_HZ, &frame.samples[self.leg], sender, &mut out);
        sender.report_if_due(now, frame.at, &mut RtpReceiveState::default(), &mut out);
    }
}
