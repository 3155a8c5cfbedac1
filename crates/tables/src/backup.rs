//! The tables of one revision as one file: a head, a line a row in the words of the store, and an end that says how many rows there
//! are and what their SHA-256 is. Nothing of a file that is not whole is taken.
//!
//! The ledger stands in the head, where versions without one pass over it. What is too long for that follows in lines of its own.
//!
//! A later version reads what an earlier one wrote; the format's number rises when it could not.

use crate::store::count;
use crate::{Revision, limits};
use credit::Money;
use ledger::{Change, Payment};
use model::{Name, Row, Tables};
use routing::View;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The newest format that is read: with more of the ledger behind the head. It is written only where there is more.
const FORMAT: u32 = 2;
/// The format with all of the ledger in the head.
const SHORT: u32 = 1;
/// The longest line: a row, and what says which it is.
const LINE_MAX: usize = limits::ROW + (1 << 20);
/// Bytes that are handed over at a time.
const PIECE: usize = 256 << 10;
/// Bytes of accounts in a line, and of payments.
const PART: usize = LINE_MAX / 4;
/// Bytes of payments that are entered together.
const ENTERED: usize = 1 << 20;

/// The first line of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Head {
    /// The format of the lines.
    pub tandem_backup: u32,
    /// The cluster that it is of.
    pub cluster: String,
    /// The revision that it shows.
    pub revision: Revision,
    /// When it was made, RFC 3339.
    pub made: String,
    /// The ledger then: in the file its first part.
    #[serde(default, skip_serializing_if = "Statement::is_empty")]
    pub ledger: Statement,
}

/// The ledger as a backup keeps it: enough to have the same balances and references in another cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Statement {
    /// Each account with its balance.
    pub accounts: Vec<(Name, Money)>,
    /// Payments and corrections, the newest first.
    pub payments: Vec<Payment>,
}

impl Statement {
    /// Payments in a backup: older ones are only there to be known again.
    pub(crate) const PAYMENTS: usize = 50_000;

    fn is_empty(&self) -> bool {
        self.accounts.is_empty() && self.payments.is_empty()
    }

    /// In parts of which each fits into a line.
    fn parts(self) -> Vec<Self> {
        let mut accounts = limits::portions(self.accounts, PART).into_iter();
        let mut payments = limits::portions(self.payments, PART).into_iter();
        let next = || match (accounts.next(), payments.next()) {
            (None, None) => None,
            (accounts, payments) => {
                Some(Self { accounts: accounts.unwrap_or_default(), payments: payments.unwrap_or_default() })
            }
        };
        std::iter::from_fn(next).collect()
    }

    /// What leads from a ledger that has nothing but `opening` balances to this one, in as many steps as it takes; each may be made again.
    #[must_use]
    pub fn changes_from(&self, cluster: &str, at: u64, opening: impl Fn(&str) -> Money) -> Vec<Change> {
        let payments = limits::portions(self.payments_from(cluster, at, opening), ENTERED);
        payments.into_iter().map(Change::Restore).collect()
    }

    /// The payments with their references, and a correction for all that calls had cost. Its reference is that of the cluster, so that a second
    /// backup of it corrects nothing again. Where nothing is to be corrected nothing is entered: a payment, of whatever amount, holds a prepaid
    /// account to its balance, and some have none.
    fn payments_from(&self, cluster: &str, at: u64, opening: impl Fn(&str) -> Money) -> Vec<Payment> {
        let mut paid = BTreeMap::<&str, Money>::new();
        self.payments.iter().for_each(|payment| *paid.entry(&payment.account).or_default() += payment.amount);
        let corrections = self.accounts.iter().map(|(account, balance)| Payment {
            account: account.clone(),
            reference: format!("backup of cluster {cluster}"),
            amount: *balance - opening(account) - paid.get(&**account).copied().unwrap_or_default(),
            at,
            who: String::new(),
            correction: "what calls had cost when the backup was made".to_owned(),
            request: 0,
        });
        corrections.filter(|payment| payment.amount != Money::ZERO).chain(self.payments.iter().cloned()).collect()
    }
}

/// What did not fit into the head.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct More {
    ledger: Statement,
}

/// The last line.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct End {
    rows: u64,
    sha256: String,
}

