//! The switch's handle to the relay: allocates ports and passes on SDP parameters.

mod port_reuse;

use crate::command::{
    CommandQueue, OpenSessionRequest, ResolvedHost, SessionSocketChange, SideSocketChanges, WorkerCommand,
};
use crate::counters::{MetricsSnapshot, WorkerCounters};
use crate::event::{EventSink, RtcpTap, SessionEvent};
use crate::interfaces::MediaInterfaces;
use crate::lease::NodeLeaseDeadline;
use crate::null_relay::{NullRelay, NullSession, PortPairs};
use crate::parked_ports::ParkedPorts;
use crate::port_history::{HistoryFile, PortHistory};
use crate::port_pool::{PortPair, PortPool};
use crate::session::MAX_STREAMS_PER_SESSION;
use crate::slots::{SessionSockets, SideSockets};
use crate::socket::open_pair;
use crate::sys::reserve_descriptors;
use crate::{
    AudioTapListener, AudioTapPurpose, BridgeAudioSender, Error, MediaEngineCommand, Options, PortRequest,
    RecorderForkTarget, RemoteAddress, SessionId, Side, StreamSdpUpdate,
};
use dtls::Identity;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use transcoder::CpuBudget;

/// The most port pairs that are tried for one allocation, when binding fails because another process uses them.
const BIND_ATTEMPTS: usize = 16;

/// A session with its ports bound.
#[derive(Clone, Debug)]
pub struct AllocatedSession {
    /// The session ID for later requests.
    pub id: SessionId,
    /// The session's local RTP addresses, for use in SDP.
    pub local: StreamRtpAddresses,
}

/// For each stream the RTP address to put into the SDP sent to side A and to side B; RTCP is on the next port.
pub type StreamRtpAddresses = SmallVec<[[SocketAddr; 2]; 1]>;

/// The newly allocated port pair or sockets for each side of each stream; `None` where the existing ones are kept.
type NewPortAllocations<T> = SmallVec<[[Option<T>; 2]; 1]>;

/// The targets of a session's forked streams, which the call sets and the engine worker reads.
pub(crate) type RecorderForkTargets = Arc<Mutex<[Option<RecorderForkTarget>; 2]>>;

/// State shared between one worker and the handle.
pub(crate) struct WorkerSharedState {
    pub(crate) queue: CommandQueue,
    pub(crate) counters: WorkerCounters,
    /// The values already reported to the metrics recorder. They are kept here so that they survive a restart of the
    /// worker's actor.
    pub(crate) published: Mutex<MetricsSnapshot>,
    /// The sessions that have moved from this worker to an engine worker, with that worker's index.
    pub(crate) moved: Mutex<FxHashMap<SessionId, usize>>,
    pub(crate) parked: Mutex<ParkedPorts>,
}

pub(crate) struct RelayState {
    pub(crate) options: Options,
    interfaces: MediaInterfaces,
    pub(crate) pool: Mutex<PortPool>,
    pub(crate) history: Mutex<PortHistory>,
    pub(crate) history_file: Option<Mutex<HistoryFile>>,
    /// The relay workers, followed by the engine workers.
    pub(crate) shards: Vec<WorkerSharedState>,
    /// The sessions that have streams to an external recorder.
    pub(crate) forks: Mutex<FxHashMap<(SessionId, String), RecorderForkTargets>>,
    pub(crate) links: std::sync::OnceLock<BridgeAudioSender>,
    pub(crate) rooms: Arc<transcoder::Rooms>,
    pub(crate) lease: NodeLeaseDeadline,
    sequence: AtomicU64,
    exhausted: AtomicU64,
    /// The null relay, which forwards nothing and replaces the worker threads in simulations.
    still: Option<NullRelay>,
}

/// A cheaply cloneable handle to the relay.
#[derive(Clone)]
pub struct Handle {
    pub(crate) shared: Arc<RelayState>,
}

