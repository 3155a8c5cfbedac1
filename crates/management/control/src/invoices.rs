//! Statements, invoices and re-rating: takes the snapshots that the `invoicing` crate computes from, and commits its
//! results through Raft.

pub(crate) mod automatic;
mod closing;
mod corrections;
pub mod invoice_files;
pub mod invoice_numbers;
mod listing;
mod margin;
pub(crate) mod tax_reserves;
mod vendors;

use crate::ControlPlane;
use crate::billing::accounts::unknown;
use crate::resellers::{is_reseller, require_seller_of, sees_account};
use api::{Principal, Problem, Rerate, Rerated, ReratedAccount};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use invoicing::{AccountSnapshot, BalanceSide, BillingHistory, Invoice, Period, RerateOptions, Statement};
use ledger::credit::Day;
use ledger::{BillingRecord, Change, LedgerEntry};
use primitives::clock::{Now, Wall};
use raft_store::Handle;
use schema::{Account, Name};
use std::sync::Arc;

/// How often an account is billed again after a concurrent request has changed its history.
const MAX_BILLING_ATTEMPTS: usize = 4;
/// The maximum length of a re-rating's reason, in characters.
const MAX_RERATING_REASON_CHARS: usize = 200;
/// The size of the chunks of itemised calls, in bytes.
const ITEMISED_CALLS_CHUNK_BYTES: usize = 64 << 10;

/// The billing operations of one request.
pub struct Invoicing {
    tables: Handle,
    store: Option<Arc<dyn cdr::Store>>,
    principal: Principal,
    /// The cluster's time when the request began.
    began: Now,
}

impl Invoicing {
    /// The operations on behalf of `principal`, whose scopes the caller has checked.
    pub fn new(tables: &Handle, control: &dyn ControlPlane, principal: Principal) -> Self {
        let began = Now { wall: control.time(), mono: supervise::now().mono };
        Self { tables: tables.clone(), store: control.cdr_store(), principal, began }
    }

    fn now(&self) -> Wall {
        Wall(self.began.wall.0 + (supervise::now().mono.as_micros() - self.began.mono.as_micros()) / 1000)
    }

    /// An account's statement.
    ///
    /// # Errors
    /// The account or period is invalid, or the CDR store is unavailable.
    pub async fn statement(&self, account: &str, period: &str) -> Result<Statement, Problem> {
        if !sees_account(self.tables.view().tables(), &self.principal, account) {
            return Err(Problem::new(404, format!("there is no account `{account}`")));
        }
        let period = parse(period)?;
        self.compute(account, move |billing| billing.statement(period)).await
    }

    /// An invoice or credit note.
    ///
    /// # Errors
    /// 404 if it does not exist or belongs to another account than the principal's.
    pub async fn get(&self, number: &str) -> Result<Invoice, Problem> {
        invoice_of(&self.record(number).await?)
    }

