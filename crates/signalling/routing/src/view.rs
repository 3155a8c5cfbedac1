//! The configuration as calls read it: the tables with their indexes, immutable and shared.

mod charges;
mod classes;
mod cost_cache;
mod dids;
mod domains;
mod fraud;
mod members;
mod plans;
mod pools;
mod reasons;
mod screening;
mod sources;

pub use charges::CallRatingInputs;
pub(crate) use classes::PriceWarningSampleCall;
use classes::RateQualifierIndex;
pub(crate) use cost_cache::{BuyCostLookup, CostCache};
pub use domains::AuthDomain;
use members::AccountIndex;
pub use members::ExtensionOwner;
pub(crate) use plans::{MinimumMargin, PlanIndex};
pub use pools::{PoolKind, pool_of};
pub(crate) use screening::Screening;

use crate::CallerId;
use crate::plan::{
    Attempt, CallOrigin, ExternalCallHints, ForwardingNumber, MissedCallReason, PlannedAttempts, Query, Refusal,
};
use primitives::clock::Wall;
use primitives::secret::DigestAlgorithm;
use rustc_hash::{FxHashMap, FxHashSet};
use schema::change::Change;
use schema::digits::{E164, Prefix};
use schema::notation::PeerNumberNotation;
use schema::row::{Kind, Row, RowKey};
use schema::tables::{DeckRows, Tables};
use schema::{Account, Emergency, Name, Ported, Price, RoutingNumber, Trunk, User};
use smallvec::SmallVec;
use sources::TrunkSourceAddressIndex;
use std::net::IpAddr;
use std::sync::Arc;

/// The tables of one revision, ready to route. A clone shares everything.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The revision of the tables that this view was built from.
    pub revision: u64,
    tables: Tables,
    plans: FxHashMap<Name, Arc<PlanIndex>>,
    decks: FxHashMap<Name, Arc<DeckRows>>,
    market: Arc<CostCache>,
    /// Whether any rate deck has a blocked prefix.
    has_closed: bool,
    /// Whether any rate deck has a qualified rate.
    has_qualifiers: bool,
    classes: Arc<RateQualifierIndex>,
    /// Whether any plan routes by quality.
    by_quality: bool,
    /// Whether any plan needs the health of its routes.
    by_health: bool,
    /// Whether any DID is a block.
    has_did_blocks: bool,
    trunks: Arc<TrunkIndex>,
    accounts: AccountIndex,
    pools: pools::PoolIndex,
    /// The suspended accounts. Every attempt is checked against them, and usually there are none.
    suspended: FxHashSet<Name>,
    /// Whether any account has a reseller. Otherwise a call looks for none.
    has_resellers: bool,
    screening: Arc<Screening>,
    blocks: Arc<::fraud::BlockingIncidentIndex>,
    /// In a simulation, the start of the past call. It selects time bands and opening hours, but not which rates are in
    /// effect.
    pub(crate) replayed_at: Option<Wall>,
}

fn suspended(tables: &Tables) -> FxHashSet<Name> {
    let mut names = FxHashSet::default();
    for account in tables.accounts().find(schema::tables::IndexTerm::Suspended) {
        names.insert(account.name.clone());
        names.extend(tables.customers_of(&account.name).map(|customer| customer.name.clone()));
    }
    names
}

/// Trunks indexed by name and by the ways in which a request identifies them.
#[derive(Debug, Default)]
struct TrunkIndex {
    by_name: FxHashMap<Name, Arc<Trunk>>,
    by_username: FxHashMap<Name, Arc<Trunk>>,
    by_certificate: FxHashMap<Name, Vec<Arc<Trunk>>>,
    by_source: TrunkSourceAddressIndex,
    /// The accounts of the trunks with a gateway at each address.
    gateway_accounts: FxHashMap<IpAddr, FxHashSet<Option<Name>>>,
    /// The accounts of the trunks that authenticate by password from any address, and do not register.
    roaming_accounts: FxHashSet<Option<Name>>,
}

