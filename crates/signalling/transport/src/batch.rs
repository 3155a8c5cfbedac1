//! Collects UDP responses while a socket has a backlog, and sends them with few system calls.
//!
//! Most of the cost of a small datagram is its way through the kernel's IP stack. With UDP segmentation offload
//! (udp(7), UDP_SEGMENT), datagrams of one length to one peer take that way together. They are separate datagrams on
//! the wire.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The most segments that every kernel accepts in one call.
const MAX_UDP_BATCH_SEGMENTS: usize = 64;
/// The most bytes in one call, which must fit into one IP packet with its headers.
const MAX_UDP_BATCH_BYTES: usize = 65_000;
/// The initial capacity for one peer and length, in bytes: about 25 rejections.
const INITIAL_UDP_BATCH_BYTES: usize = 8 << 10;

/// What datagrams must have in common to be sent together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct UdpBatchKey {
    /// The destination.
    pub to: SocketAddr,
    /// The source address; unspecified if the kernel may choose it.
    pub from: IpAddr,
    /// The length of each datagram in bytes.
    pub length: u16,
}

/// Datagrams that wait to be sent.
#[derive(Default)]
pub(super) struct UdpSendBatch(BTreeMap<UdpBatchKey, Vec<u8>>);

impl UdpSendBatch {
    /// Adds a datagram. Returns `false` if it is empty or too long for a batch.
    pub(super) fn add(&mut self, bytes: &[u8], to: SocketAddr, from: IpAddr) -> bool {
        let Ok(length @ 1..) = u16::try_from(bytes.len()) else { return false };
        let group = self
            .0
            .entry(UdpBatchKey { to, from, length })
            .or_insert_with(|| Vec::with_capacity(INITIAL_UDP_BATCH_BYTES));
        group.extend_from_slice(bytes);
        true
    }

    /// The datagrams, concatenated in groups that one system call can send.
    pub(super) fn groups(&self) -> impl Iterator<Item = (UdpBatchKey, &[u8])> {
        self.0.iter().flat_map(|(segments, bytes)| {
            let length = usize::from(segments.length);
            bytes
                .chunks((MAX_UDP_BATCH_BYTES / length).clamp(1, MAX_UDP_BATCH_SEGMENTS) * length)
                .map(|group| (*segments, group))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_one_peer_and_one_length_and_fits_into_one_system_call() {
        let (mut batch, from) = (UdpSendBatch::default(), IpAddr::from([192, 0, 2, 1]));
        for (count, length, port) in [(70, 10, 1), (50, 1_400, 1), (2, 10, 2), (2, 65_100, 3)] {
            assert!((0..count).all(|_| batch.add(&vec![0; length], SocketAddr::new(from, port), from)));
        }
        assert!(!batch.add(b"", SocketAddr::new(from, 1), from));
        let count =
            |(segments, bytes): (UdpBatchKey, &[u8])| (segments.to.port(), bytes.len() / segments.length as usize);
        let groups: Vec<_> = batch.groups().map(count).collect();
        assert_eq!(groups, [(1, 64), (1, 6), (1, 46), (1, 4), (2, 2), (3, 1), (3, 1)]);
    }
}
