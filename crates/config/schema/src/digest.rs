//! A row's digest, which nodes compare to check that they hold the same data. Equal rows have equal digests on every
//! node. It is not a cryptographic hash.

use crate::row::Row;
use crate::rows::{Account, Exchange, Fee, PlanHead, Ported, Rate, User};
use std::borrow::Cow;
use std::sync::Arc;

impl Row {
    /// The row's digest. It depends on the set of columns, so it is comparable only between nodes of one protocol
    /// version.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "any row can be hashed in its stored form")]
    pub fn digest(&self) -> u64 {
        let mut mix = RowHasher(self.key().kind() as u64);
        match self {
            // Hash these directly, because there are millions of them.
            Self::Rate(rate) => mix.rate(rate),
            Self::Dno(number) => mix.word(number.digits().word()),
            Self::Ported(Ported { number, lrn }) => {
                mix.word(number.digits().word());
                mix.word(lrn.word());
            }
            _ => mix.bytes(&self.written()),
        }
        mix.0
    }

    /// The row serialised as it is stored. A row that cannot be serialised is rejected before this is called.
    fn written(&self) -> Vec<u8> {
        serde_json::to_vec(&*self.plain()).unwrap_or_default()
    }

    /// The row with trailing zeros removed from its amounts, so that equal amounts hash equally.
    #[allow(clippy::wildcard_enum_match_arm, reason = "other rows have no amounts")]
    fn plain(&self) -> Cow<'_, Self> {
        Cow::Owned(match self {
            Self::Account(account) => Self::Account(Arc::new(Account {
                balance: account.balance.map(|amount| amount.normalize()),
                daily_spend_limit: account.daily_spend_limit.map(|amount| amount.normalize()),
                credit_limit: account.credit_limit.map(|amount| amount.normalize()),
                vendor_balance: account.vendor_balance.map(|amount| amount.normalize()),
                vendor_credit_limit: account.vendor_credit_limit.map(|amount| amount.normalize()),
                warn_below: account.warn_below.map(|amount| amount.normalize()),
                max_rate: account.max_rate.map(|rate| rate.normalize()),
                message_price: account.message_price.map(|price| price.normalize()),
                fees: account.fees.iter().map(Fee::normalised).collect(),
                limits: account.limits.normalised(),
                fraud: account.fraud.clone().map(|mut fraud| {
                    fraud.limits.iter_mut().for_each(|limit| limit.spend = limit.spend.map(|spend| spend.normalize()));
                    fraud
                }),
                ..Account::clone(account)
            })),
            Self::User(user) if user.max_rate.is_some() => {
                Self::User(Arc::new(User { max_rate: user.max_rate.map(|rate| rate.normalize()), ..User::clone(user) }))
            }
            Self::Plan(plan) => Self::Plan(Arc::new(PlanHead {
                margin: plan.margin.map(|amount| amount.normalize()),
                margin_percent: plan.margin_percent.map(|percent| percent.normalize()),
                ..PlanHead::clone(plan)
            })),
            Self::Product(product) => Self::Product(Arc::new(product.normalised())),
            Self::Exchange(row) => Self::Exchange(Exchange { rate: row.rate.normalize(), ..*row }),
            _ => return Cow::Borrowed(self),
        })
    }
}

/// A streaming hash in which each word affects every bit (SplitMix64).
struct RowHasher(u64);

impl RowHasher {
    const fn word(&mut self, word: u64) {
        self.0 = primitives::splitmix::mix(self.0 ^ word);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.word(u64::from_le_bytes(word));
        }
    }

    fn rate(&mut self, row: &Rate) {
        let Rate {
            deck,
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            short_calls,
        } = row;
        self.bytes(deck.as_bytes());
        self.word(prefix.word());
        self.bytes(&rate.normalize().serialize());
        self.bytes(&connect_fee.normalize().serialize());
        self.word(u64::from(*initial) << 32 | u64::from(*next));
        for moment in [from, to] {
            self.word(moment.map_or(u64::MAX, |wall| wall.0));
        }
        // Unset newer fields must not change the digest.
        if *closed || !destination.is_empty() {
            self.word(u64::from(*closed));
            self.bytes(destination.as_str().as_bytes());
        }
        if !qualifier.is_none() {
            self.bytes(qualifier.as_str().as_bytes());
        }
        if let Some(first_rate) = first_rate {
            self.bytes(&first_rate.normalize().serialize());
        }
        if !short_calls.is_none() {
            self.word(u64::from(short_calls.grace_seconds) << 16 | u64::from(short_calls.seconds));
            self.bytes(&short_calls.fee.normalize().serialize());
        }
    }
}
