//! SRTP termination: what each side sends and receives, what is dropped, and how another node continues the streams.

use primitives::clock::{Instant, Wall};
use relay::session::{PacketVerdict, Session};
use relay::{
    Component, DropReason, NegotiatedPayloadType, Options, PayloadKind, PortRequest, RtcpPacket, SessionEvent, Side,
    SrtpProtection, StandaloneRelay, StreamProtocol, StreamSdpUpdate,
};
use srtp::{IndexSnapshot, Keys, MAX_TRAILER_BYTES, Protector, Suite, Unprotector};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

const A: &str = "192.0.2.1:4000";
const B: &str = "198.51.100.1:6000";
const OTHER_ADDRESS: &str = "203.0.113.66:4000";
const TODAY: Wall = Wall(1_790_000_000_000);

fn address(text: &str) -> SocketAddr {
    text.parse().expect("an address")
}

fn at(ms: u64) -> Instant {
    Instant::from_micros(ms * 1000)
}

fn keys(suite: Suite, byte: u8) -> Keys {
    Keys::from_bytes(suite, &vec![byte; suite.key_len() + suite.salt_len()]).expect("as long as the suite wants it")
}

fn protected(suite: Suite, byte: u8) -> SrtpProtection {
    SrtpProtection::Keys { ours: keys(suite, byte), theirs: keys(suite, byte + 1) }
}

/// A party's own end of its keys.
struct Phone {
    protector: Protector,
    unprotector: Unprotector,
}

impl Phone {
    fn new(protection: &SrtpProtection) -> Self {
        let SrtpProtection::Keys { ours, theirs } = protection else { panic!("a phone with keys") };
        let begin = IndexSnapshot::default();
        Self { protector: Protector::new(theirs), unprotector: Unprotector::new(ours, &begin, TODAY) }
    }

    fn seal(&mut self, packet: &[u8]) -> Vec<u8> {
        let mut buffer = [packet, &[0; MAX_TRAILER_BYTES]].concat();
        let sealed = match is_report(packet) {
            true => self.protector.seal_rtcp(&mut buffer, packet.len()),
            false => self.protector.seal_rtp(&mut buffer, packet.len()),
        };
        buffer.truncate(sealed.expect("sealed"));
        buffer
    }

    fn open(&mut self, sealed: &[u8]) -> Vec<u8> {
        let mut packet = sealed.to_vec();
        let opened = match is_report(sealed) {
            true => self.unprotector.open_rtcp(&mut packet),
            false => self.unprotector.open_rtp(&mut packet),
        };
        packet.truncate(opened.expect("sealed for this phone"));
        packet
    }
}

fn is_report(packet: &[u8]) -> bool {
    packet[1] == 201
}

fn rtp(payload_type: u8, sequence: u16) -> Vec<u8> {
    let mut packet = vec![0x80, payload_type];
    packet.extend_from_slice(&sequence.to_be_bytes());
    packet.extend_from_slice(&(u32::from(sequence) * 160).to_be_bytes());
    packet.extend_from_slice(&[0, 0, 0, 7]);
    packet.extend_from_slice(&[0x55; 160]);
    packet
}

const RECEIVER_REPORT: [u8; 8] = [0x80, 201, 0, 1, 0, 0, 0, 7];

fn update(side: Side, protection: SrtpProtection) -> StreamSdpUpdate {
    let remote = if side == Side::A { A } else { B };
    let payload = |number, kind| NegotiatedPayloadType { number, forward_as: number, kind, clock_hz: 8000 };
    StreamSdpUpdate {
        payloads: [payload(8, PayloadKind::Audio), payload(101, PayloadKind::TelephoneEvent)].into_iter().collect(),
        protocol: if protection == SrtpProtection::Clear { StreamProtocol::Rtp } else { StreamProtocol::Srtp },
        protection,
        ..StreamSdpUpdate::new(0, side, Some(address(remote)))
    }
}

fn session(a: SrtpProtection, b: SrtpProtection) -> Session {
    let mut session = Session::new(at(0), 1, Duration::from_secs(60));
    session.introduce(at(0), TODAY, None);
    session.handle_update(at(0), update(Side::A, a));
    session.handle_update(at(0), update(Side::B, b));
    session
}

