//! Accepts connections from other nodes, within limits and over TLS if configured, and passes them to gRPC.

use crate::Error;
use crate::authorisation::ClientIdentity;
use crate::connections::{
    CALLS_CONNECTION_MARKER, CONNECTION_WINDOW_BYTES, HTTP2_FRAME_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT,
    MAX_GRPC_MESSAGE_BYTES, STREAM_WINDOW_BYTES,
};
use crate::core::{SharedState, count_refused};
use crate::net::{IoStream, Listener, move_to_current_runtime};
use crate::proto::mesh_server::MeshServer;
use crate::rpc::GrpcRouter;
use crate::server::PeerGrpcService;
use crate::tls::{explain, node_of};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::Connected;

/// How many connections may be open, handshakes included. A member has three, and more during an import or while it
/// replaces broken ones.
const MAX_INBOUND_CONNECTIONS: usize = 1024;
const _: () = assert!(MAX_INBOUND_CONNECTIONS >= 4 * placement::MAX_MEMBERS);
/// The most streams per connection: control, messages, Raft and other RPCs.
const MAX_STREAMS_PER_CONNECTION: u32 = 256;
/// The timeout for the TLS handshake, and then for the HTTP/2 preface.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The length of the HTTP/2 connection preface (RFC 9113 §3.4). Keep-alive pings take over once it is received.
const HTTP2_PREFACE_BYTES: usize = 24;
/// How long the calls' connection may be silent before this end pings it. The client's own pings detect a failure, so
/// these only free the connection of a client that has gone.
const CALLS_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a failed accept, which may mean that file descriptors have run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Binds the listening socket.
pub(crate) async fn listen(core: &SharedState) -> Result<Box<dyn Listener>, Error> {
    let address = core.options.listen;
    core.options.net.listen(address).await.map_err(|error| {
        use std::io::ErrorKind::{AddrInUse, AddrNotAvailable};
        let taken = matches!(error.kind(), AddrInUse | AddrNotAvailable);
        Error::Listen { address, taken, why: error.to_string() }
    })
}

/// Serves until it is dropped or fails. Its connections end with it.
pub(crate) async fn serve(core: Arc<SharedState>, listener: Box<dyn Listener>) -> String {
    let (for_calls, calls_incoming) = mpsc::channel(16);
    let (for_others, others_incoming) = mpsc::channel(16);
    let mut servers = JoinSet::new();
    servers.spawn_on(serve_grpc(Arc::clone(&core), calls_incoming, CALLS_KEEP_ALIVE_INTERVAL), &core.calls_runtime());
    servers.spawn(serve_grpc(Arc::clone(&core), others_incoming, KEEP_ALIVE_INTERVAL));
    let (alive, over) = watch::channel(());
    let ended = tokio::select! {
        Some(ended) = servers.join_next() => ended.unwrap_or_else(|error| error.to_string()),
        () = accept(listener, Handshakes { core, for_calls, for_others, over }) => "the listener has ended".to_owned(),
    };
    drop(alive);
    ended
}

/// Serves connections on the current runtime. Returns why it has ended.
async fn serve_grpc(core: Arc<SharedState>, incoming: mpsc::Receiver<AcceptResult>, keep_alive: Duration) -> String {
    let mesh = MeshServer::new(PeerGrpcService(Arc::clone(&core)))
        .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES);
    let served = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(MAX_STREAMS_PER_CONNECTION)
        .max_frame_size(HTTP2_FRAME_BYTES)
        .http2_keepalive_interval(Some(keep_alive))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .serve_with_incoming(GrpcRouter { core, mesh }, tokio_stream::wrappers::ReceiverStream::new(incoming));
    served.await.map_or_else(|error| error.to_string(), |()| "the server has ended".to_owned())
}

type AcceptResult = Result<InboundConnection, io::Error>;

async fn accept(mut listener: Box<dyn Listener>, handshakes: Handshakes) {
    let places = Arc::new(Semaphore::new(MAX_INBOUND_CONNECTIONS));
    let mut tasks = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = tasks.join_next() => continue,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cluster: failed to accept a connection from another node");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
            count_refused("connections");
            continue;
        };
        tasks.spawn(handshakes.clone().dispatch(stream, from, place));
    }
}

/// Brings accepted connections to the server for their kind of traffic.
#[derive(Clone)]
struct Handshakes {
    core: Arc<SharedState>,
    for_calls: mpsc::Sender<AcceptResult>,
    for_others: mpsc::Sender<AcceptResult>,
    /// Closed when the servers end.
    over: watch::Receiver<()>,
}

