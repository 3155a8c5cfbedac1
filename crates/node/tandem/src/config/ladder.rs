//! `[ladder]`: SIP trace retention.

use serde::Deserialize;
use std::path::Path;
use std::time::Duration;

/// The `[ladder]` section: how much of the SIP traces is kept, and for how long.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SipTraceConfig {
    /// Maximum number of SIP messages and routing decisions traced per call. 0 disables tracing.
    /// Type: number, 16 to 256, or 0. Default: `96`.
    pub messages: usize,
    /// Memory for the traces of ended calls and for the last few seconds of active calls.
    /// Type: MB. Default: `64`.
    pub megabytes: usize,
    /// How long a trace is kept in memory after its call ends.
    /// Type: minutes, up to a week. Default: `60`.
    pub minutes: u64,
    /// Disk limit for traces; the oldest are deleted first. 0 writes none and deletes the existing ones.
    /// Type: MB. Default: `1024`.
    pub disk_megabytes: usize,
    /// How long a trace is kept on disk.
    /// Type: days. Default: `7`.
    pub disk_days: u16,
    /// Share of the successful calls whose trace is written to disk.
    /// Type: 0 to 100. Default: `1`.
    pub disk_percent: u8,
}

/// The minimum for `messages`: enough for a trace to show a call's start and its current state.
const MIN_SIP_TRACE_MESSAGES: usize = 16;
const MAX_SIP_TRACE_MESSAGES: usize = 256;
/// Upper limit for `megabytes`: one terabyte.
const MAX_SIP_TRACE_MEGABYTES: usize = 1 << 20;
const WEEK_MINUTES: u64 = 7 * 24 * 60;

impl Default for SipTraceConfig {
    fn default() -> Self {
        let usual = switch::trace::RetentionOptions::default();
        Self {
            messages: usual.messages,
            megabytes: usual.kept_bytes >> 20,
            minutes: usual.kept_for.as_secs() / 60,
            disk_megabytes: 1024,
            disk_days: 7,
            disk_percent: 1,
        }
    }
}

impl SipTraceConfig {
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if self.messages != 0 && !(MIN_SIP_TRACE_MESSAGES..=MAX_SIP_TRACE_MESSAGES).contains(&self.messages) {
            return Err((
                "ladder.messages",
                format!("must be {MIN_SIP_TRACE_MESSAGES} to {MAX_SIP_TRACE_MESSAGES}, or 0 to keep none"),
            ));
        }
        if self.megabytes > MAX_SIP_TRACE_MEGABYTES {
            return Err(("ladder.megabytes", format!("must be at most {MAX_SIP_TRACE_MEGABYTES}")));
        }
        if self.minutes > WEEK_MINUTES {
            return Err(("ladder.minutes", format!("must be at most {WEEK_MINUTES}, which is a week")));
        }
        if self.disk_megabytes > MAX_SIP_TRACE_MEGABYTES {
            return Err(("ladder.disk_megabytes", format!("must be at most {MAX_SIP_TRACE_MEGABYTES}")));
        }
        if self.disk_days == 0 {
            return Err(("ladder.disk_days", "must be at least 1; set disk_megabytes = 0 to keep none".to_owned()));
        }
        if self.disk_percent > 100 {
            return Err(("ladder.disk_percent", "must be 0 to 100".to_owned()));
        }
        Ok(())
    }

    /// The options for the traces on disk.
    #[must_use]
    pub(crate) fn disk_options(&self, data_dir: &Path) -> switch::trace::disk::DiskOptions {
        switch::trace::disk::DiskOptions {
            folder: data_dir.join("traces"),
            bytes: (self.disk_megabytes as u64) << 20,
            kept_for: Duration::from_secs(u64::from(self.disk_days) * 86_400),
            percent: self.disk_percent,
        }
    }

    /// Converts the section to the switch's options.
    #[must_use]
    pub(crate) fn options(&self) -> switch::trace::RetentionOptions {
        switch::trace::RetentionOptions {
            messages: self.messages,
            kept_bytes: self.megabytes << 20,
            kept_for: Duration::from_secs(self.minutes * 60),
        }
    }
}
