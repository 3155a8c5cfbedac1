//! The relay on real sockets: audio passes, ports are freed, silence is detected, and a stranger's packets are dropped.

use relay::{
    DropReason, Error, Options, PortRequest, RemoteAddress, RtcpPacket, RtcpTap, SessionEvent, Side, StandaloneRelay,
    StreamRtpAddresses, StreamSdpUpdate,
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Each test has an address of its own, so that none takes another's ports.
pub(crate) fn options(last: u8, ports: std::ops::RangeInclusive<u16>) -> Options {
    let mut options = Options::new(vec![Ipv4Addr::new(127, 0, 7, last).into()], ports);
    options.workers = 2;
    options
}

pub(crate) fn party() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    socket
}

fn rtp(sequence: u16, text: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x80, 0];
    packet.extend_from_slice(&sequence.to_be_bytes());
    packet.extend_from_slice(&(u32::from(sequence) * 160).to_be_bytes());
    packet.extend_from_slice(&[0, 0, 0, 7]);
    packet.extend_from_slice(text);
    packet
}

struct Call {
    id: relay::SessionId,
    local: [SocketAddr; 2],
    parties: [UdpSocket; 2],
    events: Receiver<SessionEvent>,
}

fn call(relay: &StandaloneRelay) -> Call {
    tapped(relay, None)
}

fn tapped(relay: &StandaloneRelay, tap: Option<RtcpTap>) -> Call {
    let (sender, events) = channel();
    let sink = move |event| sender.send(event).expect("the test listens");
    let port = PortRequest { peer: Ipv4Addr::LOCALHOST.into(), held: None };
    let allocation = relay.handle().allocate_for(&[[port; 2]], Box::new(sink), tap).expect("ports");
    let parties = [party(), party()];
    for side in Side::BOTH {
        let remote = parties[side.index()].local_addr().expect("bound");
        relay.handle().update(allocation.id, StreamSdpUpdate::new(0, side, Some(remote))).expect("queued");
    }
    Call { id: allocation.id, local: allocation.local[0], parties, events }
}

impl Call {
    /// Sends from one party, and returns the packet that the other receives and its source.
    fn send_media(&self, from: Side, packet: &[u8]) -> (Vec<u8>, SocketAddr) {
        self.parties[from.index()].send_to(packet, self.local[from.index()]).expect("sent");
        let mut buffer = [0; 2048];
        let (length, source) = self.parties[from.other().index()].recv_from(&mut buffer).expect("relayed");
        (buffer[..length].to_vec(), source)
    }

    fn event(&self) -> SessionEvent {
        self.events.recv_timeout(WAIT_TIMEOUT).expect("an event")
    }
}

pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{what}");
        std::thread::yield_now();
    }
}

#[test]
fn two_parties_hear_each_other_from_the_ports_that_they_were_given() {
    let relay = StandaloneRelay::start(options(1, 30000..=30099)).expect("started");
    let call = call(&relay);
    assert!(call.local.iter().all(|local| local.port() % 2 == 0));
    for n in 0..50 {
        let (heard, source) = call.send_media(Side::A, &rtp(n, b"from a"));
        assert_eq!((heard, source), (rtp(n, b"from a"), call.local[1]));
        let (heard, source) = call.send_media(Side::B, &rtp(n, b"from b"));
        assert_eq!((heard, source), (rtp(n, b"from b"), call.local[0]));
    }
    assert_eq!(call.event(), SessionEvent::FirstPacket { side: Side::A, stream: 0 });
    assert_eq!(call.event(), SessionEvent::FirstPacket { side: Side::B, stream: 0 });
    relay.handle().release(call.id);
    let SessionEvent::Released(stats) = call.event() else { panic!("released") };
    let a = stats.side(Side::A).expect("one stream");
    assert_eq!((a.packets, a.lost, stats.failed), (50, 0, false));
    until("the counters are published", || relay.handle().gauges().packets == 100);
}

