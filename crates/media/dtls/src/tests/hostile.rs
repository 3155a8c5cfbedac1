//! Datagrams from unknown senders must do no more harm than a lost packet.

use super::*;
use network::{Network, Party, check};
use proptest::prelude::*;

const PARSE_FAILURE_TEXT: &str = "failed to parse the peer's DTLS data";

/// An alert in clear that the connection is closed (RFC 5246 §7.2.1).
const CLOSE_NOTIFY_ALERT: [u8; 15] = [21, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 9, 0, 2, 1, 0];

fn stranger() -> SocketAddr {
    "198.51.100.66:6666".parse().expect("an address")
}

/// A port of ours that has been found by ICE, and the first words of a handshake with it.
fn begun() -> (Endpoint, Vec<u8>) {
    let (node, browser) = identities();
    let at = "203.0.113.9:9000".parse().expect("an address");
    let terms =
        |theirs: &Identity, active, ice| SdpParameters { active, theirs: vec![theirs.fingerprint().clone()], ice };
    let mut ours = Endpoint::new(&node, &terms(&browser, false, Some(credentials(1))), None);
    ours.expect(Instant::ORIGIN);
    ours.handle_datagram(Instant::ORIGIN, at, &check(&credentials(1)));
    let mut theirs = Endpoint::new(&browser, &terms(&node, true, None), Some(at));
    theirs.expect(Instant::ORIGIN);
    let Some(EndpointOutput::Send { bytes, .. }) = theirs.poll_output() else { panic!("an active side begins") };
    (ours, bytes)
}

fn outputs(endpoint: &mut Endpoint) -> Vec<EndpointOutput> {
    std::iter::from_fn(|| endpoint.poll_output()).collect()
}

#[test]
fn sender_without_the_ice_password_gets_no_handshake() {
    let (mut ours, hello) = begun();
    outputs(&mut ours);
    ours.handle_datagram(Instant::ORIGIN, stranger(), &hello);
    assert_eq!(outputs(&mut ours), []);
    ours.handle_datagram(Instant::ORIGIN, "203.0.113.9:9000".parse().expect("an address"), &hello);
    assert!(!outputs(&mut ours).is_empty());
}

#[test]
fn error_response_is_no_longer_than_its_request() {
    let (mut ours, _) = begun();
    outputs(&mut ours);
    let asked = check(&credentials(2));
    ours.handle_datagram(Instant::ORIGIN, stranger(), &asked);
    let output = outputs(&mut ours);
    assert!(
        matches!(&output[..], [EndpointOutput::Send { to, bytes }] if *to == stranger() && bytes.len() <= asked.len())
    );
}

/// Input from a port scanner: non-handshake data, truncated records, and other peers' first flights with one byte
/// changed.
fn junk() -> Vec<Vec<u8>> {
    let (_, hello) = begun();
    let changed = |index: usize| {
        let mut bytes = hello.clone();
        bytes[index] ^= 0x5a;
        bytes
    };
    let records = [20, 21, 22, 23, 30].map(|kind| [&[kind, 0xfe, 0xfd], &[0; 10][..], &[2; 30]].concat());
    let cut = [14, 25, 60, 100].map(|length| hello[..length].to_vec());
    let mut junk: Vec<Vec<u8>> = records.into_iter().chain(cut).collect();
    junk.push(CLOSE_NOTIFY_ALERT.to_vec());
    junk.extend((0..hello.len().min(200)).step_by(5).map(changed));
    junk
}

#[test]
fn junk_before_the_handshake_does_not_block_a_phone_without_ice() {
    for (active, is_its_own) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut network = Network::new(0, 0.0);
        let [mut ours, mut phone] = Party::pair(&network, active);
        let from = if is_its_own { phone.at } else { stranger() };
        for bytes in junk() {
            ours.endpoint.handle_datagram(network.now, from, &bytes);
        }
        network.run(&mut [&mut ours, &mut phone], RUN_DURATION);
        assert_eq!((ours.keys.len(), &ours.failure), (1, &None), "active: {active}, from the phone: {is_its_own}");
        assert_eq!(ours.keys[0].ours, phone.keys[0].theirs);
    }
}

/// As another phone of the same office may, which is behind the same address.
#[test]
fn foreign_handshake_and_close_do_not_end_a_secured_call() {
    let mut network = Network::new(0, 0.0);
    let [mut ours, mut phone] = Party::pair(&network, false);
    network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
    let (_, theirs) = identities();
    let mut neighbour = Endpoint::new(&theirs, &phone.terms, Some(ours.at));
    neighbour.expect_as_browser(network.now);
    let from = SocketAddr::new(phone.at.ip(), 9100);
    let Some(EndpointOutput::Send { bytes: hello, .. }) = neighbour.poll_output() else { panic!("it begins") };
    ours.endpoint.handle_datagram(network.now, from, &hello);
    assert!(!outputs(&mut ours.endpoint).is_empty(), "it is answered, for the phone may have moved");
    ours.endpoint.handle_datagram(network.now, from, &CLOSE_NOTIFY_ALERT);
    network.run(&mut [&mut ours, &mut phone], RUN_DURATION);
    assert_eq!((ours.keys.len(), &ours.failure), (1, &None));
}

