//! Routes for exporting and changing the tables, and for their history.

use super::idempotency::ScopedIdempotencyKey;
use super::{AppState, IMPORT_TIMEOUT, MAX_TABLES_BYTES, Route, TABLES_REQUEST_TIMEOUT, blocking, paging};
use crate::preview;
use crate::request::{JsonBody, QueryParameters, negotiate};
use crate::route::BodyContentSpec;
use api::Problem;
use api::show_time;
use api::{Applied, Apply, History, Revision, RevisionDetail, Rollback, RouteQuery};
use api::{Author, Principal, Scope};
use axum::Json;
use axum::extract::{FromRequest as _, Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Method};
use axum::response::IntoResponse;
use control::RecentCallsForSimulation;
use control::changes::advice::ChangeAdvice;
use control::memory::{JobKind, check_rollback, check_room_to_propose, show_revision, within_budget};
use control::routes::explain;
use primitives::clock::Wall;
use raft_store::RevisionInfo;
use schema::Document;
use schema::document::{PrecheckError, StreamingValidator};
use schemars::JsonSchema;
use serde::Deserialize;
use std::path::PathBuf;
use tokio::sync::Semaphore;

type TablesReply<T> = Result<Json<T>, Problem>;

/// Limits how many large documents are parsed concurrently, because each may be 384 MB.
static LARGE_DOCUMENT_PARSE_PERMITS: Semaphore = Semaphore::const_new(2);
/// The size in bytes from which a document is large. Smaller ones are limited only by the tables' queue.
const LARGE_DOCUMENT_BYTES: usize = 1 << 20;

const TOML_MEDIA_TYPE: &str = "application/toml";
/// Response headers of the TOML export: its revision and the digest of its rows.
const REVISION_HEADER: &str = "x-tandem-revision";
const TABLES_DIGEST_HEADER: &str = "x-tandem-digest";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/api/v1/tables", "Exports the tables as TOML, including secrets", export)
            .scope(Scope::Secrets)
            .timeout(TABLES_REQUEST_TIMEOUT)
            .response_as(BodyContentSpec::text(TOML_MEDIA_TYPE))
            .response_as(BodyContentSpec::text("text/plain"))
            .response_header(REVISION_HEADER, "The revision of the exported tables")
            .response_header(TABLES_DIGEST_HEADER, "Their digest; pass it as `since` when applying the edited file"),
        Route::new(Method::PUT, "/api/v1/tables", "Applies TOML files to the tables as one revision", apply)
            .scope(Scope::Tables)
            // A document may have as many rows as an import.
            .timeout(IMPORT_TIMEOUT)
            .body_max(MAX_TABLES_BYTES)
            .query::<ApplyOptions>()
            .repeatable()
            .body::<Apply>()
            .response::<Applied>(),
        Route::new(Method::GET, "/api/v1/history", "The configuration revisions", history)
            .query::<HistoryPage>()
            .response::<History>(),
        Route::new(Method::GET, "/api/v1/history/{revision}", "One revision and what it changed", revision)
            .timeout(TABLES_REQUEST_TIMEOUT)
            .response::<RevisionDetail>(),
        Route::new(
            Method::POST,
            "/api/v1/rollback",
            "Restores the tables to an earlier state, as a new revision",
            rollback,
        )
        .scope(Scope::Tables)
        .timeout(TABLES_REQUEST_TIMEOUT)
        .query::<RollbackOptions>()
        .body::<Rollback>()
        .response::<Applied>(),
        Route::new(Method::GET, "/api/v1/route", "Explains how a call would be routed", route)
            .query::<RouteQuery>()
            .response::<api::Route>(),
        Route::new(Method::GET, "/api/v1/catalogue/profiles", "The stored and the shipped trunk profiles", profiles)
            .response::<api::ProfileCatalogue>(),
    ]
}

