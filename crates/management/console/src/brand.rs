//! The settings for the portal: the brand of the provider or of a reseller, and what each customer may do.

use crate::access::PageAccess;
use crate::change::Change;
use crate::commercial::form_card;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, MenuGroup, Page, Reply, assets, icon, segment};
use api::{Problem, Scope};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST};
use axum::response::IntoResponse as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use control::permissions::self_service::{mail_origin, provider_name};
use maud::html;
use schema::column::{Column, JsonType};
use schema::resource::may_reseller_set;
use schema::{Brand, Kind, RowKey};
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) fn pages() -> Vec<Page> {
    vec![
        Page::get("/brand", form).scope(Scope::Tables).menu(MenuGroup::Administration, "Portal brand", icon::TAG_ICON),
        Page::post("/brand", save),
        Page::get("/logo", logo).access(PageAccess::Public),
        Page::get("/customers/{name}/self-service", rights_form).scope(Scope::Tables),
        Page::post("/customers/{name}/self-service", save_rights),
    ]
}

/// The keys of the text fields, with their labels and hints.
const BRAND_TEXT_FIELDS: [(&str, &str, &str); 4] = [
    ("title", "Name", "Shown in the portal, on its sign-in page and in its mail."),
    ("support", "Support contact", "A phone number or mail address."),
    ("portal_url", "Portal address", "Such as https://portal.example.com. Links in mail begin with it."),
    ("top_up_url", "Payment page", "Where customers top up their balance."),
];

const SHARED_ADDRESS_NOTICE: &str = "Until your provider gives your portal its own address, the sign-in page shows \
                                     the provider's brand. Your customers see yours once they have signed in.";

/// The brand that the user may change.
fn current(cx: &Cx) -> Option<Arc<Brand>> {
    cx.view().tables().brand_owned_by(cx.principal().account.as_deref()).cloned()
}

/// The brand around the pages of a customer or visitor.
pub(crate) fn find_for_viewer(cx: &Cx) -> Option<Arc<Brand>> {
    let account = cx.principal().account.as_deref();
    if account.is_none()
        && let Some(brand) = find_by_host(cx)
    {
        return Some(brand);
    }
    cx.view().tables().brand_seen_by(account).cloned()
}

/// The reseller's brand whose portal has the address of this request.
pub(crate) fn find_by_host(cx: &Cx) -> Option<Arc<Brand>> {
    let host = cx.headers.get(HOST)?.to_str().ok()?;
    let has_host = |brand: &&Arc<Brand>| {
        let url = brand.portal_url.as_deref().and_then(|url| url.split_once("://"));
        brand.account.is_some() && url.is_some_and(|(_, own)| own.eq_ignore_ascii_case(host))
    };
    cx.view().tables().brands().values().find(has_host).cloned()
}

/// The text fields that the user may set.
fn text_fields(cx: &Cx) -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    let is_staff = cx.principal().account.is_none();
    BRAND_TEXT_FIELDS.into_iter().filter(move |(key, ..)| is_staff || may_reseller_set(Kind::Brand, key))
}

pub(crate) async fn form(cx: Cx) -> Reply {
    let (view, brand) = (cx.view(), current(&cx));
    let is_staff = cx.principal().account.is_none();
    let logo_hint = if is_staff {
        "PNG, JPEG, WebP or SVG, up to 128 KiB."
    } else {
        "PNG or JPEG, up to 128 KiB. It is also on your invoices."
    };
    let shown = brand.as_ref().and_then(|it| view.tables().show(&RowKey::Brand(it.name.clone()), &cx.audience()));
    let fields = html! {
        @if let Some(shown) = &shown { (ui::etag(&cx, &shown.key)) }
        div.fields {
            @for (key, label, hint) in text_fields(&cx) {
                @let value = shown.as_ref().and_then(|shown| shown.row[key].as_str()).unwrap_or_default();
                @let default = if key == "title" && is_staff { provider_name(view.tables(), None) } else { "" };
                (Field::text(&cx, key, label).value(value).placeholder(default).hint(hint))
            }
        }
        (Field::file(&cx, "logo", "Logo").hint(logo_hint))
        // A browser does not fill a file field again. A newly chosen file comes first in the form.
        @if let Some(ticket) = cx.value("logo").filter(|_| cx.problem.as_ref().is_none_or(is_elsewhere)) {
            (ui::hidden("logo", ticket))
            p.muted { "The file that you chose is kept." }
        }
        @if let Some(logo) = brand.as_ref().and_then(|brand| brand.logo.as_deref()) {
            div { img.logo src=(assets::logo_url(logo)) alt="The current logo" height="56"; }
            (Field::checkbox(&cx, "remove_logo", "Remove the logo"))
        }
    };
    let body = html! {
        @if !is_staff {
            @match brand.as_ref().and_then(|brand| brand.portal_url.as_deref()) {
                Some(url) => p.muted { "Your customers sign in at " (url) "." },
                None => (ui::notice(StatusColour::Info, SHARED_ADDRESS_NOTICE)),
            }
        } @else if mail_origin(cx.tables(), cx.app.options.portal_url.as_deref(), None).is_none() {
            (ui::notice(StatusColour::Info, html! {
                p {
                    "Customers can reset a forgotten password once you have set the portal's address and a "
                    a href="/config/mailer" { "mail server" } "."
                }
            }))
        }
        (form_card(&cx, "Save", fields))
    };
    cx.page("Portal brand", body)
}

