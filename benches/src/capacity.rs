//! Measures CPU time per relayed packet and calls with audio per core, compared with Kamailio and rtpengine's userspace
//! daemon. Both get the same SIP calls and the same audio over a [`Link`], and pay for everything that their core does.

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use load::{AudioReport, Progress};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::core_meter::{self, CoreLoad, MAX_CORE_LOAD};
use crate::figure::{self, Figure, Limit, Spread};
use crate::link::{self, Link};
use crate::node::{self, Node};
use crate::process::{Process, installed};
use crate::{Benchmark, Options, kamailio};

const SWITCH: SocketAddr = SocketAddr::new(IpAddr::V4(link::SWITCH), 5060);
const CALLERS: SocketAddr = SocketAddr::new(IpAddr::V4(link::CALLERS), 5060);
const CALLEES: SocketAddr = SocketAddr::new(IpAddr::V4(link::CALLEES), 5060);
/// Packets per second of one call, in both directions together.
const PPS_PER_CALL: f64 = 100.0;
/// Calls set up per second.
const SETUP_CPS: u64 = 250;
/// The time from the last answer to the measurement.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The most that the core may be busy without a switch.
const MAX_BASELINE_LOAD: f64 = 0.1;
/// How far the packet rates in a sample may be from the nominal one.
const PACKET_RATE_TOLERANCE: f64 = 0.05;
/// How often a sample is tried. A stall of the machine can lose a packet.
const MAX_SAMPLE_ATTEMPTS: usize = 3;
const KERNEL_PACKETS: &str = "tandem_media_kernel_packets_total";

/// The way of a packet through Tandem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum MediaPath {
    /// Plain RTP, forwarded in the kernel.
    Kernel,
    /// Plain RTP, with the kernel path off.
    Userspace,
    /// SRTP with the caller and plain RTP with the callee.
    Srtp,
    /// Like `userspace`, on shared sockets.
    Shared,
    /// Like `srtp`, on shared sockets.
    SharedSrtp,
}

impl MediaPath {
    fn name(self) -> &'static str {
        match self {
            Self::Kernel => "RTP in the kernel",
            Self::Userspace => "RTP in userspace",
            Self::Srtp => "SRTP",
            Self::Shared => "RTP on shared sockets",
            Self::SharedSrtp => "SRTP on shared sockets",
        }
    }

    fn is_srtp(self) -> bool {
        matches!(self, Self::Srtp | Self::SharedSrtp)
    }

    /// The most that a packet may cost, relative to rtpengine.
    fn limit(self) -> f64 {
        match self {
            Self::Kernel => 0.18,
            Self::Userspace | Self::Srtp | Self::Shared | Self::SharedSrtp => 0.45,
        }
    }
}

/// Measures each wanted path, in turns with the peer.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let link = match Link::new(options.core).context("capacity needs root, `ip` and `ethtool`") {
        Err(error) if !options.what.contains(&Benchmark::Capacity) => {
            eprintln!("skipped: {error:#}");
            return Ok(Vec::new());
        }
        link => link?,
    };
    link.switch.enter(|| Bench { options, link: &link }.compare())
}

/// Runs in the switch's namespace.
struct Bench<'a> {
    options: &'a Options,
    link: &'a Link,
}

/// CPU microseconds per packet, or why the sample does not count.
type Cost = Result<f64, String>;

/// The steady state of one run of calls. Rates are per second.
#[derive(Clone, Copy)]
struct Window {
    /// The busy share of the switch's core before the switch started.
    baseline: f64,
    core: CoreLoad,
    /// The share of a core that the kernel charged to the switch's processes.
    charged: f64,
    /// The rate at which the parties received packets.
    delivered: f64,
    /// The rate at which the switch's core received packets.
    received_rate: f64,
}

impl Window {
    fn cost(&self, calls: u64) -> Cost {
        let nominal = calls as f64 * PPS_PER_CALL;
        let differs = |rate: f64| (rate / nominal - 1.0).abs() > PACKET_RATE_TOLERANCE;
        if self.baseline > MAX_BASELINE_LOAD {
            return Err(format!("other work uses {:.0} % of the core", self.baseline * 100.0));
        }
        if self.core.busy > MAX_CORE_LOAD {
            return Err("the core is saturated".into());
        }
        if differs(self.delivered) {
            return Err(format!("the parties received {:.0} packets/s instead of {nominal}", self.delivered));
        }
        // Fewer packets mean that they bypassed the switch or its core, and more that the core worked for others.
        if differs(self.received_rate) {
            return Err(format!("the switch's core received {:.0} packets/s instead of {nominal}", self.received_rate));
        }
        // The tick and the hypervisor take their share of the switch's time as well as of idle time.
        Ok((self.core.busy - self.baseline) / (1.0 - self.baseline) * 1e6 / self.delivered)
    }
}

