//! The test for a SIP application layer gateway (ALG): an INVITE that is rejected with the checksums of its parts.
//!
//! An ALG undoes its changes in a response, so a copy of the request would not show them. Many ignore OPTIONS.

use crate::message::Message;
use crate::name::Name;
use primitives::secret::DigestAlgorithm;

/// The user of the test's Request-URI.
pub const ALG_TEST_URI_USER: &str = "tandem-alg-test";
/// The response header with the [`checksums`].
pub const ALG_TEST_CHECKSUM_HEADER: &str = "Tandem-Checksums";
/// The names of the parts, in the order of their checksums.
const ALG_TEST_CHECKSUM_PARTS: [&str; 5] = ["Via", "From", "Call-ID", "Contact", "SDP"];

/// Whether a request is the test.
#[must_use]
#[inline]
pub fn is_test(request: &[u8]) -> bool {
    let rest = request.strip_prefix(b"INVITE sip:").and_then(|rest| rest.strip_prefix(ALG_TEST_URI_USER.as_bytes()));
    rest.is_some_and(|rest| rest.starts_with(b"@"))
}

/// The checksums of the parts that hold the sender's address.
#[must_use]
pub fn checksums(request: &Message) -> String {
    let sum = |bytes: &[u8]| DigestAlgorithm::Md5.hex(bytes)[..8].to_owned();
    let header = |name| sum(request.lines(name).collect::<String>().as_bytes());
    format!("{} {}", [Name::Via, Name::From, Name::CallId, Name::Contact].map(header).join(" "), sum(&request.body()))
}

/// The parts of `request` that were changed on its way; `None` if the response does not say.
#[must_use]
pub fn changed(request: &Message, response: &Message) -> Option<Vec<&'static str>> {
    let (sent, mut received) = (checksums(request), response.get_other(ALG_TEST_CHECKSUM_HEADER)?.split(' '));
    let parts = ALG_TEST_CHECKSUM_PARTS.into_iter().zip(sent.split(' '));
    Some(parts.filter(|(_, sum)| received.next() != Some(*sum)).map(|(part, _)| part).collect())
}
