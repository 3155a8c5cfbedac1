//! Call recordings.

use crate::Missing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The recording of a call, as far as it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Recording {
    /// The call's ID.
    pub call_id: String,
    /// When the recording begins.
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    /// Its length in milliseconds, including the gaps.
    pub duration_ms: u64,
    /// The parts that are silent because they were not recorded, in order.
    pub gaps: Vec<RecordingGap>,
    /// The nodes, or the `bucket`, that did not respond and may have parts of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
}

/// A part of a call that was not recorded.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordingGap {
    /// Milliseconds from the start of the recording.
    pub offset_ms: u64,
    /// Its length in milliseconds.
    pub duration_ms: u64,
    /// `paused`, `takeover`, or `missing` if the audio was not stored or the call had none.
    pub reason: String,
}

/// Pauses or resumes the recording of a live call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordingChange {
    /// `true` to pause, `false` to resume.
    pub paused: bool,
}
