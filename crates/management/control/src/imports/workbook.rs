//! Parses uploaded workbooks in a child process with limits on memory and CPU time.
//!
//! A workbook of a few hundred bytes can make a parser allocate gigabytes, and a failed allocation aborts the process.
//! The node therefore runs its own executable with a hidden command: the workbook goes to its standard input, and the
//! sheets come back as JSON.

use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};
use sheets::{ReadError, Workbook};
use std::io::{self, BufReader, BufWriter, Read as _, Write as _};
use std::process::{Child, Command, ExitCode, Stdio};

/// The hidden command. Its only argument is the memory limit in bytes.
const WORKBOOK_PARSER_COMMAND: &str = "parse-workbook";

/// The child's memory limit, in bytes.
const MAX_WORKBOOK_PARSER_MEMORY_BYTES: u64 = 1 << 30;

/// The child's CPU time limit, in seconds.
const MAX_WORKBOOK_PARSER_CPU_SECONDS: u64 = 300;

/// Parses a workbook in a child process that may use the rest of the calling job's memory budget, up to
/// [`MAX_WORKBOOK_PARSER_MEMORY_BYTES`]. Blocks until it has ended.
///
/// # Errors
/// Fails if the workbook is damaged or exceeds the limits, or the process cannot be started.
pub fn parse(bytes: Vec<u8>) -> Result<Workbook, ReadError> {
    let memory = memory_budget::remaining_bytes().unwrap_or(u64::MAX).min(MAX_WORKBOOK_PARSER_MEMORY_BYTES);
    // `/proc/self/exe` still works after an upgrade has replaced the file.
    let mut command = Command::new("/proc/self/exe");
    // By default mimalloc reserves address space a gigabyte at a time.
    command
        .args([WORKBOOK_PARSER_COMMAND, &memory.to_string()])
        .env("MIMALLOC_ARENA_RESERVE", "32MiB")
        .env("RUST_BACKTRACE", "0");
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().map_err(|error| {
            ReadError::new(
                format!("failed to start the process that parses workbooks ({error})"),
                "save the sheet as CSV",
            )
        })?;
    let answer = exchange(&mut child, bytes);
    let status = child.wait();
    answer.unwrap_or_else(|error| {
        tracing::warn!(?status, %error, "import: the workbook parser ended without a result; the file is rejected");
        metrics::counter!("tandem_queue_full_total", "queue" => "workbook").increment(1);
        let limits = format!("{} MB of memory and {MAX_WORKBOOK_PARSER_CPU_SECONDS} s of CPU time", memory >> 20);
        Err(ReadError::new(format!("the workbook cannot be parsed within {limits}"), "save the sheet as CSV"))
    })
}

/// Sends the workbook to the child process and reads the parsed sheets. The child reads all of its input before it
/// writes, so one thread can do both.
fn exchange(child: &mut Child, bytes: Vec<u8>) -> io::Result<Result<Workbook, ReadError>> {
    let (mut input, output) = child.stdin.take().zip(child.stdout.take()).ok_or(io::ErrorKind::BrokenPipe)?;
    input.write_all(&bytes)?;
    drop((input, bytes));
    Ok(serde_json::from_reader(BufReader::new(output))?)
}

/// Runs the workbook parser, if this process was started as the child process for that.
pub fn run_if_child() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|command| command == WORKBOOK_PARSER_COMMAND)?;
    let memory = arguments.next()?.to_str()?.parse().ok()?;
    Some(if serve(memory).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn serve(memory: u64) -> io::Result<()> {
    let mapped = crate::node::memory::address_space().unwrap_or(0);
    for (resource, limit) in [
        (Resource::As, mapped.saturating_add(memory)),
        (Resource::Cpu, MAX_WORKBOOK_PARSER_CPU_SECONDS),
        (Resource::Core, 0),
    ] {
        let limit = Some(getrlimit(resource).maximum.map_or(limit, |inherited| inherited.min(limit)));
        setrlimit(resource, Rlimit { current: limit, maximum: limit })?;
    }
    // Give calls priority for the CPU, and make the OOM killer choose this process first. The limits above hold even if
    // these calls fail.
    let _ = setpriority_process(None, 19);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    let mut output = BufWriter::new(io::stdout().lock());
    serde_json::to_writer(&mut output, &Workbook::read(&bytes))?;
    output.flush()
}
