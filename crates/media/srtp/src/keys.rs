//! The master key and salt of one direction, and their SDP encoding (RFC 4568 §6.1).

use crate::{Error, Suite};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Lenient about padding, which some peers omit.
static BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The longest MKI that we accept, in bytes. Longer ones are allowed but not used in practice.
pub(crate) const MAX_MKI_BYTES: usize = 8;

/// The SRTP keys for one direction.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "UnvalidatedKeys")]
pub struct Keys {
    suite: Suite,
    /// The master key, then the master salt.
    #[serde(with = "serde_bytes")]
    material: Vec<u8>,
    identifier: Option<Mki>,
}

/// The master key identifier (MKI), included in each packet if negotiated: a value and its length of at most
/// [`MAX_MKI_BYTES`] bytes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Mki {
    value: u64,
    length: u8,
}

/// Deserialised [`Keys`] before validation.
#[derive(Deserialize)]
struct UnvalidatedKeys {
    suite: Suite,
    #[serde(with = "serde_bytes")]
    material: Vec<u8>,
    identifier: Option<Mki>,
}

impl TryFrom<UnvalidatedKeys> for Keys {
    type Error = Error;

    fn try_from(stored: UnvalidatedKeys) -> Result<Self, Error> {
        let keys = Self::from_bytes(stored.suite, &stored.material)?;
        let identifier = stored.identifier.map(|id| Mki::new(id.value, usize::from(id.length))).transpose()?;
        Ok(Self { identifier, ..keys })
    }
}

impl Mki {
    fn new(value: u64, length: usize) -> Result<Self, Error> {
        let fits = (1..=MAX_MKI_BYTES).contains(&length) && (length == MAX_MKI_BYTES || value >> (8 * length) == 0);
        let length = u8::try_from(length).ok().filter(|_| fits).ok_or(Error::Parameters)?;
        Ok(Self { value, length })
    }
}

impl Keys {
    /// Creates keys from a master key followed by its salt: random bytes or DTLS-exported material.
    ///
    /// # Errors
    ///
    /// [`Error::Length`] unless the length is [`Suite::key_len`] plus [`Suite::salt_len`].
    pub fn from_bytes(suite: Suite, material: &[u8]) -> Result<Self, Error> {
        let (wanted, given) = (suite.key_len() + suite.salt_len(), material.len());
        if wanted != given {
            return Err(Error::Length { wanted, given });
        }
        Ok(Self { suite, material: material.to_vec(), identifier: None })
    }

    /// Parses the key parameters of `a=crypto`, such as `inline:…|2^20|1:4`. The lifetime is not enforced; that is left
    /// to the peer that set it.
    ///
    /// # Errors
    ///
    /// [`Error::Parameters`] if they are malformed, [`Error::Length`] if the key does not fit the suite.
    pub fn from_sdes(suite: Suite, parameters: &str) -> Result<Self, Error> {
        let (method, info) = parameters.trim().split_once(':').ok_or(Error::Parameters)?;
        // Multiple keys are separated by a semicolon, which is invalid in base64.
        if !method.eq_ignore_ascii_case("inline") {
            return Err(Error::Parameters);
        }
        let mut parts = info.split('|');
        let material = BASE64.decode(parts.next().unwrap_or_default().trim()).map_err(|_| Error::Parameters)?;
        let keys = Self::from_bytes(suite, &material)?;
        let mut identifier = None;
        for part in parts {
            match part.split_once(':') {
                Some((value, length)) => {
                    let value = value.trim().parse().map_err(|_| Error::Parameters)?;
                    let length = length.trim().parse().map_err(|_| Error::Parameters)?;
                    identifier = Some(Mki::new(value, length)?);
                }
                None if is_lifetime(part.trim()) => {}
                None => return Err(Error::Parameters),
            }
        }
        Ok(Self { identifier, ..keys })
    }

    /// The key parameters of `a=crypto`.
    #[must_use]
    pub fn to_sdes(&self) -> String {
        let mut parameters = format!("inline:{}", BASE64.encode(&self.material));
        if let Some(Mki { value, length }) = self.identifier {
            parameters.push_str(&format!("|{value}:{length}"));
        }
        parameters
    }