impl Handle {
    /// Creates the relay without its threads, which [`crate::spawn_shard`] starts under supervision. Earlier requests
    /// are queued.
    ///
    /// # Errors
    ///
    /// [`Error::Options`] for invalid options, [`Error::Io`] if file descriptors cannot be created.
    pub fn prepare(options: Options) -> Result<Self, Error> {
        options.check()?;
        let shard = |_| {
            let (counters, published) = (WorkerCounters::default(), Mutex::new(MetricsSnapshot::default()));
            Ok(WorkerSharedState {
                queue: CommandQueue::new(options.queue)?,
                counters,
                published,
                moved: Mutex::default(),
                parked: Mutex::default(),
            })
        };
        let workers = if options.still { 0 } else { options.workers + options.engine_workers };
        let shards = (0..workers).map(shard).collect::<Result<Vec<_>, Error>>()?;
        if let Some(first) = shards.first() {
            reserve_descriptors(options.descriptors(), first.queue.wakeup.fd());
        }
        let interfaces = MediaInterfaces::new(&options);
        let mut pool = PortPool::new(&options, &interfaces);
        let history_file = options.history_file.clone().map(|path| HistoryFile::new(path, &options.addresses));
        let history = port_reuse::recover(&options, history_file.as_ref(), &mut pool);
        let (pool, forks) = (Mutex::new(pool), Mutex::default());
        let (sequence, exhausted) = (AtomicU64::new(0), AtomicU64::new(0));
        let still = options.still.then(NullRelay::default);
        let shared = RelayState {
            options,
            interfaces,
            pool,
            history: Mutex::new(history),
            history_file: history_file.map(Mutex::new),
            shards,
            forks,
            links: Default::default(),
            rooms: Arc::default(),
            lease: NodeLeaseDeadline::default(),
            sequence,
            exhausted,
            still,
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Allocates ports for a session of `streams` streams whose parties' addresses are not known. Otherwise the same as
    /// [`Self::allocate_for`].
    ///
    /// # Errors
    ///
    /// As [`Self::allocate_for`].
    pub fn allocate(&self, streams: usize, events: EventSink) -> Result<AllocatedSession, Error> {
        let port = PortRequest { peer: self.shared.options.addresses[0], held: None };
        self.allocate_for(&vec![[port; 2]; streams], events, None)
    }

    /// Allocates and binds an even RTP port and the following RTCP port (RFC 3550 §11) for each stream and side, on
    /// addresses that the peers can reach. It makes at most a dozen system calls and never blocks. `tap` gets a copy of
    /// both sides' RTCP and adds no cost to RTP.
    ///
    /// # Errors
    ///
    /// [`Error::PortsExhausted`], [`Error::DescriptorsExhausted`], [`Error::Streams`], [`Error::Busy`] or
    /// [`Error::Io`]. Nothing stays allocated, and `events` and `tap` are never called.
    pub fn allocate_for(
        &self,
        ports: &[[PortRequest; 2]],
        events: EventSink,
        tap: Option<RtcpTap>,
    ) -> Result<AllocatedSession, Error> {
        if ports.is_empty() || ports.len() > MAX_STREAMS_PER_SESSION {
            return Err(Error::Streams(ports.len()));
        }
        if let Some(still) = &self.shared.still {
            let (pairs, local) = self.take_pairs(ports)?;
            let id = SessionId::new(0, self.shared.sequence.fetch_add(1, Ordering::Relaxed));
            still.open(id, pairs, local[0], events);
            return Ok(AllocatedSession { id, local });
        }
        let shard = self.shared.least_loaded(0..self.shared.options.workers);
        // A further stream may be video, which must not get a port of the shared sockets.
        let (changes, local) = self.bind(ports, (ports.len() == 1).then_some(shard))?;
        let endpoints: SessionSockets = changes.into_iter().filter_map(|[a, b]| Some([a?, b?])).collect();

        let id = SessionId::new(shard, self.shared.sequence.fetch_add(1, Ordering::Relaxed));
        let state = &self.shared.shards[shard];
        state.counters.sessions.fetch_add(1, Ordering::Relaxed);
        let opening = Box::new(OpenSessionRequest { id, endpoints, hosts: hosts(ports), events, tap });
        if let Err(refused) = state.queue.push(WorkerCommand::Open(opening)) {
            state.counters.sessions.fetch_sub(1, Ordering::Relaxed);
            if let WorkerCommand::Open(opening) = refused {
                self.shared.give_back(opening.endpoints.into_iter().flatten());
            }
            return Err(Error::Busy);
        }
        Ok(AllocatedSession { id, local })
    }

    /// Whether the new ports among `ports` are available without those reserved for emergency calls. Allocation itself
    /// ignores the reserve, so ask this first for any other call.
    #[must_use]
    pub fn has_spare(&self, ports: &[[PortRequest; 2]]) -> bool {
        let (pool, interfaces) = (self.shared.pool.lock(), &self.shared.interfaces);
        ports.iter().flatten().all(|port| pool.keeps(interfaces, port) || pool.has_spare(interfaces, port.peer))
    }

    /// Adds streams to a session, and allocates new ports for sides whose party has moved to another network or address
    /// family. Existing ports are kept if still suitable. Returns the addresses of all streams.
    ///
    /// # Errors
    ///
    /// As [`Self::allocate_for`]; the session is then unchanged.
    pub fn reallocate(&self, id: SessionId, ports: &[[PortRequest; 2]]) -> Result<StreamRtpAddresses, Error> {
        if ports.is_empty() || ports.len() > MAX_STREAMS_PER_SESSION {
            return Err(Error::Streams(ports.len()));
        }
        if let Some(still) = &self.shared.still {
            let (pairs, local) = self.take_pairs(ports)?;
            still.extend(id, pairs, local[0]);
            return Ok(local);
        }
        let (endpoints, local) = self.bind(ports, None)?;
        let Some(shard) = self.shared.shards.get(id.shard()) else { return Ok(local) };
        match shard
            .queue
            .push(WorkerCommand::Change(id, Box::new(SessionSocketChange { endpoints, hosts: hosts(ports) })))
        {
            Ok(()) => Ok(local),
            Err(WorkerCommand::Change(_, change)) => {
                self.shared.give_back(change.endpoints.into_iter().flatten().flatten());
                Err(Error::Busy)
            }
            Err(_) => Err(Error::Busy),
        }
    }

    /// Applies the SDP parameters for one side of one stream.
    ///
    /// # Errors
    ///
    /// [`Error::Busy`] if the worker is overloaded; the update was not applied and may be retried.
    pub fn update(&self, id: SessionId, mut update: StreamSdpUpdate) -> Result<(), Error> {
        if let Some(still) = &self.shared.still {
            still.update(id, &update);
        }
        let interfaces = &self.shared.interfaces;
        if let RemoteAddress::At(address) = &mut update.remote {
            *address = interfaces.own(*address);
        }
        update.rtcp = update.rtcp.map(|rtcp| interfaces.own(rtcp));
        match self.shared.shards.get(id.shard()) {
            Some(shard) => shard.queue.push(WorkerCommand::Update(id, Box::new(update))).map_err(|_| Error::Busy),
            None => Ok(()),
        }
    }

    /// Supplies the resolved addresses, best first, of a host named in [`RemoteAddress::Unknown`]. Ignored if the side has
    /// since named another host.
    pub fn locate(&self, id: SessionId, side: Side, host: Arc<str>, addresses: SmallVec<[IpAddr; 2]>) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            // If rejected, the relay latches onto the party's packets instead. The rejection is counted.
            let _ = shard.queue.push(WorkerCommand::Locate(id, Box::new(ResolvedHost { side, host, addresses })));
        }
    }

