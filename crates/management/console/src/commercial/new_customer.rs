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
use schema::{Invoicing, Kind, NumberStatus, Tables, Tax, VersionGate};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// The hexadecimal digits of a proposed SIP password.
const GENERATED_SIP_PASSWORD_CHARS: usize = 24;
/// The choice of no prices, which differs from not having chosen. No deck can have this name.
const NO_DECK_CHOICE: &str = "-";
/// The most phones of a customer that manages its own service, until the provider allows more.
const DEFAULT_MAX_PHONES: u32 = 50;

pub(super) async fn form(cx: Cx) -> Reply {
    let view = cx.view();
    let (tables, company) = (view.tables(), setup::company(view.tables()));
    let country = company.and_then(|it| it.invoice.as_ref()?.country).map_or("", |country| country.as_str());
    let zone = company.and_then(|it| it.timezone.as_deref()).or(cx.zone().iana_name()).unwrap_or("UTC");
    let lists = setup::price_lists(tables).into_iter().map(|deck| &deck.head);
    let lists = lists.map(|deck| (&*deck.name, format!("{} ({})", deck.name, deck.currency)));
    let prices = Field::select(&cx, "sell_deck", "Prices", [("", String::new())].into_iter().chain(lists));
    let billing = [("postpaid", "Postpaid, up to a credit limit"), ("prepaid", "Prepaid, from an opening balance")];
    let stock = tables.numbers().find(IndexTerm::Status(NumberStatus::Free)).take(20).map(|did| did.number);
    let devices = [("pbx", "A PBX (SIP trunk)"), ("phone", "A phone or softphone")];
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
            (prices.choice(NO_DECK_CHOICE, "None: calls are free").required()
                .value(setup::standard_prices(tables).map_or("", |deck| &*deck.head.name)))
            (Field::select(&cx, "kind", "Kind", [("business", "Business with phones or a PBX"), ("carrier", "Wholesale carrier")]))
            (Field::select(&cx, "billing", "Billing", billing))
            (Field::text(&cx, "limit", "Credit limit or opening balance")
                .hint("Required for postpaid, such as 100. Calls stop when it is used up."))
            (Field::text(&cx, "daily_spend_limit", "Daily spend limit")
                .hint("Optional. It bounds the damage from fraud."))
            (Field::area(&cx, "invoice.address", "Postal address"))
            (Field::text(&cx, "email", "Email").hint("Optional. For invoices and rate notices."))
            (Field::number(&cx, "invoice.tax", "Tax in percent")
                .hint(usual_tax(company.and_then(|it| it.invoice.as_deref()))))
            (Field::text(&cx, "invoice.tax_id", "Tax ID").hint("Optional. The customer's VAT number."))
        }))
        (ui::fieldset("Connection", html! {
            (Field::select(&cx, "device", "Connects with", devices))
            (Field::text(&cx, "address", "IP address of the PBX").placeholder("192.0.2.10")
                .hint("With a port if it is not 5060. Leave it empty to use the password."))
            (Field::text(&cx, "password", "SIP password").value(&random_secret()[..GENERATED_SIP_PASSWORD_CHARS])
                .hint("For a phone, or a PBX that registers."))
            (Field::text(&cx, "number", "Phone number").placeholder("+442071230000").suggest(stock)
                .hint("The customer receives its calls, and presents it as caller ID. \
                    Add its emergency location afterwards, under Numbers."))
        }))
        @if !VersionGate::from(&cx.tables().cluster()).has("self_service") {
            (Field::checkbox(&cx, "self_service", "The customer manages its own service").value("true")
                .hint("In the portal: phones, groups, menus, recordings, allowed countries, API keys and colleagues."))
        }
        (ui::more(&cx, "More settings", unusual_fields(&cx, tables)))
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

fn usual_tax(seller: Option<&Invoicing>) -> String {
    match seller.map(|seller| &seller.customer_taxes[..]).unwrap_or_default() {
        [] => "If it is empty, no tax is charged.".to_owned(),
        [Tax { name, percent: Some(percent), .. }] => format!("If it is empty, your {name} of {percent} % applies."),
        _ => "If it is empty, your company's taxes apply.".to_owned(),
    }
}

fn unusual_fields(cx: &Cx, tables: &Tables) -> Markup {
    let sellers = setup::sellers(tables);
    let names = sellers.iter().filter_map(|it| Some((&*it.name, &*it.invoice.as_ref()?.name)));
    let plan = setup::standard_plan(tables).unwrap_or_default();
    html! {
        div.fields {
            (Field::row(cx, "plan", "Routing plan", Kind::Plan, None).choice("", "None: no outbound calls").value(plan))
            (Field::number(cx, "channels", "Channels").value("10").hint("Concurrent calls. 0 is unlimited."))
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

fn account(cx: &Cx, name: &str) -> Result<Value, Problem> {
    let (view, billing, country) = (cx.view(), cx.required("billing")?, cx.required("country")?);
    let lacks_limit = billing != "prepaid" && cx.value("limit").is_none();

    let deck = Some(cx.required("sell_deck")?).filter(|deck| *deck != NO_DECK_CHOICE);
    let seller = cx.value("seller").and_then(|name| view.account(name));
    let currency = match cx.value("currency") {
        Some(text) => text.to_uppercase().parse().ok(),
        None => deck.and_then(|name| view.deck(name)).map(|deck| deck.head.currency).or(seller.map(|it| it.currency)),
    };
    let currency: schema::Currency = currency.ok_or_else(|| {
        Problem::new(422, "the account needs a currency").field("currency").hint("write three letters, such as EUR")
    })?;
    let limit = match lacks_limit {
        true => Err(Problem::new(422, "a postpaid account needs a credit limit").field("limit")),
        false => amount(cx, "limit", "limit or balance", currency),
    };
    let (daily, channels) = (amount(cx, "daily_spend_limit", "daily limit", currency), cx.parsed::<u32>("channels"));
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
    Ok(json!({
        "name": name,
        "currency": currency,
        "kind": cx.value("kind").filter(|_| cx.supports_account_kinds()),
        "billing": billing,
        (if billing == "prepaid" { "balance" } else { "credit_limit" }): limit?,
        "daily_spend_limit": daily?,
        "channels": channels?,
        "sell_deck": deck,
        "plan": cx.value("plan"),
        "numbering": { "country": country },
        "timezone": cx.value("timezone").map(ui::zone_of_city),
        "email": cx.lines("email"),
        "invoice": invoice,
        "self_service": cx.value("self_service").and(Some(rights)),
    }))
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
    let mut row = json!({
        "name": device,
        "account": name,
        "ingress": { "plan": cx.value("plan"), "caller_policy": "owned", "default_caller": number },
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
