//! Keeps a restored cluster from issuing an invoice number that the lost one has used.

use api::{NextInvoices, Problem, ResumeInvoices};
use ledger::{BillingRecord, BillingRecordCounter, Change, RecoveryStep};
use raft_store::Handle;
use schema::Name;
use std::collections::BTreeMap;

/// Checks that invoices and credit notes may be issued.
///
/// # Errors
/// 409 between a restore and [`resume`].
pub fn check(tables: &Handle) -> Result<(), Problem> {
    if tables.ledger().holds_invoices() {
        let what = "this cluster was restored, and the lost one may have issued the next invoice numbers";
        return Err(Problem::new(409, what).hint("name the last number with `tandem invoices resume`"));
    }
    Ok(())
}

/// Continues each series after the last number that the lost cluster issued.
///
/// # Errors
/// 409 if invoices are not held, and 422 for a number that cannot be the last or a series that is not named.
pub async fn resume(tables: &Handle, request: &ResumeInvoices) -> Result<NextInvoices, Problem> {
    if !tables.ledger().holds_invoices() {
        return Err(Problem::new(409, "invoices are not on hold").hint("this is needed only once after a restore"));
    }
    let mut last = issued(tables);
    let refuse = |what: String, hint: &str| Problem::new(422, what).field("last").hint(hint);
    let mut unnamed: Vec<Name> = last.keys().cloned().collect();
    for number in &request.last {
        let parts = number.rsplit_once('-').and_then(|(series, serial)| Some((series, serial.parse::<u32>().ok()?)));
        let (series, serial) =
            parts.ok_or_else(|| refuse(format!("{number:?} is not an invoice number"), "write it like INV-000042"))?;
        let known = last.get_mut(series).ok_or_else(|| {
            refuse(format!("no seller has the series {series:?}"), "correct it, or add the seller first")
        })?;
        if u64::from(serial) < *known {
            return Err(refuse(
                format!("{} exists already", BillingRecord::number_in(series, *known)),
                "name the last number",
            ));
        }
        *known = serial.into();
        unnamed.retain(|name| **name != *series);
    }
    if let Some(series) = unnamed.first().filter(|_| !request.none_issued) {
        let what = format!("the lost cluster may have issued {}", BillingRecord::number_in(series, last[series] + 1));
        return Err(refuse(what, "name the last number of that series, or add --none-issued"));
    }
    let next = last.iter().map(|(series, serial)| BillingRecord::number_in(series, serial + 1)).collect();
    tables.submit(Change::Recover(RecoveryStep::ResumeInvoices(last.into_iter().collect()))).await?;
    Ok(NextInvoices { next })
}

/// The last serial number of each seller's series.
fn issued(tables: &Handle) -> BTreeMap<Name, u64> {
    let view = tables.view();
    let sellers = view
        .tables()
        .accounts()
        .values()
        .filter_map(|account| view.account(account.invoice.as_ref()?.seller.as_deref()?));
    let series = sellers.filter_map(|seller| Some(seller.invoice.as_ref()?.series.clone()));
    series.map(|series| (series.clone(), tables.ledger().count(&BillingRecordCounter::Series(series)))).collect()
}
