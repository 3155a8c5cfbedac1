//! External lookups before routing: the request, the reading of answers in each protocol, and the cache and circuit
//! breaker that decide whether a server is queried at all.
//!
//! Pure: `switch` sends the requests, and `call` decides which lookups apply and uses their answers.

mod breaker;
mod client;
pub mod decision;
pub mod http;
pub mod naptr;
mod portability;
pub mod redirect;
#[cfg(test)]
mod tests;

pub use breaker::BreakerTransition;
pub use client::{CacheAndBreaker, CacheOrQueryDecision};
pub use portability::Portability;

use schema::{E164, Lookup};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The most characters of a caller name.
const MAX_CALLER_NAME_CHARS: usize = 64;
/// The most targets of a route.
const MAX_ROUTE_TARGETS: usize = 16;
/// The most Identity values of an answer.
const MAX_IDENTITY_HEADERS: usize = 4;
/// The most bytes of an Identity value.
const MAX_IDENTITY_HEADER_BYTES: usize = 2048;

/// A query about one call.
#[derive(Clone, Debug)]
pub struct Request {
    /// The lookup to query.
    pub lookup: Arc<Lookup>,
    /// The called number.
    pub called: E164,
    /// The caller ID, if it is an E.164 number.
    pub caller: Option<E164>,
    /// The other details of the call, if the lookup provides a decision.
    pub description: Option<Box<decision::CallDescription>>,
}

impl Request {
    /// The longest wait for the answer.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.lookup.timeout_ms.into())
    }

    /// The meaning that the operator has given to a status code, if any.
    fn configured_answer(&self, status: u16) -> Option<Result<Answer, Failure>> {
        if self.lookup.no_data_on.contains(&status) {
            Some(Ok(Answer::no_data()))
        } else if self.lookup.block_on.contains(&status) {
            Some(Ok(Answer { is_blocked: true, ..Answer::default() }))
        } else {
            self.lookup.fail_on.contains(&status).then_some(Err(Failure::Status(status)))
        }
    }

    /// Checks a server's Identity values: each must be safe to send as a header, and one must attest this caller. The
    /// called number is compared when the INVITE is complete.
    fn signatures(&self, identities: Vec<String>) -> Result<Vec<String>, Failure> {
        let is_safe = |value: &String| {
            (1..=MAX_IDENTITY_HEADER_BYTES).contains(&value.len())
                && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        };
        let attests = |caller: E164| {
            let passports = stir::Passports::parse(identities.iter().map(String::as_str));
            passports.shaken_for(&caller.digits().to_string()).next().is_some()
        };
        let is_valid = identities.is_empty() || (identities.iter().all(is_safe) && self.caller.is_some_and(attests));
        if is_valid { Ok(identities) } else { Err(Failure::Invalid) }
    }
}

/// A server's answer. It holds only results that the lookup `provides`, and is empty if the server has no data.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Answer {
    /// The routing number of the called number, if it is ported.
    pub lrn: Option<schema::RoutingNumber>,
    /// The server does not say whether the number is ported, so the call must not get `npdi` (RFC 4694).
    pub is_portability_unknown: bool,
    /// The caller's name, without control characters.
    pub name: Option<String>,
    /// Whether the call is to be rejected.
    pub is_blocked: bool,
    /// The targets to try, in order: trunk names, or the addresses of their gateways.
    pub route: Vec<String>,
    /// The values of the Identity headers (RFC 8224) with which the server has signed the call.
    pub signatures: Vec<String>,
    /// What the provider's service has decided.
    pub decision: Option<Box<decision::Decision>>,
}

impl Answer {
    /// The answer of a server that has no entry for the number.
    #[must_use]
    pub fn no_data() -> Self {
        Self { is_portability_unknown: true, ..Self::default() }
    }
}

/// Why a lookup has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// The deadline passed.
    Timeout,
    /// The server's name does not resolve, or the connection or the name server failed.
    Unreachable,
    /// The server responded with this unexpected SIP or HTTP status.
    Status(u16),
    /// The answer cannot be read, or contains a result that cannot be right.
    Invalid,
    /// Like [`Self::Invalid`], with what is wrong in the reply to a request for a decision.
    InvalidDecision(&'static str),
    /// The server was not queried, because the circuit breaker is open.
    BreakerOpen,
}

impl Failure {
    /// The value in CDRs and metrics. Released values never change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Timeout => "timeout",
            Self::Unreachable => "unreachable",
            Self::Status(_) => "error",
            Self::Invalid | Self::InvalidDecision(_) => "invalid",
            Self::BreakerOpen => "breaker_open",
        }
    }

    /// Whether the server as a whole is failing. A failure that may concern one number must not open the circuit
    /// breaker, or a caller could disable a blocking service by dialling that number.
    const fn is_outage(self) -> bool {
        matches!(self, Self::Timeout | Self::Unreachable | Self::Status(429 | 502..=504))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => f.write_str("no answer in time"),
            Self::Unreachable => f.write_str("the server is unreachable"),
            Self::Status(status) => write!(f, "the server responded with {status}"),
            Self::Invalid => f.write_str("the answer is invalid"),
            Self::InvalidDecision(why) => write!(f, "the answer is invalid: {why}"),
            Self::BreakerOpen => f.write_str("the circuit breaker is open"),
        }
    }
}

/// The result of a [`Request`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The server answered.
    Answered(Answer),
    /// An earlier answer was reused.
    Cached(Answer),
    /// There is no answer.
    Failed(Failure),
}

impl Outcome {
    /// The value in CDRs and metrics. Released values never change.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Answered(_) => "answered",
            Self::Cached(_) => "cached",
            Self::Failed(failure) => failure.name(),
        }
    }
}

/// Checks a caller name from a server; `None` if it is empty.
fn caller_name(text: &str) -> Result<Option<String>, Failure> {
    let text = text.trim();
    // Angle brackets mean that a web server sent its error page.
    if text.chars().count() > MAX_CALLER_NAME_CHARS
        || text.contains(|sign: char| sign.is_control() || "<>".contains(sign))
    {
        return Err(Failure::Invalid);
    }
    Ok((!text.is_empty()).then(|| text.to_owned()))
}
