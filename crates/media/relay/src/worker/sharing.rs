//! Moves a worker's sessions to its shared sockets, and reads those.
//!
//! A new port starts with sockets of its own, because binding them proves that no other program uses it.

use super::Worker;
use super::packets::PacketOutcomeSink;
use crate::port_pool::PortPair;
use crate::shared_sockets::{MAX_PACKETS_PER_SYSCALL, PacketReceiveBatch, PacketSendBatch, SharedSockets};
use crate::slots::{SessionSlot, SessionSlots, SocketToken};
use crate::sys::{Poller, ReadyEvents};
use crate::{Component, DropReason, SessionId, Side};
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use socket2::Socket;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;

/// The most batches per round from each of a group's receivers. Flooded ports thus get little of a busy worker.
const MAX_RECEIVE_BATCHES_PER_ROUND: [usize; 2] = [8, 1];
/// The most batches skipped on one socket after a pause: more than its buffer holds.
const MAX_BATCHES_SKIPPED_AFTER_STALL: usize = 512;

/// A worker's state for its shared sockets.
pub(super) struct SharedSocketState {
    sockets: Arc<SharedSockets>,
    inbox: PacketReceiveBatch,
    outbox: PacketSendBatch<SocketToken>,
    owners: PortOwners,
    /// The sessions that have changed in this round.
    changed: Vec<SessionId>,
}

/// The last user of each RTP address. Entries are never removed, so each use checks its entry.
#[derive(Default)]
struct PortOwners(FxHashMap<SocketAddr, SocketToken>);

impl PortOwners {
    fn find<'s>(&self, slots: &'s mut SessionSlots, local: SocketAddr) -> Option<(&'s mut SessionSlot, SocketToken)> {
        let component = if local.port() & 1 == 0 { Component::Rtp } else { Component::Rtcp };
        let token = SocketToken { component, ..*self.0.get(&SocketAddr::new(local.ip(), local.port() & !1))? };
        let slot = slots.at(token.slot)?;
        let port = slot.endpoints.get(usize::from(token.stream))?[token.side.index()].shared.as_ref()?;
        let is_open = component == Component::Rtp || !slot.session.is_muxed(token.side, token.stream);
        (is_open && port.local(component) == local).then_some((slot, token))
    }
}

impl SharedSocketState {
    pub(super) fn new(sockets: Arc<SharedSockets>, worker: usize, poller: &Poller) -> io::Result<Self> {
        receivers(&sockets, worker).try_for_each(|(token, (socket, _))| poller.add(socket.as_fd(), token))?;
        Ok(Self {
            sockets,
            inbox: PacketReceiveBatch::new(),
            outbox: PacketSendBatch::new(),
            owners: PortOwners::default(),
            changed: vec![],
        })
    }
}

/// A worker's receivers with their epoll tokens, which name no slot, and their batches per round.
fn receivers(sockets: &SharedSockets, worker: usize) -> impl Iterator<Item = (u64, (&Socket, usize))> {
    (0..SocketToken::WAKEUP)
        .rev()
        .zip(sockets.groups(worker).iter().flat_map(|group| group.receivers.iter().zip(MAX_RECEIVE_BATCHES_PER_ROUND)))
}

impl Worker {
    /// Has [`Self::share_changed`] look at a session.
    pub(super) fn note_change(&mut self, id: SessionId) {
        self.sharing.iter_mut().for_each(|sharing| sharing.changed.push(id));
    }

