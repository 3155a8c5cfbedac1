//! What nodes say to each other about calls that one of them keeps for the other, or takes from it.

use crate::cluster::{Cluster, body};
use ::call::CallId;
use bytes::Bytes;
use placement::{Cluster as Replicated, Liveness, NodeId};
use serde::{Deserialize, Deserializer, Serialize};

/// One life of one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Life {
    /// Which node.
    pub(crate) node: NodeId,
    /// Its incarnation.
    pub(crate) incarnation: u64,
}

impl Life {
    /// That of this node.
    pub(crate) fn of(cluster: &Cluster) -> Self {
        Self { node: cluster.me(), incarnation: cluster.incarnation() }
    }

    /// Whether it can do nothing any more.
    pub(crate) fn is_over(self, replicated: &Replicated) -> bool {
        replicated.member(self.node).is_none_or(|member| {
            member.incarnation > self.incarnation
                || member.incarnation == self.incarnation && member.liveness == Liveness::Fenced
        })
    }
}

/// One message. All of them want an answer.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Message {
    /// From the node that has the calls to their backup. Answered by [`Kept`].
    Keep {
        /// Whose calls they are.
        life: Life,
        /// What to keep of them.
        pieces: Vec<Piece>,
    },
    /// To the owner of the shard: these calls have nobody any more, take them. Answered by [`Kept`].
    Inherit {
        /// Whose calls they were.
        life: Life,
        /// Their last states.
        pieces: Vec<Piece>,
    },
    /// From a node that drains to the owner of the shard: take these over from me. Answered by [`Kept`].
    Hand {
        /// Whose calls they are.
        life: Life,
        /// Their states.
        pieces: Vec<Piece>,
    },
    /// From a node that carried calls to all others: their parties have ended them there. Answered by [`Kept`], which names those
    /// that cannot be ended yet.
    Over {
        /// The calls.
        calls: Vec<CallId>,
    },
    /// Which of these calls has the node taken over, or may it still? Answered by [`Known`]. Without any call: [`Known::owes`].
    Ask {
        /// Of the node that asks, as it is now: what is kept of that is not meant.
        life: Life,
        /// The calls.
        calls: Vec<CallId>,
    },
    /// Like [`Message::Inherit`] or [`Message::Hand`], but to a node that reaches the calls' trunks better than the owner
    /// of their shards. Since protocol 8.
    Substitute {
        /// Whose calls they are or were.
        life: Life,
        /// Their states.
        pieces: Vec<Piece>,
    },
    /// From a node that was fenced and still has calls: what has the receiver of each? Answered by [`Located`]. Only to
    /// nodes that speak [`LOCATES`].
    Locate {
        /// As of [`Message::Ask`].
        life: Life,
        /// The calls, each with how often it had been taken over when the sender had it.
        calls: Vec<(CallId, u32)>,
    },
}

/// The first protocol between nodes that has [`Message::Locate`].
pub(crate) const LOCATES: u32 = 8;

/// One entry for each call of a [`Message::Locate`], in their order.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Located(pub(crate) Vec<Holding>);

/// What a node has of a call that another one asks about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Holding {
    /// Nothing, or only what it had before the asking node took the call.
    Nothing,
    /// A checkpoint, from which the call may yet be taken over.
    Checkpoint,
    /// It has taken the call over; a party still rings or has not followed.
    Unsettled,
    /// It connects the legs with these hashes of their Call-IDs.
    Connected([u64; 2]),
    /// It has taken the call over and does not have it any more.
    Ended,
    /// It has taken the call over. Stands for [`Known::taken`] of an older release.
    Taken,
}

/// What there is to know of one call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// Which.
    pub(crate) call: CallId,
    /// What.
    pub(crate) what: What,
}

/// See [`Piece`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum What {
    /// Its state.
    State {
        /// Which one: a later one replaces an earlier one.
        number: u32,
        /// How old it is, in milliseconds.
        age_ms: u32,
        /// How long ago its node was last known to carry it, in milliseconds.
        silent_ms: u32,
        /// What [`::call::Call::checkpoint`] wrote.
        bytes: Bytes,
    },
    /// It goes on as it was (C5).
    Alive,
    /// It is over, or kept elsewhere.
    Forget,
    /// Its state, kept a second time, in the site of its node: for when its backup is gone too.
    Second {
        /// The backup that has it first.
        first: NodeId,
        /// As of [`What::State`].
        number: u32,
        /// As of [`What::State`].
        age_ms: u32,
        /// As of [`What::State`].
        bytes: Bytes,
    },
    /// The caller has acknowledged the answer (C3): beside the state before, which has the number before, only its 2xx waits no more.
    /// Only to whoever speaks [`ACKNOWLEDGED`].
    Acknowledged {
        /// As of [`What::State`].
        number: u32,
    },
}

/// The first protocol between nodes that has [`What::Acknowledged`].
pub(crate) const ACKNOWLEDGED: u32 = 2;

/// Calls of a [`Message::Keep`], [`Message::Inherit`] or [`Message::Hand`] that are not kept, or not taken: unknown, too many, or not this node's.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Kept {
    /// Those.
    pub(crate) not: Vec<CallId>,
}

/// What a node knows of calls.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Known {
    /// It has taken them over: it closes their records.
    pub(crate) taken: Vec<CallId>,
    /// It keeps them: that is not decided yet.
    pub(crate) undecided: Vec<CallId>,
    /// Some calls here have reserved money of which the ledger does not know yet. Nodes of before do not say so, and read no further than the above.
    #[serde(deserialize_with = "or_no")]
    pub(crate) owes: bool,
}

fn or_no<'de, D: Deserializer<'de>>(from: D) -> Result<bool, D::Error> {
    Ok(bool::deserialize(from).unwrap_or(false))
}

macro_rules! body {
    ($($what:ty),*) => {$(
        impl $what {
            pub(crate) fn encode(&self) -> Bytes {
                body::encode(self)
            }

            pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
                body::decode(bytes)
            }
        }
    )*};
}

body!(Message, Kept, Known, Located);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_said_reads_back_and_rubbish_does_not() {
        let call = CallId { shard: 1, epoch: 2, call: 3 };
        let state = What::State { number: 7, age_ms: 8, silent_ms: 9, bytes: Bytes::from_static(b"state") };
        let second = What::Second { first: 6, number: 7, age_ms: 8, bytes: Bytes::from_static(b"state") };
        let acknowledged = What::Acknowledged { number: 10 };
        let pieces = [state, What::Alive, What::Forget, second, acknowledged].map(|what| Piece { call, what }).to_vec();
        let said = Message::Keep { life: Life { node: 4, incarnation: 5 }, pieces };
        let encoded = said.encode();
        assert_eq!(Message::decode(&encoded), Some(said));
        assert_eq!(Message::decode(&encoded[..9]), None);
        assert_eq!(Message::decode(b""), None);
    }

    #[test]
    fn nodes_of_before_know_calls_and_say_nothing_of_money() {
        let calls = |call| vec![CallId { shard: 1, epoch: 2, call }];
        let known = Known { taken: calls(3), undecided: calls(4), owes: true };
        assert_eq!(body::decode(&known.encode()), Some((calls(3), calls(4))), "they read what they know");
        let said = body::encode(&(calls(3), calls(4)));
        assert_eq!(Known::decode(&said), Some(Known { owes: false, ..known }));
    }
}
