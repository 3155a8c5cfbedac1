//! The objects of a recording, and their names. These are a stored format: see `docs/internals/formats.md`.

use bytes::Bytes;
use primitives::clock::Wall;
use std::fmt::{self, Write as _};

/// One object of a recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The call's ID.
    pub call: String,
    /// The object's name within the recording.
    pub name: Name,
    /// The audio of a [`Name::Audio`]; otherwise empty.
    pub content: Bytes,
}

/// What an object is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// `TIME-MS.ulaw`: this many milliseconds of G.711 µ-law at 8 kHz, with legs A and B interleaved.
    Audio(Wall, u32),
    /// `TIME-MS.paused`: recording was paused for this many milliseconds.
    Paused(Wall, u32),
    /// `TIME.start`: a node began to record.
    Start(Wall),
    /// `HEX.account`: this account may listen to the recording.
    Account(String),
}

impl Name {
    /// Reads a name; `None` for anything else, such as a temporary file.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (stem, kind) = text.split_once('.')?;
        let span = || stem.split_once('-').and_then(|(at, ms)| Some((Wall(at.parse().ok()?), ms.parse().ok()?)));
        match kind {
            "ulaw" => span().map(|(at, ms)| Self::Audio(at, ms)),
            "paused" => span().map(|(at, ms)| Self::Paused(at, ms)),
            "start" => stem.parse().ok().map(|at| Self::Start(Wall(at))),
            "account" => {
                let byte = |at| u8::from_str_radix(stem.get(at..at + 2)?, 16).ok();
                let bytes = (0..stem.len()).step_by(2).map(byte).collect::<Option<_>>()?;
                String::from_utf8(bytes).ok().map(Self::Account)
            }
            _ => None,
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Audio(at, ms) => write!(f, "{}-{ms}.ulaw", at.0),
            Self::Paused(at, ms) => write!(f, "{}-{ms}.paused", at.0),
            Self::Start(at) => write!(f, "{}.start", at.0),
            Self::Account(name) => write!(f, "{}.account", hex(name.as_bytes())),
        }
    }
}

/// Whether a call ID is safe as a file name and in a key.
pub(crate) fn is_call(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_hexdigit())
        && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'.')
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
