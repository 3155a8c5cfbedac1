//! The state that survives the failure of an AoR's actor, and the state after expiry.

use super::aor_actor::AorMessage;
use super::contacts::AorWriteEpoch;
use super::wire::AorReplicas;
use super::*;
use crate::cluster::WireFormat as _;
use crate::node::{Node, NodeOptions};
use crate::transport;
use ::registrar::Aor;
use primitives::clock::{Now, Wall};
use ractor::ActorCell;
use sip::digest::Challenge;
use sip::{MessageBuilder, Method, Name, Transport};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout};

mod numbers;
mod restart;

const TEST_TIMEOUT: Duration = Duration::from_secs(15);
const TABLES: &str = "[[account]]\nname = \"acme\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"\n\
                      [[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"s3cret\"\n";

async fn node(folder: &std::path::Path) -> (Node, SocketAddr) {
    let at = SocketAddr::from(([127, 0, 74, 1], 0));
    let mut media = relay::Options::new(vec![at.ip()], 41_300..=41_315);
    media.workers = 1;
    let options = NodeOptions {
        name: "test-1".to_owned(),
        site: "test".to_owned(),
        data_dir: folder.to_owned(),
        keys: raft_store::Keyring::default(),
        sip: transport::ListenerOptions {
            udp: vec![at],
            tcp: Vec::new(),
            workers: 1,
            ..transport::ListenerOptions::default()
        },
        media,
        clear_keys: true,
        destinations: Default::default(),
        name_servers: Vec::new(),
        mesh: None,
        ladder: trace::RetentionOptions::default(),
        file_every: cdr_log::DEFAULT_EXPORT_INTERVAL,
        hep: None,
        otlp: None,
        stir: crate::StirOptions::default(),
        environment: crate::Environment::default(),
    };
    let node = Node::start(options).await.expect("starts");
    apply(&node, TABLES, false).await;
    let address = node.components().transports.locals()[0].1;
    (node, address)
}

/// One REGISTER with its challenge answered; without a Contact it only asks. Answers the Contacts.
async fn register(phone: &UdpSocket, to: SocketAddr, first: u32, contact: Option<&str>) -> Vec<String> {
    let uri = format!("sip:{to}");
    let mut challenge: Option<Challenge> = None;
    for cseq in first..first + 2 {
        let mut request = MessageBuilder::request(Method::Register, &uri)
            .header(Name::Via, format_args!("SIP/2.0/UDP x;branch=z9hG4bKr{cseq};rport"))
            .header(Name::From, "<sip:alice@test>;tag=1")
            .header(Name::To, "<sip:alice@test>")
            .header(Name::CallId, "one")
            .header(Name::CSeq, format_args!("{cseq} REGISTER"));
        contact.into_iter().for_each(|contact| request.add(Name::Contact, contact));
        if let Some(challenge) = challenge.as_mut() {
            request.add(challenge.header(), challenge.authorize("alice", "s3cret", "REGISTER", &uri, 1));
        }
        phone.send_to(&request.finish(), to).await.expect("sends");
        let mut buffer = [0; 4096];
        let length = timeout(TEST_TIMEOUT, phone.recv(&mut buffer)).await.expect("in time").expect("reads");
        let response = Message::parse(bytes::Bytes::copy_from_slice(&buffer[..length])).expect("SIP");
        match Challenge::choose(&response) {
            Some(asked) => challenge = Some(asked),
            None => {
                assert_eq!(response.code(), Some(200));
                return response.values(Name::Contact).map(str::to_owned).collect();
            }
        }
    }
    panic!("the digest was not accepted");
}

/// The actors of AORs below `cell`.
fn awake(cell: &ActorCell, out: &mut Vec<ActorCell>) {
    for child in cell.get_children() {
        if child.is_message_type_of::<AorMessage>() == Some(true) {
            out.push(child);
        } else {
            awake(&child, out);
        }
    }
}

#[tokio::test]
async fn a_killed_actor_loses_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, address) = node(folder.path()).await;
    let phone = UdpSocket::bind("127.0.74.2:0").await.expect("a port");
    let contact = "<sip:alice@127.0.74.2:5070>";
    assert_eq!(register(&phone, address, 1, Some(contact)).await.len(), 1);
    let mut actors = Vec::new();
    awake(&node.root_supervisor(), &mut actors);
    assert_eq!(actors.len(), 1, "one phone, one actor");
    actors[0].kill();
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let mut left = Vec::new();
        awake(&node.root_supervisor(), &mut left);
        if left.is_empty() {
            break;
        }
        assert!(Instant::now() < deadline, "it does not die");
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(
        node.components().contacts.next_hops("sip:alice@user.invalid", supervise::now()).len(),
        1,
        "calls still find her"
    );
    let contacts = register(&phone, address, 3, None).await;
    assert!(contacts.len() == 1 && contacts[0].starts_with(contact), "{contacts:?}");
    assert_eq!(register(&phone, address, 5, Some(&format!("{contact};expires=0"))).await.len(), 0);
    assert!(node.components().contacts.is_empty());
    node.stop(Duration::ZERO).await;
}

