//! A request that we sent, with the few values needed to create a dialog extracted without a full parse.

use crate::message::Message;
use crate::peek::UnparsedMessagePeek;
use bytes::Bytes;
use std::ops::Range;

/// A sent request and the spans of its dialog-forming values.
#[derive(Clone, Debug)]
pub struct SentRequest {
    bytes: Bytes,
    uri: ByteRange,
    from: ByteRange,
    tag: ByteRange,
    call_id: ByteRange,
    number: u32,
}

/// A value's byte range. Our requests are shorter than 64 KB.
#[derive(Clone, Copy, Debug)]
struct ByteRange(u16, u16);

impl ByteRange {
    fn of(part: &[u8], whole: &[u8]) -> Option<Self> {
        if part.is_empty() {
            return Some(Self(0, 0));
        }
        let start = part.as_ptr().addr().checked_sub(whole.as_ptr().addr())?;
        Some(Self(u16::try_from(start).ok()?, u16::try_from(start + part.len()).ok()?))
    }

    fn range(self) -> Range<usize> {
        usize::from(self.0)..usize::from(self.1)
    }
}

impl SentRequest {
    /// Indexes a request; `None` if it is not a request or a needed value is not UTF-8.
    #[must_use]
    pub fn of(bytes: Bytes) -> Option<Self> {
        let peek = UnparsedMessagePeek::of(&bytes).filter(|peek| peek.method.is_some())?.whole();
        let mut words = bytes.split(|byte| *byte == b' ');
        let uri = words.nth(1)?;
        let parts = [uri, peek.from(), peek.from_tag(), peek.call_id()];
        if parts.iter().any(|part| std::str::from_utf8(part).is_err()) {
            return None;
        }
        let [uri, from, tag, call_id] = parts.map(|part| ByteRange::of(part, &bytes));
        let (uri, from, tag, call_id, number) = (uri?, from?, tag?, call_id?, peek.cseq()?);
        Some(Self { uri, from, tag, call_id, number, bytes })
    }

    /// A copy with only the dialog-forming values. It is a fifth of the size and no longer a valid message.
    #[must_use]
    pub fn condensed(&self) -> Self {
        let parts = [self.uri, self.from, self.call_id].map(|place| self.bytes.get(place.range()).unwrap_or_default());
        let bytes = Bytes::from(parts.concat());
        // No value is longer than the original message.
        let ends = parts.map(|part| u16::try_from(part.len()).unwrap_or(u16::MAX));
        let (from, call_id) = (ends[0], ends[0] + ends[1]);
        let in_from = |at: u16| from + at.saturating_sub(self.from.0);
        Self {
            uri: ByteRange(0, from),
            from: ByteRange(from, call_id),
            tag: if self.tag.range().is_empty() {
                ByteRange(0, 0)
            } else {
                ByteRange(in_from(self.tag.0), in_from(self.tag.1))
            },
            call_id: ByteRange(call_id, call_id + ends[2]),
            number: self.number,
            bytes,
        }
    }

    fn text(&self, place: ByteRange) -> &str {
        self.bytes.get(place.range()).and_then(|part| std::str::from_utf8(part).ok()).unwrap_or("")
    }

    /// The raw bytes.
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The Request-URI.
    #[must_use]
    pub fn uri(&self) -> &str {
        self.text(self.uri)
    }

    /// The value of From.
    #[must_use]
    pub fn from(&self) -> &str {
        self.text(self.from)
    }

    /// Our tag.
    #[must_use]
    pub fn from_tag(&self) -> &str {
        self.text(self.tag)
    }

    /// Call-ID.
    #[must_use]
    pub fn call_id(&self) -> &str {
        self.text(self.call_id)
    }

    /// The number in CSeq.
    #[must_use]
    pub const fn number(&self) -> u32 {
        self.number
    }

    /// The whole message, parsed.
    #[must_use]
    pub fn message(&self) -> Option<Message> {
        Message::parse(self.bytes.clone()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sent_request_agrees_with_the_full_parser() {
        let text = "INVITE sip:+4420@192.0.2.1:5060;user=phone SIP/2.0\r\nVia: SIP/2.0/UDP h;branch=z9hG4bK1\r\n\
                    From: \"A, \\\"B\\\"\" <sip:a@h;tag=no>;tag=one\r\nTo: <sip:b@h>\r\nCall-ID: x y@h\r\nCSeq: 7 INVITE\r\n\
                    Content-Length: 3\r\n\r\nabc";
        let sent = SentRequest::of(Bytes::from(text)).expect("a request");
        let message = sent.message().expect("parses");
        assert_eq!(sent.uri(), message.uri());
        assert_eq!(Some(sent.from()), message.get(crate::Name::From));
        assert_eq!((sent.from_tag(), message.from_tag()), ("one", Some("one")));
        assert_eq!(sent.call_id(), message.call_id());
        assert_eq!(Some(sent.number()), message.cseq().map(|cseq| cseq.number));
        let condensed = sent.condensed();
        let parts = |sent: &SentRequest| [sent.uri(), sent.from(), sent.from_tag(), sent.call_id()].map(str::to_owned);
        assert_eq!((parts(&condensed), condensed.number()), (parts(&sent), sent.number()));
        assert!(condensed.bytes().len() < sent.bytes().len() && condensed.message().is_none());
        for broken in ["SIP/2.0 200 OK\r\nCSeq: 1 INVITE\r\n\r\n", "INVITE sip:h SIP/2.0\r\nFrom: x\r\n\r\n", ""] {
            assert!(SentRequest::of(Bytes::from(broken)).is_none(), "{broken}");
        }
    }
}
