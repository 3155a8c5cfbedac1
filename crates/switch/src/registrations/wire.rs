//! What nodes say to each other about registrations.

use crate::cluster::{Carried, body};
use ::registrar::{Row, Stamp};
use bytes::Bytes;
use clock::Wall;
use serde::{Deserialize, Deserializer, Serialize};

/// Names of one answer to [`Message::Fetch`], and what they and their rows may take: a parcel holds 1 MB.
pub(super) const PAGE: usize = 500;
pub(super) const PAGE_BYTES: usize = 256 << 10;

/// Of a row from a node that does not say which writing it is: later than nothing, and than another such row.
pub(super) const UNSTAMPED: Stamp = Stamp { epoch: 0, life: 0, number: 1 };

/// One message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// A REGISTER for an address of record that the other node owns.
    Register(Carried),
    /// What addresses of record hold now, for their backup; answered with nothing.
    Copy(Copies),
    /// Asks for all that the other node has of these shards, after a name: by whoever takes them over.
    Fetch {
        /// Which shards.
        shards: Vec<u16>,
        /// Where the last page ended.
        after: Option<Box<str>>,
    },
    /// Asks where an address of record can be reached: its owner looks elsewhere for what has not reached it yet. The answer has
    /// one copy.
    Lookup(Box<str>),
    /// Asks what the other node itself has of an address of record: by an owner that looks for it. The answer has one copy.
    Held(Box<str>),
    /// A connection of the sender, over which this address of record registered, has closed. Since protocol 8.
    Closed(Box<str>, u64),
}

/// Addresses of record with their rows. The times in a row are of the sender's clock.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Copies {
    /// The sender's clock when it wrote this.
    pub(super) at: Wall,
    /// Names and rows; a row that is absent is gone.
    pub(super) rows: Vec<(Box<str>, Option<Row>)>,
    /// More follow after the last name.
    pub(super) more: bool,
    /// Which writing each row is. Nodes of before have none, and read no further than the above.
    #[serde(deserialize_with = "or_none")]
    pub(super) stamps: Vec<Stamp>,
    /// [`Row::grant`] of each row; nodes of the release before have none.
    #[serde(deserialize_with = "or_none")]
    pub(super) grants: Vec<u32>,
}

fn or_none<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Ok(Vec::deserialize(from).unwrap_or_default())
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        body::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        match body::decode(bytes)? {
            Self::Copy(copies) => Some(Self::Copy(copies.complete())),
            message @ (Self::Register(_) | Self::Fetch { .. } | Self::Lookup(_) | Self::Held(_) | Self::Closed(..)) => {
                Some(message)
            }
        }
    }
}

impl Copies {
    /// One more.
    pub(super) fn push(&mut self, name: &str, row: Option<Row>, stamp: Stamp) {
        self.grants.push(row.as_ref().map_or(0, |row| row.grant));
        self.rows.push((name.into(), row));
        self.stamps.push(stamp);
    }

    /// Names, what they hold, and which writing that is.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, Option<&Row>, Stamp)> {
        let stamps = self.stamps.iter().copied().chain(std::iter::repeat(UNSTAMPED));
        self.rows.iter().zip(stamps).map(|((name, row), stamp)| (&**name, row.as_ref(), stamp))
    }

    pub(super) fn encode(&self) -> Bytes {
        body::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        body::decode(bytes).map(Self::complete)
    }

    /// Gives each row what came beside it.
    pub(super) fn complete(mut self) -> Self {
        for ((_, row), grant) in self.rows.iter_mut().zip(&self.grants) {
            row.iter_mut().for_each(|row| row.grant = *grant);
        }
        self
    }
}
