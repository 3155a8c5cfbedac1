//! Which packets may change a side's latched address.

use super::*;

const SDP_ADDRESS: &str = "192.0.2.1:4000";
/// Behind a NAT, and the address that it shows.
const PRIVATE_ADDRESS: &str = "10.0.0.7:4000";
const NAT_ADDRESS: &str = "203.0.113.5:9000";
const STRANGER: &str = "198.51.100.66:4000";

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

const fn at(ms: u64) -> Instant {
    Instant::from_micros(ms * 1000)
}

/// A side, and an unconfirmed source on probation.
struct Side(RtpLatch, NewSourceProbation);

/// Considers every host, as with `latch_from = ["0.0.0.0/0"]`.
fn anywhere() -> NewSourceProbation {
    NewSourceProbation::new(&Arc::from([IpNetwork { address: Ipv4Addr::UNSPECIFIED.into(), bits: 0 }]))
}

impl Side {
    fn with_sdp(sdp: &str) -> Self {
        let mut side = Self(RtpLatch::default(), anywhere());
        side.0.signal(at(0), Some(address(sdp)));
        side
    }

    /// Its SIP comes from where its NAT shows it.
    fn hidden() -> Self {
        let mut side = Self::with_sdp(PRIVATE_ADDRESS);
        side.0.meet(address(NAT_ADDRESS).ip());
        side
    }

    /// One packet of the stream `ssrc`.
    fn hears(&mut self, ms: u64, source: &str, ssrc: u32, sequence: u16) -> bool {
        self.0.accept_rtp(at(ms), address(source), SsrcAndSequence { ssrc, sequence }, &mut self.1)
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
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert_eq!(side.places(), [SDP_ADDRESS]);
    for n in 1..50 {
        assert!(side.hears(u64::from(n) * 20, SDP_ADDRESS, 7, n));
        for (ssrc, other) in [(8, "192.0.2.1:4002"), (9, "192.0.2.66:4000"), (10, STRANGER)] {
            assert!(!side.hears(u64::from(n) * 20, other, ssrc, n), "{other}");
        }
    }
    assert_eq!(side.places(), [SDP_ADDRESS]);
}

#[test]
fn party_behind_a_nat_is_latched_at_its_sip_source() {
    let mut side = Side::hidden();
    assert_eq!(side.places(), ["203.0.113.5:4000"], "most NATs keep the port");
    assert!(side.hears(60_000, NAT_ADDRESS, 7, 1), "at its first packet, however late");
    assert_eq!(side.places(), [NAT_ADDRESS]);
    assert!(!side.follows(60_010, STRANGER, 8));
}

#[test]
fn unknown_host_must_send_consecutive_packets_to_latch() {
    let mut side = Side::with_sdp(PRIVATE_ADDRESS);
    assert!(!side.hears(0, STRANGER, 1, 10));
    assert!(!side.hears(1, NAT_ADDRESS, 7, 10));
    assert!(!side.hears(2, STRANGER, 2, 11), "another SSRC");
    assert!(!side.hears(3, NAT_ADDRESS, 7, 11));
    assert!(side.hears(4, NAT_ADDRESS, 7, 12));
    assert!(!side.follows(5, STRANGER, 1));
    assert_eq!(side.places(), [NAT_ADDRESS]);
}

#[test]
fn better_matching_source_replaces_an_unknown_one_at_any_time() {
    let mut side = Side::hidden();
    assert!(side.follows(0, STRANGER, 1), "somebody was faster");
    assert!(side.follows(9_000, NAT_ADDRESS, 7));
    assert!(!side.follows(9_010, STRANGER, 1) && side.hears(9_020, NAT_ADDRESS, 7, 3));
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(
        side.follows(0, STRANGER, 1)
            && side.follows(9_000, "192.0.2.1:5000", 2)
            && side.hears(9_001, SDP_ADDRESS, 3, 1)
    );
    assert_eq!(side.places(), [SDP_ADDRESS]);
}

#[test]
fn same_stream_may_continue_from_another_address() {
    let mut side = Side::hidden();
    assert!(side.hears(0, NAT_ADDRESS, 7, 65_530));
    assert!(!side.hears(50, "203.0.113.5:9100", 7, 65_531), "both at once are two");
    assert!(side.hears(5_000, "192.0.2.99:1024", 7, 300), "a mobile phone in another network");
    assert_eq!(side.places(), ["192.0.2.99:1024"]);
    assert!(!side.hears(5_020, NAT_ADDRESS, 7, 299), "what was still on its way moves nothing back");
    assert!(
        !side.hears(6_000, STRANGER, 7, 299)
            && !side.hears(6_000, STRANGER, 7, 9_000)
            && !side.hears(6_000, STRANGER, 8, 301)
    );
}

#[test]
fn another_port_of_the_same_host_latches_while_the_first_is_silent() {
    for party in [Side::with_sdp(SDP_ADDRESS), Side::hidden()] {
        let (mut side, first) = if party.0.sip.is_none() { (party, SDP_ADDRESS) } else { (party, NAT_ADDRESS) };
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
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.hears(0, "192.0.2.1:4002", 7, 1));
    assert_eq!(side.places(), ["192.0.2.1:4002", SDP_ADDRESS]);
    // From another address than it named as well, unless that one means nothing here.
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.follows(0, NAT_ADDRESS, 7));
    assert_eq!(side.places(), [NAT_ADDRESS, SDP_ADDRESS]);
    // A carrier that sends from another host than it listens at.
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.follows(0, "203.0.113.5:4000", 7));
    assert_eq!(side.places(), ["203.0.113.5:4000", SDP_ADDRESS]);
    // One socket for all loopback addresses of a machine.
    let mut side = Side::with_sdp("127.0.0.1:4000");
    assert!(side.follows(0, "127.0.9.1:4000", 7));
    assert_eq!(side.places(), ["127.0.9.1:4000"]);
    // It sent from its SDP address, and has since moved.
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.hears(0, SDP_ADDRESS, 7, 1) && side.hears(1_000, NAT_ADDRESS, 7, 2));
    assert_eq!(side.places(), [NAT_ADDRESS]);
}