async fn apply(node: &Node, text: &str, prune: bool) {
    let files = [(PathBuf::from("test.toml"), text.to_owned())];
    let document = schema::Document::parse(&files).expect("valid");
    let apply = raft_store::DocumentApplyOptions { prune, ..raft_store::DocumentApplyOptions::default() };
    node.components().tables.apply(document, apply).await.expect("applied");
}

async fn ends(node: &Node) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !node.components().contacts.is_empty() {
        assert!(Instant::now() < deadline, "the registration stays");
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_registration_ends_with_the_password_or_the_line_that_allowed_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let (node, address) = node(folder.path()).await;
    let phone = UdpSocket::bind("127.0.74.2:0").await.expect("a port");
    let registrar = &node.registrations().registrar;
    let contact = Some("<sip:alice@127.0.74.2:5070>");
    register(&phone, address, 1, contact).await;
    apply(&node, "[[account]]\nname = \"other\"\ncurrency = \"EUR\"\n", false).await;
    assert_eq!(
        distributed::local_next_hops(registrar, ALICE).map(|hops| hops.len()),
        Some(1),
        "another change is nothing to her"
    );
    apply(&node, &TABLES.replace("s3cret", "another"), false).await;
    assert_eq!(
        distributed::local_next_hops(registrar, ALICE).map(|hops| hops.len()),
        Some(0),
        "nobody is called from now on"
    );
    ends(&node).await;
    apply(&node, TABLES, false).await;
    register(&phone, address, 3, contact).await;
    apply(&node, &TABLES.replace("alice", "bob"), true).await;
    assert_eq!(distributed::local_next_hops(registrar, ALICE).map(|hops| hops.len()), Some(0));
    ends(&node).await;
    node.stop(Duration::ZERO).await;
}

/// Written by the first owner of the address's shard, in the next turn, and by its second life.
const FIRST_EPOCH: AorWriteEpoch = AorWriteEpoch { epoch: 1, incarnation: 1 };
const SECOND_EPOCH: AorWriteEpoch = AorWriteEpoch { epoch: 2, incarnation: 1 };

fn bound(name: &str, now: Now) -> Aor {
    bound_at(name, "sip:a@127.0.74.3", now)
}

fn bound_at(name: &str, uri: &str, now: Now) -> Aor {
    bound_over(0, name, uri, now)
}

/// Of a phone that has registered over this node.
fn bound_over(edge: NodeId, name: &str, uri: &str, now: Now) -> Aor {
    let at = SocketAddr::from(([127, 0, 74, 3], 5060));
    let flow = Flow { edge, ..Flow::new(Transport::Udp, at, at) };
    let mut aor = Aor::new(Arc::from(name));
    let contact = ::registrar::Contact { uri, q: None, expires: Some(60), instance: None, reg_id: None };
    let register = ::registrar::Register {
        grant: 0,
        user: name.trim_start_matches("sip:").trim_end_matches("@user.invalid"),
        contacts: ::registrar::Contacts::List(&[contact]),
        expires: None,
        call_id: "c",
        cseq: 1,
        flow,
        path: None,
        user_agent: None,
    };
    aor.register(now, &register, &::registrar::Limits::default()).expect("accepted");
    aor
}

