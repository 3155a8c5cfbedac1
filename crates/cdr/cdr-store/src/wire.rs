//! The requests between the nodes' histories, as JSON.

use crate::block;
use crate::error::{Result, failed};
use crate::privacy::Erasure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cdr::{Cdr, Position, Search, Totals, TotalsQuery};
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The most bytes of a reply per message. A message must stay below 1 MB, even if JSON escapes every byte.
const PART_BYTES: usize = 256 << 10;
/// The most long replies whose remaining parts are kept.
const LONG_REPLIES: usize = 16;

/// Encoded rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rows(String);

impl Rows {
    pub(crate) fn new(rows: &[Cdr]) -> Self {
        Self(STANDARD.encode(block::pack(&rows.iter().collect::<Vec<_>>())))
    }

    pub(crate) fn decode(&self) -> Result<Vec<Cdr>> {
        block::unpack(&STANDARD.decode(&self.0).map_err(failed)?)
    }
}

/// One node's copy of a day, with its number of rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DayCopy {
    pub(crate) day: u64,
    pub(crate) copy: u64,
    pub(crate) rows: u64,
}

/// What a node has stored and delivered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The time before which the node has delivered all of its own rows.
    pub(crate) delivered_until: Wall,
    /// The time before which the node's database has the rows of all nodes.
    pub(crate) complete_until: Wall,
    pub(crate) days: Vec<DayCopy>,
    /// The checksum of the node's erasures.
    pub(crate) erasures: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Status,
    /// Store rows.
    Append(Rows),
    /// The next rows of a day, after the number in `rows`.
    Read(DayCopy),
    /// Whether the node has copied all these rows.
    HasCopied(Vec<DayCopy>),
    Erasures,
    Erase(Erasure),
    Search(Box<Search>),
    Totals(TotalsQuery),
    CompleteUntil,
    /// The next part of the long reply with this ticket.
    More(u64),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Status(Status),
    Done,
    /// Rows of a day, and the number after them.
    Rows(Rows, u64),
    HasCopied(bool),
    Erasures(Vec<Erasure>),
    Page(Rows, Option<Position>),
    Totals(Totals),
    CompleteUntil(Wall),
    /// A part of a long reply, and the ticket for the next unless it is the last.
    Part(String, Option<u64>),
    /// The history is switched off on the node.
    Off,
    Invalid(String),
    Unavailable(String),
}

pub(crate) fn encode(message: &impl Serialize) -> String {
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
    pub(crate) fn first(&mut self, reply: String) -> String {
        if reply.len() <= PART_BYTES { reply } else { self.part(reply) }
    }

    pub(crate) fn next(&mut self, ticket: u64) -> String {
        let found = self.unsent.iter().position(|(known, _)| *known == ticket).and_then(|at| self.unsent.remove(at));
        match found {
            Some((_, text)) => self.part(text),
            None => encode(&Reply::Unavailable("too many long replies at once".to_owned())),
        }
    }

    fn part(&mut self, mut text: String) -> String {
        let rest = text.split_off(text.floor_char_boundary(PART_BYTES));
        if rest.is_empty() {
            return encode(&Reply::Part(text, None));
        }
        if self.unsent.len() == LONG_REPLIES {
            self.unsent.pop_front();
        }
        self.last_ticket += 1;
        self.unsent.push_back((self.last_ticket, rest));
        encode(&Reply::Part(text, Some(self.last_ticket)))
    }
}
