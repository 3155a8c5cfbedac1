//! Stored data outlives the removal of its nodes, or else the removal names it.

use serde_json::Value;
use std::fs;
use tests::audio::G711::Pcma;
use tests::node::send;
use tests::process::wait_until;
use tests::{Cluster, Lab};

use crate::cdr::records::remove;
use crate::media::media_services::{WAIT_TIMEOUT, hear_each_other, number_of, party, tables};

fn get(cluster: &Cluster<'_>, node: &str, path: &str) -> Value {
    let (_, body) = send("GET", &format!("{}/api/v1/{path}", cluster.member(node).node().url()), "", "");
    serde_json::from_str(&body).expect("JSON")
}

/// A cluster with one recorded call per node, and its nodes' names with the holders of the history first.
fn with_calls(lab: &Lab) -> (Cluster<'_>, [&'static str; 3]) {
    let (cluster, mut names) = (Cluster::three_sites(lab), ["fra-1", "lon-1", "ams-1"]);
    let trunks = [10, 11, 12, 20, 21, 22].map(|host| (host, "record = true"));
    cluster.wait_revision(cluster.apply("fra-1", tables(lab, "", &trunks).text()), WAIT_TIMEOUT);
    for (host, name) in (10..).zip(names) {
        let (caller, callee) = (party(lab, host, Pcma), party(lab, host + 10, Pcma));
        assert_eq!(caller.call(&cluster.member(name).sip(), &number_of(host + 10)), 200);
        hear_each_other([(&caller, host), (&callee, host + 10)]);
        assert_eq!(caller.hang_up(), 200);
    }
    let is_holder = |name: &str| cluster.member(name).metric("tandem_history_rows", "") == 3.0;
    wait_until("the CDRs are stored", WAIT_TIMEOUT, || {
        names.iter().filter(|name| is_holder(name)).count() == 2
            && get(&cluster, "fra-1", "cdrs")["cdrs"][2].is_object()
    });
    names.sort_by_cached_key(|name| !is_holder(name));
    (cluster, names)
}

#[test]
fn history_recordings_and_feed_outlive_the_removal_of_two_nodes() {
    let lab = Lab::shared();
    let (mut cluster, [first, second, last]) = with_calls(&lab);
    let page = get(&cluster, last, "cdrs?since=2020-01-01T00:00:00Z&limit=1");
    let rest = format!("cdrs?after={}", page["next"].as_str().expect("a cursor"));
    let stored = |cluster: &Cluster<'_>| {
        let [history, feed] = ["cdrs/search", rest.as_str()].map(|path| get(cluster, last, path)["cdrs"].take());
        let calls = history.as_array().into_iter().flatten().filter_map(|row| row["call_id"].as_str());
        let recordings: Vec<Value> = calls.map(|id| get(cluster, last, &format!("calls/{id}/recording"))).collect();
        (history, feed, recordings)
    };
    wait_until("all audio is stored", WAIT_TIMEOUT, || {
        stored(&cluster).2.iter().filter(|it| it["duration_ms"].as_u64() > Some(0)).count() == 3
    });
    let before = stored(&cluster);
    assert_eq!(before.1.as_array().map(Vec::len), Some(2));
    for name in [first, second] {
        cluster.type_at(last, &format!("tandem cluster drain {name} --until-copied --timeout 60"), &[]);
        cluster.stop(name);
        remove(&cluster, name);
    }
    wait_until("the last node serves everything", WAIT_TIMEOUT, || stored(&cluster) == before);
    let next = get(&cluster, last, &rest)["next"].take();
    assert!(get(&cluster, last, &format!("cdrs?after={}", next.as_str().expect("a cursor")))["cdrs"][0].is_null());
}

