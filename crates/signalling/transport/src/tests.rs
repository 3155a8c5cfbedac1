//! Real sockets on the loopback, and an inbox that remembers.

mod backlog;
mod secure;
mod trust;
mod websocket;

use super::*;
use ractor::ActorRef;
use std::time::Duration;
use supervise::{StatusRequest, Supervisor};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio::time::timeout;

const TEST_TIMEOUT: Duration = Duration::from_secs(10);

struct Memory {
    /// The expected certificate names of outgoing TLS connections.
    names: Vec<Box<str>>,
    received: mpsc::UnboundedSender<(Bytes, Flow)>,
    unreachable: mpsc::UnboundedSender<DeliveryFailureToken>,
}

impl IncomingMessageHandler for Memory {
    fn receive(&self, bytes: &[u8], flow: Flow, _: DispatchMode, _: std::time::Duration) {
        let _ = self.received.send((Bytes::copy_from_slice(bytes), flow));
    }

    fn unreachable(&self, sender: DeliveryFailureToken, _: Option<TlsFault>) {
        let _ = self.unreachable.send(sender);
    }

    fn names_of(&self, _: SocketAddr) -> Pin<Box<dyn Future<Output = Vec<Box<str>>> + Send + '_>> {
        Box::pin(std::future::ready(self.names.clone()))
    }
}

/// Running transports and the messages that their inbox received.
struct Bench {
    transports: Arc<Transports>,
    received: mpsc::UnboundedReceiver<(Bytes, Flow)>,
    unreachable: mpsc::UnboundedReceiver<DeliveryFailureToken>,
    root: ActorRef<StatusRequest>,
}

impl Bench {
    async fn start(limits: ConnectionLimits, timeouts: Timeouts) -> Self {
        let at = "127.0.61.1:0".parse().expect("an address");
        let options = ListenerOptions { udp: vec![at], tcp: vec![at], workers: 1, ..ListenerOptions::default() };
        Self::with(options, limits, timeouts, Vec::new()).await
    }

    async fn with(
        options: ListenerOptions,
        limits: ConnectionLimits,
        timeouts: Timeouts,
        names: Vec<Box<str>>,
    ) -> Self {
        let transports =
            Arc::into_inner(Transports::bind(options, &OsUdpSocketFactory).expect("ports")).expect("nobody else's");
        let transports = Arc::new(Transports { limits, timeouts, ..transports });
        let (received, unreachable) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let inbox: Arc<dyn IncomingMessageHandler> =
            Arc::new(Memory { names, received: received.0, unreachable: unreachable.0 });
        let (root, _) = Actor::spawn(None, Supervisor, plan(&transports, &inbox)).await.expect("starts");
        Self { transports, received: received.1, unreachable: unreachable.1, root }
    }

    async fn usual() -> Self {
        Self::start(ConnectionLimits::default(), Timeouts::default()).await
    }

    fn local(&self, transport: Transport) -> SocketAddr {
        let locals = self.transports.locals();
        locals.iter().find(|local| local.0 == transport).expect("listens").1
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.local(Transport::Tcp)).await.expect("connects")
    }

    async fn next(&mut self) -> (Bytes, Flow) {
        timeout(TEST_TIMEOUT, self.received.recv()).await.expect("in time").expect("open")
    }

    fn outbound(&self, remote: SocketAddr) -> Flow {
        Flow::new(Transport::Tcp, self.local(Transport::Tcp), remote)
    }

    async fn stop(self) {
        self.root.stop_and_wait(None, None).await.expect("stops");
    }
}

fn message(body: &str) -> Vec<u8> {
    let head = "OPTIONS sip:a@b SIP/2.0\r\nVia: SIP/2.0/TCP b;branch=z9hG4bK1\r\nContent-Length: ";
    format!("{head}{}\r\n\r\n{body}", body.len()).into_bytes()
}

const fn sender(mark: u32) -> DeliveryFailureToken {
    DeliveryFailureToken { who: 9 << 100, mark }
}

