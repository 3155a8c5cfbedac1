//! Splits an SDP body into lines, without interpreting values.

use super::direction::MediaDirection;
use super::{MAX_SDP_BYTES, MAX_SDP_LINES, SdpError};

/// One `letter=value` line as a range of the body. The line itself begins two bytes before the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SdpLine {
    /// The letter before the `=`.
    pub(super) letter: u8,
    /// First byte of the value.
    pub(super) start: u32,
    /// Byte after the value; the line's end (CRLF or LF) follows.
    pub(super) end: u32,
}

impl SdpLine {
    /// The value's bytes.
    pub(super) fn value(self, body: &[u8]) -> &[u8] {
        &body[self.start as usize..self.end as usize]
    }

    /// The value as text; empty if it is not UTF-8, so such a line is kept but never interpreted.
    pub(super) fn text(self, body: &[u8]) -> &str {
        std::str::from_utf8(self.value(body)).unwrap_or_default()
    }

    /// The whole line without its end.
    pub(super) fn whole(self, body: &[u8]) -> &[u8] {
        &body[self.start as usize - 2..self.end as usize]
    }

    /// The value if this is an `a=` line with this name; empty for an attribute without a value. Only a matching line
    /// is decoded.
    pub(super) fn named<'a>(self, body: &'a [u8], name: &str) -> Option<&'a str> {
        let rest = self.value(body).strip_prefix(name.as_bytes()).filter(|_| self.letter == b'a')?;
        match rest {
            [] => Some(""),
            [b':', value @ ..] => Some(std::str::from_utf8(value).unwrap_or_default()),
            _ => None,
        }
    }

    /// The direction, if this is a direction attribute.
    pub(super) fn direction(self, body: &[u8]) -> Option<MediaDirection> {
        // All four names have eight letters.
        (self.letter == b'a' && self.end - self.start == 8).then(|| MediaDirection::from_attribute(self.text(body)))?
    }

    /// Name and value of an `a=` line; the value is empty where there is none.
    pub(super) fn attribute(self, body: &[u8]) -> Option<(&str, &str)> {
        if self.letter != b'a' {
            return None;
        }
        let text = self.text(body);
        Some(text.split_once(':').unwrap_or((text, "")))
    }
}

/// Splits a body into its lines. CRLF and a bare LF both end one; blank lines are skipped.
pub(super) fn split(body: &[u8]) -> Result<Vec<SdpLine>, SdpError> {
    if body.len() > MAX_SDP_BYTES {
        return Err(SdpError::TooLong);
    }
    let mut lines = Vec::with_capacity(memchr::memchr_iter(b'\n', body).count().min(MAX_SDP_LINES) + 1);
    let mut start = 0;
    for (index, end) in memchr::memchr_iter(b'\n', body).chain(std::iter::once(body.len())).enumerate() {
        let raw = trimmed(&body[start..end]);
        if !raw.is_empty() {
            if lines.len() == MAX_SDP_LINES {
                return Err(SdpError::TooManyLines);
            }
            lines.push(one(raw, start, index)?);
        }
        start = end + 1;
    }
    Ok(lines)
}

/// Strips the CR and the trailing spaces and NULs that some user agents leave. A value that is just a space, as in `s=
/// `, is kept (RFC 8866 §5.3).
fn trimmed(raw: &[u8]) -> &[u8] {
    let until = |is_end: fn(&u8) -> bool| &raw[..raw.iter().rposition(|byte| !is_end(byte)).map_or(0, |last| last + 1)];
    match until(|byte| matches!(byte, b'\r' | b' ' | b'\t' | 0)) {
        [_, b'='] => until(|byte| *byte == b'\r'),
        declared => declared,
    }
}

/// Reads one line that is not blank.
fn one(raw: &[u8], start: usize, index: usize) -> Result<SdpLine, SdpError> {
    let bad = SdpError::Line { line: number(index) };
    match raw {
        [letter, b'=', value @ ..] if letter.is_ascii_alphabetic() => {
            // A bare CR or NUL could make the next parser see two lines.
            if value.iter().any(|byte| matches!(byte, b'\r' | 0)) {
                return Err(bad);
            }
            let at = |offset: usize| u32::try_from(offset).map_err(|_| SdpError::TooLong);
            Ok(SdpLine { letter: *letter, start: at(start + 2)?, end: at(start + raw.len())? })
        }
        _ => Err(bad),
    }
}

/// The 1-based line number.
fn number(index: usize) -> u16 {
    u16::try_from(index.saturating_add(1)).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_line_ends_and_blank_lines_are_read() {
        let body = b"v=0\r\ns=-\nt=0 0\r\n\r\n";
        let lines = split(body).unwrap();
        let values: Vec<&[u8]> = lines.iter().map(|line| line.whole(body)).collect();
        assert_eq!(values, [b"v=0".as_slice(), b"s=-", b"t=0 0"]);
    }

    #[test]
    fn trailing_text_on_a_line_is_ignored() {
        let body = b"v=0 \r\ns= \r\na=sendonly \t\r\n \r\na=rtcp-mux\r\n\0";
        let lines = split(body).unwrap();
        let values: Vec<&[u8]> = lines.iter().map(|line| line.whole(body)).collect();
        assert_eq!(values, [b"v=0".as_slice(), b"s= ", b"a=sendonly", b"a=rtcp-mux"]);
        assert!(lines[2].direction(body).is_some() && lines[3].named(body, "rtcp-mux").is_some());
    }

    #[test]
    fn a_bare_cr_or_nul_inside_a_value_is_refused() {
        assert_eq!(split(b"v=0\r\ns=a\rb\r\n"), Err(SdpError::Line { line: 2 }));
        assert_eq!(split(b"v=0\r\ns=a\0b\r\n"), Err(SdpError::Line { line: 2 }));
        assert_eq!(split(b"v=0\r\nnonsense\r\n"), Err(SdpError::Line { line: 2 }));
    }

    #[test]
    fn limits_hold() {
        assert_eq!(split(&vec![b'a'; MAX_SDP_BYTES + 1]), Err(SdpError::TooLong));
        assert_eq!(split("a=x\n".repeat(MAX_SDP_LINES + 1).as_bytes()), Err(SdpError::TooManyLines));
        assert_eq!(split("a=x\n".repeat(MAX_SDP_LINES).as_bytes()).map(|lines| lines.len()), Ok(MAX_SDP_LINES));
    }
}
