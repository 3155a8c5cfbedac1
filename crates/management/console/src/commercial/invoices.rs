//! Invoices and credit notes, and closing a month.

use super::{amount, customer_url, form_card, page_url};
use crate::change::Review;
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, Tone};
use crate::{Cx, Halt, Reply};
use api::{ClosePeriod, ClosedAccount, Problem, ReportQuery, Scope};
use control::invoices::Invoicing;
use control::reports;
use invoicing::{Invoice, InvoiceParty};
use jiff::ToSpan as _;
use maud::{Markup, html};
use rust_decimal::Decimal;
use std::collections::BTreeMap;

/// The invoices that a page loads.
const BATCH: usize = 1_000;

pub(crate) fn invoicing(cx: &Cx) -> Invoicing {
    Invoicing::new(cx.tables(), cx.control(), cx.principal().clone())
}

/// The values and labels of the last twelve months, starting `skipped` months ago.
pub(crate) fn months(cx: &Cx, skipped: usize) -> Vec<(String, String)> {
    let months = cx.local(api::now()).date().first_of_month().series(-1.month()).skip(skipped).take(12);
    months.map(|month| (month.strftime("%Y-%m").to_string(), month.strftime("%B %Y").to_string())).collect()
}

pub(super) async fn list(cx: Cx) -> Reply {
    let actions = html! { @if cx.may(Scope::Accounts) { (ui::primary_link("/invoices/close", "Close a month")) } };
    cx.page_with("Invoices", actions, of_account(&cx, None).await?)
}

/// The list of one account's invoices, or of all that the viewer may see.
pub(crate) async fn of_account(cx: &Cx, account: Option<&str>) -> Result<Markup, Halt> {
    let most = batch(cx, "invoices", BATCH);
    let invoices = invoicing(cx).list(account.map(str::to_owned), cx.value("after"), most).await?;
    let more = invoices.get(most - 1).map(|last| last.number.to_string());
    let rows = invoices.iter().map(|invoice| {
        let mut cells = vec![Cell::mono(&invoice.number).link(page_url(cx, "invoices", &invoice.number))];
        cells.extend(account.is_none().then(|| Cell::text(&invoice.account).link(customer_url(&invoice.account))));
        cells.extend([
            Cell::text(format!("{} to {}", invoice.from, invoice.through)),
            Cell::text(&invoice.date),
            invoice.due.as_ref().map_or_else(|| Cell::badge(Tone::Info, "credit note"), Cell::text),
            amount::cell(&invoice.net, &invoice.currency),
            amount::cell(&invoice.total, &invoice.currency),
        ]);
        cells
    });
    let mut columns = vec![Column::text("Number")];
    columns.extend(account.is_none().then(|| Column::text("Customer")));
    columns.extend([
        Column::text("Period").wide_only(),
        Column::text("Issued"),
        Column::text("Due").wide_only(),
        Column::number("Net").wide_only(),
        Column::number("Total"),
    ]);
    let list =
        List::new("invoices", columns).more(more).empty("No invoices yet", "They are issued when a month is closed.");
    if account.is_some() { list.page_size(10).render(cx, rows) } else { list.render(cx, rows) }
}

pub(crate) async fn show(cx: Cx) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    let (here, is_invoice) = (page_url(&cx, "invoices", &invoice.number), invoice.kind == "invoice");
    let actions = html! {
        @if is_invoice { (ui::link_button(format!("{here}/calls"), "Itemised calls")) }
        (ui::primary_link(format!("{here}/html"), "Download to print"))
    };
    let mut dates =
        vec![("Period", html! { (invoice.from) " to " (invoice.through) }), ("Issued", html! { (invoice.date) })];
    dates.extend(invoice.due.as_ref().map(|due| ("Due", html! { (due) })));
    dates.extend(
        invoice.corrects.iter().map(|it| ("Corrects", html! { a href=(page_url(&cx, "invoices", it)) { (it) } })),
    );
    let body = html! {
        div.card.letterhead { (party("From", &invoice.seller)) (party("To", &invoice.customer)) (ui::facts(&dates)) }
        (ui::card("Charges", lines(&invoice)))
        @for note in [&invoice.seller.note, &invoice.customer.note].into_iter().flatten() { p.muted { (note) } }
    };
    cx.page_with(format!("{} {}", if is_invoice { "Invoice" } else { "Credit note" }, invoice.number), actions, body)
}

fn party(role: &str, party: &InvoiceParty) -> Markup {
    html! {
        p {
            span.muted { (role) } br;
            strong { (party.name) }
            @for line in &party.address { br; (line) }
            @if let Some(id) = &party.tax_id { br; "Tax ID " (id) }
        }
    }
}

fn lines(invoice: &Invoice) -> Markup {
    let money = |amount: &str| html! { td.num { (amount::markup(amount, &invoice.currency)) } };
    html! {
        table.sheet {
            thead { tr { th { "Description" } th.num { "Calls" } th.num { "Billed time" } th.num { "Amount" } } }
            tbody {
                @for line in &invoice.lines {
                    tr {
                        td { (line.description) }
                        td.num { (line.calls.map(ui::count).unwrap_or_default()) }
                        td.num {
                            (line.billed_seconds.map(|seconds| ui::duration(seconds * 1_000)).unwrap_or_default())
                        }
                        (money(&line.amount))
                    }
                }
            }
            tfoot {
                tr { th colspan="3" scope="row" { "Net" } (money(&invoice.net)) }
                tr {
                    th colspan="3" scope="row" { (invoice.tax_name) " " (invoice.tax_percent) " %" }
                    (money(&invoice.tax))
                }
                tr.total { th colspan="3" scope="row" { "Total" } (money(&invoice.total)) }
            }
        }
    }
}

