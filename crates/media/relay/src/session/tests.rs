//! Behaviour of a session, packet by packet, without a socket.

mod arrival;
mod gaps;
mod loss;
mod silence;

use super::rtcp::tests::{block, report};
use super::{PacketVerdict, Session};
use crate::{
    Component, DropReason, NegotiatedPayloadType, NegotiationStage, PayloadKind, RemoteAddress, SessionEvent, Side,
    SideStats, StreamProtocol, StreamSdpUpdate,
};
use primitives::clock::Instant;
use proptest::prelude::*;
use smallvec::SmallVec;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

const A: &str = "192.0.2.1:4000";
const B: &str = "198.51.100.1:6000";
const STRANGER: &str = "203.0.113.66:4000";
const MEDIA_TIMEOUT: Duration = Duration::from_secs(60);
const GAP_TIMEOUT: Duration = Duration::from_secs(10);

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

fn at(ms: u64) -> Instant {
    Instant::from_micros(ms * 1000)
}

const fn payload(number: u8, kind: PayloadKind) -> NegotiatedPayloadType {
    NegotiatedPayloadType { number, forward_as: number, kind, clock_hz: 8000 }
}

fn update(side: Side) -> StreamSdpUpdate {
    let remote = if side == Side::A { A } else { B };
    let mut update = StreamSdpUpdate::new(0, side, Some(address(remote)));
    update.payloads.push(payload(8, PayloadKind::Audio));
    update.payloads.push(payload(101, PayloadKind::TelephoneEvent));
    update
}

/// Both sides have sent their SDP.
fn session() -> Session {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    session.handle_update(at(0), update(Side::A));
    session.handle_update(at(0), update(Side::B));
    session
}

/// The same, but side A names an address that means nothing here.
fn behind_nat() -> Session {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    session.latch_from(nat_pool());
    session.handle_update(
        at(0),
        StreamSdpUpdate { remote: RemoteAddress::At(address("10.0.0.5:4000")), ..update(Side::A) },
    );
    session.handle_update(at(0), update(Side::B));
    session
}

/// The addresses of a NAT that may give a party's SIP and media different ones. [`STRANGER`] is not among them.
fn nat_pool() -> Arc<[crate::IpNetwork]> {
    Arc::from([crate::IpNetwork { address: address("203.0.113.0:0").ip(), bits: 28 }])
}

fn rtp(payload_type: u8, sequence: u16, ssrc: u32) -> Vec<u8> {
    let mut packet = vec![0x80, payload_type];
    packet.extend_from_slice(&sequence.to_be_bytes());
    packet.extend_from_slice(&(u32::from(sequence) * 160).to_be_bytes());
    packet.extend_from_slice(&ssrc.to_be_bytes());
    packet.extend_from_slice(&[0x55; 160]);
    packet
}

/// The end of the digit 5 (RFC 4733 §2.3).
fn digit(payload_type: u8, sequence: u16) -> Vec<u8> {
    let mut packet = rtp(payload_type, sequence, 7)[..12].to_vec();
    packet.extend_from_slice(&[5, 0x80, 0, 160]);
    packet
}

/// Delivers to the RTP port of side A.
fn to_a(session: &mut Session, ms: u64, source: &str, packet: &[u8]) -> PacketVerdict {
    session.handle_packet(at(ms), Side::A, 0, Component::Rtp, address(source), packet)
}

fn to_b(session: &mut Session, ms: u64, source: &str, packet: &[u8]) -> PacketVerdict {
    session.handle_packet(at(ms), Side::B, 0, Component::Rtp, address(source), packet)
}

const fn forward(component: Component, to: SocketAddr) -> PacketVerdict {
    PacketVerdict::Forward { component, to, also: None, is_rtcp: false, payload_type: None }
}

const fn forward_rtcp(component: Component, to: SocketAddr) -> PacketVerdict {
    PacketVerdict::Forward { component, to, also: None, is_rtcp: true, payload_type: None }
}

fn side(session: &Session, side: Side) -> SideStats {
    session.stats(at(0)).side(side).expect("one stream").clone()
}

