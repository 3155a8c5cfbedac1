//! What the rest of the switch holds of the relay: it reserves ports and passes on what SDP says.

use crate::command::{Change, Changes, Command, Endpoint, Endpoints, Found, Opening, Queue};
use crate::counters::{Counters, Gauges};
use crate::event::{Event, Events, Tap};
use crate::faces::Faces;
use crate::port_pool::{Pair, PortPool};
use crate::session::MAX_STREAMS;
use crate::socket::open_pair;
use crate::still::{Pairs, Still, StillSession};
use crate::sys::reserve_descriptors;
use crate::{Error, Options, Port, Remote, SessionId, Side, Update, strays};
use dtls::Identity;
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// How many pairs that somebody else has bound are passed over in one allocation.
const BIND_ATTEMPTS: usize = 16;

/// A session with its ports bound.
#[derive(Clone, Debug)]
pub struct Allocation {
    /// Its name in later calls.
    pub id: SessionId,
    /// Its addresses.
    pub local: Ports,
}

/// For each stream the RTP address to put into the SDP sent to side A and to side B; RTCP is on the next port.
pub type Ports = SmallVec<[[SocketAddr; 2]; 1]>;

/// What was taken for each stream and side; `None` where something is held.
type Taken<T> = SmallVec<[[Option<T>; 2]; 1]>;

/// What one worker shares with the rest.
pub(crate) struct ShardState {
    pub(crate) queue: Queue,
    pub(crate) counters: Counters,
    /// What was handed to the metrics recorder so far; it outlives the shard's actor.
    pub(crate) published: Mutex<Gauges>,
}

pub(crate) struct Shared {
    pub(crate) options: Options,
    faces: Faces,
    pub(crate) pool: Mutex<PortPool>,
    pub(crate) shards: Vec<ShardState>,
    sequence: AtomicU64,
    exhausted: AtomicU64,
    /// In place of the shards.
    still: Option<Still>,
}

/// A cheap copy for everyone who needs media.
#[derive(Clone)]
pub struct Handle {
    pub(crate) shared: Arc<Shared>,
}

impl Handle {
    /// The relay without its threads, for [`crate::spawn_shard`] to start them under supervision. What is asked before
    /// that waits.
    ///
    /// # Errors
    ///
    /// [`Error::Options`] when the options make no sense, [`Error::Io`] when the system refuses descriptors.
    pub fn prepare(options: Options) -> Result<Self, Error> {
        options.check()?;
        let shard = |_| {
            let (counters, published) = (Counters::default(), Mutex::new(Gauges::default()));
            Ok(ShardState { queue: Queue::new(options.queue)?, counters, published })
        };
        let workers = if options.still { 0 } else { options.workers };
        let shards = (0..workers).map(shard).collect::<Result<Vec<_>, Error>>()?;
        if let Some(first) = shards.first() {
            reserve_descriptors(options.descriptors(), first.queue.wakeup.fd());
        }
        let faces = Faces::new(&options);
        let mut pool = PortPool::new(&options, &faces);
        if !options.still && !options.listens.is_zero() {
            let strays = strays::find(&options, &pool.pairs());
            if !strays.is_empty() {
                tracing::info!(
                    ports = strays.len(),
                    "relay: peers of ended calls still send to some media ports; those ports are allocated last"
                );
                pool.put_last(&strays);
            }
        }
        let pool = Mutex::new(pool);
        let (sequence, exhausted) = (AtomicU64::new(0), AtomicU64::new(0));
        let still = options.still.then(Still::default);
        Ok(Self { shared: Arc::new(Shared { options, faces, pool, shards, sequence, exhausted, still }) })
    }

    /// Reserves ports for parties of whom nothing is known: see [`Self::allocate_for`].
    ///
    /// # Errors
    ///
    /// As [`Self::allocate_for`].
    pub fn allocate(&self, streams: usize, events: Events) -> Result<Allocation, Error> {
        let port = Port { peer: self.shared.options.addresses[0], held: None };
        self.allocate_for(&vec![[port; 2]; streams], events, None)
    }

