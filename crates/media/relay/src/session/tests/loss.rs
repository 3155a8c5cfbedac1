//! Loss counts only packets that were sent. A sends a packet every 20 ms, and B reports what it receives.

use super::*;

const MARKER_BIT: u8 = 0x80;
/// The PBX that takes B's audio while it plays music.
const PBX: &str = "198.51.100.2:8000";

struct Call {
    session: Session,
    now_ms: u64,
    /// The SSRC and last sequence number of A's stream.
    ssrc: u32,
    sequence: u16,
    timestamp: u32,
    has_marker: bool,
    /// The packets that A has sent.
    sent: u32,
    /// The sequence numbers of SSRC 7 that B has received.
    received: Vec<u16>,
    /// Every so many packets are lost between the relay and B.
    loses_every: Option<u16>,
}

impl Call {
    /// A call in which B has sent its first two reports.
    fn new(loses_every: Option<u16>) -> Self {
        let mut session = session();
        session.handle_answer(at(0));
        let mut call = Self {
            session,
            now_ms: 0,
            ssrc: 7,
            sequence: 0,
            timestamp: 0,
            has_marker: false,
            sent: 0,
            received: vec![],
            loses_every,
        };
        call.talk_and_report(2);
        call
    }

    fn talk(&mut self, packets: u16) {
        for _ in 0..packets {
            self.now_ms += 20;
            self.sequence += 1;
            self.timestamp += 160;
            self.sent += 1;
            let marker = if std::mem::take(&mut self.has_marker) { MARKER_BIT } else { 0 };
            let mut packet = rtp(marker | 8, self.sequence, self.ssrc);
            packet[4..8].copy_from_slice(&self.timestamp.to_be_bytes());
            let verdict = to_a(&mut self.session, self.now_ms, A, &packet);
            let is_lost = self.loses_every.is_some_and(|every| self.sequence % every == 3);
            let is_for_b = matches!(verdict, PacketVerdict::Forward { to, .. } if to == address(B));
            if is_for_b && !is_lost && self.ssrc == 7 {
                self.received.push(self.sequence);
            }
        }
    }

    /// Lets time and A's sequence numbers run on without a packet.
    fn pause(&mut self, packets: u16) {
        self.now_ms += u64::from(packets) * 20;
        self.sequence += packets;
        self.timestamp += u32::from(packets) * 160;
    }

    /// Lets A skip sequence numbers while its timestamps advance by `duration_ms`.
    fn skip_numbers(&mut self, numbers: u16, duration_ms: u32) {
        self.now_ms += u64::from(duration_ms);
        self.sequence += numbers;
        self.timestamp += duration_ms * 8;
    }

    fn move_b(&mut self, remote: &str) {
        let moved = StreamSdpUpdate { remote: RemoteAddress::At(address(remote)), ..update(Side::B) };
        self.session.handle_update(at(self.now_ms), moved);
    }

    /// B's report of RFC 3550 §6.4.2.
    fn receiver_report(&self) -> Vec<u8> {
        let highest = self.received[self.received.len() - 1];
        let lost = highest - self.received[0] + 1 - u16::try_from(self.received.len()).expect("few");
        let mut heard = block(0, 0, 0);
        heard[3] = 7;
        heard[6..8].copy_from_slice(&lost.to_be_bytes());
        heard[10..12].copy_from_slice(&highest.to_be_bytes());
        report(201, 0, &[heard])
    }

    fn send_rtcp(&mut self, side: Side, packet: &[u8]) {
        let source = address(["192.0.2.1:4001", "198.51.100.1:6001"][side.index()]);
        self.session.handle_packet(at(self.now_ms), side, 0, Component::Rtcp, source, packet);
    }

    fn send_sender_report(&mut self) {
        let mut packet = report(200, 1, &[]);
        packet[20..24].copy_from_slice(&self.sent.to_be_bytes());
        self.send_rtcp(Side::A, &packet);
    }

    fn talk_and_report(&mut self, intervals: u16) {
        for _ in 0..intervals {
            self.talk(100);
            self.send_rtcp(Side::B, &self.receiver_report());
        }
    }

