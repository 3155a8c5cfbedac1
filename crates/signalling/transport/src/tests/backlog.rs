//! More messages than a read loop can take at once.

use super::*;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Returns every message to its sender, in a batch if it has waited.
struct Echo {
    transports: Arc<Transports>,
    batched: AtomicUsize,
}

impl IncomingMessageHandler for Echo {
    fn receive(&self, bytes: &[u8], flow: Flow, _: DispatchMode, waited: Duration) {
        if waited.is_zero() {
            self.transports.send(Bytes::copy_from_slice(bytes), &flow, None);
        } else {
            self.batched.fetch_add(1, Relaxed);
            self.transports.send_batched(Bytes::copy_from_slice(bytes), &flow);
        }
    }

    fn unreachable(&self, _: DeliveryFailureToken, _: Option<TlsFault>) {}

    fn names_of(&self, _: SocketAddr) -> Pin<Box<dyn Future<Output = Vec<Box<str>>> + Send + '_>> {
        Box::pin(std::future::ready(Vec::new()))
    }
}

#[tokio::test]
async fn batched_responses_arrive_one_by_one_from_the_address_that_was_contacted() {
    for (bound, contacted, own) in [
        ("127.0.61.1:0", "127.0.61.1", "127.0.61.2:0"),
        ("0.0.0.0:0", "127.0.61.3", "127.0.61.2:0"),
        ("[::1]:0", "::1", "[::1]:0"),
    ] {
        let options =
            ListenerOptions { udp: vec![bound.parse().expect("an address")], workers: 1, ..ListenerOptions::default() };
        let transports = Transports::bind(options, &OsUdpSocketFactory).expect("a port");
        let node = SocketAddr::new(contacted.parse().expect("an address"), transports.locals()[0].1.port());
        // The backlog is there before the read loop starts.
        let requests: Vec<_> = (0..80).map(|nth| format!("{nth:02}{}", "x".repeat(nth % 3))).collect();
        let peers = [UdpSocket::bind(own).await.expect("a port"), UdpSocket::bind(own).await.expect("a port")];
        for request in &requests {
            for peer in &peers {
                peer.send_to(request.as_bytes(), node).await.expect("sends");
            }
        }
        let echo = Arc::new(Echo { transports: Arc::clone(&transports), batched: AtomicUsize::new(0) });
        let inbox: Arc<dyn IncomingMessageHandler> = Arc::clone(&echo) as _;
        let (root, _) = Actor::spawn(None, Supervisor, plan(&transports, &inbox)).await.expect("starts");
        for peer in &peers {
            let (mut responses, mut buffer) = (Vec::new(), [0; 1_000]);
            while responses.len() < requests.len() {
                let received = timeout(TEST_TIMEOUT, peer.recv_from(&mut buffer)).await;
                let (length, source) = received.expect("every request gets a response").expect("receives");
                assert_eq!(source, node);
                responses.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
            }
            responses.sort();
            assert_eq!(responses, requests, "{bound}");
        }
        assert!(echo.batched.load(Relaxed) > 100, "{bound}");
        root.stop_and_wait(None, None).await.expect("stops");
    }
}

#[tokio::test]
async fn a_peer_that_reads_late_gets_every_response() {
    const REQUESTS: usize = 20_000;
    let options =
        ListenerOptions { tcp: vec!["127.0.61.1:0".parse().expect("an address")], ..ListenerOptions::default() };
    let transports = Transports::bind(options, &OsUdpSocketFactory).expect("a port");
    let inbox: Arc<dyn IncomingMessageHandler> =
        Arc::new(Echo { transports: Arc::clone(&transports), batched: AtomicUsize::new(0) });
    let (root, _) = Actor::spawn(None, Supervisor, plan(&transports, &inbox)).await.expect("starts");
    let mut peer = TcpStream::connect(transports.locals()[0].1).await.expect("connects");
    // Far more than the kernel's buffers and the write queue hold.
    let requests = message(&"x".repeat(1_000)).repeat(REQUESTS);
    let (mut unsent, mut responses) = (&requests[..], vec![0; requests.len()]);
    // The peer reads nothing until the node stops taking its requests.
    while let Ok(Ok(1..)) = timeout(Duration::from_millis(200), peer.write_buf(&mut unsent)).await {}
    let (mut reader, mut writer) = peer.split();
    let both = async { tokio::try_join!(writer.write_all(unsent), reader.read_exact(&mut responses)) };
    timeout(6 * TEST_TIMEOUT, both).await.expect("no response is lost").expect("the connection stays open");
    root.stop_and_wait(None, None).await.expect("stops");
}

/// Reports how long messages on connections have waited, and keeps the UDP socket's backlog from draining.
struct Busy {
    flood: std::net::UdpSocket,
    waits: mpsc::UnboundedSender<Duration>,
    /// How many more datagrams it sends.
    left: AtomicUsize,
}

impl IncomingMessageHandler for Busy {
    fn receive(&self, _: &[u8], flow: Flow, _: DispatchMode, waited: Duration) {
        if flow.transport != Transport::Udp {
            let _ = self.waits.send(waited);
        } else if self.left.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            // A message takes 1 ms to process, and another arrives meanwhile.
            std::thread::sleep(Duration::from_millis(1));
            self.flood.send_to(b"x", flow.local).expect("sends");
        }
    }

    fn unreachable(&self, _: DeliveryFailureToken, _: Option<TlsFault>) {}

    fn names_of(&self, _: SocketAddr) -> Pin<Box<dyn Future<Output = Vec<Box<str>>> + Send + '_>> {
        Box::pin(std::future::ready(Vec::new()))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_on_a_connection_shares_the_delay_of_the_udp_sockets_while_it_lasts() {
    let (at, long) = ("127.0.61.1:0".parse().expect("an address"), Duration::from_millis(100));
    let options = ListenerOptions { udp: vec![at], tcp: vec![at], workers: 1, ..ListenerOptions::default() };
    let transports = Transports::bind(options, &OsUdpSocketFactory).expect("ports");
    let [(_, udp, _), (_, tcp, _)] = transports.locals()[..] else { panic!("two listeners") };
    let (flood, (waits, mut waited)) = (std::net::UdpSocket::bind(at).expect("a port"), mpsc::unbounded_channel());
    for _ in 0..200 {
        flood.send_to(b"x", udp).expect("sends");
    }
    let busy = Arc::new(Busy { flood, waits, left: AtomicUsize::new(10_000) });
    let inbox: Arc<dyn IncomingMessageHandler> = Arc::clone(&busy) as _;
    let (root, _) = Actor::spawn(None, Supervisor, plan(&transports, &inbox)).await.expect("starts");
    let mut peer = TcpStream::connect(tcp).await.expect("connects");
    for is_long in [true, false] {
        let seen = async {
            loop {
                peer.write_all(&message("")).await.expect("writes");
                if (waited.recv().await.expect("open") >= long) == is_long {
                    break;
                }
            }
        };
        timeout(TEST_TIMEOUT, seen).await.unwrap_or_else(|_| panic!("no request with a long delay: {is_long}"));
        busy.left.store(0, Relaxed);
    }
    root.stop_and_wait(None, None).await.expect("stops");
}
