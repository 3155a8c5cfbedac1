//! Converts a SIP message into the [`EditableMessage`] that trunk rules change, and back.

use bytes::Bytes;
use rules::{BodyPart, EditableMessage, Header, MessagePhase, MessageScope, Variable};
use schema::{Egress, Trunk};
use sip::multipart::{self, describes_body};
use sip::{Message, MessageBuilder, Method, Name};
use std::borrow::Cow;

/// A message with its body cut into parts.
pub(crate) struct MessageBeforeTrunkRules<'m> {
    message: &'m Message,
    parts: Vec<multipart::BodyPart>,
}

impl<'m> MessageBeforeTrunkRules<'m> {
    pub(crate) fn new(message: &'m Message) -> Self {
        Self { message, parts: message.body_parts() }
    }

    pub(crate) fn to_editable(&self) -> EditableMessage<'_> {
        let body = self.parts.iter().map(|part| BodyPart {
            content_type: &part.content_type,
            headers: part.headers.iter().map(|(name, value)| Header { name, value: value.into() }).collect(),
            content: Cow::Borrowed(&part.content[..]),
        });
        EditableMessage {
            uri: self.message.uri().into(),
            headers: headers_of(self.message).collect(),
            body: body.collect(),
        }
    }

    /// The message as rules have changed it from `old`, its [`Self::to_editable`]; `None` if they have not.
    pub(crate) fn serialise_if_changed<'d>(
        &self,
        old: &EditableMessage<'d>,
        new: EditableMessage<'d>,
    ) -> Option<Bytes> {
        if new == *old {
            return None;
        }
        let mut builder = match self.message.code() {
            Some(code) => MessageBuilder::status_as(code, self.message.reason_phrase()),
            None => MessageBuilder::request_as(self.message.method_text(), &new.uri),
        };
        let has_same_body = new.body == old.body;
        // The builder keeps each value on one line.
        for header in new.headers.iter().filter(|header| has_same_body || !describes_body(header.name)) {
            builder.add_as(header.name, &header.value);
        }
        let kind = self.message.get(Name::ContentType).unwrap_or("text/plain");
        if has_same_body {
            return Some(builder.finish_with(kind, &self.message.body()));
        }
        let parts = new.body.iter().map(|part| {
            let headers = part.headers.iter().map(|header| (header.name, &*header.value));
            multipart::BodyPart::new(part.content_type, headers, Bytes::copy_from_slice(&part.content))
        });
        Some(builder.finish_with_parts(kind, &Vec::from_iter(parts)))
    }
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

/// Applies a trunk's rules to our REGISTER or OPTIONS ping. Credentials must be added afterwards, because they cover
/// the Request-URI.
#[must_use]
pub fn rewrite_probe(trunk: Option<&Trunk>, request: Bytes) -> Bytes {
    trunk.and_then(|trunk| rewritten_probe(trunk, &request)).unwrap_or(request)
}

fn rewritten_probe(trunk: &Trunk, request: &Bytes) -> Option<Bytes> {
    let rules = Some(&trunk.egress.as_ref()?.rules)
        .filter(|it| it.has_message_rules(&[MessagePhase::Register, MessagePhase::Options]))?;
    let request = Message::parse(request.clone()).ok()?;
    let phases = [if request.method() == Method::Register { MessagePhase::Register } else { MessagePhase::Options }];
    let original = MessageBeforeTrunkRules::new(&request);
    let old = original.to_editable();
    let mut new = old.clone();
    let scope = MessageScope { phases: &phases, is_our_request: true, ..MessageScope::default() };
    rules.apply(&scope, &mut new, &|variable| {
        if *variable == Variable::Username { username(trunk).map(Cow::from) } else { None }
    });
    original.serialise_if_changed(&old, new)
}
