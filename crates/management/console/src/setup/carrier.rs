//! Adds a carrier's account, deck, trunk and route as one revision, and leads on to the import of its rate sheet.

use super::step_page;
use crate::change::Change;
use crate::commercial::form_card;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply, url};
use api::Problem;
use maud::{Markup, html};
use schema::profiles::TrunkProfileCatalogueEntry;
use schema::resource::Audience;
use schema::{Kind, RowKey, Tables};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The plan and the screen that the first carrier brings.
const DEFAULT_ROUTING_PLAN_NAME: &str = "standard";
const DEFAULT_CALL_SCREENING_NAME: &str = "emergency";

fn profile_notes(cx: &Cx, catalogue: &[TrunkProfileCatalogueEntry]) -> Markup {
    html! {
        @for profile in catalogue.iter().map(|listed| &listed.profile).filter(|it| !it.notes.is_empty()) {
            div data-profile=(&*profile.name) hidden[cx.value("profile") != Some(&*profile.name)] {
                (ui::notice(StatusColour::Info, profile.notes.join(" ")))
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
    let currency =
        control::changes::setup::company(tables).map(|company| company.currency.to_string()).unwrap_or_default();
    let country = control::changes::setup::company(tables).and_then(|company| company.invoice.as_ref()?.country);
    let mut emergency: Vec<&str> = country.into_iter().flat_map(schema::Country::emergency_numbers).collect();
    // The first also takes calls that name no service, so it must not be that of the police alone.
    emergency.sort_by_key(|number| !["112", "911", "999"].contains(number));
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
            (Field::text(&cx, "egress.username", "User name at the carrier"))
            (Field::secret(&cx, "egress.password", "Password at the carrier"))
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
            (Field::country(&cx, "country", "Country").value(country.map(|it| it.to_string()).unwrap_or_default())
                .hint("Where it connects emergency calls and helplines."))
            (Field::text(&cx, "emergency", "Emergency numbers").value(emergency.join(", "))
                .hint("Those that this carrier connects, after any earlier carrier. They work even without credit."))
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
    let numbering = cx.country().filter(|_| profile["numbering"].is_null());
    // Digits with any country code can be told from a national number only where that begins with 0.
    let dials = |it: schema::Country| {
        (it.trunk_prefix() == "0" && !it.dials_openly()).then_some(["international", "national", "e164"])
    };
    let numbering = numbering.map(|it| json!({ "country": it.as_str(), "dials": dials(it) }));
    let ingress = (!sources.is_empty()).then(|| json!({ "from": sources }));
    Ok(json!({
        "name": name,
        "account": name,
        "profile": cx.value("profile"),
        "channels": cx.parsed::<u32>("channels")?,
        "ingress": ingress,
        "numbering": numbering,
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
        let change = change.create(Kind::Plan, None, json!({ "name": DEFAULT_ROUTING_PLAN_NAME, "order": "cost" }));
        return change.create(Kind::Route, Some(DEFAULT_ROUTING_PLAN_NAME), route);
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

/// The emergency entries of each screen that changes, with the carrier as the last trunk of its numbers.
fn emergency_screens(cx: &Cx, tables: &Tables, trunk: &str) -> Result<BTreeMap<String, Vec<Value>>, Problem> {
    let (country, mut screens) = (cx.country(), BTreeMap::<String, Vec<Value>>::new());
    let numbers = Vec::from_iter(items(cx, "emergency"));
    let own = Vec::from_iter(country.into_iter().flat_map(schema::Country::emergency_numbers));
    if !own.is_empty() && !numbers.is_empty() && !numbers.iter().any(|number| own.contains(number)) {
        let problem = Problem::new(422, "these are not the emergency numbers of the carrier's country");
        return Err(problem.field("emergency").hint(format!("write {}, or none", own.join(", "))));
    }
    let home = control::changes::setup::company(tables).and_then(|company| company.invoice.as_ref()?.country);
    for number in numbers {
        let is_same = |entry: &schema::Emergency| {
            entry.number.to_string() == number && entry.country.or(home) == country.or(home)
        };
        let listed = tables.screens().values().find_map(|it| Some((&*it.name, it.emergency.iter().position(is_same)?)));
        let entries = screens
            .entry(listed.map_or(DEFAULT_CALL_SCREENING_NAME, |(name, _)| name).to_owned())
            .or_insert_with_key(|name| {
                let shown = tables.show(&RowKey::Screen(name.as_str().into()), &Audience::Provider);
                shown.and_then(|it| it.row["emergency"].as_array().cloned()).unwrap_or_default()
            });
        match listed.and_then(|(_, at)| entries.get_mut(at)?["trunks"].as_array_mut()) {
            Some(trunks) => trunks.push(trunk.into()),
            None => entries
                .push(json!({ "number": number, "country": country.map(schema::Country::as_str), "trunks": [trunk] })),
        }
    }
    Ok(screens)
}

/// The carrier's account, deck and trunk.
fn rows(cx: &Cx, tables: &Tables, name: &str) -> Result<Change, Problem> {
    let (trunk, currency) = (trunk(cx, tables, name), cx.required("currency"));
    Problem::unless_none(trunk.clone().err().into_iter().chain(currency.clone().err()))?;
    let (kind, currency) = (cx.supports_account_kinds().then_some("carrier"), currency?);
    Ok(Change::new(format!("Add carrier {name}"))
        .create(Kind::Account, None, json!({ "name": name, "currency": currency, "kind": kind }))
        .create(Kind::Deck, None, json!({ "name": name, "currency": currency }))
        .create(Kind::Trunk, None, trunk?))
}

pub(super) async fn create(cx: Cx) -> Reply {
    let view = cx.view();
    let screens = emergency_screens(&cx, view.tables(), cx.value("name").unwrap_or_default());
    let account = |name| Change::new("").create(Kind::Account, None, json!({ "name": name, "currency": "USD" }));
    let name = cx.required("name").and_then(|name| account(name).view_after(&cx).map(|_| name));
    // A wrong name would hide the errors in the other fields.
    let change = rows(&cx, view.tables(), name.clone().unwrap_or("unnamed-carrier"));
    let change = change.and_then(|change| change.view_after(&cx).map(|_| change));
    Problem::unless_none(
        [name.as_ref().err(), change.as_ref().err(), screens.as_ref().err()].into_iter().flatten().cloned(),
    )?;
    let name = name?;
    let mut change = routed(&cx, view.tables(), name, change?);
    for (screen, emergency) in screens? {
        let key = RowKey::Screen(screen.as_str().into());
        change = match view.tables().show(&key, &Audience::Provider) {
            Some(shown) => change.patch(key, json!({ "emergency": emergency }), Some(&shown.etag)),
            None => change.create(Kind::Screen, None, json!({ "name": screen, "emergency": emergency })),
        };
    }
    let is_live = control::changes::setup::has_customer(view.tables());
    let revision = if is_live { change.commit(&cx).await? } else { change.apply(&cx).await? };
    let query =
        [("deck", name), ("file", cx.value("file").unwrap_or_default()), ("setup", if is_live { "" } else { "true" })];
    cx.redirect(
        url("/rates/import", &query),
        &format!("Carrier {name} is added as revision {revision}. Its rates are next."),
    )
}
