//! Search and totals on a SQL database.
//!
//! SQL only narrows a search down, and [`Filter::matches`] decides, so the answers are those of every other store.
//! Totals come from the table `cdr_totals`, and from the rows themselves where the range cuts a quarter of an hour.

use crate::batch::unavailable;
use crate::schema::{self, QUARTER_HOUR_MS, TOTALS_KEY_COLUMNS, TOTALS_SUM_COLUMNS, list};
use cdr::{Cdr, Column, ColumnKind};
use cdr::{
    Error, Filter, OutcomeFilter, Page, Search, SortOrder, SortPosition, Store, Totals, TotalsAggregator,
    TotalsContribution, TotalsQuery,
};
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most rows that one page of a search examines beyond its limit.
const MAX_SCANNED_ROWS: usize = 50_000;
/// The fewest and the most rows that are fetched at once.
const SEARCH_FETCH_ROW_BOUNDS: (usize, usize) = (100, 10_000);
/// The most rows that one statement erases a number from. ClickHouse limits the size of a statement.
const ERASE_BATCH_ROWS: usize = 200;
/// The start of the year 2200. ClickHouse cannot represent times much later.
const MAX_SQL_TIMESTAMP_MS: u64 = 7_258_118_400_000;

/// Returns the names of the nodes that write CDRs.
pub type MemberNamesFn = Box<dyn Fn() -> Vec<String> + Send + Sync>;

/// Receives the values of one result row.
pub(crate) type RowCallback<'a> = &'a mut dyn FnMut(Vec<String>) -> Result<(), Error>;

/// A database and its SQL dialect. In both, `cdr` is the table and also qualifies its columns.
pub(crate) trait SqlDatabase: Send + Sync {
    /// Runs a statement, and passes each result row to `on_row`. NULL becomes an empty string.
    fn query(&self, sql: &str, on_row: RowCallback<'_>) -> Result<(), Error>;
    /// The expressions that select a CDR as its CSV file has it.
    fn cdr_values(&self) -> String;
    /// What follows a table's name so that each row is read once.
    fn deduplicated(&self) -> &'static str;
    /// A literal for any text.
    fn text(&self, text: &str) -> String;
    /// A literal for a time in Unix milliseconds.
    fn time(&self, milliseconds: u64) -> String;
    /// An expression for a time column in Unix milliseconds.
    fn milliseconds(&self, column: &str) -> String;
    /// The condition that a row has all these search keys.
    fn has_keys(&self, keys: &[i32]) -> String;
    /// The condition that a column matches a regular expression without quotes or backslashes.
    fn matches(&self, column: &str, pattern: &str) -> String;
    /// What follows an insert into `cdr_progress` so that it replaces the node's row.
    fn replacing_progress(&self) -> &'static str;
    /// A literal for a JSON column.
    fn json(&self, text: &str) -> String;
    /// A literal for the column `search_keys`.
    fn keys(&self, keys: &[i32]) -> String;
    /// A statement that changes rows of `cdr`, and returns when they are changed.
    fn update(&self, assignments: &str, condition: &str) -> String;
}

/// The CDR history in a PostgreSQL or ClickHouse sink.
pub struct SqlStore {
    database: Arc<dyn SqlDatabase>,
    members: MemberNamesFn,
}

impl SqlStore {
    pub(crate) fn new(database: Arc<dyn SqlDatabase>, members: MemberNamesFn) -> Self {
        Self { database, members }
    }

    /// Records that the database has every CDR that `node` finished before `until`.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn report_progress(&self, node: &str, until: Wall) -> Result<(), Error> {
        let db = &self.database;
        let (node, until, replacing) = (db.text(node), db.time(until.0), db.replacing_progress());
        self.query(
            &format!("INSERT INTO cdr_progress (node, complete_until) SELECT {node}, {until} {replacing}"),
            |_| Ok(()),
        )
    }

    /// Runs a statement. Only `on_row` can make the request invalid, because the SQL is not the caller's.
    fn query(&self, sql: &str, mut on_row: impl FnMut(Vec<String>) -> Result<(), Error>) -> Result<(), Error> {
        let mut own_error = None;
        let result =
            self.database.query(sql, &mut |row| on_row(row).inspect_err(|error| own_error = Some(error.clone())));
        result.map_err(|error| own_error.unwrap_or_else(|| unavailable(format_args!("the CDR database: {error}"))))
    }

    fn time(&self, time: Wall) -> String {
        self.database.time(time.0.min(MAX_SQL_TIMESTAMP_MS))
    }

