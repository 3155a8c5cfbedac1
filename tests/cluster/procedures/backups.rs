//! Backups and their restore: on the cluster that they are of, and on another one.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tests::audio::G711::Pcma;
use tests::node::send;
use tests::process::{report, wait_until};
use tests::tables::Tables;
use tests::{Lab, Node, Page};

use crate::media::media_services::{WAIT_TIMEOUT, hear_each_other, number_of, party, tables};
use crate::signalling::calls::wide;

/// Tables that have nothing in common with the others.
const UNRELATED_TABLES: &str = "[[account]]\nname = \"else\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"";
/// The backup of the page.
const DOCUMENTED_PATH: &str = "/var/backups/tandem/tables-2026-01-01.backup";
/// The timeout for a restored revision to reach all nodes.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(20);

fn deck(rates: u32) -> String {
    let mut csv = "prefix,rate,initial,next\n".to_owned();
    for number in 0..rates {
        let _ = writeln!(csv, "{},0.{:04},1,1", 10_000_000 + number * 7, number % 10_000);
    }
    csv
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn done(run: (Option<i32>, String)) -> String {
    assert_eq!(run.0, Some(0), "{}", run.1);
    run.1
}

#[test]
fn a_backup_brings_all_tables_back_as_one_revision() {
    let lab = Lab::shared();
    let (cluster, _pbx, _carrier) = wide(&lab);
    // Asked and restored at a node that does not lead.
    let node = cluster.other_than(&cluster.leader().expect("somebody leads"));
    node.put_tables("[[deck]]\nname = \"many\"\ncurrency = \"EUR\"\n").expect("a deck");
    node.import_rates("many", &deck(5_000)).expect("rates");
    cluster.wait_revision(node.revision(), PROPAGATION_TIMEOUT);
    let whole = done(node.cli(&["export"]));
    let path = lab.path("tables.backup");
    let file = path.to_string_lossy();
    let output = done(node.cli(&["backup", &file]));
    assert!(output.contains("rows of revision"), "{output}");
    let mode = std::os::unix::fs::MetadataExt::mode(&fs::metadata(&path).expect("it is there"));
    assert_eq!(mode & 0o777, 0o600, "it holds secrets");
    assert_eq!(node.cli(&["backup", &file]).0, Some(2), "nothing is overwritten");

    // Rows come, change and go.
    let other = "[[account]]\nname = \"new\"\ncurrency = \"EUR\"\nbilling = \"postpaid\"\n\
                 [[deck]]\nname = \"many\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"1\"\n";
    cluster.wait_revision(node.put_tables(other).expect("a change"), PROPAGATION_TIMEOUT);
    let (changed, revision) = (done(node.cli(&["export"])), node.own_revision());
    assert_ne!(changed, whole);
    let output = done(node.cli(&["restore", &file, "--dry-run"]));
    assert!(output.contains("- account new") && output.contains("not made"), "{output}");
    assert_eq!((node.own_revision(), done(node.cli(&["export"]))), (revision, changed));
    let output = done(node.cli(&["restore", &file, "-m", "as it was"]));
    assert!(output.contains("change(s) made"), "{output}");
    cluster.wait_revision(revision + 1, PROPAGATION_TIMEOUT);
    for member in cluster.members() {
        assert!(done(member.cli(&["export"])) == whole, "{} has other tables", member.name());
    }
    assert!(done(node.cli(&["restore", &file])).contains("nothing to change"));
    // The restore can itself be rolled back.
    done(node.cli(&["rollback", &revision.to_string()]));
    cluster.wait_revision(revision + 2, PROPAGATION_TIMEOUT);

    // One byte of a rate.
    let mut bytes = fs::read(&path).expect("readable");
    let at = bytes.windows(9).position(|text| text == b"10000007\"").expect("a rate");
    bytes[at] = b'2';
    fs::write(&path, &bytes).expect("writable");
    let revision = node.own_revision();
    let (status, output) = node.cli(&["restore", &file]);
    assert_eq!(status, Some(2), "{output}");
    assert!(output.contains("checksum") && output.contains("tables.backup"), "{output}");
    assert_eq!(node.own_revision(), revision);
}

#[test]
fn a_backup_is_restored_on_another_cluster() {
    let lab = Lab::shared();
    let path = lab.path("other.backup");
    let file = path.to_string_lossy();
    let first = Node::start(&lab, &Tables::usual(&lab));
    let whole = done(first.cli(&["export"]));
    done(first.cli(&["backup", &file]));
    first.stop();
    fs::remove_dir_all(lab.path("data")).expect("its disk is lost");
    let fresh = Node::start(&lab, &Tables::default().with(UNRELATED_TABLES));
    assert_ne!(done(fresh.cli(&["export"])), whole);
    let type_in = |command: &String| {
        let words: Vec<&str> = command.split_whitespace().skip(1).collect();
        let ours = |word| if word == DOCUMENTED_PATH { &*file } else { word };
        done(fresh.cli(&words.into_iter().map(ours).collect::<Vec<_>>()))
    };
    let output: Vec<String> =
        Page::read("operate/backup.md").commands("Test your backups").iter().map(type_in).collect();
    assert_eq!(output.last(), Some(&whole), "secrets included");
}

#[test]
fn complete_backup_restores_calls_recordings_and_credentials_to_an_empty_node() {
    let lab = Lab::shared();
    let directory = lab.path("backups").display().to_string();
    let config = format!("[recording]\nreserve_mb = 0\n[backup]\ndirectory = '{directory}'\nkeep = 1");
    let node = Node::start_with(
        &lab,
        &tables(&lab, "", &[(10, ""), (20, "record = true")]).with("[[storage]]\nname = 'all'\ncdr_keep_days = 900"),
        &config,
    );
    wait_until("the scheduled backup", WAIT_TIMEOUT, || node.json(&["backup", "list"])["backups"][0].is_object());
    let (caller, callee) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma));
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    hear_each_other([(&caller, 10), (&callee, 20)]);
    assert_eq!(caller.hang_up(), 200);
    let call = node.wait_cdrs(1)[0].call_id.clone();
    let token = node.json(&["tokens", "create", "billing", "--role", "viewer"]);
    node.json(&["logins", "create", "anna", "--role", "admin"]);
    let made = node.json(&["backup", "now"])["backup"].clone();
    let state = |node: &Node<'_>| {
        let found = send("GET", &format!("{}/api/v1/cdrs/search", node.url()), "", "").1;
        let cdrs = serde_json::from_str::<serde_json::Value>(&found).expect("JSON")["cdrs"].clone();
        let objects = fs::read_dir(lab.path("data/recordings").join(&call)).expect("a recording").flatten();
        let audio: std::collections::BTreeMap<_, _> =
            objects.map(|it| (it.file_name(), fs::read(it.path()).ok())).collect();
        (cdrs, done(node.cli(&["export"])), node.json(&["logins"]), audio)
    };
    let before = state(&node);
    let cursor = lab.path("cursor").display().to_string();
    let collect = ["cdr", "--all", "--since", "1h", "--cursor-file", &cursor];
    done(node.cli(&collect));
    node.stop();
    fs::remove_dir_all(lab.path("data")).expect("its disk is lost");
    assert!(done(tests::node::run(&["backup", "verify", &directory])).contains("1 CDRs, 1 recordings"));

    let fresh = Node::start_empty(&lab, &config);
    assert_eq!(party(&lab, 30, Pcma).call(&fresh.sip(), &number_of(20)), 503);
    assert_eq!(fresh.cli(&["backup", "now"]).0, Some(2), "an empty node must not make the newest backup");
    assert_eq!(fresh.json(&["backup", "restore"])["backup"], made);
    assert_eq!(state(&fresh), before);
    let (status, output) = fresh.cli(&collect);
    assert!(status == Some(1) && output.contains("the cluster was restored"), "{output}");
    done(fresh.cli(&collect));
    done(fresh.cli(&["trunks", "--token", token["token"].as_str().expect("a token")]));
    done(fresh.cli(&["logins", "delete", "anna"]));
    done(fresh.cli(&["backup", "restore", made["id"].as_str().expect("an ID")]));
    assert!(state(&fresh).0 == before.0 && !done(fresh.cli(&["logins"])).contains("anna"));
}

