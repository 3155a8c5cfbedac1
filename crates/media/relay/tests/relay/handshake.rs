//! A side that gets its keys by a handshake of DTLS on the port of its audio.

use dtls::{Endpoint, EndpointOutput, Identity, KeyExchangeError, SdpParameters};
use primitives::clock::{Instant, Wall};
use relay::session::{OutgoingHandshakeDatagram, PacketVerdict, Session};
use relay::{
    Component, DropReason, Options, RemoteAddress, SessionEvent, Side, SrtpProtection, StandaloneRelay, StreamSdpUpdate,
};
use srtp::{Keys, MAX_TRAILER_BYTES, Protector};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

const PHONE: &str = "192.0.2.1:4000";
const RELAY_ADDRESS: &str = "192.0.2.200:30000";
const OTHER: &str = "198.51.100.1:6000";

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

fn identity() -> Arc<Identity> {
    Arc::new(Identity::generate(std::time::Instant::now()).expect("a certificate"))
}

fn terms(active: bool, theirs: &Identity) -> SdpParameters {
    SdpParameters { active, theirs: vec![theirs.fingerprint().clone()], ice: None }
}

/// Both ends, and what is between them.
struct Call {
    session: Session,
    ours: Arc<Identity>,
    phone: Endpoint,
    now: Instant,
    /// The keys that the phone has derived.
    keys: Option<dtls::SrtpMasterKeys>,
}

impl Call {
    /// `declared` selects the certificate whose fingerprint is in the phone's SDP.
    fn new(phone: &Arc<Identity>, declared: &Identity) -> Self {
        let (ours, now) = (identity(), Instant::from_micros(1_000_000));
        let mut session = Session::new(now, 1, Duration::from_secs(60));
        session.introduce(now, Wall::default(), Some(Arc::clone(&ours)));
        let secured = StreamSdpUpdate {
            protection: SrtpProtection::Awaited,
            handshake: Some(Arc::new(terms(false, declared))),
            ..StreamSdpUpdate::new(0, Side::A, Some(address(PHONE)))
        };
        session.handle_update(now, secured);
        session.handle_update(now, StreamSdpUpdate::new(0, Side::B, Some(address(OTHER))));
        let mut phone = Endpoint::new(phone, &terms(true, &ours), Some(address(RELAY_ADDRESS)));
        phone.expect(now);
        Self { session, ours, phone, now, keys: None }
    }

    /// Relays datagrams until the relay emits an event.
    fn shake(&mut self) -> SessionEvent {
        for _ in 0..400 {
            while let Some(output) = self.phone.poll_output() {
                match output {
                    EndpointOutput::Send { to, bytes } => {
                        assert_eq!(to, address(RELAY_ADDRESS));
                        assert!(self.session.handle_handshake(
                            self.now,
                            Side::A,
                            0,
                            Component::Rtp,
                            address(PHONE),
                            &bytes
                        ));
                    }
                    EndpointOutput::Keys(keys) => self.keys = Some(keys),
                    EndpointOutput::Selected(_) | EndpointOutput::Renews | EndpointOutput::Failed(_) => {}
                }
            }
            while let Some(OutgoingHandshakeDatagram { side: Side::A, to, bytes, .. }) =
                self.session.poll_transmit(self.now)
            {
                assert_eq!(to, address(PHONE));
                self.phone.handle_datagram(self.now, address(RELAY_ADDRESS), &bytes);
            }
            if let Some(event) = self.session.poll_event() {
                return event;
            }
            self.now = self.now + Duration::from_millis(50);
            self.phone.handle_timeout(self.now);
            self.session.drive_handshakes(self.now);
        }
        panic!("nothing came of the handshake");
    }

    fn pass(&mut self, packet: &[u8]) -> Result<Vec<u8>, DropReason> {
        let mut packet = packet.to_vec();
        let length = self.session.open(self.now, Side::A, 0, Component::Rtp, &mut packet)?;
        packet.truncate(length);
        match self.session.handle_packet(self.now, Side::A, 0, Component::Rtp, address(PHONE), &packet) {
            PacketVerdict::Forward { .. } => Ok(packet),
            PacketVerdict::Drop(reason) => Err(reason),
        }
    }
}

fn rtp() -> Vec<u8> {
    plain(1)
}

fn plain(sequence: u8) -> Vec<u8> {
    [&[0x80, 0, 0, sequence, 0, 0, 0, 160, 0, 0, 0, 7], &[0x55; 160][..]].concat()
}

#[test]
fn a_handshake_from_an_unknown_host_is_not_answered() {
    let phone = identity();
    let mut call = Call::new(&phone, &phone);
    let Some(EndpointOutput::Send { bytes: hello, .. }) = call.phone.poll_output() else { panic!("no ClientHello") };
    for (source, is_answered) in [("203.0.113.66:4000", false), (PHONE, true)] {
        call.session.handle_handshake(call.now, Side::A, 0, Component::Rtp, address(source), &hello);
        assert_eq!(call.session.poll_transmit(call.now).is_some(), is_answered, "{source}");
    }
}

