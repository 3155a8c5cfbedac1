//! The configuration tables: their rows, input formats and diffs.
//!
//! Rows are read from TOML ([`document`]) or bulk lists (the `importer` crate), validated together, and turned into a [`Change`].
//! Decisions based on them are made in `routing`.
//!
//! Pure: no file access, clock or randomness. Documents are passed in as text, and time as [`primitives::clock::Wall`].

mod additions;
pub mod block;
mod breakout;
pub mod change;
pub mod country;
mod cow_map;
mod digest;
pub mod digits;
pub mod document;
mod dormant;
pub mod error;
mod export;
pub mod hours;
pub mod import_options;
pub mod notation;
pub mod phone;
pub mod qualifier;
pub mod resource;
pub mod revision;
pub mod row;
mod rows;
pub mod runs;
pub mod tables;
pub mod time;
mod validate;
mod word;

pub use additions::Withheld;
pub use breakout::Breakout;
pub use change::{Change, RowDiff};
pub use country::Country;
pub use cow_map::CowMap;
pub use digits::{E164, Prefix};
pub use document::{Document, Scope};
pub use error::{Error, SourceLine};
pub use notation::Notation;
pub use qualifier::{CallClass, Conditions, Jurisdiction, Qualifier};
pub use row::{Kind, Row, RowKey};
pub use rows::Stream;
pub use rows::{
    Account, BadExtension, Billing, ByReason, CallerPolicy, Cidr, Currency, Deck, Destination, Dials, Dtmf, Egress,
    Emergency, EventType, Exchange, Extension, Format, Gateway, Identity, ImportProfile, Ingress, MAX_CHAIN, Media,
    Name, Number, Numbering, Order, PlanHead, Ported, Price, Rate, Redirect, Referral, Registration, RequestUri, Route,
    RouteTrunk, Screen, Short, Srtp, Transport, Trunk, User, Webhook, WebhookSecret, WithoutLeader, WithoutLedger,
};
pub use rows::{Announcement, Announcements, Recording};
pub use rows::{Attestation, Redress, Stir, Verification};
pub use rows::{Band, Round, Rounding, Zone};
pub use rows::{Bundle, Coverage, Fee, FeeUnit, Invoicing};
pub use rows::{CivicPart, Location, Lookup, LookupCalls, LookupFallback, LookupResult, LookupServer};
pub use rows::{Detector, Fraud, FraudAction, FraudLimit, FraudPeriod};
pub use rows::{EarlyMedia, Hold, LateOffer, Login, Prack};
pub use rows::{Group, Menu, MenuOption, OpeningHours, Ring};
pub use rows::{RowAction, Schedule, ScheduledChange};
pub use rows::{check_words, is_domain_user, is_name, split_user};
pub use tables::Tables;

/// The digest realm of trunks, and of SIP users whose names have no domain.
pub const REALM: &str = "tandem";
