//! Invoices as files, and the journal for accounting. The `documents` crate writes their content.

pub use documents::InvoiceFileFormat;

use crate::changes::decks::{self, Download};
use api::{Principal, Problem};
use documents::Logo;
use documents::journal::{self, JournalRow, JournalVoucher};
use invoicing::{Invoice, ParsePeriodError, Period};
use ledger::credit::{Calendar, Day};
use ledger::{BillingRecord, Payment};
use primitives::clock::Wall;
use raft_store::Handle;
use routing::View;

/// An invoice or credit note as a file. It is written at low priority, and only a few at a time.
///
/// # Errors
/// 409 if the format cannot represent the invoice or a font is missing, 503 if the node is busy.
pub async fn render(
    tables: &Handle,
    principal: &Principal,
    invoice: Invoice,
    format: InvoiceFileFormat,
) -> Result<Download, Problem> {
    let logo = find_logo(tables, &invoice.account);
    let file_name = Some(file_name(&invoice, format));
    let job =
        move || format.render_with_logo(&invoice, logo.as_ref()).map_err(|error| Problem::new(409, error.to_string()));
    Ok(Download { media_type: format.media_type(), file_name, bytes: decks::run(principal, job).await? })
}

/// The logo on the invoices to an account: the current one of its reseller.
pub(crate) fn find_logo(tables: &Handle, account: &str) -> Option<Logo> {
    let view = tables.view();
    let reseller = tables.ledger().reseller_of(view.tables(), account)?.clone();
    let (media_type, bytes) = view.tables().brand_owned_by(Some(&reseller))?.logo_file()?;
    Some(Logo { media_type, bytes })
}

/// Why a draft would have no XML once it is issued.
#[must_use]
pub fn xml_warning(draft: &Invoice) -> Option<String> {
    let error = documents::check_xml(draft).err()?;
    Some(format!("the invoice to {} has no XML: {error}", draft.account))
}

pub(crate) fn file_name(invoice: &Invoice, format: InvoiceFileFormat) -> String {
    format!("{}.{}", invoice.number.replace('+', "_"), format.extension())
}

/// The postings of the invoices, credit notes and payments that are dated in a period, as CSV.
///
/// # Errors
/// 400 for an invalid period, 403 for an account's token, 500 if a record is unreadable.
pub async fn journal(tables: &Handle, principal: &Principal, period: &str) -> Result<Download, Problem> {
    principal.require_staff("the journal")?;
    let period: Period =
        period.parse().map_err(|error: ParsePeriodError| Problem::parameter("period", error.to_string()))?;
    // What resellers bill and receive belongs in their own books.
    let view = tables.view();
    let resold = tables.ledger().list_resold_accounts(view.tables());
    let mut payments = tables.payments(None, usize::MAX).await?;
    payments.retain(|payment| !resold.contains_key(&payment.account));
    let add = move |all: &mut Vec<_>, record: BillingRecord| {
        if !resold.contains_key(&record.account) {
            all.push(invoice_rows(&record, period));
        }
    };
    let invoices = tables.fold_billing_records(None, add).await?;
    let write = move || {
        let mut rows = Vec::new();
        for some in invoices.into_iter().chain(payments.iter().map(|payment| payment_rows(&view, payment, period))) {
            rows.extend(some?);
        }
        // By date, kind and document. The sort is stable, so the rows of a document stay together.
        rows.sort_by(|one: &JournalRow, other: &JournalRow| one[..3].cmp(&other[..3]));
        let mut csv = csv::Writer::from_writer(Vec::new());
        csv.write_record(journal::JOURNAL_COLUMNS).map_err(failed)?;
        for row in &rows {
            csv.write_record(row.iter().map(|cell| cdr_log::csv_cell(cell).into_owned())).map_err(failed)?;
        }
        csv.into_inner().map_err(failed)
    };
    let file_name = Some(format!("journal-{}-{}.csv", period.first, period.last));
    Ok(Download { media_type: "text/csv; charset=utf-8", file_name, bytes: decks::run(principal, write).await? })
}

fn invoice_rows(record: &BillingRecord, period: Period) -> Result<Vec<JournalRow>, Problem> {
    let is_due =
        |invoice: &Invoice| Day::parse(&invoice.date).is_some_and(|day| (period.first..=period.last).contains(&day));
    let invoice = invoicing::invoice_of(record).map_err(failed)?.filter(is_due);
    invoice.map_or(Ok(Vec::new()), journal::postings).map_err(failed)
}

fn payment_rows(view: &View, payment: &Payment, period: Period) -> Result<Vec<JournalRow>, Problem> {
    let account = view.account(&payment.account);
    let day = Calendar::of(account.and_then(|it| it.timezone.as_deref())).day(Wall(payment.at));
    let is_correction = !payment.correction.is_empty();
    // Such a correction replaces the call charges of a restored backup, which invoices cover.
    let stands_for_calls = is_correction && payment.reference.starts_with(Payment::RESTORE_REFERENCE_PREFIX);
    let is_to_vendor = ledger::vendor::account_of(&payment.account).is_some();
    if stands_for_calls || is_to_vendor || !(period.first..=period.last).contains(&day) {
        return Ok(Vec::new());
    }
    let (kind, contra) = if is_correction { ("correction", "corrections") } else { ("payment", "bank") };
    let customer = account.and_then(|it| it.invoice.as_deref());
    let seller = customer.and_then(|it| view.account(it.seller.as_deref()?)?.invoice.as_deref());
    let voucher = JournalVoucher {
        date: &day.to_string(),
        kind,
        document: &payment.reference,
        seller: seller.map_or("", |it| &it.name),
        account: &payment.account,
        customer: customer.map_or("", |it| &it.name),
        customer_tax_id: customer.and_then(|it| it.tax_id.as_deref()).unwrap_or_default(),
        currency: account.map_or("", |it| it.currency.as_str()),
        exchange: ("", ""),
    };
    let amount = ledger::shown(payment.amount, account.map(|it| it.currency));
    Ok(voucher.receipt(contra, &payment.correction, &amount).map_err(failed)?.into())
}

fn failed(error: impl std::fmt::Display) -> Problem {
    Problem::new(500, format!("the journal cannot be written: {error}"))
}
