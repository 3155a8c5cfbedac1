//! The RTP streams of a port's earlier calls.
//!
//! A peer that has missed a BYE goes on sending. If the port's next call is with the same host, latching would take
//! that stream for the new party's, and connect two strangers.

use std::hash::BuildHasher as _;
use std::net::SocketAddr;

/// Hashes of the source address and SSRC of two streams.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PreviousCallStreams {
    /// The stream of the last call that had one.
    latest: u64,
    /// A stream that has outlived its call, and may outlive further ones.
    lingering: u64,
}

impl PreviousCallStreams {
    /// These, after a call with this stream has ended.
    pub(crate) fn with(self, source: SocketAddr, ssrc: u32) -> Self {
        Self { latest: stream_hash(source, ssrc), ..self }
    }

    /// Whether a packet belongs to one of them, which is then known to linger.
    pub(crate) fn recognise(&mut self, source: SocketAddr, ssrc: u32) -> bool {
        let stream = stream_hash(source, ssrc);
        if stream == self.latest && stream != self.lingering {
            std::mem::swap(&mut self.latest, &mut self.lingering);
        }
        stream == self.lingering
    }

    /// Whether an RTCP packet, which may come from any port of the host, belongs to one of them.
    pub(crate) fn has_sender(self, source: SocketAddr, ssrc: u32) -> bool {
        [self.latest, self.lingering].iter().any(|stream| (stream ^ stream_hash(source, ssrc)) >> u16::BITS == 0)
    }
}

/// The port affects only the low 16 bits.
fn stream_hash(source: SocketAddr, ssrc: u32) -> u64 {
    rustc_hash::FxBuildHasher.hash_one((source.ip(), ssrc)) ^ u64::from(source.port())
}
