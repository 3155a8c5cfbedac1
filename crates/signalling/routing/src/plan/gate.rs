//! The checks that every outbound leg passes, whether its number was dialled, forwarded, redirected or transferred:
//! screening, authorisation by the payer's sell deck, and its [`PayerRestrictions`]. The planner applies them to each
//! number that it follows.

use super::lcr::{PayerAndRatedNumber, PricingContext};
pub(super) use super::restrictions::FRAUD_BLOCK_REFUSAL;
use super::restrictions::{LegRequest, PayerRestrictions};
use super::{Attempt, AttemptDetails, BillTo, CallOrigin, Refusal};
use crate::CallerId;
use crate::called::{CalledNumber, CalledNumberError, NumberKind};
use crate::view::View;
use primitives::clock::Wall;
use rating::{ChargeRole, RateLookupResult};
use schema::tables::IndexTerm;
use schema::{Destination, Name, Number, Ported, Prefix, Trunk};
use std::sync::Arc;

impl From<CalledNumberError> for Refusal {
    fn from(why: CalledNumberError) -> Self {
        match why {
            CalledNumberError::Name => Self::UnknownNumber,
            CalledNumberError::Malformed => Self::InvalidNumber,
        }
    }
}

/// Applies the screens, then `deny` and `allow` of the trunk that asks for the leg.
pub(super) fn screen(view: &View, trunk: Option<&Trunk>, called: &CalledNumber) -> Result<(), Refusal> {
    for digits in called.screened() {
        check_blocklists(view, trunk, digits)?;
        let Some(ingress) = trunk.and_then(|trunk| trunk.ingress.as_ref()) else { continue };
        if !ingress.allow.is_empty() && !ingress.allow.iter().any(|prefix| prefix.begins(digits)) {
            return Err(Refusal::DeniedCalled("allow"));
        }
    }
    Ok(())
}

fn check_blocklists(view: &View, trunk: Option<&Trunk>, digits: Prefix) -> Result<(), Refusal> {
    if view.screening().blocks_called(digits) {
        return Err(Refusal::DeniedCalled("screen"));
    }
    let mut denied = trunk.and_then(|trunk| trunk.ingress.as_ref()).into_iter().flat_map(|ingress| &ingress.deny);
    if denied.any(|prefix| prefix.begins(digits)) { Err(Refusal::DeniedCalled("deny")) } else { Ok(()) }
}

/// A ported number is screened as dialled and priced by its LRN. This checks the reverse, so that neither number opens
/// what the other has blocked. `allow` is left out, because it lists what may be dialled.
pub(super) fn screen_ported(
    view: &View,
    trunk: Option<&Trunk>,
    payer: &BillTo,
    ported: Ported,
    caller: CallerId,
    at: Wall,
) -> Result<(), Refusal> {
    check_blocklists(view, trunk, ported.route_digits())?;
    if let Some(reseller) = view.reseller_party(&payer.account, &payer.number) {
        screen_ported(view, None, &reseller, ported, caller, at)?;
    }
    let deck = view.deck_name(payer).and_then(|deck| view.tables().deck_chain(deck)).filter(|deck| deck.has_closed());
    match deck.map(|deck| view.quote(&deck, (ported.number.digits(), false), caller.network(), at)) {
        Some(RateLookupResult::Closed(_)) => Err(Refusal::DeniedCalled("price list")),
        Some(RateLookupResult::Unknown | RateLookupResult::Price(_)) | None => Ok(()),
    }
}

/// Whether an LRN is in the country of its number. Numbers are not ported abroad, so any other LRN is wrong.
#[must_use]
pub fn is_domestic_lrn(ported: Ported) -> bool {
    let country = |digits: Prefix| (schema::country::code_of(digits), fraud::is_caribbean(digits));
    country(ported.number.digits()) == country(ported.route_digits())
}

/// Rejects a destination that a fraud incident or the paying account's sell deck blocks. Also rejects one without a
/// rate if the account has a spending limit, because unrated calls would bypass the limit. The account's reseller must
/// pass too.
pub(super) fn authorize(
    view: &View,
    payer: &BillTo,
    called: &CalledNumber,
    ported: Option<Ported>,
    caller: CallerId,
    at: Wall,
) -> Result<(), Refusal> {
    authorize_account(view, payer, called, ported, caller, at)?;
    match view.reseller_party(&payer.account, &payer.number) {
        Some(reseller) => authorize_account(view, &reseller, called, ported, caller, at),
        None => Ok(()),
    }
}

