//! What the node's health checks need of the relay: its spare ports, and a port from which to test the media path.

use crate::slots::SideSockets;
use crate::{Error, Handle};
use std::net::{IpAddr, UdpSocket};
use std::os::fd::AsFd;

/// Keeps a port out of the pool until it is dropped.
pub struct HealthProbePort {
    relay: Handle,
    endpoint: Option<SideSockets>,
}

impl Drop for HealthProbePort {
    fn drop(&mut self) {
        self.relay.shared.give_back(self.endpoint.take());
    }
}

impl Handle {
    /// The free port pairs of all addresses, without those reserved for emergency calls.
    #[must_use]
    pub fn spare_pairs(&self) -> usize {
        self.shared.pool.lock().spare()
    }

    /// Opens a non-blocking socket on a port that a call with `peer` could get. Close it before dropping the port.
    ///
    /// # Errors
    ///
    /// As [`Self::allocate_for`].
    pub fn probe_port(&self, peer: IpAddr) -> Result<(HealthProbePort, UdpSocket), Error> {
        let endpoint = self.bind_endpoint(peer)?;
        let socket = endpoint.rtp.as_ref().expect("a new endpoint has its sockets").as_fd().try_clone_to_owned();
        let port = HealthProbePort { relay: self.clone(), endpoint: Some(endpoint) };
        Ok((port, socket.map_err(Error::Io)?.into()))
    }
}
