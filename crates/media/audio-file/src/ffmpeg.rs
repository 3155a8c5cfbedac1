//! Runs the system's `ffmpeg` on an untrusted file.

use crate::Error;
use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::process::{Command, Output};

/// The rate of the decoded samples, in hertz.
pub(crate) const SAMPLE_RATE_HZ: u32 = 16_000;

/// A crafted header can make a decoder allocate gigabytes or loop. The shell sets the limits before `ffmpeg` starts:
/// 512 MB of memory, 16 MB of messages, 60 s of CPU time and 120 s in all. Calls have priority for the CPU.
const FFMPEG_ULIMIT_SCRIPT: &str = "ulimit -c 0; ulimit -d 524288; ulimit -f 32768; ulimit -t 60; \
    exec timeout -s KILL 120 nice -n 19 ffmpeg \"$@\"";
/// The exit status for a command that is not installed.
const EXIT_COMMAND_NOT_FOUND: i32 = 127;

/// None of these formats opens other files or URLs, as a playlist would. Cover pictures are not decoded.
const FFMPEG_INPUT_ARGS: &str = "-nostdin -v warning -threads 1 -filter_threads 1 \
    -protocol_whitelist file -format_whitelist mp3,mov,aac,ogg,flac,wav \
    -codec_whitelist mp3,mp3float,aac,alac,vorbis,opus,flac,adpcm_ima_wav,adpcm_ms,gsm_ms -i /dev/stdin";
/// The checks for formats in which every packet is audio.
pub(crate) const FFMPEG_STOP_AT_ERROR_ARGS: &str = "-xerror -err_detect crccheck+explode";
/// The checks for MP3, whose decoder takes tags, padding and the seams of joined files for bad frames.
pub(crate) const FFMPEG_SKIP_BAD_FRAMES_ARGS: &str = "-max_error_rate 0.1";
/// What `ffmpeg` only warns of: an MP3 file that is shorter than its header says, and a corrupt Ogg page.
const FFMPEG_CORRUPTION_WARNINGS: [&str; 2] = ["filesize and duration do not match", "CRC mismatch"];

/// Decodes at most `seconds` of the first audio stream to mono samples from -1 to 1 at [`SAMPLE_RATE_HZ`].
pub(crate) fn decode(file: &[u8], seconds: u64, checks: &str) -> Result<Vec<f32>, Error> {
    let Output { status, stdout, stderr } = run(file, seconds, checks).map_err(|error| Error::Start(error.kind()))?;
    let messages = String::from_utf8_lossy(&stderr);
    let sample = |bytes: &[u8; 2]| f32::from(i16::from_le_bytes(*bytes)) / 32_768.0;
    match status.code() {
        Some(EXIT_COMMAND_NOT_FOUND) => Err(Error::NoFfmpeg),
        Some(0) if !FFMPEG_CORRUPTION_WARNINGS.iter().any(|warning| messages.contains(warning)) => {
            Ok(stdout.as_chunks().0.iter().map(sample).collect())
        }
        _ => Err(Error::Damaged),
    }
}

fn run(file: &[u8], seconds: u64, checks: &str) -> io::Result<Output> {
    let in_memory = || memfd_create("audio", MemfdFlags::CLOEXEC).map(File::from);
    // A pipe would not do, because most M4A files have their index at the end.
    let (mut input, mut messages) = (in_memory()?, in_memory()?);
    input.write_all(file)?;
    // The limit is on the size, because the timestamps that `-t` compares come from the file.
    let conversion =
        format!("-map 0:a:0 -ac 1 -ar {SAMPLE_RATE_HZ} -fs {} -f s16le -", seconds * 2 * u64::from(SAMPLE_RATE_HZ));
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", FFMPEG_ULIMIT_SCRIPT, "sh"])
        .args(checks.split(' '))
        .args(FFMPEG_INPUT_ARGS.split(' '))
        .args(conversion.split(' '));
    // The environment may hold secrets.
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    let mut output = command.stdin(input).stderr(messages.try_clone()?).output()?;
    messages.rewind()?;
    messages.read_to_end(&mut output.stderr)?;
    Ok(output)
}

/// Whether `ffmpeg` is on the search path. Without it, only WAV files can be decoded.
#[must_use]
pub fn has_ffmpeg() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin".into());
    std::env::split_paths(&path).any(|directory| directory.join("ffmpeg").is_file())
}
