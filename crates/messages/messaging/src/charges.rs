//! Counts and charges an account's texts to carriers. Each is decided in the Raft log before it is sent, so the limits
//! hold across the cluster.

use crate::ChangeOutcome;
use ledger::credit::{AccountBook, AccountBooks, Day, Money};
use ledger::{EntryKind, LedgerEntry};
use schema::Account;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The most texts of one account that may await their carrier's response.
pub(crate) const MAX_PENDING_TEXTS_PER_ACCOUNT: usize = 256;

/// An account's texts to carriers on its latest day.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AccountTextUsage {
    day: Day,
    /// The segments that count against `daily_messages`.
    segments: u32,
    /// The ledger entries that can still change.
    lines: Vec<DailySegmentsAtPrice>,
    /// Newest first.
    pending: VecDeque<PendingCarrierText>,
}

/// A text whose node has not reported the result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct PendingCarrierText {
    id: u64,
    segments: u32,
    /// The ID of its [`DailySegmentsAtPrice`].
    line: u64,
    /// False once it has expired.
    is_charged: bool,
}

/// The segments of one day at one price.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct DailySegmentsAtPrice {
    /// The ID of its first text, so that a cluster restored from a backup overwrites no entry.
    id: u64,
    day: Day,
    price: Money,
    segments: u32,
}

/// A change of the balance, with the new state of the entry that itemises it.
pub(crate) type LedgerPosting = Option<(Money, LedgerEntry)>;

fn cost(price: Money, segments: u32) -> Money {
    Money(price.0.saturating_mul(segments.into()))
}

/// Credit that nodes hold for calls is not available.
fn can_pay(account: &Account, books: &AccountBooks, day: Day, amount: Money) -> bool {
    let (terms, book) = (books.terms(account), books.book(&account.name));
    let free = book.map_or(Money::ZERO, AccountBook::balance) - books.lent(&account.name);
    let spent = book.map_or(Money::ZERO, |book| book.committed_on(day));
    terms.credit.is_none_or(|credit| amount <= free + credit) && terms.daily.is_none_or(|most| spent + amount <= most)
}

impl DailySegmentsAtPrice {
    fn set(&mut self, account: &Account, segments: u32) -> LedgerPosting {
        let change = cost(self.price, self.segments) - cost(self.price, segments);
        self.segments = segments;
        let price = ledger::shown(self.price, Some(account.currency));
        let entry = LedgerEntry {
            account: account.name.clone(),
            day: self.day,
            id: format!("texts-{:x}", self.id),
            at: None,
            amount: Money::ZERO - cost(self.price, segments),
            // Older releases can read this kind of entry.
            item: EntryKind::Adjustment { reason: format!("Text messages on {}: {segments} × {price}", self.day) },
        };
        (change != Money::ZERO).then_some((change, entry))
    }
}

impl AccountTextUsage {
    pub(crate) fn charge(
        &mut self,
        account: &Account,
        books: &AccountBooks,
        (id, day, segments): (u64, Day, u32),
    ) -> Result<LedgerPosting, ChangeOutcome> {
        if self.pending.iter().any(|text| text.id == id) {
            return Ok(None);
        }
        let price = Money::of_charge(account.message_price.ok_or(ChangeOutcome::Unpriced)?);
        // Around midnight, a node whose clock is behind must not reopen yesterday's allowance.
        let day = if day.0 + 1 == self.day.0 { self.day } else { day };
        let counted = segments.saturating_add(if day == self.day { self.segments } else { 0 });
        if counted > account.daily_messages.unwrap_or(Account::DEFAULT_DAILY_MESSAGES) {
            return Err(ChangeOutcome::OverLimit);
        }
        if price > Money::ZERO && !can_pay(account, books, day, cost(price, segments)) {
            return Err(ChangeOutcome::NoCredit);
        }
        if self.pending.len() >= MAX_PENDING_TEXTS_PER_ACCOUNT {
            let expired = self.pending.iter().rposition(|text| !text.is_charged).ok_or(ChangeOutcome::Full)?;
            self.pending.remove(expired);
        }
        (self.day, self.segments) = (day, counted);
        self.lines.retain(|line| line.day == day || self.pending.iter().any(|text| text.line == line.id));
        let at = self.lines.iter().position(|line| (line.day, line.price) == (day, price)).unwrap_or_else(|| {
            self.lines.push(DailySegmentsAtPrice { id, day, price, segments: 0 });
            self.lines.len() - 1
        });
        let line = &mut self.lines[at];
        self.pending.push_front(PendingCarrierText { id, segments, line: line.id, is_charged: true });
        Ok(line.set(account, line.segments.saturating_add(segments)))
    }

    /// The IDs of the texts that are charged, and whose result is unknown.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = u64> {
        self.pending.iter().filter(|text| text.is_charged).map(|text| text.id)
    }

    /// A refunded text still counts against `daily_messages`, because a silent carrier may have sent it.
    pub(crate) fn settle(&mut self, account: &Account, id: u64, is_sent: bool) -> LedgerPosting {
        let posting = self.set_charged(account, id, is_sent);
        self.pending.retain(|text| text.id != id);
        posting
    }

    /// Refunds a pending text, or charges it again.
    pub(crate) fn set_charged(&mut self, account: &Account, id: u64, is_charged: bool) -> LedgerPosting {
        let text = self.pending.iter_mut().find(|text| text.id == id && text.is_charged != is_charged)?;
        let line = self.lines.iter_mut().find(|line| line.id == text.line)?;
        text.is_charged = is_charged;
        let change = if is_charged { u32::saturating_add } else { u32::saturating_sub };
        line.set(account, change(line.segments, text.segments))
    }
}