/// A packet from one side, as it is forwarded to the other.
fn pass(session: &mut Session, ms: u64, side: Side, source: &str, packet: &[u8]) -> Result<Vec<u8>, DropReason> {
    let mut buffer = [packet, &[0; MAX_TRAILER_BYTES]].concat();
    let length = session.open(at(ms), side, 0, Component::Rtp, &mut buffer[..packet.len()])?;
    match session.handle_packet(at(ms), side, 0, Component::Rtp, address(source), &buffer[..length]) {
        PacketVerdict::Forward { payload_type, is_rtcp, .. } => {
            if let Some(number) = payload_type {
                buffer[1] = buffer[1] & 0x80 | number;
            }
            let length = session.seal(side.other(), 0, is_rtcp, &mut buffer, length)?;
            buffer.truncate(length);
            Ok(buffer)
        }
        PacketVerdict::Drop(reason) => Err(reason),
    }
}

#[test]
fn an_encrypted_side_and_a_plain_one_hear_each_other() {
    for suite in Suite::ALL {
        let protection = protected(suite, 1);
        let (mut phone, mut session) = (Phone::new(&protection), session(protection, SrtpProtection::Clear));
        assert_eq!(pass(&mut session, 1, Side::A, A, &phone.seal(&rtp(8, 1))), Ok(rtp(8, 1)), "{suite}");
        let sealed = pass(&mut session, 1, Side::B, B, &rtp(8, 1)).expect("forwarded");
        assert_ne!(sealed[12..172], rtp(8, 1)[12..]);
        assert_eq!(phone.open(&sealed), rtp(8, 1), "{suite}");
        assert_eq!(
            pass(&mut session, 2, Side::A, A, &phone.seal(&RECEIVER_REPORT)),
            Ok(RECEIVER_REPORT.to_vec()),
            "{suite}"
        );
        let sealed = pass(&mut session, 2, Side::B, B, &RECEIVER_REPORT).expect("forwarded");
        assert_eq!(phone.open(&sealed), RECEIVER_REPORT, "{suite}");
    }
}

#[test]
fn two_encrypted_sides_have_keys_and_suites_of_their_own() {
    let both = [protected(Suite::AesCm128HmacSha1_80, 1), protected(Suite::AeadAes256Gcm, 11)];
    let mut phones = both.each_ref().map(Phone::new);
    let [a, b] = both;
    let mut session = session(a, b);
    for n in 1..100 {
        for (from, source) in [(Side::A, A), (Side::B, B)] {
            let sealed = phones[from.index()].seal(&rtp(8, n));
            let sent = pass(&mut session, u64::from(n) * 20, from, source, &sealed).expect("forwarded");
            assert_eq!(phones[from.other().index()].open(&sent), rtp(8, n));
        }
    }
    let stats = session.stats(at(0));
    assert!(stats.side(Side::A).is_some_and(|a| a.packets == 99 && a.mos > 4.0 && a.payload == Some(8)));
}

#[test]
fn digits_are_counted_and_renumbered_before_encryption() {
    let both = [protected(Suite::AeadAes128Gcm, 1), protected(Suite::AesCm128HmacSha1_32, 11)];
    let mut phones = both.each_ref().map(Phone::new);
    let [a, b] = both;
    let mut own = update(Side::A, a.clone());
    own.payloads.push(NegotiatedPayloadType {
        number: 96,
        forward_as: 101,
        kind: PayloadKind::TelephoneEvent,
        clock_hz: 8000,
    });
    let mut session = session(a, b);
    session.handle_update(at(0), own);
    let digit = |payload_type| [&rtp(payload_type, 5)[..12], &[5, 0x80, 0, 160]].concat();
    let sent = pass(&mut session, 1, Side::A, A, &phones[0].seal(&digit(96))).expect("forwarded");
    assert_eq!(phones[1].open(&sent), digit(101));
    assert_eq!(session.stats(at(0)).side(Side::A).map(|a| a.digits), Some(1));
}

