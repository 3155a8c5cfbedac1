//! The account that a call to a DID is reported to.

use std::time::Duration;
use testkit::tables::view;
use testkit::{Agent, AgentScript, NetworkFaults, World};

const STEP_DURATION: Duration = Duration::from_secs(5);
const TRUNKS: &str = "
account = [{ name = 'old', currency = 'EUR' }, { name = 'new', currency = 'EUR' }]
trunk = [
    { name = 'ingress', ingress = { from = ['192.0.2.1'], caller_policy = 'pass' } },
    { name = 'old', account = 'old', egress = { gateways = ['192.0.2.2:5060'] } },
    { name = 'new', account = 'new', egress = { gateways = ['192.0.2.99:5060'] } },
]
";
const DID: &str = "number = [{ number = '+442079460000', account = 'old', to = 'trunk:old' }]";

#[test]
fn a_call_stays_with_the_former_owner_of_a_reassigned_or_deleted_did() {
    for later in [DID.replace("old", "new"), String::new()] {
        let mut world = World::new(7, NetworkFaults::default(), AgentScript::default(), vec![AgentScript::default()]);
        world.node.view = view(&[TRUNKS, DID].concat());
        world.call("+442079460000");
        world.run_for(STEP_DURATION);
        world.node.view = view(&[TRUNKS, &later].concat());
        world.fail_over(Duration::from_secs(1));
        world.run_for(STEP_DURATION);
        world.act(0, Agent::hang_up);
        world.run_for(STEP_DURATION);
        let [row] = &world.node.rows[..] else { panic!("{}", world.trace()) };
        assert_eq!((&*row.extension.did_account, row.takeovers, row.answered.is_some()), ("old", 1, true));
    }
}