    fn set_directions(&mut self, a_to_b: bool, b_to_a: bool) {
        let now = at(self.now_ms);
        self.session.handle_update(now, StreamSdpUpdate { sends: a_to_b, receives: b_to_a, ..update(Side::A) });
        self.session.handle_update(now, StreamSdpUpdate { sends: b_to_a, receives: a_to_b, ..update(Side::B) });
    }

    /// Asserts, after two further reports, that only the loss of `loses_every` was counted.
    fn assert_only_real_loss(mut self) {
        self.talk_and_report(2);
        assert_eq!(side(&self.session, Side::A).lost, 0);
        let expected = self.loses_every.map_or(0.0, |every| 100.0 / f32::from(every));
        let found = side(&self.session, Side::B).downstream_loss_percent.expect("reported");
        assert!((found - expected).abs() <= expected / 50.0, "{found} % instead of {expected} %");
    }
}

/// A call without loss, and one that loses a tenth of the packets to B.
fn calls() -> [Call; 2] {
    [None, Some(10)].map(Call::new)
}

#[test]
fn numbers_that_a_held_party_skips_are_no_loss() {
    for mut call in calls() {
        call.set_directions(false, true);
        call.pause(200);
        call.send_rtcp(Side::B, &call.receiver_report());
        call.set_directions(true, true);
        call.assert_only_real_loss();
    }
}

#[test]
fn packets_that_the_relay_drops_during_a_hold_are_no_loss() {
    for mut call in calls() {
        call.set_directions(false, true);
        call.talk_and_report(1);
        call.pause(100);
        call.set_directions(true, true);
        call.assert_only_real_loss();
    }
}

#[test]
fn numbers_that_the_holding_party_skips_are_no_loss() {
    // Its audio may resume before or after the offer that ends the hold.
    for packets_before_offer in [0, 10] {
        for mut call in calls() {
            call.set_directions(true, false);
            call.talk(10);
            call.pause(200);
            call.talk(packets_before_offer);
            call.set_directions(true, true);
            call.assert_only_real_loss();
        }
    }
}

#[test]
fn report_that_crosses_the_end_of_a_hold_is_no_loss() {
    for mut call in calls() {
        call.set_directions(false, true);
        call.pause(200);
        let crossing = call.receiver_report();
        call.set_directions(true, true);
        call.talk(10);
        call.send_rtcp(Side::B, &crossing);
        call.assert_only_real_loss();
    }
}

#[test]
fn numbers_skipped_during_music_from_another_source_are_no_loss() {
    for mut call in calls() {
        call.ssrc = 8;
        call.talk(100);
        call.ssrc = 7;
        call.assert_only_real_loss();
    }
}

#[test]
fn jump_that_is_faster_than_time_is_a_new_source_and_no_loss() {
    for mut call in calls() {
        call.sequence += 500;
        call.timestamp += 500 * 160;
        call.assert_only_real_loss();
    }
}

#[test]
fn numbers_skipped_before_a_marked_talkspurt_are_no_loss() {
    for mut call in calls() {
        call.pause(50);
        call.has_marker = true;
        call.assert_only_real_loss();
    }
}

#[test]
fn numbers_skipped_by_a_move_to_another_address_are_no_loss() {
    let mut call = Call::new(None);
    call.pause(7);
    to_a(&mut call.session, call.now_ms, STRANGER, &rtp(8, call.sequence, 7));
    let a = side(&call.session, Side::A);
    assert_eq!((a.packets, a.lost), (201, 0));
}

#[test]
fn reports_on_the_engines_stream_are_compared_with_what_the_engine_sent() {
    let mut call = Call::new(None);
    for sequence in 201..=500 {
        // Half of A's packets are lost, which the engine conceals. A tenth of the engine's are lost.
        if sequence % 2 == 0 {
            to_a(&mut call.session, u64::from(sequence) * 20, A, &rtp(8, sequence, 7));
        }
        call.session.note_engine_packet(Side::B, 0, &rtp(8, sequence, 7));
        if sequence % 10 != 3 {
            call.received.push(sequence);
        }
    }
    call.send_rtcp(Side::B, &call.receiver_report());
    assert_eq!(side(&call.session, Side::B).downstream_loss_percent, Some(7.5));
}

