//! A fault plan: which nodes or links fail, and when.

mod read;
#[cfg(test)]
mod tests;

use crate::{Error, Node, Topology};
use std::fmt;

/// A fault plan: timed failures and recoveries, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultPlan {
    /// The name of the plan's file.
    pub name: String,
    /// A one-sentence description.
    pub about: String,
    /// The steps, the earliest first.
    pub steps: Vec<FaultStep>,
    /// When the run ends and the cluster must be healthy again, in milliseconds from the start.
    pub ends_ms: u64,
}

/// One timed step of a fault plan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultStep {
    /// Milliseconds from the start of the run.
    pub at_ms: u64,
    /// The step's action.
    pub action: PlannedFault,
}

/// A fault or recovery, with its target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PlannedFault {
    /// The process is killed, as in a machine failure.
    Kill(FaultTarget),
    /// The process is paused (SIGSTOP).
    Stop(FaultTarget),
    /// The process resumes (SIGCONT).
    Continue(FaultTarget),
    /// The node restarts with its existing data.
    Restart(FaultTarget),
    /// The link drops all traffic in both directions.
    Cut(NetworkLink),
    /// The link is restored; `None` restores all links.
    Heal(Option<NetworkLink>),
}

/// The nodes that a step applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FaultTarget {
    /// `node:NAME`
    Node(String),
    /// `site:NAME`
    Site(String),
    /// The Raft leader at that moment.
    Leader,
    /// All nodes.
    All,
    /// The nodes that the plan has killed or paused and not yet brought back.
    Affected,
}

/// All network paths between two nodes, two sites, or a node and a site.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NetworkLink {
    /// One end.
    pub one: FaultTarget,
    /// The other end.
    pub other: FaultTarget,
}

impl FaultPlan {
    /// Parses a plan; `name` is used in error messages.
    ///
    /// # Errors
    /// Returns the first error in the plan.
    pub fn parse(name: &str, text: &str) -> Result<Self, Error> {
        read::plan(name, text)
    }

    /// Checks that every node and site in the plan exists in the topology.
    ///
    /// # Errors
    /// Returns the first unknown node or site.
    pub fn check(&self, topology: &Topology) -> Result<(), Error> {
        let named = self.steps.iter().flat_map(|step| step.action.targets());
        for target in named {
            let known = match target {
                FaultTarget::Node(name) => topology.node(name).is_some(),
                FaultTarget::Site(name) => topology.site(name).next().is_some(),
                FaultTarget::Leader | FaultTarget::All | FaultTarget::Affected => true,
            };
            if !known {
                let what = format!("`{target}` is not in the topology {}", topology.name);
                return Err(Error::clash(&self.name, what, "name one of its nodes or sites"));
            }
        }
        Ok(())
    }
}

impl PlannedFault {
    /// The step's targets.
    #[must_use]
    pub fn targets(&self) -> Vec<&FaultTarget> {
        match self {
            Self::Kill(target) | Self::Stop(target) | Self::Continue(target) | Self::Restart(target) => vec![target],
            Self::Cut(link) | Self::Heal(Some(link)) => vec![&link.one, &link.other],
            Self::Heal(None) => Vec::new(),
        }
    }
}

impl FaultTarget {
    /// Resolves the target to nodes, given the current `leader` and the nodes `affected` by this plan. `Leader` matches
    /// none if there is no leader.
    #[must_use]
    pub fn nodes<'t>(&self, topology: &'t Topology, leader: Option<&str>, affected: &[String]) -> Vec<&'t Node> {
        let meant = |node: &&Node| match self {
            Self::Node(name) => node.name == *name,
            Self::Site(name) => node.site == *name,
            Self::Leader => leader == Some(&*node.name),
            Self::All => true,
            Self::Affected => affected.contains(&node.name),
        };
        topology.nodes.iter().filter(meant).collect()
    }
}

impl NetworkLink {
    /// The distinct node pairs that the link connects.
    #[must_use]
    pub fn pairs<'t>(&self, topology: &'t Topology) -> Vec<(&'t Node, &'t Node)> {
        let [ones, others] = [&self.one, &self.other].map(|end| end.nodes(topology, None, &[]));
        let pairs = ones.iter().flat_map(|one| others.iter().map(move |other| (*one, *other)));
        pairs.filter(|(one, other)| one.name != other.name).collect()
    }
}

impl fmt::Display for FaultTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(name) => write!(f, "node:{name}"),
            Self::Site(name) => write!(f, "site:{name}"),
            Self::Leader => f.write_str("leader"),
            Self::All => f.write_str("all"),
            Self::Affected => f.write_str("affected"),
        }
    }
}

impl fmt::Display for PlannedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(target) => write!(f, "kill {target}"),
            Self::Stop(target) => write!(f, "stop {target}"),
            Self::Continue(target) => write!(f, "continue {target}"),
            Self::Restart(target) => write!(f, "restart {target}"),
            Self::Cut(NetworkLink { one, other }) => write!(f, "cut {one} from {other}"),
            Self::Heal(Some(NetworkLink { one, other })) => write!(f, "heal {one} and {other}"),
            Self::Heal(None) => f.write_str("heal all"),
        }
    }
}
