//! Recordings and backups in MinIO.

mod minio;

use recordings::{Bucket, S3Config, S3RemovalOutcome};
use tests::audio::G711::Pcma;
use tests::process::wait_until;
use tests::tables::Tables;
use tests::{Lab, Node};

use crate::media::media_services::{WAIT_TIMEOUT, hear_each_other, number_of, party, tables};
use crate::media::recording::Recording;
use minio::{Minio, with_minio};

const FAILURE_METRIC: (&str, &str) = ("tandem_recording_failures_total", "storage=\"bucket\"");
const DELETE_ERASED_CONFIG: &str = "[[storage]]\nname = 'all'\ndelete_erased_recordings = true\n";

fn recording_tables(lab: &Lab) -> Tables {
    tables(lab, "", &[(10, ""), (20, "record = true")])
}

fn client(minio: &Minio<'_>, url: &str) -> Bucket {
    Bucket::new(&toml::from_str::<S3Config>(&minio.settings(url)).expect("settings")).expect("valid")
}

/// Records a short call, and waits until its audio is served.
fn record(lab: &Lab, node: &Node<'_>) -> Recording {
    let [caller, callee] = [10, 20].map(|host| party(lab, host, Pcma));
    assert_eq!(caller.call(&node.sip(), &number_of(20)), 200, "{}", node.log());
    let recording = Recording::of_live_call(&node.url());
    hear_each_other([(&caller, 10), (&callee, 20)]);
    assert_eq!(caller.hang_up(), 200);
    node.wait_cdrs(1);
    wait_until("the audio is served", WAIT_TIMEOUT, || recording.get("/audio", &[]).1.len() > 1000);
    recording
}

fn apply(lab: &Lab, node: &Node<'_>, rows: &str) {
    let (status, output) = node.cli(&["apply", "--yes", "-f", &lab.write("rows.toml", rows).to_string_lossy()]);
    assert_eq!(status, Some(0), "{output}");
}

#[test]
#[ignore = "needs MinIO"]
fn expired_and_erased_recordings_lose_all_versions_once_their_lock_ends() {
    with_minio("https", |minio| {
        let (lab, url) = (minio.lab, "https://acme.s3.test:9000/site");
        minio.create_bucket(true);
        for key in ["days/2020-01-01/1.1.1", "calls/1.1.1/1577880000000-3000.ulaw"].repeat(2) {
            client(minio, url).write(key, b"old").expect("stored");
        }
        let config = format!("[recording.s3]\n{}", minio.settings(url));
        let mut node = Node::start_with(lab, &recording_tables(lab), &config);
        wait_until("the lock is reported", WAIT_TIMEOUT, || node.log().contains("under Object Lock"));
        assert_eq!(minio.count("site/calls/1.1.1/"), [2, 1], "hidden, but kept");
        let recording = record(lab, &node);
        wait_until("the call is in the bucket", WAIT_TIMEOUT, || minio.count("site/calls/")[0] >= 5);
        apply(lab, &node, DELETE_ERASED_CONFIG);
        assert_eq!(node.cli(&["cdr", "--erase", &number_of(20)]).0, Some(0));
        wait_until("it is hidden", WAIT_TIMEOUT, || client(minio, url).list("calls").expect("listed").is_empty());
        assert_eq!(recording.get("", &[]).0, 404);
        assert!(!node.log().contains("X-Amz"));

        node.kill();
        minio.unlock();
        node.restart();
        wait_until("no version is left", WAIT_TIMEOUT, || {
            ["site/calls/", "site/days/2020"].map(|it| minio.count(it)) == [[0; 2]; 2]
        });
    });
}

