//! The ciphers for one direction and their per-packet IVs: AES counter mode with HMAC-SHA1 (RFC 3711 §4), or AES-GCM
//! (RFC 7714).

use crate::{Keys, Suite};
use aes::{Aes128Enc, Aes256Enc};
use ctr::CtrCore;
use ctr::cipher::{Array, BlockCipherEncrypt, BlockSizeUser, InnerIvInit, KeyInit, StreamCipherCore, consts::U16};
use ctr::flavors::Ctr128BE;
use hmac::{Hmac, Mac};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use sha1::Sha1;

/// Key derivation labels (RFC 3711 §4.3.1). The RTCP labels are the RTP ones plus three.
const RTP_LABEL_BASE: u8 = 0;
const RTCP_LABEL_BASE: u8 = 3;
const ENCRYPTION_LABEL: u8 = 0;
const AUTHENTICATION_LABEL: u8 = 1;
const SALT_LABEL: u8 = 2;

/// The GCM tag length.
pub(crate) const GCM_TAG_BYTES: usize = 16;

/// A packet's SSRC and index. Two different packets must never share these under one key, or both could be decrypted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PacketId {
    pub(crate) ssrc: u32,
    /// The packet index: 48 bits for RTP, 31 for RTCP.
    pub(crate) index: u64,
}

impl PacketId {
    fn number(self) -> u128 {
        u128::from(self.ssrc) << 48 | u128::from(self.index)
    }
}

/// Initialised session keys for RTP or RTCP.
#[allow(clippy::large_enum_variant, reason = "both are large, and a direction has two")]
pub(crate) enum Cipher {
    /// Counter mode with a separate authentication tag.
    Counter(CounterModeCipher),
    /// Authenticated encryption.
    Gcm(GcmCipher),
}

impl Cipher {
    /// The ciphers of RTP and of RTCP.
    pub(crate) fn both(keys: &Keys) -> [Self; 2] {
        [RTP_LABEL_BASE, RTCP_LABEL_BASE].map(|purpose| {
            let master = MasterKey::new(keys, purpose);
            match keys.suite() {
                Suite::AesCm128HmacSha1_80 => Self::Counter(CounterModeCipher::new(&master, 10)),
                // The short tag is for RTP alone (RFC 4568 §6.2.2).
                Suite::AesCm128HmacSha1_32 => {
                    Self::Counter(CounterModeCipher::new(&master, if purpose == RTP_LABEL_BASE { 4 } else { 10 }))
                }
                Suite::AeadAes128Gcm | Suite::AeadAes256Gcm => Self::Gcm(GcmCipher::new(&master)),
            }
        })
    }

    /// The tag length in bytes.
    pub(crate) const fn tag(&self) -> usize {
        match self {
            Self::Counter(counter) => counter.tag,
            Self::Gcm(_) => GCM_TAG_BYTES,
        }
    }
}

/// A master key, from which the others are derived.
struct MasterKey<'k> {
    key: &'k [u8],
    /// The 112-bit master salt; a shorter one is padded at the end (RFC 7714 §11).
    salt: u128,
    purpose: u8,
}

impl<'k> MasterKey<'k> {
    fn new(keys: &'k Keys, purpose: u8) -> Self {
        let (key, salt) = keys.key_and_salt();
        Self { key, salt: number(salt) << (8 * (14 - salt.len())), purpose }
    }

    /// Derives the session key for a label (RFC 3711 §4.3.3, with a key derivation rate of zero).
    fn derive<const N: usize>(&self, label: u8) -> [u8; N] {
        let (mut derived, start) = ([0; N], (self.salt ^ u128::from(self.purpose + label) << 48) << 16);
        match self.key.first_chunk::<32>() {
            Some(key) => apply(&Aes256Enc::new(key.into()), start, &mut derived),
            None => apply(
                &Aes128Enc::new_from_slice(self.key).expect("a suite has keys of 16 or 32 bytes"),
                start,
                &mut derived,
            ),
        }
        derived
    }
}