#[test]
fn audio_goes_from_each_side_to_the_other() {
    let mut session = session();
    assert_eq!(to_a(&mut session, 1, A, &rtp(8, 1, 7)), forward(Component::Rtp, address(B)));
    assert_eq!(session.poll_event(), Some(SessionEvent::FirstPacket { side: Side::A, stream: 0 }));
    assert_eq!(to_b(&mut session, 2, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(A)));
    assert_eq!(session.poll_event(), Some(SessionEvent::FirstPacket { side: Side::B, stream: 0 }));
    assert_eq!(to_a(&mut session, 21, A, &rtp(8, 2, 7)), forward(Component::Rtp, address(B)));
    assert_eq!(session.poll_event(), None);
    let a = side(&session, Side::A);
    assert_eq!((a.packets, a.bytes, a.lost, a.payload), (2, 344, 0, Some(8)));
    assert_eq!(session.stats(at(0)).last_media(), Some(at(21)));
    assert!(a.mos > 4.0);
}

#[test]
fn party_behind_a_nat_gets_media_at_its_source_address() {
    let mut session = behind_nat();
    let outside = "203.0.113.9:31000";
    assert_eq!(
        to_a(&mut session, 4_980, outside, &rtp(8, 0, 7)),
        PacketVerdict::Drop(DropReason::Source),
        "not proven yet"
    );
    assert_eq!(to_a(&mut session, 5_000, outside, &rtp(8, 1, 7)), forward(Component::Rtp, address(B)));
    assert_eq!(to_b(&mut session, 5_001, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(outside)));
}

#[test]
fn rtcp_behind_a_nat_comes_from_the_host_of_the_rtp() {
    let mut session = behind_nat();
    to_a(&mut session, 0, "203.0.113.9:31000", &rtp(8, 1, 7));
    to_a(&mut session, 20, "203.0.113.9:31000", &rtp(8, 2, 7));
    let (rtcp, outside) = (report(201, 0, &[]), address("203.0.113.9:31055"));
    let verdict = session.handle_packet(at(30), Side::A, 0, Component::Rtcp, outside, &rtcp);
    assert_eq!(verdict, forward_rtcp(Component::Rtcp, address("198.51.100.1:6001")));
    let verdict = session.handle_packet(at(40), Side::B, 0, Component::Rtcp, address("198.51.100.1:6001"), &rtcp);
    assert_eq!(verdict, forward_rtcp(Component::Rtcp, outside));
}

#[test]
fn unknown_source_can_neither_inject_nor_receive_audio() {
    let mut session = session();
    assert!(matches!(to_a(&mut session, 1, A, &rtp(8, 1, 7)), PacketVerdict::Forward { .. }));
    for n in 2..50 {
        assert_eq!(
            to_a(&mut session, u64::from(n) * 20, STRANGER, &rtp(8, n, 66)),
            PacketVerdict::Drop(DropReason::Source)
        );
    }
    assert_eq!(to_b(&mut session, 2_000, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(A)));
    assert_eq!(side(&session, Side::A).dropped.of(DropReason::Source), 48);
    assert_eq!(side(&session, Side::A).packets, 1);
}

#[test]
fn non_media_packets_are_dropped_and_do_not_latch() {
    let mut session = session();
    for _ in 0..2 {
        assert_eq!(to_a(&mut session, 1, STRANGER, &[0x80; 5]), PacketVerdict::Drop(DropReason::Malformed));
        assert_eq!(
            to_a(&mut session, 1, STRANGER, b"OPTIONS sip:you SIP/2.0"),
            PacketVerdict::Drop(DropReason::Malformed)
        );
    }
    assert_eq!(to_b(&mut session, 2, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(A)));
    assert_eq!(session.poll_event(), Some(SessionEvent::FirstPacket { side: Side::B, stream: 0 }));
    assert_eq!(session.poll_event(), None);
    let a = side(&session, Side::A);
    assert_eq!((a.packets, a.dropped.total(), a.dropped.of(DropReason::Malformed)), (0, 4, 4));
}

#[test]
fn a_nat_keepalive_locates_a_party() {
    let stun = b"\x00\x11\x00\x00\x21\x12\xa4\x42123456789012";
    let outside = "203.0.113.9:31000";
    let (comfort_noise, unknown, report) = (rtp(13, 1, 7), rtp(20, 1, 7)[..12].to_vec(), report(201, 0, &[]));
    for packet in [&b""[..], b"\r\n", stun, &comfort_noise, &unknown, &report] {
        let mut session = behind_nat();
        session.expect([address(outside).ip(), address(B).ip()]);
        to_a(&mut session, 1, outside, packet);
        assert_eq!(to_b(&mut session, 2, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(outside)), "{packet:?}");
    }
}