#[test]
fn packets_from_an_unknown_source_are_dropped_and_counted() {
    let relay = StandaloneRelay::start(options(2, 30000..=30099)).expect("started");
    let call = call(&relay);
    call.send_media(Side::A, &rtp(1, b"mine"));
    let mut injected = rtp(2, b"injected");
    injected[11] = 66;
    party().send_to(&injected, call.local[0]).expect("sent");
    until("the stranger is counted", || relay.handle().gauges().dropped(DropReason::Source) == 1);
    assert_eq!(call.send_media(Side::A, &rtp(2, b"mine")).0, rtp(2, b"mine"));
}

#[test]
fn oversized_datagram_is_dropped_and_not_truncated() {
    let relay = StandaloneRelay::start(options(10, 30000..=30099)).expect("started");
    let call = call(&relay);
    call.parties[0].send_to(&rtp(1, &[0x55; 3000]), call.local[0]).expect("sent");
    assert_eq!(call.send_media(Side::A, &rtp(2, b"next")).0, rtp(2, b"next"));
    until("it is counted", || relay.handle().gauges().dropped(DropReason::Malformed) == 1);
}

#[test]
fn only_rtcp_is_copied_to_a_session_tap() {
    let relay = StandaloneRelay::start(options(11, 30000..=30099)).expect("started");
    let (sender, copies) = channel();
    let tap = move |rtcp: RtcpPacket<'_>| {
        sender.send((rtcp.from, rtcp.to, rtcp.packet.to_vec())).expect("the test listens");
    };
    let call = tapped(&relay, Some(Box::new(tap)));
    // Side A puts both on one port.
    let mut muxed = StreamSdpUpdate::new(0, Side::A, Some(call.parties[0].local_addr().expect("bound")));
    muxed.rtcp_mux = true;
    relay.handle().update(call.id, muxed).expect("queued");
    call.send_media(Side::A, &rtp(1, b"audio"));
    call.send_media(Side::B, &rtp(1, b"audio"));
    let report = |ssrc: u8| [0x80, 201, 0, 1, 0, 0, 0, ssrc];
    let beside = |address: SocketAddr| SocketAddr::new(address.ip(), address.port() + 1);
    call.parties[0].send_to(&[0x80, 201, 0, 9, 0, 0, 0, 7], call.local[0]).expect("sent");
    call.parties[0].send_to(&report(7), call.local[0]).expect("sent");
    let copy = copies.recv_timeout(WAIT_TIMEOUT).expect("the report of A");
    assert_eq!(copy, (call.parties[0].local_addr().expect("bound"), call.local[0], report(7).to_vec()));
    call.parties[1].send_to(&[0xff; 40], beside(call.local[1])).expect("sent");
    call.parties[1].send_to(&report(8), beside(call.local[1])).expect("sent");
    let copy = copies.recv_timeout(WAIT_TIMEOUT).expect("the report of B");
    assert_eq!(copy, (call.parties[1].local_addr().expect("bound"), beside(call.local[1]), report(8).to_vec()));
    until("both pieces of junk are counted", || relay.handle().gauges().dropped(DropReason::Malformed) == 2);
    relay.handle().release(call.id);
    while !matches!(call.event(), SessionEvent::Released(_)) {}
    assert!(copies.recv_timeout(WAIT_TIMEOUT).is_err(), "no audio and no junk, and the tap goes with its session");
}

#[test]
fn a_burst_passes_whole() {
    let relay = StandaloneRelay::start(options(3, 30000..=30099)).expect("started");
    let call = call(&relay);
    for n in 0..100 {
        call.parties[0].send_to(&rtp(n, b"burst"), call.local[0]).expect("sent");
    }
    let mut buffer = [0; 2048];
    for n in 0..100 {
        let length = call.parties[1].recv(&mut buffer).expect("relayed");
        assert_eq!(buffer[..length], rtp(n, b"burst"), "in order");
    }
}

