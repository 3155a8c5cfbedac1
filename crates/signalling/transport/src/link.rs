//! Connection setup: TCP, then the TLS and WebSocket handshakes where needed.

use crate::tcp::TcpConnection;
use crate::tls::{CertificateNames, LoadedTlsConfig, fault};
use crate::warnings::ConnectionProblem;
use crate::websocket::{self, ByteStream};
use crate::{IncomingMessageHandler, Transports, socket};
use bytes::Bytes;
use sip::{Flow, Message, MessageBuilder, Method, TlsFault, Transport};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

/// Connect timeout, shorter than the call's own timers (timer B).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake (RFC 8446 §5.1). No SIP message starts with it.
pub(crate) const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// The reply to a TLS handshake on a plain port: the fatal alert `handshake_failure` (RFC 8446 §6).
pub(crate) const TLS_FAILURE_ALERT: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 40];
/// Bytes read from a plain-text message on a TLS port, in order to respond to it.
const TLS_PORT_PLAINTEXT_READ_BYTES: usize = 8192;

/// The direction of a connection.
pub(crate) enum ConnectionOrigin {
    /// Incoming, already accepted.
    Accepted(TcpStream),
    /// Outgoing, still to be opened.
    ToOpen,
}

/// A connection that carries SIP.
pub(crate) struct OpenConnection {
    pub(crate) reader: ConnectionReader,
    pub(crate) writer: ConnectionWriter,
    /// The host names that the peer's TLS certificate authenticates.
    pub(crate) names: CertificateNames,
}

/// The read half of a connection.
pub(crate) enum ConnectionReader {
    /// A byte stream that needs framing.
    Stream(Box<dyn AsyncRead + Send + Unpin>),
    /// WebSocket messages, already framed.
    Web(websocket::WebSocketReader),
}

/// The write half of a connection.
pub(crate) enum ConnectionWriter {
    /// A byte stream.
    Stream(Box<dyn AsyncWrite + Send + Unpin>),
    /// One WebSocket message per SIP message.
    Web(websocket::WebSocketWriter),
}

impl ConnectionWriter {
    pub(crate) async fn send(&mut self, message: &Bytes) -> io::Result<()> {
        match self {
            Self::Stream(writer) => {
                writer.write_all(message).await?;
                writer.flush().await
            }
            Self::Web(writer) => writer.send(message).await,
        }
    }

    /// Sends a WebSocket ping; does nothing on other connections.
    pub(crate) async fn ping(&mut self) -> io::Result<()> {
        match self {
            Self::Stream(_) => Ok(()),
            Self::Web(writer) => writer.ping().await,
        }
    }

    pub(crate) async fn close(&mut self) -> io::Result<()> {
        match self {
            Self::Stream(writer) => writer.shutdown().await,
            Self::Web(writer) => writer.close().await,
        }
    }
}

impl OpenConnection {
    fn plain(stream: TcpStream) -> Self {
        Self::stream(TcpConnection::new(stream), CertificateNames::default())
    }

    fn stream(stream: impl ByteStream + 'static, names: CertificateNames) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader: ConnectionReader::Stream(Box::new(reader)),
            writer: ConnectionWriter::Stream(Box::new(writer)),
            names,
        }
    }
}

impl Transports {
    /// Opens a connection.
    ///
    /// # Errors
    /// Returns the cause if TLS failed, which is also logged, and `None` for any other failure.
    pub(crate) async fn open(
        &self,
        link: ConnectionOrigin,
        flow: Flow,
        inbox: &dyn IncomingMessageHandler,
    ) -> Result<OpenConnection, Option<TlsFault>> {
        let shaking = async {
            match link {
                ConnectionOrigin::Accepted(stream) if flow.transport == Transport::Tcp => {
                    Ok(Some(OpenConnection::plain(stream)))
                }
                ConnectionOrigin::Accepted(stream) => self.accept(stream, flow).await,
                ConnectionOrigin::ToOpen if flow.transport == Transport::Tcp => {
                    Ok(connect(flow, self.options.dscp).await.ok().map(OpenConnection::plain))
                }
                ConnectionOrigin::ToOpen => self.greet(flow, inbox).await,
            }
        };
        // Plain TCP has no handshake, and `connect` has its own timeout.
        let timeouts = if flow.transport == Transport::Tcp { 2 * CONNECT_TIMEOUT } else { self.timeouts.handshake };
        match timeout(timeouts, shaking).await.unwrap_or_else(|_| Err(io::Error::other("timed out"))) {
            Ok(open) => open.ok_or(None),
            Err(error) => Err(self.broken(flow, &error)),
        }
    }

