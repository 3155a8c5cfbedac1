//! The recording keys of trunks, SIP users and DIDs.

use super::Name;
use serde::{Deserialize, Serialize};

/// How the calls of a trunk, SIP user or DID are recorded. At least one of `record` and `siprec` is set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Recording {
    /// Whether Tandem stores the audio itself.
    pub record: bool,
    /// The trunk of an external recorder (RFC 7866).
    pub siprec: Option<Name>,
    /// Whether a call that cannot be recorded is ended.
    pub record_required: bool,
    /// The announcement that both parties hear when recording starts.
    pub record_notice: Option<Name>,
}
