//! `tandem load`: generates calls and audio at a given rate, for benchmarks and acceptance tests of a deployment.

use anyhow::bail;
use clap::Args;
use clap::builder::ArgPredicate;
use cli::output::print_line;
use load::{Codec, Credentials, HangupSide, NumberRange, Options, Progress, ScenarioMix};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// `tandem load`
#[derive(Args)]
pub(crate) struct LoadTestArguments {
    /// SIP address of the switch under test. Repeat it to spread calls over several.
    #[arg(long, required = true, value_name = "IP:PORT")]
    target: Vec<SocketAddr>,
    /// Source address of the callers' SIP and RTP.
    #[arg(long, default_value = "127.0.9.1:5060", value_name = "IP:PORT")]
    caller: SocketAddr,
    /// Listen address of the callees. Omit it if they run elsewhere.
    #[arg(long, value_name = "IP:PORT")]
    callee: Option<SocketAddr>,
    /// Calls per second (CPS).
    #[arg(long, default_value_t = 10.0, value_name = "CPS")]
    rate: f64,
    /// How long to start calls. With `--serve`, how long to answer them (one day by default).
    #[arg(long, default_value_t = 10.0, default_value_if("serve", ArgPredicate::IsPresent, "86400"))]
    seconds: f64,
    /// Stop after this many calls.
    #[arg(long, value_name = "N")]
    calls: Option<u64>,
    /// Seconds from answer to BYE.
    #[arg(long, default_value_t = 1.0, value_name = "SECONDS")]
    hold: f64,
    /// Seconds of ringing before the answer.
    #[arg(long, default_value_t = 0.05, value_name = "SECONDS")]
    ring: f64,
    /// Send audio in both directions and verify every sample.
    #[arg(long)]
    audio: bool,
    /// Audio codec.
    #[arg(long, value_enum, default_value = "pcma")]
    codec: LoadTestCodec,
    /// Caller ID of the first call.
    #[arg(long, default_value = "+442071000000", value_name = "NUMBER")]
    from: String,
    /// Called number of the first call.
    #[arg(long, default_value = "+447700000000", value_name = "NUMBER")]
    to: String,
    /// User name for digest authentication.
    #[arg(long, requires = "password", value_name = "NAME")]
    username: Option<String>,
    /// Password for digest authentication.
    #[arg(long, requires = "username")]
    password: Option<String>,
    /// Ratio of answered, busy, cancelled and unanswered calls, such as 7,1,1,1.
    #[arg(long, default_value = "1,0,0,0", value_name = "RATIO")]
    mix: String,
    /// The party that sends BYE.
    #[arg(long, value_enum, default_value = "caller", value_name = "PARTY")]
    hangup: LoadTestHangupSide,
    /// Only answer calls; place none.
    #[arg(long, requires = "callee")]
    serve: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum LoadTestCodec {
    Pcma,
    Pcmu,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum LoadTestHangupSide {
    Caller,
    Callee,
}

/// Runs the load and prints the report. Exits with 1 unless every call had its expected outcome.
///
/// # Errors
/// Fails if the arguments conflict, or an address cannot be bound.
pub(crate) fn run(arguments: &LoadTestArguments) -> anyhow::Result<ExitCode> {
    crate::limits::raise_open_files();
    let options = options(arguments)?;
    let progress = Arc::new(Progress::default());
    let report = if arguments.serve { load::serve(&options, &progress)? } else { load::run(&options, &progress)? };
    print_line(&if arguments.json { serde_json::to_string(&report)? } else { report.to_string() });
    Ok(if report.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn options(arguments: &LoadTestArguments) -> anyhow::Result<Options> {
    for (name, seconds) in [("seconds", arguments.seconds), ("hold", arguments.hold), ("ring", arguments.ring)] {
        if !(0.0..=86_400.0).contains(&seconds) {
            bail!("--{name} {seconds}: give seconds between 0 and 86400");
        }
    }
    let [target, more @ ..] = &arguments.target[..] else { bail!("--target: name the switch under test") };
    let mut options = Options::new(arguments.caller, arguments.callee, *target);
    options.more_targets = more.to_vec();
    options.rate = arguments.rate;
    options.calls = arguments.calls;
    options.duration = Duration::from_secs_f64(arguments.seconds);
    options.hold = Duration::from_secs_f64(arguments.hold);
    options.ring = Duration::from_secs_f64(arguments.ring);
    options.audio = arguments.audio;
    options.codec = match arguments.codec {
        LoadTestCodec::Pcma => Codec::Pcma,
        LoadTestCodec::Pcmu => Codec::Pcmu,
    };
    options.caller_numbers = NumberRange { first: arguments.from.clone(), ..options.caller_numbers };
    options.called_numbers = NumberRange { first: arguments.to.clone(), ..options.called_numbers };
    options.mix = mix(&arguments.mix)?;
    options.hangup = match arguments.hangup {
        LoadTestHangupSide::Caller => HangupSide::Caller,
        LoadTestHangupSide::Callee => HangupSide::Callee,
    };
    if let (Some(username), Some(password)) = (&arguments.username, &arguments.password) {
        options.credentials = Some(Credentials { username: username.clone(), password: password.clone() });
    }
    Ok(options)
}

fn mix(text: &str) -> anyhow::Result<ScenarioMix> {
    let shares: Option<Vec<u32>> = text.split(',').map(|share| share.trim().parse().ok()).collect();
    match shares.as_deref() {
        Some([answered, busy, cancelled, no_answer]) => {
            Ok(ScenarioMix { answered: *answered, busy: *busy, cancelled: *cancelled, no_answer: *no_answer })
        }
        _ => bail!("--mix {text}: give four numbers, such as 7,1,1,1"),
    }
}
