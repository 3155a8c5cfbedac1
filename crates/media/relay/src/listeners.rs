//! The receivers of a session's tapped audio.

use transcoder::{FRAME_SAMPLES, Frame};

/// Receives a call's audio every 20 ms. It runs on an engine worker and must not block.
pub type Listener = Box<dyn FnMut(&Frame) + Send>;

/// What a listener uses the audio for. A session has at most one listener per purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Tandem's own recording. It receives silence while all accounts have paused.
    Recording,
    /// An external recorder (RFC 7866). It receives silence while it is paused.
    Siprec,
    /// A live audio stream.
    Stream,
}

/// A session's listeners.
#[derive(Default)]
pub(crate) struct Listeners(Vec<(Purpose, Listener)>);

impl Listeners {
    pub(crate) fn set(&mut self, purpose: Purpose, listener: Option<Listener>) {
        self.0.retain(|(known, _)| *known != purpose);
        self.0.extend(listener.map(|listener| (purpose, listener)));
    }

    pub(crate) fn has_only(&self, purpose: Purpose) -> bool {
        self.0.iter().all(|(known, _)| *known == purpose)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn deliver(&mut self, frame: &Frame) {
        for (purpose, listener) in &mut self.0 {
            let continues = match purpose {
                Purpose::Recording => !frame.unpaused.accounts.is_empty(),
                Purpose::Siprec => frame.unpaused.has_recorder,
                Purpose::Stream => true,
            };
            if frame.is_paused && !continues {
                let silence = [[0; FRAME_SAMPLES]; 2];
                listener(&Frame { samples: silence, voices: silence, ..frame.clone() });
            } else {
                listener(frame);
            }
        }
    }
}