    /// The crypto suite.
    #[must_use]
    pub const fn suite(&self) -> Suite {
        self.suite
    }

    pub(crate) fn key_and_salt(&self) -> (&[u8], &[u8]) {
        self.material.split_at(self.suite.key_len())
    }

    /// The MKI as big-endian bytes, and how many trailing bytes of it go in each packet.
    pub(crate) fn identifier(&self) -> ([u8; MAX_MKI_BYTES], usize) {
        self.identifier.map_or(([0; MAX_MKI_BYTES], 0), |id| (id.value.to_be_bytes(), usize::from(id.length)))
    }
}

/// Never shows the key.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keys({}, ..)", self.suite)
    }
}

/// Whether text is a key lifetime: a packet count, written as `2^20` or in full.
fn is_lifetime(text: &str) -> bool {
    let digits = text.strip_prefix("2^").unwrap_or(text);
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SUITE: Suite = Suite::AesCm128HmacSha1_80;
    /// The example of RFC 4568 §4.1.
    const KEY: &str = "inline:WVNfX19zZW1jdGwgKCkgewkyMjA7fQp9CnVubGVz";

    #[test]
    fn key_parameters_are_read_as_others_write_them() {
        let plain = Keys::from_sdes(SUITE, KEY).expect("valid");
        assert_eq!(plain.to_sdes(), KEY);
        assert_eq!(plain.key_and_salt().0.len(), 16);
        for same in [format!("{KEY}|2^20"), format!("{KEY}|1048576"), KEY.replace("inline", "INLINE")] {
            assert_eq!(Keys::from_sdes(SUITE, &same).as_ref(), Ok(&plain), "{same}");
        }
        let named = Keys::from_sdes(SUITE, &format!("{KEY}|2^20|1:4")).expect("valid");
        assert_eq!((named.identifier(), named.to_sdes()), ((1_u64.to_be_bytes(), 4), format!("{KEY}|1:4")));
    }

    #[test]
    fn the_padding_of_base64_may_be_missing() {
        let keys = Keys::from_bytes(Suite::AeadAes256Gcm, &[7; 44]).expect("as long as it must be");
        let written = keys.to_sdes();
        assert!(written.ends_with('='));
        assert_eq!(Keys::from_sdes(Suite::AeadAes256Gcm, written.trim_end_matches('=')), Ok(keys));
    }

    #[test]
    fn invalid_key_is_rejected() {
        let long = Error::Length { wanted: 28, given: 30 };
        assert_eq!(Keys::from_sdes(Suite::AeadAes128Gcm, KEY), Err(long));
        for text in ["", "inline", "outline:AAAA", "inline:!", "KEY|never", "KEY|1:0", "KEY|256:1", "KEY|1:4;KEY|2:4"] {
            let parameters = text.replace("KEY", KEY);
            assert_eq!(Keys::from_sdes(SUITE, &parameters), Err(Error::Parameters), "{parameters}");
        }
    }

    #[test]
    fn keys_are_stored_and_never_shown() {
        let keys = Keys::from_sdes(SUITE, &format!("{KEY}|2:1")).expect("valid");
        let stored = postcard::to_allocvec(&keys).expect("written");
        assert_eq!(postcard::from_bytes::<Keys>(&stored).expect("read"), keys);
        assert_eq!(format!("{keys:?}"), "Keys(AES_CM_128_HMAC_SHA1_80, ..)");
        let short = postcard::to_allocvec(&(SUITE, serde_bytes::Bytes::new(&[1; 3]), None::<Mki>)).expect("written");
        assert!(postcard::from_bytes::<Keys>(&short).is_err(), "a damaged one is an error, and no panic later");
    }

    proptest! {
        #[test]
        fn any_parameters_are_read_or_refused(text in "inline:[A-Za-z0-9+/=|:^ ]{0,60}") {
            let _ = Keys::from_sdes(SUITE, &text);
        }
    }
}
