//! A peer's SIP transports. All sockets are non-blocking; only a handshake blocks, on a thread of its own.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio_tungstenite::tungstenite::client::ClientRequestBuilder;
use tokio_tungstenite::tungstenite::{self, WebSocket};

use super::{Profile, Transport};
use crate::Lab;
use crate::agent::message::Message;
use crate::tables::PORT;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Where a message came from, or is sent to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flow {
    Udp(SocketAddr),
    /// A connection, by its local and its remote address.
    Stream(SocketAddr, SocketAddr),
}

trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

pub(super) struct Connection {
    ends: (SocketAddr, SocketAddr),
    framing: Framing,
}

enum Framing {
    /// TCP or TLS, with the bytes of an incomplete message.
    Bytes(Box<dyn Stream>, String),
    WebSocket(Box<WebSocket<TcpStream>>),
}

pub(super) struct Sockets {
    transport: Transport,
    udp: UdpSocket,
    listener: Option<TcpListener>,
    connections: BTreeMap<(SocketAddr, SocketAddr), Framing>,
    ca: PathBuf,
    log: File,
}

impl Sockets {
    pub(super) fn bind(lab: &Lab, profile: &Profile) -> Self {
        let udp = UdpSocket::bind(profile.address).expect("the peer's address is free");
        udp.set_nonblocking(true).expect("a non-blocking socket");
        let listens = profile.transport == Transport::Tcp && profile.address.port() == PORT;
        let listener = listens.then(|| TcpListener::bind(profile.address).expect("the peer's address is free"));
        listener.iter().for_each(|listener| listener.set_nonblocking(true).expect("a non-blocking socket"));
        let log = File::create(lab.path(&format!("{}.sip", profile.name))).expect("the lab's directory is writable");
        let (connections, ca) = (BTreeMap::new(), lab.path("certs/ca.pem"));
        Self { transport: profile.transport, udp, listener, connections, ca, log }
    }

    /// The address for Via and Contact on a flow.
    pub(super) fn local(&self, flow: Flow) -> SocketAddr {
        match flow {
            Flow::Stream(local, _) if self.listener.is_none() => local,
            Flow::Stream(..) | Flow::Udp(_) => self.udp.local_addr().expect("the socket is bound"),
        }
    }

    /// Starts to connect to a node.
    pub(super) fn connect(&self, server: Ipv4Addr) -> JoinHandle<anyhow::Result<Connection>> {
        let (transport, ca) = (self.transport, self.ca.clone());
        std::thread::spawn(move || connect(transport, server, &ca))
    }

    pub(super) fn add(&mut self, connection: Connection) -> Flow {
        self.connections.insert(connection.ends, connection.framing);
        Flow::Stream(connection.ends.0, connection.ends.1)
    }

    pub(super) fn close(&mut self, flow: Flow) {
        self.connections.retain(|(local, remote), _| flow != Flow::Stream(*local, *remote));
    }

    pub(super) fn is_open(&self, flow: Flow) -> bool {
        match flow {
            Flow::Udp(_) => true,
            Flow::Stream(local, remote) => self.connections.contains_key(&(local, remote)),
        }
    }

    /// Sends a message. Errors are ignored: the transaction times out, or the next read finds the connection closed.
    pub(super) fn send(&mut self, flow: Flow, text: &str) {
        self.log("to", flow, text);
        match flow {
            Flow::Udp(remote) => drop(self.udp.send_to(text.as_bytes(), remote)),
            Flow::Stream(local, remote) => match self.connections.get_mut(&(local, remote)) {
                Some(Framing::Bytes(stream, _)) => {
                    drop(stream.write_all(text.as_bytes()).and_then(|()| stream.flush()))
                }
                Some(Framing::WebSocket(socket)) => drop(socket.send(text.into())),
                None => {}
            },
        }
    }