    /// Reserves an even RTP port and the odd RTCP port after it (RFC 3550 §11) for each stream and side, bound when this returns,
    /// on addresses to which the peers can send. It makes a dozen system calls and waits for nobody. `tap` gets a copy of the
    /// RTCP of both sides; packets of RTP cost the same with it and without.
    ///
    /// # Errors
    ///
    /// [`Error::PortsExhausted`], [`Error::DescriptorsExhausted`], [`Error::Streams`], [`Error::Busy`] or
    /// [`Error::Io`]; nothing stays reserved then, and `events` and `tap` are never called.
    pub fn allocate_for(&self, ports: &[[Port; 2]], events: Events, tap: Option<Tap>) -> Result<Allocation, Error> {
        if ports.is_empty() || ports.len() > MAX_STREAMS {
            return Err(Error::Streams(ports.len()));
        }
        if let Some(still) = &self.shared.still {
            let (pairs, local) = self.take_pairs(ports)?;
            let id = SessionId::new(0, self.shared.sequence.fetch_add(1, Ordering::Relaxed));
            still.open(id, pairs, local[0], events);
            return Ok(Allocation { id, local });
        }
        let (changes, local) = self.bind(ports)?;
        let endpoints: Endpoints = changes.into_iter().filter_map(|[a, b]| Some([a?, b?])).collect();
        let shard = self.shared.least_loaded();
        let id = SessionId::new(shard, self.shared.sequence.fetch_add(1, Ordering::Relaxed));
        let state = &self.shared.shards[shard];
        state.counters.sessions.fetch_add(1, Ordering::Relaxed);
        let opening = Box::new(Opening { id, endpoints, hosts: hosts(ports), events, tap });
        if let Err(refused) = state.queue.push(Command::Open(opening)) {
            state.counters.sessions.fetch_sub(1, Ordering::Relaxed);
            if let Command::Open(opening) = refused {
                self.shared.give_back(opening.endpoints.into_iter().flatten());
            }
            return Err(Error::Busy);
        }
        Ok(Allocation { id, local })
    }

    /// Gives a session further streams, and other ports to sides whose party has gone over to another network or family of
    /// addresses. What is held and still fits stays. Answers the addresses of all.
    ///
    /// # Errors
    ///
    /// As [`Self::allocate_for`]; the session keeps what it had then.
    pub fn reallocate(&self, id: SessionId, ports: &[[Port; 2]]) -> Result<Ports, Error> {
        if ports.is_empty() || ports.len() > MAX_STREAMS {
            return Err(Error::Streams(ports.len()));
        }
        if let Some(still) = &self.shared.still {
            let (pairs, local) = self.take_pairs(ports)?;
            still.extend(id, pairs, local[0]);
            return Ok(local);
        }
        let (endpoints, local) = self.bind(ports)?;
        let Some(shard) = self.shared.shards.get(id.shard()) else { return Ok(local) };
        match shard.queue.push(Command::Change(id, Box::new(Change { endpoints, hosts: hosts(ports) }))) {
            Ok(()) => Ok(local),
            Err(Command::Change(_, change)) => {
                self.shared.give_back(change.endpoints.into_iter().flatten().flatten());
                Err(Error::Busy)
            }
            Err(_) => Err(Error::Busy),
        }
    }

    /// Passes on what one SDP says of one side of one stream.
    ///
    /// # Errors
    ///
    /// [`Error::Busy`] when the worker does not keep up: the update did not happen and may be tried again.
    pub fn update(&self, id: SessionId, mut update: Update) -> Result<(), Error> {
        if let Some(still) = &self.shared.still {
            still.update(id, &update);
        }
        let faces = &self.shared.faces;
        if let Remote::At(address) = &mut update.remote {
            *address = faces.own(*address);
        }
        update.rtcp = update.rtcp.map(|rtcp| faces.own(rtcp));
        match self.shared.shards.get(id.shard()) {
            Some(shard) => shard.queue.push(Command::Update(id, Box::new(update))).map_err(|_| Error::Busy),
            None => Ok(()),
        }
    }

