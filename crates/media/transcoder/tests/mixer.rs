//! The engines of a bridge in virtual time. Each source has a constant level, so a sum shows what it contains.

use primitives::clock::{Instant, Now, Wall};
use std::sync::Arc;
use std::time::Duration;
use transcoder::{
    Clip, Codec, Encoding, Engine, Frame, Leg, Link, LinkFrame, Output, Packet, Plan, Playback, from_ulaw, to_ulaw,
};

/// The call and the leg of each party. Calls 1 and 2 have joined call 0.
const PARTIES: [(usize, usize); 4] = [(0, 0), (0, 1), (1, 0), (2, 0)];
const LEVELS: [i16; 4] = [1000, 2000, 4000, 8000];

fn engines() -> [Engine; 3] {
    let encoding = Some(Encoding { codec: Codec::Pcmu, number: 0, ptime_ms: 20, max_bitrate: None });
    [(0, &[1, 2][..]), (1, &[0]), (2, &[0])].map(|(own_call, others)| {
        let links = others.iter().map(|call| Link { own_call, call: *call, leg: 1, is_listener: false }).collect();
        let plan = Plan { legs: [(); 2].map(|()| Leg { encoding, ..Leg::default() }), links, ..Plan::default() };
        Engine::new(Now { mono: Instant::ORIGIN, wall: Wall(0) }, 7, plan)
    })
}

/// Lets all parties talk for a second. Returns the packets for each, and the last frame of the first call's tap.
fn talk(mut engines: [Engine; 3], levels: [i16; 4]) -> ([Vec<Vec<u8>>; 4], Option<Frame>) {
    let (mut received, mut tapped) = (<[Vec<Vec<u8>>; 4]>::default(), None);
    for sequence in 0..50_u16 {
        let (now, timestamp) = (Instant::from_micros(u64::from(sequence) * 20_000), u32::from(sequence) * 160);
        for call in 0..engines.len() {
            engines[call].handle_timeout(now, |leg, output| {
                if let (Output::Rtp(bytes), Some(party)) = (output, PARTIES.iter().position(|it| *it == (call, leg))) {
                    received[party].push(bytes.to_vec());
                }
            });
            while let Some(frame) = engines[call].poll_link_frame() {
                engines[frame.calls[1] as usize].handle_link_frame(&frame);
            }
        }
        for ((call, leg), level) in PARTIES.into_iter().zip(levels) {
            let payload = &to_ulaw(&[level; 160]);
            let packet = Packet { payload_type: 0, marker: false, sequence, timestamp, ssrc: 1, payload };
            engines[call].handle_packet(now, leg, &packet, |_, _| panic!("audio is sent only by the mixer"));
        }
        // Neither audio of a call that is no member nor a short frame is mixed.
        for (from, length) in [(9, 160), (1, 80)] {
            engines[0].handle_link_frame(&LinkFrame { calls: [from, 0], ulaw: vec![0x80; length] });
        }
        tapped = engines[0].poll_frame(now).or(tapped);
    }
    (received, tapped)
}

fn thousands(level: i16) -> i32 {
    (f32::from(level) / 1000.0).round() as i32
}

/// The level that each party hears steadily after 200 ms, in thousands.
fn heard(received: &[Vec<Vec<u8>>; 4]) -> [i32; 4] {
    received.each_ref().map(|packets| {
        assert!(packets.len() >= 47 && packets[7..].iter().all(|packet| packet[12..] == packets[7][12..]));
        thousands(from_ulaw(&packets[7][12..])[0])
    })
}

#[test]
fn echo_returns_each_party_its_own_audio() {
    let mut engines = engines();
    for engine in &mut engines {
        engine.set_plan(Plan { is_echo: true, links: Vec::new(), ..engine.plan().clone() });
    }
    assert_eq!(heard(&talk(engines, LEVELS).0), [1, 2, 4, 8]);
}

#[test]
fn each_party_hears_the_sum_of_the_others() {
    assert_eq!(heard(&talk(engines(), LEVELS).0), [14, 13, 11, 7]);
    assert_eq!(heard(&talk(engines(), [30_000; 4]).0), [32; 4], "a loud sum is clipped");
}

#[test]
fn call_that_only_listens_is_heard_by_nobody() {
    let mut engines = engines();
    let mut plan = engines[0].plan().clone();
    plan.links[1].is_listener = true;
    engines[0].set_plan(plan);
    assert_eq!(heard(&talk(engines, LEVELS).0), [6, 5, 3, 7]);
}

#[test]
fn listener_hears_everybody_and_changes_no_packet() {
    let mut tapped = engines();
    tapped[0].set_tapped(Instant::ORIGIN, true);
    let (received, frame) = talk(tapped, LEVELS);
    assert!(received == talk(engines(), LEVELS).0);
    assert_eq!(frame.expect("a frame").samples.map(|channel| thousands(channel[0])), [1, 14]);
}

#[test]
fn other_calls_hear_a_clip_only_if_it_is_shared() {
    for (is_shared, expected) in [(false, [9, 13, 11, 7]), (true, [9, 13, 8, 4])] {
        let (mut engines, clip) = (engines(), Arc::new(Clip::new(to_ulaw(&[-3000; 160]).into(), false)));
        engines[0].set_plan(Plan { shares_clips: [is_shared, false], ..engines[0].plan().clone() });
        engines[0].play(Instant::ORIGIN, 0, Some(Playback { clip, offset: Duration::ZERO, repeats: true }));
        assert_eq!(heard(&talk(engines, LEVELS).0), expected);
    }
}
