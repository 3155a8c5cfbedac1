//! A reseller's own products and sell decks.

use super::rows::{new_row_url, row_url};
use crate::commercial::products::describe_fee;
use crate::commercial::{page_url, rates};
use crate::list::{Cell, Column, List};
use crate::{Cx, Reply, ui};
use api::Problem;
use ledger::credit::Calendar;
use maud::html;
use schema::{Kind, RowKey};

pub(super) async fn list_products(cx: Cx) -> Reply {
    let view = cx.view();
    let reseller = cx.account()?;
    let today = Calendar::of(cx.zone().iana_name()).day(api::now()).to_string();
    let own = view.tables().products().values().filter(|product| product.account.as_deref() == Some(reseller));
    let rows = own.map(|product| {
        let products_in_use = view.tables().customers_of(reseller).filter_map(|customer| customer.product.as_ref());
        let fees: Vec<String> = product.fees.iter().map(|fee| describe_fee(fee, &today)).collect();
        vec![
            Cell::text(&product.name).link(row_url(&RowKey::Product(product.name.clone()))),
            Cell::count(products_in_use.filter(|used| used.name == product.name).count() as u64),
            product.sell_deck.as_ref().map_or_else(Cell::none, Cell::text),
            Cell::markup(fees.join("; "), html! { @for fee in &fees { div { (fee) } } }),
        ]
    });
    let columns =
        [Column::text("Product"), Column::number("Customers"), Column::text("Price list"), Column::text("Fees")];
    let list = List::new("products", columns)
        .empty("No products", "A product has the price list, fees and limits that you sell.");
    cx.page_with("Products", ui::primary_link(new_row_url(Kind::Product, None), "Add product"), list.render(&cx, rows)?)
}

pub(super) async fn list_decks(cx: Cx) -> Reply {
    let view = cx.view();
    let reseller = cx.account()?;
    let own = view.tables().decks().values().filter(|deck| deck.head.account.as_deref() == Some(reseller));
    let rows = own.map(|deck| {
        vec![
            Cell::text(&deck.head.name).link(page_url(&cx, "price-lists", &deck.head.name)),
            Cell::text(deck.head.currency),
            Cell::count(deck.len() as u64),
        ]
    });
    let list = List::new("decks", [Column::text("Price list"), Column::text("Currency"), Column::number("Prices")]);
    let list = list.empty("No price lists", "Add one, and derive its prices from those that you pay.");
    cx.page_with(
        "Price lists",
        ui::primary_link(new_row_url(Kind::Deck, None), "Add price list"),
        list.render(&cx, rows)?,
    )
}

pub(super) async fn show_deck(cx: Cx) -> Reply {
    let name = cx.param("deck");
    if cx.view().deck(name).is_none_or(|deck| !cx.principal().sees(deck.head.account.as_deref())) {
        return Err(Problem::new(404, format!("there is no price list {name}")).into());
    }
    let actions = html! {
        (rates::downloads(&cx, name))
        (ui::link_button(row_url(&RowKey::Deck(name.into())), "Settings"))
        (ui::link_button(new_row_url(Kind::Rate, Some(name)), "Add price"))
        (ui::primary_link(format!("{}/derive", page_url(&cx, "rates", name)), "Derive"))
    };
    cx.page_with(name, actions, rates::rates(&cx, name)?)
}
