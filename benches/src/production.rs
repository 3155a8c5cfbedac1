//! Measures a call as a provider runs it, beside the nearest setup of Kamailio, and what a webhook adds that wants none of its events.

use crate::figure::{Figure, Limit, Spread};
use crate::node::{self, Node};
use crate::process::Process;
use crate::replication_cost::NodeGroup;
use crate::signalling::{self, ends};
use crate::{Benchmark, Options, kamailio, rated_calls, side_by_side};
use anyhow::{Result, ensure};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// All three nodes must fit on one core.
const CPS: f64 = 200.0;
/// The most that a call may cost with an idle webhook, relative to one without.
const IDLE_WEBHOOK_LIMIT: f64 = 1.03;
const SECRET: &str = "whsec_dGFuZGVtdGFuZGVtdGFuZGVtdGFuZGVt";
const FRAUD_CONTROL: &str = r#"fraud = { limits = [{ group = "international", channels = 100000 }] }"#;

/// Three sites with relay ports, LCR, prepaid credit, fraud control, a webhook for `call.ended` and an HTTP sink.
pub(crate) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else { return Ok(Vec::new()) };
    let (folder, rate) = (tempfile::tempdir()?, options.rate_of(Benchmark::Production, CPS));
    let ((hook, events), (sink, batches)) = (receiver()?, receiver()?);
    let tables = rated_calls::tables(ends(), true)
        .replace("bypass", "relay")
        .replace("sell_deck", &format!("{FRAUD_CONTROL}\nsell_deck"));
    let sink = format!("[[sink]]\nname = 'billing'\nkind = 'http'\nurl = 'http://{sink}/'\nsecret = '{SECRET}'\n");
    let group = NodeGroup::with_tables(
        Node::sites(&binary, folder.path(), options.core)?,
        &(tables + &webhook(hook, "call.ended") + &sink),
    )?;
    group.wait_until_settled()?;
    let mut samples = Vec::new();
    for _ in 0..options.repeat {
        let ([own, others], report) =
            signalling::warm(group.nodes[0].sip(), rate, 2 * options.seconds, || group.cpu_us())?;
        let [events, batches] = [&events, &batches].map(|count| count.swap(0, Ordering::Relaxed));
        eprintln!(
            "  {own:.0} + {others:.0} µs per call; {events} events and {batches} batches for {} calls",
            report.offered
        );
        ensure!(events > report.offered * 9 / 10 && batches > 0, "the webhook or the sink is behind");
        samples.extend(side_by_side::counts(&[report], (own + others) * rate / 1e6).then_some(own + others));
    }
    ensure!(!samples.is_empty(), "no sample counted at {rate:.0} CPS; stop other work, or lower --rate");
    drop(group);
    Ok(vec![Figure {
        peer: Spread::of(&measure_kamailio(options, rate)?),
        peer_name: kamailio::CLUSTER_LABEL,
        ..Figure::alone(format!("CPU per call in production at {rate:.0} CPS, all nodes"), "µs", &samples, Limit::None)
    }])
}

/// The same for the nearest setup of Kamailio, in µs per call. There are no samples if it is not installed.
fn measure_kamailio(options: &Options, rate: f64) -> Result<Vec<f64>> {
    let (folder, (hook, events)) = (tempfile::tempdir()?, receiver()?);
    let Some(processes) = kamailio::start_cluster(options.core, ends().1, hook, folder.path())? else {
        return Ok(Vec::new());
    };
    let mut samples = Vec::new();
    for _ in 0..options.repeat {
        let cpu_us = || [processes[..2].iter(), processes[2..].iter()].map(|some| some.map(Process::cpu_us).sum());
        let ([own, others], report) = signalling::warm(kamailio::ADDRESS.parse()?, rate, 2 * options.seconds, cpu_us)?;
        let events = events.swap(0, Ordering::Relaxed);
        eprintln!("  kamailio: {own:.0} + {others:.0} µs per call; {events} events for {} calls", report.offered);
        ensure!(events > report.offered * 9 / 10, "Kamailio's webhook is behind");
        samples.extend(side_by_side::counts(&[report], (own + others) * rate / 1e6).then_some(own + others));
    }
    Ok(samples)
}

pub(crate) fn idle_webhook(options: &Options) -> Result<Vec<Figure>> {
    let Some(binary) = options.binary() else { return Ok(Vec::new()) };
    let (nodes, idle) =
        ([("with a webhook", binary.clone()), ("without", binary)], webhook(receiver()?.0, "balance.low"));
    let tables = |(caller, callee), which| node::tables("bypass", caller, callee) + if which == 0 { &idle } else { "" };
    let load = (options.rate_of(Benchmark::Webhook, CPS), 2 * options.seconds);
    Ok(vec![side_by_side::compare(options, "with an idle webhook", nodes, tables, load, IDLE_WEBHOOK_LIMIT)?])
}

fn webhook(to: SocketAddr, event: &str) -> String {
    format!("[[webhook]]\nname = 'crm'\nurl = 'http://{to}/'\nsecret = '{SECRET}'\nevents = ['{event}']\n")
}

/// An HTTP server that accepts and counts every request, until this process ends.
fn receiver() -> Result<(SocketAddr, Arc<AtomicU64>)> {
    let (listener, requests) = (TcpListener::bind("127.77.9.3:0")?, Arc::new(AtomicU64::new(0)));
    let result = (listener.local_addr()?, Arc::clone(&requests));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let requests = Arc::clone(&requests);
            std::thread::spawn(move || serve(&stream, &requests));
        }
    });
    Ok(result)
}

fn serve(mut stream: &TcpStream, requests: &AtomicU64) -> io::Result<()> {
    let (mut reader, mut line, mut length) = (BufReader::new(stream), String::new(), 0);
    while reader.read_line(&mut line)? > 0 {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        } else if line == "\r\n" {
            io::copy(&mut reader.by_ref().take(std::mem::take(&mut length)), &mut io::sink())?;
            requests.fetch_add(1, Ordering::Relaxed);
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n")?;
        }
        line.clear();
    }
    Ok(())
}
