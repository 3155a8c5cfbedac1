//! The PostgreSQL sink. One transaction inserts a batch and adds the rows that were new to `cdr_totals`, so a repeated
//! batch changes nothing.

mod connection;
mod error;
mod settings;
mod tables;

use crate::batch::{Destination, unavailable};
use crate::schema::{self, QUARTER_HOUR_MS, TOTALS_KEY_COLUMNS, TOTALS_SUM_COLUMNS, list};
use crate::store::{RowCallback, SqlDatabase};
use cdr::{Cdr, Column, ColumnKind, Error, GroupKey, Measures, TotalsContribution};
use connection::PostgresPool;
use error::failed;
use futures_util::TryStreamExt as _;
use primitives::clock::DAY_MS;
use primitives::secret::hex;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, SimpleQueryMessage, Transaction};

type SqlParameter<'a> = &'a (dyn ToSql + Sync);

/// Additions to `cdr_totals` by quarter of an hour. They are in key order, so that the transactions of several nodes
/// cannot deadlock.
type QuarterHourTotals = BTreeMap<(u64, GroupKey), Measures>;

/// A PostgreSQL database.
pub(crate) struct Postgres(PostgresPool);

impl Postgres {
    /// If `is_searched`, the first connection also builds the search index.
    pub(crate) fn new(url: &str, ca: Option<&Path>, is_searched: bool) -> Result<Self, String> {
        PostgresPool::new(url, ca, is_searched).map(Self)
    }

    async fn insert(&self, client: &mut Client, rows: &[Cdr]) -> Result<(), Error> {
        let transaction = client.transaction().await.map_err(failed)?;
        let (written, key) = (tables::writable(&transaction).await?, tables::unique_key(&transaction).await?);
        // After a double failure, two nodes can end one call at different times. A key with a time would admit both.
        let mut known = if key.starts_with("id,") { self.stored(&transaction, rows).await? } else { HashSet::new() };
        let rows: Vec<&Cdr> = rows.iter().filter(|row| known.insert(row.id().to_owned())).collect();
        let new = insert_rows(&transaction, &written, &key, &rows).await.map_err(failed)?;
        let mut totals = QuarterHourTotals::new();
        rows.into_iter().filter(|row| new.contains(row.id())).for_each(|row| count(&mut totals, row));
        add_totals(&transaction, &totals).await.map_err(failed)?;
        transaction.commit().await.map_err(failed)
    }

    /// The IDs of those `rows` that the table has within a day of them, which spares the other partitions.
    async fn stored(&self, transaction: &Transaction<'_>, rows: &[Cdr]) -> Result<HashSet<String>, Error> {
        let (ids, times): (Vec<&str>, Vec<u64>) = rows.iter().map(|row| (row.id(), row.ended().0)).unzip();
        let Some((first, last)) = times.iter().min().zip(times.iter().max()) else { return Ok(HashSet::new()) };
        let (first, last) = (self.time(first.saturating_sub(DAY_MS)), self.time(last + DAY_MS));
        let sql = format!("SELECT id FROM cdr WHERE id = ANY ($1::text[]) AND ended BETWEEN {first} AND {last}");
        let found = transaction.query(&sql, &[&ids]).await.map_err(failed)?;
        found.iter().map(|row| row.try_get(0).map_err(failed)).collect()
    }

    /// Recomputes the totals of a quarter of an hour from the rows that the table has.
    async fn repair_totals(&self, client: &mut Client, quarter: u64) -> Result<(), Error> {
        let (start, end) = (self.time(quarter), self.time(quarter + QUARTER_HOUR_MS));
        let (transaction, mut totals) = (client.transaction().await.map_err(failed)?, QuarterHourTotals::new());
        // With the lock, another node's batch is either visible here, or adds its totals afterwards.
        let sql = format!(
            "LOCK cdr_totals IN EXCLUSIVE MODE; DELETE FROM cdr_totals WHERE quarter = {start}; \
             SELECT {} FROM cdr WHERE ended >= {start} AND ended < {end}",
            self.cdr_values()
        );
        query(transaction.client(), &sql, &mut |values| {
            count(&mut totals, &Cdr::from_values(values));
            Ok(())
        })
        .await?;
        add_totals(&transaction, &totals).await.map_err(failed)?;
        transaction.commit().await.map_err(failed)
    }
}

