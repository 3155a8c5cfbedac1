//! Admission of callers, and the identity presented to the callee.

use call::{Effect, Settings, UnknownSourcePolicy};
use sip::{Method, Name};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const MINUTE: Duration = Duration::from_secs(60);

/// The caller comes from an address that no trunk has, so that only a digest lets it in.
fn by_digest(caller: AgentScript, more: &str) -> World {
    by_digest_with(Settings::default(), caller, more)
}

fn by_digest_with(settings: Settings, caller: AgentScript, more: &str) -> World {
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.node.settings = settings;
    let toml = PARTNER_TABLES.replace("from = [\"192.0.2.1/32\"]", more);
    world.node.view = view(&format!(
        "{toml}\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"secret\"\nplan = \"retail\"\ncaller = \"+442071230007\"\n"
    ));
    world.call("442071230000");
    world.run_for(MINUTE);
    world
}

const OTHER_SOURCE: &str = "from = [\"198.51.100.1/32\"]";

#[test]
fn user_authenticates_by_digest_and_presents_its_own_number() {
    let caller = AgentScript { user: "alice", password: Some(("alice", "secret")), ..AgentScript::hanging_up(1_000) };
    let world = by_digest(caller, OTHER_SOURCE);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    let invite = world.agents[1].seen.invite.as_ref().expect("an INVITE");
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("<sip:+442071230007@")), "{invite:?}");
    assert_eq!(invite.get(Name::Authorization), None);
    assert_eq!((world.node.rows.len(), world.node.made, world.node.ended), (1, 2, 2), "the challenge leaves no record");
    assert_eq!((&*world.node.rows[0].ingress_trunk, &*world.node.rows[0].ingress_account), ("", "acme"));
}

/// A call's channel releases, and the CANCEL, BYE and final responses that end it, in order.
fn clearing_order(caller: AgentScript, callee: AgentScript) -> Vec<String> {
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![callee]);
    world.node.view = view(PARTNER_TABLES);
    world.node.effects = Some(Vec::new());
    world.call("442071230000");
    world.run_for(MINUTE);
    let step = |effect: &Effect| {
        let Effect::Send { outline, .. } = effect else {
            let ingress = matches!(effect, Effect::ReleaseIngress { .. }).then_some("ingress");
            return ingress.or(matches!(effect, Effect::ReleaseEgress { .. }).then_some("egress")).map(str::to_owned);
        };
        match (outline.method, outline.code) {
            (Method::Bye | Method::Cancel, None) => Some(format!("{:?}", outline.method)),
            (Method::Bye, Some(code)) | (Method::Invite, Some(code @ 300..)) => Some(code.to_string()),
            _ => None,
        }
    };
    world.node.effects.iter().flatten().filter_map(|(_, effect)| step(effect)).collect()
}

#[test]
fn caller_can_redial_as_soon_as_it_learns_of_the_end_and_the_callee_is_never_over_its_limit() {
    let plain = AgentScript::default;
    assert_eq!(clearing_order(plain(), AgentScript::refuses(486)), ["egress", "ingress", "486"]);
    let impatient = AgentScript { cancel: Some(Duration::from_secs(1)), ..plain() };
    let ringing = AgentScript { answers: Vec::new(), ..plain() };
    assert_eq!(clearing_order(impatient, ringing), ["Cancel", "egress", "ingress", "487"]);
    assert_eq!(clearing_order(AgentScript::hanging_up(1_000), plain()), ["ingress", "200", "Bye", "egress"]);
    assert_eq!(clearing_order(plain(), AgentScript::hanging_up(1_000)), ["ingress", "200", "Bye", "egress"]);
}

/// A call from the address of acme's trunk, where both acme and bravo have a SIP domain.
fn from_shared_address(user: &'static str, password: Option<(&'static str, &'static str)>, target: &str) -> World {
    let bravo = r#"
[[account]]
name = "bravo"
currency = "EUR"
domain = "bravo.example"

[[user]]
name = "desk@bravo.example"
account = "bravo"
password = "secret"
plan = "retail"
caller = "+442071230007"

[[user]]
name = "plain"
account = "bravo"
password = "secret"
plan = "retail"
caller = "+442071230008"
"#;
    let caller = AgentScript { user, password, ..AgentScript::hanging_up(1_000) };
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    let acme = PARTNER_TABLES.replace("name = \"acme\"", "name = \"acme\"\ndomain = \"acme.example\"");
    world.node.view = view(&format!("{acme}{bravo}"));
    world.call(target);
    world.run_for(MINUTE);
    world
}

