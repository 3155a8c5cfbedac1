//! Numbers, durations, local times and the results of simulations as text.

use crate::context::Cx;
use maud::{Markup, html};
use primitives::clock::Wall;

pub(crate) fn count(number: u64) -> String {
    grouped(&number.to_string())
}

/// Separates the thousands of a decimal number.
pub(crate) fn grouped(number: &str) -> String {
    let (sign, rest) = number.split_at(usize::from(number.starts_with('-')));
    let (whole, tail) = rest.split_at(rest.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(rest.len()));
    let mut text = sign.to_owned();
    for (at, digit) in whole.chars().enumerate() {
        if at > 0 && (whole.len() - at) % 3 == 0 {
            text.push(',');
        }
        text.push(digit);
    }
    text + tail
}

/// A text with a capital first letter.
pub(crate) fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

/// The first `most` characters of a text.
pub(crate) fn shortened(text: &str, most: usize) -> String {
    text.char_indices().nth(most).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// A line of a simulation on past calls, with its amounts rounded unless that would make them zero.
pub(crate) fn simulated(line: &str) -> String {
    let round = |word: &str| match word.parse::<f64>() {
        Ok(amount) if word.contains('.') && amount.abs() >= 0.01 => format!("{amount:.2}"),
        _ => word.to_owned(),
    };
    capitalised(&match line.split(' ').collect::<Vec<_>>()[..] {
        ["of", all, "calls", moved, ref rest @ ..] => format!("{moved} of {all} calls {}", rest.join(" ")),
        ["cost" | "profit", ..] => {
            line.split(' ').map(round).collect::<Vec<_>>().join(" ").replace(", not ", " instead of ")
        }
        [ref start @ .., "loss", "of", loss, currency] => {
            format!("{} loss of {} {currency}", start.join(" "), round(loss))
        }
        _ => line.to_owned(),
    })
}

/// `1:05` or `2:01:05`.
pub(crate) fn duration(ms: u64) -> String {
    let (hours, minutes, seconds) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60);
    if hours > 0 { format!("{hours}:{minutes:02}:{seconds:02}") } else { format!("{minutes}:{seconds:02}") }
}

/// A time in the user's zone, without the date if that is today.
pub(crate) fn time(cx: &Cx, at: Wall) -> Markup {
    let (local, now) = (cx.local(at), cx.local(api::now()));
    let format = match local.year() == now.year() {
        true if local.date() == now.date() => "%H:%M:%S",
        true => "%-d %b %H:%M:%S",
        false => "%-d %b %Y %H:%M",
    };
    element(cx, at, &local.strftime(format).to_string())
}

/// `5 min ago` or `in 2 h`.
pub(crate) fn ago(cx: &Cx, at: Wall) -> Markup {
    let now = api::now();
    let span = match now.0.abs_diff(at.0) / 1000 {
        seconds @ ..60 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", (seconds + 43_200) / 86_400),
    };
    element(cx, at, &if at > now { format!("in {span}") } else { format!("{span} ago") })
}

fn element(cx: &Cx, at: Wall, text: &str) -> Markup {
    let full = cx.local(at).strftime("%a %-d %b %Y %H:%M:%S %Z").to_string();
    html! { time datetime=(api::show_time(at)) title=(full) { (text) } }
}

/// The value of a date and time field.
pub(crate) fn input_time(cx: &Cx, at: Wall) -> String {
    cx.local(at).strftime("%Y-%m-%dT%H:%M").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulations_are_reworded_and_rounded() {
        for (line, shown) in [
            ("of 71 calls 3 would take another route", "3 of 71 calls would take another route"),
            ("profit -2.948934 EUR, not 1.396066", "Profit -2.95 EUR instead of 1.40"),
            ("account 1.234: a total loss of 0.00484 EUR", "Account 1.234: a total loss of 0.00484 EUR"),
            ("3 via trunk 1.234 instead of trunk b", "3 via trunk 1.234 instead of trunk b"),
        ] {
            assert_eq!(simulated(line), shown);
        }
    }

    #[test]
    fn only_the_whole_part_is_grouped() {
        for (number, shown) in [("999", "999"), ("-1000", "-1,000"), ("1234567.12345", "1,234,567.12345"), ("", "")] {
            assert_eq!(grouped(number), shown);
        }
    }
}
