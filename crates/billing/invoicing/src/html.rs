//! An invoice or credit note as a printable page, without scripts or external resources.

use crate::invoice::{AccountSummary, Invoice, InvoiceParty};
use maud::{DOCTYPE, Markup, PreEscaped, html};

const STYLE: &str = include_str!("invoice.css");

/// The page of an invoice or credit note.
#[must_use]
pub fn html(invoice: &Invoice) -> String {
    let title = if invoice.kind == "credit_note" { "Credit note" } else { "Invoice" };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " " (invoice.number) }
                style { (PreEscaped(STYLE)) }
            }
            body {
                header { h1 { (title) " " (invoice.number) } (party(&invoice.seller)) }
                section.heading { div { h2 { "Customer" } (party(&invoice.customer)) } (facts(invoice)) }
                (lines(invoice))
                @if let Some(it) = &invoice.summary { (summary(invoice, it)) }
                footer { @for note in invoice.customer.note.iter().chain(&invoice.seller.note) { p { (note) } } }
            }
        }
    };
    page.into_string()
}

fn party(party: &InvoiceParty) -> Markup {
    html! {
        address {
            strong { (party.name) }
            @for line in &party.address { br; (line) }
            @if let Some(id) = &party.tax_id { br; "Tax ID: " (id) }
        }
    }
}

fn facts(invoice: &Invoice) -> Markup {
    html! {
        dl {
            dt { "Date" } dd { (invoice.date) }
            @if let Some(due) = &invoice.due { dt { "Due" } dd { (due) } }
            @if !invoice.corrects.is_empty() { dt { "Corrects" } dd { (invoice.corrects.join(", ")) } }
            dt { "Period" } dd { (invoice.from) " to " (invoice.through) }
            dt { "Time zone" } dd { (invoice.timezone) }
            dt { "Account" } dd { (invoice.account) }
        }
    }
}

fn lines(invoice: &Invoice) -> Markup {
    let minutes = |seconds: u64| format!("{}:{:02}", seconds / 60, seconds % 60);
    html! {
        table {
            thead {
                tr { th { "Description" } th { "Calls" } th { "Minutes" } th { "Amount (" (invoice.currency) ")" } }
            }
            tbody {
                @for line in &invoice.lines {
                    tr {
                        td { (line.description) }
                        td { @if let Some(calls) = line.calls { (calls) } }
                        td { @if let Some(seconds) = line.billed_seconds { (minutes(seconds)) } }
                        td { (line.amount) }
                    }
                }
            }
            tbody.totals {
                tr { td colspan="3" { "Net" } td { (invoice.net) } }
                tr { td colspan="3" { (invoice.tax_name) " " (invoice.tax_percent) " %" } td { (invoice.tax) } }
                tr.sum { td colspan="3" { "Total" } td { (invoice.total) " " (invoice.currency) } }
            }
        }
    }
}

fn summary(invoice: &Invoice, summary: &AccountSummary) -> Markup {
    let is_zero = |amount: &str| amount.bytes().all(|sign| matches!(sign, b'0' | b'.'));
    let charged = match invoice.total.strip_prefix('-') {
        Some(credit) => credit.to_owned(),
        None if is_zero(&invoice.total) => invoice.total.clone(),
        None => format!("-{}", invoice.total),
    };
    let optional = [("Credit notes", &summary.credit_notes), ("Calls that are not itemised", &summary.not_itemised)];
    html! {
        section.summary {
            h2 { "Account balance" }
            table {
                tr { td { "Previous balance" } td { (summary.previous_balance) } }
                tr { td { "Payments and corrections" } td { (summary.payments) } }
                @for (name, amount) in optional { @if !is_zero(amount) { tr { td { (name) } td { (amount) } } } }
                tr { td { "This invoice" } td { (charged) } }
                tr.sum {
                    td { "Balance on " (invoice.through) }
                    td { (summary.closing_balance) " " (invoice.currency) }
                }
            }
            p { "A negative balance is owed to " (invoice.seller.name) "." }
        }
    }
}
