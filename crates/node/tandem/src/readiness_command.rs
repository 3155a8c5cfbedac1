//! `tandem readiness`: tests a customer's network against the provider's echo test. It needs no API token.

use anyhow::{Context as _, bail};
use api::TestVerdict;
use clap::{Args, value_parser};
use cli::output::{print_checks, print_line};
use schema::Trunk;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::process::ExitCode;
use std::time::Duration;
use test_call::readiness::{self, ReadinessOptions};
use test_call::{DigestCredentials, Script};

const SIP_PORT: u16 = 5060;
/// How long to wait for an answer. It is less than `--seconds`, so that all answered calls overlap.
const ECHO_TEST_RING_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a call needs for DTMF and for hanging up.
const ECHO_CALL_MARGIN_SECONDS: u32 = 10;

#[derive(Args)]
pub(crate) struct ReadinessArguments {
    /// The provider's SIP server for UDP, as HOST or HOST:PORT.
    #[arg(value_name = "SERVER")]
    server: String,
    /// The number of concurrent calls, up to 300.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = value_parser!(u32).range(1..=300))]
    channels: u32,
    /// The SIP user name, or NAME@DOMAIN. A trunk that is known by its address needs none.
    #[arg(long, value_name = "NAME", requires = "password", value_parser = uri_part)]
    username: Option<String>,
    /// The SIP password.
    #[arg(long, env = "TANDEM_SIP_PASSWORD", hide_env_values = true, value_name = "PASSWORD")]
    password: Option<String>,
    /// How long all calls are up together, 6 to 100.
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = value_parser!(u32).range(6..=100))]
    seconds: u32,
    /// Calls per second, up to 40.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u32).range(1..=40))]
    cps: u32,
    /// The longest idle time to try on the NAT, up to 300.
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = value_parser!(u32).range(0..=300))]
    nat_seconds: u32,
    /// The echo number, with the trunk's tech prefix if it has one.
    #[arg(long, default_value = Trunk::ECHO_NUMBER, value_name = "NUMBER", value_parser = uri_part)]
    number: String,
    /// The local address to send from. By default the route to the server decides.
    #[arg(long, value_name = "IP")]
    bind: Option<IpAddr>,
    /// Print the report as JSON.
    #[arg(long)]
    json: bool,
}

fn uri_part(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic() && !"<>\"\\:".contains(it));
    is_valid.then(|| text.to_owned()).ok_or("it cannot be part of a SIP address")
}

/// Runs the test. The exit code is 1 unless every check is passed.
///
/// # Errors
/// An argument is invalid, or a socket cannot be opened.
pub(crate) fn run(arguments: &ReadinessArguments) -> anyhow::Result<ExitCode> {
    let options = options(arguments)?;
    if !arguments.json {
        let seconds = (arguments.seconds + arguments.channels / arguments.cps).max(arguments.nat_seconds);
        print_line(&format!("Testing from {} to {}, for about {seconds} s.\n", options.local, options.node));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let checks = runtime.block_on(readiness::run(&options)).context("a socket of the test failed")?;
    let verdict = TestVerdict::of(&checks);
    if arguments.json {
        print_line(&serde_json::json!({ "verdict": verdict, "checks": checks }).to_string());
    } else {
        print_checks(&checks);
        print_line(&format!("\nresult       {}", verdict.as_str()));
    }
    Ok(if verdict == TestVerdict::Passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn options(arguments: &ReadinessArguments) -> anyhow::Result<ReadinessOptions> {
    let ReadinessArguments { server, channels, seconds, cps, bind, .. } = arguments;
    if seconds + channels / cps + ECHO_CALL_MARGIN_SECONDS > Trunk::MAX_ECHO_SECONDS {
        bail!(
            "the first call would exceed the echo test's {} s; raise --cps or lower --seconds",
            Trunk::MAX_ECHO_SECONDS
        );
    }
    let server =
        server.parse::<IpAddr>().map_or_else(|_| server.clone(), |ip| SocketAddr::new(ip, SIP_PORT).to_string());
    let has_port = server.contains(':') && !server.ends_with(']');
    let found = if has_port { server.clone() } else { format!("{server}:{SIP_PORT}") }.to_socket_addrs();
    let found = found.with_context(|| format!("cannot resolve the server `{server}`"))?;
    // NATs and ALGs are usually on the IPv4 path.
    let node = found.filter(|it| bind.is_none_or(|own| own.is_ipv4() == it.is_ipv4())).min_by_key(SocketAddr::is_ipv6);
    let node = node.with_context(|| format!("`{server}` has no address in the family of --bind"))?;
    let any: IpAddr = if node.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((bind.unwrap_or(any), 0)).context("cannot use the local address")?;
    socket.connect(node).with_context(|| format!("there is no route to {node}"))?;
    let name = arguments.username.as_deref().unwrap_or("readiness");
    let (user, domain) = name.split_once('@').unwrap_or((name, &server));
    let password = arguments.password.clone().filter(|_| arguments.username.is_some());
    let script = Script {
        called: format!("sip:{}@{domain}", arguments.number.replace('#', "%23")),
        caller: Some(format!("sip:{user}@{domain}")),
        login: password.map(|password| DigestCredentials { username: user.to_owned(), password }),
        ring: ECHO_TEST_RING_TIMEOUT,
        talk: Duration::from_secs((*seconds).into()),
        trusts_rtcp: true,
    };
    let (local, spacing) = (socket.local_addr()?.ip(), Duration::from_secs(1) / *cps);
    Ok(ReadinessOptions { local, node, script, channels: *channels, spacing, nat_seconds: arguments.nat_seconds })
}