    /// An invoice's itemised calls as chunks of CSV, which are written as they are read.
    ///
    /// # Errors
    /// As [`Invoicing::get`], and 503 if the CDR store fails at once. A later failure ends the stream with an error, so
    /// that the file does not look complete.
    pub async fn itemise(
        &self,
        number: &str,
    ) -> Result<BoxStream<'static, Result<Vec<u8>, ItemisationError>>, Problem> {
        let (record, store, view) = (self.record(number).await?, self.store()?, self.tables.view());
        let (sender, mut chunks) = tokio::sync::mpsc::channel(2);
        tokio::task::spawn_blocking(move || {
            let new = || csv::Writer::from_writer(Vec::new());
            let flush = |csv: csv::Writer<Vec<u8>>| {
                sender.blocking_send(Ok(csv.into_inner()?)).map_err(|_| ItemisationError::from("the client has gone"))
            };
            let write = || {
                let mut csv = new();
                csv.write_record(invoicing::ITEMISED_COLUMNS)?;
                invoicing::itemise(&record, view.tables(), &*store, |cells| {
                    csv.write_record(cells.map(|cell| cdr_log::csv_cell(cell).into_owned()))?;
                    if csv.get_ref().len() < ITEMISED_CALLS_CHUNK_BYTES {
                        Ok(())
                    } else {
                        flush(std::mem::replace(&mut csv, new()))
                    }
                })?;
                flush(csv)
            };
            if let Err(error) = write() {
                let _ = sender.blocking_send(Err(error));
            }
        });
        let first = chunks.recv().await.transpose().map_err(|error| Problem::new(503, error.to_string()))?;
        Ok(stream::iter(first.map(Ok)).chain(stream::poll_fn(move |context| chunks.poll_recv(context))).boxed())
    }

    /// Rates a period again for one account or all, and posts the differences if the request says so.
    ///
    /// # Errors
    /// The request is invalid, or the named account cannot be re-rated.
    pub async fn rerate(&self, request: &Rerate) -> Result<Rerated, Problem> {
        if let Some(account) = &request.account {
            self.require_seller_of(account)?;
        }
        if request.vendor {
            self.principal.require_staff("a re-rating of costs")?;
        }
        let (options, mut accounts) = (self.options(request)?, Vec::new());
        self.store()?;
        let side = if request.vendor { BalanceSide::Vendor } else { BalanceSide::Customer };
        let mut selected = self.selected(request.account.as_deref());
        if request.account.is_none() {
            selected.retain(|name| if request.vendor { self.is_vendor(name) } else { self.is_direct_customer(name) });
        }
        for account in selected {
            match self.rerate_one(&account, side, &options, request.post).await {
                Ok(one) if request.account.is_none() && one.result.as_ref().is_some_and(|it| it.calls == 0) => {}
                Ok(one) => accounts.push(one),
                Err(problem) if request.account.is_some() => return Err(problem),
                Err(problem) => {
                    accounts.push(ReratedAccount { account, error: Some(problem.error), ..ReratedAccount::default() });
                }
            }
        }
        Ok(Rerated { accounts })
    }

    fn options(&self, request: &Rerate) -> Result<RerateOptions, Problem> {
        let (period, reason) = (parse(&request.period)?, request.reason.trim().to_owned());
        if request.post && reason.is_empty()
            || reason.chars().count() > MAX_RERATING_REASON_CHARS
            || reason.contains(char::is_control)
        {
            let what = format!("a re-rating needs a reason of 1 to {MAX_RERATING_REASON_CHARS} characters on one line");
            return Err(Problem::new(422, what).field("reason").hint("explain the correction to the customer"));
        }
        if let Some(deck) = &request.deck {
            let refuse = |what: String, hint: &str| Err(Problem::new(422, what).field("deck").hint(hint));
            if request.account.is_none() {
                return refuse("a deck can be chosen only for one account".to_owned(), "name the account too");
            }
            let view = self.tables.view();
            if view.deck(deck).is_none_or(|deck| !self.principal.sees(deck.head.account.as_deref())) {
                return refuse(format!("there is no deck `{deck}`"), "`tandem decks` lists them");
            }
        }
        let (deck, token) = (request.deck.as_deref().map(Name::from), self.principal.token.clone());
        Ok(RerateOptions { period, deck, reason, token })
    }

    async fn rerate_one(
        &self,
        account: &str,
        side: BalanceSide,
        options: &RerateOptions,
        post: bool,
    ) -> Result<ReratedAccount, Problem> {
        for _ in 0..MAX_BILLING_ATTEMPTS {
            let options = options.clone();
            let (result, change) = self.compute_on(side, account, move |billing| billing.rerate(&options)).await?;
            let preview = ReratedAccount { account: account.to_owned(), result: Some(result), ..Default::default() };
            let Some(change) = change.filter(|_| post) else { return Ok(preview) };
            if let Some(record) = self.commit(&side.book_name(account), change).await? {
                return Ok(ReratedAccount { posted: true, credit_note: record.number(), ..preview });
            }
        }
        Err(contended())
    }

    /// The named account, or else all.
    fn selected(&self, named: Option<&str>) -> Vec<String> {
        if let Some(name) = named {
            return vec![name.to_owned()];
        }
        let view = self.tables.view();
        view.tables().accounts().values().map(|it| it.name.to_string()).collect()
    }

    fn sees(&self, account: &str) -> bool {
        let view = self.tables.view();
        // A reseller keeps the invoices of a customer that it has deleted.
        sees_account(view.tables(), &self.principal, account)
            || (is_reseller(view.tables(), &self.principal) && self.is_direct_customer(account))
    }

    fn require_seller_of(&self, account: &str) -> Result<(), Problem> {
        require_seller_of(self.tables.view().tables(), &self.principal, account)
    }

    /// Whether the principal itself bills an account. The provider does not bill the customers of its resellers.
    fn is_direct_customer(&self, account: &str) -> bool {
        let view = self.tables.view();
        let ledger = self.tables.ledger();
        let reseller = ledger.reseller_of(view.tables(), account);
        reseller.map(|name| &**name) == self.principal.account.as_deref()
    }

    fn store(&self) -> Result<Arc<dyn cdr::Store>, Problem> {
        let off =
            || Problem::new(409, "billing needs the CDR store, which is off").hint("set `history = true` in [records]");
        self.store.clone().ok_or_else(off)
    }

    async fn record(&self, number: &str) -> Result<BillingRecord, Problem> {
        let record = self.tables.billing_record(number).await?.filter(|it| self.sees(&it.account));
        record.ok_or_else(|| {
            Problem::new(404, format!("there is no invoice `{number}`")).hint("`tandem invoices` lists them")
        })
    }

    /// Runs `job` on a snapshot of an account, on a blocking thread.
    async fn compute<T: Send + 'static>(
        &self,
        name: &str,
        job: impl FnOnce(&AccountSnapshot<'_>) -> Result<T, invoicing::Error> + Send + 'static,
    ) -> Result<T, Problem> {
        self.compute_on(BalanceSide::Customer, name, job).await
    }

    /// Like [`Self::compute`], for either of the account's balances.
    async fn compute_on<T: Send + 'static>(
        &self,
        side: BalanceSide,
        name: &str,
        job: impl FnOnce(&AccountSnapshot<'_>) -> Result<T, invoicing::Error> + Send + 'static,
    ) -> Result<T, Problem> {
        let view = self.tables.view();
        let account = view.account(name).cloned().ok_or_else(|| unknown(view.tables(), name))?;
        self.compute_for(side, account, job).await
    }

    /// All billing records and ledger entries of an account, oldest first.
    async fn past(&self, name: &str) -> Result<(Vec<BillingRecord>, Vec<LedgerEntry>), Problem> {
        // The history is read first: if the account is billed after that, the ledger refuses the result.
        let records = self.tables.billing_records(Some(name)).await?;
        let mut entries = self.tables.entries(name, Day(0)..Day(i32::MAX), None, usize::MAX).await?;
        entries.reverse();
        Ok((records, entries))
    }

    /// Like [`Self::compute`], for a row that need not be in the tables.
    async fn compute_for<T: Send + 'static>(
        &self,
        side: BalanceSide,
        account: Arc<Account>,
        job: impl FnOnce(&AccountSnapshot<'_>) -> Result<T, invoicing::Error> + Send + 'static,
    ) -> Result<T, Problem> {
        let (view, store, now) = (self.tables.view(), self.store()?, self.now());
        let name = side.book_name(&account.name);
        let (records, entries) = self.past(&name).await?;
        let book = self.tables.books().book(&name).cloned().unwrap_or_default();
        let run = move || {
            let history = BillingHistory::parse(&records)?;
            job(&AccountSnapshot { view: &view, account: &account, book, side, entries, history, store: &*store, now })
        };
        let result = tokio::task::spawn_blocking(run).await;
        result.map_err(|error| Problem::new(500, format!("internal error: {error}")))?.map_err(|error| problem(&error))
    }

    /// Submits a billing record, and returns it with its number; `None` if its place was taken. That includes our own
    /// retry after a lost response, after which the caller finds that nothing is left to do.
    async fn commit(&self, account: &str, change: Change) -> Result<Option<BillingRecord>, Problem> {
        if matches!(&change, Change::Bill { record, .. } if record.series.is_some()) {
            crate::invoices::invoice_numbers::check(&self.tables)?;
        }
        let outcome = self.tables.submit(change.clone()).await?;
        let (ledger::ChangeOutcome::Done, Change::Bill { record: wanted, .. }) = (outcome, change) else {
            return Ok(None);
        };
        let stored = self.tables.billing_records(Some(account)).await?;
        Ok(stored.into_iter().find(|record| record.sequence == wanted.sequence))
    }
}

