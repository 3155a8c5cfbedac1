//! Known impairments in virtual time, and the checks that must show them.

use super::*;
use crate::audio::{Audio, PACKET_TIME};
use std::time::Duration;

/// The checks of a call of 8 s to an echo. `far_end` may change each packet, and returns how many copies come back.
fn call(mut far_end: impl FnMut(u32, &mut Vec<u8>) -> u32) -> Vec<TestCheck> {
    let (mut stream, mut index) = (Audio::new(Duration::from_secs(8)), 0);
    while !stream.is_finished() {
        let mut packet = stream.next_packet();
        (0..far_end(index, &mut packet)).for_each(|_| stream.receive(PACKET_TIME * index, &packet));
        index += 1;
    }
    audio(&stream.result(true))
}

fn named(checks: &[TestCheck], verdict: TestVerdict) -> Vec<&str> {
    checks.iter().filter(|check| check.verdict == verdict).map(|check| &*check.name).collect()
}

fn value(checks: &[TestCheck], name: &str) -> f64 {
    checks.iter().find(|check| check.name == name).unwrap().value.unwrap()
}

/// Replaces a packet's audio with the silence of PCMA, if it `is_muted`.
fn mute(packet: &mut [u8], is_muted: bool) -> u32 {
    if is_muted && packet[1] == 8 {
        packet[12..].fill(0xd5);
    }
    1
}

#[test]
fn clean_echo_without_rtcp_leaves_the_outgoing_figures_unconfirmed() {
    let checks = call(|_, _| 1);
    assert_eq!(named(&checks, Unconfirmed), ["loss out", "jitter out", "round trip"]);
    assert_eq!(TestVerdict::of(&checks), Unconfirmed);
}

#[test]
fn duplicates_do_not_hide_loss() {
    let checks = call(|index, _| if index % 20 == 10 { 0 } else { 2 });
    assert_eq!((named(&checks, Failed), value(&checks, "loss in")), (vec!["loss in"], 4.9));
}

#[test]
fn audio_that_stops_or_has_holes_fails_even_if_no_packet_is_lost() {
    let stops = call(|index, _| u32::from(index < 25));
    assert_eq!(value(&stops, "continuity"), 7480.0);
    let muted = call(|index, packet| mute(packet, index > 100));
    let holes = call(|index, packet| mute(packet, index % 5 == 0));
    for checks in [stops, muted, holes] {
        assert_eq!(named(&checks, Failed), ["continuity"]);
    }
    assert!(named(&call(|index, packet| mute(packet, index < 150)), Failed).is_empty(), "an echo may begin late");
}

#[test]
fn changed_digit_fails_and_only_an_echo_gets_digits() {
    let checks = call(|_, packet| {
        if packet[1] & 0x7f == 101 && packet[12] == 5 {
            packet[12] = 6;
        }
        1
    });
    assert_eq!((named(&checks, Failed), &*checks[8].detail), (vec!["DTMF"], "sent 1590, but 1690 came back"));
    let checks = call(|_, packet| {
        assert_eq!(packet[1], 8);
        mute(packet, true)
    });
    assert_eq!(checks[8].verdict, Unconfirmed);
}

#[test]
fn rtcp_gives_outgoing_loss_jitter_and_round_trip() {
    let [mut near, mut far] = [(); 2].map(|()| Audio::new(Duration::from_secs(30)));
    let ms = Duration::from_millis(1);
    for index in 0..1500 {
        let (now, packet) = (PACKET_TIME * index, near.next_packet());
        if index % 20 < 18 {
            far.receive(now + ms * 10 * (index % 2), &packet);
        }
        near.receive(now, &far.next_packet());
        far.next_report(now).into_iter().for_each(|report| near.receive(now + ms * 150, &report));
        near.next_report(now).into_iter().for_each(|report| far.receive(now + ms * 250, &report));
    }
    let checks = audio(&near.result(true));
    let figures = ["loss in", "loss out", "jitter in", "jitter out", "round trip"].map(|it| value(&checks, it).round());
    assert_eq!(figures, [0.0, 10.0, 0.0, 10.0, 400.0]);
    assert_eq!(named(&checks, Failed), ["loss out", "round trip"]);
    assert!(named(&audio(&near.result(false)), Unconfirmed).contains(&"loss out"));
}

#[test]
fn outgoing_audio_that_stops_fails_although_rtcp_reports_no_loss() {
    let [mut near, mut far] = [(); 2].map(|()| Audio::new(Duration::from_secs(8)));
    for index in 0..400 {
        let (now, packet) = (PACKET_TIME * index, near.next_packet());
        if index < 50 {
            far.receive(now, &packet);
        }
        near.receive(now, &far.next_packet());
        far.next_report(now).into_iter().for_each(|report| near.receive(now, &report));
    }
    assert_eq!(named(&audio(&near.result(true)), Failed), ["continuity"]);
}

#[test]
fn truncated_packets_are_harmless() {
    let mut stream = Audio::new(Duration::from_secs(1));
    for kind in [8, 101, 200, 201] {
        let packet = [[0xb1, kind], [0xff; 2]].repeat(20).concat();
        (0..packet.len()).for_each(|length| stream.receive(PACKET_TIME, &packet[..length]));
    }
    assert_eq!(stream.result(true).sound.incoming, IncomingAudio::Nothing);
}
