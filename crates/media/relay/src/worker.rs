//! The packet thread: waits on its sockets, passes each packet to the session core, carries out the verdict, and sleeps
//! briefly.
//!
//! A round is one epoll wait and the handling of its events. A wakeup costs as much as forwarding a packet, so a busy
//! worker sleeps between rounds to batch packets, while an idle one blocks in epoll. Sockets are level-triggered and
//! read once per round: most have a single packet, and a second read just to find the socket empty costs more than
//! epoll's own check. A socket that was also ready in the previous round is read repeatedly, up to a limit that keeps a
//! flooded port from starving the others.
//!
//! The worker never logs or allocates per packet; only an RTCP tap or a media engine might.

mod engines;
mod offload;
mod packets;
mod parties;
mod sharing;

use crate::command::{OpenSessionRequest, ResolvedHost, SessionSocketChange, WorkerCommand};
use crate::counters::UnpublishedWorkerCounters;
use crate::dtls_timers::HandshakeTimers;
use crate::handle::{Handle, WorkerSharedState};
use crate::session::Session;
use crate::slots::{SessionSlot, SessionSlots, SessionSockets, SideSockets, SocketToken};
use crate::socket::PACKET_BUFFER_BYTES;
use crate::socket_poller::{SocketPoller, SocketUsage};
use crate::sys::{ReadyEvents, thread_cpu, yield_to_other_threads};
use crate::{Component, EventSink, FinalSessionStats, SessionEvent, SessionId, Side, StreamSdpUpdate, socket};
use engines::MediaEngineTimers;
use primitives::clock::{Instant, Wall};
use sharing::SharedSocketState;
use smallvec::smallvec;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

/// A worker that is this far behind has held up audio for longer than jitter buffers allow.
const WORKER_LAG_THRESHOLD: Duration = Duration::from_millis(200);

/// A gap between two rounds that exceeds the longest tick. The process was then paused, for as long as other nodes wait
/// before they take over its calls.
const PROCESS_STALL_THRESHOLD: Duration = Duration::from_millis(1100);

/// The most sockets reported per epoll wait.
const MAX_EPOLL_EVENTS: usize = 512;
/// The most port pairs that all workers park, which serves about 300 CPS. They take at most a quarter of the open
/// files.
const MAX_PARKED_PORT_PAIRS: u64 = 4096;
/// The engine workers park this many times fewer besides, because they only watch the ports.
const ENGINE_PARKING_DIVISOR: usize = 8;

pub(crate) struct Worker {
    handle: Handle,
    index: usize,
    poller: SocketPoller,
    /// The most port pairs that this worker parks.
    parking_limit: usize,
    sharing: Option<SharedSocketState>,
    slots: SessionSlots,
    commands: VecDeque<WorkerCommand>,
    /// When the next batch of commands must be taken.
    next_batch: Option<Instant>,
    tally: UnpublishedWorkerCounters,
    cpu: Duration,
    next_tick: Instant,
    /// The ICE and DTLS handshake deadlines that fall before `next_tick`.
    deadlines: HandshakeTimers,
    timers: MediaEngineTimers,
    /// This worker's part of the engine's CPU budget, in microseconds per second, and when it was last measured.
    load: u32,
    measured: Instant,
}

impl Worker {
    pub(crate) fn new(handle: Handle, index: usize) -> io::Result<Self> {
        let options = &handle.shared.options;
        let parked_pairs = MAX_PARKED_PORT_PAIRS.min(crate::sys::descriptor_limit() / 8) as usize;
        let parking_limit = if index < options.workers {
            parked_pairs / options.workers
        } else {
            parked_pairs / ENGINE_PARKING_DIVISOR / options.engine_workers
        };
        let poller = SocketPoller::new()?;
        poller.epoll.add_wakeup(&handle.shared.shards[index].queue.wakeup, SocketToken::WAKEUP)?;
        let (slots, commands, tally) = (SessionSlots::default(), VecDeque::new(), UnpublishedWorkerCounters::default());
        let (next_tick, deadlines) = (Instant::ORIGIN, HandshakeTimers::default());
        let (cpu, timers, measured) = (Duration::ZERO, MediaEngineTimers::default(), Instant::ORIGIN);
        let sockets = handle.shared.options.shared_sockets.clone();
        let sharing = sockets.map(|sockets| SharedSocketState::new(sockets, index, &poller.epoll)).transpose()?;
        Ok(Self {
            handle,
            index,
            poller,
            parking_limit,
            sharing,
            slots,
            commands,
            next_batch: None,
            tally,
            cpu,
            next_tick,
            deadlines,
            timers,
            load: 0,
            measured,
        })
    }

