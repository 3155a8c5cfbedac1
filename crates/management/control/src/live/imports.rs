//! Imports a CSV file as one revision: parses it as it streams in, compares it with the tables, and commits it.

mod rates;

use crate::changes::advice::TablesDiff;
use crate::changes::forecast::{DeckChangeForecast, MAX_IMPORT_RATE_LOOKUPS};
use crate::imports::workbook;
use crate::memory::{self, JobKind};
use crate::{Import, ImportProgress, ImportTarget, RecentCallsForSimulation, Upload};
use api::Problem;
use importer::{
    ChangeSummary, DidList, Dno, DnoList, ImportList, InterpretationReport, Numbers, OriginZoneList, Ported,
    PortedList, RateList, ReadOptions, SampleRow, TableRows, UserList, Users, Zones,
};
use primitives::clock::Wall;
use raft_store::{Handle, ImportRebaseConditions, Proposal};
use routing::View;
use schema::{Change, Deck, Error, Row, RowKey, VersionGate};
use std::path::Path;
use std::sync::Arc;

/// Rows per batch taken from a list.
const IMPORT_BATCH_ROWS: usize = 1_000;
/// The most lines of a change that are shown, and their most bytes.
const IMPORT_DIFF_DISPLAY_LIMITS: (usize, usize) = (1_000, 1 << 20);

/// The parsed file.
enum ParsedImportRows {
    /// Rates, and the row of their deck if its import profiles change.
    Rates(Box<RateList>, Option<Arc<Deck>>),
    Numbers(DidList),
    Ported(PortedList),
    Dno(DnoList),
    Zones(OriginZoneList),
    Users(UserList),
    /// Rows that replace their whole table, with the deletions listed explicitly.
    Change(Change),
    /// Nothing to write: no change, or a dry run.
    Nothing,
}

/// Reads the whole file and commits it as a revision.
///
/// # Errors
/// Returns the file's errors by line, or why the tables reject it. Nothing has changed then.
pub(super) async fn run(tables: Handle, import: Import, kept_since: Wall) -> Result<api::Imported, Problem> {
    let Import { what, file, sheet, profile, replace, overwrite, dry_run, expect, since, by, upload, progress } =
        import;
    let view = tables.view();
    let seen = since.map_or(view.revision, |since| since.min(view.revision));
    let deck =
        if let ImportTarget::Rates { deck, .. } = &what { Some(RowKey::Deck(deck.as_str().into())) } else { None };
    let rebase = expect.is_none().then(|| ImportRebaseConditions {
        depends_on: Vec::from_iter(deck),
        sources: Vec::new(),
        permits: what.permits(),
    });
    let commit =
        raft_store::ImportOptions { by, expect: expect.or(Some(seen)), rebase, ..raft_store::ImportOptions::default() };
    let reading = Arc::clone(&progress);
    let withheld = VersionGate::from(&tables.cluster());
    let handle = tables.clone();
    let job = move || {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        let (past, permits) = (what.past(), what.permits());
        let weigher = ImportImpactEstimator {
            handle: &handle,
            view: &view,
            progress: &reading,
            replace,
            overwrite,
            dry_run,
            withheld,
            kept_since,
            past,
            permits,
        };
        let how = ReadOptions { sheet, profile, stored: Vec::new(), workbook: Some(Box::new(workbook::parse)) };
        let kind = if replace { JobKind::ReplacingFile(&file) } else { JobKind::File(&file) };
        memory::within_budget(kind, || read(&what, (Path::new(&file), how), upload, &weigher))
    };
    let (rows, mut answer) = match tokio::task::spawn_blocking(job).await {
        Ok(read) => read?,
        Err(error) => return Err(Problem::new(500, format!("internal error: {error}"))),
    };
    answer.dry_run = dry_run;
    answer.since = dry_run.then_some(seen);
    answer.revision = put(&tables, rows, commit, &progress).await?;
    Ok(answer)
}

