//! Carrier failover, which depends on the call's history as well as on the status code.

use call::effect::{MetricEvent, TrunkDirection};
use call::input::ChannelRefusal;
use sip::{Method, Name};
use std::time::Duration;
use testkit::agent::{ScriptedFinalResponse, ScriptedProvisionalResponse};
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const CALLER: usize = 0;
const FIRST_CARRIER: usize = 1;
const SECOND_CARRIER: usize = 2;

fn with(toml: &str, caller: AgentScript, carriers: Vec<AgentScript>, change: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(9, NetworkFaults::default(), caller, carriers);
    world.node.view = view(toml);
    change(&mut world);
    world
}

/// A call to a number that `egress` and then `second` lead to.
fn called(caller: AgentScript, carriers: Vec<AgentScript>, change: impl FnOnce(&mut World)) -> World {
    let mut world = with(PARTNER_TABLES, caller, carriers, change);
    world.call("442071230000");
    world.run_for(SECOND * 300);
    world.assert_settled();
    world
}

/// Rings, where `rings`, and then refuses with a cause.
fn refuses(code: u16, cause: Option<u8>, rings: bool) -> AgentScript {
    let headers = cause.map(|cause| ("Reason", format!("Q.850;cause={cause}"))).into_iter().collect();
    let rings = if rings { vec![ScriptedProvisionalResponse::plain(100, 180)] } else { Vec::new() };
    let answers = vec![ScriptedFinalResponse { after: Duration::from_millis(900), code, fork: 0 }];
    AgentScript { headers, rings, answers, ..AgentScript::default() }
}

fn is_called(world: &World, carrier: usize) -> bool {
    world.agents[carrier].seen.requests.contains(&Method::Invite)
}

#[test]
fn no_failover_after_busy_or_unanswered_ringing() {
    for (code, cause, rings) in [
        (480, Some(19), true),
        (480, Some(19), false),
        (480, None, true),
        (408, None, true),
        (500, Some(17), false),
        (503, Some(1), false),
        (480, Some(20), false),
    ] {
        let world = called(AgentScript::default(), vec![refuses(code, cause, rings), AgentScript::default()], |_| {});
        assert!(!is_called(&world, SECOND_CARRIER), "{code} {cause:?} {rings}\n{}", world.trace());
        assert_eq!(world.agents[CALLER].seen.finals, [code]);
    }
}

#[test]
fn an_announcement_is_not_played_twice() {
    let announcement = ScriptedProvisionalResponse { sdp: true, ..ScriptedProvisionalResponse::plain(100, 183) };
    let first = AgentScript { rings: vec![announcement], ..refuses(480, None, false) };
    let world = called(AgentScript::default(), vec![first, AgentScript::default()], |_| {});
    assert!(!is_called(&world, SECOND_CARRIER), "{}", world.trace());
    // A bare 183 signals progress, but the caller has heard nothing.
    let first = AgentScript { rings: vec![ScriptedProvisionalResponse::plain(100, 183)], ..refuses(480, None, false) };
    let world = called(AgentScript::hanging_up(500), vec![first, AgentScript::default()], |_| {});
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
}

#[test]
fn carrier_fault_fails_over_regardless_of_the_status_code() {
    for (code, cause, rings) in [
        (503, None, true),
        (404, Some(3), false),
        (486, Some(34), false),
        (603, Some(38), false),
        (480, Some(41), true),
        (480, None, false),
    ] {
        let world =
            called(AgentScript::hanging_up(500), vec![refuses(code, cause, rings), AgentScript::default()], |_| {});
        assert_eq!(world.agents[CALLER].seen.finals, [200], "{code} {cause:?} {rings}\n{}", world.trace());
    }
}

#[test]
fn a_carrier_that_sends_only_100_times_out() {
    let silent = || AgentScript { rings: Vec::new(), answers: Vec::new(), ..AgentScript::default() };
    for (toml, least) in [
        (PARTNER_TABLES.to_owned(), 20),
        (PARTNER_TABLES.replacen("timeout_seconds = 4", "timeout_seconds = 4\nprogress_seconds = 7", 1), 7),
    ] {
        let mut world = with(&toml, AgentScript::hanging_up(500), vec![silent(), AgentScript::default()], |_| {});
        world.call("442071230000");
        world.run_for(SECOND * (least - 1));
        assert!(!is_called(&world, SECOND_CARRIER), "{}", world.trace());
        world.run_for(SECOND * 2);
        assert!(is_called(&world, SECOND_CARRIER), "{}", world.trace());
        world.run_for(SECOND * 60);
        world.assert_settled();
        assert_eq!(world.agents[FIRST_CARRIER].seen.requests, [Method::Invite, Method::Cancel], "{}", world.trace());
        assert_eq!(world.agents[CALLER].seen.finals, [200]);
        // The caller's whole wait, not that of the last attempt alone.
        let waited = world.node.rows.last().and_then(|row| row.pdd_ms).expect("it rang");
        assert!((least as u64 * 1000..least as u64 * 1000 + 500).contains(&waited), "{waited}");
        let delay = |event: &MetricEvent| if let MetricEvent::Rang { delay, .. } = event { Some(*delay) } else { None };
        assert_eq!(world.node.events.iter().find_map(delay), Some(Duration::from_millis(waited)));
    }
}

