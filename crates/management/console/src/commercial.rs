//! The commercial pages: customers, balances, rates, profit and invoices.
//!
//! The portal shares the modules that are visible to the crate. They get their data from `control` with the request's
//! principal, which is what limits a customer to its own account.

pub(crate) mod account;
pub(crate) mod amount;
mod balances;
pub(crate) mod corrections;
mod customers;
pub(crate) mod derive;
mod import;
pub(crate) mod invoice_files;
pub(crate) mod invoices;
mod mail;
mod new_customer;
pub(crate) mod payment;
pub(crate) mod products;
mod profit;
pub(crate) mod rates;
pub(crate) mod settings;

use crate::{Cx, MenuGroup, Page, icon, segment, ui};
use api::Scope;
use control::invoices::invoice_files::InvoiceFileFormat;
use invoicing::Amendment;
use maud::{Markup, Render, html};
use std::time::Duration;

/// The timeout of pages that read a whole deck, or bill all accounts.
pub(crate) const BULK_PAGE_TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) fn pages() -> Vec<Page> {
    let records = |page: Page| page.scope(Scope::Records);
    let bulk = |page: Page| page.timeout(BULK_PAGE_TIMEOUT);
    vec![
        records(Page::get("/customers", customers::list)).menu(MenuGroup::Business, "Customers", icon::USERS_ICON),
        Page::get("/new/customer", new_customer::form).scope(Scope::Tables),
        Page::post("/new/customer", new_customer::create),
        records(Page::get("/customers/{name}/settings", settings::page)),
        Page::get("/customers/{name}/payment", payment::form).scope(Scope::Accounts),
        Page::post("/customers/{name}/payment", payment::post).scope(Scope::Accounts),
        Page::get("/customers/{name}/prices", derive::choose_deck).scope(Scope::Tables),
        bulk(Page::post("/customers/{name}/prices", derive::give_own_deck)),
        records(Page::get("/balances", balances::page)).menu(MenuGroup::Business, "Balances", icon::WALLET_ICON),
        records(Page::get("/products", products::list)).menu(MenuGroup::Business, "Products", icon::LIST_ICON),
        records(Page::get("/rates", rates::list)).menu(MenuGroup::Business, "Rates", icon::TAG_ICON),
        bulk(Page::get("/rates/import", import::form)).scope(Scope::Tables),
        bulk(Page::post("/rates/import", import::submit)),
        records(Page::get("/rates/{deck}", rates::show)),
        bulk(records(Page::get("/rates/{deck}/export", rates::export))),
        bulk(records(Page::get("/rates/{deck}/notice", rates::notice))),
        bulk(Page::post("/rates/{deck}/notice/mail", mail::send_notice)).scope(Scope::Accounts),
        Page::get("/rates/{deck}/derive", derive::form).scope(Scope::Tables),
        bulk(Page::post("/rates/{deck}/derive", derive::derive)),
        records(Page::get("/profit", profit::page)).menu(MenuGroup::Business, "Profit", icon::CHART_ICON),
        records(Page::get("/invoices", invoices::list)).menu(MenuGroup::Business, "Invoices", icon::FILE_ICON),
        Page::get("/invoices/close", invoices::close_form).scope(Scope::Accounts),
        bulk(Page::post("/invoices/close", invoices::close)).scope(Scope::Accounts),
        records(Page::get("/invoices/{number}", invoices::show)),
        records(Page::get("/invoices/{number}/html", |cx| invoice_files::invoice(cx, InvoiceFileFormat::Html))),
        records(Page::get("/invoices/{number}/pdf", |cx| invoice_files::invoice(cx, InvoiceFileFormat::Pdf))),
        records(Page::get("/invoices/{number}/xml", |cx| invoice_files::invoice(cx, InvoiceFileFormat::Xml))),
        records(Page::get("/invoices/{number}/calls", invoices::calls)),
        Page::get("/customers/{name}/charge", corrections::charge_form).scope(Scope::Accounts),
        Page::post("/customers/{name}/charge", corrections::charge).scope(Scope::Accounts),
        Page::get("/invoices/{number}/credit", corrections::credit_form).scope(Scope::Accounts),
        Page::post("/invoices/{number}/credit", corrections::credit).scope(Scope::Accounts),
        Page::get("/invoices/{number}/cancel", corrections::cancel_form).scope(Scope::Accounts),
        Page::post("/invoices/{number}/cancel", |cx| corrections::amend(cx, Amendment::Cancel)).scope(Scope::Accounts),
        Page::get("/invoices/{number}/reissue", corrections::reissue_form).scope(Scope::Accounts),
        Page::post("/invoices/{number}/reissue", |cx| corrections::amend(cx, Amendment::Reissue))
            .scope(Scope::Accounts),
        Page::get("/invoices/{number}/mail", mail::invoice_form).scope(Scope::Accounts),
        Page::post("/invoices/{number}/mail", mail::send_invoice).scope(Scope::Accounts),
        bulk(records(Page::get("/invoices/journal", invoice_files::journal))),
        records(Page::get("/mail", mail::list)).menu(MenuGroup::Business, "Mail", icon::MAIL_ICON),
        Page::get("/mail/test", mail::test_form).scope(Scope::Accounts),
        bulk(Page::post("/mail/test", mail::send_test)).scope(Scope::Accounts),
        Page::post("/mail/retry", mail::retry).scope(Scope::Accounts),
        Page::post("/mail/cancel", mail::cancel).scope(Scope::Accounts),
    ]
}

/// The URL of a row's page below `collection`, in the portal if the viewer is a customer.
pub(crate) fn page_url(cx: &Cx, collection: &str, key: &str) -> String {
    let root = if cx.principal().account.is_some() { "/portal" } else { "" };
    format!("{root}/{collection}/{}", segment(key))
}

pub(crate) fn customer_url(name: &str) -> String {
    format!("/customers/{}", segment(name))
}

/// A card with a form that is posted to its own page.
pub(crate) fn form_card(cx: &Cx, submit: &str, fields: impl Render) -> Markup {
    html! { div.card { (ui::form(cx, "", submit, fields)) } }
}
