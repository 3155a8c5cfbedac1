//! Many registrations: the time to accept them, and their memory and disk space.
//!
//! Each phone answers a digest challenge. All share the address of a trunk, whose rate limit is high, and none is behind
//! NAT. A fixed number of phones register at a time, so the result is the rate that the cluster sustains.

use anyhow::{Context, Result, ensure};
use md5::{Digest, Md5};
use std::collections::HashMap;
use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use super::cluster::{CALLERS, Cluster, Member};
use super::{figure, holds_within};
use crate::Options;
use crate::figure::{Figure, Limit};

const PASSWORD: &str = "bench-secret";
/// The phones that register at a time. Their responses fit in a socket buffer of the default size.
const WINDOW: usize = 100;
/// The retransmission interval (T1 of RFC 3261 §17.1.2.2).
const T1: Duration = Duration::from_millis(500);
/// How long a phone may take to register, and the cluster to replicate all registrations.
const TIMEOUT: Duration = Duration::from_secs(32);
/// Until the actors of the last registrations have stopped and their rows are on disk.
const QUIET: Duration = Duration::from_secs(10);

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
    ensure!(holds_within(TIMEOUT, is_complete), "the nodes do not report {phones} replicated registrations");
    std::thread::sleep(QUIET);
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

/// A phone that is registering.
struct Phone {
    number: u64,
    node: SocketAddr,
    cseq: u64,
    authorization: String,
    began: Instant,
    sent: Instant,
}

impl Phone {
    fn send(&mut self, socket: &UdpSocket) -> Result<()> {
        let Self { number, node, cseq, authorization, .. } = self;
        let request = format!(
            "REGISTER sip:{node} SIP/2.0\r\nVia: SIP/2.0/UDP {CALLERS};branch=z9hG4bK{number}x{cseq}\r\n\
             Max-Forwards: 70\r\nFrom: <sip:p{number}@{node}>;tag=1\r\nTo: <sip:p{number}@{node}>\r\n\
             Call-ID: {number}\r\nCSeq: {cseq} REGISTER\r\nContact: <sip:p{number}@{CALLERS}>\r\n\
             {authorization}Content-Length: 0\r\n\r\n"
        );
        socket.send_to(request.as_bytes(), *node)?;
        self.sent = Instant::now();
        Ok(())
    }

    /// Answers a digest challenge (RFC 2617 §3.2.2).
    fn authorize(&mut self, challenge: &str) -> Option<()> {
        let quoted = |name| challenge.split_once(name)?.1.split('"').next();
        let (realm, nonce) = (quoted("realm=\"")?, quoted("nonce=\"")?);
        let hash = |text: String| format!("{:032x}", u128::from_be_bytes(Md5::digest(text).into()));
        let (user, uri) = (format!("p{}", self.number), format!("sip:{}", self.node));
        let (ha1, ha2) = (hash(format!("{user}:{realm}:{PASSWORD}")), hash(format!("REGISTER:{uri}")));
        let response = hash(format!("{ha1}:{nonce}:00000001:{user}:auth:{ha2}"));
        self.authorization = format!(
            "Authorization: Digest username=\"{user}\", realm=\"{realm}\", nonce=\"{nonce}\", uri=\"{uri}\", \
             response=\"{response}\", qop=auth, nc=00000001, cnonce=\"{user}\"\r\n"
        );
        Some(())
    }
}

/// Registers all phones, spread evenly over the nodes.
fn register(nodes: &[SocketAddr], phones: u64) -> Result<()> {
    let socket = UdpSocket::bind(CALLERS)?;
    socket.set_read_timeout(Some(T1 / 5))?;
    let (mut waiting, mut open) = ((0..phones).zip(nodes.iter().cycle()), HashMap::new());
    let (mut buffer, start, mut checked) = ([0; 2048], Instant::now(), Instant::now());
    loop {
        for (number, &node) in waiting.by_ref().take(WINDOW - open.len()) {
            if number > 0 && number % 100_000 == 0 {
                eprintln!("  {number} phones after {:.0?}", start.elapsed());
            }
            let now = Instant::now();
            let phone = Phone { number, node, cseq: 1, authorization: String::new(), began: now, sent: now };
            open.entry(number).or_insert(phone).send(&socket)?;
        }
        if open.is_empty() {
            return Ok(());
        }
        if let Ok(length) = socket.recv(&mut buffer) {
            receive(&socket, &mut open, std::str::from_utf8(&buffer[..length])?)?;
        }
        if checked.elapsed() > T1 / 5 {
            checked = Instant::now();
            for phone in open.values_mut().filter(|phone| phone.sent.elapsed() > T1) {
                ensure!(phone.began.elapsed() < TIMEOUT, "phone {} has not registered in {TIMEOUT:?}", phone.number);
                phone.send(&socket)?;
            }
        }
    }
}

fn receive(socket: &UdpSocket, open: &mut HashMap<u64, Phone>, response: &str) -> Result<()> {
    let number = |after| response.split_once(after)?.1.split([' ', '\r']).next()?.parse::<u64>().ok();
    let phone = number("Call-ID: ").and_then(|number| open.get_mut(&number));
    let Some(phone) = phone.filter(|phone| number("CSeq: ") == Some(phone.cseq)) else { return Ok(()) };
    phone.cseq += 1;
    match number("SIP/2.0 ") {
        Some(200) => {
            let registered = phone.number;
            open.remove(&registered);
        }
        Some(401) => {
            phone.authorize(response).with_context(|| format!("no digest challenge in: {response}"))?;
            phone.send(socket)?;
        }
        // The phone starts again when its timer expires.
        Some(503) => phone.authorization.clear(),
        _ => anyhow::bail!("a phone cannot register: {response}"),
    }
    Ok(())
}