async fn closes(peer: &mut TcpStream) -> bool {
    let mut rest = Vec::new();
    timeout(TEST_TIMEOUT, peer.read_to_end(&mut rest)).await.is_ok()
}

#[tokio::test]
async fn messages_are_framed_however_they_are_cut() {
    let mut bench = Bench::usual().await;
    let mut peer = bench.connect().await;
    peer.set_nodelay(true).expect("a socket");
    let (first, second) = (message("hello"), message(""));
    let both = [first.clone(), second.clone()].concat();
    for piece in both.chunks(7) {
        peer.write_all(piece).await.expect("writes");
        tokio::task::yield_now().await;
    }
    assert_eq!(bench.next().await.0, first);
    let (bytes, flow) = bench.next().await;
    assert_eq!(bytes, second);
    assert_eq!((flow.transport, flow.remote), (Transport::Tcp, peer.local_addr().expect("bound")));
    // In one piece as well.
    peer.write_all(&both).await.expect("writes");
    assert_eq!((bench.next().await.0, bench.next().await.0), (first.into(), second.into()));
    bench.stop().await;
}

#[tokio::test]
async fn flush_writes_the_queued_messages() {
    let mut bench = Bench::usual().await;
    let mut peer = bench.connect().await;
    peer.write_all(&message("")).await.expect("writes");
    let (_, flow) = bench.next().await;
    assert_eq!(bench.transports.send(Bytes::from_static(b"ACK"), &flow, None), SendOutcome::Handed);
    bench.transports.flush().await;
    // A blocking read stops the only thread, so the connection cannot write any later.
    let mut peer = peer.into_std().expect("a socket");
    peer.set_nonblocking(false).and_then(|()| peer.set_read_timeout(Some(TEST_TIMEOUT))).expect("a socket");
    std::io::Read::read_exact(&mut peer, &mut [0; 3]).expect("the message was written");
    bench.stop().await;
}

#[tokio::test]
async fn a_response_goes_back_over_the_connection_of_its_request() {
    let mut bench = Bench::usual().await;
    let mut peer = bench.connect().await;
    peer.write_all(&message("")).await.expect("writes");
    let (_, flow) = bench.next().await;
    assert_eq!(bench.transports.send(Bytes::from_static(b"answer"), &flow, Some(sender(1))), SendOutcome::Handed);
    let mut got = [0; 6];
    timeout(TEST_TIMEOUT, peer.read_exact(&mut got)).await.expect("in time").expect("reads");
    assert_eq!(&got, b"answer");
    assert_eq!(bench.transports.connections.count(flow.remote.ip()).0, 1, "no second connection");
    bench.stop().await;
}

#[tokio::test]
async fn we_connect_from_the_address_that_we_listen_on_and_once_only() {
    let mut bench = Bench::usual().await;
    let listener = TcpListener::bind("127.0.61.2:0").await.expect("a port");
    let flow = bench.outbound(listener.local_addr().expect("bound"));
    for text in ["one,", "two,", "three"] {
        assert_eq!(
            bench.transports.send(Bytes::from_static(text.as_bytes()), &flow, Some(sender(1))),
            SendOutcome::Handed
        );
    }
    let (mut peer, from) = timeout(TEST_TIMEOUT, listener.accept()).await.expect("in time").expect("accepts");
    assert_eq!(from.ip(), bench.local(Transport::Tcp).ip());
    let mut got = [0; 13];
    timeout(TEST_TIMEOUT, peer.read_exact(&mut got)).await.expect("in time").expect("reads");
    assert_eq!(&got, b"one,two,three", "in their order");
    // Messages that the peer sends over it are delivered to us.
    peer.write_all(&message("")).await.expect("writes");
    assert_eq!(bench.next().await.1.remote, flow.remote);
    assert_eq!(bench.transports.connections.count(flow.remote.ip()).0, 1);
    bench.stop().await;
}

