//! The cluster-wide cost of active calls, which is not posted until they end.

use super::Control;
use super::question::{AORS, Answer, Question};
use credit::Money;
use model::Name;
use std::collections::BTreeMap;

impl Control {
    /// The unbilled cost per account in its currency, summed over responding nodes. Accounts without any are omitted.
    pub(crate) async fn unbilled(&self, accounts: &[Name]) -> BTreeMap<Name, Money> {
        let read = |told| if let Answer::Unbilled { accounts } = told { Some(accounts) } else { None };
        let mut all = BTreeMap::<Name, Money>::new();
        for some in accounts.chunks(AORS) {
            let question = Question::Unbilled { accounts: some.iter().map(ToString::to_string).collect() };
            let (own, others) = tokio::join!(self.local.answer(question.clone()), self.peers.ask(&question, read));
            let told = read(own).into_iter().chain(others.told.into_iter().map(|(_, told)| told));
            for (account, cost) in told.flatten() {
                *all.entry(account.into()).or_default() += Money(cost);
            }
        }
        all
    }
}
