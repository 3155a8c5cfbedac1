//! Converts ledger entries, fees and bundle usage to API types.

use api::show_time;
use ledger::credit::{Calendar, Day};
use ledger::{EntryKind, EntryPosition, InvoicePart, Ledger, LedgerEntry, shown};
use primitives::clock::Wall;
use rating::ChargeRole;
use schema::{Account, Bundle, Currency, Prefix, Tables};

/// An entry, with its amounts in the notation of `currency`.
pub fn entry(entry: &LedgerEntry, currency: Option<Currency>) -> api::LedgerEntry {
    let common = |kind: &str, name: &str| api::LedgerEntry {
        id: entry.id.clone(),
        date: entry.day.to_string(),
        kind: kind.to_owned(),
        name: name.to_owned(),
        amount: shown(entry.amount, currency),
        at: entry.at.map(|at| show_time(Wall(at))),
        ..api::LedgerEntry::default()
    };
    match &entry.item {
        EntryKind::Payment(payment) if payment.correction.is_empty() => common("payment", &payment.reference),
        EntryKind::Payment(payment) => {
            api::LedgerEntry { reason: Some(payment.correction.clone()), ..common("correction", &payment.reference) }
        }
        EntryKind::Fee { name, per, price, quantity, year } => api::LedgerEntry {
            per: Some(per.to_string()),
            price: Some(shown(*price, currency)),
            quantity: Some(*quantity),
            through: Some(Day(year.as_ref().map_or(entry.day.month().end, |year| year.end).0 - 1).to_string()),
            ..common("fee", name)
        },
        EntryKind::Bundle { name, seconds } => api::LedgerEntry { seconds: Some(*seconds), ..common("bundle", name) },
        EntryKind::Adjustment { reason } => {
            api::LedgerEntry { reason: Some(reason.clone()), ..common("adjustment", "") }
        }
        EntryKind::Invoice { number, part: InvoicePart::Tax } => common("tax", number),
        EntryKind::Invoice { number, part: InvoicePart::Rounding } => common("rounding", number),
        EntryKind::Invoice { number, part: InvoicePart::Refund } => common("credit_note", number),
    }
}

/// The cursor that continues a listing after this entry. It has only letters, digits and dots, so that a payment's
/// reference needs no quoting in a URL or a shell.
pub fn cursor(entry: &LedgerEntry) -> String {
    let (day, at, id) = entry.position();
    let id: String = id.bytes().flat_map(|byte| [byte >> 4, byte & 15]).map(|half| char::from(b'a' + half)).collect();
    format!("{}.{at}.{id}", day.0)
}

/// Parses a [`cursor`].
pub fn position(cursor: &str) -> Option<EntryPosition> {
    let mut parts = cursor.splitn(3, '.');
    let (day, at) = (Day(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?);
    let half = |letter: &u8| letter.checked_sub(b'a').filter(|half| *half < 16);
    let id = parts.next()?.as_bytes().chunks(2).map(|pair| Some((half(pair.first()?)? << 4) | half(pair.get(1)?)?));
    Some((day, at, String::from_utf8(id.collect::<Option<_>>()?).ok()?))
}

/// Explains which bundle covers a charge of a simulated call, if any.
pub(crate) fn bundle_step(charge: &api::Charge, tables: &Tables, ledger: &Ledger, now: Wall) -> Option<String> {
    let role = ChargeRole::named(&charge.role)?;
    let account = tables.accounts().get(charge.account.as_deref()?)?;
    let [number, rate_prefix] = [&charge.number, &charge.prefix].map(|digits| Prefix::leading(digits));
    let bundle = rating::covering_bundle(&account.bundles, role, number, rate_prefix)?;
    let status = ledger.bundle_status(&account.name, bundle, Calendar::of(account.timezone.as_deref()).day(now));
    let (name, left) = (&bundle.name, status.left_seconds());
    Some(match left {
        0 => format!("the bundle {name} of {} covers the call, but is used up this month", account.name),
        _ => format!(
            "the bundle {name} of {} covers the call, with {}:{:02} minutes left",
            account.name,
            left / 60,
            left % 60
        ),
    })
}

/// The usage of an account's bundles in the month of `today`.
pub(crate) fn bundle_usage(account: &Account, ledger: &Ledger, today: Day) -> Vec<api::BundleUsage> {
    let usage = |bundle: &Bundle| {
        let status = ledger.bundle_status(&account.name, bundle, today);
        api::BundleUsage {
            name: bundle.name.to_string(),
            minutes: status.minutes,
            used_seconds: status.used_seconds,
            left_seconds: status.left_seconds(),
            credit: shown(status.credit, Some(account.currency)),
        }
    };
    account.bundles.iter().map(usage).collect()
}
