//! Lays out an invoice as a printable page, without scripts or external resources.

use crate::Logo;
use crate::content::{InvoiceContent, InvoiceTable, Party};
use maud::{DOCTYPE, Markup, PreEscaped, html};

const STYLESHEET: &str = include_str!("invoice.css");
const LOGO_STYLE: &str = "display: block; max-height: 16mm; max-width: 60mm; margin: 0 0 1em auto";

pub(crate) fn render(content: &InvoiceContent, logo: Option<&Logo>) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (content.title) }
                style { (PreEscaped(STYLESHEET)) }
            }
            body {
                @if let Some(logo) = logo {
                    img src=(logo.to_data_url()) alt="" style=(LOGO_STYLE);
                }
                header { h1 { (content.title) } (party(&content.seller)) }
                section.heading {
                    div { h2 { "Customer" } (party(&content.customer)) }
                    dl { @for (name, value) in &content.facts { dt { (name) } dd { (value) } } }
                }
                (table(&content.charges))
                @for note in &content.notes { p { bdi { (note) } } }
                @for summary in &content.summaries { section.summary { (table(summary)) } }
            }
        }
    };
    page.into_string()
}

fn party(party: &Party) -> Markup {
    html! { address { strong dir="auto" { (party.name) } @for line in &party.lines { br; bdi { (line) } } } }
}

fn table(table: &InvoiceTable) -> Markup {
    html! {
        table {
            thead { tr { @for name in &table.header { th { (name) } } } }
            tbody {
                @for row in &table.rows {
                    tr {
                        td { bdi { (row.text) } @if !row.detail.is_empty() { small { (row.detail) } } }
                        @for figure in &row.figures { td { (figure) } }
                    }
                }
            }
            tbody.totals {
                @for total in &table.totals {
                    tr.sum[total.is_bold] {
                        td colspan=(table.header.len() - 1) { (total.label) }
                        td { (total.amount) }
                    }
                }
            }
        }
    }
}
