//! What a member has that an operator may want to enter again, and its comparison with this node's state.

use super::call_charges::CallCharges;
use crate::history::RevisionInfo;
use crate::replica::Replica;
use crate::{Revision, TableStoreError};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use ledger::credit::Money;
use ledger::{BillingRecord, Payment};
use placement::{Cluster, NodeId};
use schema::Name;
use serde::{Deserialize, Serialize};
use side_state::LedgerBackup;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read as _};

/// The changed rows of the newest revisions that are shown. The saved file has the others.
const MAX_REPORTED_ROWS: u64 = 2_000;
/// The newest payments that are compared. A report must fit in one message.
const MAX_REPORTED_PAYMENTS: usize = 10_000;
const MAX_REPORT_JSON_BYTES: u64 = 64 << 20;

/// A member's state, as far as it is compared.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct HistoryReport {
    pub(super) cluster: Cluster,
    pub(super) saved_in: Option<String>,
    /// The oldest first.
    revisions: Vec<RevisionWithChanges>,
    payments: Vec<Payment>,
    invoices: BTreeSet<IssuedNumber>,
    balances: Vec<(Name, Money)>,
    charges: CallCharges,
}

/// The number of an invoice or credit note. Both sides may have issued it, for different content.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct IssuedNumber {
    number: String,
    account: Name,
    checksum: u32,
}

/// A revision of another history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RevisionWithChanges {
    /// Its number, time and author.
    pub info: RevisionInfo,
    /// Its diff; empty if it or the later revisions are large.
    pub lines: Vec<String>,
}

/// An account whose balance differs between two histories.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalanceDifference {
    /// The account's name.
    pub account: Name,
    /// The balance on this node; `None` if it has none.
    pub kept: Option<Money>,
    /// The balance on the other node.
    pub other: Money,
}

/// What another member has and this node lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryDifference {
    /// The other member.
    pub node: NodeId,
    /// The backup of its state, on its own host; `None` in a dry run.
    pub saved_in: Option<String>,
    /// Its changes of the tables, the oldest first.
    pub revisions: Vec<RevisionWithChanges>,
    /// Its payments and corrections, the newest first.
    pub payments: Vec<Payment>,
    /// The numbers of its invoices and credit notes, with their accounts.
    pub invoices: Vec<(String, Name)>,
    /// What it has charged each account for calls since the histories parted; `None` if that is no longer known.
    pub call_charges: Option<BTreeMap<Name, Money>>,
    /// The balances that differ, which also shows calls and fees.
    pub balances: Vec<BalanceDifference>,
}

impl HistoryDifference {
    /// Whether it has changes of an operator.
    pub(super) const fn has_changes(&self) -> bool {
        !self.revisions.is_empty() || !self.payments.is_empty() || !self.invoices.is_empty()
    }
}

impl HistoryReport {
    /// Describes this node's state. Blocks.
    pub(super) fn collect(
        replica: &Replica,
        ledger: &LedgerBackup,
        charges: CallCharges,
    ) -> Result<Self, TableStoreError> {
        let diffs = replica.recent_diffs(MAX_REPORTED_ROWS)?;
        let mut lines: BTreeMap<Revision, Vec<String>> =
            diffs.into_iter().map(|(info, lines)| (info.revision, lines)).collect();
        let mut revisions = Vec::new();
        for info in replica.publisher.history() {
            let lines = lines.remove(&info.revision).unwrap_or_default();
            revisions.push(RevisionWithChanges { info, lines });
        }
        Ok(Self {
            cluster: Cluster::clone(&replica.publisher.cluster()),
            saved_in: None,
            revisions,
            payments: ledger.payments.iter().take(MAX_REPORTED_PAYMENTS).cloned().collect(),
            invoices: list_issued_numbers(&ledger.billing),
            balances: ledger.accounts.clone(),
            charges,
        })
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let json = serde_json::to_vec(self)?;
        let mut compressor = GzEncoder::new(Vec::new(), Compression::default());
        io::Write::write_all(&mut compressor, &json)?;
        compressor.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_reader(BufReader::new(GzDecoder::new(bytes).take(MAX_REPORT_JSON_BYTES)))
    }

    pub(super) fn newest_revision(&self) -> Revision {
        self.revisions.last().map_or(0, |revision| revision.info.revision)
    }

    /// Leaves out what this node has too.
    pub(super) fn subtract(
        self,
        node: NodeId,
        history: &[RevisionInfo],
        ledger: &LedgerBackup,
        charges: &CallCharges,
    ) -> HistoryDifference {
        let call_charges = self.charges.since_fork_from(charges);
        let mut revisions = self.revisions;
        let is_shared = |theirs: &RevisionWithChanges| {
            history.iter().any(|own| own.revision == theirs.info.revision && own.at == theirs.info.at)
        };
        if let Some(last_shared) = revisions.iter().rposition(is_shared) {
            revisions.drain(..=last_shared);
        }

        let own_payments: BTreeSet<_> = ledger.payments.iter().map(identify_payment).collect();
        let mut payments = self.payments;
        payments.retain(|payment| !own_payments.contains(&identify_payment(payment)));

        let own_invoices = list_issued_numbers(&ledger.billing);
        let invoices = self.invoices.difference(&own_invoices);
        let invoices = invoices.map(|issued| (issued.number.clone(), issued.account.clone())).collect();

        let own_balances: BTreeMap<Name, Money> = ledger.accounts.iter().cloned().collect();
        let mut balances = Vec::new();
        for (account, other) in self.balances {
            let kept = own_balances.get(&account).copied();
            if kept != Some(other) {
                balances.push(BalanceDifference { account, kept, other });
            }
        }
        HistoryDifference { node, saved_in: self.saved_in, revisions, payments, invoices, call_charges, balances }
    }
}

/// A payment that was entered on both sides has different times.
fn identify_payment(payment: &Payment) -> (&str, &str, Money) {
    (&payment.account, &payment.reference, payment.amount)
}

fn list_issued_numbers(records: &[BillingRecord]) -> BTreeSet<IssuedNumber> {
    let issued = |record: &BillingRecord| {
        let checksum = crc32fast::hash(record.body.as_bytes());
        Some(IssuedNumber { number: record.number()?, account: record.account.clone(), checksum })
    };
    records.iter().filter_map(issued).collect()
}
