//! Builds URLs from text that users have chosen.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schema::RowKey;

/// What is escaped in a path segment (RFC 3986 §3.3).
const PATH_ESCAPE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'+').remove(b'@');

/// Percent-encodes one segment of a path.
pub(crate) fn segment(text: &str) -> String {
    utf8_percent_encode(text, PATH_ESCAPE_SET).to_string()
}

/// A path with query parameters. Empty ones are omitted.
pub(crate) fn url(path: &str, parameters: &[(&str, &str)]) -> String {
    let given = parameters.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}

/// The page of a row. A rate or route names its deck or plan in the parameter `in`.
pub(crate) fn row_url(key: &RowKey) -> String {
    url(&format!("/config/{}/{}", key.kind(), segment(&key.id())), &[("in", key.parent().map_or("", |name| name))])
}
