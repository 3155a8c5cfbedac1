//! Connections to other nodes: one per [`TrafficClass`], dialled on first use and again after a failure, over TLS if
//! configured.
//!
//! This module does not depend on the tables, so they can own it.

use crate::Error;
use crate::link_quality::LinkMeter;
use crate::net::{IoStream, SocketFactory};
use crate::options::Options;
use crate::proto::mesh_client::MeshClient;
use crate::proto::{Identity, Neighbour, OLDEST_PROTOCOL, PROTOCOL_VERSION, RaftRequest};
use crate::tls::{Certificates as Own, TlsConfigs, explain, server_name};
use arc_swap::ArcSwap;
use bytes::Bytes;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use placement::{Cluster, NodeId};
use raft_store::{MessageClass, ReplyFuture, RpcKind, Transport, UnreachableError};
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint, Uri};

/// The largest gRPC message, in bytes.
pub(crate) const MAX_GRPC_MESSAGE_BYTES: usize = 4 << 20;
/// The connect timeout, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle connection is pinged at this interval, and closed if it does not respond.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The flow control windows of a stream and of a whole connection. A busy stream leaves room for the others.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
/// The HTTP/2 frame size between nodes. Each frame costs a system call, and most batches of replicated call state fit
/// in one frame of this size. A heartbeat waits for at most one frame of another stream, which takes five milliseconds
/// at 100 Mbit/s.
pub(crate) const HTTP2_FRAME_BYTES: u32 = 64 << 10;
/// The first protocol version that accepts a connection for [`TrafficClass::Calls`]. Older nodes get the parcels on the
/// urgent one.
pub(crate) const CALLS_CONNECTION_MIN_PROTOCOL: u32 = 27;
/// The byte with which that connection starts, before TLS or HTTP/2. Neither of them starts with it.
pub(crate) const CALLS_CONNECTION_MARKER: u8 = b'C';
/// The most requests queued per connection.
const MAX_QUEUED_REQUESTS: usize = 256;
/// The most connections: to the members, and to a few nodes contacted for joining.
const MAX_OUTBOUND_CONNECTIONS: usize = 5 * placement::MAX_MEMBERS;

/// This node's identity in the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct LocalIdentity {
    /// The cluster ID; empty until the node has joined one.
    pub(crate) cluster: String,
    pub(crate) node: NodeId,
    /// This node's incarnation, which identifies its current period of membership; 0 until it has joined.
    pub(crate) incarnation: u64,
}

pub(crate) type GrpcClient = MeshClient<Channel>;

/// Selects one of the connections to a node. Separate streams would not suffice, because they share TCP's send
/// buffer and wait for each other's retransmissions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TrafficClass {
    /// Heartbeats, leases, Raft and short queries.
    Urgent,
    /// The stream of parcels, which carries the calls' traffic. Both ends of the connection run on the runtime that
    /// handles calls, so that a round trip wakes no other thread.
    Calls,
    /// Stored data: Raft snapshots, recordings, the CDR history and events.
    Bulk,
    /// Imports and other large Raft entries, opened on first use. Urgent entries follow them in the log, so they must
    /// not wait behind stored data.
    LargeEntries,
}

/// All connections of this node.
pub(crate) struct Connections {
    net: Arc<dyn SocketFactory>,
    tls: Option<Own>,
    name: String,
    me: watch::Sender<LocalIdentity>,
    /// The known members, from the tables or, until those arrive, from the join response.
    known: ArcSwap<BTreeMap<NodeId, Neighbour>>,
    /// The members that are reachable at a different address from the one in the tables, each with the address in the
    /// tables and the actual one.
    moved: Mutex<BTreeMap<NodeId, (String, String)>>,
    connections: Mutex<BTreeMap<(NodeId, String, TrafficClass), OutboundConnection>>,
    /// The protocol versions of the links that are up.
    protocols: Mutex<BTreeMap<NodeId, u32>>,
    meters: Mutex<BTreeMap<NodeId, Arc<LinkMeter>>>,
    runtime: Option<tokio::runtime::Handle>,
}

/// Lasts for one session of a link, because the node may come back with an older release.
pub(crate) struct PeerProtocolVersionGuard<'a>(&'a Connections, NodeId);

impl Drop for PeerProtocolVersionGuard<'_> {
    fn drop(&mut self) {
        self.0.protocols.lock().remove(&self.1);
    }
}

