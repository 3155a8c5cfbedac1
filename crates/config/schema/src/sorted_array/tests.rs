//! Against a map of the standard library: same puts and removals, same answers.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

const CHUNK_CAPACITY: usize = 256;

#[derive(Clone, Copy, PartialEq, Debug)]
struct Pair(u32, u32);

impl SortedEntry for Pair {
    type Key = u32;
    const FULL: usize = CHUNK_CAPACITY;

    fn key(&self) -> u32 {
        self.0
    }
}

/// Asserts the invariants: no empty chunk, `firsts` holds each chunk's first key, the length is the sum, and keys
/// ascend.
fn assert_sound(runs: &SortedArray<Pair>) {
    assert!(runs.pieces.iter().all(|piece| !piece.is_empty() && piece.len() <= CHUNK_CAPACITY));
    let firsts: Vec<u32> = runs.pieces.iter().map(|piece| piece[0].0).collect();
    assert_eq!(runs.firsts, firsts);
    assert_eq!(runs.len(), runs.iter().count());
    assert!(runs.iter().zip(runs.iter().skip(1)).all(|(a, b)| a.0 < b.0));
}

fn differences(before: &SortedArray<Pair>, after: &SortedArray<Pair>) -> BTreeMap<u32, (Option<u32>, Option<u32>)> {
    let mut found = BTreeMap::new();
    walk(before, after, |was, is| {
        if was != is {
            let key = was.or(is).expect("one side").0;
            assert!(found.insert(key, (was.map(|pair| pair.1), is.map(|pair| pair.1))).is_none());
        }
    });
    found
}

#[derive(Clone, Debug)]
enum TestAction {
    Put(u32, u32),
    Remove(u32),
    /// A block of keys that follow each other, as a load brings them.
    Load(u32, u32),
    /// A block that goes.
    Clear(u32, u32),
}

fn step() -> impl Strategy<Value = TestAction> {
    let key = || 0..4000u32;
    prop_oneof![
        (key(), any::<u32>()).prop_map(|(key, value)| TestAction::Put(key, value)),
        key().prop_map(TestAction::Remove),
        (key(), 0..900u32).prop_map(|(from, count)| TestAction::Load(from, count)),
        (key(), 0..900u32).prop_map(|(from, count)| TestAction::Clear(from, count)),
    ]
}

fn run(step: &TestAction, runs: &mut SortedArray<Pair>, model: &mut BTreeMap<u32, u32>) {
    let mut put = |key, value| {
        runs.put(Pair(key, value));
        model.insert(key, value);
    };
    match *step {
        TestAction::Put(key, value) => put(key, value),
        TestAction::Load(from, count) => (from..from + count).for_each(|key| put(key, key)),
        TestAction::Remove(key) => assert_eq!(runs.remove(key), model.remove(&key).is_some()),
        TestAction::Clear(from, count) => {
            (from..from + count).for_each(|key| assert_eq!(runs.remove(key), model.remove(&key).is_some()));
        }
    }
}

proptest! {
    #[test]
    fn sorted_array_behaves_like_a_map(steps in prop::collection::vec(step(), 1..40), probes in prop::collection::vec(0..5000u32, 20)) {
        let (mut runs, mut model) = (SortedArray::default(), BTreeMap::new());
        for step in &steps {
            run(step, &mut runs, &mut model);
            assert_sound(&runs);
        }
        prop_assert!(runs.iter().map(|pair| (pair.0, pair.1)).eq(model.iter().map(|(key, value)| (*key, *value))));
        for probe in probes {
            prop_assert_eq!(runs.get(probe).map(|pair| pair.1), model.get(&probe).copied());
            let below = model.range(..=probe).next_back().map(|(key, _)| *key);
            let rest = model.range(probe..).map(|(key, value)| (*key, *value));
            prop_assert!(runs.iter_from(probe).map(|pair| (pair.0, pair.1)).eq(rest));
            let place = runs.last_up_to(probe);
            prop_assert_eq!(place.map(|place| runs.at(place).0), below);
            if let Some(place) = place {
                let before = model.range(..runs.at(place).0).next_back().map(|(key, _)| *key);
                prop_assert_eq!(runs.before(place).map(|place| runs.at(place).0), before);
                let third = probe / 3;
                let nearer = (third <= runs.at(place).0).then(|| runs.last_up_to_before(place, third));
                if let Some(nearer) = nearer {
                    prop_assert_eq!(nearer, runs.last_up_to(third));
                }
            }
        }
    }

    #[test]
    fn a_walk_reports_what_differs(load in prop::collection::vec(step(), 1..12), steps in prop::collection::vec(step(), 0..12)) {
        let (mut before, mut was) = (SortedArray::default(), BTreeMap::new());
        load.iter().for_each(|step| run(step, &mut before, &mut was));
        let (mut after, mut is) = (before.clone(), was.clone());
        steps.iter().for_each(|step| run(step, &mut after, &mut is));
        let keys = was.keys().chain(is.keys());
        let expected: BTreeMap<_, _> = keys
            .map(|key| (*key, (was.get(key).copied(), is.get(key).copied())))
            .filter(|(_, (was, is))| was != is)
            .collect();
        prop_assert_eq!(differences(&before, &after), expected);
        prop_assert!(before.iter().map(|pair| pair.1).eq(was.into_values()), "the clone changed the first");
    }
}

#[test]
fn small_change_copies_one_chunk() {
    let mut before = SortedArray::default();
    before.extend((0..100_000).map(|key| Pair(key, 0)));
    assert_eq!(before.pieces.len(), 100_000usize.div_ceil(CHUNK_CAPACITY), "a load in order fills every piece");
    let mut after = before.clone();
    after.put(Pair(50_000, 1));
    let shared = before.pieces.iter().zip(&after.pieces).filter(|(a, b)| Arc::ptr_eq(a, b)).count();
    assert_eq!(shared + 1, before.pieces.len());
    let mut looked_at = 0;
    walk(&before, &after, |_, _| looked_at += 1);
    assert!(looked_at <= CHUNK_CAPACITY, "{looked_at} entries were looked at");
    assert_eq!(differences(&before, &after), BTreeMap::from([(50_000, (Some(0), Some(1)))]));
}

#[test]
fn unordered_inserts_waste_little_capacity() {
    let mut runs = SortedArray::default();
    // A multiplier without a factor in common with 2^17 visits every key once.
    runs.extend((0..1u32 << 17).map(|at| Pair(at.wrapping_mul(40_503) % (1 << 17), at)));
    assert_sound(&runs);
    let room = |runs: &SortedArray<Pair>| runs.pieces.iter().map(|piece| piece.capacity()).sum::<usize>();
    assert!(room(&runs) * 3 < runs.len() * 4, "room for {}, {} there", room(&runs), runs.len());
    (0..1u32 << 17).filter(|key| key % 3 == 0).for_each(|key| assert!(runs.remove(key)));
    assert!(room(&runs) * 2 <= runs.len() * 3, "room for {}, {} there", room(&runs), runs.len());
    (0..1u32 << 17).filter(|key| key % 3 != 0 && key % 64 != 0).for_each(|key| assert!(runs.remove(key)));
    assert_sound(&runs);
    assert!(runs.pieces.len() < 2 * runs.len().div_ceil(CHUNK_CAPACITY / 4), "{} pieces", runs.pieces.len());
}