#[test]
fn sender_reports_tell_a_pause_from_an_outage() {
    for (sent_in_pause, lost) in [(0, 0), (100, 200)] {
        let mut call = Call::new(None);
        call.send_sender_report();
        for _ in 0..2 {
            call.pause(100);
            call.sent += sent_in_pause;
            call.send_sender_report();
        }
        call.talk_and_report(2);
        assert_eq!(side(&call.session, Side::A).lost, lost);
        assert_eq!(side(&call.session, Side::B).downstream_loss_percent, Some(0.0));
    }
}

#[test]
fn outage_and_loss_in_music_on_hold_are_counted() {
    let mut call = Call::new(None);
    call.pause(100);
    call.talk(10);
    call.set_directions(true, false);
    call.talk(100);
    call.pause(2);
    call.talk(10);
    assert_eq!(side(&call.session, Side::A).lost, 102);
}

#[test]
fn packets_that_went_to_another_address_of_the_party_are_no_loss() {
    for has_crossing_report in [false, true] {
        for mut call in calls() {
            call.move_b(PBX);
            call.talk(150);
            let crossing = call.receiver_report();
            call.move_b(B);
            call.talk(10);
            if has_crossing_report {
                call.send_rtcp(Side::B, &crossing);
            }
            call.send_rtcp(Side::B, &call.receiver_report());
            call.assert_only_real_loss();
        }
    }
}

#[test]
fn reports_of_two_receivers_are_not_compared() {
    let mut call = Call::new(None);
    call.move_b(PBX);
    call.talk(150);
    let mut heard = block(0, 0, 0);
    heard[3] = 7;
    heard[10..12].copy_from_slice(&call.sequence.to_be_bytes());
    let source = address("198.51.100.2:8001");
    call.session.handle_packet(at(call.now_ms), Side::B, 0, Component::Rtcp, source, &report(201, 0, &[heard]));
    call.move_b(B);
    call.assert_only_real_loss();
}

#[test]
fn sdp_that_repeats_the_address_hides_no_loss() {
    let mut call = Call::new(None);
    call.move_b(B);
    call.loses_every = Some(10);
    call.talk_and_report(1);
    assert_eq!(side(&call.session, Side::B).downstream_loss_percent, Some(5.0));
}

#[test]
fn numbers_of_digits_that_were_sent_as_info_are_no_loss() {
    // The first two were traced from Asterisk 22. In the last, the timestamps cover the whole digit.
    for (numbers, duration_ms) in [(11, 70), (11, 5), (12, 200)] {
        for mut call in calls() {
            for _ in 0..10 {
                call.skip_numbers(numbers, duration_ms);
                call.talk(10);
            }
            call.assert_only_real_loss();
        }
    }
}

#[test]
fn numbers_skipped_between_adjacent_audio_packets_are_no_loss() {
    // The phone sends audio and events in turn.
    for mut call in calls() {
        for _ in 0..50 {
            call.skip_numbers(1, 0);
            call.talk(2);
        }
        call.talk(50);
        call.assert_only_real_loss();
    }
}

#[test]
fn loss_between_digits_and_outage_around_a_digit_are_counted() {
    let mut call = Call::new(None);
    for lost in [1, 5] {
        call.skip_numbers(11, 70);
        call.talk(1);
        call.pause(lost);
        call.talk(10);
    }
    assert_eq!(side(&call.session, Side::A).lost, 6);
    call.pause(50);
    call.skip_numbers(11, 0);
    call.talk(10);
    assert_eq!(side(&call.session, Side::A).lost, 56);
}

#[test]
fn lost_digit_of_a_party_that_sends_events_is_counted() {
    let mut call = Call::new(None);
    call.sequence += 1;
    to_a(&mut call.session, call.now_ms, A, &digit(101, call.sequence));
    call.talk(10);
    call.skip_numbers(7, 100);
    call.talk(10);
    assert_eq!(side(&call.session, Side::A).lost, 5);
}

#[test]
fn loss_after_sparse_packets_of_a_silence_is_counted() {
    let mut call = Call::new(None);
    for _ in 0..5 {
        call.skip_numbers(0, 40);
        call.talk(1);
    }
    call.pause(6);
    call.talk(10);
    assert_eq!(side(&call.session, Side::A).lost, 6);
}
