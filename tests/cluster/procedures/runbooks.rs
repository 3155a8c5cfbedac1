//! Runbooks of `docs/operate/` for the days on which nodes do not come back as they were: typed as they are printed,
//! with calls up and a phone that is registered. Those for days on which they do are typed in `sites.rs` and in
//! `tests/chaos`.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tests::cluster::{Member, row};
use tests::node::finals;
use tests::process::{holds_within, report, wait_until};
use tests::{Agent, Cdr, Cluster, Lab, Page};

use crate::nodes::foreign_nodes::stranger;
use crate::procedures::sites::registered;
use crate::signalling::calls::wide;

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Rows of nodes that are gone become files after all others have been asked.
const CDR_TIMEOUT: Duration = Duration::from_secs(40);
/// For restarted nodes to elect a leader and rejoin.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(40);
/// Calls at each node.
const CALLS: usize = 10;
/// The phone's host number, and its number of the tables.
const PHONE: u8 = 130;
const NUMBER: &str = "442071230001";
/// The node that founded the cluster, and the others, as the pages call them too.
const FOUNDER: &str = "fra-1";
const OTHERS: [&str; 2] = ["lon-1", "ams-1"];

/// A node's tables, without the header line with their revision.
#[track_caller]
pub(crate) fn tables(member: &Member) -> String {
    let (status, exported) = member.cli(&["export"]);
    assert_eq!(status, Some(0), "{exported}");
    exported.lines().skip(1).map(|line| format!("{line}\n")).collect()
}

/// Calls that were answered at a node, each of which has a copy elsewhere. They last as long as the test.
#[track_caller]
pub(crate) fn answered(cluster: &Cluster<'_>, pbx: &Agent, name: &str) -> Vec<String> {
    let member = cluster.member(name);
    let offered = pbx.settle((0..CALLS).map(|_| pbx.call_on_hold(&member.sip(), "4420123456")).collect(), WAIT_TIMEOUT);
    assert_eq!(offered.answered.len(), CALLS, "{offered:?}\n{}", cluster.logs());
    wait_until("the calls have a copy", WAIT_TIMEOUT, || member.metric("tandem_calls_unprotected", "") == 0.0);
    offered.answered
}

/// The metrics for a node's unwritten CDRs: its own, those of removed nodes, and those whose owner is undecided.
pub(crate) const CDR_BACKLOG_METRICS: [&str; 3] = ["tandem_cdr_pending", "tandem_cdr_legacies", "tandem_cdr_undecided"];

/// All rows, once each call has its final one and these nodes have nothing left of what is named.
#[track_caller]
pub(crate) fn written(members: &[&Member], calls: &[String], left: &[&str]) -> Vec<Cdr> {
    let mut rows = Vec::new();
    let whole = holds_within(CDR_TIMEOUT, || {
        let is_done = members.iter().all(|member| left.iter().all(|left| member.metric(left, "") == 0.0));
        rows = members.iter().flat_map(|member| member.cdrs()).collect();
        let known: HashSet<&str> = rows.iter().filter(|row| row.last).map(|row| row.ingress_call_id.as_str()).collect();
        is_done && calls.iter().all(|call| known.contains(call.as_str()))
    });
    let lacking = calls.iter().filter(|call| !rows.iter().any(|row| row.last && row.ingress_call_id == **call));
    assert!(whole, "no final record of {:?}\n{}", lacking.collect::<Vec<_>>(), members[0].log());
    rows
}