#[test]
fn unnegotiated_payload_type_passes_from_the_partys_address() {
    let mut session = session();
    assert_eq!(to_a(&mut session, 1, A, &rtp(13, 1, 7)), forward(Component::Rtp, address(B)), "noise in a pause");
    assert_eq!(to_a(&mut session, 2, A, &rtp(0, 2, 7)), forward(Component::Rtp, address(B)));
    let a = side(&session, Side::A);
    assert_eq!((a.packets, a.payload), (2, None), "it counts, and says nothing of the codec");
}

#[test]
fn rest_of_a_consumed_digit_is_dropped_and_kept_from_the_kernel() {
    const MARKER_BIT: u8 = 0x80;
    let is_direct = |session: &Session| session.direct(Side::A, 0).expect("latched").payload_types & 1 << 101 != 0;
    for next in [digit(101, 2), digit(MARKER_BIT | 101, 1)] {
        let mut session = session();
        to_a(&mut session, 1, A, &digit(101, 1));
        session.consume_digits(0);
        assert_eq!(to_a(&mut session, 2, A, &digit(101, 1)), PacketVerdict::Drop(DropReason::Payload));
        assert!(!is_direct(&session));
        assert_eq!(to_a(&mut session, 3, A, &next), forward(Component::Rtp, address(B)));
        assert!(is_direct(&session));
    }
}

#[test]
fn dtmf_payload_type_is_rewritten_for_the_receiver() {
    let mut session = session();
    let mut own = update(Side::A);
    own.payloads.push(NegotiatedPayloadType { forward_as: 101, ..payload(96, PayloadKind::TelephoneEvent) });
    session.handle_update(at(0), own.clone());
    let as_101 = |payload_type| {
        let to = address(B);
        PacketVerdict::Forward { component: Component::Rtp, to, also: None, is_rtcp: false, payload_type }
    };
    assert_eq!(to_a(&mut session, 1, A, &digit(96, 1)), as_101(Some(101)));
    assert_eq!(to_a(&mut session, 2, A, &digit(101, 2)), as_101(None));
    assert_eq!(side(&session, Side::A).digits, 2);
    own.protocol = StreamProtocol::Srtp;
    session.handle_update(at(3), own);
    assert_eq!(to_a(&mut session, 4, A, &rtp(96, 3, 7)), as_101(None), "the header is authenticated");
}

/// Switches the audio stream to fax, with each side on the port in `ports`.
fn fax(session: &mut Session, ports: [u16; 2]) {
    for side in Side::BOTH {
        let mut fax = update(side);
        let host = address(if side == Side::A { A } else { B }).ip();
        fax.remote = RemoteAddress::At(SocketAddr::new(host, ports[side.index()]));
        (fax.protocol, fax.payloads) = (StreamProtocol::Datagrams, SmallVec::new());
        session.handle_update(at(10_000), fax);
    }
}

/// UDPTL: sequence number, length of the primary packet, a T.30 indicator, no redundancy.
const fn udptl(sequence: u8) -> [u8; 6] {
    [0, sequence, 1, 2, 0, 0]
}

#[test]
fn a_call_goes_over_to_fax_and_back() {
    let mut session = session();
    to_a(&mut session, 1, A, &rtp(8, 1, 7));
    to_b(&mut session, 1, B, &rtp(8, 1, 8));
    assert_eq!(
        to_a(&mut session, 2, A, &udptl(0)),
        PacketVerdict::Drop(DropReason::Malformed),
        "not before it was agreed"
    );
    fax(&mut session, [4000, 6002]);
    for n in 0..5 {
        assert_eq!(to_a(&mut session, 10_001, A, &udptl(n)), forward(Component::Rtp, address("198.51.100.1:6002")));
        assert_eq!(to_b(&mut session, 10_001, "198.51.100.1:6002", &udptl(n)), forward(Component::Rtp, address(A)));
    }
    assert_eq!(
        to_a(&mut session, 10_002, A, &rtp(8, 2, 7)),
        PacketVerdict::Drop(DropReason::Payload),
        "audio that comes late"
    );
    assert_eq!(to_a(&mut session, 10_003, STRANGER, &udptl(9)), PacketVerdict::Drop(DropReason::Source));
    assert_eq!(side(&session, Side::A).packets, 6);
    assert_eq!(session.handle_timeout(at(69_000)), None, "fax is a sign of life");
    assert!(
        matches!(session.handle_timeout(at(71_000)), Some(SessionEvent::Silence { quiet }) if quiet.as_secs() == 60)
    );
    session.handle_update(at(72_000), update(Side::A));
    session.handle_update(at(72_000), update(Side::B));
    assert_eq!(to_a(&mut session, 72_001, A, &rtp(8, 3, 7)), forward(Component::Rtp, address(B)));
}

