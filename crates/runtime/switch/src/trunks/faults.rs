//! Why a gateway or registrar fails, in the terms an on-call operator needs first: a DNS failure and a silent gateway
//! are for different people to fix.

use crate::transport::resolver::ResolveError;
use ::call::effect::GatewayOutcome;
use rustc_hash::FxHashMap;
use sip::status;
use std::fmt;
use std::sync::Arc;

/// The cause of the last failure of a trunk's gateway or registrar.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrunkFault {
    /// There is no address to send to.
    Unresolved(ResolveError),
    /// The gateway or registrar responds with this status code.
    Answers(u16),
    /// The gateway or registrar does not respond.
    Silent,
    /// Messages cannot be sent to the gateway or registrar.
    Unreachable,
    /// TLS fails.
    Tls(sip::TlsFault),
}

impl TrunkFault {
    /// The failure that a call's outcome indicates, if any.
    pub(super) const fn of_call(outcome: GatewayOutcome) -> Option<Self> {
        match outcome {
            GatewayOutcome::Alive => None,
            GatewayOutcome::Unavailable(_) => Some(Self::Answers(status::SERVICE_UNAVAILABLE)),
            GatewayOutcome::Timeout => Some(Self::Silent),
            GatewayOutcome::Unreachable => Some(Self::Unreachable),
            GatewayOutcome::Tls(fault) => Some(Self::Tls(fault)),
        }
    }

    /// Describes this failure as the reason why our registration with the carrier fails.
    #[must_use]
    pub fn describe_as_registration_failure(self) -> String {
        match self {
            Self::Answers(code) => format!("registration refused: {code}"),
            Self::Unresolved(_) | Self::Silent | Self::Unreachable | Self::Tls(_) => {
                format!("registration failed: {self}")
            }
        }
    }
}

impl fmt::Display for TrunkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unresolved(why) => why.fmt(f),
            Self::Answers(code) => write!(f, "answers {code}"),
            Self::Silent => f.write_str("does not answer"),
            Self::Unreachable => f.write_str("cannot be reached"),
            Self::Tls(fault) => f.write_str(fault.reason()),
        }
    }
}

/// The failures of one trunk, as seen by this node.
#[derive(Debug, Default)]
pub(crate) struct TrunkFaults {
    gateways: FxHashMap<Arc<str>, TrunkFault>,
    /// Why registration with the carrier fails.
    pub(super) registration: Option<TrunkFault>,
}

impl TrunkFaults {
    /// Records a gateway's latest failure, or clears it with `None`.
    pub(super) fn record_gateway_fault(&mut self, gateway: &Arc<str>, fault: Option<TrunkFault>) {
        match fault {
            Some(fault) => drop(self.gateways.insert(Arc::clone(gateway), fault)),
            None => drop(self.gateways.remove(gateway)),
        }
    }

    pub(super) fn gateway_fault(&self, gateway: &str) -> Option<TrunkFault> {
        self.gateways.get(gateway).copied()
    }
}
