//! One attempt to reach the called party, and what of the plan is left to try.

use crate::context::Env;
use crate::core::credentials::{Credentials, Headers};
use crate::core::encryption::{Unfit, is_read};
use crate::effect::Urge;
use crate::identity::source::Source;
use crate::input::{Hop, Refused};
use crate::media::Way;
use crate::record::NO_CREDIT;
use clock::{Instant, Now};
use model::{Egress, Srtp, Trunk};
use routing::{Attempt, Target};
use serde::{Deserialize, Serialize};
use sip::Message;
use sip::session_timer::Policy;
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use trunk::Failure;

/// An emergency call waits so long for a word of a place, and so long for ringing after 100, before another one is tried: who
/// lives says 100 within 200 ms (RFC 3261 §17.2.1), and a lost INVITE has been repeated once by then.
const URGENT: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(6)];

/// What is left to try.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) attempts: VecDeque<Attempt>,
    /// How many of the last of them were put off: their turn comes when all others have failed, and then nothing spares them.
    pub(crate) put_off: usize,
    /// How many were begun.
    pub(crate) made: u32,
    /// How many redirections were followed.
    pub(crate) redirects: u32,
    /// What was called and led elsewhere.
    pub(crate) redirected: Vec<Attempt>,
    /// What others have signed on the way.
    pub(crate) signatures: Vec<Signature>,
    /// The last refusal that spoke of the called person or number.
    pub(crate) refusal: Option<(Failure, Box<Message>)>,
    /// Since when the caller waits.
    pub(crate) since: Instant,
    /// The party that asked for these attempts by REFER; absent if they are the caller's.
    pub(crate) transferor: Option<Source>,
}

/// An Identity (RFC 8224) that a signing service has made for a call to a number.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Signature {
    /// The number as the switch writes it.
    pub(crate) called: Box<str>,
    /// The value of the header.
    pub(crate) identity: Box<str>,
}

impl Route {
    /// Nothing of it was tried yet.
    pub(crate) fn new(attempts: impl IntoIterator<Item = Attempt>, since: Instant) -> Self {
        Self {
            attempts: attempts.into_iter().collect(),
            put_off: 0,
            made: 0,
            redirects: 0,
            redirected: Vec::new(),
            signatures: Vec::new(),
            refusal: None,
            since,
            transferor: None,
        }
    }

    /// Its turn comes after all others.
    pub(crate) fn put_off(&mut self, attempt: Attempt) {
        self.attempts.push_back(attempt);
        self.put_off += 1;
    }

    /// The next one to try, and whether others are left that were not put off before it.
    pub(crate) fn next(&mut self) -> Option<(Attempt, bool)> {
        let is_spared = self.attempts.len() > self.put_off;
        let next = self.attempts.pop_front()?;
        self.put_off = self.put_off.min(self.attempts.len());
        Some((next, is_spared && !self.attempts.is_empty()))
    }
}

/// One attempt.
#[derive(Clone, Debug)]
pub(crate) struct Try {
    /// From 1.
    pub(crate) number: u32,
    pub(crate) plan: Attempt,
    /// Where it can be sent, best first; the first is in use.
    pub(crate) hops: VecDeque<Hop>,
    /// When its INVITE went out, or for the first attempt when the caller's came.
    pub(crate) started: Now,
    /// Since when the caller waits, whatever was tried before.
    pub(crate) since: Instant,
    pub(crate) ringing: Option<Now>,
    /// The caller has heard it ring, or an announcement.
    pub(crate) rang: bool,
    /// How it stands to the attempts behind it.
    pub(crate) urge: Urge,
    /// Figures have it as an attempt.
    pub(crate) is_counted: bool,
    pub(crate) caller_out: Arc<str>,
    pub(crate) called_out: Arc<str>,
    /// Parameters of the called number in the Request-URI, each with its `;`.
    pub(crate) ported: Arc<str>,
    pub(crate) call_id: Arc<str>,
    /// Our tag in its dialogs.
    pub(crate) tag: Arc<str>,
    /// The INVITE's client transaction.
    pub(crate) client: u32,
    /// The CSeq of its INVITE.
    pub(crate) seq: u32,
    /// Our wishes for its session timer.
    pub(crate) session: Policy,
    /// Whether we ask for a session timer on our own account.
    pub(crate) asks_session: bool,
    /// What this place has asked for, and the headers of its next INVITE that answer that.
    pub(crate) login: Option<Box<Credentials>>,
    pub(crate) credentials: Headers,
    /// A 422 was heeded.
    pub(crate) raised: bool,
    /// Whether its media is to be encrypted, as its row says.
    pub(crate) srtp: Srtp,
    /// Its place refuses keys beside plain RTP: they are offered as encryption that cannot be left out.
    pub(crate) insists: bool,
    /// It refuses those too, and may want a handshake for them.
    pub(crate) offers_handshake: bool,
    /// It refuses the handshake with the feedback profile (SAVPF), and is offered it without.
    pub(crate) refuses_feedback: bool,
    /// Its place came over WebSocket and refuses a handshake: it is no browser.
    pub(crate) is_plain: bool,
}

/// The name of a target's trunk; empty for a line.
pub(crate) fn trunk_of(target: &Target) -> Option<&Arc<Trunk>> {
    match target {
        Target::Trunk(trunk) | Target::Registered(trunk) => Some(trunk),
        Target::User(_) => None,
    }
}