/// One connection. Cheap to clone, and closed when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct OutboundConnection {
    pub(crate) client: GrpcClient,
    pub(crate) channel: Channel,
    /// The name of the node that must be at the other end; `None` accepts any.
    expected: Option<String>,
    certificates: CertificateErrorSlot,
}

/// The certificate error from a connection's last handshake, if any.
#[derive(Clone, Default)]
pub(crate) struct CertificateErrorSlot(Arc<Mutex<Option<String>>>);

impl Connections {
    pub(crate) fn new(options: &Options) -> Result<Self, Error> {
        options.check()?;
        Ok(Self {
            net: Arc::clone(&options.net),
            tls: options.tls.clone(),
            name: options.name.clone(),
            me: watch::channel(LocalIdentity::default()).0,
            known: ArcSwap::default(),
            moved: Mutex::default(),
            connections: Mutex::default(),
            protocols: Mutex::default(),
            meters: Mutex::default(),
            runtime: options.runtime.clone(),
        })
    }

    /// The TLS configuration for one handshake. It may be reloaded before the next.
    pub(crate) fn tls(&self) -> Option<Arc<TlsConfigs>> {
        self.tls.as_ref().map(Own::now)
    }

    pub(crate) fn me(&self) -> LocalIdentity {
        self.me.borrow().clone()
    }

