//! `[[profile]]`: the trunk settings for a kind of peer.

use super::{Name, Trunk};
use crate::column::partial::partial;
use crate::column::syntax::{NAME_SYNTAX, TEXT_SYNTAX};
use crate::column::table::{DeclaredTable as _, table};
use crate::column::{Column, TableDescription};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::LazyLock;

/// The keys that identify one trunk or record its state.
const NON_INHERITABLE_TRUNK_KEYS: &[&str] = &[
    "name",
    "external_id",
    "disabled",
    "disabled_until",
    "tenant",
    "extensions",
    "location",
    "username",
    "auth_username",
    "unverified",
    "requested",
    "replaced",
    "rejected",
    "unset",
    "overrides",
    "set_by_customer",
    "set_by_operator",
];

table! {
    /// The trunk settings for a kind of peer. A [shipped profile](../partners/profiles.md) is copied into this table
    /// when a trunk first names it.
    #[section(heading = "`[[profile]]`", since = 18)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct TrunkProfile {
        /// Unique profile name.
        name: Name = NAME_SYNTAX.required(),
        /// The kind of peer.
        description: Option<Name> = TEXT_SYNTAX.optional(),
        /// The documents that the settings come from.
        sources: Vec<Name> = TEXT_SYNTAX.list(),
        /// What a trunk must add, and how the profile was tested.
        notes: Vec<Name> = TEXT_SYNTAX.list(),
        /// Any keys of a trunk except [those that belong to one trunk](../partners/profiles.md#your-own-profiles).
        trunk: Value = partial::<Trunk>(TrunkProfile::settings()).required().label("[table](#trunk)"),
    }
}

impl TrunkProfile {
    /// The columns of a trunk that a profile can set.
    pub(crate) fn settings() -> &'static TableDescription {
        fn is_shared(column: &Column) -> bool {
            !column.value.is_sensitive
                && column.value.refers.is_none()
                && !NON_INHERITABLE_TRUNK_KEYS.contains(&column.key)
        }
        static TRUNK_PROFILE_SETTINGS_COLUMNS: LazyLock<&TableDescription> =
            LazyLock::new(|| Trunk::section().partial("profile.trunk".to_owned(), is_shared));
        &TRUNK_PROFILE_SETTINGS_COLUMNS
    }
}
