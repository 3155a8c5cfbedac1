//! Checks the signatures of certificates and lists. CAs use more algorithms than the ES256 of a PASSporT.

use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use ring::signature::{self as algorithms, UnparsedPublicKey, VerificationAlgorithm};
use x509_parser::asn1_rs::BitString;
use x509_parser::prelude::{AlgorithmIdentifier, SubjectPublicKeyInfo};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyType {
    P256,
    P384,
    P521,
    Rsa,
    Ed25519,
    Unsupported,
}

#[derive(Debug)]
pub(crate) struct PublicKey {
    pub(crate) kind: KeyType,
    pub(crate) bytes: Box<[u8]>,
}

#[derive(Clone, Copy, Debug)]
enum HashAlgorithm {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Clone, Copy, Debug)]
enum Algorithm {
    Es256,
    Ecdsa(HashAlgorithm),
    Rsa(HashAlgorithm),
    RsaPss,
    Ed25519,
    Unsupported,
}

/// A message with its signature.
#[derive(Debug)]
pub(crate) struct SignedMessage {
    pub(crate) message: Box<[u8]>,
    algorithm: Algorithm,
    signature: Box<[u8]>,
}

impl PublicKey {
    /// Reads a key (RFC 5480, RFC 4055, RFC 8410).
    pub(crate) fn new(info: &SubjectPublicKeyInfo<'_>) -> Self {
        let curve = info.algorithm.parameters.as_ref().and_then(|curve| Some(curve.as_oid().ok()?.to_id_string()));
        let kind = match (&*info.algorithm.algorithm.to_id_string(), curve.as_deref()) {
            ("1.2.840.10045.2.1", Some("1.2.840.10045.3.1.7")) => KeyType::P256,
            ("1.2.840.10045.2.1", Some("1.3.132.0.34")) => KeyType::P384,
            ("1.2.840.10045.2.1", Some("1.3.132.0.35")) => KeyType::P521,
            ("1.2.840.113549.1.1.1", _) => KeyType::Rsa,
            ("1.3.101.112", _) => KeyType::Ed25519,
            _ => KeyType::Unsupported,
        };
        Self { kind, bytes: info.subject_public_key.data[..].into() }
    }
}

impl HashAlgorithm {
    fn of(self, message: &[u8]) -> digest::Digest {
        let algorithm = match self {
            Self::Sha256 => &SHA256,
            Self::Sha384 => &SHA384,
            Self::Sha512 => &SHA512,
        };
        digest::digest(algorithm, message)
    }
}

impl SignedMessage {
    /// A certificate or CRL. `algorithm` is the one inside `message`, which the signature covers. Its parameters are
    /// ignored, because an approved CA writes a NULL where RFC 5758 §3.2 allows none.
    pub(crate) fn x509(message: &[u8], algorithm: &AlgorithmIdentifier<'_>, signature: &BitString<'_>) -> Self {
        let algorithm = match &*algorithm.algorithm.to_id_string() {
            "1.2.840.10045.4.3.2" => Algorithm::Ecdsa(HashAlgorithm::Sha256),
            "1.2.840.10045.4.3.3" => Algorithm::Ecdsa(HashAlgorithm::Sha384),
            "1.2.840.10045.4.3.4" => Algorithm::Ecdsa(HashAlgorithm::Sha512),
            "1.2.840.113549.1.1.10" => Algorithm::RsaPss,
            "1.2.840.113549.1.1.11" => Algorithm::Rsa(HashAlgorithm::Sha256),
            "1.2.840.113549.1.1.12" => Algorithm::Rsa(HashAlgorithm::Sha384),
            "1.2.840.113549.1.1.13" => Algorithm::Rsa(HashAlgorithm::Sha512),
            "1.3.101.112" => Algorithm::Ed25519,
            _ => Algorithm::Unsupported,
        };
        Self { message: message.into(), algorithm, signature: signature.data[..].into() }
    }

    /// A JSON Web Signature (RFC 7515), whatever algorithm its header claims.
    pub(crate) fn es256(message: &str, signature: Vec<u8>) -> Self {
        Self { message: message.as_bytes().into(), algorithm: Algorithm::Es256, signature: signature.into() }
    }

    pub(crate) fn is_by(&self, key: &PublicKey) -> bool {
        let with = |algorithm: &'static dyn VerificationAlgorithm| {
            UnparsedPublicKey::new(algorithm, &key.bytes).verify(&self.message, &self.signature).is_ok()
        };
        // `ring` is faster, but has neither P-521 nor ECDSA with SHA-512.
        macro_rules! on_curve {
            ($curve:ident, $hash:expr) => {
                $curve::ecdsa::Signature::from_der(&self.signature).is_ok_and(|signature| {
                    $curve::ecdsa::VerifyingKey::from_sec1_bytes(&key.bytes)
                        .is_ok_and(|key| key.verify_prehash($hash.of(&self.message).as_ref(), &signature).is_ok())
                })
            };
        }
        match (key.kind, self.algorithm) {
            (KeyType::P256, Algorithm::Es256) => with(&algorithms::ECDSA_P256_SHA256_FIXED),
            (KeyType::P256, Algorithm::Ecdsa(HashAlgorithm::Sha256)) => with(&algorithms::ECDSA_P256_SHA256_ASN1),
            (KeyType::P256, Algorithm::Ecdsa(HashAlgorithm::Sha384)) => with(&algorithms::ECDSA_P256_SHA384_ASN1),
            (KeyType::P256, Algorithm::Ecdsa(hash)) => on_curve!(p256, hash),
            (KeyType::P384, Algorithm::Ecdsa(HashAlgorithm::Sha256)) => with(&algorithms::ECDSA_P384_SHA256_ASN1),
            (KeyType::P384, Algorithm::Ecdsa(HashAlgorithm::Sha384)) => with(&algorithms::ECDSA_P384_SHA384_ASN1),
            (KeyType::P384, Algorithm::Ecdsa(hash)) => on_curve!(p384, hash),
            (KeyType::P521, Algorithm::Ecdsa(hash)) => on_curve!(p521, hash),
            (KeyType::Rsa, Algorithm::Rsa(HashAlgorithm::Sha256)) => with(&algorithms::RSA_PKCS1_2048_8192_SHA256),
            (KeyType::Rsa, Algorithm::Rsa(HashAlgorithm::Sha384)) => with(&algorithms::RSA_PKCS1_2048_8192_SHA384),
            (KeyType::Rsa, Algorithm::Rsa(HashAlgorithm::Sha512)) => with(&algorithms::RSA_PKCS1_2048_8192_SHA512),
            (KeyType::Rsa, Algorithm::RsaPss) => {
                with(&algorithms::RSA_PSS_2048_8192_SHA256)
                    || with(&algorithms::RSA_PSS_2048_8192_SHA384)
                    || with(&algorithms::RSA_PSS_2048_8192_SHA512)
            }
            (KeyType::Ed25519, Algorithm::Ed25519) => with(&algorithms::ED25519),
            _ => false,
        }
    }
}