impl Bench<'_> {
    fn compare(&self) -> Result<Vec<Figure>> {
        let has_peer = installed("kamailio").and(installed("rtpengine")).is_some();
        if !has_peer {
            eprintln!("{} is not installed, so there is no peer; run `scripts/install bench`", kamailio::RELAY_LABEL);
        }
        let wanted = |path: &MediaPath| self.options.path.is_empty() || self.options.path.contains(path);
        let mut rows = Vec::new();
        for path in MediaPath::value_variants().iter().copied().filter(wanted) {
            rows.push((path, self.media_keys(path)?, Vec::new()));
        }
        let mut peers = [Vec::new(), Vec::new()];
        for (srtp, kind) in (0..self.options.repeat).flat_map(|_| [(false, "RTP"), (true, "SRTP")]) {
            let rows = Vec::from_iter(rows.iter_mut().filter(|(path, ..)| path.is_srtp() == srtp));
            if has_peer && !rows.is_empty() {
                peers[usize::from(srtp)].extend(sample(kamailio::RELAY_LABEL, kind, || self.through_peer(srtp))?);
            }
            for (path, keys, costs) in rows {
                let Some(keys) = keys else { continue };
                costs.extend(sample("tandem", path.name(), || self.through_node(*path, keys))?);
            }
        }
        let peer = |path: &MediaPath| &peers[usize::from(path.is_srtp())];
        let figures = Vec::from_iter(rows.iter().flat_map(|(path, _, costs)| figures(*path, costs, peer(path))));
        for (path, keys, costs) in &rows {
            if (keys.is_some() && costs.is_empty()) || (has_peer && peer(path).is_empty()) {
                let (name, table) = (path.name(), figure::table(&figures));
                bail!("{name}: no sample counted; stop other work, or use fewer --calls\n{table}");
            }
        }
        Ok(figures)
    }

    /// The keys of `[media]` that select a path, or `None` if the path cannot be measured.
    fn media_keys(&self, path: MediaPath) -> Result<Option<&'static str>> {
        let keys = match path {
            _ if self.options.binary().is_none() => return Ok(None),
            MediaPath::Kernel => "kernel = \"required\"\n",
            MediaPath::Userspace => "kernel = \"off\"\n",
            MediaPath::Shared => "kernel = \"off\"\nshared_sockets = true\n",
            MediaPath::SharedSrtp => node::SHARED_SOCKETS,
            MediaPath::Srtp => return Ok(Some("")),
        };
        let folder = tempfile::tempdir()?;
        let Err(error) = self.node(folder.path(), keys)?.start().map(Process::kill) else { return Ok(Some(keys)) };
        // A release from before the kernel path rejects the key, and always relays in userspace.
        let fallback = (path == MediaPath::Userspace).then_some("");
        let consequence = if fallback.is_some() { "is measured without that key" } else { "is not measured" };
        eprintln!("the node does not start with {}, so {} {consequence}: {error:#}", keys.trim(), path.name());
        Ok(fallback)
    }

    fn node(&self, folder: &Path, keys: &str) -> Result<Node> {
        Node::facing(self.options.binary().context("no tandem binary")?, folder, self.options.core, link::SWITCH, keys)
    }

    fn through_node(&self, path: MediaPath, keys: &str) -> Result<Cost> {
        let (folder, baseline) = (tempfile::tempdir()?, core_meter::baseline(self.options.core)?);
        let node = self.node(folder.path(), keys)?;
        let process = node.start()?;
        let tables = node::tables("relay", CALLERS, CALLEES);
        node.apply(&tables.replacen("name = \"in\"\n", "name = \"in\"\nsrtp = \"optional\"\n", 1))?;
        let cost = self.talk(&process, path.is_srtp(), baseline)?;
        let in_kernel = node.metrics()?.sum(KERNEL_PACKETS);
        process.kill();
        let took_path = (in_kernel > 0.0) == (path == MediaPath::Kernel);
        Ok(cost.and_then(|cost| took_path.then_some(cost).ok_or(format!("{KERNEL_PACKETS} is {in_kernel}"))))
    }

    fn through_peer(&self, srtp: bool) -> Result<Cost> {
        let (folder, baseline) = (tempfile::tempdir()?, core_meter::baseline(self.options.core)?);
        let process = kamailio::start_with_relay(self.options.core, SWITCH, CALLEES, folder.path())?;
        let process = process.context("the peer is not installed")?;
        let cost = self.talk(&process, srtp, baseline);
        process.kill();
        cost
    }

    /// Sets up the calls, measures while all of them have audio, and hangs up.
    fn talk(&self, switch: &Process, srtp: bool, baseline: f64) -> Result<Cost> {
        let calls = self.options.calls;
        let mut load = load::Options::new(CALLERS, Some(CALLEES), SWITCH);
        (load.rate, load.calls, load.audio, load.srtp) = (SETUP_CPS as f64, Some(calls), true, srtp);
        load.duration = Duration::from_secs(calls / SETUP_CPS + 5);
        load.hold = load.duration + Duration::from_secs(self.options.seconds + 60);
        let progress = Progress::default();
        thread::scope(|scope| {
            let generator = scope.spawn(|| self.link.parties.enter(|| Ok(load::run(&load, &progress)?)));
            let (start, answered) = (Instant::now(), || progress.snapshot().answered == calls);
            while !answered() && !generator.is_finished() && start.elapsed() < load.duration {
                thread::sleep(Duration::from_millis(20));
            }
            let window = answered().then(|| self.window(switch, &progress, baseline)).transpose();
            progress.stop();
            let report = generator.join().expect("the generator does not panic")?;
            let clean = report.failed == 0 && report.audio.as_ref().is_some_and(AudioReport::is_clean);
            Ok(match window? {
                Some(window) if clean => window.cost(calls),
                _ => Err(format!("calls failed or audio was lost\n{report}")),
            })
        })
    }

    fn window(&self, switch: &Process, progress: &Progress, baseline: f64) -> Result<Window> {
        let (cpu_us, received) = (switch.cpu_meter(), || link::received_on(self.options.core));
        thread::sleep(SETTLE_TIME);
        let (start, first, cpu_before, received_before) = (Instant::now(), progress.snapshot(), cpu_us(), received()?);
        let core = core_meter::measure(self.options.core, Duration::from_secs(self.options.seconds))?;
        let (seconds, last) = (start.elapsed().as_secs_f64(), progress.snapshot());
        let generator_seconds = (last.elapsed_ms - first.elapsed_ms).max(1) as f64 / 1000.0;
        let window = Window {
            baseline,
            core,
            charged: (cpu_us() - cpu_before) / 1e6 / seconds,
            delivered: (last.packets_received - first.packets_received) as f64 / generator_seconds,
            received_rate: f64::from(received()?.wrapping_sub(received_before)) / seconds,
        };
        let [busy, baseline, tasks, charged] = [core.busy, baseline, core.tasks, window.charged].map(|it| it * 100.0);
        eprintln!(
            "    core {busy:.1} % busy, baseline {baseline:.1} %; all tasks {tasks:.1} %, the switch's {charged:.1} %"
        );
        Ok(window)
    }
}

