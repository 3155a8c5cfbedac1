//! The CDRs of a permanently lost node: another node has a replica, and removing the node exports them all.

use std::collections::HashSet;
use std::time::Duration;

use serde_json::Value;
use tests::cluster::{Member, row};
use tests::node::finals;
use tests::process::{report, wait_until};
use tests::timing::{HANG_LIMIT, eventually};
use tests::{Agent, Cdr, Cluster, Lab, Page};

use crate::procedures::runbooks::tables;
use crate::procedures::sites::registered;
use crate::signalling::calls::{wide, wide_of};

const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// Rows of a removed node become files after all others have been asked.
const CDR_TIMEOUT: Duration = Duration::from_secs(40);
/// The rows of a node that is lost wait so long for a file: time to lose some of them.
const CDR_FILE_SECONDS: u32 = 10;
/// Calls of one round.
const CALLS_PER_ROUND: usize = 20;
/// The node that does not come back.
const LOST_NODE: &str = "lon-1";

/// Places calls at a node and ends the first half of them; all that were answered, and those that were ended.
fn round(pbx: &Agent, node: &str) -> (Vec<String>, Vec<String>) {
    let offered = pbx.settle((0..CALLS_PER_ROUND).map(|_| pbx.call(node, "4420123456")).collect(), HANG_LIMIT);
    let ended: Vec<String> = offered.answered.iter().take(CALLS_PER_ROUND / 2).cloned().collect();
    for call in &ended {
        assert_eq!(pbx.ask(call, "BYE", node).map(|(code, _)| code), Some(200));
    }
    (offered.answered, ended)
}

/// Removes a node that is dead as soon as its shards are with the others.
#[track_caller]
pub(crate) fn remove(cluster: &Cluster<'_>, name: &str) {
    let asked = cluster.other_than(name);
    let mut last = (None, String::new());
    let removed = eventually(Duration::from_secs(15), || {
        last = asked.cli(&["cluster", "remove", name]);
        last.0 == Some(0)
    });
    assert!(removed, "{name} cannot be removed: {last:?}");
}

pub(crate) fn running<'a>(cluster: &'a Cluster<'_>) -> impl Iterator<Item = &'a Member> {
    cluster.members().iter().filter(|member| member.is_started())
}

/// All rows, once every one of these calls has a final one and no running node has anything left to write.
#[track_caller]
pub(crate) fn written(cluster: &Cluster<'_>, collected: &[Cdr], answered: &HashSet<String>) -> Vec<Cdr> {
    let mut rows = Vec::new();
    let whole = eventually(CDR_TIMEOUT, || {
        let left = ["tandem_cdr_pending", "tandem_cdr_legacies", "tandem_cdr_undecided"];
        let is_done = running(cluster).all(|member| left.iter().all(|left| member.metric(left, "") == 0.0));
        rows = running(cluster).flat_map(Member::cdrs).chain(collected.iter().cloned()).collect();
        let known: HashSet<&str> = rows.iter().filter(|row| row.last).map(|row| row.ingress_call_id.as_str()).collect();
        is_done && answered.iter().all(|call| known.contains(call.as_str()))
    });
    let missing = answered.iter().filter(|call| !rows.iter().any(|row| row.last && row.ingress_call_id == **call));
    let live = || running(cluster).map(|member| (member.name(), member.cli(&["calls"]))).collect::<Vec<_>>();
    assert!(whole, "no final record of {:?}; live: {:?}\n{}", missing.collect::<Vec<_>>(), live(), cluster.logs());
    rows
}

/// Waits until another node has a copy of the records of so many calls that are over.
#[track_caller]
pub(crate) fn wait_copied(node: &Member, over: usize) {
    wait_until("its records have a copy", WAIT_TIMEOUT, || {
        // Read in this order. Counting the files instead would count a row twice until the gauge is next updated.
        let [written, pending, unreplicated] =
            ["tandem_cdr_written_total", "tandem_cdr_pending", "tandem_cdr_unreplicated"]
                .map(|name| node.metric(name, ""));
        written + pending >= over as f64 && unreplicated == 0.0
    });
}