#[test]
fn a_trunk_address_does_not_capture_calls_from_the_domain_of_another_account() {
    for (from, login) in
        [("desk@bravo.example", "desk"), ("+442071230007@Bravo.Example", "desk"), ("plain@bravo.example", "plain")]
    {
        let world = from_shared_address(from, Some((login, "secret")), "442071230000");
        assert_eq!(world.agents[0].seen.finals, [200], "{from} {}", world.trace());
        assert_eq!((&*world.node.rows[0].ingress_trunk, &*world.node.rows[0].ingress_account), ("", "bravo"), "{from}");
        let world = from_shared_address(from, None, "442071230000");
        assert_eq!(world.agents[0].seen.finals, [401], "{from} {}", world.trace());
    }
}

#[test]
fn a_trunk_is_not_challenged_for_a_caller_id_that_equals_a_user_name() {
    for (from, target) in
        [("plain", "442071230000"), ("desk@acme.example", "442071230000"), ("desk", "sip:442071230000@bravo.example")]
    {
        let world = from_shared_address(from, None, target);
        assert_eq!(world.agents[0].seen.finals, [200], "{from} {}", world.trace());
        assert_eq!(&*world.node.rows[0].ingress_trunk, "ingress", "{from}");
    }
}

#[test]
fn a_wrong_password_and_a_wrong_name_are_not_distinguished() {
    for (user, credentials, finals) in [
        ("alice", None, [401]),
        ("mallory", None, [401]),
        ("alice", Some(("alice", "wrong")), [403]),
        ("alice", Some(("mallory", "wrong")), [403]),
    ] {
        for unknown_source in [UnknownSourcePolicy::Forbidden, UnknownSourcePolicy::Silent] {
            let caller = AgentScript { user, password: credentials, ..AgentScript::default() };
            let settings = Settings { unknown_source, ..Settings::default() };
            let world = by_digest_with(settings, caller, OTHER_SOURCE);
            assert_eq!(world.agents[0].seen.finals, finals, "{user} {credentials:?} {}", world.trace());
            assert!(world.agents[1].seen.requests.is_empty() && world.node.rows.is_empty());
        }
    }
}

#[test]
fn a_password_only_trunk_is_challenged_regardless_of_from() {
    let trunk = "username = \"pbx\"\npassword = \"s3cret\"";
    for user in ["pbx", "+442071230001"] {
        let caller = AgentScript { user, password: Some(("pbx", "s3cret")), ..AgentScript::hanging_up(1_000) };
        let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
        world.node.view = view(&PARTNER_TABLES.replace("from = [\"192.0.2.1/32\"]", trunk));
        world.call("442071230000");
        world.run_for(MINUTE);
        assert_eq!(world.agents[0].seen.finals, [200], "{user} {}", world.trace());
        assert_eq!(&*world.node.rows[0].ingress_trunk, "ingress");
    }
}

#[test]
fn a_trunk_that_has_a_password_and_addresses_is_challenged_at_these_only() {
    let both = "username = \"pbx\"\npassword = \"s3cret\"\nfrom = [\"ADDRESS/32\"]";
    for (address, finals) in [("192.0.2.1", [200]), ("192.0.2.7", [403])] {
        let caller = AgentScript { password: Some(("pbx", "s3cret")), ..AgentScript::hanging_up(1_000) };
        let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
        let from = both.replace("ADDRESS", address);
        world.node.view = view(&PARTNER_TABLES.replace("from = [\"192.0.2.1/32\"]", &from));
        world.call("442071230000");
        world.run_for(MINUTE);
        assert_eq!(world.agents[0].seen.finals, finals, "{address} {}", world.trace());
    }
}

