//! Hands latched streams to the kernel fast path, and accounts for the packets that it forwards.
//!
//! The session stays in charge. Every command takes its streams back, and the next packet that the session forwards
//! itself hands them over again. The kernel's record of each packet runs through the same session code as a packet
//! from the socket, so statistics, latching and timeouts do not depend on the path.

use super::{PACKET_BUFFER_BYTES, Worker};
use crate::handle::RelayState;
use crate::slots::{OffloadedRule, SessionSlot, SideSockets, SocketToken};
use crate::{Component, SessionId, Side};
use fastpath::{AddressPair, ForwardingRule};
use primitives::clock::Instant;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

/// The sessions whose routes are checked within the same packet interval, so that their packets share the worker's
/// wakeups. More would make them wait for each other.
const FAST_PATH_ROUTE_CHECK_BATCH: u32 = 128;
const PACKET_INTERVAL_MS: u32 = 20;

impl Worker {
    /// When the kernel's records must next be read; `None` if it forwards nothing for this worker.
    pub(super) fn next_drain(&self, now: Instant) -> Option<Instant> {
        let kernel = self.handle.shared.options.kernel.as_ref()?;
        (kernel.flows(self.index) > 0).then(|| now + fastpath::RING_DRAIN_INTERVAL)
    }

    /// Passes the packets that the kernel has forwarded to their sessions.
    pub(super) fn drain_kernel(&mut self) {
        let Self { handle, slots, tally, index, .. } = self;
        let Some(kernel) = &handle.shared.options.kernel else { return };
        let mut started = None;
        kernel.drain(*index, |forwarded| {
            let (ours, kernels, packet) = started
                .get_or_insert_with(|| ((handle.shared.options.clock)(), fastpath::now(), [0; PACKET_BUFFER_BYTES]));
            tally.forwarded_by_kernel(forwarded.length);
            let token = SocketToken::unpack(forwarded.cookie[1]);
            let Some(slot) = slots.at(token.slot).filter(|slot| slot.id.bits() == forwarded.cookie[0]) else { return };
            let sides = slot.endpoints.get_mut(usize::from(token.stream));
            if let Some(offloaded) = sides.and_then(|sides| sides[token.side.index()].offloaded.as_mut()) {
                offloaded.is_used = true;
            }
            let at = (Duration::from_micros(ours.as_micros()) + forwarded.time).saturating_sub(*kernels);
            packet[..forwarded.prefix.len()].copy_from_slice(&forwarded.prefix);
            let (at, packet) = (Instant::ORIGIN + at, &packet[..forwarded.length]);
            slot.session.handle_packet(at, token.side, token.stream, Component::Rtp, forwarded.source, packet);
        });
    }

    /// Takes a session's streams back from the kernel, and brings its statistics up to date.
    pub(super) fn withdraw(&mut self, id: SessionId) {
        let Some(slot) = self.slots.by_id(id) else { return };
        if slot.endpoints.iter_mut().flatten().filter_map(|endpoint| endpoint.offloaded.take()).count() > 0 {
            self.drain_kernel();
        }
    }
}

impl SessionSlot {
    /// Updates the kernel's rules for the stream of `token`, after a packet that may have latched one of its sides.
    pub(super) fn offload(&mut self, shared: &RelayState, worker: usize, token: SocketToken) {
        let Some(kernel) = &shared.options.kernel else { return };
        for side in Side::BOTH {
            let rule = self.rule(shared, SocketToken { side, ..token });
            let Some(sides) = self.endpoints.get_mut(usize::from(token.stream)) else { return };
            let offloaded = &mut sides[side.index()].offloaded;
            if offloaded.as_ref().map(|offloaded| &offloaded.rule) != rule.as_ref() {
                // The old flow may have the same keys, so it goes first.
                *offloaded = None;
                let cookie = [self.id.bits(), SocketToken { side, ..token }.pack()];
                *offloaded = rule.map(|rule| {
                    Box::new(OffloadedRule { rule, is_used: false, _flow: kernel.insert(&rule, worker, cookie) })
                });
            }
        }
    }

    /// Tells the call if its audio has moved into the kernel or out of it.
    pub(super) fn report_offload(&mut self) {
        // A container ends with its first process, and so does the keeper.
        static HAS_CRASH_GUARD: LazyLock<bool> = LazyLock::new(|| std::process::id() != 1);
        // A rule is replaced after each command, which does not change what the kernel can do.
        let is_forwarded =
            |side: &SideSockets| side.offloaded.as_ref().is_some_and(|it| it.is_used || self.survives_crash);
        let survives = self.endpoints.first().is_some_and(|sides| sides.iter().all(is_forwarded)) && *HAS_CRASH_GUARD;
        if std::mem::replace(&mut self.survives_crash, survives) != survives {
            (self.events)(crate::SessionEvent::SurvivesCrash(survives));
        }
    }

    /// How the kernel may forward the RTP that arrives at a socket, if at all.
    fn rule(&self, shared: &RelayState, SocketToken { slot, stream, side, .. }: SocketToken) -> Option<ForwardingRule> {
        let direct = self.session.direct(side, stream).filter(|_| self.service.is_none())?;
        let ends = |SideSockets { rtp, pair, .. }: &SideSockets, remote| {
            let bound = shared.options.addresses[usize::from(pair.address)];
            let ip = if bound.is_unspecified() { rtp.as_ref()?.confirmed()? } else { bound };
            Some(AddressPair { local: SocketAddr::new(ip, pair.port), remote })
        };
        let sides = self.endpoints.get(usize::from(stream))?;
        let (from, to) = (ends(&sides[side.index()], direct.source)?, ends(&sides[side.other().index()], direct.to)?);
        let phase_ms = (slot / FAST_PATH_ROUTE_CHECK_BATCH * PACKET_INTERVAL_MS % 1000) as u16;
        (from.local.is_ipv4() == to.local.is_ipv4()).then_some(ForwardingRule {
            from,
            to,
            payload_types: direct.payload_types,
            phase_ms,
        })
    }
}