#[test]
fn last_node_continues_with_its_data_after_the_majority_is_lost_for_good() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let phone = Agent::bind(&lab, PHONE, 5060);
    let sip = cluster.member(FOUNDER).sip();
    wait_until("the phone is registered", WAIT_TIMEOUT, || phone.register(&sip, "alice", "alice-secret") == 200);
    let before = tables(cluster.member(FOUNDER));
    let lost: Vec<String> = OTHERS.iter().flat_map(|name| answered(&cluster, &pbx, name)).collect();
    let own = answered(&cluster, &pbx, FOUNDER);
    wait_until("it has a copy of what one of them has", WAIT_TIMEOUT, || {
        cluster.member(FOUNDER).metric("tandem_cdr_kept", "") >= CALLS as f64
    });
    cluster.kill_together(&OTHERS);
    for name in OTHERS {
        std::fs::remove_dir_all(&cluster.member(name).node().data_dir).expect("its folder");
    }
    let quorum =
        |cluster: &Cluster<'_>| cluster.member(FOUNDER).status().is_some_and(|status| status["quorum"] == true);
    wait_until("it knows that it is left alone", WAIT_TIMEOUT, || !quorum(&cluster));
    // The lease can end before the last node is declared dead, and a rescue is refused until then.
    let is_down = |name: &&str| cluster.member(FOUNDER).sees(name).is_some_and(|node| node["state"] == "down");
    wait_until("it sees the others as down", WAIT_TIMEOUT, || OTHERS.iter().all(is_down));

    for command in Page::read("operate/lose-a-site.md").commands("Permanent loss of quorum") {
        report(&format!("{command}: {}", cluster.type_at(FOUNDER, &command, &[]).trim_end()));
        let fenced = |name: &&str| cluster.member(FOUNDER).sees(name).is_none_or(|node| node["shards_owned"] == 0);
        wait_until("the others own nothing", WAIT_TIMEOUT, || OTHERS.iter().all(fenced));
    }
    assert!(quorum(&cluster), "{}", cluster.logs());
    for call in &own {
        assert_eq!(pbx.ask(call, "INFO", &sip).map(|(code, _)| code), Some(200), "its calls go on");
        assert_eq!(pbx.ask(call, "BYE", &sip).map(|(code, _)| code), Some(200));
    }
    let rows = written(&[cluster.member(FOUNDER)], &own, &CDR_BACKLOG_METRICS);
    let finals = finals(&rows);
    assert!(own.iter().all(|call| finals[call.as_str()].ended_by == "caller"), "{finals:#?}");
    // Some of the others' calls go on here, and end now. Of the rest it has records where it kept the copies of their
    // node, of one at least.
    let is_found = |row: &Cdr| row.last && row.is_answered() && lost.contains(&row.ingress_call_id);
    let found = || cluster.member(FOUNDER).cdrs().iter().filter(|row| is_found(row)).count();
    wait_until("those of one node have their records", CDR_TIMEOUT, || {
        lost.iter().for_each(|call| pbx.hang_up(call, &sip));
        found() >= CALLS
    });
    report(&format!("{} of {} calls of the lost nodes have their record", found(), lost.len()));

    let first = cluster.member(FOUNDER);
    assert_eq!(tables(first), before);
    assert!(row(&first.json(&["registrations"]), "alice").is_some(), "the phone is still registered");
    let mut new = stranger(&lab, &cluster, "lon-1", "lon-2");
    new.start();
    new.wait_ready();
    wait_until("the new node carries its share", WAIT_TIMEOUT, || {
        first.sees("lon-2").is_some_and(|node| node["state"] == "up" && node["shards_owned"].as_u64() > Some(0))
    });
    assert_eq!(tables(&new), before);
    for node in [first.sip(), new.sip()] {
        let call =
            pbx.dial(&node, NUMBER, WAIT_TIMEOUT).unwrap_or_else(|code| panic!("{code} at {node}:\n{}", new.log()));
        assert_eq!(pbx.ask(&call, "BYE", &node).map(|(code, _)| code), Some(200));
    }
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn tables_lost_on_all_nodes_are_restored_from_the_nightly_backup() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let phone = Agent::bind(&lab, PHONE, 5060);
    let sip = cluster.member(FOUNDER).sip();
    wait_until("the phone is registered", WAIT_TIMEOUT, || phone.register(&sip, "alice", "alice-secret") == 200);
    let (before, page) = (tables(cluster.member(FOUNDER)), Page::read("operate/backup.md"));
    let file = lab.path("tables.backup").to_string_lossy().into_owned();
    let with_file = |cluster: &mut Cluster<'_>, command: &str| {
        assert!(page.mentions().iter().any(|mentioned| mentioned == command), "the page lacks `{command}`");
        cluster.type_at(FOUNDER, command, &[("FILE", &file)])
    };
    with_file(&mut cluster, "tandem backup FILE");

    // Some end long before, others when the first nodes have gone, so that there are records in files and in no file
    // yet.
    let mut calls: Vec<String> = OTHERS.iter().flat_map(|name| answered(&cluster, &pbx, name)).collect();
    calls.extend(answered(&cluster, &pbx, FOUNDER));
    let commands = page.commands("Restore after losing the tables on all nodes");
    let [is_stopped, status] = &commands[..] else { panic!("{commands:?}") };
    for name in OTHERS {
        cluster.type_at(name, "systemctl stop tandem", &[]);
    }
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "each call went on, and ends: {}", cluster.logs());
    cluster.type_at(FOUNDER, "systemctl stop tandem", &[]);
    for name in [FOUNDER].iter().chain(&OTHERS) {
        cluster.type_at(name, is_stopped, &[]);
        let tables = Path::new(&cluster.member(name).node().data_dir).join("tables");
        std::fs::remove_dir_all(tables).expect("its tables");
    }
    cluster.type_at(FOUNDER, "systemctl start tandem", &[]);
    let leads = |status: serde_json::Value| status["quorum"] == true;
    wait_until("it is a cluster of one", WAIT_TIMEOUT, || cluster.member(FOUNDER).status().is_some_and(leads));
    let output = cluster.type_at(FOUNDER, status, &[]);
    assert!(output.contains("1 of 1 nodes up"), "{output}");
    for name in OTHERS {
        cluster.type_at(name, "systemctl start tandem", &[]);
    }
    cluster.wait_formed();

    report(&with_file(&mut cluster, "tandem restore FILE"));
    wait_until("each node has the tables", WAIT_TIMEOUT, || {
        cluster.members().iter().all(|member| tables(member) == before)
    });
    let members: Vec<&Member> = cluster.members().iter().collect();
    let rows = written(&members, &calls, &CDR_BACKLOG_METRICS);
    let finals = finals(&rows);
    assert!(calls.iter().all(|call| finals[call.as_str()].ended_by == "caller"), "{finals:#?}");
    // Phones register again, as often as they do.
    wait_until("it is registered again", WAIT_TIMEOUT, || phone.register(&sip, "alice", "alice-secret") == 200);
    for node in cluster.sip() {
        assert!(pbx.dial(&node, NUMBER, WAIT_TIMEOUT).is_ok(), "called through {node}: {}", cluster.logs());
    }
}

