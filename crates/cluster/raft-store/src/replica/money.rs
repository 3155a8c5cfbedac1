//! The account ledger, stored next to the rows but unaffected by revisions and documents.
//!
//! Each part has its own key, so a posting writes only what it changes. Payments are kept only on disk, since they may
//! be numerous and are looked up by reference.

use super::side_command::SideCommand;
use super::{Replica, ReplicaState};
use crate::Error;
use crate::command::{ChangeEntry, Command};
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use ledger::{ApplyContext, Change, Ledger, Payment, RecordCounter, StorageKey, StorageValue, StorageWrites};
use parking_lot::{RwLock, RwLockReadGuard};
use placement::Cluster;
use std::collections::BTreeSet;
use tokio::sync::watch;

/// The key prefix of the ledger's data. It sorts before all other keys in [`Family::Cluster`].
const LEDGER_PREFIX: &[u8] = b"$";
/// The key of the [hash of the ledger's and API tokens' history](ReplicaState::mark), with which members detect divergence.
const HISTORY_HASH_KEY: &[u8] = b"$m";
/// Key prefixes of the ledger parts that are held in memory.
const IN_MEMORY_PREFIXES: [&[u8]; 6] = [b"$b", b"$c", b"$f", b"$o", b"$s", b"$w"];
const PAYMENT_PREFIX: &[u8] = b"$p";

/// The shared ledger and a counter of its changes.
#[derive(Debug)]
pub(crate) struct SharedLedger {
    /// The in-memory ledger. It is updated as soon as a log entry is applied: a committed change counts even before it
    /// is on this disk.
    ledger: RwLock<Ledger>,
    changes: watch::Sender<u64>,
}

impl SharedLedger {
    pub(super) fn load(engine: &Engine) -> Result<Self, Error> {
        Ok(Self { ledger: RwLock::new(read(engine)?), changes: watch::channel(0).0 })
    }

    /// Reloads the ledger after the store was reopened or replaced.
    pub(super) fn reload(&self, engine: &Engine) -> Result<(), Error> {
        let (new, mut ledger) = (read(engine)?, self.ledger.write());
        let old = std::mem::replace(&mut *ledger, new);
        ledger.keep_tax_reserves(old);
        drop(ledger);
        self.notify();
        Ok(())
    }

    /// Read-locks the ledger. Hold it only briefly.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Ledger> {
        self.ledger.read()
    }

    pub(crate) fn set_tax_reserve(&self, account: &schema::Name, reserve: Option<ledger::TaxReserve>) {
        self.ledger.write().set_tax_reserve(account, reserve);
        self.notify();
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Notifies watchers that the ledger has changed.
    pub(super) fn notify(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }
}

fn read(engine: &Engine) -> Result<Ledger, Error> {
    let mut ledger = Ledger::default();
    for part in IN_MEMORY_PREFIXES {
        engine.scan(Family::Cluster, part, |key, value| {
            if !key.starts_with(part) {
                return Ok(false);
            }
            let kept: StorageValue = serde_json::from_slice(value)
                .map_err(|error| engine.broken(format!("the ledger at {}: {error}", String::from_utf8_lossy(key))))?;
            ledger.insert(kept);
            Ok(true)
        })?;
    }
    Ok(ledger)
}

/// Reads the hash that distinguishes ledger histories. It depends on every entry that changed the ledger.
pub(super) fn read_mark(engine: &Engine) -> Result<u64, Error> {
    Ok(store::read(engine, Family::Cluster, HISTORY_HASH_KEY)?.unwrap_or(0))
}

impl ReplicaState {
    /// Mixes the log entry that is being applied into the [hash of the ledger's and API tokens' history](ReplicaState::mark).
    pub(super) fn advance_mark(&mut self, batch: &mut Batch) -> Result<(), Error> {
        let entry = self.applied.map_or(0, |id| id.index ^ id.leader_id.term.rotate_left(32));
        self.mark = primitives::splitmix::mix(self.mark ^ entry);
        batch.put(Family::Cluster, HISTORY_HASH_KEY, store::encode(&self.mark)?);
        Ok(())
    }
}

/// Whether applying this command reads stored payments, which an earlier entry of the same batch may not have written
/// yet.
pub(super) fn looks_at_payments(command: &Command) -> bool {
    let Command::Change(ChangeEntry { money: Some(change), .. }) = command else { return false };
    matches!(**change, Change::Pay(_) | Change::Restore(_))
}

