//! Rewrites the rates of one prefix for a single deck. In a chain, a deck's rate wins over a more specific one of its
//! base, whereas in a single deck only the qualifiers decide.

use crate::Error;
use crate::class::RatingClass;
use crate::terms::PriceTerms;
use crate::walk::{check_cases, with_dates};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use schema::{Price, RateConditions, RateQualifier};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The rates that give each class its price from `start` on. `rivals` are either the rates or the surcharges of one
/// prefix, each with its level in the chain, and are not empty.
pub(super) fn flatten(rivals: &[(usize, Price)], classes: &[RatingClass], start: Wall) -> Result<Vec<Price>, Error> {
    let (prefix, times) = (rivals[0].1.prefix, with_dates(&[start], rivals.iter().map(|(_, rate)| rate)));
    check_cases(prefix, times.len(), classes.len())?;
    let mut rates: Vec<Price> = Vec::new();
    for (period, &at) in times.iter().enumerate() {
        let winner = |class: &RatingClass| {
            let (call, current) = (class.call(), rivals.iter().filter(|(_, rate)| rate.is_in_effect(at)));
            let ranked = current
                .filter_map(|(level, rate)| Some(((Reverse(*level), call.fit(rate.qualifier)?, rate.from), *rate)));
            ranked.max_by_key(|(rank, _)| *rank).map(|(_, rate)| rate)
        };
        let occurring = classes.iter().filter(|class| class.occurs(prefix));
        let winners: Vec<_> = occurring.filter_map(|class| Some((class, winner(class)?))).collect();
        for (qualifier, rate) in qualified(&winners)? {
            let (from, to) = (if at == start { rate.from } else { Some(at) }, times.get(period + 1).copied());
            let new = Price { qualifier, from, to, ..rate };
            let continues = |old: &&mut Price| old.to == Some(at) && Price { from, to, ..**old } == new;
            match rates.iter_mut().find(continues) {
                Some(old) => old.to = to,
                None => rates.push(new),
            }
        }
    }
    Ok(rates)
}

/// The winning rates by qualifier, and copies with a closer qualifier where another one would capture their calls.
fn qualified(winners: &[(&RatingClass, Price)]) -> Result<BTreeMap<RateQualifier, Price>, Error> {
    let mut rates: BTreeMap<RateQualifier, Price> = winners.iter().map(|(_, rate)| (rate.qualifier, *rate)).collect();
    let mut settled = BTreeSet::new();
    loop {
        let known = settled.len();
        for &(class, wanted) in winners {
            let call = class.call();
            let found = rates.iter().max_by_key(|(qualifier, _)| call.fit(**qualifier)).map(|(_, rate)| *rate);
            if found == Some(wanted) || !settled.insert(class.closest()) {
                continue;
            }
            // Zones or bands that overlap in part leave classes that no qualifier tells apart.
            let alike = winners.iter().filter(|(other, _)| other.closest() == class.closest()).map(|(_, rate)| *rate);
            let highest =
                alike.max_by_key(|rate| (!rate.closed, PriceTerms::of(rate).rank(Decimal::ONE))).unwrap_or(wanted);
            let conditions =
                RateConditions { surcharge: wanted.qualifier.is_surcharge(), ..class.closest().conditions() };
            rates.insert(RateQualifier::new(conditions).map_err(|_| Error::TooComplex(wanted.prefix))?, highest);
        }
        if settled.len() == known {
            return Ok(rates);
        }
    }
}
