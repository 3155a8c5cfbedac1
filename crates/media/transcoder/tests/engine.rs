//! Calls through one or two engines in virtual time.

use audio_codec::pcmu::{PcmuDecoder, PcmuEncoder};
use audio_codec::{Decoder as _, Encoder as _};
use primitives::clock::{Instant, Now, Wall};
use std::f32::consts::TAU;
use std::sync::Arc;
use std::time::Duration;
use transcoder::{
    Clip, Codec, Digit, DigitMethod, Encoding, Engine, EngineOutput, EnginePlan, NegotiatedLeg, PayloadContent,
    PayloadFormat, PlaybackRequest, ReceivedRtpPacket, TelephoneEventFormat,
};

const RFC4733_METHOD: DigitMethod = DigitMethod::Events(TelephoneEventFormat { number: 101, clock_hz: 8000 });

fn leg(codec: Codec, ptime_ms: u16, digits: DigitMethod) -> NegotiatedLeg {
    let number = codec.static_number().unwrap_or(111);
    let audio =
        PayloadFormat { number, clock_hz: codec.clock_hz(), content: PayloadContent::Audio(codec), forward_as: None };
    let events = PayloadFormat { number: 101, clock_hz: 8000, content: PayloadContent::Events, forward_as: None };
    let encoding = Some(Encoding { codec, number, ptime_ms, max_bitrate: None });
    NegotiatedLeg { formats: vec![audio, events], encoding, digits, detects_tones: false }
}

fn forwarding(digits: DigitMethod) -> NegotiatedLeg {
    let mut leg = leg(Codec::Pcmu, 20, digits);
    leg.formats[0].forward_as = Some(0);
    leg
}

fn at(ms: u64) -> Instant {
    Instant::from_micros(ms * 1000)
}

/// An RTP packet and the millisecond at which it is sent.
#[derive(Clone, Debug)]
struct Sent {
    ms: u64,
    payload_type: u8,
    marker: bool,
    sequence: u16,
    timestamp: u32,
    ssrc: u32,
    payload: Vec<u8>,
}

/// An engine, and what it has sent to party 1.
struct Call {
    engine: Engine,
    ms: u64,
    rtp: Vec<Sent>,
    rtcp: Vec<Vec<u8>>,
    infos: String,
    undecodable: usize,
}

impl Call {
    fn new(from: NegotiatedLeg, to: NegotiatedLeg) -> Self {
        let engine = Engine::new(
            Now { mono: at(0), wall: Wall(0) },
            7,
            EnginePlan { legs: [from, to], ..EnginePlan::default() },
        );
        Self { engine, ms: 0, rtp: Vec::new(), rtcp: Vec::new(), infos: String::new(), undecodable: 0 }
    }

