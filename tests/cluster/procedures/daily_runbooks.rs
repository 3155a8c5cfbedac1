//! Runbooks of `docs/operate/` for ordinary days, typed one after the other on the same nodes, as they are printed,
//! with calls up and a phone that is registered.

use std::time::Duration;

use tests::cluster::{ALPHA, CARRIER_PORT, PBX};
use tests::process::{report, wait_until};
use tests::{Agent, Cluster, Lab, Page};

use crate::billing::accounts::{balance, priced};
use crate::procedures::runbooks::{answered, tables};
use crate::procedures::sites::{all_is_well, registered};
use crate::signalling::calls::wide;

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const FIRST_NODE: &str = "fra-1";
const OTHERS: [&str; 2] = ["lon-1", "ams-1"];
/// A new name for the account, and an unwanted row.
const RENAMED_ACCOUNT: &str = "[[account]]\nname = \"acme-ltd\"\ncurrency = \"EUR\"\n";
const UNWANTED_ACCOUNT: &str = "[[account]]\nname = \"wrong\"\ncurrency = \"EUR\"\n";
/// Commands in alert texts that cannot be run verbatim, because they lack an argument or change the tables.
const SKIPPED_COMMANDS: [&str; 6] = [
    "tandem apply",
    "tandem apply --dry-run",
    "tandem cluster status --node",
    "tandem rollback",
    "tandem rollback REV",
    "tandem route",
];

/// Runs these commands against a node in order, and returns their output.
#[track_caller]
fn types(cluster: &mut Cluster<'_>, at: &str, commands: &[String], instead: &[(&str, &str)]) -> String {
    let mut all = String::new();
    for command in commands {
        let output = cluster.type_at(at, command, instead);
        report(&format!("{command}: {}", output.lines().last().unwrap_or_default()));
        all.push_str(&output);
    }
    all
}

/// A change that was wrong is taken back.
fn undo(cluster: &mut Cluster<'_>) {
    let revision = cluster.apply(FIRST_NODE, UNWANTED_ACCOUNT);
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let commands = Page::read("operate/backup.md").commands("Undo a configuration change");
    let output = types(cluster, OTHERS[0], &commands, &[("42", &revision.to_string())]);
    assert_eq!(output.matches("- account wrong").count(), 2, "shown, and done: {output}");
}

/// Payments, a correction, and another name for an account.
fn pay(cluster: &mut Cluster<'_>) {
    let page = Page::read("billing/accounts.md");
    let before = balance(&cluster.member(FIRST_NODE).json(&["accounts"]), "acme");
    let output = types(cluster, OTHERS[1], &page.commands("Payments"), &[]);
    assert!(output.contains("SEPA 2026-12-23/71"), "{output}");
    let output = types(cluster, FIRST_NODE, &page.commands("Vendor balances"), &[]);
    assert!(output.contains("wire 2026-12/4"), "{output}");
    types(cluster, FIRST_NODE, &page.commands("Rename or delete an account"), &[]);
    let output = types(cluster, FIRST_NODE, &page.commands(""), &[]);
    assert!(output.contains("acme-ltd"), "{output}");
    let has = |name| balance(&cluster.member(FIRST_NODE).json(&["accounts"]), name);
    // Calls that are up cost nothing yet.
    assert_eq!((has("acme") - before, has("acme-ltd")), (224_300_000, 13_200_000), "{output}");
}

