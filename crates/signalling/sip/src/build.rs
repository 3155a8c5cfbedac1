//! Writes SIP messages. Our own headers are written in order; headers from a peer are copied byte for byte, except for
//! control characters.

use crate::message::{HeaderField, Message};
use crate::method::Method;
use crate::name::Name;
use crate::param::find_outside_quotes;
use crate::status;
use crate::uri::host_ip;
use crate::via::Via;
use bytes::Bytes;
use memchr::{memchr, memchr2};
use std::fmt::{Display, Write as _};
use std::net::{IpAddr, SocketAddr};

/// A message under construction. Content-Length is written by [`MessageBuilder::finish`] or
/// [`MessageBuilder::finish_with`].
#[derive(Debug)]
pub struct MessageBuilder {
    out: Vec<u8>,
}

/// Initial capacities for a typical request's headers and a typical response without a body, so that they rarely
/// reallocate.
const REQUEST_CAPACITY_BYTES: usize = 1_024;
const RESPONSE_CAPACITY_BYTES: usize = 768;

/// The first byte of the C1 control characters in UTF-8.
const UTF8_C1_LEAD_BYTE: u8 = 0xc2;

/// A quick test for control characters, without branches so that the compiler vectorizes it. It is also true for tabs
/// and for some letters.
fn may_have_control(bytes: &[u8]) -> bool {
    bytes.iter().fold(false, |found, byte| found | (*byte < 0x20) | (*byte == 0x7f) | (*byte == UTF8_C1_LEAD_BYTE))
}

/// Lets `write!` append to bytes.
struct ByteSink<'a>(&'a mut Vec<u8>);

impl std::fmt::Write for ByteSink<'_> {
    fn write_str(&mut self, s: &str) -> std::fmt::Result {
        self.0.extend_from_slice(s.as_bytes());
        Ok(())
    }
}

impl MessageBuilder {
    /// Begins a request.
    #[must_use]
    pub fn request(method: Method, uri: &str) -> Self {
        Self::request_as(method.token(), uri)
    }

    /// Begins a request with the method given as text, for extension methods that we forward.
    #[must_use]
    pub fn request_as(method: &str, uri: &str) -> Self {
        let mut builder = Self { out: Vec::with_capacity(REQUEST_CAPACITY_BYTES) };
        builder.push_str(method);
        builder.push_str(" ");
        if may_have_control(uri.as_bytes()) {
            builder.push_escaped(uri);
        } else {
            builder.push_str(uri);
        }
        builder.push_str(" SIP/2.0\r\n");
        builder
    }

    /// Begins a response with the usual reason phrase.
    #[must_use]
    pub fn status(code: u16) -> Self {
        Self::status_as(code, status::reason(code).as_bytes())
    }

    /// Begins a response with a custom reason phrase.
    #[must_use]
    pub fn status_as(code: u16, reason: &[u8]) -> Self {
        let mut builder = Self { out: Vec::with_capacity(RESPONSE_CAPACITY_BYTES) };
        builder.push_str("SIP/2.0 ");
        builder.push_number(code.into());
        builder.push_str(" ");
        let from = builder.out.len();
        builder.out.extend(reason.iter().filter(|b| !matches!(b, b'\r' | b'\n')));
        builder.end_line(from);
        builder
    }

    /// Begins the response to `request` with what RFC 3261 §8.2.6 copies: every Via, From, To, Call-ID, CSeq.
    ///
    /// `to_tag` is added to To unless it has a tag already.
    #[must_use]
    pub fn response(request: &Message, code: u16, reason: Option<&str>, to_tag: &str) -> Self {
        let mut builder = reason.map_or_else(|| Self::status(code), |text| Self::status_as(code, text.as_bytes()));
        let mut source = request.source();
        // Only a dialog-forming response needs Record-Route; the caller adds it.
        for field in request.fields() {
            if field.name == Name::Via && source.is_some() {
                builder.top_via(request, field, source.take());
            } else if field.name == Name::From {
                builder.echo(request.field_name(field), request.written_value(field));
            } else if matches!(field.name, Name::Via | Name::CallId | Name::CSeq) {
                builder.echo(request.field_name(field), request.field_value(field));
            } else if field.name == Name::To {
                builder.tagged_to(request, field, to_tag);
            }
        }
        builder
    }

