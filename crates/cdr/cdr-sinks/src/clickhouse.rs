//! The ClickHouse sink, through the server's HTTP interface.
//!
//! ClickHouse has neither unique keys nor transactions. The sink therefore leaves out the rows that the table already
//! has. If two nodes insert a row at once, the ReplacingMergeTree engine merges the copies, and `FINAL` hides them
//! until then. For the same reason `cdr_totals` has one row per fact instead of sums.

use crate::batch::{Destination, unavailable};
use crate::http_client::{HttpClient, HttpResponse};
use crate::schema::{self, TOTALS_KEY_COLUMNS, TOTALS_SUM_COLUMNS, list};
use crate::store::{RowCallback, SqlDatabase};
use crate::url::UrlOptions;
use cdr::{Cdr, Column, ColumnKind, Error, TotalsContribution};
use net::certificates::trust::CaCertificates;
use primitives::secret::hex;
use serde_json::Value;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CLICKHOUSE_REQUEST_TIMEOUT: Duration = Duration::from_secs(70);
/// The settings that a URL cannot change. With other values, results would be unreadable or truncated, or an insert
/// would succeed without storing every row.
const CLICKHOUSE_FIXED_SETTINGS: [(&str, &str); 7] = [
    ("default_format", "JSONCompactEachRow"),
    ("date_time_output_format", "iso"),
    ("date_time_input_format", "best_effort"),
    ("wait_end_of_query", "1"),
    ("wait_for_async_insert", "1"),
    ("input_format_allow_errors_num", "0"),
    ("input_format_allow_errors_ratio", "0"),
];
/// The settings that it can. `max_query_size` fits a batch's IDs, and the server need not collect rows into batches.
const CLICKHOUSE_DEFAULT_SETTINGS: [(&str, &str); 3] =
    [("max_execution_time", "60"), ("max_query_size", "4000000"), ("async_insert", "0")];
const CLICKHOUSE_TIME_TYPE: &str = "DateTime64(3, 'UTC')";
/// The error codes that a row can cause: it cannot be parsed (6, 26, 27, 38, 41, 72, 117), is out of range (69, 407),
/// or violates a constraint (469).
const CLICKHOUSE_ROW_ERROR_CODES: [u32; 10] = [6, 26, 27, 38, 41, 69, 72, 117, 407, 469];

/// Appends a row to the body of an insert.
type RowEncoder = fn(&Cdr, &mut Vec<u8>) -> serde_json::Result<()>;

/// A ClickHouse database.
pub(crate) struct ClickHouse {
    web: HttpClient,
    target: String,
    is_migrated: AtomicBool,
}

