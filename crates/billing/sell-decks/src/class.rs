//! The classes of calls that the qualifiers of some decks can tell apart.

use crate::Error;
use crate::walk::check_cases;
use primitives::clock::Wall;
use schema::qualifier::{INVALID_CALLER_ORIGIN, ZoneOrBandName};
use schema::tables::DeckChain;
use schema::{Band, CallRatingClass, Jurisdiction, Prefix, RateConditions, RateQualifier, Tables, Zone};
use std::collections::{BTreeMap, BTreeSet};

const MINUTE_MS: u64 = 60_000;
const WEEK_MINUTES: u64 = 7 * 24 * 60;

/// The weeks in which bands are tested for overlaps, in days since 1970: in January, March, July and October 2026, so
/// that bands in different time zones meet with and without daylight saving time.
const BAND_OVERLAP_SAMPLE_WEEKS: [u64; 4] = [20_465, 20_528, 20_640, 20_752];

/// Calls that every rate treats alike.
pub(crate) struct RatingClass {
    origins: Vec<ZoneOrBandName>,
    jurisdiction: Option<Jurisdiction>,
    bands: Vec<ZoneOrBandName>,
    /// Whether any deck prices by jurisdiction.
    by_jurisdiction: bool,
    /// The qualifiers that a rate for these calls can have, from [`RateQualifier::NONE`] to the closest fit.
    pub(crate) qualifiers: Vec<RateQualifier>,
}

impl RatingClass {
    pub(crate) fn call(&self) -> CallRatingClass<'_> {
        CallRatingClass {
            origins: &self.origins,
            jurisdiction: self.jurisdiction,
            bands: self.bands.iter().copied().collect(),
        }
    }

    /// The qualifier that fits these calls best. Classes share it if their zones or bands overlap in part.
    pub(crate) fn closest(&self) -> RateQualifier {
        self.qualifiers.last().copied().unwrap_or_default()
    }

    /// Whether calls to numbers that start with `prefix` can be of this class.
    pub(crate) fn occurs(&self, prefix: Prefix) -> bool {
        !self.by_jurisdiction || prefix.is_empty() || self.jurisdiction.is_some() == is_north_american(prefix)
    }
}

pub(crate) fn is_north_american(prefix: Prefix) -> bool {
    prefix.symbols().next() == Some(b'1')
}

/// Every class that occurs in the decks, the least specific first. Without qualified rates there is one.
pub(crate) fn classes(tables: &Tables, chains: &[DeckChain<'_>]) -> Result<Vec<RatingClass>, Error> {
    let decks = chains.iter().flat_map(DeckChain::decks);
    let used: Vec<RateConditions<'_>> =
        decks.flat_map(|deck| deck.qualifiers()).map(RateQualifier::conditions).collect();
    let origins = origin_lists(tables, &used.iter().filter_map(|used| used.origin).collect());
    let bands = band_lists(tables, &used.iter().filter_map(|used| used.band).collect());
    let by_jurisdiction = used.iter().any(|used| used.jurisdiction.is_some());
    let all = [None, Some(Jurisdiction::Interstate), Some(Jurisdiction::Intrastate), Some(Jurisdiction::Indeterminate)];
    let jurisdictions = if by_jurisdiction { &all[..] } else { &all[..1] };
    check_cases(Prefix::EMPTY, jurisdictions.len() * bands.len(), origins.len())?;
    let labels = |names: &[&str]| names.iter().copied().map(ZoneOrBandName::of).collect();
    let mut classes = Vec::new();
    for origins in &origins {
        for &jurisdiction in jurisdictions {
            for bands in &bands {
                let (origin, band) = (origins.first().copied(), bands.first().copied());
                let qualifiers = generalisations(RateConditions { origin, jurisdiction, band, surcharge: false })?;
                let (origins, bands) = (labels(origins), labels(bands));
                classes.push(RatingClass { origins, jurisdiction, bands, by_jurisdiction, qualifiers });
            }
        }
    }
    Ok(classes)
}

/// The qualifiers with each subset of these conditions, in order of fit.
fn generalisations(all: RateConditions<'_>) -> Result<Vec<RateQualifier>, Error> {
    let mut qualifiers = Vec::new();
    for subset in 0..8 {
        let conditions = RateConditions {
            origin: all.origin.filter(|_| subset & 4 != 0),
            jurisdiction: all.jurisdiction.filter(|_| subset & 2 != 0),
            band: all.band.filter(|_| subset & 1 != 0),
            surcharge: false,
        };
        let qualifier = RateQualifier::new(conditions).map_err(|_| Error::TooComplex(Prefix::EMPTY))?;
        if !qualifiers.contains(&qualifier) {
            qualifiers.push(qualifier);
        }
    }
    Ok(qualifiers)
}

/// The zones of each prefix, the smallest first.
pub(crate) struct ZoneIndex<'t>(BTreeMap<Prefix, Vec<&'t str>>);

