//! Gaps in the audio, and loss per direction. Packet `n` of either side is due `n` × 20 ms after the answer.

use super::*;
use crate::AudioGaps;

fn answered() -> Session {
    let mut session = session();
    session.handle_answer(at(0));
    session
}

fn talk(session: &mut Session, side: Side, packets: impl IntoIterator<Item = u16>) {
    let source = address([A, B][side.index()]);
    for n in packets {
        session.handle_packet(at(u64::from(n) * 20), side, 0, Component::Rtp, source, &rtp(8, n, 7));
    }
}

/// A call in which B has sent for 10 s, and A sends for a minute.
fn stopping() -> Session {
    let mut session = answered();
    talk(&mut session, Side::A, 1..=3000);
    talk(&mut session, Side::B, 1..=500);
    session
}

/// The whole seconds for which A and B have been silent at this second.
fn silent(session: &Session, second: u64) -> [u32; 2] {
    session.stats(at(second * 1000)).gaps.map(|gaps| (gaps.ended_ms + gaps.open_ms) / 1000)
}

fn rtcp_from_b(session: &mut Session, second: u64, packet: &[u8]) {
    session.handle_packet(at(second * 1000), Side::B, 0, Component::Rtcp, address("198.51.100.1:6001"), packet);
}

fn sender_report(packets: u32) -> Vec<u8> {
    let mut packet = report(200, 1, &[]);
    packet[20..24].copy_from_slice(&packets.to_be_bytes());
    packet
}

fn only_b(ended_ms: u32, open_ms: u32) -> Option<SessionEvent> {
    Some(SessionEvent::Gaps([AudioGaps::default(), AudioGaps { ended_ms, open_ms }]))
}

#[test]
fn a_gap_is_reported_when_it_is_long_and_when_it_ends() {
    let mut session = stopping();
    assert_eq!((silent(&session, 13), silent(&session, 14)), ([0, 0], [0, 4]));
    assert_eq!(session.poll_gaps(at(19_999), GAP_TIMEOUT), None);
    assert_eq!(session.poll_gaps(at(20_000), GAP_TIMEOUT), only_b(0, 10_000));
    assert_eq!(session.poll_gaps(at(21_000), GAP_TIMEOUT), None);
    talk(&mut session, Side::B, (1500..=2000).chain(2150..=3000));
    assert_eq!(session.poll_gaps(at(60_000), GAP_TIMEOUT), only_b(23_000, 0));
    let b = side(&session, Side::B);
    assert_eq!((b.lost, b.missed_percent), (999 + 149, 0.0), "lost by RFC 3550, but not rated twice");
}

#[test]
fn sides_that_stop_together_are_reported_together() {
    let mut session = answered();
    talk(&mut session, Side::A, 1..=50);
    talk(&mut session, Side::B, 1..=51);
    let both = [10_000, 9_980].map(|open_ms| AudioGaps { ended_ms: 0, open_ms });
    assert_eq!(session.poll_gaps(at(11_000), GAP_TIMEOUT), Some(SessionEvent::Gaps(both)));
}

#[test]
fn neither_early_media_nor_rtcp_excuses_audio_that_never_starts() {
    let mut session = session();
    talk(&mut session, Side::B, 1..=50);
    assert_eq!(silent(&session, 30), [0, 0], "nobody has answered");
    session.handle_answer(at(30_000));
    rtcp_from_b(&mut session, 32, &sender_report(50));
    assert_eq!((silent(&session, 31), silent(&session, 33)), ([0, 0], [3, 3]));
}

#[test]
fn a_silence_descriptor_excuses_only_the_pause_that_follows_it() {
    // Comfort noise, G.729 annex B after a speech frame, and AMR.
    for (payload_type, length) in [(13, 11), (18, 12), (97, 7)] {
        let mut session = stopping();
        to_b(&mut session, 10_020, B, &rtp(payload_type, 501, 7)[..12 + length]);
        assert_eq!(silent(&session, 39), [0, 0]);
        to_b(&mut session, 40_000, B, &rtp(0x88, 502, 7));
        assert_eq!(silent(&session, 60), [0, 20]);
    }
}

