//! Rejects new requests before they are parsed, while the node is overloaded.

use super::{SipArrival, SipDispatcher};
use crate::calls::directory::InviteKey;
use crate::counters;
use memchr::memmem::Finder;
use metrics::Counter;
use protection::overload::{AdmissionDecision, AdmissionRequest, FairShareGroup};
use routing::View;
use sip::peek::{OverloadRejection, UnparsedMessagePeek};
use sip::uri::Uri;
use sip::{Flow, Method, status};
use std::sync::LazyLock;

/// The prefix of the To tag in overload rejections, so that their ACKs can be recognised and dropped at once.
pub(super) const OVERLOAD_TO_TAG_PREFIX: &str = "overload";
/// The Retry-After, in seconds, for calls rejected because of overload. A peer sends nothing at all for this long (RFC
/// 3261 §21.5.4), so it is short.
const OVERLOAD_CALL_RETRY_AFTER_S: u32 = 1;
/// The longest Retry-After, in seconds, for REGISTERs rejected because of overload. Each gets a random value, which
/// spreads out the retries of a registration storm.
const OVERLOAD_REGISTER_RETRY_AFTER_S: u32 = 10;
/// The most digits of an emergency number with a country code or a service code in front, such as `*67112`.
const MAX_PREFIXED_EMERGENCY_DIGITS: usize = 7;

static AUTHORIZATION_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"Authorization:"));
static OVERLOAD_REJECTED_CALLS: LazyLock<Counter> = LazyLock::new(|| counters::rejection_counter("overload"));
static OVERLOAD_REJECTED_REGISTRATIONS: LazyLock<Counter> =
    LazyLock::new(|| counters::rejection_counter("overload_registration"));
static OVERLOAD_DEFERRED_REQUESTS: LazyLock<Counter> = LazyLock::new(|| counters::rejection_counter("backlog"));

impl SipDispatcher {
    /// Responds 503 to this out-of-dialog request, or drops it, if overload control says so. Returns whether it did.
    pub(super) fn shed_if_overloaded(
        &self,
        key: InviteKey,
        peek: &UnparsedMessagePeek<'_>,
        bytes: &[u8],
        arrival: SipArrival,
    ) -> bool {
        let is_call = matches!(peek.method, Some(Method::Invite | Method::Message));
        let classify = |delay| {
            let source =
                if is_call { self.fair_share_group_of(peek, &arrival.flow)? } else { FairShareGroup::Registrations };
            let needs_challenge =
                !matches!(source, FairShareGroup::Trunk(_)) && AUTHORIZATION_FINDER.find(bytes).is_none();
            // Deferring helps only against a backlog in the socket.
            let is_retransmitted = !arrival.flow.transport.is_reliable() && !arrival.waited.is_zero();
            Some(AdmissionRequest { source, delay, needs_challenge, is_retransmitted })
        };
        let loss_percent = match self.calls.overload.decide_admission(key.low_64_bits(), arrival.waited, classify) {
            AdmissionDecision::Admit => return false,
            AdmissionDecision::Defer => {
                OVERLOAD_DEFERRED_REQUESTS.increment(1);
                return true;
            }
            AdmissionDecision::Reject { loss_percent } => loss_percent,
        };
        // Tag and Retry-After come from the key, so that retransmissions get the same response.
        let random = (key.low_64_bits() >> 32) as u32;
        let retry_after_s =
            if is_call { OVERLOAD_CALL_RETRY_AFTER_S } else { 1 + random % OVERLOAD_REGISTER_RETRY_AFTER_S };
        // Responses of equal length can be batched.
        let mut tag = String::with_capacity(OVERLOAD_TO_TAG_PREFIX.len() + 8);
        tag.push_str(OVERLOAD_TO_TAG_PREFIX);
        tag.extend((0..8_u32).rev().filter_map(|digit| char::from_digit((random >> (4 * digit)) & 0xf, 16)));
        let rejection = OverloadRejection { tag: &tag, retry_after_s, loss_percent, now: supervise::now().wall };
        if let (Some(method), Some((response, flow))) = (peek.method, peek.reject(arrival.flow, rejection)) {
            let sip_sender = &self.calls.effects.sip_sender;
            if arrival.waited.is_zero() {
                sip_sender.send_message(response, &flow);
            } else {
                sip_sender.send_batched(response, (method, status::SERVICE_UNAVAILABLE), &flow);
            }
        }
        if is_call { &OVERLOAD_REJECTED_CALLS } else { &OVERLOAD_REJECTED_REGISTRATIONS }.increment(1);
        true
    }

    /// Whether a request may be an emergency call, as far as can be told before authentication.
    pub(super) fn is_for_emergency(&self, peek: &UnparsedMessagePeek<'_>, flow: &Flow) -> bool {
        // A long number that only ends like an emergency number must not become a call without a CDR.
        let is_short =
            || self.is_from_trunk(*flow) || may_be_emergency(&self.calls.contexts.tables.load(), peek.uri(), Some(0));
        self.fair_share_group_of(peek, flow).is_none()
            && (self.calls.effects.records.can_store_new_call() || is_short())
    }

    /// The source that overload control attributes a new call to: its trunk, if one is recognised. `None` for a
    /// possible emergency call, which is never rejected.
    fn fair_share_group_of(&self, peek: &UnparsedMessagePeek<'_>, flow: &Flow) -> Option<FairShareGroup> {
        let view = self.calls.contexts.tables.load();
        let names = self.calls.effects.sip_sender.transports.names(flow);
        let certified = names.and_then(|names| names.iter().find_map(|name| view.trunk_by_certificate(name)));
        let trunks = certified.map_or_else(|| view.trunks_from(flow.remote.ip()), std::slice::from_ref);
        // Other parties may call from an address that a customer has listed, and must not share its overload.
        let mut trunks = trunks.iter().filter(|trunk| certified.is_some() || !trunk.is_unverified_at(flow.remote.ip()));
        let prefixes = trunks.clone().filter_map(|trunk| Some(trunk.ingress.as_ref()?.tech_prefix.len()));
        if may_be_emergency(&view, peek.uri(), prefixes.max()) {
            return None;
        }
        Some(trunks.next().map_or(FairShareGroup::Unidentified, |trunk| FairShareGroup::Trunk(trunk.name.clone())))
    }
}

/// Whether a Request-URI may be an emergency call, without the caller's dialling rules. `tech_prefix` is the length of
/// the caller's tech prefix, if the caller is known. Returns `true` if in doubt.
fn may_be_emergency(view: &View, uri: &[u8], tech_prefix: Option<usize>) -> bool {
    // Most calls are decided by their first digits, without parsing the URI.
    let user = uri.strip_prefix(b"sip:").map(|rest| rest.strip_prefix(b"+").unwrap_or(rest)).unwrap_or_default();
    let leading = user.iter().take_while(|byte| byte.is_ascii_digit()).count();
    if tech_prefix.is_some_and(|length| leading > length + MAX_PREFIXED_EMERGENCY_DIGITS) {
        return false;
    }
    let Some(uri) = std::str::from_utf8(uri).ok().and_then(Uri::parse) else { return false };
    if uri.is_emergency() {
        return true;
    }
    let mut digits = uri.number().unwrap_or_default();
    digits.retain(|sign| sign.is_ascii_digit());
    if tech_prefix.is_some_and(|length| digits.len() > length + MAX_PREFIXED_EMERGENCY_DIGITS) {
        return false;
    }
    (digits.len().saturating_sub(MAX_PREFIXED_EMERGENCY_DIGITS)..digits.len())
        .any(|from| view.may_be_emergency(&digits[from..]))
}
