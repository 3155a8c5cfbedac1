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
    let hops = back.hops(ALICE, supervise::now());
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
    assert_eq!(distributed::known(&second.registrations().registrar, ALICE).map(|hops| hops.len()), Some(1));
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
    let (there, here, now) = (RegisteredContacts::default(), RegisteredContacts::default(), supervise::now());
    there.store(&bound(ALICE, now), FIRST_EPOCH, now).expect("room");
    let copies = there.copies([ALICE], now);
    assert!(!here.bring_back(&copies, 61_000, 1, now) && here.is_empty(), "it has run out while nothing ran");
    assert!(here.bring_back(&copies, 20_000, 1, now));
    let after = |seconds| Now { mono: now.mono + Duration::from_secs(seconds), ..now };
    assert_eq!((here.hops(ALICE, after(39)).len(), here.hops(ALICE, after(41)).len()), (1, 0));
}

#[test]
fn a_phone_without_nat_needs_no_keep_alive() {
    let now = supervise::now();
    let is_kept = |uri, change: fn(&mut ::registrar::Binding)| {
        let aor = bound_at(ALICE, uri, now);
        let mut binding = aor.contacts(now.mono)[0].clone();
        change(&mut binding);
        keepalive::is_behind_nat(&binding)
    };
    assert!(!is_kept("sip:a@127.0.74.3", |_| {}) && !is_kept("sip:a@127.0.74.3:5060", |_| {}));
    assert!(is_kept("sip:a@127.0.74.3:5062", |_| {}) && is_kept("sip:a@192.168.7.2", |_| {}));
    assert!(
        !is_kept("sip:a@192.168.7.2", |phone| phone.flow.transport = Transport::Tcp),
        "it keeps its connection itself"
    );
    assert!(!is_kept("sip:a@192.168.7.2", |phone| phone.path = Some("<sip:edge.test;lr>".into())));
}
