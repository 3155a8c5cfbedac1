//! The forms for an account's limits and its diversion.

use crate::change::Change;
use crate::commercial::{customer_url, form_card};
use crate::row_form::RowForm;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::Problem;
use maud::html;
use schema::{Account, Billing, RowKey};
use serde_json::json;
use std::sync::Arc;

fn requested(cx: &Cx) -> Result<(RowKey, Arc<Account>), Problem> {
    let (view, name) = (cx.view(), cx.param("name"));
    let row =
        view.tables().accounts().get(name).ok_or_else(|| control::billing::accounts::unknown(view.tables(), name))?;
    Ok((RowKey::Account(row.name.clone()), Arc::clone(row)))
}

fn limits_form(cx: &Cx) -> Result<RowForm, Problem> {
    const ACCOUNT_LIMIT_COLUMNS: [&str; 8] =
        ["credit_limit", "daily_spend_limit", "warn_below", "max_rate", "channels", "cps", "countries", "fraud"];
    let (key, account) = requested(cx)?;
    Ok(RowForm::edit(cx, &key)?.only(if account.billing == Billing::Prepaid {
        &ACCOUNT_LIMIT_COLUMNS[1..]
    } else {
        &ACCOUNT_LIMIT_COLUMNS
    }))
}

pub(super) async fn limits(cx: Cx) -> Reply {
    let (name, body) = (cx.param("name"), form_card(&cx, "Preview", limits_form(&cx)?.fields(&cx)));
    cx.page_with(format!("Limits of {name}"), ui::link_button(customer_url(name), "Cancel"), body)
}

pub(super) async fn change_limits(cx: Cx) -> Reply {
    let name = cx.param("name");
    limits_form(&cx)?.change(&cx, format!("Change the limits of {name}"))?.schedulable().commit(&cx).await?;
    cx.redirect(customer_url(name), "The limits are changed.")
}

pub(super) async fn diversion(cx: Cx) -> Reply {
    let ((_, account), name) = (requested(&cx)?, cx.param("name"));
    let field = Field::destination(&cx, "divert", "Divert calls to", Some(name))
        .value(account.divert.as_ref().map(ToString::to_string).unwrap_or_default())
        .required()
        .hint("For all of the customer's numbers, such as during an outage. Their own settings are kept.");
    let actions = html! {
        (ui::link_button(customer_url(name), "Cancel"))
        @if account.divert.is_some() { (ui::action(&cx, cx.path(), "End diversion", StatusColour::Neutral)) }
    };
    cx.page_with(format!("Divert {name}"), actions, form_card(&cx, "Preview", field))
}

pub(super) async fn divert(cx: Cx) -> Reply {
    let ((key, _), name, to) = (requested(&cx)?, cx.param("name"), cx.destination("divert")?);
    let (title, done) = match to {
        Some(_) => (format!("Divert {name}"), "The diversion is in effect."),
        None => (format!("End the diversion of {name}"), "The diversion has ended."),
    };
    // As in the API, the destination may be a vendor's trunk.
    let change = Change::new(title).patch(key, json!({ "divert": to }), None).across_accounts(true);
    change.schedulable().commit(&cx).await?;
    cx.redirect(customer_url(name), done)
}
