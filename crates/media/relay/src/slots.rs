//! One worker's sessions, indexed by their sockets' tokens.

use crate::event::{EventSink, RtcpTap};
use crate::listeners::AudioTapListeners;
use crate::port_pool::PortPair;
use crate::session::Session;
use crate::shared_sockets::SharedSocketPortPair;
use crate::socket::MediaSocket;
use crate::{Component, SessionId, Side};
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::io;
use std::net::SocketAddr;
use transcoder::Engine;

/// The sockets of one side of one stream.
pub(crate) struct SideSockets {
    /// The kernel's rule for the RTP that arrives here.
    pub(crate) offloaded: Option<Box<OffloadedRule>>,
    /// Replaces both sockets.
    pub(crate) shared: Option<Box<SharedSocketPortPair>>,
    pub(crate) rtp: Option<MediaSocket>,
    /// Closed while the party multiplexes RTCP with RTP (RFC 5761).
    pub(crate) rtcp: Option<MediaSocket>,
    /// The port pair, returned to the pool when the sockets are closed.
    pub(crate) pair: PortPair,
}

impl SideSockets {
    pub(crate) const fn socket(&self, component: Component) -> Option<&MediaSocket> {
        match component {
            Component::Rtp => self.rtp.as_ref(),
            Component::Rtcp => self.rtcp.as_ref(),
        }
    }

    /// Whether the RTCP port is open too, as a new call needs it.
    pub(crate) const fn has_both_ports(&self) -> bool {
        self.shared.is_some() || self.rtcp.is_some()
    }

    /// The open sockets.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = (Component, &MediaSocket)> {
        [Component::Rtp, Component::Rtcp].into_iter().filter_map(|component| Some((component, self.socket(component)?)))
    }

    pub(crate) fn send_to(&self, component: Component, packet: &[u8], to: SocketAddr) -> io::Result<usize> {
        match &self.shared {
            Some(port) => port.send_to(component, packet, to),
            None => self.socket(component).ok_or(io::ErrorKind::NotConnected)?.send_to(packet, to),
        }
    }

    pub(crate) fn local(&self, component: Component) -> Option<SocketAddr> {
        match &self.shared {
            Some(port) => Some(port.local(component)),
            None => self.socket(component)?.local_addr().ok(),
        }
    }

    /// Sets the DSCP of the packets sent from now on.
    pub(crate) fn mark(&mut self, dscp: u8) {
        self.shared.iter_mut().for_each(|port| port.dscp = dscp);
        for (_, socket) in self.sockets() {
            // The stream works with its former marking too.
            let _ = socket.mark(dscp);
        }
    }

    /// See [`MediaSocket::confirm`].
    pub(crate) fn confirm(&self, component: Component) {
        self.socket(component).into_iter().for_each(MediaSocket::confirm);
    }
}

/// A rule that was handed to the kernel. Dropping it removes the rule.
pub(crate) struct OffloadedRule {
    pub(crate) rule: fastpath::ForwardingRule,
    /// `None` if the kernel had no room. The rule is then not tried again for every packet.
    pub(crate) _flow: Option<fastpath::InstalledFlow>,
    /// Whether the kernel has forwarded a packet by this rule.
    pub(crate) is_used: bool,
}

/// The endpoints of every stream, side A then side B.
pub(crate) type SessionSockets = SmallVec<[[SideSockets; 2]; 1]>;

/// A session's engine.
pub(crate) struct SessionMediaEngine {
    pub(crate) engine: Engine,
    /// The deadline under which the session is in its worker's timers.
    pub(crate) armed: Option<Instant>,
    /// The buffer in which outgoing packets are encrypted.
    pub(crate) packet: Vec<u8>,
}

/// A session and its sockets.
pub(crate) struct SessionSlot {
    pub(crate) id: SessionId,
    pub(crate) session: Session,
    pub(crate) endpoints: SessionSockets,
    pub(crate) events: EventSink,
    /// The receiver of RTCP copies, if any.
    pub(crate) tap: Option<RtcpTap>,
    /// For each RTP and RTCP socket, the low bits of the loop iteration in which it was last readable. A socket that is
    /// readable in consecutive iterations is read in a burst.
    pub(crate) ready: SmallVec<[[[u16; 2]; 2]; 1]>,
    /// The next handshake deadline, as of the last handshake step.
    pub(crate) due: Option<Instant>,
    /// The media engine, if the call uses a media service.
    pub(crate) service: Option<Box<SessionMediaEngine>>,
    /// The receivers of the engine's tap. They outlive an engine that is stopped, as during a fax.
    pub(crate) listeners: Option<Box<AudioTapListeners>>,
    /// The last [`crate::SessionEvent::SurvivesCrash`].
    pub(crate) survives_crash: bool,
    /// A side has sent its first packet, which the port history does not have yet.
    pub(crate) has_new_source: bool,
}

/// Identifies one socket by slot, stream, side and component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SocketToken {
    pub(crate) slot: u32,
    pub(crate) stream: u8,
    pub(crate) side: Side,
    pub(crate) component: Component,
}

impl SocketToken {
    /// The epoll token of the eventfd, which no socket can have.
    pub(crate) const WAKEUP: u64 = u64::MAX;

    pub(crate) const fn pack(self) -> u64 {
        (self.slot as u64) << 32 | (self.stream as u64) << 8 | (self.side as u64) << 1 | self.component as u64
    }

    pub(crate) const fn unpack(token: u64) -> Self {
        Self {
            slot: (token >> 32) as u32,
            stream: (token >> 8) as u8,
            side: if token & 2 == 0 { Side::A } else { Side::B },
            component: if token & 1 == 0 { Component::Rtp } else { Component::Rtcp },
        }
    }
}

/// A worker's sessions, stored in a slab so that each keeps its index as long as it lives.
#[derive(Default)]
pub(crate) struct SessionSlots {
    slots: Vec<Option<Box<SessionSlot>>>,
    free: Vec<u32>,
    by_id: FxHashMap<SessionId, u32>,
}

impl SessionSlots {
    pub(crate) fn insert(&mut self, slot: Box<SessionSlot>) -> u32 {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
        });
        self.by_id.insert(slot.id, index);
        self.slots[index as usize] = Some(slot);
        index
    }

    pub(crate) fn remove(&mut self, id: SessionId) -> Option<Box<SessionSlot>> {
        let index = self.by_id.remove(&id)?;
        self.free.push(index);
        self.slots.get_mut(index as usize)?.take()
    }

    pub(crate) fn at(&mut self, index: u32) -> Option<&mut SessionSlot> {
        self.slots.get_mut(index as usize)?.as_deref_mut()
    }

    pub(crate) fn index_of(&self, id: SessionId) -> Option<u32> {
        self.by_id.get(&id).copied()
    }

    pub(crate) fn by_id(&mut self, id: SessionId) -> Option<&mut SessionSlot> {
        let index = *self.by_id.get(&id)?;
        self.at(index)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut SessionSlot> {
        self.slots.iter_mut().flatten().map(|slot| &mut **slot)
    }

    /// Removes all sessions.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Box<SessionSlot>> {
        self.by_id.clear();
        self.free.clear();
        std::mem::take(&mut self.slots).into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_packing() {
        for side in Side::BOTH {
            for component in [Component::Rtp, Component::Rtcp] {
                let token = SocketToken { slot: 0xfedc_ba98, stream: 7, side, component };
                assert_eq!(SocketToken::unpack(token.pack()), token);
            }
        }
    }
}
