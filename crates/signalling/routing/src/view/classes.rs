//! Classifies a call for rate qualifiers: the caller's zones, the jurisdiction and the time bands.

use super::View;
use crate::index::PrefixIndex;
use primitives::clock::Wall;
use schema::hours::Hours;
use schema::qualifier::{INVALID_CALLER_ORIGIN, ZoneOrBandName};
use schema::tables::Tables;
use schema::{CallRatingClass, E164, Jurisdiction, Prefix, RateQualifier, Zone, country};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// The most kinds of calls for which price warnings are computed.
const MAX_PRICE_WARNING_SAMPLE_CALLS: usize = 32;

/// A kind of call that price warnings examine: one that meets a qualifier in use.
#[derive(Debug)]
pub(crate) struct PriceWarningSampleCall {
    pub(crate) qualifier: RateQualifier,
    origins: Box<[ZoneOrBandName]>,
    jurisdiction: Jurisdiction,
    bands: SmallVec<[ZoneOrBandName; 8]>,
}

impl PriceWarningSampleCall {
    /// The class of such a call to `called`.
    pub(crate) fn class(&self, called: Prefix) -> CallRatingClass<'_> {
        let jurisdiction = is_north_american(called).then_some(self.jurisdiction);
        CallRatingClass { origins: &self.origins, jurisdiction, bands: self.bands.clone() }
    }
}

fn is_north_american(number: Prefix) -> bool {
    number.symbols().next() == Some(b'1')
}

/// The indexes of the zones, states and bands.
#[derive(Debug)]
pub(super) struct RateQualifierIndex {
    zones: PrefixIndex,
    /// For each prefix in `zones`, every zone that contains its numbers, most specific first.
    zone_lists: Vec<Box<[ZoneOrBandName]>>,
    invalid: [ZoneOrBandName; 1],
    states: PrefixIndex,
    state_names: Vec<ZoneOrBandName>,
    /// Shortest first.
    bands: Vec<(ZoneOrBandName, Hours)>,
}

impl Default for RateQualifierIndex {
    fn default() -> Self {
        Self::build(&Tables::default())
    }
}

impl RateQualifierIndex {
    pub(super) fn build(tables: &Tables) -> Self {
        let (zones, zone_lists) = index_zones(tables);
        let numbered = tables.states().values().zip(0u32..);
        let mut states: Vec<_> =
            numbered.flat_map(|(state, number)| state.prefixes.iter().map(move |prefix| (*prefix, number))).collect();
        states.sort_unstable();
        states.dedup_by_key(|(prefix, _)| *prefix);
        let mut bands: Vec<_> =
            tables.bands().values().map(|band| (ZoneOrBandName::of(&band.name), band.hours.clone())).collect();
        bands.sort_by_key(|(_, hours)| hours.minutes());
        Self {
            zones,
            zone_lists,
            invalid: [ZoneOrBandName::of(INVALID_CALLER_ORIGIN)],
            states: PrefixIndex::build(states.into_iter()),
            state_names: tables.states().keys().map(|name| ZoneOrBandName::of(name)).collect(),
            bands,
        }
    }

    fn zones_of(&self, number: Prefix) -> &[ZoneOrBandName] {
        self.zones.longest(number).map_or(&[], |(_, list)| &self.zone_lists[list as usize])
    }

    fn bands_at(&self, at: Wall) -> SmallVec<[ZoneOrBandName; 8]> {
        self.bands.iter().filter(|(_, hours)| hours.open_at(at)).map(|(label, _)| *label).collect()
    }
}

fn index_zones(tables: &Tables) -> (PrefixIndex, Vec<Box<[ZoneOrBandName]>>) {
    let mut zones: Vec<&Zone> = tables.zones().values().map(|zone| &**zone).collect();
    zones.sort_by_key(|zone| zone.prefixes.len());
    let mut own: BTreeMap<Prefix, Vec<ZoneOrBandName>> = BTreeMap::new();
    for zone in zones {
        let label = ZoneOrBandName::of(&zone.name);
        zone.prefixes.iter().for_each(|prefix| own.entry(*prefix).or_default().push(label));
    }
    let containing = |prefix: &Prefix| {
        let shorter = (0..=prefix.len()).rev().filter_map(|length| own.get(&prefix.first(length)));
        shorter.flatten().copied().collect()
    };
    (PrefixIndex::build(own.keys().copied().zip(0..)), own.keys().map(containing).collect())
}

