//! Replays the seeds of every fuzz target, and a fixed series of mutations of each.

use std::path::Path;

/// Mutations per seed, unless `MUTATIONS` gives another number.
const MUTATIONS: u64 = 200;

fn mutate(seed: &[u8], mut state: u64) -> Vec<u8> {
    let mut below = |limit: usize| (primitives::splitmix::next(&mut state) % limit.max(1) as u64) as usize;
    let mut bytes = seed.to_vec();
    for _ in 0..=below(3) {
        let at = below(bytes.len());
        let end = bytes.len().min(at + 1 + below(16));
        match below(4) {
            0 => drop(bytes.drain(at..end)),
            1 => drop(bytes.splice(at..at, bytes[at..end].to_vec())),
            _ => drop(bytes.splice(at..end.min(at + 1), [below(256) as u8])),
        }
    }
    bytes
}

#[test]
fn seeds_are_valid_and_their_mutations_do_not_panic() {
    let mutations = std::env::var("MUTATIONS").map_or(MUTATIONS, |text| text.parse().expect("a number"));
    for (name, target) in fuzz_targets::TARGETS {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/seeds").join(name);
        for entry in std::fs::read_dir(&folder).expect("every target has seeds") {
            let path = entry.expect("readable").path();
            let seed = std::fs::read(&path).expect("readable");
            assert!(
                target(&seed) || path.extension().is_some_and(|end| end == "crash"),
                "{} is invalid",
                path.display()
            );
            for input in (0..mutations).map(|nth| mutate(&seed, nth)) {
                let outcome = std::panic::catch_unwind(|| target(&input));
                assert!(outcome.is_ok(), "{name} panics on b\"{}\"", input.escape_ascii());
            }
        }
    }
}
