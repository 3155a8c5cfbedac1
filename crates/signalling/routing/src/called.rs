//! Classifies a normalised called number, so that screening, routing and rating all read it the same way.

use schema::digits::{E164, MAX_PHONE_NUMBER_DIGITS, Prefix};

/// Minimum digits of an international number without its `+`.
const MIN_INTERNATIONAL_DIGITS: usize = 7;

/// What kind of number was called.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NumberKind {
    /// An E.164 number.
    International,
    /// Up to six digits, valid only within the caller's country.
    Short,
    /// Seven or more digits with a leading 0, from a caller without a `country`: the destination is unknown.
    Unqualified,
    /// Contains `*` or `#`, and possibly an E.164 number: `*97`, `*67+12025550199`.
    ServiceCode,
}

/// Why a text is not a called number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CalledNumberError {
    /// The text is empty, or has characters other than digits, `*`, `#` and a leading `+`.
    Name,
    /// The text has too many digits, or what follows its `+` is not an E.164 number.
    Malformed,
}

/// A called number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CalledNumber {
    pub(crate) kind: NumberKind,
    /// The leading symbols, which route prefixes are matched against.
    pub(crate) digits: Prefix,
    /// The number itself, or the one inside a service code.
    pub(crate) number: Option<E164>,
}

impl CalledNumber {
    /// Parses and classifies a called number, ignoring URI parameters such as `;npdi`.
    pub(crate) fn parse(text: &str) -> Result<Self, CalledNumberError> {
        let text = text.split_once(';').map_or(text, |(number, _)| number);
        let digits = Prefix::leading(text);
        if digits.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit() || b"+*#".contains(&byte)) {
            return Err(CalledNumberError::Name);
        }
        if text.starts_with('+') {
            return E164::dialled(text).map(Self::of_number).ok_or(CalledNumberError::Malformed);
        }
        if text.contains(['*', '#']) {
            let inner = text.split_once('+').and_then(|(_, rest)| rest.split(['*', '#']).next());
            let number = inner.map(|inner| E164::dialled(inner).ok_or(CalledNumberError::Malformed)).transpose()?;
            return Ok(Self { kind: NumberKind::ServiceCode, digits, number });
        }
        if text.len() > MAX_PHONE_NUMBER_DIGITS || text.contains('+') {
            return Err(CalledNumberError::Malformed);
        }
        let number = E164::dialled(text);
        let kind = match number {
            _ if text.len() < MIN_INTERNATIONAL_DIGITS => NumberKind::Short,
            Some(_) => NumberKind::International,
            None => NumberKind::Unqualified,
        };
        Ok(Self { kind, digits, number })
    }

    pub(crate) const fn of_number(number: E164) -> Self {
        Self { kind: NumberKind::International, digits: number.digits(), number: Some(number) }
    }

    /// The number to look up among DIDs and ported numbers. A service code is routed by the code alone.
    pub(crate) fn routed_number(&self) -> Option<E164> {
        self.number.filter(|_| self.kind != NumberKind::ServiceCode)
    }

    /// The strings to check against the blocklists: a service code, and the number inside it.
    pub(crate) fn screened(&self) -> impl Iterator<Item = Prefix> {
        let inner = self.number.filter(|_| self.kind == NumberKind::ServiceCode);
        std::iter::once(self.digits).chain(inner.map(E164::digits))
    }
}
