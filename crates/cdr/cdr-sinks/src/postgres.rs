//! The PostgreSQL sink. One transaction inserts a batch and adds the rows that were new to `cdr_totals`, so a repeated
//! batch changes nothing.

mod connection;
mod error;
mod tables;

use crate::batch::write_isolating;
use crate::schema::{self, DIMENSIONS, MEASURES, list};
use crate::store::{Database, OnRow};
use cdr::{Cdr, Column, Error, Fact, Key, Kind, Measures, Rejected, Sink};
use connection::Pool;
use error::failed;
use futures_util::TryStreamExt as _;
use net::certificates::trust::Authorities;
use primitives::secret::hex;
use std::collections::{BTreeMap, HashSet};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, SimpleQueryMessage, Transaction};

type Parameter<'a> = &'a (dyn ToSql + Sync);

/// A PostgreSQL database.
pub(crate) struct Postgres(Pool);

impl Postgres {
    /// If `is_searched`, the first connection also builds the search index.
    pub(crate) fn new(url: &str, ca: Option<&Authorities>, is_searched: bool) -> Result<Self, String> {
        Pool::new(url, ca, is_searched).map(Self)
    }
}

impl Sink for Postgres {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<Rejected>, Error> {
        write_isolating(rows, |rows| self.0.with(async |client| insert(client, rows).await))
    }
}

async fn insert(client: &mut Client, rows: &[Cdr]) -> Result<(), Error> {
    let transaction = client.transaction().await.map_err(failed)?;
    let written = tables::writable(&transaction).await?;
    let mut new = insert_rows(&transaction, &written, rows).await.map_err(failed)?;
    // In key order, so that the transactions of several nodes cannot deadlock.
    let mut totals = BTreeMap::<(u64, Key), Measures>::new();
    for row in rows.iter().filter(|row| new.remove(row.id())) {
        let quarter = schema::quarter(row.ended());
        for Fact { key, measures } in Fact::of(row) {
            *totals.entry((quarter, key)).or_default() += measures;
        }
    }
    add_totals(&transaction, &totals).await.map_err(failed)?;
    transaction.commit().await.map_err(failed)
}

/// Inserts rows from one array per column, and returns the IDs that were not stored before.
async fn insert_rows(
    transaction: &Transaction<'_>,
    written: &[Column],
    rows: &[Cdr],
) -> Result<HashSet<String>, tokio_postgres::Error> {
    let keys: Vec<String> = rows.iter().map(|row| format!("{{{}}}", list(schema::search_keys(row)))).collect();
    let columns: Vec<Vec<&str>> =
        written.iter().map(|column| rows.iter().map(|row| row.get(*column)).collect()).collect();
    let parameters: Vec<Parameter<'_>> =
        columns.iter().map(|values| values as Parameter<'_>).chain([&keys as Parameter<'_>]).collect();
    let typed = written.iter().map(|&column| match column.kind() {
        Kind::Text => format!("\"{}\"", column.name()),
        Kind::Integer | Kind::Decimal | Kind::Time | Kind::Boolean | Kind::Json => {
            format!("nullif(\"{}\", '')::{}", column.name(), tables::type_of(column))
        }
    });
    let sql = format!(
        "INSERT INTO cdr ({names}, search_keys) SELECT {typed}, search_keys::integer[] \
         FROM unnest({arrays}) AS batch ({names}, search_keys) ON CONFLICT (id) DO NOTHING RETURNING id",
        names = list(written.iter().map(|column| format!("\"{}\"", column.name()))),
        typed = list(typed),
        arrays = list((1..=parameters.len()).map(|number| format!("${number}::text[]"))),
    );
    transaction.query(&sql, &parameters).await?.iter().map(|row| row.try_get(0)).collect()
}

async fn add_totals(
    transaction: &Transaction<'_>,
    totals: &BTreeMap<(u64, Key), Measures>,
) -> Result<(), tokio_postgres::Error> {
    let quarters: Vec<i64> = totals.keys().map(|(quarter, _)| (quarter / 1_000).cast_signed()).collect();
    let keys = DIMENSIONS.map(|(dimension, _)| totals.keys().map(|(_, key)| key.get(dimension)).collect::<Vec<_>>());
    let values: Vec<Vec<i64>> = totals.values().copied().map(schema::measure_values).collect();
    let sums: Vec<Vec<i64>> = (0..MEASURES.len()).map(|index| values.iter().map(|row| row[index]).collect()).collect();
    let mut parameters: Vec<(Parameter<'_>, &str)> = vec![(&quarters, "bigint")];
    parameters.extend(keys.iter().map(|values| (values as Parameter<'_>, "text")));
    parameters.extend(sums.iter().map(|values| (values as Parameter<'_>, "bigint")));
    let sql = format!(
        "INSERT INTO cdr_totals (quarter, {keys}, {sums}) SELECT to_timestamp(quarter), {keys}, {sums} \
         FROM unnest({arrays}) AS batch (quarter, {keys}, {sums}) ON CONFLICT (quarter, {keys}) DO UPDATE SET {added}",
        keys = list(DIMENSIONS.map(|(_, name)| name)),
        sums = list(MEASURES),
        arrays = list(parameters.iter().zip(1..).map(|((_, kind), number)| format!("${number}::{kind}[]"))),
        added = list(MEASURES.iter().map(|name| format!("{name} = cdr_totals.{name} + excluded.{name}"))),
    );
    let parameters: Vec<Parameter<'_>> = parameters.into_iter().map(|(values, _)| values).collect();
    transaction.execute(&sql, &parameters).await.map(drop)
}

impl Database for Postgres {
    fn query(&self, sql: &str, on_row: OnRow<'_>) -> Result<(), Error> {
        self.0.with(async |client| {
            let mut messages = std::pin::pin!(client.simple_query_raw(sql).await.map_err(failed)?);
            while let Some(message) = messages.try_next().await.map_err(failed)? {
                if let SimpleQueryMessage::Row(row) = message {
                    on_row((0..row.len()).map(|index| row.get(index).unwrap_or_default().to_owned()).collect())?;
                }
            }
            Ok(())
        })
    }

    fn cdr_values(&self) -> String {
        list(Column::ALL.map(|column| match (column.name(), column.kind()) {
            (name, Kind::Time) => format!(r#"to_char("{name}" AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')"#),
            (name, Kind::Boolean) => format!("\"{name}\"::text"),
            (name, Kind::Text | Kind::Integer | Kind::Decimal | Kind::Json) => format!("\"{name}\""),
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
