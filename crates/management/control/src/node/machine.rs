//! The state of the host, as metrics and as findings: free disk space and certificate expiry.

use crate::MetricSample;
use api::Finding;
use api::Severity::{Critical, Warning};
use parking_lot::Mutex;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use x509_parser::pem::Pem;

/// The percentages of free space or inodes below which a finding is critical, and a warning.
const FREE_DISK_THRESHOLDS_PERCENT: [u64; 2] = [5, 10];
/// The same in days until a certificate expires, as in the alert rules.
const CERTIFICATE_EXPIRY_THRESHOLDS_DAYS: [u64; 2] = [3, 21];

/// What a node finds by itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Diagnosis {
    /// They do not name the node.
    pub findings: Vec<Finding>,
    /// What should be equal on all nodes that report it. Nodes of other releases compare by these keys.
    pub facts: BTreeMap<String, String>,
    /// The start times of the cluster's open findings that the node knows, by ID.
    #[serde(default)]
    pub open: BTreeMap<String, String>,
}

/// What only the executable can add to `tandem doctor --bundle`.
pub trait DiagnosticSources: Send + Sync {
    /// The latest lines of the log.
    fn recent_log(&self) -> String;

    /// The metrics in Prometheus's text format, with these samples.
    fn render_metrics(&self, samples: Vec<MetricSample>) -> String;
}

proto::convert!(Diagnosis, DiagnoseReply);

/// The source of disk and certificate metrics.
pub struct HostMonitor {
    data_dir: PathBuf,
    /// Each file with its earliest certificate expiry.
    certificates: Mutex<Vec<(PathBuf, i64)>>,
    checks: Box<dyn Fn() -> Diagnosis + Send + Sync>,
    pub(crate) diagnostic_sources: Option<Box<dyn DiagnosticSources>>,
}

impl HostMonitor {
    /// Creates the source with no certificates recorded.
    pub fn new(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            certificates: Mutex::default(),
            checks: Box::new(Diagnosis::default),
            diagnostic_sources: None,
        }
    }

    /// Adds the checks that need node.toml.
    #[must_use]
    pub fn with_checks(self, checks: impl Fn() -> Diagnosis + Send + Sync + 'static) -> Self {
        Self { checks: Box::new(checks), ..self }
    }

    /// Adds the process's log and metrics.
    #[must_use]
    pub fn with_diagnostic_sources(self, sources: impl DiagnosticSources + 'static) -> Self {
        Self { diagnostic_sources: Some(Box::new(sources)), ..self }
    }

    /// Runs all checks of the host. Blocks.
    pub fn diagnose(&self, now: Wall) -> Diagnosis {
        let mut diagnosis = (self.checks)();
        if let Ok(disk) = rustix::fs::statvfs(&self.data_dir) {
            let blocks = disk.f_blocks.saturating_sub(disk.f_bfree) + disk.f_bavail;
            for (unit, free, all) in [("space", disk.f_bavail, blocks), ("inodes", disk.f_favail, disk.f_files)] {
                // Some file systems have no fixed number of inodes.
                let Some(percent) = free.saturating_mul(100).checked_div(all) else { continue };
                let what = format!("the disk of {} has {percent} % of its {unit} left", self.data_dir.display());
                let fix = "collect the files in `data_dir/cdr`, shorten the retention, or enlarge the disk";
                let Some(severity) = below(percent, FREE_DISK_THRESHOLDS_PERCENT) else { continue };
                let alert = (severity == Critical && unit == "space").then(|| "DiskAlmostFull".to_owned());
                diagnosis.findings.push(Finding { alert, ..severity.finding("disk", what, fix) });
            }
        }
        for (file, ends) in self.certificates.lock().iter() {
            let ends = Wall(u64::try_from(*ends).unwrap_or(0) * 1000);
            let severity = below(ends.0.saturating_sub(now.0) / 86_400_000, CERTIFICATE_EXPIRY_THRESHOLDS_DAYS);
            diagnosis.findings.extend(severity.map(|severity| {
                let what = format!("the certificate {} is valid only until {}", file.display(), api::show_time(ends));
                let fix = "replace the file; the node loads it without a restart";
                let alert = if severity == Critical { "CertificateExpires" } else { "CertificateExpiresSoon" };
                severity.finding("certificates", what, fix).with_alert(alert)
            }));
        }
        diagnosis
    }

    /// Records the expiry of certificate files that the node has just loaded and uses until the next reload.
    pub fn has_read(&self, files: &[PathBuf]) {
        for path in files {
            let ends = std::fs::read(path).ok().and_then(|pem| end_of(&pem));
            let mut certificates = self.certificates.lock();
            certificates.retain(|(known, _)| known != path);
            certificates.extend(ends.map(|ends| (path.clone(), ends)));
        }
    }

    /// The current samples. Disk metrics are omitted if they cannot be read.
    pub fn samples(&self) -> Vec<MetricSample> {
        let mut all = Vec::new();
        let path = self.data_dir.to_string_lossy();
        if let Ok(disk) = rustix::fs::statvfs(&self.data_dir) {
            // Blocks reserved for root count neither as free nor towards the size.
            let (free, kept) = (disk.f_bavail, disk.f_bfree.saturating_sub(disk.f_bavail));
            let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize) as f64;
            let labels = [("path", &*path)];
            all.push(MetricSample::new("tandem_disk_free_bytes", &labels, bytes(free)));
            all.push(MetricSample::new("tandem_disk_size_bytes", &labels, bytes(disk.f_blocks.saturating_sub(kept))));
        }
        all.extend(self.certificates.lock().iter().map(|(file, ends)| {
            let labels = [("file", &*file.to_string_lossy())];
            MetricSample::new("tandem_certificate_expiry_timestamp_seconds", &labels, *ends as f64)
        }));
        all
    }
}

