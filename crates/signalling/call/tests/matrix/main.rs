//! Call features in combination: however a party joins a call, the result must be that of dialling it directly.
//! `docs/contributing/call-matrix.md` explains how to run one case and how to add a feature.
//!
//! It is a program of its own, because the allocator of the other call tests counts every block.

mod actions;
mod checks;
mod features;
mod join_methods;
mod media;
mod offers;
mod parties;
mod scene;
mod setup;
mod texts;
mod transfers;

use features::{DIMENSIONS, EMERGENCY, Feature, TAKEOVERS};
use join_methods::{DIRECT, JOIN_METHODS};
use scene::Scene;
use setup::{Check, Results, Setup};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A way of joining and the features that are switched on, by name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Case {
    way: &'static str,
    features: BTreeSet<&'static str>,
}

fn names(features: &'static [Feature]) -> impl Iterator<Item = &'static str> {
    features.iter().map(|(name, _)| *name)
}

impl Case {
    fn new(way: &'static str, features: &[&'static str]) -> Self {
        Self { way, features: features.iter().copied().collect() }
    }

    fn name(&self) -> String {
        self.features.iter().fold(self.way.to_owned(), |name, feature| name + " + " + feature)
    }

    fn setup(&self) -> Setup {
        let way = JOIN_METHODS.iter().filter(|(name, _)| *name == self.way);
        let features = DIMENSIONS.into_iter().flatten().filter(|(name, _)| self.features.contains(name));
        let all: Vec<_> = way.chain(features).collect();
        assert_eq!(all.len(), 1 + self.features.len(), "unknown name in {}", self.name());
        all.into_iter().fold(Setup::new(), |setup, (_, apply)| apply(setup))
    }

    /// The direct call with the same features and no takeover.
    fn reference(&self) -> Self {
        Self { way: DIRECT, features: &self.features - &BTreeSet::from_iter(names(TAKEOVERS)) }
    }

    /// Whether a fault of the `simpler` case is to be expected in this one too.
    fn includes(&self, simpler: &Self) -> bool {
        [self.way, DIRECT].contains(&simpler.way) && self.features.is_superset(&simpler.features)
    }
}

/// Every way with every feature, and every two features of different dimensions. Such a pair runs in the direct call
/// and in one other way, or in all ways if it is an emergency call or `is_exhaustive`.
fn cases(is_exhaustive: bool) -> BTreeSet<Case> {
    let in_all_ways =
        |features: &[&'static str]| Vec::from_iter(names(JOIN_METHODS).map(|way| Case::new(way, features)));
    let mut cases = BTreeSet::from_iter(in_all_ways(&[]));
    for (at, dimension) in DIMENSIONS.into_iter().enumerate() {
        for first in names(dimension) {
            cases.extend(in_all_ways(&[first]));
            let ways = if is_exhaustive || names(EMERGENCY).any(|name| name == first) { JOIN_METHODS.len() } else { 2 };
            for second in DIMENSIONS.into_iter().take(at).flat_map(names) {
                // Choosing by name keeps the other pairs' ways when a feature is added.
                let hash = |hash: u64, byte: u8| primitives::splitmix::mix(hash ^ u64::from(byte));
                let mut pairs = in_all_ways(&[first, second]);
                pairs.sort_by_cached_key(|case| (case.way != DIRECT, case.name().bytes().fold(0, hash)));
                cases.extend(pairs.into_iter().filter(|case| case.setup().is_possible()).take(ways));
            }
        }
    }
    cases.retain(|case| case.setup().is_possible());
    cases
}

/// Runs cases. Many of them share their tables and their reference.
#[derive(Default)]
struct Runner {
    views: HashMap<String, routing::View>,
    results: BTreeMap<Case, Results>,
}

impl Runner {
    fn scene(&mut self, setup: &Setup) -> Scene {
        setup.scene(self.views.entry(setup.tables()).or_insert_with_key(|toml| testkit::tables::view(toml)).clone())
    }

    fn results(&mut self, case: &Case) -> Results {
        if !self.results.contains_key(case) {
            let setup = case.setup();
            let run = std::panic::AssertUnwindSafe(|| checks::run(&setup, &mut self.scene(&setup)));
            let results = std::panic::catch_unwind(run).unwrap_or_else(|_| [(Check::Outcome, "panic".into())].into());
            self.results.insert(case.clone(), results);
        }
        self.results[case].clone()
    }

    /// The failed checks of a case. What its features state overrides the reference, which is thereby checked too.
    fn faults(&mut self, case: &Case) -> BTreeMap<Check, String> {
        let setup = case.setup();
        let mut expected = self.results(&case.reference());
        expected.extend(setup.expected.iter().map(|(check, result)| (*check, (*result).to_owned())));
        let compare = |(check, result): (Check, String)| {
            let wanted = expected.get(&check).filter(|wanted| **wanted != result && !setup.ignored.contains(&check))?;
            Some((check, format!("{result:?} instead of {wanted:?}")))
        };
        self.results(case).into_iter().filter_map(compare).collect()
    }
}

#[test]
fn every_combination_behaves_like_the_direct_call() {
    let mut runner = Runner::default();
    let selection = std::env::var("MATRIX").ok();
    if let Some(name) = selection.clone().filter(|name| name != "all") {
        if name.starts_with("parties ") || name.starts_with("offer: ") {
            return;
        }
        let names: Vec<&str> = name.leak().split(" + ").collect();
        let case = Case::new(names[0], &names[1..]);
        let mut scene = runner.scene(&case.setup());
        let results = checks::run(&case.setup(), &mut scene);
        return assert_eq!(runner.faults(&case), BTreeMap::new(), "{results:?}\n{}", scene.trace());
    }
    // Each fault is reported once, for the simplest case that has it.
    let mut report = Vec::new();
    let mut explained = Vec::<(Case, Check)>::new();
    let mut cases = Vec::from_iter(cases(selection.is_some()));
    cases.sort_by_key(|case| (case.features.len(), case.features.clone(), case.way != DIRECT));
    for case in &cases {
        for (check, fault) in runner.faults(case) {
            if !explained.iter().any(|(simpler, failed)| *failed == check && case.includes(simpler)) {
                report.push(format!("{}: {check:?} is {fault}", case.name()));
                explained.push((case.clone(), check));
            }
        }
    }
    assert!(report.is_empty(), "in {} cases (MATRIX='NAME' traces one):\n{}", cases.len(), report.join("\n"));
}
