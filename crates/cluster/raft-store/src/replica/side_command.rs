//! Changes of the state that is stored next to the tables, such as balances and the mail queue.

use super::{Replica, ReplicaState};
use crate::Error;
use crate::command::ChangeEntry;
use crate::outcome::Outcome;
use crate::store::Batch;
use placement::Cluster;

/// A change with a log entry of its own, outside the revision history.
pub(crate) trait SideCommand {
    /// Fails while a member runs a release that would ignore the change.
    fn check_members(&self, cluster: &Cluster) -> Result<(), Error>;

    /// Applies the change, identically on every node, and adds its writes to the batch.
    fn apply_to(&self, replica: &Replica, state: &mut ReplicaState, batch: &mut Batch) -> Result<Outcome, Error>;

    /// Whether the readers of balances must be woken once it is written.
    fn changes_balances(&self) -> bool {
        false
    }

    /// Whether the routing view's blocks must be published again.
    fn changes_blocks(&self) -> bool {
        false
    }
}

impl ChangeEntry {
    /// `None` for revisions of the tables.
    pub(crate) fn side_command(&self) -> Option<&dyn SideCommand> {
        fn erased(change: Option<&impl SideCommand>) -> Option<&dyn SideCommand> {
            Some(change?)
        }
        let Self {
            base: _,
            revisions: _,
            money,
            tokens,
            fraud,
            logins,
            messaging,
            voicemail,
            mail,
            availability,
            receipts,
        } = self;
        let all = [
            erased(money.as_deref()),
            erased(tokens.as_deref()),
            erased(fraud.as_deref()),
            erased(logins.as_deref()),
            erased(messaging.as_deref()),
            erased(voicemail.as_deref()),
            erased(mail.as_deref()),
            erased(availability.as_deref()),
            erased(receipts.as_deref()),
        ];
        all.into_iter().flatten().next()
    }
}
