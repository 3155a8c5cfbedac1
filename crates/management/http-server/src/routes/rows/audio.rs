//! An announcement's audio as a file.

use super::write::RowWriteContext;
use super::{ETAG, JSON_MEDIA_TYPE, TableResource, audience, writing};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE, IF_MATCH};
use crate::routes::{AppState, Route};
use crate::row_schema::RowSchemaVariant;
use api::{Principal, Problem};
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use axum::http::header::{self, CONTENT_TYPE};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use control::pbx::announcements::{self, ANNOUNCEMENT_UPLOAD_TIMEOUT, MAX_CUSTOMER_ANNOUNCEMENT_BYTES, MAX_FILE_BYTES};
use control::pbx::recordings::WAV_MEDIA_TYPE;
use schema::resource::EditAction;
use schema::{Kind, RowKey};
use serde_json::json;

const ANNOUNCEMENT_AUDIO_PATH: &str = "/api/v1/announcements/{name}/audio";

pub(super) fn routes() -> [Route; 2] {
    let summary = "Creates an announcement from a WAV, MP3, M4A, Ogg or FLAC file, or replaces its audio";
    let upload = writing(Route::new(Method::PUT, ANNOUNCEMENT_AUDIO_PATH, summary, upload).header(IF_MATCH))
        .for_customers()
        .body_max(MAX_FILE_BYTES)
        .timeout(ANNOUNCEMENT_UPLOAD_TIMEOUT)
        .body_as(BodyContentSpec::binary(FILE_MEDIA_TYPE))
        .response_as(TableResource::of(Kind::Announcement).content(JSON_MEDIA_TYPE, RowSchemaVariant::Row))
        .response_header(ETAG.0, ETAG.1);
    let download = Route::new(Method::GET, ANNOUNCEMENT_AUDIO_PATH, "An announcement as a WAV file", download)
        .for_accounts()
        .response_as(BodyContentSpec::binary(WAV_MEDIA_TYPE))
        .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE));
    [Route { account_body_max: Some(MAX_CUSTOMER_ANNOUNCEMENT_BYTES), ..upload }, download]
}

async fn upload(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    headers: HeaderMap,
    writer: RowWriteContext,
    file: Result<Bytes, BytesRejection>,
) -> Result<Response, Problem> {
    let file = file.map_err(|error| Problem::new(error.status().as_u16(), error.body_text()).at("the body"))?;
    let (kind, audience) = (Kind::Announcement, audience(&principal, None)?);
    // The leader would refuse it too, but only after the file has occupied the decoder.
    if !audience.manages(state.tables.view().tables(), kind) {
        return Err(Problem::new(403, "your account may not upload announcements").hint("ask your provider"));
    }
    let audio = announcements::convert(file, principal.account.as_deref()).await?;
    let view = state.tables.view();
    let key = |name: &str| RowKey::Announcement(name.into());
    let exists = |name: &str| view.tables().get(&key(name)).is_some_and(|row| audience.sees(view.tables(), &row));
    let name = match principal.account.as_deref().and_then(|account| view.account(account)) {
        Some(account) if !exists(&name) => account.row_name(kind, &name),
        _ => name,
    };
    let action = match exists(&name) || headers.contains_key(header::IF_MATCH) {
        true => EditAction::Patch(key(&name), json!({ "audio": audio })),
        false => EditAction::Create { kind, parent: None, row: json!({ "name": name, "audio": audio }) },
    };
    writer.one(&state, TableResource::of(kind), action, StatusCode::OK).await
}

async fn download(
    State(state): State<AppState>,
    principal: Principal,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let file = announcements::wav(state.tables.view().tables(), &audience(&principal, None)?, &name)?;
    Ok(([(CONTENT_TYPE, crate::request::negotiate(&headers, WAV_MEDIA_TYPE, FILE_MEDIA_TYPE))], file).into_response())
}
