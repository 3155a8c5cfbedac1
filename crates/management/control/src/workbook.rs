//! Parses uploaded workbooks in a child process with limits on memory and CPU time.

use crate::parser_process::Parser;
use sheets::{Book, Unreadable};
use std::process::ExitCode;

/// The child's memory limit, in bytes.
const MAX_MEMORY: u64 = 1 << 30;

const PARSER: Parser<Result<Book, Unreadable>> = Parser { command: "parse-workbook", seconds: 300, parse: Book::read };

/// Parses a workbook in a child process that may use `memory` bytes, up to [`MAX_MEMORY`]. Blocks until it has ended.
///
/// # Errors
/// Fails if the workbook is damaged or exceeds the limits, or the process cannot be started.
pub fn parse(bytes: Vec<u8>, memory: u64) -> Result<Book, Unreadable> {
    let memory = memory.min(MAX_MEMORY);
    let what = match PARSER.run(bytes, memory) {
        Ok(Some(parsed)) => return parsed,
        Ok(None) => {
            metrics::counter!("tandem_queue_full_total", "queue" => "workbook").increment(1);
            let limits = format!("{} MB of memory and {} s of CPU time", memory >> 20, PARSER.seconds);
            format!("the workbook cannot be parsed within {limits}")
        }
        Err(error) => format!("failed to start the process that parses workbooks ({error})"),
    };
    Err(Unreadable::new(what, "save the sheet as CSV"))
}

/// Runs the workbook parser, if this process was started as the child process for that.
pub fn run_if_child() -> Option<ExitCode> {
    PARSER.run_if_child()
}
