//! Calls that end at a user, group, queue or mailbox, with parties of several accounts.
//!
//! A customer of `bravo` calls `acme`, which passes the call to its own destination or to one of `corp`.

use call::effect::MediaSide;
use call::effect::voicemail::VoicemailReply as MailboxReply;
use call::{CallId, Effect, Input};
use proto::{ActionKind, ActionState, BridgeReport, CallAction};
use sip::Name;
use std::collections::BTreeSet;
use std::time::Duration;
use testkit::{Agent, AgentScript, NetworkFaults, World};
use transcoder::Digit;

const CALLER: usize = 0;
const RECEPTION: usize = 1;
const TARGET: usize = 2;
const SECOND_LINE: usize = 3;
const CALLER_ID: &str = "+442071110000";
const ACME_DID: &str = "+442072220000";
const TARGET_DID: &str = "+442073330000";
const TARGET_EXTENSION: &str = "500";
const ACCOUNTS: [&str; 3] = ["acme", "bravo", "corp"];
const DESTINATIONS: [&str; 4] = ["user:tom", "group:team", "queue:support", "voicemail:tom"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Forward,
    Menu,
    Blind,
    BlindToExtension,
    Api,
    Attended,
    AttendedOnSecondLine,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    way: Way,
    destination: &'static str,
    /// The account of the destination.
    owner: &'static str,
    /// The node fails after every step.
    has_takeovers: bool,
}

impl Case {
    fn tables(self) -> String {
        let Self { way, destination, owner, .. } = self;
        let first = if way == Way::Forward {
            format!("number:{TARGET_DID}")
        } else if way == Way::Menu {
            "menu:main".into()
        } else {
            "user:ann".into()
        };
        let accounts = ACCOUNTS
            .map(|name| format!("{{ name = '{name}', currency = 'EUR', plan = 'all', sell_deck = 'sell' }}"))
            .join(", ");
        format!(
            "account = [{accounts}]
            deck = [{{ name = 'sell', currency = 'EUR', rate = [{{ prefix = '44', rate = '0.6' }}] }}]
            plan = [{{ name = 'all' }}]
            trunk = [{{ name = 'pbx', account = 'bravo', refer = 'follow', ingress = {{ from = ['192.0.2.1'], plan = 'all', caller_policy = 'pass' }} }}]
            user = [
                {{ name = 'ann', account = 'acme', password = 'secret', caller = '{ACME_DID}', record = true }},
                {{ name = 'tom', account = '{owner}', password = 'secret', voicemail = true }},
            ]
            group = [{{ name = 'team', account = '{owner}', members = ['user:tom'] }}]
            queue = [{{ name = 'support', account = '{owner}', agents = ['tom'], extension = '{TARGET_EXTENSION}' }}]
            menu = [{{ name = 'main', account = 'acme', prompt = 'no-credit', options = [{{ digits = '1', to = 'number:{TARGET_DID}' }}] }}]
            number = [
                {{ number = '{ACME_DID}', account = 'acme', to = '{first}' }},
                {{ number = '{TARGET_DID}', account = '{owner}', to = '{destination}' }},
            ]"
        )
    }

    /// The accounts that pay once the destination has answered.
    fn payers(self) -> &'static [&'static str] {
        if self.owner == "acme" { &["bravo"] } else { &["acme", "bravo"] }
    }
}

struct Run {
    case: Case,
    world: World,
    faults: Vec<String>,
}

impl Run {
    fn new(case: Case) -> Self {
        let mut world = World::new(
            7,
            NetworkFaults::default(),
            AgentScript { user: CALLER_ID, ..AgentScript::default() },
            vec![AgentScript::default(); 3],
        );
        world.agents[SECOND_LINE].script =
            AgentScript { user: "ann", password: Some(("ann", "secret")), ..AgentScript::default() };
        world.node.policy.users = vec!["ann", "tom"];
        world.node.policy.contacts = vec![world.agents[RECEPTION].address, world.agents[TARGET].address];
        world.node.view = testkit::tables::view(&case.tables());
        world.node.effects = Some(Vec::new());
        Self { case, world, faults: Vec::new() }
    }

    fn input(&mut self, call: usize, input: Input) {
        self.world.node.input(self.world.now, &mut self.world.net, call, input);
    }

    fn refer(&mut self, party: usize, number: &str, line: Option<usize>) {
        let replaces = line.map(|it| format!("?Replaces={}", self.world.agents[it].replaces())).unwrap_or_default();
        self.world.act(party, |agent, now| agent.refer(now, &format!("<sip:{number}@192.0.2.100{replaces}>")));
    }

    fn steps(&mut self) {
        let Case { way, owner, .. } = self.case;
        let payers = self.case.payers();
        self.world.call(ACME_DID);
        if way != Way::Forward {
            self.check("arrival", &["acme", "bravo"], &["bravo"], (way != Way::Menu).then_some((RECEPTION, CALLER_ID)));
        }
        if matches!(way, Way::Attended | Way::AttendedOnSecondLine) {
            self.world.act(SECOND_LINE, |agent, now| agent.call(now, TARGET_DID));
            let phone = (!self.has_mailbox()).then_some((TARGET, ACME_DID));
            self.check("consultation", &["acme", "bravo", owner], payers, phone);
        }
        match way {
            Way::Forward => {}
            Way::Menu => {
                self.input(0, Input::MediaDigit { to: MediaSide::B, digit: Digit { code: 1, duration_ms: 80 } })
            }
            Way::Blind => self.refer(RECEPTION, TARGET_DID, None),
            Way::BlindToExtension => self.refer(RECEPTION, TARGET_EXTENSION, None),
            Way::Api => self.input(0, action(ActionKind::Transfer, "acme")),
            Way::Attended => self.refer(RECEPTION, TARGET_DID, Some(SECOND_LINE)),
            Way::AttendedOnSecondLine => self.refer(SECOND_LINE, TARGET_DID, Some(RECEPTION)),
        }
        // A phone may present only its own account's numbers to another account.
        let named = if matches!(way, Way::Blind | Way::Api) && owner != "acme" { ACME_DID } else { CALLER_ID };
        self.check("handover", &["bravo", owner], payers, Some((TARGET, named)));
        self.world.act(CALLER, Agent::hang_up);
        self.check("hangup", &[], &[], None);
    }

