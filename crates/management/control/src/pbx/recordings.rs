//! Access to call recordings for the API and the console: who may listen, the audit log and the download.

use crate::logins::AuditedLoginEditor;
use crate::{ControlPlane, Recording};
use ::recordings::{GapReason, ObjectName};
use api::{Principal, Problem, Scope};
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use parking_lot::Mutex;
use routing::View;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use switch::RecordingPauseOutcome;
use tokio::time::{Instant, timeout};

/// The media type of a recording.
pub const WAV_MEDIA_TYPE: &str = "audio/wav";
/// A player requests a recording in many ranges, which are one entry of the audit log within this time.
const DOWNLOAD_AUDIT_DEDUP_WINDOW: Duration = Duration::from_secs(600);
/// How long a request waits for its entry in the audit log, which takes longer only without a quorum.
const AUDIT_LOG_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The recent downloads from this node, by client, address and call.
static RECENT_RECORDING_DOWNLOADS: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());

/// Finds the recording of a call. The caller checks the scope.
///
/// # Errors
/// 403 if the principal's account may not listen, 404 if there is no recording or it is not that account's, and 503 if
/// its storage cannot be reached.
pub async fn find(plane: &dyn ControlPlane, view: &View, by: &Principal, call: &str) -> Result<Recording, Problem> {
    crate::permissions::visibility::require_recordings(view, by)?;
    let visible = |found: Recording| match &by.account {
        Some(own) => Some(Recording { timeline: found.timeline.of_account(own)?, ..found }),
        None => Some(found),
    };
    plane.recording(call.to_owned()).await?.and_then(visible).ok_or_else(|| {
        Problem::new(404, format!("there is no recording of call `{call}`"))
            .hint("only answered calls with `record = true` are recorded, and kept for [recording] keep_days")
    })
}

/// Deletes the recording of an ended call. A customer deletes only its own access while another account may still
/// listen. The caller checks the scope [`Scope::Recordings`].
///
/// # Errors
/// As [`find`]; 403 without the right, and 409 during the call.
pub async fn delete(
    plane: &dyn ControlPlane,
    view: &View,
    (by, auditor): (&Principal, AuditedLoginEditor),
    call: &str,
) -> Result<(), Problem> {
    crate::permissions::visibility::require_recording_deletion(view, by)?;
    if by.account.is_none() {
        by.require(Scope::Tables)?;
    }
    let recording = find(plane, view, by, call).await?;
    // A node that is down has lost its calls to another, so an error does not mean that the call is live.
    let state = plane.call(api::CallQuery { id: recording.call.clone(), messages: false }).await;
    if state.is_ok_and(|found| found.is_some_and(|call| !["clearing", "ended", "moved"].contains(&&*call.state))) {
        return Err(Problem::new(409, format!("call `{call}` has not ended")).hint("pause its recording, or wait"));
    }
    let mark = match &by.account {
        Some(own) if recording.timeline.accounts.iter().any(|other| other != own) => ObjectName::DeletedBy(own.clone()),
        Some(_) | None => ObjectName::Deleted,
    };
    let result = plane.mark_recording_deleted(recording.call, mark).await;
    let verb = if result.is_ok() { "Deleted" } else { "Tried to delete" };
    audit(auditor, format!("{verb} the recording of call {call}")).await;
    result
}

/// Pauses or resumes the recording of a live call. The caller checks the scope, and that the call is visible.
///
/// # Errors
/// 404 if there is no such call, 409 if it is not being recorded, and 503 if the change is not replicated.
pub async fn pause(
    plane: &dyn ControlPlane,
    (by, auditor): (&Principal, AuditedLoginEditor),
    call: &str,
    is_paused: bool,
) -> Result<(), Problem> {
    let result = match plane.pause_recording(call.to_owned(), is_paused, by.account.clone()).await? {
        None => {
            let what = format!("there is no live call `{call}`");
            return Err(Problem::new(404, what).hint("`tandem calls` lists the live calls"));
        }
        Some(RecordingPauseOutcome::NotRecorded) => {
            let what = format!("call `{call}` is not being recorded");
            return Err(
                Problem::new(409, what).hint("recording starts when a call with `record` or `siprec` is answered")
            );
        }
        Some(RecordingPauseOutcome::NotReplicated) => {
            Err(Problem::new(503, "the change is not replicated, so a takeover could undo it")
                .hint("repeat the request"))
        }
        Some(RecordingPauseOutcome::Done) => Ok(()),
    };
    audit(auditor, format!("{} the recording of call {call}", if is_paused { "Paused" } else { "Resumed" })).await;
    result
}