#[test]
fn a_party_with_wrong_keys_is_reported_and_no_other_source_is_latched() {
    let protection = protected(Suite::AesCm128HmacSha1_80, 1);
    for (source, reported) in [(A, Some(SessionEvent::Unreadable { side: Side::A })), (OTHER_ADDRESS, None)] {
        let mut session = session(protection.clone(), SrtpProtection::Clear);
        session.handle_answer(at(0));
        let mut foreign = Phone::new(&protected(Suite::AesCm128HmacSha1_80, 7));
        for n in 1..=100 {
            let sealed = foreign.seal(&rtp(8, n));
            assert_eq!(pass(&mut session, u64::from(n) * 20, Side::A, source, &sealed), Err(DropReason::Forged));
            session.handle_undecrypted(Side::A, 0, address(source), DropReason::Forged);
            pass(&mut session, u64::from(n) * 20, Side::B, B, &rtp(8, n)).expect("forwarded");
        }
        assert_eq!(session.poll_unreadable(at(10_000), Duration::from_secs(10)), reported);
    }
}

#[test]
fn side_awaiting_keys_neither_sends_nor_receives_plain_rtp() {
    let protection = protected(Suite::AesCm128HmacSha1_80, 1);
    let mut phone = Phone::new(&protection);
    let mut session = session(SrtpProtection::Awaited, SrtpProtection::Clear);
    assert_eq!(pass(&mut session, 1, Side::A, A, &rtp(8, 1)), Err(DropReason::Keyless));
    assert_eq!(pass(&mut session, 1, Side::B, B, &rtp(8, 1)), Err(DropReason::Keyless));
    session.handle_update(at(2), update(Side::A, protection));
    assert_eq!(pass(&mut session, 3, Side::A, A, &rtp(8, 2)), Err(DropReason::Forged));
    assert_eq!(pass(&mut session, 3, Side::A, A, &RECEIVER_REPORT), Err(DropReason::Malformed));
    let sealed = phone.seal(&rtp(8, 3));
    assert_eq!(pass(&mut session, 4, Side::A, A, &sealed), Ok(rtp(8, 3)));
    assert_eq!(pass(&mut session, 4, Side::A, A, &sealed), Err(DropReason::Repeated));
    let a = session.stats(at(0)).side(Side::A).expect("one stream").clone();
    assert_eq!((a.packets, a.dropped.of(DropReason::Forged), a.dropped.of(DropReason::Repeated)), (1, 1, 1));
    // An end-to-end encrypted packet cannot be forwarded to a side that uses our keys.
    session.handle_update(at(5), update(Side::B, SrtpProtection::Passed));
    assert_eq!(pass(&mut session, 6, Side::B, B, &rtp(8, 2)), Err(DropReason::Keyless));
}

#[test]
fn nat_keepalives_need_no_keys() {
    let protection = protected(Suite::AeadAes128Gcm, 1);
    let (mut phone, mut session) = (Phone::new(&protection), session(protection, SrtpProtection::Clear));
    session.expect([address(OTHER_ADDRESS).ip(), address(B).ip()]);
    assert_eq!(
        pass(&mut session, 1, Side::A, OTHER_ADDRESS, b"\r\n"),
        Err(DropReason::Malformed),
        "it goes no further"
    );
    let to = |session: &mut Session| match session.handle_packet(
        at(2),
        Side::B,
        0,
        Component::Rtp,
        address(B),
        &rtp(8, 1),
    ) {
        PacketVerdict::Forward { to, .. } => Some(to),
        PacketVerdict::Drop(_) => None,
    };
    assert_eq!(to(&mut session), Some(address(OTHER_ADDRESS)), "and tells where the party is");
    // One authenticated packet outweighs two unauthenticated ones.
    let elsewhere = "203.0.113.99:1234";
    assert_eq!(pass(&mut session, 3, Side::A, elsewhere, &phone.seal(&rtp(8, 1))), Ok(rtp(8, 1)));
    assert_eq!(to(&mut session), Some(address(elsewhere)));
}

#[test]
fn packets_under_the_former_keys_may_come_late() {
    let former = protected(Suite::AeadAes128Gcm, 1);
    let next = protected(Suite::AesCm128HmacSha1_80, 11);
    let (mut old, mut new) = (Phone::new(&former), Phone::new(&next));
    let mut session = session(former, SrtpProtection::Clear);
    assert_eq!(pass(&mut session, 1, Side::A, A, &old.seal(&rtp(8, 1))), Ok(rtp(8, 1)));
    session.handle_update(at(1_000), update(Side::A, next));
    assert_eq!(pass(&mut session, 1_001, Side::A, A, &old.seal(&rtp(8, 2))), Ok(rtp(8, 2)));
    assert_eq!(pass(&mut session, 1_020, Side::A, A, &new.seal(&rtp(8, 3))), Ok(rtp(8, 3)));
    assert_eq!(pass(&mut session, 4_001, Side::A, A, &old.seal(&rtp(8, 4))), Err(DropReason::Forged));
    let sealed = pass(&mut session, 4_002, Side::B, B, &rtp(8, 1)).expect("forwarded");
    assert_eq!(new.open(&sealed), rtp(8, 1));
}

