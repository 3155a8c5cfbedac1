//! Routing by a plan: finds the route for a number, and orders its trunks by priority, quality or cost.

use super::steering::{ChosenRoute, EligibleTrunk};
use super::{DidForwardingContext, MAX_ATTEMPTS, Planner, by_words};
use crate::called::{CalledNumber, NumberKind};
use crate::health::RouteChoice;
use crate::plan::lcr::ExclusionReason;
use crate::plan::lcr::{BlockedPrefixError, CostNeeds, PayerAndRatedNumber, PricingContext};
use crate::plan::order::order;
use crate::plan::restrictions::{LegRequest, PayerRestrictions};
use crate::plan::{Attempt, BillTo, CallOrigin, Query, Refusal, gate, origin_routes};
use crate::quality::{QualityRating, destination, explores};
use crate::view::PlanIndex;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::digits::Prefix;
use schema::tables::RouteVariant;
use schema::{Currency, Order, Ported, RouteTrunk, Trunk};
use smallvec::SmallVec;
use std::sync::Arc;

/// Minimum prefix length of a non-default route for a short number. Shorter prefixes are country codes.
const MIN_SHORT_PREFIX_DIGITS: usize = 3;

/// Whether a route that matches a network code was written for it, and not for numbers that begin with the same digits.
fn names_network(route: Prefix, code: Ported) -> bool {
    route.symbols().any(|symbol| symbol.is_ascii_alphabetic()) || route.symbols().eq(code.global().bytes().skip(1))
}

impl<'a> Planner<'a> {
    /// Routes by the longest prefix with a route for this time and caller, even if none of its trunks can be tried.
    pub(super) fn by_plan(
        &mut self,
        plan: &str,
        text: &Arc<str>,
        called: &CalledNumber,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        self.check_length(text, called)?;
        let lrn = called.routed_number().and_then(|number| self.view.routing_number(number, self.hints.ported));
        if self.plan.lrn.is_none() {
            self.plan.lrn = lrn;
        }
        let ported = called.number.zip(lrn).map(|(number, lrn)| Ported { number, lrn });
        if let Some(ported @ Ported { number, lrn }) = ported {
            let (view, Query { origin, at, .. }) = (self.view, *self.query);
            let trunk = led.by.map_or(origin.trunk(), |row| gate::home_trunk(view, row, called));
            let verdict = gate::screen_ported(view, trunk, self.requester(), ported, self.caller, at);
            verdict.inspect_err(|refusal| {
                self.note(false, || (format!("number {number}"), format!("LRN {lrn}"), refusal.to_string()));
            })?;
        }
        let index = self.view.plan_index(plan).ok_or(Refusal::NoRoute)?;
        let payer = &self.requester().account;
        if let Some(incident) = self.view.fraud_block(payer, called) {
            let (account, fraud::Finding { reason, .. }) = (format!("account {payer}"), &incident.finding);
            self.note(false, || (account, format!("fraud incident {}", incident.id), reason.clone()));
            return Err(gate::FRAUD_BLOCK_REFUSAL);
        }
        if !self.hints.route.is_empty() && (led.by.is_none() || self.follows_decision) {
            return self.by_chosen_route(index, text, called, led);
        }
        let digits = lrn.and_then(|lrn| lrn.as_lrn()).map_or(called.digits, |lrn| lrn.digits());
        let code = ported.filter(|ported| ported.lrn.as_lrn().is_none());
        let of_code = code.into_iter().flat_map(|code| {
            index.matches(code.route_digits()).filter(move |(prefix, _)| names_network(*prefix, code))
        });
        for (prefix, openings) in of_code.chain(index.matches(digits)) {
            if !self.is_meant(prefix, called) {
                let why = || match called.kind {
                    NumberKind::ServiceCode => {
                        "a number with * or # needs a route whose prefix contains that sign".to_owned()
                    }
                    NumberKind::International | NumberKind::Short | NumberKind::Unqualified => {
                        "it does not serve this number".to_owned()
                    }
                };
                self.note(false, || (format!("route {prefix:?}"), format!("plan {plan}"), why()));
                continue;
            }
            let has_origins = openings.iter().any(|opening| opening.origin.is_some());
            let origins = if has_origins { self.view.origins(self.caller.network()) } else { &[] };
            let open = openings.iter().filter(|opening| is_open(opening, self.view.schedule_time(self.query.at)));
            let Some(opening) = origin_routes::closest(open, origins) else {
                self.note(false, || {
                    (format!("route {prefix:?}"), format!("plan {plan}"), origin_routes::conditions(openings))
                });
                continue;
            };
            if let Some(zone) = &opening.origin {
                self.note(true, || {
                    (format!("route {prefix:?}"), format!("plan {plan}"), format!("the origin is {zone}"))
                });
            }
            if prefix.is_empty() {
                self.check_mistyped_extension(text, called)?;
            }
            let (order, policy) = (opening.order.unwrap_or(index.order), index.policy_of(opening));
            return self.by_route(
                &ChosenRoute { plan: index, prefix, trunks: &opening.trunks, order, policy },
                text,
                called,
                led,
            );
        }
        Err(if called.kind == NumberKind::Unqualified { Refusal::InvalidNumber } else { Refusal::NoRoute })
    }

