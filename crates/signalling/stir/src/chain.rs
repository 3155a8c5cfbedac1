//! Matches a request's PASSporTs to the call: the checks of RFC 8224 §6.2 that need no certificate.

use crate::failure::Failure;
use crate::passport::{Malformed, Passport};
use primitives::clock::Wall;
use std::time::Duration;

/// The most Identity headers that are read. Each may cost a download and a signature check.
const MAX_HEADERS: usize = 8;
/// The age allowed for a PASSporT that a fresh one diverts, because a call may be transferred late (RFC 8946 §4.2).
const DIVERTED_AGE: Duration = Duration::from_secs(3 * 3600);

/// What a request says about its call.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The number in P-Asserted-Identity, or else in From.
    pub caller: &'a str,
    /// The number in the Request-URI.
    pub called: &'a str,
    /// The number in To.
    pub to: &'a str,
    /// When the request arrived.
    pub at: Wall,
    /// How far from `at` the newest PASSporT's time may be.
    pub max_age: Duration,
}

/// The PASSporTs of one request.
#[derive(Debug, Default)]
pub struct Passports<'a> {
    all: Vec<Passport<'a>>,
    has_malformed: bool,
}

/// A SHAKEN PASSporT and the diversions that lead from it to the called number. The signatures are not yet checked.
#[derive(Debug)]
pub struct Chain<'a>(pub(crate) Vec<&'a Passport<'a>>);

impl<'a> Passports<'a> {
    /// Reads the values of a request's Identity headers.
    pub fn parse(identities: impl Iterator<Item = &'a str>) -> Self {
        let mut read = Self::default();
        for identity in identities.take(MAX_HEADERS) {
            match Passport::parse(identity) {
                Ok(passport) => read.all.extend(passport),
                Err(Malformed) => read.has_malformed = true,
            }
        }
        read
    }

    /// The first SHAKEN PASSporT.
    #[must_use]
    pub fn shaken(&self) -> Option<&Passport<'a>> {
        self.all.iter().find(|passport| passport.claims.div.is_none())
    }

    /// The first SHAKEN PASSporT whose `orig` is `caller`, an E.164 number without `+`.
    #[must_use]
    pub fn shaken_for(&self, caller: &str) -> Option<&Passport<'a>> {
        self.all.iter().find(|passport| passport.claims.div.is_none() && passport.claims.orig.tn == caller)
    }

    /// The number that the PASSporTs lead to, unless they lead to `called`. It is the `div` of a further diversion.
    #[must_use]
    pub fn diverted_from(&self, called: &str) -> Option<&str> {
        let last = self.follow(self.shaken()?, called).pop().filter(|last| !last.calls(called))?;
        last.claims.dest.tn.first().map(String::as_str)
    }

    /// The PASSporTs that vouch for `call`.
    ///
    /// # Errors
    /// Fails if there are none, or if they are for other numbers or another time.
    pub fn chain(&self, call: &Call<'_>) -> Result<Chain<'_>, Failure> {
        let absent =
            if self.has_malformed { Failure::Invalid("Identity header is malformed") } else { Failure::Unsigned };
        let shaken = self.shaken().ok_or(absent)?;
        if call.caller.is_empty() || shaken.claims.orig.tn != call.caller {
            return Err(Failure::Invalid("signature is for another caller"));
        }
        let chain = self.follow(shaken, call.called);
        let newest = chain.last().copied().unwrap_or(shaken);
        if !newest.calls(call.called) {
            let is_for_to = chain.iter().any(|passport| passport.calls(call.to));
            return Err(if is_for_to {
                Failure::Retargeted
            } else {
                Failure::Invalid("signature is for another callee")
            });
        }
        let age = |passport: &Passport<'_>| Duration::from_secs(passport.claims.iat.abs_diff(call.at.0 / 1000));
        if age(newest) > call.max_age || chain.iter().any(|passport| age(passport) > DIVERTED_AGE) {
            return Err(Failure::Stale);
        }
        Ok(Chain(chain))
    }

    /// Follows the diversions from `first` until one leads to `called`, or none is left.
    fn follow<'s>(&'s self, first: &'s Passport<'a>, called: &str) -> Vec<&'s Passport<'a>> {
        let (mut chain, mut last) = (vec![first], first);
        let mut unused: Vec<_> = self.all.iter().collect();
        while !last.calls(called)
            && let Some(next) = unused.iter().position(|next| next.diverts(last))
        {
            last = unused.remove(next);
            chain.push(last);
        }
        chain
    }
}
