//! Looks up the charges of a call leg.

use super::View;
use crate::CallerId;
use crate::called::{CalledNumber, NumberKind};
use crate::plan::{BillTo, CallOrigin, is_domestic_lrn};
use primitives::clock::Wall;
use rating::{Charge, ChargeRole, LegRating, RateLookupResult, RatingBasis, Tariff, covering_bundle, exchange};
use schema::digits::Prefix;
use schema::qualifier::ZoneOrBandName;
use schema::tables::DeckChain;
use schema::{CallRatingClass, Name, Ported, RoutingNumber, Trunk};

/// The details of a call that determine its rates.
#[derive(Clone, Copy, Debug)]
pub struct CallRatingInputs<'a> {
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
    /// The charged accounts, unless `payer` is the only one and pays by its account's sell deck.
    pub bill_to: Option<&'a BillTo>,
    /// The caller ID, which qualified rates depend on.
    pub caller: CallerId,
    /// A routing number from outside the tables, by which its number is rated.
    pub ported: Option<Ported>,
}

impl<'a> CallRatingInputs<'a> {
    /// The accounts that are charged or paid besides `payer` and the egress vendor, latest first.
    fn earlier(&self) -> impl Iterator<Item = &'a BillTo> + use<'a> {
        self.bill_to.into_iter().flat_map(BillTo::chain).skip(1)
    }

    /// The accounts that may be charged for the call, found without a rate lookup. Their resellers are charged too.
    pub fn accounts(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        std::iter::once(self.payer).chain(self.earlier().map(|earlier| &*earlier.account))
    }

    /// The sell deck of the payer's trunk, if it has its own.
    fn trunk_deck(&self) -> Option<&'a Name> {
        self.bill_to?.deck.as_ref()
    }

    fn buy_deck(&self) -> Option<&'a Name> {
        self.trunk?.egress.as_ref()?.buy_deck.as_ref()
    }

    /// Whether the leg stays within the payer's account and uses no paid carrier.
    pub(super) fn is_internal(&self) -> bool {
        self.payer == self.taker && self.buy_deck().is_none()
    }
}

impl View {
    /// The routing number of `number`: that in `ported`, or else that in the tables.
    pub(crate) fn routing_number(&self, number: schema::E164, ported: Option<Ported>) -> Option<RoutingNumber> {
        let ported = ported.filter(|ported| ported.number == number && is_domestic_lrn(*ported));
        ported.map(|ported| ported.lrn).or_else(|| self.lrn(number))
    }

    /// The digits that decks are searched for, and whether they are priced as a short number. A ported number is priced
    /// by its LRN, and a service code by the number inside it.
    pub(crate) fn rated_digits(&self, called: &CalledNumber, ported: Option<Ported>) -> (Prefix, bool) {
        match called.number {
            Some(number) => {
                // A network code does not show whether the number is fixed, mobile or premium.
                let lrn = self.routing_number(number, ported).and_then(RoutingNumber::as_lrn);
                (lrn.unwrap_or(number).digits(), called.kind == NumberKind::Short)
            }
            None => (called.digits, true),
        }
    }

    fn tariff(&self, deck: &str, number: &str, caller: Prefix, sale: &CallRatingInputs<'_>) -> Option<Tariff> {
        let chain = self.tables().deck_chain(deck)?;
        let (digits, is_short) = self.rated_digits(&CalledNumber::parse(number).ok()?, sale.ported);
        self.quote(&chain, (digits, is_short), caller, sale.at).tariff()
    }

    /// Looks up rated digits in a deck and its bases, for a call from `caller`.
    pub(crate) fn quote(
        &self,
        chain: &DeckChain<'_>,
        (digits, is_short): (Prefix, bool),
        caller: Prefix,
        at: Wall,
    ) -> RateLookupResult {
        let class = if chain.is_qualified() { self.classify(caller, digits, at) } else { CallRatingClass::default() };
        RateLookupResult::of_call(chain, digits, is_short, at, &class)
    }