    fn with(&mut self, act: impl FnOnce(&mut Engine, Instant, &mut dyn FnMut(usize, EngineOutput<'_>))) {
        let word = |bytes: &[u8], at: usize| u32::from_be_bytes(*bytes[at..].first_chunk().expect("a header"));
        act(&mut self.engine, at(self.ms), &mut |to, output| match output {
            _ if to == 0 => {}
            EngineOutput::Rtp(bytes) => self.rtp.push(Sent {
                ms: self.ms,
                payload_type: bytes[1] & 0x7f,
                marker: bytes[1] >= 0x80,
                sequence: word(bytes, 0) as u16,
                timestamp: word(bytes, 4),
                ssrc: word(bytes, 8),
                payload: bytes[12..].to_vec(),
            }),
            EngineOutput::Rtcp(bytes) => self.rtcp.push(bytes.to_vec()),
            EngineOutput::Digit(digit) => self.infos.extend(digit.key()),
            EngineOutput::Undecodable => self.undecodable += 1,
        });
    }

    fn wait_until(&mut self, ms: u64) {
        while self.engine.poll_timeout() <= at(ms) {
            self.ms = self.ms.max(self.engine.poll_timeout().as_micros() / 1000);
            self.with(|engine, now, out| engine.handle_timeout(now, out));
        }
        self.ms = self.ms.max(ms);
    }

    fn receive(&mut self, packets: &[Sent]) {
        for Sent { ms, payload_type, marker, sequence, timestamp, ssrc, payload } in packets.iter().cloned() {
            self.wait_until(ms);
            let packet = ReceivedRtpPacket { payload_type, marker, sequence, timestamp, ssrc, payload: &payload };
            self.with(|engine, now, out| engine.handle_packet(now, 0, &packet, out));
        }
    }

    fn info(&mut self, key: u8) {
        let digit = Digit { code: Digit::code_of(key).expect("a key"), duration_ms: 100 };
        self.with(|engine, now, out| engine.handle_info(now, 0, digit, out));
    }

    fn finish(mut self) -> Self {
        self.wait_until(self.ms + 5000);
        self
    }

    fn assert_one_stream(&self) {
        for pair in self.rtp.windows(2) {
            assert_eq!((pair[1].ssrc, pair[1].sequence), (pair[0].ssrc, pair[0].sequence.wrapping_add(1)));
            assert!(pair[1].timestamp >= pair[0].timestamp, "{pair:?}");
        }
    }
}

fn convert(from: NegotiatedLeg, to: NegotiatedLeg, packets: &[Sent]) -> Call {
    let mut call = Call::new(from, to);
    call.receive(packets);
    call.finish()
}

fn waves(frequencies: &[f32], amplitude: f32, ms: usize) -> Vec<i16> {
    let sample = |index: usize| frequencies.iter().map(|hz| (TAU * hz * index as f32 / 8000.0).sin()).sum::<f32>();
    (0..ms * 8).map(|index| (sample(index) * amplitude) as i16).collect()
}

fn ulaw(samples: &[i16]) -> Vec<u8> {
    let mut bytes = vec![0; samples.len()];
    PcmuEncoder::new().encode_into(samples, &mut bytes).expect("room for all");
    bytes
}

fn linear(bytes: &[u8]) -> Vec<i16> {
    let mut samples = vec![0; bytes.len()];
    PcmuDecoder::new().decode_into(bytes, &mut samples).expect("room for all");
    samples
}

fn packets(samples: &[i16]) -> Vec<Sent> {
    let packet = |(index, frame): (usize, &[i16])| Sent {
        ms: index as u64 * 20,
        payload_type: 0,
        marker: false,
        sequence: (65_500 + index) as u16,
        timestamp: (u32::MAX - 4000).wrapping_add(index as u32 * 160),
        ssrc: 1,
        payload: ulaw(frame),
    };
    samples.chunks(160).enumerate().map(packet).collect()
}

fn audio(packets: &[Sent]) -> Vec<i16> {
    let audio = packets.iter().filter(|packet| packet.payload_type == 0);
    audio.flat_map(|packet| linear(&packet.payload)).collect()
}

/// The amplitude of one frequency.
fn level(samples: &[i16], hz: f32) -> f32 {
    let part = |wave: fn(f32) -> f32| -> f32 {
        samples.iter().zip(0..).map(|(sample, index)| f32::from(*sample) * wave(TAU * hz * index as f32 / 8000.0)).sum()
    };
    part(f32::sin).hypot(part(f32::cos)) * 2.0 / samples.len() as f32
}

/// The keys that a receiver of RFC 4733 counts: one per timestamp.
fn events(packets: &[Sent]) -> String {
    let mut events: Vec<&Sent> = packets.iter().filter(|packet| packet.payload_type == 101).collect();
    events.dedup_by_key(|packet| packet.timestamp);
    events.iter().filter_map(|packet| Digit { code: packet.payload[0], duration_ms: 0 }.key()).collect()
}

fn detected(packets: &[Sent]) -> Call {
    let from = NegotiatedLeg { detects_tones: true, ..forwarding(DigitMethod::Tones) };
    convert(from, forwarding(DigitMethod::Info), packets)
}

fn dialled(keys: &str, method: DigitMethod) -> Vec<Sent> {
    let mut call = Call::new(forwarding(DigitMethod::Info), forwarding(method));
    keys.bytes().for_each(|key| call.info(key));
    call.finish().rtp
}

/// Whether the optional libraries for G.729 and AMR are installed. If not, the test is reported as skipped.
#[track_caller]
fn has_licensed_codecs() -> bool {
    let is_installed = |name| Codec::described(name, None).is_some_and(Codec::is_available);
    testenv::has(["G729", "AMR", "AMR-WB"].into_iter().all(is_installed), "G.729 and AMR: scripts/install system")
}

#[test]
fn audio_survives_each_codec_and_packet_time() {
    assert!(Codec::Opus.is_available(), "install libopus0");
    let input = packets(&waves(&[440.0], 8000.0, 1200));
    for (codec, ptime) in Codec::STANDARD.into_iter().flat_map(|codec| [10, 20, 40, 60].map(|ptime| (codec, ptime))) {
        let there = convert(leg(Codec::Pcmu, 20, RFC4733_METHOD), leg(codec, ptime, RFC4733_METHOD), &input);
        there.assert_one_stream();
        assert_eq!(there.rtp.len(), 1200 / usize::from(ptime), "{codec:?} {ptime}");
        let step = there.rtp[1].timestamp - there.rtp[0].timestamp;
        assert_eq!(step, u32::from(ptime) * codec.clock_hz() / 1000);
        assert!(ptime > 20 || there.rtp[0].ms == 0, "a packet is sent as soon as its audio is there");
        let back =
            audio(&convert(leg(codec, ptime, RFC4733_METHOD), leg(Codec::Pcmu, 20, RFC4733_METHOD), &there.rtp).rtp);
        let level = level(&back[1600..], 440.0);
        assert!((6500.0..9500.0).contains(&level), "{codec:?} {ptime}: {level}");
    }
}

#[test]
fn lost_packets_are_concealed() {
    for codec in Codec::STANDARD {
        let input = packets(&waves(&[150.0, 450.0], 5000.0, 1000));
        let mut coded = convert(leg(Codec::Pcmu, 20, RFC4733_METHOD), leg(codec, 20, RFC4733_METHOD), &input).rtp;
        coded.remove(30);
        let back = convert(leg(codec, 20, RFC4733_METHOD), leg(Codec::Pcmu, 20, RFC4733_METHOD), &coded);
        back.assert_one_stream();
        assert_eq!(back.rtp.len(), 50);
        assert!(level(&audio(&back.rtp[30..31]), 450.0) > 3000.0, "{codec:?}");
    }
}

#[test]
fn pause_of_the_sender_is_passed_on_and_not_filled() {
    let mut input = packets(&waves(&[440.0], 8000.0, 200));
    for packet in &mut input[5..] {
        (packet.ms, packet.timestamp) = (packet.ms + 100, packet.timestamp.wrapping_add(800));
    }
    let sent = convert(leg(Codec::Pcmu, 20, RFC4733_METHOD), leg(Codec::Opus, 20, RFC4733_METHOD), &input).rtp;
    assert_eq!((sent.len(), sent[5].marker, sent[5].timestamp - sent[4].timestamp), (10, true, 120 * 48));
}

#[test]
fn stream_continues_when_the_source_or_the_plan_changes() {
    let mut call = Call::new(leg(Codec::Pcmu, 20, RFC4733_METHOD), leg(Codec::Pcma, 20, RFC4733_METHOD));
    let mut input = packets(&waves(&[440.0], 8000.0, 600));
    input[10..]
        .iter_mut()
        .for_each(|packet| (packet.ssrc, packet.timestamp) = (2, packet.timestamp.wrapping_add(0x5000_0000)));
    call.receive(&input[..20]);
    call.engine.set_plan(EnginePlan {
        legs: [forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD)],
        ..EnginePlan::default()
    });
    call.receive(&input[20..]);
    call.assert_one_stream();
    assert_eq!(call.rtp[29].timestamp - call.rtp[0].timestamp, 29 * 160);
    assert_eq!(call.rtp[29].payload, input[29].payload);
}

#[test]
fn late_packet_after_a_change_of_plan_leaves_no_hole_in_the_audio() {
    let forwarded = || Call::new(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD));
    let transcoded = || Call::new(leg(Codec::Pcmu, 20, RFC4733_METHOD), leg(Codec::Pcma, 20, RFC4733_METHOD));
    let renegotiated =
        EnginePlan { legs: [forwarding(RFC4733_METHOD), forwarding(DigitMethod::Info)], ..EnginePlan::default() };
    let paused = EnginePlan { is_paused: true, ..transcoded().engine.plan().clone() };
    for (mut call, plan) in [(forwarded(), renegotiated), (transcoded(), paused)] {
        let mut input = packets(&waves(&[440.0], 8000.0, 200));
        input[5].ms += 18;
        call.receive(&input[..5]);
        call.engine.set_plan(plan);
        call.receive(&input[5..]);
        call.assert_one_stream();
        assert_eq!(call.rtp[9].timestamp - call.rtp[0].timestamp, 9 * 160);
    }
}

