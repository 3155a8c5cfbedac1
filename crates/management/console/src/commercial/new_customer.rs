//! Adds a customer with its trunk, number and limits as one revision.

use super::{form_card, rates, settings};
use crate::change::Change;
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::Problem;
use control::logins::random_secret;
use maud::html;
use schema::Kind;
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

/// The hexadecimal digits of a proposed SIP password.
const PASSWORD_LENGTH: usize = 24;

/// A select that proposes the first of `names`, and may also stay empty.
fn choice<'c>(cx: &'c Cx, (name, label): (&str, &str), names: &[&str], none: &str) -> Field<'c> {
    let choices = names.iter().map(|name| (*name, *name)).chain([("", none)]);
    Field::select(cx, name, label, choices).value(names.first().unwrap_or(&""))
}

pub(super) async fn form(cx: Cx) -> Reply {
    let view = cx.view();
    let (tables, usage) = (view.tables(), rates::Usage::of(view.tables()));
    let mut decks: Vec<_> = tables.decks().values().filter(|deck| !usage.is_bought(&deck.head.name)).collect();
    decks.sort_by_key(|deck| std::cmp::Reverse(usage.customers(&deck.head.name).len()));
    let currency = decks.first().map_or("EUR", |deck| deck.head.currency.as_str());
    let decks: Vec<&str> = decks.iter().map(|deck| &*deck.head.name).collect();
    let plans: Vec<&str> = tables.plans().keys().map(|name| &**name).collect();
    let details =
        || tables.accounts().values().filter_map(|it| Some((&*it.name, it.invoice.as_ref()?.seller.as_deref())));
    let mut sellers: Vec<&str> = details().filter(|(_, seller)| seller.is_none()).map(|(name, _)| name).collect();
    // A customer that is not invoiced has such details too.
    let in_use = details().find_map(|(_, seller)| seller);
    sellers.sort_by_key(|name| Some(*name) != in_use);
    let billing = [("postpaid", "Postpaid, up to a credit limit"), ("prepaid", "Prepaid, from an opening balance")];
    let fields = html! {
        (ui::fieldset("Customer", html! {
            (Field::text(&cx, "name", "Account name").required().placeholder("acme")
                .hint("Letters, digits, dots and dashes. It cannot be changed later."))
            (Field::text(&cx, "company", "Company").placeholder("Acme Ltd").hint("The legal name, for invoices."))
            (choice(&cx, ("sell_deck", "Prices"), &decks, "None: calls are free"))
            (choice(&cx, ("plan", "Routing plan"), &plans, "None: no outbound calls"))
            (Field::text(&cx, "currency", "Currency").required().value(currency))
            (choice(&cx, ("seller", "Invoiced by"), &sellers, "Nobody: no invoices"))
        }))
        (ui::fieldset("Limits", html! {
            (Field::select(&cx, "billing", "Billing", billing))
            (Field::text(&cx, "limit", "Credit limit or opening balance").placeholder("100.00")
                .hint("Calls stop when it is used up. If it is empty, a prepaid account starts at zero."))
            (Field::number(&cx, "channels", "Channels").value("10").hint("Concurrent calls. 0 is unlimited."))
            (Field::text(&cx, "daily_spend_limit", "Daily spend limit")
                .hint("Optional. It bounds the damage from fraud."))
        }))
        (ui::fieldset("Trunk and number", html! {
            (Field::text(&cx, "address", "IP address of the PBX").placeholder("192.0.2.10")
                .hint("With a port if it is not 5060. Leave it empty if the PBX registers."))
            (Field::text(&cx, "password", "SIP password").value(&random_secret()[..PASSWORD_LENGTH])
                .hint("Used only if the PBX registers."))
            (Field::text(&cx, "number", "Phone number").placeholder("+442071230000")
                .hint("Calls to it go to the PBX, which also presents it as its caller ID."))
        }))
    };
    cx.page("Add customer", form_card(&cx, "Preview", fields))
}

/// An amount in the form, by the rules for a payment: `1.000` is refused, because it may be meant as a thousand.
fn amount<'c>(cx: &'c Cx, field: &str, label: &str) -> Result<Option<&'c str>, Problem> {
    let currency: schema::Currency = cx.required("currency")?.to_uppercase().parse().map_err(|_| {
        Problem::new(422, "the currency is not valid").field("currency").hint("write three letters, such as EUR")
    })?;
    let Some(text) = cx.value(field) else { return Ok(None) };
    match ledger::amount(text, Some(currency), false) {
        Ok(_) | Err(ledger::BadPayment::Nothing) => Ok(Some(text)),
        Err(_) => Err(Problem::new(422, format!("the {label} `{text}` is not an amount in {currency}"))
            .field(field)
            .hint("write it without a thousands separator, as 1000 or 1000.50")),
    }
}

fn account(cx: &Cx, name: &str) -> Result<Value, Problem> {
    let billing = cx.required("billing")?;
    if billing != "prepaid" && cx.value("limit").is_none() {
        return Err(Problem::new(422, "a postpaid account needs a credit limit").field("limit"));
    }
    let mut account = json!({
        "name": name,
        "currency": cx.required("currency")?.to_uppercase(),
        "billing": billing,
        (if billing == "prepaid" { "balance" } else { "credit_limit" }): amount(cx, "limit", "limit or balance")?,
        "daily_spend_limit": amount(cx, "daily_spend_limit", "daily limit")?,
        "channels": cx.parsed::<u32>("channels")?,
        "sell_deck": cx.value("sell_deck"),
        "plan": cx.value("plan"),
    });
    if cx.value("company").or(cx.value("seller")).is_some() {
        account["invoice"] = json!({ "name": cx.value("company").unwrap_or(name), "seller": cx.value("seller") });
    }
    Ok(account)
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
    let (name, address) = (cx.required("name")?, address(&cx)?);
    let (number, trunk_name) = (cx.phone_number("number")?.map(|number| number.to_string()), format!("{name}-pbx"));
    let password = if address.is_none() { Some(cx.required("password")?) } else { None };
    let mut trunk = json!({
        "name": trunk_name,
        "account": name,
        "ingress": { "plan": cx.value("plan"), "caller_policy": "owned", "default_caller": number },
    });
    if let Some(address) = address {
        trunk["ingress"]["from"] = json!([address.ip().to_string()]);
        trunk["egress"] = json!({ "gateways": [address.to_string()] });
    } else {
        trunk["ingress"]["username"] = json!(trunk_name);
        trunk["ingress"]["password"] = json!(password);
        trunk["ingress"]["registers"] = json!(true);
    }
    let mut change = Change::new(format!("Add customer {name}"))
        .create(Kind::Account, None, account(&cx, name)?)
        .create(Kind::Trunk, None, trunk);
    if let Some(number) = number {
        let row = json!({ "number": number, "account": name, "to": format!("trunk:{trunk_name}") });
        change = change.create(Kind::Number, None, row);
    }
    let revision = change.commit(&cx).await?;
    // No redirect: only this response can show the password, of which the tables keep a hash.
    settings::render(&cx, name, Some(settings::Added { revision, password }))
}
