//! What an operator learns from ended calls: reports, their CDRs, a reconciliation, and traces after a restart.

use std::fs;
use std::time::Duration;

use tests::page::Page;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Lab, Node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

fn node(lab: &Lab) -> Node<'_> {
    let prices = format!(
        r#"
        [[account]]
        name = "acme"
        currency = "EUR"
        sell_deck = "sell"
        timezone = "Asia/Kathmandu"
        [[account]]
        name = "telco"
        currency = "EUR"
        [[trunk]]
        name = "alpha"
        account = "telco"
        egress = {{ gateways = ["{}:{PORT}"], buy_deck = "buy" }}
        [[plan]]
        name = "retail"
        route = [{{ prefix = "44", trunks = ["alpha"] }}]
        [[deck]]
        name = "sell"
        currency = "EUR"
        rate = [{{ prefix = "44", rate = "0.05", destination = "UK", connect_fee = "0.01", initial = 60, next = 60 }}]
        [[deck]]
        name = "buy"
        currency = "EUR"
        rate = [{{ prefix = "44", rate = "0.02", initial = 60, next = 60 }}]
        "#,
        lab.host(GATEWAY)
    );
    Node::start_with(
        lab,
        &Tables::default().ingress("pbx", lab.host(CALLER), "").with(&prices),
        "[ladder]\ndisk_percent = 0",
    )
}

#[test]
fn ended_calls_are_reported_and_reconciled_and_a_failed_one_keeps_its_trace_over_a_restart() {
    let lab = Lab::shared();
    let mut node = node(&lab);
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    let call = pbx.dial(&node.sip(), "4420123456", WAIT_TIMEOUT).expect("answered");
    let lasts = || node.json(&["calls"])["calls"][0]["state"] == "connected";
    wait_until("the call is connected", WAIT_TIMEOUT, lasts);
    assert_eq!(pbx.ask(&call, "BYE", &node.sip()).map(|(code, _)| code), Some(200));
    pbx.dial(&node.sip(), "3312345678", WAIT_TIMEOUT).expect_err("there is no route");
    let cdrs = node.wait_cdrs(2);
    let find = |is_answered: bool| cdrs.iter().find(|cdr| cdr.answered.is_empty() != is_answered).expect("a CDR");
    let (answered, failed) = (find(true), find(false));

    let total = |kind: &str| node.json(&["report", kind, "--since", "1h"])["totals"][0].clone();
    wait_until("the store has both calls", STORE_TIMEOUT, || total("traffic")["attempts"] == 2);
    assert_eq!(total("traffic")["asr"], 50.0);
    assert_eq!(total("profit")["profit"], "0.040000");
    let by = "account,ingress_trunk,vendor,trunk,destination,hour";
    let (_, table) = node.cli(&["report", "traffic", "--since", "1h", "--by", by, "--calls"]);
    let commands: Vec<&str> = table.lines().filter_map(|line| line.strip_prefix("  tandem ")).collect();
    assert!(commands.len() == 2 && table.contains("+05:45"), "{table}");
    for command in commands {
        let words: Vec<&str> = command.split(' ').map(|word| word.trim_matches('\'')).collect();
        let (listed, other) = if words.contains(&"alpha") { (answered, failed) } else { (failed, answered) };
        let (_, list) = node.cli(&words);
        assert!(list.contains(&listed.call_id) && !list.contains(&other.call_id), "{command}\n{list}");
    }

    let page = Page::read("routing/wholesale.md");
    let by_code = node.json(&Vec::from_iter(page.commands("Disputes")[0].split(' ').skip(1)));
    assert_eq!(by_code["rows"][0]["sip_code"], 200, "{by_code}");
    let claim =
        page.commands("False answers").join(" ").replace("http://127.0.0.1:8060", &node.url()).replace("=233", "=44");
    let (_, claim) = tests::node::send("GET", claim.split('\'').nth(1).expect("a URL"), "text/plain", "");
    assert!(claim.contains(r#""answered":1"#), "{claim}");

    let file = lab.path("alpha.csv");
    fs::write(&file, format!("Start;Number;Seconds;Cost\n{};004420123456;60;0,025\n", answered.started)).unwrap();
    let (status, text) = node.cli(&["reconcile", &file.to_string_lossy(), "--vendor", "telco"]);
    assert!(status == Some(1) && text.contains("in dispute  0.005000 EUR"), "{text}");

    wait_until("the trace is on disk", STORE_TIMEOUT, || node.metric("tandem_ladders_saved_total", "written") >= 1.0);
    let before = node.json(&["calls", "show", &failed.call_id]);
    node.kill();
    node.restart();
    assert_eq!(node.json(&["calls", "show", &failed.call_id]), before);
}