    /// Runs until stopped.
    pub(crate) fn run(&mut self) -> io::Result<()> {
        let (clock, nap) = (self.handle.shared.options.clock, self.handle.shared.options.nap);
        let mut ready = ReadyEvents::with_capacity(MAX_EPOLL_EVENTS);
        let mut buffer = [0; PACKET_BUFFER_BYTES + srtp::MAX_TRAILER_BYTES];
        let (mut round, mut last_round) = (0_u16, clock());
        if self.is_engine_worker() {
            yield_to_other_threads();
        }
        // A previous thread may have died between its wakeup and draining the queue.
        self.handle_commands(clock());
        while !self.shard().queue.is_stopped() {
            let before = clock();
            self.poller.epoll.wait(&mut ready, self.timeout(before))?;
            let now = clock();
            round = round.wrapping_add(1);
            self.drain_kernel();
            if now.since(self.next_tick) > WORKER_LAG_THRESHOLD || before.since(last_round) > WORKER_LAG_THRESHOLD {
                self.slots.iter_mut().for_each(|slot| slot.session.handle_stall(now, last_round));
            }
            if now.since(std::mem::replace(&mut last_round, now)) > PROCESS_STALL_THRESHOLD
                && self.handle.shared.lease.has_ended()
            {
                self.skip_backlog(now, &mut buffer);
            }

            // Commands first, so that they apply to the packets of this round. One queued later waits for the next.
            self.handle_commands(now);
            self.handle_ready(now, round, &ready, &mut buffer);
            self.share_changed(now, &mut buffer);
            let has_more = self.read_shared(now, &ready) || ready.is_full();
            if now >= self.next_tick {
                self.handle_tick(now);
                // A port leaves its quarantine only once all that has arrived was read.
                if !has_more {
                    let expired = self.shard().parked.lock().sweep(now);
                    self.handle.shared.free_parked(expired);
                }
            }
            self.handle_deadlines(now);
            self.handle_timers(now);
            self.handle.shared.shards[self.index].counters.publish(&mut self.tally);
            // Sleeping costs an extra wakeup, so it only pays off if several packets will accumulate.
            if now.since(before) < nap / 2 && !has_more {
                std::thread::sleep(nap);
            }
        }
        // Sessions that were opened a moment before the stop are released like all others.
        self.handle_commands(clock());
        Ok(())
    }

    /// Releases every session with its statistics so far. `failed` means that the worker crashed.
    pub(crate) fn abandon(&mut self, failed: bool) {
        let now = (self.handle.shared.options.clock)();
        // A panicking event sink must not prevent the other sessions from being released.
        let end = |endpoints, events, stats| {
            let _ = catch_unwind(AssertUnwindSafe(|| release(&self.handle, self.index, endpoints, &events, stats)));
        };
        for mut slot in self.slots.drain() {
            slot.leave_ports(&self.handle.shared);
            let stats = FinalSessionStats { failed, ..slot.session.stats(now) };
            end(slot.endpoints, slot.events, stats);
        }
        for command in self.commands.drain(..) {
            match command {
                WorkerCommand::Open(opening) => {
                    end(opening.endpoints, opening.events, FinalSessionStats { failed, ..FinalSessionStats::default() })
                }
                WorkerCommand::Change(_, change) => {
                    self.handle.shared.give_back(change.endpoints.into_iter().flatten().flatten());
                }
                WorkerCommand::Adopt(mut slot) => {
                    slot.leave_ports(&self.handle.shared);
                    end(slot.endpoints, slot.events, FinalSessionStats { failed, ..slot.session.stats(now) })
                }
                WorkerCommand::Update(..)
                | WorkerCommand::Locate(..)
                | WorkerCommand::Engine(..)
                | WorkerCommand::Listen(..) => {}
                WorkerCommand::Watch(_)
                | WorkerCommand::Measure(_)
                | WorkerCommand::ReportQuiet(_)
                | WorkerCommand::Transfer(..)
                | WorkerCommand::Release(_) => {}
            }
        }
        self.handle.shared.close_parked();
        self.report_load(0);
        self.handle.shared.shards[self.index].counters.publish(&mut self.tally);
    }

    fn shard(&self) -> &WorkerSharedState {
        &self.handle.shared.shards[self.index]
    }

    /// Whether the worker needs no ticks.
    fn is_idle(&self) -> bool {
        self.slots.is_empty() && self.shard().parked.lock().count() == 0
    }