impl View {
    /// Builds a view from scratch.
    #[must_use]
    pub fn build(tables: &Tables, revision: u64) -> Self {
        Self {
            revision,
            tables: tables.clone(),
            plans: tables.plans().iter().map(|(name, rows)| (name.clone(), Arc::new(PlanIndex::build(rows)))).collect(),
            decks: tables.decks().iter().map(|(name, deck)| (name.clone(), deck.clone())).collect(),
            market: CostCache::build(tables),
            classes: Arc::new(RateQualifierIndex::build(tables)),
            has_closed: tables.decks().values().any(|deck| deck.has_closed()),
            has_qualifiers: tables.decks().values().any(|deck| deck.is_qualified()),
            by_quality: false,
            by_health: false,
            trunks: Arc::new(TrunkIndex::build(tables)),
            accounts: AccountIndex::default().updated(&Tables::default(), tables),
            pools: pools::PoolIndex::default().updated(&Tables::default(), tables),
            suspended: suspended(tables),
            has_resellers: tables.has_resellers(),
            has_did_blocks: tables.numbers().find(schema::tables::IndexTerm::OpenLength).next().is_some(),
            screening: Arc::new(Screening::build(tables)),
            blocks: Arc::default(),
            replayed_at: None,
        }
        .with_measurements()
    }

    /// Builds a view incrementally from `previous`. Untouched indexes are reused, so a trunk change does not rebuild a
    /// plan of a million prefixes.
    #[must_use]
    pub fn rebuild(previous: &Self, tables: &Tables, touched: &IndexRebuildScope, revision: u64) -> Self {
        let plan = |name: &Name, rows| match previous.plans.get(name) {
            Some(index) if !touched.plans.contains(name) => index.clone(),
            Some(_) | None => Arc::new(PlanIndex::build(rows)),
        };
        Self {
            revision,
            tables: tables.clone(),
            plans: tables.plans().iter().map(|(name, rows)| (name.clone(), plan(name, rows))).collect(),
            decks: tables.decks().iter().map(|(name, deck)| (name.clone(), deck.clone())).collect(),
            classes: match [Kind::Zone, Kind::State, Kind::Band].iter().any(|kind| touched.kinds.contains(kind)) {
                true => Arc::new(RateQualifierIndex::build(tables)),
                false => previous.classes.clone(),
            },
            market: previous.market.renew(tables, touched.kinds.contains(&Kind::Trunk)),
            has_closed: tables.decks().values().any(|deck| deck.has_closed()),
            has_qualifiers: tables.decks().values().any(|deck| deck.is_qualified()),
            by_quality: false,
            by_health: false,
            trunks: touched.keep(Kind::Trunk, &previous.trunks, || TrunkIndex::build(tables)),
            accounts: previous.accounts.updated(&previous.tables, tables),
            pools: previous.pools.updated(&previous.tables, tables),
            suspended: suspended(tables),
            has_resellers: tables.has_resellers(),
            has_did_blocks: tables.numbers().find(schema::tables::IndexTerm::OpenLength).next().is_some(),
            screening: touched.keep(Kind::Screen, &previous.screening, || Screening::build(tables)),
            blocks: Arc::clone(&previous.blocks),
            replayed_at: None,
        }
        .with_measurements()
    }

    fn with_measurements(self) -> Self {
        let by_quality = self.plans.values().any(|plan| plan.has_quality);
        Self { by_quality, by_health: by_quality || self.plans.values().any(|plan| plan.has_health), ..self }
    }

    /// Whether any plan needs the health of its routes; otherwise it is not measured.
    #[must_use]
    pub const fn goes_by_health(&self) -> bool {
        self.by_health
    }

    /// The trunks and the policy of each plan's routes for `number`.
    pub fn routes_to(&self, number: Prefix) -> impl Iterator<Item = (&[schema::RouteTrunk], schema::RoutePolicy)> {
        self.plans.values().flat_map(move |plan| {
            plan.matches(number)
                .take(1)
                .flat_map(|(_, routes)| routes)
                .map(|route| (&*route.trunks, plan.policy_of(route)))
        })
    }