    /// Starts monitoring the audio when the call is answered. Skipped if the worker is overloaded.
    pub fn watch(&self, id: SessionId) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            // A rejection only affects a statistic, and is counted.
            let _ = shard.queue.push(WorkerCommand::Watch(id));
        }
    }

    /// Requests [`crate::SessionEvent::Measured`]. Skipped if the worker is overloaded.
    pub fn measure(&self, id: SessionId) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            let _ = shard.queue.push(WorkerCommand::Measure(id));
        }
    }

    /// Requests [`crate::SessionEvent::Quiet`]. Skipped if the worker is overloaded.
    pub fn report_quiet(&self, id: SessionId) {
        if let Some(still) = &self.shared.still {
            still.request_quiet(id);
        } else if let Some(shard) = self.shared.shards.get(id.shard()) {
            let _ = shard.queue.push(WorkerCommand::ReportQuiet(id));
        }
    }

    /// Starts measuring anew, because another party has answered on `side`. Skipped if the worker is overloaded.
    pub fn transfer(&self, id: SessionId, side: Side) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            let _ = shard.queue.push(WorkerCommand::Transfer(id, side));
        }
    }

    /// Sends a request to a session's media engine. It is dropped, and counted, if the worker is overloaded.
    pub fn command_engine(&self, id: SessionId, command: MediaEngineCommand) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            let _ = shard.queue.push(WorkerCommand::Engine(id, Box::new(command)));
        }
    }

    /// Sets the receiver of the audio between the calls of a bridge, unless there is one.
    pub fn send_links_with(&self, sender: impl FnOnce() -> BridgeAudioSender) {
        self.shared.links.get_or_init(sender);
    }

    /// The conference rooms that this node mixes.
    #[must_use]
    pub fn rooms(&self) -> &transcoder::Rooms {
        &self.shared.rooms
    }

    /// Sets or removes a listener to a session's audio. It receives frames while the session has an engine, and is
    /// dropped with the session.
    pub fn listen(&self, id: SessionId, purpose: AudioTapPurpose, listener: Option<AudioTapListener>) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            let _ = shard.queue.push(WorkerCommand::Listen(id, Box::new((purpose, listener))));
        }
    }

    /// Tells the relay how long the node's lease still lasts; `remaining` returns `None` on a standalone node. Call
    /// this from one task, at least ten times per second. The kernel forwards nothing before the first call, nor after
    /// the lease ends.
    pub fn follow_lease(&self, remaining: impl FnOnce() -> Option<Duration>) {
        if self.shared.still.is_none() {
            self.shared.lease.follow(self.shared.options.kernel.as_deref(), remaining);
        }
    }

    /// The bound address behind one of the relay's advertised media addresses. Any other address is returned unchanged.
    #[must_use]
    pub fn bound_address(&self, advertised: SocketAddr) -> SocketAddr {
        self.shared.interfaces.own(advertised)
    }

    /// The CPU budget of the media engine.
    #[must_use]
    pub fn budget(&self) -> &Arc<CpuBudget> {
        &self.shared.options.budget
    }

    /// The number of sessions on the engine workers.
    #[must_use]
    pub fn engine_sessions(&self) -> u64 {
        let engines = self.shared.shards.iter().skip(self.shared.options.workers);
        engines.map(|shard| shard.counters.sessions.load(Ordering::Relaxed)).sum()
    }

    /// Ends a session: closes its sockets, frees its ports and emits [`crate::SessionEvent::Released`]. An unknown ID is
    /// ignored.
    pub fn release(&self, id: SessionId) {
        if let Some(still) = &self.shared.still {
            still.release(id, |pairs| self.shared.put_back(pairs));
        } else if let Some(shard) = self.shared.shards.get(id.shard()) {
            // A release is never rejected.
            let _ = shard.queue.push(WorkerCommand::Release(id));
        }
    }

    /// The open sessions of a null relay ([`Options::still`]); empty for a real relay.
    #[must_use]
    pub fn still_sessions(&self) -> Vec<NullSession> {
        self.shared.still.as_ref().map(NullRelay::list).unwrap_or_default()
    }

    /// Makes a session of a null relay ([`Options::still`]) emit an event, as a worker would.
    pub fn emit_null_event(&self, id: SessionId, event: SessionEvent) {
        if let Some(still) = &self.shared.still {
            still.emit(id, event);
        }
    }

    /// The certificate and key that the relay uses for DTLS ([`Options::identity`]). Its fingerprint goes into our SDP.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.shared.options.identity.as_deref()
    }

    /// The current totals over all workers.
    #[must_use]
    pub fn gauges(&self) -> MetricsSnapshot {
        let mut sum = MetricsSnapshot {
            free_pairs: self.shared.pool.lock().len() as u64,
            exhausted: self.shared.exhausted.load(Ordering::Relaxed),
            ..MetricsSnapshot::default()
        };
        sum.sessions += self.shared.still.as_ref().map_or(0, NullRelay::sessions);
        for shard in &self.shared.shards {
            shard.counters.add_to(&mut sum);
            sum.refused += shard.queue.refused();
        }
        sum
    }

    /// The number of shards (workers), each of which needs one [`crate::spawn_shard`].
    #[must_use]
    pub fn shards(&self) -> usize {
        self.shared.shards.len()
    }

    /// Allocates ports without binding sockets.
    fn take_pairs(&self, ports: &[[PortRequest; 2]]) -> Result<(PortPairs, StreamRtpAddresses), Error> {
        let take = |peer| self.shared.take(peer).map(|pair| (pair, pair)).ok_or(Error::PortsExhausted);
        let give_back =
            |pairs: NewPortAllocations<PortPair>| self.shared.put_back(pairs.into_iter().flatten().flatten());
        let (pairs, local) = self.fill(ports, take, give_back)?;
        Ok((pairs.into_iter().flatten().flatten().collect(), local))
    }

    /// Binds two port pairs that `peer` can reach, and returns them with their RTP addresses. A null relay has none.
    pub(crate) fn bind_two(&self, peer: IpAddr) -> Result<(impl Iterator<Item = SideSockets>, [SocketAddr; 2]), Error> {
        if self.shared.still.is_some() {
            return Err(Error::PortsExhausted);
        }
        let (endpoints, local) = self.bind(&[[PortRequest { peer, held: None }; 2]], None)?;
        Ok((endpoints.into_iter().flatten().flatten(), local[0]))
    }

    /// Prefers the ports that are parked at `worker`.
    fn bind(
        &self,
        ports: &[[PortRequest; 2]],
        worker: Option<usize>,
    ) -> Result<(SideSocketChanges, StreamRtpAddresses), Error> {
        let parked = |peer| self.shared.unpark(worker?, peer);
        let take =
            |peer| parked(peer).map_or_else(|| self.bind_endpoint(peer), Ok).map(|endpoint| (endpoint.pair, endpoint));
        self.fill(ports, take, |taken| self.shared.give_back(taken.into_iter().flatten().flatten()))
    }

    /// Allocates a port pair with `take` for each request whose current port cannot be kept. If one fails, those
    /// already allocated are passed to `give_back`.
    fn fill<T>(
        &self,
        ports: &[[PortRequest; 2]],
        take: impl Fn(IpAddr) -> Result<(PortPair, T), Error>,
        give_back: impl FnOnce(NewPortAllocations<T>),
    ) -> Result<(NewPortAllocations<T>, StreamRtpAddresses), Error> {
        let (mut taken, mut local) = (NewPortAllocations::new(), StreamRtpAddresses::new());
        for sides in ports {
            taken.push([None, None]);
            local.push(sides.map(|port| port.held.unwrap_or(SocketAddr::new(port.peer, 0))));
            for (side, port) in sides.iter().enumerate().filter(|(_, port)| !self.shared.keeps(port)) {
                let (pair, new) = match take(port.peer) {
                    Ok(new) => new,
                    Err(error) => {
                        self.shared.exhausted.fetch_add(1, Ordering::Relaxed);
                        give_back(taken);
                        return Err(error);
                    }
                };
                let last = taken.len() - 1;
                taken[last][side] = Some(new);
                local[last][side] =
                    SocketAddr::new(self.shared.interfaces.advertised(pair.address, port.peer), pair.port);
            }
        }
        Ok((taken, local))
    }

    /// Tries port pairs until one binds. A pair in use elsewhere is set aside.
    pub(crate) fn bind_endpoint(&self, peer: IpAddr) -> Result<SideSockets, Error> {
        let options = &self.shared.options;
        for _ in 0..BIND_ATTEMPTS {
            let pair = self.shared.take(peer).ok_or(Error::PortsExhausted)?;
            let opened = open_pair(options.addresses[usize::from(pair.address)], pair.port, options.dscp);
            match opened {
                Ok([rtp, rtcp]) => {
                    return Ok(SideSockets { offloaded: None, shared: None, rtp: Some(rtp), rtcp: Some(rtcp), pair });
                }
                Err(error) if is_taken(&error) => self.shared.pool.lock().set_aside((options.clock)(), pair),
                Err(error) => {
                    self.shared.pool.lock().put(pair);
                    let may_retry = matches!(error, Error::DescriptorsExhausted) && self.shared.close_parked();
                    if !may_retry {
                        return Err(error);
                    }
                }
            }
        }
        Err(Error::PortsExhausted)
    }
}

/// The IP addresses of parties A and B in a port request. They are the same for all streams.
fn hosts(ports: &[[PortRequest; 2]]) -> [IpAddr; 2] {
    ports[0].map(|port| port.peer)
}

/// Whether a bind error means that the port is already in use, so that another port may work.
fn is_taken(error: &Error) -> bool {
    matches!(error, Error::Io(io) if io.kind() == io::ErrorKind::AddrInUse)
}

impl RelayState {
    fn keeps(&self, port: &PortRequest) -> bool {
        port.held.is_some() && self.pool.lock().keeps(&self.interfaces, port)
    }

    pub(crate) fn least_loaded(&self, shards: Range<usize>) -> usize {
        let load = |shard: &usize| self.shards[*shard].counters.sessions.load(Ordering::Relaxed);
        shards.min_by_key(load).unwrap_or(0)
    }
}
