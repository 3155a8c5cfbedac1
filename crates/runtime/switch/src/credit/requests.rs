//! The task that submits this node's credit requests to the ledger, reads the results and runs the accounts' timers.

use super::{BUNDLE_TAKEOVER_PROTOCOL, CreditAllocations, Wallet};
use crate::error::Error;
use ledger::credit::{BalanceOperation, CreditRequest, SPARE_CREDIT_REVIEW_INTERVAL};
use primitives::clock::Instant;
use ractor::ActorCell;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The longest that the task that submits credit requests sleeps when nothing wakes it.
const MAX_CREDIT_TASK_SLEEP: Duration = Duration::from_secs(5);

/// The most accounts whose credit requests share one Raft log entry, which must fit in one inter-node message. The rest
/// go in the next entry.
const MAX_CREDIT_BATCH_ACCOUNTS: usize = 2_048;

/// The credit requests currently being proposed to the ledger, and the pending result.
struct InFlightCreditRequests {
    requests: Vec<(Arc<Wallet>, CreditRequest)>,
    task: JoinHandle<Result<(), raft_store::TableStoreError>>,
}

/// Starts the task that submits this node's credit requests to the ledger.
///
/// # Errors
/// [`Error::Spawn`].
pub(crate) async fn spawn(credit: Arc<CreditAllocations>, supervisor: ActorCell) -> Result<ActorCell, Error> {
    Ok(supervise::tasked(Box::pin(serve_credit_requests(credit)), supervisor).await?)
}

async fn serve_credit_requests(credit: Arc<CreditAllocations>) -> String {
    let mut changes = credit.tables.books_watch();
    let mut seen = credit.tables.books().version();
    let mut entering: Option<InFlightCreditRequests> = None;
    credit.fail_outstanding_requests();
    let mut reviewed_at = supervise::now().mono;
    loop {
        let now = supervise::now().mono;
        if now.since(reviewed_at) >= SPARE_CREDIT_REVIEW_INTERVAL {
            reviewed_at = now;
            credit.return_spare_credit();
        }
        let next = credit.run_timers();
        if entering.is_none() {
            entering = credit.submit_pending_requests();
        }
        let pause =
            next.map_or(MAX_CREDIT_TASK_SLEEP, |next| next.since(supervise::now().mono).min(MAX_CREDIT_TASK_SLEEP));
        tokio::select! {
            () = credit.wake.notified() => {}
            is_there = wait_for_change(&mut changes) => {
                if !is_there {
                    return "the table store has stopped".to_owned();
                }
                seen = credit.reload_changed_wallets(seen);
            }
            entered = wait_for_submitted_requests(&mut entering) => {
                if let Some(InFlightCreditRequests { requests, .. }) = entering.take() {
                    credit.on_ledger_submission_result(&requests, entered);
                }
            }
            () = tokio::time::sleep(pause + Duration::from_millis(1)) => {}
        }
    }
}

async fn wait_for_change(changes: &mut watch::Receiver<u64>) -> bool {
    changes.changed().await.is_ok()
}

/// Waits for the result of the credit requests being proposed to the ledger; never returns if there are none.
async fn wait_for_submitted_requests(
    entering: &mut Option<InFlightCreditRequests>,
) -> Result<(), raft_store::TableStoreError> {
    match entering {
        Some(entering) => match (&mut entering.task).await {
            Ok(entered) => entered,
            Err(stopped) => Err(raft_store::TableStoreError::Fault(stopped.to_string())),
        },
        None => std::future::pending().await,
    }
}

impl CreditAllocations {
    /// Marks all outstanding credit requests as failed, because after a restart this task does not know which of them
    /// were already submitted.
    fn fail_outstanding_requests(&self) {
        let wallets: Vec<Arc<Wallet>> = self.wallets.read().values().map(Arc::clone).collect();
        self.requests.lock().clear();
        let now = supervise::now();
        for wallet in wallets {
            self.with_wallet_state(&wallet, now, |state| {
                state.node_credit.failed(now.mono, state.node_credit.sequence())
            });
        }
    }

