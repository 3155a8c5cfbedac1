//! The changes to a deck's prices since a date, found from the effective dates of its rates.

use crate::Error;
use crate::class::classes;
use crate::terms::{PriceTerms, is_increase};
use crate::walk::{PrefixAncestorStack, PrefixWalk, chain, check_cases, with_dates};
use primitives::clock::Wall;
use schema::tables::RateSelection;
use schema::{DestinationName, Name, Prefix, RateConditions, RateQualifier, Tables};

/// What happens to a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RateChangeKind {
    /// It was not offered before, or it gets a rate of its own at the same price.
    New,
    /// At least some calls cost more.
    Increase,
    /// The price changes, and no call costs more.
    Decrease,
    /// It is blocked, or no longer has a rate.
    Closed,
    /// It loses its own rate, and a more general one with the same price applies.
    Removed,
}

impl RateChangeKind {
    /// The word in a rate notice.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Increase => "increase",
            Self::Decrease => "decrease",
            Self::Closed => "closed",
            Self::Removed => "removed",
        }
    }
}

/// One line of a rate notice. Prices include surcharges.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RateNoticeLine {
    /// The destination prefix.
    pub prefix: Prefix,
    /// The destination's name.
    pub destination: DestinationName,
    /// The calls that are affected.
    pub qualifier: RateQualifier,
    /// What happens.
    pub kind: RateChangeKind,
    /// When it happens.
    pub effective: Wall,
    /// The price until then; `None` if calls were not offered.
    pub previous: Option<PriceTerms>,
    /// The price from then on.
    pub terms: Option<PriceTerms>,
    /// Whether the prefix has a rate of its own from then on, even a blocking one. If not, shorter prefixes apply.
    pub is_listed: bool,
    /// The shorter prefix that applies from then on, if this one no longer has a rate.
    pub merged_into: Option<Prefix>,
}

/// Calls `each` for every change to `deck` or its bases that takes effect at or after `since`, by prefix and date.
///
/// # Errors
/// Fails if the deck does not exist, or a prefix has too many dates and qualifiers.
pub fn changes(
    tables: &Tables,
    deck: &Name,
    since: Wall,
    pause: fn(),
    mut each: impl FnMut(RateNoticeLine),
) -> Result<(), Error> {
    let chains = [chain(tables, deck)?];
    let (classes, start) = (classes(tables, &chains)?, Wall(since.0.saturating_sub(1)));
    let (mut walk, mut ancestors) =
        (PrefixWalk::of_chains(&chains, start, pause), PrefixAncestorStack::new(vec![start]));
    while let Some(prefix) = walk.advance() {
        let times = with_dates(ancestors.parent(prefix), &walk.rates[0]);
        check_cases(prefix, times.len(), classes.len())?;
        for (&before, &effective) in times.iter().zip(&times[1..]) {
            let mut lines = Vec::new();
            for class in classes.iter().filter(|class| class.occurs(prefix)) {
                let [old, new] = [before, effective].map(|at| chains[0].select(prefix, at, &class.call()));
                lines.extend(change(prefix, effective, old, new).filter(|line| !lines.contains(line)));
            }
            lines.into_iter().for_each(&mut each);
        }
        ancestors.push(prefix, times);
    }
    Ok(())
}

/// The line for a prefix and one class of call. `None` if nothing changes, or the line of a shorter prefix covers it.
fn change(
    prefix: Prefix,
    effective: Wall,
    old: Option<RateSelection<'_>>,
    new: Option<RateSelection<'_>>,
) -> Option<RateNoticeLine> {
    let rows = |found: Option<RateSelection<'_>>| {
        [found.map(|found| found.rate.price), found.and_then(|found| found.surcharge).map(|added| added.price)]
    };
    let (old_rows, new_rows) = (rows(old), rows(new));
    let [was_listed, is_listed] =
        [old_rows, new_rows].map(|rows| rows.iter().flatten().any(|row| row.prefix == prefix));
    let [old_qualifier, new_qualifier] =
        [old_rows, new_rows].map(|rows| union(rows.map(|row| row.map(|row| row.qualifier))));
    let [previous, terms] = [old, new].map(|found| PriceTerms::offered(found.map(|found| found.total())));
    let is_requalified = old_qualifier != new_qualifier;
    let is_added = is_listed && (!was_listed || is_requalified && !new_qualifier.is_none());
    let kind = match (previous, terms) {
        _ if !was_listed && !is_listed => return None,
        (None, Some(_)) => RateChangeKind::New,
        (Some(_), None) => RateChangeKind::Closed,
        // The customer must learn of a blocked prefix below a new one.
        (None, None) if is_added && new.is_some() => RateChangeKind::Closed,
        _ if is_increase(previous, terms) => RateChangeKind::Increase,
        _ if previous != terms => RateChangeKind::Decrease,
        (Some(_), Some(_)) if is_added => RateChangeKind::New,
        _ if !is_listed || is_requalified && terms.is_some() => RateChangeKind::Removed,
        _ => return None,
    };
    let mut rates = [new_rows[0], old_rows[0]].into_iter().flatten();
    let named = rates.clone().find(|rate| rate.prefix == prefix).or_else(|| rates.next());
    Some(RateNoticeLine {
        prefix,
        destination: named.map_or(DestinationName::NONE, |rate| rate.destination),
        qualifier: union([Some(new_qualifier), Some(old_qualifier)]),
        kind,
        effective,
        previous,
        terms,
        is_listed,
        merged_into: new_rows[0].filter(|_| !is_listed).map(|rate| rate.prefix),
    })
}

/// A qualifier with the conditions of both. The first wins where they differ.
fn union(qualifiers: [Option<RateQualifier>; 2]) -> RateQualifier {
    let [one, other] = qualifiers.map(|qualifier| qualifier.unwrap_or_default().conditions());
    let conditions = RateConditions {
        origin: one.origin.or(other.origin),
        jurisdiction: one.jurisdiction.or(other.jurisdiction),
        band: one.band.or(other.band),
        surcharge: false,
    };
    RateQualifier::new(conditions).unwrap_or(qualifiers[0].unwrap_or_default())
}
