//! The extension block of a stored CDR ([`crate::tail`]).

use super::{DealTerms, Destination, StoredCharge};

/// The CDR fields added after the fixed field order of stored rows was frozen.
///
/// A tag is never reused. Each field's default must describe a CDR from a release that does not write the field.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Extension {
    /// [`rating::Deal::other_charges`]. Filled only while a row is encoded or decoded.
    #[prost(message, repeated, tag = "40")]
    pub other_charges: Vec<StoredCharge>,
    /// The called number and the direction.
    #[prost(message, optional, tag = "70")]
    pub destination: Option<Destination>,
    /// The later fields of the sell and buy tariffs. Filled only while a row is encoded or decoded.
    #[prost(message, optional, boxed, tag = "71")]
    pub terms: Option<Box<DealTerms>>,
    /// The name of the calling SIP user; empty for a trunk.
    #[prost(string, tag = "120")]
    pub ingress_user: String,
    /// The name of the called SIP user; empty for a trunk.
    #[prost(string, tag = "121")]
    pub egress_user: String,
    /// The row was restored from a replica after it had been written to a CSV file, so only sinks and events need it.
    #[prost(bool, tag = "130")]
    pub is_exported: bool,
    /// The results of lookups, and the details of an emergency call.
    #[prost(message, optional, boxed, tag = "210")]
    pub findings: Option<Box<super::Findings>>,
    /// The headers that trunk rules recorded.
    #[prost(message, repeated, tag = "190")]
    pub headers: Vec<RecordedHeader>,
    /// The destination name in the sell deck, for an unanswered attempt. An answered one has it in its tariff.
    #[prost(string, tag = "191")]
    pub unrated_sell_destination: String,
    /// The destination name in the buy deck, for an unanswered attempt.
    #[prost(string, tag = "192")]
    pub unrated_buy_destination: String,
    /// The STIR/SHAKEN signature and its verification.
    #[prost(message, optional, boxed, tag = "200")]
    pub stir: Option<Box<super::StirRecord>>,
    /// Tandem has recorded the call.
    #[prost(bool, tag = "228")]
    pub is_recorded: bool,
}

impl Extension {
    /// The sell and buy destination names of an unanswered attempt.
    #[must_use]
    pub fn unrated_destinations(&self) -> [&str; 2] {
        [&self.unrated_sell_destination, &self.unrated_buy_destination]
    }
}

/// A SIP header that a trunk's `record` rule copied for the CDR.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordedHeader {
    /// The attempt whose row gets the header; 0 for all rows of the call.
    #[prost(uint32, tag = "1")]
    pub attempt: u32,
    /// The header's name, in lowercase.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The header's value.
    #[prost(string, tag = "3")]
    pub value: String,
}
