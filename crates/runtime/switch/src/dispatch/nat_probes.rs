//! Stateless responses with which a peer examines its NAT: to STUN Binding requests, and to the test for a SIP ALG.
//! Like OPTIONS, they are subject to the bans and the rate limit.

use super::{SipDispatcher, shedding};
use sip::{Flow, MessageBuilder, alg, status};

impl SipDispatcher {
    /// Responds to a STUN keep-alive (RFC 5626 §8). Returns `false` if the message is none.
    pub(super) fn answer_stun(&self, bytes: &[u8], flow: Flow) -> bool {
        let is_stun = !flow.transport.is_reliable() && bytes.starts_with(&[0, 1]);
        let Some((response, remote)) = is_stun.then(|| dtls::binding::respond(bytes, flow.remote)).flatten() else {
            return false;
        };
        if self.passes_bans_and_rate_limit(flow) {
            self.calls.effects.sip_sender.send_stun(response.into(), &Flow { remote, ..flow });
        }
        true
    }

    pub(super) fn answer_alg_test(&self, bytes: &[u8], flow: Flow) {
        if self.passes_bans_and_rate_limit(flow) {
            self.respond_statelessly(bytes, flow, |request| {
                // The ACK for this tag is dropped.
                let mut response = MessageBuilder::response(
                    request,
                    status::TEMPORARILY_UNAVAILABLE,
                    Some("Test Complete"),
                    shedding::OVERLOAD_TO_TAG_PREFIX,
                );
                response.add_as(alg::ALG_TEST_CHECKSUM_HEADER, alg::checksums(request));
                response.finish()
            });
        }
    }
}
