//! Looks up the charges of a call leg.

use super::View;
use crate::called::{Called, Kind};
use crate::plan::BillTo;
use clock::Wall;
use model::digits::Prefix;
use model::{Name, Trunk};
use rating::{Charge, Deal, Quote, Role, Tariff, exchange};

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
    /// Whether the call goes directly to one of our DIDs or SIP users, so that no carrier is paid.
    pub is_ours: bool,
    /// How the call came to `payer`, if it was forwarded or redirected.
    pub bill_to: Option<&'a BillTo>,
}

impl<'a> Sale<'a> {
    /// The accounts that sent the call on before `payer` did, latest first.
    fn earlier(&self) -> impl Iterator<Item = &'a BillTo> + use<'a> {
        self.bill_to.into_iter().flat_map(BillTo::chain).skip(1)
    }

    /// The accounts that may be charged for the call, found without a rate lookup.
    pub fn accounts(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        std::iter::once(self.payer).chain(self.earlier().map(|earlier| &*earlier.account))
    }

    fn buy_deck(&self) -> Option<&'a Name> {
        self.trunk?.egress.as_ref()?.buy_deck.as_ref()
    }

    /// Whether the leg stays within the payer's account and uses no paid carrier.
    fn is_internal(&self) -> bool {
        self.payer == self.taker && self.buy_deck().is_none()
    }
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

    fn tariff(&self, deck: &str, number: &str, at: Wall) -> Option<Tariff> {
        let deck = self.deck(deck)?;
        let (digits, is_short) = self.rated_digits(&Called::parse(number).ok()?);
        Quote::of(deck, digits, is_short, at).tariff()
    }

    /// An account's charge for a number, by its sell deck.
    fn sell(&self, role: Role, account: &str, number: &str, at: Wall) -> Option<Charge> {
        let account = self.account(account)?;
        let deck = account.sell_deck.clone()?;
        let tariff = self.tariff(&deck, number, at)?;
        Some(Charge { role, account: account.name.clone(), number: number.into(), deck, tariff })
    }

    /// The charges beyond the payer's and the vendor's, in the order in which the call passed their accounts.
    fn other_charges(&self, sale: &Sale<'_>) -> Vec<Charge> {
        let charge = |earlier: &BillTo| self.sell(earlier.role, &earlier.account, &earlier.number, sale.at);
        let mut charges: Vec<_> = sale.earlier().filter_map(charge).collect();
        charges.reverse();
        charges
    }

    /// All charges of [`View::deal`] as one list, from the caller's to the vendor's.
    #[must_use]
    pub fn charges(&self, sale: &Sale<'_>) -> Vec<Charge> {
        let Some(deal) = self.deal(sale) else { return Vec::new() };
        let role = sale.bill_to.map_or(Role::Caller, |bill_to| bill_to.role);
        let sold = deal.sold.and_then(|_| self.sell(role, sale.payer, sale.sold_as, sale.at));
        let bought = deal.bought.zip(sale.buy_deck()).map(|(tariff, deck)| Charge {
            role: Role::Vendor,
            account: sale.taker.into(),
            number: sale.called.into(),
            deck: deck.clone(),
            tariff,
        });
        deal.other_charges.into_iter().chain(sold).chain(bought).collect()
    }

    /// The charges of a call leg. `None` if no party has a rate, or the call stays within one account.
    #[must_use]
    pub fn deal(&self, sale: &Sale<'_>) -> Option<Deal> {
        let Sale { payer, called, sold_as, at, is_ours, .. } = *sale;
        let account = (!sale.is_internal()).then(|| self.account(payer)).flatten();
        let sold = account.and_then(|account| self.tariff(account.sell_deck.as_ref()?, sold_as, at));
        let buy_deck = sale.buy_deck();
        let bought = buy_deck.and_then(|deck| self.tariff(deck, called, at));
        let other_charges = self.other_charges(sale).into_boxed_slice();
        if sold.is_none() && bought.is_none() && other_charges.is_empty() {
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
            other_charges,
        })
    }
}
