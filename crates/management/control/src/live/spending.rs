//! The cluster-wide cost of active calls, which is not posted until they end.

use super::Control;
use super::node_query::{MAX_AORS_PER_QUERY, NodeQuery, NodeReply};
use crate::RunningCosts;
use ledger::credit::Money;
use schema::Name;

impl Control {
    /// The unbilled cost per account in its currency, summed over responding nodes.
    pub(crate) async fn unbilled(&self, accounts: &[Name]) -> RunningCosts {
        let read = |reply| if let NodeReply::Unbilled { accounts } = reply { Some(accounts) } else { None };
        let mut all = RunningCosts::default();
        for some in accounts.chunks(MAX_AORS_PER_QUERY) {
            let question = NodeQuery::Unbilled { accounts: some.iter().map(ToString::to_string).collect() };
            let (own, others) = tokio::join!(self.local.answer(question.clone()), self.peers.ask(&question, read));
            all.missing = others.missing;
            let replies = read(own).into_iter().chain(others.replies.into_iter().map(|(_, reply)| reply));
            for (account, cost) in replies.flatten() {
                *all.costs.entry(account.into()).or_default() += Money(cost);
            }
        }
        all
    }
}
