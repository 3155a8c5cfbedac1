//! The value of the `dscp` keys.

use serde::Deserialize;

/// A DiffServ code point (RFC 2474 §3) with its default.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "i64")]
pub(crate) struct Dscp<const DEFAULT: u8>(pub u8);

impl<const DEFAULT: u8> Default for Dscp<DEFAULT> {
    fn default() -> Self {
        Self(DEFAULT)
    }
}

impl<const DEFAULT: u8> TryFrom<i64> for Dscp<DEFAULT> {
    type Error = String;

    fn try_from(value: i64) -> Result<Self, String> {
        let dscp = u8::try_from(value).ok().filter(|dscp| *dscp < 64).map(Self);
        dscp.ok_or_else(|| {
            format!("{value} is not a DSCP; write 0 to 63, such as 46 for EF (the TOS byte divided by 4)")
        })
    }
}
