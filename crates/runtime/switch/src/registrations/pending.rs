//! Holds REGISTERs received over a connection until the AoR's owner has certainly processed them. There are no
//! retransmissions over a connection, so one forwarded to a dying node would leave its phone waiting half a minute (RFC
//! 3261 §17.1.2.2). Also, when a site fails, all its phones reach the other nodes before the new owners are known.

use crate::cluster::ShardOwner;
use parking_lot::Mutex;
use placement::{NodeId, shard_of};
use primitives::clock::Instant;
use sip::{Flow, Message};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// How long a REGISTER is held while waiting for its AoR's owner. A failed owner has been replaced by then.
const REGISTER_HOLD_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum held REGISTERs; further ones are asked to retry.
const MAX_HELD_REGISTERS: usize = 20_000;

/// A REGISTER received over a connection, held until its AoR's owner has processed it.
pub(super) struct HeldRegister {
    pub(super) aor: Arc<str>,
    pub(super) request: Message,
    pub(super) flow: Flow,
    /// When the REGISTER was received.
    pub(super) at: Instant,
    /// The node to which the REGISTER was forwarded, if any.
    pub(super) forwarded_to: Option<NodeId>,
    /// Whether another node forwarded the REGISTER here, in which case it is not forwarded again.
    pub(super) is_carried: bool,
}

impl HeldRegister {
    /// Whether the REGISTER can be dispatched, given its AoR's current owner.
    fn is_due(&self, shard_owner: ShardOwner) -> bool {
        match shard_owner {
            ShardOwner::Ours => true,
            ShardOwner::Of(owner) => !self.is_carried && self.forwarded_to != Some(owner),
            ShardOwner::Unavailable => false,
        }
    }
}

/// The held REGISTERs, oldest first.
#[derive(Default)]
pub(super) struct HeldRegisters(Mutex<VecDeque<HeldRegister>>);

impl HeldRegisters {
    /// Holds a REGISTER, or returns it if the queue is full.
    pub(super) fn hold_register(&self, pending: HeldRegister) -> Result<(), Box<HeldRegister>> {
        let mut waiting = self.0.lock();
        if waiting.len() >= MAX_HELD_REGISTERS {
            return Err(Box::new(pending));
        }
        waiting.push_back(pending);
        Ok(())
    }

    /// Removes and returns the REGISTERs whose AoR has a new owner, and those that timed out without one.
    pub(super) fn take_ready_and_expired(
        &self,
        now: Instant,
        shard_owner: impl Fn(u16) -> ShardOwner,
    ) -> [Vec<HeldRegister>; 2] {
        let mut due = Vec::new();
        let mut late = Vec::new();
        let mut waiting = self.0.lock();
        for pending in std::mem::take(&mut *waiting) {
            if now.since(pending.at) >= REGISTER_HOLD_TIMEOUT {
                late.extend(Some(pending).filter(|pending| pending.forwarded_to.is_none()));
            } else if pending.is_due(shard_owner(shard_of(&pending.aor))) {
                due.push(pending);
            } else {
                waiting.push_back(pending);
            }
        }
        [due, late]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use sip::Transport;

    fn pending(forwarded_to: Option<NodeId>, is_carried: bool) -> HeldRegister {
        let request = "REGISTER sip:example.net SIP/2.0\r\nVia: SIP/2.0/TCP 192.0.2.1;branch=z9hG4bK1\r\nFrom: <sip:a@example.net>;tag=1\r\n\
                       To: <sip:a@example.net>\r\nCall-ID: c\r\nCSeq: 1 REGISTER\r\nMax-Forwards: 70\r\nContent-Length: 0\r\n\r\n";
        let address = "192.0.2.1:5060".parse().expect("an address");
        HeldRegister {
            aor: "sip:a@user.invalid".into(),
            request: Message::parse(Bytes::from_static(request.as_bytes())).expect("valid"),
            flow: Flow::new(Transport::Tcp, address, address),
            at: Instant::ORIGIN,
            forwarded_to,
            is_carried,
        }
    }

    fn sorted(pending: HeldRegister, after: Duration, shard_owner: ShardOwner) -> [usize; 3] {
        let waiting = HeldRegisters::default();
        assert!(waiting.hold_register(pending).is_ok());
        let [due, late] = waiting.take_ready_and_expired(Instant::ORIGIN + after, |_| shard_owner);
        [due.len(), late.len(), waiting.0.lock().len()]
    }

    #[test]
    fn held_register_goes_to_the_successor_of_a_dead_node() {
        let soon = Duration::from_secs(1);
        assert_eq!(sorted(pending(Some(2), false), soon, ShardOwner::Of(2)), [0, 0, 1], "it is there");
        assert_eq!(sorted(pending(Some(2), false), soon, ShardOwner::Of(3)), [1, 0, 0]);
        assert_eq!(sorted(pending(Some(2), false), soon, ShardOwner::Ours), [1, 0, 0]);
        assert_eq!(sorted(pending(None, false), soon, ShardOwner::Unavailable), [0, 0, 1]);
        assert_eq!(sorted(pending(None, true), soon, ShardOwner::Of(3)), [0, 0, 1], "it does not go round");
    }

    #[test]
    fn only_an_unclaimed_register_is_rejected_at_the_timeout() {
        assert_eq!(sorted(pending(None, false), REGISTER_HOLD_TIMEOUT, ShardOwner::Unavailable), [0, 1, 0]);
        assert_eq!(
            sorted(pending(Some(2), false), REGISTER_HOLD_TIMEOUT, ShardOwner::Of(2)),
            [0, 0, 0],
            "it was answered long ago"
        );
    }
}
