//! Release causes: maps SIP status codes to and from Q.850 (RFC 3398), and decides whether a failed attempt fails over.
//! It does not choose the next route.
//!
//! Failover depends on the cause, not on the status code alone. Carriers use 480, 500 and 503 for many things, and the
//! Reason header distinguishes them. A busy or unanswering callee would be the same through the next carrier, whereas a
//! carrier without free circuits implies nothing about the callee.

use crate::Reject;
use crate::gateway::GatewayRequestOutcome;
use routing::MissedCallReason;
use std::time::Duration;

/// The responses with which a PBX refuses its provider rather than one caller: its credentials, its address, or the form
/// or media of its requests.
const PROVIDER_REFUSAL_CODES: [u16; 12] = [400, 401, 403, 405, 406, 407, 415, 416, 420, 421, 488, 606];

/// How an attempt failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptFailure {
    /// A final response of 300 or more, with the Q.850 cause of its Reason header if it had one (RFC 3326).
    Response {
        /// Status code.
        code: u16,
        /// The Q.850 cause from the Reason header, if any.
        q850: Option<u8>,
    },
    /// No response in time.
    Timeout,
    /// Nothing could be sent: the name does not resolve, the connection is refused, the socket failed.
    Transport,
    /// TLS to the gateway failed, for this reason.
    Tls(&'static str),
    /// The trunk has no free channel or is over its rate; nothing was sent.
    Capacity,
    /// All channels that the called customer has bought are in use; nothing was sent.
    CustomerFull,
    /// The offer has no codec that the trunk allows; nothing was sent.
    Unfit,
    /// The target is not registered, or has disappeared without unregistering.
    Absent,
}

impl AttemptFailure {
    /// A failure that the switch itself finds, as a SIP status `code` with a Q.850 cause.
    #[must_use]
    pub const fn with_cause(code: u16, q850: u16) -> Self {
        // A cause has seven bits.
        Self::Response { code, q850: Some((q850 & 0x7f) as u8) }
    }

    /// The equivalent SIP status code (RFC 3261 §8.1.3.1).
    #[must_use]
    pub const fn code(self) -> u16 {
        match self {
            Self::Response { code, .. } => code,
            Self::Timeout => 408,
            Self::Transport | Self::Tls(_) | Self::Capacity => 503,
            Self::CustomerFull => 486,
            Self::Unfit => 488,
            Self::Absent => 480,
        }
    }

    /// The Q.850 cause: the peer's, or else derived from the code.
    #[must_use]
    pub const fn q850(self) -> u8 {
        match self {
            Self::Response { q850: Some(cause), .. } => cause,
            Self::Response { code, q850: None } => q850_of_sip(code),
            Self::Timeout => 102,
            Self::Transport | Self::Tls(_) => 38,
            Self::Capacity => 34,
            Self::CustomerFull => 17,
            Self::Unfit => 65,
            Self::Absent => 20,
        }
    }

    /// The response to the caller if this was the last attempt. A carrier's rejection of our credentials is our fault
    /// and is not passed on as a challenge, which the caller could not answer.
    #[must_use]
    pub const fn reject(self) -> Reject {
        let (code, reason) = match self {
            Self::Response { code: 401 | 407, .. } => (503, "the carrier refused our credentials"),
            Self::Response { code, .. } => (code, "the carrier refused the call"),
            Self::Timeout => (408, "the carrier did not answer"),
            Self::Transport => (503, "the carrier could not be reached"),
            Self::Tls(reason) => (503, reason),
            Self::Capacity => (503, "no channel free on the carrier's trunk"),
            Self::CustomerFull => (486, "account limit reached"),
            Self::Unfit => (488, "no codec in common"),
            Self::Absent => (480, "not registered"),
        };
        Reject { code, q850: self.q850(), reason }
    }

    /// The gateway health outcome, given the response's Retry-After; `None` if nothing was sent.
    #[must_use]
    pub const fn outcome(self, retry_after: Option<Duration>) -> Option<GatewayRequestOutcome> {
        match self {
            Self::Response { code, .. } => Some(GatewayRequestOutcome::of(code, retry_after)),
            Self::Timeout | Self::Transport | Self::Tls(_) => Some(GatewayRequestOutcome::Silence),
            Self::Capacity | Self::CustomerFull | Self::Unfit | Self::Absent => None,
        }
    }

