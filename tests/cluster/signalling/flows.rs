//! Parties behind NAT, over UDP and TCP, while their node is drained, restarted or lost.

mod party;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use party::{Party, Via};
use tests::cluster::{ALPHA, CARRIER_PORT, PBX};
use tests::process::{holds_within, wait_until};
use tests::{Agent, Cluster, Lab};

use crate::nodes::uplink::with_ports;
use crate::signalling::calls::wide_of;

const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// A phone that becomes reachable within this time still gets the last retransmission of its INVITE, at 7.5 s.
const LAST_INVITE_WINDOW: Duration = Duration::from_secs(7);
/// The node that the parties use, and the other two.
const EDGE_NODE: &str = "lon-1";
const OTHERS: [&str; 2] = ["fra-1", "ams-1"];
/// Name and number of the two lines of the tables.
const SIP_USERS: [(&str, &str); 2] = [("alice", "442071230001"), ("bob", "442071230002")];

/// Two phones that have registered at [`EDGE_NODE`], and a call to each that entered at the node `ingress`.
fn called(lab: &Lab, cluster: &Cluster<'_>, pbx: &Agent, via: [Via; 2], ingress: &str) -> [(Party, String); 2] {
    [0, 1].map(|index| {
        let ((user, number), host) = (SIP_USERS[index], 130 + u8::try_from(index).expect("small"));
        let phone = Party::behind_nat(lab.host(host), user, via[index]);
        phone.register(&cluster.member(EDGE_NODE).sip());
        let call = pbx.dial(&cluster.member(ingress).sip(), number, WAIT_TIMEOUT).expect("answered");
        (phone, call)
    })
}

#[track_caller]
fn gets(cluster: &Cluster<'_>, party: &Party, method: &str, count: usize) {
    assert!(
        holds_within(WAIT_TIMEOUT, || party.count(method) >= count),
        "no {method} number {count}\n{}",
        cluster.logs()
    );
}

fn drain(cluster: &Cluster<'_>, more: &[&str]) -> (Option<i32>, String) {
    cluster.member(OTHERS[0]).cli(&[&["cluster", "drain", EDGE_NODE], more].concat())
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn calls_of_phones_behind_nat_survive_a_drain_and_a_restart() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let pbx = Agent::bind(&lab, PBX, 5060);
    let [(udp, first), (tcp, second)] = called(&lab, &cluster, &pbx, [Via::Udp, Via::Tcp], EDGE_NODE);

    let (status, output) = drain(&cluster, &[]);
    gets(&cluster, &udp, "INVITE", 2);
    gets(&cluster, &tcp, "INVITE", 2);
    assert!(
        status == Some(0) && output.contains("2 calls on other nodes") && !output.contains("can be stopped"),
        "{output}"
    );
    let (status, output) = drain(&cluster, &["--until-unused", "--patience-seconds", "0"]);
    assert!(status != Some(0) && output.contains("2 calls on other nodes"), "{output}");

    cluster.stop(EDGE_NODE);
    assert_eq!(pbx.talking(), 2, "{}", cluster.logs());
    for call in [&first, &second] {
        assert_eq!(pbx.ask(call, "BYE", &cluster.member(OTHERS[0]).sip()).map(|(code, _)| code), Some(200));
    }
    cluster.restart(EDGE_NODE);
    gets(&cluster, &udp, "BYE", 1);
    tcp.register(&cluster.member(EDGE_NODE).sip());
    gets(&cluster, &tcp, "BYE", 1);
    let (status, output) = drain(&cluster, &["--until-unused", "--patience-seconds", "15"]);
    assert!(status == Some(0) && output.contains("it can be stopped"), "{output}");
}

