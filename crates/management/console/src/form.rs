//! Reads posted forms, and keeps uploaded files between the steps of a task.

use api::Problem;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use control::announcements::MAX_CUSTOMER_BYTES;
use control::logins::random_secret;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The size limit for the form of a user who may import files, and of any other client, in bytes.
pub(crate) const UPLOAD_MAX: usize = 64 << 20;
pub(crate) const FORM_MAX: usize = 256 << 10;
/// The total size of the kept files, in bytes, and their number. The oldest are dropped first.
const KEPT_MAX: (usize, usize) = (2 * UPLOAD_MAX, 64);
const KEPT_FOR: Duration = Duration::from_secs(30 * 60);

/// Names and values, in the order of the form or query.
pub(crate) type Pairs = Vec<(String, String)>;

/// An uploaded file.
pub(crate) struct Upload {
    pub(crate) name: String,
    pub(crate) bytes: Bytes,
}

struct Kept {
    ticket: String,
    owner: String,
    since: Instant,
    upload: Arc<Upload>,
}

/// Recently uploaded files, in this node's memory.
#[derive(Default)]
pub(crate) struct Uploads {
    kept: Arc<Mutex<VecDeque<Kept>>>,
    is_for_customers: bool,
}

impl Uploads {
    /// A store with smaller limits. Customers' files must not displace those of the staff.
    pub(crate) fn for_customers() -> Self {
        Self { is_for_customers: true, ..Self::default() }
    }

    /// Keeps a file and returns its ticket.
    fn keep(&self, owner: &str, upload: Upload) -> String {
        let (ticket, mut kept) = (random_secret(), self.kept.lock());
        kept.retain(|kept| !self.is_for_customers || kept.owner != owner);
        kept.push_back(Kept {
            ticket: ticket.clone(),
            owner: owner.to_owned(),
            since: Instant::now(),
            upload: upload.into(),
        });
        while kept.iter().map(|kept| kept.upload.bytes.len()).sum::<usize>() > KEPT_MAX.0 || kept.len() > KEPT_MAX.1 {
            kept.pop_front();
        }
        let all = Arc::clone(&self.kept);
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            all.lock().retain(|kept| kept.since.elapsed() < KEPT_FOR);
        });
        ticket
    }

    pub(crate) fn find(&self, owner: &str, ticket: &str) -> Option<Arc<Upload>> {
        let kept = self.kept.lock();
        kept.iter().find(|kept| kept.ticket == ticket && kept.owner == owner).map(|kept| Arc::clone(&kept.upload))
    }
}

pub(crate) fn decode(encoded: &[u8]) -> Pairs {
    form_urlencoded::parse(encoded).into_owned().collect()
}

/// Reads a form. With `uploader`, files are kept for that user, and the value of a file's field is its ticket.
pub(crate) async fn read(
    headers: &HeaderMap,
    body: Body,
    uploader: Option<(&Uploads, &str)>,
) -> Result<Pairs, Problem> {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let boundary = multer::parse_boundary(kind).ok();
    let (most, most_text) = match uploader {
        Some((uploads, _)) if !uploads.is_for_customers => (UPLOAD_MAX, UPLOAD_MAX),
        Some(_) if boundary.is_some() => (MAX_CUSTOMER_BYTES, FORM_MAX),
        Some(_) | None => (FORM_MAX, FORM_MAX),
    };
    let too_large = |most: usize| {
        Problem::new(413, format!("the form is incomplete, or larger than {} KiB", most >> 10))
            .hint("compress a large file")
    };
    let bytes = to_bytes(body, most).await.map_err(|_| too_large(most))?;
    let Some(boundary) = boundary else { return Ok(decode(&bytes)) };
    let malformed = |error: multer::Error| Problem::new(400, format!("the form is malformed: {error}"));
    let mut parts = multer::Multipart::new(futures_util::stream::iter([Ok::<_, Infallible>(bytes)]), boundary);
    let (mut pairs, mut text) = (Pairs::new(), 0);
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