/// Copies a node's directory elsewhere, as a VM image would.
fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().expect("cp starts");
    assert!(copied.success(), "{} cannot be copied", from.display());
}

#[test]
#[ignore = "a variation of a fault that another test covers"]
fn nodes_restored_from_disk_images_continue_from_the_newest() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let phone = registered(&lab, &cluster);
    let calls = answered(&cluster, &pbx, FOUNDER);
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "{}", cluster.logs());
    written(&cluster.members().iter().collect::<Vec<_>>(), &calls, &CDR_BACKLOG_METRICS);
    // The others have images too, which are older than the last change.
    let revision = cluster.apply(FOUNDER, "[[account]]\nname = \"last\"\ncurrency = \"EUR\"\n");
    cluster.wait_revision(revision, WAIT_TIMEOUT);
    let before = tables(cluster.member(FOUNDER));
    let (data, image) = (PathBuf::from(&cluster.member(FOUNDER).node().data_dir), lab.path("image"));
    cluster.pause(FOUNDER);
    copy(&data, &image);
    for name in [FOUNDER].iter().chain(&OTHERS) {
        cluster.kill(name);
        std::fs::remove_dir_all(&cluster.member(name).node().data_dir).expect("its folder");
    }
    copy(&image, &data);

    let page = Page::read("operate/backup.md");
    for command in page.commands("Recover from machine images") {
        report(&format!("{command}: {}", cluster.type_at(FOUNDER, &command, &[]).trim_end()));
    }
    for name in OTHERS {
        for command in page.commands("Replace a node's disk") {
            cluster.type_at(name, &command, &[]);
        }
    }
    cluster.wait_formed();
    assert!(cluster.members().iter().all(|member| tables(member) == before));
    // The image's replicas of other nodes' CDRs wait an hour for those nodes.
    let rows = written(&cluster.members().iter().collect::<Vec<_>>(), &calls, &CDR_BACKLOG_METRICS[..1]);
    assert_eq!(finals(&rows).len(), calls.len(), "{rows:#?}");
    // One of the others may have been the only one that knew the phone.
    let sip = cluster.member(FOUNDER).sip();
    wait_until("it is registered again", WAIT_TIMEOUT, || phone.register(&sip, "alice", "alice-secret") == 200);
    for node in cluster.sip() {
        assert!(pbx.dial(&node, NUMBER, WAIT_TIMEOUT).is_ok(), "called through {node}: {}", cluster.logs());
    }
}

