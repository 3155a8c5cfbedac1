//! `tandem import`: atomic import of rates, numbers, SIP users or rows of a table, with a progress bar.

mod interactive;
mod profile;

use super::progress_bar::{ProgressBar, ProgressUpdate, grouped};
use super::{Client, confirm, escape, is_invalid, text_table, who};
use crate::client::ClientArgs;
use crate::output::print_line;
use anyhow::{Context as _, bail};
use api::{ImportColumn, ImportState, Imported, Imports};
use clap::{Args, Subcommand};
use profile::RateImportProfile;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Redraw interval of the progress bar.
const PROGRESS_REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The columns of sample rows, for all kinds of import.
const IMPORT_SAMPLE_COLUMNS: [text_table::Column; 18] = [
    ("NAME", "name"),
    ("PREFIX", "prefix"),
    ("DESTINATION", "destination"),
    ("APPLIES TO", "qualifier"),
    ("RATE", "rate"),
    ("FIRST RATE", "first_rate"),
    ("CONNECT FEE", "connect_fee"),
    ("INCREMENT", "increment"),
    ("GRACE", "grace_seconds"),
    ("SHORT CALL", "short_call_seconds"),
    ("SHORT-CALL FEE", "short_call_fee"),
    ("FROM", "from"),
    ("NUMBER", "number"),
    ("ACCOUNT", "account"),
    ("TO", "to"),
    ("LRN", "lrn"),
    ("EXTENSION", "extension"),
    ("CALLER", "caller"),
];

/// `tandem import`
#[derive(Subcommand)]
pub(crate) enum ImportCommand {
    /// Import a rate sheet into a deck.
    Rates {
        /// The deck. It must exist, because it sets the currency.
        #[arg(long, value_name = "NAME")]
        deck: String,
        /// How to read the sheet.
        #[command(flatten)]
        profile: Box<RateImportProfile>,
        /// With `--dry-run`: show the effect on the calls of the last `30m`, `1h` or `1d`.
        #[arg(long, requires = "dry_run", value_name = "DURATION")]
        simulate: Option<String>,
        /// The file.
        #[command(flatten)]
        file: CommonImportArguments,
    },
    /// Create or change decks, without their rates.
    Decks(TableImportArguments),
    /// Create or change routing plans, without their routes.
    Plans(TableImportArguments),
    /// Create or change accounts, or set their opening balances.
    #[command(alias = "balances")]
    Accounts(TableImportArguments),
    /// Create or change trunks.
    Trunks(TableImportArguments),
    /// Create or change the routes of plans.
    Routes(TableImportArguments),
    /// Import DIDs.
    Numbers {
        /// Account for rows without one.
        #[arg(long, value_name = "NAME")]
        account: Option<String>,
        /// Destination for rows without one: trunk:NAME, user:NAME, number:+… or plan:NAME.
        #[arg(long, value_name = "DESTINATION")]
        to: Option<String>,
        /// Put the numbers into stock. Those that are in use stay as they are.
        #[arg(long, conflicts_with_all = ["account", "to"])]
        stock: bool,
        /// Label for rows without one.
        #[arg(long, value_name = "TEXT")]
        label: Option<String>,
        /// Country of numbers without a country code, such as GB.
        #[arg(long, value_name = "CODE")]
        country: Option<String>,
        /// Exceptions to ownership.
        #[command(flatten)]
        ownership: ImportOwnershipArguments,
        /// The file.
        #[command(flatten)]
        file: CommonImportArguments,
    },
    /// Import ported numbers with their LRN.
    Ported {
        /// Country of numbers without a country code, such as GB.
        #[arg(long, value_name = "CODE")]
        country: Option<String>,
        /// The file.
        #[command(flatten)]
        file: CommonImportArguments,
    },
    /// Import a do-not-originate list: numbers whose calls are blocked.
    Dno {
        /// Country of numbers without a country code, such as GB.
        #[arg(long, value_name = "CODE")]
        country: Option<String>,
        /// The file.
        #[command(flatten)]
        file: CommonImportArguments,
    },
    /// Import origin zones from a carrier's list of caller prefixes.
    Zones {
        /// Begin the name of each zone with this deck's name, which keeps the zones of carriers apart.
        #[arg(long, value_name = "NAME")]
        deck: Option<String>,
        /// The file.
        #[command(flatten)]
        file: CommonImportArguments,
    },
    /// Import NPA-NXX codes with their state, for US jurisdiction.
    #[command(alias = "npanxx")]
    States(super::states::NpaNxxImportArguments),
    /// Import SIP users.
    Users {
        /// Account for rows without one.
        #[arg(long, value_name = "NAME")]
        account: Option<String>,
        /// Country of caller IDs without a country code, such as GB.
        #[arg(long, value_name = "CODE")]
        country: Option<String>,
        /// Exceptions to ownership.
        #[command(flatten)]
        ownership: ImportOwnershipArguments,
        /// The file.
        #[command(flatten)]
        file: CommonImportArguments,
    },
}

