//! Turns the lines of a file into a change of the tables, through the same edits as the API's.

use super::packed::PackedFields;
use crate::currency;
use crate::list::{ChangeSummary, ImportList, InterpretationReport, SampleRow};
use rust_decimal::Decimal;
use schema::resource::{ChangeKeeper, EditAction, RiskyEditOptIns, RowEdit, RowEdits};
use schema::{Change, Error, Kind, Row, RowKey, SourceLine, Tables};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// The most errors that are reported.
const MAX_TABLE_ROW_ERRORS: usize = 100;
/// Edits stop at an invalid row, and are repeated without it to find the next. This bounds the edits of all rounds.
const MAX_RETRIED_ROW_EDITS: usize = 20_000;

/// The values that a file has for one row.
#[derive(Clone)]
pub(super) struct ParsedRow {
    /// Its first line.
    pub(super) line: u32,
    /// Its values, without a route's plan and prefix.
    pub(super) fields: PackedFields,
    /// The currencies that its amounts name.
    pub(super) currencies: Vec<&'static str>,
}

/// The rows of a file, before they are compared with the tables.
pub struct ParsedRows {
    pub(super) kind: Kind,
    pub(super) file: Arc<Path>,
    pub(super) rows: BTreeMap<RowKey, ParsedRow>,
    pub(super) report: InterpretationReport,
}

/// The change that a file makes to the tables that it was resolved against.
#[derive(Debug)]
pub struct ResolvedTableChange {
    change: Change,
    after: Tables,
    summary: ChangeSummary,
    report: InterpretationReport,
}

impl ParsedRows {
    /// Completes the rows from the tables, and validates the result.
    ///
    /// # Errors
    /// Returns up to a hundred invalid rows, each with its line.
    pub fn resolve(mut self, tables: &Tables, permits: RiskyEditOptIns) -> Result<ResolvedTableChange, Vec<Error>> {
        self.check_new_accounts(tables)?;
        let mut rows = Vec::from_iter(&self.rows);
        rows.sort_by_key(|(_, row)| row.line);
        let request = RowEdits { permits, ..RowEdits::default() };
        let mut errors = Vec::new();
        let mut added = 0;
        let edited = loop {
            // An edit is many times the size of its row, so only one exists at a time.
            let edits = rows.iter().enumerate().map(|(done, (key, row))| {
                memory_budget::rows_done(done);
                let edit = self.edit(tables, key, row);
                added += usize::from(matches!(edit.action, EditAction::Create { .. }));
                edit
            });
            let refusals = match request.apply_each(tables, edits) {
                Ok(edited) if errors.is_empty() => break edited,
                Ok(_) => return Err(errors),
                Err(refusals) => refusals,
            };
            let invalid = refusals
                .first()
                .and_then(|first| first.edit.filter(|_| refusals.iter().all(|it| it.edit == first.edit)));
            errors.extend(refusals.into_iter().take(MAX_TABLE_ROW_ERRORS).map(|refusal| {
                // A conflict may be reported for the row that was there first.
                let named = || rows.iter().position(|(key, _)| refusal.what.contains(&format!("`{}`", key.id())));
                let (row, line) = refusal
                    .edit
                    .or_else(named)
                    .map_or((refusal.row, 1), |at| (Some(rows[at].0.to_string()), rows[at].1.line));
                let parts = Vec::from_iter([row, refusal.field, Some(refusal.what)].into_iter().flatten());
                self.error(line, parts.join(": "), refusal.hint)
            }));
            match invalid
                .filter(|_| errors.len() < MAX_TABLE_ROW_ERRORS && errors.len() * rows.len() < MAX_RETRIED_ROW_EDITS)
            {
                Some(at) => drop(rows.remove(at)),
                None => return Err(errors),
            }
        };
        let totals = self.opening_balances(tables, &edited.after)?;
        self.report.notes.extend(totals);
        self.report.warnings.extend(edited.losses);
        let put = edited.change.put.iter().filter(|row| row.key().kind() == self.kind).count();
        let (rows, changed) = (self.rows.len(), put.saturating_sub(added));
        let summary =
            ChangeSummary { rows, added, changed, same: rows.saturating_sub(put), ..ChangeSummary::default() };
        Ok(ResolvedTableChange { change: edited.change, after: edited.after, summary, report: self.report })
    }

