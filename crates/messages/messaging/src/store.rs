//! The replicated state and its changes. A change may be repeated, because a request is resent to a new Raft leader.

use crate::{AccountTextUsage, ChangeOutcome, MAX_TEXT_BYTES, MwiSummary, Text};
use ledger::LedgerEntry;
use ledger::credit::{AccountBooks, Day, Money};
use schema::{Name, Tables};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most texts that wait for one user.
pub(crate) const MAX_STORED_TEXTS_PER_USER: usize = 100;
/// The most bytes of one account's texts, so that no customer fills the store.
const MAX_TEXT_BYTES_PER_ACCOUNT: usize = 1 << 20;
/// The most bytes of all texts. Every node holds them in memory.
const MAX_TOTAL_TEXT_BYTES: usize = 128 << 20;
/// What a text takes besides its [`Text::size`].
const STORED_TEXT_OVERHEAD_BYTES: usize = 256;

/// One atomic change, as stored in the Raft log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Keeps a text until it is deleted. Nothing is ever evicted for it.
    Store(Box<Text>),
    /// Deletes a text that was delivered or withdrawn.
    Delete {
        /// The recipient.
        user: Name,
        /// The [`Text::id`].
        id: u64,
    },
    /// Records what an external voicemail server reports for a user.
    Relay {
        /// The owner of the mailbox.
        user: Name,
        /// Its messages.
        summary: MwiSummary,
    },
    /// Counts and charges a text before it is sent to a carrier.
    Charge {
        /// The payer.
        account: Name,
        /// A random ID.
        id: u64,
        /// Today, in the account's time zone.
        day: Day,
        /// Its [`crate::sms_segments`].
        segments: u32,
    },
    /// Concludes a [`Self::Charge`].
    Settle {
        /// The payer.
        account: Name,
        /// The ID of the charge.
        id: u64,
        /// Whether a carrier has accepted the text. If not, its price is refunded.
        is_sent: bool,
    },
    /// Refunds a [`Self::Charge`] whose node has not settled it in time. A late [`Self::Settle`] still decides.
    Expire {
        /// The payer.
        account: Name,
        /// The ID of the charge.
        id: u64,
    },
}

/// Something new for a user's phones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PhoneUpdateNotice {
    /// A text is waiting.
    Text(Name),
    /// The number of voice messages has changed.
    Mailbox(Name),
}

/// Identifies a [`StoreRecord`]. `Display` writes its key on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreRecordKey {
    /// A user, and the position among its texts.
    Text(Name, u64),
    /// A user.
    Relayed(Name),
    /// An account.
    Usage(Name),
}

impl fmt::Display for StoreRecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(user, position) => write!(f, "t{user}\0{position}"),
            Self::Relayed(user) => write!(f, "r{user}"),
            Self::Usage(account) => write!(f, "u{account}"),
        }
    }
}

/// A part of the store that is written as one value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StoreRecord {
    /// A text with its position.
    Text(u64, Text),
    /// A user's mailbox on an external server.
    Relayed(Name, MwiSummary),
    /// An account's texts to carriers.
    Usage(Name, AccountTextUsage),
}

/// What follows from a change.
#[derive(Debug, Default)]
pub struct ChangeEffects {
    /// The record to write or delete.
    pub key: Option<StoreRecordKey>,
    /// What to add to a balance in the same write, and the entry that itemises it.
    pub posting: Option<(Money, LedgerEntry)>,
    /// Whose phones to update.
    pub notice: Option<PhoneUpdateNotice>,
}

/// The state, which is identical on every node after the same changes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Store {
    texts: BTreeMap<Name, BTreeMap<u64, Text>>,
    bytes: usize,
    account_bytes: BTreeMap<Option<Name>, usize>,
    relayed: BTreeMap<Name, MwiSummary>,
    usage: BTreeMap<Name, AccountTextUsage>,
}

