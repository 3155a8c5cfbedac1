//! The events that can change a call's [`State`](crate::State).

crate::enumerated! {
    /// This node's lease, which accompanies every [`Input`].
    pub enum Lease {
        /// The node has its lease, or needs none because the call was never replicated.
        Held,
        /// The lease has expired, so the node may have been fenced.
        Lost,
        /// The process has just woken from a stall, and cannot tell yet what it has missed.
        Stalled,
    }
}

crate::enumerated! {
    /// Something that a node has learned about a call. An input that describes a lasting condition is repeated while it
    /// holds.
    pub enum Input {
        /// This node has rejoined the cluster, so it had been fenced.
        Fenced,
        /// This node has had no lease for so long that it continues alone.
        Isolated,
        /// This node has its lease.
        Leased,
        /// This node has started, and its previous process had the call.
        Restarted,

        /// The call's node has sent its checkpoint.
        Replicated,
        /// The same, for the secondary replica.
        ReplicatedSecond,
        /// The call's node has asked for the replica to be deleted.
        Released,
        /// The primary replica is lost or overdue.
        PrimaryLost,
        /// The call's node was fenced or has restarted, and no other node can have taken the call over.
        OwnerLost,
        /// The same, but other nodes have owned the call's shard since.
        ShardMovedOn,
        /// The node that was offered the call has accepted it.
        OfferAccepted,
        /// It has refused the call.
        OfferRefused,
        /// It has not replied.
        OfferUnanswered,
        /// It was fenced.
        SuccessorFenced,

        /// A standby or a draining node offers the call to this node.
        OfferReceived,
        /// The same, with a checkpoint that this node wrote before it was fenced.
        OwnCheckpointReceived,
        /// The offered call needs no search, and its former node is known to be unable to serve it.
        ClaimFinal,
        /// The offered call needs no search, and its former node may still serve it.
        ClaimTentative,
        /// The offered call has parties that this node may not reach.
        ClaimPostponed,
        /// The offered call is being set up, and its former node may still be running.
        ClaimSetup,
        /// The same, but too old to be routed again.
        ClaimOutdatedSetup,
        /// The offered call was being set up on a node that is gone, and is too old to be routed again.
        ClaimLostSetup,
        /// The offered call had ended before its node failed.
        ClaimStale,

        /// Every party has responded to this node.
        PartiesFound,
        /// A party has not responded to the draining node.
        PartyMissing,
        /// A party has not said that it has left. In a setup: the caller has no dialog that the checkpoint lacks.
        PartiesPresent,
        /// Every party has said that it has left. In a setup: the former node has gone on with it.
        PartiesLeft,
        /// A party has sent its BYE to this node.
        PartyHungUp,
        /// Both parties have moved here, the call has ended, or it is of a kind that cannot go back.
        Committed,
        /// A party has not moved, and the other is back at the former node's relay.
        PartyStayed,
        /// A party has shown that another node has taken it over.
        Superseded,
        /// The calls that are linked to this one are moving.
        ConversationMoved,
        /// The call has ended, and its CDR is closed.
        Closed,

        /// The former node's SIP port is closed.
        FormerGone,
        /// The former node is back, and still has the call.
        FormerHasCall,
        /// The former node is back, and its CDR of the call is all that is left to write.
        FormerHasCdr,
        /// The former node was removed, or has restarted without the call.
        FormerLostCall,
        /// The same, after a longer silence than any party waits.
        FormerLostCallLongAgo,
        /// The former node reports that a party has hung up there.
        HangupReported,

        /// Twice in a row, every member has had nothing of the call.
        Unclaimed,
        /// Another node has the call, and has not connected both parties.
        TakenElsewhere,
        /// The same, while the parties' audio still flows through this node.
        TakenWhileAudible,
        /// Another node has connected the call.
        ConnectedElsewhere,
        /// Another node has taken the call over, and it has ended there.
        EndedElsewhere,
        /// Nobody waits for the call any more, and its owner is still unknown.
        OwnerUnknown,

        /// The search for the parties has timed out.
        SearchExpired,
        /// The setup has become too old to be routed again.
        SetupExpired,
        /// The call has passed its duration limit.
        DurationLimit,
        /// The parties have had time to send their media to the new node.
        OverlapOver,

        /// An operator ends the call.
        OperatorHangup,
        /// This node is draining.
        Drain,
        /// This node is draining, and has lost its uplink or is about to stop.
        UrgentDrain,
        /// A new drain has begun.
        DrainBegan,
    }
}
