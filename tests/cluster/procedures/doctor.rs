//! `tandem doctor` and its page in the console.

use std::net::UdpSocket;
use std::time::Duration;

use tests::process::{holds_within, wait_until};
use tests::timing::HANG_LIMIT;
use tests::wall_clock::{HOUR_SECONDS, WallClock};
use tests::{Cluster, Lab, Page, node};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

#[test]
fn wrong_clock_differing_node_and_taken_port_are_reported() {
    let lab = Lab::shared();
    let mut cluster = Cluster::new(&lab, local_cluster::bundled::three_sites().expect("valid"));
    WallClock::of(&mut cluster, &lab, "lon-1").set(2 * HOUR_SECONDS);
    cluster.member("ams-1").configure(&format!("[hep]\ncollector = '{}:9060'\n", lab.host(61)));
    cluster.serve();
    let command = Page::read("operate/doctor.md").commands("").remove(0);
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
