//! A SIP message as an index over its raw bytes.
//!
//! Values are decoded on demand, and headers that we do not modify keep their original bytes. Semantic validation is
//! done by [`crate::message::Message::check`].

mod charset;
mod check;
mod extension;
mod header_cache;
mod parse;
mod text;
mod values;

pub use check::Reject;
pub use extension::unsupported_extensions;
pub use parse::ParseError;

use crate::method::Method;
use crate::name::Name;
use crate::param::{split_outside_quotes, trim};
use bytes::Bytes;
use charset::OriginalFromAndTo;
use header_cache::HeaderCache;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use text::MessageText;

/// The largest message that we read: the largest UDP payload there is.
pub const MAX_MESSAGE_BYTES: usize = 65_535;
/// Maximum number of header lines.
pub const MAX_HEADER_LINES: usize = 256;

/// A byte range in a message; [`MAX_MESSAGE_BYTES`] ensures that it fits 16 bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Span {
    start: u16,
    end: u16,
}

impl Span {
    fn of(self, bytes: &[u8]) -> &[u8] {
        bytes.get(self.range()).unwrap_or_default()
    }

    fn range(self) -> std::ops::Range<usize> {
        usize::from(self.start)..usize::from(self.end)
    }
}

/// The first line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartLine {
    /// `METHOD uri SIP/2.0`
    Request {
        /// The method; an extension's text is [`Message::method_text`].
        method: Method,
    },
    /// `SIP/2.0 code reason`
    Response {
        /// 100–699.
        code: u16,
    },
}

/// One unfolded header line: its kind and the spans of its name and value.
#[derive(Clone, Copy, Debug)]
pub struct HeaderField {
    /// The header's name, if it is one that we interpret.
    pub name: Name,
    name_at: Span,
    value: Span,
}

/// A message with valid framing and line structure.
#[derive(Clone)]
pub struct Message {
    text: MessageText,
    start: StartLine,
    /// Method and URI of a request, or code and reason of a response.
    first: Span,
    second: Span,
    version: Span,
    fields: Vec<HeaderField>,
    /// Bit sets of the [`Name`]s that are present, and of those that occur more than once.
    present: u64,
    repeated: u64,
    /// Whether a CR in the header section is followed by anything but LF.
    has_lone_cr: bool,
    known: HeaderCache,
    body: Span,
    /// The Content-Length, if present and numeric.
    declared_body: Option<u64>,
    /// Bytes after the header section, which a datagram may have more of than Content-Length declares.
    available_body: u16,
    /// A request's source address, once the transport has set it.
    source: Option<SocketAddr>,
    /// The sender's names as authenticated by its TLS certificate.
    proven: Option<Arc<[Box<str>]>>,
    /// The original From and To, if display names were converted from another character set.
    written: Option<Box<OriginalFromAndTo>>,
}

impl Message {
    /// Parses one message: a whole datagram, or exactly what [`crate::peek`] or a framer cut from a stream.
    ///
    /// Folded lines are joined. A datagram's bytes past Content-Length are dropped (RFC 3261 §18.3).
    ///
    /// # Errors
    /// [`ParseError`] if no response is possible, because there is no start line or header section.
    pub fn parse(bytes: Bytes) -> Result<Self, ParseError> {
        parse::parse(bytes)
    }

    /// Sets a request's source address, so that its responses carry `received` and `rport` in the topmost Via (RFC 3261
    /// §18.2.1, RFC 3581 §4).
    #[must_use]
    pub fn from_source(mut self, source: SocketAddr) -> Self {
        self.source = Some(source);
        self
    }

    /// The source address, if set.
    #[must_use]
    pub fn source(&self) -> Option<SocketAddr> {
        self.source
    }

    /// Sets the sender's lowercase names as authenticated by the connection's certificate (RFC 5922 §7.1).
    #[must_use]
    pub fn proven_by(mut self, names: Option<Arc<[Box<str>]>>) -> Self {
        self.proven = names;
        self
    }

    /// The names set by [`Message::proven_by`]; empty except over TLS.
    #[must_use]
    pub fn proven(&self) -> &[Box<str>] {
        self.proven.as_deref().unwrap_or_default()
    }

    /// Checks RFC 3261's requirements for every message: the version, and the presence, syntax and consistency of
    /// mandatory headers.
    ///
    /// # Errors
    /// [`Reject`]: the response to send for an invalid request. An invalid response is dropped.
    pub fn check(&self) -> Result<(), Reject> {
        check::check(self)
    }

