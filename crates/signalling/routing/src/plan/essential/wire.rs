//! Follows essential calls beyond the router: from each real carrier or customer to a listener that can send them.
//!
//! Placing a call takes far longer than planning it. After the first calls, one therefore stands for all that have the
//! same source and destination.

use super::EssentialCallDefect;
use crate::plan::{Attempt, CallOrigin, PlannedAttempts, Query, Refusal};
use crate::view::View;
use primitives::clock::Wall;
use schema::tables::IndexTerm;
use schema::{AccountKind, Country, E164, Name, Trunk};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The calls of one check that are each placed by themselves.
const MAX_INDIVIDUAL_CALLS: usize = 2_000;
/// The calls of one check after which no more are placed.
const MAX_PLACED_CALLS: usize = 20_000;
/// The most carriers from which each DID is called.
const MAX_CHECKED_CARRIERS: usize = 16;
/// The caller ID of calls from carriers: a number that Ofcom reserves for fiction.
const OUTSIDE_CALLER: &str = "+442079460000";

/// A call as its source sends it.
#[derive(Clone, Copy)]
pub struct EssentialCall<'a> {
    /// The tables.
    pub view: &'a View,
    /// When it is placed.
    pub at: Wall,
    /// The calling trunk or SIP user.
    pub origin: CallOrigin<'a>,
    /// The dialled number, without a tech prefix.
    pub called: &'a str,
    /// The caller ID.
    pub caller: &'a str,
    /// Where it should go.
    pub attempts: &'a [Attempt],
}