impl SideCommand for Change {
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error> {
        crate::compatibility::all_can_apply(cluster, self)
    }

    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error> {
        let payments: &[Payment] = match self {
            Self::Pay(payment) => std::slice::from_ref(payment),
            Self::Restore(payments) => payments,
            Self::Enter(_) | Self::Book(_) | Self::Warned { .. } => &[],
            Self::Renew(_) | Self::RestorePlans { .. } => &[],
            Self::Bill { .. } | Self::RestoreBilling(_) | Self::Recover(_) => &[],
        };
        let mut known = Vec::new();
        for payment in payments {
            known.extend(replica.payment(&payment.account, &payment.reference)?);
        }
        let mut ledger = replica.money.ledger.write();
        let around = ApplyContext { tables: &state.tables, cluster: &state.cluster };
        let (outcome, StorageWrites { keys: changed, entries, records }) = ledger.apply(self, around, &known);
        write(&ledger, &changed, batch)?;
        drop(ledger);
        entries.iter().try_for_each(|entry| super::entries::put(batch, entry))?;
        records.iter().try_for_each(|record| super::billing::put(batch, record))?;
        if matches!(self, Self::Bill { .. }) {
            records.iter().try_for_each(|record| replica.mail_invoice(state, batch, record))?;
        }
        if outcome == ledger::ChangeOutcome::Done {
            for payment in payments.iter().filter(|payment| !known.iter().any(|known| known.is_of(payment))) {
                batch.put(Family::Cluster, key_of(&payment.account, &payment.reference), store::encode(payment)?);
            }
        }
        if !changed.is_empty() {
            state.advance_mark(batch)?;
        }
        Ok(Outcome::Money(outcome))
    }

    fn changes_balances(&self) -> bool {
        true
    }
}

impl Replica {
    /// Applies [`Ledger::post_entry`] and adds its writes to the batch.
    pub(super) fn post_entry(
        &self,
        state: &ReplicaState,
        batch: &mut Batch,
        amount: ledger::credit::Money,
        entry: ledger::LedgerEntry,
    ) -> Result<(), Error> {
        let mut ledger = self.money.ledger.write();
        let writes = ledger.post_entry(amount, entry, ApplyContext { tables: &state.tables, cluster: &state.cluster });
        write(&ledger, &writes.keys, batch)?;
        writes.entries.iter().try_for_each(|entry| super::entries::put(batch, entry))
    }

    /// Up to `limit` payments of one account or of all, newest first, and only those that follow `after` in that order.
    pub(crate) fn payments(
        &self,
        account: Option<&str>,
        after: Option<&Payment>,
        limit: usize,
    ) -> Result<Vec<Payment>, Error> {
        let from = account
            .map_or_else(|| PAYMENT_PREFIX.to_vec(), |account| [PAYMENT_PREFIX, account.as_bytes(), b"\0"].concat());
        let newest = |payments: &mut Vec<Payment>| {
            payments.sort_by(|a, b| (b.at, &b.reference).cmp(&(a.at, &a.reference)));
            payments.truncate(limit);
        };
        let mut payments = Vec::new();
        self.engine.scan(Family::Cluster, &from, |key, value| {
            if !key.starts_with(&from) {
                return Ok(false);
            }
            let payment: Payment =
                serde_json::from_slice(value).map_err(|error| self.engine.broken(format!("a payment: {error}")))?;
            if after.is_none_or(|after| (payment.at, &payment.reference) < (after.at, &after.reference)) {
                payments.push(payment);
            }
            if payments.len() > limit.saturating_mul(2) {
                // There may be many years of payments.
                newest(&mut payments);
            }
            Ok(true)
        })?;
        newest(&mut payments);
        Ok(payments)
    }

    /// An account's payment with this reference.
    pub(crate) fn payment(&self, account: &str, reference: &str) -> Result<Option<Payment>, Error> {
        store::read(&self.engine, Family::Cluster, &key_of(account, reference))
    }
}

fn write(ledger: &Ledger, changed: &BTreeSet<StorageKey>, batch: &mut Batch) -> Result<(), Error> {
    for key in changed {
        match ledger.kept(key) {
            Some(kept) => batch.put(Family::Cluster, bytes_of(key), store::encode(&kept)?),
            None => batch.delete(Family::Cluster, bytes_of(key)),
        }
    }
    Ok(())
}

/// The key of a payment. Account names never contain NUL.
fn key_of(account: &str, reference: &str) -> Vec<u8> {
    [PAYMENT_PREFIX, account.as_bytes(), b"\0", reference.as_bytes()].concat()
}

fn bytes_of(key: &StorageKey) -> Vec<u8> {
    match key {
        StorageKey::Book(account) => [LEDGER_PREFIX, b"b", account.as_bytes()].concat(),
        StorageKey::Counter(RecordCounter::Account(account)) => [LEDGER_PREFIX, b"ca", account.as_bytes()].concat(),
        StorageKey::Counter(RecordCounter::Series(series)) => [LEDGER_PREFIX, b"cs", series.as_bytes()].concat(),
        StorageKey::PostingOffset(outbox) => [LEDGER_PREFIX, b"o", &outbox.to_be_bytes()[..]].concat(),
        StorageKey::Plan(account) => [LEDGER_PREFIX, b"f", account.as_bytes()].concat(),
        StorageKey::Settled => [LEDGER_PREFIX, b"s"].concat(),
        StorageKey::Warned(account) => [LEDGER_PREFIX, b"w", account.as_bytes()].concat(),
    }
}
