//! A node in its own directory, and a UDP peer.

use bytes::Bytes;
use raft_store::DocumentApplyOptions;
use schema::Document;
use sip::{Message, MessageBuilder, Method, Name};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use switch::transport::tls::Certificates;
use switch::{Node, NodeOptions, transport};
use tempfile::TempDir;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout};

/// The timeout for any expected event.
pub(crate) const EVENT_TIMEOUT: Duration = Duration::from_secs(15);

/// A running node and its directory.
pub(crate) struct TestNode {
    /// The node.
    pub node: Node,
    /// Where its listeners are: UDP and TCP.
    pub address: SocketAddr,
    /// Removed when the node is.
    _folder: TempDir,
}

impl TestNode {
    /// A node with these tables. `host` is the last part of its address 127.0.70.x; each test has its own.
    pub(crate) async fn start(host: u8, ports: u16, name_servers: Vec<SocketAddr>, tables: &str) -> Self {
        Self::with(host, ports, name_servers, None, tables).await
    }

    /// One that speaks TLS too, with this certificate.
    pub(crate) async fn secure(host: u8, ports: u16, certificates: Certificates, tables: &str) -> Self {
        Self::with(host, ports, Vec::new(), Some(certificates), tables).await
    }

    async fn with(
        host: u8,
        ports: u16,
        name_servers: Vec<SocketAddr>,
        certificates: Option<Certificates>,
        tables: &str,
    ) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let ip = [127, 0, 70, host].into();
        let at = SocketAddr::new(ip, 0);
        let mut media = relay::Options::new(vec![ip], ports..=ports + 15);
        media.workers = 1;
        let options = NodeOptions {
            name: "test-1".to_owned(),
            site: "test".to_owned(),
            data_dir: folder.path().to_owned(),
            keys: raft_store::Keyring::default(),
            sip: transport::ListenerOptions {
                udp: vec![at],
                tcp: vec![at],
                tls: vec![at],
                certificates,
                workers: 1,
                ..transport::ListenerOptions::default()
            },
            media,
            clear_keys: true,
            destinations: Default::default(),
            name_servers,
            mesh: None,
            ladder: switch::trace::RetentionOptions::default(),
            file_every: Duration::from_millis(200),
            hep: None,
            otlp: None,
            stir: switch::StirOptions::default(),
            environment: switch::Environment::default(),
        };
        let node = Node::start(options).await.expect("starts");
        let local = node.components().transports.locals().into_iter().find(|local| local.0 == sip::Transport::Udp);
        let bench = Self { address: local.expect("listens").1, node, _folder: folder };
        bench.apply(tables).await;
        bench
    }

    /// Puts rows.
    pub(crate) async fn apply(&self, text: &str) {
        self.declare(text, false).await;
    }

    /// Puts rows; with `prune`, others of the same tables go.
    pub(crate) async fn declare(&self, text: &str, prune: bool) {
        let files = [(PathBuf::from("test.toml"), text.to_owned())];
        let document = Document::parse(&files).expect("valid");
        let apply = DocumentApplyOptions { prune, ..DocumentApplyOptions::default() };
        self.node.components().tables.apply(document, apply).await.expect("applied");
    }

    /// Ends the node in order.
    pub(crate) async fn stop(self) {
        self.node.stop(Duration::from_millis(200)).await;
    }
}

/// Waits until `what` holds.
pub(crate) async fn until(what: &str, holds: impl FnMut() -> bool) {
    until_after(Duration::ZERO, what, holds).await;
}

/// The same for something that is only due after `delay`.
pub(crate) async fn until_after(delay: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + delay + EVENT_TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "never happened: {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// A phone, a gateway or a registrar.
pub(crate) struct Peer {
    socket: UdpSocket,
    /// Its address.
    pub address: SocketAddr,
    cseq: AtomicU32,
}

impl Peer {
    /// On a free port of 127.0.71.x.
    pub(crate) async fn bind(host: u8) -> Self {
        let socket = UdpSocket::bind((std::net::Ipv4Addr::new(127, 0, 71, host), 0)).await.expect("a port");
        Self { address: socket.local_addr().expect("bound"), socket, cseq: AtomicU32::new(0) }
    }

    /// Sends bytes.
    pub(crate) async fn send(&self, bytes: &[u8], to: SocketAddr) {
        self.socket.send_to(bytes, to).await.expect("sends");
    }

    /// The next message within `max_wait`.
    pub(crate) async fn next(&self, max_wait: Duration) -> Option<(Message, SocketAddr)> {
        let mut buffer = vec![0; 65_536];
        let (length, from) = timeout(max_wait, self.socket.recv_from(&mut buffer)).await.ok()?.ok()?;
        Some((Message::parse(Bytes::copy_from_slice(&buffer[..length])).expect("SIP"), from))
    }

    /// The next message.
    pub(crate) async fn expect(&self) -> (Message, SocketAddr) {
        self.next(EVENT_TIMEOUT).await.expect("a message")
    }

    /// The next request of a method; others are left aside.
    pub(crate) async fn request(&self, method: Method) -> (Message, SocketAddr) {
        let deadline = Instant::now() + EVENT_TIMEOUT;
        loop {
            let (message, from) = self.expect().await;
            if message.is_request() && message.method() == method {
                return (message, from);
            }
            assert!(Instant::now() < deadline, "no {method:?}");
        }
    }

    /// Answers a request.
    pub(crate) async fn answer(&self, request: &Message, from: SocketAddr, code: u16, headers: &[(Name, String)]) {
        let mut builder = MessageBuilder::response(request, code, None, "peer");
        for (name, value) in headers {
            builder.add(*name, value);
        }
        self.send(&builder.finish(), from).await;
    }

    /// A request of ours outside a dialog, with a branch of its own.
    pub(crate) fn request_to(&self, method: Method, uri: &str, user: &str) -> MessageBuilder {
        let us = self.address;
        let number = self.cseq.fetch_add(1, Ordering::Relaxed) + 1;
        MessageBuilder::request(method, uri)
            .header(Name::Via, format_args!("SIP/2.0/UDP {us};branch=z9hG4bK{}x{number};rport", us.port()))
            .header(Name::MaxForwards, 70)
            .header(Name::From, format_args!("<sip:{user}@test>;tag=t{number}"))
            .header(Name::To, format_args!("<sip:{user}@test>"))
            .header(Name::CallId, format_args!("call-{}", us.port()))
            .header(Name::CSeq, format_args!("{number} {}", method.token()))
    }
}
