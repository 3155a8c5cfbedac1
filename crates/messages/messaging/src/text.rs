//! A text message (RFC 3428) that waits for a phone, and what its body means for storing and charging it.

use primitives::clock::Wall;
use schema::Name;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The largest text that is stored, in bytes, with its addresses.
pub const MAX_TEXT_BYTES: usize = 8_192;

/// A stored text. Its addresses have no host, because any node may deliver it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Text {
    /// Identifies it among its recipient's texts. A retransmission has the same ID.
    pub id: u64,
    /// The recipient.
    pub user: Name,
    /// The recipient's account. A user that moves to another account leaves its texts behind.
    pub account: Option<Name>,
    /// The display name of From, with its quotes.
    pub display: String,
    /// The escaped user part of From; empty if the sender is anonymous.
    pub from: String,
    /// The escaped user part of To.
    pub to: String,
    /// When it was accepted.
    pub at: Wall,
    /// The value of Content-Type.
    pub content_type: String,
    /// The value of Content-Encoding.
    pub encoding: Option<String>,
    /// The body, which may be binary.
    #[serde(with = "in_base64")]
    pub body: Vec<u8>,
}

impl Text {
    /// The bytes that the sender has chosen.
    #[must_use]
    pub fn size(&self) -> usize {
        let headers = [&self.display, &self.from, &self.to, &self.content_type].into_iter().chain(&self.encoding);
        self.body.len() + headers.map(String::len).sum::<usize>()
    }
}

/// Omits the parties and the body.
impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Text({:x})", self.id)
    }
}

/// Whether a body only says that its sender is typing (RFC 3994), alone or within CPIM (RFC 3862).
#[must_use]
pub fn is_typing_indication(content_type: &str, body: &[u8]) -> bool {
    let is = |value: &str, wanted| value.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(wanted);
    let wrapped = String::from_utf8_lossy(if is(content_type, "message/cpim") { body } else { &[] });
    let inner = wrapped.lines().filter_map(|line| line.split_once(':')).find(|(name, _)| is(name, "Content-Type"));
    is(inner.map_or(content_type, |(_, value)| value), "application/im-iscomposing+xml")
}

/// The number of SMS that a carrier needs, and bills, for a text (3GPP TS 23.038 §6.2.1, TS 23.040 §9.2.3.24.1).
#[must_use]
pub fn sms_segments(text: &str) -> u32 {
    let septets = |letter: char| match letter {
        '^' | '{' | '}' | '\\' | '[' | ']' | '~' | '|' | '€' => Some(2),
        '`' => None,
        ' '..='z' | '\r' | '\n' => Some(1),
        _ => "£¥èéùìòÇØøÅåΔΦΓΛΩΠΨΣΘΞÆæßÉ¤¡ÄÖÑÜ§¿äöñüà".contains(letter).then_some(1),
    };
    let (length, single, concatenated) = match text.chars().map(septets).sum::<Option<usize>>() {
        Some(length) => (length, 160, 153),
        None => (text.encode_utf16().count(), 70, 67),
    };
    if length <= single { 1 } else { u32::try_from(length.div_ceil(concatenated)).unwrap_or(u32::MAX) }
}

mod in_base64 {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&BASE64_STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        BASE64_STANDARD.decode(String::deserialize(from)?).map_err(de::Error::custom)
    }
}