#[test]
fn a_node_that_is_lost_with_its_disk_leaves_one_final_record_of_every_answered_call() {
    lose_the_disk(|cluster| {
        let owns_nothing = |node: Value| node["shards_owned"] == 0;
        wait_until("its shards are with the others", CDR_TIMEOUT, || {
            cluster.other_than(LOST_NODE).sees(LOST_NODE).is_some_and(owns_nothing)
        });
        let commands = Page::read("operate/lose-a-site.md").commands("");
        let removes =
            commands.iter().find(|command| command.contains("remove")).expect("the page says how it is removed");
        cluster.type_at(LOST_NODE, removes, &[("NODE", LOST_NODE)]);
    });
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn a_node_that_comes_back_with_an_empty_disk_has_one_final_record_of_every_answered_call() {
    lose_the_disk(|cluster| {
        for command in Page::read("operate/backup.md").commands("Replace a node's disk") {
            cluster.type_at(LOST_NODE, &command, &[]);
            cluster.wait_formed();
        }
    });
}

/// A node loses its disk under calls, and what is done then must bring all of its records.
fn lose_the_disk(then: impl FnOnce(&mut Cluster<'_>)) {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.member(LOST_NODE).keep_records(CDR_FILE_SECONDS);
    cluster.serve();
    let (mut cluster, pbx, _carrier) = wide_of(&lab, cluster);
    let _phone = registered(&lab, &cluster);
    let before = tables(cluster.member(LOST_NODE));
    let (lost, mut answered, mut over) = (cluster.member(LOST_NODE).sip(), HashSet::new(), 0);
    let (calls, ended) = round(&pbx, &lost);
    answered.extend(calls);
    over += ended.len();
    wait_until("its first CDRs are in files", CDR_TIMEOUT, || cluster.member(LOST_NODE).cdrs().len() >= over);
    cluster.wait_removable(LOST_NODE);
    // These end after the file was written, and before the next one is.
    let (calls, unwritten) = round(&pbx, &lost);
    answered.extend(calls);
    over += unwritten.len();
    wait_copied(cluster.member(LOST_NODE), over);
    let offered = (0..CALLS_PER_ROUND).map(|_| pbx.call(&lost, "4420123456")).collect();
    cluster.kill(LOST_NODE);
    let collected = cluster.member(LOST_NODE).cdrs();
    assert!(
        collected.iter().all(|row| !unwritten.contains(&row.ingress_call_id)),
        "they were to be lost with the disk"
    );
    std::fs::remove_dir_all(&cluster.member(LOST_NODE).node().data_dir).expect("its folder");
    answered.extend(pbx.settle(offered, WAIT_TIMEOUT).answered);
    then(&mut cluster);
    // Whatever another node has taken over ends there.
    pbx.hang_up_all(WAIT_TIMEOUT);

    let rows = written(&cluster, &collected, &answered);
    let finals = finals(&rows);
    for call in &unwritten {
        let row = finals[call.as_str()];
        assert_eq!(
            (row.node.as_str(), row.ended_by.as_str()),
            (LOST_NODE, "caller"),
            "as the lost node had it: {row:#?}"
        );
    }
    for call in &answered {
        assert!(finals[call.as_str()].is_answered(), "{:#?}", finals[call.as_str()]);
    }
    for member in running(&cluster) {
        assert_eq!(tables(member), before);
        assert!(
            row(&member.json(&["registrations"]), "alice").is_some(),
            "the phone is registered: {}",
            cluster.logs()
        );
    }
    let inherited: f64 = running(&cluster).map(|member| member.metric("tandem_cdr_inherited_total", "")).sum();
    let by_crash = finals.values().filter(|row| row.reason == "process_died").count();
    report(&format!(
        "{} answered calls, {} rows collected before, {inherited} taken over, {by_crash} calls ended by the loss",
        answered.len(),
        collected.len()
    ));
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn node_removed_after_a_clean_shutdown_duplicates_no_cdr() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let (answered, ended) = round(&pbx, &cluster.member(LOST_NODE).sip());
    assert_eq!((answered.len(), ended.len()), (CALLS_PER_ROUND, CALLS_PER_ROUND / 2));
    cluster.wait_removable(LOST_NODE);
    cluster.stop(LOST_NODE);
    let collected = cluster.member(LOST_NODE).cdrs();
    remove(&cluster, LOST_NODE);
    pbx.hang_up_all(WAIT_TIMEOUT);
    let rows = written(&cluster, &collected, &answered.into_iter().collect());
    assert_eq!(finals(&rows).len(), CALLS_PER_ROUND);
    let inherited: f64 = running(&cluster).map(|member| member.metric("tandem_cdr_inherited_total", "")).sum();
    assert_eq!(inherited, 0.0, "it has written them itself");
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn running_node_that_is_drained_and_removed_duplicates_no_cdr() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let (answered, ended) = round(&pbx, &cluster.member(LOST_NODE).sip());
    assert_eq!((answered.len(), ended.len()), (CALLS_PER_ROUND, CALLS_PER_ROUND / 2));
    // Calls that have not left by then end with it.
    cluster.other_than(LOST_NODE).cli(&["cluster", "drain", LOST_NODE, "--patience-seconds", "3"]);
    remove(&cluster, LOST_NODE);
    let (_, output) = cluster.wait_end(LOST_NODE);
    let collected = cluster.member(LOST_NODE).cdrs();
    pbx.hang_up_all(WAIT_TIMEOUT);
    let rows = written(&cluster, &collected, &answered.into_iter().collect());
    assert_eq!(finals(&rows).len(), CALLS_PER_ROUND, "{output}");
    assert!(rows.iter().all(|row| row.is_answered()), "{rows:#?}");
}
