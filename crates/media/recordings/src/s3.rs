//! The S3 client of recordings and backups. `rusty-s3` builds and signs the requests. All methods block.

mod credentials;
mod location;
mod responses;
mod transport;

pub use responses::S3ObjectVersion;
pub(crate) use transport::{MAX_CONCURRENT_S3_REQUESTS, RetryPolicy, is_outage};

use crate::S3Config;
use location::BucketLocation;
use responses::{DeleteResponse, S3ListPage};
use rusty_s3::S3Action as _;
use rusty_s3::actions::ObjectIdentifier;
use std::io::{self, ErrorKind};
use std::sync::{Arc, OnceLock};
use transport::{S3Transport, signed};

/// The most keys in one request to delete objects.
const MAX_KEYS_PER_S3_DELETE: usize = 1000;

/// A client of one bucket. Keys are relative to the prefix in its URL.
#[derive(Clone)]
pub struct Bucket {
    transport: Arc<S3Transport>,
    /// What the URL may mean; never empty.
    candidates: Arc<[BucketLocation]>,
    /// The index of the candidate that the server has confirmed.
    confirmed: Arc<OnceLock<usize>>,
    patience: RetryPolicy,
}

/// What has become of removed objects, from better to worse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[must_use]
pub enum S3RemovalOutcome {
    /// No version is left.
    Complete,
    /// Delete markers hide the objects, but the bucket keeps their versions.
    Hidden,
}

impl S3RemovalOutcome {
    /// Checks that no version is left.
    ///
    /// # Errors
    /// One is; the message names the likely causes.
    pub fn ensure_complete(self) -> io::Result<()> {
        let what = "the bucket keeps versions of deleted objects: they are under Object Lock, or the key lacks \
                    s3:ListBucketVersions or s3:DeleteObjectVersion";
        if self == Self::Complete { Ok(()) } else { Err(io::Error::new(ErrorKind::PermissionDenied, what)) }
    }
}

impl Bucket {
    /// Creates the client without connecting. It retries a request for up to three minutes.
    ///
    /// # Errors
    /// The key of `[recording.s3]`, and what is wrong with it.
    pub fn new(config: &S3Config) -> Result<Self, (&'static str, String)> {
        let candidates = BucketLocation::candidates(&config.url, &config.region).ok_or_else(|| {
            let what = "must be https://HOST/BUCKET or https://BUCKET.HOST, optionally followed by /PREFIX, with only \
                        letters, digits, `.`, `_` and `-` in the names";
            ("recording.s3.url", what.to_owned())
        })?;
        let transport = Arc::new(S3Transport::new(config)?);
        Ok(Self { transport, candidates: candidates.into(), confirmed: Arc::default(), patience: RetryPolicy::BACKUP })
    }

    /// The same client with other timeouts.
    pub(crate) fn with(&self, patience: RetryPolicy) -> Self {
        Self { patience, ..self.clone() }
    }

    /// Stores an object.
    ///
    /// # Errors
    /// The bucket refuses the request, or has failed on every attempt.
    pub fn write(&self, key: &str, content: &[u8]) -> io::Result<()> {
        let (bucket, key) = self.object(key)?;
        self.transport.send(self.patience, |keys| signed(bucket.put_object(Some(keys), &key), content), |_| Ok(()))
    }

