//! `[[deck.import]]`: how to read a deck's rate sheets.

use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::ANY_STRING_SYNTAX;
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueError, ValueResult, items, text};
use crate::import_options::{ImportOptionError, ImportOptions, ImportProfile, STORED_COUNTRY_MARKER};

table! {
    /// The options of [`tandem import rates`](commands.md#tandem-import-rates) for sheets of one layout. See
    /// [Import profiles](../billing/records-and-rates.md#import-profiles).
    #[section(heading = "Import profiles")]
    impl ImportProfile {
        /// The headers of the layout, in order. Without them, the profile applies to every sheet that no other profile
        /// fits.
        headers: Vec<String> = ANY_STRING_SYNTAX.list(),
        /// The import options.
        options: Vec<(String, String)> = options(),
    }
}

/// The descriptions of [`ImportOptions::STORED_OPTIONS`].
const IMPORT_OPTION_DESCRIPTIONS: [(&str, &str); ImportOptions::STORED_OPTIONS.len()] = [
    ("sheet", "The sheet to import from a workbook"),
    ("column", r#"`"HEADER=FIELD"`: the field of a column"#),
    ("ignore_column", "Columns to skip"),
    ("remark", "The meaning of a remark: open, closed or deleted"),
    ("ignore_note", "Skip titles and notes that contain this text, or the sheet of this name"),
    ("skip_line", "Skip every line that begins with these words, even a rate"),
    ("from_note", "Read the effective date from the title that contains this text"),
    ("increment", "Billing increment for rows without one, such as 60/1"),
    ("prefix_increment", "The same for the rows below a prefix or in a country, such as 52=60/60 or Mexico=60/60"),
    ("timezone", "Time zone of dates without an offset, such as Europe/Berlin or +01:00"),
    ("country_prefix", "The country code that the prefixes of the file lack, such as 44"),
    (
        "tech_prefix",
        "The tech prefix to remove from every prefix of the file, such as 101#. Several with commas, or none",
    ),
    ("prefix", "The destination prefix of all rows, if the file has no column for it"),
    ("origin", "The zone for a label in the origin column, or any, or invalid"),
    ("band", "The time band for a label in the band column, or any"),
    ("dash", "Whether 20-22 is a range of prefixes, or joins to 2022"),
    ("dates", "How to read 03/02/2027 if no other date in the file settles it"),
    ("decimal", "The decimal sign, if prices such as 1,250 are ambiguous"),
    (
        "deleted",
        "Prefixes that the file marks as deleted: closed (the default) blocks them, removed lets a shorter prefix \
         apply",
    ),
    ("duplicates", "Which of two rates for one prefix and date to import"),
    ("rate_unit", "Rates are in whole units or cents, per minute or per so many seconds: whole, cents, cents/30"),
    ("fee_unit", "Connection fees are in whole units or cents"),
];

/// The options are read by the parser of the command line, which also checks them against each other.
fn options() -> FieldDeclaration<Vec<(String, String)>> {
    let declare = |(key, meaning)| {
        let list = ANY_STRING_SYNTAX.list().named(key, meaning);
        let one = ANY_STRING_SYNTAX.optional().named(key, meaning);
        match key {
            "skip_line" => (list.since(21), one),
            "prefix_increment" => (list.value_since(STORED_COUNTRY_MARKER, 24), one),
            "tech_prefix" => (list, one.since(24)),
            _ => (list, one),
        }
    };
    let declared = IMPORT_OPTION_DESCRIPTIONS.map(|option| (option.0, declare(option)));
    let columns = declared
        .iter()
        .flat_map(|(key, (list, one))| if ImportOptions::is_repeatable(key) { list.columns() } else { one.columns() });
    let columns = columns.cloned().collect();
    FieldDeclaration::<Vec<(String, String)>>::group(
        columns,
        Box::new(|_, fields| Some(read_options(fields))),
        Box::new(move |_, options, output| {
            for (key, (list, one)) in &declared {
                let mut values = options.iter().filter(|(name, _)| name == key).map(|(_, value)| value.clone());
                match ImportOptions::is_repeatable(key) {
                    true => list.write(&values.collect(), output),
                    false => one.write(&values.next_back(), output),
                }
            }
        }),
    )
}

fn read_options(fields: &mut FieldReader<'_, '_>) -> Vec<(String, String)> {
    let mut profile = ImportOptions::default();
    for &option in ImportOptions::STORED_OPTIONS {
        fields.get(option, |value| match ImportOptions::is_repeatable(option) {
            true => items(value)?.into_iter().try_for_each(|item| set(&mut profile, option, item)),
            false => set(&mut profile, option, value),
        });
    }
    profile.to_stored(Vec::new()).options
}

fn set(profile: &mut ImportOptions, option: &str, value: &SpannedTomlValue<'_>) -> ValueResult<()> {
    profile.set(option, text(value)?).map_err(|ImportOptionError { what, hint }| ValueError {
        span: value.span(),
        what,
        hint,
    })
}
