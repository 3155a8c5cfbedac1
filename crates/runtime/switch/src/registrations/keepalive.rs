//! Keepalives for phones registered over UDP. A NAT or stateful firewall drops a flow after 30 to 60 s of silence,
//! which leaves the phone unreachable, also during a call. A REGISTER does not reveal a firewall, so every phone gets
//! them. The response to an OPTIONS also satisfies NATs that only count outbound traffic (RFC 4787 §4.3).

use super::{AOR_SUPERVISOR_COUNT, Registrar, push};
use crate::cluster::ShardOwner;
use crate::random;
use ::registrar::Binding;
use primitives::clock::{Instant, Now};
use sip::{Flow, MessageBuilder, Method, Name, Transport};
use std::sync::Arc;
use std::time::Duration;

/// The interval between keepalives to one phone, in rounds of one second. NATs may drop a mapping after 30 seconds.
const NAT_KEEPALIVE_INTERVAL_SECONDS: usize = 27;
/// A phone gets no keepalive for this long after its REGISTER, which has refreshed the flow.
const QUIET_TIME_AFTER_REGISTER: Duration = Duration::from_secs(13);
/// A phone whose keepalive was skipped for that reason gets one this many rounds later.
const SKIPPED_KEEPALIVE_DELAY_SECONDS: usize = 14;
/// The branch prefix of keepalives and probes, which a hexadecimal token follows.
const NAT_KEEPALIVE_BRANCH_PREFIX: &str = "z9hG4bKk-";

/// The token of the OPTIONS with this branch; `None` if [`send_options`] has not sent it.
pub(super) fn token_in_branch(branch: &[u8]) -> Option<u64> {
    let token = branch.strip_prefix(NAT_KEEPALIVE_BRANCH_PREFIX.as_bytes())?;
    u64::from_str_radix(std::str::from_utf8(token).ok()?, 16).ok()
}

/// Whether a phone gets a keepalive in its round. A phone behind a proxy is left to that proxy.
pub(super) fn is_due(binding: &Binding, now: Instant) -> bool {
    binding.flow.transport == Transport::Udp
        && binding.path.is_none()
        && now.since(binding.refreshed_at) >= QUIET_TIME_AFTER_REGISTER
}

/// Whether a phone gets a keepalive between its rounds, because the next one would come too long after its REGISTER.
pub(super) fn is_due_between_rounds(binding: &Binding, now: Instant) -> bool {
    let age_at_last_round =
        now.since(binding.refreshed_at).saturating_sub(Duration::from_secs(SKIPPED_KEEPALIVE_DELAY_SECONDS as u64));
    // Rounds may run late, and a spare keepalive does no harm.
    is_due(binding, now) && age_at_last_round < QUIET_TIME_AFTER_REGISTER + Duration::from_secs(1)
}

/// Sends the keepalives, probes and pushes that are due in `round`, for the phones of supervisor `share` out of
/// [`AOR_SUPERVISOR_COUNT`].
pub(super) fn send_due_keepalives(registrar: &Arc<Registrar>, share: usize, round: usize) {
    let now = supervise::now();
    let outages = registrar.failed_edges.outages();
    let needs_push = |phone: &Binding| push::is_refresh_due(phone, now.mono, NAT_KEEPALIVE_INTERVAL_SECONDS as u32);
    let needs_probe = |phone: &Binding| outages.extension_by_response(now.mono, phone).is_some();
    let wanted = |phone: &Binding| is_due(phone, now.mono) || needs_push(phone) || needs_probe(phone);
    for (aor, phone) in phones_in_round(registrar, share, round, now, wanted) {
        if needs_push(&phone) {
            supervise::spawn(push::request_reregistration(
                Arc::clone(registrar),
                Arc::clone(&aor),
                phone.contact.clone(),
            ));
        }
        if needs_probe(&phone) {
            registrar.failed_edges.probe_phone(registrar, aor, &phone);
        }
        if is_due(&phone, now.mono) {
            send_options(registrar, &phone, &phone.flow, random::seed());
        }
    }
    let earlier_round = round + NAT_KEEPALIVE_INTERVAL_SECONDS - SKIPPED_KEEPALIVE_DELAY_SECONDS;
    let was_skipped = |phone: &Binding| is_due_between_rounds(phone, now.mono);
    for (_, phone) in phones_in_round(registrar, share, earlier_round, now, was_skipped) {
        send_options(registrar, &phone, &phone.flow, random::seed());
    }
}

fn phones_in_round(
    registrar: &Registrar,
    share: usize,
    round: usize,
    now: Now,
    wanted: impl Fn(&Binding) -> bool,
) -> Vec<(Arc<str>, Binding)> {
    // An isolated node serves no shard, but is the only node that its phones can reach.
    let acts = |shard| registrar.cluster.shard_owner(shard, now.mono) == ShardOwner::Ours;
    registrar.contacts.bindings_due_in_round(
        (share, AOR_SUPERVISOR_COUNT),
        (round % NAT_KEEPALIVE_INTERVAL_SECONDS, NAT_KEEPALIVE_INTERVAL_SECONDS),
        now,
        acts,
        wanted,
    )
}

/// Sends an OPTIONS once. That of the next round makes up for a lost one.
pub(super) fn send_options(registrar: &Registrar, phone: &Binding, flow: &Flow, token: u64) {
    let Some(local) = registrar.sip_sender.locals.find_by_bound_address(flow.transport, flow.local) else { return };
    let us = format!("<sip:ping@{}>", local.advertised);
    let transport = if flow.transport == Transport::Tcp { "TCP" } else { "UDP" };
    let mut request = MessageBuilder::request(Method::Options, &phone.contact)
        .header(
            Name::Via,
            format_args!(
                "SIP/2.0/{transport} {};branch={NAT_KEEPALIVE_BRANCH_PREFIX}{token:x};rport",
                local.advertised
            ),
        )
        .header(Name::MaxForwards, 70)
        .header(Name::From, format_args!("{us};tag={token:x}"))
        .header(Name::To, format_args!("<{}>", phone.contact))
        .header(Name::CallId, format_args!("k{token:016x}"))
        .header(Name::CSeq, "1 OPTIONS")
        .header(Name::Contact, us);
    if let Some(path) = &phone.path {
        request.add(Name::Route, path);
    }
    registrar.sip_sender.send_message(request.finish(), flow);
}
