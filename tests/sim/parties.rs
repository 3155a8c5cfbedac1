//! Checks calls from the parties' side: a party that believes its call to be up has audio, or soon gets a BYE.
//!
//! No RTP is sent in the simulation. A party hears another if that one sends to a relay session which sends to it, and
//! the node reaches both. It has audio if that holds in both directions, if need be through two sessions. A session
//! that receives nothing gets its media timeout here.

use crate::call_log::{PlacedCall, Silence};
use crate::fleet::Fleet;
use crate::network::Network;
use crate::office::{self, Desk};
use crate::partners::{CARRIER, OFFICE, PBX, THIEF};
use crate::run::partner;
use relay::{NullSession, SessionId};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// How long a party may be without audio and BYE on a healthy network: after a takeover a phone behind NAT is
/// given 90 s to register again.
pub(crate) const MAX_STRANDED_TIME: Duration = Duration::from_secs(100);
/// What the thief calls.
pub(crate) const PREMIUM_NUMBER: &str = "8821300000";

/// Shorter than on a real node, so that partitions outlast it.
const MEDIA_TIMEOUT: Duration = Duration::from_secs(15);
/// When a party hangs up by itself whose call died with its node.
const PARTY_HANGUP_DELAY: Duration = Duration::from_secs(8);
/// An SDP may arrive this long after its sender has died.
const MAX_SDP_DELAY: Duration = Duration::from_millis(100);

/// A caller or callee that has a confirmed dialog.
#[derive(Clone)]
pub(crate) struct Party {
    pub(crate) call_id: String,
    /// The serial number of its [`PlacedCall`].
    pub(crate) serial: Option<u64>,
    pub(crate) kind: PartyRole,
    /// When its dialog was confirmed.
    pub(crate) connected: Duration,
    /// Where it sends its audio.
    pub(crate) target: SocketAddr,
    /// Everywhere that it has sent audio to. A NAT admits audio only from there.
    pub(crate) targets: BTreeSet<SocketAddr>,
    /// The node that it sent to when it last had audio.
    pub(crate) relay: IpAddr,
    /// When it last received a new media address.
    pub(crate) signalled: Duration,
    /// When it last had audio, or was connected.
    pub(crate) heard: Duration,
    /// For how long it had none before that.
    pub(crate) silence: Duration,
    /// Makes its user agent hang up.
    pub(crate) gives_up: bool,
    /// It stays with one node, whose keep-alives have been lost for so long that its NAT admits no BYE.
    pub(crate) has_lost_flow: bool,
    /// The Call-ID of the party that it last heard.
    pub(crate) peer: Option<String>,
    /// When its INVITE was sent.
    pub(crate) invited: Duration,
}

impl fmt::Debug for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { call_id, kind, target, signalled, heard, .. } = self;
        write!(f, "{kind:?} of {call_id}, sending to {target} since {signalled:?}, last audio at {heard:?}")
    }
}

/// The role of a party.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PartyRole {
    /// Hangs up after a few seconds.
    Caller,
    /// A caller on a trunk that stays on the line throughout a scenario.
    LongCaller,
    /// The same, from a phone behind NAT.
    NatCaller,
    /// A phone behind NAT that hangs up after a few seconds.
    ShortNatCaller,
    /// Calls a premium number, and never hangs up.
    Thief,
    Callee,
}

impl PartyRole {
    pub(crate) const fn stays_on_the_line(self) -> bool {
        matches!(self, Self::LongCaller | Self::NatCaller)
    }

    pub(crate) const fn is_behind_nat(self) -> bool {
        matches!(self, Self::NatCaller | Self::ShortNatCaller)
    }

    const fn address(self) -> &'static str {
        match self {
            Self::Caller | Self::LongCaller => PBX,
            Self::NatCaller | Self::ShortNatCaller => OFFICE,
            Self::Thief => THIEF,
            Self::Callee => CARRIER,
        }
    }
}

