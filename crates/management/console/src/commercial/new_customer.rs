//! Adds a customer with its PBX or phone, number and limits as one revision.

use super::{form_card, settings};
use crate::change::Change;
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::Problem;
use control::changes::setup;
use control::logins::random_secret;
use maud::{Markup, html};
use schema::tables::IndexTerm;
use schema::{Invoicing, Kind, NumberStatus, Product, Tables, Tax, VersionGate};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The hexadecimal digits of a proposed SIP password.
const GENERATED_SIP_PASSWORD_CHARS: usize = 24;
/// The choice of no prices or product, which differs from not having chosen. No row can have this name.
const NONE_CHOICE: &str = "-";
/// The most phones of a customer that manages its own service, until the provider allows more.
const DEFAULT_MAX_PHONES: u32 = 50;
/// The usual keys of `[account.location]`, with their labels.
const EMERGENCY_ADDRESS_FIELDS: [(&str, &str); 5] = [
    ("street", "Street"),
    ("house_number", "House number"),
    ("city", "City"),
    ("state", "State or region"),
    ("postal_code", "Postal code"),
];

pub(super) async fn form(cx: Cx) -> Reply {
    let view = cx.view();
    let (tables, company) = (view.tables(), setup::company(view.tables()));
    let country = company.and_then(|it| it.invoice.as_ref()?.country).map_or("", |country| country.as_str());
    let zone = company.and_then(|it| it.timezone.as_deref()).or(cx.zone().iana_name()).unwrap_or("UTC");
    let has_products = !tables.products().is_empty();
    let limit_hint = if has_products {
        "Leave it empty for the product's credit limit. Calls stop when it is used up."
    } else {
        "Required for postpaid, such as 100. Calls stop when it is used up."
    };
    let fields = html! {
        (ui::fieldset("Customer", html! {
            (Field::text(&cx, "name", "Account name").required().placeholder("acme")
                .hint("Letters, digits, dots and dashes. It cannot be changed later."))
            (Field::text(&cx, "company", "Company").placeholder("Acme Ltd").hint("The legal name, for invoices."))
            (Field::country(&cx, "country", "Country").required().value(country)
                .hint("It dials numbers as is usual there."))
            (Field::zone(&cx, "timezone", "Time zone").required().value(zone)
                .hint("For its invoices and daily limits."))
        }))
        (ui::fieldset("Prices and invoices", html! {
            @if has_products { (product_fields(&cx, tables)) } @else { (own_terms_fields(&cx, tables)) }
            (Field::text(&cx, "limit", "Credit limit or opening balance").hint(limit_hint))
            (Field::text(&cx, "daily_spend_limit", "Daily spend limit")
                .hint("Optional. It bounds the damage from fraud."))
            (Field::area(&cx, "invoice.address", "Postal address"))
            (Field::text(&cx, "email", "Email").hint("Optional. For invoices and rate notices."))
            (Field::number(&cx, "invoice.tax", "Tax in percent")
                .hint(usual_tax(company.and_then(|it| it.invoice.as_deref()))))
            (Field::text(&cx, "invoice.tax_id", "Tax ID").hint("Optional. The customer's VAT number."))
        }))
        (ui::fieldset("Connection", connection_fields(&cx, tables)))
        (ui::fieldset("Emergency address", html! {
            @for (key, label) in EMERGENCY_ADDRESS_FIELDS { (Field::text(&cx, &format!("location.{key}"), label)) }
        }))
        @if !has_products { (self_service_field(&cx)) }
        (ui::more(&cx, "More settings", html! {
            (unusual_fields(&cx, tables))
            @if has_products {
                (ui::fieldset("Terms without a product", html! {
                    (own_terms_fields(&cx, tables)) (channels_field(&cx)) (self_service_field(&cx))
                }))
            }
        }))
    };
    let body = html! {
        @if company.is_none() {
            (ui::notice(StatusColour::Info, html! {
                "To invoice this customer, first " a href="/setup/company" { "enter your company" } "."
            }))
        }
        (form_card(&cx, "Preview", fields))
    };
    cx.page("Add customer", body)
}

fn product_fields(cx: &Cx, tables: &Tables) -> Markup {
    let names = [""].into_iter().chain(tables.products().keys().map(|name| &**name)).map(|name| (name, name));
    html! {
        (Field::select(cx, "product", "Product", names).choice(NONE_CHOICE, "None: the terms under More settings").required())
        (Field::number(cx, "product_channels", "Channels").hint("Leave it empty for the product's."))
    }
}

