//! A node's activity as the messages of `fraud.proto`.

use crate::leg::LegClass;
use crate::meter::{AccountActivityReport, ClassUsage};
use crate::usage::Usage;
use ledger::credit::Money;
use proto::{FraudActivity, FraudClass, FraudUsage, WireConvert};

proto::convert!(ClassUsage, FraudCount);
proto::convert_required!(LegClass, FraudClass);
proto::convert_required!(Usage, FraudUsage);

impl WireConvert<FraudActivity> for AccountActivityReport {
    fn into_wire(self) -> FraudActivity {
        let numbers = self.numbers.iter().map(ToString::to_string).collect();
        FraudActivity { account: self.account.to_string(), counts: self.counts.into_wire(), numbers }
    }

    fn from_wire(wire: FraudActivity) -> Option<Self> {
        let numbers = wire.numbers.iter().map(|number| number.parse().ok()).collect::<Option<_>>()?;
        Some(Self { account: wire.account.into(), counts: WireConvert::from_wire(wire.counts)?, numbers })
    }
}

impl WireConvert<FraudClass> for LegClass {
    fn into_wire(self) -> FraudClass {
        let destination = self.destination.map(|prefix| prefix.to_string());
        FraudClass { groups: self.groups.into_wire(), destination, is_premium: self.is_premium }
    }

    fn from_wire(wire: FraudClass) -> Option<Self> {
        let destination = wire.destination.map(|prefix| prefix.parse()).transpose().ok()?;
        Some(Self { groups: WireConvert::from_wire(wire.groups)?, destination, is_premium: wire.is_premium })
    }
}

impl WireConvert<FraudUsage> for Usage {
    fn into_wire(self) -> FraudUsage {
        let Self { calls, short_calls, talk_ms, spend: Money(spend), score: Money(score) } = self;
        FraudUsage { calls, short_calls, talk_ms, spend, score }
    }

    fn from_wire(FraudUsage { calls, short_calls, talk_ms, spend, score }: FraudUsage) -> Option<Self> {
        Some(Self { calls, short_calls, talk_ms, spend: Money(spend), score: Money(score) })
    }
}
