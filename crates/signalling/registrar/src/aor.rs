//! The state machine for one address of record (RFC 3261 §10.3). It neither sends messages nor verifies digests.

use crate::binding::Binding;
use crate::request::{Contact, Contacts, Register, RegisterResponse, Reject};
use crate::row::Row;
use crate::{ContactOverflowPolicy, Error, Limits, MAX_CALL_ID_BYTES, MAX_URI_BYTES, MIN_SHORTENED_EXPIRY_SECONDS};
use primitives::clock::{Instant, Now};
use sip::uri::Uri;
use sip::{Flow, Transport};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// A binding's times count from its arrival at a node, and so may be late by this much.
const MAX_REPLICATION_TIME_ERROR: Duration = Duration::from_secs(2);

/// A binding change, for metrics, logs and registration watchers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// A new contact was bound.
    Bound(Box<str>),
    /// The user removed the binding, or a newer one displaced it.
    Removed(Box<str>),
    /// The binding expired, or its connection is permanently gone.
    Expired(Box<str>),
}

type Bindings = SmallVec<[Binding; 1]>;

/// The bindings of one address of record.
#[derive(Clone, Debug)]
pub struct Aor {
    name: Arc<str>,
    bindings: Bindings,
    /// The [`Self::combined_grant`] of the credentials that were last known to be valid; 0 if unknown.
    grant: u32,
    effects: VecDeque<Effect>,
}

impl Aor {
    /// Creates an AoR without bindings. `name` is a URI such as `sip:alice@example.net`, or a bare username.
    #[must_use]
    pub fn new(name: impl Into<Arc<str>>) -> Self {
        Self { name: name.into(), bindings: Bindings::new(), grant: 0, effects: VecDeque::new() }
    }

    /// The address of record, as a URI or a bare username.
    #[must_use]
    pub const fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// One hash for all of an AoR's credentials. For a single one, it is that credential's own.
    #[must_use]
    pub fn combined_grant(grants: &[u32]) -> u32 {
        grants.iter().fold(0, |all: u32, grant| all.rotate_left(7) ^ grant)
    }

    /// Removes the bindings that none of the `valid` credentials has authenticated. A binding whose credential is
    /// unknown stays while there is any.
    pub fn retain_grants(&mut self, valid: &[u32]) {
        let is_valid = |binding: &Binding| valid.iter().any(|grant| [0, *grant].contains(&binding.grant));
        if !self.bindings.iter().all(is_valid) {
            self.commit(self.bindings.iter().filter(|binding| is_valid(binding)).cloned().collect());
        }
        self.bindings.iter_mut().filter(|binding| binding.grant == 0).for_each(|binding| binding.grant = valid[0]);
        self.grant = Self::combined_grant(valid);
    }

    /// Removes all bindings, because their credential is no longer valid.
    pub fn revoke(&mut self) {
        self.commit(Bindings::new());
    }

