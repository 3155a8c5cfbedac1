//! Validates the bases of decks, the qualifiers of their rates, and the tables that qualifiers refer to.

use super::Validator;
use crate::qualifier::INVALID_CALLER_ORIGIN;
use crate::row::{Kind, RowKey};
use crate::rows::{Band, Deck, Name, Zone};
use crate::tables::{DeckRows, MAX_DECK_CHAIN};
use rustc_hash::FxHashMap;

impl Validator<'_> {
    pub(super) fn decks(&mut self) {
        let tables = self.tables;
        for deck in tables.decks().values() {
            self.base(&deck.head);
            self.qualifiers(deck);
        }
        if let Some(name) = tables.zones().keys().nth(Zone::MAX_ZONES) {
            let what = format!("there are more than {} zones", Zone::MAX_ZONES);
            self.fault(RowKey::Zone(name.clone()), "name", what, "let decks share their zones");
        }
        if let Some(name) = tables.bands().keys().nth(Band::MAX_BANDS) {
            let what = format!("there are more than {} bands", Band::MAX_BANDS);
            self.fault(RowKey::Band(name.clone()), "name", what, "let decks share their bands");
        }
        if self.focus.is_none() {
            self.states();
        }
    }

    fn base(&mut self, deck: &Deck) {
        let Some(name) = &deck.base else { return };
        let (key, decks) = (RowKey::Deck(deck.name.clone()), self.tables.decks());
        self.refer(&key, "base", Kind::Deck, Some(name));
        let Some(base) = decks.get(name) else { return };
        let bases = std::iter::successors(Some(base), |above| decks.get(above.head.base.as_ref()?));
        let bases: Vec<&str> = bases.take(MAX_DECK_CHAIN).map(|base| &*base.head.name).collect();
        if let Some(end) = bases.iter().position(|name| **name == *deck.name) {
            let what = format!("it is its own base: {} -> {}", deck.name, bases[..=end].join(" -> "));
            self.fault(key, "base", what, "remove `base` from one of these decks");
        } else if bases.len() == MAX_DECK_CHAIN {
            let what = format!("it has more than {} levels of bases: {}", MAX_DECK_CHAIN - 1, bases.join(" -> "));
            self.fault(key, "base", what, "choose a base with fewer levels");
        } else if base.head.currency != deck.currency {
            let what = format!("it is in {}, but its base `{name}` is in {}", deck.currency, base.head.currency);
            self.fault(key, "base", what, "give both decks the same currency");
        }
    }

    fn qualifiers(&mut self, deck: &DeckRows) {
        let tables = self.tables;
        for qualifier in deck.qualifiers() {
            let conditions = qualifier.conditions();
            let zone =
                conditions.origin.filter(|name| *name != INVALID_CALLER_ORIGIN && !tables.zones().contains_key(*name));
            let band = conditions.band.filter(|name| !tables.bands().contains_key(*name));
            if (zone.is_none() && band.is_none()) || self.faults.len() >= super::MAX_VALIDATION_ERRORS {
                continue;
            }
            if let Some(price) = deck.prices().find(|price| price.qualifier == qualifier) {
                let key = price.key(&deck.head.name);
                self.refer(&key, "origin", Kind::Zone, zone.map(Name::from).as_ref());
                self.refer(&key, "band", Kind::Band, band.map(Name::from).as_ref());
            }
        }
    }

    /// Checks that no prefix is in two states.
    fn states(&mut self) {
        let mut seen = FxHashMap::default();
        for state in self.tables.states().values() {
            for prefix in &state.prefixes {
                if let Some(other) = seen.insert(*prefix, &state.name) {
                    let here = (RowKey::State(state.name.clone()), "prefixes");
                    let what = format!("{prefix} is also in state {other}");
                    self.clash(here, (RowKey::State(other.clone()), "prefixes"), what, "keep it in one state");
                }
            }
        }
    }
}
