//! `[records]`: where and when CDRs are written, and how long the history keeps them.

use serde::Deserialize;
use std::path::Path;
use std::time::Duration;

/// CDR output settings.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct CdrConfig {
    /// Interval at which completed [CDRs](records.md) are written to a new CSV file.
    /// Type: seconds, 0.1 to 60. Default: `5`.
    pub file_seconds: f64,
    /// Up to 16 external destinations for CDRs, each written as `[[records.sink]]`.
    /// Type: list of tables. Default: none.
    pub sink: Vec<cdr_sinks::SinkConfig>,
    /// The PostgreSQL or ClickHouse sink that answers searches and reports, instead of the embedded store.
    /// Type: name of a sink. Default: none.
    pub search_sink: Option<String>,
    /// Whether the node takes part in the embedded [CDR history](../operate/cdr-history.md), which serves searches and
    /// reports.
    /// Type: boolean. Default: `true`.
    pub history: bool,
    /// The history deletes CDRs after this many full UTC days. `0` keeps them forever.
    /// Type: days. Default: [the cluster's](../operate/retention.md), or 400.
    pub keep_days: Option<u32>,
    /// The history masks the numbers in CDRs after this many full UTC days. `0` never masks them.
    /// Type: days. Default: [the cluster's](../operate/retention.md), or 0.
    pub mask_days: Option<u32>,
}

/// Minimum `file_seconds`, since each file costs two disk syncs.
const MIN_CDR_FILE_SECONDS: f64 = 0.1;
/// Maximum `file_seconds`, since the CDR backlog alert uses a two-minute window.
const MAX_CDR_FILE_SECONDS: f64 = 60.0;

impl Default for CdrConfig {
    fn default() -> Self {
        Self {
            file_seconds: cdr_log::DEFAULT_EXPORT_INTERVAL.as_secs_f64(),
            sink: Vec::new(),
            search_sink: None,
            history: true,
            keep_days: None,
            mask_days: None,
        }
    }
}

impl CdrConfig {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if !(MIN_CDR_FILE_SECONDS..=MAX_CDR_FILE_SECONDS).contains(&self.file_seconds) {
            return Err(("records.file_seconds", format!("must be {MIN_CDR_FILE_SECONDS} to {MAX_CDR_FILE_SECONDS}")));
        }
        if let Some(keep_days) = self.keep_days.filter(|days| *days > 0 && self.mask_days >= Some(*days)) {
            return Err(("records.mask_days", format!("must be less than `keep_days`, which is {keep_days}")));
        }
        cdr_sinks::check(&self.sink, self.search_sink.as_deref())
    }

    /// The settings of the embedded CDR history.
    pub(crate) fn history_options(&self, data_dir: &Path) -> control::HistoryOptions {
        control::HistoryOptions { folder: data_dir.join("history"), memory: None, is_on: self.history }
    }

    /// `file_seconds` as a duration.
    #[must_use]
    pub(crate) fn file_every(&self) -> Duration {
        Duration::from_secs_f64(self.file_seconds)
    }
}
