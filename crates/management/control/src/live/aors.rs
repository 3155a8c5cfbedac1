//! Relates the addresses of record (AoRs) of registrations to names and accounts.

use routing::View;

/// The account of the SIP user or trunk with this AoR.
pub(super) fn account_of<'v>(view: &'v View, aor: &str) -> Option<&'v str> {
    match aor.strip_prefix("sip:")?.rsplit_once('@')? {
        (name, "user.invalid") => view.user(name)?.account.as_deref(),
        (name, _) => view.trunk(name)?.account.as_deref(),
    }
}

/// Converts a name to a paging cursor among the AoRs. This is the AoR of the SIP user with that name, which sorts after
/// that of a trunk with the same name.
pub(super) fn last_aor(name: &str) -> String {
    format!("sip:{name}@user.invalid")
}
