//! Trunk rules for addresses, SDP and bodies, and for the messages within a call.

use call::Effect;
use routing::View;
use rules::{Rule, RuleSpec};
use sip::multipart::Multipart;
use sip::sdp::SessionDescription;
use sip::{Message, Method, Name};
use std::time::Duration;
use testkit::tables::{transfers_toml, view};
use testkit::{Agent, AgentScript, NetworkFaults, RandomCallSettings, SimulatedNetwork, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const CALLEE: usize = 1;
const THIRD: usize = 2;
const NUMBER: &str = "442071230000";
const MARK_RULE: &str = "{ action = 'add', on = 'sent', header = 'X-Mark', value = '${account}' }";

/// Four trunks, each with these keys and rules.
fn tables(keys: &str, ingress: &str, egress: &str) -> View {
    let with = |toml: String, table: &str, rules: &str| toml.replace(table, &format!("{table}\nrules = [{rules}]"));
    view(&with(with(transfers_toml(keys), "[trunk.ingress]", ingress), "[trunk.egress]", egress))
}

fn talking(view: View, target: &str, caller: AgentScript) -> World {
    let mut world = World::new(3, NetworkFaults::default(), caller, vec![AgentScript::default(); 3]);
    world.node.view = view;
    world.node.effects = Some(Vec::new());
    world.call(target);
    world.run_for(SECOND * 2);
    assert!(world.agents[CALLER].is_talking() && world.agents[CALLEE].is_talking(), "{}", world.trace());
    world
}

/// Every message that the switch has sent, with the index of its recipient.
fn sent(world: &World) -> Vec<(usize, Message)> {
    let of_effect = |effect: &Effect| {
        let Effect::Send { bytes, to, .. } = effect else { return None };
        let agent = world.agents.iter().position(|agent| agent.address == to.remote).expect("an agent's address");
        Some((agent, Message::parse(bytes.clone()).expect("a SIP message")))
    };
    world.node.effects.iter().flatten().filter_map(|(_, effect)| of_effect(effect)).collect()
}

fn text(message: &Message) -> String {
    String::from_utf8_lossy(message.bytes()).into_owned()
}

fn invite(world: &World) -> Message {
    world.agents[CALLEE].seen.invite.clone().expect("an INVITE")
}

fn reinvite(world: &mut World, party: usize, direction: &str) {
    world.act(party, |agent, now| {
        let offer = agent.describe(direction);
        agent.request_in(now, 0, "INVITE", "application/sdp", &offer, |request| request.add_as("X-Debug", 1));
    });
    world.run_for(SECOND);
}

fn take_over(world: &mut World) {
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
}

fn hang_up(world: &mut World) {
    world.act(CALLER, Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
}

#[test]
fn a_dialog_keeps_the_addresses_that_rules_gave_its_invite() {
    let egress = r"{ action = 'called', match = '^\+44', value = '0' },
        { action = 'set', headers = ['Request-URI', 'To'], part = 'param:user', value = 'phone' },
        { action = 'rewrite', header = 'Request-URI', part = 'user', match = '^', value = '99#' },
        { action = 'set', header = 'Request-URI', part = 'user-param:isub', value = '${part:Request-URI/user-param:isub}' },
        { action = 'set', header = 'From', part = 'host', value = 'sbc.example' }";
    let mut world = talking(tables("", "", egress), "+442071230000;isub=7", AgentScript::default());
    let first = invite(&world);
    assert_eq!(first.uri(), "sip:99%2302071230000;isub=7@192.0.2.2:5060;user=phone");
    take_over(&mut world);
    hang_up(&mut world);
    assert!(world.agents[CALLEE].seen.ended);
    for message in world.agents[CALLEE].seen.within.iter().chain([&first]) {
        assert_eq!(message.to().map(|to| to.uri), Some("sip:02071230000@192.0.2.2;user=phone"));
        assert_eq!(message.from().map(|from| from.uri), Some("sip:+442071230001@sbc.example;user=phone"));
    }
}

#[test]
fn a_number_that_a_rule_puts_into_the_request_uri_counts_as_dialled() {
    let rule = "rules = [{ action = 'set', header = 'Request-URI', part = 'user', value = '${part:X-Did/user}' }]";
    // A call within one account would be free.
    let toml = transfers_toml("").replace("\"two\"\naccount = \"acme\"", "\"two\"").replacen(
        "[trunk.ingress]",
        &format!("[trunk.ingress]\nsell_deck = 'sell'\n{rule}"),
        1,
    ) + "[[screen]]\nname = 's'\nblock_called = ['4490', '11']\nemergency = [{ number = '112', trunks = ['two'] }]\n\
           [[deck]]\nname = 'sell'\ncurrency = 'EUR'\nrate = [{ prefix = '44', rate = '1' }, { prefix = '447', rate = '5' }]";
    let outcome = |dialled: &str, by_rule: Option<&str>| {
        let headers = Vec::from_iter(by_rule.map(|number| ("X-Did", format!("<tel:{number}>"))));
        let caller = AgentScript { headers, ..AgentScript::hanging_up(5_000) };
        let mut world = World::new(3, NetworkFaults::default(), caller, vec![AgentScript::default()]);
        world.node.view = view(&toml);
        world.call(dialled);
        world.run_for(SECOND * 60);
        world.node.rows
    };
    for (number, code, is_charged) in [("+447700900123", 200, true), ("+449012345678", 403, false), ("112", 200, false)]
    {
        let rows = outcome(NUMBER, Some(number));
        assert_eq!(rows, outcome(number, None));
        let has_charge = rows[0].bill().sell_amount.is_some_and(|amount| !amount.is_zero());
        assert_eq!((rows[0].sip_code, has_charge), (code, is_charged), "{number}");
    }
    assert_eq!(outcome("112", Some("+447700900123")), outcome("112", None), "an emergency call is not diverted");
}

#[test]
fn rules_follow_each_leg_through_transfer_takeover_and_replacement() {
    let rules = MARK_RULE.to_owned()
        + ", { action = 'set', on = 'sent', header = 'Contact', part = 'user', value = '${local_user}' },
        { action = 'set', on = 'sent', sdp = 'a=ptime', value = '30' },
        { action = 'add', on = 'sent', methods = 'BYE', header = 'X-Last', value = '${called}' },
        { action = 'remove', on = 'received', headers = 'X-Debug' }";
    let mut world = talking(tables("", &rules, &rules), NUMBER, AgentScript::default());
    reinvite(&mut world, CALLER, "sendonly");
    reinvite(&mut world, CALLER, "sendrecv");
    world.act(CALLEE, |agent, now| agent.refer(now, "<sip:+4930123456@example.com>"));
    world.run_for(SECOND * 5);
    take_over(&mut world);
    reinvite(&mut world, THIRD, "sendonly");
    let dialog = world.agents[THIRD].dialog_id();
    world.agents[3].script.headers = vec![("Replaces", dialog), ("X-Debug", "1".into())];
    world.act(3, |agent, now| agent.call(now, NUMBER));
    world.run_for(SECOND * 2);
    assert!(world.agents[3].is_talking() && world.agents[THIRD].seen.ended, "{}", world.trace());
    world.act(CALLER, Agent::hang_up);
    world.run_for(SECOND);
    assert!(world.agents[3].seen.ended, "{}", world.trace());
    for (_, message) in sent(&world).iter().filter(|(_, message)| message.code() != Some(100)) {
        let text = text(message);
        let counts = ["X-Mark: acme", "X-Debug", "X-Last: +4", "a=ptime:30"].map(|line| text.matches(line).count());
        assert_eq!(
            counts,
            [true, false, message.method() == Method::Bye, message.has_sdp()].map(usize::from),
            "{text}"
        );
        let own = if message.is_request() { message.from() } else { message.to() };
        let [own, contact] = [own, message.contact()].map(|address| address?.parsed_uri()?.user);
        assert!(!message.has(Name::Contact) || contact == own, "{text}");
    }
}

#[test]
fn the_payer_of_a_forwarded_call_is_the_forwarder() {
    let rules = "[trunk.egress]\nrules = [{ action = 'add', header = 'X-Who', value = '${account} ${payer}' }]";
    let toml = transfers_toml("").replace("[trunk.egress]", rules)
        + "[[account]]\nname = 'bravo'\ncurrency = 'EUR'\nplan = 'all'\n\
           [[number]]\nnumber = '+4930123456'\naccount = 'bravo'\nto = 'number:+442071230000'";
    for (dialled, expected) in [(NUMBER, "acme acme"), ("+4930123456", "acme bravo")] {
        assert_eq!(invite(&talking(view(&toml), dialled, AgentScript::default())).get_other("X-Who"), Some(expected));
    }
}

#[test]
fn a_header_of_the_bye_is_recorded() {
    let ingress = "{ action = 'record', on = 'received', methods = 'BYE', headers = 'P-RTP-Stat' }";
    let mut world = talking(tables("", ingress, ""), NUMBER, AgentScript::default());
    world.act(CALLER, |agent, now| agent.request_in(now, 0, "BYE", "", b"", |bye| bye.add_as("P-RTP-Stat", "PL=2")));
    world.run_for(SECOND * 60);
    assert_eq!(world.node.rows[0].extension.headers[0].value, "PL=2");
}

/// The streams in the last SDP to the caller and to the callee. Rejected ones are in parentheses.
fn streams(world: &World) -> [String; 2] {
    [CALLER, CALLEE].map(|party| {
        let last = sent(world).iter().rev().filter(|(to, _)| *to == party).find_map(|(_, message)| message.sdp());
        let sdp = SessionDescription::from_bytes(last.expect("SDP")).expect("valid SDP");
        let kinds = sdp.medias().map(|it| if it.is_rejected() { format!("({})", it.kind()) } else { it.kind().into() });
        kinds.collect::<Vec<String>>().join(" ")
    })
}

#[test]
fn each_party_keeps_its_own_streams_when_video_is_removed() {
    const VIDEO_FIRST: &str = "m=video 4002 RTP/AVP 31\r\nm=audio 4000 RTP/AVP 8\r\n";
    let rule = "{ action = 'remove', media = 'video' }";
    let caller = || AgentScript { media: Some(VIDEO_FIRST), ..AgentScript::default() };
    for keys in ["", "media = 'bypass'"] {
        assert_eq!(streams(&talking(tables(keys, rule, ""), NUMBER, caller())), ["(video) audio"; 2], "{keys}");
        let mut world = talking(tables(keys, "", rule), NUMBER, caller());
        assert_eq!(streams(&world), ["(video) audio", "audio"], "{keys}");
        take_over(&mut world);
        reinvite(&mut world, CALLEE, "sendonly");
        assert_eq!(streams(&world), ["(video) audio", "audio"], "{keys}: the trunk holds");
        world.agents[CALLEE].script.media = Some("m=audio 4000 RTP/AVP 8\r\nm=video 4002 RTP/AVP 31\r\n");
        reinvite(&mut world, CALLEE, "sendrecv");
        assert_eq!(streams(&world), ["(video) audio (video)", "audio (video)"], "{keys}: the trunk offers video");
        take_over(&mut world);
        assert_eq!(streams(&world), ["(video) audio (video)", "audio (video)"], "{keys}: its stream stays");
        hang_up(&mut world);
    }
}

#[test]
fn body_parts_are_removed_rewritten_and_added() {
    let result = |multipart, egress: &str| {
        invite(&talking(tables("", "", egress), NUMBER, AgentScript { multipart, ..AgentScript::default() }))
    };
    let part = |invite: &Message, at| {
        let parts = Multipart::parse(invite.get(Name::ContentType).expect("a body"), invite.body()).expect("multipart");
        assert!(invite.has_sdp() && parts.len() == 2);
        format!("{} {}", parts.content_type(at), String::from_utf8_lossy(&parts.content(at)))
    };
    let removed = result(true, "{ action = 'remove', body = 'application/pidf+xml' }");
    assert_eq!(removed.get(Name::ContentType), Some("application/sdp"));
    let rules = "{ action = 'remove', body = '*' }, { action = 'rewrite', body = 'application/pidf+xml', match = 'pre', value = 'ab' }";
    assert_eq!(part(&result(true, rules), 0), "application/pidf+xml <absence/>");
    let added = result(false, "{ action = 'add', body = 'text/plain', value = '${account}' }");
    assert_eq!(part(&added, 1), "text/plain acme");
}

/// A random rule as TOML, if validation accepts it. Many aim at what a dialog depends on.
fn random_rule(rng: &mut SimulatedNetwork, is_ingress: bool) -> Option<String> {
    let mut pick = |words: &'static str| {
        words.split('|').nth(rng.random(words.split('|').count() as u64) as usize).expect("in range")
    };
    let action = pick("allow|remove|add|set|set|rewrite");
    let mut keys = vec![("action", action), ("on", pick("invite|responses|sent|sent|received"))];
    let header = if ["allow", "remove"].contains(&action) { "headers" } else { "header" };
    match pick("header|part|part|part|sdp|body") {
        "header" => keys.push((header, pick("*|R*|Event|Refer-To|Contact|Via|CSeq|RSeq|Require|Subject"))),
        "part" => keys.extend([
            (header, pick("Request-URI|From|To|Contact|Contact|Refer-To|Record-Route|P-Asserted-Identity")),
            ("part", pick("name|user|host|param:x|param:transport|user-param:x|header-param:x|header-param:tag")),
        ]),
        "sdp" => keys.push(("sdp", pick("a=*|a=ptime|a=sendonly|a=rtpmap|b=AS|s=|c=|m=|o="))),
        _ => keys.push(("body", pick("*|message/*|application/sdp|text/plain"))),
    }
    if action == "rewrite" {
        keys.push(("match", pick("^|$|.*|.")));
    }
    if header == "header" {
        keys.push(("value", pick(r#"|20|192.0.2.99|;tag=x|>, <sip:a@b|"\|%|é ?|${header:From}|${local_user}"#)));
    }
    let json = keys
        .iter()
        .map(|&(key, value)| (key, if key == "headers" { serde_json::json!([value]) } else { value.into() }));
    let spec: RuleSpec = serde_json::from_value(json.collect()).expect("the keys of a rule");
    // Another called number would rightly make another call.
    let fits = !is_ingress || spec.check_ingress().is_ok() && !keys.contains(&(header, "Request-URI"));
    let pairs = Vec::from_iter(keys.iter().map(|(key, value)| format!("{key} = '{value}'")));
    (fits && Rule::new(spec).is_ok()).then(|| format!("{{ {} }},\n", pairs.join(", ")))
}

/// What the transactions, dialogs, subscriptions and media of a call depend on in a message.
fn essentials((to, message): &(usize, Message)) -> String {
    assert_eq!(message.check(), Ok(()), "{}", text(message));
    let names = [Name::Via, Name::CallId, Name::CSeq, Name::RSeq, Name::RAck, Name::Require, Name::SessionExpires];
    let headers = names.map(|name| message.get(name));
    let contact = message.contact().and_then(|it| it.parsed_uri()).map(|uri| (uri.host, uri.port, uri.transport()));
    let dialog = (message.from_tag(), message.to_tag(), contact, message.values(Name::Contact).count());
    let sdp = message.sdp().map(|sdp| SessionDescription::from_bytes(sdp).expect("valid SDP"));
    let media =
        sdp.iter().flat_map(|sdp| sdp.medias()).map(|it| (it.rtp_address(), it.direction(), it.payloads().count()));
    let progress = (message.method() == Method::Notify)
        .then(|| (message.body(), ["Event", "Subscription-State"].map(|name| message.get_other(name))));
    format!("{to} {:?} {headers:?} {dialog:?} {:?} {progress:?}", message.code(), Vec::from_iter(media))
}

#[test]
fn no_valid_rules_change_the_course_of_a_random_call() {
    for seed in testkit::seeds(0..150) {
        let mut rng = SimulatedNetwork::new(seed ^ 0x5EED, NetworkFaults::default());
        let [ingress, egress] = [true, false].map(|is_ingress| {
            std::iter::repeat_with(|| random_rule(&mut rng, is_ingress)).flatten().take(6).collect::<String>()
                + MARK_RULE
        });
        let faults = NetworkFaults { loss: rng.random(200), duplication: rng.random(100), jitter_ms: rng.random(200) };
        let how = RandomCallSettings { faults, deaths: (seed % 3) as u32, ..RandomCallSettings::default() };
        let [plain, ruled] = [tables("", "", ""), tables("", &ingress, &egress)].map(|view| {
            sent(&testkit::play_with(seed, &how, |it| {
                it.node.view = view;
                it.node.effects = Some(Vec::new());
            }))
        });
        let case = format!("seed {seed}\ningress:\n{ingress}\negress:\n{egress}");
        for (plain, ruled) in plain.iter().zip(&ruled) {
            let message = &ruled.1;
            let text = text(&ruled.1);
            assert_eq!(essentials(ruled), essentials(plain), "{case}\n{text}");
            // The ACK of a failure belongs to its transaction, and a 481 to no leg.
            let is_exempt = matches!(message.code(), Some(100 | 481)) || message.method() == Method::Ack;
            assert!(is_exempt || text.matches("X-Mark").count() == 1, "{case}\n{text}");
        }
        assert_eq!(ruled.len(), plain.len(), "{case}");
    }
}