    /// Conditions that every row meets if it matches `filter`.
    fn conditions(&self, filter: &Filter) -> Vec<String> {
        let (db, keys) = (&self.database, schema::wanted_keys(filter));
        let prefix = |prefix: &str| {
            let digits: Vec<String> = cdr::digits(prefix).chars().map(String::from).collect();
            let pattern = format!("^[^1-9]*{}", digits.join("[^0-9]*"));
            format!("({} OR {})", db.matches("cdr.called_e164", &pattern), db.matches("cdr.called_in", &pattern))
        };
        let outcome = |outcome| match outcome {
            OutcomeFilter::Answered => "(cdr.answered IS NOT NULL OR cdr.corrected_duration_ms IS NOT NULL)",
            OutcomeFilter::Failed => "cdr.\"final\" AND cdr.answered IS NULL",
            OutcomeFilter::Final => "cdr.\"final\"",
        };
        let conditions = [
            Some(format!("cdr.ended >= {}", self.time(filter.since.unwrap_or_default()))),
            filter.until.map(|until| format!("cdr.ended < {}", self.time(until))),
            (!keys.is_empty()).then(|| db.has_keys(&keys)),
            filter.prefix.as_deref().map(prefix),
            filter.sip_code.map(|code| format!("cdr.sip_code = {code}")),
            filter.outcome.map(outcome).map(str::to_owned),
        ];
        conditions.into_iter().flatten().collect()
    }

    /// Reads up to `limit` candidate rows that follow `after`.
    fn fetch(&self, search: &Search, after: Option<&SortPosition>, limit: usize) -> Result<Vec<Cdr>, Error> {
        let (db, mut conditions) = (&self.database, self.conditions(&search.filter));
        let (beyond, direction) = match search.order {
            SortOrder::Newest => ('<', "DESC"),
            SortOrder::Oldest => ('>', "ASC"),
        };
        if let Some(SortPosition { ended, id }) = after {
            let (ended, id) = (self.time(*ended), db.text(id));
            conditions
                .push(format!("cdr.ended {beyond}= {ended} AND (cdr.ended {beyond} {ended} OR cdr.id {beyond} {id})"));
        }
        let sql = format!(
            "SELECT {} FROM cdr {} WHERE {} ORDER BY cdr.ended {direction}, cdr.id {direction} LIMIT {limit}",
            db.cdr_values(),
            db.deduplicated(),
            conditions.join(" AND "),
        );
        let mut rows = Vec::new();
        self.query(&sql, |values| {
            rows.push(Cdr::from_values(values));
            Ok(())
        })?;
        Ok(rows)
    }

    /// Stores new versions of rows, given as pairs of old and new, that differ only in text and JSON columns.
    fn replace(&self, rows: &[(&Cdr, Cdr)]) -> Result<(), Error> {
        let (db, times) = (&self.database, rows.iter().map(|(row, _)| row.ended()));
        let Some((first, last)) = times.clone().min().zip(times.max()) else { return Ok(()) };
        let assign = |name: &str, value: &dyn Fn(&Cdr) -> String| {
            let cases = rows.iter().map(|(_, row)| format!("WHEN id = {} THEN {}", db.text(row.id()), value(row)));
            format!("{name} = CASE {} ELSE {name} END", cases.collect::<Vec<_>>().join(" "))
        };
        let mut assignments = vec![assign("search_keys", &|row| db.keys(&schema::search_keys(row)))];
        for column in Column::ALL.into_iter().filter(|it| rows.iter().any(|(old, new)| old.get(*it) != new.get(*it))) {
            let literal = |text: &str| if column.kind() == ColumnKind::Json { db.json(text) } else { db.text(text) };
            assignments.push(assign(column.name(), &|row| literal(row.get(column))));
        }
        let ids = list(rows.iter().map(|(row, _)| db.text(row.id())));
        let condition = format!("ended BETWEEN {} AND {} AND id IN ({ids})", self.time(first), self.time(last));
        self.query(&db.update(&list(assignments), &condition), |_| Ok(()))
    }

    /// Adds the rows that ended in `since..until`.
    fn add_rows(&self, since: u64, until: u64, grouper: &mut TotalsAggregator<'_>) -> Result<(), Error> {
        if since >= until {
            return Ok(());
        }
        let (db, since, until) = (&self.database, self.time(Wall(since)), self.time(Wall(until)));
        let (values, once) = (db.cdr_values(), db.deduplicated());
        self.query(
            &format!("SELECT {values} FROM cdr {once} WHERE cdr.ended >= {since} AND cdr.ended < {until}"),
            |values| {
                let row = Cdr::from_values(values);
                TotalsContribution::of(&row)
                    .iter()
                    .try_for_each(|fact| grouper.add(row.ended(), &fact.key, fact.measures))
            },
        )
    }

