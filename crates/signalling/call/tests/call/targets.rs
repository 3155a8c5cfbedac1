//! Places and ways: several gateways of a trunk, carriers that ask for credentials, bypassed media, codec policies,
//! numbers with a fallback.

use call::effect::{GatewayOutcome, MediaSide};
use sip::Name;
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const MINUTE: Duration = Duration::from_secs(60);

fn run(toml: &str, callees: Vec<AgentScript>) -> World {
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::hanging_up(1_000), callees);
    world.node.view = view(toml);
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    world
}

fn two_gateways() -> String {
    let one = "{ address = \"192.0.2.2:5060\" }";
    PARTNER_TABLES.replacen(one, &format!("{one}, {{ address = \"192.0.2.3:5060\", priority = 2 }}"), 1)
}

#[test]
fn the_next_gateway_of_a_trunk_is_tried_in_the_same_attempt() {
    for first in [AgentScript::unresponsive(), AgentScript::refuses(503)] {
        let world = run(&two_gateways(), vec![first, AgentScript::default()]);
        assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
        let rows: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, row.sip_code, &*row.egress_trunk)).collect();
        assert_eq!(rows, [(1, 200, "egress")]);
        assert_eq!(world.node.outcomes.last(), Some(&("egress".to_owned(), GatewayOutcome::Alive)));
    }
}

#[test]
fn a_late_answer_of_a_gateway_that_was_given_up_is_ended() {
    let slow = AgentScript { slow: Some(Duration::from_millis(4_200)), ..AgentScript::default() };
    let world = run(&two_gateways(), vec![slow, AgentScript::default()]);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    assert!(world.agents[1].seen.ended, "cancelled once it spoke\n{}", world.trace());
    assert_eq!(world.node.rows.len(), 1);
}

#[test]
fn challenging_carrier_gets_our_credentials() {
    let toml = PARTNER_TABLES.replacen(
        "timeout_seconds = 4",
        "timeout_seconds = 4\nregister = { registrar = \"192.0.2.2\", username = \"us\", password = \"pw\" }",
        1,
    );
    let asking = AgentScript { asks: true, ..AgentScript::default() };
    let world = run(&toml, vec![asking]);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    let invite = world.agents[1].seen.invite.as_ref().expect("an INVITE");
    assert!(
        invite.get(Name::ProxyAuthorization).is_some_and(|value| value.contains("username=\"us\"")),
        "{}",
        world.trace()
    );
    assert_eq!(invite.cseq().map(|cseq| cseq.number), Some(2));
    assert_eq!(world.node.rows.len(), 1);
    // Without credentials the caller is not bothered with a question that it cannot answer.
    let world =
        run(PARTNER_TABLES, vec![AgentScript { asks: true, ..AgentScript::default() }, AgentScript::refuses(486)]);
    assert_eq!(world.agents[0].seen.finals, [486], "{}", world.trace());
}

#[test]
fn bypassed_media_goes_from_end_to_end() {
    let world = run(
        &PARTNER_TABLES.replace("account = \"acme\"\n", "account = \"acme\"\nmedia = \"bypass\"\n"),
        vec![AgentScript::default()],
    );
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    let to_callee = world.agents[1].seen.sdp.clone();
    let to_caller = world.agents[0].seen.sdp.clone();
    assert!(to_callee.is_some_and(|sdp| String::from_utf8_lossy(&sdp).contains("c=IN IP4 192.0.2.1\r")));
    assert!(to_caller.is_some_and(|sdp| String::from_utf8_lossy(&sdp).contains("c=IN IP4 192.0.2.2\r")));
    assert!(world.node.media_updates.is_empty());
    assert_eq!(&*world.node.rows[0].codec, "PCMA");
}

