//! Cuts the tapped audio of one call into objects.

use crate::{Name, Object};
use primitives::clock::Wall;
use transcoder::Frame;

/// The most audio in one object, in milliseconds. A node that dies loses up to this much.
pub const SEGMENT_MS: u32 = 3000;
const FRAME_MS: u32 = 20;

/// The frames that have not been stored yet.
struct Segment {
    at: Wall,
    ms: u32,
    is_paused: bool,
    samples: Vec<u8>,
}

/// Records one call on one node. The last object is emitted when it is dropped.
pub struct Recorder {
    call: String,
    /// The accounts that may listen, until the first frame.
    accounts: Option<Vec<String>>,
    segment: Option<Segment>,
    emit: Box<dyn FnMut(Object) + Send>,
}

impl Recorder {
    /// Creates a recorder that passes its objects to `emit`, which must not block.
    #[must_use]
    pub fn new(call: String, accounts: Vec<String>, emit: Box<dyn FnMut(Object) + Send>) -> Self {
        Self { call, accounts: Some(accounts), segment: None, emit }
    }

    /// Adds a frame. The audio of a paused one is discarded.
    pub fn hear(&mut self, frame: &Frame) {
        if let Some(accounts) = self.accounts.take() {
            for name in accounts.into_iter().map(Name::Account).chain([Name::Start(frame.at)]) {
                self.emit(name, Vec::new());
            }
        }
        let Frame { at, is_paused, samples: [a, b], .. } = *frame;
        if self
            .segment
            .as_ref()
            .is_some_and(|open| open.is_paused != is_paused || open.at.0 + u64::from(open.ms) != at.0)
        {
            self.flush();
        }
        let segment = self.segment.get_or_insert(Segment { at, ms: 0, is_paused, samples: Vec::new() });
        segment.ms += FRAME_MS;
        if !is_paused {
            let interleaved: Vec<i16> = a.into_iter().zip(b).flat_map(<[i16; 2]>::from).collect();
            segment.samples.extend(transcoder::to_ulaw(&interleaved));
        }
        if segment.ms >= SEGMENT_MS {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if let Some(Segment { at, ms, is_paused, samples }) = self.segment.take() {
            self.emit(if is_paused { Name::Paused(at, ms) } else { Name::Audio(at, ms) }, samples);
        }
    }

    fn emit(&mut self, name: Name, content: Vec<u8>) {
        (self.emit)(Object { call: self.call.clone(), name, content: content.into() });
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.flush();
    }
}