#[test]
fn another_node_goes_on_with_the_keys_of_a_call() {
    let protection = protected(Suite::AesCm128HmacSha1_80, 1);
    let (mut phone, mut first) = (Phone::new(&protection), session(protection.clone(), SrtpProtection::Clear));
    assert_eq!(first.poll_progress(at(60_000)), None, "nothing has passed");
    for sequence in 65_500..=65_535 {
        assert!(pass(&mut first, 60_000, Side::A, A, &phone.seal(&rtp(8, sequence))).is_ok());
        phone.open(&pass(&mut first, 60_000, Side::B, B, &rtp(8, sequence)).expect("forwarded"));
    }
    let Some(SessionEvent::Progress { side: Side::A, stream: 0, progress }) = first.poll_progress(at(64_000)) else {
        panic!("it is told soon after the first packets");
    };
    assert_eq!(first.poll_progress(at(64_000)), None, "once");
    assert!(first.poll_progress(at(364_000)).is_some(), "and again after a while");

    // The other node has a clock of its own; the sequence numbers have begun again meanwhile.
    let mut next = Session::new(at(7), 1, Duration::from_secs(60));
    next.introduce(at(7), Wall(TODAY.0 + 70_000), None);
    next.handle_update(
        at(7),
        StreamSdpUpdate { progress: Some(Arc::from(progress)), resumes: true, ..update(Side::A, protection) },
    );
    next.handle_update(at(7), update(Side::B, SrtpProtection::Clear));
    for sequence in 250..260 {
        assert_eq!(pass(&mut next, 8, Side::A, A, &phone.seal(&rtp(8, sequence))), Ok(rtp(8, sequence)));
        let sealed = pass(&mut next, 8, Side::B, B, &rtp(8, sequence)).expect("forwarded");
        assert_eq!(phone.open(&sealed)[12..], rtp(8, sequence)[12..]);
    }
}

/// Sends packets from side B, and returns how many of them the phone on side A gets. The phone's replay check fails the
/// test if an SSRC and index come twice.
fn play(session: &mut Session, phone: &mut Phone, sequences: impl IntoIterator<Item = u16>) -> usize {
    let sent = sequences.into_iter().filter_map(|sequence| pass(session, 10, Side::B, B, &rtp(8, sequence)).ok());
    sent.map(|sealed| assert_eq!(phone.open(&sealed)[12..], [0x55; 160])).count()
}

/// The session of a node that takes the call over `ms` after [`TODAY`].
fn take_over(protection: &SrtpProtection, progress: Option<Arc<[IndexSnapshot; 2]>>, ms: u64) -> Session {
    let mut next = Session::new(at(7), 1, Duration::from_secs(60));
    next.introduce(at(7), Wall(TODAY.0 + ms), None);
    next.handle_update(at(7), StreamSdpUpdate { progress, resumes: true, ..update(Side::A, protection.clone()) });
    next.handle_update(at(7), StreamSdpUpdate { resumes: true, ..update(Side::B, SrtpProtection::Clear) });
    next
}

#[test]
fn no_index_is_reused_over_several_takeovers_whatever_the_checkpoint_has() {
    for has_progress in [true, false] {
        let protection = protected(Suite::AeadAes128Gcm, 1);
        let (mut phone, mut session) = (Phone::new(&protection), session(protection.clone(), SrtpProtection::Clear));
        play(&mut session, &mut phone, 900..910);
        let Some(SessionEvent::Progress { progress, .. }) = session.poll_progress(at(4_000)) else {
            panic!("progress")
        };
        let progress = has_progress.then(|| Arc::from(progress));
        play(&mut session, &mut phone, 910..1_200);
        // The sender restarts its sequence at each takeover, and every node starts from the same checkpoint.
        for (takeover, first) in [(1, 20), (2, 20), (3, 950), (4, 65_500)] {
            let report = pass(&mut session, 10, Side::B, B, &RECEIVER_REPORT).expect("forwarded");
            phone.open(&report);
            session = take_over(&protection, progress.clone(), 4_000 + takeover);
            assert_eq!(play(&mut session, &mut phone, (0..100).map(|n: u16| n.wrapping_add(first))), 100);
        }
    }
}

