//! SIP messages through the public interface: what every input keeps to, what the torture tests ask, what reading
//! costs.

mod allocations;
mod properties;
mod torture;