/// Runs the code of real calls, without sending anything. What only the peer can know counts as working.
pub trait EssentialCallPlacer {
    /// Takes a call from its arrival to an INVITE for one of its attempts, on every node.
    ///
    /// # Errors
    /// Why it fails, with the nodes unless it fails on all.
    fn place_call(&self, call: &EssentialCall<'_>) -> Result<(), String>;

    /// Like [`Self::place_call`], for a call that has already arrived and is now forwarded.
    ///
    /// # Errors
    /// As [`Self::place_call`].
    fn forward_call(&self, call: &EssentialCall<'_>) -> Result<(), String>;
}

/// Checks nothing beyond the router.
pub struct RoutingOnly;

impl EssentialCallPlacer for RoutingOnly {
    fn place_call(&self, _: &EssentialCall<'_>) -> Result<(), String> {
        Ok(())
    }

    fn forward_call(&self, _: &EssentialCall<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// Whether a trunk may deliver calls to DIDs. A customer's trunk has a plan or a price, and carries none of our calls.
pub(super) fn delivers_dids(view: &View, trunk: &Trunk) -> bool {
    let Some(ingress) = &trunk.ingress else { return false };
    let account = trunk.account.as_ref().and_then(|name| view.account(name));
    let is_vendor = ingress.buy_deck.is_some() || trunk.egress.as_ref().is_some_and(|egress| egress.buy_deck.is_some());
    let is_office = account.is_some_and(|it| it.kind != Some(AccountKind::Carrier) && it.sell_deck.is_some());
    is_vendor || (ingress.plan.is_none() && !is_office)
}

/// The carriers that are in service in any of the `views`, the preferred ones first.
pub(super) fn select_carriers(views: &[&View], at: Wall, is_preferred: impl Fn(&Name) -> bool) -> Vec<Name> {
    let mut carriers = Vec::new();
    for view in views {
        let is_in_service = |trunk: &Trunk| !trunk.is_disabled(at) && !view.is_suspended(trunk.account.as_ref());
        let delivering = view.trunks().filter(|trunk| is_in_service(trunk) && delivers_dids(view, trunk));
        carriers.extend(delivering.map(|trunk| trunk.name.clone()));
    }
    carriers.sort_by_cached_key(|name| (!is_preferred(name), name.clone()));
    carriers.dedup();
    carriers.truncate(MAX_CHECKED_CARRIERS);
    carriers
}

/// The calls that one stands for, once there are too many.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CallClass {
    source: Name,
    first_target: Name,
    is_forwarded: bool,
    /// Short codes and the formats of a DID pass different rules.
    called_shape: (usize, bool),
}

pub(super) struct WireChecker<'v> {
    pub(super) view: &'v View,
    pub(super) at: Wall,
    placer: &'v dyn EssentialCallPlacer,
    carriers: Vec<Name>,
    placed: Cell<usize>,
    results: RefCell<BTreeMap<CallClass, Result<(), String>>>,
}

impl<'v> WireChecker<'v> {
    pub(super) fn new(view: &'v View, placer: &'v dyn EssentialCallPlacer, carriers: Vec<Name>, at: Wall) -> Self {
        Self { view, at, placer, carriers, placed: Cell::new(0), results: RefCell::default() }
    }

    /// Places a customer's call, with one of its own numbers as the caller ID.
    pub(super) fn place_dialled(
        &self,
        origin: CallOrigin<'_>,
        called: &str,
        planned: &PlannedAttempts,
    ) -> Result<(), String> {
        let numbers = self.view.tables().numbers();
        let own = origin.account().and_then(|name| numbers.find(IndexTerm::Account(name)).find(|did| did.in_service()));
        let caller = own.map(|did| did.number.to_string()).unwrap_or_default();
        self.run_call(&self.to_call(origin, called, &caller, planned), false)
    }

    /// Offers a call that a row forwards. It comes from the first carrier or, if there is none, from `any_carrier`.
    pub(super) fn offer_forwarded(
        &self,
        any_carrier: &Trunk,
        did: &str,
        planned: &PlannedAttempts,
    ) -> Result<(), String> {
        let carrier = self.carriers.iter().find_map(|name| self.view.trunk(name).filter(|it| it.ingress.is_some()));
        let origin = CallOrigin::Trunk(carrier.map_or(any_carrier, |carrier| carrier));
        self.run_call(&self.to_call(origin, did, OUTSIDE_CALLER, planned), true)
    }

    /// Calls a DID from each carrier. The tables do not say which of them delivers it.
    pub(super) fn place_inbound(&self, did: E164, planned: &PlannedAttempts) -> Vec<EssentialCallDefect> {
        let defects = Vec::from_iter(self.carriers.iter().filter_map(|name| self.place_from(name, did, planned)));
        let failures = defects.iter().filter(|defect| matches!(defect, EssentialCallDefect::FailsFrom(..))).count();
        match defects.first() {
            Some(EssentialCallDefect::FailsFrom(carrier, why)) if failures == self.carriers.len() => {
                let others = if failures > 1 { " and every other carrier" } else { "" };
                vec![EssentialCallDefect::Fails(format!("{why}; tried from trunk {carrier}{others}"))]
            }
            _ => defects,
        }
    }

    fn place_from(&self, name: &Name, did: E164, planned: &PlannedAttempts) -> Option<EssentialCallDefect> {
        let Some((carrier, ingress)) = self.view.trunk(name).and_then(|it| Some((it, it.ingress.as_ref()?))) else {
            return Some(EssentialCallDefect::FailsFrom(name.clone(), "the trunk accepts no calls".to_owned()));
        };
        let origin = CallOrigin::Trunk(carrier);
        let e164 = did.to_string();
        if ingress.rules.is_empty() && !(ingress.allow.is_empty() && ingress.deny.is_empty()) {
            // These depend on the number, so no other call may stand for this one.
            let query =
                Query { origin, called: &e164, caller: "", at: self.at, seed: 0, explain: false, quality: None };
            if let Err(refusal @ Refusal::DeniedCalled(_)) = self.view.plan(&query) {
                return Some(EssentialCallDefect::FailsFrom(name.clone(), refusal.to_string()));
            }
        }
        let place = |called: &str| self.run_call(&self.to_call(origin, called, OUTSIDE_CALLER, planned), false);
        let why = place(&e164).err()?;
        // The trunk's rules may be made for another format.
        let digits = e164.trim_start_matches('+');
        let national = Country::of(did.digits()).and_then(|it| digits.strip_prefix(it.code())).unwrap_or(digits);
        let formats = [digits.to_owned(), format!("00{digits}"), format!("0{national}"), national.to_owned()];
        if !ingress.rules.is_empty() && formats.iter().any(|called| place(called).is_ok()) {
            return Some(EssentialCallDefect::FormatRefused(name.clone(), why));
        }
        Some(EssentialCallDefect::FailsFrom(name.clone(), why))
    }

    fn to_call<'c>(
        &'c self,
        origin: CallOrigin<'c>,
        called: &'c str,
        caller: &'c str,
        planned: &'c PlannedAttempts,
    ) -> EssentialCall<'c> {
        EssentialCall { view: self.view, at: self.at, origin, called, caller, attempts: &planned.attempts }
    }

    fn run_call(&self, call: &EssentialCall<'_>, is_forwarded: bool) -> Result<(), String> {
        let Some(first) = call.attempts.first() else { return Ok(()) };
        let source = match call.origin {
            CallOrigin::Trunk(trunk) => trunk.name.clone(),
            CallOrigin::User(user) => user.name.clone(),
        };
        let called_shape = (call.called.len(), call.called.starts_with('+'));
        let class = CallClass { source, first_target: first.target.name().clone(), is_forwarded, called_shape };
        let placed = self.placed.get();
        if placed >= MAX_INDIVIDUAL_CALLS
            && let Some(known) = self.results.borrow().get(&class)
        {
            return known.clone();
        }
        if placed >= MAX_PLACED_CALLS {
            return Ok(());
        }
        self.placed.set(placed + 1);
        let result = if is_forwarded { self.placer.forward_call(call) } else { self.placer.place_call(call) };
        let mut results = self.results.borrow_mut();
        // A failure may be one number's, so only a class without any success inherits it.
        if result.is_ok() || !results.contains_key(&class) {
            results.insert(class, result.clone());
        }
        result
    }
}
