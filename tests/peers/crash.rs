//! A node that dies in mid-load keeps its books, and ends its calls when it restarts.

use std::collections::HashSet;
use std::time::Duration;

use tests::datagram::{DatagramSocket, parse, request};
use tests::node::finals;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Cdr, Lab, Node, Sipp};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Calls per second; each call lasts two seconds.
const CPS: usize = 25;

/// The Call-IDs that SIPp logged under `word`.
fn called<'a>(lines: &'a [String], word: &str) -> HashSet<&'a str> {
    lines.iter().filter_map(|line| line.strip_prefix(word)?.strip_prefix(' ')).collect()
}

/// Whether a segment of the node's CDR log contains `text`.
fn is_in_cdr_log(lab: &Lab, text: &str) -> bool {
    let segments = std::fs::read_dir(lab.path("data/outbox/log")).expect("the node has a CDR log");
    let mut contents = segments.flatten().filter_map(|segment| std::fs::read(segment.path()).ok());
    contents.any(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
}

/// The final records, once every call in `answered` has one.
#[track_caller]
fn reconciled(node: &Node<'_>, answered: &HashSet<&str>) -> Vec<Cdr> {
    let mut rows = Vec::new();
    wait_until("a final record of every call that was answered", Duration::from_secs(40), || {
        rows = node.cdrs();
        let known: HashSet<&str> = rows.iter().filter(|r| r.last).map(|r| r.ingress_call_id.as_str()).collect();
        answered.is_subset(&known)
    });
    rows
}

#[test]
fn no_record_of_an_answered_call_is_lost() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::usual(&lab));
    let callee =
        Sipp::new(&lab, GATEWAY, "callee_load").load(100_000, CPS).limit(Duration::from_secs(100)).serve(100_000);
    let caller = Sipp::new(&lab, CALLER, "caller").args(&["-d", "2000"]).load(100_000, CPS);
    let caller = caller.limit(Duration::from_secs(100)).call(&node.sip(), "441234");
    let mut ended = 0;
    wait_until("calls have come and gone", Duration::from_secs(60), || {
        ended = node.metric("tandem_call_duration_seconds_count", "trunk=\"alpha\"") as usize;
        let log = caller.logged();
        let over = called(&log, "BYE").len();
        over >= 2 * CPS && called(&log, "ANSWERED").len() >= over + CPS * 3 / 2
    });
    // On a busy machine the node's low-priority threads take seconds to exit, in which the caller would end every call.
    node.signal("KILL");
    let log = caller.kill().logged();
    node.kill();
    callee.kill();
    let (answered, over) = (called(&log, "ANSWERED"), called(&log, "BYE"));
    let open: HashSet<&str> = answered.difference(&over).copied().collect();
    assert!(open.len() > CPS / 2, "the node was to be killed amid calls, not after them: {} open", open.len());

    node.restart();
    let rows = reconciled(&node, &answered);
    let finals = finals(&rows);
    for call in &answered {
        let row = finals[call];
        assert!(row.is_answered(), "it was answered: {row:#?}");
        assert!(!row.ended.is_empty(), "a final record has an end: {row:#?}");
    }
    for call in &open {
        assert_eq!(finals[call].ended_by, "switch", "nobody but the crash ended it: {:#?}", finals[call]);
    }
    // A BYE that SIPp sent in the node's last moment may not have been read any more.
    let lost_byes = over.iter().filter(|call| finals[*call].ended_by != "caller").count();
    let unread = over.len().saturating_sub(ended).max(CPS / 5);
    assert!(lost_byes <= unread, "{lost_byes} calls had ended before the crash and are not recorded so");
    assert_eq!(node.metric("tandem_calls_active", ""), 0.0, "the calls of the dead process are not live any more");
}

#[test]
fn both_parties_get_a_bye_after_the_restart() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::usual(&lab));
    let (caller, callee) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    caller.dial(&node.sip(), "441234", WAIT_TIMEOUT).expect("answered");
    assert!(caller.hang_up_all(WAIT_TIMEOUT) && callee.talks(0, WAIT_TIMEOUT));
    node.wait_cdrs(1);
    let call = caller.dial(&node.sip(), "441234", WAIT_TIMEOUT).expect("answered");
    assert!(callee.talks(1, WAIT_TIMEOUT));
    node.kill();
    node.restart();
    assert!(caller.talks(0, WAIT_TIMEOUT) && callee.talks(0, WAIT_TIMEOUT), "{}", node.log());
    let rows = node.wait_cdrs(2);
    assert_eq!((rows.len(), &*finals(&rows)[&*call].reason), (2, "process_died"));
    node.wait_idle();
}

#[test]
fn a_ringing_call_is_rejected_cancelled_and_recorded_after_the_restart() {
    let lab = Lab::shared();
    let mut node = Node::start(&lab, &Tables::usual(&lab));
    let (caller, callee) = (DatagramSocket::bind(&lab, CALLER, PORT), DatagramSocket::bind(&lab, GATEWAY, PORT));
    let invite = request("INVITE", &node.sip(), caller.address(), "ringing");
    caller.send(&node.sip(), invite.as_bytes());
    let offered = parse(callee.receive_start("INVITE", WAIT_TIMEOUT).expect("the callee is called").as_bytes());
    // An INVITE waits at most 10 ms for its row, which a busy machine may need longer to write.
    wait_until("the call is in the CDR log", WAIT_TIMEOUT, || is_in_cdr_log(&lab, offered.call_id()));
    node.kill();
    node.restart();
    caller.send(&node.sip(), invite.as_bytes());
    caller.receive_start("SIP/2.0 500", WAIT_TIMEOUT).expect("the caller gets a final response");
    let cancel = parse(callee.receive_start("CANCEL", WAIT_TIMEOUT).expect("the callee stops ringing").as_bytes());
    assert_eq!(cancel.branch, offered.branch);
    let rows = node.wait_cdrs(1);
    let row = finals(&rows)["ringing"];
    assert!(!row.is_answered() && row.reason == "process_died", "{row:#?}");
    assert_eq!(node.metric("tandem_sip_messages_total", "code=\"100\""), 0.0, "the retransmission started a call");
}