    /// Whether to fail over to the next route: always if the carrier was not reached or rejected our credentials,
    /// otherwise by the trunk's `reroute` list and the rejection's meaning. `rang` means that the caller has heard
    /// ringing or an announcement.
    #[must_use]
    pub fn reroutes(self, reroute: &[u16], rang: bool) -> bool {
        match self {
            Self::Timeout | Self::Transport | Self::Tls(_) | Self::Capacity | Self::Unfit | Self::Absent => true,
            // The customer may have another trunk.
            Self::CustomerFull => true,
            Self::Response { code: 401 | 407, .. } => true,
            Self::Response { code, q850 } => meant(code, q850, rang).is_some_and(|code| reroute.contains(&code)),
        }
    }

    /// Whether a response says nothing about the callee or the number, so that another vendor may complete the call.
    #[must_use]
    pub fn is_vendor_refusal(self, rang: bool) -> bool {
        let Self::Response { code, q850 } = self else { return false };
        let is_of_callee = |code| {
            matches!(code, ..400 | 404 | 410 | 433 | 484..=487 | 600 | 603 | 604 | 607 | 608) || (rang && code == 403)
        };
        !is_of_callee(code) && meant(code, q850, rang).is_some_and(|meant| !is_of_callee(meant))
    }

    /// Whether the failure concerns the callee or called number, rather than only the carrier.
    #[must_use]
    pub fn is_callee_specific(self) -> bool {
        match self {
            Self::Response { code, q850 } => {
                meant(code, q850, false).is_none_or(|code| matches!(code, 402..=406 | 409..=481 | 483..=499 | 600..))
            }
            Self::CustomerFull => true,
            Self::Timeout | Self::Transport | Self::Tls(_) | Self::Capacity | Self::Unfit | Self::Absent => false,
        }
    }

    /// Why the callee did not take the call, if the failure indicates that.
    #[must_use]
    pub fn missed(self, rang: bool) -> Option<MissedCallReason> {
        match self {
            Self::Timeout | Self::Transport | Self::Tls(_) | Self::Capacity | Self::Unfit | Self::Absent => {
                Some(MissedCallReason::Unreachable)
            }
            Self::CustomerFull => Some(MissedCallReason::Busy),
            // Subscriber absent.
            Self::Response { q850: Some(20), .. } => Some(MissedCallReason::Unreachable),
            Self::Response { code, q850 } => match meant(code, q850, rang) {
                None => Some(MissedCallReason::NoAnswer),
                Some(486 | 600 | 603) => Some(MissedCallReason::Busy),
                Some(404 | 408 | 410 | 480 | 500..=599) => Some(MissedCallReason::Unreachable),
                Some(_) if !rang && PROVIDER_REFUSAL_CODES.contains(&code) => Some(MissedCallReason::Unreachable),
                Some(_) => None,
            },
        }
    }
}

/// The status code by which a rejection is judged for failover, taking its Q.850 cause into account. `None` means that
/// the callee did not answer the ringing call, which never causes a failover.
const fn meant(code: u16, q850: Option<u8>, rang: bool) -> Option<u16> {
    match q850 {
        // No answer from the user; subscriber absent.
        Some(19 | 20) => None,
        // Unallocated, busy, rejected, changed, incomplete: due to the number or callee.
        Some(cause @ (1 | 17 | 21 | 22 | 28)) => Some(sip_of_q850(cause)),
        // No route, no circuit, out of order, congestion: due to the carrier.
        Some(2 | 3 | 34 | 38 | 41 | 42 | 44 | 47) => Some(503),
        // A redirection loop.
        Some(25) if code / 100 == 3 => Some(500),
        // A timeout while ringing.
        Some(_) | None if rang && matches!(code, 408 | 480 | 487 | 504) => None,
        Some(_) | None => Some(code),
    }
}

