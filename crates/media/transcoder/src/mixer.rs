//! The mixer of a call that shares a bridge with other calls or is in a conference room, and of the echo test.
//!
//! Each call decodes and encodes for its own parties, and exchanges one frame every 20 ms with each linked call. Every
//! party and every link receives the sum of all others. The links form a tree, so no audio returns to its source.

use crate::clip::MAX_PLAYBACK_LAG;
use crate::frames::{FrameSum, JitterBuffer, SILENT_FRAME};
use crate::path::SendPath;
use crate::room::RoomSeat;
use crate::tap::AudioTap;
use crate::{EngineOutput, EnginePlan, from_ulaw, to_ulaw};
use primitives::clock::{Instant, Now};
use std::collections::{BTreeMap, VecDeque};

/// 20 ms of audio from one call of a bridge to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BridgeAudioFrame {
    /// The IDs of the sending and the receiving call.
    pub calls: [u128; 2],
    /// G.711 µ-law at 8 kHz.
    pub ulaw: Vec<u8>,
}

/// The mixer of one call.
pub(crate) struct Mixer {
    /// Decodes the call's own parties. It is not the listeners' tap, which must have no effect on the parties.
    pub(crate) parties: AudioTap,
    buffers: BTreeMap<u128, JitterBuffer>,
    /// The frames of the latest [`Self::handle_timeout`].
    pub(crate) outgoing: VecDeque<BridgeAudioFrame>,
}

impl Mixer {
    pub(crate) fn new(origin: Now) -> Self {
        Self { parties: AudioTap::new(origin), buffers: BTreeMap::new(), outgoing: VecDeque::new() }
    }

    pub(crate) fn set_plan(&mut self, plan: &EnginePlan) {
        let mut former = std::mem::take(&mut self.buffers);
        let heard = plan.links.iter().filter(|link| !link.is_listener);
        self.buffers.extend(heard.map(|link| (link.call, former.remove(&link.call).unwrap_or_default())));
    }

    pub(crate) fn handle_frame(&mut self, frame: &BridgeAudioFrame) {
        if let (Some(buffer), Ok(samples)) = (self.buffers.get_mut(&frame.calls[0]), from_ulaw(&frame.ulaw).try_into())
        {
            buffer.push(samples);
        }
    }

    /// Mixes the frames that are due.
    pub(crate) fn handle_timeout(
        &mut self,
        now: Instant,
        plan: &EnginePlan,
        paths: &mut [SendPath; 2],
        seat: Option<&RoomSeat>,
        mut tap: Option<&mut AudioTap>,
        out: &mut dyn FnMut(usize, EngineOutput<'_>),
    ) {
        self.outgoing.clear();
        while let Some(mut frame) = self.parties.poll_frame(now, plan) {
            if now.since(self.parties.poll_timeout()) > MAX_PLAYBACK_LAG {
                paths.iter_mut().for_each(SendPath::skip_live);
                continue;
            }
            // A room is the party of its leg.
            let room = seat.zip(plan.room.as_ref());
            if let Some((seat, room)) = room {
                frame.voices[room.leg] = seat.hear(self.parties.poll_timeout());
            }
            let mut take = |call| self.buffers.get_mut(&call).map_or(SILENT_FRAME, JitterBuffer::take);
            let linked: Vec<_> = plan.links.iter().map(|link| (link, take(link.call))).collect();
            let others = linked.iter().map(|(_, samples)| samples).fold(FrameSum::ZERO, FrameSum::plus);
            let mut all = frame.voices.iter().fold(others, FrameSum::plus);
            for (to, path) in paths.iter_mut().enumerate() {
                let clip = path.take_clip_frame(now);
                let played = clip.or_else(|| path.take_live_frame(now));
                let heard =
                    others.plus(played.as_ref().unwrap_or(&frame.voices[if plan.is_echo { to } else { 1 - to }]));
                let room = room.filter(|(_, room)| room.leg == to);
                match room {
                    // The ringback of a participant's transfer would disturb everybody.
                    Some((seat, room)) if room.is_muted || path.is_repeating() => seat.speak(SILENT_FRAME),
                    Some((seat, _)) => seat.speak(heard.clipped()),
                    None => path.send_live(now, &heard.clipped(), &mut |output| out(to, output)),
                }
                all = played.iter().filter(|_| clip.is_none() || plan.shares_clips[to]).fold(all, FrameSum::plus);
                if let Some(tap) = &mut tap {
                    let beside = linked.iter().filter(|(link, _)| link.leg == to).map(|(_, samples)| samples);
                    let beside = beside.chain(room.map(|_| &frame.voices[to]));
                    tap.hear_mixed(
                        now,
                        to,
                        &played.unwrap_or(SILENT_FRAME),
                        &beside.fold(FrameSum::ZERO, FrameSum::plus).clipped(),
                    );
                }
            }
            for (link, own) in &linked {
                let ulaw = to_ulaw(&all.minus(own).clipped());
                self.outgoing.push_back(BridgeAudioFrame { calls: [link.own_call, link.call], ulaw });
            }
            // After a delay, the engines of a room must catch up in step, or the first would find the others silent.
            if room.is_some() {
                break;
            }
        }
    }
}
