//! Puts the objects of a recording in order, and renders them as a WAV file without holding it in memory.

use crate::{ObjectName, SEGMENT_MS};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use primitives::clock::Wall;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// Two channels at 8 kHz.
const STEREO_SAMPLES_PER_MS: u64 = 16;
const WAV_BYTES_PER_MS: u64 = 2 * STEREO_SAMPLES_PER_MS;
const WAV_HEADER_BYTES: u64 = 44;
/// The longest audio that a WAV header can describe: 37 hours.
const MAX_WAV_MS: u64 = (u32::MAX as u64 - WAV_HEADER_BYTES) / WAV_BYTES_PER_MS;
/// How many objects a download fetches at the same time.
const READ_AHEAD_OBJECTS: usize = 8;

/// Why a part of a recording is silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapReason {
    /// Recording was paused.
    Paused,
    /// Another node took the call over.
    Takeover,
    /// The audio could not be stored or read, or the call had none, as during a fax.
    Missing,
}

/// A part of a recording without audio.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The milliseconds from the start of the recording.
    pub span: Range<u64>,
    /// The reason.
    pub reason: GapReason,
}

/// The objects of one recording.
#[derive(Clone, Debug)]
pub struct Timeline {
    /// When the recording begins.
    pub started: Wall,
    /// Its length, including the gaps.
    pub duration_ms: u64,
    /// The gaps, in order.
    pub gaps: Vec<Gap>,
    /// The accounts that may listen.
    pub accounts: Vec<String>,
    /// The audio objects and their spans, by start.
    audio: Vec<(Range<u64>, ObjectName)>,
    names: BTreeSet<ObjectName>,
}

impl Timeline {
    /// Arranges a recording's objects, with the audio of all accounts; `None` if there is no recording to serve.
    #[must_use]
    pub fn new(names: impl IntoIterator<Item = ObjectName>) -> Option<Self> {
        let (mut spans, mut starts, mut accounts) = (Vec::new(), Vec::new(), Vec::new());
        let names = BTreeSet::from_iter(names);
        for name in names.clone() {
            match name {
                ObjectName::Audio(at, ms) | ObjectName::AudioFor(at, ms, _) | ObjectName::Paused(at, ms) => {
                    spans.push((at.0, ms.min(SEGMENT_MS), name))
                }
                ObjectName::Start(at) => starts.push(at.0),
                ObjectName::Account(account) if !names.contains(&ObjectName::DeletedBy(account.clone())) => {
                    accounts.push(account);
                }
                ObjectName::Account(_) | ObjectName::DeletedBy(_) => {}
                ObjectName::Erased | ObjectName::Deleted | ObjectName::Voice(..) | ObjectName::Envelope => return None,
            }
        }
        spans.sort();
        // One account's audio stands for the others' copies, and for the pause.
        spans.dedup_by(|next, kept| matches!(kept.2, ObjectName::AudioFor(..)) && (next.0, next.1) == (kept.0, kept.1));
        let first = spans.first().map(|(at, ..)| *at).into_iter().chain(starts.first().copied()).min()?;
        let mut all =
            Self { started: Wall(first), duration_ms: 0, gaps: Vec::new(), accounts, audio: Vec::new(), names };
        for (at, ms, name) in spans.into_iter().take_while(|(at, ..)| at - first < MAX_WAV_MS) {
            let span = at - first..(at - first + u64::from(ms)).min(MAX_WAV_MS);
            let was_paused =
                all.gaps.last().is_some_and(|gap| gap.reason == GapReason::Paused && gap.span.end == all.duration_ms);
            let reason = match starts.contains(&at) {
                true if was_paused && matches!(name, ObjectName::Paused(..)) => GapReason::Paused,
                true => GapReason::Takeover,
                false => GapReason::Missing,
            };
            all.extend_with_gap(span.start, reason);
            if let ObjectName::Paused(..) = name {
                all.extend_with_gap(span.end, GapReason::Paused);
            } else {
                all.duration_ms = all.duration_ms.max(span.end);
                all.audio.push((span, name));
            }
        }
        Some(all)
    }

    /// The recording without the parts that `account` has paused; `None` if the account may not listen.
    #[must_use]
    pub fn of_account(self, account: &str) -> Option<Self> {
        let is_visible = |name: &ObjectName| !matches!(name, ObjectName::AudioFor(_, _, owner) if owner != account);
        Self::new(self.names.into_iter().filter(is_visible)).filter(|own| own.accounts.iter().any(|it| it == account))
    }

