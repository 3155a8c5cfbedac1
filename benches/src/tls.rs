//! Measures SIP over TLS: the cost of a call over an open connection compared with UDP, and whether established calls
//! are affected while hundreds of new connections are opened.

use anyhow::{Context, Result, bail};
use load::Progress;
use rustls::ClientConfig;
use sip_agent::transport::{connect_tls, frame_length, tls_config};
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use crate::Options;
use crate::figure::{Figure, Limit, Spread};
use crate::node::{self, Node};
use crate::process::Process;
use crate::signalling::{Switch, WARM_UP_SECONDS, ends};

/// A call whose caller has a connection open may cost so many times what it costs over UDP.
const MAX_CPU_RATIO: f64 = 1.3;
/// Calls per second.
const CPS: f64 = 400.0;
/// The node's TLS address, and the UDP address of the callers' TLS proxy.
const TLS_ADDRESS: &str = "127.77.1.1:5061";
/// New connections per second, and the CPS of the concurrent calls with audio.
const CONNECTIONS_PER_SECOND: u64 = 500;
const BACKGROUND_CPS: f64 = 50.0;
/// The number of client threads that open connections.
const CLIENT_THREADS: u64 = 10;

/// A node that speaks TLS, and what it is known by.
struct Tested {
    process: Process,
    clients: Arc<ClientConfig>,
}

fn start(options: &Options, folder: &Path, media: &str) -> Result<Option<Tested>> {
    let Some(binary) = options.binary() else { return Ok(None) };
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::new(vec!["127.77.1.1".to_owned()])?.self_signed(&key)?;
    let [certificate_file, key_file] = ["node.pem", "node.key"].map(|name| folder.join(name));
    fs::write(&certificate_file, certificate.pem())?;
    fs::write(&key_file, key.serialize_pem())?;
    let more = format!(
        "[sip.tls]\nlisten = [\"{TLS_ADDRESS}\"]\ncert = \"{}\"\nkey = \"{}\"\n",
        certificate_file.display(),
        key_file.display()
    );
    let node = Node::with(binary, folder, options.core, &more)?;
    let process = node.start()?;
    let (caller, callee) = ends();
    node.apply(&node::tables(media, caller, callee))?;
    Ok(Some(Tested { process, clients: tls_config(&certificate_file)? }))
}

/// Proxies the callers' datagrams over one connection, in both directions, until `stops`. Signals `ready` once
/// connected.
fn speak_for(
    caller: SocketAddr,
    clients: &Arc<ClientConfig>,
    ready: &mpsc::Sender<()>,
    stops: &AtomicBool,
) -> Result<()> {
    let mut stream = connect_tls(caller.ip(), TLS_ADDRESS.parse()?, clients)?;
    stream.sock.set_nonblocking(true)?;
    let callers = UdpSocket::bind(TLS_ADDRESS)?;
    callers.set_nonblocking(true)?;
    ready.send(())?;
    let (mut datagram, mut piece, mut heard) = (vec![0; 65_536], vec![0; 65_536], Vec::new());
    while !stops.load(Ordering::Relaxed) {
        let mut is_idle = true;
        while let Ok(length) = callers.recv(&mut datagram) {
            is_idle = false;
            stream.conn.writer().write_all(&datagram[..length])?;
        }
        while stream.conn.wants_write() {
            match stream.conn.write_tls(&mut stream.sock) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.into()),
            }
        }
        match stream.read(&mut piece) {
            Ok(0) => bail!("the node has closed the connection"),
            Ok(length) => {
                is_idle = false;
                heard.extend_from_slice(&piece[..length]);
                while let Some(length) = frame_length(&heard) {
                    callers.send_to(&heard[..length], caller)?;
                    heard.drain(..length);
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error.into()),
        }
        if is_idle {
            std::thread::sleep(Duration::from_micros(100));
        }
    }
    Ok(())
}

pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let folder = tempfile::tempdir()?;
    let Some(tested) = start(options, folder.path(), "bypass")? else {
        eprintln!("tls: skipped, no tandem binary");
        return Ok(Vec::new());
    };
    cost(&tested, WARM_UP_SECONDS, true)?;
    let mut samples = [Vec::new(), Vec::new()];
    for _ in 0..options.repeat {
        for (is_tls, costs) in [true, false].into_iter().zip(&mut samples) {
            costs.push(cost(&tested, options.seconds, is_tls)?);
        }
    }
    Ok(vec![Figure {
        name: format!("CPU a call over an open TLS connection ({CPS:.0}/s)"),
        unit: "µs",
        ours: Spread::of(&samples[0]),
        peer: Spread::of(&samples[1]),
        peer_name: "UDP",
        pairs: Spread::of_pairs(&samples[0], &samples[1]),
        limit: Limit::Ratio(MAX_CPU_RATIO),
    }])
}

