//! Measures CPU time per relayed packet, compared with rtpengine's userspace daemon at the same packet rates in the
//! same run.

use anyhow::{Result, bail};
use load::audio::{Audio, LegId, Tone};
use load::{AudioReport, Codec, Progress};
use srtp::{Keys, Suite};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::figure::{Figure, Limit, Spread};
use crate::node::Node;
use crate::process::Process;
use crate::rtpengine::Control;
use crate::signalling::ends;
use crate::{Options, node, rtpengine};

/// A packet through ours may cost so many times what it costs through the peer.
const LIMIT: f64 = 1.0;
/// One that is encrypted on one side so many times what it costs there.
const ENCRYPTED_PEER_LIMIT: f64 = 0.8;
/// And so many times a plain one.
const ENCRYPTED_LIMIT: f64 = 1.6;
/// Packets per second through the relay, in both directions together.
const RATES: [u64; 2] = [10_000, 50_000];
/// Packets per second of one call.
const CALL: u64 = 100;
/// Calls set up per second.
const SETUP: u64 = 200;
/// Time to settle before and after the window that is measured.
const SETTLE: Duration = Duration::from_secs(1);

/// Compares the relays that there are.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let folder = tempfile::tempdir()?;
    let mut peer = rtpengine::start(options.core, folder.path())?;
    if peer.is_none() {
        eprintln!("rtpengine is not installed: media has no peer (apt-get install rtpengine)");
    }
    let ours = options.binary().map(|binary| start_node(binary, folder.path(), options.core)).transpose()?;
    let mut figures = Vec::new();
    for rate in RATES {
        // Plain, then encrypted on the side of the caller: of ours, and of the peer.
        let mut samples = [[Vec::new(), Vec::new()], [Vec::new(), Vec::new()]];
        for (srtp, kind) in (0..options.repeat).flat_map(|_| [(false, "RTP"), (true, "SRTP")]) {
            let [own, peers] = &mut samples[usize::from(srtp)];
            if let Some(process) = &ours {
                let (cost, audio) = through_node(process, rate / CALL, options.seconds, srtp)?;
                report("tandem", kind, rate, cost, &audio);
                own.push(cost);
            }
            if let Some((process, control)) = &mut peer {
                let (cost, audio) = through_rtpengine(process, control, rate / CALL, options.seconds, srtp)?;
                report("rtpengine", kind, rate, cost, &audio);
                peers.push(cost);
            }
        }
        let [[plain, peer_plain], [encrypted, peer_encrypted]] =
            samples.map(|pair| pair.map(|costs| Spread::of(&costs)));
        let figure = |name: &str, ours, peer, peer_name, limit| Figure {
            name: format!("CPU a relayed {name} at {rate}/s"),
            unit: "µs",
            ours,
            peer,
            peer_name,
            pairs: None,
            limit: Limit::Ratio(limit),
        };
        figures.push(figure("packet", plain, peer_plain, "rtpengine", LIMIT));
        figures.push(figure("SRTP packet", encrypted, peer_encrypted, "rtpengine", ENCRYPTED_PEER_LIMIT));
        figures.push(figure("SRTP packet", encrypted, plain, "a plain one", ENCRYPTED_LIMIT));
    }
    Ok(figures)
}

fn start_node(binary: std::path::PathBuf, folder: &std::path::Path, core: usize) -> Result<Process> {
    let (caller, callee) = ends();
    let node = Node::new(binary, folder, core)?;
    let process = node.start()?;
    // Callers may encrypt or not.
    let tables = node::tables("relay", caller, callee);
    node.apply(&tables.replacen("name = \"in\"\n", "name = \"in\"\nsrtp = \"optional\"\n", 1))?;
    Ok(process)
}

fn report(name: &str, kind: &str, rate: u64, cost: f64, audio: &AudioReport) {
    eprintln!("  {name}, {kind} at {rate}/s: {cost:.2} µs a packet; clean: {}", audio.is_clean());
    if !audio.is_clean() {
        eprint!("    {audio}");
    }
}

