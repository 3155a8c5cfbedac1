//! Whole packets as another implementation seals them, and streams over loss, disorder, replay and the end of their
//! numbers.

use primitives::clock::Wall;
use proptest::prelude::*;
use srtp::{IndexSnapshot, Keys, MAX_TRAILER_BYTES, PacketError, Protector, Suite, Unprotector};

const NOW: Wall = Wall(1_790_000_000_000);

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.chars().filter_map(|digit| digit.to_digit(16)?.try_into().ok()).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// The master key of RFC 3711 B.3, or bytes that count with the salt of RFC 7714 §16.
fn keys(suite: Suite) -> Keys {
    let counted = |length: u8| (0..length).chain(*b"Quid pro quo").collect::<Vec<u8>>();
    let material = match suite {
        Suite::AesCm128HmacSha1_80 | Suite::AesCm128HmacSha1_32 => {
            bytes("e1f97a0d3e018be0d64fa32c06de4139 0ec675ad498afeebb6960b3aabe6")
        }
        Suite::AeadAes128Gcm => counted(16),
        Suite::AeadAes256Gcm => counted(32),
    };
    Keys::from_bytes(suite, &material).expect("as long as the suite wants it")
}

fn pair(suite: Suite) -> (Protector, Unprotector) {
    let begin = IndexSnapshot::default();
    (Protector::new(&keys(suite)), Unprotector::new(&keys(suite), &begin, NOW))
}

fn rtp_of(ssrc: u32, sequence: u16) -> Vec<u8> {
    let mut packet = vec![0x80, 8];
    packet.extend_from_slice(&sequence.to_be_bytes());
    packet.extend_from_slice(&[0, 0, 0, 160]);
    packet.extend_from_slice(&ssrc.to_be_bytes());
    packet.extend_from_slice(&[0x55; 160]);
    packet
}

fn rtp(sequence: u16) -> Vec<u8> {
    rtp_of(7, sequence)
}

const SENDER_REPORT: [u8; 16] = [0x81, 200, 0, 3, 0, 0, 0, 7, 1, 2, 3, 4, 5, 6, 7, 8];

fn seal(protector: &mut Protector, packet: &[u8]) -> Result<Vec<u8>, PacketError> {
    let mut buffer = [packet, &[0; MAX_TRAILER_BYTES]].concat();
    let is_rtcp = packet[1] == 200;
    let length = match is_rtcp {
        true => protector.seal_rtcp(&mut buffer, packet.len())?,
        false => protector.seal_rtp(&mut buffer, packet.len())?,
    };
    buffer.truncate(length);
    Ok(buffer)
}

fn open(unprotector: &mut Unprotector, sealed: &[u8]) -> Result<Vec<u8>, PacketError> {
    let mut buffer = sealed.to_vec();
    let length =
        if sealed[1] == 200 { unprotector.open_rtcp(&mut buffer)? } else { unprotector.open_rtp(&mut buffer)? };
    buffer.truncate(length);
    Ok(buffer)
}

#[test]
fn protected_packets_match_another_implementation() {
    let plain = bytes("800f1234decafbadcafebabeabababababababababababababababab");
    let (mut protector, mut unprotector) = pair(Suite::AesCm128HmacSha1_80);
    let sealed = seal(&mut protector, &plain).expect("sealed");
    assert_eq!(sealed, bytes("800f1234decafbadcafebabe4e55dc4ce79978d88ca4d215949d2402b78d6acc99ea179b8dbb"));
    assert_eq!(open(&mut unprotector, &sealed), Ok(plain));
    let report = bytes("81c8000bcafebabeabababababababababababababababababababababababab");
    let sealed = seal(&mut protector, &report).expect("sealed");
    let wanted = "81c8000bcafebabe7128035be487b9bdbef89041f977a5a8d5efb8816abf868c80000001d92d525b8cde4c014bd9";
    assert_eq!(sealed, bytes(wanted));
    assert_eq!(open(&mut unprotector, &sealed), Ok(report));
}