/// Measures until a sample counts, at most [`MAX_SAMPLE_ATTEMPTS`] times.
fn sample(switch: &str, what: &str, measure: impl Fn() -> Result<Cost>) -> Result<Option<f64>> {
    for _ in 0..MAX_SAMPLE_ATTEMPTS {
        eprintln!("  {switch}, {what}:");
        match measure()? {
            Ok(cost) => {
                eprintln!("    {cost:.2} µs per packet");
                return Ok(Some(cost));
            }
            Err(reason) => eprintln!("    not counted: {reason}"),
        }
    }
    Ok(None)
}

/// The two figures of a path, from samples in microseconds per packet.
fn figures(path: MediaPath, ours: &[f64], peer: &[f64]) -> [Figure; 2] {
    let figure = |what: &str, unit, value: fn(&f64) -> f64, limit| {
        let [ours, peer] = [ours, peer].map(|costs| Spread::of(&Vec::from_iter(costs.iter().map(value))));
        let name = format!("{what}, {}", path.name());
        Figure { name, unit, ours, peer, peer_name: kamailio::RELAY_LABEL, pairs: None, limit }
    };
    [
        figure("CPU per packet", "µs", |cost| *cost, Limit::Ratio(path.limit())),
        figure("calls per core", "calls", |cost| 1e6 / (cost * PPS_PER_CALL), Limit::None),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 500 calls that use half of what the baseline leaves of the core.
    const HALF_CORE_WINDOW: Window = Window {
        baseline: 0.04,
        core: CoreLoad { busy: 0.52, tasks: 0.0 },
        charged: 0.0,
        delivered: 50_000.0,
        received_rate: 50_000.0,
    };

    #[test]
    fn half_a_core_for_500_calls_is_1000_calls_per_core() {
        let [packet, calls] = figures(MediaPath::Kernel, &[HALF_CORE_WINDOW.cost(500).expect("it counts")], &[40.0]);
        assert_eq!([&packet, &calls].map(|figure| figure.ours.map(|it| it.median.round())), [Some(10.0), Some(1000.0)]);
        assert!(packet.is_over(), "a quarter of the peer's cost is above the limit");
    }

    #[test]
    fn a_window_with_a_busy_core_or_a_wrong_packet_rate_does_not_count() {
        for (window, reason) in [
            (Window { baseline: 0.3, ..HALF_CORE_WINDOW }, "other work uses 30 %"),
            (Window { core: CoreLoad { busy: 0.99, tasks: 0.0 }, ..HALF_CORE_WINDOW }, "saturated"),
            (Window { delivered: 25_000.0, ..HALF_CORE_WINDOW }, "the parties received 25000"),
            (Window { received_rate: 0.0, ..HALF_CORE_WINDOW }, "core received 0"),
            (Window { received_rate: 100_000.0, ..HALF_CORE_WINDOW }, "core received 100000"),
        ] {
            assert!(window.cost(500).is_err_and(|output| output.contains(reason)), "{reason}");
        }
    }
}
