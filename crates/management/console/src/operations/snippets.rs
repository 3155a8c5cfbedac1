//! Small pieces of text and links that several of the operator's pages use.

use crate::{Cx, segment, ui};
use ledger::credit::Money;
use maud::{Markup, html};
use primitives::clock::Wall;
use schema::Currency;

/// Stands for an unknown figure.
pub(super) const UNKNOWN_VALUE_DASH: &str = "–";

/// A count with its noun, whose plural ends in `s`.
pub(super) fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{} {noun}{}", ui::count(count), if count == 1 { "" } else { "s" })
}

/// A figure with its unit, or a dash.
pub(super) fn figure(value: Option<f64>, decimals: usize, unit: &str) -> String {
    value.map_or_else(|| UNKNOWN_VALUE_DASH.to_owned(), |value| format!("{value:.decimals$}{unit}"))
}

/// An amount to two decimal places, without its currency.
pub(super) fn rounded(amount: Money) -> String {
    format!("{:.2}", amount.to_decimal().round_dp(2))
}

/// An amount to two decimal places, with its currency.
pub(super) fn money(amount: Money, currency: Currency) -> String {
    format!("{} {currency}", rounded(amount))
}

/// The local time of day, after the weekday and date unless that is today.
pub(super) fn clock(cx: &Cx, at: Wall) -> String {
    let local = cx.local(at);
    let is_today = local.date() == cx.local(api::now()).date();
    local.strftime(if is_today { "%H:%M" } else { "%a %-d %b %H:%M" }).to_string()
}

/// A time as the API writes it, as a moment; 1970 if it is malformed.
pub(super) fn moment(text: &str) -> Wall {
    api::parse_time(text).unwrap_or_default()
}

/// A SIP status code with its reason phrase.
pub(super) fn sip_status(code: u64) -> String {
    format!("{code} {}", u16::try_from(code).map_or("", sip::status::reason))
}

pub(super) fn trunk_url(name: &str) -> String {
    format!("/trunks/{}", segment(name))
}

pub(super) fn call_url(id: &str) -> String {
    format!("/calls/{}", segment(id))
}

pub(super) fn account_url(name: &str) -> String {
    format!("/customers/{}", segment(name))
}

pub(super) fn spending_url(account: &str) -> String {
    format!("/fraud/accounts/{}", segment(account))
}

/// A trunk's name, as a link while the trunk exists.
pub(super) fn trunk_link(cx: &Cx, name: &str) -> Markup {
    html! { @if cx.view().trunk(name).is_some() { a href=(trunk_url(name)) { (name) } } @else { (name) } }
}
