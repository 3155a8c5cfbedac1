//! A customer's trunks with their addresses and passwords, and its registered devices.

use super::own_row;
use crate::change::Change;
use crate::commercial::{form_card, page_url, settings};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply};
use api::{Listing, Registration};
use maud::{Markup, html};
use schema::tables::IndexTerm;
use schema::{CustomerRight, Kind};
use serde_json::{Value, json};
use std::collections::HashSet;

const EQUIPMENT_PATH: &str = "/portal/equipment";

pub(super) async fn list(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.account()?);
    let listing = Listing { account: Some(name.to_owned()), after: None, limit: Some(api::MAX_LISTING_ROWS) };
    let page = control::permissions::visibility::registrations(cx.control(), listing).await?;
    let registered: HashSet<&str> = page.registrations.iter().map(|it| &*it.name).collect();
    let state = |name: &str| match registered.contains(name) {
        true => Cell::badge(StatusColour::Good, "registered"),
        false if page.more || !page.missing.is_empty() => Cell::badge(StatusColour::Neutral, "unknown"),
        false => Cell::badge(StatusColour::Warn, "not registered"),
    };
    let change = |name: &str| {
        let url = page_url(&cx, "equipment/trunks", name);
        match cx.has(CustomerRight::Addresses) || cx.has(CustomerRight::Passwords) {
            true => {
                Cell::markup("", html! { a href=(url) aria-label={ "Change access of " (name) } { "Change access" } })
            }
            false => Cell::none(),
        }
    };
    let trunks = view.tables().trunks().find(IndexTerm::Account(name)).filter_map(|trunk| {
        let ingress = trunk.ingress.as_ref()?;
        let listed = ingress.from.iter().map(|block| match ingress.unverified.contains(block) {
            true => format!("{block} (unverified)"),
            false => block.to_string(),
        });
        let sources: Vec<_> =
            listed.chain(ingress.requested.iter().map(|block| format!("{block} (awaits approval)"))).collect();
        let gateways: Vec<&str> = trunk.egress.iter().flat_map(|it| &it.gateways).map(|it| &*it.address).collect();
        Some(vec![
            Cell::text(format!("Trunk {}", trunk.name)),
            if sources.is_empty() { Cell::text("Any") } else { Cell::mono(sources.join(", ")) },
            Cell::mono(gateways.join(", ")),
            if ingress.registers { state(&trunk.name) } else { Cell::none() },
            change(&trunk.name),
        ])
    });
    let columns = [
        Column::text("Name"),
        Column::text("Source addresses").wide_only(),
        Column::text("Calls go to").wide_only(),
        Column::text("Registration"),
        Column::actions(),
    ];
    let list = List::new("equipment", columns).empty("No trunks", "Ask your provider for one to connect a PBX.");
    let body = html! {
        (list.render(&cx, trunks)?)
        (ui::card("Registered devices", devices(&cx, &page.registrations)?))
        @if let Some(account) = view.account(name) {
            @let servers = cx.control().sip_addresses().addresses;
            (ui::card("Connection settings", ui::code(settings::text(view.tables(), account, &servers, None))))
        }
    };
    cx.page("Trunks and devices", body)
}

fn devices(cx: &Cx, registrations: &[Registration]) -> Result<Markup, EarlyReturn> {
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
        @if cx.has(CustomerRight::Addresses) {
            (Field::area(&cx, "ingress.from", "Source addresses").value(sources.join("\n")).hint(hint))
            p.muted { (note) }
            @if shown.row["egress"]["gateways"].is_array() {
                p.muted { "If you replace the address that receives your calls by one other, they go there instead." }
            }
        }
        @if ingress["username"].is_string() && cx.has(CustomerRight::Passwords) {
            (Field::secret(&cx, "ingress.password", "New password")
                .hint("At least 12 characters. Leave it empty to keep the password."))
        }
    };
    cx.page(format!("Access of trunk {}", shown.key.id()), form_card(&cx, "Preview", fields))
}

pub(super) async fn change_trunk(cx: Cx) -> Reply {
    let name = cx.param("name");
    let mut patch = json!({});
    if let Some(sources) = cx.raw("ingress.from") {
        let sources: Vec<&str> = sources.split(',').flat_map(str::split_whitespace).collect();
        patch["ingress"] = json!({ "from": sources, "requested": [] });
    }
    if let Some(password) = cx.value("ingress.password") {
        patch["ingress"]["password"] = json!(password);
    }
    let change = Change::new(format!("Change access of trunk {name}"));
    change.patch(own_row(&cx, Kind::Trunk, name)?.key, patch, cx.value("etag")).commit(&cx).await?;
    cx.redirect(EQUIPMENT_PATH, &format!("Trunk {name} is changed."))
}

/// For bookmarks of a phone's former page.
pub(super) async fn moved_user(cx: Cx) -> Reply {
    cx.redirect(page_url(&cx, "phones", cx.param("name")), "")
}
