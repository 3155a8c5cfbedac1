//! The extension block of a call checkpoint ([`crate::tail`]).

/// Checkpoint fields added since the positional layout was frozen.
///
/// A tag is never reused. Each field's default must describe a call from a release that does not write the field.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Extension {
    /// Payers of the forwarded and redirected attempts of an unanswered call.
    #[prost(message, repeated, tag = "25")]
    pub(crate) attempt_payers: Vec<AttemptPayer>,
}

/// The [`routing::BillTo`] of one attempt.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AttemptPayer {
    /// Position among the current attempt and the remaining ones.
    #[prost(uint32, tag = "1")]
    pub(crate) index: u32,
    #[prost(string, tag = "2")]
    pub(crate) account: String,
    #[prost(string, tag = "3")]
    pub(crate) number: String,
}