    /// True if there are no bindings, so the AoR can be dropped.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bindings.is_empty()
    }

    /// Handles a REGISTER atomically.
    ///
    /// # Errors
    /// The rejection to send: 400, 403, 423 or 500.
    pub fn register(&mut self, now: Now, request: &Register<'_>, limits: &Limits) -> Result<RegisterResponse, Reject> {
        self.handle_timeout(now);
        if request.user != self.owner() {
            return Err(Reject::new(403, "not the owner of the address of record"));
        }

        match request.contacts {
            Contacts::None => {}
            Contacts::Wildcard => self.remove_all(request)?,
            Contacts::List(contacts) => {
                let next = self.after(now.mono, request, contacts, limits)?;
                self.commit(next);
            }
        }
        Ok(RegisterResponse { bindings: self.bindings.iter().map(|binding| binding.listed(now.mono)).collect() })
    }

    /// The contacts to call, by descending `q`, then most recently refreshed first.
    #[must_use]
    pub fn contacts(&self, now: Instant) -> Vec<&Binding> {
        let mut contacts: Vec<_> = self.bindings.iter().filter(|binding| now < binding.expires_at).collect();
        contacts.sort_by_key(|binding| std::cmp::Reverse((binding.q, binding.refreshed_at)));
        contacts
    }

    /// [`Self::contacts`], with each device only once, at its newest Contact. Asterisk registers a new Contact after
    /// each restart and would answer every INVITE. A flow for which `is_usable` fails does not hide an older one.
    #[must_use]
    pub fn targets(&self, now: Instant, is_usable: impl Fn(&Flow) -> bool) -> Vec<&Binding> {
        let mut targets: Vec<&Binding> = Vec::new();
        for binding in self.contacts(now) {
            match targets.iter_mut().find(|newer| newer.is_same_device(binding)) {
                Some(newer) if !is_usable(&newer.flow) && is_usable(&binding.flow) => *newer = binding,
                Some(_) => {}
                None => targets.push(binding),
            }
        }
        targets
    }

    /// Handles a closed connection on the node `edge`. Its WebSocket bindings are removed, since nothing else can reach
    /// them (RFC 5626 §7); TCP and TLS bindings stay for a new connection, and so do those of apps that can be woken.
    /// Returns whether any binding used it.
    pub fn handle_closed(&mut self, edge: u64, connection: u64) -> bool {
        let is_closed = |flow: &Flow| flow.edge == edge && flow.connection == connection;
        let was_used = self.bindings.iter().any(|binding| is_closed(&binding.flow));
        self.close(is_closed);
        was_used
    }

    /// Handles a restart of the node `edge`, which has closed all connections that the node held.
    pub fn handle_restart(&mut self, edge: u64) {
        self.close(|flow| flow.edge == edge || flow.edge == 0);
    }

    fn close(&mut self, is_closed: impl Fn(&Flow) -> bool) {
        let effects = &mut self.effects;
        self.bindings.retain(|binding| {
            if binding.flow.connection == 0 || !is_closed(&binding.flow) {
                return true;
            }
            binding.flow.connection = 0;
            let keeps =
                !matches!(binding.flow.transport, Transport::Ws | Transport::Wss) || binding.push_address().is_some();
            if !keeps {
                effects.push_back(Effect::Expired(binding.contact.clone()));
            }
            keeps
        });
    }

    /// Postpones the expiry of each binding to the time that `until` returns for it, if that is later. Returns whether
    /// any has changed.
    pub fn extend_bindings(&mut self, until: impl Fn(&Binding) -> Option<Instant>) -> bool {
        let mut has_changed = false;
        for binding in &mut self.bindings {
            if let Some(until) = until(binding)
                && until > binding.expires_at
            {
                binding.expires_at = until;
                has_changed = true;
            }
        }
        has_changed
    }

    /// Takes those bindings from another copy of this AoR that their phones have refreshed later. Returns whether there
    /// were any.
    pub fn adopt_refreshes(&mut self, other: &Self) -> bool {
        let mut has_changed = false;
        for binding in &mut self.bindings {
            let Some(theirs) = other.bindings.iter().find(|theirs| theirs.contact == binding.contact) else { continue };
            let is_superseded = theirs.call_id == binding.call_id && theirs.cseq <= binding.cseq;
            if !is_superseded && theirs.refreshed_at > binding.refreshed_at + MAX_REPLICATION_TIME_ERROR {
                binding.clone_from(theirs);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Drops expired bindings.
    pub fn handle_timeout(&mut self, now: Now) {
        let effects = &mut self.effects;
        self.bindings.retain(|binding| {
            let keeps = now.mono < binding.expires_at;
            if !keeps {
                effects.push_back(Effect::Expired(binding.contact.clone()));
            }
            keeps
        });
    }

    /// When the next binding expires.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.bindings.iter().map(|binding| binding.expires_at).min()
    }

    /// The pending effects, oldest first, without removing them.
    pub fn effects(&self) -> impl Iterator<Item = &Effect> {
        self.effects.iter()
    }

    /// Returns the next pending effect.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// The state to keep across a restart or while idle; `None` if there are no bindings.
    #[must_use]
    pub fn checkpoint(&self, now: Now) -> Option<Row> {
        let entries: Vec<_> = self.bindings.iter().map(|binding| binding.to_row(now)).collect();
        Row::pack(&entries, self.grant)
    }

    /// Restores an AoR that was idle in this process, keeping its connections. Bindings that expired meanwhile are
    /// dropped at the next [`Aor::handle_timeout`].
    ///
    /// # Errors
    /// [`Error::Row`].
    pub fn wake(name: impl Into<Arc<str>>, row: &Row, now: Now) -> Result<Self, Error> {
        let bindings = row.unpack()?.into_iter().map(|entry| Binding::of_row(entry, now)).collect();
        Ok(Self { bindings, grant: row.grant, ..Self::new(name) })
    }

    /// Restores a checkpoint from another process, whose connections are not valid here.
    ///
    /// # Errors
    /// [`Error::Row`].
    pub fn restore(name: impl Into<Arc<str>>, row: &Row, now: Now) -> Result<Self, Error> {
        let mut aor = Self::wake(name, row, now)?;
        aor.bindings.iter_mut().for_each(|binding| binding.flow.connection = 0);
        Ok(aor)
    }

    /// The user allowed to register this AoR.
    fn owner(&self) -> &str {
        owner_of(&self.name)
    }

    fn remove_all(&mut self, request: &Register<'_>) -> Result<(), Reject> {
        if request.expires != Some(0) {
            return Err(Reject::new(400, "Contact * needs Expires 0"));
        }
        if !self.bindings.iter().all(|binding| binding.yields_to(request)) {
            return Err(out_of_order());
        }
        self.commit(Bindings::new());
        Ok(())
    }

    /// The bindings as they would be after the request.
    fn after(
        &self,
        now: Instant,
        request: &Register<'_>,
        contacts: &[Contact<'_>],
        limits: &Limits,
    ) -> Result<Bindings, Reject> {
        let mut next = self.bindings.clone();
        if contacts.len() > limits.max_contacts {
            return Err(too_many());
        }
        check_lengths(request, contacts)?;
        for contact in contacts {
            let seconds = granted(request, contact, limits)?;
            // A retransmission after a lost 200. It is already applied, and a replayed copy must not apply it again.
            if seconds > 0 && self.bindings.iter().any(|binding| binding.is(contact) && binding.is_of(request)) {
                continue;
            }
            // Compare with the bindings before this request, so that it may list a contact twice.
            if !self.bindings.iter().filter(|binding| binding.is(contact)).all(|binding| binding.yields_to(request)) {
                return Err(out_of_order());
            }
            next.retain(|binding| !binding.is(contact));
            if seconds > 0 {
                next.push(Binding::new(now, request, contact, seconds));
            }
        }
        while next.len() > limits.max_contacts {
            match limits.overflow {
                ContactOverflowPolicy::Refuse => return Err(too_many()),
                ContactOverflowPolicy::ReplaceOldest => drop_oldest(&mut next),
            }
        }
        Ok(next)
    }

    /// Applies the new bindings and emits an effect for each difference.
    fn commit(&mut self, next: Bindings) {
        let among =
            |bindings: &Bindings, wanted: &Binding| bindings.iter().any(|other| other.contact == wanted.contact);
        for old in self.bindings.iter().filter(|old| !among(&next, old)) {
            self.effects.push_back(Effect::Removed(old.contact.clone()));
        }
        for new in next.iter().filter(|new| !among(&self.bindings, new)) {
            self.effects.push_back(Effect::Bound(new.contact.clone()));
        }
        self.bindings = next;
    }
}

/// The expiry granted to a contact, in seconds: its own parameter, else the Expires header, else the default (RFC 3261
/// §10.3 step 7).
fn granted(request: &Register<'_>, contact: &Contact<'_>, limits: &Limits) -> Result<u32, Reject> {
    let requested = contact.expires.or(request.expires).unwrap_or(limits.default_expires);
    if requested > 0 && requested < limits.min_expires {
        return Err(Reject { min_expires: Some(limits.min_expires), ..Reject::new(423, "expiry too brief") });
    }
    let seconds = requested.min(limits.max_expires);
    let spread = if seconds < MIN_SHORTENED_EXPIRY_SECONDS {
        0
    } else {
        seconds.saturating_mul(limits.shorten_permille.into()) / 1_000
    };
    Ok(seconds.saturating_sub(spread))
}

fn check_lengths(request: &Register<'_>, contacts: &[Contact<'_>]) -> Result<(), Reject> {
    let long = |text: Option<&str>| text.is_some_and(|text| text.len() > MAX_URI_BYTES);
    let too_long = request.call_id.len() > MAX_CALL_ID_BYTES
        || long(request.path)
        || contacts.iter().any(|contact| long(Some(contact.uri)) || long(contact.instance));
    if too_long {
        return Err(Reject::new(400, "Contact, Path or Call-ID too long"));
    }
    if contacts.iter().any(|contact| Uri::parse(contact.uri).is_none()) {
        return Err(Reject::new(400, "Contact is not a URI"));
    }
    Ok(())
}

/// Evicts one binding: first those of closed connections and of restarted devices, then the oldest.
fn drop_oldest(bindings: &mut Bindings) {
    let is_stale = |binding: &Binding| {
        let is_closed = binding.flow.transport.is_reliable() && binding.flow.connection == 0;
        (is_closed && binding.push_address().is_none())
            || bindings.iter().any(|other| other.refreshed_at > binding.refreshed_at && other.is_same_device(binding))
    };
    let oldest = bindings.iter().enumerate().min_by_key(|(_, binding)| (!is_stale(binding), binding.refreshed_at));
    let oldest = oldest.map(|(index, _)| index);
    if let Some(oldest) = oldest {
        bindings.remove(oldest);
    }
}

const fn out_of_order() -> Reject {
    Reject::new(500, "CSeq is not higher than that of the binding")
}

const fn too_many() -> Reject {
    Reject::new(403, "too many contacts")
}

/// The user part of an AoR, which may itself include a SIP domain; or the whole name if it is not a URI.
#[must_use]
pub fn owner_of(aor: &str) -> &str {
    aor.strip_prefix("sip:").and_then(|address| address.rsplit_once('@')).map_or(aor, |(user, _)| user)
}

#[cfg(test)]
mod tests;
