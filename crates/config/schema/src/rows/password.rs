//! The digest password of a trunk or SIP user, which is stored only as hashes.

use super::Name;
use crate::DEFAULT_REALM;
use crate::column::CustomerRight;
use crate::column::fields::FieldReader;
use crate::column::syntax::{PASSWORD_SYNTAX, ValueSyntax};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text};
use primitives::secret::{DigestAlgorithm, Ha1};

pub(super) const MD5_HASH_SYNTAX: ValueSyntax<String> =
    ValueSyntax::text("32 hexadecimal digits", |value| hash(value, 32));
pub(super) const SHA256_HASH_SYNTAX: ValueSyntax<String> =
    ValueSyntax::text("64 hexadecimal digits", |value| hash(value, 64));

table! {
    /// A password or its hashes, as written.
    #[derive(Clone, PartialEq)]
    pub(super) struct Password {
        /// Digest password. Only its hashes are stored.
        password: Option<Name> = PASSWORD_SYNTAX.optional().customer_may_change(CustomerRight::Passwords),
        /// Alternative to `password`: the MD5 hash of `username:tandem:password`.
        ha1: Option<String> = MD5_HASH_SYNTAX.secret().optional(),
        /// The SHA-256 equivalent of `ha1`, set in addition to it.
        ha1_sha256: Option<String> = SHA256_HASH_SYNTAX.secret().optional(),
    }
}

impl Password {
    pub(super) fn of(hashes: &Ha1) -> Self {
        Self { password: None, ha1: Some(hashes.md5.clone()), ha1_sha256: hashes.sha256.clone() }
    }

    /// The hashes to store; `None` if no key is set, or if the keys conflict.
    pub(super) fn hashed(self, username: Option<&str>, realm: &str, fields: &FieldReader<'_, '_>) -> Option<Ha1> {
        match (self.password, self.ha1, self.ha1_sha256) {
            (Some(_), Some(_), _) | (Some(_), _, Some(_)) => {
                fields.wrong("ha1", "the row has both `password` and `ha1`", "keep one of them");
                None
            }
            (Some(password), None, None) => Some(Ha1::of_password(username?, realm, &password)),
            (None, Some(md5), sha256) => Some(Ha1 { md5, sha256 }),
            (None, None, Some(_)) => {
                fields.wrong(
                    "ha1_sha256",
                    "the row has `ha1_sha256` without `ha1`",
                    "write `ha1` too, or `password` instead",
                );
                None
            }
            (None, None, None) => None,
        }
    }
}

/// Checks that a password given as hashes includes the one of its digest algorithm.
pub(super) fn check_digest(ha1: Option<&Ha1>, digest: DigestAlgorithm, fields: &FieldReader<'_, '_>) {
    if ha1.is_some_and(|ha1| ha1.under(digest).is_none()) {
        fields.wrong(
            "digest",
            "a SHA-256 digest needs `ha1_sha256`, which is missing",
            "write `ha1_sha256` too, or `password`",
        );
    }
}

fn hash(value: &SpannedTomlValue<'_>, length: usize) -> ValueResult<String> {
    let text = text(value)?;
    if text.len() == length && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    problem(
        value,
        "the password hash has the wrong length or is not hexadecimal",
        format!("write the {length} hexadecimal digits of H(username:{DEFAULT_REALM}:password)"),
    )
}