/// Creates an account as soon as the node accepts changes.
#[track_caller]
fn add_account(cluster: &Cluster<'_>, at: &str, name: &str) {
    let account = format!("[[account]]\nname = '{name}'\ncurrency = 'EUR'\n");
    wait_until("the account is created", RECOVERY_TIMEOUT, || cluster.try_apply(at, &account).0 == Some(0));
}

#[test]
fn diverged_histories_are_resolved_as_the_manual_says() {
    let lab = Lab::shared();
    let mut cluster = Cluster::serving(&lab);
    let [kept, other] = OTHERS;
    let reverted = [FOUNDER, other];
    let data_dir = |cluster: &Cluster<'_>, name: &str| PathBuf::from(&cluster.member(name).node().data_dir);
    let image = |name: &str| lab.path(&format!("{name}.image"));
    for name in reverted {
        cluster.pause(name);
        copy(&data_dir(&cluster, name), &image(name));
        cluster.resume(name);
    }
    add_account(&cluster, kept, "newer");
    wait_until("the kept node has it", WAIT_TIMEOUT, || tables(cluster.member(kept)).contains("newer"));
    cluster.kill_together(&[FOUNDER, kept, other]);
    for name in reverted {
        std::fs::remove_dir_all(data_dir(&cluster, name)).expect("its folder");
        copy(&image(name), &data_dir(&cluster, name));
        cluster.start(name);
    }
    add_account(&cluster, FOUNDER, "later");
    cluster.start(kept);

    let commands = Page::read("operate/backup.md").commands("Resolve diverged histories");
    let [doctor, preview] = &commands[..] else { panic!("{commands:?}") };
    let doctor: Vec<&str> = doctor.split_whitespace().skip(1).collect();
    wait_until("the conflict is reported", RECOVERY_TIMEOUT, || {
        cluster.member(kept).cli(&doctor).1.contains("tandem cluster resolve")
    });
    let listed = cluster.type_at(kept, preview, &[]);
    assert!(listed.contains("+ account later"), "{listed}");
    assert!(tables(cluster.member(FOUNDER)).contains("later"), "a dry run changes nothing");

    let resolved = cluster.type_at(kept, preview, &[(" --dry-run", "")]);
    assert!(resolved.contains("has saved its tables and balances"), "{resolved}");
    add_account(&cluster, FOUNDER, "afterwards");
    for member in cluster.members() {
        wait_until("the node has the next change", RECOVERY_TIMEOUT, || tables(member).contains("afterwards"));
        let adopted = tables(member);
        assert!(adopted.contains("newer") && !adopted.contains("later"), "{adopted}");
    }
}
