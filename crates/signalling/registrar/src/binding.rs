//! A binding of one contact to an address of record.

use crate::request::{Contact, ListedBinding, Register};
use crate::uri_comparison::same_uri;
use crate::{MAX_USER_AGENT_BYTES, row};
use primitives::clock::{Instant, Now, Wall};
use sip::Flow;
use sip::push::PushAddress;
use sip::uri::Uri;
use std::fmt;
use std::time::Duration;

/// A contact with its flow and expiry.
#[derive(Clone, PartialEq, Eq)]
pub struct Binding {
    /// The Contact URI as received; the Request-URI of calls to it.
    pub contact: Box<str>,
    /// Preference in thousandths, higher first.
    pub q: u16,
    /// When the binding expires.
    pub expires_at: Instant,
    /// When it was last registered.
    pub refreshed_at: Instant,
    /// The flow on which the REGISTER arrived. Calls use it regardless of the Contact, for NAT traversal.
    pub flow: Flow,
    /// The Path (RFC 3327) as received; the Route of calls to the contact.
    pub path: Option<Box<str>>,
    /// `+sip.instance` (RFC 5626).
    pub instance: Option<Box<str>>,
    /// `reg-id` (RFC 5626).
    pub reg_id: Option<u32>,
    /// The User-Agent header.
    pub user_agent: Option<Box<str>>,
    /// Call-ID of the last REGISTER.
    pub(crate) call_id: Box<str>,
    /// CSeq of the last REGISTER.
    pub(crate) cseq: u32,
    /// A short hash of the credential that authenticated it; 0 if unknown.
    pub(crate) grant: u32,
}

/// Omits the contact and user name, because bindings appear in logs.
impl fmt::Debug for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Binding")
            .field("flow", &self.flow)
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}

impl Binding {
    pub(crate) fn new(now: Instant, request: &Register<'_>, contact: &Contact<'_>, seconds: u32) -> Self {
        Self {
            contact: contact.uri.into(),
            q: contact.q.unwrap_or(1000).min(1000),
            expires_at: now + Duration::from_secs(u64::from(seconds)),
            refreshed_at: now,
            flow: request.flow,
            path: request.path.map(Into::into),
            instance: contact.instance.map(Into::into),
            reg_id: contact.reg_id,
            user_agent: request.user_agent.map(|agent| start_of(agent, MAX_USER_AGENT_BYTES).into()),
            call_id: request.call_id.into(),
            cseq: request.cseq,
            grant: request.grant,
        }
    }

    /// How the app is woken, if it has asked for that.
    #[must_use]
    pub fn push_address(&self) -> Option<PushAddress<'_>> {
        PushAddress::of(&self.contact)
    }

    /// Seconds until expiry, rounded up.
    #[must_use]
    pub fn seconds_left(&self, now: Instant) -> u32 {
        u32::try_from(self.expires_at.since(now).as_micros().div_ceil(1_000_000)).unwrap_or(u32::MAX)
    }

    /// True if `contact` matches this binding: the same URI, or the same instance and `reg-id`, whose port may have
    /// changed (RFC 5626 §6), or the same app, which wakes up at any address (RFC 8599).
    pub(crate) fn is(&self, contact: &Contact<'_>) -> bool {
        let outbound = contact.reg_id.is_some()
            && contact.instance.is_some()
            && self.reg_id == contact.reg_id
            && self.instance.as_deref() == contact.instance;
        // An app keeps its instance when its push token changes.
        let is_same_instance = || {
            contact.instance.is_some() && (self.instance.as_deref(), self.reg_id) == (contact.instance, contact.reg_id)
        };
        let is_same_app = || {
            self.push_address()
                .is_some_and(|own| PushAddress::of(contact.uri).is_some_and(|new| new == own || is_same_instance()))
        };
        outbound || is_same_app() || same_uri(&self.contact, contact.uri)
    }

    /// Whether both bindings reach the same user agent: same source, and Contacts that differ only in parameters. The
    /// source port of a connection changes with every reconnect, so it counts only for UDP.
    pub(crate) fn is_same_device(&self, other: &Self) -> bool {
        let source = |flow: &Flow| {
            (flow.transport, flow.remote.ip(), (!flow.transport.is_reliable()).then_some(flow.remote.port()))
        };
        let (Some(one), Some(another)) = (Uri::parse(&self.contact), Uri::parse(&other.contact)) else { return false };
        source(&self.flow) == source(&other.flow)
            && (&self.path, &self.instance, self.reg_id) == (&other.path, &other.instance, other.reg_id)
            && (one.user, one.host, one.port) == (another.user, another.host, another.port)
    }

    /// True if this request created the binding.
    pub(crate) fn is_of(&self, request: &Register<'_>) -> bool {
        *self.call_id == *request.call_id && request.cseq == self.cseq
    }

    /// True if this request may change the binding: within one Call-ID, the CSeq must increase.
    pub(crate) fn yields_to(&self, request: &Register<'_>) -> bool {
        *self.call_id != *request.call_id || request.cseq > self.cseq
    }

    pub(crate) fn listed(&self, now: Instant) -> ListedBinding {
        ListedBinding {
            uri: self.contact.clone(),
            q: self.q,
            expires: self.seconds_left(now).max(1),
            instance: self.instance.clone(),
            reg_id: self.reg_id,
        }
    }

    pub(crate) fn to_row(&self, now: Now) -> row::StoredBinding {
        let left = |at: Instant| u64::try_from(at.since(now.mono).as_millis()).unwrap_or(u64::MAX);
        let age = u64::try_from(now.mono.since(self.refreshed_at).as_millis()).unwrap_or(u64::MAX);
        row::StoredBinding {
            contact: self.contact.clone(),
            q: self.q,
            expires: Wall(now.wall.0.saturating_add(left(self.expires_at))),
            refreshed: Wall(now.wall.0.saturating_sub(age)),
            flow: self.flow,
            path: self.path.clone(),
            instance: self.instance.clone(),
            reg_id: self.reg_id,
            user_agent: self.user_agent.clone(),
            call_id: self.call_id.clone(),
            cseq: self.cseq,
            grant: self.grant,
        }
    }

    pub(crate) fn of_row(entry: row::StoredBinding, now: Now) -> Self {
        let left = Duration::from_millis(entry.expires.0.saturating_sub(now.wall.0));
        // The age may reach back before our monotonic origin and saturate; it is only used to order bindings.
        let age = now.wall.0.saturating_sub(entry.refreshed.0).saturating_mul(1000);
        Self {
            contact: entry.contact,
            q: entry.q,
            expires_at: now.mono + left,
            refreshed_at: Instant::from_micros(now.mono.as_micros().saturating_sub(age)),
            flow: entry.flow,
            path: entry.path,
            instance: entry.instance,
            reg_id: entry.reg_id,
            user_agent: entry.user_agent,
            call_id: entry.call_id,
            cseq: entry.cseq,
            grant: entry.grant,
        }
    }
}

/// Truncates text at a character boundary.
fn start_of(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}