async fn profiles(State(state): State<AppState>) -> TablesReply<api::ProfileCatalogue> {
    let entry = |listed: schema::profiles::TrunkProfileCatalogueEntry| api::ProfileEntry {
        name: listed.profile.name.to_string(),
        description: listed.profile.description.as_deref().unwrap_or_default().to_owned(),
        origin: listed.origin.to_string(),
        trunks: listed.trunks,
        toml: listed.toml,
        shipped_toml: listed.shipped_toml.map(str::to_owned),
    };
    let view = state.tables.view();
    let listed = blocking(move || Ok(view.tables().profile_catalogue())).await?;
    Ok(Json(api::ProfileCatalogue { profiles: listed.into_iter().map(entry).collect() }))
}

async fn export(State(state): State<AppState>, headers: HeaderMap) -> Result<impl IntoResponse, Problem> {
    let view = state.tables.view();
    let revision = view.revision.to_string();
    let digest = state.tables.digest(view.revision).map(written).unwrap_or_default();
    let text = blocking(move || within_budget(JobKind::Export, || Ok(view.tables().to_toml()))).await?;
    let kind = (CONTENT_TYPE, negotiate(&headers, TOML_MEDIA_TYPE, "text/plain").to_owned());
    Ok(([kind, (REVISION_HEADER_NAME, revision), (TABLES_DIGEST_HEADER_NAME, digest)], text))
}

const REVISION_HEADER_NAME: axum::http::HeaderName = axum::http::HeaderName::from_static(REVISION_HEADER);
const TABLES_DIGEST_HEADER_NAME: axum::http::HeaderName = axum::http::HeaderName::from_static(TABLES_DIGEST_HEADER);

fn written(digest: u64) -> String {
    format!("{digest:016x}")
}

