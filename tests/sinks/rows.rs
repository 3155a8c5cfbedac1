//! Generated CDR rows.

use cdr::Cdr;
use cdr::Column as C;

/// 2026-03-28T00:00:00Z, the day before summer time begins in Europe.
pub(crate) const START_TIME_MS: u64 = 1_774_656_000_000;
/// Text that would end a string in SQL, an array or JSON.
pub(crate) const INJECTION_TEXT: &str = r#"x'); DROP TABLE cdr; -- "ü" \N {a,b} \"#;
const OTHER_CHARGES: &str = r#"[{"role":"called","account":"globex","destination":"Toll-free","billed_seconds":60,"amount":"0.020000","currency":"USD"},{"role":"ingress_vendor","account":"gamma","destination":"Inbound","billed_seconds":60,"amount":"0.005000","currency":"USD"}]"#;

/// Row `number` of a series in which two rows end every `step_ms`.
pub(crate) fn row(number: u64, step_ms: u64) -> Cdr {
    let pick = |values: &[&'static str]| values[usize::try_from(number).expect("small") % values.len()];
    let time = |before: u64| {
        let time = jiff::Timestamp::from_millisecond((START_TIME_MS + number / 2 * step_ms - before).cast_signed());
        format!("{:.3}", time.expect("in range"))
    };
    let call = format!("{}{number:x}", pick(&["a.", "B.", "a-"]));
    let called = format!("{}{:06}", pick(&["+4420", "+3314", "+447700"]), number * 7_919 % 1_000_000);
    let (account, vendor) = (pick(&["acme", "globex", "initech"]), pick(&["alpha", "beta"]));
    let row = Cdr::default().with(&[
        (C::Id, &format!("{call}-1")),
        (C::CallId, &call),
        (C::Attempt, "1"),
        (C::Final, pick(&["true", "true", "true", "false", "true", "true", "true"])),
        (C::Node, "fra-1"),
        (C::Started, &time(70_000)),
        (C::Ended, &time(0)),
        (C::IngressTrunk, &format!("{account}-pbx")),
        (C::IngressAccount, account),
        (C::EgressTrunk, &format!("{vendor}-1")),
        (C::EgressAccount, vendor),
        (C::CallerIn, pick(&["+493012345678", "anonymous", "101", "0049 30 555000", ""])),
        (C::CalledIn, &called.replace('+', "00")),
        (C::CalledE164, if number.is_multiple_of(11) { "" } else { &called }),
        (C::IngressCallId, &if number == 5 { INJECTION_TEXT.to_owned() } else { format!("{number}@pbx.example") }),
        (C::EgressCallId, &format!("{number}@tandem")),
        (C::Destination, pick(&["London", "Côte d'Ivoire", "UK Mobile"])),
        (C::IngressUser, pick(&["", "alice", "", "bob", ""])),
        (C::SipCode, pick(&["486", "503", "404"])),
        (C::Q850, pick(&["17", "41", "1"])),
    ]);
    if number % 4 == 3 {
        return row;
    }
    row.with(&[
        (C::Answered, &time(61_001)),
        (C::DurationMs, "61001"),
        (C::BilledSeconds, "62"),
        (C::SipCode, "200"),
        (C::Q850, "16"),
        (C::PddMs, "900"),
        (C::Mos, pick(&["4.40", "3.05", ""])),
        (C::Payer, account),
        (C::SellRate, "0.0120"),
        (C::SellAmount, "0.012400"),
        (C::Currency, "EUR"),
        (C::BuyAmount, "0.015000"),
        (C::BuyCurrency, "USD"),
        (C::ExchangeRate, "0.9173469387755102040816326531"),
        (C::Profit, pick(&["-0.001360", "-0.001360", "", "-0.001360", "-0.001360"])),
        (C::OtherCharges, if number.is_multiple_of(13) { OTHER_CHARGES } else { "" }),
    ])
}