#[test]
fn ports_come_back_after_many_rounds() {
    let relay = StandaloneRelay::start(options(4, 30000..=30039)).expect("started");
    let handle = relay.handle();
    let start = handle.gauges();
    assert_eq!((start.free_pairs, start.sessions), (20, 0));
    let mut last = None;
    for _ in 0..500 {
        let call = call(&relay);
        assert_ne!(Some(call.local), last, "a pair rests before it is used again");
        last = Some(call.local);
        handle.release(call.id);
        assert!(matches!(call.event(), SessionEvent::Released(_)));
    }
    let end = handle.gauges();
    assert_eq!((end.free_pairs, end.sessions, end.exhausted), (20, 0, 0));
}

#[test]
fn exhaustion_is_an_error_and_leaves_nothing_reserved() {
    let relay = StandaloneRelay::start(options(5, 30000..=30011)).expect("started");
    let handle = relay.handle();
    let calls: Vec<_> = (0..3).map(|_| call(&relay)).collect();
    assert!(matches!(handle.allocate(1, Box::new(|_| {})), Err(Error::PortsExhausted)));
    assert!(matches!(handle.allocate(0, Box::new(|_| {})), Err(Error::Streams(0))));
    assert_eq!(handle.gauges().exhausted, 1);
    for call in &calls {
        handle.release(call.id);
        assert!(matches!(call.event(), SessionEvent::Released(_)));
    }
    assert!(matches!(handle.allocate(4, Box::new(|_| {})), Err(Error::PortsExhausted)));
    assert_eq!(handle.gauges().free_pairs, 6);
    assert_eq!(handle.allocate(3, Box::new(|_| {})).expect("all ports").local.len(), 3);
}

#[test]
fn a_port_in_use_is_skipped() {
    let _taken = UdpSocket::bind((Ipv4Addr::new(127, 0, 7, 6), 30001)).expect("free");
    let relay = StandaloneRelay::start(options(6, 30000..=30007)).expect("started");
    let allocation = relay.handle().allocate(1, Box::new(|_| {})).expect("others are free");
    assert_eq!(allocation.local[0].map(|local| local.port()), [30002, 30004]);
    assert_eq!(relay.handle().gauges().free_pairs, 2);
}

#[test]
fn the_media_timeout_fires() {
    let mut options = options(7, 30000..=30099);
    options.silence = Duration::from_millis(500);
    let relay = StandaloneRelay::start(options).expect("started");
    let call = call(&relay);
    call.send_media(Side::A, &rtp(1, b"the last"));
    let began = Instant::now();
    assert!(matches!(call.event(), SessionEvent::FirstPacket { .. }));
    assert!(matches!(call.event(), SessionEvent::Silence { .. }));
    assert!(began.elapsed() >= Duration::from_millis(400));
}

#[test]
fn a_stop_releases_every_session() {
    let relay = StandaloneRelay::start(options(8, 30000..=30099)).expect("started");
    let (handle, calls) = (relay.handle(), [call(&relay), call(&relay), call(&relay)]);
    until("the workers have them", || handle.gauges().sessions == 3);
    relay.stop();
    assert!(calls.iter().all(|call| matches!(call.event(), SessionEvent::Released(_))));
    assert_eq!(handle.gauges().free_pairs, 25 * 2);
}

#[test]
fn the_advertised_address_is_the_one_of_its_family() {
    let mut options = options(9, 30000..=30099);
    options.advertise = vec!["203.0.113.1".parse().expect("an address")];
    let relay = StandaloneRelay::start(options).expect("started");
    let allocation = relay.handle().allocate(1, Box::new(|_| {})).expect("ports");
    assert!(allocation.local[0].iter().all(|local| local.ip().to_string() == "203.0.113.1"));
}

