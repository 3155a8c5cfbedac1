//! The NAT mapping of one phone's SIP port.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// When a router forgets an idle UDP flow. This is the default of Linux.
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);

/// Admits only the hosts that the phone has sent to (address-dependent filtering, RFC 4787 §5), while packets flow.
#[derive(Default)]
pub(crate) struct Nat {
    last_packets: BTreeMap<IpAddr, Duration>,
}

impl Nat {
    pub(crate) fn note_sent(&mut self, to: IpAddr, now: Duration) {
        self.last_packets.insert(to, now);
    }

    /// Whether a packet passes, which then keeps its flow open.
    pub(crate) fn admit(&mut self, from: IpAddr, now: Duration) -> bool {
        let is_open = self.is_open(from, now);
        if is_open {
            self.last_packets.insert(from, now);
        }
        is_open
    }

    pub(crate) fn is_open(&self, host: IpAddr, now: Duration) -> bool {
        self.last_packets.get(&host).is_some_and(|last| now < *last + FLOW_TIMEOUT)
    }

    /// As after a restart of the router.
    pub(crate) fn forget_all(&mut self) {
        self.last_packets.clear();
    }

    /// Whether it has had a flow to this host since it last forgot all. The flow may have been idle for too long.
    pub(crate) fn has_had_flow(&self, host: IpAddr) -> bool {
        self.last_packets.contains_key(&host)
    }
}
