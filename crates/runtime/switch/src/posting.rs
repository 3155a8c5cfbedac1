//! Connects CDR storage to the other nodes, and to the account ledger so that call charges are posted.

use crate::calls::Calls;
use crate::credit::settlement;
use ::call::CallId;
use bytes::Bytes;
use cdr_log::{
    ChargeFn, ClusterAccess, CreditReportFuture, Ledger, Peer, PeerResponseFuture, PostingFuture,
    RestoreChargedUntilByNode, TakeoverClaims,
};
use ledger::credit::NodeRun;
use ledger::{CdrPosting, Change};
use mesh::MessageKind;
use placement::NodeId;
use std::sync::Arc;
use std::time::Duration;

impl ClusterAccess for Calls {
    fn own_node_id(&self) -> NodeId {
        self.cluster.own_node_id()
    }

    fn incarnation(&self) -> u64 {
        self.cluster.incarnation()
    }

    fn replicated_state(&self) -> Arc<placement::Cluster> {
        self.cluster.replicated_state()
    }

    fn has_finished_starting(&self) -> bool {
        self.cluster.has_finished_starting()
    }

    fn reachable_peers(&self) -> Vec<Peer> {
        let all = self.cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let up = all.into_iter().filter(|peer| peer.is_up() && peer.linked);
        up.map(|peer| Peer { id: peer.id, protocol: peer.protocol }).collect()
    }

    fn body_encoding_for(&self, node: NodeId) -> proto::BodyEncoding {
        self.cluster.body_encoding_for(node)
    }

    fn ask_node(&self, node: NodeId, question: Bytes, timeout: Duration) -> PeerResponseFuture<'_> {
        Box::pin(self.cluster.ask_encoded(node, MessageKind::Records, question, timeout))
    }

    fn takeover_claims(&self, calls: &[CallId]) -> TakeoverClaims {
        self.takeover.list_cdr_claims(calls)
    }

    fn has_call(&self, call: CallId) -> bool {
        self.takeover.has_call_or_checkpoint(call)
    }
}

impl Ledger for Calls {
    fn node_run(&self) -> Option<NodeRun> {
        self.effects.credit.ledger_process_id()
    }

    fn is_open(&self) -> bool {
        self.contexts.tables.keeps_ledger().is_ok()
    }

    fn posting_cursor(&self, outbox: u64) -> Option<u64> {
        self.contexts.tables.ledger().place(outbox)
    }

    fn outboxes_with_cursor(&self) -> Vec<u64> {
        self.contexts.tables.ledger().logs()
    }

    fn restored_until(&self) -> RestoreChargedUntilByNode {
        self.contexts.tables.ledger().restored_until()
    }

    fn charge_calculator(&self) -> ChargeFn {
        cdr_log::charge_calculator(self.contexts.tables.view().tables().clone())
    }

    fn successors_have_reported<'a>(&'a self, due: &'a [(NodeId, u64)]) -> CreditReportFuture<'a> {
        Box::pin(settlement::is_reported(self, due))
    }

    fn note_inherited(&self, node: schema::Name) -> PostingFuture<'_> {
        let restored_until = [(node, supervise::now().wall)].into();
        let step = ledger::RecoveryStep::Begin {
            cluster: String::new(),
            made: Default::default(),
            has_invoicing: false,
            restored_until,
        };
        Box::pin(
            async move { self.contexts.tables.submit(Change::Recover(step)).await.map_err(|error| error.to_string()) },
        )
    }

    fn post_charges(&self, booking: CdrPosting) -> PostingFuture<'_> {
        Box::pin(async move {
            let change = Change::Book(booking);
            self.contexts.tables.submit(change).await.map_err(|error| error.to_string())
        })
    }
}
