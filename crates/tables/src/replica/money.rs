//! The ledger of the accounts beside the rows: no revision and no document touches it.
//!
//! Each of its parts is one value under a key of its own, so that a booking writes what it changes. Payments are only on the disk: they are
//! looked up by their references, and there may be many.

use super::{Replica, State};
use crate::command::Command;
use crate::error::Error;
use crate::outcome::Outcome;
use crate::store::{self, Batch, Engine, Family};
use ledger::{Around, Change, Kept, Key, Ledger, Payment};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::watch;

/// What the keys begin with, before those of everything else in [`Family::Cluster`].
const PREFIX: &[u8] = b"$";
/// The [mark](State::mark).
const MARK_KEY: &[u8] = b"$m";
/// The parts that are in memory, by the letter behind the prefix.
const PARTS: [&[u8]; 4] = [b"$b", b"$o", b"$s", b"$w"];
const PAYMENTS: &[u8] = b"$p";

/// The ledger as everybody reads it, and how often it has changed.
#[derive(Debug)]
pub(crate) struct Money {
    /// Written for the moment of a change: what stands in the log has happened, be it on this disk or not yet.
    ledger: RwLock<Ledger>,
    changes: watch::Sender<u64>,
}

impl Money {
    pub(super) fn load(engine: &Engine) -> Result<Self, Error> {
        Ok(Self { ledger: RwLock::new(read(engine)?), changes: watch::channel(0).0 })
    }

    /// Reads it again, after the store was opened again or has another content.
    pub(super) fn reload(&self, engine: &Engine) -> Result<(), Error> {
        *self.ledger.write() = read(engine)?;
        self.tell();
        Ok(())
    }

    /// For a short look.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Ledger> {
        self.ledger.read()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Says that it has changed.
    pub(super) fn tell(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }
}

fn read(engine: &Engine) -> Result<Ledger, Error> {
    let mut ledger = Ledger::default();
    for part in PARTS {
        engine.scan(Family::Cluster, part, |key, value| {
            if !key.starts_with(part) {
                return Ok(false);
            }
            let kept: Kept = serde_json::from_slice(value)
                .map_err(|error| engine.broken(format!("the ledger at {}: {error}", String::from_utf8_lossy(key))))?;
            ledger.insert(kept);
            Ok(true)
        })?;
    }
    Ok(ledger)
}

/// What tells two histories of the ledger apart: it follows from each entry that has changed it.
pub(super) fn read_mark(engine: &Engine) -> Result<u64, Error> {
    Ok(store::read(engine, Family::Cluster, MARK_KEY)?.unwrap_or(0))
}

/// Whether an entry is decided by payments that may have come with the same batch.
pub(super) fn looks_at_payments(command: &Command) -> bool {
    let Command::Change { money: Some(change), .. } = command else { return false };
    matches!(**change, Change::Pay(_) | Change::Restore(_))
}

impl Replica {
    /// Makes a change of the ledger. What it leaves is in the batch.
    pub(super) fn enter(&self, state: &mut State, batch: &mut Batch, change: &Change) -> Result<Outcome, Error> {
        let payments: &[Payment] = match change {
            Change::Pay(payment) => std::slice::from_ref(payment),
            Change::Restore(payments) => payments,
            Change::Enter(_) | Change::Book(_) | Change::Warned { .. } => &[],
        };
        let mut known = Vec::new();
        for payment in payments {
            known.extend(payment_of(&self.engine, payment)?);
        }
        let mut ledger = self.money.ledger.write();
        let around = Around { tables: &state.tables, cluster: &state.cluster };
        let (outcome, changed) = ledger.apply(change, around, &known);
        for key in &changed {
            match ledger.kept(key) {
                Some(kept) => batch.put(Family::Cluster, bytes_of(key), store::encode(&kept)?),
                None => batch.delete(Family::Cluster, bytes_of(key)),
            }
        }
        drop(ledger);
        if outcome == ledger::Outcome::Done {
            for payment in payments.iter().filter(|payment| !known.iter().any(|known| known.is_of(payment))) {
                batch.put(Family::Cluster, key_of(payment), store::encode(payment)?);
            }
        }
        if !changed.is_empty() {
            let entry = state.applied.map_or(0, |id| id.index ^ id.leader_id.term.rotate_left(32));
            state.mark = splitmix::mix(state.mark ^ entry);
            batch.put(Family::Cluster, MARK_KEY, store::encode(&state.mark)?);
        }
        Ok(Outcome::Money(outcome))
    }

    /// The payments of an account, the newest first, at most so many; of all accounts without one.
    pub(crate) fn payments(&self, account: Option<&str>, limit: usize) -> Result<Vec<Payment>, Error> {
        let from = account.map_or_else(|| PAYMENTS.to_vec(), |account| [PAYMENTS, account.as_bytes(), b"\0"].concat());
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
            payments.push(payment);
            if payments.len() > limit.saturating_mul(2) {
                // There may be those of many years.
                newest(&mut payments);
            }
            Ok(true)
        })?;
        newest(&mut payments);
        Ok(payments)
    }
}

fn payment_of(engine: &Engine, payment: &Payment) -> Result<Option<Payment>, Error> {
    store::read(engine, Family::Cluster, &key_of(payment))
}

/// No name of an account has a NUL.
fn key_of(payment: &Payment) -> Vec<u8> {
    [PAYMENTS, payment.account.as_bytes(), b"\0", payment.reference.as_bytes()].concat()
}

fn bytes_of(key: &Key) -> Vec<u8> {
    match key {
        Key::Book(account) => [PREFIX, b"b", account.as_bytes()].concat(),
        Key::Place(outbox) => [PREFIX, b"o", &outbox.to_be_bytes()[..]].concat(),
        Key::Settled => [PREFIX, b"s"].concat(),
        Key::Warned(account) => [PREFIX, b"w", account.as_bytes()].concat(),
    }
}