/// The arguments of an import whose columns are the keys of a table.
#[derive(Args)]
#[command(mut_arg("replace", |replace| replace.hide(true)))]
pub(crate) struct TableImportArguments {
    /// How to read 03/02/2027.
    #[arg(long, value_parser = ["day-first", "month-first"], value_name = "ORDER")]
    dates: Option<String>,
    /// The decimal sign, if amounts such as 1,250 are ambiguous.
    #[arg(long, value_parser = ["comma", "point"], value_name = "SIGN")]
    decimal: Option<String>,
    /// Exceptions to ownership.
    #[command(flatten)]
    ownership: ImportOwnershipArguments,
    /// The file.
    #[command(flatten)]
    file: CommonImportArguments,
}

impl TableImportArguments {
    fn request(&self, table: &str) -> (String, &CommonImportArguments) {
        let own = extra_query(&[("dates", self.dates.as_ref()), ("decimal", self.decimal.as_ref())]);
        (format!("import/{table}?{own}{}", self.ownership.query()), &self.file)
    }
}

/// The arguments of an import of rows that belong to accounts.
#[derive(Args)]
pub(crate) struct ImportOwnershipArguments {
    /// Allow rows to move from one account to another.
    #[arg(long = "move")]
    moves: bool,
    /// Allow caller IDs and destinations of other accounts.
    #[arg(long)]
    allow_foreign: bool,
    /// Also overwrite what customers and operators have changed.
    #[arg(long)]
    overwrite: bool,
}

impl ImportOwnershipArguments {
    /// The URL query parameters for these options. Defaults are omitted, because older nodes do not know the
    /// parameters.
    fn query(&self) -> String {
        let flags = [
            (self.moves, "move=true&"),
            (self.allow_foreign, "allow_foreign=true&"),
            (self.overwrite, "overwrite=true&"),
        ];
        flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, pair)| pair).collect()
    }
}

/// The arguments of every import.
#[derive(Args)]
pub(crate) struct CommonImportArguments {
    /// A CSV file, or an Excel or LibreOffice workbook.
    file: PathBuf,
    /// The sheet to import, if a workbook has several.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Read a column, given by header or number, as a field. Repeatable.
    #[arg(long, value_name = "HEADER=FIELD")]
    column: Vec<String>,
    /// Skip a column, given by header or number. Repeatable.
    #[arg(long, value_name = "HEADER")]
    ignore_column: Vec<String>,
    /// Delete rows that are not in the file.
    #[arg(long)]
    replace: bool,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before deleting rows.
    #[arg(short, long)]
    yes: bool,
    /// Fail unless the tables are at this revision.
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    comment: String,
    /// How to reach the node.
    #[command(flatten)]
    reach: ClientArgs,
}

