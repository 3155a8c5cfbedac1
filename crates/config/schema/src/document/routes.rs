//! Reads routing plans, rate decks with their routes and rates, and exchange rates.

use super::fields::Fields;
use super::hours::hours;
use super::value::{
    Problem, Read, Value, currency, flag, items, moment, money, name, prefix, price, short, whole, word, words,
};
use crate::breakout::Breakout;
use crate::digits::Prefix;
use crate::row::Row;
use crate::rows::{Deck, Exchange, Name, Order, PlanHead, Price, Round, Rounding, Route, RouteTrunk};
use rust_decimal::Decimal;

pub(super) fn plan(fields: &mut Fields<'_, '_>) -> Option<PlanHead> {
    let name = fields.need("name", name);
    let order = fields.get("order", |value| word(value, Order::of_word, Order::WORDS)).unwrap_or_default();
    let (margin, margin_percent) = match fields.get("margin", margin) {
        Some(Margin::Amount(amount)) => (Some(amount), None),
        Some(Margin::Percent(percent)) => (None, Some(percent)),
        None => (None, None),
    };
    let short_call_seconds = fields.get("short_call_seconds", |value| whole(value, 1..=179));
    if short_call_seconds.is_some() && !fields.has("margin") {
        fields.wrong("short_call_seconds", "`short_call_seconds` needs a margin", "write `margin = \"0\"` too");
    }
    let external_id = fields.get("external_id", words);
    Some(PlanHead { external_id, name: name?, order, margin, margin_percent, short_call_seconds })
}

/// The minimum margin of a route.
enum Margin {
    /// An amount per minute.
    Amount(Decimal),
    /// A percentage of the sell price.
    Percent(Decimal),
}

/// Reads an amount, or a percentage such as `"5%"`.
fn margin(value: &Value<'_>) -> Read<Margin> {
    let Some(percent) = value.get_ref().as_str().and_then(|text| text.trim_end().strip_suffix('%')) else {
        return money(value).map(Margin::Amount);
    };
    match Decimal::from_str_exact(percent.trim()) {
        Ok(percent) if percent <= Decimal::ONE_HUNDRED => Ok(Margin::Percent(percent)),
        Ok(_) => Err(bad(value, "a margin cannot exceed the sell price", "write at most \"100%\"")),
        Err(_) => Err(bad(
            value,
            "the margin is not a valid percentage of the price",
            "write for example \"5%\", or \"0.0020\" a minute",
        )),
    }
}

pub(super) fn route(fields: &mut Fields<'_, '_>, plan: Option<&Name>) -> Option<Row> {
    let prefix = fields.need("prefix", |value| one_prefix(value, "plan.route"));
    let hours = fields.get("hours", hours);
    let origin = fields.get("origin", name);
    let items = fields.need("trunks", |value| match items(value)? {
        none if none.is_empty() => Err(bad(value, "the route's list of trunks is empty", "name at least one trunk")),
        some => Ok(some),
    });
    let trunks: Vec<_> = items?.into_iter().filter_map(|item| route_trunk(fields, item)).collect();
    for (at, item) in trunks.iter().enumerate() {
        if trunks[..at].iter().any(|before| before.trunk == item.trunk) {
            fields.wrong("trunks", &format!("trunk `{}` is listed twice", item.trunk), "remove one of them");
        }
    }
    Some(Row::Route(Route { plan: plan?.clone(), prefix: prefix?, trunks: trunks.into(), hours, origin }))
}

/// Reads a single prefix. Several prefixes need one row each.
fn one_prefix(value: &Value<'_>, row: &str) -> Read<Prefix> {
    if value.get_ref().is_array() {
        return Err(bad(
            value,
            "the value is a list, but a row has only one prefix",
            &format!("write a `[[{row}]]` for each"),
        ));
    }
    prefix(value)
}

fn bad(value: &Value<'_>, what: &str, hint: &str) -> Problem {
    Problem { span: value.span(), what: what.into(), hint: hint.into() }
}

