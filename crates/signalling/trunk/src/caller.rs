//! Caller ID: the number and name to present, from the trunk's caller policy and the caller's privacy request. This
//! module writes no headers.

use crate::translate::{MIN_INTERNATIONAL_DIGITS, shown};
use routing::{Attempt, AttemptTarget, CallOrigin, CallerId, View};
use schema::{CallerPolicy, Extension, Ingress};
use schema::{E164, PeerNumberNotation};

/// The caller identity in the incoming INVITE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct IncomingCallerIdentity<'a> {
    /// User part of From; empty if there is none.
    pub from: &'a str,
    /// The user part of P-Asserted-Identity (RFC 3325), or else of P-Preferred-Identity. It is set only if the trunk is
    /// trusted to assert identities.
    pub asserted: Option<&'a str>,
    /// Whether the Privacy header asks for `id`, `user`, `header` or `full` (RFC 3323, RFC 3325), or From is anonymous.
    pub privacy: bool,
    /// The number format of From and P-Asserted-Identity.
    pub notation: PeerNumberNotation,
}

/// The caller identity for the outgoing INVITE.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OutgoingCallerIdentity {
    /// The presentation number, for From; `None` if it is withheld or unavailable.
    pub from: Option<String>,
    /// The network number, for P-Asserted-Identity; `None` for no such header.
    pub asserted: Option<String>,
    /// The caller requests privacy, so `Privacy: id` is sent.
    pub privacy: bool,
    /// Which of the caller's display names are passed on.
    pub names: DisplayNamePolicy,
    /// The caller's extension, which replaces `from` within its account.
    pub extension: Option<Box<str>>,
}

/// Which display names are presented.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DisplayNamePolicy {
    /// No display name is presented, because the number that came with the names is not presented either.
    #[default]
    None,
    /// Only names that contain no other phone number.
    WithoutNumbers,
    /// All display names.
    All,
}

impl OutgoingCallerIdentity {
    /// The numbers that rates and routes depend on.
    #[must_use]
    pub fn caller_id(&self) -> CallerId {
        CallerId::new(self.asserted.as_deref(), self.from.as_deref())
    }

    /// The From number for an attempt. Within the caller's account, this is its extension. A login is half of a
    /// credential, so it never leaves the account.
    #[must_use]
    pub fn shown_to(&self, caller: CallOrigin<'_>, attempt: &Attempt) -> Option<&str> {
        let account = caller.account();
        let is_same = attempt.target.as_origin().account() == account;
        let is_colleague = attempt.plan.is_none() && account.is_some() && is_same;
        // A trunk without an account may be a carrier.
        let is_inside = is_same && (account.is_some() || !matches!(attempt.target, AttemptTarget::Trunk(_)));
        let from =
            self.from.as_deref().filter(|from| is_inside || self.asserted.is_some() || !is_user_name(caller, from));
        self.extension.as_deref().filter(|_| is_colleague).or(from)
    }

    /// Whether a display name, without its quotes, may be shown.
    #[must_use]
    pub fn shows(&self, name: &str) -> bool {
        match self.names {
            DisplayNamePolicy::None => false,
            DisplayNamePolicy::All => true,
            DisplayNamePolicy::WithoutNumbers => {
                let own = [&self.asserted, &self.from].into_iter().flatten();
                numbers_in(name).all(|number| own.clone().any(|own| own.ends_with(&number)))
            }
        }
    }
}

/// Whether `shown` is the login of the calling SIP user. A login without letters serves as its number.
#[must_use]
pub fn is_user_name(caller: CallOrigin<'_>, shown: &str) -> bool {
    matches!(caller, CallOrigin::User(user) if user.login() == shown) && shown.contains(char::is_alphabetic)
}

/// The phone numbers in a text, without separators and leading zeros. All digits between two letters form one number.
/// Digits of other scripts become `?`, since people read them as digits too.
fn numbers_in(text: &str) -> impl Iterator<Item = String> {
    text.split(char::is_alphabetic).filter_map(|part| {
        let digits = part.chars().filter(|sign| sign.is_numeric());
        let digits: String = digits.map(|sign| if sign.is_ascii_digit() { sign } else { '?' }).collect();
        (digits.len() >= MIN_INTERNATIONAL_DIGITS).then(|| digits.trim_start_matches('0').to_owned())
    })
}

