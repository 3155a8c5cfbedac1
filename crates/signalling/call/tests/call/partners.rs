//! The examples in the operator manual: applies each page's tables and plays each call that it describes.

use routing::{CallOrigin, View};
use schema::RequestUri;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

/// The agent indices from which a registered party calls, and at which it is called.
const REGISTERED_CALLER: usize = 7;
const CONTACT: usize = 8;

/// One line below the tables of an example.
struct Call<'p> {
    from: &'p str,
    dials: String,
    shows: String,
    to: &'p str,
    called: &'p str,
    caller: &'p str,
}

/// The examples of the page: heading, tables, calls.
fn examples(page: &str) -> Vec<(&str, String, Vec<Call<'_>>)> {
    let example = |section| {
        let (heading, text): (&str, &str) = str::split_once(section, '\n').expect("a heading");
        let toml = text.lines().filter_map(|line| line.strip_prefix("    ")).collect::<Vec<_>>().join("\n");
        (heading, toml, text.lines().filter_map(call).collect())
    };
    page.split("\n## ").skip(1).map(example).collect()
}

fn call(line: &str) -> Option<Call<'_>> {
    let cells: Vec<&str> = line.strip_prefix("| `")?.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
    let plain = |text: &str| text.replace([' ', '-'], "");
    let [from, dials, shows, to, called, caller, ..] = cells[..] else { return None };
    Some(Call {
        from,
        dials: plain(dials),
        shows: if from == shows { shows.into() } else { plain(shows) },
        to,
        called,
        caller,
    })
}

/// The password of a name in the tables.
fn password<'t>(toml: &'t str, name: &str) -> Option<&'t str> {
    let row = toml.split("[[").find(|row| row.contains(&format!("name = \"{name}\"")))?;
    row.split_once("password = \"")?.1.split('"').next()
}

/// The agent index of a trunk with an address; `None` for one that registers.
fn place(view: &View, name: &str) -> Option<usize> {
    let gateway = view.trunk(name)?.egress.as_ref()?.gateways.first()?;
    let address: SocketAddr = gateway.address.parse().expect("an address");
    let SocketAddr::V4(address) = address else { return None };
    Some(usize::from(address.ip().octets()[3]) - 1)
}

fn user(address: &str) -> &str {
    let uri = address.split_once("sip:").map_or(address, |(_, uri)| uri);
    uri.split('@').next().unwrap_or_default()
}

/// Scripts hold what lasts as long as the program.
fn lasting(text: &str) -> &'static str {
    String::from(text).leak()
}

fn play(toml: &str, call: &Call<'_>) {
    let what = format!("{} dials {}", call.from, call.dials);
    let callees = vec![AgentScript::default(); CONTACT];
    let mut world = World::new(9, NetworkFaults::default(), AgentScript::default(), callees);
    world.node.view = view(toml);
    world.node.policy.contacts = vec![world.agents[CONTACT].address];
    let from = place(&world.node.view, call.from).unwrap_or(REGISTERED_CALLER);
    let secret = password(toml, call.from).map(|password| (lasting(call.from), lasting(password)));
    world.agents[from].script =
        AgentScript { user: lasting(&call.shows), password: secret, ..AgentScript::hanging_up(500) };
    world.act(from, |agent, now| agent.call(now, &call.dials));
    world.run_for(Duration::from_secs(60));
    if let Ok(code) = call.to.parse::<u16>() {
        let answer = world.agents[from].seen.answer.as_ref().expect("a refusal");
        assert_eq!(answer.code(), Some(code), "{what}\n{}", world.trace());
        assert!(answer.get(sip::Name::Reason).is_some_and(|why| why.contains("dials = ")), "{answer:?}");
        return;
    }
    let to = place(&world.node.view, call.to).unwrap_or(CONTACT);
    let invite = world.agents[to].seen.invite.clone().unwrap_or_else(|| panic!("{what}: no INVITE\n{}", world.trace()));
    let header = |name| user(invite.get(name).unwrap_or_default());
    assert_eq!(
        (header(sip::Name::To), header(sip::Name::From)),
        (call.called, call.caller),
        "{what}\n{}",
        world.trace()
    );
    let asked =
        world.node.view.trunk(call.to).map(|trunk| world.node.view.notation(CallOrigin::Trunk(trunk)).request_uri);
    if place(&world.node.view, call.to).is_some() || asked == Some(RequestUri::Number) {
        assert_eq!(user(invite.uri()), call.called, "{what}");
    }
    assert_eq!(invite.get(sip::Name::Diversion), None, "{what}: nobody has diverted it");
}

#[test]
fn the_examples_for_operators_work_as_documented() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/partners/examples.md");
    let page = std::fs::read_to_string(page).expect("the page is there");
    let examples = examples(&page);
    assert_eq!(examples.len(), 3);
    for (heading, toml, calls) in &examples {
        assert!(calls.len() > 4, "{heading}");
        calls.iter().for_each(|call| play(toml, call));
    }
}

/// A line whose calls go elsewhere for each reason: its phone is the first callee, then come three trunks.
const MISSED_CALL_TABLES: &str = r#"
[[account]]
name = "acme"
currency = "EUR"
[[user]]
name = "alice"
account = "acme"
password = "x"
[[trunk]]
name = "ingress"
ingress = { from = ["192.0.2.1"] }
[[trunk]]
name = "busy"
egress = { gateways = [{ address = "192.0.2.3:5060" }] }
[[trunk]]
name = "silent"
egress = { gateways = [{ address = "192.0.2.4:5060" }] }
[[trunk]]
name = "away"
egress = { gateways = [{ address = "192.0.2.5:5060" }] }
[[number]]
number = "+442071230000"
account = "acme"
to = "user:alice"
ring_seconds = 5
on_busy = "trunk:busy"
on_no_answer = "trunk:silent"
on_unreachable = "trunk:away"
"#;

#[test]
fn a_missed_call_is_forwarded_by_its_reason() {
    let rings = || AgentScript { answers: Vec::new(), ..AgentScript::default() };
    for (phone, is_there, place, reason) in [
        (AgentScript::refuses(486), true, 2, "user-busy"),
        (AgentScript::refuses(603), true, 2, "user-busy"),
        (rings(), true, 3, "no-answer"),
        (rings(), false, 4, "unavailable"),
    ] {
        let callees = vec![phone, AgentScript::default(), AgentScript::default(), AgentScript::default()];
        let mut world = World::new(9, NetworkFaults::default(), AgentScript::hanging_up(500), callees);
        world.node.view = view(MISSED_CALL_TABLES);
        world.node.policy.contacts =
            world.agents[1..].iter().take(usize::from(is_there)).map(|phone| phone.address).collect();
        world.call("442071230000");
        world.run_for(Duration::from_secs(60));
        world.assert_settled();
        let called: Vec<_> = (2..5).filter(|at| world.agents[*at].seen.invite.is_some()).collect();
        assert_eq!(
            (called, &world.agents[0].seen.finals[..]),
            (vec![place], &[200][..]),
            "{reason}\n{}",
            world.trace()
        );
        let invite = world.agents[place].seen.invite.as_ref().expect("called");
        let diversion = format!("<sip:+442071230000@192.0.2.100;user=phone>;reason={reason}");
        assert_eq!(invite.get(sip::Name::Diversion), Some(&*diversion));
    }
}
