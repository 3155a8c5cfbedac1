//! Converts the terms of a rate to their API type.

use api::RateTerms;
use schema::ShortCalls;
use sell_decks::PriceTerms;

pub(crate) fn terms(terms: PriceTerms) -> RateTerms {
    let ShortCalls { grace_seconds, seconds, fee } = terms.short_calls;
    RateTerms {
        rate: terms.rate.to_string(),
        first_rate: terms.first_rate.map(|rate| rate.to_string()),
        connect_fee: terms.connect_fee.to_string(),
        increment: format!("{}/{}", terms.initial, terms.next),
        grace_seconds: (grace_seconds > 0).then_some(grace_seconds),
        short_call_seconds: (seconds > 0).then_some(seconds),
        short_call_fee: (seconds > 0).then(|| fee.to_string()),
    }
}