impl ClickHouse {
    pub(crate) fn new(url: &str, ca: Option<&CaCertificates>) -> Result<Self, String> {
        let web = HttpClient::new(url, ca, CLICKHOUSE_REQUEST_TIMEOUT)?;
        let (path, query) = web.target.split_once('?').unwrap_or((&web.target, ""));
        let (database, mut settings) = (path.trim_matches('/'), UrlOptions::parse(query)?);
        if !database.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')) {
            return Err("`url` must be http://USER:PASSWORD@HOST:8123/DATABASE, or the same with https".to_owned());
        }
        for (name, value) in
            CLICKHOUSE_FIXED_SETTINGS.into_iter().chain((!database.is_empty()).then_some(("database", database)))
        {
            if settings.take(name).is_some_and(|other| other != value) {
                return Err(format!("Tandem needs {name}={value}; remove that setting from `url`"));
            }
            settings.set_default(name, value);
        }
        for (name, value) in CLICKHOUSE_DEFAULT_SETTINGS.into_iter().chain([("database", "default")]) {
            settings.set_default(name, value);
        }
        let target = format!("/?{}", settings.encode());
        Ok(Self { web, target, is_migrated: AtomicBool::new(false) })
    }

    /// Runs a statement, and passes each result row to `on_row`.
    fn run(&self, statement: &[u8], on_row: RowCallback<'_>) -> Result<(), Error> {
        let response = self.web.post(&self.target, Vec::new(), statement.to_vec())?;
        if response.status() != 200 {
            return Err(refusal(response));
        }
        response.read_lines(|line| {
            let mut values = Vec::new();
            flatten(serde_json::from_slice(line).map_err(unavailable)?, &mut values);
            on_row(values)
        })
    }

    fn execute(&self, statement: impl AsRef<[u8]>) -> Result<(), Error> {
        self.run(statement.as_ref(), &mut |_| Ok(()))
    }

    /// The first value of each result row.
    fn first_values(&self, sql: &str) -> Result<HashSet<String>, Error> {
        let mut first = HashSet::new();
        self.run(sql.as_bytes(), &mut |values| {
            first.extend(values.into_iter().next());
            Ok(())
        })?;
        Ok(first)
    }

    /// Runs `work` once the tables are up to date. They are checked again after an outage.
    fn migrated<T>(&self, work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        if !self.is_migrated.load(Ordering::Relaxed) {
            self.migrate().map_err(unavailable)?;
        }
        let result = work();
        self.is_migrated.store(!matches!(result, Err(Error::Unavailable(_))), Ordering::Relaxed);
        result
    }

    fn migrate(&self) -> Result<(), Error> {
        let mut rows: Vec<_> = Column::ALL.into_iter().map(|column| (column.name(), type_of(column))).collect();
        rows.extend([("search_keys", "Array(Int32)"), ("decimal_text", "Array(String)")]);
        let index = ", INDEX search search_keys TYPE bloom_filter GRANULARITY 1";
        self.ensure("cdr", &rows, index, "PARTITION BY toYYYYMM(ended) ORDER BY (ended, id)")?;
        let mut totals = vec![("quarter", CLICKHOUSE_TIME_TYPE), ("id", "String"), ("fact", "UInt16")];
        totals.extend(TOTALS_KEY_COLUMNS.map(|(_, name)| (name, "LowCardinality(String)")));
        totals.extend(TOTALS_SUM_COLUMNS.iter().map(|name| (*name, "Int64")));
        self.ensure("cdr_totals", &totals, "", "PARTITION BY toYYYYMM(quarter) ORDER BY (quarter, id, fact)")?;
        self.ensure(
            "cdr_progress",
            &[("node", "String"), ("complete_until", CLICKHOUSE_TIME_TYPE)],
            "",
            "ORDER BY node",
        )
    }

    /// Creates a table, or adds the columns that it lacks.
    fn ensure(&self, table: &str, wanted: &[(&str, &str)], index: &str, layout: &str) -> Result<(), Error> {
        let sql = format!("SELECT name FROM system.columns WHERE database = currentDatabase() AND table = '{table}'");
        let existing = self.first_values(&sql)?;
        let missing = wanted.iter().filter(|(name, _)| !existing.contains(*name));
        let missing: Vec<String> = missing.map(|(name, kind)| format!("\"{name}\" {kind}")).collect();
        if existing.is_empty() {
            let columns = list(missing);
            self.execute(format!(
                "CREATE TABLE IF NOT EXISTS {table} ({columns}{index}) ENGINE = ReplacingMergeTree {layout}"
            ))
        } else if !wanted.iter().take(3).all(|(name, _)| existing.contains(*name)) {
            Err(unavailable(format_args!(
                "the database has a table `{table}` that is not Tandem's; use another database"
            )))
        } else if missing.is_empty() {
            Ok(())
        } else {
            let added = list(missing.iter().map(|column| format!("ADD COLUMN IF NOT EXISTS {column}")));
            self.execute(format!("ALTER TABLE {table} {added}"))
        }
    }

    fn insert(&self, rows: &[Cdr]) -> Result<(), Error> {
        let stored = self.stored("cdr", "ended", rows, |row| row.ended().0)?;
        let names = list(cdr::COLUMNS.map(|name| format!("\"{name}\"")));
        self.insert_new(&format!("cdr ({names}, search_keys, decimal_text)"), rows, stored, encode_row)?;
        // Checked separately, because an earlier attempt may have failed between the two inserts.
        let stored = self.stored("cdr_totals", "quarter", rows, |row| schema::quarter(row.ended()))?;
        let (keys, sums) = (list(TOTALS_KEY_COLUMNS.map(|(_, name)| name)), list(TOTALS_SUM_COLUMNS));
        self.insert_new(&format!("cdr_totals (quarter, id, fact, {keys}, {sums})"), rows, stored, encode_facts)
    }

    /// Inserts the rows whose IDs are not `stored` into a table and its columns.
    fn insert_new(
        &self,
        into: &str,
        rows: &[Cdr],
        mut stored: HashSet<String>,
        encode: RowEncoder,
    ) -> Result<(), Error> {
        let new: Vec<&Cdr> = rows.iter().filter(|row| stored.insert(row.id().to_owned())).collect();
        if new.is_empty() {
            return Ok(());
        }
        let mut body = format!("INSERT INTO {into} FORMAT JSONCompactEachRow\n").into_bytes();
        new.into_iter().try_for_each(|row| encode(row, &mut body)).map_err(unavailable)?;
        self.execute(body)
    }

    /// The IDs of those `rows` that a table has. `column` is its first sort key, and `time` a row's value for it.
    fn stored(&self, table: &str, column: &str, rows: &[Cdr], time: fn(&Cdr) -> u64) -> Result<HashSet<String>, Error> {
        let times = || rows.iter().map(time);
        let Some((first, last)) = times().min().zip(times().max()) else { return Ok(HashSet::new()) };
        let (first, last) = (self.time(first), self.time(last));
        // The server splits one literal in a third of the time that it needs to parse thousands.
        let ids = rows.iter().map(|row| hex(row.id().as_bytes())).collect::<Vec<_>>().join(",");
        let ids = format!("SELECT unhex(arrayJoin(splitByChar(',', '{ids}')))");
        let sql = format!("SELECT id FROM {table} WHERE {column} BETWEEN {first} AND {last} AND id IN ({ids})");
        self.first_values(&sql).map_err(unavailable)
    }
}

impl Destination for ClickHouse {
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        self.migrated(|| self.insert(rows))
    }
}

