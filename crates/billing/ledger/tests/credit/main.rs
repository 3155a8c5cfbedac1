//! Cluster-wide credit allocation: each rule, and seeded failure scenarios.
//!
//! `CREDIT_SEEDS=20000 cargo test -p ledger --test credit` tries more, `CREDIT_SEED=7` only that one.

#![allow(clippy::unwrap_used, reason = "a test may fail anywhere")]
#![allow(clippy::print_stdout, reason = "the one who reads a failed test needs its seed")]

mod random_faults;
mod rules;
mod world;
