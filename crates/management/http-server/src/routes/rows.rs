//! Every table as a REST resource. The routes are generated from the list of tables and share their handlers.

mod audio;
mod read;
mod write;

pub(super) use read::{RowOptions, rows_in_schema};

use super::{AppState, Route};
use crate::route::{BodyContentSpec, IF_MATCH};
use crate::row_schema::{RowSchemaVariant, schema};
use api::{Changed, Changes, Entries, Listing, Principal, Problem, Scope};
use axum::Extension;
use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use schema::column::TableDescription;
use schema::resource::{Audience, EditError};
use schema::{CustomerRight, Kind, RowKey};
use schemars::json_schema;

const JSON_MEDIA_TYPE: &str = "application/json";
const MERGE_PATCH_MEDIA_TYPE: &str = "application/merge-patch+json";
/// The size limit for rows, in bytes. Larger decks and lists are imported.
const MAX_ROWS_BODY_BYTES: usize = 4 << 20;

const ETAG: (&str, &str) = ("ETag", "The value for `If-Match`");

/// A table as a resource.
#[derive(Clone, Copy)]
struct TableResource {
    kind: Kind,
    columns: &'static TableDescription,
}

impl TableResource {
    fn of(kind: Kind) -> Self {
        Self { kind, columns: kind.section() }
    }

    fn all() -> impl Iterator<Item = Self> {
        Kind::all().map(Self::of)
    }

    /// The URL of the collection, with `parent` as the deck or plan.
    fn path(self, parent: &str) -> String {
        let above = self.kind.parent().map(|kind| format!("{}/{parent}/", kind.plural())).unwrap_or_default();
        format!("/api/v1/{above}{}", self.kind.plural())
    }

    /// Parses a key from a URL. One that cannot be parsed names no row.
    fn key(self, parent: Option<&str>, id: &str) -> Result<RowKey, Problem> {
        RowKey::of_id(self.kind, parent, id).ok_or_else(|| Problem::new(404, format!("there is no {} {id}", self.kind)))
    }

    fn content(self, media_type: &'static str, form: RowSchemaVariant) -> BodyContentSpec {
        BodyContentSpec::new(media_type, move |generator| schema(self.columns, form, generator))
    }
}

/// The table of a route, and the values in its path.
struct RowTarget {
    table: TableResource,
    parent: Option<String>,
    id: String,
}

impl RowTarget {
    fn key(&self) -> Result<RowKey, Problem> {
        self.table.key(self.parent.as_deref(), &self.id)
    }
}

impl FromRequestParts<AppState> for RowTarget {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let table = *parts
            .extensions
            .get::<TableResource>()
            .ok_or_else(|| Problem::new(500, "internal error: this API route is not mapped to a table"))?;
        let values = RawPathParams::from_request_parts(parts, state).await;
        let values = values.map_err(|error| Problem::new(400, error.body_text()).at("the path"))?;
        let mut values = values.iter().map(|(_, value)| value.to_owned());
        let parent = table.kind.parent().and_then(|_| values.next());
        Ok(Self { table, parent, id: values.next().unwrap_or_default() })
    }
}

/// Confines a request to the token's account, or else to the one in the parameter `account`.
pub(super) fn audience(principal: &Principal, account: Option<String>) -> Result<Audience, Problem> {
    Ok(match principal.account_filter(account)? {
        Some(account) if principal.account.is_some() => Audience::Customer(account.into()),
        Some(account) => Audience::Account(account.into()),
        None => Audience::Provider,
    })
}

fn not_found(key: &RowKey) -> Problem {
    Problem::of_refusals(&[EditError::not_found(key)])
}

/// The routes of all tables. `others` may have a table's listing already, with live state.
pub(super) fn routes(others: &[Route]) -> Vec<Route> {
    let is_new = |route: &Route| !others.iter().any(|other| other.method == route.method && other.path == route.path);
    let batch = Route::new(Method::POST, "/api/v1/changes", "Changes several rows as one revision", write::batch);
    let batch = writing(batch).header(IF_MATCH).body::<Changes>().response::<Changed>();
    let summary = "Adds, reserves, assigns, releases, edits or deletes many DIDs";
    let numbers = Route::new(Method::POST, "/api/v1/number-changes", summary, write::numbers).scope(Scope::Tables);
    let numbers = numbers.query::<write::Options>().body::<api::NumberChange>().response::<Changed>();
    TableResource::all().flat_map(of_table).filter(is_new).chain([batch, numbers]).chain(audio::routes()).collect()
}

