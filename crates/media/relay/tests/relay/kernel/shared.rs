//! Calls on shared sockets.

use super::*;
use relay::MediaEngineCommand;
use std::sync::{Arc, Barrier};

/// Options for one worker with shared sockets.
fn shared(ip: IpAddr, ports: std::ops::RangeInclusive<u16>) -> Option<Options> {
    let options = Options { workers: 1, ports, ..options(ip) };
    match options.open_shared_sockets() {
        Err(why @ (fastpath::Error::Denied | fastpath::Error::OldKernel)) => {
            testenv::skip(&format!("shared sockets: {why}"));
            None
        }
        opened => Some(Options { shared_sockets: Some(opened.expect("opened")), ..options }),
    }
}

fn shared_call(last: u8) -> Option<Call> {
    shared(host(last), 31_000..=31_099).map(Call::start)
}

/// Opens a further session between the same two parties, and returns its ports.
fn add_session(call: &Call) -> [SocketAddr; 2] {
    let handle = call.relay.handle();
    let allocation = handle.allocate(1, Box::new(drop)).expect("ports");
    for (side, party) in Side::BOTH.into_iter().zip(&call.parties) {
        handle.update(allocation.id, StreamSdpUpdate::new(0, side, party.local_addr().ok())).expect("queued");
    }
    allocation.local[0]
}

/// Runs `work` while the worker is blocked, so that it then finds all packets at once.
fn while_blocked(call: &Call, work: impl FnOnce()) {
    let (handle, barrier) = (call.relay.handle(), Arc::new(Barrier::new(2)));
    let theirs = Arc::clone(&barrier);
    handle.release(handle.allocate(1, Box::new(move |_| _ = [theirs.wait(), theirs.wait()])).expect("ports").id);
    barrier.wait();
    work();
    barrier.wait();
}

fn receive(party: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut buffer = [0; 2048];
    let (length, source) = party.recv_from(&mut buffer).expect("relayed");
    (buffer[..length].to_vec(), source)
}

fn wait_until_closed(port: SocketAddr) {
    until("the port's own socket is closed", || UdpSocket::bind(port).is_ok());
}

#[test]
fn rtp_and_rtcp_keep_their_ports_content_and_code_point() {
    for ip in [host(50), Ipv6Addr::LOCALHOST.into()].into_iter().filter(|ip| UdpSocket::bind((*ip, 0)).is_ok()) {
        let Some(call) = shared(ip, 31_200..=31_299).map(Call::start) else { return };
        call.local.into_iter().for_each(wait_until_closed);
        // The receiver verifies the checksums.
        for length in (0..20).chain([1400, 2000]) {
            let packet = rtp(0, 7, length, &vec![0xfe; length.into()]);
            call.parties[0].send_to(&packet, call.local[0]).expect("sent");
            assert_eq!(net::pktinfo::peek_dscp(&call.parties[1], ip.is_ipv4()), Some((call.local[1], 46)));
            assert_eq!(receive(&call.parties[1]).0, packet);
        }
        let (reporters, ports) = ([party(ip), party(ip)], call.local.map(|rtp| SocketAddr::new(ip, rtp.port() + 1)));
        for side in Side::BOTH {
            call.update(side, |update| update.rtcp = reporters[side.index()].local_addr().ok());
        }
        let report = [&[0x80, 200, 0, 6, 0, 0, 0, 7][..], &[0; 20]].concat();
        reporters[0].send_to(&report, ports[0]).expect("sent");
        assert_eq!(receive(&reporters[1]), (report, ports[1]));
        until("all are counted", || call.relay.handle().gauges().packets == 23);
    }
}

#[test]
fn a_stranger_is_dropped_and_a_released_port_becomes_free() {
    let Some(mut call) = shared_call(51) else { return };
    call.talk(3);
    call.assert_dropped(&party(host(99)), DropReason::Source);
    call.end();
    let next = UdpSocket::bind(call.local[0]).expect("free");
    next.set_nonblocking(true).expect("set");
    // The worker watches the port until it sees that the party goes on sending.
    until("the port is no longer steered", || {
        call.parties[0].send_to(&audio(9), call.local[0]).expect("sent");
        next.recv(&mut [0; 2048]).is_ok()
    });
}

#[test]
fn calls_between_the_same_parties_stay_apart_without_sockets() {
    let Some(call) = shared(host(52), 31_000..=31_499).map(Call::start) else { return };
    let sessions = Vec::from_iter((0..100).map(|_| add_session(&call)));
    sessions.iter().flatten().copied().for_each(wait_until_closed);
    while_blocked(&call, || {
        for (sequence, ports) in (0..).zip(&sessions) {
            call.parties[0].send_to(&audio(sequence), ports[0]).expect("sent");
        }
    });
    for _ in &sessions {
        let (packet, source) = receive(&call.parties[1]);
        assert_eq!(source, sessions[usize::from(packet[3])][1]);
    }
}

#[test]
fn a_flooded_port_and_a_refused_destination_cost_other_calls_nothing() {
    let Some(call) = shared_call(53) else { return };
    let other = add_session(&call);
    // The kernel refuses to send to loopback's broadcast address.
    call.update(Side::B, |update| update.remote = relay::RemoteAddress::At(([127, 255, 255, 255], 9).into()));
    other.into_iter().for_each(wait_until_closed);
    while_blocked(&call, || {
        // More than the shared buffer holds.
        for _ in 0..30_000 {
            call.parties[1].send_to(&[0; 172], call.local[1]).expect("sent");
        }
        for port in [call.local[0], other[0]] {
            call.parties[0].send_to(&audio(1), port).expect("sent");
        }
    });
    assert_eq!(receive(&call.parties[1]), (audio(1), other[1]));
    until("the refusal is counted", || call.relay.handle().gauges().dropped(DropReason::Send) == 1);
}

#[test]
fn a_call_moves_on_to_the_kernel_and_to_the_media_engine() {
    use transcoder::{Codec, Encoding, EnginePlan, NegotiatedLeg, PayloadContent, PayloadFormat};
    let Some(call) = shared(host(54), 31_000..=31_099).and_then(Call::offloaded) else { return };
    let legs = [(Codec::Pcmu, 0), (Codec::Pcma, 8)].map(|(codec, number)| NegotiatedLeg {
        formats: vec![PayloadFormat {
            number,
            clock_hz: 8000,
            content: PayloadContent::Audio(codec),
            forward_as: None,
        }],
        encoding: Some(Encoding { codec, number, ptime_ms: 20, max_bitrate: None }),
        ..NegotiatedLeg::default()
    });
    let handle = call.relay.handle();
    handle.command_engine(call.id, MediaEngineCommand::Configure(Some(EnginePlan { legs, ..EnginePlan::default() })));
    until("the engine runs", || handle.budget().utilisation() > 0.0);
    assert_eq!(call.send_media(&rtp(0, 7, call.sequence + 1, &[0xff; 160]))[12..], [0xd5; 160], "silence as A-law");
}