#[test]
fn late_ringing_causes_no_failover() {
    let slow = AgentScript {
        rings: vec![ScriptedProvisionalResponse::plain(15_000, 180)],
        answers: vec![ScriptedFinalResponse { after: SECOND * 60, code: 200, fork: 0 }],
        ..AgentScript::default()
    };
    let world = called(AgentScript::hanging_up(500), vec![slow, AgentScript::default()], |_| {});
    assert!(!is_called(&world, SECOND_CARRIER), "{}", world.trace());
    assert_eq!(world.agents[CALLER].seen.finals, [200]);
}

#[test]
fn a_queue_that_keeps_signalling_progress_is_waited_for() {
    let queue = AgentScript {
        rings: (1..9)
            .map(|turn| ScriptedProvisionalResponse {
                sdp: true,
                ..ScriptedProvisionalResponse::plain(turn * 50_000, 183)
            })
            .collect(),
        answers: vec![ScriptedFinalResponse { after: SECOND * 420, code: 200, fork: 0 }],
        ..AgentScript::default()
    };
    let mut world = with(PARTNER_TABLES, AgentScript::hanging_up(500), vec![queue], |_| {});
    // Its first word comes before the time for that is over.
    world.agents[FIRST_CARRIER].script.rings.push(ScriptedProvisionalResponse::plain(100, 180));
    world.call("442071230000");
    world.run_for(SECOND * 600);
    world.assert_settled();
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
}

#[test]
fn a_carrier_that_is_known_to_be_down_comes_last() {
    let refusing = || vec![AgentScript::refuses(503), AgentScript::refuses(503)];
    let world = called(AgentScript::default(), refusing(), |world| world.node.policy.down = vec!["egress"]);
    let order: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, &*row.egress_trunk)).collect();
    assert_eq!(order, [(1, "second"), (2, "egress")], "{}", world.trace());
    // If all carriers count as down, the call is still attempted.
    let world =
        called(AgentScript::hanging_up(500), vec![AgentScript::refuses(503), AgentScript::default()], |world| {
            world.node.policy.down = vec!["egress", "second"];
        });
    let order: Vec<_> = world.node.rows.iter().map(|row| (row.attempt, &*row.egress_trunk)).collect();
    assert_eq!(order, [(1, "egress"), (2, "second")], "{}", world.trace());
    assert_eq!(world.agents[CALLER].seen.finals, [200]);
}

#[test]
fn codec_list_of_a_trunk_affects_only_its_own_attempt() {
    let toml = PARTNER_TABLES.replacen("name = \"egress\"", "name = \"egress\"\ncodecs = [\"PCMA\"]", 1);
    let caller = || AgentScript { formats: "18 101", ..AgentScript::hanging_up(500) };
    let mut world = with(&toml, caller(), vec![AgentScript::default(), AgentScript::default()], |_| {});
    world.agents[SECOND_CARRIER].script.formats = "18 101";
    world.call("442071230000");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert!(!is_called(&world, FIRST_CARRIER), "{}", world.trace());
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
    assert_eq!((world.node.rows[0].sip_code, &*world.node.rows[0].reason), (488, "no codec in common"));
}

#[test]
fn send_error_counts_as_a_failed_attempt() {
    let world = called(AgentScript::hanging_up(500), vec![AgentScript::default(), AgentScript::default()], |world| {
        world.node.policy.full.push("egress");
    });
    let counted = |wanted: MetricEvent| world.node.events.iter().filter(|event| **event == wanted).count();
    let direction = TrunkDirection::Egress;
    for trunk in ["egress", "second"] {
        assert_eq!(counted(MetricEvent::Attempt { trunk: trunk.into(), direction }), 1, "{trunk}");
    }
    assert_eq!(counted(MetricEvent::Failed { trunk: "egress".into(), direction, code: 503 }), 1);
    assert_eq!(counted(MetricEvent::Answered { trunk: "second".into(), direction }), 1);
}

