//! Many registrations: the time to accept them, and their memory and disk space.
//!
//! Each phone answers a digest challenge. All share the address of a trunk, whose rate limit is high, and none is
//! behind NAT. A fixed number of phones register at a time, so the result is the rate that the cluster sustains.

use anyhow::{Result, bail, ensure};
use sip_agent::{DialogId, Endpoint, Flow, UserAgent};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use super::cluster::{CALLERS, Cluster, Member};
use super::{figure, holds_within};
use crate::Options;
use crate::figure::{Figure, Limit};

const PASSWORD: &str = "bench-secret";
/// The phones that register at a time. Their responses fit in a socket buffer of the default size.
const CONCURRENT_REGISTERS: usize = 100;
/// The interval at which a phone tries again while it is rejected.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a phone may take to register, and the cluster to replicate all registrations.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(32);
/// Until the actors of the last registrations have stopped and their rows are on disk.
const SETTLE_TIME: Duration = Duration::from_secs(10);

pub(super) fn measure(options: &Options) -> Result<Vec<Figure>> {
    let (phones, cluster) = (options.scale.phones, Cluster::start(options, options.scale.registrars, "bypass")?);
    let total = |of: &dyn Fn(&Member) -> f64| cluster.members.iter().map(of).sum::<f64>();
    let memory = || total(&|member| member.process().pss_kb()) * 1024.0 / phones as f64;
    let cpu = || total(&|member| member.process().cpu_us()) / phones as f64;
    let (empty, start) = (memory(), Instant::now());
    import_users(&cluster, phones)?;
    let imported = figure(format!("importing {phones} users"), "s", &[start.elapsed().as_secs_f64()], Limit::None);
    cluster.wait_until_settled()?;
    let (with_users, cpu_before, start) = (memory(), cpu(), Instant::now());
    let nodes = Vec::from_iter(cluster.members.iter().map(|member| member.sip));
    cluster.router.enter(|| register(&nodes, phones))?;
    let (seconds, spent) = (start.elapsed().as_secs_f64(), cpu() - cpu_before);
    let is = |name, wanted: u64| cluster.sum(name).is_ok_and(|sum| sum == wanted as f64);
    let is_complete = || is("tandem_registrations", phones) && is("tandem_registrations_lacking", 0);
    ensure!(holds_within(REGISTER_TIMEOUT, is_complete), "the nodes do not report {phones} replicated registrations");
    std::thread::sleep(SETTLE_TIME);
    let disk = total(&|member| bytes_in(&member.data.join("registrations"))) / phones as f64;
    let all =
        |what: &str, unit, value| figure(format!("{what}, all {} nodes", nodes.len()), unit, &[value], Limit::None);
    Ok(vec![
        imported,
        figure(format!("registering {phones} phones"), "s", &[seconds], Limit::None),
        all("CPU per registration", "µs", spent),
        all("memory per user", "bytes PSS", with_users - empty),
        all("memory per registration", "bytes PSS", memory() - with_users),
        all("disk per registration", "bytes", disk),
    ])
}

fn import_users(cluster: &Cluster, phones: u64) -> Result<()> {
    let mut rows = "name,password,account\n".to_owned();
    (0..phones).try_for_each(|phone| writeln!(rows, "p{phone},{PASSWORD},bench"))?;
    let file = cluster.folder.path().join("users.csv");
    fs::write(&file, rows)?;
    cluster.command(&["import".as_ref(), "users".as_ref(), file.as_os_str()])
}

/// The size of the files in a directory and below it.
fn bytes_in(folder: &Path) -> f64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_in(&entry.path()),
        Ok(metadata) => metadata.len() as f64,
        // The node has just deleted it.
        Err(_) => 0.0,
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(size).sum()
}

/// Registers all phones, spread evenly over the nodes.
fn register(nodes: &[SocketAddr], phones: u64) -> Result<()> {
    let (agent, start) = (UserAgent::start(Endpoint::bind(CALLERS, "phone")?, ()), Instant::now());
    let (mut waiting, mut open) = ((0..phones).zip(nodes.iter().cycle()), BTreeMap::new());
    loop {
        agent.with(|endpoint, ()| {
            collect(endpoint, &mut open)?;
            for (number, node) in waiting.by_ref().take(CONCURRENT_REGISTERS - open.len()) {
                if number > 0 && number % 100_000 == 0 {
                    eprintln!("  {number} phones after {:.0?}", start.elapsed());
                }
                let user = format!("p{number}");
                let id = endpoint.open_registration(&user, &node.to_string(), PASSWORD, Flow::udp(*node));
                endpoint[id].user = Some(user);
                endpoint.request(id, "REGISTER", "", "");
                open.insert(id, Instant::now());
            }
            anyhow::Ok(())
        })?;
        if open.is_empty() {
            return Ok(());
        }
        agent.wait(RETRY_INTERVAL / 5, |endpoint, ()| open.keys().any(|id| status(endpoint, *id) == Some(200)));
    }
}

/// Removes the registered phones from `open`, which has the time at which each began, and lets rejected ones try again.
fn collect(endpoint: &mut Endpoint, open: &mut BTreeMap<DialogId, Instant>) -> Result<()> {
    let now = Instant::now();
    for (id, began) in open.clone() {
        match status(endpoint, id) {
            Some(200) => {
                endpoint.remove(id);
                open.remove(&id);
            }
            _ if now > began + REGISTER_TIMEOUT => {
                bail!("a phone has not registered in {REGISTER_TIMEOUT:?}: {:?}", endpoint[id])
            }
            Some(401 | 503) if now > endpoint[id].sent + RETRY_INTERVAL => endpoint.request(id, "REGISTER", "", ""),
            Some(401 | 503) | None => {}
            Some(_) => bail!("a phone cannot register: {:?}", endpoint[id]),
        }
    }
    Ok(())
}

fn status(endpoint: &Endpoint, id: DialogId) -> Option<u16> {
    endpoint[id].final_response()?.code
}
