//! Extractors for a request's parameters and body, with a uniform error format.

use api::Problem;
use axum::body::{BodyDataStream, Bytes};
use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use axum::http::header::{ACCEPT, CONTENT_TYPE, IF_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Uri};
use futures_util::TryStreamExt as _;
use serde::de::DeserializeOwned;

/// A JSON body of up to this many bytes is parsed however short of memory the node is.
const MAX_UNCHECKED_JSON_BYTES: usize = 64 << 10;
/// The memory of a parsed JSON object with up to eleven keys, in bytes: one node of a B-tree.
const JSON_OBJECT_BYTES: usize = 640;
/// The memory of a parsed JSON list with up to four items, in bytes.
const JSON_LIST_BYTES: usize = 144;
/// The memory of each further item or key, in bytes, with the spare capacity and the block of a short string.
const JSON_ITEM_BYTES: usize = 96;

/// The query parameters.
pub(crate) struct QueryParameters<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for QueryParameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        parse(&parts.uri).map(Self)
    }
}

fn parse<T: DeserializeOwned>(uri: &Uri) -> Result<T, Problem> {
    Query::try_from_uri(uri).map(|Query(value)| value).map_err(|error| {
        let what = error.body_text();
        match named_field(&what, "missing").or_else(|| named_field(&what, "duplicate")) {
            Some(name) => Problem::parameter(name, format!("the parameter `{name}` must be given exactly once")),
            None => Problem::new(400, what).at("the parameters"),
        }
    })
}

/// Reads the parameters called `names`, which may be repeated, as pairs in order, and the others as `T`.
pub(crate) fn split_parameters<T: DeserializeOwned>(
    uri: &Uri,
    names: &[&str],
) -> Result<(Vec<(String, String)>, T), Problem> {
    let part = |is_listed: bool| {
        let pairs = uri.query().unwrap_or_default().split('&');
        let pairs = pairs.filter(|pair| names.contains(&pair.split('=').next().unwrap_or_default()) == is_listed);
        let uri = format!("/?{}", pairs.collect::<Vec<_>>().join("&")).parse::<Uri>();
        uri.map_err(|error| Problem::new(400, error.to_string()).at("the parameters"))
    };
    Ok((parse(&part(true)?)?, parse(&part(false)?)?))
}

/// The media type of a response that has two: `alternative` if the client accepts only that.
pub(crate) fn negotiate(headers: &HeaderMap, usual: &'static str, alternative: &'static str) -> &'static str {
    if headers.get(ACCEPT).is_some_and(|accept| accept == alternative) { alternative } else { usual }
}

/// Whether the request's Content-Type is JSON.
pub(crate) fn is_json(request: &Request) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    kind.split(';').next().unwrap_or_default().trim() == "application/json"
}

/// The entity tags of all `If-Match` headers, separated by commas.
pub(crate) fn if_match(headers: &HeaderMap) -> Option<String> {
    let tags: Vec<_> = headers.get_all(IF_MATCH).iter().map(|tag| String::from_utf8_lossy(tag.as_bytes())).collect();
    (!tags.is_empty()).then(|| tags.join(","))
}

/// Reads a body until it ends or more than `most` bytes have arrived.
pub(crate) async fn read_beyond(body: &mut BodyDataStream, most: usize) -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    while bytes.len() <= most {
        let Some(piece) = next_piece(body).await? else { break };
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

/// Like [`read_beyond`], but keeps nothing.
pub(crate) async fn discard(mut body: BodyDataStream, most: usize) -> Result<(), Problem> {
    let mut bytes = 0;
    while bytes <= most {
        let Some(piece) = next_piece(&mut body).await? else { break };
        bytes += piece.len();
    }
    Ok(())
}

async fn next_piece(body: &mut BodyDataStream) -> Result<Option<Bytes>, Problem> {
    body.try_next().await.map_err(|error| Problem::new(400, error.to_string()).at("the body"))
}

/// A JSON body. A cross-origin page cannot send one without a CORS preflight, which we never allow.
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &S) -> Result<Self, Problem> {
        if !is_json(&request) {
            return Err(Problem::new(415, "the body is not JSON").hint("send `Content-Type: application/json`"));
        }
        let bytes = Bytes::from_request(request, state).await.map_err(|error| {
            Problem::new(error.status().as_u16(), error.body_text()).at("the body").hint("send a smaller request")
        })?;
        if bytes.len() > MAX_UNCHECKED_JSON_BYTES {
            control::memory::check_body(bytes.len(), parsed_bytes(&bytes))?;
        }
        let mut json = serde_json::Deserializer::from_slice(&bytes);
        let value = serde_path_to_error::deserialize(&mut json)
            .map_err(|error| invalid_body(error.inner(), &error.path().to_string()))?;
        json.end().map(|()| Self(value)).map_err(|error| invalid_body(&error, "."))
    }
}

/// About the memory that parsing takes, in bytes. The parser cannot be stopped, and a list of small objects takes a
/// hundred times its length.
fn parsed_bytes(json: &[u8]) -> usize {
    // A string with escapes is built in the parser's buffer, and then copied.
    let mut bytes = 2 * json.len();
    let mut is_in_string = false;
    let mut is_escaped = false;
    for &byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'{' => bytes += JSON_OBJECT_BYTES,
            b'[' => bytes += JSON_LIST_BYTES,
            b',' => bytes += JSON_ITEM_BYTES,
            _ => {}
        }
    }
    bytes
}

/// Converts a JSON parse error to an API error. `path` is that of the value in which the error occurred, or `.` for the
/// whole body.
fn invalid_body(error: &serde_json::Error, path: &str) -> Problem {
    let (what, place) = (error.to_string(), format!("the body, line {} column {}", error.line(), error.column()));
    let field = match (path, named_field(&what, "missing")) {
        (".", missing) => missing.map(str::to_owned),
        (_, Some(missing)) => Some(format!("{path}.{missing}")),
        (_, None) => Some(path.to_owned()),
    };
    let problem = Problem::new(400, what).at(place).line(u32::try_from(error.line()).unwrap_or(0));
    field.filter(|_| error.is_data()).into_iter().fold(problem, Problem::field)
}

/// The name in serde's message for a `missing` or `duplicate` field, which has no structured form.
fn named_field<'m>(message: &'m str, fault: &str) -> Option<&'m str> {
    message.split_once(&format!("{fault} field `"))?.1.split('`').next()
}
