//! Our own `o=` line, which hides that of the other leg.

use super::address::write_ip;
use std::io::Write as _;
use std::net::IpAddr;

/// Our own `o=` line (RFC 8866 §5.2). It hides the origin of the other leg.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalSdpOrigin {
    /// The session ID, which is fixed for a leg.
    pub id: u64,
    /// Incremented for each SDP that differs from the last.
    pub version: u64,
    /// The relay's address.
    pub address: IpAddr,
}

impl LocalSdpOrigin {
    /// The user name in every description that we write.
    pub const USERNAME: &'static str = "tandem";

    /// Appends the whole line.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        // A write to a vector cannot fail.
        let _ = write!(out, "o={} {} {} ", Self::USERNAME, self.id, self.version);
        write_ip(out, self.address);
        out.extend_from_slice(b"\r\n");
    }
}