/// Uploads the file and prints the result.
///
/// # Errors
/// Fails if the file cannot be read or the node rejects it. Nothing has changed then.
pub(crate) fn run(import: &ImportCommand) -> anyhow::Result<ExitCode> {
    let (path, source) = match import {
        ImportCommand::Rates { deck, simulate, file, .. } => {
            (format!("import/rates?{}", extra_query(&[("deck", Some(deck)), ("simulate", simulate.as_ref())])), file)
        }
        ImportCommand::Numbers { account, to, stock, label, country, ownership, file } => {
            let stock = stock.then(|| "true".to_owned());
            let own = [
                ("account", account.as_ref()),
                ("to", to.as_ref()),
                ("stock", stock.as_ref()),
                ("label", label.as_ref()),
                ("country", country.as_ref()),
            ];
            (format!("import/numbers?{}{}", extra_query(&own), ownership.query()), file)
        }
        ImportCommand::Decks(file) => file.request("decks"),
        ImportCommand::Plans(file) => file.request("plans"),
        ImportCommand::Accounts(file) => file.request("accounts"),
        ImportCommand::Trunks(file) => file.request("trunks"),
        ImportCommand::Routes(file) => file.request("routes"),
        ImportCommand::States(arguments) => return super::states::run(arguments),
        ImportCommand::Ported { country, file } => {
            (format!("import/ported?{}", extra_query(&[("country", country.as_ref())])), file)
        }
        ImportCommand::Dno { country, file } => {
            (format!("import/dno?{}", extra_query(&[("country", country.as_ref())])), file)
        }
        ImportCommand::Zones { deck, file } => {
            (format!("import/zones?{}", extra_query(&[("deck", deck.as_ref())])), file)
        }
        ImportCommand::Users { account, country, ownership, file } => {
            let own = [("account", account.as_ref()), ("country", country.as_ref())];
            (format!("import/users?{}{}", extra_query(&own), ownership.query()), file)
        }
    };
    let client = source.reach.client()?;
    let mut request = ImportRequest { client: &client, path, source, options: source.options() };
    let is_rates = if let ImportCommand::Rates { profile, .. } = import {
        request.options.extend(profile.options());
        true
    } else {
        false
    };
    let answer = match request.import(source.expect) {
        Err(error) if is_rates && is_invalid(&error) && confirm::is_asked(&client, source.yes) => {
            interactive::run(&mut request, error)?
        }
        Err(error) if is_rates && is_invalid(&error) && !client.json => {
            return Err(interactive::suggest(&mut request, error));
        }
        answer => answer?,
    };
    if client.json {
        print_line(&serde_json::to_string(&answer)?);
    } else {
        answer.changes.iter().filter(|_| answer.dry_run).for_each(|line| print_line(line));
        summary_lines(&answer).iter().for_each(|line| print_line(line));
    }
    Ok(ExitCode::SUCCESS)
}

/// A unique import ID.
pub(super) fn new_id() -> String {
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("{:x}-{:x}", std::process::id(), now.as_micros())
}

/// The query string for the type-specific parameters that were given.
fn extra_query(own: &[(&str, Option<&String>)]) -> String {
    own.iter().filter_map(|(name, value)| Some(format!("{name}={}&", escape(value.as_ref()?)))).collect()
}

/// The name and value of each option that says how to read a file.
type ImportOptions = Vec<(String, String)>;

fn named<'v>(name: &'static str, values: impl IntoIterator<Item = &'v String>) -> ImportOptions {
    values.into_iter().map(|value| (name.to_owned(), value.clone())).collect()
}

impl CommonImportArguments {
    fn options(&self) -> ImportOptions {
        [named("sheet", &self.sheet), named("column", &self.column), named("ignore_column", &self.ignore_column)]
            .concat()
    }
}

/// An import that can be sent several times.
struct ImportRequest<'r> {
    client: &'r Client,
    /// The route, with the parameters of this kind of import.
    path: String,
    source: &'r CommonImportArguments,
    options: ImportOptions,
}

impl ImportRequest<'_> {
    /// Uploads the file. `mode` is the query parameter for a dry run, a preview or an import.
    fn send(&self, mode: &str, expect: Option<u64>) -> anyhow::Result<Imported> {
        let (Self { client, path, source, options }, id) = (self, new_id());
        let options: String = options.iter().map(|(name, value)| format!("{name}={}&", escape(value))).collect();
        let file = escape(&source.file.display().to_string());
        let (who, comment, replace) = (escape(&who()), escape(&source.comment), source.replace);
        let expect = expect.map_or_else(String::new, |expect| format!("&expect={expect}"));
        let query =
            format!("{options}replace={replace}&{mode}&file={file}&who={who}&comment={comment}&id={id}{expect}");
        send(client, &format!("{path}{query}"), "text/csv", &source.file, &id)
    }

    /// Imports the file, unless the rows that a dry run has reported on have changed since.
    fn send_confirmed(&self, report: &Imported) -> anyhow::Result<Imported> {
        match report.since {
            Some(since) => self.send(&format!("dry_run=false&since={since}"), self.source.expect),
            // An older node can only require that nothing at all has changed.
            None => self.send("dry_run=false", self.source.expect.or(Some(report.revision))),
        }
    }

    /// Imports the file, after asking for confirmation if that deletes rows.
    fn import(&self, expect: Option<u64>) -> anyhow::Result<Imported> {
        let CommonImportArguments { replace, dry_run, yes, .. } = *self.source;
        if replace && !dry_run && confirm::is_asked(self.client, yes) {
            let would = self.send("dry_run=true", expect)?;
            if would.removed > 0 {
                confirm::ask(&[format!("{} rows that are not in the file", grouped(would.removed))])?;
                return self.send_confirmed(&would);
            }
        }
        self.send(&format!("dry_run={dry_run}"), expect)
    }
}

