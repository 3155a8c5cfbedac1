//! Parses the parameters of requests for rate decks.

use api::Problem;
use primitives::clock::Wall;
use schema::tables::DeckRows;
use sell_decks::{ComparisonRequest, Decimal, DerivationSettings};
use std::str::FromStr;
use std::sync::Arc;

/// Parses an optional date or time.
pub(super) fn time(name: &str, text: Option<&str>) -> Result<Option<Wall>, Problem> {
    let wrong = |text: &str| {
        Problem::parameter(name, format!("`{text}` is not a date")).hint("write 2026-01-31 or 2026-01-31T12:00:00Z")
    };
    text.map(|text| api::parse_time(text).ok_or_else(|| wrong(text))).transpose()
}

pub(super) fn recipe(request: &api::DeriveDeck, kept_since: Wall) -> Result<DerivationSettings, Problem> {
    let amount = |text: &str| {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        Decimal::from_str_exact(text).ok().filter(|_| is_plain)
    };
    let percent = |text: &str| amount(text.strip_suffix('%')?.trim_end());
    let increment = |text: &str| {
        let (initial, next) = text.split_once('/')?;
        initial.parse().ok().zip(next.parse().ok())
    };
    let markup = field("markup", request.markup.as_deref(), percent, "write a percentage such as 20%")?;
    let add = field("add", request.add.as_deref(), amount, "write an amount per minute such as 0.002")?;
    Ok(DerivationSettings {
        vendors: request.vendors.iter().map(|name| name.as_str().into()).collect(),
        nth: request.nth.unwrap_or(1),
        markup: markup.unwrap_or_default(),
        add: add.unwrap_or_default(),
        decimals: request.decimals.unwrap_or(4),
        increment: field("increment", request.increment.as_deref(), increment, "write seconds such as 60/1")?,
        notice_days: request.notice_days.unwrap_or(7),
        kept_since,
    })
}

/// Parses an optional field of a request body.
fn field<T>(
    name: &str,
    text: Option<&str>,
    read: impl Fn(&str) -> Option<T>,
    hint: &str,
) -> Result<Option<T>, Problem> {
    let wrong = |text: &str| Problem::new(422, format!("`{text}` is not valid")).field(name).hint(hint);
    text.map(|text| read(text.trim()).ok_or_else(|| wrong(text))).transpose()
}

pub(super) fn comparison(query: &api::CompareQuery, decks: &[Arc<DeckRows>]) -> Result<ComparisonRequest, Problem> {
    let Some(first) = decks.first() else {
        return Err(Problem::parameter("decks", "no trunk has a `buy_deck`").hint("name the decks to compare"));
    };
    let word = query.jurisdiction.as_deref().unwrap_or("interstate");
    let jurisdiction = schema::Jurisdiction::of_word(word).ok_or_else(|| {
        Problem::parameter("jurisdiction", format!("`{word}` is not valid"))
            .hint("write `interstate`, `intrastate` or `indeterminate`")
    })?;
    Ok(ComparisonRequest {
        currency: parameter("currency", query.currency.as_deref())?.unwrap_or(first.head.currency),
        prefix: parameter("prefix", query.prefix.as_deref())?.unwrap_or_default(),
        at: time("at", query.at.as_deref())?.unwrap_or_else(api::now),
        by_prefix: query.by_prefix,
        caller: parameter("caller", query.caller.as_deref())?,
        jurisdiction,
        decks: decks.iter().map(|deck| deck.head.name.clone()).collect(),
    })
}

/// Parses an optional query parameter, using the type's error message as the hint.
fn parameter<T: FromStr<Err: ToString>>(name: &str, text: Option<&str>) -> Result<Option<T>, Problem> {
    let wrong = |text: &str| Problem::parameter(name, format!("`{text}` is not valid"));
    text.map(|text| text.trim().parse().map_err(|error: T::Err| wrong(text).hint(error.to_string()))).transpose()
}