#[test]
fn trunk_with_a_certificate_is_identified_only_by_that_certificate() {
    let certificate = "certificate = \"sip.acme.example\"";
    let beside = |from: &str| format!("{certificate}\nfrom = [\"{from}/32\"]");
    for (ingress, proven, finals) in [
        (certificate.to_owned(), vec!["mail.acme.example", "sip.acme.example"], [200]),
        (certificate.to_owned(), vec!["*.acme.example"], [200]),
        (certificate.to_owned(), vec!["*.example", "acme.example", "x.sip.acme.example"], [403]),
        (certificate.to_owned(), vec![], [403]),
        (beside("192.0.2.1"), vec!["sip.acme.example"], [200]),
        (beside("192.0.2.1"), vec![], [403]),
        (beside("192.0.2.7"), vec!["sip.acme.example"], [403]),
    ] {
        let mut world =
            World::new(6, NetworkFaults::default(), AgentScript::hanging_up(1_000), vec![AgentScript::default()]);
        world.node.view = view(&PARTNER_TABLES.replace("from = [\"192.0.2.1/32\"]", &ingress));
        world.node.proven = Some(proven.iter().map(|name| Box::from(*name)).collect());
        world.call("442071230000");
        world.run_for(MINUTE);
        assert_eq!(world.agents[0].seen.finals, finals, "{ingress} {proven:?} {}", world.trace());
    }
}

#[test]
fn trunk_certificate_is_recognised_before_any_invite() {
    let view = view(&PARTNER_TABLES.replace("from = [\"192.0.2.1/32\"]", "certificate = \"sip.acme.example\""));
    let is_partner = |name: &str| call::is_partner(&view, &[Box::<str>::from(name)]);
    assert!(is_partner("sip.acme.example") && is_partner("*.acme.example"));
    assert!(!is_partner("acme.example") && !is_partner("*.example") && !call::is_partner(&view, &[]));
}

fn shown(policy: &str, headers: Vec<(&'static str, String)>) -> sip::Message {
    let caller = AgentScript { headers, ..AgentScript::hanging_up(500) };
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.node.view = view(&PARTNER_TABLES.replace("caller_policy = \"pass\"", policy));
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    world.agents[1].seen.invite.clone().expect("an INVITE")
}

#[test]
fn the_caller_policy_decides_what_is_shown() {
    let invite = shown("caller_policy = \"pass\"", Vec::new());
    assert!(invite.get(Name::From).is_some_and(|from| from.starts_with("\"Agent\" <sip:+442071230001@192.0.2.100")));
    let invite = shown("caller_policy = \"replace\"\ndefault_caller = \"+442071239999\"", Vec::new());
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("+442071239999")));
    assert!(invite.get(Name::PAssertedIdentity).is_some_and(|value| value.contains("+442071239999")));
}

#[test]
fn privacy_hides_the_caller_and_keeps_the_asserted_identity_for_the_carrier() {
    let headers =
        vec![("P-Asserted-Identity", "<sip:+442071230001@192.0.2.1>".to_owned()), ("Privacy", "id".to_owned())];
    let invite = shown("caller_policy = \"pass\"", headers);
    assert!(
        invite.get(Name::From).is_some_and(|from| from.starts_with("\"Anonymous\" <sip:anonymous@anonymous.invalid>"))
    );
    assert_eq!(invite.get(Name::PAssertedIdentity), Some("<sip:+442071230001@192.0.2.100;user=phone>"));
    assert_eq!(invite.get(Name::Privacy), Some("id"));
}

#[test]
fn unsupported_required_extension_gets_420() {
    let caller = AgentScript { headers: vec![("Require", "gruu".to_owned())], ..AgentScript::default() };
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [420], "{}", world.trace());
    assert_eq!(world.agents[0].seen.answer.as_ref().and_then(|answer| answer.get(Name::Unsupported)), Some("gruu"));
}

#[test]
fn a_session_interval_below_the_minimum_is_422() {
    let headers = vec![("Supported", "timer".to_owned()), ("Session-Expires", "30".to_owned())];
    let caller = AgentScript { headers, ..AgentScript::default() };
    let mut world = World::new(6, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.call("442071230000");
    world.run_for(MINUTE);
    world.assert_settled();
    assert_eq!(world.agents[0].seen.finals, [422], "{}", world.trace());
    assert_eq!(world.agents[0].seen.answer.as_ref().and_then(sip::Message::min_se), Some(90));
}