    fn extend_with_gap(&mut self, end: u64, reason: GapReason) {
        let start = self.duration_ms;
        match self.gaps.last_mut() {
            _ if end <= start => return,
            Some(last) if last.reason == reason && last.span.end == start => last.span.end = end,
            Some(_) | None => self.gaps.push(Gap { span: start..end, reason }),
        }
        self.duration_ms = end;
    }

    /// The size of the WAV file in bytes.
    #[must_use]
    pub const fn wav_bytes(&self) -> u64 {
        WAV_HEADER_BYTES + self.duration_ms * WAV_BYTES_PER_MS
    }

    /// These `bytes` of the recording as a stereo WAV file with 16-bit samples. `fetch` reads an object.
    pub fn wav<F, R>(self, bytes: Range<u64>, fetch: F) -> impl Stream<Item = io::Result<Bytes>> + Send
    where
        F: Fn(ObjectName) -> R + Send,
        R: Future<Output = io::Result<Bytes>> + Send,
    {
        let header = part(wav_header(2, (self.duration_ms * WAV_BYTES_PER_MS) as u32), 0, &bytes);
        let to_ms = |offset: u64| offset.saturating_sub(WAV_HEADER_BYTES) / WAV_BYTES_PER_MS;
        let blocks = self.blocks(to_ms(bytes.start)..to_ms(bytes.end + WAV_BYTES_PER_MS - 1).min(self.duration_ms));
        let render = move |block: Range<u64>| {
            let first = self.audio.partition_point(|(span, _)| span.start + u64::from(SEGMENT_MS) <= block.start);
            let near = self.audio[first..].iter().take_while(|(span, _)| span.start <= block.start);
            let overlapping = near.filter(|(span, _)| span.end > block.start);
            let sources: Vec<_> = overlapping.map(|(span, name)| (span.start, fetch(name.clone()))).collect();
            let bytes = bytes.clone();
            async move {
                let mut samples = vec![0_i16; ((block.end - block.start) * STEREO_SAMPLES_PER_MS) as usize];
                // Two nodes record for a moment while a call moves. Each has the parties that send to it.
                for (start, source) in sources {
                    let decoded = transcoder::from_ulaw(&source.await?);
                    let decoded = decoded.into_iter().skip(((block.start - start) * STEREO_SAMPLES_PER_MS) as usize);
                    samples.iter_mut().zip(decoded).for_each(|(sum, sample)| *sum = sum.saturating_add(sample));
                }
                let rendered = samples.into_iter().flat_map(i16::to_le_bytes).collect();
                Ok(part(rendered, WAV_HEADER_BYTES + block.start * WAV_BYTES_PER_MS, &bytes))
            }
        };
        stream::iter([Ok(header)]).chain(stream::iter(blocks).map(render).buffered(READ_AHEAD_OBJECTS))
    }

    /// Cuts a span of milliseconds into blocks, within which no object begins or ends.
    fn blocks(&self, wanted: Range<u64>) -> Vec<Range<u64>> {
        let edges = self.audio.iter().flat_map(|(span, _)| [span.start, span.end]);
        let in_gaps = self.gaps.iter().flat_map(|gap| gap.span.clone().step_by(SEGMENT_MS as usize));
        let cuts: BTreeSet<u64> =
            edges.chain(in_gaps).filter(|cut| wanted.contains(cut)).chain([wanted.start, wanted.end]).collect();
        cuts.iter().zip(cuts.iter().skip(1)).map(|(start, end)| *start..*end).collect()
    }
}

/// The header of a WAV file with `data` bytes of 16-bit samples at 8 kHz.
pub(crate) fn wav_header(channels: u32, data: u32) -> Vec<u8> {
    const FORMAT_PCM: u32 = 1;
    let (word, frame_bytes) = (u32::to_le_bytes, 2 * channels);
    let format = [16, FORMAT_PCM | channels << 16, 8000, 8000 * frame_bytes, frame_bytes | 16 << 16].map(word);
    [&[*b"RIFF", word(data + 36), *b"WAVE", *b"fmt "][..], &format, &[*b"data", word(data)]].concat().concat()
}

/// The part of `content`, which begins at `offset` in the file, that lies within `wanted`.
fn part(content: Vec<u8>, offset: u64, wanted: &Range<u64>) -> Bytes {
    let [start, end] = [wanted.start, wanted.end].map(|at| (at.saturating_sub(offset) as usize).min(content.len()));
    Bytes::from(content).slice(start..end)
}
