//! Sockets that all sessions of a worker share, so that system calls are batched and a call needs no descriptor.
//!
//! Every party keeps its own ports, so a packet's destination alone selects its session, and latching is the same as
//! with a socket per port. [`SocketSteeringProgram`] delivers the ports' packets to the worker's socket. A raw socket
//! sends, because a UDP socket cannot choose its source port.

mod batch;
mod wire;

pub(crate) use batch::{MAX_PACKETS_PER_SYSCALL, PacketReceiveBatch, PacketSendBatch};

use crate::Component;
use fastpath::{Error, Settings, SocketSteeringProgram};
use rustix::net::sockopt::{set_socket_recv_buffer_size_force, set_socket_send_buffer_size_force};
use socket2::{Domain, MsgHdr, Protocol, Socket, Type};
use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use wire::RawSocketSendHeaders;

/// The size of each socket's buffer, which holds about 20,000 packets of audio.
const SHARED_SOCKET_BUFFER_BYTES: usize = 8 << 20;
/// The sockets are bound to addresses that nobody sends to (RFC 7600 §4.8, RFC 6666). Otherwise a raw socket would get
/// a copy of every UDP packet.
const UNROUTABLE_BIND_ADDRESSES: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 0, 8)), IpAddr::V6(Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0))];

/// The shared sockets of all workers.
pub struct SharedSockets {
    steering: SocketSteeringProgram,
    /// For each worker, a group per address family in use.
    workers: Vec<Vec<SharedSocketGroup>>,
}

/// One worker's sockets for one address family.
pub(crate) struct SharedSocketGroup {
    is_ipv4: bool,
    /// The index of the first receiver in [`SocketSteeringProgram`].
    index: u32,
    /// The second gets what exceeds a port's share, so that a flooded port cannot fill the first.
    pub(crate) receivers: [Socket; 2],
    sender: Socket,
}

/// A port pair whose packets use a worker's shared sockets, until it is dropped.
pub(crate) struct SharedSocketPortPair {
    sockets: Arc<SharedSockets>,
    worker: usize,
    rtp: SocketAddr,
    pub(crate) dscp: u8,
}

impl SharedSockets {
    pub(crate) fn open(settings: &Settings<'_>) -> Result<Arc<Self>, Error> {
        if settings.addresses.iter().any(IpAddr::is_unspecified) {
            return Err(Error::Other("a media address is a wildcard; list the machine's addresses instead".into()));
        }
        let mut workers = Vec::from_iter((0..settings.workers).map(|_| Vec::new()));
        let mut steering =
            SocketSteeringProgram::load((workers.len() * UNROUTABLE_BIND_ADDRESSES.len() * 2) as u32, settings.flows)?;
        let is_used = |family: &IpAddr| settings.addresses.iter().any(|ip| ip.is_ipv4() == family.is_ipv4());
        let mut index = 0;
        for groups in &mut workers {
            for nowhere in UNROUTABLE_BIND_ADDRESSES.into_iter().filter(is_used) {
                let group = SharedSocketGroup::open(nowhere, index).map_err(|error| match error.raw_os_error() {
                    Some(libc::EPERM) => Error::Other("the process lacks the capability CAP_NET_RAW".into()),
                    _ => Error::Other(format!("cannot open a socket: {error}")),
                })?;
                for receiver in &group.receivers {
                    steering.add_socket(index, receiver.as_fd())?;
                    index += 1;
                }
                groups.push(group);
            }
        }
        Ok(Arc::new(Self { steering, workers }))
    }

    pub(crate) fn groups(&self, worker: usize) -> &[SharedSocketGroup] {
        &self.workers[worker]
    }

    fn group(&self, worker: usize, is_ipv4: bool) -> &SharedSocketGroup {
        let found = self.groups(worker).iter().find(|group| group.is_ipv4 == is_ipv4);
        found.expect("each family of the media addresses has a group")
    }

    /// Steers the port pair at `rtp` to a worker. Returns `None` if the kernel refuses.
    pub(crate) fn share(self: &Arc<Self>, worker: usize, rtp: SocketAddr, dscp: u8) -> Option<SharedSocketPortPair> {
        let is_steered = self.steering.steer(rtp, self.group(worker, rtp.is_ipv4()).index);
        is_steered.then(|| SharedSocketPortPair { sockets: Arc::clone(self), worker, rtp, dscp })
    }
}

impl std::fmt::Debug for SharedSockets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedSockets").finish_non_exhaustive()
    }
}

impl SharedSocketGroup {
    fn open(nowhere: IpAddr, index: u32) -> io::Result<Self> {
        let (local, is_ipv4) = (SocketAddr::new(nowhere, 0), nowhere.is_ipv4());
        let bind = |kind: Type| {
            let socket = Socket::new(Domain::for_address(local), kind.nonblocking(), Some(Protocol::UDP))?;
            let freebind = if is_ipv4 { Socket::set_freebind_v4 } else { Socket::set_freebind_v6 };
            freebind(&socket, true)?;
            socket.bind(&local.into())?;
            // It would also permit sending from an address that the machine has lost.
            freebind(&socket, false)?;
            io::Result::Ok(socket)
        };
        let (receivers, sender) = ([bind(Type::DGRAM)?, bind(Type::DGRAM)?], bind(Type::RAW)?);
        for receiver in &receivers {
            wire::request_details(receiver, is_ipv4)?;
        }
        set_socket_recv_buffer_size_force(&receivers[0], SHARED_SOCKET_BUFFER_BYTES)?;
        set_socket_send_buffer_size_force(&sender, SHARED_SOCKET_BUFFER_BYTES)?;
        Ok(Self { is_ipv4, index, receivers, sender })
    }
}

impl SharedSocketPortPair {
    pub(crate) const fn local(&self, component: Component) -> SocketAddr {
        SocketAddr::new(self.rtp.ip(), self.rtp.port() | component as u16)
    }

    /// Steers the pair to another worker.
    pub(crate) fn move_to(&mut self, worker: usize) {
        self.worker = worker;
        // The pair already has its room.
        self.sockets.steering.steer(self.rtp, self.group().index);
    }

    /// Sends one packet at once. [`PacketSendBatch`] is cheaper for many.
    pub(crate) fn send_to(&self, component: Component, packet: &[u8], to: SocketAddr) -> io::Result<usize> {
        let envelope = RawSocketSendHeaders::new(self.local(component), to, self.dscp, packet)?;
        let parts = [IoSlice::new(&envelope.udp), IoSlice::new(packet)];
        let message = MsgHdr::new().with_addr(&envelope.host).with_buffers(&parts).with_control(envelope.control());
        self.group().sender.sendmsg(&message, 0).map(|_| packet.len())
    }

    fn group(&self) -> &SharedSocketGroup {
        self.sockets.group(self.worker, self.rtp.is_ipv4())
    }
}

impl Drop for SharedSocketPortPair {
    fn drop(&mut self) {
        self.sockets.steering.release(self.rtp);
    }
}