    /// The raw bytes (folded lines joined).
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        self.text.bytes()
    }

    /// The first line.
    #[must_use]
    pub fn start(&self) -> StartLine {
        self.start
    }

    /// The method of a request, or of the request that a response answers (from CSeq).
    #[must_use]
    pub fn method(&self) -> Method {
        match self.start {
            StartLine::Request { method } => method,
            StartLine::Response { .. } => self.cseq().map_or(Method::Other, |cseq| cseq.method),
        }
    }

    /// The request's method as written.
    #[must_use]
    pub fn method_text(&self) -> &str {
        self.text_at(self.first)
    }

    /// Whether this is a request.
    #[must_use]
    pub fn is_request(&self) -> bool {
        matches!(self.start, StartLine::Request { .. })
    }

    /// The status code of a response.
    #[must_use]
    pub fn code(&self) -> Option<u16> {
        match self.start {
            StartLine::Response { code } => Some(code),
            StartLine::Request { .. } => None,
        }
    }

    /// The Request-URI as written; empty for a response or when it is not UTF-8.
    #[must_use]
    pub fn uri(&self) -> &str {
        if self.is_request() { self.text_at(self.second) } else { "" }
    }

    /// The reason phrase of a response, which may be any bytes.
    #[must_use]
    pub fn reason_phrase(&self) -> &[u8] {
        if self.is_request() { b"" } else { self.second.of(self.bytes()) }
    }

    /// Every header line, in order.
    #[must_use]
    pub fn fields(&self) -> &[HeaderField] {
        &self.fields
    }

    /// A header's name as written (it may be compact).
    #[must_use]
    pub fn field_name(&self, field: &HeaderField) -> &[u8] {
        field.name_at.of(self.bytes())
    }

    /// A header's value, without the white space around it.
    #[must_use]
    pub fn field_value(&self, field: &HeaderField) -> &[u8] {
        field.value.of(self.bytes())
    }

    /// Like [`Self::field_value`], but returns From and To in their original character set, because a response must
    /// echo them.
    pub(crate) fn written_value(&self, field: &HeaderField) -> &[u8] {
        match (&self.written, field.name) {
            (Some(written), Name::From) => &written.from,
            (Some(written), Name::To) => &written.to,
            _ => self.field_value(field),
        }
    }

    /// The value of the first header line of that name, if it is UTF-8.
    #[must_use]
    pub fn get(&self, name: Name) -> Option<&str> {
        self.lines(name).next()
    }

    /// Every line of that name that is UTF-8.
    pub fn lines(&self, name: Name) -> impl Iterator<Item = &str> {
        let fields = if self.has(name) { &self.fields[..] } else { &[] };
        fields.iter().filter(move |field| field.name == name).filter_map(|field| self.text.get(field.value))
    }

    /// Whether the header is present, whatever its value.
    #[must_use]
    pub fn has(&self, name: Name) -> bool {
        self.present & bit(name) != 0
    }

    /// Every value of a header that is a list, whether joined by commas or on lines of its own.
    pub fn values(&self, name: Name) -> impl Iterator<Item = &str> {
        self.lines(name).flat_map(|line| split_outside_quotes(line, b',')).map(trim).filter(|v| !v.is_empty())
    }

    /// The first line of an extension header, named in any case.
    #[must_use]
    pub fn get_other(&self, name: &str) -> Option<&str> {
        self.fields
            .iter()
            .find(|field| self.field_name(field).eq_ignore_ascii_case(name.as_bytes()))
            .and_then(|field| self.text.get(field.value))
    }

    /// Whether a list of option tags (Supported, Require, Allow…) contains `token`, ignoring case.
    #[must_use]
    pub fn lists(&self, name: Name, token: &str) -> bool {
        self.values(name).any(|value| value.eq_ignore_ascii_case(token))
    }

    /// The body, limited to Content-Length.
    #[must_use]
    pub fn body(&self) -> Bytes {
        self.bytes().slice(self.body.range())
    }

    /// Whether there is a body.
    #[must_use]
    pub fn has_body(&self) -> bool {
        self.body.end > self.body.start
    }

    /// The text of a span; empty if it is not UTF-8.
    fn text_at(&self, span: Span) -> &str {
        self.text.get(span).unwrap_or("")
    }

    /// The span of `part`, a slice of this message. An empty slice maps to offset zero.
    fn span_of(&self, part: &str) -> Span {
        let start = part.as_ptr().addr().wrapping_sub(self.bytes().as_ptr().addr());
        match (u16::try_from(start), u16::try_from(start.wrapping_add(part.len()))) {
            (Ok(start), Ok(end)) if !part.is_empty() => Span { start, end },
            _ => Span::default(),
        }
    }
}

const fn bit(name: Name) -> u64 {
    1 << (name as u32)
}

/// Omits phone numbers and addresses.
impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.start {
            StartLine::Request { .. } => write!(f, "Message({})", self.method_text()),
            StartLine::Response { code } => write!(f, "Message({code})"),
        }
    }
}
