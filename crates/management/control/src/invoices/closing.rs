//! Closes a period for many accounts, and collects what is left without an invoice.

use super::{Invoicing, MAX_BILLING_ATTEMPTS, contended, invoice_of, parse, problem, shortcomings, without_lines};
use api::{ClosePeriod, ClosedAccount, ClosedPeriod, Problem};
use cdr::{Dimension, TotalsQuery};
use invoicing::{AccountSnapshot, CallSums, CloseOutcome, Invoice, PayerTotalsCache, Period, Uninvoiced};
use ledger::credit::{Calendar, Day, Money};
use schema::Account;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ISO 4217 code for no currency.
const UNKNOWN_CURRENCY: &str = "XXX";

/// What becomes of a draft.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PeriodClosingMode {
    Preview,
    Issue,
    /// Nobody reads the warnings first, so a draft with [`objections`] fails.
    Unattended,
}

/// Why only an operator may issue a draft: it lacks legal details, or calls.
fn objections(billing: &AccountSnapshot<'_>, draft: &Invoice, period: Period) -> Vec<String> {
    let calendar = Calendar::of(billing.account.timezone.as_deref());
    let [start, end] =
        [Day::parse(&draft.from).unwrap_or(period.first), Day(period.last.0 + 1)].map(|day| calendar.start(day));
    let loss = billing.store.first_loss(start..end).map(|_| "the CDR history has lost calls of the period".to_owned());
    billing.missing_details(draft).into_iter().chain(loss).collect()
}

impl Invoicing {
    /// Closes a period for one account, or for all that the principal bills. An account that fails does not stop the others.
    ///
    /// # Errors
    /// The period is invalid, or the named account cannot be closed.
    pub async fn close(&self, request: &ClosePeriod) -> Result<ClosedPeriod, Problem> {
        let period = parse(&request.period)?;
        self.store()?;
        let mode = if request.dry_run { PeriodClosingMode::Preview } else { PeriodClosingMode::Issue };
        match &request.account {
            Some(account) => {
                self.require_seller_of(account)?;
                self.close_one(account, period, None, mode).await
            }
            None => {
                let mut names = self.payers();
                names.retain(|name| self.is_direct_customer(name));
                Ok(self.close_many(&names, period, mode).await)
            }
        }
    }

    /// All accounts, including the deleted ones that the ledger knows.
    pub(super) fn payers(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::from_iter(self.selected(None));
        // The books of vendors and bundles have names that no account can have.
        names.extend(self.tables.books().all().map(|(name, _)| name.to_string()).filter(|name| schema::is_name(name)));
        names
    }

    /// Like [`Self::close_each`], but reads the CDRs of all accounts in one pass.
    pub(super) async fn close_many(
        &self,
        names: &BTreeSet<String>,
        period: Period,
        mode: PeriodClosingMode,
    ) -> ClosedPeriod {
        match self.survey(names, period).await {
            Ok((shared, sums, unowned)) => {
                let mut closed = shared.close_each(names, period, sums, mode).await;
                if self.principal.account.is_none() {
                    closed.uninvoiced.extend(Uninvoiced::unpriced("", unowned, period));
                }
                closed
            }
            Err(problem) => {
                let mut closed = self.close_each(names, period, BTreeMap::new(), mode).await;
                if self.principal.account.is_none() {
                    closed.warnings.push(format!("calls without an account were not counted: {}", problem.error));
                }
                closed
            }
        }
    }

    /// Returns the operations on a store that shares its totals, each account's sums, and the calls without an account.
    async fn survey(
        &self,
        names: &BTreeSet<String>,
        period: Period,
    ) -> Result<(Self, BTreeMap<String, CallSums>, u64), Problem> {
        let (store, view, mut sums) = (self.store()?, self.tables.view(), BTreeMap::new());
        for name in names {
            // An account that is left out is read on its own, which also reports any error.
            let empty = self.compute(name, move |billing| Ok(billing.call_sums(period))).await;
            sums.extend(empty.ok().map(|empty| (name.clone(), empty)));
        }
        let (tables, principal, began) = (self.tables.clone(), self.principal.clone(), self.began);
        let read = move || {
            let store = PayerTotalsCache::new(store)?;
            let unowned = invoicing::survey(&store, view.tables(), period, &mut sums)?;
            Ok((Self { tables, store: Some(Arc::new(store)), principal, began }, sums, unowned))
        };
        supervise::blocking(read).await.map_err(|error: invoicing::Error| problem(&error))
    }