    /// Begins a changed copy of `message`: its start line and headers, except Content-Type, Content-Length and those in
    /// `without`.
    #[must_use]
    pub fn reopen(message: &Message, without: &[Name]) -> Self {
        let mut builder = match message.code() {
            Some(code) => Self::status_as(code, message.reason_phrase()),
            None => Self::request_as(message.method_text(), message.uri()),
        };
        for field in message.fields() {
            if !matches!(field.name, Name::ContentType | Name::ContentLength) && !without.contains(&field.name) {
                builder.field_ref(message, field);
            }
        }
        builder
    }

    fn tagged_to(&mut self, request: &Message, field: &HeaderField, to_tag: &str) {
        self.out.extend_from_slice(b"To: ");
        self.out.extend_from_slice(request.written_value(field));
        if !to_tag.is_empty() && request.to_tag().is_none() {
            self.out.extend_from_slice(b";tag=");
            self.out.extend_from_slice(to_tag.as_bytes());
        }
        self.out.extend_from_slice(b"\r\n");
    }

    /// Copies the topmost Via line and adds the request's source: `received` if the sent-by differs or `rport` was
    /// requested, and the `rport` value in the latter case (RFC 3581 §4).
    fn top_via(&mut self, request: &Message, field: &HeaderField, source: Option<SocketAddr>) {
        let text = std::str::from_utf8(request.field_value(field)).unwrap_or("");
        let end = find_outside_quotes(text, b',').unwrap_or(text.len());
        let (Some(via), Some(source)) = (Via::parse(&text[..end]), source) else {
            return self.field_ref(request, field);
        };
        let wants_port = via.params.get("rport") == Some("");
        if !wants_port && host_ip(via.host) == Some(source.ip()) {
            return self.field_ref(request, field);
        }
        let head = text[..end].find(';').unwrap_or(end);
        self.out.extend_from_slice(b"Via: ");
        if let Some(at) = asks_for_port(&text.as_bytes()[head..end]) {
            self.push_str(&text[..head + at]);
            self.push_str("=");
            self.push_number(source.port().into());
            self.push_str(&text[head + at..end]);
            return self.end_via(source, &text[end..]);
        }
        self.out.extend_from_slice(text[..head].trim_end().as_bytes());
        for (name, value) in via.params.iter() {
            if name.eq_ignore_ascii_case("received") {
                continue;
            }
            self.push_str(";");
            match value {
                None | Some("") if name.eq_ignore_ascii_case("rport") => {
                    self.push_str("rport=");
                    self.push_number(source.port().into());
                }
                Some(value) => {
                    for piece in [name, "=", value] {
                        self.push_str(piece);
                    }
                }
                None => self.push_str(name),
            }
        }
        self.end_via(source, &text[end..]);
    }

    /// Appends `received` to a Via, then the rest of its line.
    fn end_via(&mut self, source: SocketAddr, rest: &str) {
        self.push_str(";received=");
        match source.ip() {
            IpAddr::V4(ip) => {
                for (at, octet) in ip.octets().into_iter().enumerate() {
                    self.push_str(if at == 0 { "" } else { "." });
                    self.push_number(octet.into());
                }
            }
            // Writing to a vector cannot fail.
            IpAddr::V6(ip) => drop(write!(ByteSink(&mut self.out), "{ip}")),
        }
        self.push_str(rest);
        self.push_str("\r\n");
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: Name, value: impl Display) -> Self {
        self.add(name, value);
        self
    }

    /// Adds a header of ours, in place. Control characters in the value become spaces.
    pub fn add(&mut self, name: Name, value: impl Display) {
        self.add_as(name.text(), value);
    }

    /// Adds a header that [`Name`] does not know, in place.
    pub fn add_as(&mut self, name: &str, value: impl Display) {
        self.push_str(name);
        self.push_str(": ");
        let from = self.out.len();
        let _ = write!(ByteSink(&mut self.out), "{value}");
        self.end_line(from);
    }