    /// The rate by which route health tells the destination of `number` from the rest of its country.
    #[must_use]
    pub fn find_breakout_rate(&self, number: Prefix, at: Wall) -> Option<Price> {
        self.market.find_most_specific_rate(number, at)
    }

    /// Whether a trunk or SIP user belongs to a wholesale partner.
    #[must_use]
    pub fn is_carrier(&self, party: CallOrigin<'_>) -> bool {
        !self.accounts.carriers.is_empty() && party.account().is_some_and(|name| self.accounts.carriers.contains(name))
    }

    /// The time that selects time bands and opening hours for a call that is routed at `at`.
    pub(crate) fn schedule_time(&self, at: Wall) -> Wall {
        self.replayed_at.unwrap_or(at)
    }

    /// The tables that this view was built from.
    #[must_use]
    pub const fn tables(&self) -> &Tables {
        &self.tables
    }

    /// The trunk with this name.
    #[must_use]
    pub fn trunk(&self, name: &str) -> Option<&Arc<Trunk>> {
        self.trunks.by_name.get(name)
    }

    /// All trunks by name.
    pub fn trunks(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        self.tables.trunks().values()
    }

    /// The trunks of the most specific CIDR block containing `source`. Several may share a block and be distinguished
    /// by digest or tech prefix.
    #[must_use]
    pub fn trunks_from(&self, source: IpAddr) -> &[Arc<Trunk>] {
        self.trunks.by_source.holding(source)
    }

    /// Whether `address` is a gateway of a trunk outside the account of `trunk`.
    #[must_use]
    pub fn is_foreign_gateway(&self, trunk: &Trunk, address: IpAddr) -> bool {
        self.trunks.gateway_accounts.get(&address).into_iter().flatten().any(|account| *account != trunk.account)
    }

    /// Whether a trunk outside the account of `trunk` may call from any address without registering there first.
    #[must_use]
    pub fn has_foreign_roamer(&self, trunk: &Trunk) -> bool {
        self.trunks.roaming_accounts.iter().any(|account| *account != trunk.account)
    }

    /// The trunk whose ingress has this digest user name.
    #[must_use]
    pub fn trunk_by_username(&self, username: &str) -> Option<&Arc<Trunk>> {
        self.trunks.by_username.get(username)
    }

    /// The first trunk identified by this lowercase TLS certificate name.
    #[must_use]
    pub fn trunk_by_certificate(&self, name: &str) -> Option<&Arc<Trunk>> {
        self.trunks_by_certificate(name).first()
    }

    /// All trunks with this lowercase TLS certificate name: one per tenant.
    #[must_use]
    pub fn trunks_by_certificate(&self, name: &str) -> &[Arc<Trunk>] {
        self.trunks.by_certificate.get(name).map_or(&[], Vec::as_slice)
    }

