//! Adds a carrier's account, deck, trunk and route as one revision, and leads on to the import of its rate sheet.

use super::step_page;
use crate::change::Change;
use crate::commercial::form_card;
use crate::ui::{self, Field, Tone};
use crate::{Cx, Reply, url};
use api::Problem;
use maud::{Markup, html};
use schema::profiles::Listed;
use schema::resource::Audience;
use schema::{Kind, RowKey, Tables};
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

/// The plan and the screen that the first carrier brings.
const PLAN: &str = "standard";
const SCREEN: &str = "emergency";

fn profile_notes(cx: &Cx, catalogue: &[Listed]) -> Markup {
    html! {
        @for profile in catalogue.iter().map(|listed| &listed.profile).filter(|it| !it.notes.is_empty()) {
            div data-profile=(&*profile.name) hidden[cx.value("profile") != Some(&*profile.name)] {
                (ui::notice(Tone::Info, profile.notes.join(" ")))
            }
        }
    }
}

pub(super) async fn form(cx: Cx) -> Reply {
    let view = cx.view();
    let (tables, catalogue) = (view.tables(), view.tables().profile_catalogue());
    let profiles =
        catalogue.iter().map(|it| &it.profile).map(|it| (&*it.name, it.description.as_deref().unwrap_or(&it.name)));
    let profiles = [("", "Any other carrier")].into_iter().chain(profiles);
    let currency = control::setup::company(tables).map(|company| company.currency.to_string()).unwrap_or_default();
    let country = control::setup::company(tables).and_then(|company| company.invoice.as_ref()?.country);
    let emergency: Vec<&str> = country.into_iter().flat_map(schema::Country::emergency_numbers).collect();
    let transports = [("", "UDP, or as in the profile"), ("tcp", "TCP"), ("tls", "TLS")];
    let sheet = cx.file("file").ok();
    let sheet_hint = match &sheet {
        Some(sheet) => format!("{} is uploaded.", sheet.name),
        None => "CSV or a workbook, as the carrier sent it. You check it on the next page.".to_owned(),
    };
    let fields = html! {
        (ui::fieldset("Carrier", html! {
            (Field::text(&cx, "name", "Short name").required().placeholder("alpha")
                .hint("Letters, digits, dots and dashes."))
            (Field::select(&cx, "profile", "Profile", profiles).hint("The settings that a known carrier needs."))
            (Field::text(&cx, "egress.gateways", "SIP address").placeholder("sip.carrier.example")
                .hint("Its host name or IP address, with an optional port. Some profiles have it already."))
            (Field::area(&cx, "ingress.from", "Source addresses").placeholder("One per line")
                .hint("For calls to your numbers. Not needed if they come from the SIP address, and that is an IP address."))
        }))
        (profile_notes(&cx, &catalogue))
        (ui::fieldset("Credentials, unless the carrier knows you by your IP address", html! {
            (Field::text(&cx, "egress.username", "User name"))
            (Field::secret(&cx, "egress.password", "Password"))
            (Field::checkbox(&cx, "register", "The carrier requires registration"))
        }))
        (ui::fieldset("Rates and routing", html! {
            (Field::file(&cx, "file", "Rate sheet").hint(sheet_hint))
            // A browser does not send the file again after an error. A new one comes first in the form.
            @if sheet.is_some() { (ui::hidden("file", cx.value("file").unwrap_or_default())) }
            (Field::text(&cx, "currency", "Currency of the rates").required().value(currency))
            @if !tables.plans().is_empty() {
                (Field::row(&cx, "plan", "Routing plan", Kind::Plan, None).choice("", "None yet")
                    .hint("The carrier is added to the plan's default route."))
            }
            @if tables.screens().iter().all(|(name, screen)| screen.emergency.is_empty() && **name != *SCREEN) {
                (Field::text(&cx, "emergency", "Emergency numbers").value(emergency.join(", "))
                    .hint("Those that this carrier connects, such as 112, 999 or 911. They work even without credit."))
            }
        }))
        (ui::more(&cx, "More settings", html! { div.fields {
            (Field::select(&cx, "transport", "Transport", transports))
            (Field::text(&cx, "egress.proxy", "Outbound proxy"))
            (Field::text(&cx, "egress.register.auth_username", "Authentication name")
                .hint("If registration needs one."))
            (Field::text(&cx, "egress.tech_prefix", "Tech prefix").hint("Digits before each called number."))
            (Field::number(&cx, "channels", "Channels").placeholder("Unlimited"))
        } }))
    };
    step_page(&cx, "Add carrier", form_card(&cx, "Add carrier", fields))
}

