//! Invoices and credit notes, and closing a month.

use super::{amount, form_card, page_url};
use crate::change::ConfirmationPage;
use crate::list::{Cell, Column, List, batch};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{ClosePeriod, ClosedAccount, Problem, Scope};
use control::invoices::Invoicing;
use control::resellers::manages_account;
use documents::content::{InvoiceContent, InvoiceTable, Party};
use invoicing::{Invoice, InvoiceStatus, Settlement};
use jiff::ToSpan as _;
use maud::{Markup, html};
use rust_decimal::Decimal;
use std::collections::BTreeMap;

/// The invoices that a page loads.
const INVOICES_PER_PAGE: usize = 1_000;

pub(crate) fn invoicing(cx: &Cx) -> Invoicing {
    Invoicing::new(cx.tables(), cx.control(), cx.principal().clone())
}

/// The values and labels of the last twelve months, starting `skipped` months ago.
pub(crate) fn months(cx: &Cx, skipped: usize) -> Vec<(String, String)> {
    let months = cx.local(api::now()).date().first_of_month().series(-1.month()).skip(skipped).take(12);
    months.map(|month| (month.strftime("%Y-%m").to_string(), month.strftime("%B %Y").to_string())).collect()
}

pub(super) async fn list(cx: Cx) -> Reply {
    let actions = html! {
        (ui::link_button("/invoices/journal", "Journal"))
        @if cx.may(Scope::Accounts) { (ui::primary_link("/invoices/close", "Close a month")) }
    };
    let tabs = ui::tabs(&cx, "status", &[("all", "All"), ("open", "Open"), ("overdue", "Overdue"), ("paid", "Paid")]);
    cx.page_with("Invoices", actions, html! { (tabs) (of_account(&cx, None).await?) })
}

const fn status_badge(status: InvoiceStatus) -> (StatusColour, &'static str) {
    match status {
        InvoiceStatus::Open => (StatusColour::Warn, "open"),
        InvoiceStatus::Overdue => (StatusColour::Bad, "overdue"),
        InvoiceStatus::Paid => (StatusColour::Good, "paid"),
        InvoiceStatus::Cancelled => (StatusColour::Neutral, "cancelled"),
        InvoiceStatus::Credited => (StatusColour::Info, "credit note"),
    }
}

/// The list of one account's invoices, or of all that the viewer may see.
pub(crate) async fn of_account(cx: &Cx, account: Option<&str>) -> Result<Markup, EarlyReturn> {
    let most = batch(cx, "invoices", INVOICES_PER_PAGE);
    let status: Option<InvoiceStatus> = serde_json::from_value(cx.value("status").into()).ok();
    let invoices = invoicing(cx).list(account.map(str::to_owned), status, cx.value("after"), most).await?;
    let more = invoices.get(most - 1).map(|last| last.number.to_string());
    // A reseller's list of all invoices has those that it has issued.
    let is_listed = |invoice: &&Invoice| account.is_some() || cx.principal().account.as_ref() != Some(&invoice.account);
    let rows = invoices.iter().filter(is_listed).map(|invoice| {
        let badge = invoice.settlement.as_ref().map(|it| status_badge(it.status));
        let mut cells = vec![Cell::mono(&invoice.number).link(page_url(cx, "invoices", &invoice.number))];
        cells.extend(
            account.is_none().then(|| Cell::text(&invoice.account).link(page_url(cx, "customers", &invoice.account))),
        );
        cells.extend([
            Cell::text(format!("{} to {}", invoice.from, invoice.through)),
            Cell::text(&invoice.date),
            invoice.due.as_ref().map_or_else(Cell::none, Cell::text),
            amount::cell(&invoice.net, &invoice.currency),
            amount::cell(&invoice.total, &invoice.currency),
            badge.map_or_else(Cell::none, |(tone, text)| Cell::badge(tone, text)),
        ]);
        cells
    });
    let mut columns = vec![Column::text("Number")];
    columns.extend(account.is_none().then(|| Column::text("Customer")));
    columns.extend([
        Column::text("Period").wide_only(),
        Column::text("Issued").wide_only(),
        Column::text("Due").wide_only(),
        Column::number("Net").wide_only(),
        Column::number("Total"),
        Column::text("Status"),
    ]);
    let none = if status.is_some() { "No such invoices" } else { "No invoices yet" };
    let list = List::new("invoices", columns).more(more).empty(none, "They are issued when a month is closed.");
    if account.is_some() { list.page_size(10).render(cx, rows) } else { list.render(cx, rows) }
}