    /// The SIP user with this name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.tables.users().get(name)
    }

    /// The weakest digest algorithm allowed for the SIP user or trunk with this username; `None` if it is unknown.
    #[must_use]
    pub fn digest_of(&self, username: &str) -> Option<DigestAlgorithm> {
        let line = self.user(username).map(|user| user.digest);
        let trunk = self.trunk_by_username(username).and_then(|trunk| trunk.ingress.as_ref());
        line.max(trunk.map(|ingress| ingress.digest))
    }

    /// An account's SIP users, ordered by name.
    #[must_use]
    pub fn users_of_account(&self, account: &str) -> &[Arc<User>] {
        self.accounts.members.get(account).map_or(&[], |members| &members.users)
    }

    /// The account with this name.
    #[must_use]
    pub fn account(&self, name: &str) -> Option<&Arc<Account>> {
        self.tables.accounts().get(name)
    }

    /// The reseller of an account, whose prices and limits apply besides the account's own.
    #[must_use]
    #[inline]
    pub fn reseller_of(&self, account: &str) -> Option<&Arc<schema::Account>> {
        if !self.has_resellers {
            return None;
        }
        self.account(self.account(account)?.parent.as_ref()?)
    }

    /// Whether there is an account, and it or its reseller is suspended.
    #[must_use]
    pub fn is_suspended(&self, account: Option<&Name>) -> bool {
        account.is_some_and(|name| self.suspended.contains(name))
    }

    /// Where a blocked caller can object, if a screen says so.
    #[must_use]
    pub fn redress(&self) -> Option<&schema::Redress> {
        self.screening.redress.as_deref()
    }

    /// The routing number of a ported number.
    #[must_use]
    pub fn lrn(&self, number: E164) -> Option<RoutingNumber> {
        self.tables.ported().get(number)
    }

    /// The rate in `deck` or its bases for a call to `number` starting at `at` that matches no qualifier.
    #[must_use]
    pub fn price(&self, deck: &str, number: Prefix, at: Wall) -> Option<Price> {
        self.tables.deck_chain(deck)?.price(number, at, &schema::CallRatingClass::default())
    }

    /// Whether any plan routes by quality; otherwise quality need not be measured.
    #[must_use]
    pub const fn goes_by_quality(&self) -> bool {
        self.by_quality
    }

    /// Whether any rate deck has a blocked prefix.
    pub(crate) const fn has_closed_codes(&self) -> bool {
        self.has_closed
    }

    /// The cost cache for all buy decks.
    pub(crate) fn market(&self) -> &CostCache {
        &self.market
    }

    /// The rate deck with this name.
    #[must_use]
    pub fn deck(&self, name: &str) -> Option<&Arc<DeckRows>> {
        self.decks.get(name)
    }

    /// Whether `number` is one of the account's DIDs or the caller ID of one of its SIP users.
    #[must_use]
    pub fn owns(&self, account: &str, number: E164) -> bool {
        let served = self.number(number).is_some_and(|row| row.account.as_deref() == Some(account));
        served || self.users_of_account(account).iter().any(|user| user.caller == Some(number))
    }

    /// The effective dialling and number formats of a trunk or SIP user.
    #[must_use]
    pub fn notation(&self, of: CallOrigin<'_>) -> PeerNumberNotation {
        let account = of.account().and_then(|account| self.account(account)?.numbering.as_deref());
        PeerNumberNotation::of(of.numbering(), account)
    }

    /// The owner of the extension `dialled` within the caller's account.
    #[must_use]
    pub fn colleague(&self, of: CallOrigin<'_>, dialled: &str) -> Option<ExtensionOwner<'_>> {
        self.accounts.find(of.account()?, dialled)
    }

    /// Whether `dialled` is a SIP user or an extension of the caller's account, which need no normalisation.
    #[must_use]
    pub fn is_internal_number(&self, of: CallOrigin<'_>, dialled: &str) -> bool {
        self.colleague(of, dialled).is_some() || self.user_in(of.account().map(|name| &**name), dialled).is_some()
    }

    /// The emergency number that a caller reaches with `dialled`. This alone decides whether a call is an emergency
    /// call. A form that no screen lists, such as 9911, yields to an extension with that number. 911 and the
    /// country's own emergency numbers never do.
    #[must_use]
    pub fn emergency(&self, of: CallOrigin<'_>, dialled: &str) -> Option<&Emergency> {
        if self.screening.is_too_long_for_emergency(dialled) {
            return None;
        }
        let country = self.notation(of).country;
        // A PBX that sends us a number of its own range has no such extension.
        let is_own = |trunk: &Trunk| self.colleague(of, dialled) == Some(ExtensionOwner::Trunk(&trunk.name));
        let is_outside = || !self.is_internal_number(of, dialled) || of.trunk().is_some_and(is_own);
        let is_reserved = || dialled == "911" || country.is_some_and(|country| country.is_emergency(dialled));
        let implied = || self.screening.implied_emergency(dialled, country).filter(|_| is_outside() || is_reserved());
        self.screening.emergency(dialled, country).or_else(implied)
    }

    /// The DIDs that forwarded a call to `dialled` on its way to an attempt, most recent first. `decided` are its
    /// [`ExternalCallHints::destinations`].
    #[must_use]
    pub fn forwarders(
        &self,
        dialled: &str,
        decided: &[schema::Destination],
        attempt: &Attempt,
    ) -> SmallVec<[ForwardingNumber; 1]> {
        crate::plan::forwarders(self, dialled, decided, attempt)
    }

    /// Whether the DIDs on the path of a call to `dialled` make `next` the fallback when `failed` fails for this
    /// reason; `None` if they do not decide that. `why` is `None` for failures other than busy, no answer and
    /// unreachable.
    #[must_use]
    pub fn stands_in(
        &self,
        dialled: &str,
        failed: &Attempt,
        next: &Attempt,
        why: Option<MissedCallReason>,
    ) -> Option<bool> {
        crate::plan::stands_in(self, dialled, failed, next, why)
    }

    /// Whether `dialled` is an emergency number for any caller. Use [`Self::emergency`] once the caller is known.
    #[must_use]
    pub fn may_be_emergency(&self, dialled: &str) -> bool {
        screening::GLOBAL_EMERGENCY_NUMBERS.contains(&dialled) || self.screening.emergency(dialled, None).is_some()
    }

    /// Plans a call's attempts, in order.
    ///
    /// # Errors
    /// Returns the reason if the call cannot be routed.
    pub fn plan(&self, query: &Query<'_>) -> Result<PlannedAttempts, Refusal> {
        self.plan_from(CallerId::presented(query.caller), query)
    }

    /// Like [`View::plan`], for a caller whose From is withheld or may differ from the asserted `query.caller`.
    ///
    /// # Errors
    /// As [`View::plan`].
    pub fn plan_from(&self, caller: CallerId, query: &Query<'_>) -> Result<PlannedAttempts, Refusal> {
        self.plan_with(caller, ExternalCallHints::default(), query)
    }

    /// Like [`View::plan_from`], with what is known about the call from outside the tables.
    ///
    /// # Errors
    /// As [`View::plan`].
    pub fn plan_with(
        &self,
        caller: CallerId,
        hints: ExternalCallHints<'_>,
        query: &Query<'_>,
    ) -> Result<PlannedAttempts, Refusal> {
        crate::plan::plan(self, query, caller, hints, None).0
    }

    /// Routes the leg that a customer, `query.origin`, requests by answering `redirected` with a 3xx. The customer pays
    /// for it unless it stays within its own account. `originator` is the account that placed the call, or empty.
    ///
    /// # Errors
    /// As [`View::plan`].
    pub fn customer_redirect(
        &self,
        query: &Query<'_>,
        redirected: &Attempt,
        originator: &str,
    ) -> Result<PlannedAttempts, Refusal> {
        crate::plan::plan(
            self,
            query,
            redirected.caller,
            ExternalCallHints { ported: redirected.ported, ..ExternalCallHints::default() },
            Some((redirected, originator)),
        )
        .0
    }

    /// Routes the leg to `to` that replaces an `answered` menu or stream, as if its DID had forwarded the call there.
    /// `query.origin` placed the call.
    ///
    /// # Errors
    /// As [`View::plan`].
    pub fn plan_onward(
        &self,
        caller: CallerId,
        hints: ExternalCallHints<'_>,
        query: &Query<'_>,
        answered: &crate::plan::AnsweredMenuOrStreamLeg,
        to: &schema::Destination,
    ) -> Result<PlannedAttempts, Refusal> {
        crate::plan::onward(self, query, caller, hints, answered, to)
    }

    /// Screens and routes the outside number of an `attempt` again, after a lookup has found it `ported`. The payers
    /// stay the same. `query.origin` placed the call, and `route` are the trunks that a lookup chose, if any.
    ///
    /// # Errors
    /// As [`View::plan`].
    pub fn plan_ported(
        &self,
        query: &Query<'_>,
        attempt: &Attempt,
        ported: Ported,
        route: &[String],
    ) -> Result<PlannedAttempts, Refusal> {
        crate::plan::ported(self, query, attempt, ported, route)
    }

    /// Plans a call and explains the decision on every trunk considered, even if the call is refused.
    pub fn explain(&self, query: &Query<'_>) -> (Result<PlannedAttempts, Refusal>, Vec<crate::Candidate>) {
        self.explain_with(CallerId::presented(query.caller), ExternalCallHints::default(), query)
    }

    /// Like [`View::explain`], with the caller ID and the hints of [`View::plan_with`].
    pub fn explain_with(
        &self,
        caller: CallerId,
        hints: ExternalCallHints<'_>,
        query: &Query<'_>,
    ) -> (Result<PlannedAttempts, Refusal>, Vec<crate::Candidate>) {
        let (result, candidates) = crate::plan::plan(self, &Query { explain: true, ..*query }, caller, hints, None);
        match result {
            Ok(plan) => {
                let candidates = plan.candidates.clone();
                (Ok(plan), candidates)
            }
            Err(refusal) => (Err(refusal), candidates),
        }
    }

    pub(crate) fn plan_index(&self, name: &str) -> Option<&Arc<PlanIndex>> {
        self.plans.get(name)
    }

    pub(crate) fn screening(&self) -> &Screening {
        &self.screening
    }
}

