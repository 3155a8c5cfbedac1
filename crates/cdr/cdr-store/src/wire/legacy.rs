//! The form of the requests for nodes before protocol 14: JSON with the rows in Base64, and long replies in parts.

use super::{Reply, Request, Rows};
use crate::error::{Result, failed};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cdr::Error;
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::collections::VecDeque;

/// The most bytes of a reply per message. A message must stay below 1 MB, even if JSON escapes every byte.
const PART_BYTES: usize = 256 << 10;
/// The most long replies whose remaining parts are kept.
const LONG_REPLIES: usize = 16;

/// The messages that transfer a long reply.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Paging {
    /// Requests the part with this ticket.
    More(u64),
    /// A part, and the ticket for the next unless it is the last.
    Part(String, Option<u64>),
}

impl Serialize for Rows {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Rows {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        STANDARD.decode(String::deserialize(deserializer)?).map(|bytes| Self(bytes.into())).map_err(de::Error::custom)
    }
}

/// Sends a request, and collects all parts of its reply.
pub(crate) fn ask(request: &Request, send: impl Fn(String) -> std::result::Result<String, String>) -> Result<Reply> {
    let (mut reply, mut text) = (send(encode(request)).map_err(Error::Unavailable)?, String::new());
    while let Ok(Paging::Part(part, ticket)) = serde_json::from_str(&reply) {
        text.push_str(&part);
        reply = match ticket {
            Some(ticket) => send(encode(&Paging::More(ticket))).map_err(Error::Unavailable)?,
            None => std::mem::take(&mut text),
        };
    }
    serde_json::from_str(&reply).map_err(failed)
}

/// Answers a message from [`ask`]. `handle` gets `None` for an unknown request.
pub(crate) fn answer(
    message: &str,
    unsent: &Mutex<LongReplies>,
    handle: impl FnOnce(Option<Request>) -> Reply,
) -> String {
    if let Ok(Paging::More(ticket)) = serde_json::from_str(message) {
        return unsent.lock().next(ticket);
    }
    let reply = encode(&handle(serde_json::from_str(message).ok()));
    unsent.lock().first(reply)
}

fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("messages have no map with other keys than strings")
}

/// The unsent parts of replies that exceed one message.
#[derive(Default)]
pub(crate) struct LongReplies {
    last_ticket: u64,
    unsent: VecDeque<(u64, String)>,
}

impl LongReplies {
    /// The message for an encoded reply: the reply itself, or its first part.
    fn first(&mut self, reply: String) -> String {
        if reply.len() <= PART_BYTES { reply } else { self.part(reply) }
    }

    fn next(&mut self, ticket: u64) -> String {
        let found = self.unsent.iter().position(|(known, _)| *known == ticket).and_then(|at| self.unsent.remove(at));
        match found {
            Some((_, text)) => self.part(text),
            None => encode(&Reply::Unavailable("too many long replies at once".to_owned())),
        }
    }

    fn part(&mut self, mut text: String) -> String {
        let rest = text.split_off(text.floor_char_boundary(PART_BYTES));
        if rest.is_empty() {
            return encode(&Paging::Part(text, None));
        }
        if self.unsent.len() == LONG_REPLIES {
            self.unsent.pop_front();
        }
        self.last_ticket += 1;
        self.unsent.push_back((self.last_ticket, rest));
        encode(&Paging::Part(text, Some(self.last_ticket)))
    }
}
