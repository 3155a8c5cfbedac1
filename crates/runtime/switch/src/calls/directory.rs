//! Maps call IDs and initial INVITEs to calls, with or without an actor.
//!
//! Bounded by the live call limit in [`super::Calls`]. Lookups are always local.

use super::call_ref::{CallDirectoryEntry, CallRef};
use super::slot::CallSlot;
use crate::random;
use ::call::CallId;
use parking_lot::{Mutex, MutexGuard};
use rustc_hash::{FxBuildHasher, FxHashMap};
use sip::peek::UnparsedMessagePeek;
use siphasher::sip128::{Hash128, Hasher128, SipHasher13};
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const CALL_DIRECTORY_LOCK_STRIPES: usize = 64;

/// Identifies an initial INVITE, its retransmissions and its CANCEL (RFC 3261 §17.2.3). A keyed hash, so that an
/// attacker cannot force collisions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct InviteKey {
    high: u64,
    low: u64,
}

impl InviteKey {
    /// Returns 64 of the key's 128 bits.
    pub(crate) const fn low_64_bits(self) -> u64 {
        self.low
    }
}

/// The two keys under which the call directory finds an initial INVITE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct InviteLookupKeys {
    /// The key of the INVITE's transaction.
    pub(super) invite: InviteKey,
    /// A key that is the same whichever way the INVITE was routed, because a proxy may send it over two paths (RFC 3261
    /// §8.2.2.2).
    pub(super) request: InviteKey,
}

type CallDirectoryMap<K, V> = HashMap<K, V, FxBuildHasher>;
type CallDirectoryStripe<K, V> = Mutex<CallDirectoryMap<K, V>>;

/// The call directory. Lock order: INVITE key, request key, then call ID. No lock is held while a call processes an
/// input.
pub struct CallDirectory {
    by_id: Vec<CallDirectoryStripe<CallId, CallDirectoryEntry>>,
    by_invite: Vec<CallDirectoryStripe<InviteKey, CallId>>,
    by_request: Vec<CallDirectoryStripe<InviteKey, CallId>>,
    /// The secret for the keyed hash from which INVITE keys are made.
    secret: [u64; 2],
    live_count: AtomicUsize,
}

impl Default for CallDirectory {
    fn default() -> Self {
        Self {
            by_id: (0..CALL_DIRECTORY_LOCK_STRIPES).map(|_| Mutex::new(FxHashMap::default())).collect(),
            by_invite: (0..CALL_DIRECTORY_LOCK_STRIPES).map(|_| Mutex::new(FxHashMap::default())).collect(),
            by_request: (0..CALL_DIRECTORY_LOCK_STRIPES).map(|_| Mutex::new(FxHashMap::default())).collect(),
            secret: [random::seed(), random::seed()],
            live_count: AtomicUsize::new(0),
        }
    }
}

impl CallDirectory {
    /// The key of an INVITE, of its CANCEL and of the ACK to its failure.
    #[must_use]
    pub fn invite_key(&self, peek: &UnparsedMessagePeek<'_>) -> InviteKey {
        self.hash_key_parts((peek.branch(), peek.sent_by(), peek.call_id(), peek.from_tag(), peek.cseq()))
    }

    /// Computes the key that identifies an INVITE to `user` whichever proxies it came through. The user is included
    /// because a proxy that forks to two of our users sends otherwise identical INVITEs.
    pub(crate) fn proxy_independent_invite_key(&self, peek: &UnparsedMessagePeek<'_>, user: &[u8]) -> InviteKey {
        self.hash_key_parts((user, peek.call_id(), peek.from_tag(), peek.cseq()))
    }

    fn hash_key_parts(&self, parts: impl Hash) -> InviteKey {
        let [first, second] = self.secret;
        let mut hasher = SipHasher13::new_with_keys(first, second);
        parts.hash(&mut hasher);
        let Hash128 { h1, h2 } = hasher.finish128();
        InviteKey { high: h1, low: h2 }
    }

    /// The call with this ID.
    #[must_use]
    pub fn find_call(&self, id: CallId) -> Option<CallDirectoryEntry> {
        self.stripe_for_call(id).lock().get(&id).cloned()
    }

    /// The call created by the INVITE with this key.
    #[must_use]
    pub fn find_invite(&self, key: InviteKey) -> Option<(CallId, CallDirectoryEntry)> {
        let id = *self.by_invite[stripe_of(key.high)].lock().get(&key)?;
        Some((id, self.find_call(id)?))
    }