fn below(value: u64, [critical, warning]: [u64; 2]) -> Option<api::Severity> {
    (value < warning).then_some(if value < critical { Critical } else { Warning })
}

/// The earliest certificate expiry in a PEM file, in Unix seconds.
fn end_of(pem: &[u8]) -> Option<i64> {
    let blocks = Pem::iter_from_buffer(pem).filter_map(Result::ok);
    blocks.filter_map(|block| Some(block.parse_x509().ok()?.validity().not_after.timestamp())).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(ends: i32) -> String {
        let mut params = rcgen::CertificateParams::new(Vec::new()).expect("no names");
        params.not_after = rcgen::date_time_ymd(ends, 1, 1);
        let key = rcgen::KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("signed").pem()
    }

    #[test]
    fn the_disk_and_each_certificate_are_reported() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("ca.pem");
        // Two CA files, of which the cluster's expires first.
        std::fs::write(&file, certificate(2035) + &certificate(2031)).expect("written");
        let machine = HostMonitor::new(dir.path());
        machine.has_read(&[file.clone(), dir.path().join("missing.pem")]);
        let samples = machine.samples();
        let (path, file) = (dir.path().to_string_lossy(), file.to_string_lossy());
        assert_eq!(samples.len(), 3, "{samples:?}");
        let text = format!("{samples:?}");
        assert!(text.contains(&*path) && text.contains(&*file), "{text}");
        let end = MetricSample::new("tandem_certificate_expiry_timestamp_seconds", &[("file", &file)], 1_924_992_000.0);
        assert_eq!(samples[2], end);
        let severity = |days_left: u64| {
            let findings = machine.diagnose(Wall((1_924_992_000 - days_left * 86_400) * 1000)).findings;
            findings.iter().find(|finding| finding.check == "certificates").map(|finding| finding.severity)
        };
        assert_eq!([21, 20, 2].map(severity), [None, Some(Warning), Some(Critical)]);
        std::fs::write(&*file, certificate(2041)).expect("written");
        assert_eq!(machine.samples()[2], end, "the node goes by the former one");
        machine.has_read(&[PathBuf::from(&*file)]);
        assert_ne!(machine.samples()[2], end);
    }
}
