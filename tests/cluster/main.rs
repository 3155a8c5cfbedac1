//! Several nodes as real processes: they form a cluster, change their tables anywhere, and outlive what breaks.

mod billing;
mod cdr;
mod config;
mod management;
mod media;
mod nodes;
mod procedures;
mod signalling;
