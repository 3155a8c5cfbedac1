//! Which packets may change a side's latched address.

use super::*;

const SDP: &str = "192.0.2.1:4000";
/// Behind a NAT, and the address that it shows.
const HIDDEN: &str = "10.0.0.7:4000";
const OUTSIDE: &str = "203.0.113.5:9000";
const STRANGER: &str = "198.51.100.66:4000";

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

const fn at(ms: u64) -> Instant {
    Instant::from_micros(ms * 1000)
}

/// A side, and an unconfirmed source on probation.
struct Side(Learn, Probation);

/// Considers every host, as with `latch_from = ["0.0.0.0/0"]`.
fn anywhere() -> Probation {
    Probation::new(&Arc::from([Network { address: Ipv4Addr::UNSPECIFIED.into(), bits: 0 }]))
}

impl Side {
    fn with_sdp(sdp: &str) -> Self {
        let mut side = Self(Learn::default(), anywhere());
        side.0.signal(at(0), Some(address(sdp)));
        side
    }

    /// Its SIP comes from where its NAT shows it.
    fn hidden() -> Self {
        let mut side = Self::with_sdp(HIDDEN);
        side.0.meet(address(OUTSIDE).ip());
        side
    }

    /// One packet of the stream `ssrc`.
    fn hears(&mut self, ms: u64, source: &str, ssrc: u32, sequence: u16) -> bool {
        self.0.accept_rtp(at(ms), address(source), Numbers { ssrc, sequence }, &mut self.1)
    }

    /// Whether the second of two packets in sequence is taken.
    fn follows(&mut self, ms: u64, source: &str, ssrc: u32) -> bool {
        self.hears(ms, source, ssrc, 1);
        self.hears(ms, source, ssrc, 2)
    }

    fn places(&self) -> Vec<String> {
        let (one, other) = self.0.places().map_or((None, None), |(one, other)| (Some(one), other));
        one.into_iter().chain(other).map(|place| place.to_string()).collect()
    }
}

#[test]
fn the_signalled_address_is_latched_at_once_and_exclusively() {
    let mut side = Side::with_sdp(SDP);
    assert_eq!(side.places(), [SDP]);
    for n in 1..50 {
        assert!(side.hears(u64::from(n) * 20, SDP, 7, n));
        for (ssrc, other) in [(8, "192.0.2.1:4002"), (9, "192.0.2.66:4000"), (10, STRANGER)] {
            assert!(!side.hears(u64::from(n) * 20, other, ssrc, n), "{other}");
        }
    }
    assert_eq!(side.places(), [SDP]);
}

#[test]
fn a_party_behind_a_nat_is_met_where_its_sip_comes_from() {
    let mut side = Side::hidden();
    assert_eq!(side.places(), ["203.0.113.5:4000"], "most NATs keep the port");
    assert!(side.hears(60_000, OUTSIDE, 7, 1), "at its first packet, however late");
    assert_eq!(side.places(), [OUTSIDE]);
    assert!(!side.follows(60_010, STRANGER, 8));
}

#[test]
fn a_host_of_which_nothing_is_known_must_show_a_stream() {
    let mut side = Side::with_sdp(HIDDEN);
    assert!(!side.hears(0, STRANGER, 1, 10));
    assert!(!side.hears(1, OUTSIDE, 7, 10));
    assert!(!side.hears(2, STRANGER, 2, 11), "another SSRC");
    assert!(!side.hears(3, OUTSIDE, 7, 11));
    assert!(side.hears(4, OUTSIDE, 7, 12));
    assert!(!side.follows(5, STRANGER, 1));
    assert_eq!(side.places(), [OUTSIDE]);
}

#[test]
fn who_fits_better_takes_the_place_of_a_stranger_at_any_time() {
    let mut side = Side::hidden();
    assert!(side.follows(0, STRANGER, 1), "somebody was faster");
    assert!(side.follows(9_000, OUTSIDE, 7));
    assert!(!side.follows(9_010, STRANGER, 1) && side.hears(9_020, OUTSIDE, 7, 3));
    let mut side = Side::with_sdp(SDP);
    assert!(side.follows(0, STRANGER, 1) && side.follows(9_000, "192.0.2.1:5000", 2) && side.hears(9_001, SDP, 3, 1));
    assert_eq!(side.places(), [SDP]);
}

#[test]
fn the_same_stream_may_go_on_from_anywhere() {
    let mut side = Side::hidden();
    assert!(side.hears(0, OUTSIDE, 7, 65_530));
    assert!(!side.hears(50, "203.0.113.5:9100", 7, 65_531), "both at once are two");
    assert!(side.hears(5_000, "192.0.2.99:1024", 7, 300), "a mobile phone in another network");
    assert_eq!(side.places(), ["192.0.2.99:1024"]);
    assert!(!side.hears(5_020, OUTSIDE, 7, 299), "what was still on its way moves nothing back");
    assert!(
        !side.hears(6_000, STRANGER, 7, 299)
            && !side.hears(6_000, STRANGER, 7, 9_000)
            && !side.hears(6_000, STRANGER, 8, 301)
    );
}

