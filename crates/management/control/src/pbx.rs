//! Phones, call control and the services that play or record audio.

pub mod announcements;
pub mod call_control;
pub mod echo_tests;
pub mod messages;
pub mod provisioning;
pub mod queues;
pub mod recordings;
pub mod voicemail;
