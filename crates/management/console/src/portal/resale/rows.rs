//! The forms that add, change and delete the rows that a reseller manages.

use crate::change::Change;
use crate::commercial::{account, form_card, page_url};
use crate::row_form::RowForm;
use crate::ui::{self, StatusColour};
use crate::{Cx, Reply, segment, url};
use api::Problem;
use control::logins::random_secret;
use maud::html;
use schema::resource::{EditError, is_seller_column, may_reseller_set};
use schema::{Kind, Row, RowKey};
use serde_json::json;

/// The tables that have these forms, each with its word in titles and the columns of a new row.
const RESALE_FORMS: [(Kind, &str, &[&str]); 7] = [
    (
        Kind::Account,
        "customer",
        &[
            "name",
            "product",
            "email",
            "invoice.name",
            "invoice.address",
            "invoice.postcode",
            "invoice.city",
            "invoice.country",
            "invoice.tax_id",
        ],
    ),
    (
        Kind::Trunk,
        "trunk",
        &["name", "ingress.password", "ingress.registers", "ingress.from", "egress.gateways", "channels"],
    ),
    (Kind::User, "line", &["name", "password", "extension", "caller"]),
    (Kind::Number, "number", &[]),
    (Kind::Product, "product", &[]),
    (Kind::Deck, "price list", &["name", "currency"]),
    (Kind::Rate, "price", &[]),
];

/// The URL of the form for a new row. `owner` is the customer of a trunk or line, or the deck of a rate.
pub(super) fn new_row_url(kind: Kind, owner: Option<&str>) -> String {
    url(&format!("/portal/resale/add/{kind}"), &[("of", owner.unwrap_or_default())])
}

pub(super) fn row_url(key: &RowKey) -> String {
    format!("/portal/resale/edit/{}/{}", key.kind(), segment(&key.id()))
}

