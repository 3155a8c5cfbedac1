//! Matches a request's PASSporTs to the call: the checks of RFC 8224 §6.2 that need no certificate.

use crate::failure::VerificationFailure;
use crate::passport::Passport;
use primitives::clock::Wall;
use std::time::Duration;

/// The most Identity headers that are read. Each may cost a download and a signature check.
const MAX_IDENTITY_HEADERS: usize = 8;
/// The most sequences of PASSporTs that are examined, since diversions can be combined in many orders.
const MAX_PASSPORT_CHAINS_EXAMINED: usize = 16;
/// The age allowed for a PASSporT that a fresh one diverts, because a call may be transferred late (RFC 8946 §4.2).
const MAX_DIVERTED_PASSPORT_AGE: Duration = Duration::from_secs(3 * 3600);

/// What a request says about its call.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The caller's number.
    pub caller: &'a str,
    /// The number in the Request-URI, in each form that may be signed, such as with and without a porting prefix.
    pub called: &'a [&'a str],
    /// The same for the number in To.
    pub to: &'a [&'a str],
    /// The time in the Date header, if there is one.
    pub date: Option<Wall>,
    /// When the request arrived.
    pub at: Wall,
    /// How far from `at` the Date and the newest PASSporT's time may be.
    pub max_age: Duration,
}

/// The PASSporTs of one request.
#[derive(Debug, Default)]
pub struct Passports<'a> {
    all: Vec<Passport<'a>>,
    /// Why other headers could not be read.
    unread: Option<VerificationFailure>,
}

/// A SHAKEN PASSporT and the diversions that lead from it to the called number. The signatures are not yet checked.
#[derive(Debug)]
pub struct PassportChain<'a>(pub(crate) Vec<&'a Passport<'a>>);

impl<'a> PassportChain<'a> {
    /// The SHAKEN PASSporT, whose claims hold if the chain is verified.
    #[must_use]
    pub fn shaken(&self) -> &'a Passport<'a> {
        self.0[0]
    }

    fn newest(&self) -> &'a Passport<'a> {
        self.0[self.0.len() - 1]
    }

    fn check(&self, call: &Call<'_>) -> Result<(), VerificationFailure> {
        if !self.newest().calls(call.called) {
            let is_for_to = self.newest().calls(call.to);
            return Err(if is_for_to {
                VerificationFailure::Retargeted
            } else {
                VerificationFailure::Invalid("signature is for another callee")
            });
        }
        let age = |time: Wall| Duration::from_secs((time.0 / 1000).abs_diff(call.at.0 / 1000));
        // A forwarder may leave the Date of the original call.
        let oldest = if self.0.len() > 1 { MAX_DIVERTED_PASSPORT_AGE } else { call.max_age };
        let mut times = self.0.iter().map(|passport| passport.issued()).chain(call.date);
        if age(self.newest().issued()) > call.max_age || times.any(|time| age(time) > oldest) {
            return Err(VerificationFailure::Stale);
        }
        Ok(())
    }
}

impl<'a> Passports<'a> {
    /// Reads the values of a request's Identity headers.
    pub fn parse(identities: impl Iterator<Item = &'a str>) -> Self {
        let mut read = Self::default();
        for identity in identities.take(MAX_IDENTITY_HEADERS) {
            match Passport::parse(identity) {
                Ok(passport) => read.all.extend(passport),
                Err(failure) => read.unread = Some(read.unread.unwrap_or(failure).or(failure)),
            }
        }
        read
    }

    /// The first SHAKEN PASSporT.
    #[must_use]
    pub fn shaken(&self) -> Option<&Passport<'a>> {
        self.all.iter().find(|passport| passport.claims.div.is_none())
    }

    /// The SHAKEN PASSporTs whose `orig` is `caller`.
    pub fn shaken_for(&self, caller: &str) -> impl Iterator<Item = &Passport<'a>> {
        self.of(caller).filter(|passport| passport.claims.div.is_none())
    }

    /// The `div` PASSporTs whose `orig` is `caller`.
    pub fn diversions_for(&self, caller: &str) -> impl Iterator<Item = &Passport<'a>> {
        self.of(caller).filter(|passport| passport.claims.div.is_some())
    }

    fn of(&self, caller: &str) -> impl Iterator<Item = &Passport<'a>> {
        self.all.iter().filter(move |passport| !caller.is_empty() && passport.claims.orig.tn == caller)
    }

    /// The numbers that the PASSporTs of `caller` lead to, the farthest first; empty if they lead to `called`. Each can
    /// be the `div` of a further diversion.
    #[must_use]
    pub fn diverted_from(&self, caller: &str, called: &[&str]) -> Vec<&str> {
        let paths = self.paths(caller);
        if paths.iter().any(|path| path.newest().calls(called)) {
            return Vec::new();
        }
        paths.iter().rev().flat_map(|path| &path.newest().claims.dest.tn).map(String::as_str).collect()
    }

    /// The chains that vouch for `call`, at least one. One with valid signatures suffices (RFC 8224 §6.2.1).
    ///
    /// # Errors
    /// Fails if there is no readable PASSporT, or if all are for other numbers or another time.
    pub fn chains(&self, call: &Call<'_>) -> Result<Vec<PassportChain<'_>>, VerificationFailure> {
        let mut paths = self.paths(call.caller);
        let mut failure = self.unread.unwrap_or(VerificationFailure::Unsigned);
        if paths.is_empty() && self.shaken().is_some() {
            return Err(VerificationFailure::Invalid("signature is for another caller").or(failure));
        }
        if paths.iter().any(|path| path.newest().calls(call.called)) {
            paths.retain(|path| path.newest().calls(call.called));
        }
        paths.retain(|path| path.check(call).inspect_err(|own| failure = own.or(failure)).is_ok());
        if paths.is_empty() { Err(failure) } else { Ok(paths) }
    }

    /// Each SHAKEN PASSporT of `caller`, alone and with each sequence of diversions that continues it; shortest first.
    fn paths(&self, caller: &str) -> Vec<PassportChain<'_>> {
        let mut paths: Vec<PassportChain<'_>> =
            self.shaken_for(caller).map(|shaken| PassportChain(vec![shaken])).collect();
        let mut done = 0;
        while done < paths.len() {
            for next in &self.all {
                let path = &paths[done];
                let is_used = path.0.iter().any(|used| used.identity() == next.identity());
                if paths.len() < MAX_PASSPORT_CHAINS_EXAMINED && next.diverts(path.newest()) && !is_used {
                    let longer = path.0.iter().copied().chain([next]).collect();
                    paths.push(PassportChain(longer));
                }
            }
            done += 1;
        }
        paths
    }
}