    /// The caller digits that the vendor behind `trunk` bills by.
    pub(crate) fn caller_at(&self, caller: CallerId, trunk: &Trunk) -> Prefix {
        caller.sent_to(trunk, || self.notation(CallOrigin::Trunk(trunk)))
    }

    /// The caller digits that a sale's egress vendor bills by.
    pub(super) fn vendor_caller(&self, sale: &CallRatingInputs<'_>) -> Prefix {
        sale.trunk
            .filter(|_| self.has_qualifiers)
            .map_or(sale.caller.network(), |trunk| self.caller_at(sale.caller, trunk))
    }

    /// The name of the deck that an account pays by: `of_trunk` if the call's trunk has its own, else the account's.
    pub(crate) fn sell_deck<'v>(&'v self, account: &str, of_trunk: Option<&'v Name>) -> Option<&'v Name> {
        of_trunk.or_else(|| self.account(account)?.sell_deck.as_ref())
    }

    /// The name of the deck that prices the calls of a trunk or SIP user.
    #[must_use]
    pub fn sell_deck_of<'v>(&'v self, origin: CallOrigin<'v>) -> Option<&'v Name> {
        self.sell_deck(origin.account()?, origin.trunk().and_then(Trunk::sell_deck))
    }

    /// The name of the deck that prices one party's charge.
    pub(crate) fn deck_name<'v>(&'v self, party: &'v BillTo) -> Option<&'v Name> {
        self.sell_deck(&party.account, party.deck.as_ref())
    }

    /// One party's charge; `None` if its deck has no rate for the number.
    fn charge(&self, party: &BillTo, sale: &CallRatingInputs<'_>) -> Option<Charge> {
        let deck = self.deck_name(party)?.clone();
        let tariff = self.tariff(&deck, &party.number, sale.caller.network(), sale)?;
        Some(Charge { role: party.role, account: party.account.clone(), number: party.number.clone(), deck, tariff })
    }

    /// The charges beyond the payer's and the vendor's, in the order in which the call passed their accounts.
    fn other_charges(&self, sale: &CallRatingInputs<'_>) -> Vec<Charge> {
        let charge = |earlier: &BillTo| self.charge(earlier, sale);
        let mut charges: Vec<_> = sale.earlier().filter_map(charge).collect();
        charges.reverse();
        if self.has_resellers {
            charges.extend(self.reseller_charges(sale));
        }
        charges
    }

    /// The charges of the resellers whose customers have placed or forwarded the call. They do not depend on whether the
    /// customer has a price.
    fn reseller_charges(&self, sale: &CallRatingInputs<'_>) -> Vec<Charge> {
        let earlier = sale.earlier().filter(|party| party.role.pays_outbound());
        let mut requests: Vec<(&str, &str)> = earlier.map(|party| (&*party.account, &*party.number)).collect();
        requests.reverse();
        if !sale.is_internal() {
            requests.push((sale.payer, sale.sold_as));
        }
        let charge = |(customer, number)| self.charge(&self.reseller_party(customer, number)?, sale);
        requests.into_iter().filter_map(charge).collect()
    }

    /// The reseller of `customer`, as the payer of that customer's call to `number`.
    pub(crate) fn reseller_party(&self, customer: &str, number: &str) -> Option<BillTo> {
        let account = self.reseller_of(customer)?.name.clone();
        Some(BillTo { account, number: number.into(), role: ChargeRole::Reseller, deck: None, previous: None })
    }

    /// All charges of [`View::deal`] as one list, from the caller's to the vendor's.
    #[must_use]
    pub fn charges(&self, sale: &CallRatingInputs<'_>) -> Vec<Charge> {
        let Some(deal) = self.deal(sale) else { return Vec::new() };
        let role = sale.bill_to.map_or(ChargeRole::Caller, |bill_to| bill_to.role);
        let sold = deal.sold.zip(self.sell_deck(sale.payer, sale.trunk_deck())).map(|(tariff, deck)| Charge {
            role,
            account: sale.payer.into(),
            number: sale.sold_as.into(),
            deck: deck.clone(),
            tariff,
        });
        let bought = deal.bought.zip(sale.buy_deck()).map(|(tariff, deck)| Charge {
            role: ChargeRole::Vendor,
            account: sale.taker.into(),
            number: sale.called.into(),
            deck: deck.clone(),
            tariff,
        });
        deal.other_charges.into_iter().chain(sold).chain(bought).collect()
    }

