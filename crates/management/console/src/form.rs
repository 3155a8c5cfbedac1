//! Reads posted forms, and keeps uploaded files between the steps of a task.

use api::Problem;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use control::logins::random_secret;
use control::pbx::announcements::MAX_CUSTOMER_ANNOUNCEMENT_BYTES;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The size limit for the form of a user who may import files, and of any other client, in bytes.
pub(crate) const MAX_UPLOAD_BYTES: usize = 64 << 20;
pub(crate) const MAX_FORM_BYTES: usize = 256 << 10;
/// The total size of the kept files, in bytes, and their number. The oldest are dropped first.
const UPLOAD_CACHE_LIMITS: (usize, usize) = (2 * MAX_UPLOAD_BYTES, 64);
const UPLOAD_CACHE_TTL: Duration = Duration::from_secs(30 * 60);

/// Names and values, in the order of the form or query.
pub(crate) type FormPairs = Vec<(String, String)>;

/// An uploaded file.
pub(crate) struct Upload {
    pub(crate) name: String,
    pub(crate) bytes: Bytes,
}

struct CachedUpload {
    ticket: String,
    owner: String,
    since: Instant,
    upload: Arc<Upload>,
}

/// Recently uploaded files, in this node's memory.
#[derive(Default)]
pub(crate) struct UploadCache {
    kept: Arc<Mutex<VecDeque<CachedUpload>>>,
    is_for_customers: bool,
}

impl UploadCache {
    /// A store with smaller limits. Customers' files must not displace those of the staff.
    pub(crate) fn for_customers() -> Self {
        Self { is_for_customers: true, ..Self::default() }
    }

    /// Keeps a file and returns its ticket.
    fn keep(&self, owner: &str, upload: Upload) -> String {
        let (ticket, mut kept) = (random_secret(), self.kept.lock());
        kept.retain(|kept| !self.is_for_customers || kept.owner != owner);
        kept.push_back(CachedUpload {
            ticket: ticket.clone(),
            owner: owner.to_owned(),
            since: Instant::now(),
            upload: upload.into(),
        });
        while kept.iter().map(|kept| kept.upload.bytes.len()).sum::<usize>() > UPLOAD_CACHE_LIMITS.0
            || kept.len() > UPLOAD_CACHE_LIMITS.1
        {
            kept.pop_front();
        }
        let all = Arc::clone(&self.kept);
        tokio::spawn(async move {
            tokio::time::sleep(UPLOAD_CACHE_TTL).await;
            all.lock().retain(|kept| kept.since.elapsed() < UPLOAD_CACHE_TTL);
        });
        ticket
    }

    pub(crate) fn find(&self, owner: &str, ticket: &str) -> Option<Arc<Upload>> {
        let kept = self.kept.lock();
        kept.iter().find(|kept| kept.ticket == ticket && kept.owner == owner).map(|kept| Arc::clone(&kept.upload))
    }
}

pub(crate) fn decode(encoded: &[u8]) -> FormPairs {
    form_urlencoded::parse(encoded).into_owned().collect()
}

/// Reads a form. With `uploader`, files are kept for that user, and the value of a file's field is its ticket.
pub(crate) async fn read(
    headers: &HeaderMap,
    body: Body,
    uploader: Option<(&UploadCache, &str)>,
) -> Result<FormPairs, Problem> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(kind).ok();
    let (most, most_text) = match uploader {
        Some((uploads, _)) if !uploads.is_for_customers => (MAX_UPLOAD_BYTES, MAX_UPLOAD_BYTES),
        Some(_) if boundary.is_some() => (MAX_CUSTOMER_ANNOUNCEMENT_BYTES, MAX_FORM_BYTES),
        Some(_) | None => (MAX_FORM_BYTES, MAX_FORM_BYTES),
    };
    let too_large = |most: usize| {
        Problem::new(413, format!("the form is incomplete, or larger than {} KiB", most >> 10))
            .hint("compress a large file")
    };
    let bytes = to_bytes(body, most).await.map_err(|_| too_large(most))?;
    let Some(boundary) = boundary else { return Ok(decode(&bytes)) };
    let malformed = |error: multer::Error| Problem::new(400, format!("the form is malformed: {error}"));
    let mut parts = multer::Multipart::new(futures_util::stream::iter([Ok::<_, Infallible>(bytes)]), boundary);
    let (mut pairs, mut text) = (FormPairs::new(), 0);
    while let Some(part) = parts.next_field().await.map_err(malformed)? {
        let (field, file) = (part.name().unwrap_or_default().to_owned(), part.file_name().map(str::to_owned));
        let bytes = part.bytes().await.map_err(malformed)?;
        text += size_of::<(String, String)>() + field.len() + file.as_ref().map_or(bytes.len(), String::len);
        if text > most_text {
            return Err(too_large(most_text));
        }
        match (file, uploader) {
            (None, _) => pairs.push((field, String::from_utf8_lossy(&bytes).into_owned())),
            (Some(name), Some((uploads, owner))) if !name.is_empty() => {
                // A slice would keep the whole form in memory, uncounted.
                let bytes = if uploads.is_for_customers { Bytes::copy_from_slice(&bytes) } else { bytes };
                pairs.push((field, uploads.keep(owner, Upload { name, bytes })));
            }
            (Some(_), _) => {}
        }
    }
    Ok(pairs)
}
