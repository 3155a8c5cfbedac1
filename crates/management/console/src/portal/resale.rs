//! The pages on which a reseller runs its business. Those for billing are the staff's own, with the reseller's principal.

mod catalogue;
mod customers;
mod dids;
mod margin;
mod rows;

use crate::commercial::{BULK_PAGE_TIMEOUT, corrections, derive, invoices, payment};
use crate::{Cx, MenuGroup, Page, Reply, brand, icon, ui};
use invoicing::Amendment;
use maud::html;
use schema::CustomerRight;

pub(super) fn pages() -> Vec<Page> {
    use MenuGroup::Resale;
    let bulk = |page: Page| page.timeout(BULK_PAGE_TIMEOUT);
    let pages = vec![
        Page::get("/portal/customers", customers::list).menu(Resale, "Customers", icon::USERS_ICON),
        Page::get("/portal/customers/{name}", customers::show),
        Page::get("/portal/customers/{name}/logins", customers::show_logins),
        Page::post("/portal/customers/{name}/logins", customers::change_logins),
        Page::get("/portal/customers/{name}/payment", payment::form),
        Page::post("/portal/customers/{name}/payment", payment::post),
        Page::get("/portal/customers/{name}/charge", corrections::charge_form),
        Page::post("/portal/customers/{name}/charge", corrections::charge),
        Page::get("/portal/customers/{name}/number", dids::show_assignment),
        Page::post("/portal/customers/{name}/number", dids::assign),
        Page::get("/portal/products", catalogue::list_products).menu(Resale, "Products", icon::LIST_ICON),
        Page::get("/portal/price-lists", catalogue::list_decks).menu(Resale, "Price lists", icon::TAG_ICON),
        Page::get("/portal/price-lists/{deck}", catalogue::show_deck),
        Page::get("/portal/rates/{deck}/derive", derive::form),
        bulk(Page::post("/portal/rates/{deck}/derive", derive::derive)),
        Page::get("/portal/stock", dids::list_stock).menu(Resale, "Number stock", icon::HASH_ICON),
        Page::post("/portal/stock", dids::return_to_stock),
        Page::get("/portal/billing", list_invoices).menu(Resale, "Customer invoices", icon::FILE_ICON),
        Page::get("/portal/billing/close", invoices::close_form),
        bulk(Page::post("/portal/billing/close", invoices::close)),
        Page::get("/portal/billing/details", rows::show_seller_details),
        Page::post("/portal/billing/details", rows::save_seller_details),
        Page::get("/portal/invoices/{number}/credit", corrections::credit_form),
        Page::post("/portal/invoices/{number}/credit", corrections::credit),
        Page::get("/portal/invoices/{number}/cancel", corrections::cancel_form),
        Page::post("/portal/invoices/{number}/cancel", |cx| corrections::amend(cx, Amendment::Cancel)),
        Page::get("/portal/invoices/{number}/reissue", corrections::reissue_form),
        Page::post("/portal/invoices/{number}/reissue", |cx| corrections::amend(cx, Amendment::Reissue)),
        bulk(Page::get("/portal/margin", margin::show)).menu(Resale, "Margin", icon::CHART_ICON),
        Page::get("/portal/brand", brand::form).menu(Resale, "Your brand", icon::TAG_ICON),
        Page::post("/portal/brand", brand::save),
        Page::get("/portal/resale/add/{table}", rows::show_new_row),
        Page::post("/portal/resale/add/{table}", rows::create_row),
        Page::get("/portal/resale/edit/{table}/{id}", rows::show_row),
        Page::post("/portal/resale/edit/{table}/{id}", rows::save_row),
    ];
    pages.into_iter().map(|page| page.right(CustomerRight::Customers)).collect()
}

async fn list_invoices(cx: Cx) -> Reply {
    let actions = html! {
        (ui::link_button("/portal/billing/details", "Invoice settings"))
        (ui::primary_link("/portal/billing/close", "Close a month"))
    };
    let tabs = ui::tabs(&cx, "status", &[("all", "All"), ("open", "Open"), ("overdue", "Overdue"), ("paid", "Paid")]);
    cx.page_with("Customer invoices", actions, html! { (tabs) (invoices::of_account(&cx, None).await?) })
}
