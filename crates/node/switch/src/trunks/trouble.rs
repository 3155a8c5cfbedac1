//! Why a gateway or registrar fails, in the terms an on-call operator needs first: a DNS failure and a silent gateway
//! are for different people to fix.

use crate::transport::resolver::Unresolved;
use ::call::effect::Outcome;
use rustc_hash::FxHashMap;
use std::fmt;
use std::sync::Arc;

/// The cause of the last failure of a trunk's gateway or registrar.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// There is no address to send to.
    Unresolved(Unresolved),
    /// The gateway or registrar responds with this status code.
    Answers(u16),
    /// The gateway or registrar does not respond.
    Silent,
    /// Messages cannot be sent to the gateway or registrar.
    Unreachable,
    /// TLS fails.
    Tls(sip::TlsFault),
}

impl Trouble {
    /// The failure that a call's outcome indicates, if any.
    pub(super) const fn of_call(outcome: Outcome) -> Option<Self> {
        match outcome {
            Outcome::Alive => None,
            Outcome::Unavailable(_) => Some(Self::Answers(503)),
            Outcome::Timeout => Some(Self::Silent),
            Outcome::Unreachable => Some(Self::Unreachable),
            Outcome::Tls(fault) => Some(Self::Tls(fault)),
        }
    }

    /// Describes this failure as the reason why our registration with the carrier fails.
    #[must_use]
    pub fn of_registration(self) -> String {
        match self {
            Self::Answers(code) => format!("registration refused: {code}"),
            Self::Unresolved(_) | Self::Silent | Self::Unreachable | Self::Tls(_) => {
                format!("registration failed: {self}")
            }
        }
    }
}

impl fmt::Display for Trouble {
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
pub(crate) struct Troubles {
    gateways: FxHashMap<Arc<str>, Trouble>,
    /// Why registration with the carrier fails.
    pub(super) registration: Option<Trouble>,
}

impl Troubles {
    /// Records a gateway's latest failure, or clears it with `None`.
    pub(super) fn note(&mut self, gateway: &Arc<str>, trouble: Option<Trouble>) {
        match trouble {
            Some(trouble) => drop(self.gateways.insert(Arc::clone(gateway), trouble)),
            None => drop(self.gateways.remove(gateway)),
        }
    }

    pub(super) fn of(&self, gateway: &str) -> Option<Trouble> {
        self.gateways.get(gateway).copied()
    }
}
