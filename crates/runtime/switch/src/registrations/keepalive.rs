//! NAT keepalives for phones registered over UDP. Most NATs drop a mapping after a minute of silence, leaving the phone
//! unreachable until it registers again. The phone's response to an OPTIONS also satisfies NATs that only count
//! outbound traffic (RFC 4787 §4.3).

use super::{AOR_SUPERVISOR_COUNT, Registrar, push};
use crate::cluster::ShardOwner;
use crate::random;
use ::registrar::Binding;
use sip::uri::Uri;
use sip::{MessageBuilder, Method, Name, Transport};
use std::net::SocketAddr;
use std::sync::Arc;

/// The interval between NAT keepalives to one phone, in rounds of one second. NATs may drop a mapping after 30 seconds.
const NAT_KEEPALIVE_INTERVAL_SECONDS: usize = 27;
/// The branch prefix of keepalives. Their responses are ignored.
const NAT_KEEPALIVE_BRANCH_PREFIX: &str = "z9hG4bKk-";

/// Whether a response belongs to a keepalive.
pub(crate) fn is_answer(branch: &[u8]) -> bool {
    branch.starts_with(NAT_KEEPALIVE_BRANCH_PREFIX.as_bytes())
}

/// Whether a phone's source address differs from its Contact. A phone behind a proxy is left to that proxy.
pub(super) fn is_behind_nat(binding: &Binding) -> bool {
    let reported = || {
        let uri = Uri::parse(&binding.contact)?;
        let port = uri.port.unwrap_or(Transport::Udp.default_port());
        format!("{}:{port}", uri.host).parse::<SocketAddr>().ok()
    };
    binding.flow.transport == Transport::Udp && binding.path.is_none() && reported() != Some(binding.flow.remote)
}

/// Sends the NAT keepalives and pushes that are due in `round`, for the phones of supervisor `share` out of
/// [`AOR_SUPERVISOR_COUNT`].
pub(super) fn send(registrar: &Arc<Registrar>, share: usize, round: usize) {
    let now = supervise::now();
    // An isolated node serves no shard, but is the only node that its phones can reach.
    let acts = |shard| registrar.cluster.shard_owner(shard, now.mono) == ShardOwner::Ours;
    let needs_push = |phone: &Binding| push::is_refresh_due(phone, now.mono, NAT_KEEPALIVE_INTERVAL_SECONDS as u32);
    let wanted = |phone: &Binding| is_behind_nat(phone) || needs_push(phone);
    for (aor, phone) in registrar.contacts.in_round(
        (share, AOR_SUPERVISOR_COUNT),
        (round % NAT_KEEPALIVE_INTERVAL_SECONDS, NAT_KEEPALIVE_INTERVAL_SECONDS),
        now,
        acts,
        wanted,
    ) {
        if needs_push(&phone) {
            supervise::spawn(push::refresh(Arc::clone(registrar), aor, phone.contact.clone()));
        }
        if !is_behind_nat(&phone) {
            continue;
        }
        let Some(local) = registrar.outlet.locals.at(Transport::Udp, phone.flow.local) else { continue };
        let (us, seed) = (format!("<sip:ping@{}>", local.advertised), random::seed());
        let request = MessageBuilder::request(Method::Options, &phone.contact)
            .header(
                Name::Via,
                format_args!("SIP/2.0/UDP {};branch={NAT_KEEPALIVE_BRANCH_PREFIX}{seed:x};rport", local.advertised),
            )
            .header(Name::MaxForwards, 70)
            .header(Name::From, format_args!("{us};tag={seed:x}"))
            .header(Name::To, format_args!("<{}>", phone.contact))
            .header(Name::CallId, format_args!("k{seed:016x}"))
            .header(Name::CSeq, "1 OPTIONS")
            .header(Name::Contact, us);
        // The next keepalive makes up for a lost one.
        registrar.outlet.send(request.finish(), &phone.flow);
    }
}
