//! A switch and its parties in two network namespaces, joined by a veth pair that behaves like a network card.
//!
//! A plain veth runs the receiver's softirq inside the sender's system call, so each side would pay for the other's
//! receive path. Here a send only queues the packet in a ring. A timer on the generator's core empties both rings, and
//! RPS passes the switch's packets to the switch's core, with one interrupt per batch. RPS alone would charge the
//! switch for an inter-processor interrupt per packet sent, which a real card does not need.

use anyhow::{Context, Result};
use std::fs;
use std::net::{Ipv4Addr, UdpSocket};

use crate::namespace::Namespace;

/// The switch's address. All three are reserved for benchmarks (RFC 2544 appendix C.2.2).
pub(crate) const SWITCH: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
pub(crate) const CALLERS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 2);
pub(crate) const CALLEES: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 3);
/// The interval at which the rings are emptied, like the interrupt moderation of a card.
const MODERATION_NS: u32 = 100_000;

/// The two ends. They are deleted with this value and their last process.
pub(crate) struct Link {
    pub(crate) switch: Namespace,
    pub(crate) parties: Namespace,
}

impl Link {
    /// Call it on the generator's core. Fails without root, which RPS needs even in a user namespace.
    pub(crate) fn new(switch_core: usize) -> Result<Self> {
        let (switch, parties) = (Namespace::new()?, Namespace::new()?);
        switch.run(&format!("ip link add eth0 type veth peer name eth0 netns {}", parties.path()))?;
        for (end, addresses) in [(&switch, &[SWITCH][..]), (&parties, &[CALLERS, CALLEES])] {
            // A veth uses its ring only with GRO on, and only if the sender has TSO off. Without an IPv6 address it
            // sends nothing by itself.
            end.run(&format!(
                "ethtool -K eth0 gro on tso off
                echo {MODERATION_NS} >/sys/class/net/eth0/gro_flush_timeout
                echo {} >/sys/class/net/eth0/napi_defer_hard_irqs
                ip link set lo up
                ip link set eth0 addrgenmode none
                ip link set eth0 up",
                i32::MAX
            ))?;
            addresses.iter().try_for_each(|address| end.run(&format!("ip address add {address}/24 dev eth0")))?;
        }
        // A ring's timer stays on the core that queued its first packet. So both rings get one before RPS is on.
        parties.enter(|| Ok(UdpSocket::bind((CALLERS, 0))?.send_to(&[], (SWITCH, 9))?))?;
        switch.enter(|| Ok(UdpSocket::bind((SWITCH, 0))?.send_to(&[], (CALLEES, 9))?))?;
        switch.run(&format!("echo {} >/sys/class/net/eth0/queues/rx-0/rps_cpus", cpu_mask(switch_core)))?;
        Ok(Self { switch, parties })
    }
}

/// One core in the notation of sysfs: hexadecimal groups of 32 bits.
fn cpu_mask(core: usize) -> String {
    format!("{:x}{}", 1_u32 << (core % 32), ",00000000".repeat(core / 32))
}

/// The packets that the network stack has received on `core` so far, in all namespaces. The count wraps.
pub(crate) fn received_on(core: usize) -> Result<u32> {
    let table = fs::read_to_string("/proc/net/softnet_stat")?;
    let column = |line: &str, index| u32::from_str_radix(line.split(' ').nth(index)?, 16).ok();
    let line = table.lines().find(|line| column(line, 12) == Some(core as u32));
    line.and_then(|line| column(line, 0)).with_context(|| format!("/proc/net/softnet_stat has no core {core}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::SockRef;
    use std::time::Duration;

    fn not_run(error: &anyhow::Error) {
        testenv::skip(&format!("root, two cores, ip and ethtool: {error:#}"));
    }

    #[test]
    fn each_end_receives_on_its_own_core_and_not_on_the_senders() -> Result<()> {
        let pinned = [0, 1].into_iter().try_for_each(load::pin_to_core).context("cores 0 and 1");
        let Ok(link) = pinned.and_then(|()| Link::new(0)).inspect_err(not_run) else { return Ok(()) };
        let bind = |end: &Namespace, own, far| {
            let socket = end.enter(|| Ok(UdpSocket::bind((own, 5004))?))?;
            // The kernel records the receiving core only for connected sockets.
            socket.connect((far, 5004))?;
            socket.set_read_timeout(Some(Duration::from_secs(10)))?;
            anyhow::Ok(socket)
        };
        let sockets = [bind(&link.switch, SWITCH, CALLERS)?, bind(&link.parties, CALLERS, SWITCH)?];
        for (from, to) in [(1, 0), (0, 1), (1, 0), (0, 1)] {
            load::pin_to_core(from)?;
            sockets[from].send(b"x")?;
            sockets[to].recv(&mut [0])?;
            assert_eq!(SockRef::from(&sockets[to]).cpu_affinity()?, to);
        }
        Ok(())
    }
}