/// Sealed with the roll-over counter 1, as if the first packets of the stream had been lost.
#[test]
fn packets_of_another_implementation_are_decrypted_in_every_suite() {
    let plain = bytes("800f1234decafbadcafebabeabababababababababababababababab");
    for (suite, sealed) in [
        (Suite::AesCm128HmacSha1_32, "179265c8bf303e4c24e7279f739bb5a6f8b3916f"),
        (Suite::AeadAes128Gcm, "282f5252aeeba5ef7eb3f66c7b79a1d1b763c777d41134fa3ca4ad935d397c70"),
        (Suite::AeadAes256Gcm, "68ad7681113608d2b5a2231f1d9036efc30c2fba94f6b89c894904e622828179"),
    ] {
        let sealed = [&plain[..12], &bytes(sealed)].concat();
        assert_eq!(open(&mut pair(suite).1, &sealed).as_ref(), Ok(&plain), "{suite}");
    }
    let report = bytes("81c8000bcafebabeabababababababababababababababababababababababab");
    for (suite, sealed) in [
        (
            Suite::AeadAes128Gcm,
            "b2cbe03f23fbaabc32489d638b0d012620cd2766620b3baadb9cb8623f4758257aab7b08b4f2074080000001",
        ),
        (
            Suite::AeadAes256Gcm,
            "4568b5a4aa85589bfac8f8097ff29248da79a087a75a754390a56a118cafbab5a2b7a7099437718880000001",
        ),
    ] {
        let sealed = [&report[..8], &bytes(sealed)].concat();
        assert_eq!(open(&mut pair(suite).1, &sealed).as_ref(), Ok(&report), "{suite}");
        assert_eq!(seal(&mut pair(suite).0, &report), Ok(sealed), "{suite}");
    }
}

#[test]
fn stream_survives_a_rollover_with_loss_and_reordering() {
    for suite in Suite::ALL {
        let (mut protector, mut unprotector) = pair(suite);
        for round in 0..3_u32 {
            for low in (0..65_536_u32).step_by(20_000).chain(65_530..65_536) {
                let sequence = u16::try_from(low).expect("16 bits");
                let sealed = seal(&mut protector, &rtp(sequence)).expect("sealed");
                assert_eq!(open(&mut unprotector, &sealed), Ok(rtp(sequence)), "{suite}, round {round}");
            }
        }
        let late = [5, 3, 4, 1].map(|sequence| seal(&mut protector, &rtp(sequence)).expect("sealed"));
        for (sealed, sequence) in late.iter().zip([5, 3, 4, 1]) {
            assert_eq!(open(&mut unprotector, sealed), Ok(rtp(sequence)));
        }
        assert_eq!(open(&mut unprotector, &late[1]), Err(PacketError::Repeated), "{suite}");
    }
}

#[test]
fn replayed_wrongly_keyed_or_modified_packets_are_rejected() {
    for suite in Suite::ALL {
        let (mut protector, mut unprotector) = pair(suite);
        for packet in [rtp(1), SENDER_REPORT.to_vec()] {
            let sealed = seal(&mut protector, &packet).expect("sealed");
            let other = Keys::from_bytes(suite, &vec![9; suite.key_len() + suite.salt_len()]).expect("long enough");
            let mut stranger = Unprotector::new(&other, &IndexSnapshot::default(), NOW);
            assert_eq!(open(&mut stranger, &sealed), Err(PacketError::Forged), "{suite}");
            for at in [5, 9, sealed.len() - 1] {
                let mut changed = sealed.clone();
                changed[at] ^= 1;
                assert!(open(&mut unprotector, &changed).is_err(), "{suite}: byte {at}");
            }
            assert!(open(&mut unprotector, &packet).is_err(), "{suite}: a plain packet");
            assert_eq!(open(&mut unprotector, &sealed), Ok(packet));
            assert_eq!(open(&mut unprotector, &sealed), Err(PacketError::Repeated), "{suite}");
        }
    }
}

#[test]
fn reports_that_are_signed_and_not_encrypted_are_refused() {
    let (mut protector, mut unprotector) = pair(Suite::AesCm128HmacSha1_80);
    let mut sealed = seal(&mut protector, &SENDER_REPORT).expect("sealed");
    sealed[SENDER_REPORT.len()] &= 0x7f;
    assert_eq!(open(&mut unprotector, &sealed), Err(PacketError::Malformed));
}

#[test]
fn mki_is_included_in_each_packet() {
    for suite in Suite::ALL {
        let named = Keys::from_sdes(suite, &format!("{}|2^20|513:4", keys(suite).to_sdes())).expect("valid");
        let begin = IndexSnapshot::default();
        let (mut protector, mut unprotector) = (Protector::new(&named), Unprotector::new(&named, &begin, NOW));
        for packet in [rtp(1), SENDER_REPORT.to_vec()] {
            let sealed = seal(&mut protector, &packet).expect("sealed");
            assert!(sealed.windows(4).any(|bytes| bytes == [0, 0, 2, 1]), "{suite}");
            assert!(open(&mut pair(suite).1, &sealed).is_err(), "{suite}");
            assert_eq!(open(&mut unprotector, &sealed), Ok(packet), "{suite}");
        }
    }
}

