//! Inter-node messages about registrations.

mod protobuf;

use crate::cluster::ForwardedSipMessage;
use ::registrar::{Row, VersionStamp};
use primitives::clock::Wall;
use serde::{Deserialize, Deserializer, Serialize};

/// The most AoRs in one response to [`RegistrationMeshMessage::Fetch`]. Its size in bytes is limited too, because an
/// inter-node message holds 1 MB.
pub(super) const MAX_PAGE_AORS: usize = 500;
pub(super) const AOR_PAGE_BYTES: usize = 256 << 10;

/// The version assumed for a registration row from an older node that sends no versions. Such a row replaces a missing
/// row, and another row without a version.
pub(super) const LEGACY_AOR_VERSION_STAMP: VersionStamp = VersionStamp { epoch: 0, incarnation: 0, number: 1 };

/// An inter-node message about registrations.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RegistrationMeshMessage {
    /// A REGISTER for an address of record that the other node owns.
    Register(ForwardedSipMessage),
    /// The current state of some AoRs, for their standby. The response is empty.
    Copy(AorReplicas),
    /// A request from a shard's new owner for the receiver's registrations in these shards, one page at a time.
    Fetch {
        /// The shards whose registrations are requested.
        shards: Vec<u16>,
        /// The last AoR of the previous page; `None` for the first page.
        after: Option<Box<str>>,
    },
    /// Looks up an AoR. The AoR's owner queries other nodes if it has not fetched all of the shard's registrations yet.
    /// The response has one row.
    Lookup(Box<str>),
    /// An owner's query for the receiver's own row of an AoR. The response has one row.
    Held(Box<str>),
    /// A connection of the sender, over which this address of record registered, has closed. Since protocol 8.
    Closed(Box<str>, u64),
}

/// AoRs with their rows. The times in a row are on the sender's clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct AorReplicas {
    /// The sender's wall clock time when it built this message.
    pub(super) at: Wall,
    /// Each AoR with its row of bindings; `None` marks a deleted AoR.
    pub(super) rows: Vec<(Box<str>, Option<Row>)>,
    /// Whether more AoRs follow after the last one in this page.
    pub(super) more: bool,
    /// Each row's version. Older nodes send none and ignore the fields from here on.
    #[serde(deserialize_with = "deserialize_or_empty")]
    pub(super) stamps: Vec<VersionStamp>,
    /// The credential hash ([`Row::grant`]) of each row; nodes on the previous release send none.
    #[serde(deserialize_with = "deserialize_or_empty")]
    pub(super) grants: Vec<u32>,
}

fn deserialize_or_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Ok(Vec::deserialize(from).unwrap_or_default())
}

impl AorReplicas {
    /// Appends a row.
    pub(super) fn push(&mut self, name: &str, row: Option<Row>, stamp: VersionStamp) {
        self.grants.push(row.as_ref().map_or(0, |row| row.grant));
        self.rows.push((name.into(), row));
        self.stamps.push(stamp);
    }

    /// Iterates over names, rows and versions.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, Option<&Row>, VersionStamp)> {
        let stamps = self.stamps.iter().copied().chain(std::iter::repeat(LEGACY_AOR_VERSION_STAMP));
        self.rows.iter().zip(stamps).map(|((name, row), stamp)| (&**name, row.as_ref(), stamp))
    }

    /// Copies the credential hashes, which are sent separately in `grants`, into their rows.
    pub(super) fn with_credential_hashes_in_rows(mut self) -> Self {
        for ((_, row), grant) in self.rows.iter_mut().zip(&self.grants) {
            row.iter_mut().for_each(|row| row.grant = *grant);
        }
        self
    }
}