fn is_elsewhere(problem: &Problem) -> bool {
    problem.field.as_deref() != Some("logo")
}

pub(crate) async fn save(cx: Cx) -> Reply {
    let mut row: Value = text_fields(&cx).map(|(key, ..)| (key, json!(cx.value(key)))).collect();
    if cx.value("logo").is_some() {
        let file = cx.file("logo")?;
        if file.bytes.len() > Brand::MAX_LOGO_BYTES {
            return Err(Problem::new(422, "the logo is larger than 128 KiB")
                .field("logo")
                .hint("scale it down")
                .into());
        }
        row["logo"] = BASE64_STANDARD.encode(&file.bytes).into();
    } else if cx.value("remove_logo").is_some() {
        row["logo"] = Value::Null;
    }
    let change = Change::new("Change the portal's brand");
    let change = match current(&cx) {
        Some(brand) => change.patch(RowKey::Brand(brand.name.clone()), row, cx.value("etag")),
        None => {
            row["name"] = "portal".into();
            change.create(Kind::Brand, None, row)
        }
    };
    change.apply(&cx).await?;
    cx.redirect(cx.path(), "The brand is saved.")
}

async fn logo(cx: Cx) -> Reply {
    // A reseller sees its provider's logo in the menu, and its own in the form.
    let url = format!("/logo?v={}", cx.value("v").unwrap_or_default());
    let own = current(&cx).filter(|brand| brand.logo.as_deref().is_some_and(|logo| assets::logo_url(logo) == url));
    let file = own.or_else(|| find_for_viewer(&cx)).and_then(|brand| brand.logo_file());
    let (media_type, bytes) = file.ok_or_else(|| Problem::new(404, "there is no logo"))?;
    // An SVG file that is opened directly could otherwise run scripts and show forms with our origin.
    let policy = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; sandbox";
    let headers =
        [(CONTENT_TYPE, media_type), (CACHE_CONTROL, "private, max-age=3600"), (CONTENT_SECURITY_POLICY, policy)];
    Ok((headers, bytes).into_response())
}

/// The columns of `[account.self_service]` that are either on or off, each with its path.
fn rights() -> impl Iterator<Item = (String, &'static Column)> {
    let section = Kind::Account.section().column("self_service").and_then(Column::nested);
    let is_flag = |column: &&Column| matches!(column.kind(), JsonType::Boolean) && column.key != "recordings";
    section
        .into_iter()
        .flat_map(|it| &it.columns)
        .filter(is_flag)
        .map(|column| (format!("self_service.{}", column.key), column))
}

async fn rights_form(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.param("name"));
    let account = view.account(name).ok_or_else(|| Problem::new(404, format!("there is no account {name}")))?;
    let granted = json!(account.rights());
    let listening = [("false", "No"), ("", "Only with an API key"), ("true", "Yes, also in the portal")];
    let recordings = account.rights().recordings.map(|it| it.to_string()).unwrap_or_default();
    let fields = html! {
        (ui::etag(&cx, &RowKey::Account(name.into())))
        p.muted { "In the portal and with the API, this customer may:" }
        @for (path, column) in rights() {
            (Field::checkbox(&cx, &path, column.meaning).value(&granted[column.key]))
        }
        div.fields {
            (Field::number(&cx, "self_service.phones", "Manage its phones, up to").value(account.rights().phones)
                .hint("With 0, it cannot add, change or delete phones."))
            (Field::number(&cx, "self_service.max_channels", "Change its channels, up to").value(account.rights().max_channels)
                .hint("With 0, it cannot change them."))
            (Field::number(&cx, "self_service.min_channels", "And down to").value(account.rights().min_channels))
            (Field::number(&cx, "self_service.customers", "Resell to customers, up to").value(account.rights().customers)
                .hint("With 0, it is no reseller."))
            (Field::select(&cx, "self_service.recordings", "Listen to its recordings", listening).value(recordings))
        }
    };
    cx.page(format!("Self-service of {name}"), form_card(&cx, "Preview", fields))
}

async fn save_rights(cx: Cx) -> Reply {
    let name = cx.param("name");
    let mut granted: Value = rights().map(|(path, column)| (column.key, cx.value(&path).is_some())).collect();
    granted["recordings"] = json!(cx.value("self_service.recordings").map(|it| it == "true"));
    for key in ["phones", "max_channels", "min_channels", "customers"] {
        granted[key] = json!(cx.parsed::<u32>(&format!("self_service.{key}"))?);
    }
    // With the name, only the rights that differ from the product's become the account's own.
    Change::new(format!("Change the self-service of {name}"))
        .patch(RowKey::Account(name.into()), json!({ "name": name, "self_service": granted }), cx.value("etag"))
        .commit(&cx)
        .await?;
    cx.redirect(format!("/customers/{}", segment(name)), &format!("The self-service of {name} is changed."))
}
