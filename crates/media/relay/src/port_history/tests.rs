//! What the history remembers, and for how long.

use super::*;
use parking_lot::Mutex;

const PAIR: PortPair = PortPair { address: 0, port: 20_000 };
const PHONE: &str = "10.0.0.7:4000";
const NAT: &str = "203.0.113.5:9000";

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

fn trace(sdp: &str, source: &str) -> PartyTrace {
    PartyTrace { sdp: Some(address(sdp).into()), source: Some(address(source).into()), has_sent: true, ssrc: 1 }
}

/// Whether a new call with this SDP address ignores a packet from `source`.
fn ignores(history: &PortHistory, now_s: u32, sdp: &str, source: &str) -> bool {
    history.former_parties(now_s, PAIR).recognise(address(source), Some(2), Some(address(sdp)))
}

#[test]
fn party_is_remembered_for_an_hour_after_its_call() {
    let mut history = PortHistory::default();
    history.record_party(0, PAIR, trace(PHONE, NAT));
    history.end_call(10_000, PAIR);
    for (now_s, is_remembered) in [(13_599, true), (13_600, false)] {
        assert_eq!(ignores(&history, now_s, "10.0.0.8:4000", NAT), is_remembered);
        assert_eq!(history.suits(now_s, PAIR, address(NAT).ip()), !is_remembered);
    }
    assert!(history.suits(10_000, PAIR, address("192.0.2.1:0").ip()));
}

#[test]
fn phone_that_gets_the_nat_port_of_its_sdp_is_not_taken_for_a_former_one() {
    let mut history = PortHistory::default();
    history.record_party(0, PAIR, trace(PHONE, "203.0.113.5:4000"));
    history.end_call(1, PAIR);
    assert!(!ignores(&history, 2, "10.0.0.8:4000", "203.0.113.5:4000"));
    assert!(ignores(&history, 2, "10.0.0.8:4002", "203.0.113.5:4000"));
}

#[test]
fn packet_after_the_call_locates_a_phone_that_had_not_sent_but_a_scan_displaces_nothing() {
    let mut history = PortHistory::default();
    history.record_party(0, PAIR, PartyTrace { has_sent: false, ..trace(PHONE, "203.0.113.5:4000") });
    history.end_call(1, PAIR);
    history.record_stray(2, PAIR, address(NAT), 1);
    for port in 1..100 {
        history.record_stray(2, PAIR, SocketAddr::from(([198, 51, 100, 66], port)), 1);
    }
    assert!(ignores(&history, 3, "10.0.0.8:4000", NAT));
    assert!(!ignores(&history, 3, PHONE, NAT));
}

#[test]
fn nat_port_belongs_to_a_phone_until_a_minute_after_its_call() {
    let mut history = PortHistory::default();
    history.record_party(0, PAIR, trace(PHONE, "203.0.113.5:4000"));
    let other = trace("10.0.0.8:4000", "203.0.113.5:4000");
    assert!(history.is_source_taken(5_000, &other));
    assert!(!history.is_source_taken(5_000, &trace(PHONE, "203.0.113.5:4000")));
    history.end_call(5_000, PAIR);
    assert!(history.is_source_taken(5_059, &other) && !history.is_source_taken(5_060, &other));
}

#[test]
fn file_restores_the_history_despite_a_torn_record_and_reordered_addresses() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("ports");
    let locals = [address("192.0.2.1:0").ip(), address("[2001:db8::1]:0").ip()];
    let mut file = HistoryFile::new(path.clone(), &locals);
    let history = Mutex::new(file.load());
    let pair = PortPair { address: 1, ..PAIR };
    for party in [trace(PHONE, NAT), trace("192.0.2.9:5000", "192.0.2.9:5000")] {
        history.lock().record_party(7, pair, party);
        file.save(7, &history);
    }
    let mut bytes = std::fs::read(&path).expect("saved");
    bytes.extend([1; 10]);
    std::fs::write(&path, bytes).expect("written");

    let mut restored = HistoryFile::new(path, &[locals[1], locals[0]]).load();
    assert_eq!(restored.end_all_calls(8), [PAIR]);
    assert!(ignores(&restored, 9, "10.0.0.8:4000", NAT));
    assert!(ignores(&restored, 9, "192.0.2.9:5002", "192.0.2.9:5000"));
}
