//! A trunk's limits on channels, CPS and call duration, and gateways that do not respond.

use std::time::{Duration, Instant};

use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, SECOND_GATEWAY, Tables};
use tests::{Lab, Node, Sipp, timing};

/// A second calling peer.
const OTHER_CALLER: u8 = 11;

/// Like [`Tables::usual`], with one gateway only and further lines for the trunk that calls.
fn tables(lab: &Lab, caller: &str) -> Tables {
    let pbx = format!(
        "[[trunk]]\nname = \"pbx\"\naccount = \"acme\"\n{caller}\n\
         [trunk.ingress]\nfrom = [\"{}/32\", \"{}/32\"]\nplan = \"retail\"\ncaller_policy = \"pass\"",
        lab.host(CALLER),
        lab.host(OTHER_CALLER)
    );
    Tables::default()
        .account("acme", "retail")
        .with(&pbx)
        .egress("alpha", lab.host(GATEWAY), "udp")
        .plan("retail", &["alpha"])
}

#[test]
fn channel_limit_is_enforced() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, "channels = 1"));
    let callee = Sipp::new(&lab, GATEWAY, "callee").set("ring", "0").serve(2);
    let first = Sipp::new(&lab, CALLER, "caller_hung_up").call(&node.sip(), "441234");
    wait_until("the first call is up", Duration::from_secs(10), || !first.logged().is_empty());
    Sipp::new(&lab, OTHER_CALLER, "caller_refused").set("code", "503").call(&node.sip(), "441234").done();
    node.hang_up_all();
    first.done();
    // The channel is free again.
    node.wait_idle();
    Sipp::new(&lab, OTHER_CALLER, "caller").args(&["-d", "100"]).call(&node.sip(), "441234").done();
    callee.done();
    assert_eq!(node.wait_cdrs(3).iter().filter(|row| row.is_answered()).count(), 2);
}

#[test]
fn cps_limit_is_enforced() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, "cps = 5"));
    let callee = Sipp::new(&lab, GATEWAY, "callee_load").load(1_000, 100).serve(1_000);
    let began = Instant::now();
    let caller =
        Sipp::new(&lab, CALLER, "caller").args(&["-d", "100"]).load(100, 50).call(&node.sip(), "441234").ended();
    callee.kill();
    let carried = caller.statistic("SuccessfulCall(C)");
    // A burst of one second, and the rate for as long as the offers took.
    let most = 5 + 5 * began.elapsed().as_millis() / 1_000;
    assert!((5..=most).contains(&carried.into()), "{carried} of 100 carried, at most {most} allowed");
    timing::target(carried >= 10, &format!("{carried} calls carried in two seconds at 5 CPS"));
}

#[test]
fn a_call_ends_when_its_time_is_up() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, "max_call_seconds = 2"));
    let callee = Sipp::new(&lab, GATEWAY, "callee").set("ring", "0").serve(1);
    Sipp::new(&lab, CALLER, "caller_hung_up").call(&node.sip(), "441234").done();
    callee.done();
    let row = &node.wait_cdrs(1)[0];
    let duration = row.duration_ms.unwrap_or_default();
    assert!(row.ended_by == "switch" && duration >= 1_900, "{row:#?}");
    timing::within("a call limited to 2 s", Duration::from_millis(duration), Duration::from_millis(2_600));
}

#[test]
fn a_gateway_that_does_not_answer_pings_is_not_tried() {
    let lab = Lab::shared();
    let gateways = format!(
        "[[trunk]]\nname = \"gamma\"\naccount = \"acme\"\n[trunk.egress]\ngateways = [\n\
         {{ address = \"{}:5060\", priority = 1, ping_seconds = 1 }},\n{{ address = \"{}:5060\", priority = 2 }} ]",
        lab.host(GATEWAY),
        lab.host(SECOND_GATEWAY)
    );
    let tables = Tables::default()
        .account("acme", "retail")
        .ingress("pbx", lab.host(CALLER), "")
        .with(&gateways)
        .plan("retail", &["gamma"]);
    let node = Node::start(&lab, &tables);
    let dead = format!("gateway=\"{}", lab.host(GATEWAY));
    // Three pings without an answer, four seconds each.
    wait_until("the dead gateway is seen as down", Duration::from_secs(40), || {
        node.has_metric("tandem_gateway_up", &dead) && node.metric("tandem_gateway_up", &dead) == 0.0
    });
    let callee = Sipp::new(&lab, SECOND_GATEWAY, "callee").set("ring", "0").serve(1);
    Sipp::new(&lab, CALLER, "caller").args(&["-d", "100"]).call(&node.sip(), "441234").done();
    callee.done();
    let rows = node.wait_cdrs(1);
    assert_eq!(rows.len(), 1, "the dead gateway was tried: {rows:#?}");
}

#[test]
fn a_redirection_is_followed() {
    let lab = Lab::shared();
    let node = Node::start(&lab, &tables(&lab, ""));
    let elsewhere = format!("+441999@{}:5060", lab.host(SECOND_GATEWAY));
    let gateway = Sipp::new(&lab, GATEWAY, "callee_redirects").set("elsewhere", &elsewhere).serve(1_000);
    // It redirects in a loop and there is no other route, so the caller gets the redirection.
    Sipp::new(&lab, CALLER, "caller_refused").set("code", "302").call(&node.sip(), "441234").done();
    let invites = gateway.kill().received("INVITE");
    assert!(invites.len() == 2 && invites[1].contains("441999"), "the number that it names, once: {invites:#?}");
}