#[test]
fn expired_binding_is_neither_called_nor_counted() {
    let contacts = RegisteredContacts::default();
    let now = supervise::now();
    contacts.store_bindings(&bound("sip:a@user.invalid", now), FIRST_EPOCH, now).expect("room");
    assert_eq!((contacts.len(), contacts.next_hops("sip:a@user.invalid", now).len()), (1, 1));
    let later = Now { mono: now.mono + Duration::from_secs(61), wall: Wall(now.wall.0 + 61_000) };
    assert!(contacts.next_hops("sip:a@user.invalid", later).is_empty(), "even before anything was swept");
    assert!(contacts.list_aors(None, 10, later, |_| true).iter().all(|one| one.bindings.is_empty()));
    (0..AOR_SUPERVISOR_COUNT).for_each(|share| contacts.drop_expired(share, AOR_SUPERVISOR_COUNT, later, |_| true));
    assert_eq!(contacts.len(), 0);
}

#[test]
fn addresses_are_listed_by_name_and_page_by_page() {
    let contacts = RegisteredContacts::default();
    let now = supervise::now();
    let names: Vec<String> = (0..25).map(|number| format!("sip:u{number:02}@user.invalid")).collect();
    names.iter().rev().for_each(|name| contacts.store_bindings(&bound(name, now), FIRST_EPOCH, now).expect("room"));
    let mut seen = Vec::new();
    let mut after = None::<Arc<str>>;
    loop {
        let page = contacts.list_aors(after.as_deref(), 10, now, |_| true);
        assert!(page.iter().all(|one| one.bindings.len() == 1));
        seen.extend(page.iter().map(|one| one.aor.to_string()));
        after = page.last().map(|one| Arc::clone(&one.aor));
        if page.len() < 10 {
            break;
        }
    }
    assert_eq!(seen, names, "each once, in order");
    let ours = |shard| shard == placement::shard_of(&names[7]);
    assert!(contacts.list_aors(None, 10, now, ours).iter().any(|one| *one.aor == *names[7]));
    assert!(contacts.list_aors(None, 10, now, |_| false).is_empty());
    assert_eq!((contacts.count_aors(|_| true), contacts.count_aors(|_| false)), (25, 0));
    assert!((1..25).contains(&contacts.count_aors(ours)));
    assert!(contacts.list_aors(None, 0, now, |_| true).is_empty());
}

#[test]
fn wall_clock_jump_does_not_change_registration_expiry() {
    let contacts = RegisteredContacts::default();
    let now = supervise::now();
    contacts.store_bindings(&bound("sip:a@user.invalid", now), FIRST_EPOCH, now).expect("room");
    for wall in [now.wall.0 + 3_600_000, now.wall.0 - 3_600_000] {
        let jumped = Now { mono: now.mono + Duration::from_secs(59), wall: Wall(wall) };
        assert_eq!(contacts.next_hops("sip:a@user.invalid", jumped).len(), 1);
        let over = Now { mono: now.mono + Duration::from_secs(61), wall: Wall(wall) };
        assert!(contacts.next_hops("sip:a@user.invalid", over).is_empty());
    }
}

/// Two nodes whose clocks have nothing in common.
#[test]
fn replica_keeps_the_remaining_expiry_on_another_nodes_clock() {
    let owner = RegisteredContacts::default();
    let backup = RegisteredContacts::default();
    let now = supervise::now();
    owner.store_bindings(&bound("sip:a@user.invalid", now), FIRST_EPOCH, now).expect("room");
    let sent = Now { mono: now.mono + Duration::from_secs(20), wall: now.wall };
    let copies = owner.export_replicas(["sip:a@user.invalid"], sent);
    let there = Now { mono: now.mono + Duration::from_secs(7_200), wall: Wall(1_000) };
    backup.merge_replicas(&copies, there).expect("room");
    let after = |seconds| Now { mono: there.mono + Duration::from_secs(seconds), ..there };
    assert_eq!(backup.next_hops("sip:a@user.invalid", after(39)).len(), 1, "twenty of sixty seconds had passed");
    assert!(backup.next_hops("sip:a@user.invalid", after(41)).is_empty());
    assert_eq!(backup.export_page(&[placement::shard_of("sip:a@user.invalid")], None, there).rows.len(), 1);
    assert!(backup.export_page(&[], None, there).rows.is_empty());
}

