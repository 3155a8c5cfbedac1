//! The runbook of `docs/operate/sites.md` for nodes that get new addresses: typed as it is printed, with calls up and a
//! phone that is registered.

use std::net::IpAddr;
use std::time::Duration;

use tests::process::{report, wait_until};
use tests::{Cluster, Lab, Page};

use crate::procedures::runbooks::{answered, tables};
use crate::procedures::sites::{all_is_well, is_settled, registered};
use crate::signalling::calls::wide;

const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The node that founded the cluster, and the others.
const NODES: [&str; 3] = [FOUNDER, OTHERS[0], OTHERS[1]];
const FOUNDER: &str = "fra-1";
const OTHERS: [&str; 2] = ["lon-1", "ams-1"];
/// The host number of the first one when they have moved one after the other, and when they have moved all at once.
const NEW_HOSTS: [u8; 2] = [241, 245];
/// The log line about a node whose address changed while the tables could not be updated.
const ADDRESS_CHANGED_LOG: &str = "found at a different address than the one recorded";

/// Writes new addresses into the files of these nodes, from this host number on, and where the others are then.
fn readdress(lab: &Lab, cluster: &mut Cluster<'_>, names: &[&str], host: u8) {
    let new = (host..).zip(NODES).filter(|(_, name)| names.contains(name));
    let moves: Vec<(IpAddr, IpAddr)> =
        new.map(|(host, name)| (cluster.member(name).node().ip(), lab.host(host))).collect();
    let to = |ip: IpAddr| moves.iter().find(|(from, _)| *from == ip).map_or(ip, |(_, to)| *to);
    for name in names {
        let others = cluster.members().iter().filter(|member| member.name() != *name);
        let join = others.map(|other| other.node().clone().on_addresses(&to).mesh.to_string()).collect::<Vec<_>>();
        let node = cluster.member(name).node().clone().on_addresses(&to);
        cluster.reinstall(name, node.with("cluster", "join", join.into()).expect("addresses"));
    }
}

/// Every node knows every other at the address in its node.toml.
#[track_caller]
fn all_know_where_all_are(cluster: &Cluster<'_>) {
    wait_until("all have the new addresses", WAIT_TIMEOUT, || {
        cluster.members().iter().all(|node| {
            let place = node.node().mesh.to_string();
            let knows =
                |other: &tests::cluster::Member| other.sees(node.name()).is_some_and(|seen| seen["address"] == *place);
            cluster.members().iter().all(knows)
        })
    });
}

#[test]
fn nodes_get_new_addresses_one_after_the_other_and_then_all_at_once() {
    let lab = Lab::shared();
    let (mut cluster, pbx, _carrier) = wide(&lab);
    let _phone = registered(&lab, &cluster);
    let before = tables(cluster.member(FOUNDER));
    let commands = Page::read("operate/sites.md").commands("Change IP addresses");
    let [stop, start, status] = &commands[..] else { panic!("{commands:?}") };

    let calls: Vec<String> = NODES.iter().flat_map(|name| answered(&cluster, &pbx, name)).collect();
    for name in NODES {
        cluster.type_at(name, stop, &[]);
        readdress(&lab, &mut cluster, &[name], NEW_HOSTS[0]);
        cluster.type_at(name, start, &[]);
        cluster.wait_formed();
        let output = cluster.type_at(name, status, &[]);
        report(&format!("{name} has moved: {}", output.lines().next().unwrap_or_default()));
    }
    all_know_where_all_are(&cluster);
    assert!(cluster.members().iter().all(|member| tables(member) == before));
    all_is_well(&cluster, &pbx, &calls);

    let calls: Vec<String> = NODES.iter().flat_map(|name| answered(&cluster, &pbx, name)).collect();
    for name in OTHERS {
        cluster.type_at(name, stop, &[]);
    }
    // The last one would wait for them.
    assert!(pbx.hang_up_all(WAIT_TIMEOUT), "each call went on, and ends: {}", cluster.logs());
    cluster.type_at(FOUNDER, stop, &[]);
    readdress(&lab, &mut cluster, &NODES, NEW_HOSTS[1]);
    // `systemctl start` returns before the node has found any other.
    NODES.iter().for_each(|name| cluster.start(name));
    cluster.wait_formed();
    let has_looked = |name: &&str| {
        std::fs::read_to_string(lab.path(&format!("{name}.out"))).is_ok_and(|log| log.contains(ADDRESS_CHANGED_LOG))
    };
    assert!(NODES.iter().any(has_looked), "{}", cluster.logs());
    all_know_where_all_are(&cluster);
    assert!(cluster.members().iter().all(|member| tables(member) == before));
    is_settled(&cluster, &pbx, &calls);
}