fn find_table(cx: &Cx) -> Result<(Kind, &'static str, &'static [&'static str]), Problem> {
    let table = RESALE_FORMS.into_iter().find(|(kind, ..)| kind.as_str() == cx.param("table"));
    table.ok_or_else(|| Problem::new(404, "there is no such page"))
}

/// The page that lists a row of this table and account.
#[allow(clippy::wildcard_enum_match_arm, reason = "the other tables belong to a customer")]
fn overview_url(cx: &Cx, kind: Kind, account: Option<&str>) -> String {
    match (kind, account) {
        (Kind::Product, _) => "/portal/products".to_owned(),
        (Kind::Deck | Kind::Rate, _) => "/portal/price-lists".to_owned(),
        (_, Some(account)) if cx.principal().account.as_deref() != Some(account) => page_url(cx, "customers", account),
        _ => "/portal/customers".to_owned(),
    }
}

fn build_new_form(cx: &Cx) -> Result<RowForm, Problem> {
    let (kind, _, columns) = find_table(cx)?;
    let mut form = RowForm::new(kind).for_reseller(may_reseller_set);
    if !columns.is_empty() {
        form = form.only(columns);
    }
    if matches!(kind, Kind::Trunk | Kind::User) {
        form = form.account(&account::find_billed(cx, cx.required("of")?)?.name);
    }
    if kind == Kind::Rate {
        form = form.within(cx.value("of"));
    }
    if kind == Kind::User && cx.form.is_empty() {
        form = form.preset(json!({ "password": random_secret() }));
    }
    if matches!(kind, Kind::Deck | Kind::Product) {
        form = form.preset(json!({ "currency": cx.view().account(cx.account()?).map(|row| row.currency) }));
    }
    Ok(form)
}

pub(super) async fn show_new_row(cx: Cx) -> Reply {
    let (kind, noun, _) = find_table(&cx)?;
    let cancel = ui::link_button(overview_url(&cx, kind, cx.value("of")), "Cancel");
    let body = html! {
        @if kind == Kind::Trunk {
            p.muted {
                "A PBX either registers with the trunk's name and password, or has a fixed address. Enter that address \
                 as its source and as its gateway."
            }
        }
        (form_card(&cx, "Preview", build_new_form(&cx)?.fields(&cx)))
    };
    cx.page_with(format!("Add a {noun}"), cancel, body)
}

pub(super) async fn create_row(cx: Cx) -> Reply {
    let (kind, noun, _) = find_table(&cx)?;
    build_new_form(&cx)?.change(&cx, format!("Add a {noun}"))?.commit(&cx).await?;
    let view = cx.view();
    let name = view.account(cx.account()?).zip(cx.value("name")).map(|(reseller, name)| reseller.row_name(kind, name));
    let next = match name {
        Some(name) if kind == Kind::Deck => format!("{}/derive", page_url(&cx, "rates", &name)),
        Some(name) if kind == Kind::Account => page_url(&cx, "customers", &name),
        _ if kind == Kind::Rate => page_url(&cx, "price-lists", cx.required("of")?),
        _ => overview_url(&cx, kind, cx.value("of")),
    };
    cx.redirect(next, &format!("The {noun} is added."))
}

/// The row in the path. One that the reseller does not manage gets the same answer as one that does not exist.
fn find_managed_row(cx: &Cx) -> Result<Row, Problem> {
    let (kind, noun, _) = find_table(cx)?;
    let view = cx.view();
    let key = RowKey::of_id(kind, None, cx.param("id"))
        .ok_or_else(|| Problem::new(404, format!("there is no such {noun}")))?;
    let is_managed =
        |row: &Row| view.tables().find_manager(row).is_some_and(|manager| cx.principal().sees(Some(&manager.name)));
    view.tables().get(&key).filter(is_managed).ok_or_else(|| Problem::of_refusals(&[EditError::not_found(&key)]))
}

fn build_edit_form(cx: &Cx, row: &Row) -> Result<RowForm, Problem> {
    // These are set once, or by assigning a DID.
    let may_edit = |kind: Kind, path: &str| {
        let is_fixed = matches!((kind, path), (Kind::Account, "currency" | "balance") | (Kind::Number, "status"));
        may_reseller_set(kind, path) && !is_fixed
    };
    let form = RowForm::edit(cx, &row.key())?.for_reseller(may_edit);
    Ok(match row.account() {
        Some(account) => form.account(account),
        None => form,
    })
}

pub(super) async fn show_row(cx: Cx) -> Reply {
    let row = find_managed_row(&cx)?;
    let key = row.key();
    let actions = html! {
        (ui::link_button(overview_url(&cx, key.kind(), row.account().map(|name| &**name)), "Cancel"))
        @if key.kind().is_created_by_resellers() {
            (ui::action(&cx, cx.url_with(&[("delete", "true")]), "Delete", StatusColour::Bad))
        }
    };
    cx.page_with(key.id(), actions, form_card(&cx, "Preview", build_edit_form(&cx, &row)?.fields(&cx)))
}

pub(super) async fn save_row(cx: Cx) -> Reply {
    let (kind, noun, _) = find_table(&cx)?;
    let row = find_managed_row(&cx)?;
    let id = row.key().id();
    let account = row.account().map(|name| &**name);
    if cx.value("delete").is_some() {
        Change::new(format!("Delete the {noun} {id}")).delete(row.key(), None).commit(&cx).await?;
        let remaining = if kind == Kind::Account { None } else { account };
        return cx.redirect(overview_url(&cx, kind, remaining), &format!("The {noun} {id} is deleted."));
    }
    build_edit_form(&cx, &row)?.change(&cx, format!("Change the {noun} {id}"))?.commit(&cx).await?;
    cx.redirect(overview_url(&cx, kind, account), &format!("The {noun} {id} is changed."))
}

fn build_seller_form(cx: &Cx) -> Result<RowForm, Problem> {
    let form = RowForm::edit(cx, &RowKey::Account(cx.account()?.into()))?;
    // A list is changed as a whole.
    let may_edit = |_, path: &str| is_seller_column(path) || path.starts_with("invoice.customer_tax.");
    Ok(form.for_reseller(may_edit).only(&["invoice"]))
}

pub(super) async fn show_seller_details(cx: Cx) -> Reply {
    let body = html! {
        p.muted { "These apply to the invoices that you issue. Your provider keeps your company's name and address." }
        (form_card(&cx, "Preview", build_seller_form(&cx)?.fields(&cx)))
    };
    cx.page_with("Invoice settings", ui::link_button("/portal/billing", "Cancel"), body)
}

pub(super) async fn save_seller_details(cx: Cx) -> Reply {
    build_seller_form(&cx)?.change(&cx, "Change the invoice settings")?.commit(&cx).await?;
    cx.redirect("/portal/billing", "The invoice settings are changed.")
}
