//! What a CDR and a checkpoint keep of a call's STIR/SHAKEN signature.

/// The claims of a call's SHAKEN PASSporT (RFC 8588), and the result of its verification. Unknown values are empty.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StirRecord {
    /// `A`, `B` or `C`.
    #[prost(string, tag = "1")]
    pub attestation: String,
    /// The signer's identifier for tracebacks.
    #[prost(string, tag = "2")]
    pub origid: String,
    /// The URL of the signer's certificate.
    #[prost(string, tag = "3")]
    pub x5u: String,
    /// The result of verifying the incoming call (3GPP TS 24.229 §7.2A.20).
    #[prost(string, tag = "4")]
    pub verstat: String,
}
