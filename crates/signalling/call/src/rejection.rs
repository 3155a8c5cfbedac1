//! Classifies how the setup of a call ended, for the metrics per customer.

use sip::{q850, status};

/// How the setup of an authenticated call ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetupResult {
    /// The call was answered.
    Answered,
    /// The callee was busy, absent or did not answer, or the caller cancelled. NER counts these as delivered.
    Unanswered,
    /// Any other failure.
    Failed,
}

impl SetupResult {
    /// The result of a call whose caller was sent the failure status `code`.
    pub(crate) const fn of_failure(code: u16) -> Self {
        if matches!(
            code,
            status::TEMPORARILY_UNAVAILABLE
                | status::BUSY_HERE
                | status::REQUEST_TERMINATED
                | status::BUSY_EVERYWHERE
                | status::DECLINE
                | status::UNWANTED
        ) {
            Self::Unanswered
        } else {
            Self::Failed
        }
    }
}

/// The `reason` label for a call that the switch itself ended with this status and Q.850 cause; `None` for a ring
/// timeout. `is_routed` means that an attempt had begun, so that a lack of channels is the callee's.
pub(crate) const fn reason_of(code: u16, q850: u16, is_routed: bool) -> Option<&'static str> {
    Some(match (code, q850) {
        (status::TEMPORARILY_UNAVAILABLE, q850::SUBSCRIBER_ABSENT) => "not_registered",
        (status::TEMPORARILY_UNAVAILABLE, q850::NO_ANSWER) => return None,
        (status::PAYMENT_REQUIRED, _) => "credit",
        (status::FORBIDDEN, _) | (status::TEMPORARILY_UNAVAILABLE, q850::CALL_REJECTED) => "blocked",
        (status::NOT_FOUND, q850::NO_ROUTE_TO_DESTINATION) => "no_route",
        (status::NOT_FOUND | status::ADDRESS_INCOMPLETE, _) => "invalid_number",
        (status::LOOP_DETECTED | status::TOO_MANY_HOPS, _) => "loop",
        (status::NOT_ACCEPTABLE_HERE, _) => "media",
        (status::BAD_REQUEST | status::BAD_EXTENSION | status::SESSION_INTERVAL_TOO_SMALL, _) => "bad_request",
        (status::SERVICE_UNAVAILABLE, q850::NO_CIRCUIT_AVAILABLE) | (status::BUSY_HERE, q850::USER_BUSY)
            if is_routed =>
        {
            "egress_capacity"
        }
        (status::SERVICE_UNAVAILABLE, q850::NO_CIRCUIT_AVAILABLE) => "channels",
        (status::SERVICE_UNAVAILABLE, q850::SWITCHING_EQUIPMENT_CONGESTION) => "cps",
        (status::REQUEST_TIMEOUT, _) | (status::SERVICE_UNAVAILABLE, q850::NETWORK_OUT_OF_ORDER) => "unreachable",
        _ => "unavailable",
    })
}