    /// Like [`Self::add`], but concatenates string pieces without going through `Display`.
    pub fn add_pieces(&mut self, name: Name, pieces: &[&str]) {
        self.push_str(name.text());
        self.push_str(": ");
        let from = self.out.len();
        for piece in pieces {
            self.push_str(piece);
        }
        self.end_line(from);
    }

    /// Like [`Self::add`], for a number.
    pub fn add_number(&mut self, name: Name, number: u32) {
        self.push_str(name.text());
        self.push_str(": ");
        self.push_number(number);
        self.push_str("\r\n");
    }

    /// Adds a CSeq header.
    pub fn add_cseq(&mut self, number: u32, method: &str) {
        self.push_str("CSeq: ");
        self.push_number(number);
        self.push_str(" ");
        let from = self.out.len();
        self.push_str(method);
        self.end_line(from);
    }

    fn push_str(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn push_number(&mut self, number: u32) {
        let (digits, from) = decimal_digits(number);
        self.out.extend_from_slice(&digits[from..]);
    }

    /// Appends a URI with its control characters percent-encoded (RFC 3261 §19.1.2).
    fn push_escaped(&mut self, uri: &str) {
        for sign in uri.chars() {
            let mut buffer = [0; 4];
            let text = sign.encode_utf8(&mut buffer);
            if sign.is_control() {
                text.bytes().for_each(|byte| self.push_str(&format!("%{byte:02X}")));
            } else {
                self.push_str(text);
            }
        }
    }

    /// Ends the line that begins at `from`. Control characters become spaces, so that one peer's text cannot inject a
    /// line break, a NUL or a terminal escape sequence at another.
    fn end_line(&mut self, from: usize) {
        let line = &mut self.out[from..];
        if may_have_control(line) {
            for at in 0..line.len() {
                match line[at..] {
                    [b'\t', ..] => {}
                    [0..=0x1f | 0x7f, ..] => line[at] = b' ',
                    [UTF8_C1_LEAD_BYTE, 0x80..=0x9f, ..] => line[at..at + 2].fill(b' '),
                    _ => {}
                }
            }
        }
        self.push_str("\r\n");
    }

    /// Copies one header line byte for byte.
    #[must_use]
    pub fn field(mut self, message: &Message, field: &HeaderField) -> Self {
        self.field_ref(message, field);
        self
    }

    /// Copies one header line byte for byte, in place.
    pub fn field_ref(&mut self, message: &Message, field: &HeaderField) {
        let from = self.out.len();
        for piece in [message.field_name(field), b": ", message.field_value(field)] {
            self.out.extend_from_slice(piece);
        }
        self.end_line(from);
    }

    /// Copies a request's header into the response unchanged, as RFC 3261 §8.2.6.2 requires.
    fn echo(&mut self, name: &[u8], value: &[u8]) {
        for piece in [name, b": ", value, b"\r\n"] {
            self.out.extend_from_slice(piece);
        }
    }

    /// Copies every line of the given headers byte for byte, in their order in `message`.
    #[must_use]
    pub fn copy(mut self, message: &Message, names: &[Name]) -> Self {
        self.copy_ref(message, names);
        self
    }

    /// Copies every line of the given headers byte for byte, in place.
    pub fn copy_ref(&mut self, message: &Message, names: &[Name]) {
        for field in message.fields().iter().filter(|field| names.contains(&field.name)) {
            self.field_ref(message, field);
        }
    }

    /// Ends a message without a body.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        self.push_str("Content-Length: 0\r\n\r\n");
        self.into_bytes()
    }

    /// Ends a message with a body; an empty body is treated as none.
    #[must_use]
    pub fn finish_with(mut self, content_type: &str, body: &[u8]) -> Bytes {
        if body.is_empty() {
            return self.finish();
        }
        let (digits, from) = decimal_digits(u32::try_from(body.len()).unwrap_or(u32::MAX));
        let length = &digits[from..];
        self.add_pieces(Name::ContentType, &[content_type]);
        let pieces: [&[u8]; 4] = [b"Content-Length: ", length, b"\r\n\r\n", body];
        // If the buffer must grow, grow it to the exact final size.
        self.out.reserve_exact(pieces.iter().map(|piece| piece.len()).sum());
        for piece in pieces {
            self.out.extend_from_slice(piece);
        }
        self.into_bytes()
    }

