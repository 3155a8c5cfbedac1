//! Machines that come back without their disk, elsewhere, or with other tables.

use crate::lab::{Lab, Node, STEP_TIMEOUT};
use crate::tls::{subjects, with_tls};
use mesh::Options;
use mesh::certs::make;
use raft_store::{MemoryStore, Storage};
use std::net::SocketAddr;

#[tokio::test(start_paused = true)]
async fn a_member_that_has_lost_its_disk_founds_no_second_cluster() {
    let lab = Lab::default();
    let mut nodes = lab.cluster(&["fra", "lon"]).await;
    nodes.remove(0).stop().await;
    // As after installation, with an empty `join`.
    let again = lab.start(lab.options("fra", 1), Storage::Memory).await;
    let error = tokio::time::timeout(STEP_TIMEOUT, again.handle.expelled()).await.expect("expelled").to_string();
    assert!(error.contains("lon-2 of cluster") && error.contains("in `join`"), "{error}");
    assert!(!again.leased());
}

/// The other node calls it every one or two seconds, and has just done so when it starts once more.
#[tokio::test(start_paused = true)]
async fn member_that_lost_its_disk_is_contacted_before_it_founds_a_cluster() {
    let (lab, dir) = (Lab::default(), tempfile::tempdir().expect("a folder"));
    make(dir.path(), &subjects(&["fra-1", "lon-2"])).expect("makes");
    let options = |site, number: u8| {
        let at = SocketAddr::from(([192, 0, 2, number], 7060));
        Options { listen: at, mesh: at.to_string(), ..with_tls(&lab, dir.path(), site, number.into()) }
    };
    let first = lab.start(options("fra", 1), Storage::Memory).await;
    first.entered().await.expect("it founds");
    let joining = Options { join: vec![first.address.clone()], ..options("lon", 2) };
    let other = lab.start(joining, Storage::Memory).await;
    other.entered().await.expect("it joins");
    other.sees("the first", |node| node.handle.peers().iter().any(|peer| peer.is_up() && peer.linked)).await;
    first.stop().await;
    for start in 0..8 {
        let again = lab.start(options("fra", 1), Storage::Memory).await;
        let error = tokio::time::timeout(STEP_TIMEOUT, again.handle.expelled()).await.expect("expelled").to_string();
        assert!(error.contains("empty `data_dir`"), "{error}");
        assert!(again.tables.identity().is_none(), "start {start}: it has founded a cluster");
        again.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_all_changed_address_reconnect_through_their_join_lists() {
    let lab = Lab::default();
    let stores: Vec<MemoryStore> = (0..3).map(|_| MemoryStore::default()).collect();
    let sites = ["fra", "lon", "ams"];
    let options = |number: u16, address: u16, join: &[u16]| {
        let site = sites[usize::from(number) - 1];
        let at = |address: u16| format!("127.0.0.{address}:7060");
        let mut options = Options::new(&format!("{site}-{number}"), site, at(address).parse().expect("an address"));
        (options.seed, options.join) = (u64::from(number), join.iter().map(|address| at(*address)).collect());
        options
    };
    let mut nodes: Vec<Node> = Vec::new();
    for (number, memory) in (1..).zip(&stores) {
        let join: &[u16] = if number == 1 { &[] } else { &[1] };
        let node = lab.start(options(number, number, join), Storage::MemoryStore(memory.clone())).await;
        node.entered().await.expect("it enters");
        nodes.push(node);
    }
    for node in &nodes {
        node.sees("three voters", |node| node.tables.voters().len() == 3).await;
    }
    for node in nodes.drain(..) {
        node.stop().await;
    }
    // Both other nodes list the second in `join`, and its own list is empty.
    for (number, join) in [(1, &[12][..]), (2, &[]), (3, &[12])] {
        let memory = stores[usize::from(number) - 1].clone();
        nodes.push(lab.start(options(number, number + 10, join), Storage::MemoryStore(memory)).await);
    }
    for node in &nodes {
        node.entered().await.expect("it is back");
        node.sees("its lease", Node::leased).await;
        node.sees("where all are now", |node| {
            node.handle.cluster().members().values().all(|member| member.mesh.starts_with("127.0.0.1"))
                && node.handle.cluster().members().values().all(|member| member.mesh.len() == "127.0.0.11:7060".len())
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn diverged_node_serves_no_shard_until_it_has_resynchronised() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    nodes[2].sees("its shards", |node| node.acting() > 300).await;
    let diverged = nodes.iter().find(|node| !node.leads()).expect("one leads");
    let id = diverged.handle.me();
    diverged.tables.renew("a test says so");
    assert!(!diverged.leased() && diverged.acting() == 0);
    diverged.sees("the tables of the others", |node| node.tables.is_whole()).await;
    diverged.sees("its lease and its shards again", |node| node.leased() && node.acting() > 300).await;
    let leader = nodes.iter().find(|node| node.leads()).expect("one leads");
    leader.sees("that it holds the same", |node| node.tables.is_same(&diverged.tables.content()) == Some(true)).await;
    leader.sees("it", |node| node.handle.is_up(id)).await;
}
