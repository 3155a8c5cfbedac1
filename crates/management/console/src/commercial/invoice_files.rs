//! Downloads of invoices and of the journal.

use super::invoices::{invoicing, months};
use super::rates::download;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use control::invoices::invoice_files::{self, InvoiceFileFormat};
use maud::html;

pub(crate) async fn invoice(cx: Cx, format: InvoiceFileFormat) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    download(&cx, invoice_files::render(cx.tables(), cx.principal(), invoice, format).await?)
}

pub(super) async fn journal(cx: Cx) -> Reply {
    if let Some(period) = cx.value("period") {
        return download(&cx, invoice_files::journal(cx.tables(), cx.principal(), period).await?);
    }
    let body = html! {
        p.muted { "The invoices, credit notes and payments dated in a month, as postings for your accounting system." }
        (ui::filters(&cx, "Download CSV", html! { (Field::select(&cx, "period", "Month", months(&cx, 0))) }))
    };
    cx.page("Journal", body)
}