/// The output lines: file summary, simulation results if requested, and the effect on the tables.
pub(super) fn summary_lines(answer: &Imported) -> Vec<String> {
    let Imported {
        revision,
        dry_run,
        added,
        changed,
        removed,
        summary,
        columns,
        notes,
        warnings,
        simulated,
        profile,
        profile_changed,
        ..
    } = answer;
    let made = match (added + changed + removed, dry_run) {
        (0, false) if *profile_changed => {
            format!("only the import profile changed; the tables are at revision {revision}")
        }
        (0, _) => format!("nothing to change; the tables are at revision {revision}"),
        (count, true) => format!("{} change(s), not made; the tables stay at revision {revision}", grouped(count)),
        (count, false) => format!("{} change(s) made; the tables are at revision {revision}", grouped(count)),
    };
    let mut lines = vec![summary.clone()];
    let read = |column: &ImportColumn| Some(format!("{}={}", column.header, column.field.as_ref()?));
    let skipped = |column: &ImportColumn| column.field.is_none().then(|| column.header.clone());
    for (label, list) in [
        ("columns", columns.iter().filter_map(read).collect::<Vec<_>>()),
        ("not imported", columns.iter().filter_map(skipped).collect()),
    ] {
        lines.extend((!list.is_empty()).then(|| format!("{label}: {}", list.join(", "))));
    }
    if !profile.is_empty() {
        let label = match (profile_changed, dry_run) {
            (true, true) => "options to store with the deck",
            (true, false) => "options stored with the deck",
            (false, _) => "options",
        };
        lines.push(format!("{label}: {}", profile.iter().map(profile::as_argument).collect::<Vec<_>>().join(" ")));
    }
    lines.extend(sample_lines(answer));
    let notes = notes.iter().filter(|line| !answer.below_cost.contains(line));
    lines.extend(notes.chain(simulated).map(|line| format!("note: {line}")));
    lines.extend(answer.below_cost.iter().chain(warnings).map(|line| format!("warning: {line}")));
    lines.push(made);
    lines
}

/// The sample rows as an indented table, without its empty columns.
fn sample_lines(Imported { samples, .. }: &Imported) -> Vec<String> {
    if samples.is_empty() {
        return Vec::new();
    }
    let is_filled = |(_, field): &text_table::Column| {
        samples.iter().any(|row| row.get(*field).is_some_and(|value| !value.is_empty()))
    };
    let shown: Vec<text_table::Column> = IMPORT_SAMPLE_COLUMNS.into_iter().filter(is_filled).collect();
    let rows: Vec<serde_json::Value> = samples.iter().map(|row| serde_json::json!(row)).collect();
    text_table::table(&shown, &rows, usize::MAX).iter().map(|line| format!("  {line}")).collect()
}

/// A file reader that counts bytes.
struct CountingReader<'a> {
    file: File,
    read: &'a AtomicU64,
}

impl Read for CountingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.read.fetch_add(count as u64, Relaxed);
        Ok(count)
    }
}

/// Uploads on this thread, while another polls the node and draws the progress bar.
pub(super) fn send(client: &Client, path: &str, kind: &str, file: &Path, id: &str) -> anyhow::Result<Imported> {
    let open = || format!("{}: cannot be read", file.display());
    let opened = File::open(file).with_context(open)?;
    let meta = opened.metadata().with_context(open)?;
    if !meta.is_file() {
        bail!("{}: not a regular file", file.display());
    }
    let (read, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let answer = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut bar = ProgressBar::new();
            while !over.load(Relaxed) {
                std::thread::park_timeout(PROGRESS_REDRAW_INTERVAL);
                let state = state(client, id);
                if let Some(step) = step(read.load(Relaxed), meta.len(), state.as_ref()) {
                    bar.draw(&step);
                }
            }
            bar.clear();
        });
        let answer = client.upload(path, kind, CountingReader { file: opened, read: &read });
        over.store(true, Relaxed);
        answer
    });
    Ok(serde_json::from_value(answer?)?)
}