    fn has_mailbox(&self) -> bool {
        self.case.destination.starts_with("voicemail")
    }

    /// Lets a step finish. Then the accounts that are `present` have rights, and a party shows the `named` number.
    fn check(&mut self, step: &str, present: &[&str], payers: &[&str], named: Option<(usize, &str)>) {
        self.world.run_for(Duration::from_secs(2));
        if self.case.has_takeovers {
            self.world.fail_over(Duration::ZERO);
            self.world.run_for(Duration::from_secs(2));
        }
        let live =
            Vec::from_iter((0..self.world.node.calls.len()).filter(|at| !self.world.node.calls[*at].has_ended()));
        let calls = Vec::from_iter(live.iter().map(|at| self.world.node.calls[*at].summary(self.world.now)));
        let viewers = calls.iter().flat_map(|call| {
            let named = [&call.ingress_account, &call.egress_account, &call.remaining_account];
            named.into_iter().filter(|it| !it.is_empty() && !call.departed_accounts.contains(it))
        });
        let mut faults = Vec::new();
        for (what, found, wanted) in [
            ("seen", BTreeSet::from_iter(viewers.map(|it| &**it)), present),
            ("paid", calls.iter().flat_map(|call| &call.payers).map(|it| &**it).collect(), payers),
        ] {
            faults.extend((found != wanted.iter().copied().collect()).then(|| format!("{what} by {found:?}")));
        }
        for account in ACCOUNTS.into_iter().filter(|account| !present.contains(account)) {
            let records =
                calls.iter().flat_map(|call| &call.recording).any(|it| it.accounts.iter().any(|it| it == account));
            faults.extend(records.then(|| format!("recorded by {account}")));
            faults.extend(live.iter().any(|at| !self.refuses(*at, account)).then(|| format!("open to {account}")));
        }
        if let Some((party, number)) = named {
            let shown =
                if party == TARGET && self.has_mailbox() { self.message_request(&live) } else { self.display(party) };
            faults.extend((!shown.contains(number)).then(|| format!("named {shown}")));
        }
        self.faults.extend(faults.into_iter().map(|fault| format!("{:?}, after {step}: {fault}", self.case)));
    }

    /// Whether a call refuses both a listener and a transfer of `account`.
    fn refuses(&mut self, call: usize, account: &str) -> bool {
        self.world.node.effects = Some(Vec::new());
        let request = BridgeReport { join: "*".into(), account: account.into(), ..BridgeReport::default() };
        self.input(call, Input::Bridge(Box::new((CallId::default(), request))));
        self.input(call, action(ActionKind::Transfer, account));
        let mut effects = self.world.node.effects.iter().flatten();
        effects.any(|(_, effect)| matches!(effect, Effect::Bridge(reply) if reply.1.status == 481))
            && self.world.node.calls[call].api_actions().last().is_some_and(|it| it.state() == ActionState::Failed)
    }

    /// The identity that a phone has received last.
    fn display(&self, party: usize) -> String {
        let seen = &self.world.agents[party].seen;
        let update = seen.within.iter().rev().find_map(|request| request.get(Name::PAssertedIdentity));
        update.or_else(|| seen.invite.as_ref()?.get(Name::From)).unwrap_or_default().to_owned()
    }

    /// Opens the mailbox, and returns the request to record a message.
    fn message_request(&mut self, live: &[usize]) -> String {
        let Some(request) = self.world.node.voicemail.pop() else { return String::new() };
        for call in live {
            let reply =
                MailboxReply::Opened { since: 1, deletions: 0, new_messages: 0, is_full: false, greeting: None };
            self.input(*call, Input::Voicemail(Box::new((request.clone(), reply))));
        }
        self.world.run_for(Duration::from_secs(15));
        format!("{:?}", self.world.node.voicemail.last())
    }
}

fn action(kind: ActionKind, account: &str) -> Input {
    let kind = kind.into();
    let argument = TARGET_DID.into();
    let account = Some(account.into());
    Input::Action(Box::new(CallAction { kind, argument, account, ..CallAction::default() }))
}

#[test]
fn name_charges_and_rights_follow_the_parties_at_every_step() {
    let ways = [Way::Forward, Way::Menu, Way::Blind, Way::Api, Way::Attended, Way::AttendedOnSecondLine];
    let ends = DESTINATIONS.into_iter().flat_map(|destination| ["acme", "corp"].map(|owner| (destination, owner)));
    let cases =
        ends.flat_map(|end| ways.map(|way| (way, end))).chain([(Way::BlindToExtension, ("queue:support", "acme"))]);
    let mut faults = Vec::new();
    for (way, (destination, owner)) in cases {
        for has_takeovers in [false, true] {
            let mut run = Run::new(Case { way, destination, owner, has_takeovers });
            run.steps();
            faults.extend(run.faults.into_iter().chain(run.world.node.wire.faults));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