#[test]
fn a_handshake_on_the_port_of_the_audio_gives_its_keys() {
    let phone = identity();
    let mut call = Call::new(&phone, &phone);
    assert_eq!(call.pass(&rtp()), Err(DropReason::Keyless), "nothing passes before");
    let SessionEvent::Secured { side: Side::A, stream: 0, ours, theirs } = call.shake() else { panic!("keys") };
    let keys = std::iter::from_fn(|| call.phone.poll_output()).find_map(|output| match output {
        EndpointOutput::Keys(keys) => Some(keys),
        EndpointOutput::Send { .. }
        | EndpointOutput::Selected(_)
        | EndpointOutput::Renews
        | EndpointOutput::Failed(_) => None,
    });
    let keys = call.keys.take().or(keys).expect("the phone has them too");
    let suite = keys.suite.name().parse().expect("one of ours");
    assert_eq!(Keys::from_bytes(suite, &keys.ours).as_ref(), Ok(&theirs));
    assert_eq!(Keys::from_bytes(suite, &keys.theirs).as_ref(), Ok(&ours));
    let (mut protector, mut buffer) = (Protector::new(&theirs), rtp());
    buffer.extend_from_slice(&[0; MAX_TRAILER_BYTES]);
    let length = protector.seal_rtp(&mut buffer, rtp().len()).expect("sealed");
    assert_eq!(call.pass(&buffer[..length]), Ok(rtp()));
    assert_eq!(call.pass(&plain(2)), Err(DropReason::Forged), "and nothing plain after");
    // A refresh that arrives before the call knows the keys does not remove them.
    let refresh = StreamSdpUpdate {
        protection: SrtpProtection::Awaited,
        handshake: Some(Arc::new(terms(false, &phone))),
        ..StreamSdpUpdate::new(0, Side::A, Some(address(PHONE)))
    };
    call.session.handle_update(call.now, refresh);
    assert_eq!(call.pass(&buffer[..length]), Err(DropReason::Repeated));
}

#[test]
fn a_second_handshake_on_the_rtcp_port_gives_the_keys_of_rtcp() {
    let phone = identity();
    let mut call = Call::new(&phone, &phone);
    assert!(matches!(call.shake(), SessionEvent::Secured { .. }));
    let (now, source) = (call.now, address("192.0.2.1:4001"));
    let mut second = Endpoint::new(&phone, &terms(true, &call.ours), Some(address(RELAY_ADDRESS)));
    second.expect(now);
    let keys = loop {
        match second.poll_output().expect("the handshake goes on") {
            EndpointOutput::Send { bytes, .. } => {
                assert!(call.session.handle_handshake(now, Side::A, 0, Component::Rtcp, source, &bytes));
            }
            EndpointOutput::Keys(keys) => break keys,
            EndpointOutput::Selected(_) | EndpointOutput::Renews | EndpointOutput::Failed(_) => panic!("no keys"),
        }
        while let Some(OutgoingHandshakeDatagram { component, to, bytes, .. }) = call.session.poll_transmit(now) {
            assert_eq!((component, to), (Component::Rtcp, source));
            second.handle_datagram(now, address(RELAY_ADDRESS), &bytes);
        }
    };
    assert_eq!(call.session.poll_event(), None, "the keys of RTP stay");
    let keys = Keys::from_bytes(keys.suite.name().parse().expect("a known suite"), &keys.ours).expect("valid");
    let mut report = [&[0x80, 201, 0, 1, 0, 0, 0, 7][..], &[0; MAX_TRAILER_BYTES]].concat();
    let length = Protector::new(&keys).seal_rtcp(&mut report, 8).expect("sealed");
    assert_eq!(call.session.open(now, Side::A, 0, Component::Rtcp, &mut report[..length]), Ok(8));
}

#[test]
fn a_peer_that_does_not_match_the_sdp_gets_no_keys() {
    let (phone, stranger) = (identity(), identity());
    let mut call = Call::new(&phone, &stranger);
    call.session.handle_answer(call.now);
    let SessionEvent::Insecure { side: Side::A, reason, .. } = call.shake() else { panic!("a failure") };
    assert_eq!(reason, KeyExchangeError::WrongCertificate);
    assert_eq!(call.pass(&rtp()), Err(DropReason::Keyless));
}

#[test]
fn a_party_that_begins_no_handshake_is_reported() {
    let phone = identity();
    let mut call = Call::new(&phone, &phone);
    call.now = call.now + dtls::SETUP_TIMEOUT;
    call.session.drive_handshakes(call.now);
    assert_eq!(call.session.poll_event(), None, "a browser heeds no description while the call rings");
    call.session.handle_answer(call.now);
    call.now = call.now + dtls::SETUP_TIMEOUT;
    call.session.drive_handshakes(call.now);
    assert_eq!(call.session.poll_transmit(call.now), None);
    let reported = call.session.poll_event();
    assert_eq!(
        reported,
        Some(SessionEvent::Insecure { side: Side::A, stream: 0, reason: KeyExchangeError::NoHandshake })
    );
}