#[test]
fn fax_sent_from_the_start_is_forwarded() {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    fax(&mut session, [4000, 6000]);
    session.handle_answer(at(10_000));
    to_a(&mut session, 10_001, A, &udptl(0));
    assert_eq!(session.poll_event(), Some(SessionEvent::FirstPacket { side: Side::A, stream: 0 }));
    to_b(&mut session, 10_001, B, &udptl(0));
    assert_eq!(session.poll_gaps(at(30_000), GAP_TIMEOUT), None);
}

#[test]
fn stream_can_be_added_later() {
    let mut session = session();
    let mut video = update(Side::A);
    video.stream = 1;
    session.handle_update(at(1), video.clone());
    let packet = rtp(8, 1, 9);
    let second = |session: &mut Session| session.handle_packet(at(2), Side::A, 1, Component::Rtp, address(A), &packet);
    assert_eq!(second(&mut session), PacketVerdict::Drop(DropReason::Early));
    session.add_stream();
    session.handle_update(at(3), video);
    session.handle_update(at(3), StreamSdpUpdate { stream: 1, ..update(Side::B) });
    assert_eq!(second(&mut session), forward(Component::Rtp, address(B)));
    assert_eq!(session.poll_event(), Some(SessionEvent::FirstPacket { side: Side::A, stream: 1 }));
    (0..20).for_each(|_| session.add_stream());
    assert_eq!(session.stats(at(0)).streams.len(), super::MAX_STREAMS_PER_SESSION);
}

#[test]
fn packets_before_an_offer_are_dropped() {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    assert_eq!(to_a(&mut session, 1, A, &rtp(8, 1, 7)), PacketVerdict::Drop(DropReason::Early));
    session.handle_update(at(2), update(Side::A));
    assert_eq!(to_a(&mut session, 3, A, &rtp(8, 2, 7)), PacketVerdict::Drop(DropReason::Held), "B cannot receive yet");
    assert_eq!(to_b(&mut session, 3, B, &rtp(8, 1, 8)), PacketVerdict::Drop(DropReason::Early));
}

/// Side A has offered, and takes what it is sent.
fn offered(to_new: bool) -> StreamSdpUpdate {
    StreamSdpUpdate { stage: NegotiationStage::Offered { to_new }, sends: false, ..update(Side::A) }
}

#[test]
fn offerer_receives_media_that_arrives_before_the_answer() {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    session.expect([address(A).ip(), address(B).ip()]);
    session.handle_update(at(0), offered(true));
    assert_eq!(
        to_a(&mut session, 1, A, &rtp(8, 1, 7)),
        PacketVerdict::Drop(DropReason::Early),
        "nobody has said where B is"
    );
    assert_eq!(to_b(&mut session, 1, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(A)));
    assert_eq!(session.poll_timeout(), None, "nobody is missed yet");
    session.handle_update(at(20), update(Side::A));
    session.handle_update(at(20), update(Side::B));
    assert_eq!(to_b(&mut session, 21, B, &rtp(8, 2, 8)), forward(Component::Rtp, address(A)));
    assert_eq!(to_a(&mut session, 21, A, &rtp(8, 2, 7)), forward(Component::Rtp, address(B)));
    // The carrier gave up, and the next one is called.
    session.handle_update(at(1_000), offered(true));
    assert_eq!(to_a(&mut session, 1_001, A, &rtp(8, 3, 7)), PacketVerdict::Drop(DropReason::Held));
    to_b(&mut session, 1_001, STRANGER, &rtp(8, 1, 9));
    assert_eq!(to_b(&mut session, 1_002, STRANGER, &rtp(8, 2, 9)), PacketVerdict::Drop(DropReason::Source));
    session.expect([address(A).ip(), address(STRANGER).ip()]);
    assert_eq!(to_b(&mut session, 1_003, STRANGER, &rtp(8, 3, 9)), forward(Component::Rtp, address(A)));
}

