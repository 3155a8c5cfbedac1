//! The index of voicemail, as a state machine that Raft replicates.
//!
//! Audio is stored first, outside Raft and with an [`RecordingDestination`]. From that alone, any node can tell whether
//! a recording has yet to be delivered or may be deleted, so neither depends on the call, its node or a clock. Every
//! [`Change`] can be repeated.

use primitives::clock::{DAY_MS, Wall};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The wrong PINs that a mailbox allows within 24 hours.
pub const MAX_PIN_FAILURES: usize = 6;
/// How many deletions a mailbox remembers. It exceeds the largest quota.
const MAX_TOMBSTONES: usize = 256;

/// The ID of the call that made the recording `id`; `None` unless that has the form `SHARD.EPOCH.CALL.NUMBER`.
#[must_use]
pub fn call_of(id: &str) -> Option<&str> {
    id.rsplit_once('.').map(|(call, _)| call).filter(|call| call.split('.').count() == 3)
}

/// Where a recording belongs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RecordingDestination {
    /// The ID of the cluster to which `since` and `deletions` refer.
    pub cluster: String,
    /// The mailbox's user.
    pub user: String,
    /// [`Mailbox::since`].
    pub since: u64,
    /// [`Mailbox::created`].
    pub created: Wall,
    /// [`Mailbox::deletions`], at some time before the recording began.
    pub deletions: u64,
    /// It is a greeting rather than a message.
    pub is_greeting: bool,
    /// It comes from a backup, and is not mailed again.
    pub is_restored: bool,
    /// When the recording began.
    pub received: Wall,
    /// The caller ID; empty if it is withheld.
    pub caller: String,
}

/// A message or greeting.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Message {
    /// The key of its audio; see [`call_of`].
    pub id: String,
    /// When the recording began.
    pub received: Wall,
    /// The caller ID; empty if it is withheld.
    pub caller: String,
    /// The length of its audio.
    pub duration_ms: u32,
    /// It is no longer new.
    pub is_heard: bool,
}

/// The mailbox of one SIP user.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Mailbox {
    /// The revision of the tables that created it, which tells it from earlier mailboxes of the same name.
    pub since: u64,
    /// The time of that revision, by which it is recognised after the cluster has got another ID.
    pub created: Wall,
    /// The messages, oldest first.
    pub messages: Vec<Message>,
    /// The owner's greeting.
    pub greeting: Option<Message>,
    /// How many recordings have been deleted from it.
    pub deletions: u64,
    /// Hashes of the IDs of the last ones.
    tombstones: VecDeque<u64>,
    /// The ID and time of each PIN entry that is not known to be right.
    guesses: Vec<(String, Wall)>,
}

/// One atomic change of a mailbox, as stored in the Raft log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Change {
    /// The mailbox's user.
    pub user: String,
    /// [`Mailbox::since`]. The change has no effect on another mailbox.
    pub since: u64,
    /// What is changed.
    pub operation: Operation,
}

/// See [`Change`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Adds a recording unless it was deleted, or lengthens it. The quota is checked before the caller speaks.
    Deliver(RecordingDestination, Message),
    /// Sets [`Message::is_heard`] of the message with this ID.
    Mark(String, bool),
    /// Deletes the messages or the greeting with these IDs.
    Delete(Vec<String>),
    /// Counts a PIN entry with this ID, unless the mailbox is locked. The PIN is compared only afterwards, so that
    /// parallel calls get no further guesses.
    Guess(String, Wall),
    /// Takes back the count of an entry that was right.
    Acquit(String),
}

/// What is to become of stored audio.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AudioDisposition {
    /// It is in its mailbox.
    Delivered,
    /// It has yet to be delivered.
    Pending,
    /// It has been deleted, or its mailbox has.
    Deleted,
}

impl Mailbox {
    /// An empty mailbox that the revision `since` creates.
    #[must_use]
    pub fn new(since: u64, created: Wall) -> Self {
        Self { since, created, ..Self::default() }
    }

    /// Addresses an envelope to this mailbox in `cluster`.
    #[must_use]
    pub fn address(&self, cluster: &str, envelope: RecordingDestination) -> RecordingDestination {
        RecordingDestination {
            cluster: cluster.to_owned(),
            since: self.since,
            created: self.created,
            deletions: self.deletions,
            ..envelope
        }
    }

    /// The numbers of new and of heard messages.
    #[must_use]
    pub fn counts(&self) -> (u32, u32) {
        let heard = self.messages.iter().filter(|message| message.is_heard).count();
        ((self.messages.len() - heard) as u32, heard as u32)
    }