/// `profile` holds the egress settings of the chosen profile.
fn egress(cx: &Cx, name: &str, profile: &Value) -> Result<Value, Problem> {
    let (own, known) = (cx.value("egress.gateways"), &profile["gateways"][0]);
    let address = own.or(known["address"].as_str()).or(known.as_str()).ok_or_else(|| {
        Problem::new(422, "the carrier has no SIP address")
            .field("egress.gateways")
            .hint("enter the one that it gave you")
    })?;
    let mut egress = json!({ "buy_deck": name });
    let mut copy = |key: &str| {
        if let Some(value) = cx.value(&format!("egress.{key}")) {
            egress[key] = value.into();
        }
    };
    copy("proxy");
    copy("tech_prefix");
    if cx.value("register").is_none() && profile["register"].is_null() {
        copy("username");
        copy("password");
    } else {
        egress["register"] = json!({
            "registrar": profile["register"].is_null().then_some(address),
            "username": cx.required("egress.username")?,
            "password": cx.required("egress.password")?,
            "auth_username": cx.value("egress.register.auth_username"),
        });
    }
    if own.or(cx.value("transport")).is_some() {
        let transport = cx.value("transport").or(known["transport"].as_str());
        egress["gateways"] = json!([{ "address": address, "transport": transport }]);
    }
    Ok(egress)
}

fn trunk(cx: &Cx, tables: &Tables, name: &str) -> Result<Value, Problem> {
    let chosen = tables.profile_catalogue().into_iter().find(|it| cx.value("profile") == Some(&*it.profile.name));
    let profile = chosen.map(|listed| listed.profile.trunk.clone()).unwrap_or_default();
    let mut sources: Vec<String> = items(cx, "ingress.from").map(str::to_owned).collect();
    if sources.is_empty() && profile["ingress"]["from"].is_null() {
        let address = cx.value("egress.gateways").unwrap_or_default();
        let host = address.parse::<IpAddr>().or_else(|_| address.parse::<SocketAddr>().map(|it| it.ip()));
        sources.extend(host.ok().map(|host| host.to_string()));
    }
    let ingress = (!sources.is_empty()).then(|| json!({ "from": sources }));
    Ok(json!({
        "name": name,
        "account": name,
        "profile": cx.value("profile"),
        "channels": cx.parsed::<u32>("channels")?,
        "ingress": ingress,
        "egress": egress(cx, name, &profile["egress"])?,
    }))
}

fn items<'c>(cx: &'c Cx, field: &str) -> impl Iterator<Item = &'c str> + use<'c> {
    cx.value(field).unwrap_or_default().split([',', ' ', '\r', '\n']).filter(|item| !item.is_empty())
}

/// Adds the trunk to the default route of the chosen plan, or of a first plan.
fn routed(cx: &Cx, tables: &Tables, name: &str, change: Change) -> Change {
    let route = json!({ "prefix": "", "trunks": [name] });
    if tables.plans().is_empty() {
        let change = change.create(Kind::Plan, None, json!({ "name": PLAN, "order": "cost" }));
        return change.create(Kind::Route, Some(PLAN), route);
    }
    let Some(key) = RowKey::of_id(Kind::Route, cx.value("plan"), "default") else { return change };
    let Some(shown) = tables.show(&key, &Audience::Provider) else {
        return change.create(Kind::Route, cx.value("plan"), route);
    };
    let mut trunks = shown.row["trunks"].as_array().cloned().unwrap_or_default();
    // Without a priority, the new trunk's position could put it ahead of the others.
    let last = trunks.iter().filter_map(|trunk| trunk["priority"].as_u64()).max();
    let priority = last.map(|last| last.max(trunks.len() as u64) + 1);
    trunks.push(json!({ "trunk": name, "priority": priority }));
    change.patch(key, json!({ "trunks": trunks }), Some(&shown.etag))
}

pub(super) async fn create(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.required("name")?);
    let row = json!({ "name": name, "currency": cx.required("currency")? });
    let change = Change::new(format!("Add carrier {name}"))
        .create(Kind::Account, None, json!({ "name": name, "currency": row["currency"], "kind": cx.supports_account_kinds().then_some("carrier") }))
        .create(Kind::Deck, None, row)
        .create(Kind::Trunk, None, trunk(&cx, view.tables(), name)?);
    let mut change = routed(&cx, view.tables(), name, change);
    let emergency: Vec<Value> = items(&cx, "emergency").map(|it| json!({ "number": it, "trunks": [name] })).collect();
    if !emergency.is_empty() {
        change = change.create(Kind::Screen, None, json!({ "name": SCREEN, "emergency": emergency }));
    }
    let is_live = control::setup::has_customer(view.tables());
    let revision = if is_live { change.commit(&cx).await? } else { change.apply(&cx).await? };
    let query =
        [("deck", name), ("file", cx.value("file").unwrap_or_default()), ("setup", if is_live { "" } else { "true" })];
    cx.redirect(
        url("/rates/import", &query),
        &format!("Carrier {name} is added as revision {revision}. Its rates are next."),
    )
}
