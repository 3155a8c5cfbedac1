//! The records of all subscriptions and publications. Any node may write one, and the highest version wins.

use super::subscription::{NotifyState, PreparedNotify, Subscription};
use messaging::Presence;
use placement::NodeId;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use schema::Name;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most records that phones may create at one node.
const MAX_SUBSCRIPTIONS_PER_NODE: usize = 20_000;
/// The most records of one user's phones, in the cluster.
const MAX_SUBSCRIPTIONS_PER_USER: usize = 1_000;
/// The most records, including the copies.
const MAX_SUBSCRIPTION_RECORDS: usize = 200_000;
/// How long an ended record is kept, so that other nodes learn of its end and no retransmission revives it.
const SUBSCRIPTION_TOMBSTONE_TTL: Duration = Duration::from_secs(32);
/// A takeover outranks what the former node writes while it is cut off, such as the end after a failed NOTIFY.
const SUBSCRIPTION_TAKEOVER_VERSION_STEP: u64 = 1_000;

/// State that a phone has to refresh.
pub(super) struct SubscriptionRecord {
    /// The user whose phone has created it.
    pub(super) owner: Name,
    pub(super) generation: u64,
    /// The node that wrote this generation.
    pub(super) holder: NodeId,
    pub(super) until: Instant,
    pub(super) content: SubscriptionRecordContent,
}

pub(super) enum SubscriptionRecordContent {
    Subscription(Box<Subscription>),
    /// Of a user's publications, the one that was modified last has the highest rank.
    Publication {
        rank: u64,
        presence: Presence,
    },
}

impl SubscriptionRecord {
    pub(super) fn subscription(&self) -> Option<&Subscription> {
        if let SubscriptionRecordContent::Subscription(subscription) = &self.content {
            Some(subscription)
        } else {
            None
        }
    }

    pub(super) fn subscription_mut(&mut self) -> Option<&mut Subscription> {
        if let SubscriptionRecordContent::Subscription(subscription) = &mut self.content {
            Some(subscription)
        } else {
            None
        }
    }

    /// The time until it expires, rounded up.
    pub(super) fn seconds_left(&self, now: Instant) -> u64 {
        let left = self.until.since(now);
        left.as_secs() + u64::from(left.subsec_nanos() > 0)
    }
}

struct VersionedRecord {
    /// The number of the table's change that last modified the record.
    last_change: u64,
    record: SubscriptionRecord,
}

#[derive(Default)]
pub(super) struct SubscriptionTable {
    /// By ID.
    records: FxHashMap<u64, VersionedRecord>,
    by_owner: FxHashMap<Name, Vec<u64>>,
    by_change: BTreeMap<u64, u64>,
    changes: u64,
    /// How many records this node holds.
    held: usize,
}

impl SubscriptionTable {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn get(&self, id: u64) -> Option<&SubscriptionRecord> {
        self.records.get(&id).map(|entry| &entry.record)
    }

