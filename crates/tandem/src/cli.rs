//! The commands and their arguments.

#[cfg(test)]
mod documented;
mod examples;
mod manual;
mod mistyped;

pub(crate) use mistyped::tell;

use crate::client::{self, Client};
use crate::{demo, load_command, node_command, top};
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;

/// Tandem, a clustered class-4 softswitch.
#[derive(Parser)]
#[command(name = "tandem", version, about, propagate_version = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// How a client finds a node.
#[derive(Args, Clone)]
pub(crate) struct ClientArgs {
    /// URL of a node's HTTP API.
    #[arg(long, env = "TANDEM_NODE", default_value = "http://127.0.0.1:8060", global = true, value_name = "URL")]
    node: String,
    /// API token, if the node requires one.
    #[arg(long, env = "TANDEM_TOKEN", hide_env_values = true, global = true)]
    token: Option<String>,
    /// CA certificate (PEM) for an https:// node. By default the system's CAs are trusted.
    #[arg(long, env = "TANDEM_CA", value_name = "FILE", global = true, value_parser = client::Authorities::read)]
    ca: Option<client::Authorities>,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

impl ClientArgs {
    pub(crate) fn client(&self) -> Client {
        Client::new(&self.node, self.ca.as_ref(), self.token.as_deref(), self.json)
    }
}

#[derive(Subcommand)]
enum Command {
    /// Run one node.
    Node(node_command::Arguments),
    /// Run a three-site demo cluster with simulated carriers and real audio.
    Demo(demo::Arguments),
    /// Apply TOML files to the configuration tables as one atomic revision.
    Apply(ApplyArguments),
    /// Print the tables as TOML.
    Export(ClientArgs),
    /// List table revisions, or show the changes of one.
    History {
        /// The revision to show.
        revision: Option<u64>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Roll the tables back to a revision, or undo a single revision.
    Rollback(client::tables::Rollback),
    /// Show how a call would be routed and priced.
    Route(client::route::Arguments),
    /// List, inspect or hang up active calls.
    Calls {
        #[command(subcommand)]
        which: Option<Calls>,
        #[command(flatten)]
        list: client::lists::Which,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List trunks with their channels and gateway status.
    Trunks(ClientArgs),
    /// List account balances and today's spend, or manage payments.
    Accounts {
        #[command(subcommand)]
        what: Option<client::accounts::What>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List DIDs and their destinations.
    Numbers {
        #[command(flatten)]
        most: client::lists::Most,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List registered phones and PBXs.
    Registrations {
        #[command(flatten)]
        most: client::lists::Most,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List the cluster's nodes.
    Nodes(ClientArgs),
    /// Show a live view of nodes, trunks and calls.
    Top(top::Arguments),
    /// Show cluster status and manage nodes.
    Cluster {
        #[command(subcommand)]
        what: Cluster,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Write a backup of all tables, including secrets.
    Backup {
        /// The output file. It must not exist yet.
        file: PathBuf,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Validate a backup and restore it as one atomic revision.
    Restore(client::backup::Restore),
    /// Import a CSV file or workbook as one atomic revision.
    #[command(subcommand)]
    Import(client::imports::Import),
    /// Search and export call detail records (CDRs).
    Cdr(client::cdr::Arguments),
    /// Generate SIP calls and RTP for load tests.
    Load(load_command::Arguments),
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

#[derive(Subcommand)]
enum Calls {
    /// Show the SIP trace of an active or recently ended call.
    Show(client::ladder::Show),
    /// Hang up one call, or all calls of a trunk.
    Hangup(client::lists::Ended),
}

#[derive(Subcommand)]
enum Cluster {
    /// Show the Raft leader and each node's state and shards.
    Status,
    /// Create a CA and a certificate for each node.
    Certs(client::cluster::Certs),
    /// Move a node's calls and shards to other nodes, and wait until it can be stopped.
    Drain {
        /// The node's name.
        #[arg(value_name = "NODE")]
        name: String,
        /// Stop waiting after this many seconds; the node keeps draining. Alias: `--timeout`.
        #[arg(long, default_value_t = 3_600, value_name = "SECONDS", alias = "timeout")]
        patience_seconds: u64,
        /// Also wait until no call of another node signals through this one. Use it before a long or final stop.
        #[arg(long)]
        until_unused: bool,
    },
    /// Return a draining or drained node to service.
    Undrain {
        /// The node's name.
        #[arg(value_name = "NODE")]
        name: String,
    },
    /// Remove a node from the cluster permanently.
    Remove {
        /// The node's name.
        #[arg(value_name = "NODE")]
        name: String,
    },
    /// Continue with only the queried node after the quorum is permanently lost.
    Rescue {
        /// The names of all other nodes.
        #[arg(required = true, value_name = "NODE")]
        lost: Vec<String>,
    },
}

/// `tandem apply`
#[derive(Args)]
pub(crate) struct ApplyArguments {
    /// A TOML file or a directory of them. Repeatable.
    #[arg(short = 'f', long = "file", required = true, num_args = 1.., value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Only show what would change.
    #[arg(long)]
    pub dry_run: bool,
    /// With `--dry-run`: show the effect on the calls of the last `30m`, `1h` or `1d`.
    #[arg(long, requires = "dry_run", value_name = "DURATION")]
    pub simulate: Option<String>,
    /// Also delete rows that are not in the files.
    #[arg(long)]
    pub prune: bool,
    /// Fail unless the tables are at this revision.
    #[arg(long, value_name = "REVISION")]
    pub expect: Option<u64>,
    /// Also overwrite rows that have changed since the files were exported.
    #[arg(long)]
    pub overwrite: bool,
    /// Do not ask before deleting rows or removing limits.
    #[arg(short, long)]
    pub yes: bool,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    pub comment: String,
    /// How to reach the node.
    #[command(flatten)]
    pub reach: ClientArgs,
}

/// The command line definition, with an example in each command's help.
fn command() -> clap::Command {
    examples::add(Cli::command(), "tandem")
}

/// Parses the process's arguments.
///
/// # Errors
/// A usage error, or a request for help or the version.
pub(crate) fn parse() -> Result<Cli, clap::Error> {
    Cli::from_arg_matches(&command().try_get_matches()?)
}

/// Runs a command.
///
/// # Errors
/// A one-line description of the invalid input.
pub(crate) fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    match cli.command {
        Command::Node(arguments) => node_command::run(arguments),
        Command::Demo(arguments) => demo::run(&arguments),
        Command::Completions { shell } => manual::completions(shell, command()),
        Command::Man { directory } => manual::pages(&directory, command()),
        Command::Load(arguments) => load_command::run(&arguments),
        Command::Apply(arguments) => client::tables::apply(&arguments.reach.client(), &arguments),
        Command::Export(reach) => client::tables::export(&reach.client()),
        Command::History { revision: None, reach } => client::tables::history(&reach.client()),
        Command::History { revision: Some(revision), reach } => client::tables::revision(&reach.client(), revision),
        Command::Rollback(arguments) => client::tables::rollback(&arguments.reach.client(), &arguments),
        Command::Route(arguments) => client::route::run(&arguments.reach.client(), &arguments),
        Command::Calls { which, list, reach } => match which {
            None => client::lists::calls(&reach.client(), &list),
            Some(Calls::Show(show)) => client::ladder::show(&reach.client(), &show),
            Some(Calls::Hangup(which)) => client::lists::hangup(&reach.client(), &which),
        },
        Command::Trunks(reach) => client::lists::trunks(&reach.client()),
        Command::Accounts { what, reach } => match what {
            None => client::accounts::list(&reach.client()),
            Some(what) => client::accounts::run(&reach.client(), &what),
        },
        Command::Numbers { most, reach } => client::lists::numbers(&reach.client(), &most),
        Command::Registrations { most, reach } => client::lists::registrations(&reach.client(), &most),
        Command::Top(arguments) => top::run(&arguments),
        Command::Nodes(reach) => client::lists::nodes(&reach.client()),
        Command::Cluster { what, reach } => match what {
            Cluster::Status => client::cluster::status(&reach.client()),
            Cluster::Certs(certs) => client::cluster::certs(&certs, reach.json),
            Cluster::Drain { name, patience_seconds, until_unused } => {
                let patience = std::time::Duration::from_secs(patience_seconds);
                client::drain::drain(&reach.client(), &name, patience, until_unused)
            }
            Cluster::Undrain { name } => client::drain::undrain(&reach.client(), &name),
            Cluster::Remove { name } => client::cluster::remove(&reach.client(), &name),
            Cluster::Rescue { lost } => client::cluster::rescue(&reach.client(), &lost),
        },
        Command::Backup { file, reach } => client::backup::backup(&reach.client(), &file),
        Command::Restore(arguments) => client::backup::restore(&arguments),
        Command::Import(import) => client::imports::run(&import),
        Command::Cdr(arguments) => client::cdr::run(&arguments.reach.client(), &arguments),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_that_goes_is_not_the_node_that_is_asked() {
        let words = ["tandem", "cluster", "remove", "ams-1", "--node", "http://127.0.2.1:8060"];
        let Command::Cluster { what: Cluster::Remove { name }, reach } = Cli::parse_from(words).command else {
            panic!("it is cluster remove");
        };
        assert_eq!((name.as_str(), reach.node.as_str()), ("ams-1", "http://127.0.2.1:8060"));
    }

    #[test]
    fn the_commands_are_sound() {
        Cli::command().debug_assert();
    }
}