    /// Says where a host is that a side named in [`Remote::Unknown`]: its addresses, best first. Who names another one by now is
    /// left alone.
    pub fn locate(&self, id: SessionId, side: Side, host: Arc<str>, addresses: SmallVec<[IpAddr; 2]>) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            // Refused, the party is learnt from what it sends, and the refusal is counted.
            let _ = shard.queue.push(Command::Locate(id, Box::new(Found { side, host, addresses })));
        }
    }

    /// Looks from now on whether both sides are heard: the call is answered. A worker that is too busy to take it does not look.
    pub fn watch(&self, id: SessionId) {
        if let Some(shard) = self.shared.shards.get(id.shard()) {
            // Refused, it is missing in a figure, and the refusal is counted.
            let _ = shard.queue.push(Command::Watch(id));
        }
    }

    /// Ends a session: its sockets close, its ports go back, and [`crate::Event::Released`] answers. An unknown id is
    /// ignored.
    pub fn release(&self, id: SessionId) {
        if let Some(still) = &self.shared.still {
            still.release(id, |pairs| self.shared.put_back(pairs));
        } else if let Some(shard) = self.shared.shards.get(id.shard()) {
            // A release is never refused.
            let _ = shard.queue.push(Command::Release(id));
        }
    }

    /// The open sessions of a relay with [`Options::still`]; none of any other.
    #[must_use]
    pub fn still_sessions(&self) -> Vec<StillSession> {
        self.shared.still.as_ref().map(Still::list).unwrap_or_default()
    }

    /// Has a session of a relay with [`Options::still`] report an event, as a worker would.
    pub fn tell_still(&self, id: SessionId, event: Event) {
        if let Some(still) = &self.shared.still {
            still.tell(id, event);
        }
    }

    /// Who we are in handshakes of DTLS, for our descriptions: [`Options::identity`].
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.shared.options.identity.as_deref()
    }

    /// The sums over all workers, now.
    #[must_use]
    pub fn gauges(&self) -> Gauges {
        let mut sum = Gauges {
            free_pairs: self.shared.pool.lock().len() as u64,
            exhausted: self.shared.exhausted.load(Ordering::Relaxed),
            ..Gauges::default()
        };
        sum.sessions += self.shared.still.as_ref().map_or(0, Still::sessions);
        for shard in &self.shared.shards {
            shard.counters.add_to(&mut sum);
            sum.refused += shard.queue.refused();
        }
        sum
    }

    /// How many shards, that is workers, there are: one [`crate::spawn_shard`] each.
    #[must_use]
    pub fn shards(&self) -> usize {
        self.shared.shards.len()
    }

    /// Ports without sockets.
    fn take_pairs(&self, ports: &[[Port; 2]]) -> Result<(Pairs, Ports), Error> {
        let take = |peer| self.shared.take(peer).map(|pair| (pair, pair)).ok_or(Error::PortsExhausted);
        let give_back = |pairs: Taken<Pair>| self.shared.put_back(pairs.into_iter().flatten().flatten());
        let (pairs, local) = self.fill(ports, take, give_back)?;
        Ok((pairs.into_iter().flatten().flatten().collect(), local))
    }

    fn bind(&self, ports: &[[Port; 2]]) -> Result<(Changes, Ports), Error> {
        let take = |peer| self.bind_endpoint(peer).map(|endpoint| (endpoint.pair, endpoint));
        self.fill(ports, take, |taken| self.shared.give_back(taken.into_iter().flatten().flatten()))
    }

    /// Takes what is not held yet, and all or nothing of it.
    fn fill<T>(
        &self,
        ports: &[[Port; 2]],
        take: impl Fn(IpAddr) -> Result<(Pair, T), Error>,
        give_back: impl FnOnce(Taken<T>),
    ) -> Result<(Taken<T>, Ports), Error> {
        let (mut taken, mut local) = (Taken::new(), Ports::new());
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
                local[last][side] = SocketAddr::new(self.shared.faces.told(pair.address, port.peer), pair.port);
            }
        }
        Ok((taken, local))
    }

    /// Takes pairs until one can be bound; one that somebody else holds goes to the end of the pool.
    fn bind_endpoint(&self, peer: IpAddr) -> Result<Endpoint, Error> {
        let options = &self.shared.options;
        for _ in 0..BIND_ATTEMPTS {
            let pair = self.shared.take(peer).ok_or(Error::PortsExhausted)?;
            let opened = open_pair(options.addresses[usize::from(pair.address)], pair.port, options.dscp);
            match opened {
                Ok(sockets) => return Ok(Endpoint { sockets, pair }),
                Err(error) => {
                    self.shared.pool.lock().put(pair);
                    if !is_taken(&error) {
                        return Err(error);
                    }
                }
            }
        }
        Err(Error::PortsExhausted)
    }
}

/// Where the parties are: the same for all streams.
fn hosts(ports: &[[Port; 2]]) -> [IpAddr; 2] {
    ports[0].map(|port| port.peer)
}

/// Somebody else holds the port: another one may do.
fn is_taken(error: &Error) -> bool {
    matches!(error, Error::Io(io) if io.kind() == io::ErrorKind::AddrInUse)
}

impl Shared {
    /// Closes the sockets and only then puts their ports back.
    pub(crate) fn give_back(&self, endpoints: impl IntoIterator<Item = Endpoint>) {
        let pairs: SmallVec<[Pair; 4]> = endpoints.into_iter().map(|endpoint| endpoint.pair).collect();
        self.put_back(pairs);
    }

    fn put_back(&self, pairs: impl IntoIterator<Item = Pair>) {
        let mut pool = self.pool.lock();
        pairs.into_iter().for_each(|pair| pool.put(pair));
    }

    pub(crate) fn take(&self, peer: IpAddr) -> Option<Pair> {
        self.pool.lock().take(&self.faces, peer)
    }

    /// Whether a side has what it needs, or as good as there is.
    fn keeps(&self, port: &Port) -> bool {
        let is_told = |held: SocketAddr| {
            let mut suiting = self.faces.suiting(port.peer).into_iter();
            suiting.any(|index| self.faces.told(index, port.peer) == held.ip())
        };
        port.held.is_some_and(is_told)
    }

    fn least_loaded(&self) -> usize {
        let load = |shard: &usize| self.shards[*shard].counters.sessions.load(Ordering::Relaxed);
        (0..self.shards.len()).min_by_key(load).unwrap_or(0)
    }
}