    /// The messages and the greeting.
    pub fn recordings(&self) -> impl Iterator<Item = &Message> {
        self.messages.iter().chain(&self.greeting)
    }

    /// The message or greeting with this ID.
    #[must_use]
    pub fn find(&self, id: &str) -> Option<&Message> {
        self.recordings().find(|message| message.id == id)
    }

    /// Whether no PIN is accepted at the time `now`.
    #[must_use]
    pub fn is_locked(&self, now: Wall) -> bool {
        self.guesses.iter().filter(|(_, at)| at.0.abs_diff(now.0) < DAY_MS).count() >= MAX_PIN_FAILURES
    }

    /// Whether [`Operation::Guess`] has counted the entry `id`, which may therefore be compared.
    #[must_use]
    pub fn has_counted(&self, id: &str) -> bool {
        self.guesses.iter().any(|(known, _)| known == id)
    }

    /// Forgets the wrong PINs.
    pub fn unlock(&mut self) {
        self.guesses.clear();
    }

    /// Applies an operation.
    pub fn apply(&mut self, operation: &Operation) {
        match operation {
            Operation::Deliver(envelope, message) => self.deliver(envelope, message),
            Operation::Mark(id, is_heard) => {
                self.messages.iter_mut().filter(|it| it.id == *id).for_each(|it| it.is_heard = *is_heard);
            }
            Operation::Delete(ids) => ids.iter().for_each(|id| self.delete(id)),
            Operation::Guess(id, now) if self.is_locked(*now) || self.has_counted(id) => {}
            Operation::Guess(id, now) => {
                self.guesses.retain(|(_, at)| at.0.abs_diff(now.0) < DAY_MS);
                self.guesses.push((id.clone(), *now));
            }
            Operation::Acquit(id) => self.guesses.retain(|(known, _)| known != id),
        }
    }

    fn fate(&self, id: &str, envelope: &RecordingDestination) -> AudioDisposition {
        let is_forgotten = self.deletions.saturating_sub(envelope.deletions) > MAX_TOMBSTONES as u64;
        match self.find(id) {
            Some(_) => AudioDisposition::Delivered,
            None if envelope.since != self.since || is_forgotten || self.tombstones.contains(&hash(id)) => {
                AudioDisposition::Deleted
            }
            None => AudioDisposition::Pending,
        }
    }

    fn deliver(&mut self, envelope: &RecordingDestination, new: &Message) {
        match self.fate(&new.id, envelope) {
            AudioDisposition::Deleted => {}
            AudioDisposition::Delivered => {
                for known in self.messages.iter_mut().chain(&mut self.greeting).filter(|it| it.id == new.id) {
                    // The rest has turned up after a partition, so the owner has not heard all of it.
                    if new.duration_ms > known.duration_ms {
                        (known.duration_ms, known.is_heard) = (new.duration_ms, false);
                    }
                }
            }
            AudioDisposition::Pending if envelope.is_greeting => {
                let is_outdated = self.greeting.as_ref().is_some_and(|it| it.received > new.received);
                let dropped = if is_outdated { Some(new.clone()) } else { self.greeting.replace(new.clone()) };
                dropped.iter().for_each(|greeting| self.bury(&greeting.id));
            }
            AudioDisposition::Pending => {
                let place = self.messages.partition_point(|it| it.received <= new.received);
                self.messages.insert(place, new.clone());
            }
        }
    }

    fn delete(&mut self, id: &str) {
        if self.find(id).is_some() {
            self.messages.retain(|it| it.id != id);
            self.greeting.take_if(|it| it.id == id);
            self.bury(id);
        }
    }

    fn bury(&mut self, id: &str) {
        if self.tombstones.len() == MAX_TOMBSTONES {
            self.tombstones.pop_front();
        }
        self.tombstones.push_back(hash(id));
        self.deletions += 1;
    }
}

/// FNV-1a. It is part of the stored format.
fn hash(id: &str) -> u64 {
    id.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// All mailboxes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VoicemailIndex {
    /// The revision of the tables whose users have these mailboxes.
    pub revision: u64,
    /// The mailboxes by user.
    pub mailboxes: BTreeMap<String, Mailbox>,
}

impl VoicemailIndex {
    /// What is to become of the recording `id` of this cluster. An index that lags behind deletes nothing too early.
    #[must_use]
    pub fn fate(&self, id: &str, envelope: &RecordingDestination) -> AudioDisposition {
        if self.revision < envelope.since {
            return AudioDisposition::Pending;
        }
        self.mailboxes.get(&envelope.user).map_or(AudioDisposition::Deleted, |mailbox| mailbox.fate(id, envelope))
    }
}

#[cfg(test)]
mod tests;
