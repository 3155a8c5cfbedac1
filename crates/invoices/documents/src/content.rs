//! The wording of an invoice or credit note, without a layout.

use crate::{decimal, is_zero, negated};
use invoicing::{AccountSummary, Invoice, InvoiceLine, InvoiceParty, InvoiceTax, InvoiceUnit};
use schema::TaxCategory;

/// Everything that a reader sees, in order.
pub struct InvoiceContent {
    /// The kind and number.
    pub title: String,
    /// The issuer.
    pub seller: Party,
    /// The recipient.
    pub customer: Party,
    /// Dates and references, each with its label.
    pub facts: Vec<(&'static str, String)>,
    /// The lines, taxes and total.
    pub charges: InvoiceTable,
    /// Tax notices, payment terms and the parties' own notes.
    pub notes: Vec<String>,
    /// The calls by jurisdiction and the account's balance, where the invoice has them.
    pub summaries: Vec<InvoiceTable>,
}

/// The seller or the customer.
pub struct Party {
    /// The legal name.
    pub name: String,
    /// The address and the registration numbers.
    pub lines: Vec<String>,
}

/// A column of text, followed by columns of figures.
pub struct InvoiceTable {
    /// The names of all columns.
    pub header: Vec<String>,
    /// The rows.
    pub rows: Vec<Row>,
    /// The sums below the last column.
    pub totals: Vec<InvoiceTotalLine>,
}

/// A row of a [`InvoiceTable`].
pub struct Row {
    /// The first column.
    pub text: String,
    /// Small print below the text; may be empty.
    pub detail: String,
    /// The other columns.
    pub figures: Vec<String>,
}

/// A sum below a [`InvoiceTable`].
pub struct InvoiceTotalLine {
    /// What is summed.
    pub label: String,
    /// The amount, with its currency if it is bold.
    pub amount: String,
    /// Whether it is a final result.
    pub is_bold: bool,
}

impl Row {
    fn new(text: &str, amount: &str) -> Self {
        Self { text: text.to_owned(), detail: String::new(), figures: vec![amount.to_owned()] }
    }
}

impl InvoiceTotalLine {
    fn plain(label: &str, amount: &str) -> Self {
        Self { label: label.to_owned(), amount: amount.to_owned(), is_bold: false }
    }