#[test]
fn a_gateway_that_sends_from_another_port_receives_at_its_signalled_one() {
    let relay = StandaloneRelay::start(options(14, 30000..=30099)).expect("started");
    let call = call(&relay);
    let sends = party();
    sends.send_to(&rtp(1, b"gateway"), call.local[1]).expect("sent");
    let mut buffer = [0; 2048];
    let length = call.parties[0].recv(&mut buffer).expect("relayed");
    assert_eq!(&buffer[..length], &*rtp(1, b"gateway"));
    assert_eq!(call.send_media(Side::A, &rtp(1, b"caller")).0, rtp(1, b"caller"));
    let length = sends.recv(&mut buffer).expect("there too: it might be a NAT");
    assert_eq!(&buffer[..length], &*rtp(1, b"caller"));
}

/// A PBX behind us forwards a call back to us, and has both ends send their audio past it.
#[test]
fn hairpinned_audio_stays_within_the_node() {
    let mut options = options(15, 30000..=30099);
    options.advertise = vec!["203.0.113.1".parse().expect("an address")];
    let relay = StandaloneRelay::start(options).expect("started");
    let (comes, goes) = (call(&relay), call(&relay));
    assert_eq!(comes.local[1].ip().to_string(), "203.0.113.1");
    relay.handle().update(comes.id, StreamSdpUpdate::new(0, Side::B, Some(goes.local[0]))).expect("queued");
    relay.handle().update(goes.id, StreamSdpUpdate::new(0, Side::A, Some(comes.local[1]))).expect("queued");
    let bound = |reported: SocketAddr| SocketAddr::from((Ipv4Addr::new(127, 0, 7, 15), reported.port()));
    let mut buffer = [0; 2048];
    for (from, at, to) in
        [(&comes.parties[0], comes.local[0], &goes.parties[1]), (&goes.parties[1], goes.local[1], &comes.parties[0])]
    {
        from.send_to(&rtp(1, b"through both"), bound(at)).expect("sent");
        let length = to.recv(&mut buffer).expect("relayed twice");
        assert_eq!(&buffer[..length], &*rtp(1, b"through both"));
    }
}

#[test]
fn host_name_resolves_to_an_address_of_the_matching_family() {
    let relay = StandaloneRelay::start(options(16, 30000..=30099)).expect("started");
    let call = call(&relay);
    let host: std::sync::Arc<str> = "media.example".into();
    let port = call.parties[1].local_addr().expect("bound").port();
    let remote = RemoteAddress::Unknown { host: Some(host.clone()), port };
    relay
        .handle()
        .update(call.id, StreamSdpUpdate { remote, ..StreamSdpUpdate::new(0, Side::B, None) })
        .expect("queued");
    let addresses = [IpAddr::from(Ipv6Addr::LOCALHOST), Ipv4Addr::LOCALHOST.into()];
    relay.handle().locate(call.id, Side::B, host, addresses.into_iter().collect());
    assert_eq!(call.send_media(Side::A, &rtp(1, b"found")).0, rtp(1, b"found"));
}

#[test]
fn wildcard_socket_replies_from_the_address_that_the_party_sent_to() {
    let mut options = Options::new(vec![Ipv4Addr::UNSPECIFIED.into()], 31000..=31099);
    (options.workers, options.advertise) = (1, vec![Ipv4Addr::new(127, 0, 7, 17).into()]);
    let relay = StandaloneRelay::start(options).expect("started");
    let call = call(&relay);
    call.send_media(Side::A, &rtp(1, b"from a"));
    for n in 1..4 {
        assert_eq!(call.send_media(Side::B, &rtp(n, b"from b")), (rtp(n, b"from b"), call.local[0]));
        assert_eq!(call.send_media(Side::A, &rtp(n + 1, b"from a")), (rtp(n + 1, b"from a"), call.local[1]));
    }
}

/// The port request of a session that holds `ports` and whose parties are at these addresses.
fn held(ports: &StreamRtpAddresses, peers: [IpAddr; 2]) -> Vec<[PortRequest; 2]> {
    let port = |local: SocketAddr, peer| PortRequest { peer, held: Some(local) };
    ports.iter().map(|[a, b]| [port(*a, peers[0]), port(*b, peers[1])]).collect()
}

