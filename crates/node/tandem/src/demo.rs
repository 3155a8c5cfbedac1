//! `tandem demo`: runs three sites as three processes, applies tables at one, places calls with real audio through all
//! three, and shows a live view and a pass/fail report. It then keeps a made-up provider running for the console.

mod business;
mod checks;
mod network;
mod nodes;
mod partners;
mod records;
mod scene;
mod signals;
mod vendors;
mod view;

use checks::{DemoCheck, DemoMeasurements};
use clap::Args;
use cli::output::print_line;
use network::DemoLoopbackNetwork;
use nodes::DemoCluster;
use partners::DemoLoadRun;
use scene::{DemoSiteFailure, DemoViewFrame};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// `tandem demo`
#[derive(Args)]
pub(crate) struct DemoArguments {
    /// Number of calls that the simulated carriers place.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=5_000), value_name = "N")]
    calls: u64,
    /// Exit after the report instead of staying up.
    #[arg(long)]
    exit: bool,
    /// Skip the scripted failure and its report, and only run the provider that the web console shows.
    #[arg(long, conflicts_with_all = ["exit", "calls"])]
    console: bool,
    /// Use only addresses of this loopback /24, such as 127.0.50.0, to run next to other nodes.
    #[arg(long, value_parser = DemoLoopbackNetwork::parse, value_name = "ADDRESS")]
    network: Option<DemoLoopbackNetwork>,
}

/// The index of the site whose node the demo kills.
const DEMO_KILLED_SITE_INDEX: usize = 1;

/// The redraw interval.
const DEMO_REDRAW_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the demo. Exits with 0 only if the sites formed one cluster and every call had its expected outcome, clean
/// audio and a CDR. Timings are only reported, because they depend on the load of the machine.
///
/// # Errors
/// Fails if a node fails to start, for example because a port is in use.
pub(crate) fn run(arguments: &DemoArguments) -> anyhow::Result<ExitCode> {
    signals::listen()?;
    match show(arguments) {
        Err(_) if signals::to_end() => {
            print_line("\nInterrupted: all sites have stopped.");
            Ok(ExitCode::FAILURE)
        }
        shown => shown,
    }
}