/// The cause for a status code (RFC 3398 §8.2.6.1).
#[must_use]
pub const fn q850_of_sip(code: u16) -> u8 {
    match code {
        401 | 402 | 403 | 407 | 603 => 21,
        404 | 485 | 604 => 1,
        405 => 63,
        406 | 415 | 501 => 79,
        408 | 504 => 102,
        410 => 22,
        480 => 18,
        482 | 483 => 25,
        484 => 28,
        486 | 600 => 17,
        // The caller has hung up. RFC 3398 gives no cause, and Q.850 calls it normal.
        487 => 16,
        // 488 may mean several things, depending on its Warning header. Bearer capability is nearest to "no codec in
        // common".
        488 | 606 => 65,
        400 | 409 | 481 | 491 | 500 | 503 => 41,
        502 => 38,
        _ => 127,
    }
}

/// The status code for a cause (RFC 3398 §7.2.4.1). Unlisted causes are mapped by their class.
#[must_use]
pub const fn sip_of_q850(cause: u8) -> u16 {
    match cause {
        1 | 2 | 3 | 26 => 404,
        17 => 486,
        18 => 408,
        19 | 20 | 31 => 480,
        16 => 487,
        21 | 55 | 57 | 87 => 403,
        22 | 23 => 410,
        27 => 502,
        28 => 484,
        29 | 79 => 501,
        34 | 38 | 41 | 42 | 47 | 58 | 88 => 503,
        65 | 70 => 488,
        102 => 504,
        0..=24 => 480,
        32..=46 => 503,
        _ => 500,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::Egress;

    const fn response(code: u16) -> AttemptFailure {
        AttemptFailure::Response { code, q850: None }
    }

    #[test]
    fn codes_and_causes_map_as_the_rfc_specifies() {
        for (code, cause) in [(404, 1), (486, 17), (480, 18), (403, 21), (410, 22), (484, 28), (503, 41), (504, 102)] {
            assert_eq!(q850_of_sip(code), cause, "SIP {code}");
        }
        for (cause, code) in [(1, 404), (17, 486), (19, 480), (21, 403), (34, 503), (65, 488), (102, 504), (111, 500)] {
            assert_eq!(sip_of_q850(cause), code, "Q.850 {cause}");
        }
    }

    #[test]
    fn every_mapping_is_a_failure_and_a_cause() {
        assert!((0..=255).map(sip_of_q850).all(|code| (400..700).contains(&code)));
        assert!((300..700).map(q850_of_sip).all(|cause| (1..=127).contains(&cause)));
    }

    #[test]
    fn busy_and_unallocated_number_round_trip() {
        for code in [404, 486, 410, 403, 484, 501, 488, 504] {
            assert_eq!(sip_of_q850(q850_of_sip(code)), code);
        }
    }

    /// Whether a response with this cause triggers failover under the default `reroute` list.
    fn goes_on(code: u16, cause: u8, rang: bool) -> bool {
        AttemptFailure::Response { code, q850: Some(cause) }.reroutes(&Egress::DEFAULT_REROUTE_CODES, rang)
    }

    #[test]
    fn the_list_decides_and_an_unreached_carrier_always_reroutes() {
        for code in [408, 480, 500, 502, 503, 504] {
            assert!(response(code).reroutes(&Egress::DEFAULT_REROUTE_CODES, false), "{code}");
        }
        for code in [302, 404, 486, 487, 488, 600, 603] {
            assert!(!response(code).reroutes(&Egress::DEFAULT_REROUTE_CODES, false), "{code}");
        }
        assert!(response(486).reroutes(&[486], false));
        let ours = [
            AttemptFailure::Timeout,
            AttemptFailure::Transport,
            AttemptFailure::Capacity,
            AttemptFailure::Unfit,
            AttemptFailure::Absent,
            response(407),
        ];
        for failure in ours {
            assert!(failure.reroutes(&[], false), "{failure:?}");
        }
    }

    #[test]
    fn callee_specific_failures_do_not_fail_over() {
        for code in [480, 500, 503] {
            for cause in [1, 17, 19, 20, 21, 22, 28] {
                assert!(!goes_on(code, cause, false), "{code} with cause {cause}");
            }
        }
        for code in [404, 480, 486, 503, 603] {
            for cause in [3, 34, 38, 41, 42] {
                assert!(goes_on(code, cause, true), "{code} with cause {cause} is the carrier's own trouble");
            }
        }
        // If busy is configured to fail over, it does so however the carrier signals it.
        assert!(AttemptFailure::Response { code: 480, q850: Some(17) }.reroutes(&[486], false));
    }

    #[test]
    fn a_target_that_rang_unanswered_is_not_rung_again() {
        for code in [408, 480, 504] {
            assert!(!response(code).reroutes(&Egress::DEFAULT_REROUTE_CODES, true), "{code}");
        }
        assert!(response(503).reroutes(&Egress::DEFAULT_REROUTE_CODES, true), "the carrier has failed, not the person");
        assert!(!goes_on(480, 102, true) && goes_on(480, 102, false));
        assert!(goes_on(302, 25, false) && !goes_on(482, 25, false));
    }

    #[test]
    fn busy_unanswered_and_unreachable_are_distinguished() {
        let cause = |code, cause| AttemptFailure::Response { code, q850: Some(cause) };
        for (failure, rang, why) in [
            (response(486), true, Some(MissedCallReason::Busy)),
            (response(603), true, Some(MissedCallReason::Busy)),
            (cause(480, 17), false, Some(MissedCallReason::Busy)),
            (cause(480, 19), false, Some(MissedCallReason::NoAnswer)),
            (response(480), true, Some(MissedCallReason::NoAnswer)),
            (response(480), false, Some(MissedCallReason::Unreachable)),
            (AttemptFailure::Absent, false, Some(MissedCallReason::Unreachable)),
            (AttemptFailure::Timeout, false, Some(MissedCallReason::Unreachable)),
            (AttemptFailure::CustomerFull, false, Some(MissedCallReason::Busy)),
            (response(401), false, Some(MissedCallReason::Unreachable)),
            (cause(403, 21), false, Some(MissedCallReason::Unreachable)),
            (cause(403, 17), false, Some(MissedCallReason::Busy)),
            (cause(402, 21), false, None),
            (response(433), false, None),
            (response(403), true, None),
            (response(488), true, None),
        ] {
            assert_eq!(failure.missed(rang), why, "{failure:?} {rang}");
        }
    }

    #[test]
    fn callee_failures_are_distinguished_from_carrier_failures() {
        for callee_specific in
            [response(480), response(404), response(486), AttemptFailure::Response { code: 503, q850: Some(17) }]
        {
            assert!(callee_specific.is_callee_specific(), "{callee_specific:?}");
        }
        let trouble = [AttemptFailure::Timeout, AttemptFailure::Capacity, response(503), response(408), response(407)];
        for failure in trouble.into_iter().chain([AttemptFailure::Response { code: 404, q850: Some(34) }]) {
            assert!(!failure.is_callee_specific(), "{failure:?}");
        }
    }

    #[test]
    fn only_sent_requests_affect_gateway_health() {
        let pause = Some(Duration::from_secs(5));
        assert_eq!(response(486).outcome(None), Some(GatewayRequestOutcome::Response));
        assert_eq!(response(503).outcome(pause), Some(GatewayRequestOutcome::Unavailable { retry_after: pause }));
        assert_eq!(
            (AttemptFailure::Timeout.outcome(None), AttemptFailure::Capacity.outcome(None)),
            (Some(GatewayRequestOutcome::Silence), None)
        );
    }

    #[test]
    fn the_caller_sees_the_carriers_answer_but_no_challenge_of_it() {
        assert_eq!(response(486).reject().code, 486);
        assert_eq!(AttemptFailure::Response { code: 480, q850: Some(19) }.reject().q850, 19);
        assert_eq!((response(401).reject().code, response(407).reject().code), (503, 503));
        assert_eq!((AttemptFailure::Timeout.reject().code, AttemptFailure::Transport.reject().code), (408, 503));
    }
}