    /// Closes the accounts that have a seller, and lists the charges of the others.
    pub(super) async fn close_each(
        &self,
        names: &BTreeSet<String>,
        period: Period,
        mut sums: BTreeMap<String, CallSums>,
        mode: PeriodClosingMode,
    ) -> ClosedPeriod {
        let (view, mut all) = (self.tables.view(), ClosedPeriod::default());
        for name in names {
            if view.account(name).and_then(|it| it.invoice.as_ref()?.seller.as_ref()).is_none() {
                match self.without_seller(name, period, sums.remove(name)).await {
                    Ok(found) => all.uninvoiced.extend(found),
                    Err(problem) => all
                        .warnings
                        .push(format!("account {name} has no seller, and was not checked: {}", problem.error)),
                }
                continue;
            }
            match self.close_one(name, period, sums.remove(name), mode).await {
                Ok(ClosedPeriod { accounts, uninvoiced, warnings }) => {
                    let brief = |it: ClosedAccount| ClosedAccount { invoice: it.invoice.map(without_lines), ..it };
                    all.accounts.extend(accounts.into_iter().map(brief));
                    all.uninvoiced.extend(uninvoiced);
                    all.warnings.extend(warnings);
                }
                Err(problem) => {
                    let (account, result) = (name.clone(), "failed".to_owned());
                    all.accounts.push(ClosedAccount { account, result, invoice: None, error: Some(problem.error) });
                }
            }
        }
        // A warning about a seller comes with each of its customers.
        all.warnings.sort_unstable();
        all.warnings.dedup();
        all
    }

    async fn close_one(
        &self,
        account: &str,
        period: Period,
        mut surveyed: Option<CallSums>,
        mode: PeriodClosingMode,
    ) -> Result<ClosedPeriod, Problem> {
        for _ in 0..MAX_BILLING_ATTEMPTS {
            let (token, known) = (self.principal.token.clone(), surveyed.take());
            let job = move |billing: &AccountSnapshot<'_>| {
                let sums = billing.read_calls(period, known)?;
                let closing = billing.close_with(period, &sums, &token)?;
                let (warnings, objections) = match &closing {
                    CloseOutcome::Draft(draft, _) => (
                        [shortcomings(billing, draft), billing.warnings(draft)].concat(),
                        objections(billing, draft, period),
                    ),
                    CloseOutcome::Closed(_) | CloseOutcome::Empty => (Vec::new(), Vec::new()),
                };
                Ok((billing.uninvoiced(period, &sums, &closing)?, warnings, objections, closing, sums))
            };
            let (uninvoiced, warnings, objections, closing, sums) = self.compute(account, job).await?;
            if mode == PeriodClosingMode::Unattended && !objections.is_empty() {
                return Err(Problem::new(409, objections.join("; ")));
            }
            surveyed = Some(sums);
            let (result, invoice) = match closing {
                CloseOutcome::Closed(invoice) => ("already_closed", Some(*invoice)),
                CloseOutcome::Empty => ("nothing_to_invoice", None),
                CloseOutcome::Draft(invoice, _) if mode == PeriodClosingMode::Preview => ("draft", Some(*invoice)),
                CloseOutcome::Draft(_, change) => match self.commit(account, *change).await? {
                    Some(record) => ("issued", Some(invoice_of(&record)?)),
                    None => continue,
                },
            };
            let closed = ClosedAccount { account: account.to_owned(), result: result.to_owned(), invoice, error: None };
            return Ok(ClosedPeriod { accounts: vec![closed], uninvoiced, warnings });
        }
        Err(contended())
    }

    async fn without_seller(
        &self,
        name: &str,
        period: Period,
        surveyed: Option<CallSums>,
    ) -> Result<Vec<Uninvoiced>, Problem> {
        let view = self.tables.view();
        let account = match view.account(name) {
            Some(account) => Arc::clone(account),
            None => self.stand_in(name, period).await?,
        };
        let job = move |billing: &AccountSnapshot<'_>| match billing.read_calls(period, surveyed) {
            // A vendor or a seller in a later time zone is no reason for a warning.
            Err(invoicing::Error::NotOver(_))
                if billing.book.charged() == Money::ZERO && billing.entries.is_empty() =>
            {
                Ok(Vec::new())
            }
            sums => billing.uninvoiced(period, &sums?, &CloseOutcome::Empty),
        };
        self.compute_for(invoicing::BalanceSide::Customer, account, job).await
    }

    /// A row for a deleted account, with the currency and time zone of its last invoice, or else of its calls and UTC.
    pub(super) async fn stand_in(&self, name: &str, period: Period) -> Result<Arc<Account>, Problem> {
        let [since, until] = [period.first, Day(period.last.0 + 1)].map(|day| Calendar::of(None).start(day));
        let (only, by) = (vec![(Dimension::Payer, name.to_owned())], vec![Dimension::Currency]);
        let (store, query) = (self.store()?, TotalsQuery { since, until, only, by, ..TotalsQuery::default() });
        let totals = supervise::blocking(move || store.totals(&query)).await.map_err(|error| problem(&error.into()))?;
        let charged = totals.groups.iter().find(|group| group.measures.has_charges());
        let currency = charged.map_or(UNKNOWN_CURRENCY, |group| &group.key.currency);
        let last =
            self.tables.billing_records(Some(name)).await?.iter().rev().find_map(|record| invoice_of(record).ok());
        let (currency, zone) = last.as_ref().map_or((currency, "UTC"), |it| (&*it.currency, &*it.timezone));
        let billing = schema::Billing::Postpaid;
        let row = serde_json::json!({ "name": name, "currency": currency, "timezone": zone, "billing": billing });
        serde_json::from_value(row).map_err(|error| Problem::new(500, format!("internal error: {error}")))
    }
}
