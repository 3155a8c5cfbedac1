//! The extension block of a call checkpoint ([`crate::tail`]).

/// Checkpoint fields added since the positional layout was frozen.
///
/// A tag is never reused. Each field's default must describe a call from a release that does not write the field.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Extension {}