    /// The epoll timeout: until the next batch of commands or, with sessions, the next tick or deadline.
    fn timeout(&self, now: Instant) -> Option<Duration> {
        let deadlines = [self.deadlines.first(), self.timers.first(), self.next_drain(now)];
        let next = deadlines.into_iter().flatten().fold(self.next_tick, Instant::min);
        let next = (!self.is_idle()).then_some(next);
        next.into_iter().chain(self.next_batch).min().map(|next| next.since(now))
    }

    /// Forwards packets from all ready sockets. A token may predate the commands just handled; its slot is then empty
    /// or reused, and reading the new session's socket early is harmless.
    fn handle_ready(&mut self, now: Instant, round: u16, ready: &ReadyEvents, buffer: &mut [u8]) {
        for user in ready.tokens().filter_map(|token| self.poller.user(token)) {
            let token = match user {
                SocketUsage::Session(token) => token,
                SocketUsage::Parked(pair) => {
                    self.handle.shared.read_parked(now, self.index, pair, buffer);
                    continue;
                }
            };
            if let Some(slot) = self.slots.at(token.slot) {
                slot.read(now, round, token, buffer, &mut self.tally);
                if slot.has_new_source {
                    slot.record_parties(&self.handle.shared);
                }
                slot.offload(&self.handle.shared, self.index, token);
                self.timers.arm(slot);
                self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
            }
        }
    }

    /// Reads what has queued up during a pause without forwarding it. The calls may have moved to another node, and
    /// the audio is too old to be played anyway.
    fn skip_backlog(&mut self, now: Instant, buffer: &mut [u8]) {
        self.slots.iter_mut().for_each(|slot| slot.skip_backlog(now, buffer));
        self.skip_shared_backlog(now);
        self.handle.shared.close_parked();
    }

    fn handle_commands(&mut self, now: Instant) {
        self.next_batch = self.handle.shared.shards[self.index].queue.take(&mut self.commands).map(|delay| now + delay);
        // Pop one at a time, so that the remaining commands can still be released if an event sink panics.
        while let Some(command) = self.commands.pop_front() {
            command.session().into_iter().for_each(|id| self.withdraw(id));
            let Some(command) = self.redirect(command) else { continue };
            match command {
                WorkerCommand::Open(opening) => self.open(now, *opening),
                WorkerCommand::Change(id, change) => self.change(now, id, *change),
                WorkerCommand::Update(id, update) => self.update(now, id, *update),
                WorkerCommand::Locate(id, found) => self.locate(now, id, &found),
                WorkerCommand::Watch(id) => self.listen(now, id),
                WorkerCommand::Measure(id) => self.report_stats(now, id),
                WorkerCommand::ReportQuiet(id) => self.report_quiet(now, id),
                WorkerCommand::Transfer(id, side) => self.transfer(now, id, side),
                WorkerCommand::Engine(id, command) => self.command_engine(now, id, *command),
                WorkerCommand::Listen(id, listener) => self.set_listener(now, id, *listener),
                WorkerCommand::Adopt(slot) => self.adopt(now, slot),
                WorkerCommand::Release(id) => self.close(now, id),
            }
        }
    }

    fn open(&mut self, now: Instant, opening: OpenSessionRequest) {
        if self.is_idle() {
            self.next_tick = now + self.tick();
        }
        let OpenSessionRequest { id, endpoints, hosts, events, tap } = opening;
        let mut session = Session::new(now, endpoints.len(), self.handle.shared.options.silence);
        session.introduce(now, calendar(), self.handle.shared.options.identity.clone());
        session.latch_from(self.handle.shared.options.latch_from.clone());
        session.expect(hosts);
        if endpoints.iter().flatten().any(|endpoint| endpoint.shared.is_some()) {
            self.note_change(id);
        }
        let ready = smallvec![[[0; 2]; 2]; endpoints.len()];
        let mut slot = Box::new(SessionSlot {
            id,
            session,
            endpoints,
            events,
            tap,
            ready,
            due: None,
            service: None,
            listeners: None,
            survives_crash: false,
            has_new_source: false,
        });
        for stream in 0..slot.endpoints.len() {
            for side in Side::BOTH {
                slot.load_former_parties(&self.handle.shared, stream, side);
            }
        }
        self.insert(slot);
    }

    fn watch(&mut self, index: u32) -> io::Result<()> {
        let Some(slot) = self.slots.at(index) else { return Ok(()) };
        for (stream, sides) in (0_u8..).zip(&slot.endpoints) {
            for (side, endpoint) in Side::BOTH.into_iter().zip(sides) {
                hear(&mut self.poller, index, stream, side, endpoint)?;
            }
        }
        Ok(())
    }