/// XORs `data` with the key stream from block `start`.
fn apply<C: BlockCipherEncrypt + BlockSizeUser<BlockSize = U16>>(cipher: &C, start: u128, data: &mut [u8]) {
    let start = Array::from(start.to_be_bytes());
    CtrCore::<&C, Ctr128BE>::inner_iv_init(cipher, &start).apply_keystream_partial(data.into());
}

fn number(bytes: &[u8]) -> u128 {
    bytes.iter().fold(0, |number, byte| number << 8 | u128::from(*byte))
}

pub(crate) struct CounterModeCipher {
    key: Aes128Enc,
    /// The 112-bit session salt.
    salt: u128,
    /// A keyed HMAC state, cloned for each packet.
    mac: Hmac<Sha1>,
    tag: usize,
}

impl CounterModeCipher {
    fn new(master: &MasterKey<'_>, tag: usize) -> Self {
        let mac = <Hmac<Sha1> as Mac>::new_from_slice(&master.derive::<20>(AUTHENTICATION_LABEL));
        Self {
            key: Aes128Enc::new(&master.derive::<16>(ENCRYPTION_LABEL).into()),
            salt: number(&master.derive::<14>(SALT_LABEL)),
            mac: mac.expect("HMAC takes keys of any length"),
            tag,
        }
    }

    /// Encrypts or decrypts `data`.
    pub(crate) fn turn(&self, place: PacketId, data: &mut [u8]) {
        apply(&self.key, (self.salt ^ place.number()) << 16, data);
    }

    /// Computes the tag over a packet and additional authenticated data (the rollover counter for RTP).
    pub(crate) fn sign(&self, packet: &[u8], beside: &[u8], tag: &mut [u8]) {
        let whole = self.mac.clone().chain_update(packet).chain_update(beside).finalize().into_bytes();
        tag.copy_from_slice(&whole[..tag.len()]);
    }

    /// Verifies a tag in constant time.
    pub(crate) fn is_signed(&self, packet: &[u8], beside: &[u8], tag: &[u8]) -> bool {
        self.mac.clone().chain_update(packet).chain_update(beside).verify_truncated_left(tag).is_ok()
    }
}

pub(crate) struct GcmCipher {
    key: LessSafeKey,
    /// The 96-bit session salt.
    salt: u128,
}

impl GcmCipher {
    fn new(master: &MasterKey<'_>) -> Self {
        let key = match master.key.len() {
            32 => UnboundKey::new(&AES_256_GCM, &master.derive::<32>(ENCRYPTION_LABEL)),
            _ => UnboundKey::new(&AES_128_GCM, &master.derive::<16>(ENCRYPTION_LABEL)),
        };
        let key = LessSafeKey::new(key.expect("the key is as long as its cipher wants it"));
        Self { key, salt: number(&master.derive::<12>(SALT_LABEL)) }
    }

    fn nonce(&self, place: PacketId) -> Nonce {
        let [_, _, _, _, nonce @ ..] = (self.salt ^ place.number()).to_be_bytes();
        Nonce::assume_unique_for_key(nonce)
    }

    /// Encrypts `data` and returns the tag over it and the unencrypted `readable` part.
    pub(crate) fn seal(&self, place: PacketId, readable: &[u8], data: &mut [u8]) -> Option<[u8; GCM_TAG_BYTES]> {
        let tag = self.key.seal_in_place_separate_tag(self.nonce(place), Aad::from(readable), data).ok()?;
        tag.as_ref().try_into().ok()
    }

