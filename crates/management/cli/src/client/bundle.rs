//! `tandem doctor --bundle`: the files for a bug report, as one ZIP file.

use super::{Client, parse};
use crate::output::{print_line, remark};
use anyhow::Context as _;
use serde_json::json;
use std::io::{Cursor, Write as _};
use std::path::Path;
use std::process::ExitCode;
use zip::write::{SimpleFileOptions, ZipWriter};

/// Fetches the bundle from a node, which has removed secrets and numbers, and writes it to `file`.
///
/// # Errors
/// The node is unreachable or rejects the request, or the file cannot be written.
pub fn write_bundle(client: &Client, file: &Path) -> anyhow::Result<ExitCode> {
    let bundle: api::DiagnosticBundle = parse(&client.get("doctor/bundle")?)?;
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in &bundle.files {
        archive.start_file(name, SimpleFileOptions::default())?;
        archive.write_all(text.as_bytes())?;
    }
    let bytes = archive.finish()?.into_inner();
    std::fs::write(file, bytes).with_context(|| format!("{}: cannot be written", file.display()))?;
    for missing in &bundle.missing {
        remark(&format!("the bundle lacks the log and metrics of {}: {}", missing.node, missing.why));
    }
    if client.json {
        let (file, names) = (file.display().to_string(), Vec::from_iter(bundle.files.keys()));
        print_line(&json!({ "file": file, "files": names, "missing": bundle.missing }).to_string());
    } else {
        print_line(&format!(
            "{}: {} files; they still have names and IP addresses",
            file.display(),
            bundle.files.len()
        ));
    }
    Ok(ExitCode::SUCCESS)
}
