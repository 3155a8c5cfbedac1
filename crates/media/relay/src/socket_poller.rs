//! A worker's epoll set. Sockets are registered by descriptor, so that one passes to another call without a system
//! call.

use crate::port_pool::PortPair;
use crate::slots::SocketToken;
use crate::socket::MediaSocket;
use crate::sys::Poller;
use rustc_hash::FxHashMap;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicU32, Ordering};

/// What a socket is used for.
#[derive(Clone, Copy)]
pub(crate) enum SocketUsage {
    Session(SocketToken),
    Parked(PortPair),
}

pub(crate) struct SocketPoller {
    pub(crate) epoll: Poller,
    /// Distinguishes this set from those of other workers, and from that of a worker before its restart.
    id: u32,
    /// The last user of each descriptor.
    users: FxHashMap<u64, SocketUsage>,
}

impl SocketPoller {
    pub(crate) fn new() -> io::Result<Self> {
        static NEXT_POLLER_ID: AtomicU32 = AtomicU32::new(1);
        Ok(Self {
            epoll: Poller::new()?,
            id: NEXT_POLLER_ID.fetch_add(1, Ordering::Relaxed),
            users: FxHashMap::default(),
        })
    }

    /// Watches a socket for `user` until it is closed.
    pub(crate) fn assign(&mut self, socket: &MediaSocket, user: SocketUsage) -> io::Result<()> {
        let descriptor = socket.as_fd().as_raw_fd().unsigned_abs().into();
        if socket.poller_id.get() != self.id {
            self.epoll.add(socket.as_fd(), descriptor)?;
            socket.poller_id.set(self.id);
        }
        self.users.insert(descriptor, user);
        Ok(())
    }

    /// Stops watching a socket that stays open.
    pub(crate) fn remove(&self, socket: &MediaSocket) {
        socket.poller_id.set(0);
        self.epoll.remove(socket.as_fd());
    }

    /// The user of the socket that epoll has reported with this token.
    pub(crate) fn user(&self, token: u64) -> Option<SocketUsage> {
        self.users.get(&token).copied()
    }
}
