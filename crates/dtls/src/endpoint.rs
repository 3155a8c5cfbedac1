//! One port of ours towards one party: ICE and the handshake as one machine.

use crate::agent::Agent;
use crate::association::{Association, MAX_DATAGRAM};
use crate::hello::{self, is_hello};
use crate::step::Step;
use crate::{Failure, Identity, Keys, Terms, is_dtls, is_stun};
use clock::Instant;
use std::collections::VecDeque;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// So long a party may take from the moment it has our description until there are keys.
pub const SETUP_TIME: Duration = Duration::from_secs(15);
/// Whoever closes its connection is about to hang up, by SIP and so perhaps later.
const FAREWELL: Duration = Duration::from_secs(5);
/// So many are heard at once where nobody knows yet which of them is the party.
const MAX_TALKS: usize = 4;
/// After a handshake that came to nothing we do not open the next one at once.
const PAUSE: Duration = Duration::from_secs(1);
/// So many handshakes can be begun with a port at once, and one more after each [`EACH`].
const AT_ONCE: u32 = 4;
const EACH: Duration = Duration::from_millis(250);

/// What an [`Endpoint`] wants done, in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Send this datagram from the port.
    Send {
        /// Where to.
        to: SocketAddr,
        /// At most 1,200 bytes.
        bytes: Vec<u8>,
    },
    /// The party wants its audio here from now on (RFC 8445 §8.1.1).
    Selected(SocketAddr),
    /// The handshake is done. After one that was repeated, these replace the former.
    Keys(Keys),
    /// A party whose keys another node has made begins once more. It knows the certificate of that node: it has to be told ours, and until
    /// then nothing comes of it.
    Renews,
    /// There will be no keys, or nobody to use them. Nothing comes after it, until the terms change.
    Failed(Failure),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The party may not know yet where we are: it rings.
    Early,
    /// It has to be done by then.
    Due(Instant),
    /// There have been keys since then.
    Secured(Instant),
    Failed,
}

/// A handshake with somebody who may be the party.
struct Talk {
    /// Where he is; with ICE that one says it.
    with: SocketAddr,
    /// What his first words are known by, where he has begun.
    begun: Option<[u8; 32]>,
    association: Association,
}

/// How many handshakes may be begun. Each costs us a pair of keys on a thread that carries the audio of others, and its first words prove
/// nothing. Whoever comes too soon says them again after a second or less.
#[derive(Default)]
struct Allowance {
    /// By when all that were begun are paid for.
    paid: Instant,
}

impl Allowance {
    fn take(&mut self, now: Instant) -> bool {
        let paid = self.paid.max(now);
        let is_free = paid.since(now) <= EACH * (AT_ONCE - 1);
        if is_free {
            self.paid = paid + EACH;
        }
        is_free
    }
}

/// A port that gets its keys by a handshake, and its party's address by ICE if both do ICE.
pub struct Endpoint {
    identity: Arc<Identity>,
    terms: Terms,
    /// Where the description says that the party is.
    remote: Option<SocketAddr>,
    /// The host from which its SIP comes.
    host: Option<IpAddr>,
    /// Of the party's hosts, and of all others together, who so take nothing from it.
    allowances: [Allowance; 2],
    agent: Option<Agent>,
    /// Without ICE anybody can send to the port, so each has a handshake of his own until one has shown the right certificate. None is there
    /// after a takeover, when another node has made it.
    talks: Vec<Talk>,
    /// Another node has made the keys, with a certificate of its own.
    is_foreign: bool,
    /// The party has sent something of a handshake.
    was_begun: bool,
    /// What a handshake has come to that may not have been the party's.
    refusal: Option<Failure>,
    /// When we open the next one.
    pause: Option<Instant>,
    stage: Stage,
    /// When a party that has closed its connection should have hung up.
    farewell: Option<Instant>,
    /// When authenticated SRTP or SRTCP last came.
    last_media: Option<Instant>,
    /// A handshake is due only because the roles have changed; the peer's certificate is the same.
    is_role_change: bool,
    output: VecDeque<Output>,
}

impl Endpoint {
    /// A port whose party is not yet known to have our description: see [`Self::expect`]. `remote` is the address in the party's; with ICE
    /// it is not used.
    #[must_use]
    pub fn new(identity: &Arc<Identity>, terms: &Terms, remote: Option<SocketAddr>) -> Self {
        Self::with(identity, terms, remote, Stage::Early)
    }