/// Calls placed over SIP, all open at once while the window is measured.
fn through_node(process: &Process, calls: u64, seconds: u64, srtp: bool) -> Result<(f64, AudioReport)> {
    let (caller, callee) = ends();
    let mut options = load::Options::new(caller, Some(callee), node::ADDRESS.parse()?);
    options.rate = SETUP as f64;
    options.calls = Some(calls);
    (options.audio, options.srtp) = (true, srtp);
    options.duration = Duration::from_secs(calls / SETUP + 5);
    options.hold = Duration::from_secs(calls / SETUP + seconds) + SETTLE * 3;
    let progress = Arc::new(Progress::default());
    let shared = Arc::clone(&progress);
    let generator = std::thread::spawn(move || load::run(&options, &shared));
    let start = Instant::now();
    while progress.snapshot().answered < calls {
        if generator.is_finished() || start.elapsed() > Duration::from_secs(60) {
            bail!("the calls are not all answered: {:?}", progress.snapshot());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    std::thread::sleep(SETTLE);
    let (cpu, packets) = (process.cpu_us(), progress.snapshot().packets_sent);
    std::thread::sleep(Duration::from_secs(seconds));
    let cost = (process.cpu_us() - cpu) / (progress.snapshot().packets_sent - packets).max(1) as f64;
    let Ok(report) = generator.join() else { bail!("the generator panicked") };
    let report = report?;
    if report.failed + report.still_open > 0 {
        eprint!("{report}");
    }
    Ok((cost, report.audio.unwrap_or_default()))
}

/// Sessions set up over the control protocol, with the same audio.
fn through_rtpengine(
    process: &Process,
    control: &mut Control,
    calls: u64,
    seconds: u64,
    srtp: bool,
) -> Result<(f64, AudioReport)> {
    let ours = Keys::from_bytes(Suite::AesCm128HmacSha1_80, &[7; 30])?;
    let ips: [IpAddr; 2] = [ends().0.ip(), ends().1.ip()];
    let mut audio = Audio::new()?;
    let start = Instant::now();
    let now = || u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
    let mut legs: Vec<LegId> = Vec::new();
    for call in 0..calls {
        let pair = [audio.open(ips[0])?, audio.open(ips[1])?];
        let at = [0, 1].map(|end| SocketAddr::new(ips[end], audio.port(pair[end])));
        let far = if srtp {
            let (far, theirs) = control.join_encrypted(call, (at[0], &ours), at[1])?;
            audio.protect(pair[0], &ours, &theirs);
            far
        } else {
            control.join(call, at[0], at[1])?
        };
        let tones = [Tone::new(call * 2), Tone::new(call * 2 + 1)];
        for end in [0, 1] {
            audio.start(pair[end], far[end], Codec::Pcma, tones[end], tones[1 - end], now());
        }
        legs.extend(pair);
    }
    // Spread over the period of 20 ms, as a real mix of calls would be.
    for (leg, later) in legs.iter().zip((0..20_000).step_by(100).cycle()) {
        audio.speak(*leg, now() + later);
    }
    pace(&mut audio, &now, SETTLE);
    let (cpu, packets) = (process.cpu_us(), audio.report().packets_sent);
    pace(&mut audio, &now, Duration::from_secs(seconds));
    let cost = (process.cpu_us() - cpu) / (audio.report().packets_sent - packets).max(1) as f64;
    for leg in legs {
        audio.close(leg, now());
    }
    for call in 0..calls {
        control.delete(call)?;
    }
    Ok((cost, audio.report()))
}

/// Sends and receives packets for a while.
fn pace(audio: &mut Audio, now: &impl Fn() -> u64, length: Duration) {
    let until = Instant::now() + length;
    while Instant::now() < until {
        audio.step(now());
        std::thread::sleep(Duration::from_micros(100));
    }
}
