//! Describes a request that failed authentication, for the list of rejected sources.

use crate::identity::source::TrunkOrUser;
use protection::auth::DigestExchange;
use protection::rejections::{self, AuthRejectionReason, CustomerMetricLabels};
use routing::View;
use schema::{E164, Trunk};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Records a request whose credentials for the user `name` were wrong.
pub fn record_wrong_credentials(view: &View, exchange: &DigestExchange<'_>, name: &str) {
    exchange
        .monitor
        .rejections
        .reject(exchange.now, describe_rejection(view, exchange, (name, &[]), AuthRejectionReason::WrongPassword));
}

/// Describes a request that failed authentication. Its customer is that of the user `name` if that exists, or else the
/// first of `trunks`, which have its address, or else the account whose DID is its caller ID.
pub(super) fn describe_rejection(
    view: &View,
    exchange: &DigestExchange<'_>,
    (name, trunks): (&str, &[Arc<Trunk>]),
    reason: AuthRejectionReason,
) -> rejections::AuthRejection {
    let request = exchange.request;
    let trunk = view.trunk_by_username(name).cloned().map(TrunkOrUser::Trunk);
    let named = trunk.or_else(|| view.user(name).cloned().map(TrunkOrUser::User));
    let user = named.is_some().then(|| name.into());
    let sender = named.or_else(|| trunks.first().cloned().map(TrunkOrUser::Trunk));
    let reason = if reason == AuthRejectionReason::WrongPassword && user.is_none() {
        AuthRejectionReason::UnknownUser
    } else if exchange.failed_by_ban.load(Ordering::Relaxed) {
        AuthRejectionReason::Banned
    } else if reason == AuthRejectionReason::NoCredentials && sender.is_none() {
        AuthRejectionReason::UnknownSource
    } else {
        reason
    };
    let caller = request.from().and_then(|from| from.parsed_uri()?.number()).filter(|text| is_number(text));
    let by_did = || {
        let number: E164 = format!("+{}", caller.as_deref()?.trim_start_matches(['+', '0'])).parse().ok()?;
        Some(CustomerMetricLabels { account: view.number(number)?.account.clone(), trunk: None })
    };
    let customer = sender.map(|sender| sender.customer_metric_labels()).or_else(by_did).unwrap_or_default();
    let address = exchange.peer.address.to_canonical();
    let method = request.method().token();
    let source = rejections::AuthRejectionKey { address, method, reason, user, customer };
    rejections::AuthRejection { source, caller: caller.map(Into::into), request: exchange.request_hash() }
}

/// Whether a caller ID is a phone number, and so is safe to keep and to show.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('+').unwrap_or(text);
    (1..=20).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
}
