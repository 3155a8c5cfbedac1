//! The recording keys of trunks, SIP users and DIDs.

use super::Name;
use crate::column::ReferenceKind;
use crate::column::fields::FieldReader;
use crate::column::syntax::{BOOLEAN_SYNTAX, NAME_SYNTAX};
use crate::column::table::table;
use serde::{Deserialize, Serialize};

table! {
    /// How the calls of a trunk, SIP user or DID are recorded. At least one of `record` and `siprec` is set.
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Recording {
        /// [Records](../media/recording.md) the trunk's calls, in both directions.
        record: bool = BOOLEAN_SYNTAX.or(false).since(13),
        /// The trunk of an external recorder that receives these calls by [SIPREC](../media/siprec.md).
        siprec: Option<Name> = NAME_SYNTAX.refers(ReferenceKind::Table("trunk")).optional().since(13),
        /// Ends a call that cannot be recorded, except an emergency call.
        record_required: bool = BOOLEAN_SYNTAX.or(false),
        /// The announcement that both parties hear when recording starts.
        record_notice: Option<Name> = NAME_SYNTAX.optional(),
    }
}

fn check(row: &Recording, fields: &FieldReader<'_, '_>) {
    for (key, is_set) in [("record_required", row.record_required), ("record_notice", row.record_notice.is_some())] {
        if is_set && !row.record && row.siprec.is_none() {
            fields.wrong(key, "the calls are not recorded", "write `record = true` or `siprec`, or remove this key");
        }
    }
}
