//! Runs the media engine for the sessions that need one.
//!
//! An Opus frame costs a hundred times as much as a relayed packet, so such a session moves, with its sockets and SRTP
//! state, from its relay worker to an engine worker. That is the same loop on a thread of lower priority. Packets
//! therefore never cross threads, and the relay worker only passes on the session's commands.

use super::{PACKET_BUFFER_BYTES, Worker, calendar, release};
use crate::command::WorkerCommand;
use crate::counters::UnpublishedWorkerCounters;
use crate::session::{GeneratedPacketRoute, Session};
use crate::slots::{SessionMediaEngine, SessionSlot, SessionSockets, SideSockets, SocketToken};
use crate::{
    AudioTapListener, AudioTapPurpose, DropReason, EventSink, FinalSessionStats, MediaEngineCommand, SessionEvent,
    SessionId, Side,
};
use primitives::clock::{Instant, Now};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering;
use std::time::Duration;
use transcoder::{Engine, EngineOutput, EnginePlan};

/// The deadlines of a worker's engines. An entry is outdated unless it equals its session's `armed`.
#[derive(Default)]
pub(super) struct MediaEngineTimers(BinaryHeap<Reverse<(Instant, SessionId)>>);

impl MediaEngineTimers {
    /// Schedules a session's engine, if its deadline has moved forward.
    pub(super) fn arm(&mut self, slot: &mut SessionSlot) {
        let Some(service) = &mut slot.service else { return };
        let due = service.engine.poll_timeout();
        if service.armed.is_none_or(|armed| due < armed) {
            service.armed = Some(due);
            self.0.push(Reverse((due, slot.id)));
        }
    }

    pub(super) fn first(&self) -> Option<Instant> {
        self.0.peek().map(|Reverse((due, _))| *due)
    }
}

impl Worker {
    pub(super) fn is_engine_worker(&self) -> bool {
        self.index >= self.handle.shared.options.workers
    }

    /// Passes a command on if its session has moved to an engine worker, or has to move now. Returns any other command.
    pub(super) fn redirect(&mut self, command: WorkerCommand) -> Option<WorkerCommand> {
        let Some(id) = command.session().filter(|_| !self.is_engine_worker()) else { return Some(command) };
        if let WorkerCommand::Engine(_, request) = &command
            && matches!(**request, MediaEngineCommand::Configure(Some(_)))
        {
            self.move_to_engine_worker(id);
        }
        if self.slots.index_of(id).is_some() {
            return Some(command);
        }
        let mut moved = self.shard().moved.lock();
        let target = if let WorkerCommand::Release(_) = command { moved.remove(&id) } else { moved.get(&id).copied() };
        let Some(target) = target else { return Some(command) };
        // A rejected command is counted, and then handled like one for an unknown session.
        self.handle.shared.shards[target].queue.push(command).err()
    }

    fn move_to_engine_worker(&mut self, id: SessionId) {
        let Some(mut slot) = self.slots.remove(id) else { return };
        for (_, socket) in slot.endpoints.iter().flatten().flat_map(SideSockets::sockets) {
            self.poller.remove(socket);
        }
        let shared = &self.handle.shared;
        let target = shared.least_loaded(shared.options.workers..shared.shards.len());
        for port in slot.endpoints.iter_mut().flatten().filter_map(|endpoint| endpoint.shared.as_mut()) {
            port.move_to(target);
        }
        self.shard().moved.lock().insert(id, target);
        shared.shards[target].counters.sessions.fetch_add(1, Ordering::Relaxed);
        self.shard().counters.sessions.fetch_sub(1, Ordering::Relaxed);
        // A session that moves is never rejected.
        let _ = shared.shards[target].queue.push(WorkerCommand::Adopt(slot));
    }

    /// Continues a session that a relay worker has handed over.
    pub(super) fn adopt(&mut self, now: Instant, mut slot: Box<SessionSlot>) {
        if self.slots.is_empty() {
            (self.next_tick, self.measured) = (now + self.tick(), now);
        }
        slot.answer(now);
        self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
        self.note_change(slot.id);
        self.insert(slot);
    }

    /// Adds a session and polls its sockets. A session that cannot be polled is released as failed.
    pub(super) fn insert(&mut self, slot: Box<SessionSlot>) {
        let id = slot.id;
        let index = self.slots.insert(slot);
        if let Err(error) = self.watch(index) {
            tracing::error!(%error, "relay: failed to poll a media session's sockets");
            if let Some(slot) = self.slots.remove(id) {
                let stats = FinalSessionStats { failed: true, ..FinalSessionStats::default() };
                release(&self.handle, self.index, slot.endpoints, &slot.events, stats);
            }
        }
    }