/// Reads a trunk given by name, or as a table with options.
fn route_trunk<'t, 'i>(fields: &mut Fields<'t, 'i>, value: &'t Value<'i>) -> Option<RouteTrunk> {
    if value.get_ref().is_str() {
        let trunk = fields.read("trunks", value, name)?;
        return Some(RouteTrunk { trunk, priority: None, weight: RouteTrunk::DEFAULT_WEIGHT, hairpin: false });
    }
    let mut item = fields.item("trunks", value)?;
    let trunk = item.need("trunk", name);
    let priority = item.get("priority", |value| short(value, 0..=u16::MAX));
    let weight = item.get("weight", |value| short(value, 0..=u16::MAX)).unwrap_or(RouteTrunk::DEFAULT_WEIGHT);
    let hairpin = item.get("hairpin", flag).unwrap_or_default();
    item.finish();
    Some(RouteTrunk { trunk: trunk?, priority, weight, hairpin })
}

pub(super) fn deck(fields: &mut Fields<'_, '_>) -> Option<Deck> {
    let name = fields.need("name", name);
    let currency = fields.need("currency", currency);
    let import = super::import_profile::profiles(fields);
    let base = fields.get("base", super::value::name);
    let rounding = rounding(fields);
    Some(Deck {
        base,
        import,
        external_id: fields.get("external_id", words),
        name: name?,
        currency: currency?,
        rounding,
    })
}

fn rounding(fields: &mut Fields<'_, '_>) -> Rounding {
    let round = |value: &Value<'_>| word(value, Round::of_word, Round::WORDS);
    let decimals = fields.get("decimals", |value| short(value, 0..=Rounding::MAX_DECIMALS.into()));
    Rounding {
        seconds: fields.get("round_seconds", round).unwrap_or(Rounding::DEFAULT.seconds),
        amount: fields.get("round_amount", round).unwrap_or(Rounding::DEFAULT.amount),
        decimals: decimals.and_then(|decimals| decimals.try_into().ok()).unwrap_or(Rounding::DEFAULT.decimals),
    }
}

pub(super) fn rate(fields: &mut Fields<'_, '_>, deck: Option<&Name>) -> Option<Row> {
    let prefix = fields.need("prefix", |value| one_prefix(value, "deck.rate"));
    let closed = fields.get("closed", flag).unwrap_or_default();
    // A blocked prefix may keep its rate for when it is unblocked.
    let rate = if closed { fields.get("rate", price).or(Some(Decimal::ZERO)) } else { fields.need("rate", price) };
    let connect_fee = fields.get("connect_fee", price).unwrap_or(Decimal::ZERO);
    let initial = fields.get("initial", |value| whole(value, 0..=86_400)).unwrap_or(1);
    let next = fields.get("next", |value| whole(value, 1..=86_400)).unwrap_or(1);
    let (from, to) = (fields.get("from", moment), fields.get("to", moment));
    if let (Some(from), Some(to)) = (from, to)
        && to <= from
    {
        fields.wrong("to", "`to` is not after `from`", "write a later time");
    }
    let destination = fields.get("destination", words).map(|text| Breakout::named(&text)).unwrap_or_default();
    let first_rate = fields.get("first_rate", price);
    let qualifier = super::zones::qualifier(fields);
    let (deck, prefix, qualifier, rate) = (deck?, prefix?, qualifier?, rate?);
    let price =
        Price { prefix, qualifier, rate, first_rate, connect_fee, initial, next, from, to, closed, destination };
    Some(Row::Rate(price.of_deck(deck).into()))
}

pub(super) fn exchange(fields: &mut Fields<'_, '_>) -> Option<Row> {
    let from = fields.need("from", currency);
    let to = fields.need("to", currency);
    let rate = fields.need("rate", price);
    let since = fields.get("since", moment);
    if rate.is_some_and(|rate| rate.is_zero()) {
        fields.wrong("rate", "an exchange `rate` cannot be zero", "write what one unit of `from` is worth");
    }
    if from.is_some() && from == to {
        fields.wrong("to", "`from` and `to` are the same currency", "write two different currencies");
    }
    Some(Row::Exchange(Exchange { from: from?, to: to?, rate: rate?, since }))
}
