//! Cuts the tapped audio of one call into objects.

use crate::{ObjectName, StoredObject};
use primitives::clock::Wall;
use transcoder::TapFrame;

/// The most audio in one object, in milliseconds. A node that dies loses up to this much.
pub const SEGMENT_MS: u32 = 3000;
const FRAME_MS: u32 = 20;

/// The frames that have not been stored yet.
struct PendingAudioSegment {
    at: Wall,
    ms: u32,
    /// During a pause, the accounts that continue to record.
    pause: Option<Vec<String>>,
    samples: Vec<u8>,
}

/// Records one call on one node. The last object is emitted when it is dropped.
pub struct Recorder {
    call: String,
    /// The accounts that may listen, until the first frame.
    accounts: Option<Vec<String>>,
    segment: Option<PendingAudioSegment>,
    /// The last frame was paused.
    is_paused: bool,
    emit: Box<dyn FnMut(StoredObject) + Send>,
}

impl Recorder {
    /// Creates a recorder that passes its objects to `emit`, which must not block.
    #[must_use]
    pub fn new(call: String, accounts: Vec<String>, emit: Box<dyn FnMut(StoredObject) + Send>) -> Self {
        Self { call, accounts: Some(accounts), segment: None, is_paused: false, emit }
    }

    /// Adds a frame. The audio of a paused one is kept only for the accounts that have not paused.
    pub fn hear(&mut self, frame: &TapFrame) {
        if let Some(accounts) = self.accounts.take() {
            for name in accounts.into_iter().map(ObjectName::Account).chain([ObjectName::Start(frame.at)]) {
                self.emit(name, Vec::new());
            }
        }
        let TapFrame { at, is_paused, samples: [a, b], .. } = *frame;
        let pause = is_paused.then(|| frame.unpaused.accounts.clone());
        let begins_pause = !std::mem::replace(&mut self.is_paused, is_paused) && is_paused;
        if self.segment.as_ref().is_some_and(|open| open.pause != pause || open.at.0 + u64::from(open.ms) != at.0) {
            self.flush();
        }
        let segment = self.segment.get_or_insert(PendingAudioSegment { at, ms: 0, pause, samples: Vec::new() });
        segment.ms += FRAME_MS;
        if segment.pause.as_ref().is_none_or(|unpaused| !unpaused.is_empty()) {
            let interleaved: Vec<i16> = a.into_iter().zip(b).flat_map(<[i16; 2]>::from).collect();
            segment.samples.extend(transcoder::to_ulaw(&interleaved));
        }
        // The start of a pause is stored at once, so that it is known even if this node fails.
        if segment.ms >= SEGMENT_MS || begins_pause {
            self.flush();
        }
    }

    fn flush(&mut self) {
        let Some(PendingAudioSegment { at, ms, pause, samples }) = self.segment.take() else { return };
        let Some(unpaused) = pause else { return self.emit(ObjectName::Audio(at, ms), samples) };
        self.emit(ObjectName::Paused(at, ms), Vec::new());
        for account in unpaused {
            self.emit(ObjectName::AudioFor(at, ms, account), samples.clone());
        }
    }

    fn emit(&mut self, name: ObjectName, content: Vec<u8>) {
        (self.emit)(StoredObject { call: self.call.clone(), name, content: content.into() });
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.flush();
    }
}