impl TrunkIndex {
    fn build(tables: &Tables) -> Self {
        let trunks = tables.trunks();
        let username = |trunk: &Arc<Trunk>| Some((trunk.ingress.as_ref()?.username.clone()?, trunk.clone()));
        let certificate = |trunk: &Arc<Trunk>| Some((trunk.ingress.as_ref()?.certificate.clone()?, trunk.clone()));
        let mut by_certificate: FxHashMap<Name, Vec<Arc<Trunk>>> = FxHashMap::default();
        for (name, trunk) in trunks.values().filter_map(certificate) {
            by_certificate.entry(name).or_default().push(trunk);
        }
        let mut gateway_accounts: FxHashMap<IpAddr, FxHashSet<Option<Name>>> = FxHashMap::default();
        for trunk in trunks.values() {
            for address in trunk.verified_egress() {
                gateway_accounts.entry(address).or_default().insert(trunk.account.clone());
            }
        }
        let roams = |it: &schema::Ingress| it.from.is_empty() && it.certificate.is_none() && !it.registers;
        let roaming = trunks.values().filter(|trunk| trunk.ingress.as_ref().is_some_and(roams));
        Self {
            gateway_accounts,
            roaming_accounts: roaming.map(|trunk| trunk.account.clone()).collect(),
            by_name: trunks.iter().map(|(name, trunk)| (name.clone(), trunk.clone())).collect(),
            by_username: trunks.values().filter_map(username).collect(),
            by_certificate,
            by_source: TrunkSourceAddressIndex::build(trunks.values()),
        }
    }
}