    /// The messages that have arrived.
    pub(super) fn receive(&mut self) -> Vec<(Flow, String)> {
        let (mut messages, mut buffer) = (Vec::new(), [0; 8192]);
        while let Ok((length, from)) = self.udp.recv_from(&mut buffer) {
            messages.push((Flow::Udp(from), String::from_utf8_lossy(&buffer[..length]).into_owned()));
        }
        while let Some((stream, remote)) = self.listener.as_ref().and_then(|listener| listener.accept().ok()) {
            stream.set_nonblocking(true).expect("a non-blocking socket");
            let local = stream.local_addr().expect("the socket is bound");
            self.connections.insert((local, remote), Framing::Bytes(Box::new(stream), String::new()));
        }
        self.connections.retain(|(local, remote), framing| {
            framing.read(&mut buffer, |text| messages.push((Flow::Stream(*local, *remote), text)))
        });
        messages.iter().for_each(|(flow, text)| self.log("from", *flow, text));
        messages
    }

    fn log(&self, direction: &str, flow: Flow, text: &str) {
        let ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
        let (hour, minute, second) = (ms / 3_600_000 % 24, ms / 60_000 % 60, ms / 1000 % 60);
        let entry = format!("--- {hour:02}:{minute:02}:{second:02}.{:03} {direction} {flow:?}\n{text}\n", ms % 1000);
        let _ = (&self.log).write_all(entry.as_bytes());
    }
}

impl Framing {
    /// Delivers each complete message; returns whether the connection is still open.
    fn read(&mut self, buffer: &mut [u8], mut deliver: impl FnMut(String)) -> bool {
        loop {
            match self {
                Self::Bytes(stream, pending) => {
                    match stream.read(buffer) {
                        Ok(0) => return false,
                        Ok(length) => pending.push_str(&String::from_utf8_lossy(&buffer[..length])),
                        Err(error) => return error.kind() == ErrorKind::WouldBlock,
                    }
                    while let Some(length) = message_length(pending) {
                        deliver(pending.drain(..length).collect());
                    }
                }
                Self::WebSocket(socket) => match socket.read() {
                    Ok(frame) => deliver(String::from_utf8_lossy(&frame.into_data()).into_owned()),
                    Err(tungstenite::Error::Io(error)) => return error.kind() == ErrorKind::WouldBlock,
                    Err(_) => return false,
                },
            }
        }
    }
}

/// The length of the first message or keep-alive in a stream, once it is complete (RFC 3261 §18.3).
fn message_length(stream: &str) -> Option<usize> {
    if stream.starts_with("\r\n") {
        return Some(2);
    }
    let length = stream.find("\r\n\r\n")? + 4 + Message::of(stream)?.header("Content-Length").parse().unwrap_or(0);
    (length <= stream.len()).then_some(length)
}

fn connect(transport: Transport, server: Ipv4Addr, ca: &Path) -> anyhow::Result<Connection> {
    let port = match transport {
        Transport::Udp | Transport::Tcp => PORT,
        Transport::Tls => 5061,
        Transport::WebSocket => 8080,
    };
    let remote = SocketAddr::from((server, port));
    let socket = TcpStream::connect_timeout(&remote, CONNECT_TIMEOUT)?;
    socket.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    socket.set_nodelay(true)?;
    let mut stream = socket.try_clone()?;
    let framing = match transport {
        Transport::Udp | Transport::Tcp => Framing::Bytes(Box::new(stream), String::new()),
        Transport::Tls => {
            let mut roots = rustls::RootCertStore::empty();
            roots.add(CertificateDer::from_pem_file(ca)?)?;
            let config =
                rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
            let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots);
            let mut tls = rustls::ClientConnection::new(Arc::new(config.with_no_client_auth()), remote.ip().into())?;
            tls.complete_io(&mut stream)?;
            Framing::Bytes(Box::new(rustls::StreamOwned::new(tls, stream)), String::new())
        }
        Transport::WebSocket => {
            let request = ClientRequestBuilder::new(format!("ws://{remote}/").parse()?).with_sub_protocol("sip");
            let (socket, _) = tungstenite::client(request, stream).map_err(|error| anyhow::anyhow!("{error}"))?;
            Framing::WebSocket(Box::new(socket))
        }
    };
    socket.set_nonblocking(true)?;
    Ok(Connection { ends: (socket.local_addr()?, remote), framing })
}
