//! The IAM for an outgoing INVITE.

use crate::message::{Message, MessageType, code};
use crate::number::{self, NUMBERING_PLAN_E164, QUALIFIER_ADDITIONAL_CALLING};

/// Nature of connection: no satellite, no continuity check, echo control included.
const DEFAULT_NATURE_OF_CONNECTION: u8 = 0x10;
/// Forward call indicators: interworking encountered, and ISUP not required all the way.
const DEFAULT_FORWARD_INDICATORS: u8 = 0x48;
/// Transmission medium requirement: 3.1 kHz audio, which also admits fax.
const MEDIUM_AUDIO: u8 = 3;
/// Transmission medium requirement: 64 kbit/s unrestricted.
const MEDIUM_UNRESTRICTED: u8 = 2;
/// Bearer capability: unrestricted digital information, in circuit mode at 64 kbit/s (Q.931 §4.5.5).
const BEARER_UNRESTRICTED: [u8; 2] = [0x88, 0x90];

const NO_INTERNAL_ROUTING: u8 = 0x80;
const SCREENING_NETWORK_PROVIDED: u8 = 0x03;
const PRESENTATION_NOT_AVAILABLE: u8 = 0x08;

/// Redirecting indicator: call diverted (Q.763 §3.45).
const REDIRECTING_INDICATOR_DIVERTED: u8 = 3;
/// The highest value of the redirection counter.
const MAX_REDIRECTIONS: u8 = 5;
/// The RFC 4458 cause and the RFC 5806 reason for each redirecting reason, in the order of their codes.
pub(crate) const REDIRECTING_REASONS: [(u16, &str); 7] = [
    (404, "unknown"),
    (486, "user-busy"),
    (408, "no-answer"),
    (302, "unconditional"),
    (487, "deflection"),
    (480, "deflection"),
    (503, "unavailable"),
];

/// The parties that an INVITE names. International numbers have a `+`, and text that is no number counts as absent.
#[derive(Clone, Debug, Default)]
pub struct Parties<'a> {
    /// The calling code of the recipient's country, whose numbers are sent as national numbers.
    pub country: Option<&'a str>,
    /// The called number.
    pub called: &'a str,
    /// The asserted number of the caller.
    pub calling: &'a str,
    /// The number in From.
    pub presented: &'a str,
    /// The caller requests privacy.
    pub is_withheld: bool,
    /// The value of the caller's `cpc` parameter, such as `payphone`.
    pub category: &'a str,
    /// The parties that forwarded the call, oldest first.
    pub redirections: &'a [Redirection],
    /// The offer prefers CLEARMODE (RFC 4040).
    pub is_data_call: bool,
}

/// A party that forwarded a call.
#[derive(Clone, Debug)]
pub struct Redirection {
    /// Its number.
    pub number: String,
    /// The reason, as a cause of RFC 4458.
    pub cause: u16,
    /// The party requests privacy.
    pub is_private: bool,
    /// How many diversions the entry stands for.
    pub counter: u8,
}

/// The IAM for these parties, based on the `passed` one if there is any. A restriction in that one is never lifted.
/// `None` if the callee has no number.
#[must_use]
pub fn initial_address(passed: Option<Message>, parties: &Parties<'_>) -> Option<Message> {
    let category = match parties.category {
        "unknown" => 0x00,
        "priority" => 0x0b,
        "test" => 0x0d,
        "payphone" => 0x0f,
        _ => 0x0a,
    };
    let passed = passed.filter(|passed| passed.kind() == MessageType::Iam);
    let mut iam = passed.unwrap_or_else(|| {
        // Echo control would corrupt data.
        let (connection, medium) =
            if parties.is_data_call { (0, MEDIUM_UNRESTRICTED) } else { (DEFAULT_NATURE_OF_CONNECTION, MEDIUM_AUDIO) };
        let mut iam = Message::new(MessageType::Iam, &[connection, DEFAULT_FORWARD_INDICATORS, 0, category, medium]);
        iam.set(code::USER_SERVICE_INFORMATION, parties.is_data_call.then(|| BEARER_UNRESTRICTED.to_vec()));
        iam
    });
    // The called party number of a ported call may be its routing number (Q.769.1).
    let is_called = |value: &[u8]| number::agrees(value, parties.called, parties.country);
    if !is_called(&iam.variable) && !iam.get(code::CALLED_DIRECTORY_NUMBER).is_some_and(is_called) {
        iam.variable = number::encode(parties.called, parties.country, NO_INTERNAL_ROUTING | NUMBERING_PLAN_E164)?;
        for stale in [code::CALLED_DIRECTORY_NUMBER, code::NETWORK_ROUTING_NUMBER, code::PORTABILITY_INFORMATION] {
            iam.set(stale, None);
        }
    }
    write_caller(&mut iam, parties);
    write_redirections(&mut iam, parties);
    Some(iam)
}

