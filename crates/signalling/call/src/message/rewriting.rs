//! Converts a SIP message into the [`Draft`] that trunk rules change, and back.

use bytes::Bytes;
use rules::{BodyPart, Draft, Header, Phase, Scope, Variable};
use schema::{Egress, Trunk};
use sip::multipart::Multipart;
use sip::param::split_outside_quotes;
use sip::{Builder, Message, Method, Name};
use std::borrow::Cow;

/// The headers besides Content-Type that describe a body, and move with it into or out of a multipart body.
const OF_BODY: [&str; 4] = ["Content-Disposition", "Content-Encoding", "Content-ID", "Content-Language"];

/// A message with its body cut into parts.
pub(crate) struct Original<'m> {
    message: &'m Message,
    body: Bytes,
    multipart: Option<Multipart>,
}

impl<'m> Original<'m> {
    pub(crate) fn new(message: &'m Message) -> Self {
        let multipart = message.get(Name::ContentType).and_then(|kind| Multipart::parse(kind, message.body()));
        Self { message, body: message.body(), multipart }
    }

    fn content_type(&self) -> &str {
        self.message.get(Name::ContentType).unwrap_or("text/plain")
    }

    pub(crate) fn draft(&self) -> Draft<'_> {
        let headers = Vec::from_iter(headers_of(self.message));
        let body = match &self.multipart {
            Some(parts) => (0..parts.len()).map(|at| part_of(parts, at)).collect(),
            None if self.body.is_empty() => Vec::new(),
            None => {
                let headers = headers.iter().filter(|header| is_of_body(header)).cloned().collect();
                vec![BodyPart { content_type: self.content_type(), headers, content: Cow::Borrowed(&self.body[..]) }]
            }
        };
        Draft { uri: self.message.uri().into(), headers, body }
    }

    /// The message as rules have changed it from `old`, its [`Self::draft`]; `None` if they have not.
    pub(crate) fn rewritten<'d>(&self, old: &Draft<'d>, mut new: Draft<'d>) -> Option<Bytes> {
        if new == *old {
            return None;
        }
        let (content_type, body): (Cow<'_, str>, Cow<'_, [u8]>) = match &new.body[..] {
            same if same == old.body => (self.content_type().into(), self.body[..].into()),
            parts => {
                new.headers.retain(|header| !is_of_body(header));
                match parts {
                    [] => Default::default(),
                    [only] => {
                        new.headers.extend(only.headers.iter().filter(|header| is_of_body(header)).cloned());
                        (only.content_type.into(), only.content[..].into())
                    }
                    several => {
                        let (content_type, body) = self.joined(several);
                        (content_type.into(), body.into())
                    }
                }
            }
        };
        let mut builder = match self.message.code() {
            Some(code) => Builder::status_as(code, self.message.reason_phrase()),
            None => Builder::request_as(self.message.method_text(), &new.uri),
        };
        // The builder keeps each value on one line.
        new.headers.iter().for_each(|header| builder.add_as(header.name, &header.value));
        Some(builder.finish_with(&content_type, &body))
    }

    /// A multipart body and its Content-Type (RFC 2046 §5.1.1).
    fn joined(&self, parts: &[BodyPart<'_>]) -> (String, Vec<u8>) {
        let written = Vec::from_iter(parts.iter().map(|part| {
            let lines = part.headers.iter().flat_map(|header| [header.name, ": ", &*header.value, "\r\n"]);
            let head = format!("Content-Type: {}\r\n{}\r\n", part.content_type, String::from_iter(lines));
            [head.as_bytes(), &part.content[..]].concat()
        }));
        // A peer cannot write a part that contains the hash of that part.
        let boundary = format!("{:016x}", siphasher::sip::SipHasher13::new().hash(&written.concat()));
        let (opening, closing) = (format!("--{boundary}\r\n"), format!("--{boundary}--\r\n"));
        let pieces = written.iter().flat_map(|part| [opening.as_bytes(), &part[..], &b"\r\n"[..]]);
        let body = pieces.flatten().copied().chain(closing.bytes()).collect();
        let kind = if self.multipart.is_some() { self.content_type() } else { "multipart/mixed" };
        let kept =
            split_outside_quotes(kind, b';').filter(|it| !it.trim().to_ascii_lowercase().starts_with("boundary"));
        (format!("{};boundary={boundary}", Vec::from_iter(kept).join(";")), body)
    }
}

fn part_of(parts: &Multipart, at: usize) -> BodyPart<'_> {
    let is_kept = |name: &str| !matches!(Name::of(name.as_bytes()), Name::ContentType | Name::ContentLength);
    let headers = parts.headers(at).filter(|(name, _)| is_kept(name));
    BodyPart {
        content_type: Some(parts.content_type(at)).filter(|kind| !kind.is_empty()).unwrap_or("text/plain"),
        headers: headers.map(|(name, value)| Header { name, value: value.into() }).collect(),
        content: parts.content(at).to_vec().into(),
    }
}

fn is_of_body(header: &Header<'_>) -> bool {
    OF_BODY.iter().any(|name| name.eq_ignore_ascii_case(header.name))
}

/// A message's headers under their full names, except Content-Type and Content-Length.
pub(crate) fn headers_of(message: &Message) -> impl Iterator<Item = Header<'_>> {
    let fields = message.fields().iter().filter(|field| !matches!(field.name, Name::ContentType | Name::ContentLength));
    fields.filter_map(|field| {
        let name = match field.name.text() {
            "" => std::str::from_utf8(message.field_name(field)).ok()?,
            known => known,
        };
        Some(Header { name, value: String::from_utf8_lossy(message.field_value(field)) })
    })
}

/// The value of `${username}`.
pub(crate) fn username(trunk: &Trunk) -> Option<&str> {
    trunk.egress.as_ref().and_then(Egress::account_name)
}

/// Applies a trunk's rules to our REGISTER or OPTIONS ping. Credentials must be added afterwards, because they cover the
/// Request-URI.
#[must_use]
pub fn rewrite_probe(trunk: Option<&Trunk>, request: Bytes) -> Bytes {
    trunk.and_then(|trunk| rewritten_probe(trunk, &request)).unwrap_or(request)
}

fn rewritten_probe(trunk: &Trunk, request: &Bytes) -> Option<Bytes> {
    let rules =
        Some(&trunk.egress.as_ref()?.rules).filter(|it| it.has_message_rules(&[Phase::Register, Phase::Options]))?;
    let request = Message::parse(request.clone()).ok()?;
    let phases = [if request.method() == Method::Register { Phase::Register } else { Phase::Options }];
    let original = Original::new(&request);
    let old = original.draft();
    let mut new = old.clone();
    let scope = Scope { phases: &phases, is_our_request: true, ..Scope::default() };
    rules.apply(&scope, &mut new, &|variable| {
        username(trunk).filter(|_| *variable == Variable::Username).map(Cow::from)
    });
    original.rewritten(&old, new)
}