/// The caller identity for a call from `origin`, by the policy of its trunk or SIP user.
#[must_use]
pub fn of_origin(
    view: &View,
    origin: CallOrigin<'_>,
    presented: &IncomingCallerIdentity<'_>,
) -> OutgoingCallerIdentity {
    let owned = |number: E164| origin.account().is_some_and(|account| view.owns(account, number));
    // The caller ID policy applies to what the trunk's rules make of the numbers.
    let ingress = origin.trunk().and_then(|trunk| trunk.ingress.as_ref());
    let by_rule = |number: &str| ingress?.rules.number(rules::NumberField::Caller, number).map(|(new, _)| new);
    let (from, asserted) = (by_rule(presented.from), presented.asserted.and_then(by_rule));
    let (from, asserted) = (from.as_deref().unwrap_or(presented.from), asserted.as_deref().or(presented.asserted));
    let presented = &IncomingCallerIdentity { from, asserted, ..*presented };
    let mut identity = match origin {
        CallOrigin::Trunk(trunk) => {
            let usual = Ingress::default();
            identity(trunk.ingress.as_ref().unwrap_or(&usual), presented, owned)
        }
        CallOrigin::User(user) => identify(CallerPolicy::Owned, user.caller, presented, owned),
    };
    // Many phones and PBXs have their login in From, and their choice of caller ID in another header.
    let is_login = || match origin {
        CallOrigin::Trunk(_) => {
            ingress.is_some_and(|it| it.caller_policy == CallerPolicy::Owned && it.username.as_deref() == Some(from))
        }
        CallOrigin::User(user) => user.login() == from,
    };
    if identity.from.is_some() && identity.from != identity.asserted && is_login() {
        identity.from.clone_from(&identity.asserted);
    }
    let claimed = || [Some(presented.from), presented.asserted].into_iter().flatten();
    let extension = match origin {
        // A SIP user presents its own number or another of its account's, or else its user name.
        CallOrigin::User(user) => {
            if identity.from.is_none() && !identity.privacy && identity.asserted.is_none() {
                identity.from = Some(user.login().to_owned());
            }
            user.extension.as_ref().map(Extension::as_str)
        }
        CallOrigin::Trunk(trunk) => {
            claimed().find(|user| trunk.extensions.iter().any(|extension| extension.holds(user)))
        }
    };
    identity.extension = extension.filter(|_| identity.from.is_some()).map(Box::from);
    identity
}

/// The caller identity for a call from this trunk. `owned` tests whether a number belongs to the trunk's account.
#[must_use]
pub fn identity(
    ingress: &Ingress,
    presented: &IncomingCallerIdentity<'_>,
    owned: impl Fn(E164) -> bool,
) -> OutgoingCallerIdentity {
    identify(ingress.caller_policy, ingress.default_caller, presented, owned)
}

/// Determines the caller identity to send, according to a caller ID policy. If the caller presents no number that it is
/// allowed to use and has no default number, no number is sent, so it can never show another party's. An anonymous
/// caller stays hidden from the callee, while P-Asserted-Identity carries the number.
#[must_use]
pub fn identify(
    policy: CallerPolicy,
    default: Option<E164>,
    presented: &IncomingCallerIdentity<'_>,
    owned: impl Fn(E164) -> bool,
) -> OutgoingCallerIdentity {
    let claimed = presented.asserted.unwrap_or(presented.from);
    let default = || default.map(|number| number.to_string());
    let is_owned = |number: &String| number.parse().is_ok_and(&owned);
    let shown = |number: &str| shown(number, &presented.notation);
    let passed = |user: &str| shown(user).or_else(|| Some(user.to_owned()).filter(|user| is_name(user)));
    let number = match policy {
        CallerPolicy::Pass => passed(claimed),
        CallerPolicy::Owned => shown(claimed).filter(is_owned).or_else(default),
        CallerPolicy::Replace => default(),
    };
    // A caller that may present any number but gives none wants privacy.
    let is_silent = policy == CallerPolicy::Pass && claimed.is_empty();
    let anonymous = presented.privacy || is_silent || is_anonymous(presented.from);
    let from = match policy {
        CallerPolicy::Pass => passed(presented.from),
        // The account may present one of its numbers on a line that has another.
        CallerPolicy::Owned if claimed != presented.from && shown(claimed) == number => {
            shown(presented.from).filter(|from| number.is_some() && is_owned(from))
        }
        CallerPolicy::Owned | CallerPolicy::Replace => None,
    };
    let from = from.or_else(|| number.clone());
    // The network number of an unavailable caller ID must not be shown either. Without one, nothing is private.
    let is_unknown = policy == CallerPolicy::Pass && number.is_none() && is_unavailable(presented.from);
    let privacy = presented.privacy || (anonymous && !is_unknown);
    // Drop a name that came with another party's number.
    let names = match policy {
        CallerPolicy::Pass => DisplayNamePolicy::All,
        CallerPolicy::Owned | CallerPolicy::Replace if shown(claimed).as_ref().is_none_or(is_owned) => {
            DisplayNamePolicy::WithoutNumbers
        }
        CallerPolicy::Owned | CallerPolicy::Replace => DisplayNamePolicy::None,
    };
    OutgoingCallerIdentity { from: from.filter(|_| !anonymous), privacy, asserted: number, names, extension: None }
}

