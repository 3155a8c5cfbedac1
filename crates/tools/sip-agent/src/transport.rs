//! SIP transports (RFC 3261 §18, RFC 7118). Only connecting blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use socket2::{Domain, Socket, Type};
use tokio_tungstenite::tungstenite::client::ClientRequestBuilder;
use tokio_tungstenite::tungstenite::{self, WebSocket};

use crate::message;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A transport protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "the names of the protocols")]
pub enum Transport {
    Udp,
    Tcp,
    Tls,
    WebSocket,
}

impl Transport {
    /// Its name in a Via.
    pub(crate) const fn token(self) -> &'static str {
        match self {
            Self::Udp => "UDP",
            Self::Tcp => "TCP",
            Self::Tls => "TLS",
            Self::WebSocket => "WS",
        }
    }
}

/// Where a message came from, or is sent to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Flow {
    pub(crate) transport: Transport,
    /// The other party's address.
    pub remote: SocketAddr,
    /// The local end of a connection.
    local: Option<SocketAddr>,
}

impl Flow {
    /// Datagrams to and from an address.
    pub const fn udp(remote: SocketAddr) -> Self {
        Self { transport: Transport::Udp, remote, local: None }
    }

    pub(crate) fn is_udp(self) -> bool {
        self.transport == Transport::Udp
    }
}

trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

enum Framing {
    /// TCP or TLS, with the bytes of an incomplete message.
    Bytes(Box<dyn Stream>, Vec<u8>),
    WebSocket(Box<WebSocket<TcpStream>>),
}

/// An established connection. Opening one fails if it is refused, or if a step of its handshake takes over 2 s.
pub struct Connection {
    flow: Flow,
    framing: Framing,
}

impl Connection {
    /// Connects over TCP.
    pub fn tcp(from: IpAddr, to: SocketAddr) -> io::Result<Self> {
        Self::plain(connect(from, to)?)
    }

    /// Connects over TLS, and trusts the certificate in the PEM file `ca`.
    pub fn tls(from: IpAddr, to: SocketAddr, ca: &Path) -> io::Result<Self> {
        let stream = connect_tls(from, to, &tls_config(ca)?)?;
        Ok(Self { flow: adopt(&stream.sock, Transport::Tls)?, framing: Framing::Bytes(Box::new(stream), Vec::new()) })
    }

    /// Connects over WebSocket.
    pub fn websocket(from: IpAddr, to: SocketAddr) -> io::Result<Self> {
        let request = ClientRequestBuilder::new(format!("ws://{to}/").parse().map_err(io::Error::other)?);
        let (socket, _) = tungstenite::client(request.with_sub_protocol("sip"), connect(from, to)?)
            .map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self { flow: adopt(socket.get_ref(), Transport::WebSocket)?, framing: Framing::WebSocket(Box::new(socket)) })
    }

    fn plain(stream: TcpStream) -> io::Result<Self> {
        Ok(Self { flow: adopt(&stream, Transport::Tcp)?, framing: Framing::Bytes(Box::new(stream), Vec::new()) })
    }
}

/// Makes a connected socket non-blocking, and returns its flow.
fn adopt(socket: &TcpStream, transport: Transport) -> io::Result<Flow> {
    socket.set_nonblocking(true)?;
    Ok(Flow { transport, remote: socket.peer_addr()?, local: Some(socket.local_addr()?) })
}

fn connect(from: IpAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    socket.bind(&SocketAddr::new(from, 0).into())?;
    socket.connect_timeout(&to.into(), CONNECT_TIMEOUT)?;
    socket.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    socket.set_tcp_nodelay(true)?;
    Ok(socket.into())
}

/// The configuration of a TLS client that trusts one certificate. Fails if the PEM file `ca` contains none.
pub fn tls_config(ca: &Path) -> io::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).map_err(io::Error::other)?).map_err(io::Error::other)?;
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

/// Opens a blocking TLS stream. Fails like opening a [`Connection`].
pub fn connect_tls(
    from: IpAddr,
    to: SocketAddr,
    config: &Arc<ClientConfig>,
) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut socket = connect(from, to)?;
    let mut tls = ClientConnection::new(Arc::clone(config), to.ip().into()).map_err(io::Error::other)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket)?;
    }
    Ok(StreamOwned::new(tls, socket))
}

/// The length in bytes of the first message or keep-alive in a stream, once it is complete (RFC 3261 §18.3).
pub fn frame_length(stream: &[u8]) -> Option<usize> {
    if stream.starts_with(b"\r\n") { Some(2) } else { message::length(stream).filter(|length| *length <= stream.len()) }
}

/// The UDP socket and the connections of an endpoint.
pub struct Sockets {
    pub(crate) udp: Arc<UdpSocket>,
    address: SocketAddr,
    listener: Option<TcpListener>,
    connections: BTreeMap<Flow, Framing>,
    /// The hosts whose datagrams are admitted; `None` admits all.
    admitted: Option<BTreeSet<IpAddr>>,
    log: Option<File>,
    buffer: Vec<u8>,
}