impl Destination for Postgres {
    fn write(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        self.0.with(async |client| match self.insert(client, rows).await {
            // The search for the bad rows keeps the connection. The empty statement waits for the rollback.
            refused @ Err(Error::Invalid(_)) => client.batch_execute("").await.map(|()| refused).map_err(unavailable),
            other => other.map(Ok),
        })?
    }

    /// The totals may still count deleted rows, which would then count twice.
    fn prepare_backfill(&mut self, rows: &[Cdr]) -> Result<(), Error> {
        let quarters: BTreeSet<i64> = rows.iter().map(|row| schema::quarter(row.ended()).cast_signed()).collect();
        let quarters = Vec::from_iter(quarters);
        let sql = "SELECT ms FROM unnest($1::bigint[]) AS ms, to_timestamp(ms / 1000) AS since \
            WHERE (SELECT count(*) FROM cdr WHERE ended >= since AND ended < since + interval '15 minutes') \
            <> (SELECT coalesce(sum(attempts), 0) FROM cdr_totals WHERE quarter = since)";
        for wrong in self.0.with(async |client| client.query(sql, &[&quarters]).await.map_err(failed))? {
            let quarter = wrong.try_get::<_, i64>(0).map_err(failed)?.cast_unsigned();
            self.0.with(async |client| self.repair_totals(client, quarter).await)?;
        }
        Ok(())
    }
}

fn count(totals: &mut QuarterHourTotals, row: &Cdr) {
    let quarter = schema::quarter(row.ended());
    for TotalsContribution { key, measures } in TotalsContribution::of(row) {
        *totals.entry((quarter, key)).or_default() += measures;
    }
}

async fn query(client: &Client, sql: &str, on_row: RowCallback<'_>) -> Result<(), Error> {
    let mut messages = std::pin::pin!(client.simple_query_raw(sql).await.map_err(failed)?);
    while let Some(message) = messages.try_next().await.map_err(failed)? {
        if let SimpleQueryMessage::Row(row) = message {
            on_row((0..row.len()).map(|index| row.get(index).unwrap_or_default().to_owned()).collect())?;
        }
    }
    Ok(())
}

/// Inserts rows from one array per column, and returns the IDs that were not stored before.
async fn insert_rows(
    transaction: &Transaction<'_>,
    written: &[Column],
    key: &str,
    rows: &[&Cdr],
) -> Result<HashSet<String>, tokio_postgres::Error> {
    let keys: Vec<String> = rows.iter().map(|row| format!("{{{}}}", list(schema::search_keys(row)))).collect();
    let columns: Vec<Vec<&str>> =
        written.iter().map(|column| rows.iter().map(|row| row.get(*column)).collect()).collect();
    let parameters: Vec<SqlParameter<'_>> =
        columns.iter().map(|values| values as SqlParameter<'_>).chain([&keys as SqlParameter<'_>]).collect();
    let typed = written.iter().map(|&column| match column.kind() {
        ColumnKind::Text => format!("\"{}\"", column.name()),
        ColumnKind::Integer | ColumnKind::Decimal | ColumnKind::Time | ColumnKind::Boolean | ColumnKind::Json => {
            format!("nullif(\"{}\", '')::{}", column.name(), tables::type_of(column))
        }
    });
    let sql = format!(
        "INSERT INTO cdr ({names}, search_keys) SELECT {typed}, search_keys::integer[] \
         FROM unnest({arrays}) AS batch ({names}, search_keys) ON CONFLICT ({key}) DO NOTHING RETURNING id",
        names = list(written.iter().map(|column| format!("\"{}\"", column.name()))),
        typed = list(typed),
        arrays = list((1..=parameters.len()).map(|number| format!("${number}::text[]"))),
    );
    transaction.query(&sql, &parameters).await?.iter().map(|row| row.try_get(0)).collect()
}

