//! Enforces the workspace's layering: each crate's allowed dependencies, and identifiers that its source must not use.
//!
//! A rule that only a page states is broken within a month, so each one here fails with the crate or the line that
//! breaks it and with the reason.

mod commands;
mod cycles;
mod dependencies;
mod detached;
mod links;
mod metrics;
mod modules;
mod paths;
mod records;
mod reference;
mod source;
mod syntax;
