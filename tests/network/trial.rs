//! One failure with calls of several peers: placing the calls, causing the failure, and judging what the parties saw.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tests::cdr::millionths;
use tests::network::{Call, CallState, Peer, Server, Transport, wait_formed};
use tests::process::{Process, holds_within, report, sleep_until};
use tests::timing::eventually;
use tests::{Cdr, Page};

use crate::outcome::{self, CallOutcome, MatrixCell};
use crate::sites::{AMS, BALANCE_MICROS, EXTERNAL_NUMBER, FRA, LON, PARTNERS, PeerKind, Sites};

/// For a call to be set up or cleared.
const SIGNALLING_TIMEOUT: Duration = Duration::from_secs(15);
/// For calls to recover or end, and for CDRs. It exceeds the media timeout and the retry interval of a PBX, both 60 s.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(75);
const SHORT_PARTITION: Duration = Duration::from_secs(3);
/// Longer than the 90 s for which an unreachable phone is awaited.
const LONG_PARTITION: Duration = Duration::from_secs(100);
/// The nodes' SIP ports, as an nft set.
pub(crate) const SIP_PORTS: &str = "{ 5060, 5061, 8080 }";
/// How long calls have audio before the failure.
const TALK_TIME: Duration = Duration::from_secs(2);
/// How long a restarted node stays down.
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// How much longer than its audio a call may be billed.
const BILLING_TOLERANCE: Duration = Duration::from_secs(4);

/// What happens to the site at [`LON`]: a column of the manual's table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    Drain,
    Restart,
    Kill,
    BlackHole,
    ShortPartition,
    LongPartition,
    LinkCut,
    UplinkLost,
    SipLost,
    MediaLost,
}

impl Failure {
    pub(crate) const ALL: [Self; 10] = [
        Self::Drain,
        Self::Restart,
        Self::Kill,
        Self::BlackHole,
        Self::ShortPartition,
        Self::LongPartition,
        Self::LinkCut,
        Self::UplinkLost,
        Self::SipLost,
        Self::MediaLost,
    ];

    pub(crate) const fn is_partition(self) -> bool {
        matches!(self, Self::ShortPartition | Self::LongPartition)
    }

    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Drain => "Drain",
            Self::Restart => "Restart",
            Self::Kill => "Crash",
            Self::BlackHole => "Site down",
            Self::ShortPartition => "Short partition",
            Self::LongPartition => "Long partition",
            Self::LinkCut => "Link cut",
            Self::UplinkLost => "Uplink lost",
            Self::SipLost => "SIP lost",
            Self::MediaLost => "Media lost",
        }
    }
}

/// The calls that each peer has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    /// Established from the peer through the failing site.
    Outgoing,
    /// The same, but it ends in the middle of a long partition.
    Brief,
    /// Established to the peer through the failing site.
    Incoming,
    /// Established to the peer through a healthy site: only its connection or NAT binding is at the failing one.
    IncomingElsewhere,
    /// From the peer; it rings when the failure begins.
    Ringing,
    /// From the peer, just after the failure has begun, if the site is still reachable.
    During,
    /// To the peer through a healthy site, once the other calls have recovered.
    After,
}

/// A call between a peer and the carrier.
struct Probe {
    kind: &'static PeerKind,
    role: Role,
    label: String,
    /// Set once the test has hung up.
    verdict: Option<(CallOutcome, String)>,
}

struct Trial<'run, 'lab> {
    sites: &'run mut Sites<'lab>,
    failure: Failure,
    kinds: &'run [&'static PeerKind],
    probes: Vec<Probe>,
    /// The `tandem cluster drain` command.
    drain: Option<Process>,
}