/// Seals and opens packets with these sequence numbers, counted on over the end.
fn talk(protector: &mut Protector, unprotector: &mut Unprotector, sequences: impl IntoIterator<Item = u32>) {
    for sequence in sequences {
        let packet = rtp(u16::try_from(sequence % 65_536).expect("16 bits"));
        let sealed = seal(protector, &packet).expect("sealed");
        assert_eq!(open(unprotector, &sealed), Ok(packet), "{sequence}");
    }
}

#[test]
fn another_node_resumes_from_the_index_snapshot() {
    for suite in Suite::ALL {
        let (mut protector, mut unprotector) = pair(suite);
        talk(&mut protector, &mut unprotector, 60_000..60_100);
        let reported = [protector.progress(NOW), unprotector.progress(NOW)];
        let stored = postcard::to_allocvec(&reported).expect("written");
        assert!(stored.len() < 60, "{} bytes", stored.len());
        let [_, opened]: [IndexSnapshot; 2] = postcard::from_bytes(&stored).expect("read");
        // Five minutes of audio on, or of silence, the numbers have begun again or not.
        for (minutes, next) in [(5, 75_100), (5, 60_100), (0, 60_100), (9, 66_000)] {
            let now = Wall(NOW.0 + minutes * 60_000);
            let (mut party, mut other) = pair(suite);
            talk(&mut party, &mut other, (60_000..60_100).chain((60_100..next).next_back()));
            talk(&mut party, &mut Unprotector::new(&keys(suite), &opened, now), next..next + 50);
        }
    }
}

#[test]
fn a_stream_restarted_under_the_same_keys_is_accepted_once_signalled() {
    let suite = Suite::AeadAes128Gcm;
    let (mut protector, mut unprotector) = pair(suite);
    let first = seal(&mut protector, &rtp(60_000)).expect("sealed");
    assert_eq!(open(&mut unprotector, &first), Ok(rtp(60_000)));
    talk(&mut protector, &mut unprotector, (60_001..70_000).step_by(100));
    let mut restarted = Protector::new(&keys(suite));
    let sealed = seal(&mut restarted, &rtp(5_000)).expect("sealed");
    assert_eq!(open(&mut unprotector, &sealed), Err(PacketError::Forged));
    unprotector.renew();
    assert_eq!(open(&mut unprotector, &sealed), Ok(rtp(5_000)));
    talk(&mut restarted, &mut unprotector, 5_001..5_010);
    // Who goes on as he was leaves no way for what has been.
    let (mut protector, mut unprotector) = pair(suite);
    talk(&mut protector, &mut unprotector, (60_000..70_000).step_by(100));
    unprotector.renew();
    talk(&mut protector, &mut unprotector, 70_000..70_010);
    assert_eq!(open(&mut unprotector, &first), Err(PacketError::Repeated));
}

#[test]
fn a_stream_under_a_new_ssrc_starts_far_from_a_roll_over() {
    let suite = Suite::AesCm128HmacSha1_80;
    let (mut protector, (_, mut unprotector)) = (Protector::with_new_ssrcs(&keys(suite), &[1]), pair(suite));
    let sealed = [65_534, 65_535, 0, 1].map(|sequence| seal(&mut protector, &rtp(sequence)).expect("sealed"));
    assert!(!protector.has_rolled_over());
    assert_eq!(open(&mut unprotector, &sealed[3]).expect("opened")[2..4], 32_769_u16.to_be_bytes());
}

#[test]
fn a_sender_that_resets_its_sequence_under_the_same_ssrc_is_accepted() {
    let (mut protector, mut unprotector) = pair(Suite::AeadAes128Gcm);
    talk(&mut protector, &mut unprotector, 1_000..1_100);
    assert_eq!(seal(&mut protector, &rtp(50)), Err(PacketError::Repeated), "it might be a late one");
    for n in 0..100 {
        let sealed = seal(&mut protector, &rtp(51 + n)).expect("sealed");
        assert_eq!(open(&mut unprotector, &sealed), Ok(rtp(1_100 + n)), "its numbers go on");
    }
}

#[test]
fn many_successive_ssrcs_are_accepted_with_bounded_state() {
    let (mut protector, mut unprotector) = pair(Suite::AesCm128HmacSha1_80);
    for ssrc in 0..1_000 {
        let sealed = seal(&mut protector, &rtp_of(ssrc, 9)).expect("sealed");
        assert_eq!(open(&mut unprotector, &sealed).expect("opened")[12..], rtp(9)[12..]);
    }
    let again = seal(&mut protector, &rtp_of(0, 9)).expect("sealed");
    assert_ne!(again[8..12], [0; 4], "an evicted stream does not start again under its old SSRC");
    assert!(postcard::to_allocvec(&unprotector.progress(NOW)).expect("written").len() < 100);
}

