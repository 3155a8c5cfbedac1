//! Fraud control in virtual time, from the legs on three nodes to the blocks.

mod month;
mod rules;
mod world;
