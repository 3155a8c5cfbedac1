//! Browsers, and others that speak WebSocket.

use super::secure::{TestCa, edge_of};
use super::*;
use crate::warnings::ConnectionProblem;
use futures_util::{SinkExt as _, StreamExt as _};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::{WebSocketStream, client_async};

async fn client<S>(stream: S, protocol: &'static str) -> Option<WebSocketStream<S>>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    let mut request = "ws://sip.example.test/".into_client_request().expect("a request");
    request.headers_mut().insert("Sec-WebSocket-Protocol", protocol.parse().expect("a value"));
    client_async(request, stream).await.ok().map(|(client, _)| client)
}

/// One message each way over a client's connection, and a sign of life.
async fn speaks<S>(bench: &mut Bench, mut client: WebSocketStream<S>, transport: Transport)
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    // Its length is that of the message of WebSocket.
    let register = "REGISTER sip:example.test SIP/2.0\r\nVia: SIP/2.0/WS x.invalid;branch=z9hG4bK1\r\n\r\n";
    client.send(Message::text(register)).await.expect("sends");
    let (bytes, flow) = bench.next().await;
    assert_eq!((&bytes[..], flow.transport), (register.as_bytes(), transport));
    client.send(Message::Binary(Bytes::from_static(b"\r\n\r\n"))).await.expect("sends");
    assert_eq!(client.next().await.expect("open").expect("reads"), Message::text("\r\n"));
    assert_eq!(bench.transports.send(Bytes::from_static(b"answer"), &flow, None), SendOutcome::Handed);
    assert_eq!(client.next().await.expect("open").expect("reads"), Message::text("answer"));
    client.close(None).await.expect("closes");
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    // It can no longer be reached, and no connection is attempted.
    while bench.transports.send(Bytes::from_static(b"late"), &flow, None) != SendOutcome::Unreachable {
        assert!(tokio::time::Instant::now() < deadline, "its connection is never forgotten");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn each_websocket_message_is_one_sip_message() {
    let options =
        ListenerOptions { ws: vec!["127.0.61.41:0".parse().expect("an address")], ..ListenerOptions::default() };
    let mut bench = Bench::with(options, ConnectionLimits::default(), Timeouts::default(), Vec::new()).await;
    let connect = || TcpStream::connect(bench.local(Transport::Ws));
    let stream = connect().await.expect("connects");
    assert!(client(stream, "chat").await.is_none(), "it speaks no SIP");
    let stream = connect().await.expect("connects");
    let browser = client(stream, "chat, sip").await.expect("they agree");
    speaks(&mut bench, browser, Transport::Ws).await;
    bench.stop().await;
}

#[tokio::test]
async fn ping_flood_fills_no_buffer() {
    const PING_COUNT: usize = 80_000;
    let options =
        ListenerOptions { ws: vec!["127.0.61.43:0".parse().expect("an address")], ..ListenerOptions::default() };
    let mut bench = Bench::with(options, ConnectionLimits::default(), Timeouts::default(), Vec::new()).await;
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    // The kernel shall keep little of what is not read.
    socket.set_recv_buffer_size(4_096).expect("a size");
    let stream = socket.connect(bench.local(Transport::Ws)).await.expect("connects");
    let mut peer = client(stream, "sip").await.expect("they agree").into_inner();
    // Frames of a client (RFC 6455 §5.2), whose mask of zeros changes nothing: pings of 125 bytes, then a text of one.
    let ping = [&[0x89_u8, 0x80 | 125, 0, 0, 0, 0][..], &[b'x'; 125]].concat();
    peer.write_all(&ping.repeat(PING_COUNT)).await.expect("it reads on");
    peer.write_all(&[0x81, 0x80 | 1, 0, 0, 0, 0, b'x']).await.expect("writes");
    let (_, flow) = bench.next().await;
    bench.transports.send(Bytes::from_static(b"answer"), &flow, None);
    let mut got = Vec::new();
    // The last pong may come behind it.
    let is_answered = |got: &[u8]| got[got.len().saturating_sub(1_000)..].windows(6).any(|word| word == b"answer");
    while !is_answered(&got) {
        match timeout(TEST_TIMEOUT, peer.read_buf(&mut got)).await.expect("in time") {
            Ok(0) | Err(_) => break,
            Ok(_) => {}
        }
    }
    assert!(got.len() < PING_COUNT * 127 / 2, "{} bytes had waited", got.len());
    bench.stop().await;
}

#[tokio::test]
async fn a_secure_websocket_has_the_certificate_of_tls() {
    let authority = TestCa::new();
    let options = ListenerOptions {
        wss: vec!["127.0.61.42:0".parse().expect("an address")],
        certificates: Some(authority.certificates("own", "own.test")),
        ..ListenerOptions::default()
    };
    let mut bench = edge_of(options, "").await;
    let stream = TcpStream::connect(bench.local(Transport::Wss)).await.expect("connects");
    let browser = client(authority.tls_1_2(stream, "own.test").await, "sip").await.expect("they agree");
    speaks(&mut bench, browser, Transport::Wss).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_peer_that_vanishes_or_sends_too_much_had_completed_tls() {
    let authority = TestCa::new();
    let options = ListenerOptions {
        wss: vec!["127.0.61.44:0".parse().expect("an address")],
        certificates: Some(authority.certificates("own", "own.test")),
        ..ListenerOptions::default()
    };
    let mut bench = edge_of(options, "").await;
    let mut peer = None;
    for last in [None, Some(Message::Binary(vec![0; 2 * sip::frame::MAX_MESSAGE_BYTES].into()))] {
        let stream = TcpStream::connect(bench.local(Transport::Wss)).await.expect("connects");
        let mut browser = client(authority.tls_1_2(stream, "own.test").await, "sip").await.expect("they agree");
        browser.send(Message::text("hello")).await.expect("sends");
        let (_, flow) = bench.next().await;
        peer = Some(flow.remote.ip());
        if let Some(last) = last {
            // The other end may be gone before all of it is written.
            let _ = browser.send(last).await;
        }
        drop(browser);
        let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
        while bench.transports.connections.count(flow.remote.ip()).0 > 0 {
            assert!(tokio::time::Instant::now() < deadline, "its connection is never forgotten");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let is_news = |peer| bench.transports.notices.is_news(supervise::now().mono, peer, ConnectionProblem::Handshake);
    assert!(peer.is_some_and(is_news), "that is no trouble with TLS");
    bench.stop().await;
}

#[tokio::test]
async fn idle_websocket_is_pinged_and_plain_http_gets_426() {
    let options =
        ListenerOptions { ws: vec!["127.0.61.50:0".parse().expect("an address")], ..ListenerOptions::default() };
    let timeouts = Timeouts { ping: Duration::from_millis(50), ..Timeouts::default() };
    let bench = Bench::with(options, ConnectionLimits::default(), timeouts, Vec::new()).await;
    let connect = || TcpStream::connect(bench.local(Transport::Ws));
    let mut browser = client(connect().await.expect("connects"), "sip").await.expect("upgrades");
    for _ in 0..2 {
        let frame = timeout(TEST_TIMEOUT, browser.next()).await.expect("in time").expect("open").expect("reads");
        assert!(frame.is_ping(), "{frame:?}");
    }
    let (mut checker, mut response) = (connect().await.expect("connects"), String::new());
    checker.write_all(b"GET / HTTP/1.1\r\nHost: node.test\r\n\r\n").await.expect("writes");
    timeout(TEST_TIMEOUT, checker.read_to_string(&mut response)).await.expect("in time").expect("reads");
    let (head, body) = response.split_once("\r\n\r\n").expect("a whole response");
    assert!(head.starts_with("HTTP/1.1 426 ") && head.ends_with(&format!("Content-Length: {}", body.len())), "{head}");
    bench.stop().await;
}