#[test]
fn another_port_of_the_same_host_speaks_while_the_first_is_silent() {
    for party in [Side::with_sdp(SDP), Side::hidden()] {
        let (mut side, first) = if party.0.sip.is_none() { (party, SDP) } else { (party, OUTSIDE) };
        let second = format!("{}:7000", address(first).ip());
        assert!(side.hears(0, first, 7, 1));
        assert!(!side.follows(499, &second, 8), "not beside it");
        assert!(side.follows(501, &second, 8));
        assert!(!side.follows(2_000, STRANGER, 9), "no other host");
        assert!(side.hears(2_010, first, 7, 2), "it is back at once");
        assert!(!side.follows(2_020, &second, 8));
    }
}

#[test]
fn a_host_that_sends_from_another_port_than_it_named_gets_audio_at_both() {
    let mut side = Side::with_sdp(SDP);
    assert!(side.hears(0, "192.0.2.1:4002", 7, 1));
    assert_eq!(side.places(), ["192.0.2.1:4002", SDP]);
    // From another address than it named as well, unless that one means nothing here.
    let mut side = Side::with_sdp(SDP);
    assert!(side.follows(0, OUTSIDE, 7));
    assert_eq!(side.places(), [OUTSIDE, SDP]);
    // A carrier that sends from another host than it listens at.
    let mut side = Side::with_sdp(SDP);
    assert!(side.follows(0, "203.0.113.5:4000", 7));
    assert_eq!(side.places(), ["203.0.113.5:4000", SDP]);
    // One socket for all loopback addresses of a machine.
    let mut side = Side::with_sdp("127.0.0.1:4000");
    assert!(side.follows(0, "127.0.9.1:4000", 7));
    assert_eq!(side.places(), ["127.0.9.1:4000"]);
    // It sent from its SDP address, and has since moved.
    let mut side = Side::with_sdp(SDP);
    assert!(side.hears(0, SDP, 7, 1) && side.hears(1_000, OUTSIDE, 7, 2));
    assert_eq!(side.places(), [OUTSIDE]);
}

#[test]
fn who_hears_everything_twice_is_sent_it_once_until_it_moves() {
    let mut side = Side::with_sdp(SDP);
    assert!(side.hears(0, "192.0.2.1:4002", 7, 1));
    side.0.note_lost(40);
    side.0.note_lost(0);
    assert_eq!(
        side.places(),
        ["192.0.2.1:4002", SDP],
        "one of the two is not heard, and counts anew what it hears of another"
    );
    side.0.note_lost(-250);
    assert_eq!(side.places(), ["192.0.2.1:4002"]);
    assert!(side.hears(9_000, "192.0.2.1:4004", 7, 2));
    side.0.note_lost(-250);
    assert_eq!(side.places(), ["192.0.2.1:4004", SDP], "what it says of the place before says nothing of this one");
    side.0.note_lost(-400);
    assert_eq!(side.places(), ["192.0.2.1:4004"]);
    side.0.signal(at(20_000), Some(address("192.0.2.1:5000")));
    assert_eq!(side.places(), ["192.0.2.1:5000"]);
}

#[test]
fn after_an_answer_any_host_may_take_over_from_who_has_fallen_silent() {
    let mut side = Side::with_sdp(SDP);
    assert!(side.hears(0, SDP, 7, 1));
    assert!(!side.follows(1_000, STRANGER, 8));
    side.0.reopen(at(1_000));
    assert!(side.follows(1_001, STRANGER, 8), "a gateway after the tone server");
    assert!(side.hears(1_010, SDP, 7, 2) && !side.follows(1_011, STRANGER, 8), "until the first one speaks");
    side.0.reopen(at(2_000));
    assert!(!side.follows(5_000, STRANGER, 8), "it does not stay open");
}

#[test]
fn another_address_in_sdp_forgets_the_former_and_lets_its_last_packets_pass() {
    let mut side = Side::with_sdp(SDP);
    assert!(side.hears(0, SDP, 7, 1));
    side.0.signal(at(1_000), Some(address("192.0.2.2:4000")));
    assert!(side.hears(1_010, SDP, 7, 2));
    assert_eq!(side.places(), ["192.0.2.2:4000"], "they bind nothing");
    assert!(side.hears(1_020, "192.0.2.2:4000", 8, 1));
    assert!(!side.hears(1_030, SDP, 7, 3));
    // A gateway that names a new port for each offer and goes on sending from the old one.
    side.0.signal(at(2_000), Some(address("192.0.2.2:4002")));
    assert!((0..300).all(|n| side.hears(2_000 + u64::from(n) * 20, "192.0.2.2:4000", 8, 2 + n)));
    assert_eq!(side.places(), ["192.0.2.2:4000", "192.0.2.2:4002"]);
}

#[test]
fn a_host_behind_a_nat_is_known_when_it_names_another_port() {
    let mut side = Side::with_sdp(HIDDEN);
    assert!(side.follows(0, OUTSIDE, 7));
    side.0.signal(at(10), Some(address("10.0.0.7:5000")));
    assert_eq!(side.places(), ["203.0.113.5:5000"], "most NATs keep the port");
    assert!(side.hears(20, "203.0.113.5:9001", 8, 1), "at its first packet");
    side.0.signal(at(30), Some(address("10.0.0.8:5000")));
    assert_eq!(side.places(), ["10.0.0.8:5000"], "another host");
}