/// 112 goes to `egress`, then to `second`, then to `third`.
fn emergency(caller: AgentScript, carriers: Vec<AgentScript>, change: impl FnOnce(&mut World)) -> World {
    let more = "\n[[trunk]]\nname = \"third\"\naccount = \"acme\"\n[trunk.egress]\ngateways = [ { address = \"192.0.2.4:5060\" } ]\n\
                [[screen]]\nname = \"sos\"\nemergency = [ { number = \"112\", trunks = [\"egress\", \"second\", \"third\"] } ]\n";
    let toml =
        format!("{PARTNER_TABLES}{more}").replace("timeout_seconds = 4", "timeout_seconds = 30\nreroute = [503]");
    with(&toml, caller, carriers, change)
}

#[test]
fn an_emergency_call_continues_after_any_response() {
    for code in [400, 403, 404, 408, 480, 486, 488, 500, 501, 503, 600, 603] {
        let carriers = vec![refuses(code, Some(17), true), refuses(code, None, false), AgentScript::default()];
        let mut world = emergency(AgentScript::hanging_up(500), carriers, |_| {});
        world.call("112");
        world.run_for(SECOND * 60);
        world.assert_settled();
        assert_eq!(world.agents[CALLER].seen.finals, [200], "{code}\n{}", world.trace());
    }
}

#[test]
fn emergency_call_fails_over_quickly_from_a_dead_trunk() {
    let silent = || AgentScript { rings: Vec::new(), answers: Vec::new(), ..AgentScript::default() };
    for (first, within) in [(AgentScript::unresponsive(), 2), (silent(), 7)] {
        let mut world =
            emergency(AgentScript::default(), vec![first, AgentScript::default(), AgentScript::default()], |_| {});
        world.call("112");
        world.run_for(SECOND * within);
        assert!(world.agents[CALLER].is_talking(), "{}", world.trace());
        world.act(CALLER, testkit::Agent::hang_up);
        world.run_for(SECOND * 60);
        world.assert_settled();
    }
}

#[test]
fn a_slow_emergency_service_is_tried_once_more_when_the_others_have_failed() {
    let slow = AgentScript { slow: Some(SECOND * 3), ..AgentScript::default() };
    let carriers = vec![slow, AgentScript::refuses(503), AgentScript::unresponsive()];
    let mut world = emergency(AgentScript::hanging_up(500), carriers, |_| {});
    world.call("112");
    world.run_for(SECOND * 120);
    world.assert_settled();
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
}

#[test]
fn no_limit_and_no_list_of_codecs_holds_an_emergency_call_up() {
    let mut world = emergency(AgentScript::hanging_up(500), vec![AgentScript::default()], |world| {
        world.node.policy.admit = Some(ChannelRefusal::Channels);
        world.node.policy.full = vec!["egress", "second", "third"];
        world.agents[CALLER].script.formats = "18 101";
    });
    world.node.view = view(
        &format!(
            "{PARTNER_TABLES}\n[[screen]]\nname = \"sos\"\nemergency = [ {{ number = \"112\", trunks = [\"egress\"] }} ]\n"
        )
        .replacen("name = \"egress\"", "name = \"egress\"\ncodecs = [\"PCMA\"]", 1),
    );
    world.agents[FIRST_CARRIER].script.formats = "18 101";
    world.call("112");
    world.run_for(SECOND * 60);
    world.assert_settled();
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
}

/// A call to a number that leads to a line, whose phone is the first callee.
fn to_line(more: &str, phone: AgentScript, carriers: Vec<AgentScript>) -> World {
    let toml = format!(
        "{PARTNER_TABLES}\n[[user]]\nname = \"alice\"\naccount = \"acme\"\npassword = \"x\"\nplan = \"retail\"\n\
         [[number]]\nnumber = \"+442071230000\"\naccount = \"acme\"\nto = \"user:alice\"\n{more}"
    )
    .replace("192.0.2.2:5060", "192.0.2.4:5060");
    let scripts = std::iter::once(phone).chain(carriers).collect();
    let mut world = with(&toml, AgentScript { user: "+12125550123", ..AgentScript::hanging_up(500) }, scripts, |_| {});
    world.node.policy.contacts = vec![world.agents[FIRST_CARRIER].address];
    world.call("442071230000");
    world.run_for(SECOND * 240);
    world.assert_settled();
    world
}

