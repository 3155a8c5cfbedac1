//! Connects CDR storage to the account ledger, so that call charges are posted.

use crate::calls::Calls;
use crate::credit::settlement;
use cdr_log::{ChargeFn, CreditReportFuture, Ledger, PostingFuture, RestoreChargedUntilByNode};
use ledger::credit::NodeRun;
use ledger::{CdrPosting, Change};
use placement::NodeId;

impl Ledger for Calls {
    fn run(&self) -> Option<NodeRun> {
        self.effects.credit.run()
    }

    fn is_open(&self) -> bool {
        self.contexts.tables.keeps_ledger().is_ok()
    }

    fn place(&self, outbox: u64) -> Option<u64> {
        self.contexts.tables.ledger().place(outbox)
    }

    fn logs(&self) -> Vec<u64> {
        self.contexts.tables.ledger().logs()
    }

    fn restored_until(&self) -> RestoreChargedUntilByNode {
        self.contexts.tables.ledger().restored_until()
    }

    fn scale(&self) -> ChargeFn {
        cdr_log::scale(self.contexts.tables.view().tables().clone())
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

    fn book(&self, booking: CdrPosting) -> PostingFuture<'_> {
        Box::pin(async move {
            let change = Change::Book(booking);
            self.contexts.tables.submit(change).await.map_err(|error| error.to_string())
        })
    }
}