    /// Rejects an international number whose length a screen rules out.
    fn check_length(&mut self, text: &str, called: &CalledNumber) -> Result<(), Refusal> {
        if called.kind != NumberKind::International || self.is_exempt() {
            return Ok(());
        }
        let Some(lengths) = self.view.screening().find_violated_lengths(called.digits) else { return Ok(()) };
        self.note(false, || {
            let valid: Vec<String> = lengths.iter().map(show_lengths).collect();
            let why = format!("it has {} digits, but needs {}", called.digits.len(), valid.join(" or "));
            (format!("number {text}"), format!("screen length {:?}", lengths[0].prefix), why)
        });
        Err(Refusal::InvalidNumber)
    }

    /// Routes over the trunks that a lookup chose, in its order. The plan's margin and the rate decks still apply.
    fn by_chosen_route(
        &mut self,
        index: &PlanIndex,
        text: &Arc<str>,
        called: &CalledNumber,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let chosen = self.hints.route;
        let item = |name: &String| RouteTrunk {
            percent: None,
            trunk: name.as_str().into(),
            priority: None,
            weight: 1,
            hairpin: false,
        };
        let trunks: Vec<RouteTrunk> = chosen.iter().map(item).collect();
        let route = ChosenRoute {
            plan: index,
            prefix: Prefix::EMPTY,
            trunks: &trunks,
            order: index.order,
            policy: Default::default(),
        };
        self.by_route(&route, text, called, led)?;
        let choice = self.plan.attempts.iter_mut().find_map(Attempt::take_route_choice);
        self.plan.attempts.sort_by_key(|attempt| {
            attempt.target.trunk().and_then(|trunk| chosen.iter().position(|name| **name == *trunk.name))
        });
        // The lookup's order overrides any draw.
        if let Some((first, choice)) = self.plan.attempts.first_mut().zip(choice) {
            first.0.route_choice = Some(Arc::new(RouteChoice { drawn: Vec::new(), ..*choice }));
        }
        Ok(())
    }

    /// Whether a route applies: an emergency number's route does not match longer numbers, and a country's route
    /// does not match short numbers. A caller without a configured country is exempt.
    ///
    /// Blocklists cannot determine the destination of a service code or an unqualified number, so these need an
    /// explicit route.
    fn is_meant(&self, prefix: Prefix, called: &CalledNumber) -> bool {
        match called.kind {
            NumberKind::International => !self.view.screening().is_emergency(prefix),
            NumberKind::Short => self.country.is_none() || prefix.is_empty() || prefix.len() >= MIN_SHORT_PREFIX_DIGITS,
            NumberKind::Unqualified => !prefix.is_empty(),
            NumberKind::ServiceCode => prefix.symbols().any(|symbol| !symbol.is_ascii_digit()),
        }
    }