    /// Borrows this node's identity. Do not hold it across an await.
    pub(crate) fn borrow_me(&self) -> watch::Ref<'_, LocalIdentity> {
        self.me.borrow()
    }

    /// This node's ID, which is needed for every message.
    pub(crate) fn node(&self) -> NodeId {
        self.me.borrow().node
    }

    /// This node's incarnation, which identifies its current period of membership.
    pub(crate) fn incarnation(&self) -> u64 {
        self.me.borrow().incarnation
    }

    pub(crate) fn watch_me(&self) -> watch::Receiver<LocalIdentity> {
        self.me.subscribe()
    }

    /// Changes this node's identity, which makes the links to all other nodes reopen.
    pub(crate) fn become_node(&self, me: LocalIdentity) {
        self.me.send_if_modified(|now| std::mem::replace(now, me.clone()) != me);
    }

    /// The identity that this node sends to others.
    pub(crate) fn identity(&self) -> Identity {
        let LocalIdentity { cluster, node, incarnation } = self.me();
        let (protocol, oldest_protocol, name) = (PROTOCOL_VERSION, OLDEST_PROTOCOL, self.name.clone());
        Identity { protocol, oldest_protocol, cluster, node, name, incarnation }
    }

    /// Updates the members from the tables, and drops connections to non-members. Does nothing until the tables have
    /// arrived.
    pub(crate) fn learn(&self, cluster: &Cluster) {
        if cluster.members().is_empty() {
            return;
        }
        let known: BTreeMap<_, _> = cluster
            .members()
            .values()
            .map(|member| {
                let (name, site, mesh) = (member.name.to_string(), member.site.to_string(), member.mesh.to_string());
                (member.id, Neighbour { node: member.id, name, site, mesh })
            })
            .collect();
        let moved = {
            let mut moved = self.moved.lock();
            moved.retain(|node, (advertised, _)| known.get(node).is_some_and(|known| known.mesh == *advertised));
            moved.clone()
        };
        let is_there = |node: &NodeId, address: &str| {
            let advertised = known.get(node).map(|known| known.mesh.as_str());
            moved.get(node).map(|(_, there)| there.as_str()).or(advertised) == Some(address)
        };
        self.connections.lock().retain(|(node, address, _), _| is_there(node, address));
        self.meters.lock().retain(|node, _| known.contains_key(node));
        self.known.store(Arc::new(known));
    }

    /// Records a member's address, as reported by itself or another node. It overrides the address in the tables until
    /// that address changes.
    pub(crate) fn is_at(&self, node: NodeId, name: &str, address: &str) {
        let known = self.known.load();
        let Some(advertised) = known.get(&node).filter(|known| known.name == name && node != self.node()) else {
            return;
        };
        if address.is_empty() {
            // Older releases do not report their address.
            return;
        }
        let mut moved = self.moved.lock();
        if advertised.mesh == address {
            moved.remove(&node);
            return;
        }
        let place = (advertised.mesh.clone(), address.to_owned());
        if moved.insert(node, place.clone()).as_ref() != Some(&place) {
            tracing::info!(
                node,
                name,
                address,
                "cluster: a node was found at a different address than the one recorded for it"
            );
        }
    }

    /// The members whose address differs from the tables.
    pub(crate) fn moved(&self) -> Vec<Neighbour> {
        let known = self.known.load();
        let moved = self.moved.lock();
        let there = moved.iter().filter_map(|(node, (_, mesh))| Some((known.get(node)?, mesh)));
        there.map(|(member, mesh)| Neighbour { mesh: mesh.clone(), ..member.clone() }).collect()
    }

    /// Sets the members from a join response.
    pub(crate) fn learn_neighbours(&self, members: Vec<Neighbour>) {
        self.known.store(Arc::new(members.into_iter().map(|member| (member.node, member)).collect()));
    }

    /// Encodes Raft messages to a node for this protocol version until the result is dropped.
    pub(crate) fn use_protocol(&self, node: NodeId, protocol: u32) -> PeerProtocolVersionGuard<'_> {
        self.protocols.lock().insert(node, protocol);
        PeerProtocolVersionGuard(self, node)
    }

    /// Makes the next bulk transfer to a node use a new connection. Transfers in progress continue on the old one.
    pub(crate) fn reset_bulk(&self, node: NodeId) {
        let is_bulk = |traffic| matches!(traffic, TrafficClass::Bulk | TrafficClass::LargeEntries);
        self.connections.lock().retain(|(to, _, traffic), _| *to != node || !is_bulk(*traffic));
    }

    /// Makes the next stream of parcels to a node use a new connection.
    pub(crate) fn reset_calls(&self, node: NodeId) {
        self.connections.lock().retain(|(to, _, traffic), _| *to != node || *traffic != TrafficClass::Calls);
    }

    /// Makes all further requests to a node use new connections.
    pub(crate) fn reset_all(&self, node: NodeId) {
        self.connections.lock().retain(|(to, _, _), _| *to != node);
    }

    /// The measurements of the link to a node.
    pub(crate) fn meter(&self, node: NodeId) -> Arc<LinkMeter> {
        Arc::clone(self.meters.lock().entry(node).or_default())
    }

    /// The connection to a node, at its known address or else at the given one. One for [`TrafficClass::Calls`] runs on
    /// the caller's runtime.
    pub(crate) fn to(&self, node: NodeId, address: &str, traffic: TrafficClass) -> Result<OutboundConnection, Error> {
        let known = self.known.load();
        let known = known.get(&node);
        let moved = self.moved.lock().get(&node).map(|(_, there)| there.clone());
        let address = moved.as_deref().unwrap_or_else(|| known.map_or(address, |known| &known.mesh));
        let expected = known.map(|known| known.name.clone());
        let mut connections = self.connections.lock();
        let key = (node, address.to_owned(), traffic);
        if let Some(connection) = connections.get(&key).filter(|connection| connection.expected == expected) {
            return Ok(connection.clone());
        }
        if connections.len() >= MAX_OUTBOUND_CONNECTIONS {
            connections.clear();
        }
        let meter = if traffic == TrafficClass::Urgent { Some(self.meter(node)) } else { None };
        let connection = self.dial_for(traffic, address, expected, meter).map_err(|_| Error::Unreachable(node))?;
        connections.insert(key, connection.clone());
        Ok(connection)
    }

    /// Creates an unshared connection to an address. Without `expected`, any node is accepted. Fails if the address is
    /// invalid.
    pub(crate) fn dial(&self, address: &str, expected: Option<String>) -> Result<OutboundConnection, String> {
        self.dial_for(TrafficClass::Urgent, address, expected, None)
    }

    fn dial_for(
        &self,
        traffic: TrafficClass,
        address: &str,
        expected: Option<String>,
        meter: Option<Arc<LinkMeter>>,
    ) -> Result<OutboundConnection, String> {
        let uri =
            format!("http://{address}").parse::<Uri>().map_err(|_| format!("`{address}` is not a valid host:port"))?;
        let secured = match &self.tls {
            None => None,
            Some(tls) => {
                let wanted = server_name(expected.as_deref()).ok_or("the node's name is not valid in a certificate")?;
                Some((tls.clone(), wanted))
            }
        };
        let certificates = CertificateErrorSlot::default();
        let (net, seen, to) = (Arc::clone(&self.net), certificates.clone(), Arc::from(address));
        let connector = tower::service_fn(move |_: Uri| {
            let (net, secured, seen) = (Arc::clone(&net), secured.clone(), seen.clone());
            let to: Arc<str> = Arc::clone(&to);
            let meter = meter.clone();
            async move {
                let mut stream = match meter {
                    Some(meter) => net.connect_metered(&to, meter).await?,
                    None => net.connect(&to).await?,
                };
                if traffic == TrafficClass::Calls {
                    stream.write_u8(CALLS_CONNECTION_MARKER).await?;
                }
                let Some((tls, wanted)) = secured else { return Ok::<_, io::Error>(TokioIo::new(stream)) };
                let stream = tls.now().connector.connect(wanted, stream).await.map_err(|error| seen.note(error))?;
                Ok(TokioIo::new(Box::new(CertErrorRecordingStream { stream, seen }) as Box<dyn IoStream>))
            }
        });
        // The connection's tasks run where the channel is created, whichever task needs it first.
        let runtime = if traffic == TrafficClass::Calls { None } else { self.runtime.as_ref() };
        let _entered = runtime.map(tokio::runtime::Handle::enter);
        let channel = Endpoint::from(uri)
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .buffer_size(MAX_QUEUED_REQUESTS)
            .connect_with_connector_lazy(connector);
        let client = MeshClient::new(channel.clone())
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES);
        Ok(OutboundConnection { client, channel, expected, certificates })
    }
}

