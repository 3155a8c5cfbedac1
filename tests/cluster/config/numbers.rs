//! The commands of `docs/routing/number-stock.md`, with calls before, during and after each cut-over.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node, Page};

use crate::management::events::clients::Stream;

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const ASSIGNED_DID: &str = "+442079460100";
const PORTED_IN_DID: &str = "+441134960000";

fn start(lab: &Lab) -> Node<'_> {
    let (pbx, carrier) = (lab.host(CALLER), lab.host(GATEWAY));
    let tables = format!(
        "[[account]]\nname = 'acme'\ncurrency = 'EUR'\nfee = [{{ name = 'dids', per = 'number', amount = '3.10' }}]\n\
         [[trunk]]\nname = 'acme-pbx'\naccount = 'acme'\ningress = {{ from = ['{pbx}'], plan = 'retail' }}\n\
         egress = {{ gateways = ['{pbx}:5060'] }}\n\
         [[trunk]]\nname = 'alpha'\ningress = {{ from = ['{carrier}'] }}\negress = {{ gateways = ['{carrier}:5060'] }}\n"
    );
    Node::start(lab, &Tables::default().with(&tables).plan("retail", &["alpha"]))
}

/// Runs a command, whose last argument may be quoted.
#[track_caller]
fn run(node: &Node<'_>, command: &str) -> String {
    let mut parts = command.trim_start_matches("tandem ").split('"');
    let words: Vec<&str> = parts.next().unwrap_or_default().split_whitespace().chain(parts.next()).collect();
    let (status, output) = node.cli(&words);
    assert_eq!(status, Some(0), "{command}: {output}");
    output
}

fn follow(node: &Node<'_>, heading: &str) {
    for command in Page::read("routing/number-stock.md").commands(heading) {
        run(node, &command);
    }
}

/// Waits until the ledger has charged for this many DIDs.
#[track_caller]
fn wait_fees(node: &Node<'_>, dids: i64) {
    wait_until(&format!("fees for {dids} DIDs"), WAIT_TIMEOUT, || {
        let ledger = node.json(&["accounts", "entries", "acme"]);
        ledger["entries"].as_array().into_iter().flatten().filter_map(|it| it["quantity"].as_i64()).sum::<i64>() == dids
    });
}

#[test]
fn numbers_are_assigned_ported_in_and_ported_out() {
    let lab = Lab::shared();
    let (pbx, carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let node = start(&lab);
    let (sip, events) = (node.sip(), Stream::open(&node.url(), "", &[]).expect("opens"));
    let talking = |calls: [usize; 2]| pbx.talks(calls[0], WAIT_TIMEOUT) && carrier.talks(calls[1], WAIT_TIMEOUT);
    for heading in ["Stock and assign numbers", "Port orders", "Release numbers"] {
        follow(&node, heading);
    }
    let counts = json!({ "active": 1, "free": 90, "reserved": 8, "porting_in": 10, "quarantined": 1, "ported_out": 0 });
    assert_eq!(node.json(&["numbers", "stock"])["counts"], counts);
    wait_fees(&node, 1);
    assert_eq!([&pbx, &carrier].map(|peer| peer.dial(&sip, "+442079460101", WAIT_TIMEOUT)), [Err(404), Err(404)]);
    assert!([&pbx, &carrier].iter().all(|peer| peer.dial(&sip, PORTED_IN_DID, WAIT_TIMEOUT).is_ok()));
    assert!(talking([2, 2]), "each has called the other");

    run(&node, "ports confirm acme-1 --at 1s");
    wait_fees(&node, 10);
    pbx.dial(&sip, PORTED_IN_DID, WAIT_TIMEOUT).expect("answered");
    assert!(talking([4, 2]), "the call stays on the network, and the earlier ones continue");
    wait_until("the event", WAIT_TIMEOUT, || {
        events.events().iter().any(|event| event["type"] == "port.changed" && event["data"]["status"] == "completed")
    });

    node.apply(
        &Tables::default()
            .with(&format!("[[user]]\nname = 'al'\naccount = 'acme'\npassword = 'p'\ncaller = '{ASSIGNED_DID}'")),
    );
    run(&node, &format!("ports out acme-2 {ASSIGNED_DID} --account acme"));
    let output = run(&node, "ports confirm acme-2 --at 1s");
    assert!(output.contains("user al loses its caller ID"), "{output}");
    wait_fees(&node, 9);
    assert_eq!(carrier.dial(&sip, ASSIGNED_DID, WAIT_TIMEOUT), Err(404));
    pbx.dial(&sip, ASSIGNED_DID, WAIT_TIMEOUT).expect("answered");
    assert!(talking([5, 3]), "the call leaves through the carrier");
    assert!(!run(&node, "export").contains("caller = "));

    for command in Page::read("routing/number-stock.md").commands("Reopen a port") {
        run(&node, &command.replace("acme-1", "acme-2"));
    }
    wait_fees(&node, 10);
    carrier.dial(&sip, ASSIGNED_DID, WAIT_TIMEOUT).expect("the number is in service again");
    assert!(run(&node, "export").contains("caller = "));
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
}

#[test]
fn concurrent_reservations_get_different_numbers_and_expire() {
    let lab = Lab::shared();
    let node = start(&lab);
    run(&node, "numbers add +442079460100..+442079460105");
    let url = format!("{}/api/v1/number-changes", node.url());
    let request = json!({ "action": "reserve", "matching": { "count": 1 }, "row": { "account": "acme" } }).to_string();
    let replies = std::thread::scope(|scope| {
        let clients = [(); 8].map(|()| scope.spawn(|| tests::node::send("POST", &url, "application/json", &request)));
        clients.map(|client| client.join().expect("no panic"))
    });
    let number = |text: &str| Some(serde_json::from_str::<Value>(text).ok()?["results"][0]["key"].as_str()?.to_owned());
    let won: BTreeSet<String> = replies.iter().filter_map(|(_, text)| number(text)).collect();
    assert_eq!((won.len(), replies.iter().filter(|(status, _)| *status == 409).count()), (6, 2), "{replies:?}");
    run(&node, &format!("numbers reserve {ASSIGNED_DID} --for acme --until 3s"));
    wait_until("the reservation to end", WAIT_TIMEOUT, || node.json(&["numbers", "stock"])["counts"]["free"] == 1);

    run(&node, &format!("schedule add tidy --at 1h --delete numbers/{ASSIGNED_DID}"));
    let output = run(&node, "numbers delete --status free");
    assert!(output.contains("schedule tidy would now fail: there is no number"), "{output}");
    assert!(node.cli(&["doctor"]).1.contains("schedule tidy would fail"));

    let list = lab.write("carrier.csv", "number\n02079460100\n02079460101\n02079460106\n");
    let import = Page::read("routing/number-stock.md").commands("Import numbers").remove(0);
    run(&node, &import.replace("carrier.xlsx", &list.to_string_lossy()));
    let counts = &node.json(&["numbers", "stock"])["counts"];
    assert_eq!([&counts["free"], &counts["reserved"]], [&json!(2), &json!(5)], "a reserved number stays reserved");
}