impl<'t> ZoneIndex<'t> {
    pub(crate) fn new(zones: impl Iterator<Item = &'t Zone>) -> Self {
        let (mut zones, mut index) = (zones.collect::<Vec<_>>(), BTreeMap::<_, Vec<_>>::new());
        zones.sort_by_key(|zone| zone.prefixes.len());
        for zone in zones {
            zone.prefixes.iter().for_each(|prefix| index.entry(*prefix).or_default().push(&*zone.name));
        }
        Self(index)
    }

    /// The zones that contain a caller, most specific first.
    pub(crate) fn zones_of(&self, caller: Prefix) -> Vec<&'t str> {
        let mut seen = BTreeSet::new();
        let zones = (0..=caller.len()).rev().filter_map(|length| self.0.get(&caller.first(length))).flatten();
        zones.copied().filter(|zone| seen.insert(*zone)).collect()
    }
}

/// The distinct lists of `used` zones that a caller can be in.
fn origin_lists<'t>(tables: &'t Tables, used: &BTreeSet<&str>) -> Vec<Vec<&'t str>> {
    let index = ZoneIndex::new(tables.zones().values().map(|zone| &**zone).filter(|zone| used.contains(&*zone.name)));
    let mut lists: BTreeSet<Vec<&str>> = index.0.keys().map(|prefix| index.zones_of(*prefix)).collect();
    lists.insert(Vec::new());
    lists.extend(used.contains(INVALID_CALLER_ORIGIN).then(|| vec![INVALID_CALLER_ORIGIN]));
    shortest_first(lists)
}

/// The distinct lists of `used` bands that a call can start in.
fn band_lists<'t>(tables: &'t Tables, used: &BTreeSet<&str>) -> Vec<Vec<&'t str>> {
    let bands = ranked(tables.bands().values().map(|band| &**band).filter(|band| used.contains(&*band.name)));
    if bands.is_empty() {
        return vec![Vec::new()];
    }
    let minutes = BAND_OVERLAP_SAMPLE_WEEKS
        .into_iter()
        .flat_map(|day| (0..WEEK_MINUTES).map(move |minute| day * 24 * 60 + minute));
    shortest_first(minutes.map(|minute| bands_at(&bands, Wall(minute * MINUTE_MS))).collect())
}

/// Sorts bands, the most specific first.
pub(crate) fn ranked<'t>(bands: impl Iterator<Item = &'t Band>) -> Vec<&'t Band> {
    let mut bands: Vec<&Band> = bands.collect();
    bands.sort_by_key(|band| band.hours.minutes());
    bands
}

/// The names of the bands that contain a time.
pub(crate) fn bands_at<'t>(bands: &[&'t Band], at: Wall) -> Vec<&'t str> {
    bands.iter().filter(|band| band.hours.open_at(at)).map(|band| &*band.name).collect()
}

fn shortest_first(lists: BTreeSet<Vec<&str>>) -> Vec<Vec<&str>> {
    let mut lists: Vec<_> = lists.into_iter().collect();
    lists.sort_by_key(Vec::len);
    lists
}