/// The parties' own view of their calls. Their user agents keep it current.
#[derive(Default)]
pub(crate) struct Dialogs {
    /// The parties that believe their call to be up, by RTP port.
    pub(crate) up: RefCell<BTreeMap<u16, Party>>,
    /// The parties whose call has ended, and when, by Call-ID.
    pub(crate) ended: RefCell<BTreeMap<String, (Party, Duration)>>,
    /// All calls but the thief's, by serial number.
    pub(crate) placed: RefCell<BTreeMap<u64, PlacedCall>>,
}

impl Dialogs {
    /// Records the time since a caller last had audio.
    pub(crate) fn note_silence(&self, party: &Party, until: Duration, is_final: bool) {
        let mut calls = self.placed.borrow_mut();
        if party.kind != PartyRole::Callee
            && let Some(call) = party.serial.and_then(|serial| calls.get_mut(&serial))
        {
            call.silences.push(Silence { period: party.heard..until.max(party.heard), relay: party.relay, is_final });
        }
    }
}

pub(crate) type SharedDialogs = Rc<Dialogs>;

/// See the module.
#[derive(Default)]
pub(crate) struct PartyChecker {
    pub(crate) talking: SharedDialogs,
    /// Those that had audio at the last look, and the Call-ID of its sender.
    hearing: BTreeMap<u16, String>,
    /// The times at which a node missed a partner, but no other node.
    pub(crate) uplink_outages: BTreeSet<(IpAddr, Duration)>,
    /// When each relay session last got a packet, and how often it has timed out since.
    sessions: BTreeMap<(IpAddr, SessionId), (Duration, u32)>,
    /// When each side last sent to a relay address that serves the caller with this port.
    last_packets: BTreeMap<(SocketAddr, Option<u16>), [Option<Duration>; 2]>,
    /// When each node last died.
    deaths: BTreeMap<IpAddr, Duration>,
    /// When the network was last impaired.
    impaired: Duration,
    /// The time of the previous look.
    looked: Duration,
    /// The periods in which the network was impaired or a node was down.
    troubles: Vec<Range<Duration>>,
}

impl PartyChecker {
    /// The process of a node has ended.
    pub(crate) fn note_death(&mut self, node: IpAddr, now: Duration) {
        self.deaths.insert(node, now);
    }

    /// The network was impaired or a node was down during this step.
    pub(crate) fn note_trouble(&mut self, step: Range<Duration>) {
        match self.troubles.last_mut() {
            Some(last) if last.end == step.start => last.end = step.end,
            _ => self.troubles.push(step),
        }
    }

    /// For how much of `period` there was trouble.
    pub(crate) fn trouble_within(&self, period: Range<Duration>) -> Duration {
        self.troubles.iter().map(|it| it.end.min(period.end).saturating_sub(it.start.max(period.start))).sum()
    }

    /// Looks at all parties at one moment.
    pub(crate) fn look(&mut self, fleet: &Fleet, network: &Network, desks: &[Desk], now: Duration) -> Vec<String> {
        if network.is_impaired() {
            self.impaired = now;
        }
        for (place, seat) in fleet.seats.iter().enumerate() {
            if !network.has_uplink(place) {
                self.uplink_outages.extend((!network.is_partitioned(place)).then_some((seat.node.ip(), now)));
            }
        }
        self.pass_audio(fleet, network, now);
        let mut faults = Vec::new();
        for (port, party) in self.talking.up.borrow_mut().iter_mut() {
            if let Some(peer) = self.hearing.get(port) {
                party.silence += self.looked.saturating_sub(party.heard);
                if party.heard < self.looked {
                    self.talking.note_silence(party, self.looked, false);
                }
                party.heard = now;
                party.peer = Some(peer.clone());
                party.relay = party.target.ip();
            }
            let silence = now.saturating_sub(party.heard.max(self.impaired));
            // A call can die with its node: its backup failed too, or only that node could pass the party's NAT.
            let has_lost_node = self.deaths.get(&party.target.ip()).is_some_and(|died| {
                *died + MAX_SDP_DELAY >= party.peer.as_ref().map_or(party.invited, |_| party.signalled)
            });
            if party.kind.is_behind_nat() && party.heard < self.impaired {
                let desk = party.serial.and_then(|serial| self.talking.placed.borrow().get(&serial)?.plan.desk);
                party.has_lost_flow |= desk.is_some_and(|desk| {
                    !office::fails_over(desk) && !desks[desk].nat.borrow().is_open(party.target.ip(), now)
                });
            }
            if has_lost_node || party.has_lost_flow {
                party.gives_up = silence > PARTY_HANGUP_DELAY;
            } else if silence > MAX_STRANDED_TIME {
                faults.push(format!("neither audio nor a BYE for {MAX_STRANDED_TIME:?}: {party:?}"));
            }
        }
        self.looked = now;
        faults.truncate(3);
        faults
    }