    /// Refuses to make an account of a line of sums, or of a misspelt name in a list of balances.
    fn check_new_accounts(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        let new = self.rows.iter().filter(|(key, _)| self.kind == Kind::Account && tables.get(key).is_none());
        let errors = Vec::from_iter(
            new.filter_map(|(key, row)| {
                let (what, hint) = if crate::sheet::is_total_label(&key.id()) {
                    ("looks like a line of sums", "remove the line, or create that account by hand first")
                } else if row.fields.unpack()["currency"].is_null() {
                    ("does not exist", "correct the name, or give a `currency` to create it")
                } else {
                    return None;
                };
                Some(self.error(row.line, format!("{key} {what}"), hint.into()))
            })
            .take(MAX_TABLE_ROW_ERRORS),
        );
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn error(&self, line: u32, what: String, hint: String) -> Error {
        Error::Written { place: SourceLine { file: self.file.clone(), line }, what, hint }
    }

    fn edit(&self, tables: &Tables, key: &RowKey, row: &ParsedRow) -> RowEdit {
        let mut fields = row.fields.unpack();
        if let RowKey::Route { prefix, .. } = key {
            fields["prefix"] = prefix.to_string().into();
        }
        let create = |row| RowEdit {
            action: EditAction::Create { kind: self.kind, parent: key.parent().cloned(), row },
            if_match: None,
        };
        let existing = if fields["hours"].is_null() {
            tables.get(key).map(|_| key.clone())
        } else {
            // The tables may spell a route's hours differently.
            RowEdits { edits: vec![create(fields.clone())], ..RowEdits::default() }
                .shown(tables)
                .pop()
                .flatten()
                .map(|it| it.key)
        };
        match existing {
            Some(key) => RowEdit { action: EditAction::Patch(key, fields), if_match: None },
            None => create(fields),
        }
    }

    /// Checks the amounts of accounts, and returns the totals of their new opening balances.
    fn opening_balances(&self, before: &Tables, after: &Tables) -> Result<Vec<String>, Vec<Error>> {
        let (mut totals, mut errors) = (BTreeMap::<_, Decimal>::new(), Vec::new());
        for (key, row) in &self.rows {
            let Some(Row::Account(account)) = after.get(key) else { continue };
            if let Some(named) = row.currencies.iter().find(|named| !currency::fits(named, account.currency.as_str())) {
                let what = format!("{key} is in {}, but an amount is in {named}", account.currency);
                errors.push(self.error(row.line, what, "convert the amount, or correct the currency".into()));
            }
            let was = before.accounts().get(&account.name);
            for (field, was, now, [negative, positive]) in [
                (
                    "balance",
                    was.and_then(|it| it.balance),
                    account.balance,
                    ["customers owe you", "customers have prepaid"],
                ),
                (
                    "vendor_balance",
                    was.and_then(|it| it.vendor_balance),
                    account.vendor_balance,
                    ["you owe vendors", "you have prepaid vendors"],
                ),
            ] {
                if let Some(posted) = was.filter(|_| was != now) {
                    let what = format!("{key} already has the opening `{field}` {posted}, which is posted only once");
                    let hint = "empty the cell, and post the difference with `tandem accounts pay --correction`";
                    errors.push(self.error(row.line, what, hint.into()));
                } else if let Some(amount) = now.filter(|amount| was.is_none() && !amount.is_zero()) {
                    let total = totals
                        .entry((if amount < Decimal::ZERO { negative } else { positive }, account.currency))
                        .or_default();
                    *total = total.saturating_add(amount.abs());
                }
            }
        }
        errors.truncate(MAX_TABLE_ROW_ERRORS);
        let totals = totals.into_iter().map(|((who, currency), total)| {
            format!("opening balances: {who} {total:.0$} {currency}", total.scale().max(2) as usize)
        });
        if errors.is_empty() { Ok(totals.collect()) } else { Err(errors) }
    }
}

impl ResolvedTableChange {
    /// The rows that are new or differ.
    #[must_use]
    pub const fn as_change(&self) -> &Change {
        &self.change
    }

    /// The first lines of the change, as [`Change::first_lines`] limits them. A new row has its values, but no secret.
    #[must_use]
    pub fn first_lines(&self, before: &Tables, most: usize, bytes: usize) -> Vec<String> {
        let mut lines = self.change.first_lines(before, most, bytes);
        for (line, row) in lines
            .iter_mut()
            .skip(self.change.delete.len())
            .zip(&self.change.put)
            .filter(|(line, _)| line.starts_with('+'))
        {
            let values = row.public_fields(&|key| !matches!(key, "name" | "prefix")).to_string().replace('"', "");
            *line += &format!(" {}", crate::file_errors::excerpt(&values, bytes / most.max(1)));
        }
        lines
    }
}

impl ImportList for ResolvedTableChange {
    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.change.put.iter().cloned()
    }

    fn summary(&self, _: &Tables) -> ChangeSummary {
        self.summary
    }

    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn keep_changes(&mut self, tables: &Tables, keeper: &mut ChangeKeeper<'_>) -> Result<(), Error> {
        let mut has_kept = false;
        for row in &self.change.put {
            let merged = keeper.merge_imported(row)?;
            if merged == *row {
                continue;
            }
            has_kept = true;
            if tables.get(&row.key()).as_ref() == Some(&merged) {
                self.summary.changed = self.summary.changed.saturating_sub(1);
                self.summary.same += 1;
            }
            self.after.put(merged);
        }
        if has_kept {
            self.after.validate_since(tables).map_err(|mut errors| errors.swap_remove(0))?;
            self.change = tables.diff(&self.after);
            self.report.warnings = tables.losses(&self.after);
        }
        Ok(())
    }

    /// The lines of the change show the rows instead.
    fn samples(&self) -> Vec<SampleRow> {
        Vec::new()
    }

    /// Resolving has validated the rows.
    fn fits(&self, _: &Tables) -> Result<(), Vec<Error>> {
        Ok(())
    }

    fn put_into(&self, tables: &mut Tables) {
        tables.clone_from(&self.after);
    }

    fn change(&self, _: &Tables) -> Result<Change, Vec<Error>> {
        Ok(self.change.clone())
    }
}
