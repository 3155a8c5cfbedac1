//! The forwarding and codec settings of SIP users.

use crate::browsers::{SECOND, end, sent_sdp};
use sip::Name;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const CARRIER: usize = 1;
const SECOND_CARRIER: usize = 2;
const ANN: usize = 3;
const BEN: usize = 4;
const DID: &str = "[[number]]\nnumber = '+442071230000'\naccount = 'acme'\nto = 'user:ann'\n";

/// Ann has extension 101 and this `phone`. Each user's row ends with its `keys`.
fn office(keys: [&str; 2], phone: AgentScript) -> World {
    let user = |name| format!("[[user]]\nname = '{name}'\naccount = 'acme'\npassword = 'x'\nplan = 'retail'");
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 4]);
    world.agents[ANN].script = phone;
    let partners = PARTNER_TABLES.replace("account = \"acme\"\n[trunk.egress]", "[trunk.egress]");
    world.node.view =
        view(&[partners.as_str(), &user("ann"), "extension = '101'", keys[0], &user("ben"), keys[1]].join("\n"));
    world.node.policy.contacts = world.agents[ANN..].iter().map(|phone| phone.address).collect();
    world.node.policy.users = vec!["ann", "ben"];
    world
}

fn rings() -> AgentScript {
    AgentScript { answers: Vec::new(), ..AgentScript::default() }
}

/// Ends the call once it is answered, and returns the trunk of each attempt, or `phone`.
fn attempts(mut world: World) -> String {
    for _ in 0..100 {
        if world.agents[0].seen.finals.is_empty() {
            world.run_for(SECOND);
        }
    }
    if world.agents[0].is_talking() {
        world.act(0, testkit::Agent::hang_up);
    }
    world.run_for(SECOND * 120);
    world.assert_settled();
    let trunks =
        world.node.rows.iter().map(|row| if row.egress_trunk.is_empty() { "phone" } else { &*row.egress_trunk });
    trunks.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_reason_has_its_destination_by_extension_name_or_did() {
    let keys = "on_busy = 'user:ben'\non_no_answer = 'number:+33123456789'\non_unreachable = 'trunk:second'";
    for (dialled, did) in [("101", ""), ("ann", ""), ("+442071230000", DID)] {
        for (phone, expected) in [
            (AgentScript::default(), "phone"),
            (AgentScript::refuses(486), "phone phone"),
            (rings(), "phone egress"),
            (AgentScript::unresponsive(), "phone second"),
            (AgentScript::refuses(403), "phone second"),
            (AgentScript::refuses(433), "phone"),
        ] {
            let mut world = office([keys, did], phone);
            world.call(dialled);
            assert_eq!(attempts(world), expected, "{dialled}");
        }
    }
}

#[test]
fn forwarded_call_names_a_did_of_the_account_and_fails_over_between_carriers() {
    let conditional = "on_busy = 'number:+447700900123'\non_no_answer = 'number:+447700900123'";
    let always = "forward_to = 'number:+447700900123'";
    for (keys, did, reason) in [(conditional, DID, "user-busy"), (always, DID, "unconditional"), (always, "", "")] {
        let mut world = office([keys, did], AgentScript::refuses(486));
        world.agents[CARRIER].script = AgentScript::refuses(503);
        world.call("101");
        world.run_for(SECOND * 5);
        assert_eq!(world.agents[ANN].seen.invite.is_some(), keys == conditional);
        let invite = world.agents[SECOND_CARRIER].seen.invite.as_ref().expect("forwarded");
        let diversion = invite.get(Name::Diversion).map(|it| it.contains("442071230000") && it.ends_with(reason));
        assert_eq!(diversion, (!did.is_empty()).then_some(true), "{:?}", invite.get(Name::Diversion));
        end(world);
    }
}

#[test]
fn mailbox_of_the_called_user_follows_all_else_also_after_a_takeover() {
    let by_did = format!("voicemail = true\n{DID}on_no_answer = 'user:ben'");
    let explicit = "voicemail = true\non_busy = 'voicemail:ann'\non_no_answer = 'user:ben'";
    for (keys, dialled, expected) in [
        (["voicemail = true", ""], "101", "phone voicemail:ann"),
        ([explicit, "voicemail = true"], "101", "phone phone voicemail:ann"),
        (["on_no_answer = 'user:ben'", "voicemail = true"], "101", "phone phone voicemail:ben"),
        (["voicemail = true", &by_did], "+442071230000", "phone phone voicemail:ann"),
        (["voicemail = true\nforward_to = 'user:ben'", ""], "101", "phone voicemail:ann"),
    ] {
        for takes_over in [false, true] {
            let mut world = office(keys, rings());
            world.agents[BEN].script = rings();
            world.call(dialled);
            world.run_for(SECOND * 2);
            if takes_over {
                world.fail_over(SECOND);
            }
            assert_eq!(attempts(world), expected, "{keys:?}, takeover: {takes_over}");
        }
    }
}

#[test]
fn loop_and_forbidden_country_are_rejected() {
    let abroad = "forward_to = 'number:+33123456789'\ncountries = ['GB']";
    for (keys, code) in [(["forward_to = 'user:ben'", "forward_to = 'user:ann'"], 482), ([abroad, ""], 403)] {
        let mut world = office(keys, AgentScript::default());
        world.call("101");
        world.run_for(SECOND * 5);
        assert_eq!(world.agents[0].seen.finals, [code], "{}", world.trace());
    }
}

#[test]
fn group_rings_a_member_whatever_its_forwarding() {
    let group = format!("[[group]]\nname = 'all'\nmembers = ['user:ann']\n{}", DID.replace("user:ann", "group:all"));
    let mut world = office(["forward_to = 'trunk:second'\nvoicemail = true", &group], AgentScript::refuses(486));
    world.call("+442071230000");
    assert_eq!(attempts(world), "phone");
}

#[test]
fn phone_is_offered_only_its_codecs_and_is_transcoded_on_request() {
    for (keys, offered) in [
        ("codecs = ['PCMU']", Some("0")),
        ("codecs = ['G722']", None),
        ("codecs = ['G722']\ntranscode = true", Some("9")),
    ] {
        let mut world = office([keys, ""], rings());
        world.agents[0].script.formats = "8 0";
        world.call("101");
        world.run_for(SECOND);
        let sdp = world.agents[ANN].seen.invite.is_some().then(|| sent_sdp(&world, ANN));
        let formats = sdp.map(|sdp| sdp.medias().flat_map(|media| media.formats()).collect::<Vec<_>>().join(" "));
        assert_eq!(formats.as_deref(), offered, "{keys}");
    }
}