/// The additional calling party number in a parameter, without its qualifier.
fn additional(parameter: &(u8, Vec<u8>)) -> Option<&[u8]> {
    parameter.1.strip_prefix(&[QUALIFIER_ADDITIONAL_CALLING]).filter(|_| parameter.0 == code::GENERIC_NUMBER)
}

/// Whether the presentation of any of the caller's numbers is restricted.
pub(crate) fn is_withheld(iam: &Message) -> bool {
    iam.optional.iter().filter_map(additional).chain(iam.get(code::CALLING_PARTY_NUMBER)).any(number::is_restricted)
}

fn write_caller(iam: &mut Message, parties: &Parties<'_>) {
    let Parties { country, calling, presented, .. } = *parties;
    let restricts = parties.is_withheld || is_withheld(iam);
    let is_same = iam.get(code::CALLING_PARTY_NUMBER).is_some_and(|value| number::agrees(value, calling, country));
    if let Some(value) =
        number::encode(calling, country, NUMBERING_PLAN_E164 | SCREENING_NETWORK_PROVIDED).filter(|_| !is_same)
    {
        iam.set(code::CALLING_PARTY_NUMBER, Some(value));
        iam.optional.retain(|parameter| additional(parameter).is_none());
    } else if iam.get(code::CALLING_PARTY_NUMBER).is_none() {
        iam.set(code::CALLING_PARTY_NUMBER, Some(vec![0, PRESENTATION_NOT_AVAILABLE | SCREENING_NETWORK_PROVIDED]));
    }
    let is_stated = presented == calling
        || iam.optional.iter().filter_map(additional).any(|value| number::agrees(value, presented, country));
    if let Some(mut value) = number::encode(presented, country, NUMBERING_PLAN_E164).filter(|_| !is_stated) {
        value.insert(0, QUALIFIER_ADDITIONAL_CALLING);
        iam.optional.retain(|parameter| additional(parameter).is_none());
        iam.optional.push((code::GENERIC_NUMBER, value));
    }
    if restricts {
        iam.values_mut(code::CALLING_PARTY_NUMBER).for_each(number::restrict);
        for value in iam.values_mut(code::GENERIC_NUMBER) {
            if let [QUALIFIER_ADDITIONAL_CALLING, rest @ ..] = value {
                number::restrict(rest);
            }
        }
    }
}

fn write_redirections(iam: &mut Message, parties: &Parties<'_>) {
    let Parties { country, redirections, .. } = *parties;
    let (Some(first), Some(last)) = (redirections.first(), redirections.last()) else { return };
    if !iam.get(code::REDIRECTING_NUMBER).is_some_and(|value| number::agrees(value, &last.number, country)) {
        iam.set(code::REDIRECTING_NUMBER, number::encode(&last.number, country, NUMBERING_PLAN_E164));
        iam.set(code::ORIGINAL_CALLED_NUMBER, number::encode(&first.number, country, NUMBERING_PLAN_E164));
        let reason =
            |by: &Redirection| REDIRECTING_REASONS.iter().position(|(cause, _)| *cause == by.cause).unwrap_or(0) as u8;
        // The original reason has no codes for deflection and unreachable subscribers.
        let original = if reason(first) <= 3 { reason(first) } else { 0 };
        let count = redirections.iter().fold(0_u8, |sum, by| sum.saturating_add(by.counter.max(1)));
        let information =
            vec![(original << 4) | REDIRECTING_INDICATOR_DIVERTED, (reason(last) << 4) | count.min(MAX_REDIRECTIONS)];
        iam.set(code::REDIRECTION_INFORMATION, Some(information));
    }
    for (parameter, by) in [(code::ORIGINAL_CALLED_NUMBER, first), (code::REDIRECTING_NUMBER, last)] {
        if by.is_private {
            iam.values_mut(parameter).for_each(number::restrict);
        }
    }
}
