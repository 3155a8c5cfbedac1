//! Routes for importing rates, DIDs, ported numbers and SIP users, and for backup and restore.

mod parameters;

use super::{AppState, IMPORT_TIMEOUT, MAX_IMPORT_BYTES, Route};
use crate::request::{QueryParameters, negotiate, split_parameters};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use crate::upload::upload;
use api::Problem;
use api::{Imported, Imports};
use api::{Principal, Scope};
use axum::Json;
use axum::body::Body;
use axum::extract::{FromRequestParts as _, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Method};
use axum::response::IntoResponse;
use control::RecentCallsForSimulation;
use control::{Import, ImportTarget};
use importer::TableRows;
use importer::{DidImportOptions, ImportOptions, UserImportOptions};
use parameters::{
    Columns, Notation, OfBackup, OfNumbers, OfPhoneNumbers, OfRates, OfTable, OfUsers, OfZones, RateProfile,
};
use schema::resource::RiskyEditOptIns;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::fmt::Display;
use std::str::FromStr;
use tokio::sync::{Semaphore, mpsc};

/// The content type of a backup.
const BACKUP_CONTENT_TYPE: &str = "application/x-tandem-backup";
/// Limits concurrent backups, because each keeps its revision of the tables in memory.
static BACKUP_PERMITS: Semaphore = Semaphore::const_new(2);
/// The most chunks of a backup that may wait to be sent to the client.
const MAX_QUEUED_BACKUP_CHUNKS: usize = 4;

pub(super) fn routes() -> Vec<Route> {
    let import = |route: Route| {
        let route = route.scope(Scope::Tables).timeout(IMPORT_TIMEOUT).body_max(MAX_IMPORT_BYTES);
        route.body_as(BodyContentSpec::binary(FILE_MEDIA_TYPE)).response::<Imported>()
    };
    let sheet = |route: Route| import(route).query::<Columns>();
    let of_table = |kind: schema::Kind| {
        let (name, handler) = (kind.plural(), move |state, request| table(state, kind, request));
        let route = Route::new(
            Method::POST,
            format!("/api/v1/import/{name}"),
            format!("Imports {name} as one revision"),
            handler,
        );
        sheet(route).query::<Notation>().query::<OfTable>()
    };
    let mut routes = vec![
        sheet(Route::new(Method::POST, "/api/v1/import/rates", "Imports rates of a deck as one revision", rates))
            .query::<RateProfile>()
            .query::<OfRates>(),
        sheet(Route::new(Method::POST, "/api/v1/import/numbers", "Imports DIDs as one revision", numbers))
            .query::<OfNumbers>(),
        sheet(Route::new(Method::POST, "/api/v1/import/ported", "Imports ported numbers as one revision", ported))
            .query::<OfPhoneNumbers>(),
        sheet(Route::new(Method::POST, "/api/v1/import/dno", "Imports a do-not-originate list as one revision", dno))
            .query::<OfPhoneNumbers>(),
        sheet(Route::new(Method::POST, "/api/v1/import/zones", "Imports origin zones as one revision", zones))
            .query::<OfZones>(),
        sheet(Route::new(Method::POST, "/api/v1/import/users", "Imports SIP users as one revision", users))
            .query::<OfUsers>(),
        import(Route::new(Method::POST, "/api/v1/restore", "Restores the tables from a backup", restore))
            .scope(Scope::Secrets)
            .query::<OfBackup>(),
        Route::new(
            Method::GET,
            "/api/v1/backup",
            "All tables with their secrets, as a file for /api/v1/restore",
            backup,
        )
        .scope(Scope::Secrets)
        .response_as(BodyContentSpec::binary(BACKUP_CONTENT_TYPE))
        .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE)),
        Route::new(Method::GET, "/api/v1/imports", "Running and recent imports on this node", list)
            .response::<Imports>(),
    ];
    routes.extend(TableRows::KINDS.map(of_table));
    routes
}

/// The parameters common to all imports.
struct ImportParameters {
    profile: ImportOptions,
    sheet: Option<String>,
    replace: bool,
    overwrite: bool,
    dry_run: bool,
    expect: Option<u64>,
    since: Option<u64>,
    file: Option<String>,
    who: Option<String>,
    comment: Option<String>,
    id: Option<String>,
}