#[test]
fn only_marked_audio_that_continues_the_stream_shows_silence_suppression() {
    // Ten seconds of speech were lost, and then ten were silent.
    let mut after_loss = rtp(0x88, 1500, 7);
    after_loss[2..4].copy_from_slice(&1000_u16.to_be_bytes());
    let others = [rtp(8, 501, 7), after_loss, rtp(0x88, 501, 9), digit(0x80 + 101, 501)];
    let talkspurts = [rtp(0x88, 501, 7), rtp(0x88, 1500, 7)].map(|packet| (packet, 0));
    for (packet, expected) in others.into_iter().map(|packet| (packet, 50)).chain(talkspurts) {
        let mut session = stopping();
        to_b(&mut session, 30_000, B, &packet);
        assert_eq!(silent(&session, 60), [0, expected]);
    }
}

#[test]
fn a_pause_with_rtcp_is_a_gap_only_if_packets_are_missing_or_the_rtcp_stops() {
    for (packets_per_second, until, is_muted) in [(0, 60, true), (50, 60, false), (0, 30, false)] {
        let mut session = stopping();
        for second in (15..until).step_by(5) {
            rtcp_from_b(&mut session, u64::from(second), &sender_report(500 + packets_per_second * second));
        }
        rtcp_from_b(&mut session, 60, &[0x81, 203, 0, 1, 0, 0, 0, 7]);
        assert_eq!(session.poll_gaps(at(60_000), GAP_TIMEOUT).is_none(), is_muted);
        assert_eq!(session.poll_gaps(at(60_000), std::time::Duration::ZERO), None, "the release adds nothing");
        let expected = if is_muted { ([0, 0], [0, 50_000]) } else { ([0, 50], [0, 0]) };
        assert_eq!((silent(&session, 60), session.stats(at(60_000)).muted_ms), expected, "if the call ends now");
        to_b(&mut session, 60_000, B, &rtp(8, 501, 7));
        assert_eq!(silent(&session, 60), [0, if is_muted { 0 } else { 50 }]);
        assert_eq!(session.stats(at(60_000)).muted_ms, [0, 0]);
    }
}

#[test]
fn muting_is_no_gap_before_the_next_report_is_due_or_before_a_hold() {
    let mut session = stopping();
    rtcp_from_b(&mut session, 10, &sender_report(500));
    assert_eq!((silent(&session, 15), session.stats(at(15_000)).muted_ms), ([0, 0], [0, 5_000]));
    assert_eq!(silent(&session, 18), [0, 8], "if no report follows");
    rtcp_from_b(&mut session, 16, &sender_report(500));
    session.handle_update(at(20_000), StreamSdpUpdate { sends: false, ..update(Side::B) });
    assert_eq!((silent(&session, 60), session.stats(at(60_000)).muted_ms), ([0, 0], [0, 10_000]));
}

#[test]
fn audio_that_stops_on_its_way_to_a_party_is_lost() {
    // B receives nothing after packet 500, and either repeats its block or leaves it out.
    for (repeats, is_held, expected) in [(true, false, 75.0), (false, false, 75.0), (true, true, 0.0)] {
        let mut session = answered();
        talk(&mut session, Side::B, 1..=2);
        for interval in 1..=5_u16 {
            talk(&mut session, Side::A, interval * 250 - 249..=interval * 250);
            let mut heard = block(0, 0, 0);
            heard[3] = 7;
            heard[10..12].copy_from_slice(&(interval.min(2) * 250).to_be_bytes());
            let blocks = Vec::from_iter((repeats || interval <= 2).then_some(heard));
            rtcp_from_b(&mut session, u64::from(interval) * 5, &report(201, 0, &blocks));
            if is_held && interval == 2 {
                session.handle_update(at(10_000), StreamSdpUpdate { receives: false, ..update(Side::B) });
            }
        }
        assert_eq!(side(&session, Side::B).downstream_loss_percent, Some(expected));
    }
}

#[test]
fn reports_that_never_have_a_block_are_noted_but_are_no_loss() {
    for blocks in [vec![], vec![block(0, 0, 0)]] {
        let mut session = answered();
        talk(&mut session, Side::B, 1..=2);
        for (interval, expected) in [(1_u16, false), (2, false), (3, true)] {
            talk(&mut session, Side::A, interval * 250 - 249..=interval * 250);
            rtcp_from_b(&mut session, u64::from(interval) * 5, &report(200, 1, &blocks));
            let b = side(&session, Side::B);
            assert_eq!((b.acknowledges_nothing, b.downstream_loss_percent), (expected, None));
            assert!(b.mos > 4.0, "{b:?}");
        }
    }
}

