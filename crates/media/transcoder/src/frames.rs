//! Buffers and sums of 20 ms frames, for bridges and rooms.

use crate::FRAME_SAMPLES;
use crate::tap::{FrameSamples, QUIET_PEAK_AMPLITUDE};
use std::collections::VecDeque;

pub(crate) const SILENT_FRAME: FrameSamples = [0; FRAME_SAMPLES];
/// The frames that a source collects before it starts, and again after it has run dry.
const JITTER_BUFFER_MIN_FRAMES: usize = 2;
/// Beyond this many waiting frames a source catches up by skipping quiet ones, and beyond `JITTER_BUFFER_MAX_FRAMES` by
/// skipping any.
const JITTER_BUFFER_TARGET_FRAMES: usize = 3;
const JITTER_BUFFER_MAX_FRAMES: usize = 10;

/// The jitter buffer of a source. Its frames arrive in order.
#[derive(Default)]
pub(crate) struct JitterBuffer {
    frames: VecDeque<FrameSamples>,
    is_running: bool,
}

impl JitterBuffer {
    pub(crate) fn push(&mut self, frame: FrameSamples) {
        if self.frames.len() < JITTER_BUFFER_TARGET_FRAMES
            || frame.iter().any(|sample| sample.unsigned_abs() >= QUIET_PEAK_AMPLITUDE)
        {
            self.frames.push_back(frame);
        }
        if self.frames.len() > JITTER_BUFFER_MAX_FRAMES {
            self.frames.drain(..self.frames.len() - JITTER_BUFFER_TARGET_FRAMES);
        }
    }

    pub(crate) fn take(&mut self) -> FrameSamples {
        self.is_running = self.frames.len() >= if self.is_running { 1 } else { JITTER_BUFFER_MIN_FRAMES };
        self.frames.pop_front_if(|_| self.is_running).unwrap_or(SILENT_FRAME)
    }
}

/// A sum of frames. It is clipped only when it is read, so that a source can be taken out again exactly.
#[derive(Clone, Copy)]
pub(crate) struct FrameSum([i32; FRAME_SAMPLES]);

impl FrameSum {
    pub(crate) const ZERO: Self = Self([0; FRAME_SAMPLES]);

    pub(crate) fn plus(self, frame: &FrameSamples) -> Self {
        Self(std::array::from_fn(|at| self.0[at] + i32::from(frame[at])))
    }

    pub(crate) fn minus(self, frame: &FrameSamples) -> Self {
        Self(std::array::from_fn(|at| self.0[at] - i32::from(frame[at])))
    }

    pub(crate) fn clipped(self) -> FrameSamples {
        self.0.map(|sum| sum.clamp(i16::MIN.into(), i16::MAX.into()) as i16)
    }
}
