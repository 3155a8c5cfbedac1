//! Derives a sell deck from vendors' decks.

use super::rates::{self, DeckUsage};
use super::{form_card, page_url};
use crate::change::{Change, ConfirmationPage};
use crate::ui::{self, Field, StatusColour};
use crate::{Cx, Reply};
use api::{DeriveDeck, Problem};
use maud::html;
use schema::{Kind, Row, RowKey};
use serde_json::json;
use std::collections::BTreeSet;

fn derive_url(cx: &Cx, deck: &str) -> String {
    format!("{}/derive", page_url(cx, "rates", deck))
}

/// Leads to the customer's deck, unless deriving that would change the prices of others.
pub(super) async fn choose_deck(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.param("name"));
    let account = view.account(name).ok_or_else(|| control::billing::accounts::unknown(view.tables(), name))?;
    let deck = account.sell_deck.as_deref();
    let mut others = deck.map(|deck| DeckUsage::of(view.tables()).customers(deck)).unwrap_or_default();
    others.retain(|other| *other != name);
    let has_base = deck.and_then(|deck| view.deck(deck)).is_some_and(|deck| deck.head.base.is_some());
    let is_base = view.tables().decks().values().any(|other| other.head.base.as_deref() == deck);
    if let Some(deck) = deck.filter(|_| others.is_empty() && !is_base && !has_base && cx.value("deck").is_none()) {
        return cx.redirect(derive_url(&cx, deck), "");
    }
    let fields = html! {
        (ui::etag(&cx, &RowKey::Account(name.into())))
        (Field::text(&cx, "deck", "Name of the new deck").required().value(format!("{name}-prices")))
    };
    let body = html! {
        @if let Some(deck) = deck {
            (ui::notice(StatusColour::Info, html! {
                (name) " pays by the deck " (deck) ", which "
                @if !others.is_empty() { "it shares with " (rates::some_of(&others)) }
                @else if has_base { "holds exceptions to another deck" } @else { "is the base of other decks" }
                ". You can " a href=(derive_url(&cx, deck)) { "derive the shared prices" }
                ", or first give " (name) " its own copy."
            }))
        }
        (form_card(&cx, "Preview", fields))
    };
    cx.page(format!("Own prices for {name}"), body)
}

pub(super) async fn give_own_deck(cx: Cx) -> Reply {
    let (view, name, deck) = (cx.view(), cx.param("name"), cx.required("deck")?);
    let account = view.account(name).ok_or_else(|| control::billing::accounts::unknown(view.tables(), name))?;
    let (old, mut row) = (account.sell_deck.as_ref(), json!({ "name": deck, "currency": account.currency }));
    if let Some(old) = old.and_then(|old| view.deck(old)) {
        let fields = view.tables().to_json(&Row::Deck(old.head.clone()), &cx.audience());
        for key in ["currency", "round_seconds", "round_amount", "decimals"] {
            row[key] = fields[key].clone();
        }
    }
    let (title, keys) =
        (format!("Give {name} its own deck"), [RowKey::Deck(deck.into()), RowKey::Account(name.into())]);
    let change = Change::new(&title).create(Kind::Deck, None, row);
    let change = change.patch(keys[1].clone(), json!({ "sell_deck": deck }), cx.value("etag"));
    let (after, edits) = (change.view_after(&cx)?, change.edits(&cx));
    let warnings = control::changes::advice::ChangeAdvice::on_edits(cx.tables(), &edits).await.warnings;
    let rates = old.map_or("no rates".to_owned(), |old| format!("the current and future rates of {old}"));
    let lines = vec![
        format!("+ deck {deck}: {rates}"),
        format!("~ account {name}: sell_deck {} -> {deck}", old.map_or("none", |old| old)),
    ];
    let by = ConfirmationPage::new(title).lines(lines).warnings(warnings).confirm(&cx)?;
    // A deck may be too large for an edit, so both rows are committed with an import of its rates.
    let rows = keys.iter().filter_map(|key| after.tables().get(key)).collect();
    let sources = control::changes::decks::sources(view.tables(), account.sell_deck.as_deref());
    let rebase = Some(raft_store::ImportRebaseConditions { sources, ..raft_store::ImportRebaseConditions::default() });
    let import =
        raft_store::ImportOptions { by, expect: Some(after.revision), rebase, ..raft_store::ImportOptions::default() };
    control::changes::decks::copy(cx.tables(), cx.principal(), (old.cloned(), deck.into()), rows, import).await?;
    cx.redirect(derive_url(&cx, deck), &format!("{name} now pays by the deck {deck}."))
}

