//! Finds, removes and adds the ISUP in a SIP body (RFC 3204, RFC 5621).

use crate::message::{Error, Message};
use bytes::Bytes;
use sip::multipart::{BodyPart, MULTIPART_MIXED_TYPE, describes_body, is_sdp};
use sip::param::Params;
use sip::{MessageBuilder, Name};

const ISUP_CONTENT_TYPE: &str = "application/isup";
/// Cisco's Generic Transparency Descriptor is ISUP as text, with the same numbers in it.
const GTD_CONTENT_TYPE: &str = "application/gtd";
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
        let body = SplitBody::of(message);
        body.isup.is_some() || body.is_changed
    }
}

/// A message's body, split into its ISUP and the other parts.
#[derive(Clone, Debug)]
pub struct SplitBody<'m> {
    carrier: &'m sip::Message,
    others: Vec<BodyPart>,
    isup: Option<BodyPart>,
    is_changed: bool,
}

impl<'m> SplitBody<'m> {
    /// Splits a message's body. A second ISUP part is dropped, and so is a nested or unparsable multipart body that
    /// names ISUP, because neither would be checked.
    #[must_use]
    pub fn of(carrier: &'m sip::Message) -> Self {
        let mut body = Self { carrier, others: Vec::new(), isup: None, is_changed: false };
        for mut part in carrier.body_parts() {
            if is_signalling(&part.content_type) && body.isup.is_none() {
                body.isup = Some(part);
            } else if is_signalling(&part.content_type) || encloses_isup(&part) {
                body.is_changed = true;
            } else {
                if is_sdp(&part.content_type) {
                    // SDP that has replaced a body of ISUP alone must not inherit its disposition.
                    part.headers.retain(|(_, value)| !folded(value.as_bytes()).starts_with("signal"));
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
            .map(|part| if is_itu(part) { Message::parse(&part.content) } else { Err(Error::Unsupported) })
    }

    /// Replaces or removes the ISUP. A part that could be decoded keeps its version and disposition.
    pub fn set(&mut self, message: Option<Message>) {
        let former = self.decode();
        if former == message.clone().map(Ok) {
            return;
        }
        let former = self.isup.take().filter(|_| matches!(former, Some(Ok(_))));
        self.isup = message.map(|it| BodyPart { content: it.to_bytes().into(), ..former.unwrap_or_else(generated) });
        self.is_changed = true;
    }

    /// Replaces the ISUP with that of another message.
    pub fn copy_from(&mut self, other: &sip::Message) {
        (self.isup, self.is_changed) = (SplitBody::of(other).isup, true);
    }

    /// Serialises the message with this body and the `added` headers. A single part becomes the whole body.
    #[must_use]
    pub fn finish(self, added: &[(Name, String)]) -> Bytes {
        let Self { carrier, others: mut parts, isup, is_changed } = self;
        if !is_changed && added.is_empty() {
            return carrier.bytes().clone();
        }
        let mut builder = match carrier.code() {
            Some(code) => MessageBuilder::status_as(code, carrier.reason_phrase()),
            None => MessageBuilder::request_as(carrier.method_text(), carrier.uri()),
        };
        for field in carrier.fields() {
            let name = String::from_utf8_lossy(carrier.field_name(field));
            if !describes_body(&name) {
                builder.field_ref(carrier, field);
            }
        }
        added.iter().for_each(|(name, value)| builder.add(*name, value));
        parts.extend(isup);
        builder.finish_with_parts(MULTIPART_MIXED_TYPE, &parts)
    }
}

/// An empty part with the headers that Q.1912.5 prescribes.
fn generated() -> BodyPart {
    let headers = [("Content-Disposition", "signal;handling=required")];
    BodyPart::new("application/ISUP;version=itu-t92+", headers, Bytes::new())
}

fn is_itu(part: &BodyPart) -> bool {
    let kind = folded(part.content_type.as_bytes());
    let params = Params::new(kind.split_once(';').map_or("", |(_, params)| params));
    let variant = params.get("base").or_else(|| params.get("version")).unwrap_or("itu").trim_matches('"');
    kind.starts_with(ISUP_CONTENT_TYPE) && ITU_VARIANTS.iter().any(|known| variant.starts_with(known))
}

fn encloses_isup(part: &BodyPart) -> bool {
    is_container(&part.content_type) && {
        let text = folded(&part.content);
        text.contains(ISUP_CONTENT_TYPE) || text.contains(GTD_CONTENT_TYPE)
    }
}

/// The visible characters in lower case. A media type may have white space around its slash (RFC 3261 §25.1).
fn folded(text: &[u8]) -> String {
    text.iter().filter(|byte| byte.is_ascii_graphic()).map(|byte| char::from(byte.to_ascii_lowercase())).collect()
}

fn is_signalling(content_type: &str) -> bool {
    let kind = folded(content_type.as_bytes());
    kind.starts_with(ISUP_CONTENT_TYPE) || kind.starts_with(GTD_CONTENT_TYPE)
}

fn is_container(content_type: &str) -> bool {
    folded(content_type.as_bytes()).starts_with("multipart")
}
