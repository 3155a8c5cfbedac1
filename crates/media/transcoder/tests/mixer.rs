//! The engines of a bridge in virtual time. Each source has a constant level, so a sum shows what it contains.

use primitives::clock::{Instant, Now, Wall};
use std::sync::Arc;
use std::time::Duration;
use transcoder::{
    BridgeAudioFrame, BridgeLink, Clip, Codec, Encoding, Engine, EngineOutput, EnginePlan, NegotiatedLeg,
    PlaybackRequest, ReceivedRtpPacket, RoomLeg, Rooms, TapFrame, from_ulaw, to_ulaw,
};

/// The call and the leg of each party. Calls 1 and 2 have joined call 0.
const PARTIES: [(usize, usize); 4] = [(0, 0), (0, 1), (1, 0), (2, 0)];
const LEVELS: [i16; 4] = [1000, 2000, 4000, 8000];

fn engines() -> [Engine; 3] {
    let encoding = Some(Encoding { codec: Codec::Pcmu, number: 0, ptime_ms: 20, max_bitrate: None });
    [(0, &[1, 2][..]), (1, &[0]), (2, &[0])].map(|(own_call, others)| {
        let links =
            others.iter().map(|call| BridgeLink { own_call, call: *call, leg: 1, is_listener: false }).collect();
        let plan = EnginePlan {
            legs: [(); 2].map(|()| NegotiatedLeg { encoding, ..NegotiatedLeg::default() }),
            links,
            ..EnginePlan::default()
        };
        Engine::new(Now { mono: Instant::ORIGIN, wall: Wall(0) }, 7, plan)
    })
}

/// Lets all parties talk for a second. Returns the packets for each, and the last frame of the first call's tap.
fn talk(mut engines: [Engine; 3], levels: [i16; 4]) -> ([Vec<Vec<u8>>; 4], Option<TapFrame>) {
    let (mut received, mut tapped) = (<[Vec<Vec<u8>>; 4]>::default(), None);
    for sequence in 0..50_u16 {
        let (now, timestamp) = (Instant::from_micros(u64::from(sequence) * 20_000), u32::from(sequence) * 160);
        for call in 0..engines.len() {
            engines[call].handle_timeout(now, |leg, output| {
                if let (EngineOutput::Rtp(bytes), Some(party)) =
                    (output, PARTIES.iter().position(|it| *it == (call, leg)))
                {
                    received[party].push(bytes.to_vec());
                }
            });
            while let Some(frame) = engines[call].poll_link_frame() {
                engines[frame.calls[1] as usize].handle_link_frame(&frame);
            }
        }
        for ((call, leg), level) in PARTIES.into_iter().zip(levels) {
            let payload = &to_ulaw(&[level; 160]);
            let packet = ReceivedRtpPacket { payload_type: 0, marker: false, sequence, timestamp, ssrc: 1, payload };
            engines[call].handle_packet(now, leg, &packet, |_, _| panic!("audio is sent only by the mixer"));
        }
        // Neither audio of a call that is no member nor a short frame is mixed.
        for (from, length) in [(9, 160), (1, 80)] {
            engines[0].handle_link_frame(&BridgeAudioFrame { calls: [from, 0], ulaw: vec![0x80; length] });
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
        engine.set_plan(EnginePlan { is_echo: true, links: Vec::new(), ..engine.plan().clone() });
    }
    assert_eq!(heard(&talk(engines, LEVELS).0), [1, 2, 4, 8]);
}

#[test]
fn each_party_hears_the_sum_of_the_others() {
    assert_eq!(heard(&talk(engines(), LEVELS).0), [14, 13, 11, 7]);
    assert_eq!(heard(&talk(engines(), [30_000; 4]).0), [32; 4], "a loud sum is clipped");
}

#[test]
fn listen_only_call_is_excluded_from_the_mix() {
    let mut engines = engines();
    let mut plan = engines[0].plan().clone();
    plan.links[1].is_listener = true;
    engines[0].set_plan(plan);
    assert_eq!(heard(&talk(engines, LEVELS).0), [6, 5, 3, 7]);
}

#[test]
fn listener_gets_all_parties_and_changes_no_packet() {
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
        engines[0].set_plan(EnginePlan { shares_clips: [is_shared, false], ..engines[0].plan().clone() });
        engines[0].play(Instant::ORIGIN, 0, Some(PlaybackRequest { clip, offset: Duration::ZERO, repeats: true }));
        assert_eq!(heard(&talk(engines, LEVELS).0), expected);
    }
}

/// Lets participants with these levels talk for a second, in turn on two nodes. A negative level is muted. The nodes run
/// once in `step` frames. Returns what each hears steadily, in thousands.
fn conference(levels: &[i16], step: u16) -> Vec<i32> {
    let nodes: [Arc<Rooms>; 2] = Default::default();
    for from in 0..2 {
        let to = Arc::clone(&nodes[1 - from]);
        nodes[from].send_with(move |frame| {
            if frame.to.as_ref().is_none_or(|to| to.contains(&(1 - from as u64))) {
                to.handle_frame(&frame.room, from as u64, &frame.ulaw);
            }
        });
    }
    let join = |(level, node): (&i16, &Arc<Rooms>)| {
        let [mut engine, ..] = engines();
        let room = Some(RoomLeg { name: "board".to_owned(), leg: 1, is_muted: *level < 0 });
        engine.set_plan(EnginePlan { room, links: Vec::new(), ..engine.plan().clone() });
        engine.enter_room(node);
        engine
    };
    let mut engines: Vec<Engine> = levels.iter().zip(nodes.iter().cycle()).map(join).collect();
    let mut heard = vec![Vec::new(); levels.len()];
    for sequence in 0..50_u16 {
        let (now, timestamp) = (Instant::from_micros(u64::from(sequence) * 20_000), u32::from(sequence) * 160);
        while let Some(next) = (0..levels.len()).min_by_key(|at| engines[*at].poll_timeout())
            && sequence.is_multiple_of(step)
            && engines[next].poll_timeout() <= now
        {
            engines[next].handle_timeout(now, |_, output| {
                if let EngineOutput::Rtp(bytes) = output {
                    heard[next].push(thousands(from_ulaw(&bytes[12..])[0]));
                }
            });
        }
        for (engine, level) in engines.iter_mut().zip(levels) {
            let payload = &to_ulaw(&[*level; 160]);
            let packet = ReceivedRtpPacket { payload_type: 0, marker: false, sequence, timestamp, ssrc: 1, payload };
            engine.handle_packet(now, 0, &packet, |_, _| panic!("audio is sent only by the mixer"));
        }
    }
    assert!(heard.iter().all(|it| it.len() >= 43 && it[10..].iter().all(|level| *level == it[10])), "{heard:?}");
    heard.iter().map(|it| it[10]).collect()
}

#[test]
fn room_on_two_nodes_gives_each_the_others_even_if_its_threads_are_late() {
    for step in [1, 4] {
        assert_eq!(conference(&[1000, 2000, 4000, -8000], step), [6, 5, 3, 7]);
    }
}

#[test]
fn noise_of_a_large_room_does_not_add_up() {
    let mut levels = [30; 100];
    levels[99] = 2000;
    assert_eq!(conference(&levels, 1)[98..], [2, 0]);
}