    /// Performs the TLS and WebSocket handshakes on an incoming connection. Returns `None` if the peer does not speak
    /// the expected protocol.
    async fn accept(&self, stream: TcpStream, flow: Flow) -> io::Result<Option<OpenConnection>> {
        let (stream, names): (Box<dyn ByteStream>, CertificateNames) =
            match self.tls.as_ref().filter(|_| is_secure(flow.transport)) {
                None => (Box::new(TcpConnection::new(stream)), CertificateNames::default()),
                Some(certificates) => match self.decrypt(&certificates.now(), stream, flow).await? {
                    Some(decrypted) => decrypted,
                    None => return Ok(None),
                },
            };
        if !is_web(flow.transport) {
            return Ok(Some(OpenConnection::stream(stream, names)));
        }
        match websocket::accept(stream).await {
            Ok(Some((reader, writer))) => Ok(Some(OpenConnection {
                reader: ConnectionReader::Web(reader),
                writer: ConnectionWriter::Web(writer),
                names,
            })),
            Ok(None) => Ok(None),
            Err(error) => {
                self.notices.report(flow.remote.ip(), ConnectionProblem::Upgrade, &error);
                Ok(None)
            }
        }
    }

    async fn decrypt(
        &self,
        tls: &LoadedTlsConfig,
        stream: TcpStream,
        flow: Flow,
    ) -> io::Result<Option<(Box<dyn ByteStream>, CertificateNames)>> {
        let mut first = [0];
        // A port probe sends nothing.
        if stream.peek(&mut first).await? == 0 {
            return Ok(None);
        }
        if first[0] != TLS_HANDSHAKE_BYTE {
            self.notices.report(flow.remote.ip(), ConnectionProblem::Plain, &"it does not start with a TLS handshake");
            refuse(stream).await?;
            return Ok(None);
        }
        let accepted = tls.accept(TcpConnection::new(stream), &flow, &self.signing).await?;
        let names = tls.names(accepted.get_ref().1.peer_certificates()).unwrap_or_else(|why| {
            self.notices.report(
                flow.remote.ip(),
                ConnectionProblem::Stranger,
                &fault::explain(fault::classify(&why), &why),
            );
            CertificateNames::default()
        });
        Ok(Some((Box::new(accepted), names)))
    }

    /// The outgoing TLS handshake. WebSocket connections are never opened from here.
    async fn greet(&self, flow: Flow, inbox: &dyn IncomingMessageHandler) -> io::Result<Option<OpenConnection>> {
        let Some(certificates) = self.tls.as_ref().filter(|_| flow.transport == Transport::Tls) else {
            return Ok(None);
        };
        let names = inbox.names_of(flow.remote).await;
        let tls = certificates.now();
        // A host that is down is no TLS failure.
        let Ok(Ok(stream)) = timeout(self.timeouts.handshake.mul_f32(0.9), connect(flow, self.options.dscp)).await
        else {
            return Ok(None);
        };
        let opened = tls.connect(TcpConnection::new(stream), &names).await?;
        let names = tls.names(opened.get_ref().1.peer_certificates()).unwrap_or_default();
        Ok(Some(OpenConnection::stream(opened, names)))
    }

    /// Returns, logs and publishes the cause if TLS broke a connection. With TLS 1.3 a peer rejects our certificate
    /// only after the handshake, so read errors come here too.
    pub(crate) fn broken(&self, flow: Flow, error: &io::Error) -> Option<TlsFault> {
        let fault = fault::of(error).filter(|_| is_secure(flow.transport))?;
        self.notices.report(flow.remote.ip(), ConnectionProblem::Handshake, &fault::explain(fault, error));
        let _ = self.tls_faults.send((flow.remote, fault));
        Some(fault)
    }

    /// Completes when TLS to `peer` next fails, counted from this call.
    pub fn tls_fault(&self, peer: SocketAddr) -> impl Future<Output = TlsFault> + use<> {
        let mut faults = self.tls_faults.subscribe();
        async move {
            loop {
                match faults.recv().await {
                    Ok((remote, fault)) if remote == peer => return fault,
                    Ok(_) | Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => std::future::pending().await,
                }
            }
        }
    }
}

/// Answers a plain SIP request on a TLS port with 400.
async fn refuse(mut stream: TcpStream) -> io::Result<()> {
    let mut begun = vec![0; TLS_PORT_PLAINTEXT_READ_BYTES];
    let length = stream.read(&mut begun).await?;
    begun.truncate(length);
    let request =
        Message::parse(begun.into()).ok().filter(|message| message.is_request() && message.method() != Method::Ack);
    if let Some(request) = request {
        stream.write_all(&MessageBuilder::response(&request, 400, Some("TLS Is Spoken Here"), "tls").finish()).await?;
        stream.shutdown().await?;
    }
    Ok(())
}

const fn is_secure(transport: Transport) -> bool {
    matches!(transport, Transport::Tls | Transport::Wss)
}

/// Whether the transport is WebSocket, where a peer is reachable only over a connection that it opened.
pub(crate) const fn is_web(transport: Transport) -> bool {
    matches!(transport, Transport::Ws | Transport::Wss)
}

/// Connects from the listening IP address, by which the peer identifies this node.
async fn connect(flow: Flow, dscp: u8) -> io::Result<TcpStream> {
    let socket = if flow.remote.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket::stream(&socket, flow.remote, dscp);
    if flow.local.is_ipv4() == flow.remote.is_ipv4() {
        socket.bind(SocketAddr::new(flow.local.ip(), 0))?;
    }
    timeout(CONNECT_TIMEOUT, socket.connect(flow.remote)).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