#[test]
fn forwarded_packets_keep_their_order_and_no_number_is_used_twice() {
    let mut input = packets(&waves(&[440.0], 8000.0, 120));
    input.swap(2, 3);
    input.push(input[3].clone());
    let sent = convert(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD), &input).rtp;
    let numbers: Vec<u16> = sent.iter().map(|packet| packet.sequence.wrapping_sub(sent[0].sequence)).collect();
    assert_eq!(numbers, [0, 1, 3, 2, 4, 5]);
}

#[test]
fn arbitrary_packets_never_panic() {
    let mut seed = 1;
    let mut random = move || primitives::splitmix::next(&mut seed);
    for (from, to) in [(Codec::Opus, Codec::G722), (Codec::G722, Codec::Opus), (Codec::Pcma, Codec::G722)] {
        let from = NegotiatedLeg { detects_tones: true, ..leg(from, 20, RFC4733_METHOD) };
        let packet = |index: u64| Sent {
            ms: index * 20,
            payload_type: [from.formats[0].number, from.formats[0].number, 101, 9, 77][random() as usize % 5],
            marker: random() % 2 == 0,
            sequence: (index + random() % 4) as u16,
            timestamp: (index * 160 + random() % [1, 900, 1 << 32][random() as usize % 3]) as u32,
            ssrc: (random() % 40 / 39) as u32,
            payload: (0..random() % [5, 200, 2000][random() as usize % 3]).map(|_| random() as u8).collect(),
        };
        let input: Vec<Sent> = (0..1000).map(packet).collect();
        let call = convert(from, leg(to, 30, DigitMethod::Info), &input);
        assert!(call.undecodable > 0 && call.rtp.len() > 100);
    }
}