fn authorize_account(
    view: &View,
    payer: &BillTo,
    called: &CalledNumber,
    ported: Option<Ported>,
    caller: CallerId,
    at: Wall,
) -> Result<(), Refusal> {
    if view.fraud_block(&payer.account, called).is_some() {
        return Err(FRAUD_BLOCK_REFUSAL);
    }
    let Some(account) = view.account(&payer.account) else { return Ok(()) };
    // A reseller would otherwise earn from a call that only we pay for.
    let needs_price = account.is_limited() || payer.role == ChargeRole::Reseller;
    let is_to_did = || called.routed_number().is_some_and(|number| view.active_number(number).is_some());
    let quote = match payer.deck.as_ref().or(account.sell_deck.as_ref()).and_then(|deck| view.tables().deck_chain(deck))
    {
        Some(deck) if needs_price || deck.has_closed() => {
            view.quote(&deck, view.rated_digits(called, ported), caller.network(), at)
        }
        // A carrier has no sell deck, and must reach our DIDs whatever limits its account has.
        None if account.is_limited() && !(payer.role == ChargeRole::Caller && is_to_did()) => RateLookupResult::Unknown,
        Some(_) | None => return Ok(()),
    };
    match quote {
        RateLookupResult::Closed(_) => Err(Refusal::DeniedCalled("price list")),

        RateLookupResult::Unknown if needs_price => Err(Refusal::Unpriced),
        RateLookupResult::Unknown | RateLookupResult::Price(_) => Ok(()),
    }
}

/// Whether a leg to `callee` stays within the payer's account and uses no paid carrier. Such a leg is free.
pub(super) fn is_internal(payer: &str, callee: CallOrigin<'_>) -> bool {
    let is_paid = callee.trunk().and_then(|trunk| trunk.egress.as_ref()).is_some_and(|to| to.buy_deck.is_some());
    !is_paid && callee.account().is_some_and(|account| **account == *payer)
}

/// The account that pays when a DID forwards a call: the DID's own account, or else that of its destination.
pub(super) fn owner<'v>(view: &'v View, row: &'v Number) -> Option<&'v Name> {
    view.owner_of_did(row)
}

/// The destination to which the owner of a DID diverts it. The number that calls are diverted to keeps its own.
pub(super) fn diversion<'v>(view: &'v View, row: &Number) -> Option<&'v Destination> {
    let to = view.account(owner(view, row)?)?.divert.as_ref()?;
    let target = if let Destination::Number(number) = to { view.number(*number) } else { None };
    target.is_none_or(|target| target.number != row.number).then_some(to)
}

/// The charges for reaching a DID: that of the carrier which delivers the call on `ingress`, and that of the DID's
/// owner and its reseller, unless the owner itself is the `caller`.
pub(super) fn inbound_charges(view: &View, ingress: Option<&Trunk>, caller: &str, row: &Number) -> [Option<BillTo>; 3] {
    let charge = |role, account: Name, deck: &Name| BillTo {
        account,
        number: row.number.to_string().into(),
        role,
        deck: Some(deck.clone()),
        previous: None,
    };
    let of_carrier = ingress.and_then(|trunk| {
        let deck = trunk.ingress.as_ref()?.buy_deck.as_ref()?;
        Some(charge(ChargeRole::IngressVendor, trunk.account.clone().unwrap_or_default(), deck))
    });
    let called_owner = owner(view, row).filter(|owner| ***owner != *caller);
    let of_reseller = called_owner.and_then(|owner| {
        let reseller = view.reseller_of(owner)?;
        Some(charge(ChargeRole::ResellerInbound, reseller.name.clone(), reseller.inbound_deck.as_ref()?))
    });
    let of_owner = called_owner.and_then(|owner| {
        let deck = view.account(owner)?.inbound_deck.as_ref()?;
        Some(charge(ChargeRole::Called, owner.clone(), deck))
    });
    [of_carrier, of_owner, of_reseller]
}

/// The trunk on whose terms a DID forwards a call to `called`: the trunk to which the DID routes, and none if it routes
/// to a SIP user. For any other DID it is a trunk of the owner that could dial the number itself, preferably one with a
/// sell deck. If all of them forbid the number, one of those is returned. The owner's other DIDs need no trunk.
pub(super) fn home_trunk<'v>(view: &'v View, row: &'v Number, called: &CalledNumber) -> Option<&'v Trunk> {
    if let Destination::Trunk(name) = &row.to {
        return view.trunk(name).map(|trunk| &**trunk);
    }
    let owner = owner(view, row).filter(|_| !matches!(row.to, Destination::User(_)))?;
    let next = called.number.and_then(|number| view.active_number(number)).filter(|next| next.number != row.number);
    if next.is_some_and(|next| self::owner(view, next) == Some(owner)) {
        return None;
    }
    let trunks = view.tables().trunks().find(IndexTerm::Account(owner)).map(|trunk| &**trunk);
    trunks
        .filter(|trunk| trunk.ingress.as_ref().is_some_and(|ingress| ingress.plan.is_some()))
        .min_by_key(|trunk| (screen(view, Some(*trunk), called).is_err(), trunk.sell_deck().is_none()))
}