#[test]
fn redirecting_phone_is_named_as_the_forwarder() {
    let forwards = AgentScript {
        headers: vec![("Contact", "<sip:+447700900123@192.0.2.100>".into())],
        ..AgentScript::refuses(302)
    };
    let world = to_line("", forwards, vec![AgentScript::default(), AgentScript::refuses(503)]);
    assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
    for carrier in &world.agents[2..] {
        let invite = carrier.seen.invite.as_ref().expect("called");
        assert!(invite.uri().contains("447700900123"), "{}", invite.uri());
        let diversion = invite.get(Name::Diversion).unwrap_or_default();
        assert!(diversion.contains("+442071230000"), "{diversion:?}");
        assert!(invite.get(Name::From).is_some_and(|from| from.contains("+12125550123")));
    }
}

#[test]
fn no_answer_leads_to_the_fallback_and_busy_to_the_caller() {
    let fallback = "on_failure = \"trunk:second\"\n";
    for (phone, finals) in [
        (refuses(480, None, true), [200]),
        (refuses(480, Some(19), true), [200]),
        (AgentScript::unresponsive(), [200]),
        (refuses(486, None, true), [486]),
        (refuses(603, None, true), [603]),
    ] {
        let world = to_line(fallback, phone, vec![AgentScript::default(), AgentScript::default()]);
        assert_eq!(world.agents[CALLER].seen.finals, finals, "{}", world.trace());
    }
}

#[test]
fn unresponsive_phone_is_treated_as_unregistered() {
    let world = to_line("", AgentScript::unresponsive(), Vec::new());
    assert_eq!(world.agents[CALLER].seen.finals, [480], "{}", world.trace());
    assert_eq!((world.node.rows[0].q850, &*world.node.rows[0].reason), (20, "no longer reachable"));
}

const TOKEN: &str = "eyJhbGciOiJFUzI1NiJ9.e30.c2ln;info=<https://cert.example.com/a.pem>;alg=ES256;ppt=shaken";

/// A signing service that redirects every call to this number.
fn signing(contact: &str, identity: Option<&str>) -> AgentScript {
    let headers = [("Contact", contact.to_owned())].into_iter();
    let identity = identity.map(|identity| ("Identity", identity.to_owned()));
    AgentScript { headers: headers.chain(identity).collect(), ..AgentScript::refuses(302) }
}

#[test]
fn a_signature_that_comes_with_a_redirection_goes_on_with_the_call() {
    let quoted = TOKEN.replace(';', "%3B").replace('=', "%3D").replace('<', "%3C").replace('>', "%3E");
    for service in [
        signing("<sip:+442071230000@192.0.2.2>", Some(TOKEN)),
        signing(&format!("<sip:+442071230000@192.0.2.2?Identity={quoted}>"), None),
    ] {
        let world = called(AgentScript::hanging_up(500), vec![service, AgentScript::default()], |_| {});
        assert_eq!(world.agents[CALLER].seen.finals, [200], "{}", world.trace());
        for carrier in &world.agents[1..] {
            let invite = carrier.seen.invite.as_ref().expect("called");
            assert_eq!(invite.get(Name::Identity), Some(TOKEN), "{}", world.trace());
        }
        // The service is called again once with its own signature, but not in a loop.
        assert_eq!(world.agents[FIRST_CARRIER].seen.requests, [Method::Invite; 2], "{}", world.trace());
    }
}

#[test]
fn signature_survives_a_takeover() {
    let slow = AgentScript {
        answers: vec![ScriptedFinalResponse { after: SECOND * 4, code: 200, fork: 0 }],
        ..AgentScript::default()
    };
    let service = signing("<sip:+442071230000@192.0.2.2>", Some(TOKEN));
    let mut world = with(PARTNER_TABLES, AgentScript::default(), vec![service, slow], |_| {});
    world.call("442071230000");
    world.run_for(SECOND * 2);
    assert!(is_called(&world, SECOND_CARRIER), "{}", world.trace());
    world.fail_over(SECOND);
    world.run_for(SECOND * 10);
    let invite = world.agents[SECOND_CARRIER].seen.invite.as_ref().expect("called again");
    assert!(invite.uri().contains("@192.0.2.3"), "{}", invite.uri());
    assert_eq!(invite.get(Name::Identity), Some(TOKEN), "{}", world.trace());
    assert!(world.agents[CALLER].is_talking(), "{}", world.trace());
    world.act(CALLER, testkit::Agent::hang_up);
    world.run_for(SECOND * 60);
    world.assert_settled();
}
