//! The compact serialised form of an AoR that is idle or being sent to another node.

use crate::Error;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use sip::Flow;

/// The serialised bindings of one AoR.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Row {
    /// When the first of these bindings expires.
    pub expires: Wall,
    /// A short hash of the AoR's valid credentials; 0 if unknown. Sent separately from the row,
    /// whose encoding must stay readable by the previous release.
    #[serde(skip)]
    pub grant: u32,
    packed: Box<[u8]>,
}

proto::convert!(Row, AorBindings);
proto::convert!(VersionStamp, AorVersion);

/// The version of an AoR's state. Each node that owns the AoR's shard writes under its own ownership number (epoch), so
/// a previous owner's data never looks newer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Hash, Serialize, Deserialize)]
pub struct VersionStamp {
    /// The shard's ownership number (epoch) when the state was written; 0 if it was never written.
    pub epoch: u32,
    /// The incarnation (restart counter) of the writing node. A restarted node keeps the shard's epoch but has lost its
    /// state.
    pub incarnation: u64,
    /// The write counter since the writing node started. It advances by [`VersionStamp::WRITE_INCREMENT`], leaving room
    /// for writes by nodes that cannot reach the AoR's owner.
    pub number: u32,
}

impl VersionStamp {
    /// How far the write counter advances with each write by the AoR's owner. Other nodes may use the numbers in
    /// between.
    const WRITE_INCREMENT: u32 = 4_096;

    /// The version for the next write. A node that writes in an unreachable owner's epoch never gets ahead of that
    /// owner's next write.
    #[must_use]
    pub fn next(self, epoch: u32, incarnation: u64) -> Self {
        let first = Self { epoch, incarnation, number: 0 };
        if first > self {
            return first;
        }
        let is_its_turn = (epoch, incarnation) == (self.epoch, self.incarnation);
        let number = match self.number % Self::WRITE_INCREMENT {
            done if is_its_turn => self.number.saturating_add(Self::WRITE_INCREMENT - done),
            // The gap is used up, so further writes share one version.
            done if done == Self::WRITE_INCREMENT - 1 => self.number,
            _ => self.number.saturating_add(1),
        };
        Self { number, ..self }
    }
}

/// One serialised binding. It uses wall times, because monotonic times are meaningless in another process.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredBinding {
    pub(crate) contact: Box<str>,
    pub(crate) q: u16,
    pub(crate) expires: Wall,
    pub(crate) refreshed: Wall,
    pub(crate) flow: Flow,
    pub(crate) path: Option<Box<str>>,
    pub(crate) instance: Option<Box<str>>,
    pub(crate) reg_id: Option<u32>,
    pub(crate) user_agent: Option<Box<str>>,
    pub(crate) call_id: Box<str>,
    pub(crate) cseq: u32,
    /// Stored after all entries, where earlier releases ignore it, and only if some entry's differs from the row's.
    #[serde(skip)]
    pub(crate) grant: u32,
}

impl Row {
    /// Serialises bindings; `None` if there are none.
    pub(crate) fn pack(entries: &[StoredBinding], grant: u32) -> Option<Self> {
        let expires = entries.iter().map(|entry| entry.expires).min()?;
        // Serialising an entry into a `Vec` cannot fail.
        let packed = if entries.iter().all(|entry| entry.grant == grant) {
            postcard::to_allocvec(entries)
        } else {
            postcard::to_allocvec(&(entries, Vec::from_iter(entries.iter().map(|entry| entry.grant))))
        };
        let packed = packed.expect("an entry can always be written");
        Some(Self { expires, grant, packed: packed.into() })
    }

    /// Deserialises the bindings.
    pub(crate) fn unpack(&self) -> Result<Vec<StoredBinding>, Error> {
        let (mut entries, rest): (Vec<StoredBinding>, _) =
            postcard::take_from_bytes(&self.packed).map_err(|_| Error::Row)?;
        let mut grants = postcard::from_bytes::<Vec<u32>>(rest).unwrap_or_default().into_iter();
        entries.iter_mut().for_each(|entry| entry.grant = grants.next().unwrap_or(self.grant));
        Ok(entries)
    }

    /// Size in memory, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.packed.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_in_another_nodes_turn_sorts_after_it_and_before_its_next() {
        let owner = VersionStamp::default().next(2, 1).next(2, 1);
        let mut alone = owner;
        for _ in 0..2 * VersionStamp::WRITE_INCREMENT {
            let next = alone.next(1, 7);
            assert!(next > owner && next >= alone);
            alone = next;
        }
        assert!(owner.next(2, 1) > alone, "though it has not heard of those");
        assert!(alone.next(2, 1) > alone, "nor if it has");
        assert!(owner.next(2, 2) > owner.next(2, 1), "another life of it");
        assert!(owner.next(3, 1) > alone.next(2, 2), "another turn");
    }
}