    /// A user's records with their IDs, including those that have just ended.
    pub(super) fn records_of_user<'a>(
        &'a self,
        user: &str,
    ) -> impl Iterator<Item = (u64, &'a SubscriptionRecord)> + use<'a> {
        self.by_owner.get(user).into_iter().flatten().filter_map(|id| Some((*id, self.get(*id)?)))
    }

    /// The subscriptions whose NOTIFYs this node sends.
    pub(super) fn served_subscriptions(&self) -> impl Iterator<Item = (u64, &SubscriptionRecord, &Subscription)> {
        let all = self
            .records
            .iter()
            .filter_map(|(id, VersionedRecord { record, .. })| Some((*id, record, record.subscription()?)));
        all.filter(|(.., subscription)| subscription.notifier.is_some())
    }

    /// The publication that a user has modified last, with its rank.
    pub(super) fn latest_publication(&self, user: &str, now: Instant) -> Option<(u64, &Presence)> {
        // Publications come first, so the user's subscriptions are not visited.
        let all = self.records_of_user(user).map_while(|(id, record)| match &record.content {
            SubscriptionRecordContent::Publication { rank, presence } => {
                Some((now < record.until).then_some((*rank, id, presence)))
            }
            SubscriptionRecordContent::Subscription(_) => None,
        });
        all.flatten().max_by_key(|(rank, id, _)| (*rank, *id)).map(|(rank, _, presence)| (rank, presence))
    }

    /// The number, ID and record of each change after `change`, in order.
    pub(super) fn changed_after(&self, change: u64) -> impl Iterator<Item = (u64, u64, &SubscriptionRecord)> {
        self.by_change.range(change + 1..).filter_map(|(change, id)| Some((*change, *id, self.get(*id)?)))
    }

    /// Adds a record for a phone's request; `false` if there is no room.
    pub(super) fn create_record(&mut self, id: u64, record: SubscriptionRecord) -> bool {
        let of_user = self.by_owner.get(&record.owner).map_or(0, Vec::len);
        let is_added = self.held < MAX_SUBSCRIPTIONS_PER_NODE
            && of_user < MAX_SUBSCRIPTIONS_PER_USER
            && self.merge_record(id, record);
        self.held += usize::from(is_added);
        is_added
    }

    /// Stores a record unless a version at least as high is known; `false` if there is no room.
    pub(super) fn merge_record(&mut self, id: u64, record: SubscriptionRecord) -> bool {
        let is_full = self.records.len() >= MAX_SUBSCRIPTION_RECORDS;
        match self.records.get_mut(&id) {
            Some(VersionedRecord { record: known, .. })
                if (known.generation, known.holder) >= (record.generation, record.holder) =>
            {
                return true;
            }
            Some(VersionedRecord { record: known, .. }) => *known = record,
            None if is_full => return false,
            None => {
                let ids = self.by_owner.entry(record.owner.clone()).or_default();
                ids.insert(if record.subscription().is_some() { ids.len() } else { 0 }, id);
                self.records.insert(id, VersionedRecord { last_change: 0, record });
            }
        }
        self.mark_changed(id);
        true
    }

    /// Changes a record. It gets a new generation if other nodes need the change, which most NOTIFYs do not.
    pub(super) fn update_record<T>(
        &mut self,
        id: u64,
        change: impl FnOnce(&mut SubscriptionRecord) -> Option<T>,
    ) -> Option<T> {
        let record = &mut self.records.get_mut(&id)?.record;
        let replicated =
            |it: &SubscriptionRecord| (it.holder, it.until, it.subscription().map(|it| it.dialog.ceiling()));
        let before = replicated(record);
        let result = change(record);
        if before != replicated(record) || record.subscription().is_none() {
            record.generation += 1;
            self.mark_changed(id);
        }
        result
    }

    fn mark_changed(&mut self, id: u64) {
        let Some(entry) = self.records.get_mut(&id) else { return };
        self.changes += 1;
        self.by_change.remove(&std::mem::replace(&mut entry.last_change, self.changes));
        self.by_change.insert(self.changes, id);
    }

    pub(super) fn begin_notify(&mut self, id: u64, state: NotifyState, now: Instant) -> Option<PreparedNotify> {
        self.update_record(id, |record| {
            if matches!(state, NotifyState::Forbidden | NotifyState::Deactivated) {
                record.until = now;
            }
            let subscriber = record.owner.clone();
            let seconds = record.seconds_left(now);
            record.subscription_mut()?.begin_notify(subscriber, state, seconds)
        })
    }

    pub(super) fn handle_notify_result(&mut self, id: u64, code: Option<u16>, now: Instant) {
        self.update_record(id, |record| {
            record.subscription_mut()?.handle_notify_result(code).then(|| record.until = now)
        });
    }

    /// Stops serving all subscriptions, until [`Self::expire_and_take_over`] takes them over.
    pub(super) fn stop_serving_all(&mut self) {
        self.records.values_mut().filter_map(|entry| entry.record.subscription_mut()).for_each(|it| it.notifier = None);
    }

    /// Drops the records that ended long ago, and takes over the subscriptions that `is_orphan` selects.
    pub(super) fn expire_and_take_over(
        &mut self,
        (me, now): (NodeId, Instant),
        is_orphan: impl Fn(&SubscriptionRecord) -> bool,
    ) {
        let mut orphans = Vec::new();
        self.held = 0;
        self.records.retain(|id, VersionedRecord { last_change, record }| {
            if now.since(record.until) < SUBSCRIPTION_TOMBSTONE_TTL {
                let is_copy = now < record.until && record.subscription().is_some_and(|it| it.notifier.is_none());
                orphans.extend((is_copy && is_orphan(record)).then_some(*id));
                self.held += usize::from(record.holder == me);
                return true;
            }
            self.by_change.remove(last_change);
            let mut ids = self.by_owner.remove(&record.owner).unwrap_or_default();
            ids.retain(|other| other != id);
            self.by_owner.extend((!ids.is_empty()).then(|| (record.owner.clone(), ids)));
            false
        });
        for id in orphans {
            self.update_record(id, |record| {
                record.holder = me;
                record.generation += SUBSCRIPTION_TAKEOVER_VERSION_STEP;
                record.subscription_mut().map(Subscription::become_notifier)
            });
        }
    }
}