/// The card with an account's statement of the chosen month, by default the current one.
pub(crate) async fn statement(cx: &Cx, account: &str) -> Markup {
    let months = months(cx, 0);
    let month = cx.value("month").or(months.first().map(|(month, _)| &**month)).unwrap_or_default();
    let statement = invoicing(cx).statement(account, month).await;
    let body = html! {
        (ui::filters(cx, "Show", html! { (Field::select(cx, "month", "Month", months.clone())) }))
        (statement.map_or_else(|problem| ui::problem(&problem), |it| statement_table(&it)))
    };
    ui::card("Statement", body)
}

/// The cards with a vendor's statement of the chosen month and its netting; nothing for other accounts.
pub(crate) async fn vendor_statement(cx: &Cx, account: &str) -> Markup {
    let (books, months) = (invoicing(cx), months(cx, 0));
    if !books.is_vendor(account) {
        return html! {};
    }
    let month = cx.value("month").or(months.first().map(|(month, _)| &**month)).unwrap_or_default();
    let netting = match books.netting(account, month).await {
        Ok(netting) => netting,
        Err(problem) => return ui::problem(&problem),
    };
    let cells = |label: &str, amount: &str| {
        html! { th scope="row" { (label) } td.num { (amount::markup(amount, &netting.vendor.currency)) } }
    };
    let table = html! {
        table.sheet {
            tbody {
                tr { (cells("Partner owed at the start", &netting.opening)) }
                tr { (cells("Sales", &netting.sales)) }
                tr { (cells("Purchases", &netting.purchases)) }
                tr { (cells("Payments", &netting.payments)) }
                tr.total { (cells("Partner owes (negative if you do)", &netting.closing)) }
            }
        }
    };
    html! {
        @if let Some(calls) = netting.vendor.calls_without_cost {
            (ui::notice(ui::StatusColour::Warn, format!("Answered calls that had no buy rate, and are not in the statement: {calls}")))
        }
        (ui::card("Vendor statement", statement_table(&netting.vendor)))
        (ui::card("Netting", table))
    }
}

fn statement_table(statement: &invoicing::Statement) -> Markup {
    let calls = format!("Calls ({})", ui::count(statement.call_count));
    let changes = [
        (&*calls, &statement.calls),
        ("Monthly fees", &statement.fees),
        ("Included minutes", &statement.bundle_credits),
        ("Adjustments", &statement.adjustments),
        ("Tax", &statement.tax),
        ("Rounding", &statement.rounding),
        ("Payments", &statement.payments),
    ];
    let cells = |label: &str, amount: &str| {
        html! { th scope="row" { (label) } td.num { (amount::markup(amount, &statement.currency)) } }
    };
    html! {
        table.sheet {
            tbody {
                tr { (cells("Opening balance", &statement.opening_balance)) }
                @for (label, amount) in changes {
                    @if !amount::decimal(amount).is_zero() { tr { (cells(label, amount)) } }
                }
                tr.total {
                    (cells(
                        if statement.complete { "Closing balance" } else { "Balance so far" },
                        &statement.closing_balance,
                    ))
                }
            }
        }
    }
}

