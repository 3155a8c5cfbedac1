//! A new price list: the cheapest carrier's rates with a markup.

use super::{proceed, step_page};
use crate::change::Change;
use crate::commercial::{form_card, page_url};
use crate::ui::{self, Field};
use crate::{Cx, Reply};
use api::{DeriveDeck, Problem};
use control::changes::setup;
use maud::html;
use schema::{Currency, Kind, RowKey, Tables};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const PRICES_SETUP_TITLE: &str = "Your prices";

/// What the prices are derived from.
struct PriceSourceDecks {
    decks: Vec<String>,
    /// The currency of the prices.
    currency: Currency,
    /// The carriers' currencies that have no exchange rate to it.
    unconverted: BTreeSet<Currency>,
}

fn basis(tables: &Tables) -> Option<PriceSourceDecks> {
    let priced = setup::carriers(tables).filter(|(_, deck)| !deck.is_empty());
    let decks: BTreeMap<_, _> = priced.map(|(_, deck)| (deck.head.name.to_string(), deck.head.currency)).collect();
    let currency = setup::company(tables).map_or(*decks.values().next()?, |company| company.currency);
    let has_rate = |from, to| from == to || tables.exchange(from, to, api::now()).is_some();
    let unconverted =
        decks.values().copied().filter(|it| !has_rate(*it, currency) && !has_rate(currency, *it)).collect();
    Some(PriceSourceDecks { decks: decks.into_keys().collect(), currency, unconverted })
}

pub(super) async fn form(cx: Cx) -> Reply {
    let view = cx.view();
    let Some(PriceSourceDecks { decks, currency, unconverted }) = basis(view.tables()) else {
        let hint = html! { "Prices are a markup on them, so " a href="/setup" { "add a carrier" } " first." };
        return step_page(&cx, PRICES_SETUP_TITLE, ui::empty("No carrier's rates yet", hint));
    };
    let increments =
        [("", "As the carrier bills you"), ("60/60", "Whole minutes"), ("60/1", "One minute, then seconds")];
    let name = if setup::price_lists(view.tables()).is_empty() { "retail" } else { "" };
    let fields = html! {
        p.muted { "Prices are in " (currency.as_str()) ", based on the lowest rate of " (decks.join(", ")) "." }
        div.fields {
            (Field::number(&cx, "markup", "Markup in percent").required().value("30")
                .hint("With 30, a minute that costs you 0.010 is sold for 0.013."))
            (Field::select(&cx, "increment", "Billing increment", increments))
            (Field::text(&cx, "name", "Name of the price list").required().value(name).hint("Customers see it."))
            @for from in unconverted {
                (Field::number(&cx, &format!("rate-{from}"), &format!("1 {from} in {currency}")).required()
                    .hint("The exchange rate for the carrier's prices."))
            }
        }
    };
    step_page(&cx, PRICES_SETUP_TITLE, form_card(&cx, "Set prices", fields))
}

pub(super) async fn create(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.required("name")?);
    let markup = cx.percent("markup")?.ok_or_else(|| Problem::parameter("markup", "`markup` is empty"))?;
    let basis = basis(view.tables()).ok_or_else(|| Problem::new(409, "no carrier has rates"))?;
    // A deck may be too large for one edit, so its rates are a second revision. If that fails, a retry finds it empty.
    let is_left = view.deck(name).is_some_and(|deck| {
        let is_unused =
            || Change::new("").delete(RowKey::Deck(name.into()), None).edits(&cx).apply(view.tables()).is_ok();
        deck.is_empty() && deck.head.base.is_none() && deck.head.currency == basis.currency && is_unused()
    });
    let title = format!("Add price list {name}");
    let mut change = Change::new(&title);
    if !is_left {
        change = change.create(Kind::Deck, None, json!({ "name": name, "currency": basis.currency }));
    }
    for from in &basis.unconverted {
        let rate = cx.required(&format!("rate-{from}"))?;
        change = change.create(Kind::Exchange, None, json!({ "from": from, "to": basis.currency, "rate": rate }));
    }
    if !is_left || !basis.unconverted.is_empty() {
        change.apply(&cx).await?;
    }
    let by = cx.sign(&title);
    let request = DeriveDeck {
        vendors: basis.decks,
        markup: Some(format!("{markup}%")),
        increment: cx.value("increment").map(str::to_owned),
        // Nobody has been promised a price yet.
        notice_days: Some(0),
        who: by.who,
        comment: by.comment,
        ..DeriveDeck::default()
    };
    let derived =
        control::changes::decks::derive(cx.control(), cx.tables(), cx.principal(), name.to_owned(), request).await?;
    let notice = format!("The price list {name} has {} rates, {markup} % above your cost.", ui::count(derived.rates));
    if setup::has_customer(view.tables()) {
        cx.redirect(page_url(&cx, "rates", name), &notice)
    } else {
        proceed(&cx, &notice)
    }
}
