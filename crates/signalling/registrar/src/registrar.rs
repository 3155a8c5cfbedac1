//! Stores idle ("sleeping") AoRs, up to a million, as rows with one expiry wheel. It never holds an active AoR.

use crate::Error;
use crate::aor::{Aor, Effect};
use crate::row::{Row, VersionStamp};
use crate::wheel::ExpiryWheel;
use primitives::clock::{Instant, Now};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// How long a tombstone is kept for an AoR without bindings: as long as another node may still hold an earlier binding.
const TOMBSTONE_LIFETIME: Duration = Duration::from_secs(7200);

/// The stored state of one AoR.
#[derive(Clone, Debug)]
struct AorSlot {
    /// The serialised bindings; `None` while the AoR is active or has no bindings.
    row: Option<Row>,
    /// The version of this entry.
    stamp: VersionStamp,
    /// When the AoR's first binding expires or, without bindings, when this entry can be dropped.
    due: Instant,
    /// The time for which the AoR is scheduled in the expiry wheel. It is kept so that a frequently refreshing phone is
    /// queued only once.
    queued: Instant,
}

/// A node's store of idle addresses of record (AoRs), which holds their bindings in serialised form.
#[derive(Clone, Debug)]
pub struct Registrar {
    slots: FxHashMap<Arc<str>, AorSlot>,
    wheel: ExpiryWheel<Arc<str>>,
    asleep: usize,
    max: usize,
    effects: VecDeque<(Arc<str>, Effect)>,
}

impl Registrar {
    /// Creates a registrar for up to `max` idle AoRs.
    #[must_use]
    pub fn new(now: Now, max: usize) -> Self {
        let wheel = ExpiryWheel::new(now.mono);
        Self { slots: FxHashMap::default(), wheel, asleep: 0, max, effects: VecDeque::new() }
    }

    /// The number of idle AoRs.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.asleep
    }

    /// True if there are no idle AoRs.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.asleep == 0
    }

    /// True if this AoR is stored here as idle.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|slot| slot.row.is_some())
    }

    /// The row of an idle AoR.
    #[must_use]
    pub fn row(&self, name: &str) -> Option<&Row> {
        self.slots.get(name)?.row.as_ref()
    }

    /// The names and rows of all idle AoRs, unordered; for listings and checkpoints.
    pub fn rows(&self) -> impl Iterator<Item = (&Arc<str>, &Row)> {
        self.slots.iter().filter_map(|(name, slot)| Some((name, slot.row.as_ref()?)))
    }

    /// Like [`Registrar::rows`], with tombstones and versions, for replication to another node.
    pub fn writings(&self) -> impl Iterator<Item = (&Arc<str>, Option<&Row>, VersionStamp)> {
        self.slots.iter().map(|(name, slot)| (name, slot.row.as_ref(), slot.stamp))
    }

    /// The stored version of an AoR.
    #[must_use]
    pub fn stamp(&self, name: &str) -> VersionStamp {
        self.slots.get(name).map_or_else(VersionStamp::default, |slot| slot.stamp)
    }

    /// Stores an AoR as idle. One without bindings is dropped.
    ///
    /// # Errors
    /// [`Error::Full`]; the AoR must then stay active.
    pub fn sleep(&mut self, now: Now, aor: &Aor) -> Result<(), Error> {
        let Some(row) = aor.checkpoint(now) else { return Ok(()) };
        self.keep(now, aor.name(), row)
    }

    /// Stores a row from elsewhere, such as a checkpoint loaded at startup.
    ///
    /// # Errors
    /// [`Error::Full`].
    pub fn keep(&mut self, now: Now, name: &Arc<str>, row: Row) -> Result<(), Error> {
        let stamp = self.stamp(name);
        self.write(now, name, Some(row), stamp)
    }

    /// Overwrites the entry with this version. `None` is stored as a tombstone, so that older versions from other nodes
    /// can be recognised.
    ///
    /// # Errors
    /// [`Error::Full`].
    pub fn write(&mut self, now: Now, name: &Arc<str>, row: Option<Row>, stamp: VersionStamp) -> Result<(), Error> {
        let asleep = self.contains(name);
        if row.is_some() && !asleep && self.asleep >= self.max {
            return Err(Error::Full);
        }
        let left = |row: &Row| Duration::from_millis(row.expires.0.saturating_sub(now.wall.0));
        let due = now.mono + row.as_ref().map_or(TOMBSTONE_LIFETIME, left);
        let queued = self.slots.get(name).map(|slot| slot.queued).filter(|queued| *queued <= due);
        if queued.is_none() {
            self.wheel.schedule(Arc::clone(name), due);
        }
        self.asleep = self.asleep - usize::from(asleep) + usize::from(row.is_some());
        self.slots.insert(Arc::clone(name), AorSlot { row, stamp, due, queued: queued.unwrap_or(due) });
        Ok(())
    }

    /// Activates an idle AoR and transfers it to the caller. `None` if it is not stored here.
    pub fn wake(&mut self, now: Now, name: &str) -> Option<Aor> {
        let (name, _) = self.slots.get_key_value(name)?;
        let name = Arc::clone(name);
        let row = self.slots.get_mut(&name)?.row.take()?;
        self.asleep -= 1;
        let mut aor = Aor::wake(name, &row, now).ok()?;
        aor.handle_timeout(now);
        Some(aor)
    }

    /// Reads an idle AoR without activating it.
    #[must_use]
    pub fn peek(&self, now: Now, name: &str) -> Option<Aor> {
        let (name, slot) = self.slots.get_key_value(name)?;
        Aor::wake(Arc::clone(name), slot.row.as_ref()?, now).ok()
    }

    /// Drops the expired bindings of idle AoRs.
    pub fn handle_timeout(&mut self, now: Now) {
        for (name, at) in self.wheel.expire(now.mono) {
            let Some(slot) = self.slots.get_mut(&name).filter(|slot| slot.queued == at) else { continue };
            if slot.due > now.mono {
                slot.queued = slot.due;
                let due = slot.due;
                self.wheel.schedule(name, due);
            } else if slot.row.is_none() {
                self.slots.remove(&name);
            } else {
                self.expire(now, &name);
            }
        }
    }

    /// When [`Registrar::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.wheel.poll_timeout()
    }

    /// Returns the next pending effect, with its AoR.
    pub fn poll_effect(&mut self) -> Option<(Arc<str>, Effect)> {
        self.effects.pop_front()
    }

    fn expire(&mut self, now: Now, name: &Arc<str>) {
        let stamp = self.stamp(name);
        let Some(mut aor) = self.wake(now, name) else { return };
        self.slots.remove(name);
        while let Some(effect) = aor.poll_effect() {
            self.effects.push_back((Arc::clone(name), effect));
        }
        if let Some(row) = aor.checkpoint(now) {
            // Cannot be full: this entry was just removed.
            let _ = self.write(now, name, Some(row), stamp);
        }
    }
}

#[cfg(test)]
mod tests;