#[test]
fn party_that_reports_duplicates_gets_one_copy_until_it_moves() {
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.hears(0, "192.0.2.1:4002", 7, 1));
    side.0.note_lost(40);
    side.0.note_lost(0);
    assert_eq!(
        side.places(),
        ["192.0.2.1:4002", SDP_ADDRESS],
        "one of the two is not heard, and counts anew what it hears of another"
    );
    side.0.note_lost(-250);
    assert_eq!(side.places(), ["192.0.2.1:4002"]);
    assert!(side.hears(9_000, "192.0.2.1:4004", 7, 2));
    side.0.note_lost(-250);
    assert_eq!(
        side.places(),
        ["192.0.2.1:4004", SDP_ADDRESS],
        "what it says of the place before says nothing of this one"
    );
    side.0.note_lost(-400);
    assert_eq!(side.places(), ["192.0.2.1:4004"]);
    side.0.signal(at(20_000), Some(address("192.0.2.1:5000")));
    assert_eq!(side.places(), ["192.0.2.1:5000"]);
}

#[test]
fn after_an_answer_another_host_may_replace_a_silent_source() {
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.hears(0, SDP_ADDRESS, 7, 1));
    assert!(!side.follows(1_000, STRANGER, 8));
    side.0.reopen(at(1_000));
    assert!(side.follows(1_001, STRANGER, 8), "a gateway after the tone server");
    assert!(side.hears(1_010, SDP_ADDRESS, 7, 2) && !side.follows(1_011, STRANGER, 8), "until the first one speaks");
    side.0.reopen(at(2_000));
    assert!(!side.follows(5_000, STRANGER, 8), "it does not stay open");
}

