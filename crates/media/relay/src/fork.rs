//! Sends a session's tapped audio to an external recorder: one RTP stream per leg, each from a port pair of its own.
//!
//! The streams are a listener of the session, so they run on its engine worker and end with it. Their sockets are never
//! read.

use crate::handle::{Handle, RecorderForkTargets};
use crate::slots::SideSockets;
use crate::{AudioTapPurpose, Component, Error, RecorderForkTarget, SessionId};
use srtp::{Keys, Protector};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use transcoder::{EngineOutput, TapFrame};

struct RecorderForkStream {
    endpoint: SideSockets,
    fork: transcoder::RecorderForkStream,
    protector: Option<Protector>,
}

/// The listener's state. Dropping it frees the ports.
struct RecorderForkListener {
    handle: Handle,
    /// The session, and the recorder's name.
    key: (SessionId, String),
    streams: Vec<RecorderForkStream>,
    targets: RecorderForkTargets,
    packet: Vec<u8>,
}

impl Handle {
    /// Allocates ports for streams to a recorder at `peer`, instead of its earlier ones. Returns the RTP address
    /// of the streams of legs A and B, for use in SDP. They are silent until [`Self::aim_fork`].
    ///
    /// # Errors
    ///
    /// As [`Self::allocate_for`].
    pub fn open_fork(
        &self,
        id: SessionId,
        recorder: &str,
        peer: IpAddr,
        keys: Option<&[Keys; 2]>,
    ) -> Result<[SocketAddr; 2], Error> {
        let (endpoints, local) = self.bind_two(peer)?;
        let stream = |(leg, endpoint): (usize, SideSockets)| RecorderForkStream {
            endpoint,
            fork: transcoder::RecorderForkStream::new(leg, RandomState::new().hash_one((id, leg))),
            protector: keys.map(|keys| Protector::new(&keys[leg])),
        };
        let (streams, targets) = (endpoints.enumerate().map(stream).collect(), RecorderForkTargets::default());
        let key = (id, recorder.to_owned());
        self.shared.forks.lock().insert(key.clone(), Arc::clone(&targets));
        let mut forked = RecorderForkListener { handle: self.clone(), key, streams, targets, packet: Vec::new() };
        self.listen(id, AudioTapPurpose::Siprec(recorder.to_owned()), Some(Box::new(move |frame| forked.send(frame))));
        Ok(local)
    }

    /// Sets where the audio of legs A and B is sent; `None` stops a stream.
    pub fn aim_fork(&self, id: SessionId, recorder: &str, targets: [Option<RecorderForkTarget>; 2]) {
        if let Some(known) = self.shared.forks.lock().get(&(id, recorder.to_owned())) {
            *known.lock() = targets;
        }
    }

    /// Ends the streams to a recorder and frees their ports.
    pub fn close_fork(&self, id: SessionId, recorder: &str) {
        self.listen(id, AudioTapPurpose::Siprec(recorder.to_owned()), None);
    }

    /// Ends the streams to all recorders of a session.
    pub fn close_forks(&self, id: SessionId) {
        // Collected first, because a fork that is dropped takes the lock.
        let forks: Vec<_> = self.shared.forks.lock().keys().filter(|(session, _)| *session == id).cloned().collect();
        for (_, recorder) in forks {
            self.close_fork(id, &recorder);
        }
    }
}

impl RecorderForkListener {
    fn send(&mut self, frame: &TapFrame) {
        let targets = *self.targets.lock();
        for (RecorderForkStream { endpoint, fork, protector }, target) in self.streams.iter_mut().zip(targets) {
            let Some(target) = target else { continue };
            fork.send(frame, target.encoding, |output| {
                let (is_rtcp, packet) = match output {
                    EngineOutput::Rtp(packet) => (false, packet),
                    EngineOutput::Rtcp(packet) => (true, packet),
                    EngineOutput::Digit(_) | EngineOutput::Undecodable => return,
                };
                let packet = match target.is_encrypted {
                    true => protector.as_mut().and_then(|protector| seal(protector, is_rtcp, packet, &mut self.packet)),
                    false => Some(packet),
                };
                if let Some(packet) = packet {
                    // A recorder that is gone is detected by SIP.
                    let component = if is_rtcp { Component::Rtcp } else { Component::Rtp };
                    let _ = endpoint.send_to(component, packet, target.addresses[component as usize]);
                }
            });
        }
    }
}

fn seal<'b>(protector: &mut Protector, is_rtcp: bool, packet: &[u8], buffer: &'b mut Vec<u8>) -> Option<&'b [u8]> {
    packet.clone_into(buffer);
    buffer.resize(packet.len() + srtp::MAX_TRAILER_BYTES, 0);
    let length =
        if is_rtcp { protector.seal_rtcp(buffer, packet.len()) } else { protector.seal_rtp(buffer, packet.len()) };
    buffer.get(..length.ok()?)
}

impl Drop for RecorderForkListener {
    fn drop(&mut self) {
        let shared = &self.handle.shared;
        shared.give_back(self.streams.drain(..).map(|stream| stream.endpoint));
        let mut forks = shared.forks.lock();
        // The session may have newer streams already.
        if forks.get(&self.key).is_some_and(|targets| Arc::ptr_eq(targets, &self.targets)) {
            forks.remove(&self.key);
        }
    }
}