    /// A port that goes on where another node has stopped: the keys are known, and only ICE is left to do.
    #[must_use]
    pub fn resumed(now: Instant, identity: &Arc<Identity>, terms: &Terms, remote: Option<SocketAddr>) -> Self {
        Self { is_foreign: true, ..Self::with(identity, terms, remote, Stage::Secured(now)) }
    }

    /// Whether the party knows the certificate of another node, which has made the keys.
    #[must_use]
    pub const fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    fn with(identity: &Arc<Identity>, terms: &Terms, remote: Option<SocketAddr>, stage: Stage) -> Self {
        Self {
            identity: Arc::clone(identity),
            terms: terms.clone(),
            remote,
            host: None,
            allowances: Default::default(),
            agent: terms.ice.as_ref().map(Agent::new),
            talks: Vec::new(),
            is_foreign: false,
            was_begun: false,
            refusal: None,
            pause: None,
            stage,
            farewell: None,
            last_media: None,
            is_role_change: false,
            output: VecDeque::new(),
        }
    }

    /// The party has our description by now: its silence counts from here on, and where we open the handshake we may.
    pub fn expect(&mut self, now: Instant) {
        if self.stage == Stage::Early {
            self.stage = Stage::Due(now + SETUP_TIME);
            self.open(now);
        }
    }

    /// The host from which the party's SIP comes, if that is known: strangers who begin handshakes do not keep it waiting.
    pub const fn locate(&mut self, host: Option<IpAddr>) {
        self.host = host;
    }

    /// Sets when authenticated SRTP or SRTCP last came from the party. Call it before [`Self::handle_timeout`].
    pub const fn note_media(&mut self, last: Option<Instant>) {
        self.last_media = last;
    }

    /// The same as [`Self::expect`], and it offers only DTLS 1.3.
    #[cfg(test)]
    pub(crate) fn expect_as_browser(&mut self, now: Instant) {
        if let (Stage::Early, Some(with)) = (self.stage, self.remote) {
            self.stage = Stage::Due(now + SETUP_TIME);
            let modern = crate::modern::Modern::new(now, &self.identity, &self.terms);
            self.talks.push(Talk { with, begun: None, association: Association::Modern(Box::new(modern)) });
            self.drive(now, 0, None);
        }
    }

    /// Takes what a further description says; where that names no address, the party is where it was. Other credentials restart ICE, during which
    /// all goes on (RFC 8445 §9); another certificate or role asks for a new handshake, until whose end the former keys hold (RFC 8842 §4). So does
    /// another address, while we have opened one that is not done.
    pub fn update(&mut self, now: Instant, terms: &Terms, remote: Option<SocketAddr>) {
        let is_sought = self.terms.active && self.agent.is_none() && matches!(self.stage, Stage::Due(_));
        let is_elsewhere = remote.is_some() && self.remote != remote;
        self.remote = remote.or(self.remote);
        if self.terms.ice != terms.ice {
            match (&mut self.agent, &terms.ice) {
                (Some(agent), Some(credentials)) => agent.restart(credentials),
                (agent, credentials) => *agent = credentials.as_ref().map(Agent::new),
            }
        }
        let is_other_party = self.terms.theirs != terms.theirs || self.terms.active != terms.active;
        if is_other_party {
            let has_keys = self.is_role_change || matches!(self.stage, Stage::Secured(_));
            self.is_role_change = has_keys && self.terms.theirs == terms.theirs;
        }
        self.terms = terms.clone();
        if is_other_party || (is_sought && is_elsewhere) {
            self.talks.clear();
            (self.is_foreign, self.was_begun) = (false, false);
            (self.farewell, self.refusal, self.pause) = (None, None, None);
            if self.stage != Stage::Early {
                self.stage = Stage::Due(now + SETUP_TIME);
            }
            self.open(now);
        }
    }

    /// The host that the description names is found.
    pub fn find(&mut self, now: Instant, remote: SocketAddr) {
        let terms = self.terms.clone();
        self.update(now, &terms, Some(remote));
    }

    /// Keys of another node are given up for others: the party has been told our certificate by now. Its address stays as ICE has found it.
    pub fn renew(&mut self, now: Instant, terms: &Terms, remote: Option<SocketAddr>) {
        self.update(now, terms, remote);
        if std::mem::take(&mut self.is_foreign) {
            self.talks.clear();
            (self.was_begun, self.refusal, self.pause, self.farewell) = (false, None, None, None);
            self.stage = Stage::Due(now + SETUP_TIME);
            self.open(now);
        }
    }

