//! Validates the start of a large tables document while the rest is still uploading, so that a wrong file is rejected
//! before it fills the memory of a node that carries calls.

use crate::request::{discard, is_json};
use crate::routes::blocking;
use api::Problem;
use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use control::memory::check_body;
use schema::document::StreamingValidator;
use std::future::poll_fn;
use std::path::Path;
use std::pin::Pin;

/// The body size in bytes from which the start is validated early.
const EARLY_VALIDATION_MIN_BODY_BYTES: usize = 1 << 20;

/// How many bytes are enough to recognise the file and validate its first rows.
const EARLY_VALIDATION_PREFIX_BYTES: usize = 3 << 20;

/// A document is held as the body, in the JSON parser's buffer, and as the parsed text.
const BODY_COPIES_WHILE_PARSING: usize = 3;

/// Whether the request's Content-Length is large.
pub(crate) fn is_large(request: &Request) -> bool {
    length(request).is_some_and(|length| length >= EARLY_VALIDATION_MIN_BODY_BYTES)
}

fn length(request: &Request) -> Option<usize> {
    request.headers().get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Reads the request's body, up to `most` bytes. Fails early if its first file is not a valid tables file, or the node
/// lacks the memory for it.
pub(crate) async fn look(request: Request, most: usize) -> Result<Request, Problem> {
    let length = length(&request);
    // A body of another content type is never read.
    if length.is_some_and(|length| length < EARLY_VALIDATION_MIN_BODY_BYTES) || !is_json(&request) {
        return Ok(request);
    }
    let (parts, mut body) = request.into_parts();
    let mut whole = Vec::new();
    let mut is_known = false;
    while let Some(piece) = next(&mut body).await? {
        let received = whole.len() + piece.len();
        if received > most {
            return Err(Problem::new(413, format!("the body is longer than {most} bytes")).hint("send it in parts"));
        }
        if received > whole.capacity() {
            // Allocate the full length up front: a growing buffer is briefly held twice.
            let capacity = length.unwrap_or(2 * received).clamp(received, most);
            if let Err(problem) = check_body(capacity, capacity * BODY_COPIES_WHILE_PARSING) {
                drop(whole);
                return Err(reject(body, most, problem).await);
            }
            whole.reserve_exact(capacity - whole.len());
        }
        whole.extend_from_slice(&piece);
        if is_known || whole.len() < EARLY_VALIDATION_PREFIX_BYTES {
            continue;
        }
        is_known = true;
        let problem;
        (whole, problem) = blocking(move || {
            let problem = wrong(&whole);
            Ok((whole, problem))
        })
        .await?;
        if let Some(problem) = problem {
            drop(whole);
            return Err(reject(body, most, problem).await);
        }
    }
    Ok(Request::from_parts(parts, Body::from(whole)))
}

/// Reads the rest of the body first, because a client that is disconnected while sending would never see the response.
async fn reject(body: Body, most: usize, problem: Problem) -> Problem {
    discard(body.into_data_stream(), most).await.err().unwrap_or(problem)
}

async fn next(body: &mut Body) -> Result<Option<Bytes>, Problem> {
    loop {
        match poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await {
            None => return Ok(None),
            Some(Err(error)) => return Err(Problem::new(400, error.to_string()).at("the body")),
            // Ignore frames other than data.
            Some(Ok(frame)) => {
                if let Ok(bytes) = frame.into_data() {
                    return Ok(Some(bytes));
                }
            }
        }
    }
}

/// The problem, if any, with the first file of a document that starts with these bytes.
fn wrong(begin: &[u8]) -> Option<Problem> {
    let begin = begin.utf8_chunks().next()?.valid();
    let name = string_of(begin, "name").unwrap_or_default();
    let text = string_of(begin, "text")?;
    let wrong = StreamingValidator::of(Path::new(&name)).feed(&text).err()?;
    Some(Problem::of_tables(&wrong.errors))
}

/// The first value of a JSON key, up to its last complete line.
fn string_of(json: &str, key: &str) -> Option<String> {
    let (_, rest) = json.split_once(&format!("\"{key}\""))?;
    let rest = rest.trim_start().strip_prefix(':')?.trim_start().strip_prefix('"')?;
    let mut is_escaped = false;
    let end = rest.bytes().position(|byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    });
    let part = match end {
        Some(end) => &rest[..end],
        None => &rest[..rest.rfind("\\n")?],
    };
    serde_json::from_str(&format!("\"{part}\"")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_type_is_recognised_from_its_first_bytes() {
        let body = |text: String| {
            let whole = serde_json::json!({ "comment": "a \"text\"", "files": [{ "name": "a.toml", "text": text }] });
            whole.to_string().into_bytes()
        };
        let problem =
            wrong(&body("Code,\"Rate\"\n".repeat(300_000))[..EARLY_VALIDATION_PREFIX_BYTES]).expect("no table");
        assert_eq!((problem.status, problem.place.as_deref()), (422, Some("a.toml:1")));
        let users =
            |key: &str| (0..100_000).map(|at| format!("[[user]]\nname = \"u{at}\"\n{key} = \"p\\\\n\"\n")).collect();
        assert!(wrong(&body(users("password"))[..EARLY_VALIDATION_PREFIX_BYTES]).is_none());
        assert_eq!(
            wrong(&body(users("pasword"))[..EARLY_VALIDATION_PREFIX_BYTES]).expect("rows are wrong").more.len(),
            100
        );
        assert!(wrong(b"{").is_none() && wrong(b"\xff\xfe").is_none());
    }
}
