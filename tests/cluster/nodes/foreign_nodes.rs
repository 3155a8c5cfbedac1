//! Nodes that do not belong to the cluster are rejected with a reason and exit code 2, without affecting it.

use std::net::SocketAddr;
use std::path::Path;

use local_cluster::{Node, Topology};
use tests::cluster::Member;
use tests::{Cluster, Lab};

/// The host number of a node that is in no topology.
const STRANGER: u8 = 240;

/// A node like `like`, with its own address and directory.
pub(crate) fn stranger(lab: &Lab, cluster: &Cluster<'_>, like: &str, name: &str) -> Member {
    Member::named(lab, stranger_node(lab, cluster, like, name), "stranger")
}

fn stranger_node(lab: &Lab, cluster: &Cluster<'_>, like: &str, name: &str) -> Node {
    let node = cluster.member(like).node().clone();
    let (from, to) = (node.ip(), lab.host(STRANGER));
    let join = [cluster.members()[0].node().mesh.to_string()];
    let node = node.on_addresses(&|ip| if ip == from { to } else { ip });
    let node = node.with_data_dir(&lab.path("stranger").to_string_lossy()).with_http(SocketAddr::new(to, 8060));
    let node = node.with("cluster", "join", join.to_vec().into()).expect("addresses");
    node.with("node", "name", name.into()).expect("a name")
}

/// The cluster does not take it, whatever it tries: status 2.
#[track_caller]
fn is_refused(cluster: &Cluster<'_>, node: Member, reasons: &[&str]) {
    ends(2, cluster, node, reasons);
}

/// It ends with this status and one line that holds each of `reasons`; the cluster stands as before.
#[track_caller]
fn ends(code: i32, cluster: &Cluster<'_>, mut node: Member, reasons: &[&str]) {
    node.start();
    let (status, output) = node.wait_end();
    assert_eq!(status.code(), Some(code), "{output}");
    let last: Vec<&str> = output.lines().filter(|line| line.starts_with("tandem: ")).collect();
    let [reason] = &last[..] else { panic!("one line says why: {output}") };
    for expected in reasons {
        assert!(reason.contains(expected), "no `{expected}` in: {reason}");
    }
    cluster.wait_formed();
}

#[test]
fn nodes_with_a_wrong_name_or_data_folder_are_refused() {
    let lab = Lab::shared();
    let mut cluster = Cluster::three_sites(&lab);
    a_name_that_is_taken(&lab, &cluster);
    the_data_folder_of_another_cluster(&lab, &cluster);
    the_data_folder_of_another_node_and_a_broken_one(&lab, &mut cluster);
}

fn a_name_that_is_taken(lab: &Lab, cluster: &Cluster<'_>) {
    let node = stranger_node(lab, cluster, "lon-1", "lon-1").with_data_dir(&lab.path("namesake").to_string_lossy());
    is_refused(cluster, Member::named(lab, node, "namesake"), &["the name lon-1 belongs to another node"]);
}

fn the_data_folder_of_another_node_and_a_broken_one(lab: &Lab, cluster: &mut Cluster<'_>) {
    let folder = cluster.member("ams-1").node().data_dir.clone();
    let with_folder = |name: &str| {
        let node = stranger_node(lab, cluster, "lon-1", name).with_data_dir(&folder);
        Member::named(lab, node, "intruder")
    };
    // That one may be about to end, so the next start may succeed.
    ends(1, cluster, with_folder("ams-1"), &["another node is running on it"]);
    let mut foreign = with_folder("lon-2");
    cluster.kill("ams-1");
    foreign.start();
    let (status, output) = foreign.wait_end();
    assert_eq!(status.code(), Some(2), "{output}");
    assert!(output.contains("belongs to node ams-1, not to lon-2"), "{output}");
    // A damaged database is not opened, and no new one is created in its place.
    let current = Path::new(&folder).join("tables/db/CURRENT");
    let whole = std::fs::read(&current).expect("a database names its manifest");
    std::fs::write(&current, b"garbage").expect("writable");
    cluster.start("ams-1");
    let (status, output) = cluster.wait_end("ams-1");
    assert_eq!(status.code(), Some(2), "{output}");
    assert!(output.contains("tandem: tables: "), "{output}");
    std::fs::write(&current, whole).expect("writable");
    cluster.restart("ams-1");
    cluster.wait_formed();
}

fn the_data_folder_of_another_cluster(lab: &Lab, cluster: &Cluster<'_>) {
    let node = stranger_node(lab, cluster, "lon-1", "lon-2");
    let alone = node.clone().with("cluster", "join", Vec::<String>::new().into()).expect("no address");
    let mut founder = Member::named(lab, alone, "stranger");
    founder.start();
    founder.wait_ready();
    founder.stop();
    let id = cluster.members()[0].status().expect("it answers")["id"].as_str().expect("text").to_owned();
    is_refused(cluster, Member::named(lab, node, "stranger"), &["belongs to cluster", &id]);
}

/// The certificates that `tandem cluster certs` has made for a node, in its file.
fn certified(lab: &Lab, node: Node, folder: &str, name: &str) -> Node {
    let path = |file: String| lab.path(&format!("{folder}/{file}")).to_string_lossy().into_owned();
    let files = [("ca", "ca.pem".to_owned()), ("cert", format!("{name}.pem")), ("key", format!("{name}.key"))];
    let table: toml::Table = files.into_iter().map(|(key, file)| (key.to_owned(), path(file).into())).collect();
    node.with("cluster", "tls", table.into()).expect("files")
}

#[test]
fn certificate_from_another_ca_or_for_another_name_is_refused() {
    let lab = Lab::shared();
    let names = ["fra-1", "lon-1", "ams-1", "lon-2"];
    for folder in ["certs", "foreign"] {
        let out = lab.path(folder).to_string_lossy().into_owned();
        let (status, output) = tests::node::run(&[&["cluster", "certs", "--out", &out], &names[..]].concat());
        assert_eq!(status, Some(0), "{output}");
    }
    let mut topology: Topology = local_cluster::bundled::three_sites().expect("valid");
    topology.nodes = topology
        .nodes
        .into_iter()
        .map(|node| {
            let name = node.name.clone();
            certified(&lab, node, "certs", &name)
        })
        .collect();
    let mut cluster = Cluster::new(&lab, topology);
    cluster.start_all();
    cluster.wait_formed();
    let node = |name: &str, folder: &str, certified_as: &str| {
        let node = stranger_node(&lab, &cluster, "lon-1", name);
        Member::named(&lab, certified(&lab, node, folder, certified_as), &format!("stranger-{folder}-{certified_as}"))
    };
    is_refused(&cluster, node("lon-2", "foreign", "lon-2"), &["certificate", "from a different CA"]);
    is_refused(&cluster, node("lon-2", "certs", "ams-1"), &["ams-1", "lon-2"]);
    let mut right = node("lon-2", "certs", "lon-2");
    right.start();
    right.wait_ready();
}
