//! Simulated node failure and takeover.

use super::{HeldResources, Node};
use crate::net::SimulatedNetwork;
use call::{Call, CallId, Effect, NodeContext};
use primitives::clock::Now;
use std::net::SocketAddr;
use std::time::Duration;

impl Node {
    /// Replaces this node with one at `address`, which takes over every replicated call and its resources. `silent_for`
    /// is the assumed media gap.
    ///
    /// # Panics
    /// Panics if a checkpoint cannot be read.
    pub fn fail_over(
        &mut self,
        now: Now,
        net: &mut SimulatedNetwork,
        address: SocketAddr,
        silent_for: Duration,
        unprotected: bool,
    ) {
        self.address = address;
        (self.is_dead, self.fuse, self.unprotected) = (false, None, unprotected);
        self.lapsed |= unprotected;
        for local in &mut self.locals.sip {
            (local.bound, local.advertised) = (address, address.to_string().into());
        }
        self.books = HeldResources::default();
        self.coordinator = Default::default();
        for call in std::mem::take(&mut self.calls) {
            let kept = self.kept.get(&call.id()).map(|kept| &kept.replicated).filter(|(_, bytes)| !bytes.is_empty());
            let Some((written, bytes)) = kept else {
                self.forget(call.id());
                continue;
            };
            let cx = NodeContext { view: &self.view, settings: &self.settings, locals: &self.locals };
            let age = now.mono.since(written.mono);
            let mut call = Call::restore(bytes, age, &cx, now).expect("a checkpoint of our own");
            self.books.acquired += i64::try_from(call.trunks_with_channels().count()).unwrap_or(0);
            if let Some((node, is_running)) = self.policy.previous {
                call.prepare_to_leave_node(node, is_running);
            }
            if self.policy.takes_over_tentatively {
                call.mark_takeover_tentative();
            }
            if self.policy.postpones_takeovers {
                call.mark_takeover_postponed(now.mono);
            }
            call.start_audio_gap_tracking_on_takeover(now, None);
            call.take_over(&cx, now, silent_for);
            self.calls.push(call);
        }
        for at in (0..self.calls.len()).rev() {
            if self.policy.slow_call == Some(at) {
                self.policy.withheld_ports = Some(Vec::new());
            }
            self.perform(now, net, at);
        }
    }

    /// Accounts for a call without a checkpoint, which either ended on the failed node or was lost with it.
    fn forget(&mut self, id: CallId) {
        if self.rows.iter().any(|row| row.call == id && row.is_final) {
            self.ended += 1;
        } else {
            self.lost += 1;
            // The new node treats a retransmitted INVITE as new.
            self.known.retain(|(_, known)| *known != id);
        }
    }

    /// Whether the node fails before this effect. A call's end and its CDR are atomic, since the node with the
    /// checkpoint also has the CDR.
    pub(super) fn burns(&mut self, effect: &Effect) -> bool {
        let is_record = matches!(effect, Effect::Record(_));
        if let Some(left) = self.fuse.as_mut().filter(|_| !is_record) {
            self.is_dead |= *left == 0;
            *left = left.saturating_sub(1);
        }
        self.is_dead
    }
}
