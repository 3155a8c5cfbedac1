//! States a received ISUP message as SIP headers.

use crate::initial::{REDIRECTING_REASONS, is_withheld};
use crate::message::{Message, MessageType, code};
use crate::number;
use sip::Name;

/// The host in added addresses. Topology hiding replaces it, like that of any received address.
const PLACEHOLDER_HOST: &str = "isup";

/// The headers to add to `carrier` for what only its ISUP `message` says. Existing headers take precedence, except that
/// a restriction in either applies. National numbers are read only with the calling code of the sender's `country`.
#[must_use]
pub fn headers(message: &Message, carrier: &sip::Message, country: Option<&str>) -> Vec<(Name, String)> {
    let lacks = |names: &[Name]| !names.iter().any(|name| carrier.has(*name));
    let mut out = Vec::new();
    let is_iam = message.kind() == MessageType::Iam;
    let party = message.get(if is_iam { code::CALLING_PARTY_NUMBER } else { code::CONNECTED_NUMBER });
    if let Some(number) = party.and_then(|value| number::international(value, country))
        && lacks(&[Name::PAssertedIdentity, Name::PPreferredIdentity, Name::RemotePartyId])
    {
        out.push((Name::PAssertedIdentity, format!("<sip:{number}@{PLACEHOLDER_HOST};user=phone>")));
    }
    if (party.is_some_and(number::is_restricted) || is_withheld(message)) && !carrier.lists(Name::Privacy, "id") {
        out.push((Name::Privacy, "id".to_owned()));
    }
    if is_iam && lacks(&[Name::Diversion, Name::HistoryInfo]) {
        out.extend(diversions(message, country).map(|value| (Name::Diversion, value)));
    }
    if let Some(cause) = message.cause().filter(|_| carrier.q850().is_none()) {
        out.push((Name::Reason, format!("Q.850;cause={cause}")));
    }
    out
}

/// The Diversion values (RFC 5806) for the last and the first party that forwarded the call.
fn diversions(iam: &Message, country: Option<&str>) -> impl Iterator<Item = String> {
    let information = iam.get(code::REDIRECTION_INFORMATION).unwrap_or_default();
    let [first, second] = [0_usize, 1].map(|at| information.get(at).copied().unwrap_or(0));
    let (is_all_restricted, count) = (matches!(first & 0x07, 2 | 4), second & 0x07);
    let entry = |parameter: u8, reason: u8, counter: u8| {
        let value = iam.get(parameter)?;
        let number = number::international(value, country)?;
        let (_, reason) = REDIRECTING_REASONS.get(usize::from(reason)).copied().unwrap_or(REDIRECTING_REASONS[0]);
        let privacy = if is_all_restricted || number::is_restricted(value) { "full" } else { "off" };
        Some(format!(
            "<sip:{number}@{PLACEHOLDER_HOST};user=phone>;reason={reason};counter={counter};privacy={privacy}"
        ))
    };
    let is_distinct = count > 1 || iam.get(code::REDIRECTING_NUMBER).is_none();
    let original = entry(code::ORIGINAL_CALLED_NUMBER, first >> 4, 1).filter(|_| is_distinct);
    let later = count.saturating_sub(u8::from(original.is_some())).max(1);
    entry(code::REDIRECTING_NUMBER, second >> 4, later).into_iter().chain(original)
}