    /// Trims spare capacity, because messages are kept for retransmission.
    fn into_bytes(self) -> Bytes {
        let spare = self.out.capacity() - self.out.len();
        // Copy, because allocators shrink in place without freeing memory.
        if spare > self.out.len() / 4 { Bytes::copy_from_slice(&self.out) } else { Bytes::from(self.out) }
    }
}

/// Fast path: the offset after a valueless `rport` in a Via's parameters (RFC 3581 §3). `None` if they need careful
/// parsing or contain something to remove.
fn asks_for_port(params: &[u8]) -> Option<usize> {
    if memchr2(b'"', b'<', params).is_some() || memchr2(b' ', b'\t', params).is_some() {
        return None;
    }
    let (mut at, mut found) = (0, None);
    while at < params.len() {
        let end = memchr(b';', &params[at + 1..]).map_or(params.len(), |length| at + 1 + length);
        let piece = &params[at + 1..end];
        if piece.eq_ignore_ascii_case(b"rport") && (piece != b"rport" || found.replace(end).is_some()) {
            return None;
        }
        if piece.get(..8).is_some_and(|name| name.eq_ignore_ascii_case(b"received")) {
            return None;
        }
        at = end;
    }
    found
}

/// The digits of a number, and where in the array they begin.
fn decimal_digits(number: u32) -> ([u8; 10], usize) {
    let (mut digits, mut from, mut rest) = ([b'0'; 10], 10, number);
    loop {
        from -= 1;
        digits[from] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            return (digits, from);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_copies_the_request_headers_that_the_rfc_requires() {
        let text = "INVITE sip:b@h SIP/2.0\r\nv: SIP/2.0/UDP a;branch=z9hG4bKx\r\nFrom: <sip:a@h>;tag=1\r\nTo: <sip:b@h>\r\n\
                    Call-ID: c\r\nCSeq: 1 INVITE\r\nSubject: no\r\n\r\n";
        let request = Message::parse(Bytes::from_static(text.as_bytes())).expect("valid");
        let response = Message::parse(MessageBuilder::response(&request, 180, None, "t").finish()).expect("valid");
        assert_eq!(response.code(), Some(180));
        assert_eq!(response.to_tag(), Some("t"));
        assert_eq!(response.get(Name::Subject), None);
        assert_eq!(response.top_via().map(|via| via.branch()), Some("z9hG4bKx"));
    }

    #[test]
    fn the_topmost_via_records_the_requests_source() {
        let respond = |vias: &str, source: &str| {
            let text =
                format!("BYE sip:b@h SIP/2.0\r\nVia: {vias}\r\nFrom: <sip:a@h>;tag=1\r\nTo: <sip:b@h>;tag=2\r\n\r\n");
            let request =
                Message::parse(Bytes::from(text)).expect("valid").from_source(source.parse().expect("address"));
            let response = Message::parse(MessageBuilder::response(&request, 200, None, "").finish()).expect("valid");
            response.lines(Name::Via).map(str::to_owned).collect::<Vec<_>>()
        };
        assert_eq!(
            respond("SIP/2.0/UDP 192.0.2.1;rPort;branch=x, SIP/2.0/UDP b;branch=y", "192.0.2.1:7"),
            ["SIP/2.0/UDP 192.0.2.1;rport=7;branch=x;received=192.0.2.1, SIP/2.0/UDP b;branch=y"]
        );
        for (asked, answered) in [
            (";branch=x;rport", ";branch=x;rport=7;received=192.0.2.10"),
            (";rport;branch=x, SIP/2.0/UDP b", ";rport=7;branch=x;received=192.0.2.10, SIP/2.0/UDP b"),
            (";a=\";rport\";rport", ";a=\";rport\";rport=7;received=192.0.2.10"),
            (" ; rport ;branch=x", ";rport=7;branch=x;received=192.0.2.10"),
            (";received=198.51.100.1;rport", ";rport=7;received=192.0.2.10"),
            (";rport=;branch=x", ";rport=7;branch=x;received=192.0.2.10"),
            (";rports;x", ";rports;x;received=192.0.2.10"),
        ] {
            let via = |params: &str| format!("SIP/2.0/UDP 192.0.2.1:5060{params}");
            assert_eq!(respond(&via(asked), "192.0.2.10:7"), [via(answered)], "{asked}");
        }
        assert_eq!(respond("SIP/2.0/UDP h;rport", "[2001:db8::1]:7"), ["SIP/2.0/UDP h;rport=7;received=2001:db8::1"]);
        assert_eq!(respond("SIP/2.0/UDP 192.0.2.1;branch=x", "192.0.2.1:7"), ["SIP/2.0/UDP 192.0.2.1;branch=x"]);
        assert_eq!(respond("SIP/2.0/UDP h;branch=x", "192.0.2.9:7"), ["SIP/2.0/UDP h;branch=x;received=192.0.2.9"]);
    }

    #[test]
    fn no_value_can_break_out_of_its_line() {
        let bytes = MessageBuilder::request(Method::Bye, "sip:h").header(Name::Subject, "a\r\nEvil: 1").finish();
        let message = Message::parse(bytes).expect("valid");
        assert_eq!(message.fields().len(), 2);
    }

    #[test]
    fn control_characters_are_not_passed_on() {
        let received = "BYE sip:h SIP/2.0\r\nX-Note: a\0b\u{1b}[2J\u{9b}\u{7f}\t£é\r\n\r\n";
        let received = Message::parse(Bytes::from(received)).expect("it has a header");
        let request = MessageBuilder::request(Method::Invite, "sip:1\u{1b}\r\n2@h")
            .header(Name::From, "\"A\0\u{1b}[31m\" <sip:a@h>")
            .field(&received, &received.fields()[0])
            .finish_with("text/plain;\u{7}", b"\0");
        let expected = "INVITE sip:1%1B%0D%0A2@h SIP/2.0\r\nFrom: \"A  [31m\" <sip:a@h>\r\nX-Note: a b [2J   \t£é\r\n\
                        Content-Type: text/plain; \r\nContent-Length: 1\r\n\r\n\0";
        assert_eq!(request, expected);
        assert!(MessageBuilder::status_as(486, b"Busy\x1b[2J").finish().starts_with(b"SIP/2.0 486 Busy [2J\r\n"));
    }

    #[test]
    fn text_and_numbers_are_written_like_display() {
        let mut written = MessageBuilder::status(200);
        let mut displayed = MessageBuilder::status(200);
        for number in [0, 9, 10, 70, 4_294_967_295] {
            written.add_number(Name::MaxForwards, number);
            displayed.add(Name::MaxForwards, number);
            written.add_cseq(number, "FOO");
            displayed.add(Name::CSeq, format_args!("{number} FOO"));
        }
        written.add_pieces(Name::Subject, &["a", "", "b\r\nEvil: 1"]);
        displayed.add(Name::Subject, "ab\r\nEvil: 1");
        assert_eq!(written.finish_with("x/y", &[b'z'; 1_234]), displayed.finish_with("x/y", &[b'z'; 1_234]));
    }

    #[test]
    fn finished_message_has_little_spare_capacity() {
        for (headers, body) in [(1, 0), (1, 40), (30, 0), (30, 300), (60, 0), (60, 2_000)] {
            let mut builder = MessageBuilder::request(Method::Bye, "sip:h");
            for _ in 0..headers {
                builder.add(Name::Subject, "twenty bytes of text");
            }
            let bytes = builder.finish_with("x/y", &vec![b'z'; body]);
            let length = bytes.len();
            // Uniquely owned `Bytes` convert back to their vector without copying.
            let vector = Vec::from(bytes);
            assert!(vector.capacity() <= length + length / 4, "{} for {length}", vector.capacity());
        }
    }
}
