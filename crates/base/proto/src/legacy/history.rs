//! JSON text, with long replies in parts.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// The most bytes of a reply per message. A message must stay below 1 MB, even if JSON escapes every byte.
const REPLY_PART_BYTES: usize = 256 << 10;
/// The most long replies whose remaining parts are kept.
const MAX_PENDING_LONG_REPLIES: usize = 16;

/// The messages that transfer a long reply.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum PagingMessage {
    /// Requests the part with this ticket.
    More(u64),
    /// A part, and the ticket for the next unless it is the last.
    Part(String, Option<u64>),
    /// The history's own reply for a failure.
    Unavailable(String),
}

/// Sends a request, and collects all parts of its reply.
///
/// # Errors
/// The error of `send`, or a description of a malformed reply.
pub fn ask<R: DeserializeOwned>(
    request: &impl Serialize,
    send: impl Fn(String) -> Result<String, String>,
) -> Result<R, String> {
    let (mut reply, mut text) = (send(encode(request))?, String::new());
    while let Ok(PagingMessage::Part(part, ticket)) = serde_json::from_str(&reply) {
        text.push_str(&part);
        reply = match ticket {
            Some(ticket) => send(encode(&PagingMessage::More(ticket)))?,
            None => std::mem::take(&mut text),
        };
    }
    serde_json::from_str(&reply).map_err(|error| format!("malformed reply from the CDR history: {error}"))
}

/// Answers the messages of [`ask`].
#[derive(Debug, Default)]
pub struct PagedReplyServer(Mutex<LongReplies>);

impl PagedReplyServer {
    /// Answers one message. `handle` gets `None` for an unknown request.
    pub fn answer<Q: DeserializeOwned, R: Serialize>(
        &self,
        message: &str,
        handle: impl FnOnce(Option<Q>) -> R,
    ) -> String {
        let unsent = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(PagingMessage::More(ticket)) = serde_json::from_str(message) {
            return unsent().next(ticket);
        }
        let reply = encode(&handle(serde_json::from_str(message).ok()));
        unsent().first(reply)
    }
}

fn encode(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("messages have no map with other keys than strings")
}

/// The unsent parts of replies that exceed one message.
#[derive(Debug, Default)]
struct LongReplies {
    last_ticket: u64,
    unsent: VecDeque<(u64, String)>,
}

impl LongReplies {
    /// The message for an encoded reply: the reply itself, or its first part.
    fn first(&mut self, reply: String) -> String {
        if reply.len() <= REPLY_PART_BYTES { reply } else { self.part(reply) }
    }

    fn next(&mut self, ticket: u64) -> String {
        let found = self.unsent.iter().position(|(known, _)| *known == ticket).and_then(|at| self.unsent.remove(at));
        match found {
            Some((_, text)) => self.part(text),
            None => encode(&PagingMessage::Unavailable("too many long replies at once".to_owned())),
        }
    }

    fn part(&mut self, mut text: String) -> String {
        let rest = text.split_off(text.floor_char_boundary(REPLY_PART_BYTES));
        if rest.is_empty() {
            return encode(&PagingMessage::Part(text, None));
        }
        if self.unsent.len() == MAX_PENDING_LONG_REPLIES {
            self.unsent.pop_front();
        }
        self.last_ticket += 1;
        self.unsent.push_back((self.last_ticket, rest));
        encode(&PagingMessage::Part(text, Some(self.last_ticket)))
    }
}
