//! Indexes a message's bytes: start line, header lines and body.

use super::charset::{self, OriginalFromAndTo};
use super::header_cache::HeaderCache;
use super::text::MessageText;
use super::{HeaderField, MAX_HEADER_LINES, MAX_MESSAGE_BYTES, Message, Span, StartLine, bit};
use crate::method::Method;
use crate::name::Name;
use crate::param::decimal;
use bytes::{Buf as _, Bytes};
use memchr::memchr;

/// Initial capacity for header lines.
const INITIAL_FIELD_CAPACITY: usize = 20;

/// Why the bytes are not a message that can be answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseError {
    /// Only line breaks: a keepalive (RFC 5626 §3.5.1) rather than an error.
    #[error("the data is a keep-alive, not a SIP message")]
    KeepAlive,
    /// Larger than [`MAX_MESSAGE_BYTES`].
    #[error("the SIP message is too large")]
    TooLarge,
    /// The first line is neither a request line nor a status line.
    #[error("the SIP message has an invalid start line")]
    StartLine,
    /// More than [`MAX_HEADER_LINES`] header lines.
    #[error("the SIP message has too many headers")]
    TooManyHeaders,
    /// The header section never ends, or has no header that can be read.
    #[error("the SIP message has an invalid header section")]
    Headers,
}

pub(super) fn parse(bytes: Bytes) -> Result<Message, ParseError> {
    if bytes.len() > MAX_MESSAGE_BYTES {
        return Err(ParseError::TooLarge);
    }
    let mut bytes = bytes;
    let lead = bytes.iter().take_while(|b| matches!(b, b'\r' | b'\n')).count();
    if lead == bytes.len() {
        return Err(ParseError::KeepAlive);
    }
    bytes.advance(lead);
    let found = match index(&bytes)? {
        Some(found) => found,
        None => {
            bytes = unfold(&bytes);
            index(&bytes)?.ok_or(ParseError::Headers)?
        }
    };
    let text = MessageText::of(bytes);
    if let MessageText::Parts(bytes) = &text
        && let Some((bytes, written)) = charset::in_utf8(bytes, &found.fields)
    {
        let found = index(&bytes)?.ok_or(ParseError::Headers)?;
        return Ok(whole(found, MessageText::of(bytes), Some(written)));
    }
    Ok(whole(found, text, None))
}

/// Builds the message from its index and bytes.
fn whole(index: HeaderIndex, text: MessageText, written: Option<Box<OriginalFromAndTo>>) -> Message {
    let bytes = text.bytes();
    let available = bytes.len() - index.body;
    let length =
        index.declared.map_or(available, |length| usize::try_from(length).unwrap_or(usize::MAX).min(available));
    // Every CR in a line ending was counted, so any others are lone CRs.
    let has_lone_cr = memchr::memchr_iter(b'\r', &bytes[..index.body]).count() != index.line_ends;
    let (start, first, second, version) = index.start;
    let mut message = Message {
        start,
        first,
        second,
        version,
        fields: index.fields,
        present: index.present,
        repeated: index.repeated,
        has_lone_cr,
        known: HeaderCache::default(),
        body: span(index.body, index.body + length),
        declared_body: index.declared,
        available_body: u16::try_from(available).unwrap_or(u16::MAX),
        source: None,
        proven: None,
        written,
        text,
    };
    message.known = HeaderCache::of(&message);
    message
}

/// The result of one pass over the header section.
struct HeaderIndex {
    start: (StartLine, Span, Span, Span),
    fields: Vec<HeaderField>,
    present: u64,
    repeated: u64,
    /// The first Content-Length, if it is a number.
    declared: Option<u64>,
    /// How many lines of the section end with CRLF.
    line_ends: usize,
    /// Where the body begins.
    body: usize,
}