pub(crate) async fn show(cx: Cx) -> Reply {
    let invoice = invoicing(&cx).get(cx.param("number")).await?;
    let settlement = invoicing(&cx).settlement(&invoice.number).await?;
    let (here, content) = (page_url(&cx, "invoices", &invoice.number), InvoiceContent::of(&invoice));
    let button = |path: &str, label: &str| ui::link_button(format!("{here}/{path}"), label);
    let actions = html! {
        @if invoice.summary.is_some() || !invoice.is_credit_note() { (button("calls", "Itemised calls")) }
        (button("html", "HTML"))
        (button("xml", "E-invoice (XML)"))
        (ui::primary_link(format!("{here}/pdf"), "Download PDF"))
    };
    let corrections = html! {
        @if cx.may(Scope::Accounts) { (button("mail", "Mail")) }
        @if cx.may(Scope::Accounts) || manages_account(cx.view().tables(), cx.principal(), &invoice.account) {
            @if !matches!(settlement.status, InvoiceStatus::Cancelled | InvoiceStatus::Credited) {
                (button("credit", "Credit"))
                (button("cancel", "Cancel"))
            }
            @if !invoice.is_credit_note() && settlement.replaced_by.is_none() { (button("reissue", "Reissue")) }
        }
    };
    let body =
        html! { (ui::card_with("Status", corrections, standing(&cx, &invoice, &settlement))) (document(&content)) };
    cx.page_with(&content.title, actions, body)
}

fn standing(cx: &Cx, invoice: &Invoice, settlement: &Settlement) -> Markup {
    let (tone, status) = status_badge(settlement.status);
    let outstanding = amount::markup(&settlement.outstanding, &invoice.currency);
    let mut facts = vec![("Outstanding", html! { (outstanding) " " (ui::badge(tone, status)) })];
    for (relation, numbers) in [
        ("Corrects", &invoice.corrects[..]),
        ("Replaces", invoice.replaces.as_slice()),
        ("Corrected by", &settlement.credit_notes[..]),
        ("Replaced by", settlement.replaced_by.as_slice()),
    ] {
        facts.extend(numbers.iter().map(|it| (relation, html! { a href=(page_url(cx, "invoices", it)) { (it) } })));
    }
    ui::facts(&facts)
}

/// An invoice in the words of its PDF.
pub(super) fn document(content: &InvoiceContent) -> Markup {
    let facts: Vec<_> = content.facts.iter().map(|(name, value)| (*name, html! { (value) })).collect();
    html! {
        div.card.letterhead { (party("From", &content.seller)) (party("To", &content.customer)) (ui::facts(&facts)) }
        div.card { (table(&content.charges)) }
        @for note in &content.notes { p.muted { (note) } }
        @for summary in &content.summaries { div.card { (table(summary)) } }
    }
}

fn party(role: &str, party: &Party) -> Markup {
    html! { p { span.muted { (role) } br; strong { (party.name) } @for line in &party.lines { br; (line) } } }
}

/// On a phone, it has only the first and the last column.
fn table(table: &InvoiceTable) -> Markup {
    let inner = 1..table.header.len() - 1;
    html! {
        table.sheet {
            thead {
                tr {
                    @for (at, name) in table.header.iter().enumerate() {
                        th.num[at > 0].wide-only[inner.contains(&at)] { (name) }
                    }
                }
            }
            tbody {
                @for row in &table.rows {
                    tr {
                        td { (row.text) @if !row.detail.is_empty() { div.muted { (row.detail) } } }
                        @for (figure, at) in row.figures.iter().zip(1..) {
                            td.num.wide-only[inner.contains(&at)] { (figure) }
                        }
                    }
                }
            }
            tfoot {
                @for total in &table.totals {
                    tr.total[total.is_bold] {
                        th scope="row" { (total.label) }
                        @if !inner.is_empty() { td.wide-only colspan=(inner.len()) {} }
                        td.num { (total.amount) }
                    }
                }
            }
        }
    }
}

