//! The identity that each party of a call receives: numbers, names, hosts and forwarding history.

use sip::{Message, Name};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const MINUTE: Duration = Duration::from_secs(60);

/// Numbers of acme: one for a line, one that forwards to it, one that goes out again, one with a stand-in, and one of a
/// PBX that registers.
const NUMBERS: &str = r#"
[[user]]
name = "alice"
account = "acme"
password = "secret"
caller = "+442071230007"
plan = "retail"

[[trunk]]
name = "pbx"
account = "acme"
[trunk.ingress]
username = "pbx"
password = "s3cret"
registers = true

[[number]]
number = "+442071230007"
account = "acme"
to = "user:alice"

[[number]]
number = "+442071230008"
account = "acme"
to = "number:+442071230007"

[[number]]
number = "+442071230009"
account = "acme"
to = "number:+33123456789"

[[number]]
number = "+442071230010"
account = "acme"
to = "trunk:egress"
on_failure = "trunk:second"

[[number]]
number = "+442071230011"
account = "acme"
to = "trunk:pbx"
"#;

fn headers(lines: &[(&'static str, &str)]) -> Vec<(&'static str, String)> {
    lines.iter().map(|(name, value)| (*name, (*value).to_owned())).collect()
}

/// A call to `number` over changed tables, played to its end. Lines and PBXs are registered where the first callee is.
fn play(change: impl Fn(String) -> String, caller: AgentScript, callees: Vec<AgentScript>, number: &str) -> World {
    let mut world = World::new(5, NetworkFaults::default(), caller, callees);
    world.node.view = view(&change([PARTNER_TABLES, NUMBERS].concat()));
    world.node.policy.contacts = vec![world.agents[1].address];
    world.call(number);
    world.run_for(MINUTE);
    if world.agents[0].seen.challenges == 0 {
        world.assert_settled();
    }
    world
}

/// The INVITE that the first callee gets for one with these headers.
fn invited(change: impl Fn(String) -> String, lines: &[(&'static str, &str)], number: &str) -> Message {
    let caller = AgentScript { headers: headers(lines), ..AgentScript::hanging_up(500) };
    let world = play(change, caller, vec![AgentScript::default()], number);
    world.agents[1].seen.invite.clone().unwrap_or_else(|| panic!("no INVITE\n{}", world.trace()))
}

fn unchanged(toml: String) -> String {
    toml
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(message.bytes()).into_owned()
}

const WITHHELD_CALLER_HEADERS: [(&str, &str); 8] = [
    ("Privacy", "id"),
    ("P-Asserted-Identity", "\"Ann\" <sip:+442071230001@192.0.2.1>"),
    ("Remote-Party-ID", "<sip:+442071230001@192.0.2.1>;party=calling;privacy=full"),
    ("Referred-By", "<sip:+442071230001@192.0.2.1>"),
    ("Organization", "Ann Ltd"),
    ("X-Caller", "02071230001"),
    ("Identity", "signed;info=<https://cert.example/a>"),
    ("X-Plain", "kept"),
];

#[test]
fn a_withheld_number_is_sent_only_to_carriers() {
    for number in ["442071230007", "442071230011"] {
        let invite = invited(unchanged, &WITHHELD_CALLER_HEADERS, number);
        let text = text(&invite);
        assert!(text.contains("From: \"Anonymous\" <sip:anonymous@anonymous.invalid>;tag="), "{text}");
        assert!(!text.contains("71230001") && !text.contains("Ann") && !text.contains("signed"), "{text}");
        assert_eq!(invite.get_other("X-Plain"), Some("kept"));
    }
    let invite = invited(unchanged, &WITHHELD_CALLER_HEADERS, "442071230000");
    assert_eq!(invite.get(Name::Privacy), Some("id"));
    assert_eq!(invite.get(Name::PAssertedIdentity), Some("\"Ann\" <sip:+442071230001@192.0.2.100;user=phone>"));
    assert_eq!(invite.get(Name::RemotePartyId), None);
    assert!(invite.get(Name::Identity).is_some() && invite.get_other("X-Caller").is_some());
}

#[test]
fn remote_party_id_alone_hides_and_names_the_caller() {
    let old = [("Remote-Party-ID", "\"Ann\" <sip:+442071230002@192.0.2.1>;party=calling;privacy=full;screen=yes")];
    let invite = invited(unchanged, &old, "442071230000");
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("anonymous.invalid")));
    assert!(invite.get(Name::PAssertedIdentity).is_some_and(|value| value.contains("+442071230002@")));
}

#[test]
fn a_number_stays_hidden_within_the_call() {
    let caller = AgentScript { headers: headers(&WITHHELD_CALLER_HEADERS[..2]), ..AgentScript::default() };
    let mut world = World::new(5, NetworkFaults::default(), caller, vec![AgentScript::default()]);
    world.node.view = view(&[PARTNER_TABLES, NUMBERS].concat());
    world.node.policy.contacts = vec![world.agents[1].address];
    world.call("442071230007");
    world.run_for(Duration::from_secs(5));
    world.act(0, |agent, now| {
        let body = agent.describe("sendrecv");
        agent.request_in(now, 0, "INVITE", "application/sdp", &body, |builder| {
            builder.add(Name::PAssertedIdentity, "<sip:+442071230001@192.0.2.1>");
        });
    });
    world.run_for(Duration::from_secs(5));
    let again = world.agents[1].seen.within.first().expect("a re-INVITE");
    assert_eq!(again.get(Name::PAssertedIdentity), None, "{}", world.trace());
}

#[test]
fn withheld_callee_identity_is_not_shown_to_a_user() {
    let callee = AgentScript {
        headers: headers(&[("P-Asserted-Identity", "<sip:+33123456700@192.0.2.2>"), ("Privacy", "id")]),
        ..AgentScript::default()
    };
    let by_line = |toml: String| toml.replace("from = [\"192.0.2.1/32\"]", "from = [\"198.51.100.1/32\"]");
    let line = AgentScript { user: "alice", password: Some(("alice", "secret")), ..AgentScript::hanging_up(500) };
    for (change, caller, shown) in [
        (Box::new(by_line) as Box<dyn Fn(String) -> String>, line, None),
        (Box::new(unchanged), AgentScript::hanging_up(500), Some("<sip:+33123456700@192.0.2.100;user=phone>")),
    ] {
        let world = play(change, caller, vec![callee.clone()], "33123456789");
        let answer = world.agents[0].seen.answer.as_ref().expect("an answer");
        assert_eq!(answer.get(Name::PAssertedIdentity), shown, "{}", world.trace());
    }
}

fn owned(toml: String) -> String {
    toml.replacen("caller_policy = \"pass\"", "caller_policy = \"owned\"\ndefault_caller = \"+442071230007\"", 1)
}

#[test]
fn a_number_that_may_not_be_shown_is_shown_in_no_header() {
    let foreign = [
        ("P-Asserted-Identity", "\"+33 700 000 000\" <sip:+33700000000@192.0.2.1>"),
        ("Remote-Party-ID", "<sip:+33700000000@192.0.2.1>;party=calling"),
        ("Diversion", "<sip:+33700000000@192.0.2.1>;reason=unconditional"),
        ("Diversion", "<sip:+442071230008@192.0.2.1>;reason=user-busy"),
        ("History-Info", "<sip:+33700000000@192.0.2.1>;index=1"),
        ("Identity", "signed;info=<https://cert.example/a>"),
    ];
    let invite = invited(owned, &foreign, "442071230000");
    let text = text(&invite);
    assert!(!text.contains("+33") && !text.contains("\"Agent\"") && !text.contains("signed"), "{text}");
    assert!(text.contains("From: <sip:+442071230007@192.0.2.100;user=phone>;tag="), "{text}");
    assert_eq!(invite.get(Name::Diversion), Some("<sip:+442071230008@192.0.2.100;user=phone>;reason=user-busy"));
}

#[test]
fn the_callers_category_stays_a_parameter_of_its_number() {
    for (received, sent) in [
        ("<sip:+442071230001;cpc=payphone@ims;user=phone>", "+442071230001;cpc=payphone@192.0.2.100;user=phone"),
        ("<tel:+442071230001;oli=27>", "+442071230001;oli=27@192.0.2.100;user=phone"),
        ("<sip:+442071230001@sbc;user=phone;cpc=test>", "+442071230001;cpc=test@192.0.2.100;user=phone"),
        ("<sip:+442071230001;isup-oli=62@sbc>", "+442071230001;isup-oli=62@192.0.2.100;user=phone"),
        ("<sip:+442071230001@sbc;isup-oli=62>", "+442071230001@192.0.2.100;user=phone;isup-oli=62"),
    ] {
        let invite = invited(unchanged, &[("P-Asserted-Identity", received)], "442071230000");
        let asserted = invite.get(Name::PAssertedIdentity).expect("asserted");
        assert!(asserted.ends_with(&format!("<sip:{sent}>")), "{asserted}");
    }
    let both = [("P-Asserted-Identity", "<sip:+442071230001@ims>, <tel:+442071230001;cpc=payphone>")];
    let invite = invited(unchanged, &both, "442071230000");
    assert_eq!(invite.values(Name::PAssertedIdentity).last(), Some("<tel:+442071230001;cpc=payphone>"));
}

#[test]
fn no_host_of_the_callers_network_is_revealed() {
    let inside = [
        ("P-Asserted-Identity", "<sip:+442071230001@pbx.inside.example>"),
        ("Diversion", "\"Desk\" <sip:+442071230002@pbx.inside.example:5070>;reason=user-busy"),
        ("History-Info", "<sip:+442071230002@pbx.inside.example?Reason=SIP%3Bcause%3D486>;index=1"),
        ("Call-Info", "<http://pbx.inside.example/a.png>;purpose=icon, <sip:pbx.inside.example>;answer-after=0"),
        ("Alert-Info", "<http://pbx.inside.example/Bellcore-dr2>;info=external"),
        ("P-Charging-Vector", "icid-value=1;icid-generated-at=pbx.inside.example"),
        ("Reply-To", "<sip:ann@pbx.inside.example>"),
        ("In-Reply-To", "1@pbx.inside.example"),
    ];
    let invite = invited(unchanged, &inside, "442071230000");
    assert!(!text(&invite).contains("inside"), "{}", text(&invite));
    assert_eq!(
        invite.get(Name::Diversion),
        Some("\"Desk\" <sip:+442071230002@192.0.2.100;user=phone>;reason=user-busy")
    );
    assert_eq!(invite.get_other("Call-Info"), Some("<sip:192.0.2.100>;answer-after=0"));
    assert_eq!(invite.get_other("Alert-Info"), Some("<http://anonymous.invalid/Bellcore-dr2>;info=external"));
}

#[test]
fn emergency_service_gets_the_identity_of_a_withheld_caller() {
    let emergency =
        |toml| toml + "[[screen]]\nname = \"sos\"\nemergency = [ { number = \"112\", trunks = [\"egress\"] } ]\n";
    let known = "<https://data.example/7>;purpose=EmergencyCallData.ProviderInfo, <urn:emergency:uid:callid:7:example>";
    for privacy in ["id", "none"] {
        let invite = invited(emergency, &[("Privacy", privacy), ("Call-Info", known)], "112");
        assert_eq!(invite.get_other("Call-Info"), Some(known), "{privacy}");
    }
    let usual = invited(unchanged, &[("Privacy", "id"), ("Call-Info", known)], "442071230000");
    assert_eq!(usual.get_other("Call-Info"), None);
}

#[test]
fn the_asserted_name_and_both_identities_go_on() {
    let asserted = [("P-Asserted-Identity", "\"Example Ltd\" <sip:+442071230001@192.0.2.1>, <tel:+442071230001>")];
    let invite = invited(unchanged, &asserted, "442071230000");
    let values: Vec<_> = invite.values(Name::PAssertedIdentity).collect();
    assert_eq!(values, ["\"Example Ltd\" <sip:+442071230001@192.0.2.100;user=phone>", "<tel:+442071230001>"]);
    // A carrier that reads the asserted identity would show no name at all if only From had it.
    let invite = invited(unchanged, &[], "442071230000");
    assert!(invite.get(Name::PAssertedIdentity).is_some_and(|value| value.starts_with("\"Agent\" <")));
}

#[test]
fn addresses_have_no_port_and_are_marked_as_numbers() {
    let invite = invited(|toml| toml.replacen("tech_prefix = \"99\"", "", 1), &[], "442071230000");
    assert_eq!(invite.uri(), "sip:+442071230000@192.0.2.2:5060;user=phone");
    assert_eq!(invite.get(Name::To), Some("<sip:+442071230000@192.0.2.2;user=phone>"));
    assert!(invite.get(Name::From).is_some_and(|from| from.contains("@192.0.2.100;user=phone>;tag=")));
    let prefixed = invited(unchanged, &[], "442071230000");
    assert_eq!(prefixed.uri(), "sip:99442071230000@192.0.2.2:5060", "which is no telephone number any more");
}

#[test]
fn a_denied_routing_number_is_not_passed_on() {
    let denying = |toml: String| toml.replacen("caller_policy =", "deny = [\"53\", \"1900\"]\ncaller_policy =", 1);
    for rn in ["+5371234567", "%2B53-7123", "71234567;rn-context=+53", "9005550000"] {
        let invite = invited(denying, &[], &format!("sip:+442071230000;npdi;rn={rn}@192.0.2.100"));
        assert_eq!(invite.uri(), "sip:99442071230000@192.0.2.2:5060", "{rn}");
    }
}

#[test]
fn called_number_parameters_reach_the_carrier() {
    let asked = "sip:+442071230000;npdi;rn=+442070000000@192.0.2.100;user=phone";
    let plain = |toml: String| toml.replacen("tech_prefix = \"99\"", "", 1);
    let invite = invited(plain, &[], asked);
    assert_eq!(invite.uri(), "sip:+442071230000;npdi;rn=+442070000000@192.0.2.2:5060;user=phone");
    let forwarded = invited(plain, &[], &asked.replace("30000;", "30009;"));
    assert_eq!(forwarded.uri(), "sip:+33123456789@192.0.2.2:5060;user=phone");
}

const ACCOUNT: &str = "register = { registrar = \"carrier.example:5070\", username = \"us\", password = \"pw\" }";

#[test]
fn carrier_gets_the_domain_of_our_registration() {
    let invite = invited(|toml| toml.replacen("tech_prefix = \"99\"", ACCOUNT, 1), &[], "442071230000");
    for name in [Name::From, Name::PAssertedIdentity] {
        assert!(invite.get(name).is_some_and(|value| value.contains("@carrier.example;user=phone>")), "{invite:?}");
    }
}

#[test]
fn call_to_our_registration_is_routed_by_p_called_party_id() {
    let with_account = |toml: String| {
        let egress = format!(
            "[trunk.egress]\ngateways = [ {{ address = \"192.0.2.1\" }} ]\n{ACCOUNT}\n\n[[trunk]]\nname = \"egress\""
        );
        toml.replacen("[[trunk]]\nname = \"egress\"", &egress, 1)
    };
    for (called, headers) in [
        ("sip:ingress@192.0.2.100", &[("P-Called-Party-ID", "<sip:+442071230007@carrier.example>")][..]),
        ("sip:us@192.0.2.100", &[("P-Called-Party-ID", "\"Line\" <tel:+442071230007>")][..]),
    ] {
        let caller = AgentScript { headers: self::headers(headers), ..AgentScript::hanging_up(500) };
        let world = play(with_account, caller, vec![AgentScript::default()], called);
        assert_eq!(world.agents[0].seen.finals, [200], "{called}\n{}", world.trace());
        assert_eq!(&*world.node.rows[0].called_in, "+442071230007");
    }
}

#[test]
fn only_a_number_that_forwards_a_call_is_named_as_its_forwarder() {
    let diversions = |number| {
        let invite = invited(|toml| toml.replace("tech_prefix = \"99\"", ""), &[], number);
        invite.values(Name::Diversion).map(str::to_owned).collect::<Vec<_>>()
    };
    assert!(diversions("442071230007").is_empty(), "it leads to its own line");
    assert!(diversions("442071230010").is_empty(), "and that one to its own trunk");
    assert_eq!(diversions("442071230008"), ["<sip:+442071230008@192.0.2.100;user=phone>;reason=unconditional"]);
    assert_eq!(diversions("442071230009"), ["<sip:+442071230009@192.0.2.100;user=phone>;reason=unconditional"]);
    let callees = vec![AgentScript::refuses(480), AgentScript::default()];
    let world = play(unchanged, AgentScript::hanging_up(500), callees, "442071230010");
    let invite = world.agents[2].seen.invite.as_ref().expect("the stand-in is called");
    assert_eq!(invite.get(Name::Diversion), Some("<sip:+442071230010@192.0.2.100;user=phone>;reason=unavailable"));
}

#[test]
fn retry_after_of_a_carriers_503_is_not_forwarded() {
    let callee = AgentScript { headers: headers(&[("Retry-After", "300")]), ..AgentScript::refuses(503) };
    let world = play(unchanged, AgentScript::default(), vec![callee], "33123456789");
    let answer = world.agents[0].seen.answer.as_ref().expect("a refusal");
    assert_eq!((answer.code(), answer.get(Name::RetryAfter)), (Some(503), None), "{}", world.trace());
}

#[test]
fn a_callee_that_lacks_an_extension_names_it() {
    let callee = AgentScript { headers: headers(&[("Unsupported", "precondition")]), ..AgentScript::refuses(420) };
    let caller = AgentScript { headers: headers(&[("Require", "precondition")]), ..AgentScript::default() };
    let world = play(unchanged, caller, vec![callee], "33123456789");
    let answer = world.agents[0].seen.answer.as_ref().expect("a refusal");
    assert_eq!(answer.get(Name::Unsupported), Some("precondition"), "{}", world.trace());
}

const NATIONAL: &str = "[trunk.numbering]\ncountry = \"GB\"\ncalled = \"national\"\ncaller = \"national\"\n";

/// `egress` stands in Great Britain and wants its numbers as people there write them, with these lines more.
fn british(more: &str) -> impl Fn(String) -> String {
    let numbering = format!("{NATIONAL}{more}[trunk.egress]");
    move |toml: String| toml.replacen("tech_prefix = \"99\"", "", 1).replacen("[trunk.egress]", &numbering, 1)
}

#[test]
fn trunk_gets_all_numbers_in_its_own_format() {
    let diverted = [("Diversion", "<sip:+442071230002@192.0.2.1>;reason=user-busy")];
    let invite = invited(british(""), &diverted, "442071230000");
    assert_eq!(invite.uri(), "sip:02071230000@192.0.2.2:5060");
    assert!(
        invite.get(Name::From).is_some_and(|from| from.contains("<sip:02071230001@192.0.2.100>;tag=")),
        "{invite:?}"
    );
    assert_eq!(invite.get(Name::PAssertedIdentity), Some("\"Agent\" <sip:02071230001@192.0.2.100>"));
    assert_eq!(invite.get(Name::Diversion), Some("<sip:02071230002@192.0.2.100>;reason=user-busy"));
}

#[test]
fn a_partner_gets_the_caller_id_in_the_header_it_reads() {
    let wants = british("identity = [\"from\", \"remote-party\"]\nnames = false\ndomain = \"us.example\"\n");
    let invite = invited(wants, &[], "442071230000");
    let party = "<sip:02071230001@us.example>;party=calling;screen=yes;privacy=off";
    assert_eq!((invite.get(Name::RemotePartyId), invite.get(Name::PAssertedIdentity)), (Some(party), None));
    let account = format!("identity = [\"preferred\"]\n[trunk.egress]\n{ACCOUNT}\n");
    let by_account = |toml: String| british("")(toml).replacen("[trunk.egress]", &account, 1);
    let invite = invited(by_account, &[], "442071230000");
    assert!(invite.get(Name::From).is_some_and(|from| from.starts_with("<sip:us@carrier.example>;tag=")), "{invite:?}");
    assert_eq!(invite.get(Name::PPreferredIdentity), Some("\"Agent\" <sip:02071230001@carrier.example>"));
}

#[test]
fn the_connected_number_is_sent_in_the_callers_format() {
    let headers = headers(&[("P-Asserted-Identity", "<sip:02071230077@192.0.2.2>")]);
    let callee = AgentScript { headers, ..AgentScript::default() };
    let world = play(british(""), AgentScript::hanging_up(500), vec![callee], "442071230000");
    let answer = world.agents[0].seen.answer.as_ref().expect("an answer");
    assert_eq!(
        answer.get(Name::PAssertedIdentity),
        Some("<sip:+442071230077@192.0.2.100;user=phone>"),
        "{}",
        world.trace()
    );
}

#[test]
fn a_number_that_fits_no_rule_is_refused_with_the_rule() {
    let american =
        |toml: String| toml.replacen("[trunk.ingress]", "[trunk.numbering]\ncountry = \"US\"\n[trunk.ingress]", 1);
    let world = play(american, AgentScript::default(), vec![AgentScript::default()], "00442071230000");
    let answer = world.agents[0].seen.answer.as_ref().expect("a refusal");
    let reason = answer.get(Name::Reason).unwrap_or_default();
    assert!(answer.code() == Some(404) && reason.starts_with("Q.850;cause=28;text=\"no number in US"), "{reason}");
    assert_eq!((world.node.rows[0].sip_code, world.node.rows[0].q850), (404, 28));
    let world = play(unchanged, AgentScript::default(), vec![AgentScript::default()], "2025550199");
    let reason = &world.node.rows[0].reason;
    assert!(world.agents[0].seen.finals == [404] && reason.contains("North America"), "{reason}: it is not Egypt");
}

#[test]
fn a_text_message_names_its_sender_as_a_call_does() {
    let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
    world.node.view = view(&[PARTNER_TABLES, NUMBERS].concat());
    world.node.policy.contacts = vec![world.agents[1].address];
    world.act(0, |agent, now| agent.page(now, "442071230007", "hello"));
    world.run_for(MINUTE);
    let message = world.agents[1].seen.last.as_ref().expect("a message");
    let from = "<sip:+442071230001@192.0.2.100;user=phone>;tag=";
    assert!(message.get(Name::From).is_some_and(|value| value.starts_with(from)), "{}", text(message));
    assert_eq!(message.get(Name::To), Some("<sip:+442071230007@192.0.2.100;user=phone>"));
}

#[test]
fn forwarded_call_shows_the_original_caller_only_after_a_real_delivery() {
    // The test agent's From has this number, which is not acme's.
    let original = invited(unchanged, &[], "442071230000");
    let original = original.from().and_then(|from| from.parsed_uri()?.number()).expect("a number");
    let from = |diversion: &str, delivered_to: &str| {
        let caller = AgentScript { headers: headers(&[("Diversion", diversion)]), ..AgentScript::hanging_up(500) };
        let mut world = World::new(5, NetworkFaults::default(), caller, vec![AgentScript::default()]);
        world.node.view = view(&owned([PARTNER_TABLES, NUMBERS].concat()));
        let caller = original.parse().expect("E.164");
        world.node.policy.deliveries = vec![call::effect::DeliveredCallerId { account: delivered_to.into(), caller }];
        world.call("442071230000");
        world.run_for(MINUTE);
        world.assert_settled();
        let invite = world.agents[1].seen.invite.clone().expect("an INVITE");
        invite.from().and_then(|from| from.parsed_uri()?.number()).expect("a number")
    };
    assert_eq!(from("<sip:+442071230008@192.0.2.1>;reason=no-answer", "acme"), original);
    assert_eq!(from("<sip:+442071230008@192.0.2.1>;reason=no-answer", "another"), "+442071230007");
    assert_eq!(from("<sip:+33700000000@192.0.2.1>;reason=no-answer", "acme"), "+442071230007");
}

#[test]
fn call_to_a_pbx_with_owned_caller_ids_is_remembered() {
    let restricted = |toml: String| toml.replace("registers = true", "registers = true\ncaller_policy = \"owned\"");
    let deliveries = |world: World| world.node.policy.deliveries.len();
    assert_eq!(
        deliveries(play(restricted, AgentScript::hanging_up(500), vec![AgentScript::default()], "442071230011")),
        1
    );
    assert_eq!(
        deliveries(play(unchanged, AgentScript::hanging_up(500), vec![AgentScript::default()], "442071230011")),
        0
    );
}

#[test]
fn local_tel_uri_in_diversion_is_converted_for_the_next_hop() {
    let british = |toml: String| toml.replacen("channels = 10", "channels = 10\nnumbering = { country = \"GB\" }", 1);
    let invite = invited(british, &[("Diversion", "<tel:020-7123-0008>;reason=no-answer")], "+442071230000");
    assert_eq!(invite.get(Name::Diversion), Some("<sip:+442071230008@192.0.2.100;user=phone>;reason=no-answer"));
}

#[test]
fn websocket_is_not_trusted_by_its_source_address() {
    for transport in [sip::Transport::Ws, sip::Transport::Wss] {
        let mut world = World::new(5, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.policy.arrives_over = Some(transport);
        world.call("442071230000");
        world.run_for(MINUTE);
        assert!(world.agents[1].seen.invite.is_none() && world.node.rows.is_empty(), "{}", world.trace());
    }
}

#[test]
fn anonymous_display_name_with_the_account_name_in_from_asks_for_privacy() {
    for (display_name, user, privacy) in
        [("Anonymous", "office", Some("id")), ("Anonymous", "700123", Some("id")), ("Reception", "700123", None)]
    {
        let login = format!("username = \"{user}\"\npassword = \"x\"\ncaller_policy");
        let caller = AgentScript { display_name, user, password: Some((user, "x")), ..AgentScript::hanging_up(500) };
        let with_login = |toml: String| toml.replacen("caller_policy", &login, 1);
        let world = play(with_login, caller, vec![AgentScript::default()], "442071230000");
        let invite = world.agents[1].seen.invite.as_ref().unwrap_or_else(|| panic!("no INVITE\n{}", world.trace()));
        assert_eq!(invite.get(Name::Privacy), privacy, "{display_name} {user}");
    }
}

#[test]
fn challenge_of_a_peer_without_credentials_is_not_reported_as_a_wrong_password() {
    let world = play(unchanged, AgentScript::default(), vec![AgentScript::refuses(401); 2], "442071230010");
    assert_eq!(&*world.node.rows[0].reason, "challenged but no credentials are configured");
}
