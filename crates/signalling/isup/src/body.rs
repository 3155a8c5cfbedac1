//! Finds, removes and adds the ISUP in a SIP body (RFC 3204, RFC 5621).

use crate::message::{Error, Message};
use bytes::Bytes;
use sip::multipart::Multipart;
use sip::param::Params;
use sip::{Builder, Name};
use std::hash::{DefaultHasher, Hasher as _};

const ISUP: &str = "application/isup";
/// Cisco's Generic Transparency Descriptor is ISUP as text, with the same numbers in it.
const GTD: &str = "application/gtd";
/// How the `version` or `base` of the variants with the ITU-T layout begins.
const ITU_VARIANTS: [&str; 4] = ["itu", "etsi", "uk", "spirou"];

/// Whether a body of this type can contain ISUP.
#[must_use]
pub fn may_be_in(content_type: &str) -> bool {
    !matches!(content_type, "" | "application/sdp") && (is_signalling(content_type) || is_container(content_type))
}

/// Whether a message contains ISUP in any form. It does not allocate for a message with only SDP.
#[must_use]
pub fn is_present(message: &sip::Message) -> bool {
    message.has_body() && message.get(Name::ContentType).is_some_and(may_be_in) && {
        let body = Body::of(message);
        body.isup.is_some() || body.is_changed
    }
}

/// A message's body, split into its ISUP and the other parts.
#[derive(Clone, Debug)]
pub struct Body<'m> {
    carrier: &'m sip::Message,
    others: Vec<Part>,
    isup: Option<Part>,
    is_changed: bool,
}

#[derive(Clone, Debug)]
struct Part {
    content_type: String,
    /// Its other `Content-` headers, except the length.
    headers: Vec<(String, String)>,
    content: Bytes,
}

impl<'m> Body<'m> {
    /// Splits a message's body. A second ISUP part is dropped, and so is a nested or unparsable multipart body that
    /// names ISUP, because neither would be checked.
    #[must_use]
    pub fn of(carrier: &'m sip::Message) -> Self {
        let mut body = Self { carrier, others: Vec::new(), isup: None, is_changed: false };
        for mut part in parts(carrier) {
            if is_signalling(&part.content_type) && body.isup.is_none() {
                body.isup = Some(part);
            } else if is_signalling(&part.content_type) || part.encloses_isup() {
                body.is_changed = true;
            } else {
                if sip::multipart::is_sdp(&part.content_type) {
                    // SDP that has replaced a body of ISUP alone must not inherit its disposition.
                    part.headers.retain(|(_, value)| !starts_with(value, "signal"));
                }
                body.others.push(part);
            }
        }
        body
    }

    /// Decodes the ISUP; `None` if there is none.
    #[must_use]
    pub fn decode(&self) -> Option<Result<Message, Error>> {
        self.isup
            .as_ref()
            .map(|part| if part.is_itu() { Message::parse(&part.content) } else { Err(Error::Unsupported) })
    }

    /// Replaces or removes the ISUP. A part that could be decoded keeps its version and disposition.
    pub fn set(&mut self, message: Option<Message>) {
        let former = self.decode();
        if former == message.clone().map(Ok) {
            return;
        }
        let former = self.isup.take().filter(|_| matches!(former, Some(Ok(_))));
        self.isup = message.map(|it| Part { content: it.to_bytes().into(), ..former.unwrap_or_else(Part::generated) });
        self.is_changed = true;
    }

    /// Replaces the ISUP with that of another message.
    pub fn copy_from(&mut self, other: &sip::Message) {
        (self.isup, self.is_changed) = (Body::of(other).isup, true);
    }

    /// Serialises the message with this body and the `added` headers. A single part becomes the whole body.
    #[must_use]
    pub fn finish(self, added: &[(Name, String)]) -> Bytes {
        let Self { carrier, others: mut parts, isup, is_changed } = self;
        if !is_changed && added.is_empty() {
            return carrier.bytes().clone();
        }
        let mut builder = match carrier.code() {
            Some(code) => Builder::status_as(code, carrier.reason_phrase()),
            None => Builder::request_as(carrier.method_text(), carrier.uri()),
        };
        for field in carrier.fields() {
            let name = String::from_utf8_lossy(carrier.field_name(field));
            if !describes_content(&name) && !name.eq_ignore_ascii_case("MIME-Version") {
                builder.field_ref(carrier, field);
            }
        }
        added.iter().for_each(|(name, value)| builder.add(*name, value));
        parts.extend(isup);
        match parts.as_slice() {
            [] => builder.finish(),
            [only] => {
                only.headers.iter().for_each(|(name, value)| builder.add_as(name, value));
                builder.finish_with(&only.content_type, &only.content)
            }
            several => {
                builder.add_as("MIME-Version", "1.0");
                let (boundary, body) = join(several);
                builder.finish_with(&format!("multipart/mixed;boundary={boundary}"), &body)
            }
        }
    }
}

