//! The cluster's outgoing mail, as a state machine that Raft replicates.
//!
//! A mail refers to its invoice or rate notice instead of containing it, so the queue stays small. Each mail has one
//! recipient, so a rejected address delays no other. Delivery is at least once: a sender that fails between the
//! server's acceptance and [`Change::Finish`] leaves the mail queued.

use primitives::backoff::Backoff;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The attempts after which a mail has failed. They take about five days, as RFC 5321 §4.5.4.1 recommends.
pub const MAX_ATTEMPTS: u32 = 130;
/// The most queued and failed mails that [`Change::Enqueue`] accepts.
pub const MAX_UNSENT: usize = 50_000;
/// How many sent and cancelled mails are kept.
const MAX_RETAINED_FINISHED_MAILS: usize = 10_000;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(3600));

/// What a mail contains.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Content {
    /// A short message. It is sent before documents, of which thousands may be waiting.
    Text {
        /// The subject line.
        subject: String,
        /// The plain text. It may be confidential, so it is erased when the mail is sent or cancelled.
        body: String,
    },
    /// An invoice or credit note, by its number.
    Invoice(String),
    /// A message in a mailbox.
    Voicemail {
        /// The mailbox's user.
        user: String,
        /// The message's ID.
        id: String,
    },
    /// The changes of a deck's prices.
    RateNotice {
        /// The deck's name.
        deck: String,
        /// The earliest effective time of the changes, in RFC 3339.
        since: String,
    },
}

/// A message to one recipient.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Message {
    /// Identifies the occasion. While a mail is kept, another with its key and recipient is not queued.
    pub key: String,
    /// The recipient's address.
    pub to: String,
    /// The account that the message is about.
    pub account: Option<String>,
    /// What is sent.
    pub content: Content,
}

/// The delivery status of a mail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Status {
    /// Waiting for its first or next attempt.
    Queued,
    /// Accepted by the SMTP server.
    Sent,
    /// Rejected, or out of attempts. It is kept until an operator retries or cancels it.
    Failed,
    /// Withdrawn by an operator.
    Cancelled,
}

impl Status {
    /// Whether the mail may still be sent.
    #[must_use]
    pub const fn is_open(self) -> bool {
        matches!(self, Self::Queued | Self::Failed)
    }
}

/// A message with its delivery state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mail {
    /// The position in the queue, from 1.
    pub id: u64,
    /// The message.
    pub message: Message,
    /// The status.
    pub status: Status,
    /// The attempts since it was queued, or since an operator retried it.
    pub attempts: u32,
    /// The time of the last attempt, in milliseconds since 1970.
    pub attempted_ms: Option<u64>,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

impl Mail {
    fn is_due(&self, now_ms: u64) -> bool {
        let delay = if self.attempts == 0 { Duration::ZERO } else { RETRY_BACKOFF.delay_after(self.attempts) };
        // An attempt by a node whose clock was far ahead must not hold the mail back.
        let has_waited = |at: u64| Duration::from_millis(at.abs_diff(now_ms)) >= delay;
        self.status == Status::Queued && self.attempted_ms.is_none_or(has_waited)
    }

    fn begin(&mut self, now_ms: u64) {
        (self.attempts, self.attempted_ms) = (self.attempts.saturating_add(1), Some(now_ms));
    }

    fn fail(&mut self, failure: &Failure) {
        self.error = Some(failure.error.clone());
        if failure.kind == FailureKind::Rejected || self.attempts >= MAX_ATTEMPTS {
            self.status = Status::Failed;
        }
    }
}

/// Why an attempt failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Failure {
    /// What follows from it.
    pub kind: FailureKind,
    /// The explanation for the operator.
    pub error: String,
}

/// What follows from a failed attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FailureKind {
    /// The server takes no mail at all. This counts as an attempt of every due mail, so that a wrong password is tried
    /// once per round and not once per mail.
    Unavailable,
    /// This mail is tried again.
    Deferred,
    /// This mail is not tried again.
    Rejected,
}

/// One atomic change of the queue, as stored in the Raft log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Queues all these messages, or none if the queue is full.
    Enqueue(Vec<Message>),
    /// Starts an attempt. It is committed first, so that a deposed leader sends nothing.
    Begin {
        /// The mail.
        id: u64,
        /// The sender's time, in milliseconds since 1970.
        now_ms: u64,
    },
    /// Records the result of an attempt.
    Finish {
        /// The mail.
        id: u64,
        /// The sender's time, in milliseconds since 1970.
        now_ms: u64,
        /// `None` if the server has accepted the mail.
        failure: Option<Failure>,
    },
    /// Makes one open mail due at once, or all that have an error.
    Retry(Option<u64>),
    /// Withdraws an open mail.
    Cancel(u64),
}

