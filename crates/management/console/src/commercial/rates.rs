//! Rate decks: their list, their rates, exports and rate notices.

use super::{amount, page_url};
use crate::list::{Cell, Column, List};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, EarlyReturn, Reply, row_url, url};
use api::{
    ExportQuery, ExportedRate, NoticeQuery, Problem, RateChange, RateNotice, RateQualifiers, Scope, SheetFormat,
};
use control::changes::decks::{self, Download};
use maud::{Markup, html};
use schema::{RowKey, Tables};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NEW_DECK_PATH: &str = "/config/new/deck";
/// The most prefixes that a page loads. A deck may have millions.
const PREFIXES_PER_PAGE: usize = 1_000;

type DeckUsers<'t> = BTreeMap<&'t str, BTreeSet<&'t str>>;

/// Who uses each deck.
pub(super) struct DeckUsage<'t> {
    /// The accounts that pay by a deck.
    customers: DeckUsers<'t>,
    /// The trunks for which we pay by a deck.
    carriers: DeckUsers<'t>,
}

impl<'t> DeckUsage<'t> {
    pub(super) fn of(tables: &'t Tables) -> Self {
        let (mut customers, mut carriers) = (DeckUsers::new(), DeckUsers::new());
        for account in tables.accounts().values() {
            for deck in [&account.sell_deck, &account.inbound_deck].into_iter().flatten() {
                customers.entry(deck).or_default().insert(&account.name);
            }
        }
        for trunk in tables.trunks().values() {
            if let Some((deck, account)) = trunk.sell_deck().zip(trunk.account.as_deref()) {
                customers.entry(deck).or_default().insert(account);
            }
            let bought = trunk.egress.iter().map(|it| &it.buy_deck).chain(trunk.ingress.iter().map(|it| &it.buy_deck));
            for deck in bought.flatten() {
                carriers.entry(deck).or_default().insert(&trunk.name);
            }
        }
        Self { customers, carriers }
    }

    pub(super) fn customers(&self, deck: &str) -> Vec<&'t str> {
        self.customers.get(deck).into_iter().flatten().copied().collect()
    }

    pub(super) fn is_bought(&self, deck: &str) -> bool {
        self.carriers.contains_key(deck)
    }
}

