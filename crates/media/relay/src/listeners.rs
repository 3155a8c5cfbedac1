//! The receivers of a session's tapped audio.

use transcoder::{FRAME_SAMPLES, TapFrame};

/// Receives a call's audio every 20 ms. It runs on an engine worker and must not block.
pub type AudioTapListener = Box<dyn FnMut(&TapFrame) + Send>;

/// Delivers audio to another call of a bridge. It runs on an engine worker and must not block.
pub type BridgeAudioSender = Box<dyn Fn(transcoder::BridgeAudioFrame) + Send + Sync>;

/// What a listener uses the audio for. A session has at most one listener per purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AudioTapPurpose {
    /// Tandem's own recording. It receives silence while all accounts have paused.
    Recording,
    /// The external recorder (RFC 7866) of this name. It receives silence while it is paused.
    Siprec(String),
    /// A live audio stream.
    Stream,
    /// The mailbox on leg A (0) or B (1).
    Voicemail(usize),
}

/// A session's listeners.
#[derive(Default)]
pub(crate) struct AudioTapListeners(Vec<(AudioTapPurpose, AudioTapListener)>);

impl AudioTapListeners {
    pub(crate) fn set(&mut self, purpose: AudioTapPurpose, listener: Option<AudioTapListener>) {
        self.0.retain(|(known, _)| *known != purpose);
        self.0.extend(listener.map(|listener| (purpose, listener)));
    }

    pub(crate) fn has_only(&self, purpose: &AudioTapPurpose) -> bool {
        self.0.iter().all(|(known, _)| known == purpose)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn deliver(&mut self, frame: &TapFrame) {
        for (purpose, listener) in &mut self.0 {
            match &*purpose {
                _ if !frame.is_paused => listener(frame),
                AudioTapPurpose::Stream | AudioTapPurpose::Voicemail(_) => listener(frame),
                AudioTapPurpose::Recording if !frame.unpaused.accounts.is_empty() => listener(frame),
                AudioTapPurpose::Siprec(name) if frame.unpaused.recorders.contains(name) => {
                    listener(&TapFrame { is_paused: false, ..frame.clone() })
                }
                AudioTapPurpose::Recording | AudioTapPurpose::Siprec(_) => {
                    let silence = [[0; FRAME_SAMPLES]; 2];
                    listener(&TapFrame { samples: silence, voices: silence, ..frame.clone() });
                }
            }
        }
    }
}
