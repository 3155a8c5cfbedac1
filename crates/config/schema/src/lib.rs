//! The configuration tables: their rows, input formats and diffs.
//!
//! Rows are read from TOML ([`document`]) or bulk lists (the `importer` crate), validated together, and turned into a
//! [`Change`]. Decisions based on them are made in `routing`.
//!
//! Pure: no file access, clock or randomness. Documents are passed in as text, and time as [`primitives::clock::Wall`].

pub mod block;
mod breakout;
pub mod change;
pub mod column;
pub mod country;
mod cow_map;
pub mod dialled;
mod digest;
pub mod digits;
pub mod document;
mod dormant;
pub mod error;
mod export;
pub mod holiday;
pub mod hours;
pub mod import_options;
mod json_path;
mod keyword;
pub mod notation;
pub mod phone;
mod porting;
mod products;
pub mod profiles;
pub mod qualifier;
mod resellers;
pub mod resource;
pub mod revision;
mod routing_number;
pub mod row;
mod rows;
pub mod sorted_array;
mod spelling;
pub mod tables;
pub mod time;
mod validate;
mod version_gate;

pub use breakout::DestinationName;
pub use change::{Change, RowDiff};
pub use column::CustomerRight;
pub use country::Country;
pub use cow_map::CowMap;
pub use digits::{E164, Prefix};
pub use document::{ApplyScope, Document};
pub use error::{Error, SourceLine};
pub use notation::PeerNumberNotation;
pub use qualifier::{CallRatingClass, Jurisdiction, RateConditions, RateQualifier};
pub use routing_number::{ParsePortingPrefixError, ParseRoutingNumberError, PortingPrefix, RoutingNumber};
pub use row::{Kind, Row, RowKey};
pub use rows::*;
pub use tables::{DidSearchFilter, Tables};
pub use version_gate::VersionGate;

/// The digest realm of trunks, and of SIP users whose names have no domain.
pub const DEFAULT_REALM: &str = "tandem";