    /// Adds the totals of the whole quarters of an hour in `since..until`.
    fn add_quarters(
        &self,
        query: &TotalsQuery,
        since: u64,
        until: u64,
        grouper: &mut TotalsAggregator<'_>,
    ) -> Result<(), Error> {
        let db = &self.database;
        let mut conditions = vec![format!("quarter >= {} AND quarter < {}", db.time(since), db.time(until))];
        let (mut selected, mut grouped) = (vec![db.milliseconds("min(quarter)")], Vec::new());
        grouped.extend(query.period.map(|_| "quarter"));
        for (dimension, column) in TOTALS_KEY_COLUMNS {
            let wanted = query.only.iter().filter(|(other, _)| *other == dimension);
            let before = conditions.len();
            conditions.extend(wanted.map(|(_, value)| format!("{column} = {}", db.text(value))));
            let is_needed = query.by.contains(&dimension) || conditions.len() > before;
            selected.push(if is_needed { column } else { "''" }.to_owned());
            grouped.extend(is_needed.then_some(column));
        }
        selected.extend(TOTALS_SUM_COLUMNS.iter().map(|measure| format!("sum({measure})")));
        let sql = format!(
            "SELECT {} FROM cdr_totals {} WHERE {} {} HAVING count(*) > 0",
            list(selected),
            db.deduplicated(),
            conditions.join(" AND "),
            if grouped.is_empty() { String::new() } else { format!("GROUP BY {}", list(grouped)) },
        );
        self.query(&sql, |values| {
            let parse = || {
                let (time, rest) = values.split_first()?;
                let measures = schema::parse_measures(rest.get(TOTALS_KEY_COLUMNS.len()..)?)?;
                Some((Wall(time.parse().ok()?), schema::parse_key(rest)?, measures))
            };
            let (time, key, measures) =
                parse().ok_or_else(|| unavailable("the CDR database sent unreadable totals"))?;
            grouper.add(time, &key, measures)
        })
    }
}

impl Store for SqlStore {
    fn search(&self, search: &Search) -> Result<Page, Error> {
        let (mut rows, mut after, mut skipped) = (Vec::new(), search.after.clone(), 0);
        let mut limit = search.limit.saturating_add(1).clamp(SEARCH_FETCH_ROW_BOUNDS.0, SEARCH_FETCH_ROW_BOUNDS.1);
        loop {
            let fetched = self.fetch(search, after.as_ref(), limit)?;
            let is_last = fetched.len() < limit;
            after = fetched.last().map(SortPosition::of);
            for row in fetched {
                if !search.filter.matches(&row) {
                    skipped += 1;
                } else if rows.len() < search.limit {
                    rows.push(row);
                } else {
                    return Ok(Page { next: rows.last().map(SortPosition::of), rows });
                }
            }
            if is_last || skipped >= MAX_SCANNED_ROWS {
                return Ok(Page { rows, next: after.filter(|_| !is_last) });
            }
            limit = (limit * 4).min(SEARCH_FETCH_ROW_BOUNDS.1);
        }
    }

    fn totals(&self, query: &TotalsQuery) -> Result<Totals, Error> {
        let mut grouper = TotalsAggregator::new(query)?;
        let (since, until) = (query.since.0.min(MAX_SQL_TIMESTAMP_MS), query.until.0.min(MAX_SQL_TIMESTAMP_MS));
        let first = since.next_multiple_of(QUARTER_HOUR_MS).min(until);
        let last = schema::quarter(Wall(until)).max(first);
        self.add_rows(since, first, &mut grouper)?;
        if first < last {
            self.add_quarters(query, first, last, &mut grouper)?;
        }
        self.add_rows(last, until, &mut grouper)?;
        Ok(grouper.finish())
    }

    fn complete_until(&self) -> Result<Wall, Error> {
        let (until, mut reported) = (self.database.milliseconds("max(complete_until)"), BTreeMap::new());
        self.query(&format!("SELECT node, {until} FROM cdr_progress GROUP BY node"), |values| {
            if let [node, until] = &values[..] {
                reported.insert(node.clone(), Wall(until.parse().map_err(unavailable)?));
            }
            Ok(())
        })?;
        let until = (self.members)().into_iter().map(|node| reported.get(&node).copied().unwrap_or_default());
        Ok(until.min().unwrap_or_default())
    }

    fn erase(&self, number: &str) -> Result<(), Error> {
        let digits = cdr::digits_to_erase(number)?;
        let filter = Filter { number: Some(digits.clone()), ..Filter::default() };
        let mut search = Search { filter, limit: ERASE_BATCH_ROWS, ..Search::default() };
        loop {
            let Page { rows, next } = self.search(&search)?;
            let erased =
                rows.iter().filter_map(|row| Some((row, row.erased(|it| cdr::digits(it).ends_with(&digits))?)));
            self.replace(&erased.collect::<Vec<_>>())?;
            search.after = next;
            if search.after.is_none() {
                return Ok(());
            }
        }
    }
}
