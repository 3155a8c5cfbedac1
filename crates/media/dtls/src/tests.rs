//! Parties on a network that loses datagrams, in virtual time. A browser is an endpoint that opens the handshake, with
//! checks of its own.

mod hostile;
mod network;

use crate::*;
use network::{Network, Party, credentials, identities};
use primitives::clock::Instant;
use std::net::SocketAddr;
use std::time::Duration;

const RUN_DURATION: Duration = Duration::from_secs(120);

fn keys(party: &Party) -> &SrtpMasterKeys {
    party.keys.first().unwrap_or_else(|| panic!("no keys at {}: {:?}", party.at, party.failure))
}

#[test]
fn both_get_the_same_keys_in_either_role_and_under_loss() {
    for (seed, active) in (0..12).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut network = Network::new(seed, if seed == 0 { 0.0 } else { 0.2 });
        let [mut a, mut b] = Party::pair(&network, active);
        network.run(&mut [&mut a, &mut b], RUN_DURATION);
        assert_eq!((&keys(&a).ours, &keys(&a).theirs), (&keys(&b).theirs, &keys(&b).ours), "seed {seed}");
        assert_ne!(keys(&a).ours, keys(&a).theirs);
        assert_eq!((a.keys.len(), b.keys.len()), (1, 1), "seed {seed}");
        if seed == 0 {
            let times = [a.secured, b.secured].map(|at| at.expect("keys").since(Instant::ORIGIN));
            assert!(times.iter().all(|time| *time <= Duration::from_millis(240)), "six ways of 40 ms: {times:?}");
        }
    }
}

#[test]
fn browser_completes_ice_and_gets_keys() {
    for seed in 0..12 {
        let mut network = Network::new(seed, if seed == 0 { 0.0 } else { 0.2 });
        let (mut ours, mut browser) = Party::with_browser(&network, &credentials(1), &credentials(1));
        network.run(&mut [&mut ours, &mut browser], RUN_DURATION);
        assert_eq!(ours.selected, [browser.at], "seed {seed}");
        assert_eq!(keys(&ours).ours, keys(&browser).theirs, "seed {seed}");
    }
}

#[test]
fn certificate_that_does_not_match_the_sdp_is_rejected() {
    for active in [true, false] {
        let mut network = Network::new(0, 0.0);
        let [mut a, mut b] = Party::pair(&network, active);
        let (ours, theirs) = identities();
        let terms = |declared: Vec<Fingerprint>| SdpParameters { active, theirs: declared, ice: None };
        let wrong = Fingerprint::of(HashAlgorithm::Sha256, b"somebody else");
        a.endpoint = Endpoint::new(&ours, &terms(vec![wrong.clone()]), Some(b.at));
        a.endpoint.expect(network.now);
        network.run(&mut [&mut a, &mut b], RUN_DURATION);
        assert_eq!((a.failure, a.keys.len()), (Some(KeyExchangeError::WrongCertificate), 0));

        // Only the strongest hash counts, so forging a weak one gains nothing.
        let weak = Fingerprint::of(HashAlgorithm::Sha1, b"whatever");
        assert!(terms(vec![weak, theirs.fingerprint().clone()]).allow(&theirs.certificate_for_tests()));
        let strong_is_wrong = vec![Fingerprint::of(HashAlgorithm::Sha1, &theirs.certificate_for_tests()), wrong];
        assert!(!terms(strong_is_wrong).allow(&theirs.certificate_for_tests()));
        assert!(!terms(Vec::new()).allow(&theirs.certificate_for_tests()));
    }
}

#[test]
fn setup_timeout_starts_when_the_peer_has_our_sdp() {
    let mut network = Network::new(0, 0.0);
    let (ours, _) = identities();
    let terms = SdpParameters { active: false, theirs: vec![ours.fingerprint().clone()], ice: Some(credentials(1)) };
    let mut endpoint = Endpoint::new(&ours, &terms, None);
    assert_eq!(endpoint.poll_timeout(), None, "it may ring for as long as it likes");
    network.now = network.now + RUN_DURATION;
    endpoint.expect(network.now);
    let due = network.now + SETUP_TIMEOUT;
    assert_eq!(endpoint.poll_timeout(), Some(due));
    endpoint.handle_timeout(due);
    assert_eq!(endpoint.poll_output(), Some(EndpointOutput::Failed(KeyExchangeError::Unreachable)));
    assert_eq!((endpoint.poll_output(), endpoint.poll_timeout()), (None, None));
}