type ImportReply = Result<Json<Imported>, Problem>;

/// The parameters of an import: the `options` of its profile, which may be repeated, and the others.
pub(super) fn with_profile<T: DeserializeOwned>(
    request: &Request,
    options: &[&str],
) -> Result<(ImportOptions, T), Problem> {
    let (pairs, asked) = split_parameters(request.uri(), options)?;
    let mut profile = ImportOptions::default();
    for (option, value) in pairs {
        profile.set(&option, &value).map_err(|error| Problem::new(400, error.what).field(option).hint(error.hint))?;
    }
    Ok((profile, asked))
}

async fn rates(state: State<AppState>, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfRates) = with_profile(&request, ImportOptions::RATE_OPTIONS)?;
    asked.dry_run |= asked.preview;
    let how = asked.how(profile);
    let OfRates { deck, preview, simulate, dry_run, .. } = asked;
    let past = RecentCallsForSimulation::asked(&*state.control, simulate.as_deref(), dry_run).await?;
    import(state, ImportTarget::Rates { deck, preview, past }, how, request).await
}

async fn numbers(state: State<AppState>, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfNumbers) = with_profile(&request, ImportOptions::COLUMN_OPTIONS)?;
    let how = ImportParameters { overwrite: asked.overwrite, ..asked.how(profile) };
    // Allow a space after the colon.
    let to = asked.to.map(|to| to.split_whitespace().collect::<String>());
    let (to, country) = (given("to", to)?, given("country", asked.country)?);
    let (account, label) = (asked.account.map(Into::into), asked.label.map(Into::into));
    let options = DidImportOptions { replace: how.replace, account, to, country, stock: asked.stock, label };
    control::changes::numbers::check_import(&options)?;
    let permits = RiskyEditOptIns { moves: asked.moves, foreign: asked.allow_foreign, ..RiskyEditOptIns::default() };
    import(state, ImportTarget::Numbers(options, permits), how, request).await
}

async fn ported(state: State<AppState>, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfPhoneNumbers) = with_profile(&request, ImportOptions::COLUMN_OPTIONS)?;
    let how = asked.how(profile);
    import(state, ImportTarget::Ported(given("country", asked.country)?), how, request).await
}

async fn dno(state: State<AppState>, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfPhoneNumbers) = with_profile(&request, ImportOptions::COLUMN_OPTIONS)?;
    let how = asked.how(profile);
    import(state, ImportTarget::Dno(given("country", asked.country)?), how, request).await
}

async fn zones(state: State<AppState>, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfZones) = with_profile(&request, ImportOptions::COLUMN_OPTIONS)?;
    let how = asked.how(profile);
    if how.replace {
        let problem =
            Problem::parameter("replace", "an import does not delete zones, because other decks may use them");
        return Err(problem.hint("remove it; each zone in the file gets exactly the file's prefixes"));
    }
    import(state, ImportTarget::Zones(asked.deck), how, request).await
}

async fn users(state: State<AppState>, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfUsers) = with_profile(&request, ImportOptions::COLUMN_OPTIONS)?;
    let how = ImportParameters { overwrite: asked.overwrite, ..asked.how(profile) };
    let country = given("country", asked.country)?;
    let options = UserImportOptions { replace: how.replace, account: asked.account.map(Into::into), country };
    let permits = RiskyEditOptIns { moves: asked.moves, foreign: asked.allow_foreign, ..RiskyEditOptIns::default() };
    import(state, ImportTarget::Users(options, permits), how, request).await
}

async fn table(state: State<AppState>, kind: schema::Kind, request: Request) -> ImportReply {
    let (profile, mut asked): (_, OfTable) = with_profile(&request, TableRows::OPTIONS)?;
    let how = ImportParameters { overwrite: asked.overwrite, ..asked.how(profile) };
    if how.replace {
        let problem = Problem::parameter("replace", format!("an import does not delete {}", kind.plural()));
        return Err(problem.hint("remove it; `tandem rollback` takes an import back"));
    }
    let permits = RiskyEditOptIns { moves: asked.moves, foreign: asked.allow_foreign, ..RiskyEditOptIns::default() };
    import(state, ImportTarget::Table(kind, permits), how, request).await
}