fn of_table(table: TableResource) -> Vec<Route> {
    let kind = table.kind;
    let parameter = match kind.parent().is_some() || kind == Kind::Exchange {
        true => "key",
        false if matches!(kind, Kind::Number | Kind::Ported | Kind::Dno) => "number",
        false => "name",
    };
    let all = table.path("{name}");
    let one = format!("{all}/{{{parameter}}}");
    let of = format!("`[[{}{kind}]]`", kind.parent().map(|parent| format!("{parent}.")).unwrap_or_default());
    let with_row = |route: Route| {
        route.response_as(table.content(JSON_MEDIA_TYPE, RowSchemaVariant::Row)).response_header(ETAG.0, ETAG.1)
    };
    let conditional = |route: Route| writing(route.header(IF_MATCH));
    // Prices and spending limits need the same scope as CDRs and balances. A schedule may hold either.
    let is_priced = matches!(kind, Kind::Account | Kind::Deck | Kind::Rate);
    let scope = if is_priced || kind == Kind::Schedule { Scope::Records } else { Scope::Read };
    // The ownership check decides by the rights of the account.
    let is_managed = CustomerRight::of_table(kind).is_some();
    let managing = |route: Route| if is_managed { route.for_customers() } else { route };
    let is_owned = is_managed || matches!(kind, Kind::Account | Kind::Trunk | Kind::Number);
    let reading =
        |route: Route| Route { for_accounts: is_owned || is_priced || kind == Kind::Port, ..route.scope(scope) };
    let by_customers = |route: Route| if is_owned { route.for_customers() } else { route };
    let list = Route::new(Method::GET, &all, format!("Lists the rows of {of}"), read::list);
    let create = Route::new(Method::POST, &all, format!("Creates a row of {of}"), write::create);
    let get = Route::new(Method::GET, &one, format!("One row of {of}"), read::get);
    let patch = Route::new(Method::PATCH, &one, format!("Changes fields of a row of {of}"), write::patch);
    let delete = Route::new(Method::DELETE, &one, format!("Deletes a row of {of}"), write::delete);
    let mut routes = vec![
        reading(list).query::<Listing>().query::<read::ByExternalId>().response_as(page(table)),
        Route { statuses: vec![StatusCode::CREATED], ..with_row(managing(writing(create))) }
            .body_as(table.content(JSON_MEDIA_TYPE, RowSchemaVariant::New))
            .response_header("Location", "The URL of the row"),
        with_row(reading(get)).query::<read::Within>(),
        by_customers(with_row(conditional(patch))).body_as(table.content(JSON_MEDIA_TYPE, RowSchemaVariant::Patch)),
        managing(conditional(delete)).query::<write::Cascade>(),
    ];
    if matches!(kind, Kind::Trunk | Kind::Screen) {
        let summary = format!("Adds and removes entries of a list in a row of {of}");
        let entries = Route::new(Method::POST, format!("{one}/entries"), summary, write::entries);
        let entries = by_customers(conditional(entries)).body::<Entries>().response_header(ETAG.0, ETAG.1);
        routes.push(Route { statuses: vec![StatusCode::NO_CONTENT], ..entries });
    }
    let for_resellers = kind.is_created_by_resellers();
    let complete = |route: Route| Route { handler: route.handler.layer(Extension(table)), for_resellers, ..route };
    routes.into_iter().map(complete).collect()
}

fn writing(route: Route) -> Route {
    let route = route.repeatable().scope(Scope::Tables).body_max(MAX_ROWS_BODY_BYTES).query::<write::Options>();
    route
        .response_header(write::REVISION_HEADER, "The resulting revision of the tables")
        .response_header(write::WARNING_HEADER, "A warning about the change; repeated for each")
}

fn page(table: TableResource) -> BodyContentSpec {
    BodyContentSpec::new(JSON_MEDIA_TYPE, move |generator| {
        let (rows, row) = (table.kind.plural(), schema(table.columns, RowSchemaVariant::Row, generator));
        let name = format!("{}{}Page", rows[..1].to_uppercase(), &rows[1..]);
        let page = serde_json::json!({
            "type": "object",
            "required": [rows, "more"],
            "properties": {
                &rows: { "type": "array", "items": row, "description": "The rows, ordered by key." },
                "more": { "type": "boolean", "description": "There are more than these." },
                "next": { "type": "string", "description": "The value of `after` for the next page." },
            },
        });
        generator.definitions_mut().insert(name.clone(), page);
        json_schema!({ "$ref": format!("#/components/schemas/{name}") })
    })
}
