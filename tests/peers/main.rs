//! The node against third-party user agents: SIPp and pjsua2 phones.
//!
//! `direct` runs the same scenarios without the node, so that a failure elsewhere is the node's and not the scenario's.

mod attempts;
mod audio_quality;
mod basic;
mod browser;
mod certificates;
mod crash;
mod credentials;
mod dialog;
mod direct;
mod encryption;
mod full_disk;
mod hostile;
mod ims;
mod interconnect;
mod ladder;
mod limits;
mod load;
mod logs;
mod long_hold;
mod loss;
mod media;
mod metrics;
mod operator;
mod phones;
mod profiles;
mod registered_pbx;
mod releases;
mod shutdown;
mod sip_i;
mod siprec;
mod stir;
mod streams;
mod syscall_counts;
mod teams;
mod theft;
mod tls_failures;
mod traces;
mod transfer;