#[test]
fn digits_arrive_once_by_every_pair_of_methods() {
    const KEYS: &str = "1123456789*0#ABCDD";
    let (as_events, as_tones) = (dialled(KEYS, RFC4733_METHOD), dialled(KEYS, DigitMethod::Tones));
    assert_eq!(events(&as_events), KEYS);
    assert_eq!(detected(&as_tones).infos, KEYS);
    assert_eq!(convert(forwarding(RFC4733_METHOD), forwarding(DigitMethod::Info), &as_events).infos, KEYS);
    assert_eq!(
        events(&convert(forwarding(RFC4733_METHOD), leg(Codec::Opus, 20, RFC4733_METHOD), &as_events).rtp),
        KEYS
    );
    let from_tones = || NegotiatedLeg { detects_tones: true, ..forwarding(DigitMethod::Tones) };
    let call = convert(from_tones(), forwarding(RFC4733_METHOD), &as_tones);
    call.assert_one_stream();
    assert_eq!(events(&call.rtp), KEYS);
    for codec in Codec::STANDARD {
        let coded = convert(forwarding(RFC4733_METHOD), leg(codec, 20, DigitMethod::Tones), &as_events).rtp;
        let from = NegotiatedLeg { detects_tones: true, ..leg(codec, 20, DigitMethod::Tones) };
        assert_eq!(convert(from, leg(Codec::Pcmu, 20, DigitMethod::Info), &coded).infos, KEYS, "{codec:?}");
    }
}

#[test]
fn detected_tone_is_removed_from_the_audio_wherever_it_starts() {
    for lead_ms in 20..40 {
        let samples = [vec![0; lead_ms * 8], waves(&[770.0, 1336.0], 5000.0, 80), vec![0; 1600]].concat();
        let call = detected(&packets(&samples));
        let leaked = audio(&call.rtp).iter().filter(|sample| sample.abs() > 100).count();
        assert_eq!(call.infos, "5");
        assert!(leaked < 20 * 8, "{leaked} samples leak after {lead_ms} ms");
    }
}