/// Whose the target is.
pub(crate) fn account_of(target: &Target) -> Arc<str> {
    let account = match target {
        Target::Trunk(trunk) | Target::Registered(trunk) => trunk.account.clone(),
        Target::User(user) => user.account.clone(),
    };
    account.unwrap_or_else(|| Arc::from(""))
}

impl Try {
    /// An attempt whose channel was not seized yet.
    pub(crate) fn new(number: u32, plan: Attempt, started: Now, since: Instant) -> Self {
        Self {
            number,
            plan,
            hops: VecDeque::new(),
            started,
            since,
            ringing: None,
            rang: false,
            urge: Urge::default(),
            is_counted: false,
            caller_out: Arc::default(),
            called_out: Arc::default(),
            ported: Arc::default(),
            call_id: Arc::default(),
            tag: Arc::default(),
            client: 0,
            seq: 1,
            session: Policy::default(),
            asks_session: false,
            login: None,
            credentials: Headers::new(),
            raised: false,
            srtp: Srtp::Off,
            insists: false,
            offers_handshake: false,
            refuses_feedback: false,
            is_plain: false,
        }
    }

    /// Whether its place is offered a handshake.
    pub(crate) fn shakes(&self) -> bool {
        self.offers_handshake || (!self.is_plain && self.hops.front().is_some_and(Hop::is_web))
    }

    /// How its place is reached.
    pub(crate) fn way(&self, env: &Env<'_>) -> Way {
        let hop = self.hops.front();
        Way {
            shakes: self.shakes(),
            is_read: hop.is_some_and(|hop| is_read(env, hop.carrier())),
            is_web: hop.is_some_and(Hop::is_web),
            refuses_feedback: self.refuses_feedback,
        }
    }

    /// Why no keys can be agreed on with its place, which has to have some.
    pub(crate) fn unfit(&self, env: &Env<'_>, is_secured: bool) -> Option<Unfit> {
        let way = self.way(env);
        let why = match is_secured {
            true if way.shakes || !way.is_read => return None,
            true => Unfit::Read,
            false => Unfit::Said(sip::sdp::Error::NoKeys),
        };
        (self.srtp == Srtp::Required).then_some(why)
    }

    /// How its next INVITE offers encryption.
    pub(crate) const fn wish(&self) -> Srtp {
        if self.insists { Srtp::Required } else { self.srtp }
    }

    /// The name under which metrics count it.
    pub(crate) fn metric(&self) -> Arc<str> {
        trunk_of(&self.plan.target).map_or_else(|| Arc::from("user"), |trunk| trunk.name.clone())
    }

    /// How it treats calls, where it is a trunk.
    pub(crate) fn egress(&self) -> Option<&Egress> {
        trunk_of(&self.plan.target).and_then(|trunk| trunk.egress.as_ref())
    }

    /// The gateway in use, for its health.
    pub(crate) fn gateway(&self) -> Option<Arc<str>> {
        self.hops.front().and_then(|hop| hop.gateway.clone())
    }

    /// Takes the places where it can be sent.
    pub(crate) fn set_hops(&mut self, hops: SmallVec<[Hop; 1]>) {
        self.hops = VecDeque::with_capacity(hops.len());
        self.hops.extend(hops);
    }

    /// Whether a failure leads to the next attempt rather than to the caller.
    pub(crate) fn reroutes(&self, failure: Failure) -> bool {
        let usual: &[u16] = &Egress::REROUTE;
        failure.reroutes(self.egress().map_or(usual, |egress| &egress.reroute), self.rang)
    }

    /// How long its place may say nothing, and how long nothing but 100. An emergency call does not wait so long where there is
    /// somebody else.
    pub(crate) fn patience(&self, env: &Env<'_>) -> [Duration; 2] {
        let seconds = |seconds: u32| Duration::from_secs(u64::from(seconds));
        let own = self.egress().map_or([env.settings.max_wait, seconds(Egress::PROGRESS_SECONDS)], |egress| {
            [seconds(egress.timeout_seconds), seconds(egress.progress_seconds)]
        });
        if self.urge.is_emergency && self.urge.has_others {
            return [own[0].min(URGENT[0]), own[1].min(URGENT[1])];
        }
        own
    }
}

/// The failure that a refusal to take the call stands for.
pub(crate) const fn failure_of(refused: Refused) -> Failure {
    match refused {
        Refused::Channels | Refused::Rate | Refused::NoLeader => Failure::Capacity,
        Refused::Credit => Failure::Response { code: 402, q850: Some(21) },
        Refused::NoBooks => Failure::Capacity,
        Refused::NotRegistered => Failure::Absent,
        Refused::Unresolvable | Refused::Unanswered | Refused::Gone | Refused::Down => Failure::Transport,
    }
}

/// What the record says of it.
pub(crate) const fn reason_of(refused: Refused) -> &'static str {
    match refused {
        Refused::Channels | Refused::Rate => Failure::Capacity.reject().reason,
        Refused::NoLeader => "the trunk's limits cannot be asked",
        Refused::Credit => NO_CREDIT,
        Refused::NoBooks => "the payer's balance cannot be asked",
        Refused::NotRegistered => Failure::Absent.reject().reason,
        Refused::Unresolvable => "the carrier's name does not resolve",
        Refused::Unanswered => "no name server answers",
        Refused::Down => Failure::Transport.reject().reason,
        Refused::Gone => "trunk or user is gone",
    }
}
