//! The kernel fast path on loopback, compared with the userspace path. Skipped without the capabilities for it.

mod shared;

use relay::{
    DropReason, NegotiatedPayloadType, Options, PayloadKind, PortRequest, SessionEvent, Side, SideStats,
    StandaloneRelay, StreamSdpUpdate,
};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const DTMF_PAYLOAD_TYPE: u8 = 101;

fn options(ip: IpAddr) -> Options {
    Options { workers: 2, ..Options::new(vec![ip], 31_000..=31_099) }
}

/// Each test has an address of its own, so that none takes another's ports.
fn host(last: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 8, last).into()
}

fn rtp(payload_type: u8, ssrc: u8, sequence: u16, payload: &[u8]) -> Vec<u8> {
    let timestamp = if payload_type == DTMF_PAYLOAD_TYPE { 0 } else { u32::from(sequence) * 160 };
    [&[0x80, payload_type][..], &sequence.to_be_bytes(), &timestamp.to_be_bytes(), &[0, 0, 0, ssrc], payload].concat()
}

fn audio(sequence: u16) -> Vec<u8> {
    rtp(0, 7, sequence, &[sequence as u8; 160])
}

fn party(ip: IpAddr) -> UdpSocket {
    let socket = UdpSocket::bind((ip, 0)).expect("a free port");
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    socket
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{what}");
        std::thread::yield_now();
    }
}

struct Call {
    relay: StandaloneRelay,
    id: relay::SessionId,
    local: [SocketAddr; 2],
    parties: [UdpSocket; 2],
    events: Receiver<SessionEvent>,
    sequence: u16,
}

impl Call {
    fn with_fast_path(options: Options) -> Option<Self> {
        match options.load_fast_path() {
            Err(why @ (fastpath::Error::Denied | fastpath::Error::OldKernel)) => {
                testenv::skip(&format!("the kernel fast path: {why}"));
                None
            }
            loaded => Some(Self::start(Options { kernel: Some(loaded.expect("loaded")), ..options })),
        }
    }

    fn start(options: Options) -> Self {
        let ip = options.addresses[0];
        let relay = StandaloneRelay::start(options).expect("started");
        relay.handle().follow_lease(|| Some(Duration::from_secs(60)));
        let (sender, events) = channel();
        let sink = Box::new(move |event| drop(sender.send(event)));
        let allocation =
            relay.handle().allocate_for(&[[PortRequest { peer: ip, held: None }; 2]], sink, None).expect("ports");
        let (id, local) = (allocation.id, allocation.local[0]);
        let call = Self { relay, id, local, parties: [party(ip), party(ip)], events, sequence: 0 };
        Side::BOTH.into_iter().for_each(|side| call.update(side, |_| {}));
        call
    }

    /// A call whose audio from A is in the kernel.
    fn offloaded(options: Options) -> Option<Self> {
        let mut call = Self::with_fast_path(options)?;
        call.talk_until_offloaded();
        Some(call)
    }

    fn talk_until_offloaded(&mut self) {
        let before = self.in_kernel();
        until("the kernel forwards", || {
            self.talk(1);
            std::thread::sleep(Duration::from_millis(2));
            self.in_kernel() > before
        });
    }

    fn update(&self, side: Side, change: impl FnOnce(&mut StreamSdpUpdate)) {
        let mut update = StreamSdpUpdate::new(0, side, self.parties[side.index()].local_addr().ok());
        let payload = |number, kind| NegotiatedPayloadType { number, forward_as: number, kind, clock_hz: 8000 };
        update
            .payloads
            .extend([payload(0, PayloadKind::Audio), payload(DTMF_PAYLOAD_TYPE, PayloadKind::TelephoneEvent)]);
        change(&mut update);
        self.relay.handle().update(self.id, update).expect("queued");
        self.settle();
    }

    /// Waits until the worker has handled the commands so far and published its counters.
    fn settle(&self) {
        let dropped = || self.relay.handle().gauges().dropped(DropReason::Malformed);
        let before = dropped();
        self.parties[1].send_to(&[0xff], self.local[1]).expect("sent");
        until("the worker catches up", || dropped() > before);
    }

    fn in_kernel(&self) -> u64 {
        self.settle();
        self.relay.handle().gauges().kernel_packets
    }

    /// Sends from A, and returns what B receives.
    fn send_media(&self, packet: &[u8]) -> Vec<u8> {
        self.parties[0].send_to(packet, self.local[0]).expect("sent");
        let mut buffer = [0; 2048];
        let (length, source) = self.parties[1].recv_from(&mut buffer).expect("relayed");
        assert_eq!(source, self.local[1]);
        buffer[..length].to_vec()
    }

    fn talk(&mut self, packets: u16) {
        for _ in 0..packets {
            self.sequence += 1;
            assert_eq!(self.send_media(&audio(self.sequence)), audio(self.sequence));
        }
    }