#[test]
fn first_packet_after_a_hold_is_forwarded() {
    let mut session = session();
    to_b(&mut session, 1, B, &rtp(8, 1, 8));
    session.handle_update(at(2), StreamSdpUpdate { receives: false, ..update(Side::A) });
    session.handle_update(at(2), StreamSdpUpdate { sends: false, ..update(Side::B) });
    assert_eq!(to_b(&mut session, 3, B, &rtp(8, 2, 8)), PacketVerdict::Drop(DropReason::Held));
    session.handle_update(at(4), offered(false));
    assert_eq!(to_b(&mut session, 5, B, &rtp(8, 3, 8)), forward(Component::Rtp, address(A)));
    assert!(matches!(to_a(&mut session, 5, A, &rtp(8, 1, 7)), PacketVerdict::Forward { .. }), "its music goes on");
}

#[test]
fn holding_party_may_still_send_music() {
    let mut session = session();
    to_a(&mut session, 1, A, &rtp(8, 1, 7));
    let held = StreamSdpUpdate { remote: RemoteAddress::Nowhere, receives: false, ..update(Side::A) };
    session.handle_update(at(2), held);
    assert_eq!(to_a(&mut session, 3, A, &rtp(8, 2, 7)), forward(Component::Rtp, address(B)));
    let from_b = |session: &mut Session, component, packet: &[u8]| {
        let port = 6000 + component as u16;
        session.handle_packet(at(4), Side::B, 0, component, SocketAddr::new(address(B).ip(), port), packet)
    };
    assert_eq!(from_b(&mut session, Component::Rtp, &rtp(8, 1, 8)), PacketVerdict::Drop(DropReason::Held));
    assert_eq!(from_b(&mut session, Component::Rtcp, &report(201, 0, &[])), PacketVerdict::Drop(DropReason::NoRemote));
    session.handle_update(at(5), update(Side::A));
    assert_eq!(from_b(&mut session, Component::Rtp, &rtp(8, 2, 8)), forward(Component::Rtp, address(A)));
}

#[test]
fn named_host_is_latched_until_dns_resolves_it() {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    session.latch_from(nat_pool());
    let named = |host: Option<&str>| StreamSdpUpdate {
        remote: RemoteAddress::Unknown { host: host.map(Into::into), port: 4000 },
        ..update(Side::A)
    };
    session.handle_update(at(0), named(Some("media-0.pbx.example")));
    session.handle_update(at(0), update(Side::B));
    assert_eq!(to_b(&mut session, 1, B, &rtp(8, 1, 8)), PacketVerdict::Drop(DropReason::NoRemote));
    to_a(&mut session, 2, "203.0.113.9:4000", &rtp(8, 1, 7));
    assert!(matches!(to_a(&mut session, 3, "203.0.113.9:4000", &rtp(8, 2, 7)), PacketVerdict::Forward { .. }));
    assert_eq!(to_b(&mut session, 4, B, &rtp(8, 2, 8)), forward(Component::Rtp, address("203.0.113.9:4000")));
    session.locate(at(5), Side::A, "other.example", address(STRANGER).ip());
    assert_eq!(to_b(&mut session, 6, B, &rtp(8, 3, 8)), forward(Component::Rtp, address("203.0.113.9:4000")));
    session.locate(at(7), Side::A, "media-0.pbx.example", address(A).ip());
    assert!(matches!(to_a(&mut session, 8, A, &rtp(8, 1, 9)), PacketVerdict::Forward { .. }));
    assert_eq!(to_b(&mut session, 9, B, &rtp(8, 4, 8)), forward(Component::Rtp, address(A)));
    // A refresh repeats the same SDP.
    session.handle_update(at(10), named(Some("media-0.pbx.example")));
    assert_eq!(to_b(&mut session, 11, B, &rtp(8, 5, 8)), forward(Component::Rtp, address(A)));
}

#[test]
fn on_hold_no_audio_passes_but_rtcp_does() {
    let mut session = session();
    let mut hold = update(Side::B);
    hold.receives = false;
    session.handle_update(at(1), hold.clone());
    assert_eq!(to_a(&mut session, 2, A, &rtp(8, 1, 7)), PacketVerdict::Drop(DropReason::Held));
    assert!(matches!(to_b(&mut session, 2, B, &rtp(8, 1, 8)), PacketVerdict::Forward { .. }), "sendonly");
    hold.sends = false;
    session.handle_update(at(3), hold);
    assert_eq!(to_b(&mut session, 4, B, &rtp(8, 2, 8)), PacketVerdict::Drop(DropReason::Held));
    let rtcp = report(201, 0, &[]);
    let verdict = session.handle_packet(at(5), Side::A, 0, Component::Rtcp, address("192.0.2.1:4001"), &rtcp);
    assert_eq!(verdict, forward_rtcp(Component::Rtcp, address("198.51.100.1:6001")));
    session.handle_update(at(6), update(Side::B));
    assert!(matches!(to_a(&mut session, 7, A, &rtp(8, 2, 7)), PacketVerdict::Forward { .. }), "resumed");
    assert_eq!(side(&session, Side::A).packets, 2, "what came on hold is counted");
}