#[test]
fn detector_meets_the_limits_of_q24() {
    let silence = |ms: usize| vec![0; ms * 8];
    let found = |parts: &[Vec<i16>]| detected(&packets(&[silence(27), parts.concat(), silence(200)].concat())).infos;
    let tone = |shift: f32, ms| waves(&[941.0 * shift, 1633.0 * shift], 3000.0, ms);
    assert_eq!(found(&[tone(1.0, 40), silence(40), tone(1.0, 40)]), "DD");
    assert_eq!(found(&[tone(1.0, 60), silence(10), tone(1.0, 60)]), "D", "an interruption");
    assert_eq!(found(&[tone(1.015, 60), silence(60), tone(0.985, 60)]), "DD");
    assert_eq!(found(&[tone(1.035, 100), silence(60), tone(0.965, 100), silence(60), tone(1.0, 23)]), "");
    assert_eq!(found(&[waves(&[697.0, 1209.0, 400.0], 3000.0, 200), waves(&[697.0], 3000.0, 200)]), "");
}

#[test]
fn loss_neither_drops_nor_repeats_a_digit() {
    for method in [RFC4733_METHOD, DigitMethod::Tones] {
        let sent = dialled("551", method);
        for lost in 0..sent.len() {
            let mut input = sent.clone();
            input.remove(lost);
            assert_eq!(detected(&input).infos, "551", "{method:?} without packet {lost}");
        }
    }
    let mut endless = dialled("551", RFC4733_METHOD);
    endless.retain(|packet| packet.payload[1] < 0x80);
    assert_eq!(detected(&endless).infos, "551");
}

#[test]
fn events_with_their_own_numbering_arrive_once() {
    // The SSRC and the timestamp of each key's event.
    let numberings: [fn(u32) -> (u32, u32); 4] =
        [|key| (7, key * 1600), |key| (7, 9000 - key * 1600), |key| (7 + key, 0), |key| (1, key * 1600)];
    for (index, numbering) in numberings.into_iter().enumerate() {
        let mut input = packets(&waves(&[440.0], 8000.0, 1000));
        for (key, step) in (0..4_u16).flat_map(|key| (1..8_u16).map(move |step| (key, step))) {
            let ((ssrc, timestamp), [high, low]) = (numbering(key.into()), (step.min(5) * 160).to_be_bytes());
            let payload = vec![[1, 1, 2, 3][usize::from(key)], u8::from(step >= 5) << 7, high, low];
            // The last copy of each end arrives during the next event.
            let (ms, sequence) = (u64::from(key * 200 + step * 20 + step / 7 * 100), 500 + key * 7 + step);
            input.push(Sent { ms, payload_type: 101, marker: step == 1, sequence, timestamp, ssrc, payload });
        }
        input.sort_by_key(|packet| packet.ms);
        assert_eq!(convert(forwarding(RFC4733_METHOD), forwarding(DigitMethod::Info), &input).infos, "1123", "{index}");
        let call = convert(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD), &input);
        assert_eq!(events(&call.rtp), "1123", "{index}");
        call.assert_one_stream();
    }
}

#[test]
fn audio_continues_when_the_sender_restarts_its_numbers() {
    for (rewound, lost) in [(0, 0), (40 * 160, 1)] {
        let mut input = packets(&waves(&[440.0], 8000.0, 1600));
        for packet in &mut input[40..] {
            packet.sequence = packet.sequence.wrapping_sub(40);
            packet.timestamp = packet.timestamp.wrapping_sub(rewound);
        }
        for from in [forwarding(RFC4733_METHOD), leg(Codec::Pcmu, 20, RFC4733_METHOD)] {
            let call = convert(from, forwarding(RFC4733_METHOD), &input);
            call.assert_one_stream();
            assert_eq!(call.rtp.len(), 80 - lost);
        }
        let frames = tapped(&input, 1700, |_, _| {});
        assert_eq!(frames.iter().filter(|frame| level(&frame.samples[0], 440.0) > 7000.0).count(), 80 - lost);
    }
}

