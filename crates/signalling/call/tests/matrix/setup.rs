//! The description of a case, which its way of joining and its features build up.
//!
//! The account `acme` always orders and pays for the target's leg. In the direct call, the caller belongs to acme.
//! Otherwise it belongs to `bravo`, which pays for a call to acme's DID.

use super::media::RtpNumbering;
use super::scene::{
    CALLER, DID, MOBILE, OTHER_RECORDER, PARTIES, PBX, RECORDER, SECOND_LINE, Scene, SceneStep, TARGET,
};
use std::collections::BTreeMap;
use std::time::Duration;
use testkit::agent::PlannedOffer;
use testkit::node::SimulatedNodeConditions;
use testkit::{AgentScript, NetworkFaults, World};

/// One aspect of a call's result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Check {
    /// Whether the target is called, is connected to the caller, and stays connected.
    Outcome,
    /// Whether the caller hears something while the target rings.
    Ringback,
    /// What arrives at the target, and what at the caller.
    Audio,
    Digits,
    /// Whether the parties' own offers are accepted, and get 491 only after glare on their own leg.
    Offers,
    Encryption,
    Recording,
    /// The number of recorders that are in a session.
    Siprec,
    Location,
    /// Whether the caller's colleague is in the call.
    Colleague,
    /// What acme pays for the target's leg.
    Price,
    /// Whether bravo pays for as long as its caller is in the call.
    CallerCharge,
    /// Whether every vendor charge has a payer.
    VendorCharges,
    FraudCount,
    /// Whether the calls end and release everything, with valid CSeq numbers and SDP versions.
    Cleanup,
}

pub(super) type Results = BTreeMap<Check, String>;

/// A place in the tables for further TOML.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Table {
    Root,
    Acme,
    BothAccounts,
    AcmeTrunks,
    AcmeIngress,
    CallerTrunk,
    TargetTrunk,
    Did,
    Screen,
}

/// When the node fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Takeover {
    /// While this many steps of the way remain.
    StepsLeft(usize),
    /// Within the last step, in which each message takes a millisecond.
    Joining {
        after_ms: u64,
    },
    Joined,
    /// After the parties have sent [`Setup::interrupted_offers`].
    Negotiating {
        after_ms: u64,
    },
    /// After the features' own steps, such as a hold.
    Talking,
}