    /// Takes a datagram that [`crate::takes`]. Whatever is in it, the worst that it can do is end the handshake with whoever has sent it.
    pub fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        if self.stage == Stage::Failed || datagram.len() > MAX_DATAGRAM {
            return;
        }
        // Both parsers are of others, and thousands of calls share the thread.
        let taken = catch_unwind(AssertUnwindSafe(|| {
            if is_stun(datagram) {
                self.check(now, from, datagram);
            } else if is_dtls(datagram) {
                self.shake(now, from, datagram);
            }
        }));
        if taken.is_err() && is_dtls(datagram) {
            self.lose(now, from, Failure::Refused("failed to parse the peer's DTLS data".to_owned()));
        }
    }

    /// Does what is due by `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.farewell.is_some_and(|at| at <= now) {
            return self.fail(Failure::Closed);
        }
        match self.stage {
            // Some peers change `a=setup` in a re-INVITE and keep their association. Their media shows that.
            Stage::Due(at) if at <= now && self.is_role_change && self.has_recent_media(now) => {
                self.stage = Stage::Secured(now);
                self.talks.clear();
            }
            Stage::Due(at) if at <= now => return self.fail(self.missing()),
            Stage::Secured(since) if self.expires(since).is_some_and(|at| at <= now) => {
                return self.fail(Failure::Gone);
            }
            Stage::Early | Stage::Due(_) | Stage::Secured(_) | Stage::Failed => {}
        }
        for at in (0..self.talks.len()).rev() {
            if self.talks.get(at).and_then(|talk| talk.association.timer()).is_some_and(|due| due <= now) {
                self.drive(now, at, None);
            }
        }
        self.open(now);
    }

    /// When [`Self::handle_timeout`] is due. It changes with everything that is handled.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let stage = match self.stage {
            Stage::Failed => return None,
            Stage::Early => None,
            Stage::Due(at) => Some(at),
            Stage::Secured(since) => self.expires(since),
        };
        let retries = self.talks.iter().filter_map(|talk| talk.association.timer());
        let opens = self.pause.filter(|_| self.opens());
        retries.chain([stage, opens, self.farewell].into_iter().flatten()).min()
    }

    /// The next thing to do, until there is none.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.output.pop_front()
    }

    /// When a peer with ICE, which has had keys `since` then, counts as gone.
    fn expires(&self, since: Instant) -> Option<Instant> {
        let since = self.last_media.map_or(since, |last| last.max(since));
        self.agent.as_ref().map(|agent| agent.expires(since))
    }

    /// Whether media came while the handshake that is due `now` was awaited.
    fn has_recent_media(&self, now: Instant) -> bool {
        self.last_media.is_some_and(|last| now.since(last) < SETUP_TIME)
    }

    fn check(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let Some(agent) = &mut self.agent else { return };
        let Some((answer, chosen)) = agent.handle(now, from, datagram) else { return };
        self.output.push_back(Output::Send { to: from, bytes: answer });
        self.output.extend(chosen.map(Output::Selected));
        self.open(now);
    }

    /// Whether a handshake is ours to open.
    fn opens(&self) -> bool {
        self.terms.active && self.talks.is_empty() && matches!(self.stage, Stage::Due(_))
    }

    /// Opens it, if there is somebody to open it with.
    fn open(&mut self, now: Instant) {
        if self.opens()
            && self.pause.is_none_or(|until| until <= now)
            && let Some(to) = self.address()
        {
            self.meet(now, to, None);
            self.drive(now, 0, None);
        }
    }

    fn shake(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        // Who has no password has no say.
        if self.agent.as_ref().is_some_and(|agent| !agent.knows(from)) {
            return;
        }
        // A party that we have asked may answer from another port.
        let is_its = |talk: &Talk| {
            self.agent.is_some() || talk.with == from || (self.terms.active && talk.with.ip() == from.ip())
        };
        let known = self.talks.iter().position(is_its);
        let begins = match known {
            Some(at) => self.begins_anew(at, datagram),
            None if self.terms.active || !is_hello(datagram) => return,
            // Whoever has keys may begin once more, as from another address, or with another node (RFC 5763 §6.6).
            None if matches!(self.stage, Stage::Secured(_)) && !self.expects(from) => return,
            None => true,
        };
        if begins && !self.allowances[usize::from(!self.expects(from))].take(now) {
            return;
        }
        if self.is_foreign {
            return self.output.push_back(Output::Renews);
        }
        let at = match known {
            Some(at) if !begins => at,
            former => {
                if let Some(at) = former {
                    self.talks.remove(at);
                }
                self.meet(now, from, Some(datagram))
            }
        };
        self.was_begun = true;
        self.drive(now, at, Some(datagram));
    }

    /// Whether a party that opens gives up what was said, or its keys, and begins once more; or what came before was of somebody else.
    fn begins_anew(&self, at: usize, datagram: &[u8]) -> bool {
        let begun = hello::random(datagram).filter(|_| !self.terms.active);
        begun.is_some() && self.talks.get(at).is_some_and(|talk| talk.begun.is_some() && talk.begun != begun)
    }

    /// Whether somebody is where the party should be.
    fn expects(&self, from: SocketAddr) -> bool {
        let hosts = [self.remote.map(|remote| remote.ip()), self.host];
        self.agent.is_some() || hosts.contains(&Some(from.ip()))
    }

    /// A handshake with somebody, who may have begun it; answers its place.
    fn meet(&mut self, now: Instant, with: SocketAddr, begun: Option<&[u8]>) -> usize {
        if self.talks.len() == MAX_TALKS {
            let is_stranger = |talk: &Talk| !self.expects(talk.with);
            let first = self.talks.iter().position(is_stranger).unwrap_or(0);
            self.talks.remove(first);
        }
        let association = Association::new(now, &self.identity, &self.terms, begun);
        self.talks.push(Talk { with, begun: begun.and_then(hello::random), association });
        self.talks.len() - 1
    }

    fn drive(&mut self, now: Instant, at: usize, datagram: Option<&[u8]>) {
        let Some(talk) = self.talks.get_mut(at) else { return };
        let mut steps = Vec::new();
        let done = talk.association.drive(now, datagram, (&self.identity, &self.terms), &mut steps);
        let with = talk.with;
        let to = self.agent.as_ref().map_or(Some(with), Agent::address);
        for step in steps {
            match step {
                Step::Send(bytes) => self.output.extend(to.map(|to| Output::Send { to, bytes })),
                Step::Secured(keys) => {
                    self.stage = Stage::Secured(now);
                    // It had closed a connection to begin this one.
                    self.farewell = None;
                    self.talks.retain(|talk| talk.with == with);
                    self.output.push_back(Output::Keys(keys));
                }
                Step::Closed if matches!(self.stage, Stage::Secured(_)) => self.farewell = Some(now + FAREWELL),
                Step::Closed => {}
            }
        }
        if let Err(failure) = done {
            self.lose(now, with, failure);
        }
    }

    /// A handshake has come to nothing.
    fn lose(&mut self, now: Instant, with: SocketAddr, failure: Failure) {
        match self.stage {
            // The keys are good without the connection that they came from. Without ICE it may have been anybody, while the party makes others.
            Stage::Secured(_) if self.agent.is_none() && !self.terms.active => {
                self.talks.retain(|talk| talk.with != with);
            }
            Stage::Secured(_) => self.talks.clear(),
            // ICE has shown that this was the party. If it has only fallen silent it may begin once more.
            Stage::Early | Stage::Due(_) | Stage::Failed if self.agent.is_some() && failure != Failure::Stalled => {
                self.fail(failure);
            }
            // It may have been anybody, and the party still comes.
            Stage::Early | Stage::Due(_) | Stage::Failed => {
                self.talks.retain(|talk| talk.with != with);
                self.pause = Some(now + PAUSE);
                if !matches!(self.refusal, Some(Failure::WrongCertificate | Failure::NoSuite)) {
                    self.refusal = Some(failure);
                }
            }
        }
    }

    fn address(&self) -> Option<SocketAddr> {
        self.agent.as_ref().map_or(self.remote, Agent::address)
    }

    /// What a party has left undone that took too long.
    fn missing(&self) -> Failure {
        if let Some(refusal) = &self.refusal {
            return refusal.clone();
        }
        match &self.agent {
            _ if self.was_begun => Failure::Stalled,
            Some(agent) if agent.was_only_refused() => Failure::WrongPassword,
            Some(agent) if agent.address().is_none() => Failure::Unreachable,
            _ => Failure::NoHandshake,
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.stage = Stage::Failed;
        self.talks.clear();
        self.farewell = None;
        self.output.push_back(Output::Failed(failure));
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("terms", &self.terms).field("remote", &self.address()).finish_non_exhaustive()
    }
}
