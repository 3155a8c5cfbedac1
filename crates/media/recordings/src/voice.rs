//! The audio of voicemail: one party's voice, without long silences.

use crate::timeline::wav_header;
use crate::{ObjectName, StoredObject};
use primitives::clock::Wall;
use std::collections::BTreeMap;

const VOICEMAIL_SAMPLES_PER_MS: usize = 8;
/// The samples of one object. A node that dies loses up to this second.
const VOICEMAIL_SEGMENT_SAMPLES: usize = 1000 * VOICEMAIL_SAMPLES_PER_MS;
/// The highest sample of a silent segment, about -48 dBFS.
const VOICEMAIL_SILENCE_AMPLITUDE: u16 = 128;

/// Cuts a voice into objects. The last one is emitted when it is dropped.
pub struct VoicemailRecorder {
    id: String,
    at: Wall,
    samples: Vec<i16>,
    emit: Box<dyn FnMut(StoredObject) + Send>,
}

impl VoicemailRecorder {
    /// Creates a recorder that passes the objects of the recording `id` to `emit`, which must not block.
    #[must_use]
    pub fn new(id: String, emit: Box<dyn FnMut(StoredObject) + Send>) -> Self {
        Self { id, at: Wall(0), samples: Vec::new(), emit }
    }

    /// Adds samples at 8 kHz that begin `at` that time.
    pub fn hear(&mut self, at: Wall, samples: &[i16]) {
        if self.samples.is_empty() {
            self.at = at;
        }
        self.samples.extend(samples);
        if self.samples.len() >= VOICEMAIL_SEGMENT_SAMPLES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if self.samples.iter().any(|sample| sample.unsigned_abs() > VOICEMAIL_SILENCE_AMPLITUDE) {
            let name = ObjectName::Voice(self.at, (self.samples.len() / VOICEMAIL_SAMPLES_PER_MS) as u32);
            (self.emit)(StoredObject {
                call: self.id.clone(),
                name,
                content: transcoder::to_ulaw(&self.samples).into(),
            });
        }
        self.samples.clear();
    }
}

impl Drop for VoicemailRecorder {
    fn drop(&mut self) {
        self.flush();
    }
}

/// The length of the audio in these objects, in milliseconds.
pub fn duration_ms<'n>(names: impl IntoIterator<Item = &'n ObjectName>) -> u32 {
    names.into_iter().map(|name| if let ObjectName::Voice(_, ms) = name { *ms } else { 0 }).fold(0, u32::saturating_add)
}

/// Joins the audio of objects as µ-law. A party sends to one node at a time, so no two of them have the same words.
#[must_use]
pub fn join(objects: &[StoredObject]) -> Vec<u8> {
    let audio = objects.iter().filter(|object| matches!(object.name, ObjectName::Voice(..)));
    let in_order: BTreeMap<_, _> = audio.map(|object| (&object.name, &object.content[..])).collect();
    Vec::from_iter(in_order.into_values()).concat()
}

/// A WAV file with 16-bit samples, which more mail programs play than µ-law.
#[must_use]
pub fn wav(ulaw: &[u8]) -> Vec<u8> {
    let mut file = wav_header(1, 2 * ulaw.len() as u32);
    file.extend(transcoder::from_ulaw(ulaw).into_iter().flat_map(i16::to_le_bytes));
    file
}