/// The node's status of our import; `None` before it starts.
fn state(client: &Client, id: &str) -> Option<ImportState> {
    let imports: Imports = serde_json::from_value(client.get("imports").ok()?).ok()?;
    imports.imports.into_iter().find(|state| state.id == id)
}

/// Progress from the bytes sent during upload, then from the node's status. `None` once the import has finished.
fn step(read: u64, whole: u64, state: Option<&ImportState>) -> Option<ProgressUpdate> {
    #[allow(clippy::cast_precision_loss, reason = "a share for the eye")]
    let share = |part: u64, whole: u64| (whole > 0).then(|| part as f64 / whole as f64);
    let step = match state {
        Some(state) if matches!(&*state.stage, "done" | "failed") => return None,
        Some(state) if state.stage == "writing" && (1..state.rows).contains(&state.written) => {
            let time_left = match state.seconds_left {
                Some(seconds @ 120..) => format!(", {} min left", seconds.div_ceil(60)),
                Some(seconds) => format!(", {seconds} s left"),
                None => String::new(),
            };
            let detail = format!("{} of {} rows{time_left}", grouped(state.written), grouped(state.rows));
            ProgressUpdate { stage: state.stage.clone(), share: share(state.written, state.rows), detail }
        }
        Some(state) if matches!(&*state.stage, "checking" | "writing") => {
            ProgressUpdate { stage: state.stage.clone(), share: None, detail: format!("{} rows", grouped(state.rows)) }
        }
        Some(_) | None => ProgressUpdate {
            stage: "reading".to_owned(),
            share: share(read, whole),
            detail: format!("{} bytes", grouped(read)),
        },
    };
    Some(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_the_file_first_and_then_the_rows() {
        let state = |stage: &str| ImportState {
            stage: stage.to_owned(),
            rows: 4_000,
            written: 1_000,
            ..ImportState::default()
        };
        assert_eq!(super::step(200, 200, Some(&state("done"))), None);
        let step = |read, whole, state: Option<&ImportState>| super::step(read, whole, state).expect("it is under way");
        assert_eq!(step(50, 200, None).share, Some(0.25));
        assert_eq!(step(0, 0, None).share, None, "an empty file has no share");
        assert_eq!(step(50, 200, Some(&state("reading"))).detail, "50 bytes");
        assert_eq!(step(200, 200, Some(&state("checking"))).share, None);
        let writing = step(200, 200, Some(&state("writing")));
        assert_eq!((writing.share, writing.detail.as_str()), (Some(0.25), "1,000 of 4,000 rows"));
        let slow = step(200, 200, Some(&ImportState { seconds_left: Some(45), ..state("writing") }));
        assert_eq!(slow.detail, "1,000 of 4,000 rows, 45 s left");
        let unknown = step(200, 200, Some(&ImportState { written: 0, ..state("writing") }));
        assert_eq!((unknown.stage.as_str(), unknown.share), ("writing", None), "a store that tells nothing of its way");
        let whole = step(200, 200, Some(&ImportState { written: 4_000, ..state("writing") }));
        assert_eq!(whole.share, None, "all is there and put in force, of which nobody knows how far it is");
    }

    #[test]
    fn applied_import_is_distinguished_from_a_dry_run() {
        let made = Imported { revision: 4, added: 1_200, summary: "s".into(), ..Imported::default() };
        assert_eq!(summary_lines(&made)[1], "1,200 change(s) made; the tables are at revision 4");
        assert!(summary_lines(&Imported { dry_run: true, ..made.clone() })[1].contains("not made"));
        assert!(summary_lines(&Imported { added: 0, ..made.clone() })[1].starts_with("nothing to change"));
        let tried =
            summary_lines(&Imported { simulated: vec!["of 4 calls 2 would take another route".into()], ..made });
        assert_eq!(tried[1], "note: of 4 calls 2 would take another route");
    }
}