pub(crate) async fn audit(auditor: AuditedLoginEditor, action: String) {
    // The task continues after the timeout, and if the client disconnects.
    let _ = timeout(AUDIT_LOG_WRITE_TIMEOUT, supervise::spawn(async move { auditor.record(&action).await })).await;
}

impl Recording {
    /// The recording's length and gaps.
    #[must_use]
    pub fn describe(&self) -> api::Recording {
        let gap = |gap: &::recordings::Gap| api::RecordingGap {
            offset_ms: gap.span.start,
            duration_ms: gap.span.end - gap.span.start,
            reason: match gap.reason {
                GapReason::Paused => "paused",
                GapReason::Takeover => "takeover",
                GapReason::Missing => "missing",
            }
            .to_owned(),
        };
        api::Recording {
            call_id: self.call.clone(),
            started: api::show_time(self.timeline.started),
            duration_ms: self.timeline.duration_ms,
            gaps: self.timeline.gaps.iter().map(gap).collect(),
            missing: self.missing.clone(),
        }
    }

    /// Records the access in the audit log, and responds with the WAV file or the requested range of it.
    pub async fn download(
        self,
        auditor: AuditedLoginEditor,
        request: &HeaderMap,
        media_type: &'static str,
    ) -> Response {
        let Self { call, timeline, fetch, .. } = self;
        let size = timeline.wav_bytes();
        let file = AudioFile { what: format!("the recording of call {call}"), name: call, size, media_type };
        file.send(auditor, request, move |bytes| Body::from_stream(timeline.wav(bytes, fetch))).await
    }
}

/// A WAV file whose downloads are audited.
pub(crate) struct AudioFile {
    /// Its description in the audit log.
    pub(crate) what: String,
    /// The file name without its extension.
    pub(crate) name: String,
    pub(crate) size: u64,
    pub(crate) media_type: &'static str,
}

impl AudioFile {
    pub(crate) async fn send(
        self,
        auditor: AuditedLoginEditor,
        request: &HeaderMap,
        body: impl FnOnce(Range<u64>) -> Body,
    ) -> Response {
        let Self { what, name, size, media_type } = self;
        let range = request.get(header::RANGE).and_then(|range| byte_range(range.to_str().ok()?, size));
        if range.as_ref().is_some_and(Range::is_empty) {
            return (StatusCode::RANGE_NOT_SATISFIABLE, [(header::CONTENT_RANGE, format!("bytes */{size}"))])
                .into_response();
        }
        if is_new_access(format!("{} {:?} {name}", auditor.by, auditor.address)) || range.is_none() {
            audit(auditor, format!("Accessed {what}")).await;
        }
        let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
        let part = range.as_ref().map(|Range { start, end }| format!("bytes {start}-{}/{size}", end - 1));
        let bytes = range.unwrap_or(0..size);
        let headers = [
            (header::CONTENT_TYPE, media_type.to_owned()),
            (header::CONTENT_LENGTH, (bytes.end - bytes.start).to_string()),
            (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}.wav\"")),
            (header::ACCEPT_RANGES, "bytes".to_owned()),
            (header::CACHE_CONTROL, "no-store".to_owned()),
        ];

        (status, headers, part.map(|part| [(header::CONTENT_RANGE, part)]), body(bytes)).into_response()
    }
}

fn is_new_access(key: String) -> bool {
    let (now, mut audited) = (Instant::now(), RECENT_RECORDING_DOWNLOADS.lock());
    audited.retain(|_, at| now - *at < DOWNLOAD_AUDIT_DEDUP_WINDOW);
    let is_new = !audited.contains_key(&key);
    audited.entry(key).or_insert(now);
    is_new
}

/// The bytes that a `Range` header asks for (RFC 9110 §14.1.2): empty if they lie beyond the file, and `None` if the
/// header is to be ignored because it is invalid or has several ranges.
fn byte_range(header: &str, size: u64) -> Option<Range<u64>> {
    match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(suffix.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}
