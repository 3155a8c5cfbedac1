//! What a node must do on a transition.

crate::enumerated! {
    /// The work that a [`Transition`](crate::Transition) asks of the node.
    pub enum Action {
        /// Choose a successor, which is the shard's owner or a substitute, and offer it the replica.
        Offer,
        /// Offer the replica to the same successor again.
        RepeatOffer,
        /// Ask the other nodes whether one of them has the call.
        AskMembers,
        /// Delete the replica.
        DropReplica,

        /// Read the offered checkpoint, and report a `Claim…` input for it.
        Examine,
        /// Accept the offer and ignore its checkpoint, which is no newer than what this node has.
        IgnoreOffer,
        /// Refuse the offer for now.
        RefuseOffer,
        /// Refuse the offer for now, and report [`Input::TakenElsewhere`](crate::Input::TakenElsewhere) to the call.
        RefuseOfferAndCede,

        /// Store and replicate the checkpoint, hold channels and ports, and probe the parties. No leg is touched.
        Search,
        /// Store and replicate the checkpoint, and nothing else.
        Store,
        /// Ask the parties in their dialogs whether the checkpoint is still true.
        AskParties,
        /// Release the channels and ports, and keep the checkpoint.
        StandDown,
        /// Drop the checkpoint, here and at its standby. The call and its CDR are the former node's.
        Release,
        /// Drop the checkpoint here. Its standby continues the wait.
        Forget,
        /// Start the call here, and re-invite its parties.
        TakeOver,
        /// Start the call here, only to end it.
        TakeOverAndEnd,
        /// Send BYE or CANCEL to the parties, without starting the call. The CDR waits for the former node.
        EndParties,
        /// Stop the call here, delete its open CDR rows, and postpone it with its original checkpoint.
        GiveBack,
        /// Hang the call up.
        EndCall,

        /// Continue the call, past the sequence numbers that another node may have used, and replicate it again.
        Resume,
        /// Drop the call. Its CDR rows become observations, and its BYEs are stored.
        Cede,
        /// Send the stored BYEs to the parties that no other node has connected.
        SendTeardowns,
        /// End the dialogs that the previous process has stored.
        TearDown,

        /// Send OPTIONS to the parties.
        ProbeParties,
        /// Offer the call's current state to a successor.
        HandOver,
        /// Delete the call's replica, and ask the other nodes until it is known whether the parties have moved.
        WatchHandover,
        /// Delete the open CDR rows, and relay media for a few more seconds.
        Leave,
        /// Drop the call without a message.
        Abandon,
    }
}
