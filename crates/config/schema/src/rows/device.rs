//! `[[user.device]]`: a phone or app with its own password for a SIP user.

use super::Name;
use super::password::{MD5_HASH_SYNTAX, SHA256_HASH_SYNTAX};
use crate::column::CustomerRight;
use crate::column::fields::FieldReader;
use crate::column::syntax::NAME_SYNTAX;
use crate::column::table::{flattened, table};
use primitives::secret::Ha1;
use serde::{Deserialize, Serialize};

table! {
    /// A phone or app that logs in as the user with its own password. [Setup links](../operate/provisioning.md) create
    /// these rows.
    #[section(heading = "`[[user.device]]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Device {
        /// Unique within the user, such as `desk` or `mobile`.
        name: Name = NAME_SYNTAX.required().customer_may_change(CustomerRight::Passwords),
        /// The password, hashed like the user's own.
        ha1: Ha1 = flattened().convert(DevicePasswordHashes::stored, DevicePasswordHashes::of),
    }
}

table! {
    /// The hashes of a device's password, as written.
    #[derive(Clone, PartialEq)]
    struct DevicePasswordHashes {
        /// The MD5 hash of `name:realm:password`, with the user's name and realm.
        ha1: String = MD5_HASH_SYNTAX.secret().required(),
        /// The SHA-256 equivalent of `ha1`.
        ha1_sha256: String = SHA256_HASH_SYNTAX.secret().required(),
    }
}

impl DevicePasswordHashes {
    fn stored(self, _: &FieldReader<'_, '_>) -> Option<Ha1> {
        Some(Ha1 { md5: self.ha1, sha256: Some(self.ha1_sha256) })
    }

    fn of(stored: &Ha1) -> Self {
        Self { ha1: stored.md5.clone(), ha1_sha256: stored.sha256.clone().unwrap_or_default() }
    }
}

impl Device {
    /// The length of a device's generated password. Some phones store no more.
    pub const PASSWORD_CHARS: usize = 20;

    pub(super) fn check_name(&self, earlier: &[Self], fields: &FieldReader<'_, '_>) {
        if earlier.iter().any(|other| other.name == self.name) {
            fields.wrong(
                "name",
                &format!("the user has another device named `{}`", self.name),
                "give each its own name",
            );
        }
    }
}