#[test]
fn digit_sent_as_both_event_and_info_counts_once() {
    let sent = dialled("77", RFC4733_METHOD);
    let mut call = Call::new(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD));
    call.info(b'7');
    call.receive(&sent);
    call.info(b'7');
    call.info(b'8');
    assert_eq!(events(&call.finish().rtp), "778");
}

#[test]
fn clip_replaces_the_audio_until_it_ends() {
    let clip = Arc::new(Clip::new(ulaw(&waves(&[1000.0], 8000.0, 200)).into(), false));
    let mut call = Call::new(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD));
    let input = packets(&waves(&[400.0], 8000.0, 600));
    call.receive(&input[..10]);
    call.wait_until(200);
    call.engine.play(at(200), 1, Some(PlaybackRequest { clip, offset: Duration::ZERO, repeats: false }));
    call.receive(&input[10..]);
    call.assert_one_stream();
    let levels = [(0, 400.0), (10, 1000.0), (20, 400.0)].map(|(at, hz)| level(&audio(&call.rtp[at..at + 10]), hz));
    assert!(levels.iter().all(|level| *level > 7500.0), "{levels:?}");
}

#[test]
fn passive_engine_sends_nothing_and_can_take_over_the_relayed_stream() {
    let mut call = Call::new(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD));
    let input = packets(&[0; 64_000]);
    for (part, is_passive) in input.chunks(100).zip([true, false, true, false]) {
        call.engine.set_plan(EnginePlan { is_passive, ..call.engine.plan().clone() });
        call.receive(part);
    }
    assert_eq!(call.rtp.len(), 200);
    assert_eq!([call.rtp[0].sequence, call.rtp[100].sequence], [input[100].sequence, input[300].sequence]);
    assert_ne!(call.rtp[0].ssrc, call.rtp[100].ssrc);
    call.engine.set_plan(EnginePlan { is_passive: true, ..call.engine.plan().clone() });
    assert_eq!(call.rtcp.len(), call.finish().rtcp.len());
}

#[test]
fn clip_resumes_at_its_offset_and_repeats() {
    let samples = [waves(&[500.0], 8000.0, 400), waves(&[1000.0], 8000.0, 400)].concat();
    for codec in Codec::STANDARD {
        let clip = Arc::new(Clip::new(ulaw(&samples).into(), false));
        let mut call = Call::new(NegotiatedLeg::default(), leg(codec, 20, RFC4733_METHOD));
        call.engine.play(at(0), 1, Some(PlaybackRequest { clip, offset: Duration::from_millis(400), repeats: true }));
        call.wait_until(1190);
        let heard =
            audio(&convert(leg(codec, 20, RFC4733_METHOD), leg(Codec::Pcmu, 20, RFC4733_METHOD), &call.rtp).rtp);
        let levels = [(0, 1000.0), (1, 500.0), (2, 1000.0)].map(|(at, hz)| level(&heard[at * 3200..][800..3200], hz));
        assert!(levels.iter().all(|level| *level > 6000.0), "{codec:?}: {levels:?}");
    }
}

#[test]
fn rtcp_reports_the_sent_stream_and_continues_in_silence() {
    let mut call = convert(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD), &packets(&[0; 1600]));
    call.wait_until(8000);
    let ([sender, receiver], ssrc) = (&call.rtcp[..], call.rtp[0].ssrc.to_be_bytes()) else { panic!("two reports") };
    assert_eq!((sender.len(), sender[1], &sender[4..8], sender[23]), (48, 200, &ssrc[..], 10));
    assert_eq!(
        (receiver.len(), &receiver[..4], &receiver[8..12]),
        (28, &[0x80, 201, 0, 1][..], &[0x81, 202, 0, 4][..])
    );
}

