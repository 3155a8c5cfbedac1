//! Header, number and response rules of trunks, in whole calls.

use call::record::CdrRow;
use sip::{Message, Name};
use std::time::Duration;
use testkit::tables::{PARTNER_TABLES, view};
use testkit::{Agent, AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);

/// The test tables with these rules on the trunks `ingress` and `egress`.
fn tables(ingress: &str, egress: &str) -> String {
    let tables = PARTNER_TABLES.replacen(
        "caller_policy = \"pass\"",
        &format!("caller_policy = \"pass\"\nrules = [{ingress}]"),
        1,
    );
    tables.replacen("tech_prefix = \"99\"", &format!("rules = [{egress}]"), 1)
}

fn call(tables: &str, number: &str, caller: AgentScript, callees: Vec<AgentScript>) -> World {
    let mut world = World::new(3, NetworkFaults::default(), caller, callees);
    world.node.view = view(tables);
    world.call(number);
    world.run_for(SECOND * 2);
    world
}

fn sending(headers: &[(&'static str, &str)]) -> AgentScript {
    AgentScript {
        headers: headers.iter().map(|(name, value)| (*name, (*value).to_owned())).collect(),
        ..AgentScript::default()
    }
}

fn invite(world: &World) -> &Message {
    world.agents[1].seen.invite.as_ref().unwrap_or_else(|| panic!("no INVITE\n{}", world.trace()))
}

fn rows(mut world: World) -> Vec<CdrRow> {
    if world.agents[0].is_talking() {
        world.act(0, Agent::hang_up);
    }
    world.run_for(SECOND * 60);
    world.assert_settled();
    world.node.rows
}

#[test]
fn rules_of_both_trunks_shape_the_invite_and_its_responses() {
    let ingress = r#"{ action = "remove", headers = "Subject" }, { action = "add", header = "X-Via", value = "${ingress_trunk}" },
        { action = "add", on = "responses", header = "X-Id", value = "${call_id}" }"#;
    let egress = r#"{ action = "allow", headers = ["X-Via", "Subject"] }, { action = "remove", on = "responses", headers = "X-Cost" },
        { action = "set", header = "X-Vector", value = "${header:P-Charging-Vector} ${called}" }"#;
    let caller = sending(&[("s", "compact"), ("X-Other", "1"), ("P-Charging-Vector", "icid=7")]);
    let world =
        call(&tables(ingress, egress), "442071230000", caller, vec![sending(&[("X-Cost", "1"), ("X-Free", "1")])]);
    let sent = ["X-Via", "X-Vector", "X-Other", "s", "Subject"].map(|name| invite(&world).get_other(name));
    assert_eq!(sent, [Some("ingress"), Some("icid=7 +442071230000"), None, None, None]);
    let answer = world.agents[0].seen.answer.as_ref().expect("answered");
    let id = world.node.calls[0].id().to_string();
    assert_eq!(["X-Id", "X-Cost", "X-Free"].map(|name| answer.get_other(name)), [Some(&*id), None, Some("1")]);
    assert!(answer.has_sdp() && rows(world)[0].answered.is_some());
}

#[test]
fn a_rule_does_not_disclose_a_withheld_number_to_an_untrusted_trunk() {
    let egress = r#"{ action = "add", header = "X-A", value = "${caller}" }, { action = "add", header = "X-A", value = "${header:From}" }"#;
    let untrusted = "name = \"egress\"\ningress = { from = [\"192.0.2.2\"], caller_policy = \"owned\" }";
    for (trunk, is_shown) in [("name = \"egress\"", true), (untrusted, false)] {
        let tables = tables("", egress).replace("name = \"egress\"", trunk);
        let world = call(&tables, "442071230000", sending(&[("Privacy", "id")]), vec![AgentScript::default()]);
        assert_eq!(String::from_utf8_lossy(invite(&world).bytes()).contains("2071230001"), is_shown, "{trunk}");
        assert_eq!(invite(&world).get_other("X-A").is_some(), is_shown);
    }
}

#[test]
fn ingress_numbers_are_routed_and_egress_numbers_only_written() {
    let ingress = r#"{ action = "called", match = '^8(\d{3})$', value = "+442071230${1}" }, { action = "caller", match = '0001$', value = "0009" }"#;
    let egress =
        r#"{ action = "called", match = '^\+44', value = "0" }, { action = "caller", match = '^\+', value = "00" }"#;
    let world = call(&tables(ingress, egress), "8555", AgentScript::default(), vec![AgentScript::default()]);
    assert_eq!(invite(&world).uri(), "sip:02071230555@192.0.2.2:5060");
    for header in [Name::From, Name::PAssertedIdentity] {
        assert!(invite(&world).get(header).is_some_and(|value| value.contains("<sip:00442071230009@")), "{header:?}");
    }
    let row = &rows(world)[0];
    let numbers = [&*row.called_in, &*row.called_out, &*row.caller_in, &*row.caller_out];
    assert_eq!(numbers, ["8555", "02071230555", "+442071230001", "00442071230009"]);
}

#[test]
fn an_ingress_rule_leaves_emergency_numbers_alone() {
    let emergency = "[[screen]]\nname = \"s\"\nemergency = [{ number = \"112\", trunks = [\"egress\"] }]";
    let tables = tables(r#"{ action = "called", match = '^', value = "+442071230" }"#, "") + emergency;
    let world = call(&tables, "112", AgentScript::default(), vec![AgentScript::default()]);
    assert_eq!(invite(&world).uri(), "sip:112@192.0.2.2:5060");
}

#[test]
fn a_mapped_response_decides_the_failover_but_not_the_health_of_the_gateway() {
    let egress = r#"{ action = "map", code = 403, to_code = 503 }"#;
    let refusing = AgentScript { headers: vec![("Reason", "Q.850;cause=21".into())], ..AgentScript::refuses(403) };
    let world =
        call(&tables("", egress), "442071230000", AgentScript::default(), vec![refusing, AgentScript::default()]);
    assert_eq!(world.agents[0].seen.finals, [200], "{}", world.trace());
    assert!(world.node.outcomes.iter().all(|(_, outcome)| *outcome == call::effect::GatewayOutcome::Alive));
    assert_eq!(rows(world).iter().map(|row| row.sip_code).collect::<Vec<_>>(), [503, 200]);
}

#[test]
fn the_caller_gets_the_mapped_form_of_our_own_rejection() {
    let ingress = r#"{ action = "map", cause = 3, to_code = 503, to_cause = 34 }"#;
    let world = call(&tables(ingress, ""), "81312345678", AgentScript::default(), vec![AgentScript::default()]);
    let last = world.agents[0].seen.last.as_ref().expect("a response");
    assert_eq!((last.code(), last.q850()), (Some(503), Some(34)), "{}", world.trace());
    assert_eq!(rows(world)[0].sip_code, 404);
}

#[test]
fn recorded_headers_stay_with_their_attempt_across_a_takeover() {
    let tables = tables(
        r#"{ action = "record", headers = "X-Order" }"#,
        r#"{ action = "record", on = "responses", headers = "X-*" }"#,
    );
    let busy = AgentScript { headers: vec![("X-Ref", "b".into())], ..AgentScript::refuses(503) };
    let mut world = call(&tables, "442071230000", sending(&[("x-order", "a")]), vec![busy, sending(&[("X-Ref", "c")])]);
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    let recorded = |row: &CdrRow| row.extension.headers.iter().map(|it| format!("{}={}", it.name, it.value)).collect();
    let rows: Vec<Vec<String>> = rows(world).iter().map(recorded).collect();
    assert_eq!(rows, [vec!["x-order=a", "x-ref=b"], vec!["x-order=a"]]);
}