/// Yields a list's rows in batches on demand, from a blocking thread that owns the list.
fn apart(list: impl ImportList + Send + 'static) -> impl Iterator<Item = Vec<Row>> + Send + 'static {
    let (sender, batches) = std::sync::mpsc::sync_channel(1);
    tokio::task::spawn_blocking(move || {
        let _low = raft_store::LowThreadPriorityGuard::begin();
        // Drop the list at low priority too: freeing a million rows is slow.
        let list = list;
        // Stops early if the import fails.
        list.batches(IMPORT_BATCH_ROWS).all(|batch| sender.send(batch).is_ok())
    });
    batches.into_iter()
}

/// Commits the rows as one revision and returns its number.
async fn put(
    tables: &Handle,
    rows: ParsedImportRows,
    mut import: raft_store::ImportOptions,
    progress: &ImportProgress,
) -> Result<u64, Problem> {
    let report = |state: raft_store::ImportProgress| progress.written(state.staged);
    let revision = match rows {
        ParsedImportRows::Nothing => return Ok(tables.revision()),
        ParsedImportRows::Rates(list, deck) => {
            import.replace.extend(list.replaces().then(|| RowKey::Deck(list.deck().clone())));
            import.delete.extend(list.superseded());
            let deck = deck.map(|deck| vec![Row::Deck(deck)]);
            tables.import(deck.into_iter().chain(apart(*list)), import, report).await
        }
        ParsedImportRows::Numbers(list) => tables.import(apart(list), import, report).await,
        ParsedImportRows::Ported(list) => tables.import(apart(list), import, report).await,
        ParsedImportRows::Dno(list) => tables.import(apart(list), import, report).await,
        ParsedImportRows::Zones(list) => tables.import(apart(list), import, report).await,
        ParsedImportRows::Users(list) => tables.import(apart(list), import, report).await,
        ParsedImportRows::Change(change) => {
            tables.propose_rebased(Proposal { change, by: import.by, expect: import.expect }, import.rebase).await
        }
    };
    revision.map_err(|error| crate::imports::failure(tables, error))
}

fn read(
    what: &ImportTarget,
    (file, how): (&Path, ReadOptions),
    upload: Upload,
    weigher: &ImportImpactEstimator<'_>,
) -> Result<(ParsedImportRows, api::Imported), Problem> {
    let replace = weigher.replace;
    match what {
        ImportTarget::Rates { deck, preview, past: _ } => rates::read(deck, *preview, (file, how), upload, weigher),
        ImportTarget::Numbers(options, _) => {
            let mut reader = Numbers::new(file, options.clone()).with(how);
            upload.feed(|bytes| {
                reader.feed(bytes);
                reader.has_failed()
            })?;
            weigher.weigh(reader.finish(), ParsedImportRows::Numbers, false)
        }
        ImportTarget::Ported(country) => {
            let mut reader = Ported::new(file, replace, *country).with(how);
            upload.feed(|bytes| {
                reader.feed(bytes);
                reader.has_failed()
            })?;
            weigher.weigh(reader.finish(), ParsedImportRows::Ported, false)
        }
        ImportTarget::Dno(country) => {
            let mut reader = Dno::new(file, replace, *country).with(how);
            upload.feed(|bytes| {
                reader.feed(bytes);
                reader.has_failed()
            })?;
            weigher.weigh(reader.finish(), ParsedImportRows::Dno, false)
        }
        ImportTarget::Zones(deck) => {
            let mut reader = Zones::new(file, deck.as_deref().map(Into::into)).with(how);
            upload.feed(|bytes| {
                reader.feed(bytes);
                reader.has_failed()
            })?;
            weigher.weigh(reader.finish(), ParsedImportRows::Zones, false)
        }
        ImportTarget::Users(options, _) => {
            let mut reader = Users::new(file, options.clone()).with(how);
            upload.feed(|bytes| {
                reader.feed(bytes);
                reader.has_failed()
            })?;
            weigher.weigh(reader.finish(), ParsedImportRows::Users, false)
        }
        ImportTarget::Table(kind, permits) => {
            let reader = TableRows::new(file, *kind)
                .ok_or_else(|| Problem::new(404, format!("{} have no import", kind.plural())))?;
            let (mut reader, tables) = (reader.with(how), weigher.view.tables());
            upload.feed(|bytes| {
                reader.feed(bytes);
                reader.has_failed()
            })?;
            let list = reader.finish().and_then(|rows| rows.resolve(tables, *permits));
            let changes = list
                .iter()
                .flat_map(|list| list.first_lines(tables, IMPORT_DIFF_DISPLAY_LIMITS.0, IMPORT_DIFF_DISPLAY_LIMITS.1))
                .collect();
            let (rows, answer) =
                weigher.weigh(list, |list| ParsedImportRows::Change(list.as_change().clone()), false)?;
            Ok((rows, api::Imported { changes, ..answer }))
        }
        ImportTarget::Backup => {
            Err(Problem::new(500, "internal error: a backup was passed to the importer for CSV files and workbooks"))
        }
    }
}

/// Computes the effect of imported rows on the tables.
struct ImportImpactEstimator<'a> {
    handle: &'a Handle,
    view: &'a View,
    progress: &'a ImportProgress,
    replace: bool,
    overwrite: bool,
    dry_run: bool,
    /// The columns that some node does not support.
    withheld: VersionGate,
    /// Rates that had ended by this time are deleted.
    kept_since: Wall,
    /// Past calls for the simulation.
    past: Option<&'a RecentCallsForSimulation>,
    /// The requested exceptions to the ownership rules; `None` if the imported rows belong to no account.
    permits: Option<schema::resource::RiskyEditOptIns>,
}