/// The tables and plans affected by changes, which determine the indexes to rebuild.
#[derive(Clone, Debug, Default)]
pub struct IndexRebuildScope {
    kinds: Vec<Kind>,
    plans: FxHashSet<Name>,
}

impl IndexRebuildScope {
    /// Collects the effects of one change.
    #[must_use]
    pub fn by(change: &Change) -> Self {
        let mut touched = Self::default();
        touched.add_change(change);
        touched
    }

    /// Adds another change.
    pub fn add_change(&mut self, change: &Change) {
        change.put.iter().map(Row::key).for_each(|key| self.add(&key));
        change.delete.iter().for_each(|key| self.add(key));
    }

    /// Adds everything that another scope affects.
    pub fn merge(&mut self, other: Self) {
        for kind in other.kinds {
            if !self.kinds.contains(&kind) {
                self.kinds.push(kind);
            }
        }
        self.plans.extend(other.plans);
    }

    /// Adds a row that is written or deleted.
    pub fn add(&mut self, key: &RowKey) {
        if !self.kinds.contains(&key.kind()) {
            self.kinds.push(key.kind());
        }
        if let RowKey::Plan(plan) | RowKey::Route { plan, .. } = key
            && !self.plans.contains(plan)
        {
            self.plans.insert(plan.clone());
        }
    }

    fn keep<T>(&self, kind: Kind, before: &Arc<T>, build: impl FnOnce() -> T) -> Arc<T> {
        if self.kinds.contains(&kind) { Arc::new(build()) } else { before.clone() }
    }
}
