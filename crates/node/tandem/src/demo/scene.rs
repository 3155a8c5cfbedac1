//! One frame of the demo's live view, assembled from each node's report about itself.

use api::{Cluster, Member, Trunk};
use load::ProgressSnapshot;
use std::time::Duration;

/// One node's responses; empty while it does not respond.
#[derive(Clone, Debug, Default)]
pub(super) struct DemoNodeResponses {
    /// The cluster as the node sees it.
    pub cluster: Option<Cluster>,
    /// The trunks as the node reports them.
    pub trunks: Vec<Trunk>,
}

/// One frame of the demo's live view.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct DemoViewFrame {
    /// Time since the first call.
    pub elapsed: Duration,
    /// The sites, in the order of the topology.
    pub sites: Vec<DemoSiteStatus>,
    /// The trunks over the whole cluster, by name.
    pub trunks: Vec<DemoTrunkUsage>,
    /// The Raft leader, according to most nodes.
    pub leader: Option<String>,
    /// The highest Raft term that any node reports.
    pub term: u64,
    /// The revision of the tables.
    pub revision: u64,
    /// The progress of the demo's regular calls.
    pub usual: ProgressSnapshot,
    /// The progress of the burst of calls to the trunk with a low channel limit, once started.
    pub burst: Option<ProgressSnapshot>,
    /// The site failure, once it has happened.
    pub death: Option<DemoSiteFailure>,
}

/// A simulated site failure.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DemoSiteFailure {
    /// The name of the node that was killed.
    pub node: String,
    /// The number of calls that the node carried when it was killed.
    pub calls: u64,
    /// The time from the demo's first call to the simulated site failure.
    pub at: Duration,
}

/// A node and its site.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DemoSiteStatus {
    /// The site's name.
    pub site: String,
    /// The node's name.
    pub node: String,
    /// The node's state: `up`, `draining`, `down` or `fenced`; `silent` if unknown.
    pub state: String,
    /// The node's Raft role: `leader`, `voter`, `learner` or `witness`.
    pub role: String,
    /// Calls with audio, excluding those that only linger for retransmissions.
    pub calls: u64,
    /// The number of call legs with audio on the node's relay.
    pub legs: u64,
    /// Number of shards that the node owns.
    pub shards: u16,
    /// The remaining time of the node's lease, which entitles it to handle calls, in milliseconds.
    pub lease_ms: Option<u64>,
}

/// A trunk's channel usage across the cluster, as one line of the demo's view.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DemoTrunkUsage {
    /// The trunk's name.
    pub name: String,
    /// Channels in use.
    pub used: u64,
    /// The trunk's channel limit.
    pub limit: Option<u64>,
    /// Channels in use by node.
    pub by_node: Vec<(String, u64)>,
}

impl DemoViewFrame {
    /// Builds a frame from the nodes' responses, which are in the order of `names` (site and node).
    pub(super) fn of(
        names: &[(String, String)],
        answers: &[DemoNodeResponses],
        elapsed: Duration,
        usual: ProgressSnapshot,
        burst: Option<ProgressSnapshot>,
        death: Option<DemoSiteFailure>,
    ) -> Self {
        let clusters: Vec<&Cluster> = answers.iter().filter_map(|answer| answer.cluster.as_ref()).collect();
        Self {
            elapsed,
            sites: names.iter().map(|(site, node)| of_site(site, node, &clusters)).collect(),
            trunks: of_trunks(names, answers),
            leader: most(clusters.iter().filter_map(|cluster| cluster.leader.as_deref())),
            term: clusters.iter().map(|cluster| cluster.term).max().unwrap_or(0),
            revision: clusters.iter().map(|cluster| cluster.revision).max().unwrap_or(0),
            usual,
            burst,
            death,
        }
    }
}

/// Builds a site's status from its node's own report if that node responds, otherwise from another node's.
fn of_site(site: &str, node: &str, clusters: &[&Cluster]) -> DemoSiteStatus {
    let member = |cluster: &&&Cluster| cluster.nodes.iter().any(|member| member.name == node);
    let own = clusters.iter().find(|cluster| cluster.me == node);
    let from = own.or_else(|| clusters.iter().find(member));
    let named = (site.to_owned(), node.to_owned());
    let Some(Member { state, role, shards_owned, lease_remaining_ms, calls, relay_sessions, .. }) =
        from.and_then(|cluster| cluster.nodes.iter().find(|member| member.name == node))
    else {
        return DemoSiteStatus {
            site: named.0,
            node: named.1,
            state: "silent".to_owned(),
            ..DemoSiteStatus::default()
        };
    };
    DemoSiteStatus {
        site: named.0,
        node: named.1,
        state: state.clone(),
        role: role.clone(),
        calls: relay_sessions.or(*calls).unwrap_or(0),
        legs: relay_sessions.unwrap_or(0) * 2,
        shards: *shards_owned,
        lease_ms: *lease_remaining_ms,
    }
}