pub(crate) async fn form(cx: Cx) -> Reply {
    let (view, name) = (cx.view(), cx.param("deck"));
    let deck = view.deck(name).filter(|deck| cx.principal().sees(deck.head.account.as_deref()));
    let deck = deck.ok_or_else(|| Problem::new(404, format!("there is no deck `{name}`")))?;
    let reseller = cx.principal().account.as_deref().and_then(|name| view.account(name));
    let vendors: BTreeSet<&str> = match reseller {
        Some(account) => account.sell_deck.iter().chain(&account.inbound_deck).map(|deck| &**deck).collect(),
        None => view.trunks().filter_map(|it| it.egress.as_ref()?.buy_deck.as_deref()).collect(),
    };
    // A reseller's outbound and inbound prices are not alternatives.
    let is_default = |vendor: &str| reseller.is_none_or(|account| account.sell_deck.as_deref() == Some(vendor));
    if let Some(base) = &deck.head.base {
        cx.skip_audit();
        return cx.redirect(derive_url(&cx, base), &format!("The deck {name} holds exceptions, so derive its base."));
    }
    let title = format!("Derive {name}");
    if vendors.is_empty() {
        let hint = match reseller {
            Some(_) => "Ask your provider for its prices.",
            None => "Give a carrier's trunk a buy deck, and import its rate sheet.",
        };
        return cx.page(title, ui::empty("No vendor's prices yet", hint));
    }
    let (chosen, customers) = (cx.values("vendors"), DeckUsage::of(view.tables()).customers(name));
    let nth = [("1", "The cheapest vendor"), ("2", "The second cheapest"), ("3", "The third cheapest")];
    let fields = html! {
        (ui::fieldset(if reseller.is_some() { "Prices that you pay" } else { "Vendors' decks" }, html! {
            div.choices {
                @for vendor in vendors.into_iter().filter(|vendor| *vendor != name) {
                    label {
                        input type="checkbox" name="vendors" value=(vendor)
                            checked[(cx.form.is_empty() && is_default(vendor)) || chosen.contains(&vendor)]; (vendor)
                    }
                }
            }
        }))
        (ui::fieldset("Price", html! {
            @if reseller.is_none() {
                (Field::select(&cx, "nth", "Base each price on", nth)
                    .hint("The second cheapest keeps a margin when the first fails."))
            }
            (Field::text(&cx, "markup", "Markup in percent").value("20"))
            (Field::text(&cx, "add", &format!("Plus {} per minute", deck.head.currency)).placeholder("0.002"))
            (Field::text(&cx, "increment", "Billing increment").placeholder("60/1")
                .hint("The vendor's if it is empty."))
            (Field::number(&cx, "decimals", "Decimals").value("4").hint("Prices are rounded up."))
            (Field::number(&cx, "notice_days", "Days of notice").value("7")
                .hint("For increases. Decreases apply at once."))
        }))
    };
    let body = html! {
        p.muted {
            "This replaces all current and future rates of the deck."
            @if !customers.is_empty() { " It sets the prices of " (rates::some_of(&customers)) "." }
        }
        (form_card(&cx, "Preview", fields))
    };
    cx.page(title, body)
}

pub(crate) async fn derive(cx: Cx) -> Reply {
    let name = cx.param("deck");
    let request = DeriveDeck {
        vendors: cx.values("vendors").into_iter().map(str::to_owned).collect(),
        nth: cx.parsed("nth")?,
        markup: cx.value("markup").map(|markup| format!("{}%", markup.trim_end_matches('%'))),
        add: cx.value("add").map(str::to_owned),
        decimals: cx.parsed("decimals")?,
        increment: cx.value("increment").map(str::to_owned),
        notice_days: cx.parsed("notice_days")?,
        dry_run: true,
        ..DeriveDeck::default()
    };
    let notice_url = format!("{}/notice", page_url(&cx, "rates", name));
    let draft =
        control::changes::decks::derive(cx.control(), cx.tables(), cx.principal(), name.to_owned(), request.clone())
            .await?;
    if !draft.changed {
        return cx.redirect(notice_url, "The deck already has these prices.");
    }
    let omitted = format!(
        "{} prefixes are not sold, because the vendors' offer ends within the notice period: {}",
        draft.omitted,
        draft.omitted_prefixes.join(", ")
    );
    let by = ConfirmationPage::new(format!("Derive {name}"))
        .lines(vec![format!("~ deck {name}: {} rates from {}", ui::count(draft.rates), request.vendors.join(", "))])
        .warnings((draft.omitted > 0).then_some(omitted).into_iter().chain(draft.warnings).collect())
        .effect(html! { (rates::change_stats(&draft.notice)) (rates::first_changes(&cx, &draft.notice.changes)) })
        .button("Apply prices")
        .confirm(&cx)?;
    let request = DeriveDeck { dry_run: false, who: by.who, comment: by.comment, ..request };
    let derived =
        control::changes::decks::derive(cx.control(), cx.tables(), cx.principal(), name.to_owned(), request).await?;
    cx.audit(format!("Derive {name}: revision {}", derived.revision));
    if cx.principal().account.is_some() {
        return cx.redirect(notice_url, &format!("Derived {name}. Send this notice to its customers."));
    }
    cx.redirect(
        notice_url,
        &format!("Derived {name} as revision {}. Send this notice to its customers.", derived.revision),
    )
}