    /// Moves the streams of changed sessions to the shared sockets. Video stays, because its bursts exceed a port's
    /// share of them.
    pub(super) fn share_changed(&mut self, now: Instant, buffer: &mut [u8]) {
        let Some(SharedSocketState { sockets, owners, changed, .. }) = &mut self.sharing else { return };
        for id in changed.drain(..) {
            let (Some(index), Some(slot)) = (self.slots.index_of(id), self.slots.by_id(id)) else { continue };
            for (stream, side) in (0..slot.endpoints.len() as u8).flat_map(|it| Side::BOTH.map(|side| (it, side))) {
                let token = SocketToken { slot: index, stream, side, component: Component::Rtp };
                let endpoint = &mut slot.endpoints[usize::from(stream)][side.index()];
                let Some(rtp) = endpoint.local(Component::Rtp) else { continue };
                if endpoint.shared.is_none() && slot.session.is_audio_or_fax(stream) {
                    endpoint.shared = sockets.share(self.index, rtp, self.handle.shared.options.dscp).map(Box::new);
                }
                if endpoint.shared.is_some() {
                    owners.0.insert(rtp, token);
                    slot.close_sockets(now, token, buffer, &mut self.tally);
                }
            }
            self.timers.arm(slot);
            self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
        }
    }

    /// Forwards the packets of the shared sockets that are ready. Returns whether more may be waiting.
    pub(super) fn read_shared(&mut self, now: Instant, ready: &ReadyEvents) -> bool {
        let Some(SharedSocketState { sockets, inbox, outbox, owners, .. }) = &mut self.sharing else { return false };
        let mut is_full = |socket: &Socket| {
            let batch = inbox.receive(socket);
            for packet in batch.iter_mut() {
                let Some((source, local, dscp)) = packet.details() else { continue };
                let Some((slot, token)) = owners.find(&mut self.slots, local) else {
                    let shared = &self.handle.shared;
                    if let Some(address) = shared.options.addresses.iter().position(|ip| *ip == local.ip()) {
                        let pair = PortPair { address: address as u8, port: local.port() & !1 };
                        shared.handle_stray(now, self.index, pair, source, &packet.buffer[..packet.length]);
                    }
                    continue;
                };
                if slot.service.is_some() && token.component == Component::Rtp {
                    slot.session.sample_dscp(token.side, token.stream, || Some((source, dscp)));
                }
                let output = PacketOutcomeSink { tally: &mut self.tally, outbox: Some(&mut *outbox) };
                slot.pass(now, token, source, &mut packet.buffer, packet.length, output);
                if slot.has_new_source {
                    slot.record_parties(&self.handle.shared);
                }
                slot.offload(&self.handle.shared, self.index, token);
                self.timers.arm(slot);
                self.deadlines.note((now, self.next_tick), slot.id, slot.due.take());
            }
            outbox.flush(sockets, self.index, |origin, sent| match (sent, self.slots.at(origin.slot)) {
                (Some(bytes), _) => self.tally.forwarded(bytes),
                (None, Some(slot)) => slot.count_drop(origin, DropReason::Send, &mut self.tally),
                (None, None) => {}
            });
            batch.len() == MAX_PACKETS_PER_SYSCALL
        };
        let mut has_more = false;
        for (token, (socket, batches)) in receivers(sockets, self.index) {
            has_more |= ready.tokens().any(|ready| ready == token) && (0..batches).all(|_| is_full(socket));
        }
        has_more
    }

    /// Empties the shared sockets, like [`SessionSlot::skip_backlog`].
    pub(super) fn skip_shared_backlog(&mut self, now: Instant) {
        let Some(SharedSocketState { sockets, inbox, owners, .. }) = &mut self.sharing else { return };
        for (_, (socket, _)) in receivers(sockets, self.index) {
            for _ in 0..MAX_BATCHES_SKIPPED_AFTER_STALL {
                let batch = inbox.receive(socket);
                for packet in batch.iter_mut() {
                    let Some((source, local, _)) = packet.details() else { continue };
                    let Some((slot, token)) = owners.find(&mut self.slots, local) else { continue };
                    let port = (token.side, token.stream, token.component);
                    super::packets::skip(&mut slot.session, now, port, source, &mut packet.buffer[..packet.length]);
                }
                if batch.len() < MAX_PACKETS_PER_SYSCALL {
                    break;
                }
            }
        }
    }
}