/// Causes a failure, watches the calls for at least `watch`, and returns with the cluster repaired.
pub(crate) fn run(
    sites: &mut Sites<'_>,
    failure: Failure,
    kinds: &[&'static PeerKind],
    watch: Duration,
) -> Vec<MatrixCell> {
    kinds.iter().for_each(|kind| sites.peer(kind).register());
    let mut trial = Trial { sites, failure, kinds, probes: Vec::new(), drain: None };
    for role in [Role::Outgoing, Role::Incoming, Role::IncomingElsewhere] {
        trial.place(role);
    }
    if failure == Failure::LongPartition {
        trial.place(Role::Brief);
    }
    let silent = |trial: &Trial<'_, '_>| trial.labels(|probe| !trial.has_audio(probe));
    assert!(
        eventually(SIGNALLING_TIMEOUT, || silent(&trial).is_empty()),
        "no audio before {failure:?}: {:?}",
        silent(&trial)
    );
    sleep_until(Instant::now() + TALK_TIME);
    trial.place(Role::Ringing);
    trial.wait_for(SIGNALLING_TIMEOUT, |trial, probe| !trial.sites.carrier.legs(&probe.label).is_empty());

    let began = Instant::now();
    trial.cause_failure();
    sleep_until((began + watch).max(Instant::now() + watch / 4));
    if failure == Failure::BlackHole {
        trial.end_undecided_calls();
    }
    trial.wait_for(RECOVERY_TIMEOUT, Trial::has_settled);
    if failure == Failure::SipLost {
        // Calls behind NAT stay at the site for their audio, and cannot be hung up until its SIP returns.
        trial.sites.network.heal();
    }
    if matches!(failure, Failure::Restart | Failure::SipLost) {
        trial.wait_for(RECOVERY_TIMEOUT, |trial, probe| trial.sites.peer(probe.kind).is_registered());
    }
    if failure.is_partition() {
        // Its peers' connections cannot be used until the fenced node has rejoined and reopened its links.
        wait_formed(&mut trial.sites.servers);
    }
    trial.place(Role::After);
    trial.wait_for(SIGNALLING_TIMEOUT, Trial::has_settled);
    if trial.drain.as_ref().is_some_and(|drain| drain.output().contains("it can be stopped")) {
        // If that is true, no call depends on the node any more.
        trial.sites.victim().kill();
        sleep_until(Instant::now() + watch / 4);
    }
    trial.hang_up(began, |role| role != Role::Brief);
    let stalled = trial.sites.servers[0].metric("tandem_stalled_seconds_total");
    if stalled >= 1.0 {
        report(&format!("{failure:?}: the machine is overloaded, a node got no CPU for {stalled:.0} s in total"));
    }
    trial.repair();
    trial.cells()
}

impl Trial<'_, '_> {
    fn place(&mut self, role: Role) {
        for kind in self.kinds {
            let label = format!("{:?}-{}-{role:?}", self.failure, kind.name);
            let (peer, carrier) = (self.sites.peer(kind), &self.sites.carrier);
            let call_peer = |site: Ipv4Addr| carrier.dial(&label, &kind.number(), site, Duration::ZERO);
            match role {
                Role::Outgoing | Role::Brief | Role::During => peer.dial(&label, EXTERNAL_NUMBER, LON, Duration::ZERO),
                Role::Ringing if kind.recovery.is_none() => {
                    peer.dial(&label, EXTERNAL_NUMBER, LON, Duration::from_secs(3))
                }
                Role::Ringing => continue,
                // A WebSocket client is offered DTLS-SRTP, which these peers lack. `tests/chaos` calls a real browser.
                _ if kind.transport == Transport::WebSocket => continue,
                Role::Incoming => call_peer(LON),
                Role::IncomingElsewhere | Role::After => call_peer(FRA),
            }
            self.probes.push(Probe { kind, role, label, verdict: None });
        }
    }

    fn cause_failure(&mut self) {
        let (network, began) = (self.sites.network, Instant::now());
        match self.failure {
            Failure::Drain => self.drain = Some(self.sites.servers[0].begin("drain", "tandem cluster drain lon-1")),
            Failure::Restart => {
                self.sites.victim().stop();
                sleep_until(Instant::now() + RESTART_DELAY);
                return self.sites.victim().start();
            }
            Failure::Kill => return self.sites.victim().kill(),
            Failure::BlackHole => return network.cut(&[LON], &[&[FRA, AMS], &PARTNERS[..]].concat()),
            Failure::UplinkLost => return network.cut(&[LON], &PARTNERS),
            Failure::SipLost => return network.cut_ports(LON, SIP_PORTS, &PARTNERS),
            Failure::MediaLost => return network.cut_ports(LON, &format!("!= {SIP_PORTS}"), &PARTNERS),
            Failure::ShortPartition | Failure::LongPartition => network.cut(&[LON], &[FRA, AMS]),
            Failure::LinkCut => network.cut(&[LON], &[FRA]),
        }
        // Before any node can have noticed.
        sleep_until(began + Duration::from_millis(300));
        self.place(Role::During);
        let lengths = [(Failure::ShortPartition, SHORT_PARTITION), (Failure::LongPartition, LONG_PARTITION)];
        if let Some((_, length)) = lengths.into_iter().find(|(failure, _)| *failure == self.failure) {
            sleep_until(began + length / 2);
            self.hang_up(began, |role| role == Role::Brief);
            sleep_until(began + length);
            network.heal();
        }
    }

    /// Does what the manual asks of an operator who knows that the site is dead. The other sites cannot tell that from
    /// a partition, so they leave alone the calls of peers that they do not reach.
    fn end_undecided_calls(&self) {
        let is_lost = |probe: &Probe| outcome::documented(probe.kind, self.failure) == CallOutcome::Lost;
        self.wait_for(RECOVERY_TIMEOUT, |trial, probe| is_lost(probe) || trial.has_settled(probe));
        let commands = Page::read("operate/lose-a-site.md").commands("Undecided calls");
        let survivor = &self.sites.servers[0];
        let listing = survivor.run(&commands[0]);
        for line in listing.lines().filter(|line| line.split_whitespace().any(|cell| cell == "undecided")) {
            let id = line.split_whitespace().next().expect("a call's line begins with its ID");
            survivor.run(&commands[1].replace("ID", id));
        }
    }

    /// Ends those of the selected calls that still have audio, some from each side, and judges them all.
    fn hang_up(&mut self, began: Instant, is_selected: fn(Role) -> bool) {
        let alive = self.labels(|probe| is_selected(probe.role) && self.has_audio(probe));
        for probe in self.probes.iter().filter(|probe| alive.contains(&probe.label)) {
            let by_peer = matches!(probe.role, Role::Incoming | Role::During);
            self.parties(probe)[usize::from(!by_peer)].hang_up(&probe.label);
        }
        self.wait_for(SIGNALLING_TIMEOUT, |trial, probe| {
            !alive.contains(&probe.label) || trial.open_legs(probe) == [false; 2]
        });
        for index in 0..self.probes.len() {
            let probe = &self.probes[index];
            if !is_selected(probe.role) {
                continue;
            }
            let legs = self.parties(probe).map(|party| party.legs(&probe.label));
            let silence = legs.iter().flatten().map(|leg| leg.silence(began)).max().unwrap_or_default();
            let was_alive = alive.contains(&probe.label);
            let outcome = match (was_alive, self.open_legs(probe)) {
                (true, [false, false]) => CallOutcome::Continues(silence),
                (false, [false, false]) if probe.role != Role::After => CallOutcome::Ends,
                (false, [_, true]) => CallOutcome::Broken,
                (true, _) | (false, [_, false]) => CallOutcome::Lost,
            };
            let [peer, carrier] = legs.map(|legs| legs.iter().map(|leg| leg.state).collect::<Vec<_>>());
            let audio = if was_alive { "had audio until the test hung up" } else { "had no audio" };
            let explanation = format!("{}: {audio}; peer {peer:?}, carrier {carrier:?}", probe.label);
            self.parties(probe).iter().for_each(|party| party.hang_up(&probe.label));
            self.probes[index].verdict = Some((outcome, explanation));
        }
    }

    fn repair(&mut self) {
        self.sites.network.heal();
        self.sites.victim().start();
        if let Some(mut drain) = self.drain.take() {
            assert!(drain.wait(RECOVERY_TIMEOUT).success(), "tandem cluster drain failed: {}", drain.output());
            self.sites.servers[0].run("tandem cluster undrain lon-1");
        }
        wait_formed(&mut self.sites.servers);
    }

    /// Waits for the CDRs, checks them and the balance, and groups the calls by peer.
    fn cells(&self) -> Vec<MatrixCell> {
        let (servers, mut rows) = (&self.sites.servers, Vec::new());
        let open = ["tandem_calls_active", "tandem_cdr_undecided", "tandem_cdr_pending"];
        let is_idle = |server: &Server<'_>| open.iter().all(|metric| server.metric(metric) == 0.0);
        let is_balanced = holds_within(RECOVERY_TIMEOUT, || {
            let is_idle = servers.iter().all(is_idle);
            rows = servers.iter().flat_map(Server::cdrs).filter(|row| row.last).collect();
            let charges = rows.iter().filter(|row| !row.sell_amount.is_empty()).map(|row| millionths(&row.sell_amount));
            let balance = servers[0].api("accounts")["accounts"][0]["balance"].as_str().map(millionths);
            is_idle && balance == Some(BALANCE_MICROS - charges.sum::<i64>())
        });
        let cell = |kind: &&'static PeerKind| {
            let probes = self.probes.iter().filter(|probe| probe.kind.name == kind.name);
            let judge = |probe: &Probe| probe.verdict.clone().into_iter().chain(self.wrong_cdr(probe, &rows));
            let mut calls: Vec<_> = probes.flat_map(judge).collect();
            if !is_balanced {
                calls.push((
                    CallOutcome::Broken,
                    "a call is still open, or the balance differs from the CDRs".to_owned(),
                ));
            }
            MatrixCell { kind, failure: self.failure, calls }
        };
        self.kinds.iter().map(cell).collect()
    }

    /// An answered call has one final CDR and any other at most one; no call is billed beyond its audio, and a
    /// partition shortens none.
    fn wrong_cdr(&self, probe: &Probe, rows: &[Cdr]) -> Option<(CallOutcome, String)> {
        let legs: Vec<Call> = self.parties(probe).iter().flat_map(|party| party.legs(&probe.label)).collect();
        let own: Vec<&Cdr> =
            rows.iter().filter(|row| legs.iter().any(|leg| leg.call_id == row.ingress_call_id)).collect();
        let answered = legs.iter().filter_map(|leg| leg.answered).min();
        let last_audio = legs.iter().filter_map(|leg| leg.audio.last()).max();
        let talked = answered.zip(last_audio).map(|(answered, last)| *last - answered).unwrap_or_default();
        // The test itself delays the end of a call whose BYE got lost.
        let is_lost = probe.verdict.as_ref().is_some_and(|(outcome, _)| *outcome == CallOutcome::Lost);
        let slack = if is_lost && legs.iter().all(|leg| leg.state == CallState::HungUp) {
            SIGNALLING_TIMEOUT
        } else {
            Duration::ZERO
        };
        let least = if self.failure.is_partition() { talked.saturating_sub(BILLING_TOLERANCE) } else { Duration::ZERO };
        let is_right = match own[..] {
            [] => answered.is_none(),
            [row] => (least..=talked + slack + BILLING_TOLERANCE)
                .contains(&Duration::from_millis(row.duration_ms.unwrap_or(0))),
            _ => false,
        };
        let own: Vec<_> = own.iter().map(|row| (&row.id, &row.node, &row.reason, row.duration_ms)).collect();
        (!is_right)
            .then(|| (CallOutcome::Broken, format!("{}: {talked:.1?} of audio, final CDRs {own:?}", probe.label)))
    }

    /// Whether a call has audio again or has ended. A peer that is out of reach cannot learn that its call has ended.
    fn has_settled(&self, probe: &Probe) -> bool {
        let [at_peer, at_carrier] = self.open_legs(probe);
        self.has_audio(probe)
            || (!at_carrier && (!at_peer || outcome::documented(probe.kind, self.failure) == CallOutcome::Lost))
    }

    fn has_audio(&self, probe: &Probe) -> bool {
        self.parties(probe).iter().all(|party| party.hears(&probe.label))
    }

    /// Whether the peer and the carrier each have a leg of the call that rings or is up.
    fn open_legs(&self, probe: &Probe) -> [bool; 2] {
        let is_open = |leg: &Call| matches!(leg.state, CallState::Ringing | CallState::Up);
        self.parties(probe).map(|party| party.legs(&probe.label).iter().any(is_open))
    }

    fn parties(&self, probe: &Probe) -> [&Peer; 2] {
        [self.sites.peer(probe.kind), &self.sites.carrier]
    }

    fn labels(&self, select: impl Fn(&Probe) -> bool) -> Vec<String> {
        self.probes.iter().filter(|probe| select(probe)).map(|probe| probe.label.clone()).collect()
    }

    /// Waits until a condition holds for every call. Calls for which it does not are found by the verdict.
    fn wait_for(&self, limit: Duration, holds: impl Fn(&Self, &Probe) -> bool) {
        holds_within(limit, || self.probes.iter().all(|probe| holds(self, probe)));
    }
}