/// The terms that a product would supply.
fn own_terms_fields(cx: &Cx, tables: &Tables) -> Markup {
    let lists = setup::price_lists(tables).into_iter().map(|deck| &deck.head);
    let lists = lists.map(|deck| (&*deck.name, format!("{} ({})", deck.name, deck.currency)));
    let mut prices = Field::select(cx, "sell_deck", "Prices", [("", String::new())].into_iter().chain(lists))
        .choice(NONE_CHOICE, "None: calls are free")
        .value(setup::standard_prices(tables).map_or("", |deck| &*deck.head.name));
    // A browser would not send a form with an empty required field that is folded away.
    if tables.products().is_empty() {
        prices = prices.required();
    }
    let billing = [("postpaid", "Postpaid, up to a credit limit"), ("prepaid", "Prepaid, from an opening balance")];
    html! {
        (prices)
        (Field::select(cx, "kind", "Kind", [("business", "Business with phones or a PBX"), ("carrier", "Wholesale carrier")]))
        (Field::select(cx, "billing", "Billing", billing))
    }
}

fn connection_fields(cx: &Cx, tables: &Tables) -> Markup {
    let stock = tables.numbers().find(IndexTerm::Status(NumberStatus::Free)).take(20).map(|did| did.number);
    let devices = [("pbx", "A PBX (SIP trunk)"), ("phone", "A phone or softphone")];
    html! {
        (Field::select(cx, "device", "Connects with", devices))
        (Field::text(cx, "address", "IP address of the PBX").placeholder("192.0.2.10")
            .hint("With a port if it is not 5060. Leave it empty to use the password."))
        (Field::text(cx, "password", "SIP password").value(&random_secret()[..GENERATED_SIP_PASSWORD_CHARS])
            .hint("For a phone, or a PBX that registers."))
        (Field::text(cx, "number", "Phone number").placeholder("+442071230000").suggest(stock)
            .hint("The customer receives its calls, and presents it as caller ID."))
    }
}

fn self_service_field(cx: &Cx) -> Markup {
    html! {
        @if !VersionGate::from(&cx.tables().cluster()).has("self_service") {
            (Field::checkbox(cx, "self_service", "The customer manages its own service").value("true")
                .hint("In the portal: phones, groups, menus, recordings, allowed countries, API keys and colleagues."))
        }
    }
}

fn usual_tax(seller: Option<&Invoicing>) -> String {
    match seller.map(|seller| &seller.customer_taxes[..]).unwrap_or_default() {
        [] => "If it is empty, no tax is charged.".to_owned(),
        [Tax { name, percent: Some(percent), .. }] => format!("If it is empty, your {name} of {percent} % applies."),
        _ => "If it is empty, your company's taxes apply.".to_owned(),
    }
}

fn channels_field(cx: &Cx) -> Markup {
    html! { (Field::number(cx, "channels", "Channels").value("10").hint("Concurrent calls. 0 is unlimited.")) }
}

fn unusual_fields(cx: &Cx, tables: &Tables) -> Markup {
    let sellers = setup::sellers(tables);
    let names = sellers.iter().filter_map(|it| Some((&*it.name, &*it.invoice.as_ref()?.name)));
    let plan = setup::standard_plan(tables).unwrap_or_default();
    html! {
        div.fields {
            (Field::row(cx, "plan", "Routing plan", Kind::Plan, None).choice("", "None: no outbound calls").value(plan))
            @if tables.products().is_empty() { (channels_field(cx)) }
            (Field::text(cx, "currency", "Currency").placeholder("That of its prices"))
            (Field::select(cx, "seller", "Invoiced by", names).choice("", "Nobody: no invoices")
                .value(sellers.first().map_or("", |it| &*it.name)))
            (Field::checkbox(cx, "reverse_charge", "Reverse charge")
                .hint("A business abroad accounts for the VAT itself."))
        }
    }
}

