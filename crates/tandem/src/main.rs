//! The one binary: a node, its demo, its clients and the load generator.
//!
//! Exit codes: 0 done; 1 it ran and what it promised did not hold, or something stands in the way that may pass, such as a taken
//! port; 2 wrong input, with one line on what, where and how to mend it.

mod accounts;
mod allocator;
mod cli;
mod client;
mod config;
mod demo;
mod limits;
mod load_command;
mod logging;
mod machine;
mod node_command;
mod reload;
mod switchboard;
mod system;
mod toml_input;
mod top;
mod watchdog;
mod workbook;

use std::process::ExitCode;

/// A call allocates from many threads and frees on others; glibc's arenas keep what it freed.
#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    if let Some(code) = workbook::run_if_child() {
        return code;
    }
    let cli = match cli::parse() {
        Ok(cli) => cli,
        Err(error) => return ExitCode::from(cli::tell(&error)),
    };
    match cli::run(cli) {
        Ok(code) => code,
        Err(error) => ExitCode::from(failed(&error)),
    }
}

/// Says what went wrong; answers the exit code.
fn failed(error: &anyhow::Error) -> u8 {
    logging::complain(error);
    let passes = client::is_fault_of_node(error) || node_command::may_pass(error);
    if passes { 1 } else { 2 }
}
