//! Compact storage for the routes of a plan, which may number a million.

use crate::digits::Prefix;
use crate::hours::Hours;
use crate::row::{Row, RowKey};
use crate::rows::{Name, PlanHead, Route, RouteTrunk};
use rustc_hash::FxHashSet;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The trunks for a prefix during given opening hours, for the callers of a zone.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RouteVariant {
    /// The opening hours; `None` covers all times that the prefix's other entries do not.
    pub hours: Option<Hours>,
    /// The trunks, in configured order.
    pub trunks: Arc<[RouteTrunk]>,
    /// The callers' zone; `None` covers all callers that the prefix's other entries do not.
    pub origin: Option<Name>,
    /// The route's own order.
    pub order: Option<crate::rows::Order>,
    /// The route's own policy.
    pub policy: Option<Box<crate::rows::RoutePolicy>>,
}

/// The hours and origin that identify a route among those of its prefix.
type RouteVariantKey<'a> = (Option<&'a str>, Option<&'a str>);

impl RouteVariant {
    pub(crate) fn variant(&self) -> RouteVariantKey<'_> {
        (self.hours.as_ref().map(Hours::as_str), self.origin.as_deref())
    }

    pub(crate) fn key(&self, plan: &Name, prefix: Prefix) -> RowKey {
        let hours = self.hours.as_ref().map(|hours| hours.as_str().into());
        RowKey::Route { plan: plan.clone(), prefix, hours, origin: self.origin.clone() }
    }
}

/// A plan with its routes. Prefixes that lead to the same trunks share one list, and the lists share the
/// trunks' names.
#[derive(Clone, Debug)]
pub struct PlanRows {
    head: Arc<PlanHead>,
    routes: BTreeMap<Prefix, Arc<[RouteVariant]>>,
    shared: FxHashSet<Arc<[RouteVariant]>>,
    trunk_names: FxHashSet<Name>,
}

/// Ignores `shared` and `trunk_names`, which only deduplicate.
impl PartialEq for PlanRows {
    fn eq(&self, other: &Self) -> bool {
        self.head == other.head && self.routes == other.routes
    }
}

impl PlanRows {
    pub(super) fn new(head: Arc<PlanHead>) -> Self {
        Self { head, routes: BTreeMap::new(), shared: FxHashSet::default(), trunk_names: FxHashSet::default() }
    }

    /// The plan's name, order and margin.
    #[must_use]
    pub const fn head(&self) -> &Arc<PlanHead> {
        &self.head
    }

    /// The prefixes in order, each with its trunk lists: those with opening hours first, the default last.
    #[must_use]
    pub const fn routes(&self) -> &BTreeMap<Prefix, Arc<[RouteVariant]>> {
        &self.routes
    }

    /// The route with this key.
    #[must_use]
    pub fn route(&self, prefix: Prefix, variant: RouteVariantKey<'_>) -> Option<Route> {
        let openings = self.routes.get(&prefix)?;
        let opening = openings.iter().find(|opening| opening.variant() == variant)?;
        Some(self.as_route(prefix, opening))
    }

    /// The plan's header, then its routes.
    pub fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        std::iter::once(Row::Plan(self.head.clone())).chain(self.iter().map(Row::Route))
    }

    /// The routes, ordered by prefix.
    pub fn iter(&self) -> impl Iterator<Item = Route> + '_ {
        self.routes.iter().flat_map(|(prefix, openings)| openings.iter().map(|opening| self.as_route(*prefix, opening)))
    }

    /// The routes of the prefixes >= `prefix`, in key order: a prefix's route without hours comes first.
    pub(crate) fn iter_from(&self, prefix: Prefix) -> impl Iterator<Item = Route> + '_ {
        self.routes.range(prefix..).flat_map(|(prefix, openings)| {
            let (with_hours, without) = openings.split_at(openings.partition_point(|opening| opening.hours.is_some()));
            without.iter().chain(with_hours).map(|opening| self.as_route(*prefix, opening))
        })
    }

    fn as_route(&self, prefix: Prefix, opening: &RouteVariant) -> Route {
        let RouteVariant { hours, trunks, origin, order, policy } = opening.clone();
        Route { plan: self.head.name.clone(), prefix, trunks, hours, origin, order, policy }
    }

    pub(super) fn set_head(&mut self, head: Arc<PlanHead>) {
        self.head = head;
    }

    pub(super) fn put(&mut self, route: Route) {
        let opening = RouteVariant {
            hours: route.hours,
            trunks: route.trunks,
            origin: route.origin,
            order: route.order,
            policy: route.policy,
        };
        let mut openings = self.others(route.prefix, opening.variant());
        openings.push(opening);
        self.set(route.prefix, openings);
    }

    pub(super) fn delete(&mut self, prefix: Prefix, variant: RouteVariantKey<'_>) {
        let openings = self.others(prefix, variant);
        if openings.is_empty() {
            self.routes.remove(&prefix);
        } else {
            self.set(prefix, openings);
        }
    }

    fn others(&self, prefix: Prefix, variant: RouteVariantKey<'_>) -> Vec<RouteVariant> {
        let openings = self.routes.get(&prefix).map_or(&[] as &[RouteVariant], |list| list);
        openings.iter().filter(|opening| opening.variant() != variant).cloned().collect()
    }

    /// With least-cost routing most prefixes have a list of their own, and separate names would be over half its size.
    fn share_names(&mut self, trunks: &mut Arc<[RouteTrunk]>) {
        for at in 0..trunks.len() {
            match self.trunk_names.get(&trunks[at].trunk) {
                Some(known) if Arc::ptr_eq(known, &trunks[at].trunk) => {}
                Some(known) => Arc::make_mut(trunks)[at].trunk = known.clone(),
                None => drop(self.trunk_names.insert(trunks[at].trunk.clone())),
            }
        }
    }

    fn set(&mut self, prefix: Prefix, mut openings: Vec<RouteVariant>) {
        openings.sort_by(|a, b| {
            let key = |opening: &RouteVariant| opening.hours.is_none();
            key(a).cmp(&key(b)).then_with(|| a.variant().cmp(&b.variant()))
        });
        let list = match self.shared.get(openings.as_slice()) {
            Some(list) => list.clone(),
            None => {
                // Drop lists that no revision uses any more; they would otherwise accumulate.
                if self.shared.len() >= 1024 && self.shared.len() > self.routes.len() {
                    self.shared.retain(|list| Arc::strong_count(list) > 1);
                    self.trunk_names.retain(|name| Arc::strong_count(name) > 1);
                }
                openings.iter_mut().for_each(|opening| self.share_names(&mut opening.trunks));
                let list: Arc<[RouteVariant]> = openings.into();
                self.shared.insert(list.clone());
                list
            }
        };
        self.routes.insert(prefix, list);
    }
}