impl SqlDatabase for ClickHouse {
    fn query(&self, sql: &str, on_row: RowCallback<'_>) -> Result<(), Error> {
        self.migrated(|| self.run(sql.as_bytes(), on_row))
    }

    fn cdr_values(&self) -> String {
        let mut decimals = 0;
        list(Column::ALL.map(|column| {
            if column.kind() == ColumnKind::Decimal {
                decimals += 1;
                format!("decimal_text[{decimals}]")
            } else {
                format!("\"{}\"", column.name())
            }
        }))
    }

    fn deduplicated(&self) -> &'static str {
        "FINAL"
    }

    fn text(&self, text: &str) -> String {
        format!("unhex('{}')", hex(text.as_bytes()))
    }

    fn time(&self, milliseconds: u64) -> String {
        format!("fromUnixTimestamp64Milli(toInt64({milliseconds}), 'UTC')")
    }

    fn milliseconds(&self, column: &str) -> String {
        format!("toUnixTimestamp64Milli({column})")
    }

    fn has_keys(&self, keys: &[i32]) -> String {
        keys.iter().map(|key| format!("has(search_keys, toInt32({key}))")).collect::<Vec<_>>().join(" AND ")
    }

    fn matches(&self, column: &str, pattern: &str) -> String {
        format!("match({column}, '{pattern}')")
    }

    fn replacing_progress(&self) -> &'static str {
        ""
    }

    fn json(&self, text: &str) -> String {
        self.text(text)
    }

    fn keys(&self, keys: &[i32]) -> String {
        format!("CAST([{}] AS Array(Int32))", list(keys))
    }

    fn update(&self, assignments: &str, condition: &str) -> String {
        format!("ALTER TABLE cdr UPDATE {assignments} WHERE {condition} SETTINGS mutations_sync = 1")
    }
}

const fn type_of(column: Column) -> &'static str {
    match column.kind() {
        ColumnKind::Text | ColumnKind::Json => "String",
        ColumnKind::Integer => "Nullable(Int64)",
        ColumnKind::Decimal => "Nullable(Decimal(38, 18))",
        ColumnKind::Time if matches!(column, Column::Ended) => CLICKHOUSE_TIME_TYPE,
        ColumnKind::Time => "Nullable(DateTime64(3, 'UTC'))",
        ColumnKind::Boolean => "Nullable(Bool)",
    }
}

/// Appends one line for `cdr`. `Decimal` forgets how many places a value had, so `decimal_text` keeps it as written.
fn encode_row(row: &Cdr, body: &mut Vec<u8>) -> serde_json::Result<()> {
    body.push(b'[');
    for column in Column::ALL {
        match (row.get(column), column.kind()) {
            ("", ColumnKind::Integer | ColumnKind::Decimal | ColumnKind::Time | ColumnKind::Boolean) => {
                body.extend(b"null")
            }
            (value @ ("true" | "false"), ColumnKind::Boolean) => body.extend(value.as_bytes()),
            (value, _) => serde_json::to_writer(&mut *body, value)?,
        }
        body.push(b',');
    }
    let decimals = Column::ALL.into_iter().filter(|column| column.kind() == ColumnKind::Decimal);
    serde_json::to_writer(&mut *body, &schema::search_keys(row))?;
    body.push(b',');
    serde_json::to_writer(&mut *body, &decimals.map(|column| row.get(column)).collect::<Vec<_>>())?;
    body.extend(b"]\n");
    Ok(())
}

/// Appends a row's lines for `cdr_totals`.
fn encode_facts(row: &Cdr, body: &mut Vec<u8>) -> serde_json::Result<()> {
    let quarter = jiff::Timestamp::from_millisecond(schema::quarter(row.ended()).cast_signed()).unwrap_or_default();
    for (number, TotalsContribution { key, measures }) in TotalsContribution::of(row).into_iter().enumerate() {
        let mut values = vec![Value::from(quarter.to_string()), row.id().into(), number.into()];
        values.extend(TOTALS_KEY_COLUMNS.map(|(dimension, _)| Value::from(key.get(dimension))));
        values.extend(schema::measure_values(measures).into_iter().map(Value::from));
        serde_json::to_writer(&mut *body, &values)?;
        body.push(b'\n');
    }
    Ok(())
}

/// Appends the values of a result row as text.
fn flatten(value: Value, values: &mut Vec<String>) {
    match value {
        Value::Array(items) => items.into_iter().for_each(|item| flatten(item, values)),
        Value::String(text) => values.push(text),
        Value::Null => values.push(String::new()),
        other @ (Value::Bool(_) | Value::Number(_) | Value::Object(_)) => values.push(other.to_string()),
    }
}

/// Classifies an error response, whose body contains `Code: 27. DB::Exception: ...`.
fn refusal(response: HttpResponse) -> Error {
    let status = response.status();
    let reason = response.excerpt();
    let code = reason.split_once("Code: ").and_then(|(_, rest)| rest.split('.').next()?.parse().ok());
    let is_of_row = code.is_some_and(|code| CLICKHOUSE_ROW_ERROR_CODES.contains(&code));
    if is_of_row { Error::Invalid(reason) } else { unavailable(format_args!("HTTP status {status}: {reason}")) }
}
