//! The location and callback number of emergency calls, and the callbacks that follow them.

use call::input::ChannelRefusal;
use call::record::EmergencyRole;
use ledger::credit::Money;
use sip::multipart::Multipart;
use sip::{Message, Name, Transport};
use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const PBX: usize = 0;
const CARRIER: usize = 1;
const OTHER: usize = 2;
const DESK: &str = "+13035550101";
const RECEPTION: &str = "+13035550100";
const FORWARDING: &str = "+13035550199";
/// Markers for [`world_with`].
const PBX_KEYS: &str = r#"name = "pbx","#;
const PBX_INGRESS: &str = "ingress = {";

/// `ACME` stands for further keys of the account.
const TABLES: &str = r#"
account = [{ ACME name = "acme", currency = "USD", inbound_deck = "in", credit_limit = "1", plan = "us" }]
deck = [{ name = "in", currency = "USD", rate = [{ prefix = "1", rate = "0.01" }] }]
plan = [{ name = "us", route = [{ prefix = "", trunks = ["other"] }] }]
trunk = [
  { name = "pbx", account = "acme", ingress = { from = ["192.0.2.1"] }, egress = { gateways = ["192.0.2.1:5060"] } },
  { name = "e911", ingress = { from = ["192.0.2.2"] }, egress = { gateways = ["192.0.2.2:5060"] } },
  { name = "other", ingress = { from = ["192.0.2.3"] }, egress = { gateways = ["192.0.2.3:5060"] } },
]
[[screen]]
name = "e"
block_caller = ["1911"]
emergency = [{ number = "933", trunks = ["e911"], test = true }, { number = "911", trunks = ["e911"] }]
[[number]]
number = "+13035550100"
account = "acme"
to = "trunk:pbx"
[[number]]
number = "+13035550199"
account = "acme"
to = "number:+8821300000"
[[number]]
number = "+13035550101"
account = "acme"
to = "trunk:pbx"
[number.location]
country = "US"
state = "CO"
city = "Denver"
street = "Main St"
house_number = "1"
floor = "2"
name = "A&B <Inc>"
postal_code = "80202"
callback = "+13035550100"
"#;

fn world(acme: &str, caller: AgentScript) -> World {
    let mut world = World::new(4, NetworkFaults::default(), caller, vec![AgentScript::default(); 2]);
    world.node.view = view(&TABLES.replace("ACME", acme));
    world
}

/// A world whose tables have each text inserted after the first occurrence of its marker.
fn world_with(insertions: &[(&str, &str)]) -> World {
    let insert = |tables: String, (marker, text): &(&str, &str)| {
        assert!(tables.contains(marker), "{marker}");
        tables.replacen(marker, &format!("{marker} {text}"), 1)
    };
    let mut world = world("", AgentScript::default());
    world.node.view = view(&insertions.iter().fold(TABLES.to_owned(), insert).replace("ACME", ""));
    world
}

fn from(user: &'static str) -> AgentScript {
    AgentScript { user, ..AgentScript::default() }
}

/// Lets `who` place a new call, and returns its final status.
fn dial(world: &mut World, who: usize, script: AgentScript, number: &str) -> u16 {
    world.agents[who].script = script;
    // An agent has one Call-ID, which is derived from its name.
    for agent in &mut world.agents {
        let name = format!("{}x", agent.name);
        *agent = Agent::new(agent.address, world.node.address, agent.script.clone());
        agent.name = name;
    }
    world.act(who, |agent, now| agent.call(now, number));
    world.run_for(3 * SECOND);
    world.agents[who].seen.finals.last().copied().unwrap_or_else(|| panic!("{}", world.trace()))
}

fn hang_up(world: &mut World, who: usize) {
    world.act(who, Agent::hang_up);
    world.run_for(40 * SECOND);
}

#[track_caller]
fn sent(world: &World) -> &Message {
    world.agents[CARRIER].seen.invite.as_ref().unwrap_or_else(|| panic!("{}", world.trace()))
}

