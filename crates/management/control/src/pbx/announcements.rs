//! The upload and download of an announcement's audio.

use api::Problem;
use schema::resource::{Audience, EditError};
use schema::{Row, RowKey, Tables};
use std::sync::LazyLock;
use std::time::Duration;
use supervise::AccountConcurrencyLimiter;

pub use prompts::MAX_FILE_BYTES;

/// The largest file that a customer may upload, in bytes.
pub const MAX_CUSTOMER_ANNOUNCEMENT_BYTES: usize = 16 << 20;
/// How long an upload may take, including the wait for the decoder.
pub const ANNOUNCEMENT_UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// One decoder at a time for the provider, and one for all customers.
static AUDIO_DECODER_SLOTS: LazyLock<AccountConcurrencyLimiter> =
    LazyLock::new(|| AccountConcurrencyLimiter::new(1, 1, 1));

/// Converts an audio file to the value of the column `audio`. `customer` is the account of the sender, if it has one.
///
/// # Errors
/// 422 if the file cannot be used, and 503 if the decoder cannot be started.
pub async fn convert(file: impl AsRef<[u8]> + Send + 'static, customer: Option<&str>) -> Result<String, Problem> {
    let slot = AUDIO_DECODER_SLOTS.acquire(customer).await;
    let job = move || {
        let _slot = slot;
        audio_file::decode(file.as_ref()).map(|sound| schema::audio_text(&sound))
    };
    supervise::blocking(job).await.map_err(|error| {
        let status = if matches!(error, audio_file::Error::Start(_)) { 503 } else { 422 };
        Problem::new(status, format!("the audio file cannot be used: {error}")).field("audio").hint(error.hint())
    })
}

/// An announcement as a WAV file.
///
/// # Errors
/// 404 unless it exists and `audience` may see it.
pub fn wav(tables: &Tables, audience: &Audience, name: &str) -> Result<Vec<u8>, Problem> {
    let key = RowKey::Announcement(name.into());
    let Some(Row::Announcement(row)) = tables.get(&key).filter(|row| audience.sees(tables, row)) else {
        return Err(Problem::of_refusals(&[EditError::not_found(&key)]));
    };
    Ok(row.audio.to_wav())
}
