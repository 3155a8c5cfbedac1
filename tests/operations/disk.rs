//! A disk that fails for some seconds and then recovers.

use std::time::Duration;

use tests::disk::FaultyDisk;
use tests::node::finals;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node, Tool};

const PHONES: u8 = 30;
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Makes a change of one account; whether it was made.
fn change(lab: &Lab, node: &Node<'_>, name: &str) -> bool {
    let file = lab.write("change.toml", Tables::default().account(name, "retail").text());
    node.cli(&["apply", "-f", &file.to_string_lossy()]).0 == Some(0)
}

#[test]
fn acknowledged_data_survives_a_disk_that_discards_writes() {
    if !tests::has(Tool::Mount) {
        return;
    }
    let lab = Lab::shared();
    let Some(disk) = FaultyDisk::mount(&lab.path("data"), &lab.path("disk")) else {
        tests::prerequisites::skip("loop devices (losetup)");
        return;
    };
    let names = ["ann", "ben", "cleo"];
    let lines = names.iter().zip(1..).fold(Tables::usual(&lab), |tables, (name, number)| {
        tables.user(name, "secret", &format!("+44207946000{number}"))
    });
    let mut node = Node::start(&lab, &lines);
    let (pbx, _gateway, phones) =
        (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT), Agent::bind(&lab, PHONES, PORT));
    let sip = node.sip();
    let calls = pbx.settle((0..6).map(|_| pbx.call(&sip, "441234")).collect(), WAIT_TIMEOUT).answered;
    assert_eq!(calls.len(), 6);
    let [before, during, after] = [&calls[..2], &calls[2..4], &calls[4..]];
    let hang_up = |calls: &[String]| {
        let codes = calls.iter().map(|call| pbx.ask(call, "BYE", &sip).map(|(code, _)| code));
        assert!(codes.into_iter().all(|code| code == Some(200)), "they end whatever the disk does");
    };

    assert!(change(&lab, &node, "before"));
    assert_eq!(phones.register(&sip, names[0], "secret"), 200);
    hang_up(before);
    node.wait_cdrs(2);

    disk.refuse();
    // Before the failed change, which ends the node's lease: a REGISTER that arrives at that moment is dropped.
    assert_eq!(phones.register(&sip, names[1], "secret"), 200);
    assert!(!change(&lab, &node, "during"), "the change is not confirmed");
    hang_up(during);
    wait_until("it takes no calls", WAIT_TIMEOUT, || !node.is_ready());
    wait_until("it has seen that no registration can be written", WAIT_TIMEOUT, || {
        node.log().contains("failed to store registrations")
    });

    disk.accept();
    wait_until("it takes calls again", WAIT_TIMEOUT, || node.is_ready());
    wait_until("registrations are written again", WAIT_TIMEOUT, || {
        node.log().contains("registrar: storing registrations works again")
    });
    wait_until("the tables can be changed again", WAIT_TIMEOUT, || change(&lab, &node, "after"));
    // Its lease ended with the tables, and what comes in that moment has to come again, as a phone's does.
    wait_until("a phone registers", WAIT_TIMEOUT, || phones.register(&sip, names[2], "secret") == 200);
    hang_up(after);
    node.wait_cdrs(6);

    node.kill();
    disk.forget();
    node.restart();
    assert_eq!(finals(&node.wait_cdrs(6)).len(), 6);
    let (_, tables) = node.cli(&["export"]);
    for account in ["before", "after"] {
        assert!(tables.contains(&format!("name = \"{account}\"")), "{account} is gone:\n{tables}");
    }
    let (_, registered) = node.cli(&["registrations"]);
    assert!(names.iter().all(|name| registered.contains(name)), "{registered}");
}