/// Why itemised calls were not written completely.
pub type ItemisationError = Box<dyn std::error::Error + Send + Sync>;

fn parse(period: &str) -> Result<Period, Problem> {
    period.parse().map_err(|error: invoicing::ParsePeriodError| Problem::parameter("period", error.to_string()))
}

fn invoice_of(record: &BillingRecord) -> Result<Invoice, Problem> {
    let invoice = invoicing::invoice_of(record).map_err(|error| problem(&error))?;
    invoice.ok_or_else(|| Problem::new(500, "a numbered billing record has no invoice"))
}

fn without_lines(invoice: Invoice) -> Invoice {
    Invoice { lines: Vec::new(), ..invoice }
}

/// The details that a draft lacks as a legal document, or else as XML.
fn shortcomings(billing: &AccountSnapshot<'_>, draft: &Invoice) -> Vec<String> {
    let missing = billing.missing_details(draft);
    if missing.is_empty() { Vec::from_iter(crate::invoices::invoice_files::xml_warning(draft)) } else { missing }
}

fn contended() -> Problem {
    Problem::new(409, "other requests are billing the account").hint("try again")
}

fn problem(error: &invoicing::Error) -> Problem {
    use invoicing::Error as E;
    let status = match error {
        E::Store(_) | E::Incomplete => 503,
        E::NotOver(_) | E::NoSeller | E::NoSellerDetails(_) | E::MixedTerms => 409,
        E::MissingDetails(_) | E::NotAnInvoice(_) | E::Cancelled(_) | E::OtherCurrency => 409,
        E::ReferenceInUse(_) => return Problem::new(409, error.to_string()).field("reference"),
        E::Invalid(field, what) => return Problem::new(422, what).field(*field),
        E::Unreadable(_) => 500,
    };
    Problem::new(status, error.to_string())
}