    /// Decrypts `data`, which ends with its tag, and returns whether the tag is valid. On failure the data is
    /// destroyed.
    pub(crate) fn open(&self, place: PacketId, readable: &[u8], data: &mut [u8]) -> bool {
        self.key.open_in_place(self.nonce(place), Aad::from(readable), data).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex.chars().filter_map(|digit| digit.to_digit(16)?.try_into().ok()).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    #[test]
    fn the_key_stream_is_that_of_rfc_3711_b_2() {
        let key = Aes128Enc::new_from_slice(&bytes("2b7e151628aed2a6abf7158809cf4f3c")).expect("16 bytes");
        let mut stream = [0; 48];
        apply(&key, number(&bytes("f0f1f2f3f4f5f6f7f8f9fafbfcfd0000")), &mut stream);
        let wanted =
            "e03ead0935c95e80e166b16dd92b4eb4 d23513162b02d0f72a43a2fe4a5f97ab 41e95b3bb0a2e8dd477901e4fca894c0";
        assert_eq!(stream.to_vec(), bytes(wanted));
    }

    #[test]
    fn keys_are_derived_as_in_rfc_3711_b_3() {
        let material = bytes("e1f97a0d3e018be0d64fa32c06de4139 0ec675ad498afeebb6960b3aabe6");
        let keys = Keys::from_bytes(Suite::AesCm128HmacSha1_80, &material).expect("30 bytes");
        let master = MasterKey::new(&keys, RTP_LABEL_BASE);
        assert_eq!(master.derive::<16>(ENCRYPTION_LABEL).to_vec(), bytes("c61e7a93744f39ee10734afe3ff7a087"));
        assert_eq!(
            master.derive::<20>(AUTHENTICATION_LABEL).to_vec(),
            bytes("cebe321f6ff7716b6fd4ab49af256a156d38baa4")
        );
        assert_eq!(master.derive::<14>(SALT_LABEL).to_vec(), bytes("30cbbc08863d8c85d49db34a9ae1"));
    }

    /// The test vectors of RFC 7714 §16 and §17.
    #[test]
    fn gcm_encrypts_as_in_rfc_7714() {
        let key = |algorithm, length: u8| {
            let key = UnboundKey::new(algorithm, &(0..length).collect::<Vec<u8>>()).expect("as long as it must be");
            GcmCipher { key: LessSafeKey::new(key), salt: number(b"Quid pro quo") }
        };
        let rtp = PacketId { ssrc: 0x5501_a0b2, index: 0xf17b };
        let (header, text) = (bytes("8040f17b8041f8d35501a0b2"), b"Gallia est omnis divisa in partes tres");
        let rtcp = PacketId { ssrc: 0x4d61_7273, index: 0x5d4 };
        let beside = bytes("81c8000d4d617273 800005d4");
        let report = bytes("4e5450314e545032525450200000042a0000e9304c756e61deadbeefdeadbeefdeadbeefdeadbeefdeadbeef");
        for (gcm, sealed_rtp, sealed_rtcp) in [
            (
                key(&AES_128_GCM, 16),
                "f24de3a3fb34de6cacba861c9d7e4bcabe633bd50d294e6f42a5f47a51c7d19b36de3adf8833899d7f27beb16a9152cf765ee4390cce",
                "63e94885dcdab67ca727d7662f6b7e997ff5c0f76c06f32dc676a5f1730d6fda4ce09b4686303ded0bb9275bc84aa45896cf4d2fc5abf87245d9eade",
            ),
            (
                key(&AES_256_GCM, 32),
                "32b1de78a822fe12ef9f78fa332e33aab18012389a58e2f3b50b2a0276ffae0f1ba63799b87b7aa3db36dfffd6b0f9bb7878d7a76c13",
                "d50ae4d1f5ce5d304ba297e47d470c282c3ece5dbffe0a50a2eaa5c1110555be8415f658c61de0476f1b6fad1d1eb30c4446839f57ff6f6cb26ac3be",
            ),
        ] {
            for (place, beside, plain, wanted) in
                [(rtp, &header, text.to_vec(), sealed_rtp), (rtcp, &beside, report.clone(), sealed_rtcp)]
            {
                let mut data = plain.clone();
                let tag = gcm.seal(place, beside, &mut data).expect("short");
                data.extend_from_slice(&tag);
                assert_eq!(data, bytes(wanted));
                assert!(gcm.open(place, beside, &mut data));
                assert_eq!(data[..plain.len()], plain);
            }
        }
    }
}