/// The first few names, and how many others there are.
pub(super) fn some_of(names: &[&str]) -> String {
    match names.split_at_checked(3) {
        Some((first, rest)) if rest.len() > 1 => format!("{} and {} others", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

pub(super) async fn list(cx: Cx) -> Reply {
    let view = cx.view();
    let usage = DeckUsage::of(view.tables());
    let rows = view.tables().decks().values().map(|deck| {
        let name = &*deck.head.name;
        let (here, mut users) = (page_url(&cx, "rates", name), usage.customers(name));
        let (tone, side) = match (usage.is_bought(name), users.is_empty()) {
            (true, _) => (StatusColour::Info, "buy"),
            (false, false) => (StatusColour::Good, "sell"),
            (false, true) => (StatusColour::Neutral, "unused"),
        };
        users.extend(usage.carriers.get(name).into_iter().flatten());
        let (action, label) = match usage.is_bought(name) || deck.head.base.is_some() {
            true => (url("/rates/import", &[("deck", name)]), "Import a sheet"),
            false => (format!("{here}/derive"), "Derive prices"),
        };
        let action =
            html! { @if cx.may(Scope::Tables) { a href=(action) aria-label={ (label) " for " (name) } { (label) } } };
        vec![
            Cell::text(name).link(here),
            Cell::badge(tone, side),
            Cell::text(some_of(&users)),
            deck.head.base.as_deref().map_or_else(Cell::none, Cell::text),
            Cell::text(deck.head.currency.as_str()),
            Cell::count(deck.len() as u64),
            Cell::markup("", action),
        ]
    });
    let columns = [
        Column::text("Deck"),
        Column::text("Side"),
        Column::text("Used by").wide_only(),
        Column::text("Base").wide_only(),
        Column::text("Currency").wide_only(),
        Column::number("Rates"),
        Column::actions(),
    ];
    let hint = "Create a deck for each carrier, import its rate sheet, and derive your own prices from those.";
    let list = List::new("decks", columns).empty("No rate decks yet", hint).render(&cx, rows)?;
    let actions = html! {
        @if cx.may(Scope::Tables) {
            (ui::link_button(NEW_DECK_PATH, "New deck"))
            (ui::primary_link("/rates/import", "Import a rate sheet"))
        }
    };
    cx.page_with("Rates", actions, list)
}

pub(super) async fn show(cx: Cx) -> Reply {
    let name = cx.param("deck");
    let body = rates(&cx, name)?;
    let actions = html! {
        (downloads(&cx, name))
        @if cx.may(Scope::Tables) {
            (ui::link_button(row_url(&RowKey::Deck(name.into())), "Edit"))
            @if !DeckUsage::of(cx.view().tables()).is_bought(name) {
                (ui::link_button(format!("{}/derive", page_url(&cx, "rates", name)), "Derive prices"))
            }
            (ui::primary_link(url("/rates/import", &[("deck", name)]), "Import a rate sheet"))
        }
    };
    cx.page_with(format!("Deck {name}"), actions, body)
}

/// The buttons for a deck's rate notice and exports.
pub(crate) fn downloads(cx: &Cx, deck: &str) -> Markup {
    let here = page_url(cx, "rates", deck);
    html! {
        (ui::link_button(format!("{here}/notice"), "Rate notice"))
        (ui::link_button(format!("{here}/export?format=xlsx"), "Download XLSX"))
        (ui::link_button(format!("{here}/export?format=csv"), "Download CSV"))
    }
}

/// A search form, and the rates of a deck that it finds.
pub(crate) fn rates(cx: &Cx, name: &str) -> Result<Markup, EarlyReturn> {
    let search = cx.value("search").unwrap_or_default();
    let (deck, more) = decks::browse(cx.view().tables(), cx.principal(), (name, search), PREFIXES_PER_PAGE)?;
    let now = api::show_time(api::now());
    // With equally many decimals, the decimal points line up.
    let places = deck.rates.iter().map(|rate| amount::decimal(&rate.price.rate).scale() as usize).max().unwrap_or(0);
    let row = |rate: &ExportedRate| {
        let per_minute = format!("{:.places$}", amount::decimal(&rate.price.rate));
        let conditions = conditions(&rate.qualifiers, rate.surcharge);
        let day = |time: &str| time.get(..10).unwrap_or(time).to_owned();
        let validity = match (rate.from.as_deref().filter(|from| **from > *now), &rate.to) {
            (Some(from), _) => Cell::badge(StatusColour::Info, format!("from {}", day(from))),
            (None, Some(to)) => Cell::text(format!("until {}", day(to))),
            (None, None) => Cell::text("now"),
        };
        vec![
            Cell::mono(format!("+{}", rate.prefix)),
            destination(&rate.destination, &conditions),
            if rate.closed { Cell::badge(StatusColour::Bad, "blocked") } else { Cell::number(per_minute) },
            if amount::decimal(&rate.price.connect_fee).is_zero() {
                Cell::none()
            } else {
                Cell::number(&rate.price.connect_fee)
            },
            if rate.closed { Cell::none() } else { Cell::text(increment(&rate.price)) },
            validity,
        ]
    };
    let columns = [
        Column::text("Prefix"),
        Column::text("Destination"),
        Column::number("Per minute"),
        Column::number("Connect fee").wide_only(),
        Column::number("Increment").wide_only(),
        Column::text("Valid"),
    ];
    let (title, hint) = match search {
        "" => ("No rates yet", "This price list is empty."),
        _ => ("No rate matches", "Write a number with its country code, or part of a destination's name."),
    };
    let list = List::new("rates", columns).empty(title, hint).render(cx, deck.rates.iter().map(row))?;
    Ok(html! {
        (ui::filters(cx, "Find", html! {
            @if let Some(deck) = cx.value("deck") { (ui::hidden("deck", deck)) }
            (Field::text(cx, "search", "Number, prefix or destination").placeholder("+447700900123"))
        }))
        @if more {
            p.muted {
                "These are the first " (ui::count(PREFIXES_PER_PAGE as u64)) " prefixes. Search for others, or download all."
            }
        }
        div.searched { (ui::card(format!("Rates in {}", deck.currency), list)) }
    })
}

/// The calls to which a rate is limited, in words.
fn conditions(qualifiers: &RateQualifiers, is_surcharge: bool) -> String {
    let RateQualifiers { origin, origin_prefixes, jurisdiction, band, band_hours } = qualifiers;
    let origin = origin.as_ref().or(origin_prefixes.as_ref()).map(|origin| format!("from {origin}"));
    let surcharge = is_surcharge.then(|| "surcharge".to_owned());
    let parts = [surcharge, origin, jurisdiction.clone(), band_hours.clone().or_else(|| band.clone())];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn destination(name: &str, conditions: &str) -> Cell {
    Cell::markup(format!("{name} {conditions}").trim(), html! { (name) " " span.muted { (conditions) } })
}

fn format(cx: &Cx) -> Option<SheetFormat> {
    cx.value("format").map(|format| if format == "xlsx" { SheetFormat::Xlsx } else { SheetFormat::Csv })
}

pub(super) fn download(cx: &Cx, Download { media_type, file_name, bytes }: Download) -> Reply {
    cx.download(file_name.as_deref().unwrap_or("rates"), media_type, bytes)
}

pub(crate) async fn export(cx: Cx) -> Reply {
    let query = ExportQuery { at: None, format: format(&cx).or(Some(SheetFormat::Csv)) };
    download(&cx, decks::export(cx.view(), cx.principal(), cx.param("deck"), query).await?)
}

pub(crate) async fn notice(cx: Cx) -> Reply {
    let query = NoticeQuery { since: cx.value("since").map(str::to_owned), format: format(&cx) };
    let file = decks::notice(cx.view(), cx.principal(), cx.param("deck"), query).await?;
    if format(&cx).is_some() {
        return download(&cx, file);
    }
    let notice: RateNotice = serde_json::from_slice(&file.bytes)
        .map_err(|error| Problem::new(500, format!("internal error: the rate notice is unreadable: {error}")))?;
    let rows = notice.changes.iter().map(change_row);
    let empty =
        ("No price changes", "None takes effect on or after this date. Choose an earlier one to see past changes.");
    let list =
        List::new("changes", RATE_CHANGE_COLUMNS.map(change_column)).empty(empty.0, empty.1).render(&cx, rows)?;
    let since = Field::date(&cx, "since", "Changes from").value(notice.since.get(..10).unwrap_or_default());
    let body = html! {
        (ui::filters(&cx, "Show", html! { (since) }))
        (change_stats(&notice))
        (ui::card(format!("Changes in {} per minute", notice.currency), list))
    };
    let actions = html! {
        @if cx.may(Scope::Accounts) && !notice.changes.is_empty() {
            @let target = url(&format!("{}/mail", cx.path()), &[("since", &notice.since)]);
            (ui::action(&cx, target, "Mail to customers", StatusColour::Neutral))
        }
        (ui::link_button(cx.url_with(&[("format", "csv")]), "Download CSV"))
        (ui::primary_link(cx.url_with(&[("format", "xlsx")]), "Download XLSX"))
    };
    cx.page_with(format!("Rate notice for {}", notice.deck), actions, body)
}

pub(super) fn change_stats(notice: &RateNotice) -> Markup {
    let stat = |label: &str, count: u64, note: &str, tone: StatusColour| {
        ui::stat(label, ui::count(count), note, if count == 0 { StatusColour::Neutral } else { tone })
    };
    ui::stats(html! {
        (stat("Increases", notice.increased, "Some calls cost more", StatusColour::Warn))
        (stat("Decreases", notice.decreased, "No call costs more", StatusColour::Good))
        (stat("New prefixes", notice.new, "Not listed before", StatusColour::Info))
        (stat("Closed", notice.closed, "No longer offered", StatusColour::Bad))
    })
}

const RATE_CHANGE_COLUMNS: [&str; 6] = ["Prefix", "Destination", "Change", "Before", "After", "Effective"];

fn change_column(name: &'static str) -> Column {
    if matches!(name, "Before" | "After") { Column::number(name) } else { Column::text(name) }
}

/// The increment, with the terms for short calls.
fn increment(terms: &api::RateTerms) -> String {
    terms.short_calls().map_or_else(|| terms.increment.clone(), |short| format!("{}, {short}", terms.increment))
}

/// A price with its increment, which may be all that changes.
fn terms(terms: Option<&api::RateTerms>) -> Markup {
    html! { @if let Some(terms) = terms { (terms.rate) " " span.muted { (increment(terms)) } } }
}

fn change_tone(change: &RateChange) -> StatusColour {
    match &*change.change {
        "increase" => StatusColour::Warn,
        "decrease" => StatusColour::Good,
        "closed" => StatusColour::Bad,
        "new" => StatusColour::Info,
        _ => StatusColour::Neutral,
    }
}

fn change_row(change: &RateChange) -> Vec<Cell> {
    let price = |price: Option<&api::RateTerms>| {
        price.map_or_else(Cell::none, |it| Cell::markup(&it.rate, terms(price)).sort_key(amount::float(&it.rate)))
    };
    vec![
        Cell::mono(format!("+{}", change.prefix)),
        destination(&change.destination, &conditions(&change.qualifiers, false)),
        Cell::badge(change_tone(change), &change.change),
        price(change.previous.as_ref()),
        price(change.price.as_ref()),
        api::parse_time(&change.effective).map_or_else(Cell::none, Cell::time),
    ]
}

/// The changes that a preview lists.
pub(super) fn first_changes(cx: &Cx, changes: &[RateChange]) -> Markup {
    html! {
        div.card.scroll tabindex="0" role="region" aria-label="The first changes" { table.sheet {
            caption { "The first changes, per minute" }
            thead {
                tr {
                    th { "Prefix" } th { "Destination" } th { "Change" }
                    th.num { "Before" } th.num { "After" } th { "Effective" }
                }
            }
            tbody {
                @for change in changes {
                    tr {
                        td.mono { "+" (change.prefix) }
                        td { (change.destination) }
                        td { (ui::badge(change_tone(change), &change.change)) }
                        td.num { (terms(change.previous.as_ref())) }
                        td.num { (terms(change.price.as_ref())) }
                        td {
                            @if let Some(at) = api::parse_time(&change.effective).filter(|at| *at > api::now()) {
                                (ui::time(cx, at))
                            }
                            @else { "At once" }
                        }
                    }
                }
            }
        } }
    }
}
