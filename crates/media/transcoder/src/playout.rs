//! Live audio that arrives at any pace, in pieces of any size, and is played in real time.

use crate::FRAME_SAMPLES;
use crate::codec::NARROWBAND_HZ;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

/// The most audio that waits to be played. Speech synthesis sends a whole answer at once.
const MAX_PLAYOUT_BUFFER_DURATION: Duration = Duration::from_secs(120);
const MAX_PLAYOUT_BUFFER_SAMPLES: usize = MAX_PLAYOUT_BUFFER_DURATION.as_secs() as usize * NARROWBAND_HZ as usize;
/// The most marks that wait: one per frame of a full buffer.
const MAX_PLAYOUT_MARKS: usize = MAX_PLAYOUT_BUFFER_SAMPLES / FRAME_SAMPLES;
/// Silence in µ-law.
const ULAW_SILENCE: u8 = 0xff;

/// A bounded buffer of µ-law audio at 8 kHz, with named marks in it. Its producer and an engine share it.
#[derive(Default)]
pub struct SharedPlayoutBuffer(Mutex<PlayoutBuffer>);

#[derive(Default)]
struct PlayoutBuffer {
    ulaw: VecDeque<u8>,
    /// The samples that were played or discarded.
    position: u64,
    /// The marks, each with the position that follows its audio.
    marks: VecDeque<(u64, String)>,
    /// The last frame was silent because less than a frame of audio was waiting.
    has_waited: bool,
}

impl SharedPlayoutBuffer {
    /// Appends audio. Returns `false`, and drops it, if it does not fit.
    #[must_use]
    pub fn push(&self, ulaw: &[u8]) -> bool {
        let mut buffer = self.0.lock();
        let fits = buffer.ulaw.len() + ulaw.len() <= MAX_PLAYOUT_BUFFER_SAMPLES;
        if fits {
            buffer.ulaw.extend(ulaw);
        }
        fits
    }

    /// Marks the end of the audio so far. Returns `false`, and drops the mark, if too many are waiting.
    #[must_use]
    pub fn mark(&self, name: String) -> bool {
        let mut buffer = self.0.lock();
        let (end, fits) = (buffer.position + buffer.ulaw.len() as u64, buffer.marks.len() < MAX_PLAYOUT_MARKS);
        if fits {
            buffer.marks.push_back((end, name));
        }
        fits
    }

    /// Discards the waiting audio, which makes all marks due.
    pub fn clear(&self) {
        let mut buffer = self.0.lock();
        buffer.position += std::mem::take(&mut buffer.ulaw).len() as u64;
    }

    /// Removes the next mark whose audio has been played or discarded.
    pub fn poll_mark(&self) -> Option<String> {
        let mut buffer = self.0.lock();
        let position = buffer.position;
        buffer.marks.pop_front_if(|(end, _)| *end <= position).map(|(_, name)| name)
    }

    /// The length of the waiting audio.
    pub fn buffered(&self) -> Duration {
        Duration::from_secs(self.0.lock().ulaw.len() as u64) / NARROWBAND_HZ
    }

    /// Takes the next 20 ms, filled with silence. An incomplete frame first waits once for its rest, so that late audio
    /// causes one gap instead of two.
    pub(crate) fn next_frame(&self) -> [u8; FRAME_SAMPLES] {
        let (mut buffer, mut frame) = (self.0.lock(), [ULAW_SILENCE; FRAME_SAMPLES]);
        let count = buffer.ulaw.len().min(FRAME_SAMPLES);
        buffer.has_waited = (1..FRAME_SAMPLES).contains(&count) && !buffer.has_waited;
        if !buffer.has_waited {
            frame.iter_mut().zip(buffer.ulaw.drain(..count)).for_each(|(to, sample)| *to = sample);
            buffer.position += count as u64;
        }
        frame
    }
}

impl fmt::Debug for SharedPlayoutBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Playout({:?})", self.buffered())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(playout: &SharedPlayoutBuffer) -> Vec<String> {
        std::iter::from_fn(|| playout.poll_mark()).collect()
    }

    #[test]
    fn mark_is_due_when_its_last_sample_has_been_played() {
        let playout = SharedPlayoutBuffer::default();
        assert!(playout.mark("idle".into()) && playout.push(&[1; 100]) && playout.push(&[2; 70]));
        assert!(playout.mark("end".into()));
        assert_eq!(marks(&playout), ["idle"]);
        assert_eq!(playout.next_frame()[..], [&[1; 100][..], &[2; 60]].concat());
        assert_eq!(playout.next_frame(), [ULAW_SILENCE; FRAME_SAMPLES], "the rest may still come");
        assert!(marks(&playout).is_empty());
        assert_eq!(playout.next_frame()[..], [&[2; 10][..], &[ULAW_SILENCE; 150]].concat());
        assert_eq!(marks(&playout), ["end"]);
    }

    #[test]
    fn clear_discards_the_audio_and_returns_the_marks_in_order() {
        let playout = SharedPlayoutBuffer::default();
        assert!(["a", "b"].iter().all(|name| playout.push(&[1; 800]) && playout.mark((*name).into())));
        playout.clear();
        assert!(playout.push(&[2; FRAME_SAMPLES]) && playout.mark("c".into()));
        assert_eq!(marks(&playout), ["a", "b"]);
        assert_eq!(playout.next_frame(), [2; FRAME_SAMPLES]);
        assert_eq!(marks(&playout), ["c"]);
    }

    #[test]
    fn audio_and_marks_are_bounded() {
        let playout = SharedPlayoutBuffer::default();
        assert!(playout.push(&vec![1; MAX_PLAYOUT_BUFFER_SAMPLES]) && !playout.push(&[1]));
        assert_eq!(playout.buffered(), Duration::from_secs(120));
        assert_eq!((0..=MAX_PLAYOUT_MARKS).filter(|_| playout.mark(String::new())).count(), MAX_PLAYOUT_MARKS);
    }
}
