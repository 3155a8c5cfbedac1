//! The demo's simulated peers: a PBX that places calls, and carriers that answer with their own audio.

use super::network::DemoLoopbackNetwork;
use anyhow::{Context as _, anyhow};
use load::{NumberRange, Options, Progress, ProgressSnapshot, Report, ScenarioMix};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// The simulated PBX's host and port. It and the carriers below also appear in the demo's tables.
const DEMO_PBX_ADDRESS: (u8, u16) = (1, 5060);
const DEMO_BURST_PBX_ADDRESS: (u8, u16) = (2, 5060);
const DEMO_ALPHA_CARRIER_ADDRESS: (u8, u16) = (10, 5080);
const DEMO_BETA_CARRIER_ADDRESS: (u8, u16) = (20, 5080);
/// The name of the demo's trunk with a low channel limit.
pub(super) const DEMO_SMALL_TRUNK_NAME: &str = "beta";
/// Interval between calls in milliseconds, slow enough to follow on screen.
const DEMO_CALL_INTERVAL_MS: u32 = 50;
/// Number of simultaneous burst calls to the small trunk, across all sites.
pub(super) const DEMO_BURST_CALLS: u64 = 60;
/// Duration of admitted burst calls, which outlasts the rest of the burst.
const DEMO_BURST_CALL_DURATION: Duration = Duration::from_secs(6);

/// Timeout after which a partner fails over to the next ingress node. Only endless calls do: failing over from a node
/// that is merely slow creates a second call with its own CDR, which the checks would count.
const DEMO_PEER_FAILOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// One customer's calls to one carrier.
pub(super) struct DemoTrafficFlow {
    pub caller: SocketAddr,
    pub callee: SocketAddr,
    /// The first of 10,000 called numbers.
    pub first_number: String,
    /// Calls per second.
    pub rate: f64,
    pub hold: Duration,
    /// The most concurrent calls.
    pub most: u64,
}

/// A load generator run on its own thread.
pub(super) struct DemoLoadRun {
    progress: Arc<Progress>,
    thread: Option<JoinHandle<Result<Report, load::Error>>>,
}

impl DemoLoadRun {
    /// Starts the demo's regular calls, which enter at each site in turn and go to the carrier `alpha`.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn usual(calls: u64, network: DemoLoopbackNetwork, ingresses: &[SocketAddr]) -> anyhow::Result<Self> {
        let mut options =
            options(network.partner(DEMO_PBX_ADDRESS), network.partner(DEMO_ALPHA_CARRIER_ADDRESS), ingresses)?;
        options.rate = 1_000.0 / f64::from(DEMO_CALL_INTERVAL_MS);
        options.calls = Some(calls);
        // Allow twice the time that the calls need at this rate, so that the call count ends the run rather than the
        // clock.
        options.duration = Duration::from_secs(calls / 10 + 10);
        // Hold calls long enough that, by default, the first is still up when the last is answered and a site fails.
        options.hold = Duration::from_secs(11);
        options.ring = Duration::from_millis(300);
        options.mix = ScenarioMix { answered: 8, busy: 1, cancelled: 1, no_answer: 0 };
        options.called_numbers = NumberRange { first: "+447700900000".into(), count: 10_000 };
        Self::start("partners", options)
    }

    /// Starts a burst of calls across all sites that exceeds the cluster-wide channel limit of the carrier `beta`.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn burst(network: DemoLoopbackNetwork, ingresses: &[SocketAddr]) -> anyhow::Result<Self> {
        let mut options =
            options(network.partner(DEMO_BURST_PBX_ADDRESS), network.partner(DEMO_BETA_CARRIER_ADDRESS), ingresses)?;
        options.rate = 1_000.0;
        options.calls = Some(DEMO_BURST_CALLS);
        options.hold = DEMO_BURST_CALL_DURATION;
        options.called_numbers = NumberRange { first: "+491510000000".into(), count: 10_000 };
        Self::start("burst", options)
    }

    /// Starts calls that continue until the result is dropped.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn endless(flow: DemoTrafficFlow, ingresses: &[SocketAddr]) -> anyhow::Result<Self> {
        let mut options = options(flow.caller, flow.callee, ingresses)?;
        (options.rate, options.hold, options.max_in_flight) = (flow.rate, flow.hold, flow.most);
        options.duration = Duration::from_secs(30 * 24 * 3600);
        options.failover = Some(DEMO_PEER_FAILOVER_TIMEOUT);
        options.ring = Duration::from_millis(900);
        options.mix = ScenarioMix { answered: 7, busy: 1, cancelled: 1, no_answer: 1 };
        options.called_numbers = NumberRange { first: flow.first_number, count: 10_000 };
        let mut partners = Self::start("customer", options)?;
        // Never joined: a BYE to a killed site is retransmitted for 32 s, which must not delay the end of the demo.
        partners.thread = None;
        Ok(partners)
    }

    fn start(name: &str, options: Options) -> anyhow::Result<Self> {
        let progress = Arc::new(Progress::default());
        let shared = Arc::clone(&progress);
        let thread = std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || load::run(&options, &shared))
            .context("the partners' thread")?;
        Ok(Self { progress, thread: Some(thread) })
    }

    /// Whether every call has ended.
    pub(super) fn finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// The current progress.
    pub(super) fn snapshot(&self) -> ProgressSnapshot {
        self.progress.snapshot()
    }

    /// Whether `calls` calls have been answered or have ended, or the run is over.
    pub(super) fn has_set_up(&self, calls: u64) -> bool {
        let ProgressSnapshot { answered, refused, failed, .. } = self.snapshot();
        answered + refused + failed >= calls || self.finished()
    }

    /// Waits for the final report.
    ///
    /// # Errors
    /// Fails if a partner's address cannot be bound.
    pub(super) fn report(&mut self) -> anyhow::Result<Report> {
        let thread = self.thread.take().ok_or_else(|| anyhow!("the partners have reported already"))?;
        let report = thread.join().map_err(|_| anyhow!("the partners failed"))?;
        report.context("the partners could not call")
    }
}

fn options(caller: SocketAddr, callee: SocketAddr, ingresses: &[SocketAddr]) -> anyhow::Result<Options> {
    let [first, more @ ..] = ingresses else { return Err(anyhow!("no node takes calls")) };
    let mut options = Options::new(caller, Some(callee), *first);
    options.more_targets = more.to_vec();
    options.audio = true;
    options.caller_numbers = NumberRange { first: "+442071230100".into(), count: 100 };
    Ok(options)
}

impl Drop for DemoLoadRun {
    fn drop(&mut self) {
        self.progress.stop();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
