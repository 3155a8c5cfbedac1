//! Measures CPU time per relayed packet and calls with audio per core, compared with Kamailio and rtpengine's userspace
//! daemon. Both get the same SIP calls and the same audio over a [`Link`], and pay for everything that their core does.

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use load::{Progress, Report};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::figure::{self, Figure, Limit, Spread};
use crate::link::{self, Link};
use crate::node::{self, Node};
use crate::process::Process;
use crate::{Options, What, core_meter, kamailio};

const SWITCH: SocketAddr = SocketAddr::new(IpAddr::V4(link::SWITCH), 5060);
const CALLERS: SocketAddr = SocketAddr::new(IpAddr::V4(link::CALLERS), 5060);
const CALLEES: SocketAddr = SocketAddr::new(IpAddr::V4(link::CALLEES), 5060);
/// Packets per second of one call, in both directions together.
const CALL_PACKETS: f64 = 100.0;
/// Calls set up per second.
const SETUP: u64 = 250;
/// The time from the last answer to the measurement.
const SETTLE: Duration = Duration::from_secs(1);
/// How long the core is measured without a switch, before each sample.
const BASELINE: Duration = Duration::from_secs(1);
/// The most that the core may be busy then.
const QUIET: f64 = 0.1;
/// How far the packet rates in a sample may be from the nominal one.
const TOLERANCE: f64 = 0.05;
/// How often a sample is tried. A stall of the machine can lose a packet.
const TRIES: usize = 3;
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
}

impl MediaPath {
    fn name(self) -> &'static str {
        match self {
            Self::Kernel => "RTP in the kernel",
            Self::Userspace => "RTP in userspace",
            Self::Srtp => "SRTP",
        }
    }

    /// The most that a packet may cost, relative to rtpengine.
    fn limit(self) -> f64 {
        match self {
            Self::Kernel => 0.2,
            Self::Userspace => 0.45,
            Self::Srtp => 0.55,
        }
    }
}

