//! `tandem import states`: loads NPA-NXX data, which decides the jurisdiction of North American calls.
//!
//! The result is only one row per state, so the file is converted here and applied like any other tables.

mod table;

use super::parse;
use super::progress_bar::grouped;
use super::{Client, ClientArgs, confirm, escape, rows, who};
use crate::output::{print_line, remark};
use anyhow::{Context as _, anyhow};
use clap::Args;
use schema::Prefix;
use serde_json::json;
use sheets::{DetectedFile, ReadError, Workbook};
use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use table::NpaNxxStateTable;

/// The size limit of a file after decompression, in bytes.
const MAX_NPA_NXX_FILE_BYTES: u64 = 512 << 20;

/// `tandem import states`
#[derive(Args)]
pub(crate) struct NpaNxxImportArguments {
    /// CSV or tab-separated files, which may be compressed, or workbooks.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Read a column as npa, nxx, npanxx, block or state. Repeatable.
    #[arg(long, value_name = "HEADER=FIELD")]
    column: Vec<String>,
    /// Delete the states and codes that are not in the files.
    #[arg(long)]
    replace: bool,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before deleting rows.
    #[arg(short, long)]
    yes: bool,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    comment: String,
    /// How to reach the node.
    #[command(flatten)]
    reach: ClientArgs,
}

/// Reads the files, applies their states and prints a summary.
///
/// # Errors
/// Fails if a file cannot be read or the node rejects the result. Nothing has changed then.
pub(crate) fn run(arguments: &NpaNxxImportArguments) -> anyhow::Result<ExitCode> {
    let mut table = NpaNxxStateTable::new(&arguments.column)?;
    for file in &arguments.files {
        for text in texts(file).with_context(|| file.display().to_string())? {
            table.read(&file.display().to_string(), &text)?;
        }
    }
    let client = arguments.reach.client()?;
    let converted = table.finish(&stored(&client)?, arguments.replace);
    converted.warnings.iter().for_each(|warning| remark(warning));
    let file = json!({ "name": "the imported states", "text": converted.toml });
    let body = json!({ "files": [file], "comment": arguments.comment, "who": who() });
    let path = |dry_run: bool| format!("tables?dry_run={dry_run}&prune={}", converted.deletes_states);
    let mut expect = String::new();
    if !arguments.dry_run && confirm::is_asked(&client, arguments.yes) {
        let api::Applied { losses, revision, .. } = parse(&client.send("PUT", &path(true), &body)?)?;
        if !losses.is_empty() {
            confirm::ask(&losses)?;
            // Apply exactly what the user confirmed.
            expect = format!("&expect={revision}");
        }
    }
    let answer = client.send("PUT", &(path(arguments.dry_run) + &expect), &body)?;
    let Some(api::Applied { changes, revision, .. }) = client.unless_json(&answer)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let count = |sign: char| changes.iter().filter(|line| line.starts_with(sign)).count();
    print_line(&format!("prefixes: {}, states: {}", grouped(converted.prefixes), converted.states));
    print_line(&format!("states added: {}, changed: {}, deleted: {}", count('+'), count('~'), count('-')));
    print_line(&match arguments.dry_run {
        true => "dry run: nothing was changed".to_owned(),
        false => format!("revision {revision}"),
    });
    Ok(ExitCode::SUCCESS)
}

/// The state of each code in the tables.
fn stored(client: &Client) -> anyhow::Result<BTreeMap<Prefix, String>> {
    #[derive(serde::Deserialize)]
    struct StateRow {
        name: String,
        prefixes: Vec<String>,
    }
    let (mut codes, mut after) = (BTreeMap::new(), String::new());
    loop {
        let page = client.get(&format!("states?limit={}{after}", api::MAX_LISTING_ROWS))?;
        let next = parse::<super::lists::PageOmissions>(&page)?.next.as_deref().map(escape);
        for state in rows(page, "states")? {
            let StateRow { name, prefixes } = parse(&state)?;
            codes.extend(prefixes.iter().map(|code| (Prefix::leading(code), name.clone())));
        }
        let Some(next) = next else { return Ok(codes) };
        after = format!("&after={next}");
    }
}

/// The decoded text of a file, or of each sheet of a workbook.
fn texts(path: &Path) -> anyhow::Result<Vec<String>> {
    let unreadable = |ReadError { what, hint }: ReadError| anyhow!("{what}; {hint}");
    let (mut input, mut file) = (std::fs::File::open(path)?, sheets::FileDecoder::new(MAX_NPA_NXX_FILE_BYTES));
    let (mut text, mut chunk) = (String::new(), vec![0; 1 << 16]);
    let mut sink = |piece: &str| {
        text.push_str(piece);
        Ok::<(), ReadError>(())
    };
    loop {
        match input.read(&mut chunk)? {
            0 => break,
            length => file.feed(&chunk[..length], &mut sink).map_err(unreadable)?,
        }
    }
    Ok(match file.finish(&mut sink).map_err(unreadable)? {
        DetectedFile::Text => vec![text],
        DetectedFile::Workbook(bytes) => {
            Workbook::read(&bytes).map_err(unreadable)?.sheets.into_iter().map(|sheet| sheet.text).collect()
        }
    })
}
