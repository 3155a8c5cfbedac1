//! Opens, uses and closes one WebSocket connection to a service.

use crate::{Error, count_connection};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::{SinkExt as _, StreamExt as _};
use ring::hmac;
use schema::Stream;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::handshake::client::Request;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, WebSocketConfig};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};
use transport::resolver::Resolver;

/// The time limit for DNS, TCP, TLS and the WebSocket handshake together. A caller waits this long for its fallback.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The part of it that an address gets for TCP if the host has further ones.
const PER_ADDRESS_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for sending a message, and for the closing handshake.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest message, in bytes. It holds a full playout buffer in Base64.
const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The size of the read buffer, and the limit of the write buffer, in bytes.
const READ_BUFFER_BYTES: usize = 8 << 10;
const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// TCP or TLS.
trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// Opens connections. It follows no redirect and uses no proxy, since the operator has approved only the URL.
pub struct Client {
    resolver: Resolver,
    permits: Box<dyn Fn(SocketAddr, bool) -> bool + Send + Sync>,
    /// Built on first use, because it reads the system's CAs.
    tls: OnceLock<TlsConnector>,
}

impl Client {
    /// Creates a client that connects only to addresses that it `permits`. The flag is `true` if the URL itself names
    /// this machine, rather than a DNS answer.
    pub fn new(resolver: Resolver, permits: impl Fn(SocketAddr, bool) -> bool + Send + Sync + 'static) -> Self {
        Self { resolver, permits: Box::new(permits), tls: OnceLock::new() }
    }

    /// Connects to a stream's service, and counts the result. `seed` orders the addresses of its host.
    ///
    /// # Errors
    /// Fails if the service cannot be reached in time, or rejects the handshake.
    pub async fn connect(&self, stream: &Stream, seed: u64) -> Result<Connection, Error> {
        let result = timeout(CONNECT_TIMEOUT, self.open(stream, seed)).await.unwrap_or(Err(Error::Timeout));
        count_connection(stream, if result.is_ok() { "opened" } else { "failed" });
        result
    }

    async fn open(&self, stream: &Stream, seed: u64) -> Result<Connection, Error> {
        let request = request(stream).ok_or(Error::Invalid)?;
        let is_secure = request.uri().scheme_str() == Some("wss");
        let host = request.uri().host().ok_or(Error::Invalid)?.trim_matches(['[', ']']).to_owned();
        let port = request.uri().port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let tcp = first_reachable(&self.locate(&host, port, seed).await?).await?;
        tcp.set_nodelay(true)?;
        let carrier: Box<dyn ByteStream> = if is_secure {
            let tls = self.tls.get_or_init(|| Arc::new(net::certificates::trust::rustls_config(None)).into());
            Box::new(tls.connect(ServerName::try_from(host).map_err(|_| Error::Invalid)?, tcp).await?)
        } else {
            Box::new(tcp)
        };
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_write_buffer_size(WRITE_BUFFER_BYTES)
            .max_message_size(Some(MAX_MESSAGE_BYTES))
            .max_frame_size(Some(MAX_MESSAGE_BYTES));
        Ok(Connection(Box::new(client_async_with_config(request, carrier, Some(config)).await?.0)))
    }

    /// The permitted addresses of a host.
    async fn locate(&self, host: &str, port: u16, seed: u64) -> Result<Vec<SocketAddr>, Error> {
        let written: Option<IpAddr> = host.parse().ok();
        let mut addresses = match written {
            Some(ip) => vec![(ip, port).into()],
            None => {
                // With a port, only address records are queried.
                let targets = self.resolver.targets(host, Some(port), Some(sip::Transport::Udp), seed).await;
                targets.map_err(|_| Error::Unresolved)?.iter().map(|target| target.address).collect()
            }
        };
        let names_this_machine = host == "localhost" || written.is_some_and(|ip| ip.is_loopback());
        addresses.retain(|address| (self.permits)(*address, names_this_machine));
        Ok(addresses)
    }
}

async fn first_reachable(addresses: &[SocketAddr]) -> Result<TcpStream, Error> {
    let (last, others) = addresses.split_last().ok_or(Error::Forbidden)?;
    for address in others {
        if let Ok(Ok(tcp)) = timeout(PER_ADDRESS_CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            return Ok(tcp);
        }
    }
    Ok(TcpStream::connect(last).await?)
}

/// The handshake request. Services written for Twilio verify its signature: HMAC-SHA1 of the URL.
fn request(stream: &Stream) -> Option<Request> {
    let mut request = (*stream.url).into_client_request().ok()?;
    let headers = request.headers_mut();
    headers.insert("user-agent", concat!("Tandem/", env!("CARGO_PKG_VERSION")).parse().ok()?);
    if let Some(password) = &stream.password {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, password.as_bytes());
        let signature = BASE64_STANDARD.encode(hmac::sign(&key, stream.url.as_bytes()));
        headers.insert("x-twilio-signature", signature.parse().ok()?);
        headers.insert("authorization", format!("Bearer {password}").parse().ok()?);
    }
    Some(request)
}

/// An open WebSocket.
pub struct Connection(Box<WebSocketStream<Box<dyn ByteStream>>>);

impl Connection {
    pub(crate) async fn send(&mut self, message: impl Into<Message>) -> Result<(), Error> {
        Ok(timeout(SEND_TIMEOUT, self.0.send(message.into())).await??)
    }

    /// The next message; `None` after a normal closure. The library answers pings.
    pub(crate) async fn receive(&mut self) -> Result<Option<Message>, Error> {
        match self.0.next().await.ok_or(Error::Closed(CloseCode::Abnormal.into()))?? {
            Message::Close(Some(frame)) if frame.code != CloseCode::Normal => Err(Error::Closed(frame.code.into())),
            Message::Close(_) => Ok(None),
            message @ (Message::Text(_) | Message::Binary(_) | Message::Frame(_)) => Ok(Some(message)),
            message @ (Message::Ping(_) | Message::Pong(_)) => Ok(Some(message)),
        }
    }

    /// Closes the connection, or completes the service's closing handshake. The status is 1000 if the stream
    /// `is_over`, and otherwise 1001 (going away).
    pub async fn close(mut self, is_over: bool) {
        let code = if is_over { CloseCode::Normal } else { CloseCode::Away };
        // This fails if the service has closed first. Reading then sends the reply.
        let _ = self.send(Message::Close(Some(CloseFrame { code, reason: "".into() }))).await;
        // Closing the socket with unread data would reset it, and the service could lose our last messages.
        let _ = timeout(SEND_TIMEOUT, async { while let Some(Ok(_)) = self.0.next().await {} }).await;
    }
}