#[test]
fn each_key_exchange_failure_has_its_own_reason() {
    let network = || Network::new(0, 0.0);
    // A browser with the wrong password.
    let mut wrong = network();
    let (mut ours, mut browser) = Party::with_browser(&wrong, &credentials(1), &credentials(2));
    wrong.run(&mut [&mut ours, &mut browser], RUN_DURATION);
    assert_eq!((ours.failure, ours.selected.len()), (Some(KeyExchangeError::WrongPassword), 0));

    // One that checks, and cannot speak DTLS.
    let mut mute = network();
    let (mut ours, mut browser) = Party::with_browser(&mute, &credentials(1), &credentials(1));
    mute.passes = |datagram| datagram[0] < 20;
    mute.run(&mut [&mut ours, &mut browser], RUN_DURATION);
    assert_eq!(ours.failure, Some(KeyExchangeError::NoHandshake));

    // A peer that starts a handshake and never receives our responses.
    let mut unresponsive = network();
    let (mut ours, mut browser) = Party::with_browser(&unresponsive, &credentials(1), &credentials(1));
    unresponsive.passes = |datagram| datagram[0] < 20 || datagram.get(13) == Some(&1);
    unresponsive.run(&mut [&mut ours, &mut browser], RUN_DURATION);
    assert_eq!(ours.failure, Some(KeyExchangeError::Stalled));
}

#[test]
fn ice_restarts_without_a_new_handshake() {
    let mut network = Network::new(0, 0.0);
    let (mut ours, mut browser) = Party::with_browser(&network, &credentials(1), &credentials(1));
    network.run(&mut [&mut ours, &mut browser], Duration::from_secs(5));
    let terms = SdpParameters { ice: Some(credentials(2)), ..ours.terms.clone() };
    ours.endpoint.update(network.now, &terms, None);

    // The browser has not seen our answer yet, and its old checks keep it here.
    network.run(&mut [&mut ours, &mut browser], RUN_DURATION);
    assert_eq!((&ours.failure, ours.keys.len()), (&None, 1));

    // It restarts from another address; from then on the old password is invalid.
    browser.moves("203.0.113.77:700", Some(credentials(2)));
    network.run(&mut [&mut ours, &mut browser], Duration::from_secs(5));
    assert_eq!(
        ours.selected,
        ["203.0.113.9:9000", "203.0.113.77:700"].map(|at| at.parse::<SocketAddr>().expect("an address"))
    );
    browser.moves("203.0.113.66:600", Some(credentials(1)));
    network.run(&mut [&mut ours, &mut browser], Duration::from_secs(5));
    assert_eq!((ours.selected.len(), ours.keys.len()), (2, 1));
}

#[test]
fn new_certificate_in_a_later_sdp_requires_new_keys() {
    let mut network = Network::new(0, 0.0);
    let [mut a, mut b] = Party::pair(&network, false);
    network.run(&mut [&mut a, &mut b], RUN_DURATION);
    let (ours, _) = identities();
    // The party has moved to another device, which has our certificate here.
    let terms = |of: &Identity, active| SdpParameters { active, theirs: vec![of.fingerprint().clone()], ice: None };
    a.endpoint.update(network.now, &terms(&ours, false), None);
    b.endpoint = Endpoint::new(&ours, &terms(&ours, true), Some(a.at));
    b.endpoint.expect(network.now);
    network.run(&mut [&mut a, &mut b], RUN_DURATION);
    assert_eq!((a.keys.len(), &a.failure), (2, &None));
    assert_ne!(a.keys[0], a.keys[1]);
    assert_eq!(a.keys[1].ours, b.keys[1].theirs);
}

#[test]
fn handshake_goes_to_the_address_in_the_latest_sdp() {
    // Another device goes on with the call, or the party was not yet there when it was asked.
    for had_keys in [true, false] {
        let mut network = Network::new(0, 0.0);
        let [mut ours, mut phone] = Party::pair(&network, true);
        let (node, theirs) = identities();
        if had_keys {
            network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
        }
        let device = if had_keys { &node } else { &theirs };
        phone.at = "198.51.100.7:7000".parse().expect("an address");
        phone.endpoint = Endpoint::new(device, &phone.terms, Some(ours.at));
        phone.endpoint.expect(network.now);
        let terms = SdpParameters { theirs: vec![device.fingerprint().clone()], ..ours.terms.clone() };
        ours.endpoint.update(network.now, &terms, Some(phone.at));
        network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
        assert_eq!((ours.keys.len(), &ours.failure), (if had_keys { 2 } else { 1 }, &None), "{had_keys}");
        assert_eq!(ours.keys.last().map(|keys| &keys.ours), phone.keys.last().map(|keys| &keys.theirs));
    }
}

/// As a phone does that has moved, or takes keys for those of one address alone (RFC 5763 §6.6).
#[test]
fn repeated_handshake_rekeys_for_the_peer_but_not_for_an_unknown_sender() {
    let stranger = "198.51.100.66:6666";
    // The sender is no longer a stranger once SDP gives its address.
    let places = [("203.0.113.9:9000", false), ("203.0.113.9:9100", false), (stranger, false), (stranger, true)];
    for (place, is_printed) in places {
        let mut network = Network::new(0, 0.0);
        let [mut ours, mut phone] = Party::pair(&network, false);
        network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
        let is_its = is_printed || place != stranger;
        let (_, theirs) = identities();
        phone.at = place.parse().expect("an address");
        ours.endpoint.update(network.now, &ours.terms, is_printed.then_some(phone.at));
        phone.endpoint = Endpoint::new(&theirs, &phone.terms, Some(ours.at));
        phone.endpoint.expect(network.now);
        network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
        assert_eq!((ours.keys.len(), &ours.failure), (if is_its { 2 } else { 1 }, &None), "{place}");
        assert_eq!(ours.keys.last().map(|keys| &keys.ours), phone.keys.last().map(|keys| &keys.theirs));
    }
}