impl View {
    /// The zones that contain a caller, most specific first, or only `invalid`.
    pub(crate) fn origins(&self, caller: Prefix) -> &[ZoneOrBandName] {
        let classes = &*self.classes;
        if !country::is_valid_caller(caller) {
            return &classes.invalid;
        }
        classes.zones_of(caller)
    }

    /// The state of a North American number, by its LRN if it is ported.
    pub(crate) fn state_of(&self, number: Prefix) -> Option<ZoneOrBandName> {
        let number = E164::of_word(number.word()).filter(|_| country::is_valid_caller(number))?;
        let (_, state) = self
            .classes
            .states
            .longest(self.lrn(number).and_then(schema::RoutingNumber::as_lrn).unwrap_or(number).digits())?;
        Some(self.classes.state_names[state as usize])
    }

    /// Classifies a call from `caller` to the rated digits `called` (the LRN of a ported number) that starts at `at`.
    /// If no deck has qualifiers, the class does not matter and is not computed.
    #[must_use]
    pub fn classify(&self, caller: Prefix, called: Prefix, at: Wall) -> CallRatingClass<'_> {
        if !self.has_qualifiers {
            return CallRatingClass::default();
        }
        let jurisdiction = self.jurisdiction(caller, called);
        CallRatingClass {
            origins: self.origins(caller),
            jurisdiction,
            bands: self.classes.bands_at(self.schedule_time(at)),
        }
    }

    /// The jurisdiction of a call to the rated digits `called`; `None` outside North America.
    pub(super) fn jurisdiction(&self, caller: Prefix, called: Prefix) -> Option<Jurisdiction> {
        let classes = &*self.classes;
        is_north_american(called).then(|| {
            let there = classes.states.longest(called).map(|(_, state)| classes.state_names[state as usize]);
            match there.and_then(|there| Some(self.state_of(caller)? == there)) {
                Some(true) => Jurisdiction::Intrastate,
                Some(false) => Jurisdiction::Interstate,
                None => Jurisdiction::Indeterminate,
            }
        })
    }

    pub(super) fn has_states(&self) -> bool {
        !self.classes.state_names.is_empty()
    }

    /// An unqualified call, then one for each qualifier that a deck uses.
    pub(crate) fn sample_calls(&self) -> Vec<PriceWarningSampleCall> {
        const HOUR_MS: u64 = 3_600_000;
        /// Any week will do; this one begins on 2026-01-05.
        const REFERENCE_MONDAY_UNIX_MS: u64 = 1_767_571_200_000;
        let (tables, classes) = (self.tables(), &*self.classes);
        let sample = |qualifier: RateQualifier| {
            let conditions = qualifier.conditions();
            let origins = conditions.origin.map_or(&[] as &[ZoneOrBandName], |name| {
                let prefix = tables.zones().get(name).and_then(|zone| zone.prefixes.first());
                prefix.map_or(&classes.invalid[..], |prefix| classes.zones_of(*prefix))
            });
            let bands = conditions.band.and_then(|name| {
                let hours = &tables.bands().get(name)?.hours;
                let mut week = (0..7 * 24).map(|hour| Wall(REFERENCE_MONDAY_UNIX_MS + hour * HOUR_MS));
                week.find(|at| hours.open_at(*at)).map(|at| classes.bands_at(at))
            });
            let jurisdiction = conditions.jurisdiction.unwrap_or(Jurisdiction::Interstate);
            PriceWarningSampleCall {
                qualifier,
                origins: origins.into(),
                jurisdiction,
                bands: bands.unwrap_or_default(),
            }
        };
        let used: BTreeSet<RateQualifier> = tables.decks().values().flat_map(|deck| deck.qualifiers()).collect();
        std::iter::once(RateQualifier::NONE).chain(used).take(MAX_PRICE_WARNING_SAMPLE_CALLS).map(sample).collect()
    }
}
