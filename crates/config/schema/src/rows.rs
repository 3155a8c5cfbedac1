//! The row types, one file per table.
//!
//! Field names are the configuration keys. TOML is handled in `document` and `export`, not here. Only plain serde
//! features are used, so rows work with any format, self-describing or not.

mod account;
mod announcement;
mod deck;
mod exchange;
mod fee;
mod fraud;
mod interconnect;
mod invoicing;
mod location;
mod lookup;
mod menu;
mod number;
mod numbering;
mod plan;
mod recording;
mod rounding;
mod schedule;
mod screen;
mod stir;
mod stream;
mod trunk;
mod user;
mod webhook;
mod zone;

pub(crate) use crate::word::words;
pub use crate::word::{check_words, is_name};
pub use account::{Account, Billing, Currency, WithoutLedger};
pub(crate) use announcement::audio_text;
pub use announcement::{Announcement, Announcements};
pub use deck::{Deck, ImportProfile, Price, Rate};
pub use exchange::Exchange;
pub use fee::{Bundle, Coverage, Fee, FeeUnit};
pub use fraud::{Detector, Fraud, FraudAction, FraudLimit, FraudPeriod};
pub use interconnect::{EarlyMedia, Hold, LateOffer, Login, Prack};
pub use invoicing::Invoicing;
pub use location::{CivicPart, Location};
pub use lookup::{Lookup, LookupCalls, LookupFallback, LookupResult, LookupServer};
pub use menu::{Group, Menu, MenuOption, OpeningHours, Ring};
pub use number::{ByReason, Destination, MAX_CHAIN, Number, Ported};
pub use numbering::{BadExtension, Dials, Extension, Format, Identity, Numbering, RequestUri, Short};
pub use plan::{Order, PlanHead, Route, RouteTrunk};
pub use recording::Recording;
pub use rounding::{Round, Rounding};
pub use schedule::{RowAction, Schedule, ScheduledChange};
pub use screen::{Emergency, Redress, Screen};
pub use stir::{Attestation, Stir, Verification};
pub use stream::Stream;
pub(crate) use trunk::split_host_port;
pub use trunk::{
    CallerPolicy, Cidr, Dtmf, Egress, Gateway, Ingress, Media, Redirect, Referral, Registration, Srtp, Transport,
    Trunk, WithoutLeader,
};
pub use user::User;
pub(crate) use user::is_domain;
pub use user::{is_domain_user, split_user};
pub use webhook::{EventType, Webhook, WebhookSecret};
pub use zone::{Band, Zone};

use std::sync::Arc;

/// The name of a row: a short string shared by many rows.
pub type Name = Arc<str>;
