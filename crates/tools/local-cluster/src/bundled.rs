//! The files of `cluster/`, embedded at build time so that the demo needs only the binary.

use crate::{Error, FaultPlan, Topology};

/// Path and text of the files of `cluster/three-sites`.
pub const THREE_SITES_TOPOLOGY_FILES: [(&str, &str); 4] = [
    ("nodes/fra-1.toml", include_str!("../../../../cluster/three-sites/nodes/fra-1.toml")),
    ("nodes/lon-1.toml", include_str!("../../../../cluster/three-sites/nodes/lon-1.toml")),
    ("nodes/ams-1.toml", include_str!("../../../../cluster/three-sites/nodes/ams-1.toml")),
    ("tables.toml", include_str!("../../../../cluster/three-sites/tables.toml")),
];

/// Name and text of the plans of `cluster/faults`.
pub const FAULT_PLANS: [(&str, &str); 9] = [
    ("cut-one-link", include_str!("../../../../cluster/faults/cut-one-link.toml")),
    ("isolate-one-site", include_str!("../../../../cluster/faults/isolate-one-site.toml")),
    ("kill-leader", include_str!("../../../../cluster/faults/kill-leader.toml")),
    ("kill-one-node", include_str!("../../../../cluster/faults/kill-one-node.toml")),
    ("kill-quorum", include_str!("../../../../cluster/faults/kill-quorum.toml")),
    ("pause-leader", include_str!("../../../../cluster/faults/pause-leader.toml")),
    ("pause-ten-seconds", include_str!("../../../../cluster/faults/pause-ten-seconds.toml")),
    ("restart-all", include_str!("../../../../cluster/faults/restart-all.toml")),
    ("rolling-restart", include_str!("../../../../cluster/faults/rolling-restart.toml")),
];

/// The bundled topology with three sites.
///
/// # Errors
/// Panics if a bundled file is invalid, which the tests rule out.
pub fn three_sites() -> Result<Topology, Error> {
    Topology::parse("three-sites", &THREE_SITES_TOPOLOGY_FILES)
}

/// The bundled fault plan of this name, if there is one.
///
/// # Errors
/// As [`three_sites`].
pub fn fault(name: &str) -> Result<Option<FaultPlan>, Error> {
    let found = FAULT_PLANS.iter().find(|(known, _)| *known == name);
    found.map(|(name, text)| FaultPlan::parse(name, text)).transpose()
}
