//! Ties a registration to the credential that authenticated it. It ends when the SIP user, trunk or password is gone;
//! otherwise a former customer's phone would get calls for the next user of that name.

use routing::View;
use sip::digest::Ha1;

/// A short hash of a credential. Never 0, which means unknown.
pub(super) fn of_secret(ha1: &Ha1) -> u32 {
    let digits = ha1.md5.get(..8).and_then(|digits| u32::from_str_radix(digits, 16).ok());
    digits.unwrap_or_default().max(1)
}

/// Whether the bindings of `aor` are still valid, given `grant`, the hash of the credential that they were made with.
/// Bindings from the previous release have no hash, and stay valid as long as the SIP user or trunk exists.
pub(super) fn holds(view: &View, aor: &str, grant: u32) -> bool {
    let Some((name, realm)) = aor.strip_prefix("sip:").and_then(|aor| aor.rsplit_once('@')) else { return false };
    let secret = match realm {
        "user.invalid" => view.user(name).map(|user| &user.ha1),
        "trunk.invalid" => {
            view.trunk(name).filter(|trunk| trunk.registers()).and_then(|trunk| trunk.ingress.as_ref()?.ha1.as_ref())
        }
        _ => None,
    };
    secret.is_some_and(|secret| grant == 0 || grant == of_secret(secret))
}