#[derive(Default)]
pub(super) struct Setup {
    /// The steps that make the target join.
    pub(super) joining: Vec<SceneStep>,
    /// The steps after it has joined.
    pub(super) talking: Vec<SceneStep>,
    pub(super) takeover: Option<Takeover>,
    pub(super) scripts: [AgentScript; PARTIES],
    /// The parties that are [`SLOW_LEG_DELAY`] away from the switch.
    pub(super) slow_parties: Vec<usize>,
    /// Offers that parties make by themselves, each with the earliest time since the start of the case.
    pub(super) offers: Vec<(usize, Duration, PlannedOffer)>,
    /// Offers that parties make just before [`Takeover::Negotiating`].
    pub(super) interrupted_offers: Vec<(usize, PlannedOffer)>,
    pub(super) policy: SimulatedNodeConditions,
    pub(super) rtp: RtpNumbering,
    pub(super) is_direct: bool,
    pub(super) is_emergency: bool,
    /// A party dials the target's number during the call, so it can be an emergency number.
    pub(super) is_dialled: bool,
    /// The target is a phone of acme that calls in, so there is no outbound leg.
    pub(super) target_calls: bool,
    /// A feature has no meaning in this way of joining.
    pub(super) is_excluded: bool,
    /// The PBX may transfer only to an emergency number.
    pub(super) refuses_refer: bool,
    /// A SIP user orders the target's leg, so the terms of acme's trunks do not apply.
    pub(super) is_by_user: bool,
    pub(super) has_first_carrier: bool,
    pub(super) has_deck_on_trunk: bool,
    /// Sell rates besides that of the DID.
    pub(super) rates: &'static str,
    pub(super) expected: BTreeMap<Check, &'static str>,
    pub(super) ignored: Vec<Check>,
    keys: Vec<(Table, &'static str)>,
}

/// The one-way delay of a slow leg.
const SLOW_LEG_DELAY: Duration = Duration::from_millis(200);

const SHARED_TABLES: &str = "
group = [
  { name = 'all', members = ['trunk:pbx', 'number:+447700900123'] },
  { name = 'outside', members = ['number:+447700900123', 'number:+447800900123'] },
  { name = 'hunt', members = ['trunk:pbx', 'number:+447700900123'], ring = 'in_order' },
]
room = [{ name = 'board' }]
queue = [
  { name = 'empty', max_wait_seconds = 1, on_overflow = 'number:+447700900123' },
  { name = 'staffed', agents = ['absent'] },
]
zone = [{ name = 'premium', prefixes = ['447'] }]
stream = [{ name = 'agent', url = 'wss://agent.example', on_disconnect = 'number:+447700900123' }]
[[user]]
name = 'absent'
account = 'acme'
password = 'secret'
voicemail = true
[[user]]
name = 'away'
account = 'acme'
password = 'secret'
on_unreachable = 'number:+447700900123'
[[menu]]
name = 'main'
prompt = 'no-credit'
options = [
  { digits = '1', to = 'number:+447700900123' },
  { digits = '2', to = 'group:all' },
  { digits = '3', to = 'trunk:pbx' },
]";

impl Setup {
    /// A plain call that works.
    pub(super) fn new() -> Self {
        let mut setup = Self { rates: "{ prefix = '447', rate = '0.6' }", ..Self::default() };
        for script in &mut setup.scripts[..RECORDER] {
            script.negotiates = true;
            script.detects_glare = true;
        }
        setup.scripts[TARGET].answers[0].after = Duration::from_millis(4_500);
        setup.scripts[PBX].user = DID;
        setup.scripts[SECOND_LINE].user = DID;
        for recorder in [RECORDER, OTHER_RECORDER] {
            setup.scripts[recorder].media =
                Some("m=audio 6000 RTP/AVP 8\r\na=recvonly\r\nm=audio 6002 RTP/AVP 8\r\na=recvonly\r\n");
        }
        setup
            .expect(Check::Outcome, "connected")
            .expect(Check::Audio, "speech, speech")
            .expect(Check::Digits, "112")
            .expect(Check::Offers, "accepted")
            .expect(Check::Price, "whole call at 0.6")
            .expect(Check::CallerCharge, "whole call at 0.06")
            .expect(Check::VendorCharges, "paid")
            .expect(Check::Cleanup, "complete")
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    pub(super) fn key(self, table: Table, toml: &'static str) -> Self {
        self.with(|setup| setup.keys.push((table, toml)))
    }

    pub(super) fn party(self, party: usize, change: impl FnOnce(&mut AgentScript)) -> Self {
        self.with(|setup| change(&mut setup.scripts[party]))
    }

    pub(super) fn step(self, step: SceneStep) -> Self {
        self.with(|setup| setup.joining.push(step))
    }

    pub(super) fn then(self, step: SceneStep) -> Self {
        self.with(|setup| setup.talking.push(step))
    }

    pub(super) fn expect(self, check: Check, result: &'static str) -> Self {
        self.with(|setup| setup.expected.extend([(check, result)]))
    }

    /// Leaves out a check that has no meaning in this case.
    pub(super) fn ignore(self, check: Check) -> Self {
        self.with(|setup| setup.ignored.push(check))
    }

    pub(super) fn is_possible(&self) -> bool {
        let lacks_step = matches!(self.takeover, Some(Takeover::StepsLeft(left)) if left >= self.joining.len());
        let lacks_leg_to_limit = self.target_calls && self.expected[&Check::Outcome] != "connected";
        !self.is_excluded
            && !lacks_step
            && !lacks_leg_to_limit
            && if self.is_emergency { self.is_dialled } else { !self.refuses_refer }
    }

    pub(super) fn scene(&self, view: routing::View) -> Scene {
        let mut world =
            World::new(7, NetworkFaults::default(), self.scripts[CALLER].clone(), self.scripts[1..].to_vec());
        world.node.view = view;
        world.node.policy = self.policy.clone();
        for party in &self.slow_parties {
            world.net.delays.insert(world.agents[*party].address, SLOW_LEG_DELAY);
        }
        for (party, after, offer) in &self.offers {
            world.agents[*party].plan_offer(world.now.mono + *after, *offer);
        }
        Scene::new(world, if self.is_emergency { "112" } else { MOBILE })
    }

    fn keys(&self, table: Table) -> String {
        self.keys.iter().filter(|(place, _)| *place == table).flat_map(|(_, toml)| [*toml, "\n"]).collect()
    }

    pub(super) fn tables(&self) -> String {
        use Table::{Acme, AcmeIngress, AcmeTrunks, BothAccounts, CallerTrunk, Did, Root, Screen, TargetTrunk};
        let [root, acme, accounts, trunks, ingress, caller, target, did, screen] =
            [Root, Acme, BothAccounts, AcmeTrunks, AcmeIngress, CallerTrunk, TargetTrunk, Did, Screen]
                .map(|table| self.keys(table));
        let deck = "sell_deck = 'sell'";
        let rates = self.rates;
        let (account_deck, trunk_deck) = if self.has_deck_on_trunk { ("", deck) } else { (deck, "") };
        let of_acme = format!("account = 'acme'\n{trunks}[trunk.ingress]\nplan = 'all'\n{ingress}{trunk_deck}");
        let owner: &str = if self.is_direct { &of_acme } else { "account = 'bravo'\n[trunk.ingress]\nplan = 'all'" };
        let carriers = if self.has_first_carrier { "['first', 'target']" } else { "['target']" };
        let refer = if self.refuses_refer { "refuse" } else { "follow" };
        let gateway = |host: u8| format!("egress.gateways = ['192.0.2.{host}:5060']");
        let carrier = |host: u8| gateway(host) + "\negress.buy_deck = 'buy'";
        let location = "location = { country = 'GB', city = 'Bath', street = 'High Street', house_number = '1' }";
        [
            format!(
                "deck = [{{ name = 'sell', currency = 'EUR', rate = [{{ prefix = '442', rate = '0.06' }}, {rates}] }},"
            ),
            "{ name = 'buy', currency = 'EUR', rate = [{ prefix = '44', rate = '0.03', initial = 60 }] }]".to_owned(),
            root + SHARED_TABLES,
            format!("[[account]]\nname = 'acme'\ncurrency = 'EUR'\nplan = 'all'\n{accounts}{acme}{account_deck}"),
            format!("[[account]]\nname = 'bravo'\ncurrency = 'EUR'\n{accounts}{deck}"),
            format!("[[trunk]]\nname = 'caller'\n{caller}{owner}\nfrom = ['192.0.2.1', '192.0.2.9']"),
            format!("[[trunk]]\nname = 'target'\n{target}{}", carrier(2)),
            format!("[[trunk]]\nname = 'pbx'\nrefer = '{refer}'\n{}\n{of_acme}", gateway(3)),
            "from = ['192.0.2.3', '192.0.2.4']".to_owned(),
            format!("[[trunk]]\nname = 'first'\n{}", carrier(5)),
            format!("[[trunk]]\nname = 'rival'\n{}", carrier(6)),
            format!("[[trunk]]\nname = 'recorder'\n{}", gateway(7)),
            format!("[[trunk]]\nname = 'other-recorder'\n{}", gateway(8)),
            "[[plan]]\nname = 'all'".to_owned(),
            format!("route = [{{ prefix = '44', trunks = {carriers} }}, {{ prefix = '4478', trunks = ['rival'] }}]"),
            format!("[[screen]]\nname = 'all'\n{screen}emergency = [{{ number = '112', trunks = {carriers} }}]"),
            format!("[[number]]\nnumber = '{DID}'\naccount = 'acme'\n{did}{location}"),
        ]
        .join("\n")
    }
}