impl OutboundConnection {
    /// The certificate error that made the last handshake fail, if any.
    pub(crate) fn certificate_fault(&self) -> Option<String> {
        self.certificates.0.lock().clone()
    }

    /// The error message for a failed RPC.
    pub(crate) fn explain(&self, status: &tonic::Status) -> String {
        self.certificate_fault().unwrap_or_else(|| status.message().to_owned())
    }
}

impl CertificateErrorSlot {
    /// Records the details of a certificate error, because gRPC's error type drops them.
    fn note(&self, error: io::Error) -> io::Error {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if let Some(fault) = inner.and_then(explain) {
            *self.0.lock() = Some(fault);
        }
        error
    }
}

/// A stream that records certificate errors. In TLS 1.3 the peer rejects our certificate after our side of the
/// handshake is complete, so its alert arrives with the first read. A successful read clears the error of an earlier
/// attempt.
struct CertErrorRecordingStream<S> {
    stream: S,
    seen: CertificateErrorSlot,
}

impl<S: AsyncRead + Unpin> AsyncRead for CertErrorRecordingStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        match polled {
            Poll::Ready(Err(error)) => Poll::Ready(Err(self.seen.note(error))),
            Poll::Ready(Ok(())) if before == 0 && !buf.filled().is_empty() => {
                *self.seen.0.lock() = None;
                polled
            }
            Poll::Ready(Ok(())) | Poll::Pending => polled,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CertErrorRecordingStream<S> {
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

/// The Raft transport over these connections.
pub(crate) struct RaftTransport(pub(crate) Arc<Connections>);

impl Transport for RaftTransport {
    fn protocol(&self, to: NodeId) -> u32 {
        self.0.protocols.lock().get(&to).copied().unwrap_or(0)
    }

    fn wait_until_ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            // The sender outlives this wait.
            let _ = self.0.watch_me().wait_for(|me| !me.cluster.is_empty()).await;
        })
    }

    fn call(
        &self,
        to: NodeId,
        address: &str,
        call: RpcKind,
        class: MessageClass,
        body: Bytes,
        timeout: Duration,
    ) -> ReplyFuture {
        let traffic = match class {
            MessageClass::Urgent => TrafficClass::Urgent,
            MessageClass::Chunks => TrafficClass::LargeEntries,
            MessageClass::Snapshot => TrafficClass::Bulk,
        };
        let connection = self.0.to(to, address, traffic);
        let request = RaftRequest { from: Some(self.0.identity()), call: u32::from(call.code()), body, to };
        Box::pin(async move {
            let mut connection = connection.map_err(|error| UnreachableError(error.to_string()))?;
            let asked = tokio::time::timeout(timeout, connection.client.raft(request)).await;
            match asked {
                Ok(Ok(reply)) => Ok(reply.into_inner().body),
                Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => Ok(Bytes::new()),
                Ok(Err(status)) => Err(UnreachableError(format!("node {to}: {}", connection.explain(&status)))),
                Err(_) => Err(UnreachableError(format!("node {to} did not answer within {timeout:?}"))),
            }
        })
    }
}
