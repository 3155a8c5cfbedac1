//! `apply`, `export`, `history`, `rollback`.

use super::ClientArgs;
use super::export_header::{self, ExportHeaderDigest};
use super::parse;
use super::progress_bar::grouped;
use super::{Client, confirm, escape, text_table, who};
use crate::output::{print_line, remark};
use crate::toml_input;
use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use schema::document::{PrecheckError, StreamingValidator, embed_audio};
use serde_json::{Value, json};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// `tandem apply`
#[derive(clap::Args)]
pub(crate) struct ApplyArguments {
    /// A TOML file or a directory of them. Repeatable.
    #[arg(short = 'f', long = "file", required = true, num_args = 1.., value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Only show what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// With `--dry-run`: show the effect on the calls of the last `30m`, `1h` or `1d`.
    #[arg(long, requires = "dry_run", value_name = "DURATION")]
    pub simulate: Option<String>,
    /// Also delete rows that are not in the files.
    #[arg(long)]
    pub prune: bool,
    /// Fail unless the tables are at this revision.
    #[arg(long, value_name = "REVISION")]
    pub expect: Option<u64>,
    /// Also overwrite what customers and operators have changed, and rows that have changed since the files were
    /// exported.
    #[arg(long)]
    pub overwrite: bool,
    /// Do not ask before deleting rows or removing limits.
    #[arg(short, long)]
    pub yes: bool,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    pub comment: String,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

/// Maximum size of a tables file, matching the node's request limit.
const MAX_TABLES_BYTES: u64 = 384 << 20;

/// Uploads the files, and prints the diff and the revision.
///
/// # Errors
/// Fails if a file is unreadable or the node rejects it. Nothing has changed then.
pub(crate) fn apply(client: &Client, arguments: &ApplyArguments) -> anyhow::Result<ExitCode> {
    let (mut files, mut marks) = (Vec::new(), Vec::new());
    for path in &arguments.paths {
        for file in toml_files(path)? {
            let text = read(&file, |rows| refuses(client, &file, rows))?;
            marks.extend(ExportHeaderDigest::of(&file, &text));
            let text = embed_audio(text, |name| read_audio(&file.with_file_name(name)))
                .map_err(|(line, why)| anyhow!("{}:{line}: {why}", file.display()))?;
            files.push(json!({ "name": file.display().to_string(), "text": text }));
        }
    }
    let body = json!({ "files": files, "comment": arguments.comment, "who": who() });
    let since: Vec<&str> = marks.iter().map(|mark| mark.digest.as_str()).filter(|_| !arguments.overwrite).collect();
    let overwrite = if arguments.overwrite && knows_overwrite(client) { "&overwrite=true" } else { "" };
    let path = |dry_run: bool, expect: Option<u64>| {
        let expect = expect.map_or_else(String::new, |expect| format!("&expect={expect}"));
        let since = if since.is_empty() { String::new() } else { format!("&since={}", since.join(",")) };
        let simulate =
            arguments.simulate.as_deref().map_or_else(String::new, |span| format!("&simulate={}", escape(span)));
        format!("tables?dry_run={dry_run}&prune={}{expect}{since}{simulate}{overwrite}", arguments.prune)
    };
    let mut expect = arguments.expect;
    let is_asked = confirm::is_asked(client, arguments.yes);
    if !arguments.dry_run && is_asked {
        let would: api::Applied = parse(&client.send("PUT", &path(true, expect), &body)?)?;
        if !would.losses.is_empty() {
            would.changes.iter().for_each(|line| print_line(line));
            confirm::ask(&would.losses)?;
            // Apply exactly what the user confirmed.
            expect = expect.or(Some(would.revision));
        }
    }
    let answer = client.send("PUT", &path(arguments.dry_run, expect), &body)?;
    let applied = print_applied(client, &answer, arguments.dry_run)?;
    if !arguments.dry_run && !is_asked && !client.json {
        warn_of_losses(&applied);
    }
    if let Some(digest) = applied.digest.as_ref().filter(|_| !arguments.dry_run) {
        marks.iter().for_each(|mark| mark.renew(digest));
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether the node has the parameter `overwrite`, which came with products. An older node refuses it, and always
/// overwrites.
fn knows_overwrite(client: &Client) -> bool {
    client.get("products?limit=1").is_ok()
}

/// Repeats on standard error what a change took away without asking, because scripts often discard the diff. A file
/// from version control would otherwise remove an account's credit limit unnoticed.
fn warn_of_losses(api::Applied { losses, revision, .. }: &api::Applied) {
    if losses.is_empty() {
        return;
    }
    losses.iter().for_each(|loss| remark(&format!("warning: {loss}")));
    remark(&format!("if that was not intended, undo the change with `tandem rollback {revision} --only`"));
}

/// Reads a file in any encoding. A large one is checked before it is loaded or uploaded. `refuses` confirms errors with
/// the node, which may be newer and accept more.
fn read(file: &Path, refuses: impl Fn(&str) -> Option<String>) -> anyhow::Result<String> {
    let begin = format!("{}:", file.display());
    let describe = |what: String| if what.starts_with(&begin) { anyhow!(what) } else { anyhow!("{begin} {what}") };
    // A pipe can be read only once.
    let comes_once = std::fs::metadata(file).is_ok_and(|file| !file.is_file());
    let (mut text, mut preview) = (String::new(), Some(StreamingValidator::of(file)));
    let unless_wrong = |looked: Result<(), PrecheckError>| {
        let Err(PrecheckError { errors, rows, above }) = looked else { return Ok(true) };
        let message = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
        // Use the line at which the node would report the same error.
        let line = match errors.first() {
            Some(schema::Error::Written { place, .. }) => place.line.saturating_sub(above),
            Some(schema::Error::Cell { .. } | schema::Error::Row { .. }) | None => 0,
        };
        let here = format!("{begin}{line}: ");
        let is_wrong = rows.is_none_or(|rows| refuses(&rows).is_some_and(|by_node| by_node.starts_with(&here)));
        if is_wrong { Err(message) } else { Ok(false) }
    };
    let looked = toml_input::each(file, MAX_TABLES_BYTES, |piece| {
        if comes_once {
            text.push_str(piece);
        }
        if let Some(looking) = &mut preview
            && !unless_wrong(looking.feed(piece))?
        {
            preview = None;
        }
        Ok(())
    });
    looked.and_then(|()| preview.map_or(Ok(true), |preview| unless_wrong(preview.finish()))).map_err(describe)?;
    if comes_once { Ok(text) } else { toml_input::text(file, MAX_TABLES_BYTES).map_err(describe) }
}

/// Decodes an announcement's file, but reads only enough of it to see that it is too large.
fn read_audio(path: &Path) -> Result<prompts::Sound, String> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path)
        .and_then(|file| file.take(prompts::MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| crate::os_errors::why(&error))?;
    audio_file::decode(&bytes).map_err(|error| format!("{error}; {}", error.hint()))
}

/// The node's error for these rows, if it rejects them.
fn refuses(client: &Client, file: &Path, rows: &str) -> Option<String> {
    let body = json!({ "files": [{ "name": file.display().to_string(), "text": rows }], "comment": "", "who": who() });
    client.send("PUT", "tables?dry_run=true", &body).err().map(|error| error.to_string())
}

/// The file itself, or a directory's `.toml` files sorted by name. Warns about skipped files that look intended.
fn toml_files(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let unreadable = || format!("{}: cannot be read", path.display());
    let entries = std::fs::read_dir(path).with_context(unreadable)?.filter_map(|entry| Some(entry.ok()?.path()));
    let (mut files, mut others): (Vec<PathBuf>, Vec<PathBuf>) =
        entries.partition(|file| is_toml(file) && !file.is_dir());
    files.sort();
    others.sort();
    let passed: Vec<String> =
        others.iter().filter(|file| is_meant(file)).map(|file| file.display().to_string()).collect();
    if !passed.is_empty() {
        remark(&format!("skipped {}: only .toml files in a directory are read", passed.join(", ")));
    }
    if files.is_empty() {
        bail!("{}: no .toml file in this directory; name a file or another directory", path.display());
    }
    Ok(files)
}

fn is_toml(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "toml")
}

/// Whether the user probably meant a skipped path to be read: `tables.toml.txt`, `TABLES.TOML` or a directory of TOML
/// files, but not editor backups.
fn is_meant(file: &Path) -> bool {
    if file.is_dir() {
        let mut within = std::fs::read_dir(file).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
        return within.any(|file| is_toml(&file));
    }
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    name.ends_with(".toml") || name.ends_with(".toml.txt")
}

fn print_applied(client: &Client, answer: &Value, dry_run: bool) -> anyhow::Result<api::Applied> {
    let Some(applied) = client.unless_json::<api::Applied>(answer)? else { return parse(answer) };
    applied.changes.iter().for_each(|line| print_line(line));
    applied.losses.iter().for_each(|loss| print_line(&format!("takes away: {loss}")));
    let revision = applied.revision;
    // Scripts expect the revision at the end of this line.
    print_line(&match (count(&applied.changes), dry_run) {
        (0, _) => format!("nothing to change; the tables are at revision {revision}"),
        (count, true) => format!("{} change(s), not made; the tables stay at revision {revision}", grouped(count)),
        (count, false) => format!("{} change(s) made; the tables are at revision {revision}", grouped(count)),
    });
    applied.warnings.iter().for_each(|warning| print_line(&format!("warning: {warning}")));
    applied.notes.iter().for_each(|note| print_line(&format!("note: {note}")));
    Ok(applied)
}

/// The number of changes in a diff, whose last line may count unlisted ones.
fn count(lines: &[String]) -> u64 {
    let rest = lines.last().and_then(|last| last.strip_prefix("and ")?.strip_suffix(" more"));
    let rest: Option<u64> = rest.and_then(|rest| rest.parse().ok());
    let listed = lines.len() - usize::from(rest.is_some());
    rest.unwrap_or(0) + u64::try_from(listed).unwrap_or(u64::MAX)
}

/// Prints the tables as TOML.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn export(client: &Client) -> anyhow::Result<ExitCode> {
    let (text, digest) = client.get_text("tables", "x-tandem-digest")?;
    if client.json {
        let tables: toml::Table = text.parse().context("the node's export is not valid TOML")?;
        print_line(&json!({ "digest": digest, "tables": json_of(toml::Value::Table(tables)) }).to_string());
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(line) = export_header::line(&digest) {
        print_line(&line);
    }
    print_line(text.trim_end());
    Ok(ExitCode::SUCCESS)
}

/// Converts a TOML value to JSON. This is done by hand, because serde would write a TOML date as an object with a
/// private key.
fn json_of(value: toml::Value) -> Value {
    match value {
        toml::Value::Table(table) => table.into_iter().map(|(key, value)| (key, json_of(value))).collect(),
        toml::Value::Array(values) => values.into_iter().map(json_of).collect(),
        toml::Value::Datetime(time) => time.to_string().into(),
        toml::Value::String(text) => text.into(),
        toml::Value::Integer(number) => number.into(),
        toml::Value::Float(number) => number.into(),
        toml::Value::Boolean(flag) => flag.into(),
    }
}

/// `tandem rollback`
#[derive(Args)]
pub(crate) struct RollbackArguments {
    /// The revision number.
    revision: u64,
    /// Undo only this revision and keep later changes.
    #[arg(long)]
    only: bool,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before deleting rows or removing limits.
    #[arg(short, long)]
    yes: bool,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    comment: String,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

/// Prints the revisions, the newest last.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request.
pub(crate) fn history(client: &Client) -> anyhow::Result<ExitCode> {
    let Some(api::History { mut revisions, .. }) = client.unless_json(&client.get("history")?)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let columns = [
        ("REV", "revision"),
        ("AT", "at"),
        ("WHO", "who"),
        ("FOR", "on_behalf_of"),
        ("ADDED", "added"),
        ("CHANGED", "changed"),
        ("DELETED", "deleted"),
        ("COMMENT", "comment"),
    ];
    revisions.iter_mut().for_each(label_rollback);
    text_table::print(&columns, &revisions, "no revision yet");
    Ok(ExitCode::SUCCESS)
}

/// Labels a rollback that has no comment.
fn label_rollback(revision: &mut api::Revision) {
    if let Some(back) = revision.rollback_to.filter(|_| revision.comment.is_empty()) {
        revision.comment = format!("back to {back}");
    }
}

/// Prints a revision's diff.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request, for example because the revision is no longer retained.
pub(crate) fn revision(client: &Client, revision: u64) -> anyhow::Result<ExitCode> {
    let answer = client.get(&format!("history/{revision}"))?;
    let Some(api::RevisionDetail { revision: mut info, changes }) = client.unless_json(&answer)? else {
        return Ok(ExitCode::SUCCESS);
    };
    label_rollback(&mut info);
    let [at, who, comment] = [info.at, info.author.who, info.comment].map(text_table::cell_of);
    print_line(&format!("revision {revision}, {at} by {who}: {comment}"));
    changes.iter().for_each(|line| print_line(line));
    Ok(ExitCode::SUCCESS)
}

/// Rolls the tables back, or undoes one revision.
///
/// # Errors
/// Fails if the node is unreachable or rejects the request, for example because the revision is no longer retained.
pub(crate) fn rollback(client: &Client, arguments: &RollbackArguments) -> anyhow::Result<ExitCode> {
    let RollbackArguments { revision, only, dry_run, yes, comment, .. } = arguments;
    let body = |dry_run: bool| json!({ "revision": revision, "who": who(), "comment": comment, "dry_run": dry_run });
    // An older node rejects options that it does not support.
    let mut path = String::from(if *only { "rollback?only=true" } else { "rollback" });
    if !dry_run && confirm::is_asked(client, *yes) {
        let would: api::Applied = parse(&client.send("POST", &path, &body(true))?)?;
        let gone = would.changes.into_iter().filter(|line| line.starts_with("- "));
        // Later changes that would be reverted too.
        let along = would.notes.into_iter().map(|note| note.replacen("undoes ", "", 1));
        let losses: Vec<String> = along.chain(gone).collect();
        if !losses.is_empty() {
            confirm::ask(&losses)?;
            path = unless_moved(&path, would.revision);
        }
    }
    let answer = client.send("POST", &path, &body(*dry_run))?;
    print_applied(client, &answer, *dry_run).map(|_| ExitCode::SUCCESS)
}

/// Adds the previewed revision as `expect`, so that exactly the confirmed change is applied.
fn unless_moved(path: &str, revision: u64) -> String {
    format!("{path}{}expect={revision}", if path.contains('?') { '&' } else { '?' })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollback_is_conditional_on_the_previewed_tables() {
        assert_eq!(unless_moved("rollback", 7), "rollback?expect=7");
        assert_eq!(unless_moved("rollback?only=true", 7), "rollback?only=true&expect=7");
    }

    #[test]
    fn directory_yields_its_toml_files_and_a_large_non_toml_file_is_rejected() {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).expect("written");
            path
        };
        let right = write("a.toml", "a = 1\n");
        let others = ["b.toml.txt", "C.TOML"].map(|name| write(name, "b = 1\n"));
        assert!(others.iter().all(|file| is_meant(file)) && !is_meant(&write("a.toml~", "")));
        assert_eq!(toml_files(folder.path()).expect("there is one"), [right]);
        let list = write("rates.csv", &"Code,Rate\n".repeat(200_000));
        let error = read(&list, |_| None).expect_err("no tables").to_string();
        assert!(error.contains("rates.csv:1: Code,Rate is neither"), "{error}");
        let rows = |at: u32| format!("[[user]]\nname = \"u{at}\"\npassword = \"p\"\nnew_column = 1\n");
        let newer = write("newer.toml", &(0..50_000).map(rows).collect::<String>());
        let refused = read(&newer, |_| Some(format!("{}:4: `user` has no key `new_column`", newer.display())));
        assert!(refused.expect_err("the node does not know it either").to_string().contains("newer.toml:4: "));
        assert!(read(&newer, |_| None).is_ok(), "the node knows the column");
    }

    #[test]
    fn changes_that_are_not_listed_count_too() {
        let count = |lines: &[&str]| count(&lines.iter().map(|line| String::from(*line)).collect::<Vec<_>>());
        assert_eq!(count(&[]), 0);
        assert_eq!(count(&["+ trunk alpha", "- deck many with 3 rates"]), 2);
        assert_eq!(count(&["- ported +442000000000", "- ported +442000000001", "and 9999998 more"]), 10_000_000);
    }
}