#[test]
fn protect_fails_without_room_for_the_trailer() {
    for suite in Suite::ALL {
        let mut packet = rtp(1);
        let length = packet.len();
        assert_eq!(pair(suite).0.seal_rtp(&mut packet, length), Err(PacketError::Full));
        assert_eq!(pair(suite).0.seal_rtp(&mut packet, length + 1), Err(PacketError::Malformed));
        assert_eq!(pair(suite).0.seal_rtcp(&mut packet, 7), Err(PacketError::Malformed));
    }
}

proptest! {
    /// Each step is a packet, or with kind 0 the start of another sealer for the same key.
    #[test]
    fn no_ssrc_and_index_is_used_twice(
        steps in proptest::collection::vec((0_u8..40, prop_oneof![0_u32..2, 0_u32..60], 0_u16..12), 1..600),
    ) {
        let keys = keys(Suite::AesCm128HmacSha1_80);
        let (mut protector, mut key_streams) = (Protector::new(&keys), std::collections::HashSet::new());
        for (step, (kind, ssrc, sequence)) in (0_u64..).zip(steps) {
            let packet = match kind {
                0 => {
                    protector = Protector::with_new_ssrcs(&keys, &[step]);
                    continue;
                }
                1..=5 => [&SENDER_REPORT[..4], &ssrc.to_be_bytes(), &SENDER_REPORT[8..]].concat(),
                _ => rtp_of(ssrc, sequence),
            };
            // All payloads are equal, so equal ciphertext means an equal key stream.
            if let Ok(sealed) = seal(&mut protector, &packet) {
                prop_assert!(key_streams.insert(sealed[packet.len() - 8..packet.len()].to_vec()), "step {}", step);
            }
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(mut packet in proptest::collection::vec(any::<u8>(), 0..90), suite in 0_usize..4) {
        let (mut protector, mut unprotector) = pair(Suite::ALL[suite]);
        if let Some(first) = packet.first_mut() {
            *first = *first & 0x3f | 0x80;
        }
        prop_assert!(unprotector.open_rtp(&mut packet.clone()).is_err());
        prop_assert!(unprotector.open_rtcp(&mut packet.clone()).is_err());
        let length = packet.len();
        packet.extend_from_slice(&[0; MAX_TRAILER_BYTES]);
        let _ = (protector.seal_rtp(&mut packet.clone(), length), protector.seal_rtcp(&mut packet, length));
    }
}

#[test]
fn rollover_counter_of_a_running_stream_is_found_only_on_request() {
    for searches in [false, true] {
        let (mut protector, mut unprotector) = pair(Suite::AesCm128HmacSha1_80);
        if searches {
            unprotector.search_rollover();
        }
        let packets = (0..50_u16).map(|step| step.wrapping_mul(10_000)).chain(40_000..40_010).map(|sequence| {
            let mut packet = [rtp(sequence), vec![0; MAX_TRAILER_BYTES]].concat();
            let length = protector.seal_rtp(&mut packet, rtp(sequence).len()).expect("a new index");
            packet[..length].to_vec()
        });
        let opened =
            Vec::from_iter(packets)[50..].iter_mut().filter_map(|packet| unprotector.open_rtp(packet).ok()).count();
        assert_eq!(opened, if searches { 8 } else { 0 });
    }
}

#[test]
fn video_is_resumed_although_its_rate_has_changed() {
    let (mut protector, mut unprotector) = pair(Suite::AeadAes128Gcm);
    let mut next = (1_u32..).map(|step| seal(&mut protector, &rtp((step * 20_000) as u16)).expect("sealed"));
    let mut progress = IndexSnapshot::default();
    for second in [0, 40, 80] {
        for packet in next.by_ref().take(2) {
            open(&mut unprotector, &packet).expect("opened");
        }
        assert!(unprotector.has_news(), "half of the sequence numbers are used");
        progress = unprotector.progress(Wall(NOW.0 + second * 1000));
    }
    // The camera was off for the five minutes before the takeover.
    let mut resumed = Unprotector::new(&keys(Suite::AeadAes128Gcm), &progress, Wall(NOW.0 + 380_000));
    assert!(open(&mut resumed, &next.next().expect("endless")).is_ok());
}

#[test]
fn request_for_a_key_frame_names_the_original_ssrc() {
    let mut protector = Protector::with_new_ssrcs(&keys(Suite::AeadAes128Gcm), &[1]);
    let sealed = seal(&mut protector, &rtp(1)).expect("sealed");
    let mut request = [bytes("84ce0004 00000001 00000000"), sealed[8..12].to_vec(), bytes("01000000")].concat();
    protector.restore_ssrcs(&mut request);
    assert_eq!(request, bytes("84ce0004 00000001 00000000 00000007 01000000"));
}
