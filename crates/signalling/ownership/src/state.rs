//! What a node has of a call, and what that allows it to do.

use crate::input::Lease;

crate::enumerated! {
    /// One node's relation to one call. The *former node* is the one that had the call before it was fenced or drained.
    pub enum State {
        /// The node runs the call.
        Owner,
        /// The node runs the call. Its drain has found a party that does not respond, and keeps probing it.
        Kept,
        /// The node runs the call. It came back after a handover, so the drain does not try again.
        Pinned,
        /// The call has ended and its CDR is closed. It only answers retransmissions.
        Finished,
        /// The node runs the call, but was fenced, so another node may have taken the call over.
        InDoubt,
        /// The node is moving the parties here, while the former node may still serve them.
        Tentative,
        /// The same, after this node was fenced too.
        TentativeInDoubt,

        /// The draining node has offered the call to another, and waits for the reply.
        Leaving,
        /// The same, after a party has hung up here.
        LeavingEnded,
        /// The other node has accepted the call. This one keeps the relay and the CDR until both parties have moved.
        HandedOver,
        /// The call is another node's. This one relays media for a few more seconds.
        Left,

        /// The node stores the primary replica of another node's call.
        Standby,
        /// The node stores the secondary replica.
        SecondStandby,
        /// The node has offered the replica to a successor, and waits for the reply.
        Offered,
        /// A reply was lost, so that successor may have the call, and no other may be chosen.
        OfferInDoubt,

        /// The takeover of an answered call is postponed until its parties respond to this node.
        Searching,
        /// They have responded, and are being asked whether they still have the call.
        Asking,
        /// One has it. The takeover waits only for this node's lease.
        Due,
        /// A party did not follow, so the call was given back to its former node.
        GivenBack,
        /// The search is over. The call waits for its former node, which alone knows how long it has lasted.
        Waiting,
        /// All parties have left. The CDR waits for the former node.
        PartiesGone,
        /// Like [`Self::Searching`], for a call that is still being set up.
        SetupSearching,
        /// The caller is being asked whether the former node has gone on with the setup.
        SetupAsking,
        /// It has not. The takeover waits only for this node's lease.
        SetupDue,
        /// The former node has gone on with the setup, or may have.
        SetupOutdated,

        /// The node has dropped the call, and stores the BYEs for parties that the new owner does not connect.
        Ceded,
        /// The node has restarted, and has found the call's dialogs on its disk.
        Crashed,
        /// The node has nothing of the call.
        Absent,
    }
}

/// What a call may send and write on this node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Permission {
    /// Everything. Only now may the call's CDR be finalised.
    Free,
    /// It forwards the parties' requests, which a party that had moved would not send here. It originates no in-dialog
    /// request except OPTIONS, and holds its CDR back.
    Restricted,
    /// Nothing for now. A BYE is still read, so that the billed time ends.
    Mute,
    /// Nothing, ever again.
    Gone,
}

impl State {
    /// What the call may do under this `lease`.
    #[must_use]
    pub const fn permission(self, lease: Lease) -> Permission {
        match self {
            Self::Owner | Self::Kept | Self::Pinned | Self::Finished | Self::Tentative => match lease {
                Lease::Held => Permission::Free,
                Lease::Lost => Permission::Restricted,
                Lease::Stalled => Permission::Mute,
            },
            Self::InDoubt | Self::TentativeInDoubt => match lease {
                Lease::Held | Lease::Lost => Permission::Restricted,
                Lease::Stalled => Permission::Mute,
            },
            Self::LeavingEnded => Permission::Restricted,
            Self::Leaving | Self::HandedOver | Self::Left => Permission::Mute,
            Self::Standby
            | Self::SecondStandby
            | Self::Offered
            | Self::OfferInDoubt
            | Self::Searching
            | Self::Asking
            | Self::Due
            | Self::GivenBack
            | Self::Waiting
            | Self::PartiesGone
            | Self::SetupSearching
            | Self::SetupAsking
            | Self::SetupDue
            | Self::SetupOutdated
            | Self::Ceded
            | Self::Crashed
            | Self::Absent => Permission::Gone,
        }
    }

    /// Whether this node counts the call's running cost against its payers.
    #[must_use]
    pub const fn bills(self) -> bool {
        matches!(self, Self::Owner | Self::Kept | Self::Pinned | Self::Tentative | Self::Leaving | Self::LeavingEnded)
    }

    /// Whether the call's SIP messages and commands belong to another node, although this one still relays its media.
    #[must_use]
    pub const fn has_left(self) -> bool {
        matches!(self, Self::HandedOver | Self::Left)
    }

    /// Whether a drain has offered the call to another node, or given it away.
    #[must_use]
    pub const fn is_departing(self) -> bool {
        matches!(self, Self::Leaving | Self::LeavingEnded | Self::HandedOver | Self::Left)
    }

    /// Whether a drain has found that it cannot move the call.
    #[must_use]
    pub const fn is_unmovable(self) -> bool {
        matches!(self, Self::Kept | Self::Pinned)
    }

    /// Whether the node was fenced since it last knew that the call was its own.
    #[must_use]
    pub const fn is_in_doubt(self) -> bool {
        matches!(self, Self::InDoubt | Self::TentativeInDoubt)
    }

    /// Whether the node has the call, and must ask the others whether it may keep it.
    #[must_use]
    pub const fn needs_location(self) -> bool {
        self.is_in_doubt() || matches!(self, Self::HandedOver)
    }

    /// Whether the node has begun a takeover that it may still give back.
    #[must_use]
    pub const fn is_tentative(self) -> bool {
        matches!(self, Self::Tentative | Self::TentativeInDoubt)
    }

    /// Whether the node has accepted the call's checkpoint, and has not started the call.
    #[must_use]
    pub const fn is_postponed(self) -> bool {
        self.is_postponed_setup()
            || matches!(
                self,
                Self::Searching | Self::Asking | Self::Due | Self::GivenBack | Self::Waiting | Self::PartiesGone
            )
    }

    /// Whether the call is postponed and was not answered.
    #[must_use]
    pub const fn is_postponed_setup(self) -> bool {
        matches!(self, Self::SetupSearching | Self::SetupAsking | Self::SetupDue | Self::SetupOutdated)
    }
}