#[test]
fn hold_and_fax_are_no_gaps() {
    let mut held = stopping();
    held.handle_update(at(11_000), StreamSdpUpdate { sends: false, ..update(Side::B) });
    assert_eq!(silent(&held, 40), [0, 0]);
    held.handle_update(at(40_000), update(Side::B));
    // A session refresh changes nothing.
    held.handle_update(at(49_000), update(Side::B));
    assert_eq!(silent(&held, 50), [10, 10]);
    talk(&mut held, Side::B, 2500..=2510);
    assert_eq!(side(&held, Side::B).lost, 0, "its sequence numbers ran on during the hold");
    let mut faxing = stopping();
    fax(&mut faxing, [4000, 6000]);
    assert_eq!(silent(&faxing, 90), [0, 0]);
}

#[test]
fn a_caller_of_the_switch_itself_is_judged_once_it_has_sent() {
    let mut session = answered();
    session.handle_update(at(0), StreamSdpUpdate { remote: RemoteAddress::Nowhere, ..update(Side::B) });
    talk(&mut session, Side::A, 1000..=1500);
    assert_eq!(silent(&session, 37), [7, 0]);
}

#[test]
fn audio_offered_twice_is_monitored_on_the_accepted_stream() {
    let mut session = Session::new(at(0), 2, MEDIA_TIMEOUT);
    for side in Side::BOTH {
        session.handle_update(
            at(0),
            StreamSdpUpdate { remote: RemoteAddress::Nowhere, sends: false, receives: false, ..update(side) },
        );
        session.handle_update(at(0), StreamSdpUpdate { stream: 1, ..update(side) });
    }
    session.handle_answer(at(0));
    session.handle_packet(at(1_000), Side::A, 1, Component::Rtp, address(A), &rtp(8, 1, 7));
    assert_eq!((silent(&session, 3), side(&session, Side::A).packets), ([0, 3], 1));
}

#[test]
fn a_new_party_does_not_inherit_the_figures_of_the_former_one() {
    let mut session = answered();
    talk(&mut session, Side::B, (1..=500).step_by(2));
    talk(&mut session, Side::A, (1..=500).step_by(2));
    session.handle_transfer(at(30_000), Side::B);
    assert_eq!(Side::BOTH.map(|it| side(&session, it).lost), [0, 0]);
    talk(&mut session, Side::B, 1501..=2000);
    let b = side(&session, Side::B);
    assert_eq!((silent(&session, 40), b.packets, b.lost), ([10, 0], 500, 0));
}

#[test]
fn a_takeover_and_a_stall_are_not_the_gaps_of_a_party() {
    let mut session = Session::new(at(0), 1, MEDIA_TIMEOUT);
    Side::BOTH
        .into_iter()
        .for_each(|side| session.handle_update(at(0), StreamSdpUpdate { resumes: true, ..update(side) }));
    talk(&mut session, Side::A, 250..=500);
    session.handle_stall(at(16_000), at(10_000));
    talk(&mut session, Side::A, 800..=1000);
    assert_eq!((silent(&session, 20), session.stats(at(20_000)).stalled_ms), ([0, 20], 6_000));
}

#[test]
fn loss_towards_a_party_leaves_out_what_was_lost_before_the_relay() {
    let mut session = answered();
    talk(&mut session, Side::B, 1..=2);
    for interval in 1..=3_u16 {
        // 10 % are lost before the relay, and 4 % after it. B's total includes losses on a former node.
        talk(&mut session, Side::A, (interval * 250 - 249..=interval * 250).filter(|n| n % 10 != 5));
        let mut heard = block(0, 0, 0);
        heard[6..8].copy_from_slice(&(900 + interval * 35).to_be_bytes());
        heard[10..12].copy_from_slice(&(interval * 250).to_be_bytes());
        heard[15] = 80;
        rtcp_from_b(&mut session, u64::from(interval) * 5, &report(201, 0, &[heard]));
    }
    let (a, b) = (side(&session, Side::A), side(&session, Side::B));
    assert_eq!((a.loss_percent, a.downstream_loss_percent), (10.0, None));
    assert_eq!((b.downstream_loss_percent, b.downstream_jitter_ms), (Some(4.0), Some(10.0)));
    assert!(b.mos < 4.1, "{b:?}");
}

#[test]
fn the_engines_sender_report_is_timed() {
    let mut session = answered();
    session.note_engine_report(at(750), Side::B, 0, &report(200, 42, &[]));
    rtcp_from_b(&mut session, 1, &report(201, 0, &[block(0, 42, 0)]));
    assert_eq!(side(&session, Side::B).round_trip_ms, Some(250.0));
}