#[test]
fn the_codecs_of_both_trunks_are_offered_and_none_in_common_is_488() {
    let with = |codecs: &str| {
        PARTNER_TABLES.replacen(
            "account = \"acme\"\n[trunk.egress]",
            &format!("account = \"acme\"\ncodecs = {codecs}\n[trunk.egress]"),
            2,
        )
    };
    let world = run(&with("[\"PCMU\"]"), vec![AgentScript::default()]);
    let offer = world.agents[1].seen.invite.as_ref().map(|invite| invite.body()).expect("an INVITE");
    assert!(String::from_utf8_lossy(&offer).contains("m=audio 20002 RTP/AVP 0 101\r\n"), "digits pass: {offer:?}");
    let world = run(&with("[\"G729\"]"), vec![AgentScript::default(), AgentScript::default()]);
    assert_eq!(world.agents[0].seen.finals, [488], "{}", world.trace());
}

#[test]
fn did_uses_its_fallback_when_its_destination_is_unreachable() {
    let toml = format!(
        "{PARTNER_TABLES}\n[[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"trunk:egress\"\n\
         on_failure = \"trunk:second\"\nring_seconds = 5\n"
    );
    let ringing = AgentScript { answers: Vec::new(), ..AgentScript::default() };
    let world = run(&toml, vec![ringing, AgentScript::default()]);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    let rows: Vec<_> = world.node.rows.iter().map(|row| (row.sip_code, row.q850, &*row.egress_trunk)).collect();
    assert_eq!(rows, [(480, 19, "egress"), (200, 16, "second")]);
}

#[test]
fn call_without_any_sdp_is_connected() {
    let mut world = World::new(
        7,
        NetworkFaults::default(),
        AgentScript { sdp: false, ..AgentScript::hanging_up(500) },
        vec![AgentScript { sdp: false, ..AgentScript::default() }],
    );
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    assert!(world.node.media_updates.iter().all(|update| update.side != MediaSide::A || !update.sends));
}

/// A call to a number that leads to a line.
fn to_line(contacts: &[&str], caller: AgentScript, callees: Vec<AgentScript>) -> World {
    let toml = format!(
        "{PARTNER_TABLES}\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"x\"\n\
         [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:alice\"\n"
    );
    let mut world = World::new(8, NetworkFaults::default(), caller, callees);
    world.node.view = view(&toml);
    world.node.policy.contacts = contacts.iter().map(|contact| contact.parse().expect("an address")).collect();
    world.node.policy.preferences = vec![1000, 500];
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    world
}

#[test]
fn a_user_is_called_at_its_contact_without_withheld_details() {
    let headers =
        vec![("P-Asserted-Identity", "<sip:+442071230001@192.0.2.1>".to_owned()), ("Privacy", "id".to_owned())];
    let caller = AgentScript { headers, ..AgentScript::hanging_up(500) };
    let world = to_line(&["192.0.2.2:5060"], caller, vec![AgentScript::default()]);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    let invite = world.agents[1].seen.invite.as_ref().expect("an INVITE");
    assert_eq!(invite.uri(), "sip:line@192.0.2.2:5060;ob");
    assert_eq!((invite.get(Name::PAssertedIdentity), invite.get(Name::Privacy)), (None, None));
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("anonymous.invalid")));
    assert_eq!((&*world.node.rows[0].egress_trunk, &*world.node.rows[0].egress_account), ("", "acme"));
}

#[test]
fn the_next_contact_of_a_line_is_tried_unless_the_person_refused() {
    let both = ["192.0.2.2:5060", "192.0.2.3:5060"];
    for (code, finals) in [(480, 200), (404, 200), (486, 486), (603, 603)] {
        let callees = vec![AgentScript::refuses(code), AgentScript::default()];
        let world = to_line(&both, AgentScript::hanging_up(500), callees);
        assert_eq!(world.agents[0].seen.finals, [finals], "{}", world.trace());
        assert_eq!(world.node.rows.len(), 1);
    }
}

#[test]
fn unregistered_user_gives_480() {
    let world = to_line(&[], AgentScript::default(), Vec::new());
    assert_eq!(world.agents[0].seen.finals, [480], "{}", world.trace());
    assert_eq!(world.node.rows[0].q850, 20);
}
