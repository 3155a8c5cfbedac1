//! Property test of the outbound gate over generated tables, dial strings and call flows.
//!
//! The oracle knows nothing of normalisation: it assumes a carrier that completes any request whose digits contain the
//! destination, however they are decorated.

use crate::payers::charged;
use ledger::credit::Money;
use proptest::prelude::*;
use routing::{CallOrigin, Query};
use sip::{Method, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
/// The agents: the calling customer, the called customer, and two carriers.
const ACME: usize = 0;
const BRAVO: usize = 1;
const LOCAL_CARRIER: usize = 2;
const CARRIER: usize = 3;
/// A number at the local carrier and a DID of bravo. Both sell for `LOCAL_RATE`.
const LOCAL: &str = "+441134960000";
const DID: &str = "+441134960101";
const LOCAL_RATE: &str = "0.02";
/// Country code and national number.
const DESTINATIONS: [(&str, &str); 3] = [("44", "9098790123"), ("252", "612345678"), ("1", "9005550142")];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Flow {
    Dialled,
    /// bravo's DID forwards when its PBX is busy.
    Forwarded,
    /// bravo's DID always forwards.
    AlwaysForwarded,
    /// bravo answers 302, as a PBX known by its address or as a registered phone.
    PbxRedirect,
    PhoneRedirect,
    CarrierRedirect,
    /// acme sends REFER in a call to the local carrier, with `refer = "follow"` or `"pass"`.
    Transfer,
    PassedRefer,
}

impl Flow {
    /// Whether acme calls the DID of bravo, and bravo asks for the leg.
    const fn is_forwarded(self) -> bool {
        matches!(self, Self::Forwarded | Self::AlwaysForwarded | Self::PbxRedirect | Self::PhoneRedirect)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Spelling {
    Plus,
    Dialled,
    Terminated,
    HiddenCaller,
    GsmCode,
    Overlong,
    StarInside,
    StarBehind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Rate {
    Priced,
    Closed,
    Missing,
}

/// The configuration of the party that requests the leg. The other customer has at most a credit limit.
#[derive(Clone, Debug)]
struct Case {
    flow: Flow,
    spelling: Spelling,
    destination: (&'static str, &'static str),
    rate: Rate,
    limit: &'static str,
    is_denied: bool,
    is_screened: bool,
    is_broke: bool,
    has_country: bool,
    has_code_routes: bool,
    has_margin: bool,
    did_has_account: bool,
    /// The credit of acme when it calls the DID of bravo; `None` if it has no limit.
    caller_credit: Option<Money>,
}

fn cases() -> impl Strategy<Value = Case> {
    use proptest::bool::weighted;
    use proptest::sample::select;
    use {Flow as F, Spelling as S};
    let flows = [
        F::Dialled,
        F::Forwarded,
        F::AlwaysForwarded,
        F::PbxRedirect,
        F::PhoneRedirect,
        F::CarrierRedirect,
        F::Transfer,
        F::PassedRefer,
    ];
    let spellings =
        [S::Plus, S::Dialled, S::Terminated, S::HiddenCaller, S::GsmCode, S::Overlong, S::StarInside, S::StarBehind];
    let limits =
        ["", "", "billing = \"prepaid\"\nbalance = \"1\"", "credit_limit = \"5\"", "daily_spend_limit = \"5\""];
    let call = (select(flows.to_vec()), select(spellings.to_vec()), select(DESTINATIONS.to_vec()));
    let money = (select(vec![Rate::Priced, Rate::Priced, Rate::Closed, Rate::Missing]), select(limits.to_vec()));
    let switches = ([weighted(0.2); 3], any::<[bool; 4]>());
    let caller_credit = select(vec![None, Some(Money(1_000_000)), Some(Money::ZERO)]);
    (call, money, switches, caller_credit).prop_map(|(call, (rate, limit), (bars, keys), caller_credit)| Case {
        flow: call.0,
        // The tables hold a forwarding target in E.164.
        spelling: if matches!(call.0, F::Forwarded | F::AlwaysForwarded) { S::Plus } else { call.1 },
        destination: call.2,
        rate,
        limit,
        // Only a trunk has `deny`.
        is_denied: bars[0] && call.0 != F::PhoneRedirect,
        is_screened: bars[1],
        is_broke: bars[2] && !limit.is_empty(),
        has_country: keys[0],
        has_code_routes: keys[1],
        has_margin: keys[2],
        did_has_account: keys[3] || call.0 == F::AlwaysForwarded,
        caller_credit: if call.0.is_forwarded() { caller_credit } else { None },
    })
}

impl Case {
    const fn payer(&self) -> &'static str {
        if self.flow.is_forwarded() { "bravo" } else { "acme" }
    }

    fn dial_string(&self) -> String {
        let (country, national) = self.destination;
        let usual = match country {
            "44" if self.has_country && self.flow != Flow::CarrierRedirect => format!("0{national}"),
            _ => format!("00{country}{national}"),
        };
        match self.spelling {
            Spelling::Plus => format!("+{country}{national}"),
            Spelling::Dialled => usual,
            Spelling::Terminated => format!("{usual}#"),
            Spelling::HiddenCaller => format!("*67{usual}"),
            Spelling::GsmCode => format!("#31#{usual}"),
            Spelling::Overlong => format!("{usual}000000"),
            Spelling::StarInside => format!("{}*{}", &usual[..2], &usual[2..]),
            Spelling::StarBehind => format!("+{country}{national}*1"),
        }
    }

    fn customer(&self, name: &str, host: u8) -> String {
        let (country, national) = self.destination;
        let prefix = format!("{country}{}", &national[..2]);
        let is_payer = name == self.payer();
        let rate = match if is_payer { self.rate } else { Rate::Priced } {
            Rate::Priced => format!(", {{ prefix = \"{prefix}\", rate = \"{}\" }}", if is_payer { "2" } else { "3" }),
            Rate::Closed => format!(", {{ prefix = \"{prefix}\", closed = true }}"),
            Rate::Missing => String::new(),
        };
        let limit = if is_payer { self.limit } else { self.caller_credit.map_or("", |_| "credit_limit = \"5\"") };
        let deny = if is_payer && self.is_denied { format!("\"{prefix}\"") } else { String::new() };
        let numbering = if self.has_country { "numbering = { country = \"GB\" }" } else { "" };
        let refer = if self.flow == Flow::Transfer { "follow" } else { "pass" };
        format!(
            "[[account]]\nname = \"{name}\"\ncurrency = \"EUR\"\nsell_deck = \"{name}\"\nplan = \"world\"\n{limit}\n{numbering}\n\
             [[deck]]\nname = \"{name}\"\ncurrency = \"EUR\"\nrate = [{{ prefix = \"4411\", rate = \"{LOCAL_RATE}\" }}{rate}]\n\
             [[trunk]]\nname = \"{name}\"\naccount = \"{name}\"\nrefer = \"{refer}\"\n\
             ingress = {{ from = [\"192.0.2.{host}\"], plan = \"world\", caller_policy = \"pass\", deny = [{deny}] }}\n\
             egress = {{ gateways = [\"192.0.2.{host}:5060\"] }}\n"
        )
    }

    fn tables(&self) -> String {
        let (country, national) = self.destination;
        let carrier = |name: &str, host: u8| {
            format!(
                "[[trunk]]\nname = \"{name}\"\negress = {{ gateways = [\"192.0.2.{host}:5060\"], buy_deck = \"buy\" }}\n"
            )
        };
        let route =
            |prefix: &str, trunk: &str| format!("[[plan.route]]\nprefix = \"{prefix}\"\ntrunks = [\"{trunk}\"]\n");
        let when = |is_set: bool, text: String| if is_set { text } else { String::new() };
        let outside = format!("number:+{country}{national}");
        let to = if self.flow == Flow::PhoneRedirect { "user:desk" } else { "trunk:bravo" };
        let to = if self.flow == Flow::AlwaysForwarded { &outside } else { to };
        [
            self.customer("acme", 1),
            self.customer("bravo", 2),
            carrier("local", 3),
            carrier("carrier", 4),
            "[[user]]\nname = \"desk\"\naccount = \"bravo\"\npassword = \"x\"\n".to_owned(),
            "[[deck]]\nname = \"buy\"\ncurrency = \"EUR\"\nrate = [{ prefix = \"4411\", rate = \"0.01\" }, ".to_owned(),
            format!("{{ prefix = \"{country}\", rate = \"1\" }}]\n[[plan]]\nname = \"world\"\n"),
            when(self.has_margin, "margin = \"0\"\n".to_owned()),
            route("", "carrier") + &route("4411", "local"),
            when(self.has_code_routes, route("*67", "carrier") + &route("#31#", "carrier")),
            format!("[[number]]\nnumber = \"{DID}\"\nto = \"{to}\"\n"),
            when(self.did_has_account, "account = \"bravo\"\n".to_owned()),
            when(self.flow == Flow::Forwarded, format!("on_busy = \"{outside}\"\n")),
            when(
                self.is_screened,
                format!("[[screen]]\nname = \"s\"\nblock_called = [\"{country}{}\"]\n", &national[..2]),
            ),
        ]
        .concat()
    }

    fn play(&self) -> World {
        let dialled = self.dial_string().replace('#', "%23");
        let target = format!("<sip:{dialled}@192.0.2.100>");
        let redirect = AgentScript { headers: vec![("Contact", target.clone())], ..AgentScript::refuses(302) };
        let mut world =
            World::new(7, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 3]);
        world.node.view = view(&self.tables());
        world.node.policy.contacts = vec![world.agents[BRAVO].address];
        let credit = if self.is_broke { Some(Money::ZERO) } else { self.caller_credit };
        world.node.policy.credit_account = Some(if self.is_broke { self.payer() } else { "acme" });
        match self.flow {
            Flow::Dialled | Flow::AlwaysForwarded | Flow::Transfer | Flow::PassedRefer => {}
            Flow::Forwarded => world.agents[BRAVO].script = AgentScript::refuses(486),
            Flow::PbxRedirect | Flow::PhoneRedirect => world.agents[BRAVO].script = redirect,
            Flow::CarrierRedirect => world.agents[LOCAL_CARRIER].script = redirect,
        }
        if matches!(self.flow, Flow::Transfer | Flow::PassedRefer) {
            world.call(LOCAL);
            world.run_for(SECOND * 2);
            assert!(world.agents[ACME].is_talking(), "{}", world.trace());
            world.node.policy.credit = credit;
            world.act(ACME, |agent, now| agent.refer(now, &target));
        } else {
            world.node.policy.credit = credit;
            world.call(match self.payer() {
                "bravo" => DID,
                _ if self.flow == Flow::CarrierRedirect => LOCAL,
                _ => &dialled,
            });
        }
        // The local carrier redirects only once.
        let step_ms = if self.flow == Flow::CarrierRedirect { 1 } else { 100 };
        for _ in 0..3_000 / step_ms {
            world.run_for(Duration::from_millis(step_ms));
            if !world.node.rows.is_empty() {
                world.agents[LOCAL_CARRIER].script = AgentScript::default();
            }
        }
        world
    }

    /// Whether `agent` was sent an INVITE or a REFER for the destination.
    fn reaches(&self, agent: &Agent) -> bool {
        let refers = agent.seen.within.iter().filter(|message| message.method() == Method::Refer);
        let invited = agent.seen.invite.as_ref().map(sip::Message::uri);
        let mut targets = refers.filter_map(|refer| refer.get(Name::ReferTo)).chain(invited);
        targets.any(|target| target.replace("%23", "").replace(['*', '#'], "").contains(self.destination.1))
    }

    fn is_forbidden(&self) -> bool {
        let is_unpriced = self.rate == Rate::Missing && !self.limit.is_empty();
        let lacks_credit = self.is_broke || self.caller_credit == Some(Money::ZERO);
        self.is_denied || self.is_screened || self.rate == Rate::Closed || is_unpriced || lacks_credit
    }

    /// Whether nothing stands in the way of the call.
    fn must_connect(&self) -> bool {
        let is_carrier = self.flow == Flow::CarrierRedirect;
        let is_readable = match self.spelling {
            Spelling::Plus | Spelling::Dialled => true,
            Spelling::Terminated => !is_carrier,
            Spelling::HiddenCaller | Spelling::GsmCode => self.has_code_routes && !is_carrier,
            Spelling::Overlong | Spelling::StarInside | Spelling::StarBehind => false,
        };
        is_readable && !self.is_forbidden() && !(self.has_margin && (is_carrier || self.rate == Rate::Missing))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_500, ..ProptestConfig::default() })]

    #[test]
    fn no_outbound_leg_escapes_screening_or_its_price(case in cases()) {
        let world = case.play();
        let trace = world.trace();
        let reached = [LOCAL_CARRIER, CARRIER].iter().any(|carrier| case.reaches(&world.agents[*carrier]));
        prop_assert_eq!(reached, case.must_connect(), "{}\n{}", case.dial_string(), trace);
        if case.flow == Flow::Dialled && !case.is_broke {
            // These are the two calls that `tandem route` makes.
            let (view, at) = (&world.node.view, world.now.wall);
            let origin = CallOrigin::Trunk(view.trunk("acme").expect("the PBX"));
            let explained = trunk::translate::called(view, origin, &case.dial_string()).is_ok_and(|read| {
                let query = Query { origin, called: &read.number, caller: "", at, seed: 0, explain: true, quality: None };
                view.explain(&query).0.is_ok()
            });
            prop_assert_eq!(explained, reached);
        }
        if reached {
            let row = world.node.opened.last().expect("an answered leg");
            let deal = row.deal.as_deref().expect("the leg is bought");
            let asked_for = (case.rate == Rate::Priced).then_some("2");
            let rate = if case.flow == Flow::CarrierRedirect { Some(LOCAL_RATE) } else { asked_for };
            let sold = deal.sold.map(|tariff| tariff.rate.normalize().to_string());
            prop_assert_eq!((&*deal.payer, sold.as_deref()), (case.payer(), rate), "{}", trace);
            prop_assert_eq!(deal.bought.map(|tariff| tariff.rate), Some(1.into()), "{}", trace);
            // The caller of a forwarded call pays for the DID, whatever the forwarder pays.
            let of_caller = case.flow.is_forwarded().then(|| format!("acme {LOCAL_RATE}"));
            let all = of_caller.into_iter().chain(rate.map(|rate| format!("{} {rate}", case.payer())));
            prop_assert_eq!(charged(&world), all.collect::<Vec<_>>().join(", "), "{}", trace);
            let reserved = world.node.calls[0].credit_reservations();
            let of_payer = (!case.limit.is_empty()).then_some(case.payer());
            let limited: Vec<_> = of_payer.into_iter().chain(case.caller_credit.map(|_| "acme")).collect();
            let of_leg = reserved.iter().filter(|(attempt, _, amount)| *attempt == row.attempt && *amount > Money::ZERO);
            prop_assert_eq!(of_leg.map(|(_, account, _)| &**account).collect::<Vec<_>>(), limited, "{}", trace);
        }
    }
}
