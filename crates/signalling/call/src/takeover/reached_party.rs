//! Where the parties of a restored call have responded.

use sip::Flow;

/// A party of a restored call that has responded to this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReachedParty {
    /// Its flow on the call's previous node.
    pub former: Flow,
    /// The flow over which it has responded, or registered since.
    pub current: Flow,
}

impl ReachedParty {
    /// The current flow of the party that had the flow `former`, if it is among those `reached`.
    #[must_use]
    pub fn find_flow(reached: &[Self], former: Flow) -> Option<Flow> {
        reached.iter().find(|party| party.former == former).map(|party| party.current)
    }
}
