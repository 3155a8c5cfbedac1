//! Two nodes of which only one votes, and that one goes.

use crate::lab::{Lab, Node};
use mesh::QuorumRescueError;
use placement::{ClusterChange, SHARD_COUNT};
use raft_store::{MemoryStore, Storage};

/// It decides alone and acts for everything.
async fn goes_on(node: &Node) {
    node.sees("that it leads", Node::leads).await;
    node.sees("that it acts for everything", |node| node.leased() && node.acting() == usize::from(SHARD_COUNT)).await;
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_is_removed_and_the_other_goes_on() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    assert!(nodes[1].tables.voters().iter().eq([&1]));
    nodes[1].tables.change_cluster(ClusterChange::Drain { node: 1, draining: true }).await.expect("it drains");
    nodes[1].sees("that the first is empty", |node| node.owned(1) == 0).await;
    assert!(nodes[1].handle.give_vote_on(1).await.expect("it is given"));
    nodes[1].tables.change_cluster(ClusterChange::Remove(1)).await.expect("it is removed");
    goes_on(&nodes[1]).await;
    let received = tokio::time::timeout(crate::lab::STEP_TIMEOUT, nodes[0].handle.expelled()).await.expect("expelled");
    assert!(received.to_string().contains("removed"), "{received}");
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_stops_in_order_and_the_other_goes_on() {
    let (lab, memory) = (Lab::default(), MemoryStore::default());
    let first = lab.start(lab.options("fra", 1), Storage::MemoryStore(memory.clone())).await;
    first.entered().await.expect("it founds");
    let mut options = lab.options("lon", 2);
    options.join = vec![first.address.clone()];
    let second = lab.start(options, Storage::Memory).await;
    second.entered().await.expect("it joins");
    second.sees("its lease", Node::leased).await;
    first.sees("the other", |node| node.handle.is_up(2)).await;
    first.handle.retire().await;
    first.stop().await;
    goes_on(&second).await;
    let first = lab.start(lab.options("fra", 1), Storage::MemoryStore(memory)).await;
    first.entered().await.expect("it starts again");
    first.sees("its lease", Node::leased).await;
    assert!(first.tables.voters().iter().eq([&2]), "one of two votes");
}

#[tokio::test(start_paused = true)]
async fn a_vote_that_no_node_can_take_stays() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    nodes[1].socket.close();
    nodes[0].sees("that the other is silent", |node| !node.handle.is_up(2)).await;
    assert!(!nodes[0].handle.give_vote_on(1).await.expect("it is looked at"));
    assert!(nodes[0].tables.voters().iter().eq([&1]));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_quorum_continues_alone_on_request() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    let left = &nodes[2];
    left.sees("three voters", |node| node.tables.voters().len() == 3).await;
    let both = ["fra-1", "lon-2"].map(str::to_owned);
    assert_eq!(left.handle.rescue(&both).await, Err(QuorumRescueError::Needless));
    nodes[0].socket.close();
    nodes[1].socket.close();
    left.sees("that it is alone", |node| !node.leased() && !node.handle.is_up(1) && !node.handle.is_up(2)).await;
    let error = left.handle.rescue(&both[..1]).await.expect_err("one is not named").to_string();
    assert!(error.ends_with("fra-1 lon-2"), "{error}");
    left.handle.rescue(&both).await.expect("it may");
    goes_on(left).await;
    left.tables.change_cluster(ClusterChange::Remove(1)).await.expect("it is removed");
    // Those that were held to be lost come back: they are another cluster, and this one is none of theirs.
    nodes[0].socket.open();
    nodes[1].socket.open();
    nodes[0].sees("that the third is fenced", |node| node.owned(3) == 0 && node.leased()).await;
    assert_ne!(nodes[0].handle.cluster().id, left.handle.cluster().id);
    goes_on(left).await;
}
