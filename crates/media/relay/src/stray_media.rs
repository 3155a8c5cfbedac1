//! Detects ports that receive stray media without belonging to a call.
//!
//! After a crash, parties keep sending: for a second or two if another node takes over their calls, otherwise for
//! minutes. The new process must not give such a port to a new call, whose parties would hear a stranger.

use crate::Options;
use crate::port_pool::PortPair;
use crate::session::Session;
use crate::socket::{MediaSocket, PACKET_BUFFER_BYTES, open};
use std::net::SocketAddr;

/// The number of media ports that are checked for stray packets at once. Each needs a file descriptor.
const STRAY_SCAN_BATCH_PORTS: usize = 2_048;
/// How often they are read meanwhile. A port is closed at its first packet, because the kernel forwards the calls of a
/// crashed process only on ports without a socket.
const STRAY_SCAN_READS_PER_BATCH: u32 = 6;
/// Opening them all takes several packet intervals, so they are also read in between.
const STRAY_SCAN_OPENS_PER_READ: usize = 256;

/// The first packet at a port without a call.
pub(crate) struct StrayPacket {
    pub(crate) pair: PortPair,
    pub(crate) source: SocketAddr,
    /// 0 unless it is RTP.
    pub(crate) ssrc: u32,
}

/// The packets that the RTP ports of `pairs` receive within [`Options::listens`].
pub(crate) fn find(options: &Options, pairs: &[PortPair]) -> Vec<StrayPacket> {
    let mut found = Vec::new();
    let mut buffer = [0; PACKET_BUFFER_BYTES];
    for some in pairs.chunks(STRAY_SCAN_BATCH_PORTS) {
        // Skip ports that cannot be bound; allocation detects them later.
        let opened = |pair: &PortPair| {
            let address = options.addresses[usize::from(pair.address)];
            Some((*pair, open(SocketAddr::new(address, pair.port), options.dscp).ok()?))
        };
        let (mut sockets, mut unopened) =
            (Vec::<(PortPair, MediaSocket)>::new(), some.chunks(STRAY_SCAN_OPENS_PER_READ));
        for _ in 0..unopened.len() + STRAY_SCAN_READS_PER_BATCH as usize {
            match unopened.next() {
                Some(pairs) => sockets.extend(pairs.iter().filter_map(opened)),
                None => std::thread::sleep(options.listens / STRAY_SCAN_READS_PER_BATCH),
            }
            sockets.retain(|(pair, socket)| {
                let Ok((length, source)) = socket.recv_from(&mut buffer) else { return true };
                let ssrc = Session::parse(&buffer[..length]).map_or(0, |rtp| rtp.ssrc);
                found.push(StrayPacket { pair: *pair, source, ssrc });
                false
            });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::{Handle, Options};
    use std::net::{IpAddr, Ipv4Addr, UdpSocket};
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    #[test]
    fn port_that_receives_stray_media_is_allocated_last() {
        let address = IpAddr::from(Ipv4Addr::new(127, 0, 0, 9));
        let (begun, ended) = (AtomicBool::new(false), AtomicBool::new(false));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let party = UdpSocket::bind((address, 0)).expect("a free port");
                while !ended.load(Ordering::Relaxed) {
                    // The send fails while no socket is bound to that port.
                    let _ = party.send_to(&[0x80; 172], (address, 47_342));
                    begun.store(true, Ordering::Relaxed);
                    std::thread::sleep(Duration::from_millis(5));
                }
            });
            while !begun.load(Ordering::Relaxed) {
                std::thread::yield_now();
            }
            let options = Options { listens: Duration::from_secs(1), ..Options::new(vec![address], 47_340..=47_347) };
            let handle = Handle::prepare(options).expect("valid");
            ended.store(true, Ordering::Relaxed);
            let ports: Vec<u16> = std::iter::from_fn(|| handle.shared.take(address)).map(|pair| pair.port).collect();
            assert_eq!(ports, [47_340, 47_344, 47_346, 47_342]);
        });
    }
}