/// The outcome of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ChangeOutcome {
    /// The IDs of the mails to which it applied; for [`Change::Enqueue`], including those that already existed.
    Done(Vec<u64>),
    /// There would be more than [`MAX_UNSENT`] open mails. Nothing has changed.
    Full,
}

/// All open mails, and the latest closed ones.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Queue {
    /// The mails by ID.
    pub mails: BTreeMap<u64, Mail>,
}

impl Queue {
    /// The mail to send next.
    #[must_use]
    pub fn next_due(&self, now_ms: u64) -> Option<&Mail> {
        let due = self.mails.values().filter(|mail| mail.is_due(now_ms));
        due.min_by_key(|mail| {
            (!matches!(mail.message.content, Content::Text { .. } | Content::Voicemail { .. }), mail.attempts)
        })
    }

    /// Queues a message even if the queue is full, and returns its ID. This is for an invoice that is being issued.
    pub fn push(&mut self, message: Message) -> u64 {
        let id = self.mails.last_key_value().map_or(1, |(last, _)| last + 1);
        self.mails
            .insert(id, Mail { id, message, status: Status::Queued, attempts: 0, attempted_ms: None, error: None });
        id
    }

    /// Applies a change. Also returns the IDs of the mails to store or delete.
    pub fn apply(&mut self, change: &Change) -> (ChangeOutcome, Vec<u64>) {
        let is_queued = |mail: &Mail, id: &u64| mail.id == *id && mail.status == Status::Queued;
        let ids = match change {
            Change::Enqueue(messages) => match self.enqueue(messages) {
                Some(ids) => ids,
                None => return (ChangeOutcome::Full, Vec::new()),
            },
            Change::Begin { id, now_ms } => {
                self.update(|mail| mail.id == *id && mail.is_due(*now_ms), |mail| mail.begin(*now_ms))
            }
            Change::Finish { id, failure: None, .. } => {
                self.update(|mail| mail.id == *id, |mail| (mail.status, mail.error) = (Status::Sent, None))
            }
            Change::Finish { id, now_ms, failure: Some(failure) } => self.update(
                |mail| is_queued(mail, id) || (failure.kind == FailureKind::Unavailable && mail.is_due(*now_ms)),
                |mail| {
                    mail.attempts = mail.attempts.saturating_add(u32::from(mail.id != *id));
                    mail.attempted_ms = Some(*now_ms);
                    mail.fail(failure);
                },
            ),
            Change::Retry(id) => self.update(
                |mail| mail.status.is_open() && id.map_or(mail.error.is_some(), |id| mail.id == id),
                |mail| (mail.status, mail.attempts, mail.error) = (Status::Queued, 0, None),
            ),
            Change::Cancel(id) => {
                self.update(|mail| mail.id == *id && mail.status.is_open(), |mail| mail.status = Status::Cancelled)
            }
        };
        let mut changed = self.expire();
        changed.extend(&ids);
        (ChangeOutcome::Done(ids), changed)
    }

    fn enqueue(&mut self, messages: &[Message]) -> Option<Vec<u64>> {
        if self.mails.values().filter(|mail| mail.status.is_open()).count() + messages.len() > MAX_UNSENT {
            return None;
        }
        let identity = |message: &Message| (message.key.clone(), message.to.clone());
        let keys: BTreeSet<&str> = messages.iter().map(|message| &*message.key).collect();
        let related = self.mails.values().filter(|mail| keys.contains(&*mail.message.key));
        let mut known: BTreeMap<_, _> = related.map(|mail| (identity(&mail.message), mail.id)).collect();
        Some(messages.iter().map(|it| *known.entry(identity(it)).or_insert_with(|| self.push(it.clone()))).collect())
    }

    fn update(&mut self, selects: impl Fn(&Mail) -> bool, change: impl Fn(&mut Mail)) -> Vec<u64> {
        let apply = |mail: &mut Mail| {
            change(mail);
            // Closed mails outlast their mailboxes, and a release without voicemail must be able to read them.
            if let Content::Voicemail { user, .. } = &mail.message.content
                && !mail.status.is_open()
            {
                mail.message.content = Content::Text { subject: format!("Voicemail for {user}"), body: String::new() };
            }
            if let Content::Text { body, .. } = &mut mail.message.content
                && !mail.status.is_open()
            {
                *body = String::new();
            }
            mail.id
        };
        self.mails.values_mut().filter(|mail| selects(mail)).map(apply).collect()
    }

    /// Removes the oldest closed mails. The newest mail always stays, so no ID is used twice.
    fn expire(&mut self) -> Vec<u64> {
        let closed = self.mails.values().rev().filter(|mail| !mail.status.is_open());
        let expired: Vec<u64> = closed.skip(MAX_RETAINED_FINISHED_MAILS).map(|mail| mail.id).collect();
        for id in &expired {
            self.mails.remove(id);
        }
        expired
    }
}

#[cfg(test)]
mod tests;
