//! Routes for importing rates, DIDs, ported numbers and SIP users, and for backup and restore.

use super::{AppState, IMPORT_MAX, PATIENCE_IMPORT, Route};
use crate::api::{Imported, Imports};
use crate::auth::Scope;
use crate::imports::{Import, ImportOf, upload};
use crate::problem::Problem;
use crate::request::{Parameters, split_parameters};
use crate::simulate::Past;
use crate::time::show_time;
use ::model::import::{DateOrder, DecimalSign, Deleted, NumberOptions, Profile, UserOptions};
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get, post};
use clock::Wall;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::fmt::Display;
use std::str::FromStr;
use std::time::SystemTime;
use tables::Signature;
use tokio::sync::{Semaphore, mpsc};

type Meaning = (&'static str, &'static str, &'static str);

const DECK: Meaning = ("deck", "string", "The deck. It must exist, because it sets the currency");
const FROM: Meaning = ("from", "string", "Effective date for rows without one (a date, or RFC 3339)");
const DATES: Meaning = ("dates", "string", "`day-first` or `month-first`, if the dates of the file are ambiguous");
const DECIMAL: Meaning = ("decimal", "string", "`comma` or `point`: the decimal sign, if the prices are ambiguous");
const DELETED: Meaning = (
    "deleted",
    "string",
    "Prefixes that the file marks as deleted: `closed` (default) blocks them, `removed` lets a shorter prefix apply",
);
const COLUMN: Meaning =
    ("column", "string", "`HEADER=FIELD`: read a column, given by header or number, as a field. Repeatable");
const IGNORE_COLUMN: Meaning = ("ignore_column", "string", "Skip a column, given by header or number. Repeatable");
const REMARK: Meaning =
    ("remark", "string", "`TEXT=MEANING`: a remark means `open`, `closed` or `deleted`. Repeatable");
const IGNORE_NOTE: Meaning =
    ("ignore_note", "string", "Skip titles and notes that contain this text, or the sheet of this name. Repeatable");
const INCREMENT: Meaning = ("increment", "string", "Billing increment for rows without one, such as `60/1`");
const TIMEZONE: Meaning = ("timezone", "string", "Time zone of dates without an offset, such as `Europe/Berlin`");
const SIMULATE: Meaning =
    ("simulate", "string", "With `dry_run`: show the effect on the calls of the last `30m`, `1h` or `1d`");
const ACCOUNT: Meaning = ("account", "string", "Account for rows without one");
const TO: Meaning = ("to", "string", "Destination for rows without one, such as `trunk:acme-pbx`");
const COUNTRY: Meaning = ("country", "string", "Country of numbers without a country code, such as `GB`");
const REPLACE: Meaning = ("replace", "boolean", "Delete rows that are not in the file");
const DRY_RUN: Meaning = ("dry_run", "boolean", "Only show what would change");
const EXPECT: Meaning = ("expect", "integer", "Fail unless the tables are at this revision");
const SHEET: Meaning = ("sheet", "string", "The sheet to import, if a workbook has several");
const FILE: Meaning = ("file", "string", "The name of the file, for messages");
const WHO: Meaning = ("who", "string", "Author of the revision");
const COMMENT: Meaning = ("comment", "string", "Comment stored with the revision");
const ID: Meaning = ("id", "string", "The ID under which /api/v1/imports lists it");

/// The content type of a backup.
const OF_A_BACKUP: &str = "application/x-tandem-backup";
/// Limits concurrent backups, because each keeps its revision of the tables in memory.
static BACKUPS: Semaphore = Semaphore::const_new(2);
/// The capacity of the queue of unsent backup chunks.
const PIECES: usize = 4;

const OF_BACKUP: &[Meaning] = &[DRY_RUN, EXPECT, FILE, WHO, COMMENT, ID];
const OF_RATES: &[Meaning] = &[
    DECK,
    FROM,
    DATES,
    DECIMAL,
    DELETED,
    REMARK,
    IGNORE_NOTE,
    INCREMENT,
    TIMEZONE,
    SHEET,
    COLUMN,
    IGNORE_COLUMN,
    REPLACE,
    DRY_RUN,
    SIMULATE,
    EXPECT,
    FILE,
    WHO,
    COMMENT,
    ID,
];
const OF_NUMBERS: &[Meaning] =
    &[ACCOUNT, TO, COUNTRY, SHEET, COLUMN, IGNORE_COLUMN, REPLACE, DRY_RUN, EXPECT, FILE, WHO, COMMENT, ID];
const OF_PORTED: &[Meaning] =
    &[COUNTRY, SHEET, COLUMN, IGNORE_COLUMN, REPLACE, DRY_RUN, EXPECT, FILE, WHO, COMMENT, ID];
const OF_USERS: &[Meaning] =
    &[ACCOUNT, COUNTRY, SHEET, COLUMN, IGNORE_COLUMN, REPLACE, DRY_RUN, EXPECT, FILE, WHO, COMMENT, ID];

pub(super) fn routes() -> Vec<Route> {
    let import = |path, summary, parameters, handler: fn() -> MethodRouter<AppState>| Route {
        method: "post",
        scope: Some(Scope::Tables),
        parameters,
        body: Some("csv"),
        answer: Some("Imported"),
        patience: PATIENCE_IMPORT,
        body_max: IMPORT_MAX,
        ..Route::get(path, summary, handler)
    };
    vec![
        import("/api/v1/import/rates", "Imports rates of a deck as one revision", OF_RATES, || post(rates)),
        import("/api/v1/import/numbers", "Imports DIDs as one revision", OF_NUMBERS, || post(numbers)),
        import("/api/v1/import/ported", "Imports ported numbers as one revision", OF_PORTED, || post(ported)),
        import("/api/v1/import/users", "Imports SIP users as one revision", OF_USERS, || post(users)),
        Route {
            body: Some("backup"),
            parameters: OF_BACKUP,
            ..import("/api/v1/restore", "Restores the tables from a backup as one revision", OF_BACKUP, || {
                post(restore)
            })
        },
        Route {
            scope: Some(Scope::Tables),
            answer: Some("backup"),
            ..Route::get("/api/v1/backup", "All tables with their secrets, as a file for /api/v1/restore", || {
                get(backup)
            })
        },
        Route {
            answer: Some("Imports"),
            ..Route::get("/api/v1/imports", "Running and recent imports on this node", || get(list))
        },
    ]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfRates {
    deck: String,
    from: Option<String>,
    dates: Option<String>,
    decimal: Option<String>,
    deleted: Option<String>,
    sheet: Option<String>,
    simulate: Option<String>,
    #[serde(default)]
    replace: bool,
    #[serde(default)]
    dry_run: bool,
    expect: Option<u64>,
    file: Option<String>,
    who: Option<String>,
    comment: Option<String>,
    id: Option<String>,
}

/// The parameters common to all imports.
struct How {
    profile: Profile,
    sheet: Option<String>,
    replace: bool,
    dry_run: bool,
    expect: Option<u64>,
    file: Option<String>,
    who: Option<String>,
    comment: Option<String>,
    id: Option<String>,
}

/// Defines an import's parameters: its own plus the common ones.
macro_rules! parameters {
    ($name:ident { $($own:ident),+ }) => {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct $name {
            $($own: Option<String>,)+
            sheet: Option<String>,
            #[serde(default)]
            replace: bool,
            #[serde(default)]
            dry_run: bool,
            expect: Option<u64>,
            file: Option<String>,
            who: Option<String>,
            comment: Option<String>,
            id: Option<String>,
        }

        impl $name {
            fn how(&mut self, profile: Profile) -> How {
                let Self { sheet, replace, dry_run, expect, file, who, comment, id, .. } = self;
                let (sheet, file, who) = (sheet.take(), file.take(), who.take());
                let (replace, dry_run, expect) = (*replace, *dry_run, *expect);
                How { profile, sheet, replace, dry_run, expect, file, who, comment: comment.take(), id: id.take() }
            }
        }
    };
}

parameters!(OfNumbers { account, to, country });
parameters!(OfPorted { country });
parameters!(OfUsers { account, country });

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfBackup {
    #[serde(default)]
    dry_run: bool,
    expect: Option<u64>,
    file: Option<String>,
    who: Option<String>,
    comment: Option<String>,
    id: Option<String>,
}

type Answered = Result<Json<Imported>, Problem>;

/// The parameters of an import: the `options` of its profile, which may be repeated, and the others.
fn with_profile<T: DeserializeOwned>(request: &Request, options: &[&str]) -> Result<(Profile, T), Problem> {
    let (pairs, asked) = split_parameters(request.uri(), options)?;
    let mut profile = Profile::default();
    for (option, value) in pairs {
        profile.set(&option, &value).map_err(|error| Problem::new(400, error.what).at(option).mend(error.mend))?;
    }
    Ok((profile, asked))
}

async fn rates(desk: State<AppState>, request: Request) -> Answered {
    let (profile, asked) = with_profile(&request, Profile::RATE_OPTIONS)?;
    let OfRates { deck, from, dates, decimal, deleted, simulate, .. } = asked;
    let OfRates { sheet, replace, dry_run, expect, file, who, comment, id, .. } = asked;
    let from = from.map(|from| day_or_time(&from, &profile)).transpose()?;
    let dates = word("dates", dates, DateOrder::of_word, "write `day-first` or `month-first`")?;
    let decimal = word("decimal", decimal, DecimalSign::of_word, "write `comma` or `point`")?;
    let deleted = word("deleted", deleted, Deleted::of_word, "write `closed` or `removed`")?.unwrap_or_default();
    let past = Past::asked(&*desk.board, simulate.as_deref(), dry_run).await?;
    let how = How { profile, sheet, replace, dry_run, expect, file, who, comment, id };
    import(desk, ImportOf::Rates { deck, from, dates, decimal, deleted, past }, how, request).await
}

/// Parses a parameter that is one of a few keywords.
fn word<T>(name: &str, text: Option<String>, read: fn(&str) -> Option<T>, mend: &str) -> Result<Option<T>, Problem> {
    let known = |word: String| {
        read(&word).ok_or_else(|| Problem::new(400, format!("`{word}` is not valid")).at(name).mend(mend))
    };
    text.map(known).transpose()
}

async fn numbers(desk: State<AppState>, request: Request) -> Answered {
    let (profile, mut asked): (_, OfNumbers) = with_profile(&request, Profile::COLUMN_OPTIONS)?;
    let how = asked.how(profile);
    // Allow a space after the colon.
    let to = asked.to.map(|to| to.split_whitespace().collect::<String>());
    let (to, country) = (given("to", to)?, given("country", asked.country)?);
    let options = NumberOptions { replace: how.replace, account: asked.account.map(Into::into), to, country };
    import(desk, ImportOf::Numbers(options), how, request).await
}

async fn ported(desk: State<AppState>, request: Request) -> Answered {
    let (profile, mut asked): (_, OfPorted) = with_profile(&request, Profile::COLUMN_OPTIONS)?;
    let how = asked.how(profile);
    import(desk, ImportOf::Ported(given("country", asked.country)?), how, request).await
}

async fn users(desk: State<AppState>, request: Request) -> Answered {
    let (profile, mut asked): (_, OfUsers) = with_profile(&request, Profile::COLUMN_OPTIONS)?;
    let how = asked.how(profile);
    let country = given("country", asked.country)?;
    let options = UserOptions { replace: how.replace, account: asked.account.map(Into::into), country };
    import(desk, ImportOf::Users(options), how, request).await
}

/// Parses a parameter with `FromStr`, using the type's error message as the hint.
fn given<T>(name: &str, text: Option<String>) -> Result<Option<T>, Problem>
where
    T: FromStr,
    T::Err: Display,
{
    let read = |text: String| {
        text.parse().map_err(|error: T::Err| {
            Problem::new(400, format!("`{text}` is not valid")).at(name).mend(error.to_string())
        })
    };
    text.map(read).transpose()
}

async fn restore(desk: State<AppState>, Parameters(asked): Parameters<OfBackup>, request: Request) -> Answered {
    let OfBackup { dry_run, expect, file, who, comment, id } = asked;
    let how = How { profile: Profile::default(), sheet: None, replace: true, dry_run, expect, file, who, comment, id };
    import(desk, ImportOf::Backup, how, request).await
}

/// Streams a backup. Rows are serialised on a blocking thread as the client reads, so a slow client buffers only a few
/// chunks.
async fn backup(State(desk): State<AppState>) -> Result<impl IntoResponse, Problem> {
    let place = BACKUPS.try_acquire();
    let place =
        place.map_err(|_| Problem::new(503, "other backups are in progress").mend("try again when they are done"))?;
    let (view, cluster) = (desk.tables.view(), desk.tables.cluster());
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let made = show_time(Wall(u64::try_from(now.as_millis()).unwrap_or(u64::MAX)));
    let ledger = desk.tables.statement().await?;
    let (to, pieces) = mpsc::channel(PIECES);
    tokio::task::spawn_blocking(move || {
        let _place = place;
        tables::backup::write(&view, &cluster.id, &made, ledger, |piece| to.blocking_send(piece).is_ok());
    });
    let next = |mut pieces: mpsc::Receiver<Vec<u8>>| async move {
        let piece = pieces.recv().await?;
        Some((Ok::<_, Infallible>(piece), pieces))
    };
    Ok(([(CONTENT_TYPE, OF_A_BACKUP)], Body::from_stream(futures_util::stream::unfold(pieces, next))))
}

async fn list(State(desk): State<AppState>) -> Json<Imports> {
    Json(Imports { imports: desk.imports.list() })
}

async fn import(State(desk): State<AppState>, what: ImportOf, how: How, request: Request) -> Answered {
    let kind = if matches!(what, ImportOf::Backup) { OF_A_BACKUP } else { "text/csv" };
    let body = sent_as(request, kind)?;
    let How { profile, sheet, replace, dry_run, expect, file, who, comment, id } = how;
    let file = file.unwrap_or_else(|| "the body".to_owned());
    let (who, id) = (who.unwrap_or_default(), id.unwrap_or_default());
    let running = desk.imports.begin(&id, &what, &file, &who)?;
    let progress = running.progress();
    let (upload, pump) = upload(body, IMPORT_MAX, progress.clone());
    let by = Signature { who, comment: comment.unwrap_or_default() };
    let import = Import { what, file, sheet, profile, replace, dry_run, expect, by, upload, progress };
    // Run both concurrently: the import reads what the pump delivers, and an invalid file is still read to its end.
    let (moved, imported) = tokio::join!(pump.run(), desk.board.import(import));
    let result = moved.and(imported);
    running.end(result.as_ref().err());
    result.map(Json)
}

/// Checks the content type. A cross-origin page cannot send it without a CORS preflight, which we never allow.
fn sent_as(request: Request, wanted: &str) -> Result<Body, Problem> {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if kind.split(';').next().unwrap_or_default().trim() != wanted {
        return Err(
            Problem::new(415, format!("the body is not {wanted}")).mend(format!("send `Content-Type: {wanted}`"))
        );
    }
    Ok(request.into_body())
}

fn day_or_time(text: &str, profile: &Profile) -> Result<clock::Wall, Problem> {
    let mend = "write it as 2026-01-31 or 2026-01-31T12:00:00Z";
    profile.date(text).ok_or_else(|| Problem::new(400, format!("`{text}` is not a date")).at("from").mend(mend))
}
