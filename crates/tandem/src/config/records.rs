//! `[records]`: where and when CDRs are written.

use serde::Deserialize;
use std::time::Duration;

/// CDR output settings.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Records {
    /// Maximum seconds before an ended call's CDR is in a file.
    pub file_seconds: f64,
    /// `[[records.sink]]`
    pub sink: Vec<sinks::SinkConfig>,
    /// The sink that answers searches and reports, instead of the embedded store.
    pub search_sink: Option<String>,
}

/// Minimum `file_seconds`, since each file costs two disk syncs.
const LEAST: f64 = 0.1;
/// Maximum `file_seconds`, since the CDR backlog alert uses a two-minute window.
const MOST: f64 = 60.0;

impl Default for Records {
    fn default() -> Self {
        Self { file_seconds: switch::cdr::FILE_EVERY.as_secs_f64(), sink: Vec::new(), search_sink: None }
    }
}

impl Records {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if !(LEAST..=MOST).contains(&self.file_seconds) {
            return Err(("records.file_seconds", format!("must be {LEAST} to {MOST}")));
        }
        sinks::check(&self.sink, self.search_sink.as_deref())
    }

    /// `file_seconds` as a duration.
    #[must_use]
    pub(crate) fn file_every(&self) -> Duration {
        Duration::from_secs_f64(self.file_seconds)
    }
}