#[test]
fn a_session_gets_a_second_stream_and_another_family() {
    let mut options = options(12, 30000..=30099);
    options.addresses.push(Ipv6Addr::LOCALHOST.into());
    let relay = StandaloneRelay::start(options).expect("started");
    let handle = relay.handle();
    let call = call(&relay);
    let (v4, v6) = (IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST));
    let begun: StreamRtpAddresses = [call.local].into_iter().collect();
    assert_eq!(handle.reallocate(call.id, &held(&begun, [v4; 2])).expect("nothing to do"), begun);

    let mut ports = held(&begun, [v4, v6]);
    ports.push([PortRequest { peer: v4, held: None }, PortRequest { peer: v6, held: None }]);
    let local = handle.reallocate(call.id, &ports).expect("ports");
    assert_eq!((local.len(), local[0][0]), (2, call.local[0]), "what fits stays");
    assert_eq!(local.iter().map(|sides| sides.map(|at| at.is_ipv6())).collect::<Vec<_>>(), [[false, true]; 2]);

    let callee = UdpSocket::bind((v6, 0)).expect("a free port");
    callee.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    for stream in 0..2 {
        for (side, party) in [(Side::A, &call.parties[0]), (Side::B, &callee)] {
            let update = StreamSdpUpdate::new(stream, side, Some(party.local_addr().expect("bound")));
            handle.update(call.id, update).expect("queued");
        }
        let sides = local[usize::from(stream)];
        let mut buffer = [0; 2048];
        call.parties[0].send_to(&rtp(1, b"from a"), sides[0]).expect("sent");
        let (length, source) = callee.recv_from(&mut buffer).expect("relayed");
        assert_eq!((&buffer[..length], source), (&*rtp(1, b"from a"), sides[1]));
        callee.send_to(&rtp(1, b"from b"), sides[1]).expect("sent");
        let (length, source) = call.parties[0].recv_from(&mut buffer).expect("relayed");
        assert_eq!((&buffer[..length], source), (&*rtp(1, b"from b"), sides[0]));
    }
    handle.release(call.id);
    while !matches!(call.event(), SessionEvent::Released(_)) {}
    assert_eq!(handle.gauges().free_pairs, 100);
}

#[test]
fn failed_reallocation_changes_nothing() {
    let relay = StandaloneRelay::start(options(13, 30000..=30005)).expect("started");
    let call = call(&relay);
    let port = PortRequest { peer: Ipv4Addr::LOCALHOST.into(), held: None };
    let mut ports = held(&[call.local].into_iter().collect(), [port.peer; 2]);
    ports.push([port; 2]);
    assert!(matches!(relay.handle().reallocate(call.id, &ports), Err(Error::PortsExhausted)));
    assert_eq!(relay.handle().gauges().free_pairs, 1);
    assert_eq!(call.send_media(Side::A, &rtp(1, b"on")).0, rtp(1, b"on"));
}

