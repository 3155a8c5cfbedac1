//! Call records as the node's CSV files hold them.

use std::path::Path;

use serde::Deserialize;

/// One row: an attempt of a call, or with `last` its final one. Only the columns that tests look at.
#[derive(Debug, Clone, Deserialize)]
#[allow(missing_docs, reason = "the columns are described once, with the interface")]
pub struct Cdr {
    pub id: String,
    pub call_id: String,
    pub attempt: u32,
    /// The column `final`.
    #[serde(rename = "final")]
    pub last: bool,
    pub node: String,
    pub started: String,
    pub answered: String,
    pub ended: String,
    pub duration_ms: Option<u64>,
    pub ingress_trunk: String,
    pub egress_trunk: String,
    pub called_in: String,
    pub called_out: String,
    pub pdd_ms: Option<u64>,
    pub sip_code: Option<u16>,
    pub ended_by: String,
    pub reason: String,
    pub codec: String,
    pub takeovers: Option<u32>,
    pub ingress_call_id: String,
    pub egress_call_id: String,
    #[serde(default)]
    pub sell_amount: String,
    #[serde(default)]
    pub buy_amount: String,
    #[serde(default)]
    pub billed_seconds: String,
    #[serde(default)]
    pub payer: String,
    #[serde(default)]
    pub corrects: String,
    #[serde(default)]
    pub corrected_duration_ms: Option<u64>,
    #[serde(default)]
    pub other_charges: String,
    #[serde(default)]
    pub lookups: String,
    #[serde(default)]
    pub emergency: String,
    #[serde(default)]
    pub destination: String,
    #[serde(default)]
    pub headers: String,
    #[serde(default)]
    pub recording: String,
    #[serde(default)]
    pub identity: String,
    #[serde(default)]
    pub mos: Option<f64>,
    #[serde(default)]
    pub silent_side: String,
    #[serde(default)]
    pub silent_ms: Option<u64>,
    #[serde(default)]
    pub audio_fault: String,
    #[serde(default)]
    pub audio_diagnosis: String,
    #[serde(default)]
    pub audio_legs: String,
}

impl Cdr {
    /// Whether the call was answered.
    pub fn is_answered(&self) -> bool {
        !self.answered.is_empty()
    }
}

/// Millionths of an amount as it is written.
#[track_caller]
pub fn millionths(amount: &str) -> i64 {
    let (whole, part) = amount.trim_start_matches('-').split_once('.').unwrap_or((amount.trim_start_matches('-'), ""));
    let value = format!("{whole}{part:0<6}").parse::<i64>().unwrap_or_else(|error| panic!("{amount:?}: {error}"));
    if amount.starts_with('-') { -value } else { value }
}

/// All rows of all closed files in `folder`, oldest file first.
pub fn read(folder: &Path) -> Vec<Cdr> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    let mut files: Vec<_> = entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "csv"));
    files.sort();
    files.iter().flat_map(|path| read_file(path)).collect()
}

fn read_file(path: &Path) -> Vec<Cdr> {
    let mut reader = csv::Reader::from_path(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let rows = reader.deserialize().collect::<Result<Vec<Cdr>, _>>();
    rows.unwrap_or_else(|error| panic!("{}: a closed file must be whole: {error}", path.display()))
}