#[test]
fn a_source_seen_before_the_sdp_is_kept_until_a_better_match() {
    let mut side = Side(Learn::default(), anywhere());
    side.0.meet(address(OUTSIDE).ip());
    assert!(side.hears(0, OUTSIDE, 7, 1));
    side.0.signal(at(20), Some(address(HIDDEN)));
    assert_eq!(side.places(), [OUTSIDE]);
    assert!(side.hears(40, HIDDEN, 8, 1));
    side.0.forget();
    assert_eq!(side.places(), [""; 0], "the next carrier is called");
    assert!(!side.hears(60, OUTSIDE, 7, 2), "the first one's ringing is not the next one's");
}

#[test]
fn who_names_no_address_is_where_it_was() {
    for unusable in ["0.0.0.0:4000", "192.0.2.1:0", "224.0.0.1:4000", "255.255.255.255:9", "[::]:1", "[ff02::1]:1"] {
        let mut side = Side::with_sdp(SDP);
        side.0.signal(at(1), Some(address(unusable)));
        assert_eq!(side.places(), [SDP], "{unusable}");
    }
}

#[test]
fn an_unlatched_host_is_sought_at_its_sip_source() {
    let mut side = Side(Learn::default(), anywhere());
    side.0.meet(address(OUTSIDE).ip());
    side.0.search(at(0), 4000);
    assert_eq!(side.places(), ["203.0.113.5:4000"]);
    side.0.signal(at(1), Some(address(SDP)));
    assert_eq!(side.places(), [SDP], "found");
}

#[test]
fn hints_locate_a_silent_party_and_move_no_latched_one() {
    let mut side = Side::with_sdp(HIDDEN);
    assert!(!side.0.accept_sign(address(OUTSIDE), &mut side.1) && side.0.accept_sign(address(OUTSIDE), &mut side.1));
    assert_eq!(side.places(), [OUTSIDE]);
    assert!(side.follows(0, "203.0.113.5:9002", 7));
    assert_eq!(side.places(), ["203.0.113.5:9002"]);
    assert!(!side.0.accept_sign(address(OUTSIDE), &mut side.1));
    assert_eq!(side.places(), ["203.0.113.5:9002"]);
}

#[test]
fn datagrams_of_a_stranger_are_a_stream_from_the_second_on() {
    let mut side = Side::with_sdp(HIDDEN);
    for (source, is_party) in
        [(OUTSIDE, false), (STRANGER, false), (OUTSIDE, false), (OUTSIDE, true), (STRANGER, false)]
    {
        assert_eq!(side.0.accept_datagram(at(0), address(source), &mut side.1), is_party, "{source}");
    }
}

#[test]
fn reports_come_from_the_host_of_the_audio() {
    let mut side = Side::hidden();
    let mut reports = Reports::default();
    reports.signal(Some(address("10.0.0.7:4001")));
    assert!(!reports.accept(at(0), address(STRANGER), &side.0));
    assert!(side.hears(0, OUTSIDE, 7, 1));
    assert_eq!(reports.places(&side.0), Some((address("203.0.113.5:4001"), None)));
    assert!(reports.accept(at(10), address("203.0.113.5:9055"), &side.0));
    assert!(!reports.accept(at(20), address("203.0.113.5:9056"), &side.0), "not beside it");
    assert!(side.hears(9_000, "192.0.2.99:1024", 7, 2));
    assert!(reports.accept(at(9_010), address("192.0.2.99:1025"), &side.0), "the party has moved");
    assert!(!reports.accept(at(9_020), address("203.0.113.5:9055"), &side.0));
}

#[test]
fn an_unknown_host_never_latches_by_default() {
    for (mut side, party) in [(Side::with_sdp(SDP), SDP), (Side::hidden(), OUTSIDE)] {
        side.1 = Probation::default();
        let places = side.places();
        for _ in 0..3 {
            assert!(!side.follows(0, STRANGER, 1), "before the party's first packet");
            assert!(!side.0.accept_datagram(at(0), address(STRANGER), &mut side.1));
            assert!(!side.0.accept_sign(address(STRANGER), &mut side.1));
        }
        assert_eq!(side.places(), places);
        assert!(side.hears(10, party, 7, 1));
        side.0.reopen(at(1_000));
        assert!(!side.follows(1_001, STRANGER, 1), "after the answer");
        assert!(side.hears(2_000, "192.0.2.99:1024", 7, 2), "the party's own stream may still move");
    }
}

#[test]
fn an_unbound_socket_on_this_machine_is_known_by_its_port() {
    let mut side = Side::with_sdp("127.0.9.1:4000");
    side.1 = Probation::default();
    assert!(!side.follows(0, "127.0.0.1:4002", 1) && !side.follows(0, "127.0.9.2:4000", 1));
    assert!(side.hears(0, "127.0.0.1:4000", 7, 1));
}
