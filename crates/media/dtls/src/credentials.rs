//! The ICE user name fragment and password (RFC 8445 §5.3).

use serde::{Deserialize, Serialize};
use std::fmt;

/// Our `a=ice-ufrag` and `a=ice-pwd`, which a peer's checks must use.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IceCredentials {
    /// `a=ice-ufrag`.
    pub ufrag: String,
    /// `a=ice-pwd`.
    pub password: String,
}

impl IceCredentials {
    /// Builds credentials from random bytes: 48 bits for the ufrag and 144 for the password (the RFC requires 24 and
    /// 128).
    #[must_use]
    pub fn from_random(random: [u8; 24]) -> Self {
        let (ufrag, password) = random.split_at(6);
        Self { ufrag: letters(ufrag), password: letters(password) }
    }
}

impl fmt::Debug for IceCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("ufrag", &self.ufrag).finish_non_exhaustive()
    }
}

/// Encodes three bytes as four characters of the `ice-char` alphabet (RFC 8839 §5.4).
fn letters(bytes: &[u8]) -> String {
    const ICE_CHARS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let of_three = |three: &[u8]| {
        let bits = three.iter().fold(0_usize, |bits, byte| bits << 8 | usize::from(*byte));
        [18, 12, 6, 0].map(|shift| char::from(ICE_CHARS[bits >> shift & 63]))
    };
    bytes.chunks_exact(3).flat_map(of_three).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bytes_become_characters_that_ice_allows() {
        let made = IceCredentials::from_random(std::array::from_fn(|index| u8::try_from(index * 11).expect("small")));
        assert_eq!((made.ufrag.len(), made.password.len()), (8, 24));
        assert_eq!(made.ufrag, "AAsWISw3");
        assert_ne!(made, IceCredentials::from_random([7; 24]));
    }

    #[test]
    fn the_password_is_not_shown() {
        let shown = format!("{:?}", IceCredentials { ufrag: "user".to_owned(), password: "hidden".to_owned() });
        assert!(shown.contains("user") && !shown.contains("hidden"), "{shown}");
    }
}