    /// Sends a packet to A's port, which the relay must drop for `reason`.
    fn assert_dropped(&self, from: &UdpSocket, reason: DropReason) {
        let before = self.relay.handle().gauges().dropped(reason);
        from.send_to(&audio(self.sequence + 5000), self.local[0]).expect("sent");
        until("the packet is dropped", || self.relay.handle().gauges().dropped(reason) > before);
    }

    fn end(&self) -> SideStats {
        self.relay.handle().release(self.id);
        loop {
            if let SessionEvent::Released(stats) = self.events.recv_timeout(WAIT_TIMEOUT).expect("an event") {
                return stats.side(Side::A).expect("one stream").clone();
            }
        }
    }
}

#[test]
fn both_paths_deliver_and_count_the_same() {
    let mut packets = Vec::from_iter((1..200).filter(|sequence| sequence % 10 != 5).map(audio));
    packets.swap(50, 51);
    packets.extend((200..205).map(|sequence| rtp(DTMF_PAYLOAD_TYPE, 7, sequence, &[5, 0, 0, 160])));
    // Those that the kernel leaves to the socket: too large, too short, and with a header extension.
    packets.extend([rtp(0, 7, 205, &[1; 1400]), rtp(13, 7, 206, &[1]), rtp(0, 7, 207, &[0; 20])]);
    *packets.last_mut().and_then(|packet| packet.first_mut()).expect("a packet") = 0x90;
    packets.extend((40_000..40_020).map(|sequence| rtp(0, 8, sequence, &[2; 161])));
    let has_ipv6 = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    if !has_ipv6 {
        testenv::skip("IPv6 on loopback");
    }
    for ip in [host(1)].into_iter().chain(has_ipv6.then_some(Ipv6Addr::LOCALHOST.into())) {
        let run = |call: Call| {
            for packet in &packets {
                assert_eq!(call.send_media(packet), *packet);
                call.settle();
            }
            (call.end(), call.relay.handle().gauges())
        };
        let Some((kernel, counted)) = Call::with_fast_path(options(ip)).map(run) else { return };
        let (user, expected) = run(Call::start(options(ip)));
        assert!(counted.kernel_packets > 150 && expected.kernel_packets == 0, "{counted:?}");
        assert_eq!((counted.packets, counted.bytes), (expected.packets, expected.bytes));
        assert_eq!((user.lost, user.digits, user.ssrc_changes), (20, 1, 1));
        // The packets were sent much faster than their timestamps, so the jitter is near their interval of 20 ms.
        assert!(kernel.jitter_ms > 0.0, "{kernel:?}");
        let is_similar = (kernel.jitter_ms - user.jitter_ms).abs() < 8.0 && kernel.jitter_ms > 8.0;
        testenv::timing::target(is_similar, &format!("jitter of {} and {} ms", kernel.jitter_ms, user.jitter_ms));
        let SideStats { jitter_ms, mos, missed_percent, last_media, .. } = user;
        assert_eq!(SideStats { jitter_ms, mos, missed_percent, last_media, ..kernel }, user);
    }
}

#[test]
fn the_kernel_stops_at_the_end_of_the_lease_and_resumes_with_the_next() {
    let Some(mut call) = Call::offloaded(options(host(2))) else { return };
    let lease = Duration::from_millis(100);
    call.relay.handle().follow_lease(|| Some(lease));
    std::thread::sleep(lease);
    let before = call.in_kernel();
    call.talk(20);
    assert_eq!(call.in_kernel(), before);
    call.relay.handle().follow_lease(|| None);
    call.talk_until_offloaded();
}

#[test]
fn fast_path_honours_source_filtering_hold_address_change_and_release() {
    let Some(mut call) = Call::offloaded(options(host(3))) else { return };
    call.assert_dropped(&party(host(99)), DropReason::Source);
    call.update(Side::B, |update| update.receives = false);
    call.assert_dropped(&call.parties[0], DropReason::Held);
    call.update(Side::B, |_| {});
    call.talk_until_offloaded();

    let former = std::mem::replace(&mut call.parties[1], party(host(3)));
    call.update(Side::B, |_| {});
    call.talk_until_offloaded();
    call.end();
    call.parties[0].send_to(&audio(9000), call.local[0]).expect("sent");
    // Loopback delivers during the send.
    for socket in [&former, &call.parties[1]] {
        socket.set_nonblocking(true).expect("set");
        assert!(socket.recv(&mut [0; 2048]).is_err());
    }
}

#[test]
fn renumbered_payloads_and_multiplexed_rtcp_take_the_socket() {
    let Some(mut call) = Call::with_fast_path(options(host(4))) else { return };
    call.update(Side::A, |update| (update.payloads[1].forward_as, update.rtcp_mux) = (96, true));
    call.update(Side::B, |update| update.rtcp_mux = true);
    call.talk_until_offloaded();
    let before = call.in_kernel();
    assert_eq!(call.send_media(&rtp(DTMF_PAYLOAD_TYPE, 7, 900, &[5, 0, 0, 160]))[1], 96);
    let report = [&[0x80, 200, 0, 6, 0, 0, 0, 7][..], &[0; 20]].concat();
    assert_eq!(call.send_media(&report), report);
    assert_eq!((call.in_kernel(), call.end().rtcp_packets), (before, 1));
}

