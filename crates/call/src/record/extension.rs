//! The extension block of a stored CDR ([`crate::tail`]).

/// CDR fields added since the positional layout was frozen.
///
/// A tag is never reused. Each field's default must describe a CDR from a release that does not write the field.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Extension {}
