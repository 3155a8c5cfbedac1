//! The provider's own account, which issues the invoices.

use super::{proceed, step_page};
use crate::change::Change;
use crate::commercial::form_card;
use crate::row_form::RowForm;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::Problem;
use maud::html;
use schema::{Kind, RowKey};
use serde_json::json;

const COMPANY_SETUP_TITLE: &str = "Your company";
const COMPANY_FORM_COLUMNS: [&str; 10] = [
    "invoice.name",
    "invoice.address",
    "invoice.country",
    "timezone",
    "currency",
    "invoice.tax_id",
    "invoice.iban",
    "invoice.note",
    "invoice.close_day",
    "invoice.customer_tax",
];

/// The form that edits the company, once it exists.
fn editor(cx: &Cx) -> Result<Option<RowForm>, Problem> {
    let key = control::changes::setup::company(cx.view().tables()).map(|account| RowKey::Account(account.name.clone()));
    key.map(|key| RowForm::edit(cx, &key).map(|form| form.only(&COMPANY_FORM_COLUMNS))).transpose()
}

pub(super) async fn form(cx: Cx) -> Reply {
    if let Some(form) = editor(&cx)? {
        return step_page(&cx, COMPANY_SETUP_TITLE, form_card(&cx, "Preview", form.fields(&cx)));
    }
    let fields = html! {
        (ui::fieldset("The seller on your invoices", html! {
            (Field::text(&cx, "invoice.name", "Legal name").required().placeholder("Example Telecom Ltd"))
            (Field::area(&cx, "invoice.address", "Postal address").required())
            (Field::country(&cx, "invoice.country", "Country").required())
            (Field::zone(&cx, "timezone", "Time zone").required().value(cx.zone().iana_name().unwrap_or("UTC")))
        }))
        (ui::fieldset("Money", html! {
            (Field::text(&cx, "currency", "Currency").required().hint("The one that you sell in, such as EUR or USD."))
            (Field::number(&cx, "invoice.customer_tax", "Tax in percent")
                .hint("The VAT or sales tax that you add, if any."))
            (Field::text(&cx, "invoice.tax_id", "Tax ID").hint("Your VAT or tax number."))
            (Field::text(&cx, "invoice.iban", "IBAN").hint("Optional. Where customers pay."))
        }))
    };
    step_page(&cx, COMPANY_SETUP_TITLE, form_card(&cx, "Save and continue", fields))
}

pub(super) async fn save(cx: Cx) -> Reply {
    if let Some(form) = editor(&cx)? {
        form.change(&cx, "Edit your company")?.commit(&cx).await?;
        return cx.redirect("/setup", "Your company is saved. Invoices that are already issued stay as they are.");
    }
    let (view, country) = (cx.view(), cx.required("invoice.country")?);
    let mut names = std::iter::once("provider".to_owned()).chain((2..).map(|at: u32| format!("provider-{at}")));
    let name = names.find(|name| view.account(name).is_none());
    let tax_name = if country == "US" { "Sales tax" } else { "VAT" };
    let percent = cx.percent("invoice.customer_tax");
    let tax = percent.clone().ok().flatten().filter(|percent| !percent.is_zero());
    let tax = tax.map(|percent| json!([{ "name": tax_name, "percent": percent.to_string() }]));
    let row = json!({
        "name": name,
        "currency": cx.required("currency")?,
        "timezone": cx.value("timezone").map(ui::zone_of_city),
        "invoice": {
            "name": cx.required("invoice.name")?,
            "address": cx.lines("invoice.address"),
            "country": country,
            "tax_id": cx.value("invoice.tax_id"),
            "iban": cx.value("invoice.iban"),
            "customer_tax": tax,
        },
    });
    let mut change = Change::new("Add your company").create(Kind::Account, None, row);
    if view.tables().brand_owned_by(None).is_none() {
        change = change.create(Kind::Brand, None, json!({ "name": "portal", "title": cx.required("invoice.name")? }));
    }
    Problem::unless_none(percent.err().into_iter().chain(change.view_after(&cx).err()))?;
    change.apply(&cx).await?;
    proceed(&cx, "Your company is saved.")
}