/// Runs the commands that explain a call, and all those that the alert runbooks use for diagnosis.
fn look(cluster: &mut Cluster<'_>, lab: &Lab) {
    let calls = cluster.member(FIRST_NODE).json(&["calls"]);
    let call = calls["calls"][0]["id"].as_str().expect("calls are up").to_owned();
    let named = format!(" {call}");
    let instead = [("30.2.d316e1980042c201", &*call), ("NAME", "alpha"), (" ID", &*named)];
    let output = types(cluster, OTHERS[0], &Page::read("operate/read-a-ladder.md").commands(""), &instead);
    assert!(output.contains("INVITE") && output.contains("alpha"), "{output}");
    assert!(lab.path("call.pcap").exists(), "{output}");

    let mut commands = Page::read("operate/alerts.md").mentions();
    // Other tests run the commands that intervene; these calls must continue.
    let intervene = ["calls hangup", "accounts suspend", "accounts resume", "trunks disable", "bans lift"];
    commands.retain(|command| command.starts_with("tandem ") && !intervene.iter().any(|verb| command.contains(verb)));
    commands.retain(|command| !SKIPPED_COMMANDS.contains(&command.as_str()));
    // These succeed only with a `[backup]` section, a sink or a month to close, which other tests have.
    let need_more = ["backup now", "doctor", "sinks replay", "invoices close"];
    commands.retain(|command| !need_more.iter().any(|verb| command.contains(verb)));
    commands.sort();
    commands.dedup();
    assert!(commands.len() > 8, "{commands:?}");
    let instead = [
        (" ID", &*named),
        (" NODE", " fra-1"),
        ("TRUNK", "acme-pbx"),
        ("NUMBER", "447700900123"),
        ("ACCOUNT", "acme"),
        ("…", "2026-01-01"),
    ];
    types(cluster, OTHERS[1], &commands, &instead);
}

/// Why a phone does not register: it has a wrong password.
fn find(cluster: &mut Cluster<'_>, phone: &Agent) {
    let node = cluster.member(FIRST_NODE).sip();
    assert_ne!(phone.register(&node, "alice", "another-secret"), 200);
    // The node that owns the line's shard checks the password.
    let logger = || cluster.members().iter().find(|member| member.log().contains("wrong passwords"));
    tests::process::wait_until("the failure to be logged", std::time::Duration::from_secs(5), || logger().is_some());
    let owner = logger().expect("logged").name().to_owned();
    let output = types(cluster, &owner, &Page::read("operate/phones.md").commands(""), &[("anna", "alice")]);
    assert!(
        output.contains("auth: repeated wrong passwords from this address") && output.contains("line=\"alice\""),
        "{output}"
    );
}

/// A node is emptied, and takes part again.
fn drain(cluster: &mut Cluster<'_>) {
    let commands = Page::read("operate/drain.md").commands("");
    let [drain, undrain] = &commands[..] else { panic!("{commands:?}") };
    let output = cluster.type_at(FIRST_NODE, drain, &[]);
    assert!(output.contains("it can be stopped"), "{output}");
    let carried = || cluster.member(OTHERS[1]).metric("tandem_calls_active", "");
    wait_until("it carries no call", WAIT_TIMEOUT, || carried() == 0.0);
    cluster.type_at(OTHERS[1], undrain, &[]);
    cluster.wait_formed();
}

/// Measures the machine's capacity, with fewer calls than the manual uses.
fn measure(cluster: &mut Cluster<'_>, lab: &Lab) {
    let [node, caller, callee] = [
        cluster.member(FIRST_NODE).sip(),
        format!("{}:5060", lab.host(PBX)),
        format!("{}:{CARRIER_PORT}", lab.host(ALPHA)),
    ];
    let instead = [
        ("192.0.2.11:5060", &*node),
        ("192.0.2.91:5060", &*caller),
        ("192.0.2.92:5080", &*callee),
        ("--rate 50 --seconds 60 --hold 30", "--rate 5 --seconds 2 --hold 1"),
    ];
    let output = types(cluster, FIRST_NODE, &Page::read("operate/capacity.md").commands("Measure"), &instead);
    assert!(output.contains(" 0 failed"), "{output}");
}

#[test]
#[ignore = "a load test"]
fn daily_runbooks_work_with_calls_up() {
    let lab = Lab::shared();
    let (mut cluster, pbx, carrier) = wide(&lab);
    priced(&cluster);
    let revision = cluster.apply(FIRST_NODE, RENAMED_ACCOUNT);
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let phone = registered(&lab, &cluster);
    let before = tables(cluster.member(FIRST_NODE));
    let calls: Vec<String> =
        [FIRST_NODE].iter().chain(&OTHERS).flat_map(|name| answered(&cluster, &pbx, name)).collect();
    look(&mut cluster, &lab);
    find(&mut cluster, &phone);
    undo(&mut cluster);
    pay(&mut cluster);
    drain(&mut cluster);
    wait_until("all have the tables", WAIT_TIMEOUT, || cluster.members().iter().all(|member| tables(member) == before));
    all_is_well(&cluster, &pbx, &calls);
    drop(carrier);
    measure(&mut cluster, &lab);
}