impl Store {
    /// The texts that wait for a user, oldest first.
    pub fn texts<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Text> + use<'a> {
        self.texts.get(user).into_iter().flat_map(BTreeMap::values)
    }

    /// The texts of all users.
    pub fn all_texts(&self) -> impl Iterator<Item = &Text> {
        self.texts.values().flat_map(BTreeMap::values)
    }

    /// The account and ID of each [`Change::Charge`] that is neither settled nor expired.
    #[must_use]
    pub fn unsettled(&self) -> BTreeSet<(Name, u64)> {
        self.usage.iter().flat_map(|(account, usage)| usage.unsettled().map(move |id| (account.clone(), id))).collect()
    }

    /// What an external voicemail server last reported for a user.
    #[must_use]
    pub fn relayed(&self, user: &str) -> Option<MwiSummary> {
        self.relayed.get(user).copied()
    }

    /// Applies a change, given the tables and balances at that point in the log.
    ///
    /// # Errors
    /// Any [`ChangeOutcome`] but `Done`.
    pub fn apply(
        &mut self,
        change: &Change,
        tables: &Tables,
        books: &AccountBooks,
    ) -> Result<ChangeEffects, ChangeOutcome> {
        let account_row = |name: &Name| tables.accounts().get(name).ok_or(ChangeOutcome::NotFound);
        Ok(match change {
            Change::Store(text) if !has_recipient(text, tables) => return Err(ChangeOutcome::NotFound),
            Change::Store(text) => ChangeEffects {
                key: self.push(text)?,
                notice: Some(PhoneUpdateNotice::Text(text.user.clone())),
                posting: None,
            },
            Change::Delete { user, id } => {
                let found = self.texts.get(user).into_iter().flatten().find(|(_, text)| text.id == *id);
                let key = found.map(|(position, _)| StoreRecordKey::Text(user.clone(), *position));
                key.iter().for_each(|key| self.remove(key));
                ChangeEffects { key, ..ChangeEffects::default() }
            }
            Change::Relay { user, .. } if !tables.users().contains_key(user) => return Err(ChangeOutcome::NotFound),
            Change::Relay { user, summary } => {
                let changed = (self.relayed.insert(user.clone(), *summary) != Some(*summary)).then(|| user.clone());
                ChangeEffects {
                    key: changed.clone().map(StoreRecordKey::Relayed),
                    notice: changed.map(PhoneUpdateNotice::Mailbox),
                    posting: None,
                }
            }
            Change::Charge { account, id, day, segments } => {
                let mut usage = self.usage.get(account).cloned().unwrap_or_default();
                let posting = usage.charge(account_row(account)?, books, (*id, *day, *segments))?;
                self.usage.insert(account.clone(), usage);
                ChangeEffects { key: Some(StoreRecordKey::Usage(account.clone())), posting, notice: None }
            }
            Change::Expire { account, id } => {
                let usage = self.usage.get_mut(account).ok_or(ChangeOutcome::NotFound)?;
                let posting = usage.set_charged(account_row(account)?, *id, false);
                ChangeEffects { key: Some(StoreRecordKey::Usage(account.clone())), posting, notice: None }
            }
            Change::Settle { account, id, is_sent } => {
                let usage = self.usage.get_mut(account).ok_or(ChangeOutcome::NotFound)?;
                let posting = usage.settle(account_row(account)?, *id, *is_sent);
                ChangeEffects { key: Some(StoreRecordKey::Usage(account.clone())), posting, notice: None }
            }
        })
    }

    fn push(&mut self, text: &Text) -> Result<Option<StoreRecordKey>, ChangeOutcome> {
        if text.size() > MAX_TEXT_BYTES {
            return Err(ChangeOutcome::TooLarge);
        }
        if self.texts(&text.user).any(|known| known.id == text.id) {
            return Ok(None);
        }
        let (bytes, of_account) = (weight(text), self.account_bytes.get(&text.account).copied().unwrap_or(0));
        let has_room = of_account + bytes <= MAX_TEXT_BYTES_PER_ACCOUNT && self.bytes + bytes <= MAX_TOTAL_TEXT_BYTES;
        if !has_room || self.texts(&text.user).count() >= MAX_STORED_TEXTS_PER_USER {
            return Err(ChangeOutcome::Full);
        }
        let position = self.texts.get(&text.user).and_then(BTreeMap::last_key_value).map_or(0, |(last, _)| last + 1);
        self.insert(StoreRecord::Text(position, text.clone()));
        Ok(Some(StoreRecordKey::Text(text.user.clone(), position)))
    }

    /// Removes what belongs to deleted users and accounts, so that the next owner of a name does not inherit it.
    pub fn prune(&mut self, tables: &Tables) -> Vec<StoreRecordKey> {
        let is_orphaned = |texts: &&BTreeMap<u64, Text>| texts.values().take(1).any(|it| !has_recipient(it, tables));
        let texts = self.texts.values().filter(is_orphaned).flatten();
        let mut keys: Vec<StoreRecordKey> =
            texts.map(|(position, text)| StoreRecordKey::Text(text.user.clone(), *position)).collect();
        keys.extend(
            self.relayed.keys().filter(|it| !tables.users().contains_key(*it)).cloned().map(StoreRecordKey::Relayed),
        );
        keys.extend(
            self.usage.keys().filter(|it| !tables.accounts().contains_key(*it)).cloned().map(StoreRecordKey::Usage),
        );
        keys.iter().for_each(|key| self.remove(key));
        keys
    }

    /// The value to write for a key; `None` if it is deleted.
    #[must_use]
    pub fn record(&self, key: &StoreRecordKey) -> Option<StoreRecord> {
        Some(match key {
            StoreRecordKey::Text(user, position) => {
                StoreRecord::Text(*position, self.texts.get(user)?.get(position)?.clone())
            }
            StoreRecordKey::Relayed(user) => StoreRecord::Relayed(user.clone(), self.relayed(user)?),
            StoreRecordKey::Usage(account) => StoreRecord::Usage(account.clone(), self.usage.get(account)?.clone()),
        })
    }

    /// Adds a value that was read from disk.
    pub fn insert(&mut self, record: StoreRecord) {
        match record {
            StoreRecord::Text(position, text) => {
                self.bytes += weight(&text);
                *self.account_bytes.entry(text.account.clone()).or_default() += weight(&text);
                self.texts.entry(text.user.clone()).or_default().insert(position, text);
            }
            StoreRecord::Relayed(user, summary) => _ = self.relayed.insert(user, summary),
            StoreRecord::Usage(account, usage) => _ = self.usage.insert(account, usage),
        }
    }

    fn remove(&mut self, key: &StoreRecordKey) {
        match key {
            StoreRecordKey::Text(user, position) => {
                let Some(text) = self.texts.get_mut(user).and_then(|texts| texts.remove(position)) else { return };
                if self.texts(user).next().is_none() {
                    self.texts.remove(user);
                }
                self.bytes -= weight(&text);
                let left = self.account_bytes.remove(&text.account).map(|bytes| bytes - weight(&text));
                self.account_bytes.extend(left.filter(|left| *left > 0).map(|left| (text.account, left)));
            }
            StoreRecordKey::Relayed(user) => _ = self.relayed.remove(user),
            StoreRecordKey::Usage(account) => _ = self.usage.remove(account),
        }
    }
}

fn weight(text: &Text) -> usize {
    text.size() + STORED_TEXT_OVERHEAD_BYTES
}

fn has_recipient(text: &Text, tables: &Tables) -> bool {
    tables.users().get(&text.user).is_some_and(|user| user.account == text.account)
}