#[test]
fn licensed_codecs_carry_audio_conceal_a_loss_and_survive_random_payloads() {
    if !has_licensed_codecs() {
        return;
    }
    let (pcmu, mut seed) = (|| leg(Codec::Pcmu, 20, RFC4733_METHOD), 1);
    for (codec, ptime) in Codec::LICENSED.into_iter().flat_map(|codec| [(codec, 20), (codec, 60)]) {
        let coded = || leg(codec, ptime, RFC4733_METHOD);
        let mut sent = convert(pcmu(), coded(), &packets(&waves(&[400.0], 8000.0, 1200))).rtp;
        assert_eq!(sent.len(), 1200 / usize::from(ptime), "{codec:?}");
        sent.remove(sent.len() / 2);
        let heard = audio(&convert(coded(), pcmu(), &sent).rtp);
        assert_eq!(heard.len(), 9600, "{codec:?}");
        assert!(level(&heard[1600..4000], 400.0) > 5000.0, "{codec:?}");
        assert!(level(&heard[4800..4960], 400.0) > 2000.0, "{codec:?} did not conceal the loss");

        // Every other packet keeps its header, so that the noise reaches the decoder.
        for (index, packet) in sent.iter_mut().enumerate() {
            packet.payload[index % 2 * 4..].fill_with(|| primitives::splitmix::next(&mut seed) as u8);
            packet.payload.extend((index % 5 == 0).then_some(0));
        }
        let noise = convert(coded(), pcmu(), &sent);
        assert!(noise.undecodable > 0 && !noise.rtp.is_empty(), "{codec:?}");
    }
}

#[test]
fn amr_mode_follows_the_mode_set_and_the_receivers_requests() {
    if !has_licensed_codecs() {
        return;
    }
    let codec = Codec::described("AMR", Some("octet-align=1")).expect("supported");
    let mut to = leg(codec, 20, RFC4733_METHOD);
    to.encoding.as_mut().expect("set").max_bitrate = codec.max_bitrate(Some("mode-set=0,2,4"));
    let mut call = Call::new(leg(Codec::Pcmu, 20, RFC4733_METHOD), to);
    for (packet, request) in packets(&waves(&[400.0], 8000.0, 80)).into_iter().zip([2_u8, 7, 15, 15]) {
        let (sequence, timestamp) = (packet.sequence, packet.timestamp);
        call.receive(&[packet]);
        let payload = &[request << 4, 0x7c];
        let packet = ReceivedRtpPacket { payload_type: 111, marker: false, sequence, timestamp, ssrc: 2, payload };
        call.with(|engine, now, out| engine.handle_packet(now, 1, &packet, out));
    }
    assert_eq!(call.rtp.iter().map(|packet| packet.payload[1] >> 3).collect::<Vec<_>>(), [4, 2, 4, 4]);
    assert_eq!(Codec::described("AMR", Some("octet-align=1; crc=1")), None);
}

/// The frames of the tap while party 0 sends `packets`. `act` runs before each millisecond.
fn tapped(packets: &[Sent], until_ms: u64, mut act: impl FnMut(&mut Engine, u64)) -> Vec<transcoder::TapFrame> {
    let (mut call, mut frames) = (Call::new(forwarding(RFC4733_METHOD), forwarding(RFC4733_METHOD)), Vec::new());
    call.engine.set_tapped(at(0), true);
    for ms in 0..until_ms {
        act(&mut call.engine, ms);
        for Sent { payload_type, marker, sequence, timestamp, ssrc, payload, .. } in
            packets.iter().filter(|sent| sent.ms == ms).cloned()
        {
            let packet = ReceivedRtpPacket { payload_type, marker, sequence, timestamp, ssrc, payload: &payload };
            call.engine.handle_packet(at(ms), 0, &packet, |_, _| {});
        }
        call.engine.handle_timeout(at(ms), |_, _| {});
        frames.extend(call.engine.poll_frame(at(ms)));
    }
    frames
}

fn channel(frames: &[transcoder::TapFrame], leg: usize) -> Vec<i16> {
    frames.iter().flat_map(|frame| frame.samples[leg]).collect()
}

#[test]
fn flushing_the_tap_returns_the_audio_that_is_not_due_yet() {
    let (tone, mut rest) = (waves(&[440.0], 8000.0, 1000), Vec::new());
    let due = tapped(&packets(&tone), 990, |engine, ms| {
        if ms == 989 {
            rest.extend(std::iter::from_fn(|| engine.flush_frame()));
        }
    });
    assert!(!rest.is_empty() && channel(&[due, rest].concat(), 0) == linear(&ulaw(&tone)));
}

