//! Detects when nodes have formed a cluster.

use crate::HANG_TIMEOUT;
use serde_json::Value;
use std::time::{Duration, Instant};

const SHARD_COUNT: u64 = placement::SHARD_COUNT as u64;
/// The polling interval. Each status request makes a node query all others, and shards move only every 200 ms.
const FORMATION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node that the cluster should have.
#[derive(Clone, Copy, Debug)]
pub struct ExpectedNode<'a> {
    /// The node name.
    pub name: &'a str,
    /// Whether the node only votes, and so owns no shards.
    pub is_witness: bool,
}

impl<'a> From<&'a crate::Node> for ExpectedNode<'a> {
    fn from(node: &'a crate::Node) -> Self {
        Self { name: &node.name, is_witness: node.witness }
    }
}

/// The first unmet condition of a formed cluster, if any: every node sees exactly these nodes, all up and with even
/// shares of the shards (±10 %), a quorum, and the same cluster ID.
///
/// `status` returns [`Api::cluster`](crate::ApiClient::cluster) of the node at an index.
pub fn missing(expected: &[ExpectedNode<'_>], status: impl Fn(usize) -> Option<Value>) -> Option<String> {
    let owners = || expected.iter().filter(|node| !node.is_witness);
    let shares = owners().count() as u64;
    let mut id = None;
    for (index, ExpectedNode { name, .. }) in expected.iter().enumerate() {
        let Some(cluster) = status(index) else { return Some(format!("{name} does not respond")) };
        let nodes = cluster["nodes"].as_array().map_or(&[][..], Vec::as_slice);
        let up = nodes.iter().filter(|node| node["state"] == "up").count();
        if up != expected.len() || up != nodes.len() {
            return Some(format!("{name} sees {up} of {} nodes up", nodes.len().max(expected.len())));
        }
        if cluster["quorum"] != true {
            return Some(format!("{name} has no quorum"));
        }
        if *id.get_or_insert_with(|| cluster["id"].clone()) != cluster["id"] {
            return Some(format!("{name} is in another cluster"));
        }
        for owner in owners() {
            let row = nodes.iter().find(|node| node["name"] == owner.name);
            let owned = row.and_then(|node| node["shards_owned"].as_u64()).unwrap_or(0);
            if (owned * shares).abs_diff(SHARD_COUNT) * 10 > SHARD_COUNT {
                return Some(format!(
                    "{name} sees {} with {owned} shards instead of {}",
                    owner.name,
                    SHARD_COUNT / shares
                ));
            }
        }
    }
    None
}

/// Polls until `missing` returns no unmet condition.
///
/// # Errors
/// Returns the condition that is still unmet after [`HANG_TIMEOUT`].
pub fn wait(mut missing: impl FnMut() -> Option<String>) -> Result<(), String> {
    let began = Instant::now();
    while let Some(condition) = missing() {
        if began.elapsed() > HANG_TIMEOUT {
            return Err(condition);
        }
        std::thread::sleep(FORMATION_POLL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cluster_is_formed_when_every_node_reports_it() {
        let expected = ["fra", "lon", "ams"].map(|name| ExpectedNode { name, is_witness: name == "ams" });
        let row = |name: &str, shards: u16| json!({ "name": name, "state": "up", "shards_owned": shards });
        let formed = json!({ "id": "one", "quorum": true, "nodes": [row("fra", 512), row("lon", 512), row("ams", 0)] });
        assert_eq!(missing(&expected, |_| Some(formed.clone())), None);
        assert_eq!(missing(&expected, |_| None).unwrap(), "fra does not respond");
        for (pointer, value, condition) in [
            ("/quorum", json!(false), "lon has no quorum"),
            ("/id", json!("two"), "lon is in another cluster"),
            ("/nodes/2/state", json!("down"), "lon sees 2 of 3 nodes up"),
            ("/nodes", json!([row("lon", 512)]), "lon sees 1 of 3 nodes up"),
            ("/nodes/0/shards_owned", json!(600), "lon sees fra with 600 shards instead of 512"),
        ] {
            let mut statuses = vec![formed.clone(); 3];
            *statuses[1].pointer_mut(pointer).unwrap() = value;
            assert_eq!(missing(&expected, |index| statuses.get(index).cloned()).unwrap(), condition);
        }
    }
}