#[track_caller]
fn assert_located(invite: &Message, parts: usize) {
    let body = Multipart::parse(invite.get(Name::ContentType).expect("a type"), invite.body()).expect("multipart");
    assert_eq!((body.len(), body.content_type(parts - 1)), (parts, "application/pidf+xml"));
    let civic = "<ca:country>US</ca:country><ca:A1>CO</ca:A1><ca:A3>Denver</ca:A3><ca:RD>Main St</ca:RD>\
                 <ca:HNO>1</ca:HNO><ca:FLR>2</ca:FLR><ca:NAM>A&amp;B &lt;Inc&gt;</ca:NAM><ca:PC>80202</ca:PC>";
    let text = String::from_utf8_lossy(invite.bytes());
    let id = invite.get_other("Geolocation").and_then(|uri| uri.strip_prefix("<cid:")).expect("a reference");
    assert!(text.contains(civic) && text.contains(&format!("Content-ID: <{id}\r\n")), "{text}");
    for name in [Name::From, Name::PAssertedIdentity] {
        assert!(invite.get(name).is_some_and(|value| value.contains(RECEPTION)), "{text}");
    }
}

#[test]
fn location_goes_with_isup_and_outlasts_its_rejection() {
    let mut world = world("", AgentScript::default());
    world.agents[CARRIER].script.refuses_isup = true;
    let iam: &[u8] = b"\x01\x00\x20\x01\x0a\x03\x02\x00\x04\x82\x10\x19\x01";
    assert_eq!(dial(&mut world, PBX, AgentScript { isup: vec![(0, iam)], ..from(DESK) }, "911"), 200);
    let first = world.agents[CARRIER].seen.isup[0].body_parts();
    assert_eq!((first.len(), &*first[1].content_type), (3, "application/pidf+xml"));
    assert!(first[2].content.ends_with(b"\x31\x30\x55\x05\x01\x00\x00"), "the callback number");
    assert_located(sent(&world), 2);
}

#[test]
fn location_and_callback_number_go_with_any_body() {
    let withheld = vec![("Privacy", "id".to_owned())];
    for (script, number, parts, role) in [
        (from(DESK), "urn:service:sos", 2, EmergencyRole::Call),
        (AgentScript { sdp: false, ..from(DESK) }, "911", 1, EmergencyRole::Call),
        (AgentScript { multipart: true, headers: withheld, ..from(DESK) }, "933", 3, EmergencyRole::Test),
    ] {
        let mut world = world("", AgentScript::default());
        assert_eq!(dial(&mut world, PBX, script, number), 200);
        assert_located(sent(&world), parts);
        hang_up(&mut world, PBX);
        let findings = world.node.rows[0].extension.findings.clone().expect("recorded");
        assert_eq!(
            (findings.emergency(), &*findings.address),
            (role, "A&B <Inc>, 1 Main St, floor 2, Denver CO 80202, US")
        );
    }
}