#[test]
#[ignore = "needs MinIO"]
fn backup_in_a_locked_bucket_is_pruned_verified_and_restored() {
    with_minio("https", |minio| {
        let (lab, settings) = (minio.lab, minio.settings("https://acme.s3.test:9000"));
        minio.create_bucket(true);
        let config =
            format!("[recording]\nreserve_mb = 0\n[backup]\nkeep = 1\nevery_hours = 0\n[backup.s3]\n{settings}");
        let node = Node::start_with(lab, &recording_tables(lab), &config);
        let recording = record(lab, &node);
        node.json(&["backup", "now"]);
        // A further CDR replaces the chunks of the day.
        assert_eq!(party(lab, 10, Pcma).call(&node.sip(), "449912345678"), 404);
        node.wait_cdrs(2);
        let (status, output) = node.cli(&["backup", "now"]);
        assert!(status == Some(0) && output.contains("under Object Lock"), "{output}");
        assert_eq!(minio.count("manifests/"), [2, 1]);
        minio.unlock();
        let made = node.json(&["backup", "now"])["backup"].clone();
        assert_eq!((minio.count("manifests/"), minio.count("")[1]), ([1, 0], 0));
        let (status, output) = node.cli(&["backup", "verify"]);
        assert!(status == Some(0) && output.contains("2 CDRs, 1 recordings"), "{output}");

        let before = (node.cli(&["export"]), recording.get("/audio", &[]));
        node.stop();
        std::fs::remove_dir_all(lab.path("data")).expect("its disk is lost");
        let fresh = Node::start_empty(lab, &config);
        assert_eq!(fresh.json(&["backup", "restore"])["backup"], made);
        assert!((fresh.cli(&["export"]), recording.get("/audio", &[])) == before);
    });
}

#[test]
#[ignore = "needs MinIO"]
fn session_tokens_are_renewed_in_the_tables_and_in_a_file_without_a_restart() {
    with_minio("http", |minio| {
        let (lab, url, [key, secret, token]) = (minio.lab, "http://s3.test:9000/acme", minio.assume_role());
        minio.create_bucket(false);
        let file = lab.path("keys.json");
        let backup = format!("[backup.s3]\nurl = '{url}/backups'\ncredentials_file = '{}'", file.display());
        let config = format!("[recording]\nreserve_mb = 0\n[backup]\nevery_hours = 0\n{backup}");
        let node = Node::start_with(lab, &recording_tables(lab), &config);
        let renew = |token: &str| {
            let json = serde_json::json!({"AccessKeyId": key, "SecretAccessKey": secret, "SessionToken": token});
            lab.write("keys.json", &json.to_string());
            let keys = format!("s3_access_key = '{key}'\ns3_secret_key = '{secret}'\ns3_session_token = '{token}'");
            apply(lab, &node, &format!("{DELETE_ERASED_CONFIG}s3_url = '{url}'\n{keys}"));
        };
        renew("outdated");
        node.wait_metric(FAILURE_METRIC.0, FAILURE_METRIC.1, |failures| failures > 0.0);
        let recording = record(lab, &node);
        let (status, output) = node.cli(&["backup", "now"]);
        assert!(status != Some(0) && output.contains("InvalidToken") && !output.contains("outdated"), "{output}");

        renew(&token);
        let is_uploaded = || std::fs::read_dir(lab.path("data/recordings")).expect("a backlog").next().is_none();
        wait_until("the backlog is uploaded", WAIT_TIMEOUT, is_uploaded);
        assert!(recording.get("/audio", &[]).1.len() > 1000);
        assert_eq!(node.json(&["backup", "now"])["backup"]["recordings"], 1);
        assert_eq!(node.cli(&["cdr", "--erase", &number_of(20)]).0, Some(0));
        wait_until("the recording is deleted", WAIT_TIMEOUT, || minio.count("calls/") == [0; 2]);
        assert!(!node.log().contains(&token) && !node.log().contains("X-Amz"));
    });
}

#[test]
#[ignore = "needs MinIO"]
fn listings_and_deletions_go_beyond_one_page_and_a_server_is_no_bucket() {
    with_minio("http", |minio| {
        minio.create_bucket(true);
        minio.unlock();
        assert!(client(minio, "http://s3.test:9000").write("acme/stray", b"").is_err());
        let bucket = client(minio, "http://s3.test:9000/acme/a/b");
        (0..1010).for_each(|number| bucket.write(&format!("many/{}", number % 1005), b"").expect("stored"));
        let versions = bucket.versions("many/", |_| true).expect("listed");
        assert_eq!((bucket.list("many").expect("listed").len(), versions.len()), (1005, 1010));
        assert_eq!((bucket.remove(&versions).expect("deleted"), minio.count("")), (S3RemovalOutcome::Complete, [0; 2]));
    });
}
