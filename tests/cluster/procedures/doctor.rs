//! `tandem doctor` and its page in the console.

use serde_json::Value;
use std::net::UdpSocket;
use std::time::Duration;

use tests::process::{holds_within, wait_until};
use tests::timing::HANG_LIMIT;
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Agent, Cluster, Lab, Page, node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn wrong_clock_differing_node_and_taken_port_are_reported() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    WallClock::of(&mut cluster, &lab, "lon-1").set(2 * HOUR_SECONDS);
    cluster.member("ams-1").configure(&format!("[hep]\ncollector = '{}:9060'\n", lab.host(61)));
    cluster.serve();
    let command = Page::read("operate/doctor.md").commands("").remove(0);
    let after_upgrade = Page::read("operate/upgrade.md").commands("From 1.0 to 1.1");
    assert_eq!(after_upgrade, [command.as_str()], "the upgrade notes use the command that is tried here");
    let words = Vec::from_iter(command.split(' ').skip(1));
    let expected = ["lon-1: the clock is 7", "differ in HEP capture: disabled on fra-1, lon-1; enabled on ams-1"];
    let has_all = |text: &str| expected.iter().all(|part| text.contains(part));
    for member in ["fra-1", "lon-1"].map(|name| cluster.member(name)) {
        let is_reported = || matches!(member.cli(&words), (Some(1), text) if has_all(&text));
        assert!(holds_within(HANG_LIMIT, is_reported), "{:?}", member.cli(&words));
    }
    for page in ["doctor", "?all=1"] {
        let url = format!("{}/{page}", cluster.member("fra-1").node().url());
        wait_until(&url, WAIT_TIMEOUT, || has_all(&node::send("GET", &url, "text/plain", "").1));
    }

    cluster.kill("ams-1");
    let (status, text) = cluster.member("fra-1").cli(&words);
    assert!(status == Some(1) && text.contains("critical [cluster] on ams-1: the node does not answer"), "{text}");
    let down = cluster.member("ams-1");
    let _other_program = UdpSocket::bind(down.sip()).expect("the port is free");
    let (status, text) = down.cli(&["doctor", "-c", &down.file().to_string_lossy()]);
    assert!(status == Some(1) && text.contains(&format!("UDP {} is in use", down.sip())), "{text}");
}

/// A carrier that the nodes cannot send to, and a phone whose secrets and number must stay out of the bundle.
const TABLES_WITH_UNREACHABLE_CARRIER: &str = r#"
account = [{ name = "acme", currency = "EUR", email = ["anna@example.com"] }]
user = [{ name = "anna", account = "acme", password = "a-secret-of-the-phone", voicemail = true, voicemail_pin = "7391" }]
number = [{ number = "+493055500177", account = "acme", to = "user:anna" }]
trunk = [{ name = "alpha", egress = { gateways = [{ address = "127.0.0.9:5061", transport = "tls" }], username = "us", password = "a-secret-of-the-carrier" } }]
"#;

#[test]
fn finding_register_trace_and_bundle_cover_all_nodes() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    cluster.wait_revision(cluster.apply("fra-1", TABLES_WITH_UNREACHABLE_CARRIER), WAIT_TIMEOUT);

    let (_, output) = cluster.member("fra-1").cli(&["registrations", "trace", "anna", "--seconds", "0"]);
    assert!(output.contains("no REGISTER was captured"), "{output}");
    let phone = Agent::bind(&lab, 20, 5060);
    assert_eq!(phone.register(&cluster.member("lon-1").sip(), "anna", "a-secret-of-the-phone"), 200);
    let command = Page::read("operate/read-a-ladder.md").commands("Trace a registration").concat();
    let traced = cluster.type_at("fra-1", &command, &[("--seconds 120", "--seconds 0")]);
    for part in [" lon-1 udp ", "REGISTER sip:", "SIP/2.0 401", "response=\"xxxxxxxx", "SIP/2.0 200"] {
        assert!(traced.contains(part), "{part} is not in {traced}");
    }

    let (fra, lon) = (cluster.member("fra-1"), cluster.member("lon-1"));
    let labels = r#"check="listeners",subject_type="trunk",subject="alpha""#;
    let reported = || cluster.members().iter().map(|node| node.metric("tandem_findings", labels)).sum::<f64>();
    wait_until("one node reports the finding", HANG_LIMIT, || reported() == 1.0);
    let finding_at = |node: &tests::cluster::Member| {
        let listing: Value = serde_json::from_str(&node.cli(&["doctor", "--json"]).1).expect("JSON");
        listing["findings"].as_array().into_iter().flatten().find(|it| it["check"] == "listeners").cloned()
    };
    wait_until("all nodes know its ID and start", WAIT_TIMEOUT, || {
        finding_at(fra).is_some_and(|it| Some(it) == finding_at(lon))
    });

    let command = Page::read("operate/doctor.md").commands("Collect a bug report").concat();
    let output = cluster.type_at("lon-1", &command, &[]);
    assert!(std::fs::read(lab.path("tandem.zip")).is_ok_and(|bytes| bytes.starts_with(b"PK")), "{output}");
    let lon = cluster.member("lon-1");
    let (_, bundle) = node::send("GET", &format!("{}/api/v1/doctor/bundle", lon.node().url()), "text/plain", "");
    let files = &serde_json::from_str::<Value>(&bundle).expect("JSON")["files"];
    for (name, part) in [
        ("nodes/ams-1/log.txt", "takes calls"),
        ("nodes/fra-1/metrics.txt", "tandem_table_revision"),
        ("nodes.json", "version"),
        ("findings.json", "trunk alpha"),
        ("tables/number.json", "user:anna"),
    ] {
        assert!(files[name].as_str().is_some_and(|text| text.contains(part)), "{name}: {}", files[name]);
    }
    for secret in ["a-secret-of", "55500177", "anna@example.com", "\\\"7391", "ha1"] {
        assert!(!bundle.contains(secret), "the bundle has {secret}");
    }
}