#[test]
fn no_index_is_reused_when_a_key_comes_back() {
    let protection = protected(Suite::AesCm128HmacSha1_80, 1);
    let (mut phone, mut session) = (Phone::new(&protection), session(protection.clone(), SrtpProtection::Clear));
    for between in
        [SrtpProtection::Awaited, SrtpProtection::Clear, protected(Suite::AeadAes256Gcm, 5), SrtpProtection::Awaited]
    {
        assert_eq!(play(&mut session, &mut phone, 300..350), 50);
        session.handle_update(at(10), update(Side::A, between));
        session.handle_update(at(10), update(Side::A, protection.clone()));
    }
}

#[test]
fn rtcp_matches_a_replaced_ssrc_in_both_directions() {
    let protection = protected(Suite::AesCm128HmacSha1_80, 1);
    let (mut phone, mut session) = (Phone::new(&protection), take_over(&protection, None, 1));
    let ssrc = pass(&mut session, 10, Side::B, B, &rtp(8, 1)).expect("forwarded")[8..12].to_vec();
    assert_ne!(ssrc, [0, 0, 0, 7]);
    let with_name = |ssrc: &[u8]| [&RECEIVER_REPORT[..4], ssrc, &[0x81, 202, 0, 2], ssrc, &[1, 1, b'x', 0]].concat();
    let sealed = pass(&mut session, 10, Side::B, B, &with_name(&[0, 0, 0, 7])).expect("forwarded");
    assert_eq!(phone.open(&sealed), with_name(&ssrc));
    let about = |ssrc: &[u8]| [&[0x81, 201, 0, 7, 0, 0, 0, 9], ssrc, &[0; 20]].concat();
    assert_eq!(pass(&mut session, 11, Side::A, A, &phone.seal(&about(&ssrc))), Ok(about(&[0, 0, 0, 7])));
}

/// Three roll-overs in few packets.
fn leaps() -> impl Iterator<Item = u16> {
    (0..10_u16).map(|n| n.wrapping_mul(22_000))
}

#[test]
fn a_new_key_of_the_phone_works_whether_it_keeps_or_resets_its_roll_over_counters() {
    for keeps in [true, false] {
        let suite = Suite::AesCm128HmacSha1_80;
        let (mut phone, mut session) =
            (Phone::new(&protected(suite, 1)), session(protected(suite, 1), SrtpProtection::Clear));
        play(&mut session, &mut phone, leaps());
        assert!(leaps().all(|sequence| pass(&mut session, 10, Side::A, A, &phone.seal(&rtp(8, sequence))).is_ok()));
        let rekeyed = SrtpProtection::Keys { ours: keys(suite, 1), theirs: keys(suite, 9) };
        session.handle_update(at(10), update(Side::A, rekeyed.clone()));
        let mut next = Phone::new(&rekeyed);
        if keeps {
            leaps().for_each(|sequence| drop(next.seal(&rtp(8, sequence))));
            next.unprotector = phone.unprotector;
        }
        assert_eq!(pass(&mut session, 10, Side::A, A, &next.seal(&rtp(8, 1_400))), Ok(rtp(8, 1_400)), "{keeps}");
        assert_eq!(play(&mut session, &mut next, 1_400..1_410), 10);
        let sealed = pass(&mut session, 10, Side::B, B, &rtp(8, 1_410)).expect("forwarded");
        assert_ne!(sealed[8..12], [0, 0, 0, 7]);
    }
}

#[test]
fn a_phone_that_resets_its_counters_under_the_same_key_gets_a_new_ssrc() {
    let protection = protected(Suite::AeadAes128Gcm, 1);
    let (mut phone, mut session) = (Phone::new(&protection), session(protection.clone(), SrtpProtection::Clear));
    play(&mut session, &mut phone, leaps());
    assert!(leaps().all(|sequence| pass(&mut session, 10, Side::A, A, &phone.seal(&rtp(8, sequence))).is_ok()));
    session.handle_update(at(10), update(Side::A, protection.clone()));
    let mut phone = Phone::new(&protection);
    assert_eq!(pass(&mut session, 10, Side::A, A, &phone.seal(&rtp(8, 1_400))), Ok(rtp(8, 1_400)));
    session.poll_progress(at(1_000));
    assert_eq!(play(&mut session, &mut phone, 1_400..1_410), 10);
}

