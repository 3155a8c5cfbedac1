//! The `tandem` binary: node, demo, client commands and load generator.
//!
//! Exit codes: 0 success; 1 a check failed or a possibly transient error occurred, such as a port in use; 2 invalid
//! input, with one line giving the error, its location and a hint.

mod allocator;
mod cluster_runtime;
mod commands;
mod config;
mod demo;
mod doctor_command;
mod fast_path;
mod host_checks;
mod install;
mod limits;
mod load_command;
mod logging;
mod node_command;
mod readiness_command;
mod reload;
mod stir_lists;
mod watchdog;

use std::process::ExitCode;

/// The global allocator. It replaces glibc's, whose arenas would retain freed memory because calls allocate and free on
/// different threads.
#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() -> ExitCode {
    if let Some(code) = fastpath::run_if_keeper().or_else(control::imports::workbook::run_if_child) {
        return code;
    }
    let cli = match commands::parse() {
        Ok(cli) => cli,
        Err(error) => return ExitCode::from(commands::report(&error)),
    };
    match commands::run(cli) {
        Ok(code) => code,
        Err(error) => ExitCode::from(failed(&error)),
    }
}

/// Prints the error and returns the exit code.
fn failed(error: &anyhow::Error) -> u8 {
    if std::env::args_os().any(|argument| argument == "--json") {
        cli::output::complain_as_json(&cli::error_as_json(error));
    } else {
        cli::output::complain(error);
    }
    let passes =
        cli::is_fault_of_node(error) || node_command::may_pass(error) || error.is::<install::NodeNotStartedError>();
    if passes { 1 } else { 2 }
}
