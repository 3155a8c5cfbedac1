//! A reseller's revenue, cost and margin in a month.

use crate::commercial::invoices::{invoicing, months};
use crate::commercial::{amount, page_url};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use maud::html;

pub(super) async fn show(cx: Cx) -> Reply {
    let months = months(&cx, 0);
    let month = cx.value("month").or(months.first().map(|(month, _)| &**month)).unwrap_or_default();
    let margin = invoicing(&cx).compute_margin(cx.account()?, month).await?;
    let rows = margin.customers.iter().map(|customer| {
        vec![
            Cell::text(&customer.account).link(page_url(&cx, "customers", &customer.account)),
            Cell::count(customer.call_count),
            amount::cell(&customer.revenue, &customer.currency),
        ]
    });
    let list = List::new("revenue", [Column::text("Customer"), Column::number("Calls"), Column::number("Revenue")]);
    let list = list.sorted_by_descending("Revenue").empty("No revenue", "No customer was charged in this month.");
    let note = if margin.complete { "Without tax" } else { "So far, without tax" };
    let body = html! {
        (ui::filters(&cx, "Show", html! { (Field::select(&cx, "month", "Month", months.clone())) }))
        @for total in &margin.totals {
            @let tone = if total.margin.starts_with('-') { StatusColour::Bad } else { StatusColour::Good };
            (ui::stats(html! {
                (ui::stat("Revenue", amount::markup(&total.revenue, &total.currency), "Your customers' calls and fees", StatusColour::Neutral))
                (ui::stat("Cost", amount::markup(&total.cost, &total.currency), "What you pay your provider", StatusColour::Neutral))
                (ui::stat("Margin", amount::markup(&total.margin, &total.currency), note, tone))
            }))
        }
        (ui::card("Revenue by customer", list.render(&cx, rows)?))
    };
    cx.page("Margin", body)
}
