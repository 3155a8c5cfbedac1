//! Ports that pass from one call to the next while a party of the former call still sends.

use crate::sockets::{WAIT_TIMEOUT, options, party, until};
use relay::{DropReason, Options, PortRequest, SessionEvent, Side, StandaloneRelay, StreamSdpUpdate};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// A callee. All are on one host, like the calls of a gateway or the phones behind a NAT.
struct Callee {
    /// The socket that it sends from.
    socket: UdpSocket,
    sdp: SocketAddr,
}

impl Callee {
    fn symmetric() -> Self {
        let socket = party();
        Self { sdp: socket.local_addr().expect("bound"), socket }
    }

    /// A phone with this private address.
    fn behind_nat(last: u8) -> Self {
        Self { socket: party(), sdp: (Ipv4Addr::new(10, 0, 0, last), 9).into() }
    }

    /// A gateway that listens on `listener`, but sends from another port.
    fn asymmetric(listener: &UdpSocket) -> Self {
        Self { socket: party(), sdp: listener.local_addr().expect("bound") }
    }
}

struct Call {
    id: relay::SessionId,
    /// The relay's ports for the caller and the callee.
    ports: [SocketAddr; 2],
    caller: UdpSocket,
    events: Receiver<SessionEvent>,
}

fn rtp(ssrc: u32, sequence: u16) -> Vec<u8> {
    [&[0x80, 0][..], &sequence.to_be_bytes(), &[0; 4], &ssrc.to_be_bytes(), &[0x55; 160]].concat()
}

fn received_ssrc(socket: &UdpSocket) -> u32 {
    let mut packet = [0; 2048];
    socket.recv(&mut packet).expect("relayed");
    u32::from_be_bytes([packet[8], packet[9], packet[10], packet[11]])
}

fn source_drops(relay: &StandaloneRelay) -> u64 {
    relay.handle().gauges().dropped(DropReason::Source)
}

impl Call {
    fn start(relay: &StandaloneRelay, callee: &Callee) -> Self {
        let (sender, events) = channel();
        let request = PortRequest { peer: Ipv4Addr::LOCALHOST.into(), held: None };
        let sink = Box::new(move |event| _ = sender.send(event));
        let session = relay.handle().allocate_for(&[[request; 2]], sink, None).expect("ports");
        let caller = party();
        relay.handle().update(session.id, StreamSdpUpdate::new(0, Side::A, caller.local_addr().ok())).expect("queued");
        let answer = StreamSdpUpdate { rtcp_mux: true, ..StreamSdpUpdate::new(0, Side::B, Some(callee.sdp)) };
        relay.handle().update(session.id, answer).expect("queued");
        Self { id: session.id, ports: session.local[0], caller, events }
    }

    fn end(&self, relay: &StandaloneRelay) {
        relay.handle().release(self.id);
        while !matches!(self.events.recv_timeout(WAIT_TIMEOUT).expect("an event"), SessionEvent::Released(_)) {}
    }

    /// Asserts that the caller's next packet is the callee's.
    fn assert_hears(&self, callee: &Callee, ssrc: u32) {
        callee.socket.send_to(&rtp(ssrc, 1), self.ports[1]).expect("sent");
        assert_eq!(received_ssrc(&self.caller), ssrc);
    }

    /// Asserts that neither audio nor a keepalive or report of `stranger` connects it to the caller.
    fn assert_ignores(&self, relay: &StandaloneRelay, stranger: &UdpSocket, ssrc: u32) {
        let dropped = source_drops(relay);
        let report = [&[0x80, 201, 0, 1][..], &ssrc.to_be_bytes()].concat();
        for packet in [b"\r\n".to_vec(), report, rtp(ssrc, 100), rtp(ssrc, 101)] {
            stranger.send_to(&packet, self.ports[1]).expect("sent");
        }
        until("the stranger's packets are dropped", || source_drops(relay) == dropped + 3);
        self.assert_sends_nothing_to(relay, stranger);
    }

