//! The node against third-party user agents: SIPp and pjsua2 phones.
//!
//! `direct` runs the same scenarios without the node, so that a failure elsewhere is the node's and not the scenario's.

mod attempts;
mod audio_quality;
mod basic;
mod browser;
mod certificates;
mod counts;
mod crash;
mod credentials;
mod dialog;
mod direct;
mod encryption;
mod ending;
mod hostile;
mod ims;
mod interconnect;
mod ladder;
mod limits;
mod load;
mod logs;
mod loss;
mod media;
mod metrics;
mod operator;
mod phones;
mod profiles;
mod registered;
mod releases;
mod sip_i;
mod siprec;
mod stir;
mod strangers;
mod streams;
mod teams;
mod theft;
mod traces;
mod transfer;
mod volume;
mod week;
