//! Services that play, mix or record audio.

pub(crate) mod announcements;
pub(crate) mod bridges;
pub(crate) mod buckets;
pub(crate) mod kernel;
pub(crate) mod media_services;
pub(crate) mod menus;
pub(crate) mod queues;
pub(crate) mod recording;
pub(crate) mod siprec;
pub(crate) mod streams;
pub(crate) mod voicemail;