impl ImportImpactEstimator<'_> {
    /// Returns the rows to commit and their summary. `wholly` means that the tables can replace the existing rows from
    /// the list alone, without an explicit list of deletions.
    fn weigh<L: ImportList>(
        &self,
        list: Result<L, Vec<Error>>,
        rows: impl FnOnce(L) -> ParsedImportRows,
        wholly: bool,
    ) -> Result<(ParsedImportRows, api::Imported), Problem> {
        let mut list = list.map_err(|errors| Problem::of_tables(&errors))?;
        let tables = self.view.tables();
        list.check(tables).map_err(|errors| Problem::of_tables(&errors))?;
        list.complete(tables);
        if self.replace && list.rows().next().is_none() {
            let hint = "check the file; to delete all rows, apply tables without them";
            return Err(Problem::new(422, "the file has no rows, so --replace would delete everything").hint(hint));
        }
        let mut keeper = schema::resource::ChangeKeeper::new(tables, self.overwrite);
        list.keep_changes(tables, &mut keeper).map_err(|error| Problem::of_tables(&[error]))?;
        let summary = list.summary(tables);
        let foreseen = self.foresee(&list, &summary)?;
        let count = |rows: usize| rows as u64;
        self.progress.checking(count(summary.rows));
        let InterpretationReport { columns, notes, warnings } = list.report().clone();
        let column =
            |(header, field): (String, Option<&str>)| api::ImportColumn { header, field: field.map(str::to_owned) };
        let sample = |sample: SampleRow| sample.into_iter().map(|(field, value)| (field.to_owned(), value)).collect();
        let answer = api::Imported {
            rows: count(summary.rows),
            added: count(summary.added),
            changed: count(summary.changed),
            removed: count(summary.removed),
            same: count(summary.same),
            summary: summary.to_string(),
            columns: columns.into_iter().map(column).collect(),
            samples: list.samples().into_iter().map(sample).collect(),
            notes: [notes, foreseen.notes].concat(),
            warnings: [keeper.kept.lines(), warnings, foreseen.warnings].concat(),
            ..foreseen
        };
        // A dry run takes the same steps, so that it finds the same errors and needs the same memory.
        let rows = if summary.added + summary.changed + summary.removed == 0 {
            ParsedImportRows::Nothing
        } else if self.replace && !wholly {
            ParsedImportRows::Change(list.change(tables).map_err(|errors| Problem::of_tables(&errors))?)
        } else {
            list.fits(tables).map_err(|errors| Problem::of_tables(&errors))?;
            rows(list)
        };
        if let ParsedImportRows::Change(change) = &rows {
            memory::check_room_to_propose(change.put.len() + change.delete.len());
        }
        if self.dry_run {
            return Ok((ParsedImportRows::Nothing, answer));
        }
        Ok((rows, answer))
    }

    /// Checks ownership, and collects the warnings. For rates, forecasts the effect once all are in effect: prefixes
    /// with price increases, customers sold below cost, and the simulated effect on past calls.
    fn foresee(&self, list: &impl ImportList, summary: &ChangeSummary) -> Result<api::Imported, Problem> {
        let is_new = summary.added + summary.changed + summary.removed > 0;
        // No warning concerns these lists, which may have many millions of rows.
        let is_plain = matches!(list.rows().next(), Some(Row::Ported(_) | Row::Dno(_)));
        if is_plain || (!is_new && self.past.is_none()) {
            return Ok(api::Imported::default());
        }
        let (tables, mut answer) = (self.view.tables(), api::Imported::default());
        let mut after = tables.clone();
        list.put_into(&mut after);
        if let Some(permits) = self.permits {
            // A file of users often precedes the file of their DIDs, so a caller ID need not be hosted yet.
            tables.check_ownership(&after, permits, false).map_err(|refusals| Problem::of_refusals(&refusals))?;
        }
        let (difference, mut losses) = (TablesDiff::between(self.view, &after), Vec::new());
        if let Some(deck) = list.prices_of() {
            let (view, begun) = (difference.view(), summary.begins.map(|(_, latest)| latest).unwrap_or_default());
            answer.simulated = self.past.map_or_else(Vec::new, |past| past.lines(self.view, view, begun));
            let then = begun.max(supervise::now().wall);
            let repricing = routing::plan::repriced(self.view, view, deck, then, MAX_IMPORT_RATE_LOOKUPS);
            let forecast = DeckChangeForecast::new(self.view, view, deck, then);
            losses = forecast.losses(&repricing, self.dry_run);
            answer.below_cost = losses.iter().map(|loss| loss.text.clone()).chain(repricing.coverage.clone()).collect();
            answer.price_changes = if self.dry_run { forecast.price_changes() } else { Vec::new() };
            let always = repricing.losses.into_iter().map(|loss| loss.text);
            answer.notes = repricing.summary.into_iter().chain(always).chain(repricing.coverage).collect();
        }
        answer.warnings = difference.advice(self.handle, None, Some(&losses)).warnings;
        Ok(answer)
    }
}
