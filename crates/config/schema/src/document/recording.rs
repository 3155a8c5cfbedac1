//! Reads the recording keys of a trunk, SIP user or DID.

use super::fields::Fields;
use super::value::{flag, name};
use crate::rows::Recording;

/// Reads a row's recording keys; `None` if its calls are not recorded.
pub(super) fn recording(fields: &mut Fields<'_, '_>) -> Option<Box<Recording>> {
    let row = Recording {
        record: fields.get("record", flag).unwrap_or_default(),
        siprec: fields.get("siprec", name),
        record_required: fields.get("record_required", flag).unwrap_or_default(),
        record_notice: fields.get("record_notice", name),
    };
    if row.record || row.siprec.is_some() {
        return Some(row.into());
    }
    for (key, is_set) in [("record_required", row.record_required), ("record_notice", row.record_notice.is_some())] {
        if is_set {
            fields.wrong(key, "the calls are not recorded", "write `record = true` or `siprec`, or remove this key");
        }
    }
    None
}