    /// The routing pipeline: eligible trunks, then health, then shares and commitments, then the plan's order.
    fn by_route(
        &mut self,
        route: &ChosenRoute<'_>,
        text: &Arc<str>,
        called: &CalledNumber,
        led: DidForwardingContext<'_>,
    ) -> Result<(), Refusal> {
        let (before, ChosenRoute { plan: index, prefix, trunks, .. }) = (self.plan.attempts.len(), route);
        let prefix = *prefix;
        // If a DID without an owner forwards the call, the caller requested a different number, so that leg is at our
        // cost.
        let requester @ BillTo { account, number, .. } = self.requester();
        let deck = requester.deck.clone();
        let is_requested = || CalledNumber::parse(number).as_ref() == Ok(called);
        let payer = (!account.is_empty() && is_requested()).then(|| account.clone());
        let view = self.view;
        let paying = payer.as_deref().and_then(|payer| view.account(payer)).map(|account| &**account);
        let restrictions =
            PayerRestrictions::of(view, paying, self.query.origin, led.by.map(|row| &**row)).filter(|_| is_requested());
        // Blocked prefixes are left to `by_money`, which reports them.
        let unpriced = payer.as_deref().filter(|payer| {
            (view.reseller_of(payer).is_some() || paying.is_some_and(schema::Account::is_limited))
                && !self.is_unlisted_emergency
                && !self.country.is_some_and(|country| country.helplines().any(|helpline| *helpline == **text))
                && gate::authorize(self.view, requester, called, self.hints.ported, self.caller, self.query.at)
                    == Err(Refusal::Unpriced)
        });
        let mut open: SmallVec<[&'a Arc<Trunk>; 8]> = SmallVec::with_capacity(trunks.len());
        for item in order(trunks, route.order, self.query.seed) {
            let Some(trunk) = self.view.trunk(&item.trunk) else { continue };
            if self.returns(trunk, called, led) && !item.hairpin {
                let by = || format!("plan {} prefix {prefix:?}", index.name);
                let why = || "the call came from it, or from its account; `hairpin = true` would allow it".to_owned();
                self.note(false, || (format!("trunk {}", item.trunk), by(), why()));
                continue;
            }
            if let Some(payer) = unpriced.filter(|payer| !gate::is_internal(payer, CallOrigin::Trunk(trunk))) {
                let why = || match view.reseller_of(payer) {
                    Some(reseller) => format!("{payer} or its reseller {} has no price for this number", reseller.name),
                    None => format!("{payer} has a spending limit, and its sell deck has no price for this number"),
                };
                self.note(false, || (format!("trunk {}", item.trunk), by_words(Some(&index.name), prefix, led), why()));
                continue;
            }
            if !self.is_withdrawn(route, trunk, called.digits)
                && !self.lacks_vendor_credit(trunk, || by_words(Some(&index.name), prefix, led))
            {
                open.push(trunk);
            }
        }
        if open.is_empty() && unpriced.is_some() {
            return Err(Refusal::Unpriced);
        }
        if let Some(restrictions) = &restrictions {
            self.restrict(restrictions, &mut open, || by_words(Some(&index.name), prefix, led))?;
        }
        if route.order == Order::Quality {
            self.by_quality(index, destination(prefix, text), &mut open);
        }
        if self.is_exempt() {
            open.sort_by_key(|trunk| self.is_out_of_service(trunk));
        }
        let needs = self.find_cost_needs(&open);
        let (number, is_short) = self.view.rated_digits(called, self.hints.ported);
        let choice = if route.order == Order::Cost || index.margin.is_some() || needs.any() || view.has_closed_codes() {
            let (account, deck, caller, at) = (payer.as_ref(), deck.as_ref(), self.caller, self.query.at);
            let buyer = PayerAndRatedNumber { account, deck, number, is_short, sold_as: None, caller, at };
            self.by_money(route, &open, text, needs, buyer, led)?
        } else {
            let choice = self.steer(route, text, number, &mut open, |trunk| Some(EligibleTrunk { trunk, quote: None }));
            open.into_iter().for_each(|trunk| self.push_known(trunk, text, Some(&index.name), prefix, led));
            choice
        };
        if let Some(first) = self.plan.attempts.get_mut(before) {
            first.0.route_choice = choice.map(Arc::new);
        }
        if route.policy.max_attempts.is_some() && led.by.is_none() {
            self.plan.attempts[before..].iter_mut().for_each(|it| it.0.max_attempts = route.policy.max_attempts);
        }
        if self.plan.attempts.len() > before { Ok(()) } else { Err(Refusal::NoRoute) }
    }

    fn find_cost_needs(&self, trunks: &[&'a Arc<Trunk>]) -> CostNeeds {
        if self.is_exempt() {
            return CostNeeds::default();
        }
        CostNeeds {
            has_commitment: trunks
                .iter()
                .any(|it| it.steering().is_some_and(|terms| terms.commitment_minutes.is_some())),
            is_from_carrier: self.view.is_carrier(self.query.origin),
            is_to_carrier: trunks.iter().any(|trunk| self.view.is_carrier(CallOrigin::Trunk(trunk))),
        }
    }

    /// Removes the trunks over which the payer may not call, and fails if that leaves none. `by` describes the route.
    fn restrict(
        &mut self,
        restrictions: &PayerRestrictions<'_>,
        trunks: &mut SmallVec<[&'a Arc<Trunk>; 8]>,
        by: impl Fn() -> String,
    ) -> Result<(), Refusal> {
        let mut verdict = Ok(());
        trunks.retain(|trunk| {
            let trunk: &Trunk = trunk;
            if gate::is_internal(&self.requester().account, CallOrigin::Trunk(trunk)) {
                return true;
            }
            verdict = self.check_restrictions(restrictions, Some(trunk), || (format!("trunk {}", trunk.name), by()));
            verdict.is_ok()
        });
        if trunks.is_empty() { verdict } else { Ok(()) }
    }

    /// Checks the requested leg over `trunk`, or to one of our DIDs. `candidate` names it and its route.
    pub(super) fn check_restrictions(
        &mut self,
        restrictions: &PayerRestrictions<'_>,
        trunk: Option<&Trunk>,
        candidate: impl FnOnce() -> (String, String),
    ) -> Result<(), Refusal> {
        let (ported, caller, at) = (self.hints.ported, self.caller, self.query.at);
        let verdict = restrictions.check(LegRequest { payer: self.requester(), trunk, ported, caller, at });
        let Err((refusal, why)) = verdict else { return Ok(()) };
        self.note(false, || {
            let (what, by) = candidate();
            (what, by, why)
        });
        Err(refusal)
    }

    /// Whether a trunk is skipped because our credit with its vendor is used up. `by` describes the route.
    fn lacks_vendor_credit(&mut self, trunk: &Trunk, by: impl FnOnce() -> String) -> bool {
        let Some(vendor) = self.query.quality.and_then(|known| known.exhausted.of(trunk)) else { return false };
        self.skipped.get_or_insert(Refusal::NoTrunk("our credit with the vendors is used up"));
        let why = || format!("our credit with {vendor} is used up; see its `vendor_credit_limit`");
        self.note(false, || (format!("trunk {}", trunk.name), by(), why()));
        true
    }

    /// Orders trunks by their recent quality for this destination. Occasionally a call tries another trunk first.
    fn by_quality(&mut self, index: &PlanIndex, there: Prefix, trunks: &mut SmallVec<[&'a Arc<Trunk>; 8]>) {
        let (now, quality) = (self.query.at, self.query.quality);
        let of = |trunk: &Arc<Trunk>| {
            quality.map_or(QualityRating::Unknown, |known| known.standing(&trunk.name, there, now))
        };
        let mut standings: SmallVec<[(QualityRating, &'a Arc<Trunk>); 8]> =
            trunks.iter().map(|trunk| (of(trunk), *trunk)).collect();
        standings.sort_by_key(|(standing, _)| standing.rank());
        for (standing, trunk) in &standings {
            self.note(true, || {
                (format!("plan {}", index.name), format!("prefix {there:?}"), words(&trunk.name, standing))
            });
        }
        let fit = standings.iter().take_while(|(standing, _)| !matches!(standing, QualityRating::Demoted(..))).count();
        if let Some(tried) = explores(self.query.seed, fit) {
            standings[..=tried].rotate_right(1);
        }
        trunks.iter_mut().zip(&standings).for_each(|(place, (_, trunk))| *place = *trunk);
    }

    /// Filters and orders a route's trunks by their rates (LCR, margin and blocked prefixes).
    fn by_money(
        &mut self,
        route: &ChosenRoute<'_>,
        trunks: &[&'a Arc<Trunk>],
        called: &Arc<str>,
        needs: CostNeeds,
        buyer: PayerAndRatedNumber<'_>,
        led: DidForwardingContext<'_>,
    ) -> Result<Option<RouteChoice>, Refusal> {
        let (index, prefix) = (route.plan, route.prefix);
        let mut trade =
            PricingContext::of(self.view, index, route.order, needs, buyer).map_err(|BlockedPrefixError(code)| {
                let account = || format!("account {}", buyer.account.map_or("", |account| &**account));
                self.note(false, || (account(), String::new(), format!("its rate deck blocks {code}")));
                Refusal::DeniedCalled("price list")
            })?;
        let mut offers = trade.offers(trunks);
        let (mut places, is_meant) = trade.arrange(&mut offers);
        let choice = self.steer(route, called, buyer.number, &mut places, |place| {
            let (trunk, offer) = &offers[place];
            offer.why_not.is_none().then_some(EligibleTrunk { trunk, quote: Some(offer) })
        });
        if !is_meant {
            let why = || {
                "order = \"cost\" has nothing to compare: no trunk has a known price; ordering by priority instead"
                    .to_owned()
            };
            self.note(true, || (format!("plan {}", index.name), String::new(), why()));
        }
        self.plan.attempts.reserve(offers.len().min(MAX_ATTEMPTS));
        for (trunk, offer) in places.into_iter().map(|place| &offers[place]) {
            if self.is_full() {
                break;
            }
            let from = self.plan.candidates.len();
            match offer.why_not {
                Some(why) => {
                    if matches!(why, ExclusionReason::Margin | ExclusionReason::ShortCall(_)) {
                        self.skipped.get_or_insert(Refusal::NoTrunk("no trunk meets the margin"));
                    }
                    if matches!(why, ExclusionReason::Unpriced) && needs.any() {
                        self.skipped.get_or_insert(Refusal::NoTrunk("no vendor has a rate for the number"));
                    }
                    let by = || by_words(Some(&index.name), prefix, led);
                    self.note(false, || (format!("trunk {}", trunk.name), by(), trade.words(why)));
                }
                None => self.push_known(trunk, called, Some(&index.name), prefix, led),
            }
            for candidate in &mut self.plan.candidates[from..] {
                let shown = |(amount, currency): (Decimal, Currency)| format!("{} {currency}", amount.normalize());
                (candidate.cost, candidate.profit) = (offer.cost.map(shown), offer.profit.map(shown));
                if let (None, Some(doubt)) = (offer.why_not, offer.doubt) {
                    candidate.why = format!("{}; {}", candidate.why, trade.words(doubt));
                }
            }
        }
        Ok(choice)
    }
}

/// Describes a trunk's quality, for explanations.
fn words(trunk: &str, standing: &QualityRating) -> String {
    match standing {
        QualityRating::Unknown => format!("{trunk}: too few calls to measure its quality"),
        QualityRating::Good(points, tally) => format!("{trunk}: {points} points of 100; {tally}"),
        QualityRating::Demoted(until, tally) => {
            let minutes = until.0 / 60_000;
            format!("{trunk} is tried last until {:02}:{:02} UTC; {tally}", minutes / 60 % 24, minutes % 60)
        }
    }
}

fn is_open(opening: &RouteVariant, at: Wall) -> bool {
    opening.hours.as_ref().is_none_or(|hours| hours.open_at(at))
}

fn show_lengths(length: &schema::NumberLength) -> String {
    if length.min_digits == length.max_digits {
        return length.min_digits.to_string();
    }
    format!("{} to {}", length.min_digits, length.max_digits)
}
