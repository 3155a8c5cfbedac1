//! The upload and download of an announcement's audio.

use crate::parser_process::Parser;
use api::Problem;
use schema::resource::{Audience, Refusal};
use schema::{Row, RowKey, Tables};
use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Duration;
use supervise::Slots;

pub use prompts::MAX_FILE_BYTES;

/// The largest file that a customer may upload, in bytes.
pub const MAX_CUSTOMER_BYTES: usize = 16 << 20;
/// How long an upload may take, including the wait for the decoder.
pub const TIMEOUT: Duration = Duration::from_secs(300);

/// The decoder's memory limit, in bytes. Five minutes at 96 kHz are 115 MB of samples, in a buffer that grows by doubling.
const MEMORY: u64 = 768 << 20;

/// The column `audio`, or an error with its hint.
type Decoded = Result<String, (String, String)>;

const DECODER: Parser<Decoded> = Parser { command: "decode-audio", seconds: 60, parse: decode };

/// One decoder at a time for the provider, and one for all customers.
static DECODING: LazyLock<Slots> = LazyLock::new(|| Slots::new(1, 1, 1));

fn decode(file: &[u8]) -> Decoded {
    let sound = audio_file::decode(file).map_err(|error| (error.to_string(), error.hint().to_owned()))?;
    Ok(schema::audio_text(&sound))
}

/// Converts an audio file to the value of the column `audio`. `customer` is the account of the sender, if it has one.
///
/// # Errors
/// 422 if the file cannot be used, and 503 if the decoder cannot be started.
pub async fn convert(file: impl AsRef<[u8]> + Send + 'static, customer: Option<&str>) -> Result<String, Problem> {
    let slot = DECODING.acquire(customer).await;
    let job = move || {
        let _slot = slot;
        DECODER.run(file, MEMORY)
    };
    let (why, hint) = match supervise::blocking(job).await {
        Ok(Some(Ok(audio))) => return Ok(audio),
        Ok(Some(Err(error))) => error,
        Ok(None) => ("it is damaged, or too large to decode".to_owned(), "export it again as MP3".to_owned()),
        Err(error) => return Err(Problem::new(503, format!("failed to start the audio decoder ({error})"))),
    };
    Err(Problem::new(422, format!("the audio file cannot be used: {why}")).field("audio").hint(hint))
}

/// An announcement as a WAV file.
///
/// # Errors
/// 404 unless it exists and `audience` may see it.
pub fn wav(tables: &Tables, audience: &Audience, name: &str) -> Result<Vec<u8>, Problem> {
    let key = RowKey::Announcement(name.into());
    let Some(Row::Announcement(row)) = tables.get(&key).filter(|row| audience.sees(tables, row)) else {
        return Err(Problem::of_refusals(&[Refusal::not_found(&key)]));
    };
    Ok(row.audio.to_wav())
}

/// Runs the decoder, if this process was started as the child process for that.
pub fn run_if_child() -> Option<ExitCode> {
    DECODER.run_if_child()
}
