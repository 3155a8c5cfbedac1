//! The media timeout, and packets that must not disturb a session.

use super::*;

#[test]
fn silence_is_reported_once_per_period_and_only_when_media_is_expected() {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    assert_eq!((session.poll_timeout(), session.handle_timeout(at(500_000))), (None, None), "no SDP yet");
    session.handle_update(at(500_000), update(Side::A));
    session.handle_update(at(500_000), update(Side::B));
    to_a(&mut session, 510_000, A, &rtp(8, 1, 7));
    assert_eq!(session.handle_timeout(at(569_999)), None);
    assert_eq!(session.handle_timeout(at(570_000)), Some(SessionEvent::Silence { quiet: MEDIA_TIMEOUT }));
    assert_eq!(session.handle_timeout(at(571_000)), None);
    assert_eq!(session.handle_timeout(at(630_000)), Some(SessionEvent::Silence { quiet: MEDIA_TIMEOUT * 2 }));
    // One of them holds, and plays no music.
    session.handle_update(at(640_000), StreamSdpUpdate { receives: false, ..update(Side::A) });
    session.handle_update(at(640_000), StreamSdpUpdate { sends: false, ..update(Side::B) });
    assert_eq!(session.handle_timeout(at(900_000)), None, "nobody has to send");
    session.handle_update(at(950_000), update(Side::A));
    session.handle_update(at(950_000), update(Side::B));
    assert_eq!(session.handle_timeout(at(1_009_999)), None, "counted from the resume");
}

#[test]
fn silence_counts_from_the_answer_and_not_from_the_ringing() {
    let mut session = session();
    assert_eq!(session.handle_timeout(at(59_000)), None);
    session.handle_answer(at(59_500));
    assert_eq!((session.handle_timeout(at(61_000)), session.handle_timeout(at(119_499))), (None, None));
    assert_eq!(session.handle_timeout(at(119_500)), Some(SessionEvent::Silence { quiet: MEDIA_TIMEOUT }));
}

proptest! {
    #[test]
    fn no_packet_panics_and_each_is_counted_once(
        packets in proptest::collection::vec((any::<[bool; 3]>(), proptest::collection::vec(any::<u8>(), 0..80)), 1..60),
    ) {
        let mut session = session();
        let mut dropped = 0;
        for (ms, ([is_a, is_rtp, is_known], mut packet)) in (0_u64..).zip(packets) {
            if let Some(first) = packet.first_mut() {
                *first = *first & 0x3f | 0x80;
            }
            let side = if is_a { Side::A } else { Side::B };
            let component = if is_rtp { Component::Rtp } else { Component::Rtcp };
            let source = address(if !is_known { STRANGER } else if is_a { A } else { B });
            match session.handle_packet(at(ms), side, 0, component, source, &packet) {
                PacketVerdict::Drop(_) => dropped += 1,
                PacketVerdict::Forward { to, .. } => prop_assert_ne!(to, source),
            }
        }
        let total: u64 = Side::BOTH.iter().map(|&s| side_total(&session, s)).sum();
        prop_assert_eq!(total, dropped);
    }
}

proptest! {
    /// Once a party has sent from its SDP address, no other host can redirect its audio or inject packets.
    #[test]
    fn a_party_at_its_signalled_address_cannot_be_relatched(
        strangers in proptest::collection::vec((0_u64..9_000, 2_u8..5, any::<u16>(), 0_u16..3, 0_u32..3, any::<bool>()), 0..60),
    ) {
        let mut session = session();
        prop_assert_eq!(to_a(&mut session, 1, A, &rtp(8, 1, 7)), forward(Component::Rtp, address(B)));
        let rtcp = report(201, 0, &[block(0, 0, 0)]);
        let mut ms = 1;
        for (pause_ms, host, port, sequence, ssrc, is_rtp) in strangers {
            ms += pause_ms;
            let source = SocketAddr::from(([192, 0, 2, host], port));
            let packet = if is_rtp { rtp(8, sequence, ssrc) } else { rtcp.clone() };
            let verdict = session.handle_packet(at(ms), Side::A, 0, Component::Rtp, source, &packet);
            prop_assert!(matches!(verdict, PacketVerdict::Drop(_)));
            prop_assert_eq!(to_b(&mut session, ms, B, &rtp(8, 1, 8)), forward(Component::Rtp, address(A)));
        }
        prop_assert_eq!(side(&session, Side::A).packets, 1);
    }
}

fn side_total(session: &Session, of: Side) -> u64 {
    side(session, of).dropped.total()
}
