//! The mesh's socket abstraction, which lets a simulation replace TCP.

use crate::link_quality::{LinkMeter, MeteredStream};
use std::any::Any;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};

/// A boxed future.
pub type NetFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A connection.
pub trait IoStream: AsyncRead + AsyncWrite + Any + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Any + Send + Unpin> IoStream for T {}

/// Makes the current runtime watch an accepted connection, in place of the listener's. A simulated connection belongs
/// to no runtime.
pub(crate) fn move_to_current_runtime(stream: Box<dyn IoStream>) -> io::Result<Box<dyn IoStream>> {
    if !(&*stream as &dyn Any).is::<TcpStream>() {
        return Ok(stream);
    }
    let socket = (stream as Box<dyn Any>).downcast::<TcpStream>().expect("its type was checked");
    Ok(Box::new(TcpStream::from_std(socket.into_std()?)?))
}

/// Creates listeners and outgoing connections.
pub trait SocketFactory: Send + Sync + 'static {
    /// Starts listening for connections at this address.
    fn listen(&self, at: SocketAddr) -> NetFuture<'_, io::Result<Box<dyn Listener>>>;
    /// Connects to a host and port.
    fn connect<'a>(&'a self, to: &'a str) -> NetFuture<'a, io::Result<Box<dyn IoStream>>>;
    /// The same, for a connection that reports its losses if it can.
    fn connect_metered<'a>(&'a self, to: &'a str, _: Arc<LinkMeter>) -> NetFuture<'a, io::Result<Box<dyn IoStream>>> {
        self.connect(to)
    }
}

/// A listening socket.
pub trait Listener: Send + 'static {
    /// The next connection.
    fn accept(&mut self) -> NetFuture<'_, io::Result<(Box<dyn IoStream>, SocketAddr)>>;
    /// The listening address.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn address(&self) -> io::Result<SocketAddr>;
}

/// The operating system's TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemTcp {
    /// The source address of outgoing connections, so that a firewall between sites can distinguish nodes. `None` lets
    /// the system choose.
    pub from: Option<IpAddr>,
}

impl SystemTcp {
    /// Uses the listening address as the source address, unless it is the wildcard.
    #[must_use]
    pub fn of(listen: SocketAddr) -> Self {
        Self { from: Some(listen.ip()).filter(|ip| !ip.is_unspecified()) }
    }

    async fn dial_host(self, to: &str) -> io::Result<TcpStream> {
        let mut last = io::Error::new(io::ErrorKind::NotFound, format!("{to} has no address"));
        for address in tokio::net::lookup_host(to).await? {
            match self.dial(address).await {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    return Ok(stream);
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn dial(self, to: SocketAddr) -> io::Result<TcpStream> {
        let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(from) = self.from.filter(|from| from.is_ipv4() == to.is_ipv4()) {
            socket.bind((from, 0).into())?;
        }
        socket.connect(to).await
    }
}

impl SocketFactory for SystemTcp {
    fn listen(&self, at: SocketAddr) -> NetFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener: Box<dyn Listener> = Box::new(tokio::net::TcpListener::bind(at).await?);
            Ok(listener)
        })
    }

    fn connect<'a>(&'a self, to: &'a str) -> NetFuture<'a, io::Result<Box<dyn IoStream>>> {
        Box::pin(async move { Ok(Box::new(self.dial_host(to).await?) as Box<dyn IoStream>) })
    }

    fn connect_metered<'a>(
        &'a self,
        to: &'a str,
        meter: Arc<LinkMeter>,
    ) -> NetFuture<'a, io::Result<Box<dyn IoStream>>> {
        Box::pin(async move { Ok(Box::new(MeteredStream::new(self.dial_host(to).await?, meter)) as Box<dyn IoStream>) })
    }
}

impl Listener for tokio::net::TcpListener {
    fn accept(&mut self) -> NetFuture<'_, io::Result<(Box<dyn IoStream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, from) = Self::accept(self).await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(stream) as Box<dyn IoStream>, from))
        })
    }

    fn address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }
}