/// An amount in the form, by the rules for a payment: `1.000` is refused, because it may be meant as a thousand.
fn amount<'c>(cx: &'c Cx, field: &str, label: &str, currency: schema::Currency) -> Result<Option<&'c str>, Problem> {
    let Some(text) = cx.value(field) else { return Ok(None) };
    match ledger::amount(text, Some(currency), false) {
        Ok(_) | Err(ledger::PaymentError::Nothing) => Ok(Some(text)),
        Err(_) => Err(Problem::new(422, format!("the {label} `{text}` is not an amount in {currency}"))
            .field(field)
            .hint("write it with a decimal point and without a thousands separator, as 1000 or 1000.50")),
    }
}

/// The customer's own tax, if it has one. It replaces the seller's only if it has the same name.
fn tax(cx: &Cx, seller: Option<&Invoicing>) -> Result<Value, Problem> {
    let refuse = |what: &str, hint: &str| Err(Problem::new(422, what).field("invoice.tax").hint(hint));
    let mut tax = match (cx.percent("invoice.tax")?, cx.value("reverse_charge")) {
        (None, None) => return Ok(Value::Null),
        (Some(percent), None) => json!({ "percent": percent.to_string() }),
        (None, Some(_)) => json!({ "category": "reverse_charge" }),
        (Some(_), Some(_)) => return refuse("a reverse charge has no tax rate", "leave it empty"),
    };
    let names: BTreeSet<&str> = seller.iter().flat_map(|it| &it.customer_taxes).map(|tax| &*tax.name).collect();
    if names.len() > 1 {
        return refuse("your company charges several taxes", "add the customer first, and then edit its taxes");
    }
    tax["name"] = json!(names.first());
    Ok(json!([tax]))
}

fn product(cx: &Cx) -> Result<Option<Arc<Product>>, Problem> {
    let Some(name) = cx.value("product").filter(|name| *name != NONE_CHOICE) else { return Ok(None) };
    match cx.view().tables().products().get(name) {
        Some(product) => Ok(Some(Arc::clone(product))),
        None => Err(Problem::new(422, format!("there is no product `{name}`")).field("product")),
    }
}

/// The account's emergency address; null if none is entered.
fn location(cx: &Cx, country: &str) -> Value {
    let mut location = Value::Null;
    for (key, _) in EMERGENCY_ADDRESS_FIELDS {
        if let Some(part) = cx.value(&format!("location.{key}")) {
            location["country"] = json!(country);
            location[key] = json!(part);
        }
    }
    location
}

fn account(cx: &Cx, name: &str) -> Result<Value, Problem> {
    let (view, product, country) = (cx.view(), product(cx)?, cx.required("country")?);
    let (billing, deck) = match &product {
        Some(product) => (product.billing.as_str(), product.sell_deck.as_deref()),
        None => (cx.required("billing")?, Some(cx.required("sell_deck")?).filter(|deck| *deck != NONE_CHOICE)),
    };
    let has_limit = cx.value("limit").is_some() || product.as_ref().is_some_and(|it| it.credit_limit.is_some());
    let lacks_limit = billing != "prepaid" && !has_limit;

    let seller = cx.value("seller").and_then(|name| view.account(name));
    let of_deck = deck.and_then(|name| view.deck(name)).map(|deck| deck.head.currency);
    let currency = match cx.value("currency") {
        Some(text) => text.to_uppercase().parse().ok(),
        None => product.as_ref().and_then(|it| it.currency).or(of_deck).or(seller.map(|it| it.currency)),
    };
    let currency: schema::Currency = currency.ok_or_else(|| {
        Problem::new(422, "the account needs a currency").field("currency").hint("write three letters, such as EUR")
    })?;
    let limit = match lacks_limit {
        true => Err(Problem::new(422, "a postpaid account needs a credit limit").field("limit")),
        false => amount(cx, "limit", "limit or balance", currency),
    };
    let daily = amount(cx, "daily_spend_limit", "daily limit", currency);
    let channels = cx.parsed::<u32>(if product.is_some() { "product_channels" } else { "channels" });
    let tax = tax(cx, seller.and_then(|it| it.invoice.as_deref()));
    Problem::unless_none(
        [limit.as_ref().err(), daily.as_ref().err(), channels.as_ref().err(), tax.as_ref().err()]
            .into_iter()
            .flatten()
            .cloned(),
    )?;
    let rights = json!({
        "phones": DEFAULT_MAX_PHONES, "recordings": true, "call_flows": true, "allowed_countries": true,
        "notifications": true, "api_keys": true, "colleagues": true,
    });
    let invoice = json!({
        "name": cx.value("company").unwrap_or(name),
        "seller": cx.value("seller"),
        "address": cx.lines("invoice.address"),
        "country": country,
        "tax_id": cx.value("invoice.tax_id"),
        "tax": tax?,
    });
    let mut row = json!({
        "name": name,
        "currency": currency,
        (if billing == "prepaid" { "balance" } else { "credit_limit" }): limit?,
        "daily_spend_limit": daily?,
        "channels": channels?,
        "plan": cx.value("plan"),
        "location": location(cx, country),
        "numbering": { "country": country },
        "timezone": cx.value("timezone").map(ui::zone_of_city),
        "email": cx.lines("email"),
        "invoice": invoice,
    });
    if let Some(product) = &product {
        row["product"] = json!(product.name);
        if product.plan.is_some() {
            row["plan"] = Value::Null;
        }
    } else {
        row["kind"] = json!(cx.value("kind").filter(|_| cx.supports_account_kinds()));
        row["billing"] = json!(billing);
        row["sell_deck"] = json!(deck);
        row["self_service"] = json!(cx.value("self_service").and(Some(rights)));
    }
    Ok(row)
}

