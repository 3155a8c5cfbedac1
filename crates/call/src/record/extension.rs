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
    /// The row was restored from a replica after it had been written to a CSV file, so only the sinks still need it.
    #[prost(bool, tag = "130")]
    pub is_exported: bool,
}
