//! `tandem doctor`: prints the cluster's findings or, if the node does not answer, looks for the reason on this host.

use crate::config::Config;
use crate::{host_checks, node_command};
use api::Severity::{Critical, Notice};
use api::{Finding, Findings};
use clap::Args;
use cli::output::print_line;
use std::fs::File;
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream, ToSocketAddrs as _, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

const DEFAULT_CONFIG_PATH: &str = "/etc/tandem/node.toml";
/// A node that is waiting for its cluster holds requests indefinitely.
const DOCTOR_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const DOCTOR_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// `tandem doctor`
#[derive(Args)]
pub(crate) struct DoctorArguments {
    /// The file to check against this host if the node does not answer.
    #[arg(short, long, default_value = DEFAULT_CONFIG_PATH, value_name = "FILE")]
    config: PathBuf,
    /// Write a ZIP file for a bug report: versions, findings, tables, and every node's metrics and log, without secrets
    /// or subscribers' numbers. Requires the scope `cluster`.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    #[command(flatten)]
    reach: cli::ClientArgs,
}

/// Exits with 1 if there is more than a notice.
///
/// # Errors
/// The node rejects the request.
pub(crate) fn run(DoctorArguments { config, bundle, reach }: &DoctorArguments) -> anyhow::Result<ExitCode> {
    let client = reach.client()?;
    if let Some(file) = bundle {
        return cli::write_bundle(&client, file);
    }
    let found = match client.get_within("doctor", Some(DOCTOR_REQUEST_TIMEOUT)) {
        Ok(answer) => serde_json::from_value(answer)?,
        Err(error) if cli::is_unreachable(&error) => {
            let mut findings = vec![Critical.finding(
                "cluster",
                error.to_string(),
                "see `journalctl -u tandem`; on a new host, run `tandem init` or `tandem join`",
            )];
            if config.exists() || config != Path::new(DEFAULT_CONFIG_PATH) {
                let invalid =
                    |error| Critical.finding("config", format!("{error:#}"), "correct it, and start the node");
                findings.extend(of_this_host(config).unwrap_or_else(|error| vec![invalid(error)]));
            }
            findings.sort_by_key(|finding| finding.severity);
            Findings { findings }
        }
        Err(error) => return Err(error),
    };
    let problems = found.findings.iter().filter(|finding| finding.severity != Notice).count();
    if client.json {
        print_line(&serde_json::to_string(&found)?);
    } else {
        found.findings.iter().for_each(print_finding);
        print_line(&if problems == 0 {
            "no problems found".to_owned()
        } else {
            format!("{problems} problem(s) found")
        });
    }
    Ok(if problems == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn print_finding(finding: &Finding) {
    let place = finding.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let mut text = format!("{} [{}]{place}: {}", finding.severity.as_str(), finding.check, finding.what);
    if let Some(evidence) = &finding.evidence {
        text += &format!("\n  evidence: {evidence}");
    }
    if let Some(since) = &finding.since {
        text += &format!("\n  since: {since}");
    }
    text += &format!("\n  fix: {}", finding.fix);
    // A destination's name comes from a vendor's file.
    print_line(&text.replace(|character: char| character.is_control() && character != '\n', " "));
}

fn of_this_host(path: &Path) -> anyhow::Result<Vec<Finding>> {
    let mut config = Config::load(path)?;
    let _trial = config.with_trial_certificate()?;
    config.find_files(path)?;
    node_command::check_options(path, &config)?;
    let key = config.node.keys().map_err(anyhow::Error::msg)?.fingerprint();
    let mut findings = host_checks::run(path, &config, key.as_deref()).findings;
    findings.extend(control::HostMonitor::new(&config.node.data_dir).diagnose(api::now()).findings);
    let is_running = File::open(config.node.data_dir.join("lock")).is_ok_and(|lock| lock.try_lock_shared().is_err());
    if is_running {
        findings.extend(unreachable_members(&config));
    } else {
        findings.extend(taken_ports(&config));
    }
    Ok(findings.into_iter().map(|finding| finding.on(&config.node.name)).collect())
}

fn taken_ports(config: &Config) -> Vec<Finding> {
    let sip = &config.sip;
    let tls = sip.tls.table().into_iter().flat_map(|tls| tls.listen.iter().chain(&sip.wss));
    let tcp = sip.tcp.iter().chain(&sip.ws).chain(tls).chain(&config.cluster.listen).chain([&config.http.listen]);
    let udp = sip.udp.iter().map(|at| ("UDP", at, UdpSocket::bind(at).err()));
    let tried = tcp.map(|at| ("TCP", at, TcpListener::bind(at).err())).chain(udp);
    let taken = tried.filter(|(.., error)| error.as_ref().is_some_and(|error| error.kind() == ErrorKind::AddrInUse));
    let fix = "stop the program that `ss -lntup` shows there, or change the port in node.toml";
    taken.map(|(transport, at, _)| Critical.finding("ports", format!("{transport} {at} is in use"), fix)).collect()
}

fn unreachable_members(config: &Config) -> Option<Finding> {
    let seeds = config.cluster.seeds();
    let mut addresses = seeds.iter().flat_map(|seed| seed.to_socket_addrs()).flatten();
    if seeds.is_empty() || addresses.any(|address| TcpStream::connect_timeout(&address, DOCTOR_CONNECT_TIMEOUT).is_ok())
    {
        return None;
    }
    let what = format!("no node of `join` accepts a connection: {}", seeds.join(", "));
    Some(Critical.finding("ports", what, "start them, allow TCP to them, or correct `join` in [cluster]"))
}