/// Parses comma-separated digests.
fn digests(text: &str) -> Result<Vec<u64>, Problem> {
    let read = |digest: &str| {
        let what = || Problem::new(400, format!("`{digest}` is not a valid table digest")).field("since");
        let whole = || what().hint("use the 16 digits from the x-tandem-digest header of `GET /api/v1/tables`");
        u64::from_str_radix(digest, 16).ok().filter(|_| digest.len() == 16).ok_or_else(whole)
    };
    text.split(',').filter(|digest| !digest.is_empty()).map(read).collect()
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ApplyOptions {
    /// Only show what would change.
    #[serde(default)]
    dry_run: bool,
    /// In the tables that the files contain, delete the rows that are not listed.
    #[serde(default)]
    prune: bool,
    /// Also replace what customers and operators have changed since the files were last applied.
    #[serde(default)]
    overwrite: bool,
    /// Fail unless the tables are at this revision.
    expect: Option<u64>,
    /// The digest of the tables when the files were exported, or several separated by commas. Fails if the files would
    /// undo later changes.
    #[serde(default)]
    since: String,
    /// With `dry_run`: show the effect on the calls of the last `30m`, `1h` or `1d`.
    simulate: Option<String>,
}

async fn apply(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(how): QueryParameters<ApplyOptions>,
    request: Request,
) -> TablesReply<Applied> {
    let place = || {
        LARGE_DOCUMENT_PARSE_PERMITS
            .try_acquire()
            .map_err(|_| Problem::new(503, "the node is busy reading other large TOML documents; try again"))
    };
    // Take the permit before reading the body, if its length is declared.
    let early = preview::is_large(&request).then(place).transpose()?;
    let (key, query) =
        (ScopedIdempotencyKey::of(request.headers(), &principal)?, request.uri().query().map(str::to_owned));
    let JsonBody(asked) = JsonBody::<Apply>::from_request(preview::look(request, MAX_TABLES_BYTES).await?, &()).await?;
    let key = key.map(|key| key.for_revision(&(query, &asked.files)));
    let Apply { files, who, comment } = asked;
    let bytes = files.iter().map(|file| file.text.len()).sum::<usize>();
    let is_large = bytes >= LARGE_DOCUMENT_BYTES;
    let _place = if is_large && early.is_none() { Some(place()?) } else { early };
    let ApplyOptions { dry_run, prune, overwrite, expect, since, simulate } = how;
    let view = state.tables.view();
    let tables = state.tables.clone();
    let read = move || {
        let files: Vec<_> = files.into_iter().map(|file| (file.name.into(), file.text)).collect();
        // Find invalid rows before a million others fill the memory.
        let wrong =
            files.iter().find_map(|(name, text): &(PathBuf, String)| StreamingValidator::whole(name, text).err());
        if let Some(PrecheckError { errors, .. }) = wrong {
            return Err(Problem::of_tables(&errors));
        }
        let misfits = view.tables().misfits(&files);
        if !misfits.is_empty() {
            return Err(Problem::of_tables(&misfits));
        }
        let mut document = Document::parse(&files).map_err(|errors| Problem::of_tables(&errors))?;
        document.overwrites = overwrite;
        drop(files);
        // Earlier changes may have reached this node while a large document was being parsed.
        let view = if is_large { tables.view() } else { view };
        let advice = match ChangeAdvice::on_document(&tables, &view, &document, prune) {
            Ok(advice) => advice,
            Err(errors) if is_large => return Err(Problem::of_tables(&errors)),
            // The leader may have a newer revision, so let it report the errors.
            Err(_) => ChangeAdvice::default(),
        };
        check_room_to_propose(document.rows().count());
        Ok((document, advice))
    };
    // A small change must be possible however short of memory the node is, because it may be the remedy.
    let document = blocking(move || if is_large { within_budget(JobKind::Document, read) } else { read() });
    let since = digests(&since)?;
    let past = RecentCallsForSimulation::asked(&*state.control, simulate.as_deref(), dry_run).await?;
    let (document, ChangeAdvice { mut notes, warnings, losses, after, .. }) = document.await?;
    if let Some((past, after)) = past.zip(after) {
        let before = state.tables.view();
        notes.extend(blocking(move || Ok(past.lines(&before, &after, Wall::default()))).await?);
    }
    if since.iter().any(|digest| !state.tables.knows(*digest)) {
        notes.push(
            "the files were exported from an unknown revision, so they were not checked against later changes"
                .to_owned(),
        );
    }
    let apply = raft_store::DocumentApplyOptions { prune, dry_run, by: principal.sign(who, comment), expect, since };
    let applied = state.tables.apply_once(document, apply, key).await?;
    Ok(Json(Applied { warnings, losses, ..answered(&state, applied, dry_run, notes).await }))
}

/// The most omitted lines of a diff that are read back from the history.
const MAX_EXTRA_DIFF_LINES: usize = 90_000;

async fn answered(
    state: &AppState,
    mut applied: raft_store::DocumentApplyOutcome,
    dry_run: bool,
    notes: Vec<String>,
) -> Applied {
    // The leader's reply holds only the start of a long diff, while a dry run has all of it.
    let rest = |last: &String| last.strip_prefix("and ")?.strip_suffix(" more")?.parse::<usize>().ok();
    if applied.lines.last().and_then(rest).is_some_and(|rest| rest <= MAX_EXTRA_DIFF_LINES)
        && let Ok(lines) = state.tables.show(applied.revision).await
    {
        applied.lines = lines;
    }
    let digest = state.tables.digest(applied.revision).map(written);
    Applied { revision: applied.revision, dry_run, changes: applied.lines, notes, digest, ..Applied::default() }
}

#[derive(Deserialize, JsonSchema)]
struct HistoryPage {
    /// Only revisions after this one, the `next` of the previous page.
    after: Option<String>,
    /// Maximum number of revisions to return; all by default.
    #[schemars(range(min = 1, max = api::MAX_LISTING_ROWS))]
    limit: Option<usize>,
}

async fn history(
    State(state): State<AppState>,
    QueryParameters(page): QueryParameters<HistoryPage>,
) -> TablesReply<History> {
    let after: u64 = page.after.map_or(Ok(0), |after| after.parse()).map_err(|_| paging::invalid_cursor())?;
    let later = state.tables.history().into_iter().filter(|info| info.revision > after).map(shown);
    let (revisions, next) = paging::page(later, paging::limit_or_all(page.limit)?, |one| one.revision.to_string());
    Ok(Json(History { revisions, more: next.is_some(), next }))
}

async fn revision(State(state): State<AppState>, Path(number): Path<String>) -> TablesReply<RevisionDetail> {
    let none =
        || Problem::new(404, format!("there is no revision {number}")).hint("`tandem history` lists the revisions");
    let asked: u64 = number.parse().map_err(|_| none())?;
    let info = state.tables.history().into_iter().find(|info| info.revision == asked).ok_or_else(none)?;
    let changes = show_revision(&state.tables, asked).await?;
    Ok(Json(RevisionDetail { revision: shown(info), changes }))
}

/// Rollback options. They are query parameters because older releases reject unknown keys in the body.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RollbackOptions {
    /// Fail unless the tables are at this revision.
    expect: Option<u64>,
    /// Undo only this revision and keep later changes.
    #[serde(default)]
    only: bool,
    /// Only report what would change, like `dry_run` in the body.
    #[serde(default)]
    dry_run: bool,
}