    /// Like [`View::deal`], with the [`RatingBasis`] of each tariff. A call is charged by this deal.
    #[must_use]
    pub fn binding_deal(&self, sale: &CallRatingInputs<'_>) -> Option<LegRating> {
        let mut deal = self.deal(sale)?;
        if let Some((tariff, deck)) = deal.sold.as_mut().zip(self.sell_deck(sale.payer, sale.trunk_deck())) {
            tariff.basis = self.basis(sale, (ChargeRole::Caller, sale.payer), deck, sale.sold_as, tariff);
        }
        if let Some((tariff, deck)) = deal.bought.as_mut().zip(sale.buy_deck()) {
            tariff.basis = self.basis(sale, (ChargeRole::Vendor, sale.taker), deck, sale.called, tariff);
        }
        for Charge { role, account, number, deck, tariff } in &mut deal.other_charges {
            tariff.basis = self.basis(sale, (*role, &**account), deck, number, tariff);
        }
        Some(deal)
    }

    fn basis(
        &self,
        sale: &CallRatingInputs<'_>,
        (role, account): (ChargeRole, &str),
        deck: &str,
        number: &str,
        tariff: &Tariff,
    ) -> Option<RatingBasis> {
        let (called, account) = (CalledNumber::parse(number).ok()?, self.account(account));
        let (digits, is_short_code) = self.rated_digits(&called, sale.ported);
        let caller = if role == ChargeRole::Vendor { self.vendor_caller(sale) } else { sale.caller.network() };
        let number = called.number.filter(|_| !is_short_code).map_or(Prefix::EMPTY, schema::E164::digits);
        let bundle = account.and_then(|account| covering_bundle(&account.bundles, role, number, tariff.prefix));
        Some(RatingBasis {
            deck: ZoneOrBandName::of(deck),
            digits,
            is_short_code,
            caller,
            at: sale.at,
            jurisdiction: if self.has_states() { self.jurisdiction(caller, digits) } else { None },
            bundle: bundle.map(|bundle| (ZoneOrBandName::of(&bundle.name), bundle.minutes)),
            conversion: account.and_then(|account| tariff.conversion(self.tables(), account.currency, sale.at)),
        })
    }

    /// The charges of a call leg. `None` if no party has a rate, or the call stays within one account.
    #[must_use]
    pub fn deal(&self, sale: &CallRatingInputs<'_>) -> Option<LegRating> {
        let CallRatingInputs { payer, called, sold_as, at, is_ours, .. } = *sale;
        let account = (!sale.is_internal()).then(|| self.account(payer)).flatten();
        let sell_deck = account.and_then(|account| sale.trunk_deck().or(account.sell_deck.as_ref()));
        let sold = sell_deck.and_then(|deck| self.tariff(deck, sold_as, sale.caller.network(), sale));
        let buy_deck = sale.buy_deck();
        let bought = buy_deck.and_then(|deck| self.tariff(deck, called, self.vendor_caller(sale), sale));
        let other_charges = self.other_charges(sale).into_boxed_slice();
        if sold.is_none() && bought.is_none() && other_charges.is_empty() {
            return None;
        }
        let bought_in = bought.or(sold.filter(|_| is_ours && buy_deck.is_none())).map(|tariff| tariff.currency);
        // A carrier that only delivers a call to our DID is not its payer.
        let is_only_inbound = || other_charges.iter().all(|charge| charge.role.is_inbound());
        let account = account.filter(|_| sold.is_some() || bought.is_some() || !is_only_inbound());
        Some(LegRating {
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
