//! The text of a join token, and the HTTPS client that trusts only the node which issued it.

use crate::Error;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use net::certificates::trust::CaCertificates;
use std::time::Duration;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// Identifies the format, also to secret scanners.
const TOKEN_PREFIX: &str = "tandem_join1_";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// What a new host needs to find, verify and enter a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The name of the node that issued it.
    pub node: String,
    /// The host and port of that node's API.
    pub address: String,
    /// Authorises the host. The cluster stores its hash and expiry.
    pub secret: String,
    /// The CA's certificate as DER. A fingerprint would be shorter, but would need an unverified connection first.
    pub ca: Vec<u8>,
}

impl JoinToken {
    /// The token as one word.
    #[must_use]
    pub fn encode(&self) -> String {
        let fields = [self.node.as_bytes(), self.address.as_bytes(), self.secret.as_bytes(), &self.ca];
        format!("{TOKEN_PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(fields.join(&b' ')))
    }

    /// Reads a token, ignoring the line breaks that a terminal or mail program has added.
    ///
    /// # Errors
    /// The text is not a token, or is cut off.
    pub fn decode(text: &str) -> Result<Self, Error> {
        Self::parse(&text.split_whitespace().collect::<String>()).ok_or(Error::Token)
    }

    fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text.strip_prefix(TOKEN_PREFIX)?).ok()?;
        let mut fields = bytes.splitn(4, |byte| *byte == b' ');
        let mut word = || String::from_utf8(fields.next()?.to_vec()).ok();
        let (node, address, secret) = (word()?, word()?, word()?);
        let ca = fields.next()?;
        let (rest, _) = x509_parser::parse_x509_certificate(ca).ok()?;
        (rest.is_empty() && mesh::certs::is_valid_name(&node)).then(|| Self { node, address, secret, ca: ca.to_vec() })
    }

    /// A client for the issuing node, and the base of its URLs. It asks for the node's cluster certificate by name, so
    /// it works behind NAT and when the API has a certificate from another CA.
    ///
    /// # Errors
    /// The token's address is malformed.
    pub fn client(&self) -> Result<(ureq::Agent, String), Error> {
        let pem =
            format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(&self.ca));
        let ca = CaCertificates::from_pem(pem.as_bytes()).map_err(|_| Error::Token)?;
        let base = format!("https://{}", mesh::certs::dns_name(&self.node));
        let address = FixedAddressResolver(format!("https://{}", self.address).parse().map_err(|_| Error::Token)?);
        let config = net::http::config(REQUEST_TIMEOUT);
        Ok((net::http::client_with_resolver(config, Some(&ca), address), base))
    }
}

/// Sends every request to one host and port.
#[derive(Debug)]
struct FixedAddressResolver(Uri);

impl Resolver for FixedAddressResolver {
    fn resolve(&self, _: &Uri, config: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        DefaultResolver::default().resolve(&self.0, config, timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_token_is_read_and_any_truncated_one_is_refused() {
        let ca = crate::SigningCa::generate().unwrap().certificate;
        let token = JoinToken { node: "fra-1".into(), address: "[2001:db8::1]:8060".into(), secret: "s".into(), ca };
        let text = token.encode();
        assert!(JoinToken::decode(&format!(" {}\r\n{}\n", &text[..80], &text[80..])).unwrap() == token);
        assert!((0..text.len()).all(|length| JoinToken::decode(&text[..length]).is_err()));
    }
}
