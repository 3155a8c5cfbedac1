//! Computes what another history has charged for calls since it parted from this node's.
//!
//! The ledger has only each account's total. So the totals at the fork are found by subtracting the later postings in
//! the Raft log. That of the reverted side normally reaches back so far.

use crate::lineage::Lineage;
use crate::raft::LoggedPostings;
use ledger::Ledger;
use ledger::credit::Money;
use schema::Name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

type ChargesByAccount = BTreeMap<Name, Money>;

/// One node's call charges.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CallCharges {
    lineage: Lineage,
    totals: ChargesByAccount,
    /// For each mark of the lineage that is still in the log, the charges from there to the next one.
    after_marks: BTreeMap<u64, ChargesByAccount>,
}

impl CallCharges {
    pub(super) fn collect(lineage: &Lineage, log: LoggedPostings, ledger: &Ledger) -> Self {
        let logged_marks = lineage.indexes().filter(|index| *index >= log.first_index);
        let mut after_marks: BTreeMap<u64, ChargesByAccount> = logged_marks.map(|at| (at, BTreeMap::new())).collect();
        // The postings that took effect form a chain that ends at the ledger's cursor.
        let mut cursors = BTreeMap::new();
        for (index, posting) in log.postings.into_iter().rev() {
            let cursor = cursors.entry(posting.outbox).or_insert_with(|| ledger.place(posting.outbox));
            if *cursor != Some(posting.until) {
                continue;
            }
            *cursor = posting.after;
            let Some((_, charges)) = after_marks.range_mut(..index).next_back() else { break };
            for charge in posting.charges {
                *charges.entry(charge.account).or_default() += charge.amount;
            }
        }
        let totals = ledger.books().all().map(|(account, book)| (account.clone(), book.charged())).collect();
        Self { lineage: lineage.clone(), totals, after_marks }
    }

    /// What this node has charged since its history parted from `other`'s; `None` if neither log tells.
    pub(super) fn since_fork_from(&self, other: &Self) -> Option<ChargesByAccount> {
        let fork = self.lineage.find_fork(&other.lineage)?;
        let at_fork = self.find_totals_at(fork).or_else(|| other.find_totals_at(fork))?;
        let mut charges = self.totals.clone();
        for (account, amount) in &mut charges {
            *amount -= at_fork.get(account).copied().unwrap_or_default();
        }
        charges.retain(|_, amount| *amount != Money::ZERO);
        Some(charges)
    }

    fn find_totals_at(&self, mark: u64) -> Option<ChargesByAccount> {
        if !self.after_marks.contains_key(&mark) {
            return None;
        }
        let mut totals = self.totals.clone();
        for (account, amount) in self.after_marks.range(mark..).flat_map(|(_, charges)| charges) {
            *totals.entry(account.clone()).or_default() -= *amount;
        }
        Some(totals)
    }
}