pub(crate) async fn html(cx: Cx) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    cx.download(&format!("{}.html", invoice.number), "text/html; charset=utf-8", invoicing::html(&invoice))
}

pub(crate) async fn calls(cx: Cx) -> Reply {
    let number = cx.param("number");
    let chunks = invoicing(&cx).itemise(number).await?;
    cx.download(&format!("{number}-calls.csv"), "text/csv; charset=utf-8", axum::body::Body::from_stream(chunks))
}

pub(super) async fn close_form(cx: Cx) -> Reply {
    let view = cx.view();
    let invoiced =
        view.tables().accounts().values().filter(|it| it.invoice.as_ref().is_some_and(|it| it.seller.is_some()));
    let accounts: Vec<_> = invoiced.map(|account| (&*account.name, &*account.name)).collect();
    if accounts.is_empty() {
        let hint =
            "Create an account with your company's invoice details, and name it as the seller in each customer's.";
        return cx.page("Close a month", ui::empty("No customer is invoiced", hint));
    }
    let fields = html! {
        (Field::select(&cx, "period", "Month", months(&cx, 1)))
        (Field::select(&cx, "account", "Customer", [("", "All customers")].into_iter().chain(accounts)))
    };
    let body = html! {
        p.muted { "Each customer gets one invoice, which never changes. Closing a month again issues no second one." }
        (form_card(&cx, "Preview", fields))
    };
    cx.page("Close a month", body)
}

fn with_result<'a>(accounts: &'a [ClosedAccount], result: &'a str) -> impl Iterator<Item = &'a ClosedAccount> {
    accounts.iter().filter(move |account| account.result == result)
}

fn failures(accounts: &[ClosedAccount]) -> Vec<String> {
    accounts.iter().filter_map(|it| Some(format!("{}: {}", it.account, it.error.as_ref()?))).collect()
}

/// Warnings about the accounts that have call charges in a month, but that nobody invoices.
async fn without_seller(cx: &Cx, month: &str) -> Result<Vec<String>, Problem> {
    let Ok(first) = format!("{month}-01").parse::<jiff::civil::Date>() else { return Ok(Vec::new()) };
    let (since, until) = (Some(first.to_string()), Some(first.saturating_add(1.month()).to_string()));
    let query = ReportQuery { by: Some("account".to_owned()), since, until, ..ReportQuery::default() };
    let report = reports::report(cx.control(), cx.tables(), cx.principal(), cdr_reports::Kind::Spend, query).await?;
    let view = cx.view();
    let warning = |row: &api::ReportRow| {
        let (name, spend) = (row.account.as_deref()?, amount::text(row.spend.as_deref()?, row.currency.as_deref()?));
        let seller = view.account(name).and_then(|account| account.invoice.as_ref()?.seller.as_ref());
        seller
            .is_none()
            .then(|| format!("account {name} has calls for {spend}, but gets no invoice: it has no `seller`"))
    };
    Ok(report.rows.iter().filter_map(warning).collect())
}

pub(super) async fn close(cx: Cx) -> Reply {
    let (period, account) = (cx.required("period")?.to_owned(), cx.value("account").map(str::to_owned));
    let request = ClosePeriod { period, account, dry_run: true };
    let accounts = invoicing(&cx).close(&request).await?.accounts;
    let drafts: Vec<&Invoice> = with_result(&accounts, "draft").filter_map(|it| it.invoice.as_ref()).collect();
    if drafts.is_empty() {
        return match failures(&accounts).into_iter().next() {
            Some(failure) => Err(Problem::new(409, failure).into()),
            None => cx.redirect("/invoices", &format!("Nothing is left to invoice for {}.", request.period)),
        };
    }
    let mut totals = BTreeMap::<&str, Decimal>::new();
    for draft in &drafts {
        *totals.entry(&draft.currency).or_default() += amount::decimal(&draft.total);
    }
    let count = |result: &str| with_result(&accounts, result).count().to_string();
    let effect = ui::stats(html! {
        (ui::stat("New invoices", count("draft"), "", Tone::Info))
        @for (currency, total) in totals {
            (ui::stat("Total", amount::markup(&total.to_string(), currency), "With tax", Tone::Neutral))
        }
        (ui::stat("Already invoiced", count("already_closed"), "", Tone::Neutral))
        (ui::stat("Nothing to invoice", count("nothing_to_invoice"), "", Tone::Neutral))
    });
    let mut warnings = failures(&accounts);
    if request.account.is_none() && !cx.is_confirmed() {
        warnings.extend(without_seller(&cx, &request.period).await?);
    }
    for draft in &drafts {
        let missing = draft.summary.as_ref().map(|it| &it.not_itemised).filter(|it| !amount::decimal(it).is_zero());
        let warning = |missing| {
            format!("{}: {missing} {} of calls have no CDR and are not invoiced", draft.account, draft.currency)
        };
        warnings.extend(missing.map(warning));
    }
    let line = |it: &&Invoice| {
        format!(
            "+ invoice to {} for {} to {}: {}",
            it.account,
            it.from,
            it.through,
            amount::text(&it.total, &it.currency)
        )
    };
    Review::new(format!("Close {}", request.period))
        .lines(drafts.iter().map(line).collect::<Vec<_>>())
        .warnings(warnings)
        .effect(effect)
        .without_comment()
        .button("Issue invoices")
        .confirm(&cx)?;
    let closed = invoicing(&cx).close(&ClosePeriod { dry_run: false, ..request.clone() }).await?.accounts;
    let (issued, failed) = (with_result(&closed, "issued").count(), with_result(&closed, "failed").count());
    let failed =
        if failed == 0 { String::new() } else { format!(" Failed: {failed}; close the month again to see why.") };
    cx.redirect("/invoices", &format!("Closed {}. Invoices issued: {issued}.{failed}", request.period))
}