    /// Returns the spare credit that the accounts' recent spending no longer justifies.
    fn return_spare_credit(&self) {
        let wallets: Vec<Arc<Wallet>> = self.wallets.read().values().map(Arc::clone).collect();
        let now = supervise::now();
        for wallet in wallets {
            self.with_wallet_state(&wallet, now, |state| state.node_credit.review(now.mono));
        }
    }

    /// Handles the expired timers of the accounts' credit state, and returns the next deadline.
    fn run_timers(&self) -> Option<Instant> {
        let busy: Vec<Arc<Wallet>> = self.wallets_with_timers.lock().values().map(Arc::clone).collect();
        let now = supervise::now();
        let next = busy.into_iter().filter_map(|wallet| {
            self.with_wallet_state(&wallet, now, |state| {
                state.node_credit.handle_timeout(now.mono);
                state.node_credit.poll_timeout()
            })
        });
        next.min()
    }

    /// Submits the pending credit requests to the ledger, if there are any.
    fn submit_pending_requests(&self) -> Option<InFlightCreditRequests> {
        let mut requests: Vec<(Arc<Wallet>, CreditRequest)> = {
            let mut waiting = self.requests.lock();
            let some = waiting.len().min(MAX_CREDIT_BATCH_ACCOUNTS);
            waiting.drain(..some).collect()
        };
        if requests.is_empty() {
            return None;
        }
        if !self.all_members_support_protocol(BUNDLE_TAKEOVER_PROTOCOL) {
            // An older member would ignore the field, and so compute another ledger.
            for (wallet, request) in &mut requests {
                request.inherited_bundled.clear();
                wallet.state.lock().node_credit.forget_inherited_bundled();
            }
        }
        let entries: Vec<BalanceOperation> = {
            let ledger = self.tables.ledger();
            requests.iter().flat_map(|(wallet, request)| ledger.credit_entries(&wallet.name, request.clone())).collect()
        };
        let tables = self.tables.clone();
        Some(InFlightCreditRequests { requests, task: supervise::spawn(async move { tables.money(entries).await }) })
    }

    fn on_ledger_submission_result(
        &self,
        requests: &[(Arc<Wallet>, CreditRequest)],
        entered: Result<(), raft_store::TableStoreError>,
    ) {
        match entered {
            Ok(()) => self.reload_wallets(requests.iter().map(|(wallet, _)| Arc::clone(wallet)).collect()),
            Err(error) => {
                tracing::warn!(%error, "credit: failed to get credit from the ledger; calls continue on the credit that this node holds");
                metrics::counter!("tandem_credit_unreachable_total").increment(1);
            }
        }
        let now = supervise::now();
        for (wallet, request) in requests {
            // This has no effect on a request that reached the ledger and was answered.
            self.with_wallet_state(wallet, now, |state| state.node_credit.failed(now.mono, request.sequence));
        }
    }

    /// Reads the ledger state of the accounts that changed since version `seen`, and returns the new version.
    fn reload_changed_wallets(&self, seen: u64) -> u64 {
        let (version, changed) = {
            let books = self.tables.books();
            let wallets = self.wallets.read();
            let changed: Vec<Arc<Wallet>> = match books.changed_since(seen) {
                Some(names) => names.filter_map(|name| wallets.get(name)).map(Arc::clone).collect(),
                None => wallets.values().map(Arc::clone).collect(),
            };
            (books.version(), changed)
        };
        self.reload_wallets(changed);
        version
    }

    fn reload_wallets(&self, wallets: Vec<Arc<Wallet>>) {
        let now = supervise::now();
        for wallet in wallets {
            self.with_wallet_state(&wallet, now, |state| self.read_account_and_balance(&wallet.name, state, now));
        }
    }
}

#[cfg(test)]
mod tests;
