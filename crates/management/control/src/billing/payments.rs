//! Posts payments to the ledger, at most once per balance and reference.

use crate::billing::accounts::{payment, unknown};
use crate::resellers::{require_seller_of, sees_account};
use api::{Paid, Pay, Principal, Problem, now};
use ledger::{ChangeOutcome, Payment, shown, vendor};
use raft_store::Handle;
use schema::Currency;

/// An account's currency; `None` if it was removed from the tables but the ledger still has the balance `book`.
///
/// # Errors
/// 404 if there is no such account.
pub fn currency(tables: &Handle, name: &str, book: &str) -> Result<Option<Currency>, Problem> {
    let view = tables.view();
    match view.account(name) {
        Some(account) => Ok(Some(account.currency)),
        None if vendor::account_of(name).is_none() && tables.books().book(book).is_some() => Ok(None),
        None => Err(unknown(view.tables(), name)),
    }
}

/// Posts a payment to the balance `book`, which belongs to the account `name`.
/// A repeated reference posts nothing.
///
/// # Errors
/// 404 for an unknown account, 422 for an invalid amount or reference, 409 if the reference has another amount.
pub async fn post(tables: &Handle, name: &str, book: &str, principal: &Principal, asked: Pay) -> Result<Paid, Problem> {
    require_seller_of(tables.view().tables(), principal, name)?;
    if book != name {
        principal.require_staff("a payment to a vendor")?;
    }
    let currency = currency(tables, name, book)?;
    let is_correction = !asked.correction.trim().is_empty();
    if currency.is_none() && !is_correction {
        let what = format!("account `{name}` has been deleted, so it accepts only corrections, not payments");
        return Err(Problem::new(409, what)
            .hint("post a correction to settle its remaining balance, or recreate the account with `tandem apply`"));
    }
    let wrong = |field: &str, error: ledger::PaymentError| Problem::new(422, error.to_string()).field(field);
    let money = ledger::amount(asked.amount.trim(), currency, is_correction).map_err(|error| wrong("amount", error))?;
    let wanted = Payment {
        account: book.into(),
        reference: asked.reference.trim().to_owned(),
        amount: money,
        at: now().0,
        who: asked.who,
        token: principal.token.clone(),
        correction: asked.correction.trim().to_owned(),
        request: 0,
    };
    wanted.check().map_err(|error| wrong("reference", error))?;
    let warning = if book == name { foreign_invoice(tables, principal, name, &wanted.reference).await? } else { None };
    if book != name && tables.books().book(book).is_none() {
        // The ledger accepts a payment only for an account or an existing balance.
        tables.money(vec![ledger::credit::BalanceOperation::Open { account: book.into() }]).await?;
    }
    let (booked, known) = match tables.pay(wanted.clone()).await? {
        ChangeOutcome::Done => (wanted, false),
        ChangeOutcome::Known(there) if there.amount != wanted.amount => {
            let what = format!(
                "payment `{}` was already posted at {} with the amount {}, not {}",
                there.reference,
                payment(&there, currency).at,
                shown(there.amount, currency),
                shown(wanted.amount, currency)
            );
            return Err(Problem::new(409, what).field("reference").hint("use a new reference for a different payment"));
        }
        ChangeOutcome::Known(there) => (there, true),
        ChangeOutcome::NoAccount => return Err(unknown(tables.view().tables(), name)),
        ChangeOutcome::Elsewhere(_) | ChangeOutcome::Stranger => {
            return Err(Problem::new(500, "unexpected response from the ledger"));
        }
    };
    let balance = tables.books().book(book).map_or_else(Default::default, ledger::credit::AccountBook::balance);
    let mut payment = payment(&booked, currency);
    if principal.account.is_some() {
        // The provider's staff may have posted it first.
        payment.author = api::Author::default();
    }
    Ok(Paid { payment, known, balance: shown(balance, currency), warning })
}

/// A warning if a payment's reference names the invoice of another account.
async fn foreign_invoice(
    tables: &Handle,
    principal: &Principal,
    account: &str,
    reference: &str,
) -> Result<Option<String>, Problem> {
    for word in reference.split([' ', '/', ',', ';', ':', '#']) {
        if word.contains('-')
            && let Some(record) = tables.billing_record(word).await?
            && *record.account != *account
            && sees_account(tables.view().tables(), principal, &record.account)
        {
            return Ok(Some(format!(
                "{word} is an invoice of {}, not of {account}; check the account",
                record.account
            )));
        }
    }
    Ok(None)
}
