//! One module per subject: its stored keys, its [`SideCommand`](crate::SideCommand) and its queries.

pub(crate) mod availability;
pub(crate) mod billing;
pub(crate) mod entries;
pub(crate) mod fraud;
pub(crate) mod logins;
pub(crate) mod mail;
pub(crate) mod messaging;
pub(crate) mod money;
pub(crate) mod receipts;
pub(crate) mod tokens;
pub(crate) mod voicemail;
