//! Receives and sends many packets per system call.

#![allow(unsafe_code, reason = "the safe wrappers allocate, or give all packets the same control messages")]

use super::wire::{self, CMSG_BUFFER_BYTES, RawSocketSendHeaders};
use super::{SharedSocketPortPair, SharedSockets};
use crate::Component;
use crate::socket::PACKET_BUFFER_BYTES;
use socket2::Socket;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::os::fd::AsRawFd;

/// The most packets per system call.
pub(crate) const MAX_PACKETS_PER_SYSCALL: usize = 64;

/// The buffers for one batch of incoming packets.
pub(crate) struct PacketReceiveBatch(Vec<IncomingPacket>);

#[derive(Clone)]
#[repr(C)]
pub(crate) struct IncomingPacket {
    /// [`PACKET_BUFFER_BYTES`] if the packet was truncated.
    pub(crate) length: usize,
    control_length: usize,
    control: [u8; CMSG_BUFFER_BYTES],
    source: [u8; size_of::<libc::sockaddr_in6>()],
    /// Last, so that a small packet is next to the other fields in the cache.
    pub(crate) buffer: [u8; PACKET_BUFFER_BYTES + srtp::MAX_TRAILER_BYTES],
}

/// The forwarded packets that wait to be sent together. `T` identifies where each arrived.
pub(crate) struct PacketSendBatch<T> {
    packets: Vec<OutgoingPacket<T>>,
    bytes: Vec<u8>,
}

struct OutgoingPacket<T> {
    envelope: RawSocketSendHeaders,
    /// The UDP header and the packet, in [`PacketSendBatch::bytes`].
    bytes: Range<usize>,
    origin: T,
}

impl IncomingPacket {
    /// The packet's source, destination and DSCP.
    pub(crate) fn details(&self) -> Option<(SocketAddr, SocketAddr, u8)> {
        let (destination, dscp) = wire::details(&self.control[..self.control_length])?;
        Some((wire::address(&self.source)?, destination, dscp))
    }
}

impl PacketReceiveBatch {
    pub(crate) fn new() -> Self {
        Self(vec![
            IncomingPacket { length: 0, control_length: 0, control: [0; _], source: [0; _], buffer: [0; _] };
            MAX_PACKETS_PER_SYSCALL
        ])
    }

    /// Reads up to [`MAX_PACKETS_PER_SYSCALL`] packets without waiting.
    pub(crate) fn receive(&mut self, socket: &Socket) -> &mut [IncomingPacket] {
        let (mut headers, mut parts) = empty();
        for ((header, part), incoming) in headers.iter_mut().zip(&mut parts).zip(&mut self.0) {
            *part = libc::iovec { iov_base: incoming.buffer.as_mut_ptr().cast(), iov_len: PACKET_BUFFER_BYTES };
            let message = &mut header.msg_hdr;
            (message.msg_iov, message.msg_iovlen) = (std::ptr::from_mut(part), 1);
            message.msg_namelen = incoming.source.len() as _;
            message.msg_name = incoming.source.as_mut_ptr().cast();
            (message.msg_control, message.msg_controllen) =
                (incoming.control.as_mut_ptr().cast(), CMSG_BUFFER_BYTES as _);
        }
        // SAFETY: each header points to buffers of the stated lengths, which nothing else uses during the call.
        let count = unsafe {
            libc::recvmmsg(
                socket.as_raw_fd(),
                headers.as_mut_ptr(),
                MAX_PACKETS_PER_SYSCALL as _,
                0,
                std::ptr::null_mut(),
            )
        };
        let received = &mut self.0[..usize::try_from(count).unwrap_or(0)];
        for (incoming, header) in received.iter_mut().zip(&headers) {
            (incoming.length, incoming.control_length) = (header.msg_len as _, header.msg_hdr.msg_controllen as _);
        }
        received
    }
}

impl<T: Copy> PacketSendBatch<T> {
    pub(crate) const fn new() -> Self {
        Self { packets: Vec::new(), bytes: Vec::new() }
    }

    /// Queues a packet that arrived at `origin`. Fails if it cannot be sent to such an address.
    pub(crate) fn push(
        &mut self,
        origin: T,
        (from, component): (&SharedSocketPortPair, Component),
        packet: &[u8],
        to: SocketAddr,
    ) -> io::Result<()> {
        let (envelope, start) =
            (RawSocketSendHeaders::new(from.local(component), to, from.dscp, packet)?, self.bytes.len());
        self.bytes.extend_from_slice(&envelope.udp);
        self.bytes.extend_from_slice(packet);
        self.packets.push(OutgoingPacket { envelope, bytes: start..self.bytes.len(), origin });
        Ok(())
    }

    /// Sends all packets. `done` gets the origin of each, and its length unless the kernel refused it.
    pub(crate) fn flush(&mut self, sockets: &SharedSockets, worker: usize, mut done: impl FnMut(T, Option<usize>)) {
        let is_ipv4 = |packet: &OutgoingPacket<T>| packet.envelope.host.is_ipv4();
        for mut rest in self.packets.chunk_by(|one, next| is_ipv4(one) == is_ipv4(next)) {
            while let Some(first) = rest.first() {
                let sent = self.send(&sockets.group(worker, is_ipv4(first)).sender, rest);
                for packet in &rest[..sent] {
                    done(packet.origin, Some(packet.bytes.len() - packet.envelope.udp.len()));
                }
                if sent == 0 {
                    done(first.origin, None);
                }
                rest = &rest[sent.max(1)..];
            }
        }
        self.packets.clear();
        self.bytes.clear();
    }

    /// Sends up to [`MAX_PACKETS_PER_SYSCALL`] packets, as far as the first that the kernel refuses. Returns their
    /// number.
    fn send(&self, socket: &Socket, packets: &[OutgoingPacket<T>]) -> usize {
        let (mut headers, mut parts) = empty();
        for ((header, part), OutgoingPacket { envelope, bytes, .. }) in headers.iter_mut().zip(&mut parts).zip(packets)
        {
            let (bytes, control, message) = (&self.bytes[bytes.clone()], envelope.control(), &mut header.msg_hdr);
            *part = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
            (message.msg_iov, message.msg_iovlen) = (std::ptr::from_mut(part), 1);
            (message.msg_name, message.msg_namelen) = (envelope.host.as_ptr().cast_mut().cast(), envelope.host.len());
            (message.msg_control, message.msg_controllen) = (control.as_ptr().cast_mut().cast(), control.len() as _);
        }
        // SAFETY: so many headers point to live buffers of the stated lengths, which the kernel only reads.
        let sent = unsafe {
            libc::sendmmsg(socket.as_raw_fd(), headers.as_mut_ptr(), packets.len().min(MAX_PACKETS_PER_SYSCALL) as _, 0)
        };
        usize::try_from(sent).unwrap_or(0)
    }
}

const fn empty() -> ([libc::mmsghdr; MAX_PACKETS_PER_SYSCALL], [libc::iovec; MAX_PACKETS_PER_SYSCALL]) {
    // SAFETY: both consist of integers and raw pointers.
    unsafe { std::mem::zeroed() }
}
