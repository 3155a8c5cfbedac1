//! Packets on a media port: RTP, RTCP, STUN and DTLS.

use dtls::{Endpoint, IceCredentials, Identity, SdpParameters};
use primitives::clock::Instant;
use relay::session::{PacketVerdict, Session};
use relay::{Component, NegotiatedPayloadType, PayloadKind, Side, StreamSdpUpdate};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

fn host(last: u8, component: Component) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 4_000 + component as u16))
}

/// A sequence of packets. Each has one byte for its side, port and delay, one for its length, and then its bytes.
pub fn rtp(mut data: &[u8]) -> bool {
    let (mut now, mut is_forwarded) = (Instant::ORIGIN, false);
    let mut session = Session::new(now, 1, Duration::from_secs(60));
    for side in Side::BOTH {
        let mut update = StreamSdpUpdate::new(0, side, Some(host(side as u8 + 1, Component::Rtp)));
        let payloads = [(8, PayloadKind::Audio), (101, PayloadKind::TelephoneEvent)];
        update.payloads.extend(payloads.map(|(number, kind)| NegotiatedPayloadType {
            number,
            forward_as: number,
            kind,
            clock_hz: 8_000,
        }));
        session.handle_update(now, update);
    }
    session.handle_answer(now);
    while let [how, length, rest @ ..] = data {
        let packet;
        (packet, data) = rest.split_at(rest.len().min((*length).into()));
        let side = Side::BOTH[usize::from(how & 1)];
        let component = if how & 2 == 0 { Component::Rtp } else { Component::Rtcp };
        now = now + Duration::from_millis(u64::from(how >> 2).pow(2));
        let verdict = session.handle_packet(now, side, 0, component, host(side as u8 + 1, component), packet);
        is_forwarded |= matches!(verdict, PacketVerdict::Forward { .. });
        let _ = (session.poll_event(), session.handle_timeout(now), session.poll_gaps(now, Duration::ZERO));
    }
    let _ = session.stats(now);
    is_forwarded
}

/// One datagram for a port that expects ICE checks and a DTLS handshake.
pub fn stun(data: &[u8]) -> bool {
    static IDENTITY: LazyLock<Arc<Identity>> =
        LazyLock::new(|| Arc::new(Identity::generate(std::time::Instant::now()).expect("a certificate")));
    let ice = Some(IceCredentials { ufrag: "fuzz".to_owned(), password: "0123456789abcdefghijklmn".to_owned() });
    let terms = SdpParameters { active: false, theirs: vec![IDENTITY.fingerprint().clone()], ice };
    let mut endpoint = Endpoint::new(&IDENTITY, &terms, None);
    endpoint.expect(Instant::ORIGIN);
    endpoint.handle_datagram(Instant::ORIGIN, host(1, Component::Rtp), data);
    endpoint.poll_output().is_some()
}