fn show(arguments: &DemoArguments) -> anyhow::Result<ExitCode> {
    crate::limits::raise_open_files();
    let network = arguments.network.unwrap_or_default();
    let mut stage = DemoCluster::start(network, !arguments.exit)?;
    print_line(&format!("tandem demo: three sites, each its own process: {}", stage.sites()));
    let formed = match stage.wait_formed()? {
        Ok(formed) => formed,
        Err(missing) => {
            print_line(&format!("BROKEN  the sites did not form a cluster: {missing}"));
            return Ok(ExitCode::FAILURE);
        }
    };
    print_line(&format!(
        "one cluster after {:.1} s: every node sees the others and owns its share of shards",
        formed.as_secs_f64()
    ));
    if !arguments.exit {
        stage.wait_past_loaded()?;
    }
    let visible = stage.apply_tables()?;
    print_line(&format!(
        "tables applied at {}, and active at all three sites {} ms later",
        stage.ingress(),
        visible.as_millis()
    ));
    let held = arguments.console
        || report(&perform(&mut stage, network, arguments.calls, visible)?, vendors::show(&mut stage, network)?);
    if !arguments.exit {
        business::configure(&stage.client(), network)?;
        let _traffic = business::traffic(network, &stage.ingresses())?;
        print_line(&format!(
            "\nThe sites stay up with simulated customers (Ctrl-C ends them). Try:\n{}",
            stage.hints()
        ));
        print_line(&format!("\nOpen the console, and kill a site yourself: {}", stage.console()));
        stage.follow_console()?;
    }
    Ok(if held { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the results, and returns whether all checks have passed.
fn report(facts: &DemoMeasurements, routing: DemoCheck) -> bool {
    print_line(&format!(
        "{} restarted with its data and rejoined the cluster after {:.1} s",
        facts.death.node,
        facts.back.as_secs_f64()
    ));
    summary(&facts.usual).iter().for_each(|line| print_line(line));
    checks::timings(facts).iter().for_each(|line| print_line(line));
    print_line("");
    let promises = Vec::from_iter(checks::of(facts).into_iter().chain([routing]));
    promises.iter().for_each(|promise| print_line(&shown(promise)));
    let held = promises.iter().all(|promise| promise.held);
    print_line(if held {
        "\nEverything that was promised held."
    } else {
        "\nSomething that was promised did not hold."
    });
    held
}

/// Summarises the regular calls. The checks printed below decide the result.
fn summary(report: &load::Report) -> Vec<String> {
    let load::Report { offered, answered, failed, elapsed_seconds, .. } = report;
    let refused = report.busy + report.cancelled + report.not_answered;
    #[allow(clippy::cast_precision_loss, reason = "shown with one digit")]
    let ms = |us: u64| us as f64 / 1000.0;
    let (setup, ringing) = (&report.setup_us, &report.post_dial_delay_us);
    let mut lines = vec![
        format!(
            "calls   {offered} placed in {elapsed_seconds:.1} s, {answered} answered, {refused} expected refusals, \
             {failed} failed"
        ),
        format!(
            "times   ringing after {:.1} ms (p99 {:.1}), answered after {:.0} ms (p99 {:.0})",
            ms(ringing.p50),
            ms(ringing.p99),
            ms(setup.p50),
            ms(setup.p99)
        ),
    ];
    lines.extend(report.failures.iter().map(|(reason, count)| format!("failed  {count}: {reason}")));
    if let Some(audio) = &report.audio {
        lines.push(format!(
            "audio   {} legs, {} packets sent, {} received; longest gap {} ms (up to {} ms of it ours)",
            audio.legs, audio.packets_sent, audio.packets_received, audio.longest_gap_ms.max, audio.own_pause_ms
        ));
    }
    lines
}

fn shown(promise: &DemoCheck) -> String {
    format!("  {}  {}", if promise.held { "held  " } else { "BROKEN" }, promise.text)
}

/// Places the regular calls and a burst that exceeds the small carrier's channels, then kills a site.
fn perform(
    stage: &mut DemoCluster,
    network: DemoLoopbackNetwork,
    calls: u64,
    visible: Duration,
) -> anyhow::Result<DemoMeasurements> {
    let began = Instant::now();
    let ingresses = stage.ingresses();
    let mut usual = DemoLoadRun::usual(calls, network, &ingresses)?;
    let mut burst: Option<DemoLoadRun> = None;
    let mut death: Option<DemoSiteFailure> = None;
    let mut view = view::DemoView::open();
    while death.is_none() || !usual.finished() || !burst.as_ref().is_some_and(DemoLoadRun::finished) {
        std::thread::sleep(DEMO_REDRAW_INTERVAL);
        stage.check_alive()?;
        // A call is lost if its node dies between the 100 Trying and the first checkpoint. A busy machine stretches
        // that interval, so the node is killed only once no call is being set up.
        let is_burst_set_up = burst.as_ref().is_some_and(|burst| burst.has_set_up(partners::DEMO_BURST_CALLS));
        if death.is_none() && is_burst_set_up && usual.has_set_up(calls) {
            let node = stage.names()[DEMO_KILLED_SITE_INDEX].1.clone();
            let carried = stage.kill(DEMO_KILLED_SITE_INDEX)?;
            death = Some(DemoSiteFailure { node, calls: carried, at: began.elapsed() });
        }
        if burst.is_none() && (usual.snapshot().offered >= calls * 2 / 3 || usual.finished()) {
            burst = Some(DemoLoadRun::burst(network, &ingresses)?);
        }
        let answers = stage.ask();
        let burst = burst.as_ref().map(DemoLoadRun::snapshot);
        view.draw(&DemoViewFrame::of(
            &stage.names(),
            &answers,
            began.elapsed(),
            usual.snapshot(),
            burst,
            death.clone(),
        ));
    }
    view.close();
    // Restart the killed node, since the CDRs of calls that ended there are still on its disk.
    let back = match stage.restart(DEMO_KILLED_SITE_INDEX)? {
        Ok(back) => back,
        Err(missing) => anyhow::bail!("the site that was killed did not come back: {missing}"),
    };
    let burst = burst.as_mut().map(DemoLoadRun::report).transpose()?.unwrap_or_default();
    let usual = usual.report()?;
    let offered = usual.offered + burst.offered;
    let finals = records::finals(&stage.records(), offered);
    let limit = stage.limit_of(partners::DEMO_SMALL_TRUNK_NAME);
    let death = death.unwrap_or_default();
    Ok(DemoMeasurements { calls, usual, burst, limit, visible, death, back, finals, idle: stage.wait_idle()? })
}
