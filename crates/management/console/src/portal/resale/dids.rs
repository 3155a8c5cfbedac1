//! A reseller's stock of DIDs, and their way to a customer and back.

use crate::change::Change;
use crate::commercial::{account, form_card, page_url};
use crate::list::{Cell, Column, List, MAX_LOADED_LIST_ROWS};
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::Problem;
use maud::html;
use schema::{DidSearchFilter, E164, NumberStatus, RowKey};
use serde_json::json;

/// The most numbers that the form suggests. Any other one can be typed.
const MAX_SUGGESTED_DIDS: usize = 200;

fn find_stock(cx: &Cx, most: usize) -> Result<Vec<E164>, Problem> {
    let filter = DidSearchFilter {
        account: Some(cx.account()?),
        status: Some(NumberStatus::Reserved),
        ..DidSearchFilter::default()
    };
    Ok(cx.view().tables().find_numbers(&filter, None).take(most).map(|did| did.number).collect())
}

fn read_number(cx: &Cx) -> Result<E164, Problem> {
    cx.phone_number("number")?.ok_or_else(|| Problem::parameter("number", "no number is chosen").hint("choose one"))
}

pub(super) async fn list_stock(cx: Cx) -> Reply {
    // One too many shows the list that it is incomplete.
    let rows = find_stock(&cx, MAX_LOADED_LIST_ROWS + 1)?.into_iter().map(|number| vec![Cell::mono(number)]);
    let list = List::new("stock", [Column::text("Number")]).empty("No free numbers", "Ask your provider for more.");
    let body = html! {
        p.muted { "These numbers are free. Assign one on the page of a customer." }
        (list.render(&cx, rows)?)
    };
    cx.page("Number stock", body)
}

pub(super) async fn show_assignment(cx: Cx) -> Reply {
    let customer = account::find_billed(&cx, cx.param("name"))?.name;
    let title = format!("Assign a number to {customer}");
    let stock = find_stock(&cx, MAX_SUGGESTED_DIDS)?;
    let Some(first) = stock.first() else {
        return cx.page(title, ui::empty("No free numbers", "Ask your provider for more."));
    };
    let fields = html! {
        (Field::text(&cx, "number", "Number").value(first).suggest(&stock).required())
        (Field::destination(&cx, "to", "Calls go to", Some(&customer)).required())
    };
    cx.page_with(
        title,
        ui::link_button(page_url(&cx, "customers", &customer), "Cancel"),
        form_card(&cx, "Preview", fields),
    )
}

pub(super) async fn assign(cx: Cx) -> Reply {
    let customer = account::find_billed(&cx, cx.param("name"))?.name;
    let number = read_number(&cx)?;
    let patch = json!({ "account": customer, "to": cx.destination("to")? });
    Change::new(format!("Assign {number} to {customer}"))
        .patch(RowKey::Number(number), patch, None)
        .commit(&cx)
        .await?;
    cx.redirect(page_url(&cx, "customers", &customer), &format!("{number} is assigned."))
}

pub(super) async fn return_to_stock(cx: Cx) -> Reply {
    let number = read_number(&cx)?;
    let patch = json!({ "account": cx.account()?, "status": "reserved" });
    Change::new(format!("Return {number} to your stock"))
        .patch(RowKey::Number(number), patch, None)
        .commit(&cx)
        .await?;
    cx.redirect("/portal/stock", &format!("{number} is back in your stock."))
}
