//! Founding, joining, restarting and rejected joins. Tests with data on disk use real time, because a paused runtime's
//! clock would run ahead of the disk.

use crate::lab::{Lab, Node, folder};
use mesh::Options;
use placement::ClusterChange;
use raft_store::Storage;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn a_node_alone_founds_a_cluster_and_owns_everything() {
    let lab = Lab::default();
    let node = lab.start(lab.options("fra", 1), Storage::Memory).await;
    node.entered().await.expect("enters");
    assert_eq!((node.handle.me(), node.handle.incarnation()), (1, 1));
    node.sees("all shards as its own", |node| node.acting() == 1024).await;
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_join_by_any_member() {
    let lab = Lab::default();
    let mut nodes = lab.cluster(&["fra", "lon"]).await;
    // Only the second node is named, which does not lead.
    let mut options = lab.options("ams", 3);
    options.join = vec![nodes[1].address.clone()];
    assert!(nodes[0].leads());
    let third = lab.start(options, Storage::Memory).await;
    third.entered().await.expect("enters");
    assert_eq!((third.handle.me(), third.handle.incarnation()), (3, 1));
    nodes.push(third);
    for node in &nodes {
        node.sees("two others", |node| node.handle.peers().iter().filter(|peer| peer.is_up()).count() == 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_waits_for_its_configured_members() {
    let lab = Lab::default();
    let mut options = lab.options("lon", 2);
    options.join = vec!["127.0.0.1:7060".to_owned()];
    let early = lab.start(options, Storage::Memory).await;
    let first = lab.start(lab.options("fra", 1), Storage::Memory).await;
    first.entered().await.expect("founds");
    early.entered().await.expect("joins as soon as there is somebody");
    assert_eq!(early.handle.cluster().id, first.handle.cluster().id);
}

async fn refused(lab: &Lab, options: Options) -> String {
    let node = lab.start(options, Storage::Memory).await;
    let error = node.entered().await.expect_err("refused").to_string();
    node.stop().await;
    error
}

#[tokio::test(start_paused = true)]
async fn a_reused_name_is_refused_with_the_reason() {
    let lab = Lab::default();
    let nodes = lab.cluster(&["fra", "lon"]).await;
    let mut options = lab.options("lon", 9);
    options.name = "lon-2".to_owned();
    options.join = vec![nodes[0].address.clone()];
    let error = refused(&lab, options).await;
    assert!(error.contains("the name lon-2 belongs to another node of this cluster"), "{error}");
    assert_eq!(nodes[0].handle.cluster().members().len(), 2);
}

/// Starts a node without tables, under this name, in place of the first of two. Returns why it exits, if it does.
async fn founded_in_the_place_of_a_member(name: &str) -> Option<String> {
    let lab = Lab::default();
    let mut nodes = lab.cluster(&["fra", "lon"]).await;
    nodes.remove(0).stop().await;
    let options = Options { name: name.to_owned(), ..lab.options("fra", 1) };
    let founder = lab.start(options, Storage::Memory).await;
    // The other node has no lease any more, so it looks around every two seconds.
    let ended = tokio::time::timeout(Duration::from_secs(20), founder.handle.expelled()).await;
    ended.ok().map(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn founder_stops_only_if_an_existing_cluster_has_a_member_of_its_name() {
    let why = founded_in_the_place_of_a_member("fra-1").await.expect("it is called as a member");
    assert!(why.contains("treats it as a member"), "{why}");
    assert_eq!(founded_in_the_place_of_a_member("new-1").await, None);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_lost_its_disk_comes_back_under_its_name() {
    let lab = Lab::default();
    let mut nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    for (lost, site) in [(2, "ams"), (0, "fra")] {
        let number = u16::try_from(lost).expect("small") + 1;
        let gone = nodes.remove(lost);
        let former = gone.handle.me();
        gone.stop().await;
        let mut options = lab.options(site, number);
        (options.join, options.seed) =
            (nodes.iter().map(|node| node.address.clone()).collect(), 90 + u64::from(number));
        let back = lab.start(options, Storage::Memory).await;
        back.entered().await.expect("is taken in");
        assert!(back.handle.me() > 3, "it is another member");
        let sends = |node: &Node| node.leads() && node.tables.learners().contains(&former);
        assert!(!nodes.iter().any(sends), "what is sent to the former one would reach this one");
        back.sees("its lease", Node::leased).await;
        back.sees("shards of its own", |node| node.acting() > 300).await;
        nodes.insert(lost, back);
        for node in &nodes {
            node.sees("two others", |node| {
                node.handle.cluster().members().len() == 3
                    && node.handle.peers().iter().filter(|peer| peer.is_up()).count() == 2
            })
            .await;
            node.sees("three voters", |node| node.tables.voters().len() == 3).await;
        }
    }
}

#[tokio::test]
async fn a_folder_of_another_node_is_refused() {
    let (lab, dir) = (Lab::default(), tempfile::tempdir().expect("a folder"));
    let node = lab.start(lab.options("fra", 1), folder(&dir, "data")).await;
    node.entered().await.expect("founds");
    node.stop().await;
    let node = lab.start(lab.options("lon", 1), folder(&dir, "data")).await;
    let error = node.entered().await.expect_err("refused").to_string();
    assert!(error.contains("belongs to node fra-1, not to lon-1"), "{error}");
}

#[tokio::test]
async fn a_node_that_starts_again_has_a_new_incarnation_and_needs_no_address() {
    let (lab, dir) = (Lab::default(), tempfile::tempdir().expect("a folder"));
    let first = lab.start(lab.options("fra", 1), Storage::Memory).await;
    first.entered().await.expect("founds");
    let mut options = lab.options("lon", 2);
    options.join = vec![first.address.clone()];
    let second = lab.start(options, folder(&dir, "data")).await;
    second.entered().await.expect("joins");
    second.sees("its lease", Node::leased).await;
    second.stop().await;
    let second = lab.start(lab.options("lon", 2), folder(&dir, "data")).await;
    second.entered().await.expect("starts again");
    assert_eq!((second.handle.me(), second.handle.incarnation()), (2, 2));
    second.sees("its lease", Node::leased).await;
    first
        .sees("the new life", |node| node.handle.peers().iter().any(|peer| peer.incarnation == 2 && peer.is_up()))
        .await;
}

#[tokio::test]
async fn a_removed_node_is_notified_and_does_not_come_back() {
    let (lab, dir) = (Lab::default(), tempfile::tempdir().expect("a folder"));
    let nodes = lab.cluster(&["fra", "lon", "ams"]).await;
    let mut options = lab.options("par", 4);
    options.join = vec![nodes[0].address.clone()];
    options.witness = true;
    let leaving = lab.start(options, folder(&dir, "data")).await;
    leaving.entered().await.expect("joins");
    let node = leaving.handle.me();
    nodes[0].tables.change_cluster(ClusterChange::Remove(node)).await.expect("removes");
    let received =
        tokio::time::timeout(crate::lab::STEP_TIMEOUT, leaving.handle.expelled()).await.expect("expelled").to_string();
    assert!(received.contains("removed"), "{received}");
    leaving.stop().await;
    let again = lab.start(lab.options("par", 4), folder(&dir, "data")).await;
    let error = again.entered().await.expect_err("refused").to_string();
    assert!(error.contains("may have been removed"), "{error}");
}
