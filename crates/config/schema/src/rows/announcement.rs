//! `[[announcement]]`: recorded audio. `[account.announcements]`: when an account's parties hear it.

use super::Name;
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, TEXT_SYNTAX, ValueSyntax, name_of};
use crate::column::table::{flattened, table};
use crate::column::value::{SpannedTomlValue, ValueError, ValueResult, text};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prompts::Sound;
use rustc_hash::FxBuildHasher;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::hash::BuildHasher as _;

table! {
    /// Audio for an [announcement](../media/media-services.md#announcements). It needs either `file` or `audio`.
    #[section(heading = "`[[announcement]]`", since = 10)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Announcement {
        /// Unique name. It replaces a built-in announcement of the same name.
        name: Name = NAME_SYNTAX.required(),
        /// The audio, stored as a WAV file in Base64. It is empty only in a document whose `file` was not uploaded.
        #[serde(serialize_with = "write_audio", deserialize_with = "read_audio")]
        audio: Sound = flattened().convert(AnnouncementAudioFields::stored, AnnouncementAudioFields::of),
        /// The account that owns the announcement. Without one, it is the provider's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<Name> = name_of("account").optional().since(19),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
    }
}

impl Announcement {
    /// The most audio of the provider, in bytes: 70 minutes at 16 kHz. Every node keeps all audio in memory.
    pub const MAX_TOTAL_BYTES: usize = 64 << 20;
    /// The most audio of all accounts together, in bytes: 210 minutes. With the provider's, an export has 342 MB of
    /// Base64, and must still fit one request to the leader.
    pub const MAX_ALL_ACCOUNTS_BYTES: usize = 192 << 20;
    /// The most audio in the announcements of one account, in bytes: about 6 minutes at 16 kHz.
    pub const MAX_ACCOUNT_BYTES: usize = 6 << 20;
}

/// The text form of audio: a WAV file in Base64.
#[must_use]
pub fn audio_text(audio: &Sound) -> String {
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

table! {
    /// Each key names an [announcement](#announcement), or a
    /// [built-in one](../media/media-services.md#announcements).
    #[section(heading = "`[account.announcements]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Announcements {
        /// Played before the account's call is rejected for lack of credit.
        no_credit: Option<Name> = NAME_SYNTAX.optional(),
        /// Played before its call is rejected with 404, 410, 484 or 604.
        unknown_number: Option<Name> = NAME_SYNTAX.optional(),
        /// Played before its call is rejected because a number is blocked or has no sell rate.
        not_allowed: Option<Name> = NAME_SYNTAX.optional(),
        /// Played once to its party, in the last minutes of its credit.
        low_balance: Option<Name> = NAME_SYNTAX.optional(),
        /// Repeated to its caller while the callee rings without early media.
        ringback: Option<Name> = NAME_SYNTAX.optional(),
        /// Repeated to a party that its trunks or users put on hold.
        hold: Option<Name> = NAME_SYNTAX.optional(),
    }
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

table! {
    /// An announcement's audio as written.
    #[derive(Clone, PartialEq)]
    struct AnnouncementAudioFields {
        /// Path of an audio file, relative to the tables file. `tandem apply` uploads its contents.
        file: Option<Name> = TEXT_SYNTAX.optional(),
        /// The WAV file in Base64. Exports use this form.
        audio: Option<Sound> = ValueSyntax::new("text", audio, audio_text).masked_by(summary).optional(),
    }
}

impl AnnouncementAudioFields {
    fn stored(self, fields: &FieldReader<'_, '_>) -> Option<Sound> {
        if fields.has("file") == fields.has("audio") {
            fields.wrong("name", "an announcement needs either `file` or `audio`", "write `file = \"NAME.wav\"`");
        }
        self.audio.or_else(|| self.file.map(|_| Sound::default()))
    }

    fn of(stored: &Sound) -> Self {
        Self { file: None, audio: Some(stored.clone()) }
    }
}

fn audio(value: &SpannedTomlValue<'_>) -> ValueResult<Sound> {
    let problem = |what: String, hint: &str| ValueError { span: value.span(), what, hint: hint.into() };
    let file = BASE64_STANDARD
        .decode(text(value)?)
        .map_err(|_| problem("the audio is not Base64".into(), "write the output of `base64 -w0 NAME.wav`"))?;
    Sound::from_wav(&file).map_err(|error| problem(format!("the audio cannot be used: {error}"), error.hint()))
}

/// What diffs show instead of the audio.
fn summary(audio: &Sound) -> String {
    format!("({audio:?}, digest {:08x})", FxBuildHasher.hash_one(audio.to_wav()) as u32)
}
