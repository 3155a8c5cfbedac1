//! The numbers of an INVITE as a signature names them (RFC 8224 §8.3).

use super::stir_policy;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::caller::Caller;
use crate::identity::asserted::asserted_number;
use crate::identity::numbers;
use schema::{E164, Identity, PeerNumberNotation, SignedCaller};
use sip::Message;
use sip::addr::NameAddr;
use trunk::translate;

pub(super) fn digits(number: &str) -> &str {
    number.strip_prefix('+').unwrap_or(number)
}

fn number_in(address: Option<NameAddr<'_>>) -> Option<String> {
    address?.parsed_uri()?.number()
}

/// The called numbers of the caller's INVITE, both normalised and as they arrived: a signature may cover a porting
/// prefix that we remove.
pub(super) struct ShakenReceivedNumbers {
    called: [String; 3],
    to: [String; 2],
}

impl ShakenReceivedNumbers {
    pub(super) fn from_caller(core: &CommonState, context: &NodeContextWithTime<'_>, caller: &Caller) -> Self {
        // The transaction has the INVITE as it was before the trunk's rules.
        let server = core.transactions.servers.iter().find(|server| server.id == caller.server);
        let invite = server.and_then(|server| server.request.as_deref()).or(core.setup.invite.as_deref());
        let dialled =
            invite.map(|invite| numbers::requested_number(context, &caller.source, invite)).unwrap_or_default();
        let to = number_in(invite.and_then(Message::to)).unwrap_or_default();
        let normalised = numbers::normalise_called_number(context, &caller.source, &to).unwrap_or_default();
        // The digits of a national number could be those of a signature for another country.
        let global =
            |raw: String, read: &str| if raw.starts_with('+') || raw.len() > read.len() { raw } else { String::new() };
        let dialled = global(dialled, &caller.called);
        let to = global(to, &normalised);
        let same = if *normalised == *caller.called { to.clone() } else { String::new() };
        Self { called: [caller.called.to_string(), dialled, same], to: [normalised, to] }
    }

    /// The forms of the number that the call is for. Some may be empty.
    pub(super) fn called_number_forms(&self) -> [&str; 3] {
        self.called.each_ref().map(|number| digits(number))
    }

    /// The forms of the number in To.
    pub(super) fn to_header_number_forms(&self) -> [&str; 2] {
        self.to.each_ref().map(|number| digits(number))
    }
}

/// The numbers that a verifier finds in an attempt's final INVITE.
pub(super) struct ShakenSentNumbers {
    /// The caller's numbers in From and P-Asserted-Identity. The first is the one to sign.
    pub(super) callers: Vec<E164>,
    /// The digits of that first number; empty if there is none.
    pub(super) orig: String,
    /// The digits in To; empty if the callee has no number.
    pub(super) dest: String,
    /// The number that the call was routed to, without `+`.
    pub(super) routed: String,
}

impl ShakenSentNumbers {
    pub(super) fn from_invite(
        context: &NodeContextWithTime<'_>,
        caller: &Caller,
        attempt: &CallAttempt,
        invite: &Message,
    ) -> Self {
        let callee = attempt.callee();
        let notation = numbers::notation_of_party(context, &callee);
        let read = |written: Option<String>, known: Option<&str>| -> Option<E164> {
            canonical_number(&written?, known.unwrap_or_default(), &notation)
                .filter(|it| it.starts_with('+'))?
                .parse()
                .ok()
        };
        let account = if notation.reads(Identity::From) {
            None
        } else {
            attempt.egress_settings().and_then(|to| to.account_name())
        };
        let from = number_in(invite.from()).filter(|from| Some(from.as_str()) != account);
        let from = read(from, caller.identity.from.as_deref());
        let asserted = read(asserted_number(invite, &notation), caller.identity.asserted.as_deref());
        let order =
            if stir_policy(&callee).orig == Some(SignedCaller::From) { [from, asserted] } else { [asserted, from] };
        let callers: Vec<E164> = order.into_iter().flatten().collect();
        let orig = callers.first().map(|number| number.digits().to_string()).unwrap_or_default();

        let routed = attempt.plan.called.split(';').next().unwrap_or_default();
        let to = number_in(invite.to()).unwrap_or_default();
        let to = attempt.egress_settings().and_then(|egress| to.strip_prefix(&*egress.tech_prefix)).unwrap_or(&to);
        // To has no number if it names an emergency service.
        let dest = canonical_number(to, routed, &notation).or_else(|| canonical_number(routed, routed, &notation));
        Self { callers, orig, dest: digits(&dest.unwrap_or_default()).to_owned(), routed: digits(routed).to_owned() }
    }
}

/// The number that a peer reads in `written`, which its notation and rules made of `known`. It has `+` if it is
/// international. A national format or a tech prefix does not make it another number.
pub(super) fn canonical_number(written: &str, known: &str, notation: &PeerNumberNotation) -> Option<String> {
    let is_number = |text: &str| !digits(text).is_empty() && digits(text).bytes().all(|byte| byte.is_ascii_digit());
    let is_same = match (written.starts_with('+'), known.strip_prefix('+')) {
        (true, known) => known.is_some_and(|known| written.ends_with(known)),
        (false, Some(known)) => written.ends_with(without_country(known)),
        (false, None) => written.ends_with(known),
    };
    if is_same && is_number(known) {
        return Some(known.to_owned());
    }
    translate::shown(written, notation).or_else(|| is_number(written).then(|| written.to_owned()))
}

fn without_country(number: &str) -> &str {
    let code = number.parse().ok().and_then(schema::country::code_of);
    code.and_then(|code| number.strip_prefix(code.to_string().as_str())).unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_and_tech_prefix_keep_the_number_and_other_changes_do_not() {
        let read = |written: &str| canonical_number(written, "+33123456789", &PeerNumberNotation::default());
        for same in ["+33123456789", "0033123456789", "0123456789", "99#33123456789", "+9933123456789"] {
            assert_eq!(read(same).as_deref(), Some("+33123456789"), "{same}");
        }
        for other in ["+33123456700", "+34123456789", "+3310200123456789", "3646"] {
            assert_eq!(read(other).as_deref(), Some(other));
        }
        assert_eq!(read("anonymous"), None);
    }
}