    fn pass_audio(&mut self, fleet: &Fleet, network: &Network, now: Duration) {
        let (talking, before) = (self.talking.up.borrow(), std::mem::take(&mut self.sessions));
        // The port of each party that gets packets, and that of their sender.
        let mut one_way = BTreeMap::new();
        for (seat, running) in fleet.up() {
            let reaches = |party: &Party| network.reaches(fleet.place(&seat.node.name), partner(party.kind.address()));
            for NullSession { id, local, remote_ports, awaits_quiet } in running.parts.relay.still_sessions() {
                let sends = |port: &u16, side: usize| {
                    talking.get(port).is_some_and(|it| it.target == local[side] && reaches(it))
                };
                let senders = [0, 1].map(|side| remote_ports[side].filter(|port| sends(port, side)));
                for (side, other_side) in [(0, 1), (1, 0)] {
                    let admits = |it: &Party| !it.kind.is_behind_nat() || it.targets.contains(&local[other_side]);
                    if let Some(sender) = senders[side]
                        && let Some(receiver) = remote_ports[other_side]
                        && talking.get(&receiver).is_some_and(|it| reaches(it) && admits(it))
                    {
                        one_way.insert(receiver, sender);
                    }
                }
                let key = (seat.node.ip(), id);
                let (heard, mut timeouts) =
                    before.get(&key).copied().filter(|_| senders == [None, None]).unwrap_or((now, 0));
                if now >= heard + MEDIA_TIMEOUT * (timeouts + 1) {
                    running.emit_media_event(id, relay::SessionEvent::Silence { quiet: now - heard });
                    timeouts += 1;
                }
                self.sessions.insert(key, (heard, timeouts));
                let last = self.last_packets.entry((local[0], remote_ports[0])).or_default();
                // A party sends from its answer on, which may be between two looks.
                let first = |side: usize| {
                    talking.get(&remote_ports[side]?).filter(|it| it.target == local[side]).map(|it| it.signalled)
                };
                *last = [0, 1].map(|side| senders[side].map(|_| now).or(last[side].max(first(side))));
                if awaits_quiet {
                    running.emit_media_event(id, relay::SessionEvent::Quiet(last.map(|last| Some(now - last?))));
                }
            }
        }
        self.hearing.clear();
        for (receiver, sender) in &one_way {
            if one_way.get(sender) == Some(receiver) {
                self.hearing.insert(*receiver, talking[sender].call_id.clone());
            }
        }
    }

    /// Whether every party whose call is up has had audio since then.
    pub(crate) fn have_audio(&self, since: Duration) -> bool {
        self.talking.up.borrow().values().all(|party| party.heard >= since)
    }

    /// A fault unless `count` callers of this kind have audio.
    pub(crate) fn expect(&self, kind: PartyRole, count: usize) -> Option<String> {
        let talking = self.talking.up.borrow();
        let of_kind = || talking.iter().filter(|(_, party)| party.kind == kind);
        let silent: Vec<_> = of_kind().filter(|(port, _)| !self.hearing.contains_key(port)).collect();
        let hearing = of_kind().count() - silent.len();
        (hearing < count).then(|| format!("{hearing} of {count} calls ({kind:?}) have audio; silent: {silent:?}"))
    }
}