#[test]
fn location_of_a_user_overrides_that_of_its_caller_id() {
    for (location, city) in
        [("", "Denver"), ("location = { country = 'GB', city = 'Bath', street = 'S', house_number = '1' }", "Bath")]
    {
        let mut world = world("", AgentScript::default());
        let user = format!("[[user]]\nname = 'alice'\naccount = 'acme'\npassword = 'p'\ncaller = '{DESK}'\n{location}");
        world.node.view = view(&(TABLES.replace("ACME", "").replace(r#"["192.0.2.1"]"#, r#"["192.0.2.9"]"#) + &user));
        assert_eq!(dial(&mut world, PBX, AgentScript { password: Some(("alice", "p")), ..from("alice") }, "911"), 200);
        assert!(
            String::from_utf8_lossy(&sent(&world).body()).contains(&format!("<ca:A3>{city}<")),
            "{}",
            world.trace()
        );
    }
}

#[test]
fn location_survives_a_takeover_during_setup() {
    let mut world = world("", from(DESK));
    world.call("911");
    world.run_for(Duration::from_millis(50));
    world.fail_over(SECOND);
    world.run_for(3 * SECOND);
    assert!(sent(&world).contact().is_some_and(|contact| contact.uri.contains("192.0.2.101")));
    assert_located(sent(&world), 2);
}

#[test]
fn no_location_is_added_to_that_of_the_pbx_or_for_another_accounts_number() {
    let own = "<https://192.0.2.1/location/7>";
    let supplying = AgentScript { headers: vec![("Geolocation", own.to_owned())], ..from(DESK) };
    for (who, script, expected) in [(PBX, supplying, Some(own)), (OTHER, from(DESK), None)] {
        let mut world = world("", AgentScript::default());
        assert_eq!(dial(&mut world, who, script, "911"), 200);
        assert_eq!(sent(&world).get_other("Geolocation"), expected);
        assert_eq!(sent(&world).get(Name::ContentType), Some("application/sdp"));
    }
}

#[test]
fn carrier_that_rejects_the_location_is_called_once_more_without_it() {
    let mut world = world("", AgentScript::default());
    world.agents[CARRIER].script = AgentScript::refuses(415);
    dial(&mut world, PBX, from(DESK), "911");
    assert_eq!((world.node.rows.len(), sent(&world).get(Name::ContentType)), (2, Some("application/sdp")));
}

#[test]
fn carrier_that_rejects_the_location_of_the_pbx_is_called_once_more_without_it() {
    let mut world = world("", AgentScript::default());
    world.agents[CARRIER].script = AgentScript::refuses(415);
    let headers = vec![("Geolocation", "<https://pbx.example/7>".to_owned())];
    dial(&mut world, PBX, AgentScript { multipart: true, headers, ..from(DESK) }, "911");
    assert_eq!((world.node.rows.len(), sent(&world).get(Name::ContentType)), (2, Some("application/sdp")));
    assert_eq!(sent(&world).get_other("Geolocation"), None);
}

#[test]
fn call_without_sdp_gets_an_offer_and_is_transcoded_if_its_trunk_needs_that() {
    let mut world = world("", AgentScript::default());
    world.agents[CARRIER].script = AgentScript { negotiates: true, formats: "8", ..AgentScript::default() };
    let tables = TABLES.replace("ACME", "").replace(r#"name = "e911","#, r#"name = "e911", late_offer = "never","#);
    world.node.view = view(&tables);
    assert_eq!(
        dial(&mut world, PBX, AgentScript { sdp: false, negotiates: true, formats: "0", ..from(DESK) }, "911"),
        200
    );
    assert!(sent(&world).has_sdp() && sent(&world).get_other("Geolocation").is_some());
    let relayed = &world.node.media_updates;
    assert!(!relayed.is_empty() && relayed.iter().all(|it| it.sends && it.receives), "{}", world.trace());
}

#[test]
fn callback_passes_suspension_blocks_and_limits_for_an_hour() {
    let mut world = world("suspended = true,", AgentScript::default());
    assert_eq!(dial(&mut world, PBX, from(DESK), "933"), 200);
    hang_up(&mut world, PBX);
    assert_eq!(dial(&mut world, OTHER, AgentScript::default(), RECEPTION), 480, "a test call expects no callback");
    assert_eq!(dial(&mut world, PBX, from(DESK), "911"), 200);
    hang_up(&mut world, PBX);
    assert_eq!(dial(&mut world, OTHER, AgentScript::default(), DESK), 480, "not the callback number");
    assert_eq!(dial(&mut world, PBX, from(DESK), RECEPTION), 403, "the account itself stays suspended");

    let policy = &mut world.node.policy;
    policy.admit = Some(ChannelRefusal::Channels);
    policy.full = vec!["pbx"];
    policy.credit = Some(Money(0));
    assert_eq!(dial(&mut world, OTHER, from("+19115550000"), RECEPTION), 200, "{}", world.trace());
    world.fail_over(SECOND);
    world.run_for(100 * SECOND);
    assert!(world.agents[PBX].is_talking(), "{}", world.trace());
    hang_up(&mut world, OTHER);
    let row = world.node.rows.last().expect("closed");
    assert_eq!(row.extension.findings.as_ref().map(|findings| findings.emergency()), Some(EmergencyRole::Callback));
    assert!(row.deal.as_ref().is_some_and(|deal| deal.other_charges.len() == 1), "it is still charged");

    world.node.policy.admit = None;
    world.now = world.now.after(3600 * SECOND);
    assert_eq!(dial(&mut world, OTHER, AgentScript::default(), RECEPTION), 480);
}

#[test]
fn only_an_emergency_trunk_may_mark_a_callback_and_a_suspended_account_cannot_forward_it() {
    let marked = || AgentScript { headers: vec![("Priority", "psap-callback".to_owned())], ..AgentScript::default() };
    for (who, number, status) in [(CARRIER, DESK, 200), (OTHER, DESK, 480), (CARRIER, FORWARDING, 480)] {
        assert_eq!(
            dial(&mut world("suspended = true,", AgentScript::default()), who, marked(), number),
            status,
            "{who}"
        );
    }
}

#[test]
fn every_dial_form_passes_tech_prefix_rules_blocks_and_limits() {
    for prefix in ["7701", "9"] {
        for dialled in
            ["911", "9911", "1911", "91911", "+1911", "*67911", "112", &format!("{prefix}911"), "urn:service:sos"]
        {
            let rule = "{ action = 'called', match = '^(.+)$', value = '020${1}' }";
            let mut world = world_with(&[
                ("ACME", "numbering.country = 'US',"),
                (PBX_INGRESS, &format!("tech_prefix = '{prefix}', rules = [{rule}],")),
                ("block_caller = [", "'1303',"),
            ]);
            world.node.policy.admit = Some(ChannelRefusal::Channels);
            assert_eq!(dial(&mut world, PBX, from(DESK), dialled), 200, "{dialled}");
            assert_eq!(sent(&world).uri(), "sip:911@192.0.2.2:5060");
            assert_located(sent(&world), 2);
        }
    }
    let mut world = world_with(&[(PBX_INGRESS, "tech_prefix = '7701',")]);
    assert_eq!(dial(&mut world, PBX, from(DESK), "411"), 403, "other numbers need the prefix");
    assert_eq!(dial(&mut world, PBX, from(DESK), "+1911"), 200, "without a country");
}

#[test]
fn extension_takes_precedence_over_an_unlisted_form() {
    let mut world = world_with(&[(r#"name = "other","#, "account = 'acme', extensions = ['9911'],")]);
    dial(&mut world, PBX, from(DESK), "9911");
    assert!(world.agents[OTHER].is_talking(), "{}", world.trace());
}

#[test]
fn caller_id_selects_among_trunks_that_share_an_address() {
    let neighbour = "{ name = 'neighbour', ingress.from = ['192.0.2.1'] },";
    let mut world = world_with(&[(PBX_INGRESS, "tech_prefix = '7701',"), ("trunk = [", neighbour)]);
    dial(&mut world, PBX, from(DESK), "911");
    assert_located(sent(&world), 2);
}

#[test]
fn sub_service_reaches_its_number_in_the_callers_country() {
    let listed = "{ number = '110', trunks = ['e911'] }, { number = '112', trunks = ['e911'] },";
    for (country, service, number) in
        [("DE", "fire", 112), ("DE", "police", 110), ("DE", "gas", 112), ("KR", "police", 112)]
    {
        let mut world =
            world_with(&[("ACME", &format!("numbering.country = '{country}',")), ("emergency = [", listed)]);
        dial(&mut world, PBX, from(DESK), &format!("urn:service:sos.{service}"));
        assert_eq!(sent(&world).uri(), format!("sip:{number}@192.0.2.2:5060"), "{country} {service}");
    }
}

#[test]
fn callback_does_not_lift_the_limits_of_a_paying_caller() {
    let bravo = "{ name = 'bravo', currency = 'USD', sell_deck = 'in', credit_limit = '1' },";
    for (ingress, credit, admit, status) in [
        ("", None, None, 200),
        (", deny = ['1303']", None, None, 403),
        ("", Some(Money(0)), None, 402),
        ("", None, Some(ChannelRefusal::Channels), 503),
    ] {
        let mut world = world_with(&[
            ("ACME", "suspended = true,"),
            ("account = [", bravo),
            (r#"name = "other","#, "account = 'bravo',"),
            (r#"["192.0.2.3"]"#, ingress),
        ]);
        dial(&mut world, PBX, from(DESK), "911");
        hang_up(&mut world, PBX);
        world.node.policy.credit = credit;
        world.node.policy.admit = admit;
        assert_eq!(dial(&mut world, OTHER, AgentScript::default(), RECEPTION), status);
    }
}

#[test]
fn callback_tries_the_callers_phone_before_the_accounts_diversion() {
    for (pbx, answers) in [(AgentScript::default(), PBX), (AgentScript::refuses(503), OTHER)] {
        let mut world = world("divert = 'number:+12025550199', sell_deck = 'in',", AgentScript::default());
        dial(&mut world, PBX, from(DESK), "911");
        hang_up(&mut world, PBX);
        world.agents[PBX].script = pbx;
        dial(&mut world, CARRIER, AgentScript::default(), RECEPTION);
        assert!(world.agents[answers].is_talking(), "{}", world.trace());
    }
}

#[test]
fn number_and_address_come_from_the_presented_did_or_else_a_default() {
    let with = |name, value: &str| AgentScript { headers: vec![(name, value.to_owned())], ..from(DESK) };
    let sibling = format!(
        "{{ name = 'main', account = 'acme', ingress = {{ from = ['192.0.2.9'], default_caller = '{DESK}' }} }},"
    );
    for (marker, text, script) in [
        (PBX_INGRESS, format!("default_caller = '{DESK}',"), from("204")),
        ("trunk = [", sibling, from("204")),
        (PBX_INGRESS, format!("caller_policy = 'replace', default_caller = '{FORWARDING}',"), from(DESK)),
        (PBX_INGRESS, String::new(), with("Geolocation", "<cid:lost@pbx.example>")),
    ] {
        let mut world = world_with(&[(marker, &text)]);
        dial(&mut world, PBX, script, "911");
        assert_located(sent(&world), 2);
    }
    let mut world = world_with(&[]);
    dial(&mut world, PBX, AgentScript { user: FORWARDING, ..with("Privacy", "id") }, "911");
    assert!(sent(&world).get(Name::From).is_some_and(|from| from.contains(FORWARDING)), "even if withheld");
}

#[test]
fn every_trunk_is_tried_with_the_location_and_then_without() {
    for (failing, rounds) in [(AgentScript::refuses(500), 2), (AgentScript::unresponsive(), 3)] {
        let mut world = world_with(&[(r#""911", trunks = ["e911""#, ", 'other'")]);
        world.agents[CARRIER].script = failing.clone();
        world.agents[OTHER].script = failing;
        world.agents[PBX].script = from(DESK);
        world.call("911");
        world.run_for(200 * SECOND);
        let trunks: Vec<&str> = world.node.rows.iter().map(|row| &*row.egress_trunk).collect();
        assert_eq!(trunks, ["e911", "other"].repeat(rounds));
        assert!(rounds == 3 || sent(&world).get_other("Geolocation").is_none());
        assert!(world.node.books.is_balanced());
    }
}

#[test]
fn large_invite_uses_tcp_and_falls_back_to_udp() {
    for (over_tcp, via) in
        [(AgentScript::default(), "TCP"), (AgentScript::unresponsive(), "UDP"), (AgentScript::refuses(403), "UDP")]
    {
        let mut world = world("", from(DESK));
        let tcp = call::LocalListener { transport: Transport::Tcp, ..world.node.locals.sip[0].clone() };
        world.node.locals.sip.push(tcp);
        world.agents[CARRIER].script = over_tcp;
        world.call("911");
        world.run_for(Duration::from_millis(2));
        world.agents[CARRIER].script = AgentScript::default();
        world.run_for(5 * SECOND);
        assert!(world.agents[PBX].is_talking(), "{}", world.trace());
        assert!(sent(&world).get(Name::Via).is_some_and(|top| top.contains(via)), "{}", world.trace());
        assert_located(sent(&world), 2);
        assert!(world.node.outcomes.iter().all(|(_, outcome)| *outcome == call::effect::GatewayOutcome::Alive));
    }
}

#[test]
fn call_outlasts_duration_limits() {
    let mut world = world_with(&[(PBX_KEYS, "max_call_seconds = 10,")]);
    world.node.settings.max_call = 20 * SECOND;
    dial(&mut world, PBX, from(DESK), "911");
    world.run_for(60 * SECOND);
    assert!(world.agents[PBX].is_talking(), "{}", world.trace());
}

#[test]
fn transfer_carries_the_location_and_passes_limits_also_after_a_takeover() {
    let mut world = world_with(&[
        ("ACME", "sell_deck = 'in',"),
        (PBX_KEYS, "max_call_seconds = 10,"),
        (PBX_INGRESS, "plan = 'us',"),
        ("trunk = [", "{ name = 'broken', egress.gateways = ['192.0.2.4:5060'] },"),
        (r#""911", trunks = ["#, "'broken',"),
    ]);
    let broken = "192.0.2.4:5060".parse().expect("an address");
    world.agents.push(Agent::new(broken, world.node.address, AgentScript::refuses(403)));
    assert_eq!(dial(&mut world, PBX, from(DESK), "+12025550199"), 200);
    world.node.policy.full = vec!["e911"];
    world.node.policy.credit = Some(Money(0));
    // The duration limit expires while the emergency service rings.
    world.agents[CARRIER].script.answers[0].after = 15 * SECOND;
    world.act(PBX, |agent, now| agent.refer(now, "<sip:911@192.0.2.100>"));
    world.run_for(20 * SECOND);
    assert_located(sent(&world), 2);
    world.fail_over(SECOND);
    world.run_for(600 * SECOND);
    world.node.input(world.now, &mut world.net, 0, call::Input::FraudBlock);
    world.run_for(SECOND);
    assert!(world.agents[CARRIER].is_talking() && world.agents[OTHER].is_talking(), "{}", world.trace());
    hang_up(&mut world, OTHER);
    assert_eq!(world.node.rows.len(), 3);
    for row in &world.node.rows {
        let is_marked = row.extension.findings.as_ref().is_some_and(|findings| findings.address.contains("Denver"));
        assert_eq!(is_marked, &*row.egress_trunk != "other");
    }
}

#[test]
fn video_is_dropped_if_ports_are_left_only_for_audio() {
    let mut world = world("", AgentScript::default());
    world.node.policy.one_stream = true;
    world.agents[CARRIER].script.more_sdp = "m=video 0 RTP/AVP 31\r\n";
    assert_eq!(
        dial(&mut world, PBX, AgentScript { more_sdp: "m=video 5004 RTP/AVP 31\r\n", ..from(DESK) }, "911"),
        200
    );
    assert!(String::from_utf8_lossy(&sent(&world).body()).contains("m=video 0 "));
}

#[test]
fn attended_transfer_suspends_the_limits_of_the_other_call_unless_it_is_a_test() {
    const SECOND_LINE: usize = 3;
    for (number, by, other) in [("911", PBX, SECOND_LINE), ("911", SECOND_LINE, PBX), ("933", PBX, SECOND_LINE)] {
        let mut world = world_with(&[(PBX_KEYS, "max_call_seconds = 30,"), ("from = [", "'192.0.2.4',")]);
        let address = "192.0.2.4:5060".parse().expect("an address");
        world.agents.push(Agent::new(address, world.node.address, from(DESK)));
        assert_eq!(dial(&mut world, OTHER, AgentScript::default(), RECEPTION), 200);
        world.act(SECOND_LINE, |agent, now| agent.call(now, number));
        world.run_for(3 * SECOND);
        let target = format!("<sip:{number}@192.0.2.100?Replaces={}>", world.agents[other].replaces());
        world.act(by, |agent, now| agent.refer(now, &target));
        world.run_for(5 * SECOND);
        assert!(world.agents[PBX].seen.ended && world.agents[OTHER].is_talking(), "{}", world.trace());
        world.node.policy.credit = Some(Money(0));
        world.fail_over(SECOND);
        world.run_for(200 * SECOND);
        assert_eq!(
            [OTHER, CARRIER].map(|who| world.agents[who].is_talking()),
            [number == "911"; 2],
            "{}",
            world.trace()
        );
    }
}

#[test]
fn redirect_carries_the_callers_location_and_passes_limits_also_after_a_takeover() {
    for target in ["<sip:911@192.0.2.100>", "<urn:service:sos>"] {
        let mut world = world_with(&[
            (PBX_KEYS, "max_call_seconds = 10,"),
            (r#"name = "other","#, "account = 'acme', extensions = ['200'],"),
            (r#"["192.0.2.3"]"#, ", plan = 'us'"),
        ]);
        world.agents[PBX].script = AgentScript { headers: vec![("Privacy", "id".into())], ..from(DESK) };
        world.agents[OTHER].script =
            AgentScript { headers: vec![("Contact", target.to_owned())], ..AgentScript::refuses(302) };
        world.agents[CARRIER].script.answers[0].after = 5 * SECOND;
        world.node.policy.full = vec!["e911"];
        world.node.settings.max_attempts = 1;
        world.call("200");
        world.run_for(2 * SECOND);
        world.fail_over(SECOND);
        world.run_for(60 * SECOND);
        assert!(world.agents[PBX].is_talking(), "{}", world.trace());
        assert!(String::from_utf8_lossy(sent(&world).bytes()).contains("Denver"));
        assert!(sent(&world).get(Name::From).is_some_and(|from| from.contains(RECEPTION)));
        hang_up(&mut world, PBX);
        let roles = world.node.rows.iter().map(|row| row.extension.findings.as_ref().map(|known| known.emergency()));
        assert_eq!(roles.map(|role| role == Some(EmergencyRole::Call)).collect::<Vec<_>>(), [false, true]);
    }
}

#[test]
fn trunk_that_may_not_transfer_still_reaches_the_emergency_service() {
    for number in ["911", "933"] {
        let mut world = world_with(&[(PBX_KEYS, "refer = 'refuse',")]);
        assert_eq!(dial(&mut world, OTHER, AgentScript::default(), DESK), 200);
        world.act(PBX, |agent, now| agent.refer(now, &format!("<sip:{number}@192.0.2.100>")));
        world.run_for(3 * SECOND);
        assert_eq!(world.agents[CARRIER].is_talking(), number == "911", "{}", world.trace());
    }
}

#[test]
fn location_defaults_to_that_of_the_trunk_and_then_of_the_account() {
    let [trunk, account] = ["Bath", "York"].map(|city| {
        format!("location = {{ country = 'GB', city = '{city}', street = 'High Street', house_number = '1' }},")
    });
    for (of_trunk, user, city) in [(&*trunk, DESK, "Denver"), (&*trunk, "204", "Bath"), ("", RECEPTION, "York")] {
        let mut world = world_with(&[("ACME", &account), (PBX_KEYS, of_trunk)]);
        assert_eq!(dial(&mut world, PBX, from(user), "911"), 200);
        assert!(String::from_utf8_lossy(sent(&world).bytes()).contains(city), "{city}");
    }
}

#[test]
fn branch_that_presents_the_head_offices_did_sends_its_own_address() {
    const BRANCH: &str = "+15125550100";
    const AUSTIN: &str = "location = { country = 'US', state = 'TX', city = 'Austin', street = 'Oak St', \
                          house_number = '2', postal_code = '78701' }";
    let of_trunk = format!("{AUSTIN},");
    let own_default = format!("default_caller = '{BRANCH}',");
    for (trunk_keys, ingress_keys, did_keys, city, caller_id) in [
        (&*of_trunk, String::new(), "", "Austin", DESK),
        (&*of_trunk, format!("default_caller = '{DESK}',"), "", "Austin", DESK),
        (&*of_trunk, format!("{own_default} caller_policy = 'replace',"), "", "Austin", BRANCH),
        ("", own_default.clone(), AUSTIN, "Austin", DESK),
        // Nothing shows that this trunk is anywhere else. It may be the head office's second one.
        ("", own_default.clone(), "", "Denver", RECEPTION),
    ] {
        let tables = TABLES
            .replace("ACME", "")
            .replace(r#"name = "other","#, &format!("name = 'other', account = 'acme', {trunk_keys}"))
            .replace(r#"from = ["192.0.2.3"]"#, &format!("{ingress_keys} from = ['192.0.2.3']"));
        let did = format!("[[number]]\nnumber = '{BRANCH}'\naccount = 'acme'\nto = 'trunk:other'\n{did_keys}");
        let mut world = world("", AgentScript::default());
        world.node.view = view(&(tables + &did));
        assert_eq!(dial(&mut world, OTHER, from(DESK), "911"), 200);
        let text = String::from_utf8_lossy(sent(&world).bytes());
        assert!(text.contains(&format!("<ca:A3>{city}<")), "{ingress_keys}: {text}");
        assert!(sent(&world).get(Name::From).is_some_and(|from| from.contains(caller_id)), "{ingress_keys}: {text}");
    }
}

#[test]
fn trunk_that_may_not_transfer_joins_only_a_real_emergency_call() {
    const SECOND_LINE: usize = 3;
    for (number, by, other, suffix) in [
        ("911", PBX, SECOND_LINE, ""),
        ("911", SECOND_LINE, PBX, ""),
        ("933", PBX, SECOND_LINE, ""),
        ("933", PBX, SECOND_LINE, "-sos"),
    ] {
        let keys = "refer = 'refuse', max_call_seconds = 10,";
        let mut world = world_with(&[(PBX_KEYS, keys), ("from = [", "'192.0.2.4',")]);
        world.agents.push(Agent::new("192.0.2.4:5060".parse().expect("an address"), world.node.address, from(DESK)));
        assert_eq!(dial(&mut world, OTHER, AgentScript::default(), RECEPTION), 200);
        // The duration limit of the first call expires while the emergency service rings.
        world.agents[CARRIER].script.answers[0].after = if by == PBX { 15 * SECOND } else { SECOND };
        world.act(SECOND_LINE, |agent, now| agent.call(now, number));
        world.run_for(3 * SECOND);
        let dialog = world.agents[other].replaces().replace("%3Bfrom", &format!("{suffix}%3Bfrom"));
        world.act(by, |agent, now| agent.refer(now, &format!("<sip:contact@192.0.2.100?Replaces={dialog}>")));
        world.run_for(20 * SECOND);
        assert_eq!(world.agents[by].seen.notified.contains(&(200, true)), number == "911", "{}", world.trace());
        assert_eq!(world.agents[OTHER].is_talking(), number == "911", "{}", world.trace());
    }
}

#[test]
fn caller_keeps_its_place_in_the_queue_of_the_last_route() {
    let mut world = world("", from(DESK));
    world.agents[CARRIER].script.answers[0].after = 600 * SECOND;
    world.call("911");
    world.run_for(601 * SECOND);
    assert!(world.agents[PBX].is_talking(), "{}", world.trace());
}

#[test]
fn transfer_and_redirect_are_followed_whatever_the_trunks_would_pass() {
    let mut world = world_with(&[(r#"name = "e911","#, "redirect = 'pass',")]);
    assert_eq!(dial(&mut world, OTHER, AgentScript::default(), DESK), 200);
    let headers = vec![("Contact", "<sip:+13035550911@192.0.2.2>".to_owned())];
    world.agents[CARRIER].script = AgentScript { headers, ..AgentScript::refuses(302) };
    world.act(PBX, |agent, now| agent.refer(now, "<sip:911@192.0.2.100>"));
    world.run_for(Duration::from_millis(300));
    assert_eq!(sent(&world).uri(), "sip:+13035550911@192.0.2.2:5060;user=phone");
    assert_located(sent(&world), 2);
}
