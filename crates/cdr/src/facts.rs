//! What one CDR row adds to the totals. Rollups are sums of these facts, so every store counts alike.

use crate::amount::Amount;
use crate::column::Column;
use crate::row::{Cdr, Charge};
use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

/// The Q.850 causes of unanswered attempts for which the network did its job (ITU-T E.425): the called party was busy,
/// did not answer or rejected the call, the number was wrong, or the caller gave up.
const EFFECTIVE_CAUSES: [u64; 10] = [1, 16, 17, 18, 19, 20, 21, 22, 27, 28];

/// The values by which facts are filtered and grouped. An unknown or ungrouped value is empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Key {
    /// The paying account.
    pub payer: String,
    /// The ingress trunk.
    pub ingress_trunk: String,
    /// The egress account, or the account that is owed the amount.
    pub vendor: String,
    /// The egress trunk.
    pub egress_trunk: String,
    /// The destination name.
    pub destination: String,
    /// The currency of the amounts.
    pub currency: String,
}

macro_rules! measures {
    ($($(#[$doc:meta])* $field:ident: $type:ty,)*) => {
        /// Counts and sums over CDR rows. Ratios are computed from them only at the end.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
        pub struct Measures {
            $($(#[$doc])* pub $field: $type,)*
        }

        impl AddAssign for Measures {
            fn add_assign(&mut self, other: Self) {
                $(self.$field += other.$field;)*
            }
        }
    };
}

measures! {
    /// Rows, which is what a vendor sees.
    attempts: u64,
    /// Final rows, which is what a customer sees.
    calls: u64,
    /// Answered rows.
    answered: u64,
    /// Answered final rows.
    answered_calls: u64,
    /// Rows that count as effective for the network effectiveness ratio (NER).
    effective_attempts: u64,
    /// Final rows that count as effective.
    effective_calls: u64,
    /// The sum of the durations, in milliseconds.
    duration_ms: u64,
    /// The sum of the known post-dial delays, in milliseconds.
    pdd_ms: u64,
    /// Rows with a post-dial delay.
    pdd_count: u64,
    /// The sum of the known MOS values, in hundredths.
    mos_hundredths: u64,
    /// Rows with a MOS.
    mos_count: u64,
    /// Charges that the payer pays.
    charges: u64,
    /// The seconds billed to the payer.
    billed_seconds: u64,
    /// What the payer pays.
    revenue: Amount,
    /// What the vendors charge, converted to the currency of the revenue if the row has an exchange rate.
    cost: Amount,
    /// What is owed to the vendor, in the vendor's own currency.
    owed: Amount,
}

/// A contribution to the totals, in one currency.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fact {
    /// The group that it belongs to.
    pub key: Key,
    /// What it adds.
    pub measures: Measures,
}

impl Fact {
    /// The facts of a row. The first has the traffic, and the others only amounts.
    #[must_use]
    pub fn of(row: &Cdr) -> Vec<Self> {
        let text = |column| row.get(column).to_owned();
        let key = Key {
            payer: row.customer().to_owned(),
            ingress_trunk: text(Column::IngressTrunk),
            vendor: text(Column::EgressAccount),
            egress_trunk: text(Column::EgressTrunk),
            destination: text(Column::Destination),
            currency: text(Column::Currency),
        };
        let mut facts = vec![Self { key: key.clone(), measures: traffic(row) }];
        let (sell, profit) = (row.sell_charge(), row.amount(Column::Profit));
        if let Some(sell) = &sell {
            facts[0].measures += Measures { cost: profit.map_or(Amount(0), |it| sell.amount - it), ..money(sell) };
        }
        if let Some(buy) = row.buy_charge() {
            let is_converted = sell.is_some() && profit.is_some();
            let measures = Measures { cost: if is_converted { Amount(0) } else { buy.amount }, ..money(&buy) };
            if buy.currency == key.currency {
                facts[0].measures += measures;
            } else {
                facts.push(Self { key: Key { currency: buy.currency, ..key.clone() }, measures });
            }
        }
        let others = row.other_charges();
        // The cost of inbound minutes is set against the revenue from the account that was called.
        let called = others.iter().find(|charge| charge.role == "called").map_or(&key.payer, |charge| &charge.account);
        for charge in &others {
            let mut key =
                Key { destination: charge.destination.clone(), currency: charge.currency.clone(), ..key.clone() };
            if charge.pays() {
                key.payer.clone_from(&charge.account);
            } else {
                (key.payer, key.vendor) = (called.clone(), charge.account.clone());
            }
            facts.push(Self { key, measures: money(charge) });
        }
        facts
    }
}

fn money(charge: &Charge) -> Measures {
    if charge.pays() {
        Measures { charges: 1, billed_seconds: charge.billed_seconds, revenue: charge.amount, ..Measures::default() }
    } else {
        Measures { cost: charge.amount, owed: charge.amount, ..Measures::default() }
    }
}

fn traffic(row: &Cdr) -> Measures {
    let (is_final, is_answered) = (row.is_final(), row.is_answered());
    let is_effective = is_answered || row.integer(Column::Q850).is_some_and(|cause| EFFECTIVE_CAUSES.contains(&cause));
    let pdd_ms = row.integer(Column::PddMs);
    let mos = row.amount(Column::Mos).map(|mos| mos.0.unsigned_abs() / 10_000);
    Measures {
        attempts: 1,
        calls: is_final.into(),
        answered: is_answered.into(),
        answered_calls: (is_final && is_answered).into(),
        effective_attempts: is_effective.into(),
        effective_calls: (is_final && is_effective).into(),
        duration_ms: row.integer(Column::DurationMs).unwrap_or(0),
        pdd_ms: pdd_ms.unwrap_or(0),
        pdd_count: pdd_ms.is_some().into(),
        mos_hundredths: mos.unwrap_or(0),
        mos_count: mos.is_some().into(),
        ..Measures::default()
    }
}
