//! Carriers that ask for a digest (RFC 3261 §22): every request is answered, within a dialog or not, at every gateway.

use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::ScriptedProvisionalResponse;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const CARRIER: usize = 1;

/// A carrier that asks with every request.
fn guarding() -> AgentScript {
    AgentScript { guards: true, ..AgentScript::default() }
}

/// A call through the trunk `egress`, whose password we have.
fn calling(caller: AgentScript, carriers: Vec<AgentScript>, more: &str) -> World {
    let login = "timeout_seconds = 4\nregister = { registrar = \"192.0.2.2\", username = \"us\", password = \"pw\" }";
    let mut world = World::new(7, NetworkFaults::default(), caller, carriers);
    let toml = PARTNER_TABLES.replacen("timeout_seconds = 4", login, 1);
    world.node.view = view(&toml.replace("name = \"egress\"", &format!("name = \"egress\"\n{more}")));
    world.call("442071230000");
    world
}

fn end(mut world: World, who: usize) -> World {
    world.act(who, testkit::Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert!(world.agents[CALLER].seen.ended && world.agents[CARRIER].seen.ended, "{}", world.trace());
    world
}

#[test]
fn every_request_forwarded_to_a_carrier_answers_its_challenge() {
    let mut world = calling(AgentScript::default(), vec![guarding()], "");
    world.run_for(SECOND * 2);
    for (method, body) in [("INFO", false), ("UPDATE", true), ("INVITE", true), ("INVITE", false)] {
        world.act(CALLER, |agent, now| {
            let body = if body { agent.describe("sendrecv") } else { Default::default() };
            agent.request(now, method, "application/sdp", &body);
        });
        world.run_for(SECOND);
        let caller = &world.agents[CALLER].seen;
        let carrier = &world.agents[CARRIER].seen;
        let heard = if method == "INVITE" { caller.finals.last() } else { caller.replies.last().map(|(_, code)| code) };
        assert_eq!(heard, Some(&200), "{method}\n{}", world.trace());
        assert_eq!(carrier.asked.len(), carrier.requests.len() / 2, "each is asked once\n{}", world.trace());
    }
    let world = end(world, CALLER);
    let carrier = &world.agents[CARRIER].seen;
    assert_eq!(carrier.asked.last(), Some(&Method::Bye), "{}", world.trace());
    assert!(carrier.ack_credentials.iter().all(Option::is_some), "{:?}", carrier.ack_credentials);
}

#[test]
fn refreshes_that_are_challenged_keep_the_call() {
    for allow in ["INVITE, ACK, BYE, UPDATE", "INVITE, ACK, BYE"] {
        let carrier = AgentScript { headers: vec![("Allow", allow.to_owned())], ..guarding() };
        let mut world = calling(AgentScript::default(), vec![carrier], "session_expires = 90");
        world.run_for(SECOND * 600);
        assert!(world.agents.iter().all(testkit::Agent::is_talking), "{allow}\n{}", world.trace());
        let refresh = if allow.contains("UPDATE") { Method::Update } else { Method::Invite };
        let asked = world.agents[CARRIER].seen.asked.iter().filter(|method| **method == refresh).count();
        assert!(asked > 10, "{asked} {}", world.trace());
        end(world, CALLER);
    }
}

#[test]
fn challenge_from_a_calling_carrier_is_answered_with_the_trunk_password() {
    let mut world = World::new(
        7,
        NetworkFaults::default(),
        AgentScript { guards: true, ..AgentScript::default() },
        vec![AgentScript::default()],
    );
    let login = "[trunk.egress]\ngateways = [ { address = \"192.0.2.1:5060\" } ]\n\
                 register = { registrar = \"192.0.2.1\", username = \"us\", password = \"pw\" }\n[trunk.ingress]\nfrom";
    world.node.view = view(&PARTNER_TABLES.replacen("[trunk.ingress]\nfrom", login, 1));
    world.call("442071230000");
    world.run_for(SECOND * 2);
    let world = end(world, CARRIER);
    assert_eq!(world.agents[CALLER].seen.requests, [Method::Bye, Method::Bye], "{}", world.trace());
}

#[test]
fn each_gateway_is_answered_with_its_own_nonce() {
    let one = "{ address = \"192.0.2.2:5060\" }";
    let first = AgentScript { guards: true, ..AgentScript::refuses(503) };
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::hanging_up(1_000), vec![first, guarding()]);
    let toml = PARTNER_TABLES.replacen(one, &format!("{one}, {{ address = \"192.0.2.3:5060\", priority = 2 }}"), 1);
    let login = "timeout_seconds = 4\nregister = { registrar = \"192.0.2.2\", username = \"us\", password = \"pw\" }";
    world.node.view = view(&toml.replacen("timeout_seconds = 4", login, 1));
    world.call("442071230000");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
    for carrier in &world.agents[1..] {
        assert_eq!(carrier.seen.asked.first(), Some(&Method::Invite), "{}", world.trace());
    }
    let invite = world.agents[2].seen.invite.as_ref().expect("called");
    assert_eq!(invite.cseq().map(|cseq| cseq.number), Some(4), "{}", world.trace());
}

#[test]
fn prack_refers_to_the_authenticated_invite() {
    let ring = ScriptedProvisionalResponse { sdp: true, reliable: true, ..ScriptedProvisionalResponse::plain(50, 183) };
    let carrier = AgentScript { rings: vec![ring], ..guarding() };
    let mut caller = AgentScript::hanging_up(1_000);
    caller.headers = vec![("Supported", "100rel".into())];
    let mut world = calling(caller, vec![carrier], "");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert!(world.agents[CALLER].seen.replies.contains(&(Method::Prack, 200)), "{}", world.trace());
    let prack = world.agents[CARRIER].seen.within.iter().find(|message| message.method() == Method::Prack);
    assert_eq!(prack.and_then(|prack| prack.get(Name::RAck)), Some("1 2 INVITE"));
}

#[test]
fn a_wrong_password_is_tried_once() {
    let mut world = calling(AgentScript::default(), vec![AgentScript::default(), AgentScript::refuses(486)], "");
    // A repeated nonce means that the digest response was wrong.
    let question = "Digest realm=\"carrier\", nonce=\"same\", algorithm=MD5, qop=\"auth\"";
    world.agents[CARRIER].script =
        AgentScript { headers: vec![("Proxy-Authenticate", question.into())], ..AgentScript::refuses(407) };
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[CARRIER].seen.requests, [Method::Invite, Method::Invite], "{}", world.trace());
    assert_eq!(world.agents[CALLER].seen.finals, [486], "the next carrier is called");
}
