//! How a rate treats short calls: a grace period, and a surcharge.

use crate::column::fields::FieldReader;
use crate::column::syntax::{AMOUNT_SYNTAX, ValueSyntax, range};
use crate::column::table::table;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

const SHORT_CALL_SECONDS_SYNTAX: ValueSyntax<u16> =
    range(0..=ShortCalls::MAX_SECONDS as u32).called("seconds").unit("seconds");

table! {
    /// The terms of a rate for short calls. They apply to the duration in whole seconds, before billing increments.
    #[check(check)]
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
    pub struct ShortCalls {
        /// Calls of at most this duration are free. Longer ones are billed from their first second.
        grace_seconds: u16 = SHORT_CALL_SECONDS_SYNTAX.or(0).since(15),
        /// Calls of at most this duration also pay `short_call_fee`, unless they are within `grace_seconds`.
        seconds: u16 = SHORT_CALL_SECONDS_SYNTAX.or(0).key("short_call_seconds").since(15),
        /// Surcharge per short call.
        fee: Decimal = AMOUNT_SYNTAX.or(Decimal::ZERO).key("short_call_fee").since(15),
    }
}

impl ShortCalls {
    /// Short calls are billed like any other.
    pub const NONE: Self = Self { grace_seconds: 0, seconds: 0, fee: Decimal::ZERO };
    /// The longest grace period, and the longest call that can count as short.
    pub const MAX_SECONDS: u16 = 3_600;

    /// Whether this is [`Self::NONE`].
    #[must_use]
    #[inline]
    pub const fn is_none(&self) -> bool {
        self.grace_seconds == 0 && self.seconds == 0 && self.fee.is_zero()
    }
}

fn check(row: &ShortCalls, fields: &FieldReader<'_, '_>) {
    if row.seconds == 0 && !row.fee.is_zero() {
        fields.wrong("short_call_fee", "`short_call_fee` needs a duration", "write `short_call_seconds = 6` too");
    }
    if row.seconds > 0 && row.fee.is_zero() {
        let hint = "write `short_call_fee = \"0.01\"` too";
        fields.wrong("short_call_seconds", "`short_call_seconds` needs a fee", hint);
    }
}