impl Part {
    fn new(content_type: &str, headers: impl Iterator<Item = (String, String)>, content: Bytes) -> Self {
        let is_kept = |name: &str| {
            describes_content(name) && !matches!(Name::of(name.as_bytes()), Name::ContentType | Name::ContentLength)
        };
        let one_line = |text: &str| text.replace(char::is_control, "");
        let headers = headers.filter(|(name, _)| is_kept(name)).map(|(name, value)| (name, one_line(&value))).collect();
        let content_type = one_line(if content_type.is_empty() { "text/plain" } else { content_type });
        Self { content_type, headers, content }
    }

    /// An empty part with the headers that Q.1912.5 prescribes.
    fn generated() -> Self {
        let headers = vec![("Content-Disposition".to_owned(), "signal;handling=required".to_owned())];
        Self { content_type: "application/ISUP;version=itu-t92+".to_owned(), headers, content: Bytes::new() }
    }

    fn is_itu(&self) -> bool {
        let params = Params::new(self.content_type.split_once(';').map_or("", |(_, params)| params));
        let variant = params.get("base").or_else(|| params.get("version")).unwrap_or("itu").trim_matches('"');
        folded(self.content_type.as_bytes()).starts_with(ISUP)
            && ITU_VARIANTS.iter().any(|known| starts_with(variant, known))
    }

    fn encloses_isup(&self) -> bool {
        is_container(&self.content_type) && {
            let text = folded(&self.content);
            text.contains(ISUP) || text.contains(GTD)
        }
    }
}

/// The parts of a multipart body, or else the whole body as one part.
fn parts(message: &sip::Message) -> Vec<Part> {
    if !message.has_body() {
        return Vec::new();
    }
    let content_type = message.get(Name::ContentType).unwrap_or("");
    let Some(all) = Multipart::parse(content_type, message.body()) else {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let headers = message.fields().iter().map(|it| (text(message.field_name(it)), text(message.field_value(it))));
        return vec![Part::new(content_type, headers, message.body())];
    };
    let part = |at: usize| {
        let headers = all.headers(at).map(|(name, value)| (name.to_owned(), value.to_owned()));
        Part::new(all.content_type(at), headers, all.content(at))
    };
    (0..all.len()).map(part).collect()
}

/// Returns a boundary, and the multipart body with it. No part contains the boundary, so a peer cannot forge an ISUP
/// part within its own content.
fn join(parts: &[Part]) -> (String, Vec<u8>) {
    let mut hasher = DefaultHasher::new();
    let boundary = loop {
        parts.iter().for_each(|part| hasher.write(&part.content));
        let boundary = format!("{:016x}", hasher.finish());
        if !parts.iter().any(|part| contains(&part.content, &boundary)) {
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
    (boundary, out)
}

/// Whether a header, also in its compact form, belongs to the body.
fn describes_content(name: &str) -> bool {
    let is_token = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_token && (starts_with(name, "Content-") || starts_with(Name::of(name.as_bytes()).text(), "Content-"))
}

/// The visible characters in lower case. A media type may have white space around its slash (RFC 3261 §25.1).
fn folded(text: &[u8]) -> String {
    text.iter().filter(|byte| byte.is_ascii_graphic()).map(|byte| char::from(byte.to_ascii_lowercase())).collect()
}

fn is_signalling(content_type: &str) -> bool {
    let kind = folded(content_type.as_bytes());
    kind.starts_with(ISUP) || kind.starts_with(GTD)
}

fn is_container(content_type: &str) -> bool {
    folded(content_type.as_bytes()).starts_with("multipart")
}

fn starts_with(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window.eq_ignore_ascii_case(text.as_bytes()))
}
