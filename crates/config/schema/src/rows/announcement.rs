//! `[[announcement]]`: recorded audio. `[account.announcements]`: when an account's parties hear it.

use super::Name;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prompts::Sound;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Audio that can be played to a party.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Announcement {
    /// The name, unique among announcements. It replaces a built-in announcement of the same name.
    pub name: Name,
    /// The audio, stored as a WAV file in Base64. It is empty only in a document whose `file` was not uploaded.
    #[serde(serialize_with = "write_audio", deserialize_with = "read_audio")]
    pub audio: Sound,
}

impl Announcement {
    /// The most audio in all announcements together, in bytes: 70 minutes at 16 kHz. Every node keeps it in memory.
    pub const MAX_TOTAL_BYTES: usize = 64 << 20;
}

/// The text form of audio: a WAV file in Base64.
pub(crate) fn audio_text(audio: &Sound) -> String {
    BASE64_STANDARD.encode(audio.to_wav())
}

fn write_audio<S: Serializer>(audio: &Sound, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&audio_text(audio))
}

fn read_audio<'de, D: Deserializer<'de>>(from: D) -> Result<Sound, D::Error> {
    let file = BASE64_STANDARD.decode(String::deserialize(from)?).map_err(de::Error::custom)?;
    match Sound::from_wav(&file) {
        // A document travels to the leader before it is validated.
        Err(prompts::Error::Empty) => Ok(Sound::default()),
        read => read.map_err(de::Error::custom),
    }
}

/// The announcements that an account uses, by occasion.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Announcements {
    /// Played before its call is rejected for lack of credit.
    pub no_credit: Option<Name>,
    /// Played before its call is rejected because the number is unknown or invalid.
    pub unknown_number: Option<Name>,
    /// Played before its call is rejected because the destination is blocked.
    pub not_allowed: Option<Name>,
    /// Played to its party shortly before a call runs out of credit.
    pub low_balance: Option<Name>,
    /// Repeated to its caller while the callee rings without early media.
    pub ringback: Option<Name>,
    /// Repeated to a party that it puts on hold.
    pub hold: Option<Name>,
}

impl Announcements {
    /// Each occasion that has an announcement, with its configuration key.
    pub fn each(&self) -> impl Iterator<Item = (&'static str, &Name)> {
        let all = [
            ("no_credit", &self.no_credit),
            ("unknown_number", &self.unknown_number),
            ("not_allowed", &self.not_allowed),
            ("low_balance", &self.low_balance),
            ("ringback", &self.ringback),
            ("hold", &self.hold),
        ];
        all.into_iter().filter_map(|(key, name)| Some((key, name.as_ref()?)))
    }
}
