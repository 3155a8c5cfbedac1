//! Merges a deck with its bases into one list of rates.

mod flatten;

use crate::Error;
use crate::class::classes;
use crate::walk::{PrefixWalk, chain, check_cases, with_dates};
use flatten::flatten;
use primitives::clock::Wall;
use schema::{Name, Price, Tables};
use std::cmp::Reverse;

/// Which rates to export.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExportPeriod {
    /// Those in effect at this time.
    At(Wall),
    /// Those in effect at this time or later.
    From(Wall),
}

/// The rates of a deck without a base that prices every call in `period` as `deck` does, in order.
///
/// # Errors
/// Fails if the deck does not exist, or a prefix has too many dates.
pub fn export(tables: &Tables, deck: &Name, period: ExportPeriod, pause: fn()) -> Result<Vec<Price>, Error> {
    let (ExportPeriod::At(start) | ExportPeriod::From(start)) = period;
    let chains = [chain(tables, deck)?];
    let levels = chains[0].decks().iter().map(|&deck| vec![&**deck]).collect();
    // Computed only if a prefix needs them.
    let mut all_classes = None;
    let (mut walk, mut exported) = (PrefixWalk::new(levels, start, pause), Vec::new());
    while let Some(prefix) = walk.advance() {
        let levels = walk.rates.iter().enumerate();
        let mut rates: Vec<_> =
            levels.flat_map(|(level, rates)| rates.iter().map(move |rate| (level, *rate))).collect();
        check_cases(prefix, rates.len(), 1)?;
        // In order of precedence: the deck before its base, and the most recent rate first.
        rates.sort_by_key(|(level, rate)| (rate.qualifier, *level, Reverse(rate.from)));
        for is_surcharge in [false, true] {
            let is_of_kind = |(_, rate): &(usize, Price)| rate.qualifier.is_surcharge() == is_surcharge;
            let Some(&(level, first)) = rates.iter().find(|rate| is_of_kind(rate)) else { continue };
            let of_kind = || rates.iter().copied().filter(is_of_kind);
            if of_kind().all(|(own, _)| own == level) || of_kind().all(|(_, rate)| rate.qualifier == first.qualifier) {
                continue;
            }
            let classes = match &all_classes {
                Some(known) => known,
                None => &*all_classes.insert(classes(tables, &chains)?),
            };
            let flat = flatten(&of_kind().collect::<Vec<_>>(), classes, start)?;
            exported.extend(
                flat.into_iter().filter(|rate| period == ExportPeriod::From(start) || rate.is_in_effect(start)),
            );
            rates.retain(|rate| !is_of_kind(rate));
        }
        for rivals in rates.chunk_by(|(_, one), (_, other)| one.qualifier == other.qualifier) {
            let resolved = resolve(rivals, start).into_iter();
            match period {
                ExportPeriod::From(_) => exported.extend(resolved),
                // A later one may be in effect too, but it is overridden for now.
                ExportPeriod::At(_) => exported.extend(resolved.take(1).filter(|rate| rate.is_in_effect(start))),
            }
        }
    }
    Ok(exported)
}

/// The rates that apply from `start` on, of those with one prefix and qualifier. Each comes with its level in the
/// chain.
fn resolve(rivals: &[(usize, Price)], start: Wall) -> Vec<Price> {
    let times = with_dates(&[start], rivals.iter().map(|(_, rate)| rate));
    let winner = |at: &Wall| rivals.iter().position(|(_, rate)| rate.is_in_effect(*at));
    let mut periods: Vec<(Wall, Option<usize>)> = times.iter().map(|at| (*at, winner(at))).collect();
    periods.dedup_by_key(|(_, winner)| *winner);
    let is_one_deck = rivals.iter().all(|(level, _)| *level == rivals[0].0);
    let mut rates = Vec::new();
    for (index, &(at, winner)) in periods.iter().enumerate() {
        let Some((_, rate)) = winner.map(|winner| rivals[winner]) else { continue };
        if !is_one_deck {
            let (from, to) =
                (if at == start { rate.from } else { Some(at) }, periods.get(index + 1).map(|next| next.0));
            rates.push(Price { from, to, ..rate });
        } else if !rates.contains(&rate) {
            // Unchanged dates let the export be imported into the same deck without any effect.
            rates.push(rate);
        }
    }
    rates
}
