//! What nodes tell each other about records, and what this one answers. All of it wants an answer.
//!
//! It is written as a version, then postcard. A version that is not known is refused, never guessed.

use super::op::Op;
use super::{Handle, apart};
use crate::cluster::Cluster;
use crate::finished::Origin;
use bytes::Bytes;
use call::CallId;
use placement::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What this release writes. It rises when a message gains or loses a field.
const VERSION: u8 = 1;

/// One message.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// From a node to the holder of its copy. Answered by what is kept now, an optional [`Mark`].
    Part(Part),
    /// The node has its copy elsewhere now. Answered by what is kept then.
    LetGo(Mark),
    /// What do you keep of this node? It was removed. Answered by an optional [`Mark`].
    Whose {
        /// The node.
        node: NodeId,
    },
    /// Which of these calls of a removed node have you taken over, or may you still? Answered by [`Whereabouts`](crate::Whereabouts).
    Where {
        /// The calls.
        calls: Vec<CallId>,
    },
    /// What do you keep of me that is later than this? Answered by an optional [`Page`]. Since protocol 4.
    Mine {
        /// The life of the node that wrote last on its own disk.
        life: u64,
        /// When that was, by the calendar, in milliseconds.
        after: u64,
        /// From this key on.
        #[serde(with = "serde_bytes")]
        from: Vec<u8>,
    },
    /// What do you have of this node of a cluster before this one? Answered like `Whose`. Since protocol 5.
    WhoseFormer {
        /// The node, by its number of a cluster before.
        node: NodeId,
    },
}

/// Which copy of a node's rows it is, and how far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The life of the node in which it was begun.
    pub(crate) incarnation: u64,
    /// The how many-th copy of that life.
    pub(crate) term: u64,
    /// The how many-th part of it.
    pub(crate) number: u64,
    /// Whether all rows are in it, and not only the first of them.
    pub(crate) is_whole: bool,
}

impl Mark {
    /// A later copy of a node has a higher one.
    pub(crate) const fn age(self) -> (u64, u64) {
        (self.incarnation, self.term)
    }

    /// Of two copies of a removed node the one with the higher value is the last that was whole.
    pub(crate) const fn worth(self) -> (bool, u64, u64) {
        (self.is_whole, self.incarnation, self.term)
    }

    /// Whether a part goes behind what is there.
    pub(crate) fn follows(self, known: Option<Self>) -> bool {
        match known {
            Some(known) if known.age() == self.age() => self.number == known.number + 1,
            Some(known) => self.number == 1 && self.age() > known.age(),
            None => self.number == 1,
        }
    }

    /// Whether `self`, as its holder has it, has this part already.
    pub(crate) fn has(self, part: Self) -> bool {
        self.age() == part.age() && self.number >= part.number
    }
}

/// A part of a copy.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) mark: Mark,
    /// When its node sent it, by the calendar, in milliseconds.
    pub(crate) alive: u64,
    /// Rows that the node has.
    pub(crate) rows: u64,
    /// In their order.
    pub(crate) changes: Vec<Op>,
}

/// Rows of a node as another one keeps them.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Page {
    /// When their node last said that it was alive, in milliseconds.
    pub(crate) alive: u64,
    pub(crate) rows: Vec<Op>,
    /// Where the next ones begin.
    pub(crate) next: Option<Vec<u8>>,
}

pub(super) fn encode<T: Serialize>(value: &T) -> Bytes {
    // Writing plain data to a growing vector cannot fail.
    postcard::to_extend(value, vec![VERSION]).expect("a message can always be written").into()
}

/// Reads a message; nothing if it is of another version or damaged.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (version, rest) = bytes.split_first()?;
    if *version != VERSION {
        return None;
    }
    postcard::from_bytes(rest).ok()
}

impl Message {
    pub(crate) fn encode(&self) -> Bytes {
        encode(self)
    }
}

impl Handle {
    /// What another node says; `false` if it cannot be read. Each message is answered once, or never, and comes again then.
    pub fn receive(
        &self,
        cluster: &dyn Cluster,
        from: NodeId,
        bytes: &[u8],
        reply: impl FnOnce(Bytes) + Send + 'static,
    ) -> bool {
        let Some(message) = decode::<Message>(bytes) else { return false };
        match message {
            Message::Part(part) => self.receive_part(cluster, from, part, reply),
            Message::LetGo(mark) => {
                let outbox = Arc::clone(&self.outbox);
                tokio::spawn(async move {
                    match apart(outbox, move |outbox| outbox.let_go(from, mark)).await {
                        Ok(Ok(mark)) => reply(encode(&mark)),
                        Ok(Err(error)) => {
                            tracing::error!(%error, "cdr: failed to delete the replica of another node's CDRs")
                        }
                        // As below.
                        Err(_) => {}
                    }
                });
            }
            Message::Whose { node } | Message::WhoseFormer { node } => {
                reply(encode(&self.outbox.state().mark_of(node)));
            }
            Message::Mine { life, after, from: key } => {
                let page = self.outbox.state().kept_of(from, life, after, &key);
                reply(encode(&page));
            }
            Message::Where { calls } => reply(encode(&cluster.whereabouts(&calls))),
        }
        true
    }

    /// Writes a part where it may block. Without an answer it comes again.
    fn receive_part(
        &self,
        cluster: &dyn Cluster,
        from: NodeId,
        part: Part,
        reply: impl FnOnce(Bytes) + Send + 'static,
    ) {
        let replicated = cluster.replicated();
        // One that was removed has nothing to say any more: its rows may have a new owner.
        let Some(member) = replicated.member(from) else { return };
        let origin = Origin { node: (*member.name).into(), site: (*member.site).into() };
        let name = origin.node.clone();
        let outbox = Arc::clone(&self.outbox);
        tokio::spawn(async move {
            match apart(outbox, move |outbox| outbox.keep(from, origin, part)).await {
                Ok(Ok(mark)) => reply(encode(&mark)),
                Ok(Err(error)) => {
                    tracing::error!(%error, node = &*name, "cdr: failed to store the replica of another node's CDRs")
                }
                // It has panicked, which was said, or the process ends.
                Err(_) => {}
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of other releases read these, and send them.
    #[test]
    fn messages_are_written_as_they_always_were() {
        let mark = Mark { incarnation: 1, term: 2, number: 3, is_whole: true };
        let part = Part { mark, alive: 4, rows: 5, changes: vec![Op::Delete(vec![b'o'])] };
        assert_eq!(*Message::Part(part).encode(), [1, 0, 1, 2, 3, 1, 4, 5, 1, 1, 1, b'o']);
        assert_eq!(*Message::LetGo(mark).encode(), [1, 1, 1, 2, 3, 1]);
        assert_eq!(*Message::Whose { node: 7 }.encode(), [1, 2, 7]);
        assert_eq!(
            *Message::Where { calls: vec![CallId { shard: 1, epoch: 2, call: 3 }] }.encode(),
            [1, 3, 1, 1, 2, 3]
        );
        assert_eq!(*Message::Mine { life: 1, after: 2, from: vec![b'o'] }.encode(), [1, 4, 1, 2, 1, b'o']);
    }
}