    fn assert_sends_nothing_to(&self, relay: &StandaloneRelay, stranger: &UdpSocket) {
        let handled = || relay.handle().gauges().packets + relay.handle().gauges().dropped(DropReason::NoRemote);
        let before = handled();
        self.caller.send_to(&rtp(0xca11_e400, 1), self.ports[0]).expect("sent");
        until("the caller's packet is handled", || handled() > before);
        stranger.set_nonblocking(true).expect("set");
        assert!(stranger.recv(&mut [0; 2048]).is_err(), "the stranger hears the caller");
    }
}

/// A relay with the ports for one call, so that each call gets those of the last.
fn smallest_relay(last: u8) -> StandaloneRelay {
    StandaloneRelay::start(Options { workers: 1, ..options(last, 30000..=30003) }).expect("started")
}

#[test]
fn former_party_that_had_not_sent_is_ignored() {
    let relay = smallest_relay(170);
    let former = Callee::symmetric();
    Call::start(&relay, &former).end(&relay);
    let callee = Callee::symmetric();
    let call = Call::start(&relay, &callee);
    call.assert_ignores(&relay, &former.socket, 0x1111_1111);
    call.assert_hears(&callee, 0x2222_2222);
}

#[test]
fn former_party_with_a_new_ssrc_is_ignored_and_a_like_party_is_heard() {
    let listeners = [party(), party()];
    let kinds = [
        [Callee::symmetric(), Callee::symmetric()],
        [Callee::behind_nat(1), Callee::behind_nat(2)],
        [Callee::asymmetric(&listeners[0]), Callee::asymmetric(&listeners[1])],
    ];
    for [former, callee] in kinds {
        let relay = smallest_relay(171);
        let ended = Call::start(&relay, &former);
        ended.assert_hears(&former, 0x1111_1111);
        ended.end(&relay);
        let call = Call::start(&relay, &callee);
        call.assert_ignores(&relay, &former.socket, 0x3333_3333);
        call.assert_hears(&callee, 0x2222_2222);
    }
}

#[test]
fn former_party_whose_nat_has_changed_its_port_is_ignored() {
    let relay = smallest_relay(172);
    let former = Callee::behind_nat(1);
    let ended = Call::start(&relay, &former);
    ended.assert_hears(&former, 0x1111_1111);
    ended.end(&relay);
    Call::start(&relay, &Callee::behind_nat(2)).assert_ignores(&relay, &party(), 0x1111_1111);
}

#[test]
fn former_party_that_keeps_sending_is_ignored_through_many_calls() {
    let relay = smallest_relay(173);
    let former = Callee::symmetric();
    Call::start(&relay, &former).end(&relay);
    let callees = Vec::from_iter((0..20).map(|_| Callee::symmetric()));
    for (ssrc, callee) in (0x1111_1111..).zip(&callees) {
        let call = Call::start(&relay, callee);
        call.assert_ignores(&relay, &former.socket, ssrc);
        call.end(&relay);
    }
}

#[test]
fn phone_behind_a_nat_is_heard_again_on_the_port_of_its_last_call() {
    let relay = smallest_relay(174);
    let phone = Callee::behind_nat(1);
    for ssrc in [0x1111_1111, 0x2222_2222, 0x2222_2222] {
        let call = Call::start(&relay, &phone);
        call.assert_hears(&phone, ssrc);
        call.end(&relay);
    }
}

#[test]
fn gateway_that_sends_all_calls_from_one_port_is_heard_on_reused_ports() {
    let relay = StandaloneRelay::start(Options { workers: 1, ..options(175, 30000..=30007) }).expect("started");
    let sender = party();
    let listeners = Vec::from_iter((0..10).map(|_| party()));
    for (ssrc, listener) in (0x1111_1111..).zip(&listeners) {
        let gateway = Callee { socket: sender.try_clone().expect("cloned"), ..Callee::asymmetric(listener) };
        let call = Call::start(&relay, &gateway);
        call.assert_hears(&gateway, ssrc);
        call.end(&relay);
    }
}

