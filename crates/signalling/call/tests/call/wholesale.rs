//! Calls between accounts of the kind `carrier`: failover, hidden peers and loops.

use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};

const SECOND: Duration = Duration::from_secs(1);
const ACME: usize = 0;
const ALPHA: usize = 1;
const BETA: usize = 2;
/// Two further lines of acme, and two of bravo.
const ACME_LINES: [usize; 2] = [3, 4];
const BRAVO_LINES: [usize; 2] = [5, 6];
const GHANA: &str = "+233241234567";
const TABLES: &str = "
account = [{ name = 'alpha', currency = 'USD', kind = 'carrier', pass_headers = ['X-Campaign'] }]
plan = [{ name = 'all', route = [{ prefix = '', trunks = ['alpha', 'beta'] }] }]
trunk = [
    { name = 'acme', ingress = { from = ['192.0.2.1', '192.0.2.4', '192.0.2.5'], plan = 'all' } },
    { name = 'bravo', ingress = { from = ['192.0.2.6', '192.0.2.7'], plan = 'all' } },
    { name = 'alpha', account = 'alpha', egress = { gateways = ['192.0.2.2:5060'] } },
    { name = 'beta', egress = { gateways = ['192.0.2.3:5060'] } },
]";

fn market(tables: &str, alpha: AgentScript) -> World {
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default(); 6]);
    world.node.view = view(tables);
    world.agents[ALPHA].script = alpha;
    world
}

fn dial(world: &mut World, party: usize, wait: Duration) {
    world.act(party, |agent, now| agent.call(now, GHANA));
    world.run_for(wait);
}

/// A vendor that only sends 100 Trying.
fn trying() -> AgentScript {
    AgentScript {
        rings: vec![testkit::agent::ScriptedProvisionalResponse::plain(1, 100)],
        answers: Vec::new(),
        ..AgentScript::default()
    }
}

#[test]
fn only_a_carriers_own_refusal_leads_to_the_next_vendor() {
    let business = TABLES.replace("'carrier'", "'business'");
    let limited = TABLES.replace("route =", "max_attempts = 1, route =");
    for (tables, refusal, result) in [
        (TABLES, 402, 200),
        (TABLES, 403, 200),
        (TABLES, 488, 200),
        (TABLES, 404, 404),
        (TABLES, 486, 486),
        (TABLES, 603, 603),
        (&business, 402, 402),
        (&limited, 402, 503),
    ] {
        let mut world = market(tables, AgentScript::refuses(refusal));
        dial(&mut world, ACME, SECOND * 3);
        assert_eq!(world.agents[ACME].seen.finals, [result], "{}", world.trace());
        let row = &world.node.rows[0].extension;
        let addresses = [&row.ingress_address, &row.egress_address].map(|it| call::record::address::unpack(it));
        assert_eq!(addresses, [ACME, ALPHA].map(|party| Some(world.agents[party].address)));
    }
}

#[test]
fn neither_side_learns_the_other_even_after_a_takeover() {
    let headers = [("Organization", "Secret Ltd"), ("X-Gateway", "Secret 1"), ("X-Campaign", "spring")];
    let script = AgentScript {
        headers: headers.map(|(name, value)| (name, value.to_owned())).into(),
        more_sdp: "a=tool:Secret\r\n",
        ..AgentScript::default()
    };
    let mut world = market(TABLES, script.clone());
    world.agents[ACME].script = script;
    world.node.effects = Some(Vec::new());
    dial(&mut world, ACME, SECOND * 3);
    world.fail_over(SECOND);
    world.run_for(SECOND * 3);
    let sent = format!(
        "{:?}",
        Vec::from_iter(world.node.effects.iter().flatten().filter_map(|(_, effect)| {
            if let call::Effect::Send { bytes, .. } = effect { Some(bytes) } else { None }
        }))
    );
    assert!(world.agents[ACME].is_talking() && !sent.contains("Secret") && sent.contains("spring"), "{sent}");
}