/// Indexes the start line and the header lines. Returns `None` if a line is folded, so that the message must be
/// unfolded first.
fn index(bytes: &[u8]) -> Result<Option<HeaderIndex>, ParseError> {
    let mut lines = MessageLines { bytes, at: 0, line_ends: 0 };
    let line = lines.next().ok_or(ParseError::StartLine)?;
    let start = start_line(bytes, line)?;
    let mut fields = Vec::with_capacity(INITIAL_FIELD_CAPACITY);
    let (mut present, mut repeated, mut declared) = (0, 0, None);
    // A datagram truncated in its headers ends the section like an empty line; `check` then reports what is missing.
    while let Some(line) = lines.next() {
        if line.start == line.end {
            break;
        }
        if bytes.get(lines.at).is_some_and(|byte| is_blank(*byte)) {
            return Ok(None);
        }
        if fields.len() == MAX_HEADER_LINES {
            return Err(ParseError::TooManyHeaders);
        }
        let field = field(bytes, line);
        if field.name == Name::ContentLength && declared.is_none() {
            declared = std::str::from_utf8(field.value.of(bytes)).ok().and_then(decimal);
        }
        repeated |= present & bit(field.name);
        present |= bit(field.name);
        fields.push(field);
    }
    if fields.is_empty() {
        return Err(ParseError::Headers);
    }
    Ok(Some(HeaderIndex { start, fields, present, repeated, declared, line_ends: lines.line_ends, body: lines.at }))
}

fn span(start: usize, end: usize) -> Span {
    // MAX_MESSAGE bounds both.
    Span { start: u16::try_from(start).unwrap_or(u16::MAX), end: u16::try_from(end).unwrap_or(u16::MAX) }
}

/// An iterator over the lines of a message. Lines end with CRLF, or with a bare LF from non-compliant senders.
struct MessageLines<'a> {
    bytes: &'a [u8],
    at: usize,
    /// How many lines so far ended with CRLF.
    line_ends: usize,
}

impl MessageLines<'_> {
    fn next(&mut self) -> Option<Span> {
        if self.at >= self.bytes.len() {
            return None;
        }
        let rest = &self.bytes[self.at..];
        let start = self.at;
        let length = memchr(b'\n', rest).unwrap_or(rest.len());
        let has_cr = length > 0 && rest[length - 1] == b'\r';
        self.at = (start + length + 1).min(self.bytes.len());
        self.line_ends += usize::from(has_cr && length < rest.len());
        Some(span(start, start + length - usize::from(has_cr)))
    }
}

/// Turns the line end before a continuation line into blanks, which keeps every offset (RFC 3261 §7.3.1).
fn unfold(bytes: &[u8]) -> Bytes {
    let mut out = bytes.to_vec();
    for at in folds(bytes) {
        out[at] = b' ';
        if at > 0 && out[at - 1] == b'\r' {
            out[at - 1] = b' ';
        }
    }
    Bytes::from(out)
}

/// Positions of each LF in the header section that a blank or tab follows.
fn folds(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let mut from = 0;
    let mut first = true;
    std::iter::from_fn(move || {
        loop {
            let at = from + memchr(b'\n', bytes.get(from..)?)?;
            let line_was_empty = at == from || (at == from + 1 && bytes[from] == b'\r');
            if line_was_empty {
                return None;
            }
            from = at + 1;
            // The start line is never folded.
            let fold = !first && matches!(bytes.get(from), Some(b' ' | b'\t'));
            first = false;
            if fold {
                return Some(at);
            }
        }
    })
}

fn start_line(bytes: &[u8], line: Span) -> Result<(StartLine, Span, Span, Span), ParseError> {
    let text = line.of(bytes);
    let base = usize::from(line.start);
    let first_end = memchr(b' ', text).ok_or(ParseError::StartLine)?;
    if text.len() > 4 && text[..4].eq_ignore_ascii_case(b"SIP/") {
        let rest = &text[first_end + 1..];
        let code_end = memchr(b' ', rest).unwrap_or(rest.len());
        let code = std::str::from_utf8(&rest[..code_end]).ok().filter(|c| c.len() == 3).and_then(decimal);
        let code: u16 = code.filter(|c| (100..700).contains(c)).ok_or(ParseError::StartLine)?;
        let reason = base + first_end + 1 + (code_end + 1).min(rest.len());
        let version = span(base, base + first_end);
        return Ok((StartLine::Response { code }, version, span(reason, usize::from(line.end)), version));
    }
    let method = &text[..first_end];
    if method.is_empty() || !method.iter().all(|b| is_token(*b)) {
        return Err(ParseError::StartLine);
    }
    // Blanks at the end stay with the version, where `check` finds them (RFC 4475 §3.1.2.9).
    let last =
        memchr::memrchr(b' ', &text[..trim_end(text)]).filter(|last| *last > first_end).ok_or(ParseError::StartLine)?;
    let version = &text[last + 1..];
    if version.len() < 4 || !version[..4].eq_ignore_ascii_case(b"SIP/") {
        return Err(ParseError::StartLine);
    }
    let start = StartLine::Request { method: Method::of(method) };
    Ok((
        start,
        span(base, base + first_end),
        span(base + first_end + 1, base + last),
        span(base + last + 1, usize::from(line.end)),
    ))
}