#[test]
fn after_a_takeover_a_new_handshake_yields_keys_once_our_certificate_is_signalled() {
    let phone = identity();
    let mut call = Call::new(&phone, &phone);
    let SessionEvent::Secured { ours, theirs, .. } = call.shake() else { panic!("keys") };
    // Another node goes on with them, and the phone does not.
    let (node, now) = (identity(), call.now);
    call.session = Session::new(now, 1, Duration::from_secs(60));
    call.session.introduce(now, Wall::default(), Some(Arc::clone(&node)));
    let update = |protection| StreamSdpUpdate {
        protection,
        handshake: Some(Arc::new(terms(false, &phone))),
        resumes: true,
        ..StreamSdpUpdate::new(0, Side::A, Some(address(PHONE)))
    };
    call.session.handle_update(now, update(SrtpProtection::Keys { ours: ours.clone(), theirs }));
    call.session.handle_update(now, StreamSdpUpdate::new(0, Side::B, Some(address(OTHER))));
    let begin = |call: &mut Call| {
        call.phone = Endpoint::new(&phone, &terms(true, &node), Some(address(RELAY_ADDRESS)));
        call.phone.expect(call.now);
        call.shake()
    };
    assert_eq!(begin(&mut call), SessionEvent::Renews { side: Side::A, stream: 0 });
    call.session.handle_update(call.now, update(SrtpProtection::Awaited));
    let SessionEvent::Secured { side: Side::A, ours: others, .. } = begin(&mut call) else { panic!("other keys") };
    assert_ne!(others, ours);
}

#[test]
fn handshake_times_out_after_a_takeover_too() {
    let (ours, phone, now) = (identity(), identity(), Instant::from_micros(1_000_000));
    let mut session = Session::new(now, 1, Duration::from_secs(60));
    session.introduce(now, Wall::default(), Some(ours));
    // The call was answered on another node, so there is no answer here.
    let goes_on = StreamSdpUpdate {
        protection: SrtpProtection::Awaited,
        handshake: Some(Arc::new(terms(false, &phone))),
        resumes: true,
        ..StreamSdpUpdate::new(0, Side::A, Some(address(PHONE)))
    };
    session.handle_update(now, goes_on);
    let late = now + dtls::SETUP_TIMEOUT;
    assert_eq!(session.next_handshake(), Some(late));
    session.drive_handshakes(late);
    assert_eq!(session.poll_transmit(late), None);
    let reported = session.poll_event();
    assert_eq!(
        reported,
        Some(SessionEvent::Insecure { side: Side::A, stream: 0, reason: KeyExchangeError::NoHandshake })
    );
}

#[test]
fn handshake_goes_to_a_named_host_once_it_is_resolved() {
    let (phone, now) = (identity(), Instant::from_micros(1_000_000));
    let mut session = Session::new(now, 1, Duration::from_secs(60));
    session.introduce(now, Wall::default(), Some(identity()));
    let named = StreamSdpUpdate {
        protection: SrtpProtection::Awaited,
        handshake: Some(Arc::new(terms(true, &phone))),
        remote: RemoteAddress::Unknown { host: Some("phone.example".into()), port: 4000 },
        ..StreamSdpUpdate::new(0, Side::A, None)
    };
    session.handle_update(now, named);
    session.handle_answer(now);
    assert_eq!(session.poll_transmit(now), None, "nobody knows where it is");
    session.locate(now, Side::A, "phone.example", address(PHONE).ip());
    assert_eq!(session.poll_transmit(now).map(|asked| asked.to), Some(address(PHONE)));
}

/// On real sockets, an unanswered flight is retransmitted after a third of a second, not at the next sweep of all
/// sessions.
#[test]
fn an_unanswered_handshake_is_repeated_in_time() {
    let mut options = Options::new(vec![Ipv4Addr::new(127, 0, 7, 31).into()], 30000..=30099);
    (options.workers, options.identity) = (1, Some(identity()));
    let relay = StandaloneRelay::start(options).expect("started");
    let phone = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    phone.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    let pause = || {
        let call = relay.handle().allocate(1, Box::new(|_| {})).expect("ports");
        let begins = StreamSdpUpdate {
            protection: SrtpProtection::Awaited,
            handshake: Some(Arc::new(terms(true, &identity()))),
            rtcp_mux: true,
            ..StreamSdpUpdate::new(0, Side::A, Some(phone.local_addr().expect("bound")))
        };
        relay.handle().update(call.id, begins).expect("queued");
        relay.handle().watch(call.id);
        phone.recv(&mut [0; 2048]).expect("asked");
        let asked = std::time::Instant::now();
        phone.recv(&mut [0; 2048]).expect("asked again");
        let pause = asked.elapsed();
        relay.handle().release(call.id);
        // Packets in transit belong to this call.
        phone.set_read_timeout(Some(Duration::from_millis(50))).expect("a timeout");
        while phone.recv(&mut [0; 2048]).is_ok() {}
        phone.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
        pause
    };
    // A busy machine may be late once.
    let pauses: Vec<Duration> = (0..4).map(|_| pause()).collect();
    assert!(pauses.iter().any(|pause| *pause < Duration::from_millis(800)), "{pauses:?}");
}