    /// Replaces a session's sockets, or adds those of new streams. If the session no longer exists, the new sockets are
    /// closed and their ports freed.
    fn change(&mut self, now: Instant, id: SessionId, change: SessionSocketChange) {
        let SessionSocketChange { endpoints: changes, hosts } = change;
        self.note_change(id);
        let (Some(index), Some(slot)) = (self.slots.index_of(id), self.slots.by_id(id)) else {
            return self.handle.shared.give_back(changes.into_iter().flatten().flatten());
        };
        slot.session.expect(hosts);
        for (stream, sides) in (0_u8..).zip(changes) {
            for unused in self.change_stream(index, stream, sides).into_iter().flatten() {
                self.park(now, unused);
            }
        }
    }

    /// Gives a stream the new sockets in `sides`, and returns those that it does not use.
    fn change_stream(&mut self, index: u32, stream: u8, sides: [Option<SideSockets>; 2]) -> [Option<SideSockets>; 2] {
        let Some(slot) = self.slots.at(index) else { return sides };
        // The previous stream failed to register with epoll, so this one's tokens would have the wrong index.
        if usize::from(stream) > slot.endpoints.len() {
            return sides;
        }
        let mut new =
            Side::BOTH.into_iter().zip(&sides).filter_map(|(side, endpoint)| Some((side, endpoint.as_ref()?)));
        if let Err(error) = new.try_for_each(|(side, endpoint)| hear(&mut self.poller, index, stream, side, endpoint)) {
            tracing::error!(%error, "relay: failed to poll a media stream's sockets");
            return sides;
        }
        let shared = &self.handle.shared;
        let stream = usize::from(stream);
        let mut replaced = [None, None];
        if stream < slot.endpoints.len() {
            for (side, new) in Side::BOTH.into_iter().zip(sides) {
                let Some(new) = new else { continue };
                slot.leave_port(shared, stream, side);
                replaced[side.index()] = Some(std::mem::replace(&mut slot.endpoints[stream][side.index()], new));
                slot.load_former_parties(shared, stream, side);
            }
        } else {
            let [Some(a), Some(b)] = sides else { return sides };
            slot.endpoints.push([a, b]);
            slot.ready.push([[0; 2]; 2]);
            slot.session.add_stream();
            for side in Side::BOTH {
                slot.load_former_parties(shared, stream, side);
            }
        }
        replaced
    }

    fn update(&mut self, now: Instant, id: SessionId, update: StreamSdpUpdate) {
        let stream = update.stream;
        self.note_change(id);
        if let Some(slot) = self.slots.by_id(id) {
            slot.session.handle_update(now, update);
            slot.record_parties(&self.handle.shared);
        }
        Side::BOTH.into_iter().for_each(|side| self.fit_rtcp_socket(id, stream, side));
        if let Some(slot) = self.slots.by_id(id) {
            let options = &self.handle.shared.options;
            let dscp = if slot.session.is_video(stream) { options.video_dscp } else { options.dscp };
            slot.endpoints.get_mut(usize::from(stream)).into_iter().flatten().for_each(|endpoint| endpoint.mark(dscp));
            slot.answer(now);
            self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
        }
    }

    /// Closes a side's RTCP socket while it has agreed to rtcp-mux, and opens it again otherwise. The port stays
    /// reserved, because a later offer may drop rtcp-mux and our RTP port must not change (RFC 5761 §5.1.1).
    fn fit_rtcp_socket(&mut self, id: SessionId, stream: u8, side: Side) {
        let Some(index) = self.slots.index_of(id) else { return };
        let Some(slot) = self.slots.at(index) else { return };
        let Some(sides) = slot.endpoints.get_mut(usize::from(stream)) else { return };
        let (SideSockets { rtcp, pair, shared, .. }, options) = (&mut sides[side.index()], &self.handle.shared.options);
        if slot.session.is_muxed(side, stream) {
            *rtcp = None;
        } else if rtcp.is_none() && shared.is_none() {
            let local = SocketAddr::new(options.addresses[usize::from(pair.address)], pair.port | 1);
            let token = SocketToken { slot: index, stream, side, component: Component::Rtcp };
            let opened = socket::open(local, options.dscp).and_then(|socket| {
                self.poller.assign(&socket, SocketUsage::Session(token))?;
                Ok(socket)
            });
            *rtcp = opened.inspect_err(|error| tracing::warn!(%error, "relay: failed to reopen an RTCP port")).ok();
        }
    }

