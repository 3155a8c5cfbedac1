//! The registrations that survive a restart, and which phones stay reachable meanwhile.

use super::*;
use crate::registrations::keepalive;
use std::fs;
use std::path::Path;

/// The directory as it would be on disk if the process were killed now.
fn killed(folder: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a folder");
    for entry in fs::read_dir(folder.join("registrations")).expect("it is there") {
        let entry = entry.expect("readable");
        fs::create_dir_all(copy.path().join("registrations")).expect("made");
        fs::copy(entry.path(), copy.path().join("registrations").join(entry.file_name())).expect("copied");
    }
    copy
}

#[tokio::test]
async fn a_phone_stays_registered_where_its_node_is_killed() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, address) = node(folder.path()).await;
    let phone = UdpSocket::bind("127.0.74.2:0").await.expect("a port");
    let behind_nat = phone.local_addr().expect("bound");
    register(&phone, address, 1, Some("<sip:alice@192.168.7.2:5070>;expires=3600")).await;
    let left = killed(folder.path());
    let back = RegisteredContacts::open(&left.path().join("registrations")).expect("it opens");
    let hops = back.next_hops(ALICE, supervise::now());
    assert_eq!(hops.len(), 1, "her registration was confirmed to her");
    assert_eq!((hops[0].remote, hops[0].flow.map(|flow| flow.remote)), (behind_nat, Some(behind_nat)));

    register(&phone, address, 3, Some("<sip:alice@192.168.7.2:5070>;expires=0")).await;
    let left = killed(folder.path());
    let back = RegisteredContacts::open(&left.path().join("registrations")).expect("it opens");
    assert!(back.is_empty(), "she has left, which was confirmed as well");
    node.stop(Duration::ZERO).await;
}

#[tokio::test]
async fn a_node_that_starts_again_reaches_its_phones() {
    let folder = tempfile::tempdir().expect("a folder");
    let (first, address) = node(folder.path()).await;
    let phone = UdpSocket::bind("127.0.74.2:0").await.expect("a port");
    register(&phone, address, 1, Some("<sip:alice@192.168.7.2:5070>;expires=3600")).await;
    first.stop(Duration::ZERO).await;
    let (second, _) = node(folder.path()).await;
    assert_eq!(distributed::local_next_hops(&second.registrations().registrar, ALICE).map(|hops| hops.len()), Some(1));
    // Within one round of keep-alives.
    let mut buffer = [0; 2048];
    let heard = timeout(Duration::from_secs(40), phone.recv(&mut buffer)).await.expect("in time").expect("reads");
    assert!(buffer[..heard].starts_with(b"OPTIONS sip:alice@192.168.7.2:5070 SIP/2.0\r\n"));
    second.stop(Duration::ZERO).await;
}

#[test]
fn unreadable_store_is_set_aside() {
    let folder = tempfile::tempdir().expect("a folder");
    let registrations = folder.path().join("registrations");
    drop(RegisteredContacts::open(&registrations).expect("it opens"));
    fs::write(registrations.join("CURRENT"), "nonsense").expect("written");
    assert!(RegisteredContacts::open(&registrations).expect("it opens all the same").is_empty());
    assert!(folder.path().join("registrations.damaged").exists());
}

#[test]
fn restored_binding_keeps_only_its_remaining_expiry() {
    let there = RegisteredContacts::default();
    let calls = RegisteredContacts::default();
    let now = supervise::now();
    there.store_bindings(&bound(ALICE, now), FIRST_EPOCH, now).expect("room");
    let copies = there.export_replicas([ALICE], now);
    assert!(!calls.restore_from_disk(&copies, 61_000, 1, now) && calls.is_empty(), "it has run out while nothing ran");
    assert!(calls.restore_from_disk(&copies, 20_000, 1, now));
    let after = |seconds| Now { mono: now.mono + Duration::from_secs(seconds), ..now };
    assert_eq!((calls.next_hops(ALICE, after(39)).len(), calls.next_hops(ALICE, after(41)).len()), (1, 0));
}

#[test]
fn flow_of_a_public_udp_phone_is_never_silent_for_30_seconds() {
    let now = supervise::now();
    let binding = bound(ALICE, now).contacts(now.mono)[0].clone();
    for first_round_ms in (0..27_000).step_by(100) {
        let mut last_packet_ms = 0;
        for ms in (100..120_000).step_by(100) {
            let at = now.mono + Duration::from_millis(ms);
            let is_sent = match (ms + 27_000 - first_round_ms) % 27_000 {
                0 => keepalive::is_due(&binding, at),
                14_000 => keepalive::is_due_between_rounds(&binding, at),
                _ => false,
            };
            if is_sent {
                assert!(ms >= 13_000, "the REGISTER is enough");
                last_packet_ms = ms;
            }
            assert!(ms - last_packet_ms < 28_000, "with a first round after {first_round_ms} ms");
        }
    }
}

#[test]
fn phone_on_a_connection_or_behind_a_proxy_gets_no_keepalive() {
    let now = supervise::now();
    let later = now.mono + Duration::from_secs(20);
    let mut on_tcp = bound(ALICE, now).contacts(now.mono)[0].clone();
    let mut behind_proxy = on_tcp.clone();
    on_tcp.flow.transport = Transport::Tcp;
    behind_proxy.path = Some("<sip:edge.test;lr>".into());
    assert!(!keepalive::is_due(&on_tcp, later));
    assert!(!keepalive::is_due(&behind_proxy, later));
}

#[test]
fn only_the_owners_extension_overrules_other_copies() {
    let now = supervise::now();
    let later = now.after(Duration::from_secs(100));
    let name = Arc::from(ALICE);
    for turn in [None, Some(FIRST_EPOCH)] {
        let calls = RegisteredContacts::default();
        let there = RegisteredContacts::default();
        calls.store_bindings(&bound(ALICE, now), FIRST_EPOCH, now).expect("room");
        there.merge_replicas(&calls.export_replicas([ALICE], now), now).expect("room");
        assert!(calls.list_expiring(0, 1, now, Duration::from_secs(59)).is_empty());
        assert_eq!(calls.list_expiring(0, 1, now, Duration::from_secs(61)).len(), 1);
        assert!(calls.extend_bindings(&name, turn, now, |_| Some(later.mono + Duration::from_secs(1))));
        there.merge_replicas(&calls.export_replicas([ALICE], now), now).expect("room");
        calls.drop_expired(0, 1, later, |_| true);
        assert_eq!(calls.next_hops(ALICE, later).len(), 1);
        assert_eq!(there.next_hops(ALICE, later).len(), usize::from(turn.is_some()));
    }
}
