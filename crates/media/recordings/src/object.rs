//! The objects of a recording, and their names. These are a stored format: see `docs/internals/formats.md`.

use bytes::Bytes;
use primitives::clock::Wall;
use primitives::secret::hex;
use std::fmt;

/// One object of a recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// The call's ID.
    pub call: String,
    /// The object's name within the recording.
    pub name: ObjectName,
    /// Audio or an envelope; otherwise empty.
    pub content: Bytes,
}

/// What an object is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectName {
    /// `TIME-MS.ulaw`: this many milliseconds of G.711 µ-law at 8 kHz, with legs A and B interleaved.
    Audio(Wall, u32),
    /// `TIME-MS-HEX.ulaw`: audio for this account only, because another had paused its recording.
    AudioFor(Wall, u32, String),
    /// `TIME-MS.paused`: recording was paused for this many milliseconds.
    Paused(Wall, u32),
    /// `TIME.start`: a node began to record.
    Start(Wall),
    /// `HEX.account`: this account may listen to the recording.
    Account(String),
    /// `party.erased`: the number of a party has been erased, so the recording is not served.
    Erased,
    /// `TIME-MS.voice`: this many milliseconds of a voicemail, in mono G.711 µ-law at 8 kHz.
    Voice(Wall, u32),
    /// `envelope.json`: where a voicemail belongs.
    Envelope,
    /// `HEX.deleted`: this account has deleted the recording, which another account still has.
    DeletedBy(String),
    /// `audio.deleted`: the recording has been deleted. Its storage drops the audio, also if that arrives again.
    Deleted,
}

impl ObjectName {
    /// The milliseconds of audio in the object.
    pub(crate) const fn audio_ms(&self) -> u32 {
        if let Self::Audio(_, ms) | Self::AudioFor(_, ms, _) = self { *ms } else { 0 }
    }

    /// Whether the object has audio of a call.
    pub(crate) const fn is_audio(&self) -> bool {
        matches!(self, Self::Audio(..) | Self::AudioFor(..))
    }

    /// The object's place on the timeline, if it has one.
    #[must_use]
    pub const fn time(&self) -> Option<Wall> {
        match self {
            Self::Audio(at, _)
            | Self::AudioFor(at, ..)
            | Self::Paused(at, _)
            | Self::Start(at)
            | Self::Voice(at, _) => Some(*at),
            Self::Account(_) | Self::Erased | Self::Envelope | Self::DeletedBy(_) | Self::Deleted => None,
        }
    }

    /// Reads a name; `None` for anything else, such as a temporary file.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (stem, kind) = text.split_once('.')?;
        let span =
            |stem: &str| stem.split_once('-').and_then(|(at, ms)| Some((Wall(at.parse().ok()?), ms.parse().ok()?)));
        match kind {
            "ulaw" => span(stem).map(|(at, ms)| Self::Audio(at, ms)).or_else(|| {
                let (stem, account) = stem.rsplit_once('-')?;
                let (at, ms) = span(stem)?;
                Some(Self::AudioFor(at, ms, from_hex(account)?))
            }),
            "paused" => span(stem).map(|(at, ms)| Self::Paused(at, ms)),
            "start" => stem.parse().ok().map(|at| Self::Start(Wall(at))),
            "account" => from_hex(stem).map(Self::Account),
            "voice" => span(stem).map(|(at, ms)| Self::Voice(at, ms)),
            "json" if stem == "envelope" => Some(Self::Envelope),
            "erased" if stem == "party" => Some(Self::Erased),
            "deleted" if stem == "audio" => Some(Self::Deleted),
            "deleted" => from_hex(stem).map(Self::DeletedBy),
            _ => None,
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Audio(at, ms) => write!(f, "{}-{ms}.ulaw", at.0),
            Self::AudioFor(at, ms, account) => write!(f, "{}-{ms}-{}.ulaw", at.0, hex(account.as_bytes())),
            Self::Paused(at, ms) => write!(f, "{}-{ms}.paused", at.0),
            Self::Start(at) => write!(f, "{}.start", at.0),
            Self::Voice(at, ms) => write!(f, "{}-{ms}.voice", at.0),
            Self::Envelope => f.write_str("envelope.json"),
            Self::Erased => f.write_str("party.erased"),
            Self::Deleted => f.write_str("audio.deleted"),
            Self::DeletedBy(name) => write!(f, "{}.deleted", hex(name.as_bytes())),
            Self::Account(name) => write!(f, "{}.account", hex(name.as_bytes())),
        }
    }
}

/// Whether a call ID is safe as a file name and in a key.
pub(crate) fn is_call(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_hexdigit())
        && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'.')
}

fn from_hex(text: &str) -> Option<String> {
    let byte = |at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    String::from_utf8((0..text.len()).step_by(2).map(byte).collect::<Option<_>>()?).ok()
}
