//! Decides which port a new call gets, and what becomes of the ports of an ended one.
//!
//! Locks are taken in this order: a worker's parked ports, the pool, the history.

use super::{Handle, RelayState};
use crate::port_history::{HistoryFile, PortHistory, wall_seconds};
use crate::port_pool::{PortPair, PortPool};
use crate::session::Session;
use crate::slots::SideSockets;
use crate::{Options, stray_media};
use primitives::clock::Instant;
use smallvec::SmallVec;
use std::net::{IpAddr, SocketAddr};

/// With fewer parked pairs, which is below about ten calls per second, none is reused. Opening new ports then costs
/// little, and each rests for minutes until its turn comes again.
const MIN_PARKED_PAIRS_FOR_REUSE: usize = 256;

/// Reads the port history of the previous process, and keeps new calls away from the ports that its parties may still
/// send to.
pub(super) fn recover(options: &Options, file: Option<&HistoryFile>, pool: &mut PortPool) -> PortHistory {
    let now_s = wall_seconds();
    let mut history = file.map(HistoryFile::load).unwrap_or_default();
    let mut receiving = history.end_all_calls(now_s);
    if !options.still && !options.listens.is_zero() {
        for stray in stray_media::find(options, &pool.pairs()) {
            history.record_stray(now_s, stray.pair, stray.source, stray.ssrc);
            receiving.push(stray.pair);
        }
    }
    pool.sort_by_key(|pair| history.last_use_s(now_s, pair));
    let ports = pool.set_aside_free((options.clock)(), &receiving.into_iter().collect());
    if ports > 0 {
        tracing::info!(
            ports,
            "relay: peers of ended calls may still send to some media ports; those are allocated last"
        );
    }
    history
}

impl Handle {
    /// Writes the changes of the port history to [`Options::history_file`], unless another thread is doing so. It
    /// blocks on the disk. The actor of the first shard calls it several times per second.
    pub fn save_port_history(&self) {
        if let Some(mut file) = self.shared.history_file.as_ref().and_then(|file| file.try_lock()) {
            file.save(wall_seconds(), &self.shared.history);
        }
    }
}

impl RelayState {
    /// Takes a pair that `peer` can reach: a free one, else the quietest parked one, else one that was set aside.
    pub(crate) fn take(&self, peer: IpAddr) -> Option<PortPair> {
        let mut pool = self.pool.lock();
        let address = pool.best_address(&self.interfaces, peer)?;
        pool.restore_set_aside(address, (self.options.clock)());
        let now_s = wall_seconds();
        if let Some(pair) = pool.take_free(address, |pair| self.history.lock().suits(now_s, pair, peer)) {
            return Some(pair);
        }
        drop(pool);
        self.close_quietest_parked(address).or_else(|| self.pool.lock().take_any(address))
    }

    fn close_quietest_parked(&self, address: u8) -> Option<PortPair> {
        let candidates =
            self.shards.iter().filter_map(|shard| Some((shard.parked.lock().quiet_since(address)?, shard)));
        let (_, shard) = candidates.min_by_key(|(quiet_since, _)| *quiet_since)?;
        let pair = shard.parked.lock().take_first(Some(address))?.pair;
        self.pool.lock().note_unparked(pair);
        Some(pair)
    }

    /// Takes open ports that `peer` can reach from those parked at a busy `worker`.
    pub(crate) fn unpark(&self, worker: usize, peer: IpAddr) -> Option<SideSockets> {
        let mut parked = self.shards[worker].parked.lock();
        if parked.count() * self.options.workers < MIN_PARKED_PAIRS_FOR_REUSE {
            return None;
        }
        let mut pool = self.pool.lock();
        let address = pool.best_address(&self.interfaces, peer)?;
        let now_s = wall_seconds();
        let endpoint = parked.take_for_reuse(address, |pair| self.history.lock().suits(now_s, pair, peer))?;
        pool.note_unparked(endpoint.pair);
        Some(endpoint)
    }

    /// Parks an endpoint at `worker`, in place of the quietest if it has more than `limit`.
    pub(crate) fn park(&self, now: Instant, worker: usize, limit: usize, endpoint: SideSockets) {
        let mut parked = self.shards[worker].parked.lock();
        self.pool.lock().note_parked(endpoint.pair);
        parked.push(now, endpoint);
        if parked.count() > limit {
            self.free_parked(parked.take_first(None));
        }
    }

    /// Closes endpoints that were parked, and only then returns their ports to the pool.
    pub(crate) fn free_parked(&self, endpoints: impl IntoIterator<Item = SideSockets>) {
        for endpoint in endpoints {
            let pair = endpoint.pair;
            drop(endpoint);
            let mut pool = self.pool.lock();
            pool.note_unparked(pair);
            pool.put(pair);
        }
    }

    /// Closes all parked ports, and returns whether there were any.
    pub(crate) fn close_parked(&self) -> bool {
        let endpoints = Vec::from_iter(self.shards.iter().flat_map(|shard| shard.parked.lock().clear()));
        let has_any = !endpoints.is_empty();
        self.free_parked(endpoints);
        has_any
    }

    /// Closes the endpoints' sockets, and only then returns their ports to the pool.
    pub(crate) fn give_back(&self, endpoints: impl IntoIterator<Item = SideSockets>) {
        let pairs: SmallVec<[PortPair; 4]> = endpoints.into_iter().map(|endpoint| endpoint.pair).collect();
        self.put_back(pairs);
    }

    pub(crate) fn put_back(&self, pairs: impl IntoIterator<Item = PortPair>) {
        let mut pool = self.pool.lock();
        pairs.into_iter().for_each(|pair| pool.put(pair));
    }

    /// Reads a packet from the sockets of a pair that is parked at `worker`.
    pub(crate) fn read_parked(&self, now: Instant, worker: usize, pair: PortPair, buffer: &mut [u8]) {
        let parked = self.shards[worker].parked.lock();
        let Some(endpoint) = parked.endpoint(pair) else { return };
        let received = endpoint.sockets().find_map(|(_, socket)| socket.recv_from(buffer).ok());
        drop(parked);
        if let Some((length, source)) = received {
            self.handle_stray(now, worker, pair, source, &buffer[..length]);
        }
    }

    /// Handles a packet for a port that has no session, and may be parked at `worker`. A port that still receives is
    /// closed and set aside.
    pub(crate) fn handle_stray(&self, now: Instant, worker: usize, pair: PortPair, source: SocketAddr, packet: &[u8]) {
        if !Session::is_rtcp(packet)
            && let Some(rtp) = Session::parse(packet)
        {
            self.history.lock().record_stray(wall_seconds(), pair, source, rtp.ssrc);
        }
        let Some(endpoint) = self.shards[worker].parked.lock().handle_packet(now, pair) else { return };
        drop(endpoint);
        let mut pool = self.pool.lock();
        pool.note_unparked(pair);
        pool.set_aside(now, pair);
    }
}
