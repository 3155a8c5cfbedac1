//! Memory a held call, signalling and media together.

use anyhow::{Context, Result, ensure};
use load::Progress;
use local_cluster::holds_within;
use std::time::Duration;

use crate::Options;
use crate::figure::{Figure, Limit};
use crate::node::{self, Node};
use crate::process::{Process, descriptors};
use crate::signalling::{Switch, ends};

/// KB a call.
const MAX_KB_PER_CALL: f64 = 16.0;
/// Calls set up per second.
const SETUP_CPS: u64 = 500;

/// Until the last of the calls is as quiet as held calls are: their ladders are packed after four seconds, and all of
/// them are looked at within four.
const SETTLE_TIME: Duration = Duration::from_secs(20);

/// Sockets of a relayed call: RTP and RTCP of two legs.
const SOCKETS_PER_CALL: u64 = 4;

/// The lower end of the step from which the cost of one more call is taken.
const BASELINE_CALLS: u64 = 1000;

/// What a node uses for all its held calls.
struct Held {
    kb: f64,
    open_files: usize,
}

/// Holds many calls and looks at the node's proportional set size before and after.
///
/// A relayed call needs four sockets, so only shared sockets can hold more calls than the open file limit allows. The
/// marginal cost of one call is reported too, which excludes one-time allocations.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    if options.binary().is_none() {
        eprintln!("memory: skipped, no tandem binary");
        return Ok(Vec::new());
    }
    let fitting = options.held.min(descriptors().saturating_sub(1000) / SOCKETS_PER_CALL);
    let many = held(options, fitting, "")?;
    let mut figures = Vec::from(figures_of(&many, fitting, "own sockets"));
    if fitting > BASELINE_CALLS {
        let marginal = (many.kb - held(options, BASELINE_CALLS, "")?.kb) / (fitting - BASELINE_CALLS) as f64;
        let name = format!("memory of one more call, {BASELINE_CALLS} to {fitting} held");
        figures.push(Figure::alone(name, "KB PSS", &[marginal], Limit::AtMost(MAX_KB_PER_CALL)));
    }
    if has_shared_sockets(options)? {
        figures.extend(figures_of(&held(options, options.held, node::SHARED_SOCKETS)?, options.held, "shared sockets"));
    }
    Ok(figures)
}

fn has_shared_sockets(options: &Options) -> Result<bool> {
    let (folder, binary) = (tempfile::tempdir()?, options.binary().context("the binary is gone")?);
    let started = Node::with_media(binary, folder.path(), options.core, node::SHARED_SOCKETS)?.start();
    Ok(started.inspect_err(|error| eprintln!("memory: shared sockets are not measured: {error:#}")).is_ok())
}

fn figures_of(held: &Held, calls: u64, sockets: &str) -> [Figure; 2] {
    let name = |what: &str| format!("{what}, {calls} held, {sockets}");
    [
        Figure::alone(name("memory per call"), "KB PSS", &[held.kb / calls as f64], Limit::AtMost(MAX_KB_PER_CALL)),
        Figure::alone(name("open files"), "files", &[held.open_files as f64], Limit::None),
    ]
}

/// Takes one sample, because memory varies little, in a new node with these further `keys` in `[media]`.
fn held(options: &Options, calls: u64, keys: &str) -> Result<Held> {
    let (folder, binary) = (tempfile::tempdir()?, options.binary().context("the binary is gone")?);
    let node = Node::with_media(binary, folder.path(), options.core, keys)?;
    let process = node.start()?;
    node.apply(&node::tables("relay", ends().0, ends().1))?;
    // A few calls first, so that what is allocated once is not counted.
    Switch::offer(node.sip(), 50.0, 2)?;
    let held = hold(&process, calls);
    process.kill();
    held
}

/// Measures while `calls` are open. They are on hold, so that none reaches the media timeout. A rejected one is
/// replaced.
fn hold(process: &Process, calls: u64) -> Result<Held> {
    let (caller, callee) = ends();
    let mut options = load::Options::new(caller, Some(callee), node::ADDRESS.parse()?);
    (options.rate, options.max_in_flight, options.on_hold) = (SETUP_CPS as f64, calls, true);
    options.duration = Duration::from_secs(calls / SETUP_CPS + 60);
    options.hold = options.duration + 2 * SETTLE_TIME;
    let (progress, before) = (Progress::default(), process.pss_kb());
    std::thread::scope(|scope| {
        let generator = scope.spawn(|| load::run(&options, &progress));
        holds_within(options.duration, || progress.snapshot().answered >= calls || generator.is_finished());
        std::thread::sleep(SETTLE_TIME);
        let (held, seen) =
            (Held { kb: process.pss_kb() - before, open_files: process.open_files() }, progress.snapshot());
        eprintln!(
            "  {} calls: {:.0} KB, {} open files; {} failed in setup",
            seen.in_flight, held.kb, held.open_files, seen.failed
        );
        progress.stop();
        let report = generator.join().expect("the generator does not panic")?;
        ensure!(seen.answered == calls && seen.in_flight == calls, "{calls} calls were not held: {seen:?}\n{report}");
        Ok(held)
    })
}
