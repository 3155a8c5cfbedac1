//! The list of products, with today's prices.

use crate::links::row_url;
use crate::list::{Cell, Column, List};
use crate::{Cx, Reply, ui};
use api::Scope;
use ledger::credit::Calendar;
use maud::html;
use schema::{Fee, FeeUnit, Product, RowKey};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn list(cx: Cx) -> Reply {
    let view = cx.view();
    let mut customers = BTreeMap::<&str, usize>::new();
    for product in view.tables().accounts().values().filter_map(|account| account.product.as_deref()) {
        *customers.entry(&product.name).or_default() += 1;
    }
    let today = Calendar::of(cx.zone().iana_name()).day(api::now()).to_string();
    let cells = |product: &Arc<Product>| {
        let link = html! { a href=(row_url(&RowKey::Product(product.name.clone()))) { (product.name) } };
        let fees: Vec<String> = product.fees.iter().map(|fee| describe_fee(fee, &today)).collect();
        vec![
            Cell::markup(&*product.name, link),
            Cell::text(customers.get(&*product.name).unwrap_or(&0).to_string()),
            Cell::text(if product.channels == 0 { "Unlimited".to_owned() } else { product.channels.to_string() }),
            Cell::text(product.currency.map(|currency| currency.to_string()).unwrap_or_default()),
            Cell::markup(fees.join("; "), html! { @for fee in &fees { div { (fee) } } }),
        ]
    };
    let columns = ["Product", "Customers", "Channels", "Currency", "Fees"].map(Column::text);
    let list =
        List::new("products", columns).empty("No products", "A product has the fees, limits and rights that you sell.");
    let add = html! { @if cx.may(Scope::Tables) { (ui::primary_link("/config/new/product", "Add product")) } };
    cx.page_with("Products", add, list.render_items(&cx, view.tables().products().values(), cells)?)
}

/// `channels: 15 per channel and month, 16 from 2027-03-01`. `today` is such a date.
pub(crate) fn describe_fee(fee: &Fee, today: &str) -> String {
    let mut changes: Vec<_> = fee.price_changes.iter().collect();
    changes.sort_by_key(|change| &change.from);
    let (past, future) = changes.split_at(changes.partition_point(|change| *change.from <= *today));
    let price = past.last().map_or(fee.amount, |change| change.amount);
    let unit = if fee.per == FeeUnit::Account { String::new() } else { format!("{} and ", fee.per) };
    let later = future.iter().map(|change| format!("{} from {}", change.amount, change.from));
    let parts: Vec<String> =
        [format!("{}: {price} per {unit}{}", fee.name, fee.every)].into_iter().chain(later).collect();
    parts.join(", ")
}