#[tokio::test]
async fn undeliverable_message_is_reported_to_its_sender() {
    let mut bench = Bench::usual().await;
    let listener = TcpListener::bind("127.0.61.2:0").await.expect("a port");
    let flow = bench.outbound(listener.local_addr().expect("bound"));
    drop(listener);
    assert_eq!(bench.transports.send(Bytes::from_static(b"x"), &flow, Some(sender(7))), SendOutcome::Handed);
    let reported = timeout(TEST_TIMEOUT, bench.unreachable.recv()).await.expect("in time");
    assert_eq!(reported, Some(sender(7)));
    // A transport that we do not speak is refused at once.
    let tls = Flow { transport: Transport::Tls, ..flow };
    assert_eq!(bench.transports.send(Bytes::from_static(b"x"), &tls, Some(sender(8))), SendOutcome::Unreachable);
    bench.stop().await;
}

#[tokio::test]
async fn unresponsive_connection_is_replaced() {
    let timeouts = Timeouts { answer: Duration::from_secs(1), ..Timeouts::default() };
    let bench = Bench::start(ConnectionLimits::default(), timeouts).await;
    let listener = TcpListener::bind("127.0.61.2:0").await.expect("a port");
    let flow = bench.outbound(listener.local_addr().expect("bound"));
    let ask = || bench.transports.send(message("").into(), &flow, None);
    assert_eq!(ask(), SendOutcome::Handed);
    let (mut forgotten, _) = timeout(TEST_TIMEOUT, listener.accept()).await.expect("in time").expect("accepts");
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    let (mut next, _) = loop {
        assert!(tokio::time::Instant::now() < deadline, "every request goes into the silence");
        assert_eq!(ask(), SendOutcome::Handed);
        if let Ok(accepted) = timeout(Duration::from_millis(20), listener.accept()).await {
            break accepted.expect("accepts");
        }
    };
    assert!(closes(&mut forgotten).await);
    // Any traffic keeps the connection open.
    for _ in 0..10 {
        let mut got = vec![0; message("").len()];
        timeout(TEST_TIMEOUT, next.read_exact(&mut got)).await.expect("over the same one").expect("reads");
        next.write_all(b"\r\n").await.expect("writes");
        tokio::time::sleep(timeouts.answer / 8).await;
        assert_eq!(ask(), SendOutcome::Handed);
    }
    bench.stop().await;
}

#[tokio::test]
async fn senders_waiting_on_a_broken_connection_are_notified() {
    let mut bench = Bench::usual().await;
    let listener = TcpListener::bind("127.0.61.2:0").await.expect("a port");
    let flow = bench.outbound(listener.local_addr().expect("bound"));
    assert_eq!(bench.transports.send(message("").into(), &flow, Some(sender(7))), SendOutcome::Handed);
    let (mut peer, _) = timeout(TEST_TIMEOUT, listener.accept()).await.expect("in time").expect("accepts");
    let mut got = vec![0; message("").len()];
    timeout(TEST_TIMEOUT, peer.read_exact(&mut got)).await.expect("in time").expect("reads");
    socket2::SockRef::from(&peer).set_linger(Some(Duration::ZERO)).expect("a socket");
    drop(peer);
    assert_eq!(timeout(TEST_TIMEOUT, bench.unreachable.recv()).await.expect("in time"), Some(sender(7)));
    bench.stop().await;
}

