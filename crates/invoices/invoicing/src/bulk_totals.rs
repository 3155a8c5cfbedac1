//! Reads the CDR store for many accounts at once.
//!
//! A block of the store holds the rows of many accounts, and a rollup the sums of all. Asking per account would decode
//! each of them again for every account.

use crate::call_sums::CallSums;
use crate::calls::BalanceSide;
use crate::calls::ChargeReader;
use crate::error::Error;
use crate::period::Period;
use cdr::{Cdr, Dimension, Filter, GroupTotals, OutcomeFilter, Page, Search, Store, Totals, TotalsQuery};
use ledger::credit::{Calendar, Day};
use primitives::clock::Wall;
use schema::Tables;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

/// The most groups that [`PayerTotalsCache`] keeps.
const MAX_CACHED_CDR_GROUPS: usize = 100_000;

/// Adds the calls of a period to the sums of their accounts, in one pass. Returns the number of answered outbound calls
/// in the period, by UTC, that have no account to pay for them.
///
/// # Errors
/// The store failed. The sums must then be discarded.
pub fn survey(
    store: &dyn Store,
    tables: &Tables,
    period: Period,
    accounts: &mut BTreeMap<String, CallSums>,
) -> Result<u64, Error> {
    let utc = Calendar::of(None);
    // A day on either side covers every time zone. Rows after `complete_until` may still be joined by others.
    let since = utc.start(Day(period.first.0 - 1));
    let until = utc.start(Day(period.end().0 + 1)).min(store.complete_until()?).max(since);
    for sums in accounts.values_mut() {
        let within = |time: Wall| time.max(sums.scope.span.start).min(sums.scope.span.end);
        sums.read = within(since)..within(until);
    }
    let filter =
        Filter { since: Some(since), until: Some(until), outcome: Some(OutcomeFilter::Answered), ..Filter::default() };
    let (span, mut unowned) = (utc.start(period.first)..utc.start(period.end()), 0);
    cdr::scan(store, filter, |row| {
        let ended = row.ended();
        let is_test = || row.get(cdr::Column::IngressTrunk).starts_with(schema::Trunk::TEST_PREFIX);
        unowned += u64::from(row.customer().is_empty() && span.contains(&ended) && row.is_unpriced() && !is_test());
        for account in &payers(row) {
            if let Some(sums) = accounts.get_mut(account).filter(|sums| sums.read.contains(&ended)) {
                let currency = sums.scope.currency;
                sums.add(&ChargeReader { store, tables, account, currency, side: BalanceSide::Customer }, row);
            }
        }
        Ok::<_, Error>(())
    })?;
    Ok(unowned)
}

fn payers(row: &Cdr) -> BTreeSet<String> {
    let others = row.other_charges().into_iter().filter(cdr::Charge::pays).map(|charge| charge.account);
    others.chain([row.customer().to_owned()]).collect()
}

type CdrGroupsByPayer = BTreeMap<String, Vec<GroupTotals>>;

/// A store that answers a query for one payer's totals by asking once for those of all payers. Its answers age, so it
/// serves one closing only.
pub struct PayerTotalsCache {
    store: Arc<dyn Store>,
    complete_until: Wall,
    /// The answers, oldest first; `None` for a query that has too many groups.
    answers: Mutex<VecDeque<(TotalsQuery, Option<CdrGroupsByPayer>)>>,
}

impl PayerTotalsCache {
    /// Wraps a store.
    ///
    /// # Errors
    /// The store is unavailable.
    pub fn new(store: Arc<dyn Store>) -> Result<Self, Error> {
        Ok(Self { complete_until: store.complete_until()?, store, answers: Mutex::default() })
    }

    fn by_payer(&self, mut query: TotalsQuery) -> Result<Option<CdrGroupsByPayer>, cdr::Error> {
        query.by.push(Dimension::Payer);
        let groups = match self.store.totals(&query) {
            Err(cdr::Error::Invalid(_)) => return Ok(None),
            answer => answer?.groups,
        };
        let mut payers = CdrGroupsByPayer::new();
        for mut group in groups {
            payers.entry(std::mem::take(&mut group.key.payer)).or_insert_with(|| Vec::with_capacity(1)).push(group);
        }
        Ok(Some(payers))
    }
}

impl Store for PayerTotalsCache {
    fn search(&self, search: &Search) -> Result<Page, cdr::Error> {
        self.store.search(search)
    }

    fn totals(&self, query: &TotalsQuery) -> Result<Totals, cdr::Error> {
        let ([(Dimension::Payer, payer)], false) = (&query.only[..], query.by.contains(&Dimension::Payer)) else {
            return self.store.totals(query);
        };
        let shared = TotalsQuery { only: Vec::new(), ..query.clone() };
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        if answers.iter().all(|(known, _)| *known != shared) {
            let size = |(_, answer): &(TotalsQuery, Option<CdrGroupsByPayer>)| {
                answer.iter().flatten().map(|it| it.1.len()).sum::<usize>()
            };
            while answers.iter().map(size).sum::<usize>() > MAX_CACHED_CDR_GROUPS {
                answers.pop_front();
            }
            answers.push_back((shared.clone(), self.by_payer(shared.clone())?));
        }
        match answers.iter().find(|(known, _)| *known == shared).and_then(|(_, answer)| answer.as_ref()) {
            Some(payers) => Ok(Totals { groups: payers.get(payer).cloned().unwrap_or_default() }),
            None => self.store.totals(query),
        }
    }

    fn complete_until(&self) -> Result<Wall, cdr::Error> {
        Ok(self.complete_until)
    }

    fn first_loss(&self, span: std::ops::Range<Wall>) -> Option<Wall> {
        self.store.first_loss(span)
    }
}
