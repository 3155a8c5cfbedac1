//! The keys of a trunk that relate it to its profile.

use super::Name;
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{NAME_SYNTAX, name_of};
use crate::column::table::table;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

table! {
    /// A trunk's profile, and the settings that the trunk does not take from it.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct TrunkProfileInheritance {
        /// The [profile](../partners/profiles.md) that supplies the keys which the trunk does not set.
        name: Name = name_of("profile").field().key("profile").since(18).provider_only(),
        /// Keys and tables that are not taken from the profile, such as `["dtmf", "egress.register"]`.
        unset: Vec<Name> = paths().convert(with_profile, Vec::clone).or(Vec::new()).unset("none"),
        /// Read-only: the keys that the trunk sets itself, among those that a profile can set.
        overrides: Vec<Name> = paths().unset("none"),
        /// The trunk as written, until it is merged with its profile. Its other fields are incomplete until then.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unmerged: Option<KeysBeforeProfileMerge> = unmerged().optional(),
    }
}

/// The keys of a trunk that has been read but not yet merged with its profile. They are never stored.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysBeforeProfileMerge(pub(crate) Value);

/// Omits the keys, which may include passwords.
impl fmt::Debug for KeysBeforeProfileMerge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Unmerged")
    }
}

fn paths() -> FieldDeclaration<Vec<Name>> {
    NAME_SYNTAX.called("keys").set().since(18).provider_only()
}

fn with_profile(paths: Vec<Name>, fields: &FieldReader<'_, '_>) -> Option<Vec<Name>> {
    if !fields.has("profile") && !paths.is_empty() {
        fields.wrong("unset", "the trunk has `unset` and no `profile`", "remove `unset`");
    }
    Some(paths)
}

fn unmerged() -> FieldDeclaration<KeysBeforeProfileMerge> {
    FieldDeclaration::<KeysBeforeProfileMerge>::group(
        Vec::new(),
        Box::new(|_, fields| fields.has("profile").then(|| KeysBeforeProfileMerge(fields.to_json()))),
        Box::new(|_, _, _| {}),
    )
}
