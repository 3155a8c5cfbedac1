//! Routes for the messages in mailboxes. The settings of a mailbox are columns of its user.

use super::{AppState, Route};
use crate::request::{JsonBody, negotiate};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use api::{Principal, Problem, Scope, VoiceMessageChange};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use control::logins::AuditedLoginEditor;
use control::pbx::recordings::WAV_MEDIA_TYPE;
use control::pbx::voicemail::Mailbox;

const VOICEMAIL_MESSAGE_PATH: &str = "/api/v1/voicemail/{user}/{id}";

pub(super) fn routes() -> [Route; 4] {
    let audio = Route::new(
        Method::GET,
        format!("{VOICEMAIL_MESSAGE_PATH}/audio"),
        "A message or greeting as a WAV file",
        audio,
    )
    .header(("Range", "One range of bytes, such as `bytes=0-65535`"))
    .response_as(BodyContentSpec::binary(WAV_MEDIA_TYPE))
    .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE));
    let mark = Route::new(Method::PATCH, VOICEMAIL_MESSAGE_PATH, "Marks a message as heard or new", mark)
        .body::<VoiceMessageChange>();
    let delete = Route::new(Method::DELETE, VOICEMAIL_MESSAGE_PATH, "Deletes a message or the greeting", delete);
    [
        Route::new(Method::GET, "/api/v1/voicemail/{user}", "The messages in a user's mailbox", list)
            .response::<api::Mailbox>(),
        Route { statuses: vec![StatusCode::OK, StatusCode::PARTIAL_CONTENT], ..audio },
        Route { statuses: vec![StatusCode::NO_CONTENT], ..mark },
        Route { statuses: vec![StatusCode::NO_CONTENT], ..delete },
    ]
    .map(|route| route.scope(Scope::Recordings).for_accounts())
}

async fn list(
    State(state): State<AppState>,
    principal: Principal,
    Path(user): Path<String>,
) -> Result<Json<api::Mailbox>, Problem> {
    Ok(Json(Mailbox::open(&state.tables, &principal, &user)?.describe()))
}

async fn audio(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    headers: HeaderMap,
    Path((user, id)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let mailbox = Mailbox::open(&state.tables, &principal, &user)?;
    mailbox
        .download(&*state.control, &id, auditor, &headers, negotiate(&headers, WAV_MEDIA_TYPE, FILE_MEDIA_TYPE))
        .await
}

async fn mark(
    State(state): State<AppState>,
    principal: Principal,
    Path((user, id)): Path<(String, String)>,
    JsonBody(change): JsonBody<VoiceMessageChange>,
) -> Result<StatusCode, Problem> {
    Mailbox::open(&state.tables, &principal, &user)?.mark(&id, change.heard).await.map(|()| StatusCode::NO_CONTENT)
}

async fn delete(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    Path((user, id)): Path<(String, String)>,
) -> Result<StatusCode, Problem> {
    Mailbox::open(&state.tables, &principal, &user)?.delete(&id, auditor).await.map(|()| StatusCode::NO_CONTENT)
}
