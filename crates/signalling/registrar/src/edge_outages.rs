//! Keeps the bindings of phones whose REGISTERs go to a failed node (their edge).
//!
//! Such a phone may need minutes to try another node, so its silence says nothing about it. Its binding gets a grace
//! period, and then lasts for as long as the phone responds to OPTIONS. Its next REGISTER ends all that.

use crate::Binding;
use primitives::clock::Instant;
use sip::Transport;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long after its edge has failed a binding stays without a response. The phone gets two probes in that time.
const EDGE_FAILURE_GRACE: Duration = Duration::from_secs(60);
/// How long a binding stays after a response. The phone gets three more probes in that time.
const RESPONSE_VALIDITY: Duration = Duration::from_secs(90);
/// Responses are not authenticated, so they keep a binding for no longer than this after its REGISTER.
const MAX_KEPT_BINDING_AGE: Duration = Duration::from_secs(24 * 3600);

/// The latest outage of each node, as this node has seen it.
#[derive(Clone, Debug, Default)]
pub struct EdgeOutages {
    by_node: BTreeMap<u64, Outage>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    began: Instant,
    /// `None` while the node is down.
    ended: Option<Instant>,
}

impl EdgeOutages {
    /// Records whether phones can register through `node` now.
    pub fn observe_node(&mut self, now: Instant, node: u64, is_up: bool) {
        let current = self.by_node.get_mut(&node).filter(|outage| outage.ended.is_none());
        match current {
            Some(outage) if is_up => outage.ended = Some(now),
            None if !is_up => {
                self.by_node.insert(node, Outage { began: now, ended: None });
            }
            Some(_) | None => {}
        }
    }

    /// Whether [`Self::grace_until`] may still extend any binding.
    #[must_use]
    pub fn is_in_grace(&self, now: Instant) -> bool {
        self.by_node.values().any(|outage| now < outage.began + EDGE_FAILURE_GRACE)
    }

    /// Until when a binding stays without a response from its phone; `None` if its own expiry applies.
    #[must_use]
    pub fn grace_until(&self, binding: &Binding) -> Option<Instant> {
        Some(self.outage_since_register(binding)?.began + EDGE_FAILURE_GRACE)
    }

    /// Until when a binding stays if its phone responds now; `None` if that would not extend it.
    #[must_use]
    pub fn extension_by_response(&self, now: Instant, binding: &Binding) -> Option<Instant> {
        self.outage_since_register(binding)?;
        let until = (now + RESPONSE_VALIDITY).min(binding.refreshed_at + MAX_KEPT_BINDING_AGE);
        if until > binding.expires_at { Some(until) } else { None }
    }

    /// Whether a response to OPTIONS with this status comes from the registered phone. A phone may be busy or lack the
    /// method, but another device does not know the user, and a proxy reports that the phone is gone.
    #[must_use]
    pub const fn proves_phone(status: u16) -> bool {
        matches!(status, 200..=299 | 405 | 486 | 501)
    }

    fn outage_since_register(&self, binding: &Binding) -> Option<&Outage> {
        // No other node can open a WebSocket to a phone, or verify its certificate.
        if !matches!(binding.flow.transport, Transport::Udp | Transport::Tcp) {
            return None;
        }
        let outage = self.by_node.get(&binding.flow.edge)?;
        match outage.ended {
            Some(ended) if binding.refreshed_at >= ended => None,
            Some(_) | None => Some(outage),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Aor, Contact, Contacts, Limits, Register};
    use primitives::clock::Now;
    use sip::Flow;

    const EDGE: u64 = 2;

    fn at(seconds: u64) -> Now {
        Now::default().after(Duration::from_secs(1000 + seconds))
    }

    fn register(aor: &mut Aor, second: u64, edge: u64, transport: Transport) {
        let flow = Flow::new(transport, ([192, 0, 2, 1], 5060).into(), ([198, 51, 100, 7], 5060).into());
        let request = Register {
            grant: 0,
            user: "alice",
            contacts: Contacts::List(&[Contact { uri: "sip:alice@198.51.100.7", ..Contact::default() }]),
            expires: Some(60),
            call_id: "call",
            cseq: u32::try_from(second).unwrap() + 1,
            flow: Flow { edge, ..flow },
            path: None,
            user_agent: None,
        };
        aor.register(at(second), &request, &Limits::default()).unwrap();
    }

    /// A phone that registers for 60 s at second 0.
    struct Story {
        transport: Transport,
        edge_is_down: std::ops::Range<u64>,
        responds_until: u64,
        /// When it registers once more, and through which node.
        registers_again: Option<u64>,
        next_edge: u64,
    }

    const EDGE_DIES: Story = Story {
        transport: Transport::Udp,
        edge_is_down: 55..u64::MAX,
        responds_until: u64::MAX,
        registers_again: None,
        next_edge: EDGE,
    };

    /// The second in which the binding expires, with a probe every 27 s.
    fn expiry(story: &Story) -> u64 {
        let mut outages = EdgeOutages::default();
        let mut aor = Aor::new("sip:alice@example.net");
        register(&mut aor, 0, EDGE, story.transport);
        for second in 1.. {
            let now = at(second);
            outages.observe_node(now.mono, EDGE, !story.edge_is_down.contains(&second));
            if story.registers_again == Some(second) {
                register(&mut aor, second, story.next_edge, story.transport);
            }
            if outages.is_in_grace(now.mono) {
                aor.extend_bindings(|binding| outages.grace_until(binding));
            }
            if second % 27 == 0 && second < story.responds_until {
                aor.extend_bindings(|binding| outages.extension_by_response(now.mono, binding));
            }
            aor.handle_timeout(now);
            if aor.is_empty() {
                return second;
            }
        }
        unreachable!("the loop has no end")
    }

    #[test]
    fn binding_of_a_failed_node_lasts_while_its_phone_responds() {
        assert_eq!(expiry(&Story { responds_until: 0, ..EDGE_DIES }), 55 + 60);
        assert_eq!(expiry(&Story { responds_until: 271, ..EDGE_DIES }), 270 + 90);
        assert_eq!(expiry(&EDGE_DIES), 24 * 3600);
    }

    #[test]
    fn binding_outlasts_the_return_of_its_node_until_the_phone_registers() {
        let restart = Story { edge_is_down: 55..70, registers_again: Some(300), ..EDGE_DIES };
        assert_eq!(expiry(&restart), 300 + 60);
        assert_eq!(expiry(&Story { registers_again: Some(80), next_edge: 3, ..EDGE_DIES }), 80 + 60);
    }

    #[test]
    fn responses_extend_no_other_binding() {
        assert_eq!(expiry(&Story { edge_is_down: 0..0, ..EDGE_DIES }), 60);
        assert_eq!(expiry(&Story { transport: Transport::Wss, ..EDGE_DIES }), 60);
    }
}
