//! A body as a list of parts, for adding, changing and removing them.

use super::Multipart;
use crate::build::MessageBuilder;
use crate::message::Message;
use crate::name::Name;
use crate::param::split_outside_quotes;
use bytes::Bytes;
use memchr::memmem;
use std::hash::{DefaultHasher, Hasher as _};

/// The type of a body whose parts are independent.
pub const MULTIPART_MIXED_TYPE: &str = "multipart/mixed";

/// A whole body, or one part of a multipart body.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BodyPart {
    /// The Content-Type, with its parameters.
    pub content_type: String,
    /// The names and values of its other `Content-` headers, except the length.
    pub headers: Vec<(String, String)>,
    /// The content, which may be binary.
    pub content: Bytes,
}

impl BodyPart {
    /// Creates a part. Only `Content-` headers are kept (RFC 2046 §5.1), because those of a single part become headers
    /// of its message.
    pub fn new<'h>(content_type: &str, headers: impl IntoIterator<Item = (&'h str, &'h str)>, content: Bytes) -> Self {
        let is_kept = |name: &str| {
            is_content_header(name) && !matches!(Name::of(name.as_bytes()), Name::ContentType | Name::ContentLength)
        };
        let one_line = |text: &str| text.replace(char::is_control, "");
        let headers = headers.into_iter().filter(|(name, _)| is_kept(name));
        let headers = headers.map(|(name, value)| (name.to_owned(), one_line(value))).collect();
        let content_type = one_line(if content_type.is_empty() { "text/plain" } else { content_type });
        Self { content_type, headers, content }
    }

    /// The parts of a multipart body. Any other body is its own only part, unless it is empty.
    #[must_use]
    pub fn split(self) -> Vec<Self> {
        match Multipart::parse(&self.content_type, self.content.clone()) {
            Some(all) => {
                (0..all.len()).map(|at| Self::new(all.content_type(at), all.headers(at), all.content(at))).collect()
            }
            None if self.content.is_empty() => Vec::new(),
            None => vec![self],
        }
    }
}

/// Returns the Content-Type and the body for `parts` (RFC 2046 §5.1.1). The type is `kind` with a new boundary, or
/// [`MULTIPART_MIXED_TYPE`] if that is not a multipart type. No part contains the boundary, so a peer cannot forge a
/// part within its own.
#[must_use]
pub fn join(kind: &str, parts: &[BodyPart]) -> (String, Vec<u8>) {
    let mut hasher = DefaultHasher::new();
    let boundary = loop {
        parts.iter().for_each(|part| hasher.write(&part.content));
        let boundary = format!("{:016x}", hasher.finish());
        if parts.iter().all(|part| memmem::find(&part.content, boundary.as_bytes()).is_none()) {
            break boundary;
        }
    };
    let mut out = Vec::new();
    for part in parts {
        out.extend_from_slice(format!("--{boundary}\r\nContent-Type: {}\r\n", part.content_type).as_bytes());
        for (name, value) in &part.headers {
            out.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
        }
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(&part.content);
        out.extend_from_slice(b"\r\n");
    }
    out.extend_from_slice(format!("--{boundary}--\r\n").as_bytes());
    let kind = if starts_with(kind, "multipart/") { kind } else { MULTIPART_MIXED_TYPE };
    let kept = Vec::from_iter(split_outside_quotes(kind, b';').filter(|it| !starts_with(it.trim(), "boundary")));
    (format!("{};boundary={boundary}", kept.join(";")), out)
}

/// Whether a message header belongs to the body, and so is written by [`MessageBuilder::finish_with_parts`].
#[must_use]
pub fn describes_body(name: &str) -> bool {
    is_content_header(name) || name.eq_ignore_ascii_case("MIME-Version")
}

fn is_content_header(name: &str) -> bool {
    let is_token = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_token && (starts_with(name, "Content-") || starts_with(Name::of(name.as_bytes()).text(), "Content-"))
}

fn starts_with(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

impl Message {
    /// The parts of the body, as [`BodyPart::split`] finds them.
    #[must_use]
    pub fn body_parts(&self) -> Vec<BodyPart> {
        let headers = self.fields().iter().filter_map(|field| {
            std::str::from_utf8(self.field_name(field)).ok().zip(std::str::from_utf8(self.field_value(field)).ok())
        });
        BodyPart::new(self.get(Name::ContentType).unwrap_or(""), headers, self.body()).split()
    }
}

impl MessageBuilder {
    /// Completes the message with these parts. A single one becomes the whole body; for several, see [`join`].
    #[must_use]
    pub fn finish_with_parts(mut self, kind: &str, parts: &[BodyPart]) -> Bytes {
        match parts {
            [] => self.finish(),
            [only] => {
                only.headers.iter().for_each(|(name, value)| self.add_as(name, value));
                self.finish_with(&only.content_type, &only.content)
            }
            several => {
                self.add_as("MIME-Version", "1.0");
                let (content_type, body) = join(kind, several);
                self.finish_with(&content_type, &body)
            }
        }
    }
}
