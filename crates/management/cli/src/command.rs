//! The client commands and their arguments.

use crate::client::tables::ApplyArguments;
use crate::client::{self, ClientArgs};
use crate::top;
use clap::Subcommand;
use std::process::ExitCode;

/// A command that talks to a running node.
#[derive(Subcommand)]
#[allow(private_interfaces, missing_docs, reason = "other crates only parse and run a command")]
pub enum Command {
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
    Rollback(client::tables::RollbackArguments),
    /// List, add or cancel changes that take effect at a set time.
    Schedule {
        #[command(flatten)]
        arguments: client::schedule::ScheduleArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Show how a call would be routed and priced.
    Route(client::route::RouteArguments),
    /// List, inspect or hang up active calls.
    Calls {
        #[command(subcommand)]
        which: Option<CallsCommand>,
        #[command(flatten)]
        list: client::lists::CallFilter,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List trunks with their channels and gateway status, or disable or test one.
    Trunks {
        #[command(subcommand)]
        action: Option<client::operations::TrunkAction>,
        /// Only the trunks of this account.
        #[arg(long, value_name = "NAME")]
        account: Option<String>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List the trunk profiles for carriers and PBXs, or print one.
    Profiles {
        #[command(flatten)]
        arguments: client::profiles::TrunkProfilesArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List account balances and today's spend, manage payments, or suspend or divert an account.
    Accounts {
        #[command(subcommand)]
        what: Option<client::accounts::AccountsCommand>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, issue and print invoices and credit notes.
    Invoices {
        #[command(flatten)]
        arguments: client::invoices::InvoicesArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Send CDRs to a sink again.
    Sinks {
        #[command(subcommand)]
        action: client::sinks::SinksCommand,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, send and retry mail to customers.
    Mail {
        #[command(flatten)]
        arguments: client::mail::MailArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Rate a period's calls again, and show or post the difference.
    Rerate {
        #[command(flatten)]
        arguments: client::invoices::RerateArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, derive, export and compare rate decks, and write rate notices.
    Decks {
        #[command(subcommand)]
        action: Option<client::decks::DecksCommand>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, stock, reserve, assign and release DIDs.
    Numbers {
        #[command(flatten)]
        arguments: Box<client::numbers::NumbersArguments>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List the products, or change a price.
    Products {
        #[command(flatten)]
        arguments: client::products::ProductsArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List and handle orders that port numbers in or out.
    Ports {
        #[command(flatten)]
        arguments: client::ports::PortOrdersArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, trace or delete the registrations of phones and PBXs.
    Registrations {
        #[command(subcommand)]
        action: Option<RegistrationsCommand>,
        #[command(flatten)]
        page: client::lists::PageArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, create, reset or delete the logins of the web console.
    Logins {
        #[command(flatten)]
        arguments: client::logins::LoginsArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List, create or revoke API tokens.
    Tokens {
        #[command(flatten)]
        arguments: client::tokens::TokensArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Print a Prometheus configuration for this cluster, with a new token.
    Prometheus {
        /// Where to write the CA certificate, the alert rules and their runbooks.
        #[arg(default_value = "/etc/prometheus")]
        directory: std::path::PathBuf,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List recent webhook requests and their results.
    Deliveries {
        #[command(flatten)]
        arguments: client::deliveries::DeliveriesArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List fraud incidents, or stop or undo one.
    Fraud {
        #[command(flatten)]
        arguments: client::fraud::FraudArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List banned addresses and users, or lift a ban.
    Bans {
        #[command(flatten)]
        arguments: client::bans::BansArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List the sources that failed authentication, such as a customer with a new address or a wrong password.
    Rejections {
        #[command(flatten)]
        arguments: client::rejections::RejectionsArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// List the cluster's nodes.
    Nodes(ClientArgs),
    /// Show a node's supervision tree, with restarts and queue lengths.
    Actors {
        /// The node's name; by default the node that answers.
        name: Option<String>,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Show a live view of nodes, trunks and calls.
    Top(top::TopArguments),
    /// Show cluster status and manage nodes.
    Cluster {
        #[command(subcommand)]
        what: ClusterCommand,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Make, list, verify or restore complete backups, or write the tables and balances to a file.
    Backup {
        #[command(flatten)]
        what: client::backup_jobs::BackupArguments,
        #[command(flatten)]
        reach: ClientArgs,
    },
    /// Validate a backup and restore it as one atomic revision.
    Restore(client::backup::RestoreArguments),
    /// Import a CSV file or workbook as one atomic revision.
    #[command(subcommand)]
    Import(client::imports::ImportCommand),
    /// Search and export call detail records (CDRs).
    Cdr(Box<client::cdr::CdrArguments>),
    /// Report traffic, spend, profit, availability, missed calls or channels.
    Report(client::report::ReportArguments),
    /// Compare a customer's or a carrier's CDR file with ours.
    Reconcile(client::reconcile::ReconcileArguments),
}

#[derive(Subcommand)]
pub(crate) enum CallsCommand {
    /// Show the SIP trace of an active or recently ended call.
    Show(client::ladder::ShowCallArguments),
    /// Hang up one call, or the calls of a trunk, an account or a prefix.
    Hangup(client::operations::HangupArguments),
}

#[derive(Subcommand)]
pub(crate) enum RegistrationsCommand {
    /// Remove all contacts of a SIP user or trunk. The device can register again.
    Delete {
        /// The SIP user or trunk.
        name: String,
    },
    /// Print the REGISTER messages of a SIP user, trunk or IP address as they happen, on all nodes.
    Trace(client::register_trace::RegisterTraceArguments),
}

#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the Raft leader and each node's state and shards.
    Status,
    /// Print a token with which further hosts can join.
    Token {
        /// How long the token works, up to 7d.
        #[arg(long, default_value = "1h", value_name = "DURATION")]
        expires: String,
    },
    /// Create a CA and a certificate for each node.
    Certs(client::cluster::CertsArguments),
    /// Move a node's calls and shards to other nodes, and wait until it can be stopped.
    Drain {
        /// The node's name.
        #[arg(value_name = "NODE")]
        name: String,
        /// Stop waiting after this many seconds; the node keeps draining. Alias: `--timeout`.
        #[arg(long = "patience-seconds", default_value_t = 3_600, value_name = "SECONDS", alias = "timeout")]
        timeout_seconds: u64,
        /// Also wait until no call of another node signals through this one. Use it before a long or final stop.
        #[arg(long)]
        until_unused: bool,
        /// Also wait until other nodes have all its stored data. Use it before a final stop.
        #[arg(long)]
        until_copied: bool,
    },
    /// Return a draining or drained node to service.
    Undrain {
        /// The node's name.
        #[arg(value_name = "NODE")]
        name: String,
    },
    /// Remove a node from the cluster permanently, once other nodes have all its stored data.
    Remove {
        /// The node's name.
        #[arg(value_name = "NODE")]
        name: String,
        /// Remove it even if that loses data, and print what is lost.
        #[arg(long)]
        force: bool,
        /// Stop waiting for a running node's data after this many seconds.
        #[arg(long, default_value_t = 3_600, value_name = "SECONDS")]
        timeout: u64,
    },
    /// Continue with only the queried node after the quorum is permanently lost.
    Rescue {
        /// The names of all other nodes.
        #[arg(required = true, value_name = "NODE")]
        lost: Vec<String>,
    },
    /// End a conflict between diverged histories: keep that of the queried node, and list what the others had.
    Resolve {
        /// The name of the queried node.
        #[arg(value_name = "NODE")]
        keep: String,
        /// Only list what the other nodes have.
        #[arg(long)]
        dry_run: bool,
    },
}

impl Command {
    /// Runs the command.
    ///
    /// # Errors
    /// The input is invalid, or the node is unreachable or refuses the request.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Apply(arguments) => client::tables::apply(&arguments.reach.client()?, &arguments),
            Self::Export(reach) => client::tables::export(&reach.client()?),
            Self::History { revision: None, reach } => client::tables::history(&reach.client()?),
            Self::History { revision: Some(revision), reach } => client::tables::revision(&reach.client()?, revision),
            Self::Rollback(arguments) => client::tables::rollback(&arguments.reach.client()?, &arguments),
            Self::Route(arguments) => client::route::run(&arguments.reach.client()?, &arguments),
            Self::Calls { which, list, reach } => match which {
                None => client::lists::calls(&reach.client()?, &list),
                Some(CallsCommand::Show(show)) => client::ladder::show(&reach.client()?, &show),
                Some(CallsCommand::Hangup(which)) => client::operations::hangup(&reach.client()?, &which),
            },
            Self::Trunks { action: Some(action), reach, .. } => client::operations::on_trunk(&reach.client()?, &action),
            Self::Trunks { account, reach, .. } => client::lists::trunks(&reach.client()?, account.as_deref()),
            Self::Profiles { arguments, reach } => client::profiles::run(&reach.client()?, &arguments),
            Self::Schedule { arguments, reach } => client::schedule::run(&reach.client()?, &arguments),
            Self::Accounts { what, reach } => match what {
                None => client::accounts::list(&reach.client()?),
                Some(what) => client::accounts::run(&reach.client()?, &what),
            },
            Self::Invoices { arguments, reach } => client::invoices::run(&reach.client()?, arguments),
            Self::Sinks { action, reach } => client::sinks::run(&reach.client()?, action),
            Self::Mail { arguments, reach } => client::mail::run(&reach.client()?, arguments),
            Self::Rerate { arguments, reach } => client::invoices::rerate(&reach.client()?, arguments),
            Self::Decks { action, reach } => client::decks::run(&reach.client()?, action),
            Self::Numbers { arguments, reach } => client::numbers::run(&reach.client()?, *arguments),
            Self::Products { arguments, reach } => client::products::run(&reach.client()?, arguments),
            Self::Ports { arguments, reach } => client::ports::run(&reach.client()?, arguments),
            Self::Registrations { action, page, reach } => match action {
                None => client::lists::registrations(&reach.client()?, &page),
                Some(RegistrationsCommand::Delete { name }) => client::lists::unregister(&reach.client()?, &name),
                Some(RegistrationsCommand::Trace(arguments)) => {
                    client::register_trace::run(&reach.client()?, &arguments)
                }
            },
            Self::Logins { arguments, reach } => client::logins::run(&reach.client()?, &arguments),
            Self::Prometheus { directory, reach } => client::prometheus::run(&reach.client()?, &directory),
            Self::Tokens { arguments, reach } => client::tokens::run(&reach.client()?, &arguments),
            Self::Deliveries { arguments, reach } => client::deliveries::run(&reach.client()?, &arguments),
            Self::Fraud { arguments, reach } => client::fraud::run(&reach.client()?, &arguments),
            Self::Rejections { arguments, reach } => client::rejections::run(&reach.client()?, &arguments),
            Self::Bans { arguments, reach } => client::bans::run(&reach.client()?, &arguments),
            Self::Top(arguments) => top::run(&arguments),
            Self::Actors { name, reach } => client::actors::run(&reach.client()?, name.as_deref()),
            Self::Nodes(reach) => client::lists::nodes(&reach.client()?),
            Self::Cluster { what, reach } => match what {
                ClusterCommand::Status => client::cluster::status(&reach.client()?),
                ClusterCommand::Token { expires } => client::tokens::for_joining(&reach.client()?, &expires),
                ClusterCommand::Certs(certs) => client::cluster::certs(&certs, reach.json),
                ClusterCommand::Drain { name, timeout_seconds, until_unused, until_copied } => {
                    let timeout = std::time::Duration::from_secs(timeout_seconds);
                    client::drain::drain(&reach.client()?, &name, timeout, until_unused, until_copied)
                }
                ClusterCommand::Undrain { name } => client::drain::undrain(&reach.client()?, &name),
                ClusterCommand::Remove { name, force, timeout } => {
                    client::cluster::remove(&reach.client()?, &name, force, std::time::Duration::from_secs(timeout))
                }
                ClusterCommand::Rescue { lost } => client::cluster::rescue(&reach.client()?, &lost),
                ClusterCommand::Resolve { keep, dry_run } => client::resolve::resolve(&reach.client()?, keep, dry_run),
            },
            Self::Backup { what, reach } => client::backup_jobs::run(&reach.client()?, what),
            Self::Restore(arguments) => client::backup::restore(&arguments),
            Self::Import(import) => client::imports::run(&import),
            Self::Cdr(arguments) => client::cdr::run(&arguments.reach.client()?, &arguments),
            Self::Report(arguments) => client::report::run(&arguments.reach.client()?, &arguments),
            Self::Reconcile(arguments) => client::reconcile::run(&arguments.reach.client()?, &arguments),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Cli {
        #[command(subcommand)]
        command: Command,
    }

    #[test]
    fn the_removed_node_is_separate_from_the_queried_node() {
        let words = ["tandem", "cluster", "remove", "ams-1", "--node", "http://127.0.2.1:8060"];
        let Command::Cluster { what: ClusterCommand::Remove { name, .. }, reach } = Cli::parse_from(words).command
        else {
            panic!("it is cluster remove");
        };
        assert_eq!((name.as_str(), reach.node.as_deref()), ("ams-1", Some("http://127.0.2.1:8060")));
    }
}
