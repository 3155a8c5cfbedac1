//! Looks up the sell and buy tariffs of an answered call.

use super::View;
use crate::called::{Called, Kind};
use clock::Wall;
use model::digits::Prefix;
use model::{Name, Trunk};
use rating::{Deal, Quote, exchange};

/// The details of a call that determine its rates.
#[derive(Clone, Copy, Debug)]
pub struct Sale<'a> {
    /// The account that pays; empty if there is none.
    pub payer: &'a str,
    /// The account that is called; empty if there is none.
    pub taker: &'a str,
    /// The egress trunk; `None` for a SIP user.
    pub trunk: Option<&'a Trunk>,
    /// The called number on the egress side, without a tech prefix.
    pub called: &'a str,
    /// The number that the payer asked for, which determines the sell price. It differs from `called` if another party
    /// forwarded or redirected the call.
    pub sold_as: &'a str,
    /// When the call began.
    pub at: Wall,
    /// Whether it goes directly to one of our DIDs or SIP users, so that no carrier is paid.
    pub is_ours: bool,
}

impl View {
    /// The digits that decks are searched for, and whether they are priced as a short number. A ported number is priced
    /// by its LRN, and a service code by the number inside it.
    pub(crate) fn rated_digits(&self, called: &Called) -> (Prefix, bool) {
        match called.number {
            Some(number) => (self.lrn(number).unwrap_or(number).digits(), called.kind == Kind::Short),
            None => (called.digits, true),
        }
    }

    /// The tariffs of a call. `None` if neither side has a rate, or the call stays within one account.
    #[must_use]
    pub fn deal(&self, sale: &Sale<'_>) -> Option<Deal> {
        let Sale { payer, taker, trunk, called, sold_as, at, is_ours } = *sale;
        let quote = |deck: Option<&Name>, number: &str| {
            let deck = self.deck(deck?)?;
            let (digits, is_short) = self.rated_digits(&Called::parse(number).ok()?);
            Quote::of(deck, digits, is_short, at).tariff()
        };
        let buy_deck = trunk.and_then(|trunk| trunk.egress.as_ref()?.buy_deck.as_ref());
        if payer == taker && buy_deck.is_none() {
            return None;
        }
        let account = self.account(payer);
        let sold = quote(account.and_then(|account| account.sell_deck.as_ref()), sold_as);
        let bought = quote(buy_deck, called);
        if sold.is_none() && bought.is_none() {
            return None;
        }
        let bought_in = bought.or(sold.filter(|_| is_ours && buy_deck.is_none())).map(|tariff| tariff.currency);
        Some(Deal {
            payer: account.map_or_else(|| "".into(), |account| account.name.clone()),
            sold,
            bought,
            exchange: sold
                .zip(bought_in)
                .and_then(|(sold, from)| exchange::rate(self.tables(), from, sold.currency, at)),
        })
    }
}