#[test]
fn damaged_backup_is_reported_until_a_new_one_is_whole() {
    let lab = Lab::shared();
    let config = format!("[backup]\ndirectory = '{}'", lab.path("backups").display());
    let node = Node::start_with(&lab, &tables(&lab, "", &[(10, ""), (20, "")]), &config);
    let (caller, _callee) = (party(&lab, 10, Pcma), party(&lab, 20, Pcma));
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    assert_eq!(caller.hang_up(), 200);
    wait_until("a backup has the CDR", WAIT_TIMEOUT, || node.json(&["backup", "now"])["backup"]["cdrs"] == 1);
    let is_reported = || node.cli(&["doctor"]).1.contains("or damaged");
    assert!(!is_reported());
    // The objects are in SERIES/FOLDER, and the manifests one level higher.
    let children = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let objects: Vec<_> = children(lab.path("backups")).flat_map(children).flat_map(children).collect();
    objects.iter().for_each(|object| fs::write(object, "damaged").expect("it is writable"));

    for command in ["verify", "now"] {
        let (status, output) = node.cli(&["backup", command]);
        assert!(status != Some(0) && output.contains("is damaged"), "{command}: {output}");
        assert!(is_reported(), "{command}");
    }
    objects.iter().for_each(|object| fs::remove_file(object).expect("it is there"));
    done(node.cli(&["backup", "now"]));
    assert!(!is_reported());
}