    /// Passes the DNS result for a host name in a side's SDP to its session, using the first address of the same family
    /// as that side's socket.
    fn locate(&mut self, now: Instant, id: SessionId, found: &ResolvedHost) {
        let Some(slot) = self.slots.by_id(id) else { return };
        let local = slot.endpoints.first().and_then(|sides| sides[found.side.index()].local(Component::Rtp));
        let is_ipv4 = local.is_none_or(|local| local.is_ipv4());
        if let Some(address) = found.addresses.iter().find(|address| address.is_ipv4() == is_ipv4) {
            slot.session.locate(now, found.side, &found.host, *address);
            slot.answer(now);
            self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
        }
    }

    fn listen(&mut self, now: Instant, id: SessionId) {
        if let Some(slot) = self.slots.by_id(id) {
            slot.session.handle_answer(now);
            slot.answer(now);
            self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
        }
    }

    fn report_quiet(&mut self, now: Instant, id: SessionId) {
        if let Some(slot) = self.slots.by_id(id) {
            (slot.events)(SessionEvent::Quiet(slot.session.quiet(now)));
        }
    }

    fn report_stats(&mut self, now: Instant, id: SessionId) {
        if let Some(slot) = self.slots.by_id(id) {
            (slot.events)(SessionEvent::Measured(Box::new(slot.session.stats(now))));
        }
    }

    fn transfer(&mut self, now: Instant, id: SessionId, side: Side) {
        if let Some(slot) = self.slots.by_id(id) {
            self.tally.lost += slot.session.take_lost();
            slot.session.handle_transfer(now, side);
        }
    }

    fn close(&mut self, now: Instant, id: SessionId) {
        if let Some(mut slot) = self.slots.remove(id) {
            slot.flush_frames();
            self.tally.lost += slot.session.take_lost();
            if let Some(event) = slot.session.poll_gaps(now, Duration::ZERO) {
                (slot.events)(event);
            }
            let stats = slot.session.stats(now);
            slot.leave_ports(&self.handle.shared);
            slot.endpoints.drain(..).flatten().for_each(|endpoint| self.park(now, endpoint));
            release(&self.handle, self.index, slot.endpoints, &slot.events, stats);
        }
        // An idle worker has no ticks that would correct its load.
        if self.load > 0 && self.slots.is_empty() {
            self.report_load(0);
        }
    }

    /// Checks the timers of all sessions. A periodic sweep is cheaper than a per-session timer reset by every packet.
    fn handle_tick(&mut self, now: Instant) {
        self.next_tick = now + self.tick();
        self.deadlines.clear();
        for slot in self.slots.iter_mut() {
            self.tally.lost += slot.session.take_lost();
            let (session, unheard) = (&mut slot.session, self.handle.shared.options.unheard);
            let due = [
                session.poll_gaps(now, unheard),
                session.poll_unreadable(now, unheard),
                session.poll_missing(now),
                session.handle_timeout(now),
            ];
            for event in due.into_iter().flatten() {
                (slot.events)(event);
            }
            slot.report_offload();
            slot.record_parties(&self.handle.shared);
            while let Some(event) = slot.session.poll_progress(now) {
                (slot.events)(event);
            }
            slot.shake(now);
            self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
        }
        let cpu = thread_cpu();
        self.shard().counters.add_cpu(cpu.saturating_sub(self.cpu));
        self.measure_load(now, cpu.saturating_sub(self.cpu));
        self.cpu = cpu;
    }

    /// Advances the handshakes that are due.
    fn handle_deadlines(&mut self, now: Instant) {
        while let Some(id) = self.deadlines.take(now) {
            if let Some(slot) = self.slots.by_id(id) {
                slot.shake(now);
                self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
            }
        }
    }

    fn tick(&self) -> Duration {
        (self.handle.shared.options.silence / 8).clamp(Duration::from_millis(10), Duration::from_secs(1))
    }
}

/// The wall time, used for timestamps exchanged between nodes.
fn calendar() -> Wall {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Wall(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Registers an endpoint's sockets with epoll. Closing them deregisters them.
fn hear(poller: &mut SocketPoller, slot: u32, stream: u8, side: Side, endpoint: &SideSockets) -> io::Result<()> {
    let token = |component| SocketUsage::Session(SocketToken { slot, stream, side, component });
    endpoint.sockets().try_for_each(|(component, socket)| poller.assign(socket, token(component)))
}

/// Ends a session: closes its sockets and frees its ports, and then emits `Released` with its statistics.
fn release(handle: &Handle, index: usize, endpoints: SessionSockets, events: &EventSink, stats: FinalSessionStats) {
    handle.shared.give_back(endpoints.into_iter().flatten());
    handle.shared.shards[index].counters.sessions.fetch_sub(1, Ordering::Relaxed);
    events(SessionEvent::Released(Box::new(stats)));
}
