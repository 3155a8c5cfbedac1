//! Routes for call recordings.

use super::{AppState, Route};
use crate::request::{JsonBody, negotiate};
use crate::route::{BodyContentSpec, FILE_MEDIA_TYPE};
use api::{Principal, Problem, Recording, RecordingChange, Scope};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use control::logins::AuditedLoginEditor;
use control::pbx::recordings::{self, WAV_MEDIA_TYPE};
use control::permissions::visibility;

const RECORDING_PATH: &str = "/api/v1/calls/{id}/recording";

pub(super) fn routes() -> Vec<Route> {
    let audio =
        Route::new(Method::GET, format!("{RECORDING_PATH}/audio"), "A call's recording as a stereo WAV file", audio)
            .scope(Scope::Recordings)
            .for_accounts()
            .header(("Range", "One range of bytes, such as `bytes=0-65535`"))
            .response_as(BodyContentSpec::binary(WAV_MEDIA_TYPE))
            .response_as(BodyContentSpec::binary(FILE_MEDIA_TYPE));
    let change = Route::new(Method::PATCH, RECORDING_PATH, "Pauses or resumes the recording of an active call", change)
        .scope(Scope::Calls)
        .for_accounts()
        .body::<RecordingChange>();
    let delete = Route::new(
        Method::DELETE,
        RECORDING_PATH,
        "Deletes the recording of an ended call. Staff also need the scope `tables`",
        delete,
    )
    .scope(Scope::Recordings)
    .for_accounts();
    vec![
        Route::new(Method::GET, RECORDING_PATH, "The length and the gaps of a call's recording", describe)
            .scope(Scope::Recordings)
            .for_accounts()
            .response::<Recording>(),
        Route { statuses: vec![StatusCode::OK, StatusCode::PARTIAL_CONTENT], ..audio },
        Route { statuses: vec![StatusCode::NO_CONTENT], ..change },
        Route { statuses: vec![StatusCode::NO_CONTENT], ..delete },
    ]
}

async fn describe(
    State(state): State<AppState>,
    principal: Principal,
    Path(id): Path<String>,
) -> Result<Json<Recording>, Problem> {
    Ok(Json(recordings::find(&*state.control, &state.tables.view(), &principal, &id).await?.describe()))
}

async fn audio(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    headers: HeaderMap,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let recording = recordings::find(&*state.control, &state.tables.view(), &principal, &id).await?;
    Ok(recording.download(auditor, &headers, negotiate(&headers, WAV_MEDIA_TYPE, FILE_MEDIA_TYPE)).await)
}

async fn change(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    Path(id): Path<String>,
    JsonBody(change): JsonBody<RecordingChange>,
) -> Result<StatusCode, Problem> {
    if principal.account.is_some() {
        visibility::call(&*state.control, &state.tables.view(), &principal, &id, false).await?;
    }
    recordings::pause(&*state.control, (&principal, auditor), &id, change.paused).await.map(|()| StatusCode::NO_CONTENT)
}

async fn delete(
    State(state): State<AppState>,
    principal: Principal,
    auditor: AuditedLoginEditor,
    Path(id): Path<String>,
) -> Result<StatusCode, Problem> {
    recordings::delete(&*state.control, &state.tables.view(), (&principal, auditor), &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
