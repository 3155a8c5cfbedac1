//! The query parameters of imports.

use super::ImportParameters;
use importer::ImportOptions;
use schemars::JsonSchema;
use serde::Deserialize;

/// Defines an import's parameters: its own plus the common ones. `serde(flatten)` cannot refuse unknown ones.
macro_rules! parameters {
    ($name:ident { $($own:tt)* }) => {
        #[derive(Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub(super) struct $name {
            $($own)*
            /// Only show what would change.
            #[serde(default)]
            pub(super) dry_run: bool,
            /// Fail unless the tables are at this revision.
            pub(super) expect: Option<u64>,
            /// The name of the file, for messages.
            pub(super) file: Option<String>,
            /// Author of the revision.
            pub(super) who: Option<String>,
            /// Comment stored with the revision.
            pub(super) comment: Option<String>,
            /// The ID under which `/api/v1/imports` lists the import.
            pub(super) id: Option<String>,
        }
    };
}

/// As `parameters!`, for a CSV file or workbook.
macro_rules! sheet_parameters {
    ($name:ident { $($own:tt)* }) => {
        parameters!($name {
            $($own)*
            /// The sheet to import, if a workbook has several.
            sheet: Option<String>,
            /// Delete rows that are not in the file.
            #[serde(default)]
            replace: bool,
            /// The `since` of a dry run: fail instead of overwriting rows that have changed after it.
            since: Option<u64>,
        });

        impl $name {
            pub(super) fn how(&mut self, profile: ImportOptions) -> ImportParameters {
                let Self { sheet, replace, dry_run, expect, since, file, who, comment, id, .. } = self;
                let (sheet, file, who) = (sheet.take(), file.take(), who.take());
                let (replace, dry_run, expect, since) = (*replace, *dry_run, *expect, *since);
                let (comment, id) = (comment.take(), id.take());
                let overwrite = false;
                ImportParameters { profile, sheet, replace, overwrite, dry_run, expect, since, file, who, comment, id }
            }
        }
    };
}

parameters!(OfBackup {});

sheet_parameters!(OfRates {
    /// The deck. It must exist, because it sets the currency.
    pub(super) deck: String,
    /// Change nothing, and answer with the start of the file and with its errors as questions.
    #[serde(default)]
    pub(super) preview: bool,
    /// With `dry_run`: show the effect on the calls of the last `30m`, `1h` or `1d`.
    pub(super) simulate: Option<String>,
});

sheet_parameters!(OfNumbers {
    /// Allow rows to move from one account to another.
    #[serde(default, rename = "move")]
    pub(super) moves: bool,
    /// Allow caller IDs and destinations of other accounts.
    #[serde(default)]
    pub(super) allow_foreign: bool,
    /// Also replace what customers and operators have changed.
    #[serde(default)]
    pub(super) overwrite: bool,
    /// Account for rows without one.
    pub(super) account: Option<String>,
    /// Destination for rows without one, such as `trunk:acme-pbx`.
    pub(super) to: Option<String>,
    /// Put the numbers into stock. Those that are in use stay as they are.
    #[serde(default)]
    pub(super) stock: bool,
    /// Label for rows without one.
    pub(super) label: Option<String>,
    /// Country of numbers without a country code, such as `GB`.
    pub(super) country: Option<String>,
});

sheet_parameters!(OfPhoneNumbers {
    /// Country of numbers without a country code, such as `GB`.
    pub(super) country: Option<String>,
});

sheet_parameters!(OfZones {
    /// Begin the name of each zone with this deck's name, which keeps the zones of carriers apart.
    pub(super) deck: Option<String>,
});

sheet_parameters!(OfTable {
    /// Allow rows to move from one account to another.
    #[serde(default, rename = "move")]
    pub(super) moves: bool,
    /// Allow caller IDs and destinations of other accounts.
    #[serde(default)]
    pub(super) allow_foreign: bool,
    /// Also replace what customers and operators have changed.
    #[serde(default)]
    pub(super) overwrite: bool,
});