#[test]
fn session_moves_to_an_engine_worker_and_keeps_its_ports_and_commands() {
    use transcoder::{Codec, Encoding, EnginePlan, NegotiatedLeg, PayloadContent, PayloadFormat};
    let leg = |codec, number| NegotiatedLeg {
        formats: vec![PayloadFormat {
            number,
            clock_hz: 8000,
            content: PayloadContent::Audio(codec),
            forward_as: None,
        }],
        encoding: Some(Encoding { codec, number, ptime_ms: 20, max_bitrate: None }),
        ..NegotiatedLeg::default()
    };
    let relay = StandaloneRelay::start(options(53, 30000..=30099)).expect("started");
    let (call, handle) = (call(&relay), relay.handle());
    let plan = EnginePlan { legs: [leg(Codec::Pcmu, 0), leg(Codec::Pcma, 8)], ..EnginePlan::default() };
    handle.command_engine(call.id, relay::MediaEngineCommand::Configure(Some(plan)));
    until("the engine counts against the budget", || handle.budget().utilisation() > 0.0);
    let (heard, source) = call.send_media(Side::A, &rtp(1, &[0xff; 160]));
    assert_eq!((heard[1] & 0x7f, &heard[12..], source), (8, &[0xd5; 160][..], call.local[1]), "silence as A-law");
    assert_eq!((handle.engine_sessions(), handle.gauges().sessions), (1, 1));
    handle.release(call.id);
    while !matches!(call.event(), SessionEvent::Released(_)) {}
    until("the budget is free again", || handle.budget().utilisation() == 0.0);
    assert_eq!((handle.gauges().sessions, handle.gauges().free_pairs), (0, 50));
}

#[test]
fn listener_gets_the_audio_and_changes_no_packet() {
    let relay = StandaloneRelay::start(options(53, 30100..=30199)).expect("started");
    let (call, handle) = (call(&relay), relay.handle());
    let plan = transcoder::EnginePlan { is_passive: true, ..transcoder::EnginePlan::default() };
    handle.command_engine(call.id, relay::MediaEngineCommand::Configure(Some(plan)));
    let (sender, levels) = std::sync::mpsc::channel();
    let listener = move |frame: &transcoder::TapFrame| _ = sender.send(frame.samples[0][0]);
    handle.listen(call.id, relay::AudioTapPurpose::Recording, Some(Box::new(listener)));
    until("the tap runs", || levels.try_recv().is_ok());
    for packet in [5, 6, 6, 2].map(|sequence| rtp(sequence, &[0x90; 160])) {
        assert_eq!(call.send_media(Side::A, &packet).0, packet);
    }
    until("the listener has the audio", || levels.try_iter().any(|level| level != 0));
}

#[test]
fn the_rtcp_port_is_closed_while_rtcp_is_multiplexed() {
    let relay = StandaloneRelay::start(options(90, 30000..=30099)).expect("started");
    let call = call(&relay);
    let is_free = || UdpSocket::bind((call.local[0].ip(), call.local[0].port() + 1)).is_ok();
    let set_mux = |rtcp_mux| {
        let update =
            StreamSdpUpdate { rtcp_mux, ..StreamSdpUpdate::new(0, Side::A, call.parties[0].local_addr().ok()) };
        relay.handle().update(call.id, update).expect("queued");
    };
    assert!(!is_free());
    set_mux(true);
    until("the port is closed", is_free);
    call.send_media(Side::A, &rtp(1, b"audio"));
    set_mux(false);
    // Probe with datagrams, because binding the port could take it from the worker.
    let probe = party();
    until("the port is read again", || {
        probe.send_to(b"not RTCP", (call.local[0].ip(), call.local[0].port() + 1)).expect("sent");
        relay.handle().gauges().dropped(DropReason::Malformed) > 0
    });
    call.send_media(Side::A, &rtp(2, b"audio"));
}