#[test]
fn tap_places_streams_by_the_clock_and_absorbs_jitter_and_loss() {
    let tone = waves(&[440.0], 8000.0, 1000);
    let mut sent = packets(&tone);
    sent.iter_mut().skip(1).step_by(2).for_each(|packet| packet.ms += 19);
    // A new stream after a second of hold, with unrelated numbers and a lost packet.
    let later = |packet: Sent| Sent { ms: packet.ms + 2000, ssrc: 2, timestamp: packet.timestamp ^ 1 << 30, ..packet };
    sent.extend(packets(&tone).into_iter().filter(|packet| packet.ms != 200).map(later));
    let frames = tapped(&sent, 3041, |_, _| {});
    assert!(frames.iter().zip(0..).all(|(frame, index)| frame.at == Wall(index * 20)));
    let (heard, expected) = (channel(&frames, 0), linear(&ulaw(&tone)));
    assert!(heard[..8000] == expected && heard[8000..16_000] == [0; 8000]);
    assert!(heard[16_000..17_600] == expected[..1600] && heard[18_000..] == expected[2000..]);
    assert!(level(&heard[17_600..17_760], 440.0) > 6000.0, "the loss is concealed");
    assert!(channel(&frames, 1).iter().all(|sample| *sample == 0));
}

#[test]
fn tap_restores_the_order_of_reordered_packets() {
    let tone = waves(&[440.0, 613.0], 8000.0, 1000);
    for late_ms in [21, 55] {
        let mut sent = packets(&tone);
        sent.iter_mut().skip(5).step_by(10).for_each(|packet| packet.ms += late_ms);
        assert!(channel(&tapped(&sent, 1041, |_, _| {}), 0) == linear(&ulaw(&tone)), "{late_ms} ms");
    }
}

#[test]
fn tap_marks_all_audio_that_arrived_during_a_pause() {
    let mut sent = packets(&waves(&[440.0], 8000.0, 1500));
    // A burst just before the pause ends, which is played out after it.
    sent.iter_mut().filter(|packet| (980..1200).contains(&packet.ms)).for_each(|packet| packet.ms = 980);
    let frames = tapped(&sent, 1500, |engine, ms| {
        engine.set_plan(EnginePlan { is_paused: (500..1000).contains(&ms), ..engine.plan().clone() });
    });
    let paused: Vec<_> = frames.iter().filter(|frame| frame.is_paused).map(|frame| frame.at.0).collect();
    assert_eq!(paused, Vec::from_iter((440..1200).step_by(20)));
}

#[test]
fn buffered_audio_stays_paused_for_an_account_that_resumes() {
    let frames = tapped(&packets(&waves(&[440.0], 8000.0, 200)), 200, |engine, ms| {
        let accounts = vec![if ms < 100 { "a" } else { "b" }.to_owned()];
        let unpaused = transcoder::UnpausedRecordings { accounts, recorders: Vec::new() };
        engine.set_plan(EnginePlan { is_paused: true, unpaused, ..engine.plan().clone() });
    });
    let accounts: Vec<_> = frames.iter().map(|frame| frame.unpaused.accounts.concat()).collect();
    assert_eq!(accounts, ["a", "a", "", "", "", "b", "b"]);
}

#[test]
fn tap_keeps_a_party_apart_from_a_notice_and_omits_it_during_music() {
    let clip = Arc::new(Clip::new(ulaw(&waves(&[1000.0], 8000.0, 500)).into(), false));
    for repeats in [false, true] {
        let frames = tapped(&packets(&waves(&[440.0], 8000.0, 900)), 900, |engine, ms| {
            if ms == 400 {
                engine.play(
                    at(ms),
                    1,
                    Some(PlaybackRequest { clip: Arc::clone(&clip), offset: Duration::ZERO, repeats }),
                );
            }
        });
        let tones = |samples: &[i16]| [440.0, 1000.0].map(|hz| level(samples, hz) > 6000.0);
        assert_eq!(
            [tones(&frames[30].samples[0]), tones(&frames[30].voices[0])],
            [[!repeats, true], [!repeats, false]]
        );
    }
}
