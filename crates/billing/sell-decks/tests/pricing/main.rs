//! Derivation, rate notices and exports against brute-force models, and worked examples.

#![allow(clippy::unwrap_used, reason = "a test may fail anywhere")]

mod examples;
mod properties;
mod world;