const ALICE: &str = "sip:alice@user.invalid";

fn contact_in(contacts: &RegisteredContacts, now: Now) -> Option<String> {
    contacts.list_aors(None, 10, now, |_| true).first()?.bindings.first().map(|binding| binding.contact.clone())
}

/// A shard that went to another node and came back: what stayed behind is older than what the other node has.
#[test]
fn the_last_write_wins_in_any_arrival_order() {
    let now = supervise::now();
    let former = RegisteredContacts::default();
    let later = RegisteredContacts::default();
    let next = RegisteredContacts::default();
    former.store_bindings(&bound_at(ALICE, "sip:old@127.0.74.3", now), FIRST_EPOCH, now).expect("room");
    later.merge_replicas(&former.export_replicas([ALICE], now), now).expect("room");
    later.store_bindings(&bound_at(ALICE, "sip:new@127.0.74.3", now), SECOND_EPOCH, now).expect("room");
    next.merge_replicas(&former.export_replicas([ALICE], now), now).expect("room");
    next.merge_replicas(&later.export_replicas([ALICE], now), now).expect("room");
    assert!(next.merge_replicas(&former.export_replicas([ALICE], now), now).expect("room").is_empty(), "nothing new");
    assert_eq!(contact_in(&next, now).as_deref(), Some("sip:new@127.0.74.3"));
    former.merge_replicas(&later.export_page(&[shard_of(ALICE)], None, now), now).expect("room");
    assert_eq!(contact_in(&former, now).as_deref(), Some("sip:new@127.0.74.3"), "its own is older");
}

#[test]
fn older_replica_does_not_revive_a_removed_binding() {
    let now = supervise::now();
    let former = RegisteredContacts::default();
    let owner = RegisteredContacts::default();
    let next = RegisteredContacts::default();
    owner.store_bindings(&bound(ALICE, now), FIRST_EPOCH, now).expect("room");
    former.merge_replicas(&owner.export_replicas([ALICE], now), now).expect("room");
    owner.store_bindings(&Aor::new(ALICE), FIRST_EPOCH, now).expect("room");
    assert!(owner.is_empty());
    let page = owner.export_page(&[shard_of(ALICE)], None, now);
    next.merge_replicas(&page, now).expect("room");
    next.merge_replicas(&former.export_replicas([ALICE], now), now).expect("room");
    assert!(next.is_empty() && next.next_hops(ALICE, now).is_empty(), "she has unregistered since");
}

/// A node that restarts in the same epoch has forgotten its earlier writes.
#[test]
fn a_second_incarnation_writes_later_than_the_first() {
    let now = supervise::now();
    let first = RegisteredContacts::default();
    let second = RegisteredContacts::default();
    (0..5).for_each(|_| {
        first.store_bindings(&bound_at(ALICE, "sip:old@127.0.74.3", now), FIRST_EPOCH, now).expect("room")
    });
    let again = AorWriteEpoch { incarnation: 2, ..FIRST_EPOCH };
    second.store_bindings(&bound_at(ALICE, "sip:new@127.0.74.3", now), again, now).expect("room");
    second.merge_replicas(&first.export_replicas([ALICE], now), now).expect("room");
    assert_eq!(contact_in(&second, now).as_deref(), Some("sip:new@127.0.74.3"));
}

