//! The embedded CDR history on three nodes, one of which is lost for good.

use std::time::Duration;

use tests::cluster::Member;
use tests::process::wait_until;
use tests::tables::{CALLER, GATEWAY, PORT, Tables};
use tests::{Agent, Cluster, Lab, Page};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of CDRs that a node finds. Only the history supports `--sip-code`, so the files cannot answer.
fn found(member: &Member, filter: &[&str]) -> usize {
    let (_, rows) = member.cli(&[&["cdr", "--json", "--sip-code", "200"], filter].concat());
    rows.lines().filter(|line| line.contains("\"call_id\"")).count()
}

fn holds(member: &Member, rows: u32) -> bool {
    member.metric("tandem_history_holder", "") > 0.0 && member.metric("tandem_history_rows", "") >= f64::from(rows)
}

/// Calls two numbers that differ only in their country code.
fn assert_erasure_needs_one_subscriber(member: &Member, pbx: &Agent) {
    for number in ["+12079461111", "+492079461111"] {
        wait_until("the call is answered", WAIT_TIMEOUT, || pbx.dial(&member.sip(), number, WAIT_TIMEOUT).is_ok());
    }
    assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    wait_until("both are found", WAIT_TIMEOUT, || found(member, &["--number", "2079461111"]) == 2);
    let (status, output) = member.cli(&["cdr", "--erase", "2079461111"]);
    assert!(status == Some(2) && output.contains("+12079461111, +492079461111"), "{output}");
    assert_eq!(found(member, &["--number", "2079461111"]), 2);
    for wrong in [&["--number", ""][..], &["--since", "2026-12", "--until", "2026-11"]] {
        assert_eq!(member.cli(&[&["cdr"], wrong].concat()).0, Some(2), "{wrong:?}");
    }
}

#[test]
fn history_is_searched_from_any_node_and_copied_again_after_a_holder_is_lost() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    cluster.wait_revision(cluster.apply("fra-1", Tables::usual(&lab).text()), WAIT_TIMEOUT);
    wait_until("all nodes take calls", WAIT_TIMEOUT, || cluster.members().iter().all(Member::is_ready));
    let (pbx, _carrier) = (Agent::bind(&lab, CALLER, PORT), Agent::bind(&lab, GATEWAY, PORT));
    for (index, member) in cluster.members().iter().enumerate() {
        pbx.dial(&member.sip(), &format!("+44207946000{index}"), WAIT_TIMEOUT).expect("answered");
        assert!(pbx.hang_up_all(WAIT_TIMEOUT));
    }
    wait_until("every node finds all calls", WAIT_TIMEOUT, || cluster.members().iter().all(|it| found(it, &[]) == 3));
    wait_until("two nodes hold them", WAIT_TIMEOUT, || cluster.members().iter().filter(|it| holds(it, 3)).count() == 2);
    let lost = cluster.members().iter().find(|it| holds(it, 3)).expect("a holder").name().to_owned();
    assert_eq!(found(cluster.other_than(&lost), &["--number", "020 7946 0001"]), 1);
    let page = Page::read("operate/cdr-history.md");
    let commands = [page.commands(""), page.commands("Export or erase one subscriber")].concat();
    let outputs: Vec<String> = commands.iter().map(|command| cluster.type_at("ams-1", command, &[])).collect();
    assert!(outputs[0].contains("+442079460000") && outputs[2].contains(",+442079460000,"), "{outputs:?}");
    assert!(outputs[3].contains("from 1 CDR"), "{outputs:?}");

    cluster.wait_removable(&lost);
    cluster.kill(&lost);
    let survivors: Vec<&Member> = cluster.members().iter().filter(|it| it.name() != lost).collect();
    wait_until("the others still find all calls", WAIT_TIMEOUT, || survivors.iter().all(|it| found(it, &[]) == 3));
    wait_until("the node is removed", WAIT_TIMEOUT, || survivors[0].cli(&["cluster", "remove", &lost]).0 == Some(0));
    wait_until("there are two copies again", WAIT_TIMEOUT, || survivors.iter().all(|it| holds(it, 3)));
    for survivor in &survivors {
        assert_eq!((found(survivor, &[]), found(survivor, &["--prefix", "+4420"])), (3, 2));
    }
    assert_erasure_needs_one_subscriber(survivors[0], &pbx);
}