    /// The existing call for an initial INVITE, or a vacant entry for creating it.
    pub(crate) fn invite_entry(&self, key: InviteKey) -> InviteLookupResult<'_> {
        let invites = self.by_invite[stripe_of(key.high)].lock();
        let found = invites.get(&key).and_then(|id| Some((*id, self.find_call(*id)?)));
        match found {
            Some((id, call)) => InviteLookupResult::Call(id, call),
            None => InviteLookupResult::Vacant(VacantInviteEntry { directory: self, invites, key }),
        }
    }

    /// Replaces a call's actor after the previous actor has failed.
    pub fn replace_actor(&self, id: CallId, call: CallRef) {
        self.stripe_for_call(id).lock().insert(id, CallDirectoryEntry::Actor(call));
    }

    /// Keeps the call in the directory without its actor.
    pub(super) fn keep_without_actor(&self, id: CallId, slot: Arc<CallSlot>) {
        self.stripe_for_call(id).lock().insert(id, CallDirectoryEntry::Lingering(slot));
    }

    /// Removes a call.
    pub fn remove(&self, id: CallId) {
        let removed = self.stripe_for_call(id).lock().remove(&id);
        let Some(call) = removed else { return };
        self.live_count.fetch_sub(1, Ordering::Relaxed);
        let keyed = [(&self.by_invite, call.slot().key), (&self.by_request, call.slot().request_key)];
        for (table, key) in keyed {
            let Some(key) = key else { continue };
            let mut table = table[stripe_of(key.high)].lock();
            // Another call may have reused the key since this one ended.
            if table.get(&key) == Some(&id) {
                table.remove(&key);
            }
        }
    }

    /// The number of calls, including ended ones that still answer retransmissions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.live_count.load(Ordering::Relaxed)
    }

    /// Whether there are no calls.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of separately locked partitions (stripes) of the directory.
    pub(crate) const fn partition_count(&self) -> usize {
        CALL_DIRECTORY_LOCK_STRIPES
    }

    /// The calls that have an actor in one partition of the directory.
    pub(crate) fn list_partition(&self, part: usize) -> Vec<(CallId, CallRef)> {
        let stripe = self.by_id[part % CALL_DIRECTORY_LOCK_STRIPES].lock();
        stripe.iter().filter_map(|(id, place)| Some((*id, place.actor()?.clone()))).collect()
    }

    /// Runs `look` on the state of every call. A new call blocks while its partition of the directory is being visited.
    pub(crate) fn for_each_call(&self, mut look: impl FnMut(&CallSlot)) {
        for stripe in &self.by_id {
            stripe.lock().values().for_each(|place| look(place.slot()));
        }
    }

    /// The messages in the mailboxes of all calls.
    pub(crate) fn queued_message_count(&self) -> u64 {
        let mut queued = 0;
        self.for_each_call(|slot| queued += slot.queued_message_count());
        queued
    }

    /// Adds a call that was taken over or placed by the API, running `spawn` to create its actor. Returns `None` if the
    /// call is already in the directory.
    ///
    /// # Errors
    ///
    /// The error from `spawn`.
    pub(super) fn insert_call_if_absent<E>(
        &self,
        id: CallId,
        key: Option<InviteKey>,
        spawn: impl FnOnce() -> Result<CallRef, E>,
    ) -> Result<Option<CallRef>, E> {
        let mut stripe = self.stripe_for_call(id).lock();
        if stripe.contains_key(&id) {
            return Ok(None);
        }
        let call = spawn()?;
        stripe.insert(id, CallDirectoryEntry::Actor(call.clone()));
        drop(stripe);
        if let Some(key) = key {
            self.by_invite[stripe_of(key.high)].lock().insert(key, id);
        }
        self.live_count.fetch_add(1, Ordering::Relaxed);
        Ok(Some(call))
    }

    /// Up to `limit` calls that have an actor, in no order.
    #[must_use]
    pub fn list_up_to(&self, limit: usize) -> Vec<(CallId, CallRef)> {
        let mut out = Vec::new();
        for stripe in &self.by_id {
            let stripe = stripe.lock();
            let live = stripe.iter().filter_map(|(id, place)| Some((*id, place.actor()?.clone())));
            out.extend(live.take(limit - out.len()));
            if out.len() == limit {
                break;
            }
        }
        out
    }

    fn stripe_for_call(&self, id: CallId) -> &CallDirectoryStripe<CallId, CallDirectoryEntry> {
        &self.by_id[stripe_of(id.call)]
    }
}

/// The result of looking up an initial INVITE.
pub(crate) enum InviteLookupResult<'d> {
    /// The existing call.
    Call(CallId, CallDirectoryEntry),
    /// No call exists yet.
    Vacant(VacantInviteEntry<'d>),
}

/// A vacant entry for a new call. It holds a lock so that the call is created only once; do not keep it, or let any
/// call process an input while holding it.
pub(crate) struct VacantInviteEntry<'d> {
    directory: &'d CallDirectory,
    invites: MutexGuard<'d, CallDirectoryMap<InviteKey, CallId>>,
    key: InviteKey,
}

impl VacantInviteEntry<'_> {
    /// Creates the call with `spawn`, exactly once even if copies of its INVITE arrive concurrently or through
    /// different proxies. For a copy from another proxy it returns the existing call, which recognises and rejects that
    /// copy.
    ///
    /// # Errors
    ///
    /// The error from `spawn`.
    pub(super) fn create_call<E>(
        mut self,
        request: InviteKey,
        spawn: impl FnOnce(InviteLookupKeys) -> Result<(CallId, CallRef), E>,
    ) -> Result<(CallId, CallDirectoryEntry), E> {
        let directory = self.directory;
        let mut requests = directory.by_request[stripe_of(request.high)].lock();
        let merged = requests.get(&request).and_then(|id| Some((*id, directory.find_call(*id)?)));
        if let Some(found) = merged.filter(|(_, call)| !call.slot().has_ended()) {
            return Ok(found);
        }
        let (id, call) = spawn(InviteLookupKeys { invite: self.key, request })?;
        let call = CallDirectoryEntry::Actor(call);
        directory.stripe_for_call(id).lock().insert(id, call.clone());
        self.invites.insert(self.key, id);
        requests.insert(request, id);
        directory.live_count.fetch_add(1, Ordering::Relaxed);
        Ok((id, call))
    }
}

/// The directory partition for a key or call ID. Both are random, so their low bits are evenly distributed.
fn stripe_of(bits: u64) -> usize {
    usize::try_from(bits % CALL_DIRECTORY_LOCK_STRIPES as u64).unwrap_or(0)
}
