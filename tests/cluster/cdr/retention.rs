//! Neither one node's clock nor its settings decide what the cluster deletes.

use std::fs;
use std::time::Duration;

use tests::process::wait_until;
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Cluster, Lab};

const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
const NODES: [&str; 3] = ["fra-1", "lon-1", "ams-1"];

#[test]
fn added_archive_is_masked_by_the_longest_period_and_the_majoritys_time() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    let clock = WallClock::of(&mut cluster, &lab, NODES[0]);
    cluster.member(NODES[2]).configure("mask_days = 50");
    cluster.start_all();
    cluster.wait_formed();
    let first = cluster.member(NODES[0]);
    let data = std::path::Path::new(&first.node().data_dir);
    wait_until("the history has loaded its files", WAIT_TIMEOUT, || data.join("history/csv-loaded").exists());
    let row = |days: i64| {
        format!("{days},+442079460000,{:.3}\n", jiff::Timestamp::now() - jiff::SignedDuration::from_hours(24 * days))
    };
    let archive = format!("id,caller_in,ended\n{}", [60, 40, 1].map(row).concat());
    let found = |rows: usize| {
        let path = "api/v1/cdrs/search?number=442079460000";
        let search =
            |name| tests::node::send("GET", &format!("{}/{path}", cluster.member(name).node().url()), "", "").1;
        NODES.map(|name| search(name).matches("+442079460000").count()) == [rows; 3]
    };
    wait_until("the settings differ", WAIT_TIMEOUT, || {
        first.metric("tandem_storage_warnings", "check=\"retention\"") == 1.0
    });
    fs::write(data.join("cdr/old-1-20200101T000000Z-000000000001.csv"), archive).expect("writable");
    wait_until("the archive is loaded", WAIT_TIMEOUT, || found(3));

    clock.set(100 * 24 * HOUR_SECONDS);
    let sink = format!("[[sink]]\nname = 'db'\nkind = 'postgres'\nurl = 'postgres://tandem@{}:9/cdr'", lab.host(200));
    cluster.apply(NODES[1], &format!("[[storage]]\nname = 'all'\ncdr_mask_days = 30\n{sink}"));
    wait_until("only the oldest call is masked", WAIT_TIMEOUT, || found(2));
    let has_sink = |name| cluster.member(name).cli(&["actors"]).1.contains("sink:db");
    wait_until("every node runs the sink", WAIT_TIMEOUT, || NODES.into_iter().all(has_sink));
    assert!(found(2));
}

#[test]
fn damaged_state_file_is_reported_until_it_is_deleted() {
    let lab = Lab::shared();
    std::fs::create_dir_all(lab.path("data")).expect("created");
    lab.write("data/retention", "");
    let node = tests::Node::start_empty(&lab, "");
    let (_, findings) = node.cli(&["doctor"]);
    assert!(findings.contains("retention.damaged"), "{findings}");
    node.wait_metric("tandem_storage_warnings", "check=\"state_files\"", |count| count > 0.0);
    std::fs::remove_file(lab.path("data/retention.damaged")).expect("it was set aside");
    wait_until("the warning ends", WAIT_TIMEOUT, || !node.cli(&["doctor"]).1.contains("retention.damaged"));
}