    pub(super) fn command_engine(&mut self, now: Instant, id: SessionId, command: MediaEngineCommand) {
        let Some(slot) = self.slots.by_id(id) else { return };
        let (mut load, served) = (self.load, slot.served_stream());
        match command {
            MediaEngineCommand::Configure(None) => {
                slot.flush_frames();
                slot.service = None;
            }
            MediaEngineCommand::Configure(Some(plan)) => match &mut slot.service {
                Some(service) => service.engine.set_plan(plan),
                None => {
                    load = load.saturating_add(plan.estimated_load());
                    slot.start_engine(now, plan);
                }
            },
            MediaEngineCommand::Info { from, digit } => {
                slot.drive(now, &mut self.tally, |engine, out| engine.handle_info(now, from.index(), digit, out));
            }
            MediaEngineCommand::Link(frame) => {
                slot.drive(now, &mut self.tally, |engine, _| engine.handle_link_frame(&frame))
            }
            MediaEngineCommand::PlayLive { to, playout } => {
                slot.drive(now, &mut self.tally, |engine, _| engine.play_live(now, to.index(), playout));
            }
            MediaEngineCommand::Play { to, playback } => {
                slot.drive(now, &mut self.tally, |engine, _| engine.play(now, to.index(), playback));
            }
        }
        slot.resume_relaying(served);
        slot.service.iter_mut().for_each(|service| service.engine.enter_room(&self.handle.shared.rooms));
        self.timers.arm(slot);
        self.report_load(load);
    }

    pub(super) fn set_listener(
        &mut self,
        now: Instant,
        id: SessionId,
        (purpose, listener): (AudioTapPurpose, Option<AudioTapListener>),
    ) {
        let Some(slot) = self.slots.by_id(id) else { return };
        if listener.is_none() && slot.listeners.as_ref().is_some_and(|listeners| listeners.has_only(&purpose)) {
            slot.flush_frames();
        }
        slot.listeners.get_or_insert_default().set(purpose, listener);
        slot.listeners.take_if(|listeners| listeners.is_empty());
        if let Some(service) = &mut slot.service {
            service.engine.set_tapped(now, slot.listeners.is_some());
        }
        self.timers.arm(slot);
    }

    /// Runs the engines whose deadline has passed.
    pub(super) fn handle_timers(&mut self, now: Instant) {
        while self.timers.first().is_some_and(|due| due <= now) {
            let Some(Reverse((due, id))) = self.timers.0.pop() else { break };
            let Some(slot) = self.slots.by_id(id) else { continue };
            if slot.service.as_mut().and_then(|service| service.armed.take_if(|armed| *armed == due)).is_some() {
                let served = slot.served_stream();
                slot.drive(now, &mut self.tally, |engine, out| engine.handle_timeout(now, out));
                slot.resume_relaying(served);
                slot.deliver_frames(now);
                if let (Some(service), Some(send)) = (&mut slot.service, self.handle.shared.links.get()) {
                    std::iter::from_fn(|| service.engine.poll_link_frame()).for_each(send);
                }
                self.timers.arm(slot);
            }
        }
    }

    /// Replaces the estimates in the CPU budget with the time `used` since the last measurement.
    pub(super) fn measure_load(&mut self, now: Instant, used: Duration) {
        let elapsed = now.since(std::mem::replace(&mut self.measured, now)).as_micros().max(1);
        if self.is_engine_worker() && !self.slots.is_empty() {
            self.report_load((used.as_micros() * 1_000_000 / elapsed).min(1_000_000) as u32);
        }
    }

    pub(super) fn report_load(&mut self, load: u32) {
        self.handle.shared.options.budget.report(std::mem::replace(&mut self.load, load), load);
    }
}

impl SessionSlot {
    fn start_engine(&mut self, now: Instant, plan: EnginePlan) {
        let stream = plan.stream;
        let mut engine = Engine::new(Now { mono: now, wall: calendar() }, RandomState::new().hash_one(self.id), plan);
        for side in Side::BOTH {
            if let Some(sequence) = self.session.last_sequence(side, stream) {
                engine.note_relayed_sequence(side.index(), sequence);
            }
            if let Some((at, code, timestamp)) = self.session.last_event(side, stream) {
                engine.note_relayed_event(at, side.index(), code, timestamp);
            }
        }
        engine.set_tapped(now, self.listeners.is_some());
        self.service = Some(Box::new(SessionMediaEngine { engine, armed: None, packet: Vec::new() }));
    }

    /// The stream whose packets the engine sends instead of the relay.
    fn served_stream(&self) -> Option<u8> {
        self.service.as_ref().filter(|service| !service.engine.is_passive()).map(|service| service.engine.plan().stream)
    }

