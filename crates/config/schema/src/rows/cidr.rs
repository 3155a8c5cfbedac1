//! Blocks of IP addresses.

use crate::column::syntax::ValueSyntax;
use crate::column::value::parsed;
use crate::digits::serde_by_text;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// A CIDR block: `192.0.2.0/24`, `2001:db8::/32`, or a single address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cidr {
    network: IpAddr,
    length: u8,
}

/// An error parsing a CIDR block.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseCidrError {
    /// Invalid address, or invalid prefix length for its family.
    #[error("write an IP address alone, such as 192.0.2.11, or a block of them: 192.0.2.0/24")]
    Form,
    /// Host bits are set.
    #[error("the address has bits set beyond its prefix length; the block is {0}")]
    Bits(Cidr),
}

impl Cidr {
    /// The block with prefix length `length` that contains `address`; `None` if the length is too large for the address
    /// family.
    #[must_use]
    pub fn holding(address: IpAddr, length: u8) -> Option<Self> {
        let network = match address {
            IpAddr::V4(v4) if length <= 32 => {
                let mask = u32::MAX.checked_shl(32 - u32::from(length)).unwrap_or(0);
                IpAddr::V4(Ipv4Addr::from(u32::from(v4) & mask))
            }
            IpAddr::V6(v6) if length <= 128 => {
                let mask = u128::MAX.checked_shl(128 - u32::from(length)).unwrap_or(0);
                IpAddr::V6(Ipv6Addr::from(u128::from(v6) & mask))
            }
            IpAddr::V4(_) | IpAddr::V6(_) => return None,
        };
        Some(Self { network, length })
    }

    /// The network address.
    #[must_use]
    pub const fn network(&self) -> IpAddr {
        self.network
    }

    /// The prefix length.
    #[must_use]
    pub const fn length(&self) -> u8 {
        self.length
    }

    /// Whether the block contains `address`.
    #[must_use]
    pub fn holds(&self, address: IpAddr) -> bool {
        address.is_ipv4() == self.network.is_ipv4() && Self::holding(address, self.length) == Some(*self)
    }

    /// Whether the blocks have an address in common.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.holds(other.network) || other.holds(self.network)
    }
}

impl FromStr for Cidr {
    type Err = ParseCidrError;

    fn from_str(text: &str) -> Result<Self, ParseCidrError> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length.parse::<u8>().map_err(|_| ParseCidrError::Form)?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().map_err(|_| ParseCidrError::Form)?;
        let whole = if address.is_ipv4() { 32 } else { 128 };
        let block = Self::holding(address, length.unwrap_or(whole)).ok_or(ParseCidrError::Form)?;
        if block.network == address { Ok(block) } else { Err(ParseCidrError::Bits(block)) }
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.network, self.length)
    }
}

impl fmt::Debug for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

serde_by_text!(Cidr, "a block of addresses");

pub(super) const CIDR_LIST_SYNTAX: ValueSyntax<Cidr> =
    ValueSyntax::text("IP addresses or CIDR blocks", parsed).format("cidr");
