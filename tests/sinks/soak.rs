//! Memory and descriptors level off under mixed traffic: prepaid calls with fraud control, recordings, registrations, a
//! webhook, a sink, searches and scrapes. `SOAK_MINUTES` sets the duration.

use crate::carrier::{self, section};
use crate::receiver::Receiver;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tests::cluster::{ALPHA, BETA, CARRIER_PORT, Member};
use tests::process::{Process, report, sleep_until};
use tests::{Agent, Cluster, Lab, node};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const GROWTH_PERCENT: f64 = 2.0;
/// The host numbers of the customer whose calls are recorded, and of a phone.
const RECORDED_PBX: u8 = 142;
const PHONE: u8 = 130;

fn tables(lab: &Lab, receiver: &Receiver) -> String {
    let (hook, from) = (receiver.config(), lab.host(RECORDED_PBX));
    let (url, secret) = (hook.url, hook.secret.expect("it signs"));
    carrier::tables(lab)
        + &format!(
            "[[webhook]]\nname = 'portal'\nurl = '{url}'\nsecret = '{secret}'\n\
             [[trunk]]\nname = 'recorded'\naccount = 'thrifty'\nrecord = true\n\
             ingress = {{ from = ['{from}'], plan = 'relayed', caller_policy = 'pass' }}\n\
             [[plan]]\nname = 'relayed'\nroute = [{{ prefix = '44', trunks = ['beta'] }}]\n"
        )
}

fn traffic(lab: &Lab, cluster: &Cluster<'_>, [caller, callee]: [u8; 2], options: &str) -> Process {
    let ends = format!("load --caller {}:5060 --callee {}:{CARRIER_PORT}", lab.host(caller), lab.host(callee));
    let mut command = Command::new(node::executable());
    command
        .args(ends.split(' '))
        .args(options.split(' '))
        .args(cluster.sip().iter().map(|at| format!("--target={at}")));
    Process::start(&mut command, lab.dir(), &format!("load-{caller}"))
}

/// Megabytes of anonymous memory outside the bounded buffers, and open descriptors. The whole resident size would hide
/// growth, because the kernel evicts unused pages of the executable meanwhile.
fn usage(member: &Member) -> [f64; 2] {
    let status = std::fs::read_to_string(format!("/proc/{}/status", member.process_id())).expect("it runs");
    let kilobytes = status.split_whitespace().skip_while(|word| *word != "RssAnon:").nth(1);
    let kilobytes: f64 = kilobytes.and_then(|word| word.parse().ok()).expect("Linux reports it");
    // The databases' cache fills by some 15 bytes per call, so even the smallest takes hours.
    let cached = member.metric("tandem_store_cache_bytes", "");
    let buffered = cached + unflushed_bytes(member) + member.metric("tandem_ladders_kept_bytes", "");
    [(kilobytes * 1024.0 - buffered) / 1e6, member.metric("process_open_fds", "")]
}

/// The bytes in RocksDB's write buffers, of which the tables' takes hours to fill. The open write-ahead logs hold the
/// same changes.
fn unflushed_bytes(member: &Member) -> f64 {
    let is_write_ahead_log = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "log") && path.with_file_name("CURRENT").exists()
    };
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", member.process_id())).expect("it runs");
    let logs = descriptors.flatten().filter_map(|entry| entry.path().read_link().ok()).filter(is_write_ahead_log);
    logs.filter_map(|path| path.metadata().ok()).map(|file| file.len() as f64).sum()
}

/// Reduces the samples of one half of the run.
type Figure = fn(&[f64]) -> f64;

/// Buffers fill and are flushed, so single samples of memory differ by more than a leak would add.
fn peak(samples: &[f64]) -> f64 {
    samples.iter().copied().fold(0.0, f64::max)
}

/// The mean of the last third. Calls and requests in progress hold up to a tenth of the descriptors, so their peak is
/// chance.
fn late_mean(samples: &[f64]) -> f64 {
    let late = &samples[samples.len() * 2 / 3..];
    late.iter().sum::<f64>() / late.len() as f64
}

#[test]
#[ignore = "takes an hour"]
fn memory_and_descriptors_level_off() {
    let minutes: u32 = std::env::var("SOAK_MINUTES").map_or(60, |text| text.parse().expect("whole minutes"));
    let lab = Lab::alone();
    let receiver = Receiver::start(&lab);
    receiver.discard();
    let mut topology = local_cluster::bundled::three_sites().expect("valid");
    // With the smallest budgets, the write buffers and SIP traces are full long before half time.
    for node in &mut topology.nodes {
        *node = node.clone().with("node", "store_megabytes", 16.into()).expect("a number");
    }
    let mut cluster = Cluster::new(&lab, topology);
    let more = format!("{}[ladder]\nmegabytes = 4\n", section(&receiver.config()));
    cluster.members().iter().for_each(|member| member.configure(&more));
    for name in ["fra-1", "lon-1", "ams-1"] {
        // Partly used huge pages hide megabytes of growth, and add as much whenever khugepaged fills them up.
        cluster.set_variable(name, "MIMALLOC_ALLOW_THP", "0");
    }
    cluster.serve();
    cluster.wait_revision(cluster.apply("fra-1", &tables(&lab, &receiver)), SAMPLE_INTERVAL);

    let seconds = minutes * 60;
    let loads = [
        ([carrier::PBX, ALPHA], "--rate 40 --hold 5 --mix 8,1,1,0"),
        ([RECORDED_PBX, BETA], "--rate 1 --hold 3 --audio"),
    ]
    .map(|(ends, options)| traffic(&lab, &cluster, ends, &format!("{options} --seconds {seconds}")));
    let (phone, began, rounds) =
        (Agent::bind(&lab, PHONE, 5060), Instant::now(), seconds / SAMPLE_INTERVAL.as_secs() as u32);
    let mut samples = Vec::new();
    for (round, member) in (1..=rounds).zip(cluster.members().iter().cycle()) {
        assert_eq!(phone.register(&member.sip(), "alice", "alice-secret"), 200);
        member.json(&["report", "traffic"]);
        let (status, output) = member.cli(&["cdr", "--since", "1m", "--failed"]);
        assert_eq!(status, Some(0), "{output}");
        sleep_until(began + SAMPLE_INTERVAL * round);
        samples.push(Vec::from_iter(cluster.members().iter().map(usage)));
        report(&format!("{:.0?}: {:.0?}", began.elapsed(), samples[samples.len() - 1]));
    }
    for mut load in loads {
        assert!(load.wait(SAMPLE_INTERVAL).success(), "{}", load.output());
    }
    let delivered = |member: &Member| member.metric("tandem_webhook_attempts_total", "result=\"delivered\"");
    assert!(cluster.members().iter().map(delivered).sum::<f64>() > f64::from(seconds * 40));

    let halves: [&[_]; 2] = samples.split_at(samples.len() / 2).into();
    let figures: [(_, Figure); 2] = [("MB at the peak", peak), ("descriptors on average", late_mean)];
    let mut grown = Vec::new();
    for (index, member) in cluster.members().iter().enumerate() {
        for (column, (unit, figure)) in figures.into_iter().enumerate() {
            let [before, after] = halves.map(|half| figure(&Vec::from_iter(half.iter().map(|it| it[index][column]))));
            let line = format!("{}: {before:.1}, then {after:.1} {unit}", member.name());
            report(&line);
            grown.extend((after >= before * (1.0 + GROWTH_PERCENT / 100.0)).then_some(line));
        }
    }
    assert!(grown.is_empty(), "{grown:#?}");
}