#[test]
fn complete_backup_restores_waiting_texts_once() {
    let lab = Lab::shared();
    let config = format!("[backup]\ndirectory = '{}'", lab.path("backups").display());
    let user = "[[user]]\nname = 'ann'\naccount = 'else'\npassword = 'ann-secret'";
    let node = Node::start_with(&lab, &Tables::default().with(&format!("{UNRELATED_TABLES}\n{user}")), &config);
    wait_until("the scheduled backup", WAIT_TIMEOUT, || node.json(&["backup", "list"])["backups"][0].is_object());
    let url = |node: &Node<'_>| format!("{}/api/v1/accounts/else/messages", node.url());
    let waiting = |node: &Node<'_>| {
        serde_json::from_str::<serde_json::Value>(&send("GET", &url(node), "", "").1).expect("JSON")["messages"].clone()
    };
    assert_eq!(send("POST", &url(&node), "application/json", r#"{"from":"ann","to":"ann","text":"hello"}"#).0, 200);
    let (before, made) = (waiting(&node), node.json(&["backup", "now"]));
    node.stop();
    fs::remove_dir_all(lab.path("data")).expect("its disk is lost");

    let fresh = Node::start_empty(&lab, &config);
    done(fresh.cli(&["backup", "restore"]));
    assert_eq!(waiting(&fresh), before);
    let text = format!("{}/{}", url(&fresh), before[0]["id"].as_str().expect("an ID"));
    assert_eq!(send("DELETE", &text, "application/json", "").0, 204);
    done(fresh.cli(&["backup", "restore", made["backup"]["id"].as_str().expect("an ID")]));
    assert_eq!(waiting(&fresh), serde_json::json!([]));
}

#[test]
#[ignore = "a million rows, a minute or two"]
fn a_million_rows_are_restored() {
    let lab = Lab::shared();
    let deck_head = "[[deck]]\nname = \"many\"\ncurrency = \"EUR\"";
    let node = Node::start(&lab, &Tables::default().with(deck_head));
    let rates = lab.write("rates.csv", &deck(1_000_000));
    done(node.cli(&["import", "rates", "--deck", "many", &rates.to_string_lossy()]));
    let path = lab.path("million.backup");
    let file = path.to_string_lossy();
    let began = Instant::now();
    done(node.cli(&["backup", &file]));
    let (saved, bytes) = (began.elapsed(), fs::metadata(&path).expect("it is there").len());
    node.stop();
    fs::remove_dir_all(lab.path("data")).expect("its disk is lost");
    let fresh = Node::start(&lab, &Tables::default().with(UNRELATED_TABLES));
    let began = Instant::now();
    let output = done(fresh.cli(&["restore", &file]));
    let restored = began.elapsed();
    // The rates and their deck, and the account that goes.
    assert!(output.contains("1,000,002 change(s) made"), "{}", output.lines().rev().take(9).collect::<String>());
    report(&format!("a million rates: {} MB in {saved:?}, and back in {restored:?}", bytes >> 20));
}

#[test]
fn backups_and_their_alert_outlive_their_node() {
    let lab = Lab::shared();
    let mut cluster = tests::Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    cluster.member("ams-1").configure(&format!("[backup]\ndirectory = '{}'", lab.path("backups").display()));
    cluster.start_all();
    cluster.wait_formed();
    cluster.apply("fra-1", UNRELATED_TABLES);
    let backs_up = |cluster: &tests::Cluster<'_>, name: &str| cluster.member(name).cli(&["backup", "now"]).0 == Some(0);
    wait_until("the first backup", PROPAGATION_TIMEOUT, || backs_up(&cluster, "ams-1"));
    let plan = PathBuf::from(&cluster.member("fra-1").node().data_dir).join("backup-plan");
    wait_until("the plan is remembered", PROPAGATION_TIMEOUT, || plan.exists());

    cluster.kill("ams-1");
    wait_until("another node backs up", PROPAGATION_TIMEOUT, || backs_up(&cluster, "fra-1"));
    let remove = ["cluster", "remove", "ams-1", "--force"];
    wait_until("the removal", PROPAGATION_TIMEOUT, || cluster.member("fra-1").cli(&remove).0 == Some(0));

    fs::remove_dir_all(lab.path("backups")).expect("the storage is unmounted");
    for name in ["fra-1", "lon-1"] {
        cluster.kill(name);
        cluster.restart(name);
    }
    wait_until("the alert", PROPAGATION_TIMEOUT, || cluster.member("fra-1").metric("tandem_backup_overdue", "") > 0.0);
    assert!(!backs_up(&cluster, "fra-1") && !lab.path("backups").exists());
}
