//! The options that say how to read a rate sheet. The node stores them with the deck.

use super::{ImportOptions, named};
use api::ImportOption;
use clap::Args;

/// The import profile of a rate sheet.
#[derive(Args)]
pub(crate) struct RateImportProfile {
    /// Effective date for rows without one: 2026-01-31, or RFC 3339.
    #[arg(long, value_name = "DATE")]
    from: Option<String>,
    /// Read the effective date from the title that contains this text.
    #[arg(long, value_name = "TEXT")]
    from_note: Option<String>,
    /// How to read 03/02/2027 if no other date in the file settles it.
    #[arg(long, value_parser = ["day-first", "month-first"], value_name = "ORDER")]
    dates: Option<String>,
    /// The decimal sign, if prices such as 1,250 are ambiguous.
    #[arg(long, value_parser = ["comma", "point"], value_name = "SIGN")]
    decimal: Option<String>,
    /// Prefixes that the file marks as deleted: closed (the default) blocks them, removed lets a shorter prefix apply.
    #[arg(long, value_parser = ["closed", "removed"], value_name = "ACTION")]
    deleted: Option<String>,
    /// The meaning of a remark: open, closed or deleted. Repeatable.
    #[arg(long, value_name = "TEXT=MEANING")]
    remark: Vec<String>,
    /// Skip titles and notes that contain this text, or the sheet of this name. Repeatable.
    #[arg(long, value_name = "TEXT")]
    ignore_note: Vec<String>,
    /// Skip every line that begins with these words, even a rate. Repeatable.
    #[arg(long, value_name = "TEXT")]
    skip_line: Vec<String>,
    /// Billing increment for rows without one, such as 60/1.
    #[arg(long, value_name = "INITIAL/NEXT")]
    increment: Option<String>,
    /// The same for the rows below a prefix or in a country, such as 52=60/60 or Mexico=60/60. Repeatable.
    #[arg(long, value_name = "PREFIX=INCREMENT")]
    prefix_increment: Vec<String>,
    /// Time zone of dates without an offset, such as Europe/Berlin or +01:00.
    #[arg(long, allow_hyphen_values = true, value_name = "ZONE")]
    timezone: Option<String>,
    /// The country code that the prefixes of the file lack, such as 44.
    #[arg(long, value_name = "CODE")]
    country_prefix: Option<String>,
    /// The tech prefix to remove from every prefix of the file, such as 101#. Several with commas, or none.
    #[arg(long, value_name = "DIGITS")]
    tech_prefix: Option<String>,
    /// The destination prefix of all rows, if the file has no column for it.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// The zone for a label in the origin column, or any, or invalid. Repeatable.
    #[arg(long, value_name = "LABEL=ZONE")]
    origin: Vec<String>,
    /// The time band for a label in the band column, or any. Repeatable.
    #[arg(long, value_name = "LABEL=BAND")]
    band: Vec<String>,
    /// Whether 20-22 is a range of prefixes, or joins to 2022.
    #[arg(long, value_parser = ["range", "join"], value_name = "MEANING")]
    dash: Option<String>,
    /// Which of two rates for one prefix and date to import.
    #[arg(long, value_parser = ["highest", "lowest"], value_name = "CHOICE")]
    duplicates: Option<String>,
    /// Rates are in whole units or cents, per minute or per so many seconds: whole, cents, cents/30.
    #[arg(long, value_name = "UNIT")]
    rate_unit: Option<String>,
    /// Connection fees are in whole units or cents.
    #[arg(long, value_parser = ["whole", "cents"], value_name = "UNIT")]
    fee_unit: Option<String>,
    /// If the headers have changed: changed keeps the stored options, new uses none of them.
    #[arg(long, value_parser = ["changed", "new"], value_name = "ANSWER")]
    layout: Option<String>,
}

impl RateImportProfile {
    /// The options that were given. The others are omitted, so that the stored ones apply.
    pub(super) fn options(&self) -> ImportOptions {
        [
            named("from", &self.from),
            named("from_note", &self.from_note),
            named("dates", &self.dates),
            named("decimal", &self.decimal),
            named("deleted", &self.deleted),
            named("remark", &self.remark),
            named("ignore_note", &self.ignore_note),
            named("skip_line", &self.skip_line),
            named("increment", &self.increment),
            named("prefix_increment", &self.prefix_increment),
            named("timezone", &self.timezone),
            named("country_prefix", &self.country_prefix),
            named("tech_prefix", &self.tech_prefix),
            named("prefix", &self.prefix),
            named("origin", &self.origin),
            named("band", &self.band),
            named("dash", &self.dash),
            named("duplicates", &self.duplicates),
            named("rate_unit", &self.rate_unit),
            named("fee_unit", &self.fee_unit),
            named("layout", &self.layout),
        ]
        .concat()
    }
}

/// An option as it is typed in a shell.
pub(super) fn as_argument(option: &ImportOption) -> String {
    let value = format!("{}{}", option.value, option.input.as_deref().unwrap_or_default());
    let value = value.replace(char::is_control, " ");
    let name = option.option.replace('_', "-");
    // A value that starts with a dash would be taken for an option.
    let join = if value.starts_with('-') { '=' } else { ' ' };
    match value.chars().all(|sign| sign.is_alphanumeric() || "=/+-_.:".contains(sign)) {
        true => format!("--{name}{join}{value}"),
        false => format!("--{name}{join}'{}'", value.replace('\'', r"'\''")),
    }
}
