//! Connections in memory, and a gate a node: with its gate closed nothing goes in or out of it, and nothing is lost.

use mesh::net::{IoStream, Listener, NetFuture, SocketFactory};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::{mpsc, watch};

/// The buffer size of a connection in each direction.
const BUFFER_BYTES: usize = 64 << 10;

type Connecting = (DuplexStream, SocketAddr);

/// The simulated network between all nodes.
#[derive(Clone, Default)]
pub(crate) struct SimulatedNetwork {
    listeners: Arc<Mutex<BTreeMap<SocketAddr, mpsc::Sender<Connecting>>>>,
    /// A gate for the connections from one node to another.
    links: Arc<Mutex<BTreeMap<[SocketAddr; 2], watch::Sender<bool>>>>,
}

/// One node's end of it.
#[derive(Clone)]
pub(crate) struct Socket {
    wire: SimulatedNetwork,
    gate: watch::Sender<bool>,
    /// Where it listens.
    at: Arc<OnceLock<SocketAddr>>,
    /// A gate for each connection that it has dialled.
    dialled: Arc<Mutex<Vec<watch::Sender<bool>>>>,
}

impl SimulatedNetwork {
    pub(crate) fn socket(&self) -> Socket {
        Socket { wire: self.clone(), gate: watch::channel(true).0, at: Arc::default(), dialled: Arc::default() }
    }

    /// Stalls or resumes the connections that `from` has opened to `to`.
    pub(crate) fn set_open(&self, from: &str, to: &str, is_open: bool) {
        self.link([from, to].map(|at| at.parse().expect("an address"))).send_replace(is_open);
    }

    fn link(&self, ends: [SocketAddr; 2]) -> watch::Sender<bool> {
        self.links.lock().expect("whole").entry(ends).or_insert_with(|| watch::channel(true).0).clone()
    }
}

impl Socket {
    pub(crate) fn close(&self) {
        self.gate.send_replace(false);
    }

    pub(crate) fn open(&self) {
        self.gate.send_replace(true);
    }

    /// Stalls the connection that was dialled last.
    pub(crate) fn stall_newest(&self) {
        self.dialled.lock().expect("whole").last().expect("a connection").send_replace(false);
    }

    fn gated(&self, stream: DuplexStream) -> Box<dyn IoStream> {
        Box::new(Gated { stream: Box::new(stream), gate: self.gate.subscribe(), waiting: None })
    }
}

impl SocketFactory for Socket {
    fn listen(&self, at: SocketAddr) -> NetFuture<'_, io::Result<Box<dyn Listener>>> {
        let (to, from) = mpsc::channel(16);
        let mut listeners = self.wire.listeners.lock().expect("whole");
        let taken = listeners.get(&at).is_some_and(|listener| !listener.is_closed());
        let listening = if taken {
            Err(io::ErrorKind::AddrInUse.into())
        } else {
            listeners.insert(at, to);
            self.at.get_or_init(|| at);
            Ok(Box::new(Listening { from, at, socket: self.clone() }) as Box<dyn Listener>)
        };
        Box::pin(std::future::ready(listening))
    }

    fn connect<'a>(&'a self, to: &'a str) -> NetFuture<'a, io::Result<Box<dyn IoStream>>> {
        Box::pin(async move {
            let mut gate = self.gate.subscribe();
            gate.wait_for(|open| *open).await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
            let at: SocketAddr = to.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
            let listener = self.wire.listeners.lock().expect("whole").get(&at).cloned();
            let (near, far) = duplex(BUFFER_BYTES);
            let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
            listener.ok_or_else(refused)?.send((far, at)).await.map_err(|_| refused())?;
            let gate = self.wire.link([self.at.get().copied().unwrap_or(at), at]).subscribe();
            let stream = Box::new(Gated { stream: self.gated(near), gate, waiting: None });
            let (own, gate) = watch::channel(true);
            self.dialled.lock().expect("whole").push(own);
            Ok(Box::new(Gated { stream, gate, waiting: None }) as Box<dyn IoStream>)
        })
    }
}

struct Listening {
    from: mpsc::Receiver<Connecting>,
    at: SocketAddr,
    socket: Socket,
}

impl Listener for Listening {
    fn accept(&mut self) -> NetFuture<'_, io::Result<(Box<dyn IoStream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = self.from.recv().await.ok_or(io::ErrorKind::NotConnected)?;
            Ok((self.socket.gated(stream), from))
        })
    }

    fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.at)
    }
}

struct Gated {
    stream: Box<dyn IoStream>,
    gate: watch::Receiver<bool>,
    waiting: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl Gated {
    fn poll_gate(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if *self.gate.borrow() {
            self.waiting = None;
            return Poll::Ready(());
        }
        let mut gate = self.gate.clone();
        let waiting = self.waiting.get_or_insert_with(|| {
            Box::pin(async move {
                let _ = gate.wait_for(|open| *open).await;
            })
        });
        let polled = waiting.as_mut().poll(cx);
        if polled.is_ready() {
            self.waiting = None;
        }
        polled
    }
}

impl AsyncRead for Gated {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.poll_gate(cx).is_pending() {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Gated {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.poll_gate(cx).is_pending() {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