#[test]
fn a_new_handshake_after_a_takeover_waits_until_our_certificate_is_signalled() {
    let mut network = Network::new(0, 0.0);
    let [mut ours, mut phone] = Party::pair(&network, false);
    network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
    let (node, theirs) = identities();
    ours.endpoint = Endpoint::resumed(network.now, &node, &ours.terms, Some(phone.at));
    phone.endpoint = Endpoint::new(&theirs, &phone.terms, Some(ours.at));
    phone.endpoint.expect(network.now);
    network.run(&mut [&mut ours, &mut phone], Duration::from_secs(2));
    assert!(ours.renewals > 0 && ours.keys.len() == 1, "{} times, {} keys", ours.renewals, ours.keys.len());
}

#[test]
fn browser_that_stops_ice_checks_times_out() {
    let mut network = Network::new(0, 0.0);
    let (mut ours, mut browser) = Party::with_browser(&network, &credentials(1), &credentials(1));
    network.run(&mut [&mut ours, &mut browser], Duration::from_secs(600));
    assert_eq!(ours.failure, None, "it stays for as long as it checks");
    browser.moves("203.0.113.9:9000", None);
    let left = network.now;
    network.run(&mut [&mut ours, &mut browser], RUN_DURATION);
    assert_eq!(ours.failure, Some(KeyExchangeError::Gone));
    assert!(network.now.since(left) <= Duration::from_secs(31), "{:?}", network.now.since(left));
}

#[test]
fn media_or_an_indication_on_the_selected_pair_keeps_a_peer_without_consent_checks() {
    const BINDING_INDICATION: [u8; 20] = [0, 0x11, 0, 0, 0x21, 0x12, 0xa4, 0x42, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12];
    for (source, stays) in [(None, true), (Some("203.0.113.9:9000"), true), (Some("203.0.113.9:9002"), false)] {
        let mut network = Network::new(0, 0.0);
        let (mut ours, mut phone) = Party::with_browser(&network, &credentials(1), &credentials(1));
        network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
        let mut now = network.now;
        for _ in 0..8 {
            now = now + Duration::from_secs(15);
            match source {
                Some(source) => {
                    ours.endpoint.handle_datagram(now, source.parse().expect("an address"), &BINDING_INDICATION)
                }
                None => ours.endpoint.note_media(Some(now)),
            }
            ours.endpoint.handle_timeout(now);
        }
        assert_eq!(ours.endpoint.poll_output().is_none(), stays, "{source:?}");
        ours.endpoint.handle_timeout(now + Duration::from_secs(30));
        assert_eq!(ours.endpoint.poll_output(), stays.then_some(EndpointOutput::Failed(KeyExchangeError::Gone)));
    }
}

#[test]
fn media_under_the_old_keys_excuses_a_handshake_after_a_new_role_but_not_after_a_new_certificate() {
    for is_same_peer in [true, false] {
        let mut network = Network::new(0, 0.0);
        let [mut ours, mut phone] = Party::pair(&network, true);
        network.run(&mut [&mut ours, &mut phone], Duration::from_secs(5));
        let theirs = if is_same_peer {
            ours.terms.theirs.clone()
        } else {
            vec![Fingerprint::of(HashAlgorithm::Sha256, b"other")]
        };
        ours.endpoint.update(network.now, &SdpParameters { active: false, theirs, ice: None }, None);
        ours.endpoint.note_media(Some(network.now + SETUP_TIMEOUT));
        ours.endpoint.handle_timeout(network.now + SETUP_TIMEOUT);
        assert_eq!(
            ours.endpoint.poll_output(),
            (!is_same_peer).then_some(EndpointOutput::Failed(KeyExchangeError::NoHandshake))
        );
    }
}

#[test]
fn a_node_that_takes_over_needs_ice_alone() {
    let mut network = Network::new(0, 0.0);
    let (mut ours, mut browser) = Party::with_browser(&network, &credentials(1), &credentials(1));
    network.run(&mut [&mut ours, &mut browser], Duration::from_secs(5));
    let (node, _) = identities();
    ours.endpoint = Endpoint::resumed(network.now, &node, &ours.terms, None);
    ours.selected.clear();
    network.run(&mut [&mut ours, &mut browser], RUN_DURATION);
    assert_eq!((ours.selected.as_slice(), &ours.failure), ([browser.at].as_slice(), &None));
}