    /// Reads an object of up to 10 MB.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn read(&self, key: &str) -> io::Result<Vec<u8>> {
        let (bucket, key) = self.object(key)?;
        self.transport.send(self.patience, |keys| signed(bucket.get_object(Some(keys), &key), b""), Ok)
    }

    /// The keys below a folder, relative to it.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let folder = format!("{folder}/");
        let objects = self.pages(self.location(&folder)?, &folder, false, |_| true)?;
        Ok(objects.iter().filter_map(|it| it.key.strip_prefix(&folder)).map(str::to_owned).collect())
    }

    /// The versions and delete markers of the keys that begin with `start`, up to the first key that is not `wanted`.
    /// If the server or the access key cannot list versions, these are only the current objects.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn versions(&self, start: &str, wanted: impl Fn(&str) -> bool) -> io::Result<Vec<S3ObjectVersion>> {
        let location = self.location(start)?;
        match self.pages(location, start, true, &wanted) {
            Err(error) if !is_outage(&error) => self.pages(location, start, false, &wanted),
            listed => listed,
        }
    }

    /// Deletes objects, given all their [versions](Self::versions). If the bucket protects those, it hides the objects.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn remove(&self, versions: &[S3ObjectVersion]) -> io::Result<S3RemovalOutcome> {
        let of_kind = |is_marker| versions.iter().filter(move |it| it.is_marker == is_marker);
        if versions.iter().all(|it| it.id.is_some()) {
            // The markers last, because deleting one reveals the version below it.
            match self.delete(of_kind(false), true).and_then(|_| self.delete(of_kind(true), true)) {
                Err(error) if !is_outage(&error) => {}
                deleted => return deleted.map(|_| S3RemovalOutcome::Complete),
            }
        }
        let has_marked = self.delete(of_kind(false).filter(|it| it.is_latest != Some(false)), false)?;
        Ok(if has_marked || versions.iter().any(S3ObjectVersion::is_versioned) {
            S3RemovalOutcome::Hidden
        } else {
            S3RemovalOutcome::Complete
        })
    }

    /// Deletes versions `by_id`, or else their objects. Returns whether a delete marker was involved.
    fn delete<'a>(&self, versions: impl Iterator<Item = &'a S3ObjectVersion>, by_id: bool) -> io::Result<bool> {
        let BucketLocation { bucket, prefix, .. } = self.location("")?;
        let identify = |it: &S3ObjectVersion| ObjectIdentifier {
            key: format!("{prefix}{}", it.key),
            version_id: it.id.clone().filter(|_| by_id),
        };
        let mut has_marked = false;
        for objects in Vec::from_iter(versions.map(identify)).chunks(MAX_KEYS_PER_S3_DELETE) {
            let (body, _) = bucket.delete_objects(None, objects.iter()).body_with_md5();
            let deleted = self.transport.send(
                self.patience,
                |keys| signed(bucket.delete_objects(Some(keys), objects.iter()), body.as_bytes()),
                |body| DeleteResponse::has_marked(&body),
            );
            match deleted {
                // Not every server has DeleteObjects.
                Err(error) if error.kind() == ErrorKind::Unsupported && !by_id => {
                    for ObjectIdentifier { key, .. } in objects {
                        let patience = self.patience;
                        self.transport.send(patience, |keys| signed(bucket.delete_object(Some(keys), key), b""), Ok)?;
                    }
                }
                deleted => has_marked |= deleted?,
            }
        }
        Ok(has_marked)
    }

    fn pages(
        &self,
        BucketLocation { bucket, prefix, .. }: &BucketLocation,
        start: &str,
        with_versions: bool,
        wanted: impl Fn(&str) -> bool,
    ) -> io::Result<Vec<S3ObjectVersion>> {
        let (mut all, mut position) = (Vec::new(), Vec::<(&str, String)>::new());
        loop {
            let request = |keys: &rusty_s3::Credentials| {
                let mut action = bucket.list_objects_v2(Some(keys));
                action.with_prefix(format!("{prefix}{start}"));
                let query = action.query_mut();
                // Our keys need no escaping.
                query.remove("encoding-type");
                if with_versions {
                    // The library has no action for ListObjectVersions, which differs only in this.
                    query.remove("list-type");
                    query.insert("versions", "");
                }
                for (name, value) in &position {
                    query.insert(*name, value.clone());
                }
                signed(action, b"")
            };
            let page: S3ListPage = self.transport.send(self.patience, request, |body| responses::parse(&body))?;
            let next = page.next_position();
            let (within, beyond): (Vec<_>, Vec<_>) = page.entries(prefix).partition(|it| wanted(&it.key));
            all.extend(within.into_iter().filter(|it| it.key.starts_with(start)));
            let Some(next) = next.filter(|_| beyond.is_empty()) else { return Ok(all) };
            if next.is_empty() || next == position {
                return Err(io::Error::new(ErrorKind::InvalidData, "the bucket's listing does not advance"));
            }
            position = next;
        }
    }

    /// The bucket and the full key of an object.
    fn object(&self, key: &str) -> io::Result<(&rusty_s3::Bucket, String)> {
        // An object has the same URL in both styles. But if the URL is only a server, by mistake, the key's first
        // folder would name a different bucket.
        let first = &self.candidates[0];
        let location = if first.is_in_path { first } else { self.location(key)? };
        Ok((&location.bucket, format!("{}{key}", location.prefix)))
    }

    /// The candidate for which the server lists the keys that begin with `start`.
    fn location(&self, start: &str) -> io::Result<&BucketLocation> {
        if let Some(at) = self.confirmed.get() {
            return Ok(&self.candidates[*at]);
        }
        let mut refusals = Vec::new();
        for (at, location) in self.candidates.iter().enumerate() {
            match self.pages(location, start, false, |_| false) {
                Ok(_) => return Ok(&self.candidates[*self.confirmed.get_or_init(|| at)]),
                Err(error) if is_outage(&error) => return Err(error),
                Err(error) => refusals.push(format!("failed to list bucket `{}`: {error}", location.bucket.name())),
            }
        }
        Err(io::Error::new(ErrorKind::PermissionDenied, refusals.join("; ")))
    }
}