#[test]
fn a_late_stream_is_reported_soon_too() {
    let protection = protected(Suite::AesCm128HmacSha1_80, 1);
    let (mut phone, mut session) = (Phone::new(&protection), session(protection, SrtpProtection::Clear));
    assert!(pass(&mut session, 1, Side::A, A, &phone.seal(&rtp(8, 1))).is_ok());
    assert!(session.poll_progress(at(4_000)).is_some());
    // The callee has sent nothing so far, or an announcement is replaced by a person.
    assert!(pass(&mut session, 10_000, Side::B, B, &rtp(8, 65_000)).is_ok());
    assert_eq!(session.poll_progress(at(10_001)), None, "its numbers are not known yet");
    assert!(session.poll_progress(at(13_001)).is_some());
    assert_eq!(session.poll_progress(at(20_000)), None, "once");
}

fn party() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    socket.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    socket
}

fn hear(party: &UdpSocket) -> Vec<u8> {
    let mut buffer = [0; 2048];
    let length = party.recv(&mut buffer).expect("relayed");
    buffer[..length].to_vec()
}

/// Side A multiplexes RTCP with RTP and side B does not. The tap receives the reports decrypted.
#[test]
fn srtp_works_on_sockets_and_tapped_rtcp_is_decrypted() {
    let mut options = Options::new(vec![Ipv4Addr::new(127, 0, 7, 30).into()], 30000..=30099);
    options.workers = 1;
    let relay = StandaloneRelay::start(options).expect("started");
    let (sender, copies) = channel();
    let tap = move |rtcp: RtcpPacket<'_>| sender.send(rtcp.packet.to_vec()).expect("the test listens");
    let port = PortRequest { peer: Ipv4Addr::LOCALHOST.into(), held: None };
    let call = relay.handle().allocate_for(&[[port; 2]], Box::new(|_| {}), Some(Box::new(tap))).expect("ports");
    let (parties, reports) = ([party(), party()], party());
    let both = [protected(Suite::AeadAes256Gcm, 1), protected(Suite::AesCm128HmacSha1_80, 11)];
    let mut phones = both.each_ref().map(Phone::new);
    for (side, protection) in Side::BOTH.into_iter().zip(both) {
        let remote = parties[side.index()].local_addr().expect("bound");
        let rtcp = (side == Side::B).then(|| reports.local_addr().expect("bound"));
        let update = StreamSdpUpdate {
            protection,
            rtcp,
            rtcp_mux: side == Side::A,
            ..StreamSdpUpdate::new(0, side, Some(remote))
        };
        relay.handle().update(call.id, update).expect("queued");
    }
    let local = call.local[0];
    for n in 1..20 {
        for from in Side::BOTH {
            let sealed = phones[from.index()].seal(&rtp(0, n));
            parties[from.index()].send_to(&sealed, local[from.index()]).expect("sent");
            let heard = hear(&parties[from.other().index()]);
            assert_eq!(phones[from.other().index()].open(&heard), rtp(0, n));
        }
    }
    parties[0].send_to(&phones[0].seal(&RECEIVER_REPORT), local[0]).expect("sent");
    assert_eq!(phones[1].open(&hear(&reports)), RECEIVER_REPORT);
    assert_eq!(copies.recv_timeout(Duration::from_secs(10)).as_deref(), Ok(&RECEIVER_REPORT[..]));
    let beside = SocketAddr::new(local[1].ip(), local[1].port() + 1);
    reports.send_to(&phones[1].seal(&RECEIVER_REPORT), beside).expect("sent");
    assert_eq!(phones[0].open(&hear(&parties[0])), RECEIVER_REPORT);
    // The longest packet that is taken can still be sealed.
    let long = [&rtp(0, 30)[..], &[7; 1859]].concat();
    let sealed = phones[1].seal(&long);
    assert_eq!(sealed.len(), 2041);
    parties[1].send_to(&sealed, local[1]).expect("sent");
    assert_eq!(phones[0].open(&hear(&parties[0])).len(), 2031);
}
