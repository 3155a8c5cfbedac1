//! Reads rows from this node's view of the tables.

use super::{JSON_MEDIA_TYPE, RowTarget, TableResource, audience, not_found};
use crate::request::QueryParameters;
use crate::route::BodyContentSpec;
use crate::routes::{AppState, blocking, paging};
use crate::row_schema::{RowSchemaVariant, schema};
use api::{Listing, Principal, Problem};
use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::header::ETAG;
use axum::http::request::Parts;
use axum::response::IntoResponse;
use schema::resource::Audience;
use schema::{Kind, RowKey, Tables};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;

/// How long a request for a missing row waits for this node to catch up with the leader.
const MISSING_ROW_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Deserialize, JsonSchema)]
pub(super) struct ByExternalId {
    /// Only the rows with this `external_id`.
    external_id: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Within {
    /// Answer 404 unless the row belongs to this account.
    account: Option<String>,
}

pub(super) async fn get(
    State(state): State<AppState>,
    principal: Principal,
    target: RowTarget,
    QueryParameters(Within { account }): QueryParameters<Within>,
) -> Result<impl IntoResponse, Problem> {
    let (key, audience) = (target.key()?, audience(&principal, account)?);
    let find = || state.tables.view().tables().show(&key, &audience);
    let mut shown = match find() {
        Some(shown) => shown,
        None => {
            // Another node may have just created it. Without a quorum, the local tables decide.
            let _ = tokio::time::timeout(MISSING_ROW_CATCH_UP_TIMEOUT, state.tables.read_index()).await;
            find().ok_or_else(|| not_found(&key))?
        }
    };
    target.table.columns.add_defaults(&mut shown.row);
    Ok(([(ETAG, shown.etag)], Json(shown.row)))
}

pub(super) async fn list(
    State(state): State<AppState>,
    principal: Principal,
    RowTarget { table, parent, .. }: RowTarget,
    QueryParameters(listing): QueryParameters<Listing>,
    QueryParameters(ByExternalId { external_id }): QueryParameters<ByExternalId>,
) -> Result<Json<Value>, Problem> {
    let (audience, limit) = (audience(&principal, listing.account)?, paging::limit(listing.limit)?);
    may_filter(&principal, external_id.as_deref())?;
    let hides_qualifiers = table.kind == Kind::Rate && matches!(audience, Audience::Customer(_));
    let counted = listing.after.as_deref().filter(|_| hides_qualifiers).and_then(|id| id.rsplit_once('~'));
    let counted = counted.and_then(|(id, count)| Some((id, count.parse::<usize>().ok()?)));
    let (after, skipped) = counted.map_or((listing.after.as_deref(), 0), |(id, count)| (Some(id), count));
    let after = after.map(|id| table.key(parent.as_deref(), id).map_err(|_| paging::invalid_cursor()));
    let (after, view) = (after.transpose()?, state.tables.view());
    blocking(move || {
        let (tables, kind) = (view.tables(), table.kind);
        if let Some(above) =
            kind.parent().zip(parent.as_deref()).and_then(|(kind, name)| RowKey::of_id(kind, None, name))
        {
            tables.get(&above).filter(|row| audience.sees(tables, row)).ok_or_else(|| not_found(&above))?;
        }
        // An account sees its sell deck without owning it.
        let owner = audience.account().map(|name| &**name).filter(|_| !matches!(kind, Kind::Deck | Kind::Rate));
        let rows = tables.list((kind, parent.as_deref()), after.as_ref(), (owner, external_id.as_deref()));
        let cursor = |row: &schema::Row| if hides_qualifiers { counted_cursor(tables, row) } else { row.key().id() };
        let (rows, next) = paging::page(rows.skip(skipped).filter(|row| audience.sees(tables, row)), limit, cursor);
        let rows: Vec<Value> = rows.iter().map(|row| table.json(tables, row, &audience)).collect();
        let mut page = json!({ kind.plural(): rows, "more": next.is_some() });
        if let Some(next) = next {
            page["next"] = next.into();
        }
        Ok(Json(page))
    })
    .await
}

/// A cursor that names no zone or band: the key of a rate without its qualifier, and the rate's position after that key.
fn counted_cursor(tables: &Tables, row: &schema::Row) -> String {
    let schema::Row::Rate(rate) = row else { return row.key().id() };
    if rate.qualifier.is_none() {
        return row.key().id();
    }
    let general =
        schema::Row::Rate(schema::Rate { qualifier: schema::RateQualifier::NONE, ..schema::Rate::clone(rate) }.into())
            .key();
    let before =
        tables.list((Kind::Rate, Some(&rate.deck)), Some(&general), (None, None)).take_while(|other| other != row);
    format!("{}~{}", general.id(), before.count() + 1)
}

/// Checks that the client may filter by `external_id`. A customer cannot see that field, so it must not probe it
/// either.
fn may_filter(principal: &Principal, external_id: Option<&str>) -> Result<(), Problem> {
    external_id
        .map_or(Ok(()), |_| principal.require_staff("`external_id`").map_err(|problem| problem.field("external_id")))
}

impl TableResource {
    fn json(self, tables: &Tables, row: &schema::Row, audience: &Audience) -> Value {
        let mut fields = tables.to_json(row, audience);
        self.columns.add_defaults(&mut fields);
        fields
    }
}

/// The parameters that relate a listing of live state to the rows of its table.
#[derive(Deserialize, JsonSchema)]
pub(in crate::routes) struct RowOptions {
    /// Only the rows with this `external_id`.
    pub(in crate::routes) external_id: Option<String>,
    /// Add the configuration of each item as `row`.
    #[serde(default)]
    include_row: bool,
    #[serde(skip)]
    audience: Audience,
}

impl FromRequestParts<AppState> for RowOptions {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let principal = Principal::from_request_parts(parts, state).await?;
        let QueryParameters(options) = QueryParameters::<Self>::from_request_parts(parts, state).await?;
        may_filter(&principal, options.external_id.as_deref())?;
        Ok(Self { audience: audience(&principal, None)?, ..options })
    }
}

