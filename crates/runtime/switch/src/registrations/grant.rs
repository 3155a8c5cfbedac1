//! Ties a registration to the credential that authenticated it. It ends when the SIP user, trunk or password is gone;
//! otherwise a former customer's phone would get calls for the next user of that name.

use routing::View;
use sip::digest::Ha1;
use smallvec::SmallVec;

/// A short hash of a credential. Never 0, which means unknown.
pub(super) fn of_secret(ha1: &Ha1) -> u32 {
    let digits = ha1.md5.get(..8).and_then(|digits| u32::from_str_radix(digits, 16).ok());
    digits.unwrap_or_default().max(1)
}

/// The hashes of all credentials that may register `aor`.
pub(super) fn valid_credential_hashes(view: &View, aor: &str) -> SmallVec<[u32; 4]> {
    match aor.strip_prefix("sip:").and_then(|aor| aor.rsplit_once('@')) {
        Some((name, "user.invalid")) => {
            view.user(name).into_iter().flat_map(|user| user.secrets()).map(of_secret).collect()
        }
        Some((name, "trunk.invalid")) => {
            let ingress = view.trunk(name).filter(|trunk| trunk.registers()).and_then(|trunk| trunk.ingress.as_ref());
            ingress.into_iter().flat_map(|ingress| &ingress.ha1).map(of_secret).collect()
        }
        _ => SmallVec::new(),
    }
}

/// Whether the credentials of `aor` are unchanged since its row was stored with `grant`. A row from an earlier release
/// has none, and stays valid as long as the SIP user or trunk exists.
pub(super) fn is_still_valid(view: &View, aor: &str, grant: u32) -> bool {
    let valid = valid_credential_hashes(view, aor);
    !valid.is_empty() && (grant == 0 || grant == ::registrar::Aor::combined_grant(&valid))
}