sheet_parameters!(OfUsers {
    /// Allow rows to move from one account to another.
    #[serde(default, rename = "move")]
    pub(super) moves: bool,
    /// Allow caller IDs and destinations of other accounts.
    #[serde(default)]
    pub(super) allow_foreign: bool,
    /// Also replace what customers and operators have changed.
    #[serde(default)]
    pub(super) overwrite: bool,
    /// Account for rows without one.
    pub(super) account: Option<String>,
    /// Country of numbers without a country code, such as `GB`.
    pub(super) country: Option<String>,
});

/// Describes [`ImportOptions::COLUMN_OPTIONS`].
#[derive(JsonSchema)]
#[expect(dead_code, reason = "`Profile::set` parses these, in the order in which they are given")]
pub(super) struct Columns {
    /// `HEADER=FIELD`: read a column, given by header or number, as a field.
    column: Option<Vec<String>>,
    /// Skip a column, given by header or number.
    ignore_column: Option<Vec<String>>,
}

/// Describes the rest of [`ImportOptions::RATE_OPTIONS`].
#[derive(JsonSchema)]
#[expect(dead_code, reason = "`Profile::set` parses these, in the order in which they are given")]
pub(super) struct RateProfile {
    /// `TEXT=MEANING`: a remark means `open`, `closed` or `deleted`.
    remark: Option<Vec<String>>,
    /// Skip titles and notes that contain this text, or the sheet of this name.
    ignore_note: Option<Vec<String>>,
    /// Skip every line that begins with these words, even a rate.
    skip_line: Option<Vec<String>>,
    /// Billing increment for rows without one, such as `60/1`.
    increment: Option<String>,
    /// Time zone of dates without an offset, such as `Europe/Berlin`.
    timezone: Option<String>,
    /// Effective date for rows without one (a date, or RFC 3339). Not stored.
    from: Option<String>,
    /// Read the effective date from the title that contains this text.
    from_note: Option<String>,
    /// `PREFIX=INITIAL/NEXT` or `COUNTRY=INITIAL/NEXT`: billing increment for those rows, if they have none.
    prefix_increment: Option<Vec<String>>,
    /// The country code that the prefixes of the file lack, such as `44`.
    country_prefix: Option<String>,
    /// The tech prefix to remove from every prefix of the file, such as `101#`. Several with commas, or `none`.
    tech_prefix: Option<String>,
    /// The destination prefix of all rows, if the file has no column for it.
    prefix: Option<String>,
    /// `LABEL=ZONE`: the zone for a label in the origin column, or `any` or `invalid`.
    origin: Option<Vec<String>>,
    /// `LABEL=BAND`: the time band for a label in the band column, or `any`.
    band: Option<Vec<String>>,
    /// Whether `20-22` is a range of prefixes or the prefix 2022.
    #[schemars(extend("enum" = ["range", "join"]))]
    dash: Option<String>,
    /// The order of day and month, if the dates of the file are ambiguous.
    #[schemars(extend("enum" = ["day-first", "month-first"]))]
    dates: Option<String>,
    /// The decimal sign, if the prices are ambiguous.
    #[schemars(extend("enum" = ["comma", "point"]))]
    decimal: Option<String>,
    /// Prefixes that the file marks as deleted: `closed` (default) blocks them, `removed` lets a shorter prefix apply.
    #[schemars(extend("enum" = ["closed", "removed"]))]
    deleted: Option<String>,
    /// Which of two rates for one prefix and date to import.
    #[schemars(extend("enum" = ["highest", "lowest"]))]
    duplicates: Option<String>,
    /// The unit of rates: `whole` or `cents`, per minute or per so many seconds, as in `cents/30`.
    rate_unit: Option<String>,
    /// The unit of connection fees.
    #[schemars(extend("enum" = ["whole", "cents"]))]
    fee_unit: Option<String>,
    /// If the headers fit no stored profile: `changed` keeps the stored options, `new` uses none. Not stored.
    #[schemars(extend("enum" = ["changed", "new"]))]
    layout: Option<String>,
}

/// How a file writes dates and amounts.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "`Profile::set` parses these")]
pub(super) struct Notation {
    /// How to read 03/02/2027.
    #[schemars(extend("enum" = ["day-first", "month-first"]))]
    dates: Option<String>,
    /// The decimal sign, if amounts such as 1,250 are ambiguous.
    #[schemars(extend("enum" = ["comma", "point"]))]
    decimal: Option<String>,
}
