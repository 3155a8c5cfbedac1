//! Tests the path between this node's media ports and a peer. Nothing answers RTP, so the probe is an OPTIONS from a
//! media port, to which the response returns (RFC 3581 §4).

use crate::cluster::sip_probe::build_options;
use crate::hops;
use crate::transport::resolver::Resolver;
use schema::Gateway;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// The waits after each transmission, in milliseconds (RFC 3261 §17.1.2.2).
const MEDIA_PROBE_RETRANSMIT_WAITS_MS: [u64; 3] = [500, 1000, 2000];

/// Returns `Some` when the gateway responds, with any status.
pub(super) async fn ping_from_media_port(resolver: &Resolver, relay: &relay::Handle, gateway: Gateway) -> Option<()> {
    // A fixed seed, so that all probes go to the same server.
    let to = hops::resolve_gateways(resolver, &[gateway], None, 0).await.ok()?.first()?.remote;
    let (_port, socket) = relay.probe_port(to.ip()).ok()?;
    let socket = UdpSocket::from_std(socket).ok()?;
    socket.connect(to).await.ok()?;
    let request = build_options(to, socket.local_addr().ok()?);
    for wait in MEDIA_PROBE_RETRANSMIT_WAITS_MS.map(Duration::from_millis) {
        socket.send(&request).await.ok()?;
        if let Ok(received) = timeout(wait, socket.recv(&mut [0; 16])).await {
            return received.ok().map(drop);
        }
    }
    None
}