async fn rollback(
    State(state): State<AppState>,
    principal: Principal,
    QueryParameters(RollbackOptions { expect, only, dry_run }): QueryParameters<RollbackOptions>,
    JsonBody(asked): JsonBody<Rollback>,
) -> TablesReply<Applied> {
    let dry_run = dry_run || asked.dry_run;
    let Rollback { revision, who, comment, .. } = asked;
    check_rollback(&state.tables, revision, only).await?;
    let warnings = ChangeAdvice::on_rollback(&state.tables, revision, only).await.warnings;
    if only {
        let comment = if comment.is_empty() { format!("undoes {revision}") } else { comment };
        let applied = state.tables.undo(revision, expect, principal.sign(who, comment), dry_run).await?;
        return Ok(Json(Applied { warnings, ..answered(&state, applied, dry_run, Vec::new()).await }));
    }
    let notes = taken_along(&state.tables.history(), revision);
    let applied = state.tables.rollback_from(expect, revision, principal.sign(who, comment), dry_run).await?;
    Ok(Json(Applied { warnings, ..answered(&state, applied, dry_run, notes).await }))
}

/// The most revisions listed when a rollback also reverts others.
const MAX_LISTED_REVERTED_REVISIONS: usize = 10;

/// A note listing all revisions that a rollback reverts; empty if it reverts only one.
fn taken_along(history: &[RevisionInfo], to: u64) -> Vec<String> {
    let since: Vec<&RevisionInfo> = history.iter().filter(|info| info.revision > to).collect();
    if since.len() < 2 {
        return Vec::new();
    }
    let named = |info: &&RevisionInfo| {
        let why = if info.comment.is_empty() { String::new() } else { format!(" ({})", info.comment) };
        let author = Some(info.author()).filter(|author| !author.is_empty());
        format!("{} by {}{why}", info.revision, author.as_deref().unwrap_or("an unknown author"))
    };
    let mut all: Vec<String> = since.iter().rev().take(MAX_LISTED_REVERTED_REVISIONS).map(named).collect();
    if since.len() > MAX_LISTED_REVERTED_REVISIONS {
        all.push(format!("{} older ones", since.len() - MAX_LISTED_REVERTED_REVISIONS));
    }
    vec![format!("undoes {} revisions: {}; use `--only` to undo a single one", since.len(), all.join(", "))]
}

async fn route(
    State(state): State<AppState>,
    QueryParameters(query): QueryParameters<RouteQuery>,
) -> TablesReply<api::Route> {
    let view = state.tables.view();
    let route = explain::route(&view, &*state.control, &query).await?;
    let route = explain::with_credit(route, &view, &state.tables.ledger());
    // Use only local state: an explanation should not wait for other nodes.
    let standing = state.control.own_trunks().await.unwrap_or_default();
    Ok(Json(explain::with_health(route, &standing)))
}

fn shown(info: RevisionInfo) -> Revision {
    let RevisionInfo { revision, at, who, token, comment, added, changed, deleted, rollback_to, digest } = info;
    let digest = digest.map(written);
    Revision {
        revision,
        at: show_time(at),
        author: Author::new(&token, &who),
        comment,
        added,
        changed,
        deleted,
        rollback_to,
        digest,
    }
}
