//! Loads `bpf/steer.c`, which delivers the datagrams of many ports to a few sockets.

use crate::loader::{check_support, explain, take};
use crate::{Error, capabilities, layout};
use aya::maps::{HashMap, MapData, SockMap};
use aya::programs::SkLookup;
use aya::{Ebpf, EbpfLoader};
use parking_lot::Mutex;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;

/// `struct pair`.
type SteeringPortPair = [u8; 20];
/// `struct target`.
type SteeringTarget = [u32; 3];

/// The program, attached to this network namespace. Dropping it detaches the program.
pub struct SocketSteeringProgram {
    _program: Ebpf,
    sockets: SockMap<MapData>,
    pairs: Mutex<HashMap<MapData, SteeringPortPair, SteeringTarget>>,
}

impl SocketSteeringProgram {
    /// Loads and attaches the program, with room for so many sockets and port pairs.
    ///
    /// # Errors
    ///
    /// Any [`Error`]. Nothing stays attached.
    pub fn load(sockets: u32, pairs: u32) -> Result<Self, Error> {
        capabilities::raise();
        check_support()?;
        let mut ebpf = EbpfLoader::new()
            .btf(None)
            .map_max_entries("sockets", sockets)
            .map_max_entries("pairs", pairs)
            .load(aya::include_bytes_aligned!(concat!(env!("OUT_DIR"), "/steer.o")))
            .map_err(explain)?;
        let program = ebpf.program_mut("steer").ok_or_else(|| Error::Other("no program `steer`".into()))?;
        let program: &mut SkLookup = program.try_into().map_err(explain)?;
        program.load().map_err(explain)?;
        program.attach(File::open("/proc/thread-self/ns/net").map_err(explain)?).map_err(explain)?;
        Ok(Self { sockets: take(&mut ebpf, "sockets")?, pairs: Mutex::new(take(&mut ebpf, "pairs")?), _program: ebpf })
    }

    /// Registers a bound UDP socket under `index`, until it is closed.
    ///
    /// # Errors
    ///
    /// The index is out of range, or the kernel refuses the socket.
    pub fn add_socket(&mut self, index: u32, socket: BorrowedFd<'_>) -> Result<(), Error> {
        self.sockets.set(index, &socket, 0).map_err(explain)
    }

    /// Delivers the datagrams for the even port `rtp` and the next port to the socket at `index`, even if another is
    /// bound to them. Those beyond about 480 per second go to the socket at `index + 1`. Returns `false` if there is no
    /// room for a new pair.
    pub fn steer(&self, rtp: SocketAddr, index: u32) -> bool {
        self.pairs.lock().insert(pair(rtp), [index, 0, 0], 0).is_ok()
    }

    /// Undoes [`Self::steer`].
    pub fn release(&self, rtp: SocketAddr) {
        // This fails only for a pair that is not steered.
        let _ = self.pairs.lock().remove(&pair(rtp));
    }
}

fn pair(rtp: SocketAddr) -> SteeringPortPair {
    let mut pair = [0; 20];
    pair[..16].copy_from_slice(&layout::mapped(rtp));
    pair[16..].copy_from_slice(&u32::from(rtp.port()).to_ne_bytes());
    pair
}
