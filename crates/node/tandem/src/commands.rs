//! The commands and their arguments.

mod examples;
mod groups;
mod manual;
#[cfg(test)]
mod reference_page;
mod usage_error;
mod version;

pub(crate) use usage_error::report;

use crate::{demo, doctor_command, install, load_command, node_command, readiness_command};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;

/// Tandem, a clustered class-4 softswitch.
#[derive(Parser)]
#[command(name = "tandem", version, long_version = version::LONG_VERSION.as_str(), about, propagate_version = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Set up this host as the first node of a new cluster.
    Init(install::InitArguments),
    /// Set up this host as a further node of a cluster.
    Join(install::JoinArguments),
    /// Check the nodes and their hosts, and say how to fix each finding.
    Doctor(doctor_command::DoctorArguments),
    /// Run one node.
    Node(node_command::NodeArguments),
    /// Run a three-site demo cluster with simulated carriers and real audio.
    Demo(demo::DemoArguments),
    #[command(flatten)]
    Client(Box<cli::Command>),
    /// Test a customer's network from its site: channels, audio, NAT timeout and SIP ALG.
    Readiness(readiness_command::ReadinessArguments),
    /// Generate SIP calls and RTP for load tests.
    Load(Box<load_command::LoadTestArguments>),
    /// Print a completion script for a shell.
    Completions {
        /// bash, elvish, fish, powershell or zsh.
        #[arg(value_name = "SHELL", hide_possible_values = true)]
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command into a directory.
    Man {
        /// The directory; it is created if needed.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

/// The command line definition, with an example in each command's help.
fn command() -> clap::Command {
    groups::add(examples::add(Cli::command(), "tandem"))
}

/// Parses the process's arguments.
///
/// # Errors
/// Returns a usage error, or a request for help or the version.
pub(crate) fn parse() -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&command().try_get_matches()?)
}

/// Runs a command.
///
/// # Errors
/// Returns a one-line description of the invalid input.
pub(crate) fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    match cli.command {
        Command::Init(arguments) => install::init(arguments),
        Command::Join(arguments) => install::join(arguments),
        Command::Doctor(arguments) => doctor_command::run(&arguments),
        Command::Node(arguments) => node_command::run(arguments),
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Completions { shell } => manual::completions(shell, command()),
        Command::Man { directory } => manual::pages(&directory, command()),
        Command::Readiness(arguments) => readiness_command::run(&arguments),
        Command::Load(arguments) => load_command::run(&arguments),
        Command::Client(command) => command.run(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definitions_are_valid() {
        Cli::command().debug_assert();
    }
}
