//! The sockets of a simulated host. Nodes go on speaking of 127.x.y.z, as the files of `cluster/` do; on turmoil's
//! network each of them is a host of its own at 10.x.y.z.

use crate::wan::{self, WanStream};
use mesh::net::{IoStream, Listener, NetFuture, SocketFactory};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use switch::transport;
use switch::transport::net::DatagramSocket;
use tokio::task::JoinHandle;
use turmoil::net::{TcpListener, TcpStream, UdpSocket};

/// The turmoil address of the host with the simulated address `ip`.
pub(crate) fn outside(ip: IpAddr) -> IpAddr {
    with_first(ip, 10)
}

/// The simulated address of the turmoil host `ip`.
pub(crate) fn inside(ip: IpAddr) -> IpAddr {
    with_first(ip, 127)
}

fn with_first(ip: IpAddr, first: u8) -> IpAddr {
    match ip {
        IpAddr::V4(v4) => {
            let [_, b, c, d] = v4.octets();
            IpAddr::V4(Ipv4Addr::new(first, b, c, d))
        }
        IpAddr::V6(_) => ip,
    }
}

/// Everything of this host.
pub(crate) fn any(port: u16) -> SocketAddr {
    (Ipv4Addr::UNSPECIFIED, port).into()
}

/// The network of the mesh and of SIP.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SimSockets;

struct Listening(TcpListener, SocketAddr);

impl SocketFactory for SimSockets {
    fn listen(&self, at: SocketAddr) -> NetFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let socket = TcpListener::bind(any(at.port())).await?;
            Ok(Box::new(Listening(socket, at)) as Box<dyn Listener>)
        })
    }

    fn connect<'a>(&'a self, to: &'a str) -> NetFuture<'a, io::Result<Box<dyn IoStream>>> {
        Box::pin(async move {
            let to: SocketAddr = to.parse().map_err(|_| io::Error::other(format!("{to} is no address")))?;
            let stream = TcpStream::connect((outside(to.ip()), to.port())).await?;
            Ok(Box::new(WanStream::new(stream)?) as Box<dyn IoStream>)
        })
    }
}

impl Listener for Listening {
    fn accept(&mut self) -> NetFuture<'_, io::Result<(Box<dyn IoStream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            Ok((
                Box::new(WanStream::new(stream)?) as Box<dyn IoStream>,
                SocketAddr::new(inside(from.ip()), from.port()),
            ))
        })
    }

    fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.1)
    }
}

/// A host's UDP socket, with the address that the node would use. Like a process's sockets, it is closed with its host
/// even if it is still referenced.
pub(crate) struct SimUdpSocket {
    socket: Slot,
    local: SocketAddr,
    open: JoinHandle<()>,
}

type Slot = Arc<Mutex<Option<UdpSocket>>>;

/// Closes a socket when the task that holds it ends.
struct Closing(Slot);

impl Drop for Closing {
    fn drop(&mut self) {
        drop(self.0.lock().unwrap_or_else(PoisonError::into_inner).take());
    }
}

impl Drop for SimUdpSocket {
    fn drop(&mut self) {
        self.open.abort();
    }
}

impl SimUdpSocket {
    /// Bound to a port of this host, or to a free one for port 0.
    pub(crate) fn bind(at: SocketAddr) -> io::Result<Self> {
        let socket = at_once(UdpSocket::bind(any(at.port())))?;
        let port = socket.local_addr()?.port();
        let socket = Arc::new(Mutex::new(Some(socket)));
        let closing = Closing(Arc::clone(&socket));
        let open = tokio::spawn(async move {
            let _closing = closing;
            std::future::pending().await
        });
        Ok(Self { socket, local: SocketAddr::new(at.ip(), port), open })
    }

    fn with<T>(&self, work: impl FnOnce(&UdpSocket) -> io::Result<T>) -> io::Result<T> {
        let socket = self.socket.lock().unwrap_or_else(PoisonError::into_inner);
        work(socket.as_ref().ok_or(io::ErrorKind::NotConnected)?)
    }
}

impl DatagramSocket for SimUdpSocket {
    fn local(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The wakeup stays registered when this future is dropped.
        let polled = self.with(|socket| Ok(pin!(socket.readable()).poll(cx)));
        polled.unwrap_or_else(|error| Poll::Ready(Err(error)))
    }

    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (length, from) = self.with(|socket| socket.try_recv_from(buffer))?;
        Ok((length, SocketAddr::new(inside(from.ip()), from.port())))
    }

    fn try_send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        if wan::loses_datagram() {
            return Ok(bytes.len());
        }
        self.with(|socket| socket.try_send_to(bytes, (outside(to.ip()), to.port())))
    }
}

impl transport::net::UdpSocketFactory for SimSockets {
    fn bind(&self, at: SocketAddr, _: usize, _: u8) -> io::Result<Vec<Box<dyn DatagramSocket>>> {
        Ok(vec![Box::new(SimUdpSocket::bind(at)?)])
    }

    fn connect(&self, _: SocketAddr) -> io::Result<Box<dyn DatagramSocket>> {
        Ok(Box::new(SimUdpSocket::bind(any(0))?))
    }
}

/// The result of a future that does not wait in the simulation, such as binding a socket or reading a file.
pub(crate) fn at_once<T>(future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}