#[tokio::test]
async fn a_peer_that_does_not_read_holds_up_no_other() {
    let mut bench = Bench::usual().await;
    let mut slow = bench.connect().await;
    slow.write_all(&message("slow")).await.expect("writes");
    let (_, to_slow) = bench.next().await;
    // More than the kernel's buffers and the queue of the connection take.
    let big = Bytes::from(vec![b'x'; 64 * 1024]);
    let refused = (0..2 * WRITE_QUEUE_CAPACITY)
        .filter(|_| bench.transports.send(big.clone(), &to_slow, Some(sender(1))) != SendOutcome::Handed)
        .count();
    assert!(refused > 0, "the queue of one connection is bounded");
    let mut quick = bench.connect().await;
    quick.write_all(&message("quick")).await.expect("writes");
    let (_, to_quick) = bench.next().await;
    assert_eq!(bench.transports.send(Bytes::from_static(b"answer"), &to_quick, Some(sender(2))), SendOutcome::Handed);
    let mut got = [0; 6];
    timeout(TEST_TIMEOUT, quick.read_exact(&mut got)).await.expect("in time").expect("reads");
    bench.stop().await;
}

#[tokio::test]
async fn one_source_cannot_take_every_connection() {
    let mut bench = Bench::start(ConnectionLimits { connections: 3, of_source: 2 }, Timeouts::default()).await;
    let mut kept = Vec::new();
    for _ in 0..2 {
        let mut peer = bench.connect().await;
        peer.write_all(&message("")).await.expect("writes");
        bench.next().await;
        kept.push(peer);
    }
    let mut third = bench.connect().await;
    assert!(closes(&mut third).await, "too many from one address");
    let from = |ip: [u8; 4]| {
        let to = bench.local(Transport::Tcp);
        async move {
            let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
            socket.bind((ip, 0).into()).expect("binds");
            socket.connect(to).await.expect("connects")
        }
    };
    let mut other = from([127, 0, 61, 7]).await;
    let mut full = from([127, 0, 61, 8]).await;
    other.write_all(&message("")).await.expect("writes");
    assert_eq!(bench.next().await.1.remote.ip(), IpAddr::from([127, 0, 61, 7]));
    assert!(closes(&mut full).await, "too many in all");
    // A place is free again when a peer leaves.
    kept.clear();
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    while bench.transports.connections.count([127, 0, 0, 1].into()).0 > 1 {
        assert!(tokio::time::Instant::now() < deadline, "connections are never forgotten");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut again = bench.connect().await;
    again.write_all(&message("")).await.expect("writes");
    bench.next().await;
    bench.stop().await;
}

#[tokio::test]
async fn inbound_connection_flood_does_not_block_connections_to_carriers() {
    let mut bench = Bench::start(ConnectionLimits { connections: 1, of_source: 1 }, Timeouts::default()).await;
    let mut stranger = bench.connect().await;
    stranger.write_all(&message("")).await.expect("writes");
    bench.next().await;
    let carrier = TcpListener::bind("127.0.61.2:0").await.expect("a port");
    let to = bench.outbound(carrier.local_addr().expect("bound"));
    assert_eq!(bench.transports.send(message("").into(), &to, Some(sender(7))), SendOutcome::Handed);
    timeout(TEST_TIMEOUT, carrier.accept()).await.expect("it is called").expect("accepts");
    bench.stop().await;
}

#[tokio::test]
async fn addresses_of_one_ipv6_network_share_a_connection_limit() {
    let bench = Bench::usual().await;
    let inbox: Arc<dyn IncomingMessageHandler> = Arc::new(Memory {
        names: Vec::new(),
        received: mpsc::unbounded_channel().0,
        unreachable: mpsc::unbounded_channel().0,
    });
    let connections = &bench.transports.connections;
    for (number, last) in (1..).zip(["1::1", "1:9:9:9:9", "2::1"]) {
        let remote = format!("[2001:db8:0:{last}]:5060").parse().expect("an address");
        let flow = Flow { connection: number, ..bench.outbound(remote) };
        let silence = Arc::new(silence::SilentConnectionMonitor::new(TEST_TIMEOUT));
        let shared = connection::SharedConnectionState { silence, pending: Arc::default(), names: Arc::default() };
        let (transports, inbox) = (Arc::clone(&bench.transports), Arc::clone(&inbox));
        let arguments = connection::ConnectionArgs { flow, transports, inbox, shared: shared.clone() };
        let (actor, _) = Actor::spawn(None, connection::ConnectionActor, arguments).await.expect("starts");
        connections.add(flow, actor, shared, false);
    }
    let of = |source: &str| connections.count(source.parse().expect("an address"));
    assert_eq!([of("2001:db8:0:1::7"), of("2001:db8:0:2::7"), of("2001:db8:0:3::7")], [(3, 2), (3, 1), (3, 0)]);
    bench.stop().await;
}

#[tokio::test]
async fn keepalive_flood_fills_no_queue() {
    const KEEPALIVE_COUNT: usize = 100_000;
    let mut bench = Bench::usual().await;
    let mut peer = bench.connect().await;
    peer.write_all(&b"\r\n\r\n".repeat(KEEPALIVE_COUNT)).await.expect("writes");
    peer.write_all(&message("")).await.expect("writes");
    bench.next().await;
    peer.shutdown().await.expect("it has said all");
    let mut answers = Vec::new();
    timeout(TEST_TIMEOUT, peer.read_to_end(&mut answers)).await.expect("in time").expect("reads");
    assert!(!answers.is_empty() && answers.len() < KEEPALIVE_COUNT / 4, "{} bytes", answers.len());
    bench.stop().await;
}

#[tokio::test]
async fn a_double_line_end_is_answered_with_one() {
    let bench = Bench::usual().await;
    let mut peer = bench.connect().await;
    peer.write_all(b"\r\n\r\n").await.expect("writes");
    let mut got = [0; 2];
    timeout(TEST_TIMEOUT, peer.read_exact(&mut got)).await.expect("in time").expect("reads");
    assert_eq!(&got, b"\r\n");
    bench.stop().await;
}

#[tokio::test]
async fn partial_message_times_out_sooner_than_an_idle_connection() {
    let timeouts = Timeouts { message: Duration::from_millis(300), ..Timeouts::default() };
    let mut bench = Bench::start(ConnectionLimits::default(), timeouts).await;
    let (mut quiet, mut half, mut trickle) = (bench.connect().await, bench.connect().await, bench.connect().await);
    let whole = message("0123456789");
    quiet.write_all(&whole).await.expect("writes");
    bench.next().await;
    half.write_all(&whole[..20]).await.expect("writes");
    assert!(closes(&mut half).await);
    // A byte now and then buys no time.
    let mut bytes = whole.chunks(1);
    while trickle.write_all(bytes.next().expect("closed before the message is complete")).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    quiet.write_all(&whole).await.expect("still open");
    assert_eq!(bench.next().await.0, whole);
    bench.stop().await;
}

#[tokio::test]
async fn a_stream_without_lengths_is_closed() {
    let bench = Bench::usual().await;
    let mut peer = bench.connect().await;
    peer.write_all(b"OPTIONS sip:a@b SIP/2.0\r\nVia: x\r\n\r\n").await.expect("writes");
    assert!(closes(&mut peer).await);
    bench.stop().await;
}

#[tokio::test]
async fn datagrams_come_in_and_go_out_by_the_listener_s_own_port() {
    let mut bench = Bench::usual().await;
    let peer = UdpSocket::bind("127.0.61.3:0").await.expect("a port");
    let to = bench.local(Transport::Udp);
    peer.send_to(b"question", to).await.expect("sends");
    let (bytes, flow) = bench.next().await;
    assert_eq!((&*bytes, flow.remote), (&b"question"[..], peer.local_addr().expect("bound")));
    assert_eq!(bench.transports.send(Bytes::from_static(b"answer"), &flow, None), SendOutcome::Handed);
    let mut got = [0; 16];
    let (length, from) = timeout(TEST_TIMEOUT, peer.recv_from(&mut got)).await.expect("in time").expect("reads");
    assert_eq!((&got[..length], from), (&b"answer"[..], to));
    bench.stop().await;
}

/// Rounds that follow closely rest between them; whatever comes before, during and after a rest is read all the same.
#[tokio::test]
async fn no_datagram_waits_for_the_next_one_however_close_they_follow() {
    let mut bench = Bench::usual().await;
    let peer = std::net::UdpSocket::bind("127.0.61.4:0").expect("a port");
    let to = bench.local(Transport::Udp);
    let mut sent = 0_u32;
    for burst in [1, 1, 2, 200, 1, 3, 1] {
        for gap in [0, 150, 300, 500, 900, 2_000].map(Duration::from_micros) {
            for _ in 0..burst {
                peer.send_to(&sent.to_be_bytes(), to).expect("sends");
                sent += 1;
            }
            tokio::task::spawn_blocking(move || std::thread::sleep(gap)).await.expect("waits");
        }
        // Then silence: the last one may not wait for a successor.
        while sent > 0 {
            bench.next().await;
            sent -= 1;
        }
    }
    bench.stop().await;
}

#[tokio::test]
async fn wildcard_socket_replies_from_the_contacted_address() {
    for (any, asked, peer) in [("0.0.0.0:0", "127.0.61.9", "127.0.61.5:0"), ("[::]:0", "::1", "[::1]:0")] {
        let options =
            ListenerOptions { udp: vec![any.parse().expect("an address")], workers: 2, ..ListenerOptions::default() };
        let transports = Transports::bind(options, &OsUdpSocketFactory).expect("binds");
        let (received, mut inbox) = mpsc::unbounded_channel();
        let memory: Arc<dyn IncomingMessageHandler> =
            Arc::new(Memory { names: Vec::new(), received, unreachable: mpsc::unbounded_channel().0 });
        let (root, _) = Actor::spawn(None, Supervisor, plan(&transports, &memory)).await.expect("starts");
        let at = SocketAddr::new(asked.parse().expect("an address"), transports.locals()[0].1.port());
        let peer = UdpSocket::bind(peer).await.expect("a port");
        peer.send_to(b"question", at).await.expect("sends");
        let (_, flow) = timeout(TEST_TIMEOUT, inbox.recv()).await.expect("in time").expect("open");
        assert_eq!((flow.local, flow.remote), (at, peer.local_addr().expect("bound")));
        assert_eq!(transports.send(Bytes::from_static(b"answer"), &flow, None), SendOutcome::Handed);
        let mut got = [0; 16];
        let (_, from) = timeout(TEST_TIMEOUT, peer.recv_from(&mut got)).await.expect("in time").expect("reads");
        assert_eq!(from, at);
        // A call that came from another node knows an address that is none of this one's.
        let foreign = Flow { local: SocketAddr::new([192, 0, 2, 1].into(), at.port()), ..flow };
        let foreign = if at.is_ipv4() { foreign } else { flow };
        assert_eq!(transports.send(Bytes::from_static(b"again"), &foreign, None), SendOutcome::Handed);
        timeout(TEST_TIMEOUT, peer.recv_from(&mut got)).await.expect("in time").expect("reads");
        root.stop_and_wait(None, None).await.expect("stops");
    }
}

#[tokio::test]
async fn peers_get_the_advertised_address_of_their_own_family() {
    let [four, six] = ["127.0.61.1:0", "[::1]:0"].map(|at| at.parse::<SocketAddr>().expect("an address"));
    let reported = |advertise: &[&str]| {
        let advertise = advertise.iter().map(|ip| ip.parse().expect("an address")).collect();
        let options = ListenerOptions { udp: vec![four, six], advertise, workers: 1, ..ListenerOptions::default() };
        let transports = Transports::bind(options, &OsUdpSocketFactory).expect("binds");
        transports.locals().iter().map(|local| local.2.ip().to_string()).collect::<Vec<_>>()
    };
    assert_eq!(reported(&["203.0.113.1"]), ["203.0.113.1", "::1"]);
    assert_eq!(reported(&["2001:db8::1", "203.0.113.1"]), ["203.0.113.1", "2001:db8::1"]);
}
