//! A customer's trunks and phones: their registrations, source addresses and passwords.

use super::own_row;
use crate::change::Change;
use crate::commercial::{form_card, page_url, settings};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, Tone};
use crate::{Cx, Halt, Reply};
use api::{Listing, Registration};
use maud::{Markup, html};
use schema::Kind;
use schema::tables::Term;
use serde_json::{Value, json};
use std::collections::HashSet;

const HERE: &str = "/portal/equipment";

pub(super) async fn list(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.account()?);
    let listing = Listing { account: Some(name.to_owned()), after: None, limit: Some(api::LIMIT_MAX) };
    let page = control::visible::registrations(cx.control(), listing).await?;
    let registered: HashSet<&str> = page.registrations.iter().map(|it| &*it.name).collect();
    let state = |name: &str| match registered.contains(name) {
        true => Cell::badge(Tone::Good, "registered"),
        false if page.more || !page.missing.is_empty() => Cell::badge(Tone::Neutral, "unknown"),
        false => Cell::badge(Tone::Warn, "not registered"),
    };
    let change = |collection: &str, name: &str, label: &str| {
        let url = page_url(&cx, collection, name);
        Cell::markup("", html! { a href=(url) aria-label={ (label) " of " (name) } { (label) } })
    };
    let trunks = view.tables().trunks().find(Term::Account(name)).filter_map(|trunk| {
        let ingress = trunk.ingress.as_ref()?;
        let listed = ingress.from.iter().map(|block| match ingress.unverified.contains(block) {
            true => format!("{block} (unverified)"),
            false => block.to_string(),
        });
        let sources: Vec<_> =
            listed.chain(ingress.requested.iter().map(|block| format!("{block} (awaits approval)"))).collect();
        Some(vec![
            Cell::text(format!("Trunk {}", trunk.name)),
            if sources.is_empty() { Cell::text("Any") } else { Cell::mono(sources.join(", ")) },
            if ingress.registers { state(&trunk.name) } else { Cell::none() },
            change("equipment/trunks", &trunk.name, "Change access"),
        ])
    });
    let users = view.users_of_account(name).iter().map(|user| {
        let change = change("equipment/users", &user.name, "Change password");
        vec![Cell::text(format!("Phone {}", user.name)), Cell::text("Any"), state(&user.name), change]
    });
    let columns = [
        Column::text("Name"),
        Column::text("Source addresses").wide_only(),
        Column::text("Registration"),
        Column::actions(),
    ];
    let list = List::new("equipment", columns).empty("No trunks or phones", "Ask your provider to add one.");
    let body = html! {
        (list.render(&cx, trunks.chain(users))?)
        (ui::card("Registered devices", devices(&cx, &page.registrations)?))
        @if let Some(account) = view.account(name) {
            @let servers = cx.control().sip_addresses().addresses;
            (ui::card("Connection settings", ui::code(settings::text(view.tables(), account, &servers, None))))
        }
    };
    cx.page("Trunks and phones", body)
}

fn devices(cx: &Cx, registrations: &[Registration]) -> Result<Markup, Halt> {
    let rows = registrations.iter().map(|device| {
        vec![
            Cell::text(&device.name),
            Cell::text(&device.user_agent),
            Cell::mono(device.source.as_ref().unwrap_or(&device.contact)),
            Cell::text(device.transport.to_uppercase()),
            Cell::duration(u64::from(device.expires_seconds) * 1_000),
        ]
    });
    let columns = [
        Column::text("Name"),
        Column::text("Device"),
        Column::text("Address"),
        Column::text("Transport").wide_only(),
        Column::number("Expires in").wide_only(),
    ];
    let hint = "A phone or PBX appears here once it has registered.";
    List::new("devices", columns).page_size(10).empty("No device is registered", hint).render(cx, rows)
}

pub(super) async fn trunk_form(cx: Cx) -> Reply {
    let shown = own_row(&cx, Kind::Trunk, cx.param("name"))?;
    let ingress = &shown.row["ingress"];
    let lists = ["from", "requested"].into_iter().filter_map(|key| ingress[key].as_array());
    let sources: Vec<&str> = lists.flatten().filter_map(Value::as_str).collect();
    let note = match cx.view().account(cx.account()?).is_some_and(|account| account.approve_addresses) {
        true => "A new address works once your provider has approved it. Keep the old one until then.",
        false => "Until your provider approves a new address, calls from it may need one of your numbers as caller ID.",
    };
    let hint = "One address or block per line, such as 192.0.2.10 or 192.0.2.0/28. Calls from elsewhere are refused.";
    let fields = html! {
        (ui::etag(&cx, &shown.key))
        (Field::area(&cx, "ingress.from", "Source addresses").value(sources.join("\n")).hint(hint))
        p.muted { (note) }
        @if ingress["username"].is_string() {
            (Field::password(&cx, "ingress.password", "New password")
                .hint("At least 12 characters. Leave it empty to keep the password."))
        }
    };
    cx.page(format!("Access of trunk {}", shown.key.id()), form_card(&cx, "Preview", fields))
}

pub(super) async fn change_trunk(cx: Cx) -> Reply {
    let name = cx.param("name");
    let sources =
        cx.value("ingress.from").unwrap_or_default().split([',', ' ', '\r', '\n']).filter(|it| !it.is_empty());
    let mut patch = json!({ "ingress": { "from": sources.collect::<Vec<_>>(), "requested": [] } });
    if let Some(password) = cx.value("ingress.password") {
        patch["ingress"]["password"] = json!(password);
    }
    let change = Change::new(format!("Change access of trunk {name}"));
    change.patch(own_row(&cx, Kind::Trunk, name)?.key, patch, cx.value("etag")).commit(&cx).await?;
    cx.redirect(HERE, &format!("Trunk {name} is changed."))
}

pub(super) async fn user_form(cx: Cx) -> Reply {
    let name = own_row(&cx, Kind::User, cx.param("name"))?.key.id();
    let hint = "At least 12 characters. The phone cannot register or call until you enter it there too.";
    let field = Field::password(&cx, "password", "New password").required().hint(hint);
    cx.page(format!("Password of phone {name}"), form_card(&cx, "Preview", field))
}

pub(super) async fn change_user(cx: Cx) -> Reply {
    let (name, patch) = (cx.param("name"), json!({ "password": cx.required("password")? }));
    let change = Change::new(format!("Change password of phone {name}"));
    change.patch(own_row(&cx, Kind::User, name)?.key, patch, None).commit(&cx).await?;
    cx.redirect(HERE, &format!("The password of {name} is changed."))
}
