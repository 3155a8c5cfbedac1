//! Whole calls in virtual time: the switch between user agents of `testkit`, on a network that loses, doubles and delays. One
//! program: each file is a module of it.

mod admission;
mod attempts;
mod attended;
mod browsers;
mod cancel;
mod carriers;
mod chaos;
mod checkpoints;
mod credentials;
mod credit;
mod dialog;
mod dtls_legs;
mod encryption;
mod failover;
mod flows;
mod forks;
mod gate;
mod glare;
mod identity;
mod inbound;
mod memory;
mod offers;
mod own;
mod partners;
mod payers;
mod phones;
mod prices;
mod rerouting;
mod restart_setup;
mod session;
mod setup;
mod streams;
mod takeover;
mod targets;
mod transfer;