/// Measures each wanted path, in turns with the peer.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let link = match Link::new(options.core).context("capacity needs root, `ip` and `ethtool`") {
        Err(error) if options.what == What::All => {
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

/// The steady state of one run of calls. Rates are per second.
struct Window {
    /// The busy share of the switch's core.
    busy: f64,
    /// The share of a core that the kernel charged to the switch's processes.
    charged: f64,
    /// The rate at which the parties received packets.
    delivered: f64,
    /// The rate at which the switch's core received packets.
    steered: f64,
}

impl Bench<'_> {
    fn compare(&self) -> Result<Vec<Figure>> {
        let wanted = |path: &MediaPath| self.options.path.is_empty() || self.options.path.contains(path);
        let mut rows = Vec::new();
        for path in MediaPath::value_variants().iter().copied().filter(wanted) {
            rows.push((path, self.media_keys(path)?, Vec::new()));
        }
        let mut peers = [Vec::new(), Vec::new()];
        for _ in 0..self.options.repeat {
            for srtp in [false, true] {
                let mut rows = rows.iter_mut().filter(|(path, ..)| (*path == MediaPath::Srtp) == srtp).peekable();
                if rows.peek().is_some() {
                    peers[usize::from(srtp)].extend(self.through_peer(srtp)?);
                }
                for (path, keys, costs) in rows {
                    costs.extend(keys.map(|keys| self.through_node(*path, keys)).transpose()?.flatten());
                }
            }
        }
        let peer = |path| &peers[usize::from(path == MediaPath::Srtp)];
        let figures = Vec::from_iter(rows.iter().flat_map(|(path, _, costs)| figures(*path, costs, peer(*path))));
        if let Some((path, ..)) = rows.iter().find(|(_, keys, costs)| keys.is_some() && costs.is_empty()) {
            bail!("{}: no sample counted; try fewer --calls\n{}", path.name(), figure::table(&figures));
        }
        Ok(figures)
    }

    /// The keys of `[media]` that select a path, or `None` if the path cannot be measured.
    fn media_keys(&self, path: MediaPath) -> Result<Option<&'static str>> {
        let keys = match path {
            _ if self.options.binary().is_none() => return Ok(None),
            MediaPath::Kernel => "kernel = \"required\"\n",
            MediaPath::Userspace => "kernel = \"off\"\n",
            MediaPath::Srtp => return Ok(Some("")),
        };
        let Err(error) = self.node(tempfile::tempdir()?.path(), keys)?.start().map(Process::kill) else {
            return Ok(Some(keys));
        };
        eprintln!("the node does not start with {}: {error:#}", keys.trim());
        // A release from before the kernel path rejects the key, and always relays in userspace.
        Ok((path == MediaPath::Userspace).then_some(""))
    }

    fn node(&self, folder: &Path, keys: &str) -> Result<Node> {
        Node::facing(self.options.binary().context("no tandem binary")?, folder, self.options.core, link::SWITCH, keys)
    }

    /// CPU microseconds per packet through a new node, or `None` if no sample counted.
    fn through_node(&self, path: MediaPath, keys: &str) -> Result<Option<f64>> {
        for _ in 0..TRIES {
            let (folder, baseline) = (tempfile::tempdir()?, core_meter::busy(self.options.core, BASELINE)?);
            let node = self.node(folder.path(), keys)?;
            let process = node.start()?;
            let tables = node::tables("relay", CALLERS, CALLEES);
            node.apply(&tables.replacen("name = \"in\"\n", "name = \"in\"\nsrtp = \"optional\"\n", 1))?;
            let (window, report) = self.talk(&process, path == MediaPath::Srtp)?;
            let in_kernel = node.metrics()?.sum(KERNEL_PACKETS);
            process.kill();
            ensure!(
                (in_kernel > 0.0) == (path == MediaPath::Kernel),
                "{}: {KERNEL_PACKETS} is {in_kernel}, so the packets took another path",
                path.name()
            );
            if let Some(cost) = self.cost(&format!("tandem, {}", path.name()), baseline, window, &report) {
                return Ok(Some(cost));
            }
        }
        Ok(None)
    }

    /// The same through Kamailio and rtpengine. Also `None` where they are not installed.
    fn through_peer(&self, srtp: bool) -> Result<Option<f64>> {
        let name = format!("{}, {}", kamailio::WITH_RELAY, if srtp { "SRTP" } else { "RTP" });
        for _ in 0..TRIES {
            let (folder, baseline) = (tempfile::tempdir()?, core_meter::busy(self.options.core, BASELINE)?);
            let Some(process) = kamailio::start_with_relay(self.options.core, SWITCH, CALLEES, folder.path())? else {
                eprintln!("  {name}: not installed; run `scripts/install bench`");
                break;
            };
            let (window, report) = self.talk(&process, srtp)?;
            process.kill();
            if let Some(cost) = self.cost(&name, baseline, window, &report) {
                return Ok(Some(cost));
            }
        }
        Ok(None)
    }

    /// Sets up the calls, measures while all of them have audio, and hangs up. There is no window if a call failed.
    fn talk(&self, switch: &Process, srtp: bool) -> Result<(Option<Window>, Report)> {
        let calls = self.options.calls;
        let mut load = load::Options::new(CALLERS, Some(CALLEES), SWITCH);
        (load.rate, load.calls, load.audio, load.srtp) = (SETUP as f64, Some(calls), true, srtp);
        load.duration = Duration::from_secs(calls / SETUP + 5);
        load.hold = load.duration + Duration::from_secs(self.options.seconds + 60);
        let progress = Progress::default();
        thread::scope(|scope| {
            let generator = scope.spawn(|| self.link.parties.enter(|| Ok(load::run(&load, &progress)?)));
            let (start, answered) = (Instant::now(), || progress.snapshot().answered == calls);
            while !answered() && !generator.is_finished() && start.elapsed() < load.duration {
                thread::sleep(Duration::from_millis(20));
            }
            let window = answered().then(|| self.window(switch, &progress)).transpose();
            progress.stop();
            Ok((window?, generator.join().expect("the generator does not panic")?))
        })
    }

    fn window(&self, switch: &Process, progress: &Progress) -> Result<Window> {
        let (core, cpu_us) = (self.options.core, switch.cpu_meter());
        thread::sleep(SETTLE);
        let (start, first, charged, steered) =
            (Instant::now(), progress.snapshot(), cpu_us(), link::received_on(core)?);
        let busy = core_meter::busy(core, Duration::from_secs(self.options.seconds))?;
        let (seconds, last) = (start.elapsed().as_secs_f64(), progress.snapshot());
        Ok(Window {
            busy,
            charged: (cpu_us() - charged) / 1e6 / seconds,
            delivered: (last.packets_received - first.packets_received) as f64 * 1000.0
                / (last.elapsed_ms - first.elapsed_ms).max(1) as f64,
            steered: f64::from(link::received_on(core)?.wrapping_sub(steered)) / seconds,
        })
    }

    /// Reports a sample, and returns its CPU microseconds per packet if it counts.
    fn cost(&self, name: &str, baseline: f64, window: Option<Window>, report: &Report) -> Option<f64> {
        if baseline > QUIET {
            eprintln!("  {name}: not counted, because other work uses {:.0} % of the core", baseline * 100.0);
            return None;
        }
        let nominal = self.options.calls as f64 * CALL_PACKETS;
        let is_nominal = |rate: f64| (rate / nominal - 1.0).abs() < TOLERANCE;
        let clean = report.failed == 0 && report.audio.as_ref().is_some_and(load::AudioReport::is_clean);
        let Some(window) = window.filter(|window| clean && is_nominal(window.delivered)) else {
            eprint!("  {name}: not counted, because calls failed or audio was lost\n{report}");
            return None;
        };
        // Fewer packets mean that they bypassed the switch or its core, and more that the core worked for others.
        if !is_nominal(window.steered) {
            eprintln!("  {name}: not counted, because its core received {:.0} packets/s of {nominal}", window.steered);
            return None;
        }
        // What takes the core without a switch, such as the tick and the hypervisor, takes its share of any time.
        let cost = (window.busy - baseline) / (1.0 - baseline) * 1e6 / window.delivered;
        eprintln!(
            "  {name}: {cost:.2} µs per packet at {:.0}/s; core {:.1} % busy, {:.1} % without a switch; processes {:.1} %",
            window.delivered,
            window.busy * 100.0,
            baseline * 100.0,
            window.charged * 100.0
        );
        Some(cost)
    }
}

/// The two figures of a path, from samples in microseconds per packet.
fn figures(path: MediaPath, ours: &[f64], peer: &[f64]) -> [Figure; 2] {
    let figure = |what: &str, unit, value: fn(&f64) -> f64, limit| {
        let [ours, peer] = [ours, peer].map(|costs| Spread::of(&Vec::from_iter(costs.iter().map(value))));
        let name = format!("{what}, {}", path.name());
        Figure { name, unit, ours, peer, peer_name: kamailio::WITH_RELAY, pairs: None, limit }
    };
    [
        figure("CPU per packet", "µs", |cost| *cost, Limit::Ratio(path.limit())),
        figure("calls per core", "calls", |cost| 1e6 / (cost * CALL_PACKETS), Limit::None),
    ]
}