/// The address of the PBX, if it does not register.
fn address(cx: &Cx) -> Result<Option<SocketAddr>, Problem> {
    let parse = |text: &str| {
        let address = text.parse().or_else(|_| text.parse::<IpAddr>().map(|host| SocketAddr::new(host, 5060)));
        address.map_err(|_| {
            let hint = "write it as 192.0.2.10 or 192.0.2.10:5080; you can add further addresses to the trunk later";
            Problem::new(422, format!("`{text}` is not an IP address")).field("address").hint(hint)
        })
    };
    cx.value("address").map(parse).transpose()
}

pub(super) async fn create(cx: Cx) -> Reply {
    let name = cx.required("name").and_then(|name| match schema::is_name(name) {
        true => Ok(name),
        false => Err(Problem::new(422, format!("`{name}` is not a valid name"))
            .field("name")
            .hint("use letters, digits, dots and dashes")),
    });
    let zone = cx.value("timezone").filter(|zone| jiff::tz::TimeZone::get(ui::zone_of_city(zone)).is_err());
    let zone = zone.map(|zone| Problem::new(422, format!("`{zone}` is not a known time zone")).field("timezone"));
    let problems = [name.err(), zone, account(&cx, "").err(), address(&cx).err(), cx.phone_number("number").err()];
    Problem::unless_none(problems.into_iter().flatten())?;
    let (name, address, is_phone) = (cx.required("name")?, address(&cx)?, cx.value("device") == Some("phone"));
    let number = cx.phone_number("number")?.map(|number| number.to_string());
    let password = if address.is_none() { Some(cx.required("password")?) } else { None };
    let (kind, device) =
        if is_phone { (Kind::User, format!("{name}.phone")) } else { (Kind::Trunk, format!("{name}-pbx")) };
    let product = product(&cx)?;
    let plan = product.as_ref().and_then(|product| product.plan.as_deref()).or(cx.value("plan"));
    let mut row = json!({
        "name": device,
        "account": name,
        "ingress": { "plan": plan, "caller_policy": "owned", "default_caller": number },
    });
    match address {
        Some(_) if is_phone => {
            let problem = Problem::new(422, "a phone connects with its password").field("address");
            return Err(problem.hint("leave the IP address empty").into());
        }
        None if is_phone => row = json!({ "name": device, "account": name, "password": password, "caller": number }),
        Some(address) => {
            row["ingress"]["from"] = json!([address.ip().to_string()]);
            row["egress"] = json!({ "gateways": [address.to_string()] });
        }
        None => {
            row["ingress"]["username"] = json!(device);
            row["ingress"]["password"] = json!(password);
            row["ingress"]["registers"] = json!(true);
        }
    }
    let mut change = Change::new(format!("Add customer {name}"))
        .create(Kind::Account, None, account(&cx, name)?)
        .create(kind, None, row);
    if let Some(number) = number {
        let row = json!({ "number": number, "account": name, "to": format!("{kind}:{device}") });
        change = change.create(Kind::Number, None, row);
    }
    let revision = change.commit(&cx).await?;
    // No redirect: only this response can show the password, of which the tables keep a hash.
    settings::render(&cx, name, Some(settings::AddedCustomer { revision, password }))
}
