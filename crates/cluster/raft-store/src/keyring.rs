//! The keys that encrypt a node's secrets at rest: AES-256-GCM with a random nonce per value.
//!
//! An encrypted value is [`ENCRYPTED_VALUE_MAGIC`], the key's ID, the nonce, the ciphertext and the tag.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::sync::Arc;

/// The start of an encrypted value. JSON, Raft entries and import chunks never begin with these bytes.
const ENCRYPTED_VALUE_MAGIC: &[u8; 8] = b"\xffaesgcm1";
/// The line of a key file that switches encryption off while the keys below it still decrypt.
const KEY_FILE_NO_ENCRYPTION_LINE: &str = "none";

/// Names a key in messages and in stored values, without revealing it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EncryptionKeyId([u8; 4]);

impl fmt::Display for EncryptionKeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u32::from_be_bytes(self.0))
    }
}

struct EncryptionKey {
    id: EncryptionKeyId,
    cipher: LessSafeKey,
}

impl EncryptionKey {
    /// Parses 32 bytes in Base64.
    fn parse(text: &str) -> Option<Self> {
        let cipher = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &BASE64_STANDARD.decode(text).ok()?).ok()?);
        Some(Self { id: EncryptionKeyId(*Sha256::digest(text).first_chunk()?), cipher })
    }
}

/// Why a value cannot be decrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum DecryptError {
    #[error(
        "it is encrypted with key {0}; add that key to the file that `[node] key_file` names, and restart the node"
    )]
    UnknownKey(EncryptionKeyId),
    #[error("an encrypted value was altered")]
    Altered,
}

/// The keys of a key file. The first one encrypts, and all of them decrypt. The default has no keys.
#[derive(Clone, Default)]
pub struct Keyring {
    keys: Vec<Arc<EncryptionKey>>,
    encrypts: bool,
}

/// Shows only the ID of the key that encrypts.
impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({:?})", self.current())
    }
}

impl Keyring {
    pub(crate) const EMPTY: Self = Self { keys: Vec::new(), encrypts: false };

    /// Parses a key file: one key of 32 bytes in Base64 per line, and comments that begin with `#`. A first line of
    /// `none` switches encryption off.
    ///
    /// # Errors
    /// Returns what is wrong, without quoting the file.
    pub fn parse(text: &str) -> Result<Self, String> {
        const KEY_GENERATION_HINT: &str = "generate one with `openssl rand -base64 32`";
        let lines = (1..).zip(text.lines().map(str::trim));
        let mut lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).peekable();
        if lines.peek().is_none() {
            return Err(format!("has no key; {KEY_GENERATION_HINT}"));
        }
        let encrypts = lines.next_if(|(_, line)| *line == KEY_FILE_NO_ENCRYPTION_LINE).is_none();
        let key = |(number, line): (u32, &str)| {
            EncryptionKey::parse(line)
                .map(Arc::new)
                .ok_or_else(|| format!("has no key of 32 bytes in Base64 on line {number}; {KEY_GENERATION_HINT}"))
        };
        Ok(Self { keys: lines.map(key).collect::<Result<_, _>>()?, encrypts })
    }

    /// The ID of the key that encrypts; `None` if encryption is off.
    pub(crate) fn current(&self) -> Option<EncryptionKeyId> {
        self.keys.first().filter(|_| self.encrypts).map(|key| key.id)
    }

    /// Identifies the key that encrypts without revealing it; `None` if encryption is off.
    #[must_use]
    pub fn fingerprint(&self) -> Option<String> {
        self.current().map(|id| id.to_string())
    }

    /// Encrypts a value, unless encryption is off. Decrypting needs the same `context`.
    pub(crate) fn encrypt(&self, context: &[u8], mut value: Vec<u8>) -> Vec<u8> {
        let Some(key) = self.keys.first().filter(|_| self.encrypts) else { return value };
        let nonce: [u8; NONCE_LEN] = rand::random();
        let tag =
            key.cipher.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(context), &mut value);
        let tag = tag.expect("a value is far below the 64 GB that AES-GCM allows");
        [&ENCRYPTED_VALUE_MAGIC[..], &key.id.0, &nonce, &value, tag.as_ref()].concat()
    }

    /// Decrypts a value; `None` if it is not encrypted.
    pub(crate) fn decrypt(&self, context: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, DecryptError> {
        let Some(rest) = value.strip_prefix(ENCRYPTED_VALUE_MAGIC) else { return Ok(None) };
        let (id, rest) = rest.split_first_chunk().ok_or(DecryptError::Altered)?;
        let (nonce, rest) = rest.split_first_chunk().ok_or(DecryptError::Altered)?;
        let key = self.keys.iter().find(|key| key.id.0 == *id).ok_or(DecryptError::UnknownKey(EncryptionKeyId(*id)))?;
        let mut plain = rest.to_vec();
        let opened = key.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), &mut plain);
        let length = opened.map_err(|_| DecryptError::Altered)?.len();
        plain.truncate(length);
        Ok(Some(plain))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The keyring whose keys consist of these letters.
    pub(crate) fn keyring(letters: &str) -> Keyring {
        let line = |letter: u8| BASE64_STANDARD.encode([letter; 32]) + "\n";
        Keyring::parse(&letters.bytes().map(line).collect::<String>()).expect("keys")
    }

    #[test]
    fn a_value_decrypts_only_with_its_key_and_context_and_unaltered() {
        let mut value = keyring("a").encrypt(b"row", b"secret".to_vec());
        assert_ne!(value, keyring("a").encrypt(b"row", b"secret".to_vec()), "the nonce is random");
        assert_eq!(keyring("ba").decrypt(b"row", &value), Ok(Some(b"secret".to_vec())));
        assert!(matches!(keyring("b").decrypt(b"row", &value), Err(DecryptError::UnknownKey(_))));
        assert_eq!(keyring("a").decrypt(b"other", &value), Err(DecryptError::Altered));
        value[26] ^= 1;
        assert_eq!(keyring("a").decrypt(b"row", &value), Err(DecryptError::Altered));
    }

    #[test]
    fn a_wrong_key_file_is_refused_without_quoting_it() {
        assert!(Keyring::parse("# only a comment\n").expect_err("empty").contains("has no key"));
        let error = Keyring::parse("\nc2hvcnQ=\n").expect_err("too short");
        assert!(error.contains("line 2") && !error.contains("c2hvcnQ"), "{error}");
    }
}