#[test]
fn removing_the_last_copy_needs_force_and_marks_reports() {
    let lab = Lab::shared();
    let (mut cluster, [first, second, last]) = with_calls(&lab);
    cluster.kill(first);
    let warns = |line: &str| line.contains(&format!("only {second} has")) && line.contains("3 CDRs of the history");
    wait_until("the status warns", WAIT_TIMEOUT, || {
        cluster.member(last).cli(&["cluster", "status"]).1.lines().any(warns)
    });
    wait_until("the metric warns", WAIT_TIMEOUT, || {
        cluster.member(second).metric("tandem_sole_copies", "kind=\"history\"") == 3.0
    });
    cluster.kill(second);
    let last = cluster.member(last);
    wait_until("the last node is rescued", WAIT_TIMEOUT, || {
        last.cli(&["cluster", "rescue", first, second]).0 == Some(0)
    });
    wait_until("the removal is refused", WAIT_TIMEOUT, || {
        let (status, output) = last.cli(&["cluster", "remove", second]);
        assert_eq!(status, Some(2), "{output}");
        output.contains("3 CDRs of the history") && output.contains("--force")
    });
    let (status, output) = last.cli(&["cluster", "remove", second, "--force"]);
    assert!(status == Some(0) && output.contains("3 CDRs of the history"), "{output}");
    assert_eq!(last.cli(&["cluster", "remove", first, "--force"]).0, Some(0));
    wait_until("the loss is noticed", WAIT_TIMEOUT, || last.metric("tandem_history_gaps", "") > 0.0);
    assert!(last.cli(&["report", "traffic", "--since", "2d"]).1.contains("has lost CDRs"));
}

#[test]
fn feed_has_a_file_that_its_removed_writer_could_not_mirror() {
    let lab = Lab::shared();
    let (mut cluster, [reader, other, lost]) = with_calls(&lab);
    let data_dir = |name: &str| lab.dir().join(&cluster.member(name).node().data_dir);
    let (copies, originals) = (|name| data_dir(name).join("cdr-copies"), data_dir(lost).join("cdr"));
    let series = fs::read_to_string(copies(lost).join("own")).expect("the name of its series");
    let mirrors = [reader, other].map(|name| copies(name).join(&series));
    wait_until("the first file is mirrored", WAIT_TIMEOUT, || mirrors.iter().any(|it| it.join("summary").exists()));
    // A mirror cannot replace its summary while this directory exists.
    mirrors.iter().for_each(|it| fs::create_dir_all(it.join("summary.part")).expect("writable"));
    let after = |page: &Value| format!("cdrs?after={}", page["next"].as_str().expect("a cursor"));
    let rest = after(&get(&cluster, reader, "cdrs"));
    cluster.wait_revision(cluster.apply(reader, tables(&lab, "", &[(13, ""), (23, "")]).text()), WAIT_TIMEOUT);
    let (caller, _callee) = (party(&lab, 13, Pcma), party(&lab, 23, Pcma));
    assert_eq!((caller.call(&cluster.member(lost).sip(), &number_of(23)), caller.hang_up()), (200, 200));
    wait_until("the call is in a file", WAIT_TIMEOUT, || get(&cluster, reader, &rest)["cdrs"][0].is_object());
    let page = get(&cluster, reader, &rest);
    assert_eq!(page["cdrs"][0]["node"], lost);
    cluster.stop(lost);
    let files = fs::read_dir(originals).expect("its files");
    let newest = files.flatten().map(|file| file.file_name()).max().expect("a file");
    for mirror in &mirrors {
        let _ = fs::remove_file(mirror.join(&newest));
        let _ = fs::remove_dir(mirror.join("summary.part"));
    }
    let mut removal = (None, String::new());
    wait_until("the node is removed", WAIT_TIMEOUT, || {
        removal = cluster.member(reader).cli(&["cluster", "remove", lost, "--force"]);
        removal.0 == Some(0)
    });
    wait_until("the feed has the call again", WAIT_TIMEOUT, || get(&cluster, reader, &rest)["cdrs"] == page["cdrs"]);
    assert!(get(&cluster, reader, &after(&page))["cdrs"][0].is_null(), "no reader gets it twice");
    assert!(removal.1.contains("can end the quorum"), "{removal:?}");
}
