//! What one CDR row adds to the totals. Rollups are sums of these facts, so every store counts alike.

use crate::amount::Amount;
use crate::charge::Charge;
use crate::column::Column;
use crate::row::Cdr;
use rating::ChargeRole;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::ops::AddAssign;

/// The Q.850 causes of unanswered attempts for which the network did its job (ITU-T E.425): the called party was busy,
/// did not answer or rejected the call, the number was wrong, or the caller gave up.
const NETWORK_EFFECTIVE_Q850_CAUSES: [u64; 11] = [1, 16, 17, 18, 19, 20, 21, 22, 27, 28, 31];
/// The cause "call rejected", which RFC 3398 also gives to the responses in [`NETWORK_REFUSAL_SIP_CODES`].
const Q850_CALL_REJECTED: u64 = 21;
/// The SIP status codes with which a network, and not the called party, rejects a call.
const NETWORK_REFUSAL_SIP_CODES: [u64; 4] = [401, 402, 403, 407];

/// The values by which facts are filtered and grouped. An unknown or ungrouped value is empty.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct GroupKey {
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

/// By field. Most are empty, and a vectorised `memcmp` is very slow on the dangling pointer of an empty string.
impl Ord for GroupKey {
    fn cmp(&self, other: &Self) -> Ordering {
        let [ours, theirs] = [self, other].map(|key| {
            [&key.payer, &key.ingress_trunk, &key.vendor, &key.egress_trunk, &key.destination, &key.currency]
        });
        let compare =
            |(a, b): (&String, &String)| if a.is_empty() || b.is_empty() { a.len().cmp(&b.len()) } else { a.cmp(b) };
        ours.into_iter().zip(theirs).map(compare).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}

impl PartialOrd for GroupKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

macro_rules! measures {
    ($($(#[$doc:meta])* $field:ident: $type:ty,)*) => {
        /// Counts and sums over CDR rows. Ratios are computed from them only at the end.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
        #[serde(default)]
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
    /// What the payer pays, as posted in its own currency.
    revenue: Amount,
    /// What the vendors charge, converted to the currency of the revenue if the row has an exchange rate.
    cost: Amount,
    /// What is owed to the vendor, in the vendor's own currency.
    owed: Amount,
    /// Unanswered rows whose egress trunk timed out or responded with 408 or 5xx, and gave no effective cause.
    trunk_failures: u64,
    /// Like `pdd_ms`, but without the time spent on earlier attempts.
    attempt_pdd_ms: u64,
    /// Facts whose destination name is from the payer's own rate deck. Only then may the payer see the name.
    sell_named: u64,
    /// Rows that [lack a cost](Cdr::is_uncosted).
    uncosted: u64,
}

impl Measures {
    /// Whether the payer was charged, if only by a correction.
    #[must_use]
    pub const fn has_charges(&self) -> bool {
        self.charges > 0 || self.revenue.0 != 0
    }
}

/// A contribution to the totals, in one currency.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TotalsContribution {
    /// The group that it belongs to.
    pub key: GroupKey,
    /// What it adds.
    pub measures: Measures,
}

impl TotalsContribution {
    /// The facts of a row. The first has the traffic, and the others only amounts. Those that count a charge are in the
    /// order of the paid ones among [`Cdr::charges`].
    #[must_use]
    pub fn of(row: &Cdr) -> Vec<Self> {
        let text = |column| row.get(column).to_owned();
        let (sell, profit) = (row.sell_charge(), row.amount(Column::Profit));
        let key = GroupKey {
            payer: row.customer().to_owned(),
            ingress_trunk: text(Column::IngressTrunk),
            vendor: text(Column::EgressAccount),
            egress_trunk: text(Column::EgressTrunk),
            destination: text(Column::Destination),
            currency: sell.as_ref().map_or(row.get(Column::Currency), |sell| sell.posted().1).to_owned(),
        };
        let mut facts = vec![Self { key: key.clone(), measures: traffic(row) }];
        let others = row.other_charges();
        if let Some(sell) = &sell {
            let cost = match profit {
                // The profit may be that from the reseller's charge.
                Some(_) if others.iter().any(|charge| charge.role == ChargeRole::Reseller) => converted_cost(row),
                Some(profit) => sell.amount - profit,
                None => Amount(0),
            };
            let cost = sell.exchange_rate().map_or(cost, |rate| Amount::of(cost.to_decimal().saturating_mul(rate)));
            facts[0].measures += Measures { cost, ..money(sell) };
        }
        if let Some(buy) = row.buy_charge() {
            let (owed, currency) = buy.posted();
            let is_converted = sell.is_some() && profit.is_some();
            let measures = Measures { cost: if is_converted { Amount(0) } else { owed }, ..money(&buy) };
            if currency == key.currency {
                facts[0].measures += measures;
            } else {
                facts.push(Self { key: GroupKey { currency: currency.to_owned(), ..key.clone() }, measures });
            }
        }
        // The cost of inbound minutes is set against the revenue from the account that was called.
        let called = others.iter().find(|charge| charge.pays() && charge.role.is_inbound());
        let called = called.map_or(&key.payer, |charge| &charge.account);
        for charge in &others {
            let mut key = GroupKey {
                destination: charge.destination.clone(),
                currency: charge.posted().1.to_owned(),
                ..key.clone()
            };
            if charge.pays() {
                key.payer.clone_from(&charge.account);
            } else {
                (key.payer, key.vendor) = (called.clone(), charge.account.clone());
            }
            facts.push(Self { key, measures: Measures { sell_named: charge.pays().into(), ..money(charge) } });
        }
        if row.is_correction() {
            facts.iter_mut().for_each(|fact| fact.measures.charges = 0);
        }
        facts
    }
}

/// The buy amount in the currency of the sell columns.
fn converted_cost(row: &Cdr) -> Amount {
    let bought = row.amount(Column::BuyAmount).unwrap_or_default();
    let rate = row.get(Column::ExchangeRate).parse().unwrap_or_default();
    Amount::of(bought.to_decimal().saturating_mul(rate))
}

fn money(charge: &Charge) -> Measures {
    let (amount, _) = charge.posted();
    if charge.pays() {
        Measures { charges: 1, billed_seconds: charge.billed_seconds, revenue: amount, ..Measures::default() }
    } else {
        Measures { cost: amount, owed: amount, ..Measures::default() }
    }
}

/// Whether an unanswered attempt failed because of the caller or the called party, and not because of a network.
fn is_user_failure(row: &Cdr) -> bool {
    let is_network_refusal = row.get(Column::EndedBy) == "switch"
        || row.integer(Column::SipCode).is_some_and(|code| NETWORK_REFUSAL_SIP_CODES.contains(&code));
    row.integer(Column::Q850).is_some_and(|cause| {
        NETWORK_EFFECTIVE_Q850_CAUSES.contains(&cause) && !(cause == Q850_CALL_REJECTED && is_network_refusal)
    })
}

fn traffic(row: &Cdr) -> Measures {
    let duration_ms = row.integer(Column::DurationMs).unwrap_or(0);
    let sell_named = (!row.get(Column::SellDestination).is_empty()).into();
    if row.is_correction() {
        return Measures { duration_ms, sell_named, ..Measures::default() };
    }
    let (is_final, is_answered) = (row.is_final(), row.is_answered());
    let is_effective = is_answered || is_user_failure(row);
    let is_trunk_failure = !is_effective
        && !row.get(Column::EgressTrunk).is_empty()
        && matches!(row.integer(Column::SipCode), Some(408 | 500..=599));
    let pdd_ms = row.integer(Column::PddMs);
    let attempt_pdd_ms = pdd_ms.map(|whole| {
        let progress = row.time(Column::Ringing).or_else(|| row.time(Column::Answered));
        progress.zip(row.time(Column::Started)).map_or(whole, |(to, from)| to.0.saturating_sub(from.0).min(whole))
    });
    let mos = row.amount(Column::Mos).map(|mos| mos.0.unsigned_abs() / 10_000);
    Measures {
        attempts: 1,
        calls: is_final.into(),
        answered: is_answered.into(),
        answered_calls: (is_final && is_answered).into(),
        effective_attempts: is_effective.into(),
        effective_calls: (is_final && is_effective).into(),
        duration_ms,
        pdd_ms: pdd_ms.unwrap_or(0),
        pdd_count: pdd_ms.is_some().into(),
        mos_hundredths: mos.unwrap_or(0),
        mos_count: mos.is_some().into(),
        trunk_failures: is_trunk_failure.into(),
        attempt_pdd_ms: attempt_pdd_ms.unwrap_or(0),
        sell_named,
        uncosted: row.is_uncosted().into(),
        ..Measures::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Column::*;

    fn facts(values: &[(Column, &str)]) -> Vec<TotalsContribution> {
        TotalsContribution::of(&Cdr::default().with(&[(Final, "true"), (Payer, "acme")]).with(values))
    }

    #[test]
    fn only_failures_of_the_users_are_effective_and_only_faults_count_against_a_trunk() {
        for (trunk, code, cause, by, expected) in [
            ("alpha", "486", "17", "callee", (1, 0)),
            ("alpha", "603", "21", "callee", (1, 0)),
            ("alpha", "487", "16", "caller", (1, 0)),
            ("alpha", "408", "19", "switch", (1, 0)),
            ("alpha", "403", "21", "callee", (0, 0)),
            ("alpha", "503", "34", "callee", (0, 1)),
            ("alpha", "408", "102", "switch", (0, 1)),
            ("", "402", "21", "switch", (0, 0)),
            ("", "503", "42", "switch", (0, 0)),
        ] {
            let measures = facts(&[(EgressTrunk, trunk), (SipCode, code), (Q850, cause), (EndedBy, by)])[0].measures;
            assert_eq!((measures.effective_calls, measures.trunk_failures), expected, "{code} from {trunk:?}");
        }
    }

    #[test]
    fn a_vendors_post_dial_delay_excludes_earlier_attempts() {
        let row = [(Started, "2026-01-01T00:00:04.000Z"), (Ringing, "2026-01-01T00:00:05.500Z"), (PddMs, "5500")];
        let measures = facts(&row)[0].measures;
        assert_eq!((measures.pdd_ms, measures.attempt_pdd_ms, measures.pdd_count), (5_500, 1_500, 1));
    }

    fn amounts(facts: &[TotalsContribution]) -> Vec<(&str, &str, [i64; 3])> {
        let sums = |it: &Measures| [it.revenue.0, it.cost.0, it.owed.0];
        facts.iter().map(|fact| (&*fact.key.payer, &*fact.key.currency, sums(&fact.measures))).collect()
    }

    #[test]
    fn a_cost_is_counted_once_and_converted_if_there_is_an_exchange_rate() {
        let row = [(SellAmount, "0.000100"), (Currency, "EUR"), (BuyAmount, "0.000080"), (BuyCurrency, "USD")];
        assert_eq!(amounts(&facts(&row)), [("acme", "EUR", [100, 0, 0]), ("acme", "USD", [0, 80, 80])]);
        let converted = facts(&[&row[..], &[(Profit, "0.000030")]].concat());
        assert_eq!(amounts(&converted), [("acme", "EUR", [100, 70, 0]), ("acme", "USD", [0, 0, 80])]);
    }

    #[test]
    fn the_cost_of_an_inbound_call_is_set_against_the_called_account() {
        let charge = |role: &str, account: &str, amount: &str| {
            serde_json::json!({
                "role": role, "account": account, "destination": "Toll-free", "billed_seconds": 60,
                "amount": amount, "currency": "EUR",
            })
        };
        let others =
            serde_json::json!([charge("called", "shop", "0.000050"), charge("ingress_vendor", "telco", "0.000020")]);
        let facts = facts(&[(OtherCharges, &others.to_string())]);
        assert_eq!(amounts(&facts[1..]), [("shop", "EUR", [50, 0, 0]), ("shop", "EUR", [0, 20, 20])]);
        assert_eq!(
            (facts[1].measures.sell_named, facts[2].measures.sell_named, &*facts[2].key.vendor),
            (1, 0, "telco")
        );
    }
}