impl RowOptions {
    /// Whether the row with this key passes the filter.
    pub(in crate::routes) fn selects(&self, tables: &Tables, kind: Kind, id: &str) -> bool {
        let row = || tables.get(&RowKey::of_id(kind, None, id)?);
        self.external_id
            .as_deref()
            .is_none_or(|wanted| row().is_some_and(|row| row.external_id().is_some_and(|own| **own == *wanted)))
    }

    /// The listing as JSON, with the rows if they were requested.
    pub(in crate::routes) fn respond(&self, tables: &Tables, kind: Kind, listing: &impl Serialize) -> Json<Value> {
        let mut listing = json!(listing);
        let items = listing[kind.plural()].as_array_mut().filter(|_| self.include_row);
        for item in items.into_iter().flatten() {
            let id = item.get("name").or(item.get("number")).and_then(Value::as_str);
            let row = id.and_then(|id| tables.get(&RowKey::of_id(kind, None, id)?));
            if let Some(row) = row {
                item["row"] = TableResource::of(kind).json(tables, &row, &self.audience);
            }
        }
        Json(listing)
    }
}

/// The schema of the listing `T`, whose items `I` gain `row` in [`RowOptions::respond`].
pub(in crate::routes) fn rows_in_schema<T: JsonSchema + 'static, I: JsonSchema + 'static>(
    kind: Kind,
) -> BodyContentSpec {
    let item = I::schema_name();
    BodyContentSpec::new(JSON_MEDIA_TYPE, move |generator| {
        let listing = generator.subschema_for::<T>();
        let mut row = Value::from(schema(kind.section(), RowSchemaVariant::Row, generator));
        row["description"] = "The configuration; only with `include_row=true`.".into();
        generator.definitions_mut()[&*item]["properties"]["row"] = row;
        listing
    })
}
