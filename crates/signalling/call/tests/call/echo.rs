//! The echo test: who may call it, what it costs, and its limits.

use call::Input;
use call::effect::{MediaEngineRequest, MediaSide};
use std::time::Duration;
use testkit::tables::view;
use testkit::{AgentScript, NetworkFaults, World};
use transcoder::Digit;

const SECOND: Duration = Duration::from_secs(1);
/// The account has no credit, and its deck has a price for everything.
const TABLES: &str = "
account = [{ name = 'acme', currency = 'EUR', billing = 'prepaid', balance = '0', sell_deck = 'sell' }]
deck = [{ name = 'sell', currency = 'EUR', rate = [{ prefix = '', rate = '1' }] }]
trunk = [{ name = 'ingress', account = 'acme', ingress = { from = ['192.0.2.1'], caller_policy = 'pass' } }]
";

/// A call to the echo test, while the engines use `load` microseconds per second of their one core.
fn dial(tables: &str, load: u32) -> World {
    let mut world = World::new(7, NetworkFaults::default(), AgentScript::default(), Vec::new());
    world.node.view = view(tables);
    world.node.settings.engine_budget.report(0, load);
    world.call("*3246");
    world.run_for(SECOND);
    world
}

#[test]
fn echo_is_free_survives_a_takeover_and_ends_after_two_minutes() {
    let mut world = dial(TABLES, 0);
    world.node.engine.clear();
    world.fail_over(SECOND);
    world.run_for(SECOND * 5);
    let digit = Digit { code: 5, duration_ms: 80 };
    world.node.input(world.now, &mut world.net, 0, Input::MediaDigit { to: MediaSide::B, digit });
    let requests = &world.node.engine;
    assert!(requests.iter().any(|it| matches!(it, MediaEngineRequest::Configure(Some(plan)) if plan.is_echo)));
    assert!(
        requests
            .iter()
            .any(|it| matches!(it, MediaEngineRequest::Info { from: MediaSide::B, digit: back } if *back == digit))
    );
    world.run_for(SECOND * 300);
    world.assert_settled();
    let [row] = &world.node.rows[..] else { panic!("{}", world.trace()) };
    assert_eq!((&*row.egress_trunk, (row.duration_ms + 500) / 1000, row.deal.is_none()), ("echo:test", 120, true));
}

#[test]
fn echo_without_rtp_is_the_customers_fault() {
    for (packets, expected) in [(0, ("customer", Some(120_000))), (6_000, ("", Some(0)))] {
        let mut world = dial(TABLES, 0);
        world.node.policy.media_stats.monitored_ms = 120_000;
        world.node.policy.media_stats.a.packets = packets;
        world.run_for(SECOND * 300);
        let audio = world.node.rows[0].extension.audio.as_deref().expect("measurements");
        assert_eq!((audio.fault.as_str(), audio.caller.map(|leg| leg.silent_ms)), expected);
    }
}

#[test]
fn echo_needs_an_account_in_service_and_spare_capacity() {
    let suspended = TABLES.replace("billing =", "suspended = true, billing =");
    for (tables, load, code) in
        [(&*TABLES.replace("account = 'acme', ", ""), 0, 404), (&*suspended, 0, 403), (TABLES, 500_000, 503)]
    {
        assert_eq!(dial(tables, load).agents[0].seen.finals.last(), Some(&code), "{tables}");
    }
}
