//! Classifies how the setup of a call ended, for the metrics per customer, and records failed authentications.

use crate::identity::source::Source;
use model::{E164, Trunk};
use protection::auth::Exchange;
use protection::rejections::{self, Customer, Reason};
use routing::View;
use std::sync::Arc;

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
        if matches!(code, 480 | 486 | 487 | 600 | 603 | 607) { Self::Unanswered } else { Self::Failed }
    }
}

/// The `reason` label for a call that the switch itself ended with this status and Q.850 cause; `None` for a ring
/// timeout. `is_routed` means that an attempt had begun, so that a lack of channels is the callee's.
pub(crate) const fn reason_of(code: u16, q850: u16, is_routed: bool) -> Option<&'static str> {
    Some(match (code, q850) {
        (480, 20) => "not_registered",
        (480, 19) => return None,
        (402, _) => "credit",
        (403, _) | (480, 21) => "blocked",
        (404, 3) => "no_route",
        (404 | 484, _) => "invalid_number",
        (482 | 483, _) => "loop",
        (488, _) => "media",
        (400 | 420 | 422, _) => "bad_request",
        (503, 34) if is_routed => "egress_capacity",
        (503, 34) => "channels",
        (503, 42) => "cps",
        (408, _) | (503, 38) => "unreachable",
        _ => "unavailable",
    })
}

impl Source {
    /// The party in the metrics per customer.
    pub(crate) fn customer(&self) -> Customer {
        match self {
            Self::Trunk(trunk) => Customer { account: trunk.account.clone(), trunk: Some(trunk.name.clone()) },
            Self::User(user) => Customer { account: user.account.clone(), trunk: None },
        }
    }
}

/// Records a request whose credentials for the user `name` were wrong.
pub fn record_wrong_credentials(view: &View, exchange: &Exchange<'_>, name: &str) {
    exchange.monitor.rejections.reject(exchange.now, describe(view, exchange, (name, &[]), Reason::WrongPassword));
}

/// Describes a request that failed authentication. Its customer is that of the user `name` if that exists, or else the
/// first of `trunks`, which have its address, or else the account whose DID is its caller ID.
pub(crate) fn describe(
    view: &View,
    exchange: &Exchange<'_>,
    (name, trunks): (&str, &[Arc<Trunk>]),
    reason: Reason,
) -> rejections::Rejection {
    let request = exchange.request;
    let trunk = view.trunk_by_username(name).cloned().map(Source::Trunk);
    let named = trunk.or_else(|| view.user(name).cloned().map(Source::User));
    let user = named.is_some().then(|| name.into());
    let sender = named.or_else(|| trunks.first().cloned().map(Source::Trunk));
    let reason = match reason {
        Reason::WrongPassword if user.is_none() => Reason::UnknownUser,
        Reason::NoCredentials if sender.is_none() => Reason::UnknownSource,
        other => other,
    };
    let caller = request.from().and_then(|from| from.parsed_uri()?.number()).filter(|text| is_number(text));
    let by_did = || {
        let number: E164 = format!("+{}", caller.as_deref()?.trim_start_matches(['+', '0'])).parse().ok()?;
        Some(Customer { account: view.number(number)?.account.clone(), trunk: None })
    };
    let customer = sender.map(|sender| sender.customer()).or_else(by_did).unwrap_or_default();
    let (address, method) = (exchange.peer.address.to_canonical(), request.method().token());
    let source = rejections::Source { address, method, reason, user, customer };
    rejections::Rejection { source, caller: caller.map(Into::into), request: exchange.request_hash() }
}

/// Whether a caller ID is a phone number, and so is safe to keep and to show.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('+').unwrap_or(text);
    (1..=20).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
}