impl Sockets {
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Self> {
        let udp = Arc::new(UdpSocket::bind(address)?);
        udp.set_nonblocking(true)?;
        let (address, buffer) = (udp.local_addr()?, vec![0; 65_536]);
        Ok(Self { udp, address, listener: None, connections: BTreeMap::new(), admitted: None, log: None, buffer })
    }

    /// The address of the UDP socket.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts TCP connections at the same address. Fails if it is in use.
    pub fn listen(&mut self) -> io::Result<()> {
        self.listener.insert(TcpListener::bind(self.address)?).set_nonblocking(true)
    }

    /// Admits datagrams only from hosts that it has sent to, like a NAT with address-dependent filtering (RFC 4787 §5).
    pub fn filter_by_address(&mut self) {
        self.admitted = Some(BTreeSet::new());
    }

    /// Appends all messages to a file. Fails if it cannot be opened.
    pub fn log_to(&mut self, path: &Path) -> io::Result<()> {
        self.log = Some(File::options().create(true).append(true).open(path)?);
        Ok(())
    }

    /// Starts to receive on a connection.
    pub fn add(&mut self, connection: Connection) -> Flow {
        self.connections.insert(connection.flow, connection.framing);
        connection.flow
    }

    /// Closes the connection of a flow, if it has one.
    pub fn close(&mut self, flow: Flow) {
        self.connections.remove(&flow);
    }

    /// Whether messages can be sent on a flow.
    pub fn is_open(&self, flow: Flow) -> bool {
        flow.is_udp() || self.connections.contains_key(&flow)
    }

    /// The address for Via and Contact on a flow.
    pub(crate) fn local(&self, flow: Flow) -> SocketAddr {
        flow.local.filter(|_| self.listener.is_none()).unwrap_or(self.address)
    }

    /// Sends a message. Errors are ignored: the transaction times out, or the next read finds the connection closed.
    pub(crate) fn send(&mut self, flow: Flow, text: &str) {
        self.log("to", flow, text.as_bytes());
        match self.connections.get_mut(&flow) {
            Some(Framing::Bytes(stream, _)) => drop(stream.write_all(text.as_bytes()).and_then(|()| stream.flush())),
            Some(Framing::WebSocket(socket)) => drop(socket.send(text.into())),
            None if flow.is_udp() => {
                if let Some(admitted) = &mut self.admitted {
                    admitted.insert(flow.remote.ip());
                }
                let _ = self.udp.send_to(text.as_bytes(), flow.remote);
            }
            None => {}
        }
    }

    /// The messages that have arrived, without keep-alives.
    pub(crate) fn receive(&mut self) -> Vec<(Flow, Vec<u8>)> {
        let mut messages = Vec::new();
        while let Ok((length, from)) = self.udp.recv_from(&mut self.buffer) {
            if self.admitted.as_ref().is_none_or(|admitted| admitted.contains(&from.ip())) {
                messages.push((Flow::udp(from), self.buffer[..length].to_vec()));
            }
        }
        while let Some(accepted) =
            self.listener.as_ref().and_then(|listener| Connection::plain(listener.accept().ok()?.0).ok())
        {
            self.add(accepted);
        }
        self.connections.retain(|flow, framing| framing.read(&mut self.buffer, |bytes| messages.push((*flow, bytes))));
        messages.retain(|(_, bytes)| !bytes.trim_ascii().is_empty());
        messages.iter().for_each(|(flow, bytes)| self.log("from", *flow, bytes));
        messages
    }

    fn log(&self, direction: &str, flow: Flow, bytes: &[u8]) {
        let Some(mut log) = self.log.as_ref() else { return };
        let ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let (hour, minute, second) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1000 % 60);
        let heading = format!("--- {hour:02}:{minute:02}:{second:02}.{:03} {direction} {flow:?}\n", ms % 1000);
        let _ = log.write_all(&[heading.as_bytes(), bytes, b"\n"].concat());
    }
}

impl Framing {
    /// Delivers each complete message; returns whether the connection is still open.
    fn read(&mut self, buffer: &mut [u8], mut deliver: impl FnMut(Vec<u8>)) -> bool {
        loop {
            match self {
                Self::Bytes(stream, pending) => {
                    match stream.read(buffer) {
                        Ok(0) => return false,
                        Ok(length) => pending.extend_from_slice(&buffer[..length]),
                        Err(error) => return error.kind() == ErrorKind::WouldBlock,
                    }
                    while let Some(length) = frame_length(pending) {
                        deliver(pending.drain(..length).collect());
                    }
                }
                Self::WebSocket(socket) => match socket.read() {
                    Ok(frame) if frame.is_text() || frame.is_binary() => deliver(frame.into_data().to_vec()),
                    Ok(_) => {}
                    Err(tungstenite::Error::Io(error)) => return error.kind() == ErrorKind::WouldBlock,
                    Err(_) => return false,
                },
            }
        }
    }
}
