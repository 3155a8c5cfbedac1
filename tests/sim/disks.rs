//! Disks that are lost, and such that are put back to an earlier image: a node must find out that it knows less than
//! the others think.

use crate::event_log;
use crate::faults::{FaultAction, Script};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// The name of [`script`] for `--plan`.
pub(crate) const PLAN_NAME: &str = "disks";

/// All stores of a node. Clones share their content.
#[derive(Clone, Default)]
pub(crate) struct MemoryStorage {
    pub(crate) node: switch::MemoryStorage,
    pub(crate) history: cdr_store::MemoryStore,
    pub(crate) events: events::MemoryStore,
}

/// A node's state while it is down.
#[derive(Default)]
pub(crate) struct Disk {
    storage: RefCell<MemoryStorage>,
    image: RefCell<MemoryStorage>,
    is_new: Cell<bool>,
    stalled_until: Cell<Option<Duration>>,
}

impl Disk {
    /// The node's persistent storage.
    pub(crate) fn storage(&self) -> MemoryStorage {
        self.storage.borrow().clone()
    }

    /// Whether it replaces a lost disk, so that the node needs a `join` list.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new.get()
    }

    /// The machine dies, and not only the process.
    pub(crate) fn lose_unsynced(&self) {
        self.storage.borrow().node.records.lose_unsynced();
    }

    /// No write of a CDR completes for this time.
    pub(crate) fn stall(&self, time: Duration) {
        self.stalled_until.set(self.stalled_until.get().max(Some(event_log::now() + time)));
        self.storage.borrow().node.records.set_stalled(true);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled_until.get().is_some()
    }

    pub(crate) fn end_stall(&self) {
        self.stalled_until.set(None);
        self.storage.borrow().node.records.set_stalled(false);
    }

    pub(crate) fn end_stall_if_due(&self) {
        if self.stalled_until.get().is_some_and(|until| until <= event_log::now()) {
            self.end_stall();
        }
    }

    /// Takes an image, while a node may run on it.
    pub(crate) fn keep_image(&self) {
        self.image.replace(image(&self.storage.borrow()));
    }

    /// Everything since the image is gone.
    pub(crate) fn put_back(&self) {
        self.storage.replace(image(&self.image.borrow()));
    }

    /// An empty one takes its place.
    pub(crate) fn replace(&self) {
        self.storage.replace(MemoryStorage::default());
        self.is_new.set(true);
    }
}

fn image(of: &MemoryStorage) -> MemoryStorage {
    let node = switch::MemoryStorage { tables: of.node.tables.image(), records: of.node.records.boot_image() };
    MemoryStorage { node, history: of.history.image(), events: of.events.image() }
}

/// One node loses its disk, and another is restored to an image from before that. The first rejoins when the second
/// fails and stays down for longer than an election. If it was the leader, its forgotten vote must not decide the next
/// one.
pub(crate) fn script(seed: u64, nodes: usize) -> Script {
    let mut rng = StdRng::seed_from_u64(seed ^ 0x000d_15c5);
    let one = rng.random_range(0..nodes);
    let other = (one + rng.random_range(1..nodes)) % nodes;
    let (short, long) = (rng.random_range(100..4000), rng.random_range(4000..8000));
    let actions = vec![
        (1000, FaultAction::KeepImage(other)),
        (4000, FaultAction::LoseDisk(one)),
        (4000 + short, FaultAction::Restart),
        (16_000, FaultAction::PutBack(other)),
        (16_000 + long, FaultAction::Restart),
    ];
    // With more changes than a node keeps the oldest would be missed in the end.
    Script { actions, ends_ms: 26_000, calm_ms: Some(rng.random_range(300..1500)) }
}

/// An unrecoverable case: most nodes are restored to older images while the up-to-date ones are partitioned. Changes
/// confirmed since then are lost, and the checks must detect that.
pub(crate) fn most_put_back(nodes: usize) -> Script {
    let (most, rest) = (0..nodes / 2 + 1, nodes / 2 + 1..nodes);
    let images = most.clone().map(|node| (2000, FaultAction::KeepImage(node)));
    let cuts = rest.map(|node| (6000, FaultAction::Isolate(node)));
    let back = most.map(|node| (6000, FaultAction::PutBack(node)));
    let actions = images.chain(cuts).chain(back).chain([(6500, FaultAction::Restart)]).collect();
    Script { actions, ends_ms: 16_000, calm_ms: None }
}
