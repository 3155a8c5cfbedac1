//! Validates routes: their trunks must accept calls, and the opening hours of one prefix must not overlap.

use super::Validator;
use crate::digits::Prefix;
use crate::hours::Hours;
use crate::qualifier::INVALID_CALLER_ORIGIN;
use crate::row::Kind;
use crate::rows::Name;
use crate::tables::RouteVariant;
use rustc_hash::FxHashSet;

impl Validator<'_> {
    pub(super) fn routes(&mut self) {
        // Prefixes share their lists, so each list is checked only once.
        let mut seen: FxHashSet<*const RouteVariant> = FxHashSet::default();
        let focus = self.focus;
        for (plan, rows) in
            self.tables.plans().iter().filter(|(name, _)| focus.is_none_or(|focus| focus.plans.contains(*name)))
        {
            for (prefix, openings) in rows.routes() {
                if seen.insert(openings.as_ptr()) {
                    self.openings(plan, *prefix, openings);
                }
            }
        }
    }

    fn openings(&mut self, plan: &Name, prefix: Prefix, openings: &[RouteVariant]) {
        for (at, opening) in openings.iter().enumerate() {
            let hours = opening.hours.as_ref();
            let key = opening.key(plan, prefix);
            self.refer(
                &key,
                "origin",
                Kind::Zone,
                opening.origin.as_ref().filter(|name| &***name != INVALID_CALLER_ORIGIN),
            );
            opening.trunks.iter().for_each(|item| self.callable(&key, "trunks", &item.trunk));
            let earlier = openings[..at].iter().filter(|earlier| earlier.origin == opening.origin);
            let earlier = earlier.filter_map(|earlier| earlier.hours.as_ref());
            let overlapping: Option<&Hours> =
                hours.and_then(|hours| earlier.into_iter().find(|it| it.may_overlap(hours)));
            if let Some(other) = overlapping {
                let what = format!("its hours may overlap with `{other}` of another route for the same prefix");
                self.fault(key, "hours", what, "write hours of one time zone that do not overlap");
            }
        }
    }
}