#[test]
fn packets_in_the_kernel_keep_their_code_point_and_hold_off_the_media_timeout() {
    let silence = Duration::from_millis(600);
    let Some(mut call) = Call::offloaded(Options { silence, ..options(host(5)) }) else { return };
    nix::sys::socket::setsockopt(&call.parties[1], nix::sys::socket::sockopt::IpRecvTos, &true).expect("set");
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    while began.elapsed() < silence * 3 {
        let sent = Instant::now();
        call.sequence += 1;
        call.parties[0].send_to(&audio(call.sequence), call.local[0]).expect("sent");
        assert_eq!(received_tos(&call.parties[1]), Some(46 << 2));
        std::thread::sleep(Duration::from_millis(20));
        longest = longest.max(sent.elapsed());
    }
    let is_silence = |event: SessionEvent| matches!(event, SessionEvent::Silence { .. });
    assert!(longest > silence / 2 || !call.events.try_iter().any(is_silence), "the audio was not noticed");
    until("the silence is noticed", || call.events.try_iter().any(is_silence));
}

fn received_tos(socket: &UdpSocket) -> Option<u8> {
    use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};
    let (mut packet, mut control) = ([0; 2048], nix::cmsg_space!(u32));
    let mut parts = [std::io::IoSliceMut::new(&mut packet)];
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(socket);
    let message = recvmsg::<()>(descriptor, &mut parts, Some(&mut control), MsgFlags::empty()).ok()?;
    if let ControlMessageOwned::Ipv4Tos(tos) = message.cmsgs().ok()?.next()? { Some(tos) } else { None }
}

#[test]
fn checksums_from_the_wire_are_verified() {
    let Some(mut call) = Call::offloaded(options(host(6))) else { return };
    let Ok(raw) = socket2::Socket::new(socket2::Domain::IPV4, libc::SOCK_RAW.into(), Some(socket2::Protocol::UDP))
    else {
        return testenv::skip("raw sockets");
    };
    let (from, to) = (call.parties[0].local_addr().expect("bound"), call.local[0]);
    raw.bind(&SocketAddr::new(from.ip(), 0).into()).expect("bound");
    let send = |packet: &[u8], damage: u16| {
        let length = (packet.len() as u16 + 8).to_be_bytes();
        let mut udp = [&from.port().to_be_bytes()[..], &to.port().to_be_bytes(), &length, &[0, 0], packet].concat();
        let summed = [&[127, 0, 8, 6, 127, 0, 8, 6, 0, 17][..], &length, &udp, &[0]].concat();
        let sum: u32 = summed.chunks_exact(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum();
        udp[6..8].copy_from_slice(&(!((sum % 0xffff) as u16) ^ damage).to_be_bytes());
        raw.send_to(&udp, &SocketAddr::new(to.ip(), 0).into()).expect("sent");
    };
    let (before, mut heard) = (call.in_kernel(), [0; 2048]);
    for length in (4..500).step_by(25) {
        call.sequence += 2;
        send(&rtp(0, 7, call.sequence - 1, &vec![3; length]), 1);
        let intact = rtp(0, 7, call.sequence, &vec![3; length]);
        send(&intact, 0);
        let length = call.parties[1].recv(&mut heard).expect("relayed");
        assert_eq!(heard[..length], intact);
    }
    assert!(call.in_kernel() > before + 10);
    assert_eq!(call.end().lost, 20);
}

#[test]
fn audio_that_stops_in_the_kernel_is_a_gap() {
    let Some(mut call) = Call::with_fast_path(Options { unheard: Duration::ZERO, ..options(host(41)) }) else { return };
    call.relay.handle().watch(call.id);
    call.talk_until_offloaded();
    let stopped = Instant::now();
    call.talk(1);
    loop {
        if let SessionEvent::Gaps([a, _]) = call.events.recv_timeout(WAIT_TIMEOUT).expect("an event")
            && a.open_ms > 0
        {
            // The kernel's time of arrival is converted to the relay's clock.
            let longest = stopped.elapsed() + Duration::from_millis(500);
            assert!((4_000..longest.as_millis()).contains(&a.open_ms.into()), "{a:?}");
            break;
        }
    }
}

#[test]
fn video_is_marked_differently_from_audio() {
    let call = Call::start(Options { dscp: 40, ..options(host(42)) });
    for (sequence, clock_hz, dscp) in [(1, 8_000, 40), (2, 90_000, 34), (3, 8_000, 40)] {
        Side::BOTH.into_iter().for_each(|side| call.update(side, |update| update.payloads[0].clock_hz = clock_hz));
        call.parties[0].send_to(&audio(sequence), call.local[0]).expect("sent");
        assert_eq!(net::pktinfo::peek_dscp(&call.parties[1], true), Some((call.local[1], dscp)));
        call.parties[1].recv(&mut [0; 2048]).expect("still queued");
    }
}
