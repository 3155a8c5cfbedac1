//! The receivers of a session's tapped audio.

use transcoder::{FRAME_SAMPLES, Frame};

/// Receives a call's audio every 20 ms. It runs on an engine worker and must not block.
pub type Listener = Box<dyn FnMut(&Frame) + Send>;

/// Delivers audio to another call of a bridge. It runs on an engine worker and must not block.
pub type LinkSender = Box<dyn Fn(transcoder::LinkFrame) + Send + Sync>;

/// What a listener uses the audio for. A session has at most one listener per purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenerPurpose {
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
pub(crate) struct Listeners(Vec<(ListenerPurpose, Listener)>);

impl Listeners {
    pub(crate) fn set(&mut self, purpose: ListenerPurpose, listener: Option<Listener>) {
        self.0.retain(|(known, _)| *known != purpose);
        self.0.extend(listener.map(|listener| (purpose, listener)));
    }

    pub(crate) fn has_only(&self, purpose: &ListenerPurpose) -> bool {
        self.0.iter().all(|(known, _)| known == purpose)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn deliver(&mut self, frame: &Frame) {
        for (purpose, listener) in &mut self.0 {
            match &*purpose {
                _ if !frame.is_paused => listener(frame),
                ListenerPurpose::Stream | ListenerPurpose::Voicemail(_) => listener(frame),
                ListenerPurpose::Recording if !frame.unpaused.accounts.is_empty() => listener(frame),
                ListenerPurpose::Siprec(name) if frame.unpaused.recorders.contains(name) => {
                    listener(&Frame { is_paused: false, ..frame.clone() })
                }
                ListenerPurpose::Recording | ListenerPurpose::Siprec(_) => {
                    let silence = [[0; FRAME_SAMPLES]; 2];
                    listener(&Frame { samples: silence, voices: silence, ..frame.clone() });
                }
            }
        }
    }
}