#[test]
fn reinvite_to_another_address_reopens_latching() {
    let mut session = session();
    assert!(matches!(to_a(&mut session, 1, A, &rtp(8, 1, 7)), PacketVerdict::Forward { .. }));
    session
        .handle_update(at(9_000), StreamSdpUpdate { remote: RemoteAddress::At(address(STRANGER)), ..update(Side::A) });
    assert!(matches!(to_a(&mut session, 9_001, STRANGER, &rtp(8, 1, 9)), PacketVerdict::Forward { .. }));
    assert_eq!(to_a(&mut session, 9_002, A, &rtp(8, 2, 7)), PacketVerdict::Drop(DropReason::Source));
    assert_eq!(side(&session, Side::A).ssrc_changes, 1);
}

#[test]
fn a_new_ssrc_is_counted_and_is_no_loss() {
    let mut session = session();
    for n in 1..=10 {
        to_a(&mut session, u64::from(n) * 20, A, &rtp(8, n, 7));
    }
    for n in 5_001..=5_010 {
        to_a(&mut session, u64::from(n) * 20, A, &rtp(8, n, 70));
    }
    let a = side(&session, Side::A);
    assert_eq!((a.packets, a.lost, a.ssrc_changes), (20, 0, 1));
}

#[test]
fn digits_are_counted_and_do_not_change_the_reported_codec() {
    let mut session = session();
    to_a(&mut session, 0, A, &rtp(8, 1, 7));
    for _ in 0..3 {
        assert!(matches!(to_a(&mut session, 20, A, &digit(101, 2)), PacketVerdict::Forward { .. }));
    }
    let a = side(&session, Side::A);
    assert_eq!((a.digits, a.payload), (1, Some(8)));
}

#[test]
fn the_round_trip_comes_from_rtcp() {
    let mut session = session();
    let sender = report(200, 0xaabb_ccdd, &[]);
    let verdict = session.handle_packet(at(0), Side::B, 0, Component::Rtcp, address("198.51.100.1:6001"), &sender);
    assert_eq!(verdict, forward_rtcp(Component::Rtcp, address("192.0.2.1:4001")));
    let answer = report(201, 0, &[block(26, 0xaabb_ccdd, 65_536)]);
    session.handle_packet(at(1_120), Side::A, 0, Component::Rtcp, address("192.0.2.1:4001"), &answer);
    let a = side(&session, Side::A);
    assert!((a.round_trip_ms.expect("measured") - 120.0).abs() < 0.1);
    assert_eq!(a.downstream_loss_percent, None, "one report is no interval");
}

/// It sends from a port other than the one in its SDP, so only its RTCP reports show where it listens.
#[test]
fn a_party_that_receives_duplicates_is_still_sent_to_at_both_ports() {
    for times in [1, 2] {
        let mut session = session();
        to_b(&mut session, 1, "198.51.100.1:6100", &rtp(8, 1, 8));
        let reports = |session: &mut Session, ms: u64, lost: i32| {
            let mut heard = block(0, 0, 0);
            heard[5..8].copy_from_slice(&lost.to_be_bytes()[1..]);
            let (from, packet) = (address("198.51.100.1:6001"), report(201, 0, &[heard]));
            session.handle_packet(at(ms), Side::B, 0, Component::Rtcp, from, &packet)
        };
        reports(&mut session, 2, 0);
        for n in 1..=300 {
            for _ in 0..times {
                to_a(&mut session, u64::from(n) * 20, A, &rtp(8, n, 7));
            }
        }
        reports(&mut session, 6_010, -300);
        let PacketVerdict::Forward { also, .. } = to_a(&mut session, 6_020, A, &rtp(8, 301, 7)) else {
            panic!("it passes")
        };
        assert_eq!(also, (times == 2).then(|| address(B)), "{times}");
    }
}

