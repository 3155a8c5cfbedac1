//! Property test of the outbound gate over generated tables, dial strings and call flows.
//!
//! The oracle knows nothing of normalisation: it assumes a carrier that completes any request whose digits contain the
//! destination, however they are decorated.

use credit::Money;
use proptest::prelude::*;
use routing::{Origin, Query};
use sip::{Method, Name};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, Faults, Script, World};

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
    /// bravo answers 302, as a PBX known by its address or as a registered phone.
    PbxRedirect,
    PhoneRedirect,
    CarrierRedirect,
    /// acme sends REFER in a call to the local carrier, with `refer = "follow"` or `"pass"`.
    Transfer,
    PassedRefer,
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

/// What the tables say of the party that asks for the leg. The other customer has no restrictions.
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
}

fn cases() -> impl Strategy<Value = Case> {
    use proptest::bool::weighted;
    use proptest::sample::select;
    use {Flow as F, Spelling as S};
    let flows =
        [F::Dialled, F::Forwarded, F::PbxRedirect, F::PhoneRedirect, F::CarrierRedirect, F::Transfer, F::PassedRefer];
    let spellings =
        [S::Plus, S::Dialled, S::Terminated, S::HiddenCaller, S::GsmCode, S::Overlong, S::StarInside, S::StarBehind];
    let limits =
        ["", "", "billing = \"prepaid\"\nbalance = \"1\"", "credit_limit = \"5\"", "daily_spend_limit = \"5\""];
    let call = (select(flows.to_vec()), select(spellings.to_vec()), select(DESTINATIONS.to_vec()));
    let money = (select(vec![Rate::Priced, Rate::Priced, Rate::Closed, Rate::Missing]), select(limits.to_vec()));
    (call, money, [weighted(0.2); 3], any::<[bool; 4]>()).prop_map(|(call, (rate, limit), bars, keys)| Case {
        flow: call.0,
        // The tables hold a forwarding target in E.164.
        spelling: if call.0 == F::Forwarded { S::Plus } else { call.1 },
        destination: call.2,
        rate,
        limit,
        // A user has no `deny`.
        is_denied: bars[0] && call.0 != F::PhoneRedirect,
        is_screened: bars[1],
        is_broke: bars[2] && !limit.is_empty(),
        has_country: keys[0],
        has_code_routes: keys[1],
        has_margin: keys[2],
        did_has_account: keys[3],
    })
}

impl Case {
    const fn payer(&self) -> &'static str {
        match self.flow {
            Flow::Forwarded | Flow::PbxRedirect | Flow::PhoneRedirect => "bravo",
            Flow::Dialled | Flow::CarrierRedirect | Flow::Transfer | Flow::PassedRefer => "acme",
        }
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
        let (prefix, is_payer) = (format!("{country}{}", &national[..2]), name == self.payer());
        let rate = match if is_payer { self.rate } else { Rate::Priced } {
            Rate::Priced => format!(", {{ prefix = \"{prefix}\", rate = \"{}\" }}", if is_payer { "2" } else { "3" }),
            Rate::Closed => format!(", {{ prefix = \"{prefix}\", closed = true }}"),
            Rate::Missing => String::new(),
        };
        let limit = if is_payer { self.limit } else { "" };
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
        let to = if self.flow == Flow::PhoneRedirect { "user:desk" } else { "trunk:bravo" };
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
            when(self.flow == Flow::Forwarded, format!("on_busy = \"number:+{country}{national}\"\n")),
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
        let redirect = Script { headers: vec![("Contact", target.clone())], ..Script::refuses(302) };
        let mut world = World::new(7, Faults::default(), Script::default(), vec![Script::default(); 3]);
        world.node.view = view(&self.tables());
        world.node.policy.contacts = vec![world.agents[BRAVO].address];
        let credit = self.is_broke.then_some(Money::ZERO);
        match self.flow {
            Flow::Dialled | Flow::Transfer | Flow::PassedRefer => {}
            Flow::Forwarded => world.agents[BRAVO].script = Script::refuses(486),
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
        for _ in 0..3_000 {
            world.run_for(Duration::from_millis(1));
            if !world.node.rows.is_empty() {
                world.agents[LOCAL_CARRIER].script = Script::default();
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
        self.is_denied || self.is_screened || self.rate == Rate::Closed || is_unpriced || self.is_broke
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
            let origin = Origin::Trunk(view.trunk("acme").expect("the PBX"));
            let explained = trunk::translate::called(view, origin, &case.dial_string()).is_ok_and(|read| {
                let query = Query { origin, called: &read.number, caller: "", at, seed: 0, explain: true, quality: None };
                view.explain(&query).0.is_ok()
            });
            prop_assert_eq!(explained, reached);
        }
        // Only an account without a limit may hand its call to the carrier by REFER.
        if reached && !(case.flow == Flow::PassedRefer && case.limit.is_empty()) {
            let row = world.node.opened.last().expect("an answered leg");
            let deal = row.deal.as_deref().expect("the leg is bought");
            let asked_for = (case.rate == Rate::Priced).then_some("2");
            let rate = if case.flow == Flow::CarrierRedirect { Some(LOCAL_RATE) } else { asked_for };
            let sold = deal.sold.map(|tariff| tariff.rate.normalize().to_string());
            prop_assert_eq!((&*deal.payer, sold.as_deref()), (case.payer(), rate), "{}", trace);
            prop_assert_eq!(deal.bought.map(|tariff| tariff.rate), Some(1.into()), "{}", trace);
        }
    }
}