/// Whether a byte is allowed in a token (RFC 3261 §25.1).
pub(crate) const fn is_token(byte: u8) -> bool {
    TOKEN_CHARS[byte as usize]
}

const TOKEN_CHARS: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = 0_u8;
    while byte < 128 {
        table[byte as usize] = byte.is_ascii_alphanumeric()
            || matches!(byte, b'-' | b'.' | b'!' | b'%' | b'*' | b'_' | b'+' | b'`' | b'\'' | b'~');
        byte += 1;
    }
    table
};

/// Indexes one header line. A line without a colon gets an empty name, which `check` rejects.
fn field(bytes: &[u8], line: Span) -> HeaderField {
    let text = line.of(bytes);
    let base = usize::from(line.start);
    let colon = memchr(b':', text).unwrap_or(0);
    let name_end = trim_end(&text[..colon]);
    let value_from = (colon + 1).min(text.len());
    let lead = text[value_from..].iter().take_while(|b| is_blank(**b)).count();
    let start = value_from + lead;
    let end = start.max(trim_end(text));
    HeaderField {
        name: Name::of(&text[..name_end]),
        name_at: span(base, base + name_end),
        value: span(base + start, base + end),
    }
}

fn trim_end(text: &[u8]) -> usize {
    text.len() - text.iter().rev().take_while(|b| is_blank(**b)).count()
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> Message {
        parse(Bytes::copy_from_slice(text.as_bytes())).expect("a message")
    }

    #[test]
    fn folded_lines_are_joined_and_compact_names_known() {
        let m = message(
            "\r\nINVITE sip:a@h SIP/2.0\r\nv: SIP/2.0/UDP h\r\n ;branch=z9hG4bK1,\r\n\tSIP/2.0/UDP i\r\ni:x\r\nl: 3\r\n\r\nabcdef",
        );
        assert_eq!(m.method(), Method::Invite);
        assert_eq!(m.values(Name::Via).count(), 2);
        assert_eq!(m.get(Name::CallId), Some("x"));
        assert_eq!(&m.body()[..], b"abc");
    }

    #[test]
    fn the_body_is_not_unfolded() {
        let m = message("OPTIONS sip:h SIP/2.0\r\nFrom: x\r\n\r\na\r\n b");
        assert_eq!(&m.body()[..], b"a\r\n b");
    }

    #[test]
    fn responses_with_and_without_reason() {
        let m = message("SIP/2.0 180 Ringing now\r\nFrom: x\r\n\r\n");
        assert_eq!((m.code(), m.reason_phrase()), (Some(180), &b"Ringing now"[..]));
        assert_eq!(message("SIP/2.0 404\r\nFrom: x\r\n\r\n").reason_phrase(), b"");
    }

    #[test]
    fn unanswerable_input_is_a_parse_error() {
        let parse = |text: &'static str| parse(Bytes::from_static(text.as_bytes())).map(|_| ());
        assert_eq!(parse("\r\n\r\n"), Err(ParseError::KeepAlive));
        assert_eq!(parse("hello\r\n"), Err(ParseError::StartLine));
        assert_eq!(parse("SIP/2.0 4294967301 x\r\na: b\r\n\r\n"), Err(ParseError::StartLine));
        assert_eq!(parse("GET / HTTP/1.1\r\nHost: h\r\n\r\n"), Err(ParseError::StartLine));
        assert_eq!(parse("INVITE sip:h SIP/2.0\r\n\r\n"), Err(ParseError::Headers));
    }
}