async fn add_totals(transaction: &Transaction<'_>, totals: &QuarterHourTotals) -> Result<(), tokio_postgres::Error> {
    let quarters: Vec<i64> = totals.keys().map(|(quarter, _)| (quarter / 1_000).cast_signed()).collect();
    let keys =
        TOTALS_KEY_COLUMNS.map(|(dimension, _)| totals.keys().map(|(_, key)| key.get(dimension)).collect::<Vec<_>>());
    let values: Vec<Vec<i64>> = totals.values().copied().map(schema::measure_values).collect();
    let sums: Vec<Vec<i64>> =
        (0..TOTALS_SUM_COLUMNS.len()).map(|index| values.iter().map(|row| row[index]).collect()).collect();
    let mut parameters: Vec<(SqlParameter<'_>, &str)> = vec![(&quarters, "bigint")];
    parameters.extend(keys.iter().map(|values| (values as SqlParameter<'_>, "text")));
    parameters.extend(sums.iter().map(|values| (values as SqlParameter<'_>, "bigint")));
    let sql = format!(
        "INSERT INTO cdr_totals (quarter, {keys}, {sums}) SELECT to_timestamp(quarter), {keys}, {sums} \
         FROM unnest({arrays}) AS batch (quarter, {keys}, {sums}) ON CONFLICT (quarter, {keys}) DO UPDATE SET {added}",
        keys = list(TOTALS_KEY_COLUMNS.map(|(_, name)| name)),
        sums = list(TOTALS_SUM_COLUMNS),
        arrays = list(parameters.iter().zip(1..).map(|((_, kind), number)| format!("${number}::{kind}[]"))),
        added = list(TOTALS_SUM_COLUMNS.iter().map(|name| format!("{name} = cdr_totals.{name} + excluded.{name}"))),
    );
    let parameters: Vec<SqlParameter<'_>> = parameters.into_iter().map(|(values, _)| values).collect();
    transaction.execute(&sql, &parameters).await.map(drop)
}

impl SqlDatabase for Postgres {
    fn query(&self, sql: &str, on_row: RowCallback<'_>) -> Result<(), Error> {
        self.0.with(async |client| query(client, sql, on_row).await)
    }

    fn cdr_values(&self) -> String {
        list(Column::ALL.map(|column| match (column.name(), column.kind()) {
            (name, ColumnKind::Time) => {
                format!(r#"to_char("{name}" AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')"#)
            }
            (name, ColumnKind::Boolean) => format!("\"{name}\"::text"),
            (name, ColumnKind::Text | ColumnKind::Integer | ColumnKind::Decimal | ColumnKind::Json) => {
                format!("\"{name}\"")
            }
        }))
    }

    fn deduplicated(&self) -> &'static str {
        ""
    }

    fn text(&self, text: &str) -> String {
        // PostgreSQL has no NUL in text, and no CDR has any control character.
        format!("convert_from(decode('{}', 'hex'), 'UTF8')", hex(text.replace('\0', "\u{1}").as_bytes()))
    }

    fn time(&self, milliseconds: u64) -> String {
        format!("to_timestamp({}.{:03})", milliseconds / 1_000, milliseconds % 1_000)
    }

    fn milliseconds(&self, column: &str) -> String {
        format!("(extract(epoch FROM {column}) * 1000)::bigint")
    }

    fn has_keys(&self, keys: &[i32]) -> String {
        format!("search_keys @> {}", self.keys(keys))
    }

    fn matches(&self, column: &str, pattern: &str) -> String {
        format!("{column} ~ '{pattern}'")
    }

    fn replacing_progress(&self) -> &'static str {
        "ON CONFLICT (node) DO UPDATE SET complete_until = excluded.complete_until"
    }

    fn json(&self, text: &str) -> String {
        format!("nullif({}, '')::json", self.text(text))
    }

    fn keys(&self, keys: &[i32]) -> String {
        format!("ARRAY[{}]", list(keys))
    }

    fn update(&self, assignments: &str, condition: &str) -> String {
        format!("UPDATE cdr SET {assignments} WHERE {condition}")
    }
}