/// Builds each trunk's channel usage by summing what each node reports about itself, so that nothing is counted twice.
fn of_trunks(names: &[(String, String)], answers: &[DemoNodeResponses]) -> Vec<DemoTrunkUsage> {
    let mut lines: Vec<DemoTrunkUsage> = Vec::new();
    for ((_, node), answer) in names.iter().zip(answers) {
        for trunk in &answer.trunks {
            let used = trunk.nodes.iter().find(|share| share.node == *node).map_or(0, |share| share.channels_used);
            let at = lines.iter().position(|line| line.name == trunk.name).unwrap_or_else(|| {
                lines.push(DemoTrunkUsage { name: trunk.name.clone(), ..DemoTrunkUsage::default() });
                lines.len() - 1
            });
            let line = &mut lines[at];
            line.used += u64::from(used);
            line.limit = trunk.channels_limit.map(u64::from);
            line.by_node.push((node.clone(), u64::from(used)));
        }
    }
    lines.sort_by(|one, other| one.name.cmp(&other.name));
    lines
}

fn most<'a>(words: impl Iterator<Item = &'a str>) -> Option<String> {
    let words: Vec<&str> = words.collect();
    let count = |word: &str| words.iter().filter(|other| **other == word).count();
    words.iter().max_by_key(|word| count(word)).map(|word| (*word).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::Share;

    fn names() -> Vec<(String, String)> {
        ["fra", "lon", "ams"].map(|site| (site.to_owned(), format!("{site}-1"))).to_vec()
    }

    fn cluster(me: &str, calls: &[(&str, u64)]) -> Cluster {
        let member = |(name, calls): &(&str, u64)| Member {
            name: (*name).to_owned(),
            state: "up".to_owned(),
            calls: Some(*calls),
            relay_sessions: Some(*calls),
            ..Member::default()
        };
        let nodes = calls.iter().map(member).collect();
        Cluster { me: me.to_owned(), leader: Some("fra-1".to_owned()), nodes, ..Cluster::default() }
    }

    fn trunk(name: &str, used: &[(&str, u32)]) -> Trunk {
        let share =
            |(node, used): &(&str, u32)| Share { node: (*node).to_owned(), channels_used: *used, ..Share::default() };
        Trunk {
            name: name.to_owned(),
            channels_limit: Some(10),
            nodes: used.iter().map(share).collect(),
            ..Trunk::default()
        }
    }

    #[test]
    fn node_status_comes_from_the_node_itself_or_from_its_peers_if_it_is_silent() {
        let fra = cluster("fra-1", &[("fra-1", 5), ("lon-1", 9), ("ams-1", 2)]);
        let lon = cluster("lon-1", &[("fra-1", 0), ("lon-1", 7)]);
        let answers = [Some(fra), Some(lon), None].map(|cluster| DemoNodeResponses { cluster, trunks: vec![] });
        let scene = DemoViewFrame::of(&names(), &answers, Duration::ZERO, ProgressSnapshot::default(), None, None);
        let seen: Vec<_> = scene.sites.iter().map(|site| (&*site.node, &*site.state, site.calls, site.legs)).collect();
        assert_eq!(seen, [("fra-1", "up", 5, 10), ("lon-1", "up", 7, 14), ("ams-1", "up", 2, 4)]);
        assert_eq!(scene.leader.as_deref(), Some("fra-1"));
        let nothing = DemoViewFrame::of(&names(), &[], Duration::ZERO, ProgressSnapshot::default(), None, None);
        assert!(nothing.sites.iter().all(|site| site.state == "silent"));
    }

    #[test]
    fn channels_are_summed_over_the_nodes_however_much_each_knows() {
        let all = [("fra-1", 4), ("lon-1", 3), ("ams-1", 3)];
        let answer = |trunks| DemoNodeResponses { cluster: None, trunks };
        let answers = [
            answer(vec![trunk("beta", &all), trunk("alpha", &[("fra-1", 1)])]),
            answer(vec![trunk("beta", &all)]),
            answer(vec![trunk("beta", &all)]),
        ];
        let scene = DemoViewFrame::of(&names(), &answers, Duration::ZERO, ProgressSnapshot::default(), None, None);
        let lines: Vec<_> = scene.trunks.iter().map(|line| (&*line.name, line.used, line.limit)).collect();
        assert_eq!(lines, [("alpha", 1, Some(10)), ("beta", 10, Some(10))]);
        assert_eq!(scene.trunks[1].by_node[2], ("ams-1".to_owned(), 3));
    }
}