/// Writes a backup piece by piece. `take` answers whether it wants more; if not, the file is not whole, and says so by its lack of
/// an end.
pub fn write(view: &View, cluster: &str, made: &str, ledger: Statement, mut take: impl FnMut(Vec<u8>) -> bool) {
    let (cluster, made, mut parts) = (cluster.to_owned(), made.to_owned(), ledger.parts().into_iter());
    let ledger = parts.next().unwrap_or_default();
    let tandem_backup = if parts.len() == 0 { SHORT } else { FORMAT };
    let head = Head { tandem_backup, cluster, revision: view.revision, made, ledger };
    let (mut sum, mut piece, rows) = (Sha256::new(), Vec::new(), count(view.tables()));
    let more = parts.map(|ledger| line(&More { ledger }));
    for next in std::iter::once(line(&head)).chain(more).chain(view.tables().rows().map(|row| line(&row))) {
        piece.extend(next);
        if piece.len() >= PIECE {
            sum.update(&piece);
            if !take(std::mem::take(&mut piece)) {
                return;
            }
        }
    }
    sum.update(&piece);
    piece.extend(line(&End { rows, sha256: hex(&sum.finalize()) }));
    take(piece);
}

fn line(what: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(what).expect("rows have no map whose keys are no text");
    line.push(b'\n');
    line
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// What a whole backup holds.
#[derive(Debug)]
pub struct Backup {
    /// Its first line.
    pub head: Head,
    /// Its rows. Whether they fit each other is not looked at.
    pub tables: Tables,
    /// How many there are.
    pub rows: u64,
}

/// Reads a backup as it comes.
#[derive(Default)]
pub struct Reader {
    /// The begin of a line.
    rest: Vec<u8>,
    line: u64,
    sum: Sha256,
    head: Option<Head>,
    tables: Tables,
    rows: u64,
    end: bool,
    fault: Option<String>,
}

impl Reader {
    /// Takes the next piece of the file.
    pub fn feed(&mut self, mut bytes: &[u8]) {
        while let Some(at) = bytes.iter().position(|byte| *byte == b'\n') {
            let (mut whole, rest) = (std::mem::take(&mut self.rest), &bytes[at + 1..]);
            whole.extend_from_slice(&bytes[..=at]);
            bytes = rest;
            self.take(&whole);
            if self.is_hopeless() {
                return;
            }
        }
        self.rest.extend_from_slice(bytes);
        if self.rest.len() > LINE_MAX {
            self.fail("is too long for a line of a backup");
        }
    }

    /// Whether nothing that could still come makes it a backup.
    #[must_use]
    pub const fn is_hopeless(&self) -> bool {
        self.fault.is_some()
    }

    /// The backup, after its last piece.
    ///
    /// # Errors
    /// What is wrong with the file, beginning with the line.
    pub fn finish(mut self) -> Result<Backup, String> {
        if !self.end && self.fault.is_none() {
            self.line += 1;
            self.fail(if self.head.is_some() {
                "the end is missing: the file is truncated"
            } else {
                "is not a backup"
            });
        } else if !self.rest.is_empty() {
            self.line += 1;
            self.fail("follows the end marker");
        }
        if self.fault.is_none() && count(&self.tables) != self.rows {
            self.fault = Some("a row appears twice, or a route or rate has no plan or deck".to_owned());
        }
        match (self.fault, self.head) {
            (None, Some(head)) => Ok(Backup { head, tables: self.tables, rows: self.rows }),
            (Some(fault), _) => Err(fault),
            (None, None) => Err("line 1: is not a backup".to_owned()),
        }
    }

    fn fail(&mut self, what: &str) {
        let at = self.line;
        self.fault.get_or_insert_with(|| format!("line {at}: {what}"));
    }

    fn take(&mut self, line: &[u8]) {
        self.line += 1;
        if self.end {
            return self.fail("follows the end marker");
        }
        let Some(head) = &mut self.head else { return self.begin(line) };
        if let Ok(row) = serde_json::from_slice::<Row>(line) {
            self.sum.update(line);
            self.tables.put(row);
            self.rows += 1;
            return;
        }
        if let Ok(More { ledger }) = serde_json::from_slice(line) {
            self.sum.update(line);
            head.ledger.accounts.extend(ledger.accounts);
            head.ledger.payments.extend(ledger.payments);
            return;
        }
        match serde_json::from_slice::<End>(line) {
            Ok(end) => self.close(&end),
            Err(_) => self.fail("is not a row that this version knows: the file is damaged or from a later version"),
        }
    }

    fn begin(&mut self, line: &[u8]) {
        match serde_json::from_slice::<Head>(line) {
            Ok(head) if head.tandem_backup > FORMAT => {
                let found = head.tandem_backup;
                self.fail(&format!("is of format {found}, and this version reads up to {FORMAT}"));
            }
            Ok(head) => {
                self.sum.update(line);
                self.head = Some(head);
            }
            Err(_) => self.fail("is not a backup"),
        }
    }

    fn close(&mut self, end: &End) {
        let found = hex(&std::mem::take(&mut self.sum).finalize());
        if end.rows != self.rows {
            self.fail(&format!("declares {} rows, but has {}", end.rows, self.rows));
        } else if end.sha256 != found {
            self.fail("checksum mismatch: the file is damaged");
        }
        self.end = true;
    }
}

#[cfg(test)]
mod tests;