/// Parses a parameter with `FromStr`, using the type's error message as the hint.
fn given<T>(name: &str, text: Option<String>) -> Result<Option<T>, Problem>
where
    T: FromStr,
    T::Err: Display,
{
    let read = |text: String| {
        text.parse().map_err(|error: T::Err| {
            Problem::new(400, format!("`{text}` is not valid")).field(name).hint(error.to_string())
        })
    };
    text.map(read).transpose()
}

async fn restore(
    state: State<AppState>,
    QueryParameters(asked): QueryParameters<OfBackup>,
    request: Request,
) -> ImportReply {
    let OfBackup { dry_run, expect, file, who, comment, id } = asked;
    let how = ImportParameters {
        profile: ImportOptions::default(),
        sheet: None,
        replace: true,
        overwrite: true,
        dry_run,
        expect,
        since: None,
        file,
        who,
        comment,
        id,
    };
    import(state, ImportTarget::Backup, how, request).await
}

/// Streams a backup. Rows are serialised on a blocking thread as the client reads, so a slow client buffers only a few
/// chunks.
async fn backup(State(state): State<AppState>, headers: HeaderMap) -> Result<impl IntoResponse, Problem> {
    let place = BACKUP_PERMITS.try_acquire();
    let place = place.map_err(|_| {
        Problem::new(503, "this node is already writing its maximum number of backups")
            .hint("try again when the running backups have finished")
    })?;
    let backup = control::TableBackup::take(state.tables.clone()).await?;
    let (to, pieces) = mpsc::channel(MAX_QUEUED_BACKUP_CHUNKS);
    tokio::task::spawn_blocking(move || {
        let _place = place;
        backup.write(&state.control.erasures(), |piece| to.blocking_send(piece).is_ok());
    });
    let next = |mut pieces: mpsc::Receiver<Vec<u8>>| async move {
        let piece = pieces.recv().await?;
        Some((Ok::<_, Infallible>(piece), pieces))
    };
    let media_type = negotiate(&headers, BACKUP_CONTENT_TYPE, FILE_MEDIA_TYPE);
    Ok(([(CONTENT_TYPE, media_type)], Body::from_stream(futures_util::stream::unfold(pieces, next))))
}

async fn list(State(state): State<AppState>) -> Json<Imports> {
    Json(Imports { imports: state.imports.list() })
}

async fn import(
    State(state): State<AppState>,
    what: ImportTarget,
    how: ImportParameters,
    request: Request,
) -> ImportReply {
    let kind = if matches!(what, ImportTarget::Backup) { BACKUP_CONTENT_TYPE } else { "text/csv" };
    let (mut parts, body) = request.into_parts();
    let principal = Principal::from_request_parts(&mut parts, &()).await?;
    let body = sent_as(Request::from_parts(parts, body), kind)?;
    let ImportParameters { profile, sheet, replace, overwrite, dry_run, expect, since, file, who, comment, id } = how;
    let file = file.unwrap_or_else(|| "the body".to_owned());
    let by = principal.sign(who.unwrap_or_default(), comment.unwrap_or_default());
    let running = state.imports.begin(&id.unwrap_or_default(), &what, &file, &by)?;
    let progress = running.progress();
    let (upload, pump) = upload(body, MAX_IMPORT_BYTES, progress.clone());
    let import =
        Import { what, file, sheet, profile, replace, overwrite, dry_run, expect, since, by, upload, progress };
    // Run both concurrently: the import reads what the pump delivers, and an invalid file is still read to its end.
    let (moved, imported) = tokio::join!(pump.run(), state.control.import(import));
    let result = moved.and(imported);
    running.end(result.as_ref().err());
    result.map(Json)
}

/// Checks the content type. A cross-origin page cannot send it without a CORS preflight, which we never allow.
pub(super) fn sent_as(request: Request, wanted: &str) -> Result<Body, Problem> {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if ![wanted, FILE_MEDIA_TYPE].contains(&kind.split(';').next().unwrap_or_default().trim()) {
        return Err(Problem::new(415, format!("the body is not {wanted}"))
            .hint(format!("send `Content-Type: {wanted}` or `{FILE_MEDIA_TYPE}`")));
    }
    Ok(request.into_body())
}