#[test]
fn audio_for_a_silent_phone_does_not_go_to_the_nat_port_of_another() {
    let relay = StandaloneRelay::start(Options { workers: 1, ..options(176, 30000..=30099) }).expect("started");
    // Both phones use the same private port, which the NAT has kept for the first.
    let socket = party();
    let port = socket.local_addr().expect("bound").port();
    let first = Callee { socket, sdp: (Ipv4Addr::new(10, 0, 0, 1), port).into() };
    let second = Callee { socket: party(), sdp: (Ipv4Addr::new(10, 0, 0, 2), port).into() };
    Call::start(&relay, &first).assert_hears(&first, 0x1111_1111);
    until("the packet is counted", || relay.handle().gauges().packets == 1);
    let call = Call::start(&relay, &second);
    call.assert_sends_nothing_to(&relay, &first.socket);
    call.assert_hears(&second, 0x2222_2222);
}

#[test]
fn former_party_is_still_ignored_after_a_crash() {
    let directory = tempfile::tempdir().expect("a directory");
    let history_file = Some(directory.path().join("ports"));
    let options = Options { workers: 1, history_file, ..options(178, 30000..=30007) };
    let former = Callee::behind_nat(1);
    let crashing = StandaloneRelay::start(options.clone()).expect("started");
    let lost = Call::start(&crashing, &former);
    lost.assert_hears(&former, 0x1111_1111);
    until("the packet is counted", || crashing.handle().gauges().packets == 1);
    crashing.handle().save_port_history();
    drop(crashing);

    let relay = StandaloneRelay::start(options).expect("started");
    let first = Call::start(&relay, &Callee::symmetric());
    assert!(first.ports.iter().all(|port| !lost.ports.contains(port)), "they are allocated last");
    let callee = Callee::behind_nat(2);
    let call = Call::start(&relay, &callee);
    assert_eq!(call.ports, lost.ports);
    call.assert_ignores(&relay, &former.socket, 0x3333_3333);
    call.assert_hears(&callee, 0x2222_2222);
}

#[test]
fn idle_relay_prefers_unused_ports_to_parked_ones() {
    static CLOCK_SECONDS: AtomicU64 = AtomicU64::new(1);
    let clock = || primitives::clock::Instant::ORIGIN + Duration::from_secs(CLOCK_SECONDS.load(Ordering::SeqCst));
    let relay = StandaloneRelay::start(Options { workers: 1, clock, ..options(179, 30000..=30999) }).expect("started");
    let callee = Callee::symmetric();
    let (ended, other) = (Call::start(&relay, &callee), Call::start(&relay, &callee));
    ended.end(&relay);
    CLOCK_SECONDS.store(9, Ordering::SeqCst);
    // The worker has completed a round at the new time once it forwards in a later one.
    for _ in 0..3 {
        other.assert_hears(&callee, 0x1111_1111);
    }
    assert!(Call::start(&relay, &callee).ports.iter().all(|port| !ended.ports.contains(port)));
}

#[test]
fn port_that_still_receives_is_allocated_only_when_no_other_is_free() {
    static CLOCK_SECONDS: AtomicU64 = AtomicU64::new(1);
    let clock = || primitives::clock::Instant::ORIGIN + Duration::from_secs(CLOCK_SECONDS.load(Ordering::SeqCst));
    let relay = StandaloneRelay::start(Options { workers: 1, clock, ..options(177, 30000..=30011) }).expect("started");
    let former = Callee::symmetric();
    let ended = Call::start(&relay, &former);
    ended.end(&relay);
    CLOCK_SECONDS.store(4, Ordering::SeqCst);
    former.socket.send_to(&rtp(0x1111_1111, 1), ended.ports[1]).expect("sent");
    until("the port is closed", || UdpSocket::bind(ended.ports[1]).is_ok());
    for _ in 0..20 {
        let call = Call::start(&relay, &Callee::symmetric());
        assert!(!call.ports.contains(&ended.ports[1]));
        call.end(&relay);
    }
    let calls = [(); 3].map(|()| Call::start(&relay, &Callee::symmetric()));
    assert_eq!(calls[2].ports[1], ended.ports[1]);
}