#[test]
fn new_sdp_address_resets_the_latch_but_lets_late_packets_pass() {
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.hears(0, SDP_ADDRESS, 7, 1));
    side.0.signal(at(1_000), Some(address("192.0.2.2:4000")));
    assert!(side.hears(1_010, SDP_ADDRESS, 7, 2));
    assert_eq!(side.places(), ["192.0.2.2:4000"], "they bind nothing");
    assert!(side.hears(1_020, "192.0.2.2:4000", 8, 1));
    assert!(!side.hears(1_030, SDP_ADDRESS, 7, 3));
    // A gateway that names a new port for each offer and goes on sending from the old one.
    side.0.signal(at(2_000), Some(address("192.0.2.2:4002")));
    assert!((0..300).all(|n| side.hears(2_000 + u64::from(n) * 20, "192.0.2.2:4000", 8, 2 + n)));
    assert_eq!(side.places(), ["192.0.2.2:4000", "192.0.2.2:4002"]);
}

#[test]
fn nat_host_is_kept_when_the_sdp_changes_only_the_port() {
    let mut side = Side::with_sdp(PRIVATE_ADDRESS);
    assert!(side.follows(0, NAT_ADDRESS, 7));
    side.0.signal(at(10), Some(address("10.0.0.7:5000")));
    assert_eq!(side.places(), ["203.0.113.5:5000"], "most NATs keep the port");
    assert!(side.hears(20, "203.0.113.5:9001", 8, 1), "at its first packet");
    side.0.signal(at(30), Some(address("10.0.0.8:5000")));
    assert_eq!(side.places(), ["10.0.0.8:5000"], "another host");
}

#[test]
fn a_source_seen_before_the_sdp_is_kept_until_a_better_match() {
    let mut side = Side(RtpLatch::default(), anywhere());
    side.0.meet(address(NAT_ADDRESS).ip());
    assert!(side.hears(0, NAT_ADDRESS, 7, 1));
    side.0.signal(at(20), Some(address(PRIVATE_ADDRESS)));
    assert_eq!(side.places(), [NAT_ADDRESS]);
    assert!(side.hears(40, PRIVATE_ADDRESS, 8, 1));
    side.0.forget();
    assert_eq!(side.places(), [""; 0], "the next carrier is called");
    assert!(!side.hears(60, NAT_ADDRESS, 7, 2), "the first one's ringing is not the next one's");
}

#[test]
fn unusable_sdp_address_keeps_the_previous_target() {
    for unusable in ["0.0.0.0:4000", "192.0.2.1:0", "224.0.0.1:4000", "255.255.255.255:9", "[::]:1", "[ff02::1]:1"] {
        let mut side = Side::with_sdp(SDP_ADDRESS);
        side.0.signal(at(1), Some(address(unusable)));
        assert_eq!(side.places(), [SDP_ADDRESS], "{unusable}");
    }
}

#[test]
fn media_for_an_unlatched_host_goes_to_its_sip_source() {
    let mut side = Side(RtpLatch::default(), anywhere());
    side.0.meet(address(NAT_ADDRESS).ip());
    side.0.search(at(0), 4000);
    assert_eq!(side.places(), ["203.0.113.5:4000"]);
    side.0.signal(at(1), Some(address(SDP_ADDRESS)));
    assert_eq!(side.places(), [SDP_ADDRESS], "found");
}

#[test]
fn hints_locate_a_silent_party_and_move_no_latched_one() {
    let mut side = Side::with_sdp(PRIVATE_ADDRESS);
    assert!(
        !side.0.accept_sign(address(NAT_ADDRESS), &mut side.1) && side.0.accept_sign(address(NAT_ADDRESS), &mut side.1)
    );
    assert_eq!(side.places(), [NAT_ADDRESS]);
    assert!(side.follows(0, "203.0.113.5:9002", 7));
    assert_eq!(side.places(), ["203.0.113.5:9002"]);
    assert!(!side.0.accept_sign(address(NAT_ADDRESS), &mut side.1));
    assert_eq!(side.places(), ["203.0.113.5:9002"]);
}