/// The node may be the only one that its phones have left one day.
#[test]
fn dropping_a_shard_keeps_only_phones_registered_through_this_node() {
    let contacts = RegisteredContacts::default();
    let now = supervise::now();
    let shard = shard_of(ALICE);
    let mut beside = (0..).map(|number| format!("sip:u{number}@user.invalid")).filter(|name| shard_of(name) == shard);
    let [other, former] = [(); 2].map(|()| beside.next().expect("there are more names than shards"));
    for (edge, name) in [(3, ALICE), (2, &*other), (3, &*former)] {
        contacts.store_bindings(&bound_over(edge, name, "sip:a@127.0.74.3", now), FIRST_EPOCH, now).expect("room");
    }
    let moved = bound_over(2, &former, "sip:a@127.0.74.3", now);
    contacts.store_bindings(&moved, FIRST_EPOCH, now).expect("room");
    let held = || [ALICE, &other, &former].map(|name| contacts.next_hops(name, now).len());
    contacts.drop_shard(shard, 3);
    assert_eq!(held(), [1, 0, 0]);
    let copies = contacts.export_replicas([ALICE], now);
    assert!(copies.stamps[0] > ::registrar::VersionStamp::default(), "which writing it is stays known");
    contacts.drop_shard(shard, 2);
    assert_eq!((held(), contacts.len()), ([0; 3], 0));
}

#[test]
fn pages_hold_every_row_of_the_shards_once_and_no_other() {
    let contacts = RegisteredContacts::default();
    let now = supervise::now();
    let names: Vec<String> = (0..3000).map(|number| format!("sip:u{number}@user.invalid")).collect();
    names.iter().for_each(|name| contacts.store_bindings(&bound(name, now), FIRST_EPOCH, now).expect("room"));
    let shards: Vec<u16> = (0..placement::SHARD_COUNT).filter(|shard| shard % 3 == 0).collect();
    let mut seen = Vec::new();
    let mut after = None::<Box<str>>;
    let mut pages = 0;
    loop {
        let page = contacts.export_page(&shards, after.as_deref(), now);
        assert!(
            page.clone().encode(proto::BodyEncoding::Protobuf).len() < mesh::MAX_BODY_BYTES / 2,
            "a page fits into a parcel"
        );
        after = page.rows.last().map(|(name, _)| name.clone());
        seen.extend(page.rows.iter().map(|(name, _)| name.to_string()));
        pages += 1;
        if !page.more {
            break;
        }
    }
    let mut wanted: Vec<String> = names.into_iter().filter(|name| shards.contains(&shard_of(name))).collect();
    seen.sort();
    wanted.sort();
    assert!(seen == wanted && pages > 1, "{} of {} on {pages} pages", seen.len(), wanted.len());
}

/// Copies as they were written before they had stamps, and as a node of that time reads them.
#[test]
fn rows_without_versions_from_an_older_node_are_accepted() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Before {
        at: Wall,
        rows: Vec<(Box<str>, Option<::registrar::Row>)>,
        more: bool,
    }
    let now = supervise::now();
    let calls = RegisteredContacts::default();
    for uri in ["sip:old@127.0.74.3", "sip:new@127.0.74.3"] {
        let there = RegisteredContacts::default();
        there.store_bindings(&bound_at(ALICE, uri, now), FIRST_EPOCH, now).expect("room");
        let copies = there.export_replicas([ALICE], now);
        let before: Before = proto::legacy::binary::decode(&copies.clone().encode(proto::BodyEncoding::Legacy))
            .expect("it reads what it knows");
        assert_eq!(before.rows.len(), 1);
        let copies = AorReplicas::decode(&proto::legacy::binary::encode(&before)).expect("it is read");
        calls.merge_replicas(&copies, now).expect("room");
        assert_eq!(contact_in(&calls, now).as_deref(), Some(uri), "each is taken");
    }
}

#[test]
fn a_row_that_cannot_be_read_keeps_no_other_out() {
    let now = supervise::now();
    let there = RegisteredContacts::default();
    let calls = RegisteredContacts::default();
    let names = ["sip:a@user.invalid", "sip:b@user.invalid"];
    names.iter().for_each(|name| there.store_bindings(&bound(name, now), FIRST_EPOCH, now).expect("room"));
    let mut copies = there.export_replicas(names, now);
    let damaged = postcard::to_allocvec(&(Wall(u64::MAX), vec![0xff_u8; 3])).expect("written");
    copies.rows[0].1 = Some(postcard::from_bytes(&damaged).expect("a row of three bytes"));
    assert!(calls.merge_replicas(&copies, now).is_err(), "it is said");
    assert_eq!((calls.next_hops(names[0], now).len(), calls.next_hops(names[1], now).len()), (0, 1));
}