#[test]
fn a_call_that_is_placed_during_a_restart_reaches_a_phone_behind_nat_when_its_node_is_back() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, (user, number)) = (Agent::bind(&lab, PBX, 5060), SIP_USERS[0]);
    let phone = Party::behind_nat(lab.host(130), user, Via::Udp);
    phone.register(&cluster.member(EDGE_NODE).sip());
    cluster.stop(EDGE_NODE);
    let is_fenced = || cluster.member(OTHERS[0]).sees(EDGE_NODE).is_some_and(|node| node["state"] == "fenced");
    wait_until("the node is fenced", WAIT_TIMEOUT, is_fenced);
    let (ingress, placed) = (cluster.member(OTHERS[0]).sip(), Instant::now());
    let mut call = pbx.call(&ingress, number);
    cluster.restart(EDGE_NODE);
    let restart = placed.elapsed();
    testenv::timing::within("the restart", restart, LAST_INVITE_WINDOW);
    if restart > LAST_INVITE_WINDOW {
        // The call has rightly timed out, or is about to. The registration must still have survived.
        call = pbx.call(&ingress, number);
    }
    assert_eq!(pbx.settle(vec![call], WAIT_TIMEOUT).answered.len(), 1, "{}", cluster.logs());
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_pbx_that_is_known_by_its_address_gets_its_bye_over_its_next_connection() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, carrier) = (Party::behind_nat(lab.host(PBX), "pbx", Via::Tcp), Agent::bind(&lab, ALPHA, CARRIER_PORT));
    pbx.dial(&cluster.member(EDGE_NODE).sip(), "4420123456");
    cluster.stop(EDGE_NODE);
    gets(&cluster, &pbx, "INVITE", 1);
    assert!(carrier.hang_up_all(WAIT_TIMEOUT), "{}", cluster.logs());
    cluster.restart(EDGE_NODE);
    pbx.connect(&cluster.member(EDGE_NODE).sip());
    gets(&cluster, &pbx, "BYE", 1);
}

#[test]
fn a_node_that_stops_waits_for_a_call_that_rings_over_its_connection() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, (user, number)) = (Agent::bind(&lab, PBX, 5060), SIP_USERS[0]);
    let phone = Party::behind_nat(lab.host(130), user, Via::Tcp);
    phone.register(&cluster.member(EDGE_NODE).sip());
    phone.let_ring();
    let call = pbx.call(&cluster.member(OTHERS[0]).sip(), number);
    gets(&cluster, &phone, "INVITE", 1);
    cluster.member(EDGE_NODE).signal("TERM");
    let has_ended = || cluster.member(EDGE_NODE).log().contains("hanging up the remaining calls");
    assert!(!holds_within(Duration::from_secs(1), has_ended), "{}", cluster.logs());
    phone.answer();
    assert_eq!(pbx.settle(vec![call], WAIT_TIMEOUT).answered.len(), 1, "{}", cluster.logs());
    gets(&cluster, &phone, "ACK", 1);
    assert!(cluster.wait_end(EDGE_NODE).0.success());
}

#[test]
fn the_answer_reaches_a_tcp_caller_whose_node_has_stopped() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let ((user, number), listener) = (SIP_USERS[0], TcpListener::bind((lab.host(PBX), 5070)).expect("free"));
    listener.set_nonblocking(true).expect("settable");
    let pbx = Party::with_contact(lab.host(PBX), "pbx", Via::Tcp, listener.local_addr().expect("bound"));
    let phone = Party::behind_nat(lab.host(130), user, Via::Udp);
    phone.register(&cluster.member(OTHERS[0]).sip());
    phone.let_ring();
    assert_eq!(drain(&cluster, &[]).0, Some(0));
    pbx.call(&cluster.member(EDGE_NODE).sip(), number);
    gets(&cluster, &phone, "INVITE", 1);
    cluster.kill(EDGE_NODE);
    phone.answer();

    let mut accepted = None;
    let connects = || accepted.insert(listener.accept()).is_ok();
    assert!(holds_within(WAIT_TIMEOUT, connects), "no node connects\n{}", cluster.logs());
    let (stream, _) = accepted.expect("tried").expect("accepted");
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("settable");
    let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| head.iter().find(|line| line.starts_with(name)).expect(name);
    assert_eq!(head[0], "SIP/2.0 200 OK");
    let contact = header("Contact:").split(['<', '>']).nth(1).expect("a URI");
    let owner = OTHERS.into_iter().find(|name| contact.contains(&cluster.member(name).sip())).expect(contact);
    let dialog = ["Via:", "From:", "To:", "Call-ID:", "CSeq:"].map(|name| header(name).replace("INVITE", "ACK"));
    let ack = format!("ACK {contact} SIP/2.0\r\n{}\r\nContent-Length: 0\r\n\r\n", dialog.join("\r\n"));
    (&stream).write_all(ack.replace("z9hG4bK", "z9hG4bKack").as_bytes()).expect("it is open");

    let call = || cluster.member(owner).json(&["calls"])["calls"][0].clone();
    assert!(holds_within(WAIT_TIMEOUT, || call()["state"] == "connected"), "{}", call());
    cluster.member(owner).cli(&["calls", "hangup", call()["id"].as_str().expect("an ID")]);
    assert!(lines.any(|line| line.starts_with("BYE ")), "{}", cluster.logs());
    let via = lines.find(|line| line.starts_with("Via:")).expect("a Via");
    assert!(via.contains(&cluster.member(owner).sip()), "the dialog has moved: {via}");
}