pub(crate) async fn calls(cx: Cx) -> Reply {
    let number = cx.param("number");
    let chunks = invoicing(&cx).itemise(number).await?;
    cx.download(&format!("{number}-calls.csv"), "text/csv; charset=utf-8", axum::body::Body::from_stream(chunks))
}

pub(crate) async fn close_form(cx: Cx) -> Reply {
    let view = cx.view();
    let reseller = cx.principal().account.as_deref();
    let customers = view.tables().accounts().values().filter(|account| account.parent.as_deref() == reseller);
    let invoiced = customers.filter(|it| it.invoice.as_ref().is_some_and(|it| it.seller.is_some()));
    let accounts: Vec<_> = invoiced.map(|account| (&*account.name, &*account.name)).collect();
    if accounts.is_empty() {
        let hint = html! {
            @if reseller.is_some() { "Add a customer first." }
            @else { a href="/setup/company" { "Enter your company" } ", and set “Invoiced by” for each customer." }
        };
        return cx.page("Close a month", ui::empty("No customer is invoiced", hint));
    }
    let fields = html! {
        (Field::select(&cx, "period", "Month", months(&cx, 1))
            .hint("A month must have ended. Until then, see the statement on a customer's page."))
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

pub(crate) async fn close(cx: Cx) -> Reply {
    let (period, account) = (cx.required("period")?.to_owned(), cx.value("account").map(str::to_owned));
    let request = ClosePeriod { period, account, dry_run: true };
    let api::ClosedPeriod { accounts, uninvoiced, warnings } = invoicing(&cx).close(&request).await?;
    let findings: Vec<String> = uninvoiced.into_iter().map(|it| it.message).chain(warnings).collect();
    let drafts: Vec<&Invoice> = with_result(&accounts, "draft").filter_map(|it| it.invoice.as_ref()).collect();
    if drafts.is_empty() {
        return match failures(&accounts).into_iter().next() {
            Some(failure) => Err(Problem::new(409, failure).into()),
            None => {
                let body = html! {
                    (ui::notice(StatusColour::Info, format!("Nothing is left to invoice for {}.", request.period)))
                    @for finding in &findings { (ui::warning(finding)) }
                };
                cx.page(format!("Close {}", request.period), body)
            }
        };
    }
    let mut totals = BTreeMap::<&str, Decimal>::new();
    for draft in &drafts {
        *totals.entry(&draft.currency).or_default() += amount::decimal(&draft.total);
    }
    let count = |result: &str| with_result(&accounts, result).count().to_string();
    let effect = ui::stats(html! {
        (ui::stat("New invoices", count("draft"), "", StatusColour::Info))
        @for (currency, total) in totals {
            (ui::stat("Total", amount::markup(&total.to_string(), currency), "With tax", StatusColour::Neutral))
        }
        (ui::stat("Already invoiced", count("already_closed"), "", StatusColour::Neutral))
        (ui::stat("Nothing to invoice", count("nothing_to_invoice"), "", StatusColour::Neutral))
    });
    let line = |it: &&Invoice| {
        format!(
            "+ invoice to {} for {} to {}: {}",
            it.account,
            it.from,
            it.through,
            amount::text(&it.total, &it.currency)
        )
    };
    ConfirmationPage::new(format!("Close {}", request.period))
        .lines(drafts.iter().map(line).collect::<Vec<_>>())
        .warnings([failures(&accounts), findings].concat())
        .effect(effect)
        .without_comment()
        .button("Issue invoices")
        .confirm(&cx)?;
    let closed = invoicing(&cx).close(&ClosePeriod { dry_run: false, ..request.clone() }).await?.accounts;
    let (issued, failed) = (with_result(&closed, "issued").count(), with_result(&closed, "failed").count());
    let failed =
        if failed == 0 { String::new() } else { format!(" Failed: {failed}; close the month again to see why.") };
    let list = if cx.principal().account.is_some() { "/portal/billing" } else { "/invoices" };
    cx.redirect(list, &format!("Closed {}. Invoices issued: {issued}.{failed}", request.period))
}