    /// Takes over the stream that was `served`, if the engine no longer sends it.
    fn resume_relaying(&mut self, served: Option<u8>) {
        if let Some(stream) = served.filter(|_| self.served_stream() != served) {
            self.session.resume_relaying(stream);
        }
    }

    fn deliver_frames(&mut self, now: Instant) {
        let Self { service: Some(service), listeners: Some(listeners), .. } = self else { return };
        std::iter::from_fn(|| service.engine.poll_frame(now)).for_each(|frame| listeners.deliver(&frame));
    }

    /// Delivers the audio that is still buffered, because the tap is about to stop.
    pub(super) fn flush_frames(&mut self) {
        let Self { service: Some(service), listeners: Some(listeners), .. } = self else { return };
        std::iter::from_fn(|| service.engine.flush_frame()).for_each(|frame| listeners.deliver(&frame));
    }

    /// Gives an accepted packet to the engine. Returns `false` if it must be forwarded, because it belongs to another
    /// stream or the engine only listens.
    pub(super) fn serve(
        &mut self,
        now: Instant,
        token: SocketToken,
        packet: &[u8],
        is_rtcp: bool,
        tally: &mut UnpublishedWorkerCounters,
    ) -> bool {
        let is_served = |service: &SessionMediaEngine| service.engine.plan().stream == token.stream;
        if !self.service.as_deref().is_some_and(is_served) {
            return false;
        }
        let from = token.side.index();
        self.drive(now, tally, |engine, out| match Session::parse(packet).filter(|_| !is_rtcp) {
            Some(packet) => engine.handle_packet(now, from, &packet, out),
            None => engine.handle_rtcp(now, from, packet),
        });
        self.served_stream().is_some()
    }

    /// Calls the engine, if there is one, and sends its output.
    fn drive(
        &mut self,
        now: Instant,
        tally: &mut UnpublishedWorkerCounters,
        act: impl FnOnce(&mut Engine, &mut dyn FnMut(usize, EngineOutput<'_>)),
    ) {
        let Self { service: Some(service), session, endpoints, events, .. } = self else { return };
        let SessionMediaEngine { engine, packet, .. } = &mut **service;
        let mut outlet =
            MediaEngineOutlet { now, stream: engine.plan().stream, session, endpoints, events, packet, tally };
        act(engine, &mut |to, output| outlet.deliver(Side::BOTH[to], output));
    }
}

/// The parts of a session through which an engine's output leaves.
struct MediaEngineOutlet<'s> {
    now: Instant,
    stream: u8,
    session: &'s mut Session,
    endpoints: &'s SessionSockets,
    events: &'s EventSink,
    packet: &'s mut Vec<u8>,
    tally: &'s mut UnpublishedWorkerCounters,
}

impl MediaEngineOutlet<'_> {
    fn deliver(&mut self, to: Side, output: EngineOutput<'_>) {
        let sent = match output {
            EngineOutput::Rtp(packet) => self.send(to, false, packet),
            EngineOutput::Rtcp(packet) => {
                self.session.note_engine_report(self.now, to, self.stream, packet);
                self.send(to, true, packet)
            }
            EngineOutput::Digit(digit) => return (self.events)(SessionEvent::Digit { to, digit }),
            EngineOutput::Undecodable => Err(DropReason::Undecodable),
        };
        if let Err(reason) = sent {
            self.session.handle_drop(to.other(), self.stream, reason);
            self.tally.dropped(reason);
        }
    }

    /// Encrypts and sends a packet. A party that receives nothing at present is skipped.
    fn send(&mut self, side: Side, is_rtcp: bool, packet: &[u8]) -> Result<(), DropReason> {
        let Some(GeneratedPacketRoute { component, to, also }) = self.session.route(side, self.stream, is_rtcp) else {
            return Ok(());
        };
        if packet.len() > PACKET_BUFFER_BYTES {
            return Err(DropReason::Malformed);
        }
        packet.clone_into(self.packet);
        self.packet.resize(packet.len() + srtp::MAX_TRAILER_BYTES, 0);
        if !is_rtcp {
            self.session.note_engine_packet(side, self.stream, packet);
        }
        let length = self.session.seal(side, self.stream, is_rtcp, self.packet, packet.len())?;
        let endpoint = &self.endpoints[usize::from(self.stream)][side.index()];
        if let Some(also) = also {
            // The party listens on one of the two destinations.
            let _ = endpoint.send_to(component, &self.packet[..length], also);
        }
        self.tally.forwarded(endpoint.send_to(component, &self.packet[..length], to).map_err(|_| DropReason::Send)?);
        Ok(())
    }
}
