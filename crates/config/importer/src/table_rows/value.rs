//! Converts a cell to the JSON value of its declared column.

use super::packed::{MAX_CELL_DEPTH, depth};
use crate::cells::is_nothing;
use crate::dates::DateParser;
use crate::money::{PriceCell, PriceUnit, may_part_thousands, money};
use crate::prefix_cell::is_shortened;
use crate::values::{CellResult, flag, on_one_line, problem, whole};
use rust_decimal::Decimal;
use schema::column::{Column, JsonType};
use schema::import_options::{DateOrder, DecimalSign, ImportOptions};
use serde_json::{Value, json};

/// Whether a cell leaves its key as it is.
pub(super) fn is_empty(column: &Column, text: &str) -> bool {
    // In place of an amount, a dash may be zero or no limit.
    text.is_empty()
        || is_nothing(text)
            && column.value.format != Some("decimal")
            && !column.value.keywords.contains(&&*text.to_lowercase())
}

/// The notation of one file.
#[derive(Default)]
pub(super) struct CellReader {
    dates: Option<DateOrder>,
    decimal: Option<DecimalSign>,
    /// The first amount such as `1.250`, with its line.
    grouped: Option<(u32, String)>,
    /// The line that is being read.
    pub(super) line: u32,
    /// Whether another amount has shown that the point marks decimals.
    has_decimal_point: bool,
    /// The currencies that the amounts of the current line name.
    pub(super) currencies: Vec<&'static str>,
}

impl CellReader {
    pub(super) fn new(profile: &ImportOptions) -> Self {
        Self { dates: profile.dates, decimal: profile.decimal, ..Self::default() }
    }

    pub(super) fn ambiguous_amount(&self) -> Option<&(u32, String)> {
        self.grouped.as_ref().filter(|_| self.decimal.is_none() && !self.has_decimal_point)
    }

    pub(super) fn read(&mut self, column: &Column, header: &str, text: &str) -> CellResult<Value> {
        if text.contains('\u{fffd}') {
            return problem("the cell is not valid UTF-8", "save the file as UTF-8");
        }
        if !column.is_list {
            return self.item(column, header, text);
        }
        if let Ok(list @ Value::Array(_)) = serde_json::from_str(text) {
            if depth(&list) > MAX_CELL_DEPTH {
                return problem("the list is nested too deeply", "write only its items");
            }
            return Ok(list);
        }
        let separates = |sign: char| {
            matches!(sign, ';' | '|' | '\n' | '\u{2028}')
                || !column.value.is_free_text && (sign == ',' || sign.is_whitespace())
        };
        text.split(separates)
            .map(str::trim)
            .filter(|it| !it.is_empty())
            .map(|it| self.item(column, header, it))
            .collect()
    }

    fn item(&mut self, column: &Column, header: &str, text: &str) -> CellResult<Value> {
        let is_not = |what: &str, hint: &str| problem(format!("{text:?} is not {what}"), hint);
        match (column.kind(), column.value.format) {
            (JsonType::Boolean, _) => {
                flag(text).map_or_else(|| is_not("a flag", "write yes or no"), |it| Ok(it.into()))
            }
            (JsonType::Integer, _) => match whole(text).parse::<u64>() {
                Ok(number) if !may_part_thousands(&text.replace(',', "."), Some(DecimalSign::Comma)) => {
                    Ok(number.into())
                }
                Ok(_) | Err(_) => is_not("a whole number", "write only digits"),
            },
            (JsonType::Object(section), _) => match section.short_form() {
                Some(key) => Ok(json!({ key: text })),
                None => problem("the cell is not a list of tables", "write it as JSON: [{\"KEY\": \"VALUE\"}]"),
            },
            (JsonType::Text, _) if column.value.is_sensitive => Ok(text.into()),
            (JsonType::Text, Some("decimal")) if !text.ends_with('%') => self.amount(header, text),
            (JsonType::Text, Some("decimal")) if column.key.ends_with("percent") => {
                self.amount("", text.trim_end_matches(['%', ' ']))
            }
            (JsonType::Text, Some("date")) => self.date(text),
            (JsonType::Text, Some("iso-4217" | "iso-3166-alpha-2")) => Ok(text.to_uppercase().into()),
            (JsonType::Text, _) if is_shortened(text) && text.contains('+') => {
                problem(format!("{text:?} has lost digits in a spreadsheet"), "format the column as text")
            }
            (JsonType::Text, _) => {
                let keyword =
                    column.value.keywords.iter().find(|word| word.eq_ignore_ascii_case(&text.replace(' ', "_")));
                Ok(keyword.map_or_else(|| on_one_line(text).into(), |word| (*word).into()))
            }
        }
    }

    /// Reads an amount that may be negative: `-5.00`, `$-5.00`, `5.00-` or `(5.00)`.
    fn amount(&mut self, header: &str, text: &str) -> CellResult<Value> {
        let unsigned = match text.split_once(['-', '−', '–']) {
            Some((before, after)) if [before, after].iter().any(|it| !it.contains(char::is_numeric)) => {
                Some([before, after].concat())
            }
            _ => text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).map(str::to_owned),
        };
        let digits = unsigned.as_deref().filter(|it| !it.is_empty()).unwrap_or(text).trim();
        let PriceCell::Amount(amount, unit) = money(digits, self.decimal)? else {
            return problem(format!("{text:?} is not an amount"), "write a number, or leave the cell empty");
        };
        if may_part_thousands(digits.trim_matches(|sign: char| !sign.is_ascii_digit()), Some(DecimalSign::Comma)) {
            self.grouped.get_or_insert_with(|| (self.line, text.to_owned()));
        } else {
            self.has_decimal_point |= digits.rfind('.') > digits.rfind(',');
        }
        let of_header = PriceUnit::of_header(header);
        self.currencies.extend(unit.currency.or(of_header.currency));
        let amount = if unit.is_cents || of_header.is_cents { amount / Decimal::ONE_HUNDRED } else { amount };
        Ok(if unsigned.is_some() { Decimal::ZERO - amount } else { amount }.normalize().to_string().into())
    }

    fn date(&self, text: &str) -> CellResult<Value> {
        let stamp = DateParser::new(self.dates).read(0, text)?;
        match stamp.begin(DateOrder::DayFirst, None).filter(|_| !stamp.is_ambiguous()) {
            Some(day) => Ok(schema::time::show_short(day).into()),
            None => problem(
                format!("{text:?} may have the day or the month first"),
                "choose with --dates day-first or --dates month-first",
            ),
        }
    }
}
