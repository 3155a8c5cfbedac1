//! The fields of S3's responses that Tandem uses. `rusty-s3` has no types for errors or versions, and its others accept
//! only Amazon's XML namespace, which compatible servers may omit or replace.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io::{self, ErrorKind};

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct S3ObjectVersion {
    /// The object's key.
    pub key: String,
    /// It has no content, and hides the older versions.
    #[serde(skip)]
    pub is_marker: bool,
    /// This and `is_latest` are `None` in a listing without versions.
    #[serde(rename = "VersionId")]
    pub(super) id: Option<String>,
    pub(super) is_latest: Option<bool>,
}

impl S3ObjectVersion {
    /// Whether it shows that the bucket keeps versions.
    pub(super) fn is_versioned(&self) -> bool {
        self.is_marker || self.id.as_deref().is_some_and(|id| !matches!(id, "" | "null"))
    }
}

/// A page of ListObjectsV2 or ListObjectVersions.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct S3ListPage {
    /// Required, so that no other document passes for an empty listing.
    is_truncated: bool,
    #[serde(default)]
    contents: Vec<S3ObjectVersion>,
    #[serde(default)]
    version: Vec<S3ObjectVersion>,
    #[serde(default)]
    delete_marker: Vec<S3ObjectVersion>,
    next_continuation_token: Option<String>,
    next_key_marker: Option<String>,
    next_version_id_marker: Option<String>,
}

impl S3ListPage {
    /// The query parameters of the next page; `None` after the last.
    pub(super) fn next_position(&self) -> Option<Vec<(&'static str, String)>> {
        let token = self.next_continuation_token.as_ref().filter(|token| !token.is_empty());
        let all = [
            ("continuation-token", token),
            ("start-after", self.contents.last().filter(|_| token.is_none()).map(|last| &last.key)),
            ("key-marker", self.next_key_marker.as_ref()),
            ("version-id-marker", self.next_version_id_marker.as_ref()),
        ];
        let given =
            all.into_iter().filter_map(|(name, value)| Some((name, value.filter(|it| !it.is_empty())?.clone())));
        self.is_truncated.then(|| given.collect())
    }

    /// The entries, with their keys relative to `prefix`.
    pub(super) fn entries(self, prefix: &str) -> impl Iterator<Item = S3ObjectVersion> {
        let markers = self.delete_marker.into_iter().map(|it| S3ObjectVersion { is_marker: true, ..it });
        let all = self.contents.into_iter().chain(self.version).chain(markers);
        all.filter_map(move |it| Some(S3ObjectVersion { key: it.key.strip_prefix(prefix)?.to_owned(), ..it }))
    }
}

/// The result of DeleteObjects, which reports failures with the status 200.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct DeleteResponse {
    deleted: Vec<DeletedObject>,
    error: Vec<ErrorResponse>,
    /// The whole request has failed.
    code: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DeletedObject {
    delete_marker: bool,
}

impl DeleteResponse {
    /// Whether a delete marker was added or removed. Fails if any object was not deleted.
    pub(super) fn has_marked(body: &[u8]) -> io::Result<bool> {
        let Self { deleted, error, code } = if body.is_empty() { Self::default() } else { parse(body)? };
        let mut failures = error.into_iter().chain(code.map(|code| ErrorResponse { code }));
        // All nodes delete the same recordings.
        match failures.find(|it| !matches!(&*it.code, "NoSuchKey" | "NoSuchVersion")) {
            Some(failure) => Err(failure.into_error(200)),
            None => Ok(deleted.iter().any(|it| it.delete_marker)),
        }
    }
}

/// An error response. Its other fields can repeat the signed request.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ErrorResponse {
    code: String,
}

impl ErrorResponse {
    /// The error for a response with this HTTP status; see [`super::is_outage`].
    pub(super) fn into_error(self, status: u16) -> io::Error {
        let code: String = self.code.chars().filter(char::is_ascii_alphanumeric).take(64).collect();
        let kind = match (status, &*code) {
            (405 | 501, _) | (_, "NotImplemented") => ErrorKind::Unsupported,
            (408 | 429 | 500.., _)
            | (_, "RequestTimeout" | "SlowDown" | "InternalError" | "OperationAborted" | "BadDigest") => {
                ErrorKind::Other
            }
            _ => ErrorKind::PermissionDenied,
        };
        match status {
            200 => io::Error::new(kind, format!("the bucket did not delete an object: {code}")),
            _ => io::Error::new(kind, format!("the bucket answers {status} {code}")),
        }
    }
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    let invalid = |_| io::Error::new(ErrorKind::InvalidData, "the response is not that of an S3 bucket");
    quick_xml::de::from_str(&String::from_utf8_lossy(body)).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_markers_may_alternate_in_any_namespace() {
        let xml = br#"<R xmlns="other"><IsTruncated>true</IsTruncated><NextKeyMarker>p/b</NextKeyMarker>
            <NextVersionIdMarker/><Version><Key>p&#x2F;a</Key><VersionId>null</VersionId></Version>
            <DeleteMarker><Key>p/b</Key><VersionId>2</VersionId><IsLatest>true</IsLatest></DeleteMarker>
            <Version><Key>p/b</Key><VersionId>1</VersionId><Owner><ID>x</ID></Owner></Version></R>"#;
        let page: S3ListPage = parse(xml).unwrap();
        assert_eq!(page.next_position().unwrap(), [("key-marker", "p/b".to_owned())]);
        let entries = page.entries("p/").map(|it| format!("{} {} {}", it.key, it.is_versioned(), it.is_marker));
        assert_eq!(Vec::from_iter(entries), ["a false false", "b true false", "b true true"]);
    }

    #[test]
    fn truncated_or_unrelated_xml_is_not_a_listing() {
        for xml in ["", "<ListAllMyBucketsResult/>", "<R><IsTruncated>false</IsTruncated><Contents><Key>days/2026"] {
            assert!(parse::<S3ListPage>(xml.as_bytes()).is_err(), "{xml}");
        }
    }
}