#[test]
fn returning_call_takes_another_vendor() {
    for [line, _] in [ACME_LINES, BRAVO_LINES] {
        let mut world = market(TABLES, trying());
        dial(&mut world, ACME, SECOND / 10);
        dial(&mut world, line, SECOND * 3);
        assert!(world.agents[line].is_talking() && world.agents[BETA].is_talking(), "{}", world.trace());
    }
}

#[test]
fn loop_through_the_only_vendor_stops_after_two_rounds_but_simultaneous_calls_pass() {
    for ([second, third], pause, finals) in
        [(ACME_LINES, SECOND * 11 / 10, &[482][..]), (BRAVO_LINES, SECOND / 10, &[482]), (ACME_LINES, SECOND / 10, &[])]
    {
        let mut world = market(&TABLES.replace("['alpha', 'beta']", "['alpha']"), trying());
        dial(&mut world, ACME, SECOND / 10);
        dial(&mut world, second, pause);
        dial(&mut world, third, SECOND * 8);
        assert_eq!(world.agents[third].seen.finals, finals, "{}", world.trace());
    }
}

#[test]
fn call_that_returns_at_another_site_takes_another_vendor() {
    let [mut first, mut second] = [(); 2].map(|()| market(TABLES, trying()));
    first.node.settings.loops.take_unsent_notices(true);
    dial(&mut first, ACME, SECOND / 10);
    second
        .node
        .settings
        .loops
        .apply_remote_notices(second.now.mono, &first.node.settings.loops.take_unsent_notices(true));
    dial(&mut second, BRAVO_LINES[0], SECOND * 2);
    assert!(second.agents[ALPHA].seen.invite.is_none() && second.agents[BETA].is_talking());
}

#[test]
fn gateway_that_sends_trying_is_alive() {
    let mut world = market(TABLES, trying());
    world.node.effects = Some(Vec::new());
    dial(&mut world, ACME, SECOND * 25);
    let is_timeout = |effect: &call::Effect| {
        matches!(effect, call::Effect::Outcome { outcome: call::effect::GatewayOutcome::Timeout, .. })
    };
    assert!(
        world.agents[BETA].is_talking() && !world.node.effects.iter().flatten().any(|(_, effect)| is_timeout(effect))
    );
}

#[test]
fn calls_between_the_same_numbers_survive_a_long_pdd_at_one_site_or_two() {
    for (pause, last_site) in [(SECOND / 2, 1), (SECOND * 3 / 2, 0), (SECOND * 3 / 2, 1)] {
        let mut slow = trying();
        slow.rings.push(testkit::agent::ScriptedProvisionalResponse::plain(6_000, 180));
        let mut sites = [(); 2].map(|()| market(&TABLES.replace("['alpha', 'beta']", "['alpha']"), slow.clone()));
        let calls = [(0, ACME, pause), (0, ACME_LINES[0], pause), (last_site, ACME_LINES[1], SECOND * 9)];
        sites.iter().for_each(|site| drop(site.node.settings.loops.take_unsent_notices(true)));
        for (site, line, wait) in calls {
            sites[site].act(line, |agent, now| agent.call(now, GHANA));
            for from in (0..wait.as_millis() / 50).flat_map(|_| [0, 1]) {
                sites[from].run_for(SECOND / 20);
                let notices = sites[from].node.settings.loops.take_unsent_notices(true);
                let to = &sites[1 - from];
                to.node.settings.loops.apply_remote_notices(to.now.mono, &notices);
            }
        }
        assert!(
            calls.iter().all(|(site, line, _)| sites[*site].agents[*line].seen.finals.is_empty()),
            "{pause:?}\n{}",
            sites[last_site].trace()
        );
    }
}

#[test]
fn full_trunk_uses_up_no_attempt() {
    let mut world = market(&TABLES.replace("route =", "max_attempts = 1, route ="), AgentScript::default());
    world.node.policy.full.push("alpha");
    dial(&mut world, ACME, SECOND * 3);
    assert!(world.agents[BETA].is_talking(), "{}", world.trace());
}