#[test]
fn unknown_datagram_source_latches_at_its_second_datagram() {
    let mut side = Side::with_sdp(PRIVATE_ADDRESS);
    for (source, is_party) in
        [(NAT_ADDRESS, false), (STRANGER, false), (NAT_ADDRESS, false), (NAT_ADDRESS, true), (STRANGER, false)]
    {
        assert_eq!(side.0.accept_datagram(at(0), address(source), &mut side.1), is_party, "{source}");
    }
}

#[test]
fn rtcp_must_come_from_the_rtp_host() {
    let mut side = Side::hidden();
    let mut reports = RtcpLatch::default();
    reports.signal(Some(address("10.0.0.7:4001")));
    assert!(!reports.accept(at(0), address(STRANGER), &side.0));
    assert!(side.hears(0, NAT_ADDRESS, 7, 1));
    assert_eq!(reports.places(&side.0), Some((address("203.0.113.5:4001"), None)));
    assert!(reports.accept(at(10), address("203.0.113.5:9055"), &side.0));
    assert!(!reports.accept(at(20), address("203.0.113.5:9056"), &side.0), "not beside it");
    assert!(side.hears(9_000, "192.0.2.99:1024", 7, 2));
    assert!(reports.accept(at(9_010), address("192.0.2.99:1025"), &side.0), "the party has moved");
    assert!(!reports.accept(at(9_020), address("203.0.113.5:9055"), &side.0));
}

#[test]
fn an_unknown_host_never_latches_by_default() {
    for (mut side, party) in [(Side::with_sdp(SDP_ADDRESS), SDP_ADDRESS), (Side::hidden(), NAT_ADDRESS)] {
        side.1 = NewSourceProbation::default();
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
fn no_other_stream_replaces_a_party_that_sends_from_its_sdp_address() {
    let mut side = Side::with_sdp(SDP_ADDRESS);
    side.1 = NewSourceProbation::default();
    assert!(side.hears(0, SDP_ADDRESS, 7, 1));
    assert!(!side.follows(5_000, "192.0.2.1:4002", 8), "in a pause");
    side.0.reopen(at(6_000));
    assert!(!side.follows(6_001, "192.0.2.1:4002", 8), "on hold");
    assert_eq!(side.places(), [SDP_ADDRESS]);
    side.0.signal(at(7_000), Some(address(STRANGER)));
    assert!(side.hears(7_000, STRANGER, 9, 1), "a PBX has moved the audio to its phone");
}

#[test]
fn pause_lets_another_port_of_a_nat_latch_only_if_that_nat_had_no_call_on_our_port() {
    use crate::former_parties::{FormerParties, FormerParty};
    for has_former_party in [false, true] {
        let mut side = Side::hidden();
        side.1 = NewSourceProbation::default();
        let mut former = Side::hidden();
        former.0.signal(at(0), Some(address("10.0.0.8:5000")));
        let former = has_former_party.then(|| FormerParty { trace: former.0.trace(), shares_source: false });
        side.0.move_to_port(FormerParties::new(Vec::from_iter(former)));
        assert!(side.hears(0, NAT_ADDRESS, 7, 1));
        assert_eq!(side.follows(5_000, "203.0.113.5:9100", 8), !has_former_party);
    }
}

#[test]
fn replaced_party_is_not_taken_for_the_next_one_at_its_gateway() {
    let mut side = Side::with_sdp(SDP_ADDRESS);
    assert!(side.hears(0, SDP_ADDRESS, 7, 1));
    side.0.forget();
    side.0.signal(at(1_000), Some(address("192.0.2.1:4002")));
    assert!(!side.follows(1_001, SDP_ADDRESS, 8));
    side.0.forget();
    side.0.signal(at(2_000), Some(address(SDP_ADDRESS)));
    assert!(side.hears(2_001, SDP_ADDRESS, 7, 2), "it is connected again");
}

#[test]
fn an_unbound_socket_on_this_machine_is_known_by_its_port() {
    let mut side = Side::with_sdp("127.0.9.1:4000");
    side.1 = NewSourceProbation::default();
    assert!(!side.follows(0, "127.0.0.1:4002", 1) && !side.follows(0, "127.0.9.2:4000", 1));
    assert!(side.hears(0, "127.0.0.1:4000", 7, 1));
}