#[test]
fn audible_pauses_lower_the_mos_but_are_not_loss() {
    let mut session = session();
    for n in 0..900 {
        // A host that gives half of the processor: what came in the first half of every 0.9 s is read at its end.
        let waits = 450_u64.saturating_sub(u64::from(n % 45) * 20);
        to_a(&mut session, u64::from(n) * 20 + waits, A, &rtp(8, n, 7));
    }
    let a = side(&session, Side::A);
    assert_eq!((a.packets, a.lost), (900, 0));
    assert!(a.mos > 1.0 && a.mos < 3.0, "{}", a.mos);
}

#[test]
fn multiplexed_rtcp_goes_to_the_port_that_each_side_wants() {
    let mut session = session();
    let mut muxed = update(Side::A);
    muxed.rtcp_mux = true;
    session.handle_update(at(0), muxed);
    let rtcp = report(201, 0, &[]);
    assert_eq!(to_a(&mut session, 1, A, &rtcp), forward_rtcp(Component::Rtcp, address("198.51.100.1:6001")));
    let verdict = session.handle_packet(at(2), Side::B, 0, Component::Rtcp, address("198.51.100.1:6001"), &rtcp);
    assert_eq!(verdict, forward_rtcp(Component::Rtp, address(A)));
    assert_eq!(to_a(&mut session, 3, STRANGER, &rtcp), PacketVerdict::Drop(DropReason::Source));
    let rtcp = report(201, 0, &[block(0, 0, 0)]);
    assert_eq!(to_b(&mut session, 3, B, &rtcp), forward_rtcp(Component::Rtp, address(A)), "B does so unasked");
}

#[test]
fn srtcp_and_rtp_are_not_accepted_as_plain_rtcp() {
    let mut session = session();
    let mut from_a =
        |packet: &[u8]| session.handle_packet(at(1), Side::A, 0, Component::Rtcp, address("192.0.2.1:4001"), packet);
    let clear = report(200, 7, &[block(0, 0, 0)]);
    assert_eq!(from_a(&clear), forward_rtcp(Component::Rtcp, address("198.51.100.1:6001")));
    // SRTCP (RFC 3711 §3.4): only the first eight bytes are clear; E and an index stand behind the packet, then a tag.
    let mut encrypted = clear;
    encrypted[8..].iter_mut().for_each(|byte| *byte ^= 0x5a);
    encrypted.extend_from_slice(&[0x80, 0, 0, 1]);
    encrypted.extend_from_slice(&[0xa5; 10]);
    assert_eq!(from_a(&encrypted), PacketVerdict::Drop(DropReason::Malformed));
    assert_eq!(from_a(&rtp(8, 1, 7)), PacketVerdict::Drop(DropReason::Malformed));
    assert_eq!(from_a(&[0xff; 40]), PacketVerdict::Drop(DropReason::Malformed));
}

#[test]
fn rtcp_of_encrypted_streams_is_forwarded_unparsed() {
    let mut session = session();
    for side in Side::BOTH {
        session.handle_update(at(0), StreamSdpUpdate { protocol: StreamProtocol::Srtp, ..update(side) });
    }
    let mut encrypted = report(200, 7, &[block(64, 7, 9)]);
    encrypted[8..].iter_mut().for_each(|byte| *byte ^= 0x5a);
    encrypted.extend_from_slice(&[0xa5; 14]);
    let mut from_a = |packet: &[u8]| {
        session.handle_packet(at(50_000), Side::A, 0, Component::Rtcp, address("192.0.2.1:4001"), packet)
    };
    // The tap could not read it.
    assert_eq!(from_a(&encrypted), forward(Component::Rtcp, address("198.51.100.1:6001")));
    assert_eq!(from_a(&rtp(8, 1, 7)), PacketVerdict::Drop(DropReason::Malformed));
    assert_eq!(from_a(&[0x80, 200]), PacketVerdict::Drop(DropReason::Malformed));
    assert_eq!(session.handle_timeout(at(100_000)), None, "a muted party is there");
    assert_eq!(side(&session, Side::A).downstream_jitter_ms, None);
}

#[test]
fn rtcp_from_another_host_is_refused() {
    let mut session = session();
    let rtcp = report(201, 0, &[]);
    let verdict = session.handle_packet(at(2), Side::A, 0, Component::Rtcp, address(STRANGER), &rtcp);
    assert_eq!(verdict, PacketVerdict::Drop(DropReason::Source));
}
