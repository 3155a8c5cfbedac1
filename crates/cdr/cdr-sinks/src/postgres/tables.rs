//! Creates and migrates the PostgreSQL tables. Columns are only ever added, so nodes of several releases can share
//! them.

use super::error::failed;
use crate::batch::unavailable;
use crate::schema::{TOTALS_KEY_COLUMNS, TOTALS_SUM_COLUMNS, list};
use cdr::{Column, ColumnKind, Error};
use tokio_postgres::{Client, Transaction};

/// Serialises the migrations of several nodes. The key is "tandem" in ASCII.
const MIGRATION_LOCK_SQL: &str = "SELECT pg_advisory_xact_lock(x'74616e64656d'::bigint)";
/// The number of columns from `id` to `attempt`, by which Tandem recognises its own table.
const TABLE_SIGNATURE_COLUMN_COUNT: usize = 3;

/// The SQL type of a column. `numeric` and `json` keep the value exactly as written.
pub(super) const fn type_of(column: Column) -> &'static str {
    match column.kind() {
        ColumnKind::Text => "text COLLATE \"C\"",
        ColumnKind::Integer => "bigint",
        ColumnKind::Decimal => "numeric",
        ColumnKind::Time => "timestamptz",
        ColumnKind::Boolean => "boolean",
        ColumnKind::Json => "json",
    }
}

/// Creates what is missing. If nothing is, it locks no table and needs no ownership of any.
pub(super) async fn migrate(client: &mut Client, is_searched: bool) -> Result<(), Error> {
    let transaction = client.transaction().await.map_err(failed)?;
    transaction.batch_execute(MIGRATION_LOCK_SQL).await.map_err(failed)?;
    let existing = columns(&transaction, "cdr").await?;
    if !existing.is_empty()
        && !cdr::COLUMNS[..TABLE_SIGNATURE_COLUMN_COUNT].iter().all(|name| existing.iter().any(|it| it == name))
    {
        return Err(unavailable("the database has a table `cdr` that is not Tandem's; use another database or schema"));
    }
    // Invoices need the terms of charges, so a table that answers searches must get their columns.
    let is_usable = !is_searched && present(&existing).len() >= Column::SellDeck as usize;
    let wanted = if is_usable && !may_alter(&transaction).await? { present(&existing) } else { Column::ALL.to_vec() };
    if wanted.len() < cdr::COLUMN_COUNT {
        let missing = list(&cdr::COLUMNS[wanted.len()..]);
        tracing::warn!(
            missing,
            "sink: not the owner of the PostgreSQL table `cdr`; writing rows without its missing columns"
        );
    }
    let rows = wanted.into_iter().map(|column| (column.name(), type_of(column)));
    let rows: Vec<_> = rows.chain([("search_keys", "integer[]")]).collect();
    ensure(&transaction, "cdr", &rows, "id").await?;
    let mut totals = vec![("quarter", "timestamptz")];
    totals.extend(TOTALS_KEY_COLUMNS.map(|(_, name)| (name, "text COLLATE \"C\"")));
    let key = list(totals.iter().map(|(name, _)| name));
    totals.extend(TOTALS_SUM_COLUMNS.iter().map(|name| (*name, "bigint NOT NULL DEFAULT 0")));
    ensure(&transaction, "cdr_totals", &totals, &key).await?;
    ensure(&transaction, "cdr_progress", &[("node", "text"), ("complete_until", "timestamptz")], "node").await?;
    let search = is_searched.then_some(("cdr_search_keys", "USING gin (search_keys)"));
    for (index, definition) in [("cdr_ended", "(ended, id)")].into_iter().chain(search) {
        if columns(&transaction, index).await?.is_empty() {
            transaction.batch_execute(&format!("CREATE INDEX {index} ON cdr {definition}")).await.map_err(failed)?;
        }
    }
    transaction.commit().await.map_err(failed)
}

/// The CDR columns up to the first that is not `existing`.
fn present(existing: &[String]) -> Vec<Column> {
    Column::ALL.into_iter().take_while(|column| existing.iter().any(|name| name == column.name())).collect()
}

/// The columns to write. Those since data format 10 are left out while the table lacks them.
pub(super) async fn writable(transaction: &Transaction<'_>) -> Result<Vec<Column>, Error> {
    let count = present(&columns(transaction, "cdr").await?).len().max(Column::SellDeck as usize);
    Ok(Column::ALL[..count].to_vec())
}

/// The columns of the unique key by which `cdr` refuses a repeated row. That of a partitioned table includes a time.
pub(super) async fn unique_key(transaction: &Transaction<'_>) -> Result<String, Error> {
    let sql = "SELECT string_agg(attname, ', ' ORDER BY attnum <> indkey[0]) FROM pg_index JOIN pg_attribute \
        ON attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) \
        WHERE indrelid = 'cdr'::regclass AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL \
        GROUP BY indexrelid HAVING bool_or(attname = 'id') AND bool_and(attname IN ('id', 'started', 'ended')) \
        ORDER BY count(*) LIMIT 1";
    let key = transaction.query_opt(sql, &[]).await.map_err(failed)?;
    let key =
        key.ok_or_else(|| unavailable("the table `cdr` needs the primary key (id), (id, ended) or (id, started)"))?;
    key.try_get(0).map_err(failed)
}

async fn may_alter(transaction: &Transaction<'_>) -> Result<bool, Error> {
    let sql = "SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = to_regclass('cdr')";
    transaction.query_one(sql, &[]).await.and_then(|row| row.try_get(0)).map_err(failed)
}

/// Creates a table with this primary key, or adds the columns that it lacks.
async fn ensure(transaction: &Transaction<'_>, table: &str, wanted: &[(&str, &str)], key: &str) -> Result<(), Error> {
    let existing = columns(transaction, table).await?;
    let missing = wanted.iter().filter(|(name, _)| !existing.iter().any(|it| it == name));
    let missing: Vec<String> = missing.map(|(name, kind)| format!("\"{name}\" {kind}")).collect();
    let sql = match (existing.is_empty(), missing.is_empty()) {
        (true, _) => format!("CREATE TABLE {table} ({}, PRIMARY KEY ({key}))", list(missing)),
        (false, false) => format!("ALTER TABLE {table} ADD {}", missing.join(", ADD ")),
        (false, true) => return Ok(()),
    };
    transaction.batch_execute(&sql).await.map_err(failed)
}

/// The columns of a table or index; none if it does not exist.
async fn columns(transaction: &Transaction<'_>, relation: &str) -> Result<Vec<String>, Error> {
    let sql = "SELECT attname::text FROM pg_attribute WHERE attrelid = to_regclass($1::text) AND NOT attisdropped";
    let rows = transaction.query(sql, &[&relation]).await.map_err(failed)?;
    rows.iter().map(|row| row.try_get(0).map_err(failed)).collect()
}