    fn bold(label: &str, amount: &str, invoice: &Invoice) -> Self {
        Self { label: label.to_owned(), amount: format!("{amount} {}", invoice.currency), is_bold: true }
    }
}

/// The kind and number, such as "Invoice INV-000042".
#[must_use]
pub fn title(invoice: &Invoice) -> String {
    format!("{} {}", if invoice.is_credit_note() { "Credit note" } else { "Invoice" }, invoice.number)
}

/// The text of a mail to which the invoice is attached.
#[must_use]
pub fn cover_letter(invoice: &Invoice) -> String {
    let Invoice { customer, seller, from, through, total, currency, .. } = invoice;
    let (title, mut terms) = (title(invoice), String::new());
    terms.extend(invoice.corrects.iter().map(|number| format!("It corrects {number}.\n")));
    terms.extend(invoice.reason.iter().map(|reason| format!("Reason: {reason}\n")));
    terms += &payment_terms(invoice);
    format!(
        "{title} for {} is attached.\n\nPeriod: {from} to {through}\nTotal: {total} {currency}\n\n{terms}\n\n{}\n",
        customer.name, seller.name
    )
}

/// The total less what was paid on the day of issue.
pub(crate) fn amount_due(invoice: &Invoice) -> String {
    let rest = |paid: &str| Some((decimal(&invoice.total).ok()? - decimal(paid).ok()?).to_string());
    invoice.prepaid.as_deref().and_then(rest).unwrap_or_else(|| invoice.total.clone())
}

pub(crate) fn payment_terms(invoice: &Invoice) -> String {
    let due = amount_due(invoice);
    if is_zero(&due) {
        return "No payment is due.".to_owned();
    }
    if due.starts_with('-') {
        return "The amount is credited to your account.".to_owned();
    }
    let replaced = invoice.replaces.as_ref().map(|old| format!("This invoice replaces {old}, which is cancelled. "));
    let mut terms = format!("{}Please pay {due} {}", replaced.unwrap_or_default(), invoice.currency);
    terms.extend(invoice.due.iter().map(|day| format!(" by {day}")));
    terms.extend(invoice.seller.iban.iter().map(|iban| format!(" to IBAN {}", in_fours(iban))));
    terms.extend(invoice.seller.bic.iter().map(|bic| format!(" (BIC {bic})")));
    format!("{terms}, quoting {}.", if invoice.number.is_empty() { "the invoice number" } else { &invoice.number })
}

/// An IBAN in its print format (ISO 13616).
fn in_fours(iban: &str) -> String {
    iban.as_bytes().chunks(4).map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")
}

/// Why no tax is charged. The words "Reverse charge" are mandatory (VAT Directive, Article 226(11a)).
pub(crate) fn exemption(tax: &InvoiceTax) -> Option<String> {
    let category = match tax.category {
        TaxCategory::Standard | TaxCategory::Zero => return tax.reason.clone(),
        TaxCategory::Exempt => "Exempt",
        TaxCategory::ReverseCharge => "Reverse charge",
        TaxCategory::OutsideScope => "Not subject to tax",
    };
    Some(match &tax.reason {
        Some(reason) if reason.to_lowercase().contains(&category.to_lowercase()) => reason.clone(),
        Some(reason) => format!("{category}: {reason}"),
        None => category.to_owned(),
    })
}

impl InvoiceContent {
    /// Words an invoice or credit note of any release.
    #[must_use]
    pub fn of(invoice: &Invoice) -> Self {
        let (charges, mut notes) = if invoice.taxes.is_empty() {
            (charges_without_prices(invoice), Vec::new())
        } else {
            (charges(invoice), notes(invoice))
        };
        notes.extend(invoice.customer.note.iter().chain(&invoice.seller.note).cloned());
        let balance = invoice.summary.as_ref().map(|summary| balance(invoice, summary));
        Self {
            title: title(invoice),
            seller: party(&invoice.seller),
            customer: party(&invoice.customer),
            facts: facts(invoice),
            charges,
            notes,
            summaries: jurisdictions(invoice).into_iter().chain(balance).collect(),
        }
    }
}

fn party(party: &InvoiceParty) -> Party {
    let mut place: Vec<&str> = party.postcode.iter().chain(&party.city).map(String::as_str).collect();
    if matches!(party.country.as_deref(), Some("US" | "CA" | "GB" | "IE" | "AU" | "NZ" | "IN")) {
        place.reverse();
    }
    let mut lines = party.address.clone();
    lines.extend((!place.is_empty()).then(|| place.join(" ")));
    lines.extend(party.country.iter().map(|code| format!("Country: {code}")));
    lines.extend(party.tax_id.iter().map(|id| format!("Tax ID: {id}")));
    lines.extend(party.registration.iter().map(|number| format!("Registration: {number}")));
    Party { name: party.name.clone(), lines }
}

fn facts(invoice: &Invoice) -> Vec<(&'static str, String)> {
    let of_calls = || invoice.lines.iter().filter(|_| !invoice.is_credit_note());
    let calls: u64 = of_calls().filter_map(|line| line.calls).sum();
    let seconds: u64 = of_calls().filter_map(|line| line.billed_seconds).sum();
    let if_any = |text: String| if calls > 0 { text } else { String::new() };
    let facts = [
        ("Date", invoice.date.clone()),
        ("Due", invoice.due.clone().unwrap_or_default()),
        ("Corrects", invoice.corrects.join(", ")),
        ("Replaces", invoice.replaces.clone().unwrap_or_default()),
        ("Period", format!("{} to {}", invoice.from, invoice.through)),
        ("Time zone", invoice.timezone.clone()),
        ("Account", invoice.account.clone()),
        ("Your reference", invoice.customer.reference.clone().unwrap_or_default()),
        ("Calls", if_any(calls.to_string())),
        ("Minutes", if_any(format!("{}.{:02}", seconds / 60, (seconds % 60 * 100 + 30) / 60))),
        ("Total", format!("{} {}", invoice.total, invoice.currency)),
    ];
    facts.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

fn header(invoice: &Invoice, columns: &[&str]) -> Vec<String> {
    columns.iter().map(ToString::to_string).chain([format!("Amount ({})", invoice.currency)]).collect()
}

/// The mark that links a tax to its lines, if there are several taxes.
fn tax_mark(invoice: &Invoice, index: usize) -> String {
    if invoice.taxes.len() > 1 { format!("({}) ", index + 1) } else { String::new() }
}

fn charges(invoice: &Invoice) -> InvoiceTable {
    let row = |line: &InvoiceLine| {
        let quantity =
            format!("{} {}", line.quantity.as_deref().unwrap_or_default(), line.unit.map_or("", InvoiceUnit::symbol));
        let tax = match &invoice.taxes[..] {
            [only] => format!("{} %", only.percent),
            _ => line.taxes.iter().map(|index| tax_mark(invoice, *index)).collect(),
        };
        let figures = [quantity.trim(), line.unit_price.as_deref().unwrap_or_default(), tax.trim(), &line.amount];
        Row {
            text: line.description.clone(),
            detail: detail(invoice, line),
            figures: figures.map(str::to_owned).into(),
        }
    };
    let mut totals = vec![InvoiceTotalLine::plain("Net", &invoice.net)];
    totals.extend(invoice.taxes.iter().enumerate().map(|(index, tax)| {
        InvoiceTotalLine::plain(
            &format!("{}{} {} % of {}", tax_mark(invoice, index), tax.name, tax.percent, tax.base),
            &tax.amount,
        )
    }));
    totals.push(InvoiceTotalLine::bold("Total", &invoice.total, invoice));
    if let Some(prepaid) = &invoice.prepaid {
        totals.push(InvoiceTotalLine::plain("Already paid", &negated(prepaid)));
        totals.push(InvoiceTotalLine::bold("Amount due", &amount_due(invoice), invoice));
    }
    let header = header(invoice, &["Description", "Quantity", "Unit price", "Tax"]);
    InvoiceTable { header, rows: invoice.lines.iter().map(row).collect(), totals }
}

fn detail(invoice: &Invoice, line: &InvoiceLine) -> String {
    let calls = line.calls.filter(|calls| *calls > 0 && line.unit != Some(InvoiceUnit::Call));
    let days = line.from.as_ref().zip(line.through.as_ref()).filter(|days| *days != (&invoice.from, &invoice.through));
    let parts = [
        calls.map(|calls| format!("{calls} {}", if calls == 1 { "call" } else { "calls" })),
        days.map(|(from, through)| if from == through { from.clone() } else { format!("{from} to {through}") })
            .filter(|days| !line.description.contains(days)),
        line.corrects.clone().filter(|_| invoice.corrects.len() > 1),
        line.note.clone(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" · ")
}

/// A document from before data format 10 keeps the columns with which it was issued.
fn charges_without_prices(invoice: &Invoice) -> InvoiceTable {
    let row = |line: &InvoiceLine| {
        let minutes = line.billed_seconds.map(|seconds| format!("{}:{:02}", seconds / 60, seconds % 60));
        let figures = [line.calls.map(|calls| calls.to_string()), minutes, Some(line.amount.clone())];
        Row {
            text: line.description.clone(),
            detail: String::new(),
            figures: figures.map(Option::unwrap_or_default).into(),
        }
    };
    let totals = vec![
        InvoiceTotalLine::plain("Net", &invoice.net),
        InvoiceTotalLine::plain(&format!("{} {} %", invoice.tax_name, invoice.tax_percent), &invoice.tax),
        InvoiceTotalLine::bold("Total", &invoice.total, invoice),
    ];
    let header = header(invoice, &["Description", "Calls", "Minutes"]);
    InvoiceTable { header, rows: invoice.lines.iter().map(row).collect(), totals }
}

fn notes(invoice: &Invoice) -> Vec<String> {
    let taxes = invoice.taxes.iter().enumerate();
    let mut notes: Vec<String> =
        taxes.filter_map(|(index, tax)| Some(tax_mark(invoice, index) + &exemption(tax)?)).collect();
    notes.extend(invoice.seller_tax.iter().filter(|_| !is_zero(&invoice.tax)).map(|tax| {
        format!("The tax is {} {2}, at {} {2} per {3}.", tax.amount, tax.rate, tax.currency, invoice.currency)
    }));
    notes.extend(invoice.reason.iter().map(|reason| format!("Reason: {reason}")));
    notes.push(payment_terms(invoice));
    notes
}

fn jurisdictions(invoice: &Invoice) -> Option<InvoiceTable> {
    let rows = invoice.jurisdictions.iter().map(|total| {
        let (initial, rest) = total.jurisdiction.as_str().split_at(1);
        Row::new(&(initial.to_uppercase() + rest), &total.amount)
    });
    let table =
        InvoiceTable { header: header(invoice, &["Calls by jurisdiction"]), rows: rows.collect(), totals: Vec::new() };
    (!table.rows.is_empty()).then_some(table)
}

fn balance(invoice: &Invoice, summary: &AccountSummary) -> InvoiceTable {
    let mut rows = vec![
        Row::new("Previous balance", &summary.previous_balance),
        Row::new("Payments and corrections", &summary.payments),
    ];
    let optional = [
        ("Credit notes and other invoices", &summary.credit_notes),
        ("Calls that are not itemised", &summary.not_itemised),
    ];
    rows.extend(
        optional.into_iter().filter(|(_, amount)| !is_zero(amount)).map(|(text, amount)| Row::new(text, amount)),
    );
    rows.push(Row::new(
        if invoice.is_credit_note() { "This credit note" } else { "This invoice" },
        &negated(&invoice.total),
    ));
    let totals =
        vec![InvoiceTotalLine::bold(&format!("Balance on {}", invoice.through), &summary.closing_balance, invoice)];
    InvoiceTable { header: header(invoice, &["Account balance (negative if you owe it)"]), rows, totals }
}