impl Handshakes {
    /// Chooses the server and the runtime by the connection's first byte.
    async fn dispatch(self, mut stream: Box<dyn IoStream>, from: SocketAddr, place: OwnedSemaphorePermit) {
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.read_u8()).await {
            Ok(Ok(CALLS_CONNECTION_MARKER)) => {
                let mut task = JoinSet::new();
                let runtime = self.core.calls_runtime();
                let complete = async move {
                    match move_to_current_runtime(stream) {
                        Ok(stream) => self.complete(stream, from, place, &self.for_calls).await,
                        Err(error) => refused(from, &error.to_string()),
                    }
                };
                task.spawn_on(complete, &runtime);
                task.join_next().await;
            }
            Ok(Ok(first)) => {
                let stream = Box::new(RewoundStream { first: Some(first), stream });
                self.complete(stream, from, place, &self.for_others).await;
            }
            Ok(Err(error)) if self.core.connections.tls().is_some() => refused(from, &error.to_string()),
            Ok(Err(_)) => {}
            Err(_) if self.core.connections.tls().is_some() => refused(from, "the handshake took too long"),
            Err(_) => count_refused("mute"),
        }
    }

    async fn complete(
        &self,
        stream: Box<dyn IoStream>,
        from: SocketAddr,
        place: OwnedSemaphorePermit,
        server: &mpsc::Sender<AcceptResult>,
    ) {
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake(&self.core, stream)).await {
            Ok(Ok((stream, certificate))) => {
                let caller = ClientIdentity { certificate };
                let gone = Box::pin(gone(self.over.clone()));
                let mute = Some(Http2PrefaceDeadline {
                    until: Box::pin(tokio::time::sleep(HANDSHAKE_TIMEOUT)),
                    owed: HTTP2_PREFACE_BYTES,
                });
                // This fails only if the server is shutting down.
                let _ = server.send(Ok(InboundConnection { stream, caller, gone, mute, _place: place })).await;
            }
            Ok(Err(why)) => refused(from, &why),
            Err(_) => refused(from, "the handshake took too long"),
        }
    }
}

/// A connection that returns its first byte again.
struct RewoundStream {
    first: Option<u8>,
    stream: Box<dyn IoStream>,
}

impl AsyncRead for RewoundStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if buf.remaining() > 0
            && let Some(first) = self.first.take()
        {
            buf.put_slice(&[first]);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for RewoundStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

async fn gone(mut over: watch::Receiver<()>) {
    while over.changed().await.is_ok() {}
}

fn refused(from: SocketAddr, why: &str) {
    count_refused("handshake");
    tracing::warn!(%from, reason = why, "cluster: refused a connection from another node");
}

async fn handshake(
    core: &SharedState,
    stream: Box<dyn IoStream>,
) -> Result<(Box<dyn IoStream>, Option<Arc<str>>), String> {
    let Some(tls) = core.connections.tls() else { return Ok((stream, None)) };
    let stream = tls.acceptor.accept(stream).await.map_err(|error| {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        inner.and_then(explain).unwrap_or_else(|| error.to_string())
    })?;
    let node = node_of(stream.get_ref().1.peer_certificates());
    let node = node.ok_or("its certificate is not for a Tandem node")?;
    Ok((Box::new(stream), Some(node.into())))
}

/// An accepted connection, which counts against the connection limit. It ends with the server, or if the HTTP/2 preface
/// does not arrive in time.
struct InboundConnection {
    stream: Box<dyn IoStream>,
    caller: ClientIdentity,
    gone: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// The deadline for the HTTP/2 preface; `None` once the preface has arrived.
    mute: Option<Http2PrefaceDeadline>,
    _place: OwnedSemaphorePermit,
}

/// The deadline for a connection's HTTP/2 preface, and the number of bytes still missing.
struct Http2PrefaceDeadline {
    until: Pin<Box<tokio::time::Sleep>>,
    owed: usize,
}

impl Http2PrefaceDeadline {
    /// Counts `bytes_read` received bytes and returns whether the wait for the HTTP/2 preface has timed out.
    fn is_over(&mut self, cx: &mut Context<'_>, bytes_read: usize) -> bool {
        self.owed = self.owed.saturating_sub(bytes_read);
        self.owed > 0 && self.until.as_mut().poll(cx).is_ready()
    }
}

impl Connected for InboundConnection {
    type ConnectInfo = ClientIdentity;

    fn connect_info(&self) -> ClientIdentity {
        self.caller.clone()
    }
}

impl AsyncRead for InboundConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.gone.as_mut().poll(cx).is_ready() {
            // The future is not polled again once it has ended.
            self.gone = Box::pin(std::future::ready(()));
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        let bytes_read = buf.filled().len() - before;
        if let Some(mut mute) = self.mute.take() {
            if mute.is_over(cx, bytes_read) {
                count_refused("mute");
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.mute = Some(mute).filter(|mute| mute.owed > 0);
        }
        polled
    }
}

impl AsyncWrite for InboundConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