/// The deck by which `owner` pays for a call that its DID forwards, unless it is the account's own. A trunk that the
/// DID does not name lends its deck only to an account without one.
pub(super) fn forwarding_deck(view: &View, row: &Number, owner: &Name, called: &CalledNumber) -> Option<Name> {
    if !matches!(row.to, Destination::Trunk(_)) && view.sell_deck(owner, None).is_some() {
        return None;
    }
    home_trunk(view, row, called).filter(|trunk| trunk.account.as_ref() == Some(owner))?.sell_deck().cloned()
}

impl View {
    /// The trunk whose limits apply to an attempt that a DID has forwarded at its owner's cost.
    #[must_use]
    pub fn forwarding_trunk<'v>(&'v self, attempt: &'v Attempt) -> Option<&'v Trunk> {
        let payer = attempt.bill_to.as_ref().filter(|payer| payer.role == ChargeRole::Forwarder)?;
        home_trunk(self, attempt.forwarded_by.as_ref()?, &CalledNumber::parse(&payer.number).ok()?)
    }

    /// Whether a screen, or `deny` or `allow` of `origin`, forbids a routing number (RFC 4694). Only its leading digits
    /// count, because it need not be an E.164 number.
    #[must_use]
    pub fn blocks_routing_number(&self, origin: CallOrigin<'_>, number: &str) -> bool {
        let called = CalledNumber { kind: NumberKind::International, digits: Prefix::leading(number), number: None };
        screen(self, origin.trunk(), &called).is_err()
    }

    /// The attempt that follows a carrier's 3xx: `number`, over the same trunk. The payer and the sell price stay those
    /// of `redirected`, and the new number is checked as if it had been dialled. `origin` placed the call.
    ///
    /// # Errors
    /// Fails if the number is on a blocklist, blocked or unrated. Returns [`Refusal::NoRoute`] if the carrier's buy
    /// deck blocks it or its cost violates the plan's margin.
    pub fn carrier_redirect(
        &self,
        origin: CallOrigin<'_>,
        redirected: &Attempt,
        number: &str,
        at: Wall,
    ) -> Result<Attempt, Refusal> {
        let called = CalledNumber::parse(number)?;
        let originator = origin.account().map_or("", |account| account);
        let sale = redirected.sale(originator, at);
        let forwarder = redirected.forwarded_by.as_ref().filter(|_| sale.payer != originator);
        screen(self, forwarder.map_or(origin.trunk(), |row| home_trunk(self, row, &called)), &called)?;
        let bill_to = redirected.payer(originator);
        if let Some(trunk) = redirected.target.trunk()
            && !is_internal(sale.payer, CallOrigin::Trunk(trunk))
        {
            authorize(self, &bill_to, &called, redirected.ported, redirected.caller, at)?;
            let account = self.account(sale.payer).map(|account| &**account);
            if let Some(restrictions) = PayerRestrictions::of(self, account, origin, redirected.forwarded_by.as_deref())
            {
                let (payer, trunk) = (&BillTo { number: number.into(), ..bill_to.clone() }, Some(&**trunk));
                let request = LegRequest { payer, trunk, ported: redirected.ported, caller: redirected.caller, at };
                restrictions.check(request).map_err(|(refusal, _)| refusal)?;
            }
            let (digits, is_short) = self.rated_digits(&called, redirected.ported);
            let sold_as =
                CalledNumber::parse(sale.sold_as).ok().map(|sold_as| self.rated_digits(&sold_as, redirected.ported));
            let (account, deck) = (Some(&bill_to.account), bill_to.deck.as_ref());
            let buyer =
                PayerAndRatedNumber { account, deck, number: digits, is_short, sold_as, caller: redirected.caller, at };
            let plan = redirected.plan.as_deref().and_then(|plan| self.plan_index(plan));
            let study = || PricingContext::study(self, buyer, self.classify(redirected.caller.network(), digits, at));
            let trade = plan.map_or_else(study, |plan| {
                PricingContext::of(self, plan, plan.order, super::lcr::CostNeeds::default(), buyer)
            });
            let mut trade = trade.map_err(|_| Refusal::DeniedCalled("price list"))?;
            let mut offers = trade.offers(&[trunk]);
            trade.arrange(&mut offers);
            if offers.iter().any(|(_, offer)| offer.why_not.is_some()) {
                return Err(Refusal::NoRoute);
            }
        }
        Ok(Attempt(AttemptDetails { called: number.into(), bill_to: Some(Arc::new(bill_to)), ..redirected.0.clone() }))
    }
}