/// The calls are at the lost node, or only the phones' flows are.
#[test]
#[ignore = "a variation of a fault that another test covers"]
fn phones_behind_nat_are_found_at_any_node_after_the_loss_of_theirs() {
    for ingress in [EDGE_NODE, OTHERS[0]] {
        let lab = Lab::shared();
        let mut cluster = Cluster::serving(&lab);
        let pbx = Agent::bind(&lab, PBX, 5060);
        let phones = called(&lab, &cluster, &pbx, [Via::Udp; 2], ingress);
        let kept = || OTHERS.iter().map(|name| cluster.member(name).metric("tandem_checkpoints_kept", "")).sum::<f64>();
        wait_until("the calls have a backup", WAIT_TIMEOUT, || ingress != EDGE_NODE || kept() >= 2.0);
        cluster.kill(EDGE_NODE);
        for ((phone, call), node) in phones.iter().zip(OTHERS) {
            phone.register(&cluster.member(node).sip());
            if ingress == EDGE_NODE {
                gets(&cluster, phone, "INVITE", 2);
            }
            pbx.hang_up(call, &cluster.member(OTHERS[0]).sip());
            gets(&cluster, phone, "BYE", 1);
        }
    }
}

#[test]
fn a_tcp_registration_is_called_at_its_contact_after_the_loss_of_its_node() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let (pbx, (user, number)) = (Agent::bind(&lab, PBX, 5060), SIP_USERS[0]);
    let listener = TcpListener::bind((lab.host(130), 5070)).expect("free");
    listener.set_nonblocking(true).expect("settable");
    let phone = Party::with_contact(lab.host(130), user, Via::Tcp, listener.local_addr().expect("bound"));
    phone.register(&cluster.member(EDGE_NODE).sip());
    cluster.kill(EDGE_NODE);
    let survivor = cluster.member(OTHERS[0]);
    wait_until("the node is fenced", WAIT_TIMEOUT, || {
        survivor.sees(EDGE_NODE).is_some_and(|node| node["state"] == "fenced")
    });
    pbx.call(&survivor.sip(), number);
    assert!(holds_within(WAIT_TIMEOUT, || listener.accept().is_ok()), "nobody connects\n{}", cluster.logs());
}

#[test]
fn postponed_calls_that_do_not_fit_on_one_node_go_to_another() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, with_ports(&lab, &[(OTHERS[0], 1)]));
    let (user, number) = SIP_USERS[0];
    let phone = Party::behind_nat(lab.host(130), user, Via::Tcp);
    phone.register(&cluster.member(EDGE_NODE).sip());
    // Calls in quick succession have the same standby, which must be the node that has ports for only one.
    let kept = |name| cluster.member(name).metric("tandem_checkpoints_kept", "");
    let mut calls = 0;
    while kept(OTHERS[0]) < 3.0 {
        assert!(calls < 200, "{} never became the standby", OTHERS[0]);
        pbx.dial(&cluster.member(EDGE_NODE).sip(), number, WAIT_TIMEOUT).expect("answered");
        calls += 1;
        wait_until("the call has a replica", WAIT_TIMEOUT, || kept(OTHERS[0]) + kept(OTHERS[1]) >= calls as f64);
    }
    cluster.kill(EDGE_NODE);
    let total = |metric| OTHERS.iter().map(|name| cluster.member(name).metric(metric, "")).sum::<f64>();
    wait_until("the takeovers are postponed", WAIT_TIMEOUT, || total("tandem_takeover_waiting") > 0.0);
    phone.register(&cluster.member(OTHERS[1]).sip());
    assert!(holds_within(WAIT_TIMEOUT, || phone.count("INVITE") >= 2 * calls), "{}", cluster.logs());
    assert_eq!(pbx.talking(), calls);
}