/// Whether a non-number user part, such as an extension, can be presented.
fn is_name(user: &str) -> bool {
    !user.is_empty() && !is_anonymous(user)
}

/// Whether a user part is one of the placeholders that user agents use for an anonymous caller.
#[must_use]
pub fn is_anonymous(user: &str) -> bool {
    let user = user.strip_prefix('+').unwrap_or(user);
    ["anonymous", "unavailable", "unknown", "restricted", "private", "withheld"]
        .iter()
        .any(|name| name.eq_ignore_ascii_case(user))
}

/// Whether a user part says that the network has no number to present, although the caller did not withhold it.
#[must_use]
pub fn is_unavailable(user: &str) -> bool {
    let user = user.strip_prefix('+').unwrap_or(user);
    ["unavailable", "unknown"].iter().any(|name| name.eq_ignore_ascii_case(user))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "+442071230001";
    const DEFAULT: &str = "+442071230000";

    fn of(policy: CallerPolicy, from: &str, asserted: Option<&str>, privacy: bool) -> (String, String, bool) {
        let presented = IncomingCallerIdentity { from, asserted, privacy, notation: PeerNumberNotation::default() };
        let identity = identify(policy, DEFAULT.parse().ok(), &presented, |number| number.to_string() == OWN);
        (identity.from.unwrap_or_default(), identity.asserted.unwrap_or_default(), identity.privacy)
    }

    fn shows(from: &str, asserted: &str, privacy: bool) -> (String, String, bool) {
        (from.to_owned(), asserted.to_owned(), privacy)
    }

    #[test]
    fn pass_policy_keeps_the_presented_caller_id() {
        assert_eq!(
            of(CallerPolicy::Pass, "00447700900000", None, false),
            shows("+447700900000", "+447700900000", false)
        );
        assert_eq!(of(CallerPolicy::Pass, "101", Some(OWN), false), shows("101", OWN, false));
    }

    #[test]
    fn owned_replaces_foreign_numbers() {
        assert_eq!(of(CallerPolicy::Owned, "442071230001", None, false), shows(OWN, OWN, false));
        assert_eq!(of(CallerPolicy::Owned, "+447700900000", None, false), shows(DEFAULT, DEFAULT, false));
        assert_eq!(of(CallerPolicy::Owned, "+447700900000", Some(OWN), false), shows(OWN, OWN, false));
        assert_eq!(of(CallerPolicy::Owned, OWN, Some("+447700900000"), false), shows(DEFAULT, DEFAULT, false));
    }

    #[test]
    fn replace_always_replaces() {
        assert_eq!(of(CallerPolicy::Replace, OWN, Some(OWN), false), shows(DEFAULT, DEFAULT, false));
    }

    #[test]
    fn anonymous_callers_stay_so_and_are_known_to_the_carrier() {
        assert_eq!(of(CallerPolicy::Pass, "anonymous", Some(OWN), false), shows("", OWN, true));
        assert_eq!(of(CallerPolicy::Owned, OWN, None, true), shows("", OWN, true));
        assert_eq!(of(CallerPolicy::Owned, "Anonymous", None, false), shows("", DEFAULT, true));
        assert_eq!(
            of(CallerPolicy::Pass, "anonymous", None, true),
            shows("", "", true),
            "or the carrier adds a number"
        );
        assert_eq!(of(CallerPolicy::Pass, "", None, false), shows("", "", true));
    }

    #[test]
    fn a_name_is_shown_with_its_own_number_only() {
        let names = |policy, from| {
            let presented = IncomingCallerIdentity { from, ..IncomingCallerIdentity::default() };
            let identity = identify(policy, DEFAULT.parse().ok(), &presented, |number| number.to_string() == OWN);
            [
                "Example 24 Ltd",
                "+447700900000",
                "Bank (0770) 090-0000",
                "\u{ff10}77\u{ff10}\u{ff10}9\u{ff10}0",
                "020 7123 0001",
            ]
            .map(|name| identity.shows(name))
        };
        assert_eq!(names(CallerPolicy::Pass, "+447700900000"), [true; 5]);
        assert_eq!(names(CallerPolicy::Owned, OWN), [true, false, false, false, true]);
        assert_eq!(names(CallerPolicy::Owned, "101"), [true, false, false, false, false]);
        assert_eq!(names(CallerPolicy::Owned, "+447700900000"), [false; 5]);
        assert_eq!(names(CallerPolicy::Replace, "+447700900000"), [false; 5]);
    }

    #[test]
    fn without_a_default_a_foreign_number_is_not_shown() {
        let presented = IncomingCallerIdentity { from: "+447700900000", ..IncomingCallerIdentity::default() };
        assert_eq!(identify(CallerPolicy::Owned, None, &presented, |_| false), OutgoingCallerIdentity::default());
    }
}
