//! The guides on moving a wholesale business and settling with vendors, typed on an empty node.

use std::process::Command;
use std::time::Duration;

use tests::page::Page;
use tests::process::wait_until;
use tests::{Lab, Node};

const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// Types the commands of a section in the lab's folder, for a month that is over. Returns their output.
fn typed(lab: &Lab, node: &Node<'_>, page: &Page, heading: &str) -> String {
    let run = |command: &str| {
        let script =
            format!("{} --node {}", command.replacen("tandem", "\"$0\"", 1).replace("2026-12", "2020-12"), node.url());
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).arg(tests::node::executable()).env("TANDEM_CLIENT_CONFIG", "");
        let output = shell.current_dir(lab.dir()).output().expect("sh starts");
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    page.blocks(heading).concat().lines().map(run).collect()
}

#[test]
fn a_business_is_imported_proved_and_settled_as_the_guides_say() {
    let (lab, guide, vendors) = (Lab::shared(), Page::read("billing/migration.md"), Page::read("billing/vendors.md"));
    let node = Node::start_empty(&lab, "");
    let names = ["decks", "plans", "accounts", "trunks", "routes", "balances"];
    for (name, text) in names.iter().zip(guide.listings("csv")) {
        lab.write(&format!("{name}.csv"), &text.replace("198.51.100.20", &lab.host(20).to_string()));
    }
    lab.write("standard.csv", "prefix,rate,increments\n44,0.02,60/60\n");
    lab.write("alpha.csv", "prefix,rate,increments\n44,0.01,60/60\n");
    let call = "2020-12-20 10:00:00,Acme Telecom,101442071234567,120,0.04,Alpha Carrier,0.02";
    lab.write("old-cdrs.csv", &format!("start,account,called,duration,amount,vendor,cost\n{call}\n"));
    for heading in ["2. Import", "3. Prove the tables", "4. Cut over"] {
        typed(&lab, &node, &guide, heading);
    }
    let balance = || crate::billing::accounts::balance(&node.json(&["accounts"]), "acme");
    wait_until("the opening balance is posted", STORE_TIMEOUT, || balance() == -1_250_400_000);

    wait_until("the store is complete", STORE_TIMEOUT, || node.cli(&["rerate", "2020-12"]).0 == Some(0));
    typed(&lab, &node, &guide, "Go back");
    assert!(typed(&lab, &node, &vendors, "Check an invoice").contains("4210.55"));
    for heading in ["Correct costs", "Close periods", "Net a partner that buys and sells"] {
        typed(&lab, &node, &vendors, heading);
    }
    assert_eq!(balance(), -270_250_000);
}