#[test]
fn a_port_is_reused_after_its_quarantine_unless_its_former_party_still_sends() {
    use std::sync::atomic::{AtomicU64, Ordering};
    static CLOCK_SECONDS: AtomicU64 = AtomicU64::new(1);
    let clock = || primitives::clock::Instant::ORIGIN + Duration::from_secs(CLOCK_SECONDS.load(Ordering::SeqCst));
    let relay = StandaloneRelay::start(Options { workers: 1, clock, ..options(60, 30000..=30999) }).expect("started");
    let is_closed = |port: SocketAddr| UdpSocket::bind(port).is_ok();
    let ended = call(&relay);
    relay.handle().release(ended.id);
    assert!(matches!(ended.event(), SessionEvent::Released(_)));
    // Only a busy worker reuses its parked ports.
    for _ in 0..128 {
        let other = call(&relay);
        relay.handle().release(other.id);
        assert!(matches!(other.event(), SessionEvent::Released(_)));
    }
    assert_eq!(relay.handle().gauges().free_pairs, 500);
    let early = call(&relay);
    assert!(early.local.iter().all(|port| !ended.local.contains(port)));

    CLOCK_SECONDS.store(8, Ordering::SeqCst);
    ended.parties[1].send_to(&rtp(1, b"private"), ended.local[1]).expect("sent");
    until("the port that still gets audio is closed", || is_closed(ended.local[1]));
    // The worker has completed a round at the new time once it forwards in a later one.
    early.send_media(Side::A, &rtp(1, b"tick"));
    let next = call(&relay);
    assert_eq!(next.local[0], ended.local[0]);
    assert_ne!(next.local[1], ended.local[1]);
    assert_eq!(next.send_media(Side::A, &rtp(1, b"new")).0, rtp(1, b"new"));

    relay.handle().release(next.id);
    while !matches!(next.event(), SessionEvent::Released(_)) {}
    CLOCK_SECONDS.store(24, Ordering::SeqCst);
    until("unused ports are closed", || next.local.into_iter().all(is_closed));
}

#[test]
fn parked_ports_are_given_up_when_the_others_run_out() {
    let relay = StandaloneRelay::start(options(61, 30000..=30519)).expect("started");
    let ended = call(&relay);
    relay.handle().release(ended.id);
    assert!(matches!(ended.event(), SessionEvent::Released(_)));
    assert!(UdpSocket::bind(ended.local[0]).is_err(), "it is parked");
    let sessions = std::iter::from_fn(|| relay.handle().allocate(1, Box::new(drop)).ok());
    assert_eq!(sessions.count(), 130);
}

#[test]
fn stream_of_an_ended_call_never_latches_in_later_calls_on_its_port() {
    let relay = StandaloneRelay::start(options(62, 30000..=30003)).expect("started");
    let end = |call: &Call| {
        relay.handle().release(call.id);
        while !matches!(call.event(), SessionEvent::Released(_)) {}
    };
    let ended = call(&relay);
    ended.send_media(Side::A, &rtp(1, b"private"));
    end(&ended);
    // Like callers behind NAT, these send from other ports than they signal.
    let callers = [party(), party(), party()];
    for caller in &callers {
        let mut next = call(&relay);
        assert_eq!(next.local, ended.local);
        next.parties[0] = caller.try_clone().expect("cloned");
        ended.parties[0].send_to(&rtp(2, b"private"), ended.local[0]).expect("sent");
        assert_eq!(next.send_media(Side::A, &rtp(9, b"new")).0, rtp(9, b"new"));
        assert_eq!(next.send_media(Side::B, &rtp(9, b"reply")).0, rtp(9, b"reply"));
        end(&next);
    }
}

#[test]
fn rtcp_of_an_ended_call_never_latches_in_the_next_call_on_its_port() {
    let relay = StandaloneRelay::start(options(163, 30000..=30003)).expect("started");
    let ended = call(&relay);
    ended.send_media(Side::A, &rtp(1, b"audio"));
    relay.handle().release(ended.id);
    while !matches!(ended.event(), SessionEvent::Released(_)) {}
    let (sender, copies) = channel();
    let next = tapped(&relay, Some(Box::new(move |rtcp: RtcpPacket<'_>| _ = sender.send(rtcp.packet[7]))));
    assert_eq!(next.local, ended.local);
    next.send_media(Side::B, &rtp(1, b"audio"));
    for (party, ssrc) in [(&ended.parties[0], 7), (&next.parties[0], 8)] {
        party.send_to(&[0x80, 201, 0, 1, 0, 0, 0, ssrc], (next.local[0].ip(), next.local[0].port() + 1)).expect("sent");
    }
    assert_eq!(copies.recv_timeout(WAIT_TIMEOUT), Ok(8));
}
