//! `tandem init` and `tandem join`: write a node's configuration and keys, and start it.

mod address;
mod files;
mod host;
mod launch;

pub(crate) use launch::NodeNotStartedError;

use anyhow::{Context as _, anyhow, ensure};
use api::{CreatedJoinToken, Enrolment, EnrolmentRequest, Invitation};
use clap::Args;
use cli::Client;
use cli::output::print_line;
use enrolment::JoinToken;
use host::{InstallHost, InstallHostArguments, MESH_PORT};
use net::certificates::trust::CaCertificates;
use serde::Serialize;
use serde_json::json;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::ExitCode;

/// `tandem init`
#[derive(Args)]
pub(crate) struct InitArguments {
    /// The name of the console's first admin.
    #[arg(long, default_value = "admin", value_name = "NAME")]
    login: String,
    #[command(flatten)]
    host: InstallHostArguments,
}

/// `tandem join`
#[derive(Args)]
pub(crate) struct JoinArguments {
    /// The token from `tandem init` or `tandem cluster token`.
    #[arg(env = "TANDEM_JOIN_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    token: String,
    /// Only vote, and carry no calls.
    #[arg(long)]
    witness: bool,
    #[command(flatten)]
    host: InstallHostArguments,
}

/// The output of both commands.
#[derive(Default, Serialize)]
struct InstallSummary {
    node: String,
    site: String,
    config: PathBuf,
    url: String,
    /// Only if systemd does not run the node.
    pid: Option<u32>,
    login_link: Option<String>,
    join_token: Option<String>,
}

/// Founds a cluster.
///
/// # Errors
/// The host already has a node, an option is invalid, or the node does not start.
pub(crate) fn init(InitArguments { login, host }: InitArguments) -> anyhow::Result<ExitCode> {
    let login = login.to_ascii_lowercase();
    ensure!(access::tokens::is_valid_name(&login), "--login: use up to 64 letters, digits and `-_.@`");
    let host = InstallHost::examine(host, false)?;
    let (mut installed, client) = install(&host, &files::founding_keys(&host)?)?;
    if let Some(client) = client {
        let later = "the node runs; finish with `tandem logins create` and `tandem cluster token`";
        let invitation = client.send("POST", "logins", &json!({ "name": login, "role": "admin" })).context(later)?;
        let token = client.send("POST", "cluster/join-tokens", &json!({})).context(later)?;
        installed.login_link = Some(installed.url.clone() + &serde_json::from_value::<Invitation>(invitation)?.path);
        installed.join_token = Some(serde_json::from_value::<CreatedJoinToken>(token)?.token);
    }
    report(&host, &installed, true)
}

/// Joins a cluster.
///
/// # Errors
/// As [`init`], or the cluster refuses the token.
pub(crate) fn join(JoinArguments { token, witness, host }: JoinArguments) -> anyhow::Result<ExitCode> {
    let token = JoinToken::decode(&token)?;
    let host = InstallHost::examine(host, witness)?;
    let (installed, _) = install(&host, &enrol(&host, &token)?)?;
    report(&host, &installed, false)
}

fn enrol(host: &InstallHost, token: &JoinToken) -> anyhow::Result<Enrolment> {
    let (agent, base) = token.client()?;
    // A host that is only being prepared may not have its DNS record or firewall rules yet.
    let listener = (!host.options.no_start).then(|| TcpListener::bind((host.address, MESH_PORT))).transpose()?;
    let request = EnrolmentRequest {
        secret: token.secret.clone(),
        name: host.name.clone(),
        address: host.mesh(),
        is_listening: listener.is_some(),
    };
    let mut response = agent.post(format!("{base}/api/v1/cluster/enrol")).send_json(&request).map_err(|error| {
        let hint = match error.to_string().contains("certificate") {
            true => "the token is mistyped or from another node, or this host's clock is wrong",
            false => "check that it runs and that its firewall admits this host",
        };
        anyhow!("cannot join through {} at {}: {error}; {hint}", token.node, token.address)
    })?;
    let text = response.body_mut().read_to_string()?;
    if !response.status().is_success() {
        return Err(cli::refusal(response.status().as_u16(), &text));
    }
    Ok(serde_json::from_str(&text)?)
}

/// Returns a client if the node was started.
fn install(host: &InstallHost, keys: &Enrolment) -> anyhow::Result<(InstallSummary, Option<Client>)> {
    let token = control::logins::random_secret();
    files::write(host, keys, &token)?;
    let (node, site, config) = (host.name.clone(), host.site.clone(), host.options.config.clone());
    let installed = InstallSummary { node, site, config, url: host.public_url(), ..InstallSummary::default() };
    if host.options.no_start {
        return Ok((installed, None));
    }
    let ca = CaCertificates::from_pem(keys.ca.as_bytes()).map_err(anyhow::Error::msg)?;
    let client = Client::new(&host.local_url(), Some(&ca), Some(&token), false);
    Ok((InstallSummary { pid: launch::start(host, &client)?, ..installed }, Some(client)))
}

fn report(host: &InstallHost, installed: &InstallSummary, is_first: bool) -> anyhow::Result<ExitCode> {
    if host.options.json {
        print_line(&serde_json::to_string(installed)?);
        return Ok(ExitCode::SUCCESS);
    }
    let InstallSummary { node, site, config, url, pid, login_link, join_token } = installed;
    print_line(&format!("Wrote {} for node {node} in site {site}, at {}.", config.display(), host.address));
    print_line(&match pid {
        _ if host.options.no_start => format!("Start it with `tandem node -c {}`.", config.display()),
        Some(pid) => format!("It serves {url} as process {pid}. Without systemd, it does not start at boot."),
        None => format!("It serves {url} as the systemd service `tandem`."),
    });
    if host.may_be_behind_nat() {
        print_line("The address is private. If peers reach it through NAT, set `advertise` in [sip] and [media].");
    }
    if !host.has_default_config() {
        print_line(&format!(
            "For other commands, set TANDEM_CLIENT_CONFIG={}",
            host.path(files::CLIENT_CONFIG_FILE).display()
        ));
    }
    if is_first {
        print_line(&format!(
            "\nKeep a copy of {}: backups cannot be read without it.",
            host.path(files::SECRETS_KEY_FILE).display()
        ));
        print_line("Browsers warn about the console's certificate, because the cluster's own CA has signed it.");
        print_line(&match login_link.as_ref().zip(join_token.as_ref()) {
            Some((link, token)) => format!(
                "\nChoose your console password:\n\n  {link}\n\nOn each other host, within an hour:\n\n  tandem join {token}\n"
            ),
            None => "Once it runs, `tandem logins create NAME --role admin` prints your link to the console. \
                To add other hosts, use `tandem cluster token`."
                .to_owned(),
        });
    }
    print_line("`tandem doctor` checks the cluster.");
    Ok(ExitCode::SUCCESS)
}