/// Measures whether new connections harm calls with audio.
pub(crate) fn connections(options: &Options) -> Result<Vec<Figure>> {
    let folder = tempfile::tempdir()?;
    let Some(tested) = start(options, folder.path(), "relay")? else { return Ok(Vec::new()) };
    let (mut harmed, mut missing, mut spent) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..options.repeat {
        let [harm, missed, cpu] = storm(&tested, options.seconds)?;
        harmed.push(harm);
        missing.push(missed);
        spent.push(cpu);
    }
    Ok(vec![
        Figure::alone(
            format!("calls harmed by {CONNECTIONS_PER_SECOND} new TLS connections/s"),
            "calls",
            &harmed,
            Limit::AtMost(0.0),
        ),
        Figure::alone("of these connections, not made in time", "a second", &missing, Limit::AtMost(0.0)),
        Figure::alone("CPU of the node meanwhile, calls included", "% of a core", &spent, Limit::None),
    ])
}

/// CPU of a call in microseconds.
fn cost(tested: &Tested, seconds: u64, is_tls: bool) -> Result<f64> {
    let (stops, caller) = (&AtomicBool::new(false), ends().0);
    let address: SocketAddr = if is_tls { TLS_ADDRESS } else { node::ADDRESS }.parse()?;
    let before = tested.process.cpu_us();
    let report = std::thread::scope(|scope| {
        let (ready, is_ready) = mpsc::channel();
        let speaks = is_tls.then(|| scope.spawn(move || speak_for(caller, &tested.clients, &ready, stops)));
        let has_way = !is_tls || is_ready.recv().is_ok();
        let measured = has_way.then(|| Switch::offer(address, CPS, seconds));
        stops.store(true, Ordering::Relaxed);
        if let Some(speaks) = speaks {
            speaks.join().ok().context("whoever speaks for the callers has panicked")??;
        }
        measured.context("nobody speaks for the callers")?
    })?;
    let cost = (tested.process.cpu_us() - before) / report.offered.max(1) as f64;
    let way = if is_tls { "TLS" } else { "UDP" };
    eprintln!("  over {way} at {CPS:.0}/s: {cost:.1} µs a call, clean: {}", report.is_clean());
    if !report.is_clean() {
        eprint!("{report}");
    }
    Ok(cost)
}

/// Runs calls with audio while connections are opened. Returns the number of impaired calls, the shortfall in
/// connections per second, and the node's CPU use in percent.
fn storm(tested: &Tested, seconds: u64) -> Result<[f64; 3]> {
    let server: SocketAddr = TLS_ADDRESS.parse()?;
    let (stops, made) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let (stops, made) = (&stops, &made);
        let calling = scope.spawn(move || {
            let (caller, callee) = ends();
            let mut options = load::Options::new(caller, Some(callee), node::ADDRESS.parse()?);
            (options.rate, options.audio) = (BACKGROUND_CPS, true);
            (options.duration, options.hold) = (Duration::from_secs(seconds + 2), Duration::from_secs(2));
            Ok::<_, anyhow::Error>(load::run(&options, &Progress::default())?)
        });
        std::thread::sleep(Duration::from_secs(1));
        let (cpu, start) = (tested.process.cpu_us(), Instant::now());
        for client in 0..CLIENT_THREADS {
            scope.spawn(move || {
                let pause =
                    Duration::from_secs(1) * u32::try_from(CLIENT_THREADS).unwrap_or(1) / CONNECTIONS_PER_SECOND as u32;
                for number in 0_u32.. {
                    let due = start + pause * number;
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    if stops.load(Ordering::Relaxed) {
                        return;
                    }
                    // As many sources as customers would have.
                    let from = Ipv4Addr::new(127, 78, client as u8, (number % 250 + 1) as u8);
                    made.fetch_add(
                        u64::from(connect_tls(from.into(), server, &tested.clients).is_ok()),
                        Ordering::Relaxed,
                    );
                }
            });
        }
        std::thread::sleep(Duration::from_secs(seconds));
        stops.store(true, Ordering::Relaxed);
        let (passed, made) = (start.elapsed().as_secs_f64(), made.load(Ordering::Relaxed) as f64);
        let busy = (tested.process.cpu_us() - cpu) / passed / 10_000.0;
        let report = calling.join().ok().context("the generator has panicked")??;
        let is_clean = report.is_clean() && report.audio.as_ref().is_some_and(load::AudioReport::is_clean);
        eprintln!("  {:.0} connections/s, the node at {busy:.0} %, calls clean: {is_clean}", made / passed);
        if !is_clean {
            eprint!("{report}");
        }
        let again = report.retransmissions_sent + report.retransmissions_seen;
        let harmed = (report.failed + report.still_open + report.held_back + again) as f64;
        Ok([harmed, (CONNECTIONS_PER_SECOND as f64 * 0.99 - made / passed).max(0.0), busy])
    })
}