#[test]
fn sender_with_a_wrong_certificate_does_not_block_the_real_peer() {
    let mut network = Network::new(0, 0.0);
    let [mut ours, mut phone] = Party::pair(&network, false);
    let [_, mut stranger] = Party::pair(&network, false);
    stranger.at = self::stranger();
    // He has our certificate, and not the one that our description of the phone names.
    let (node, _) = identities();
    stranger.endpoint = Endpoint::new(&node, &stranger.terms, Some(ours.at));
    stranger.endpoint.expect(network.now);
    network.run(&mut [&mut ours, &mut stranger], Duration::from_secs(2));
    assert_eq!((ours.keys.len(), &ours.failure), (0, &None));
    network.run(&mut [&mut ours, &mut phone], RUN_DURATION);
    assert_eq!((ours.keys.len(), &ours.failure), (1, &None));
}

/// The first flights of strangers, each from a different address.
fn crowd(numbers: std::ops::Range<u16>) -> impl Iterator<Item = (SocketAddr, Vec<u8>)> {
    let (_, hello) = begun();
    numbers.map(move |number| {
        let [high, low] = number.to_be_bytes();
        let mut bytes = hello.clone();
        // In the random number of a ClientHello.
        bytes[30..32].copy_from_slice(&[high, low]);
        (SocketAddr::from(([198, 51, high, low], 6666)), bytes)
    })
}

#[test]
fn unknown_senders_are_rate_limited_without_delaying_the_real_peer() {
    let mut network = Network::new(0, 0.0);
    let [mut ours, phone] = Party::pair(&network, false);
    let (node, _) = identities();
    // It is behind a NAT, and known by where its SIP comes from.
    ours.endpoint = Endpoint::new(&node, &ours.terms, Some("10.0.0.7:4000".parse().expect("an address")));
    ours.endpoint.expect(network.now);
    ours.endpoint.locate(Some(phone.at.ip()));
    for (after, numbers, heard) in [(0, 0..1_000, 4), (0, 1_000..2_000, 0), (1, 2_000..3_000, 4)] {
        let now = network.now + Duration::from_secs(after);
        crowd(numbers).for_each(|(from, hello)| ours.endpoint.handle_datagram(now, from, &hello));
        assert_eq!(outputs(&mut ours.endpoint).len(), heard, "who is heard is answered");
    }
    network.now = network.now + Duration::from_secs(1);
    let (began, [_, mut phone]) = (network.now, Party::pair(&network, false));
    network.run(&mut [&mut ours, &mut phone], RUN_DURATION);
    assert_eq!((ours.keys.len(), &ours.failure), (1, &None));
    let took = ours.secured.expect("keys").since(began);
    assert!(took <= Duration::from_millis(240), "six ways of 40 ms: {took:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn any_bytes_are_read_or_dropped(first in 0_u8..64, rest in proptest::collection::vec(any::<u8>(), 0..400)) {
        let (mut ours, _) = begun();
        outputs(&mut ours);
        let bytes = [&[first], &rest[..]].concat();
        ours.handle_datagram(Instant::ORIGIN, stranger(), &bytes);
        prop_assert_eq!(outputs(&mut ours), []);
        ours.handle_datagram(Instant::ORIGIN, "203.0.113.9:9000".parse().expect("an address"), &bytes);
        let unreadable = EndpointOutput::Failed(KeyExchangeError::Refused(PARSE_FAILURE_TEXT.to_owned()));
        prop_assert!(!outputs(&mut ours).contains(&unreadable));
    }

    #[test]
    fn mutated_valid_datagrams_do_no_harm(
        changes in proptest::collection::vec((0_usize..1200, any::<u8>()), 1..6),
        cut in 0_usize..1200,
        of_ice in any::<bool>(),
    ) {
        let (mut ours, hello) = begun();
        let mut bytes = if of_ice { check(&credentials(1)) } else { hello };
        for (index, byte) in changes {
            let index = index % bytes.len();
            bytes[index] = byte;
        }
        bytes.truncate(bytes.len() - cut % bytes.len());
        ours.handle_datagram(Instant::ORIGIN, "203.0.113.9:9000".parse().expect("an address"), &bytes);
        let unreadable = EndpointOutput::Failed(KeyExchangeError::Refused(PARSE_FAILURE_TEXT.to_owned()));
        prop_assert!(!outputs(&mut ours).contains(&unreadable));
    }
}
