//! Columns that are stored and exported but have no effect yet. An operator who sets one gets a note.

use crate::document::Document;
use crate::row::Row;

/// A column, or some of its values, that is stored but has no effect yet.
struct UnimplementedColumn {
    column: &'static str,
    is_used: fn(&Row) -> bool,
    /// The behaviour that applies regardless of the column's value.
    meanwhile: &'static str,
}

/// The columns that have no effect yet. When implementing a column, remove it here and update its description.
const UNIMPLEMENTED_COLUMNS: &[UnimplementedColumn] = &[UnimplementedColumn {
    column: "emergency_address",
    is_used: |row| matches!(row, Row::Number(number) if number.emergency_address.is_some()),
    meanwhile: "it is not sent with calls; write `location`",
}];

impl Document {
    /// One note per column that the document sets but that has no effect yet, with its first location.
    #[must_use]
    pub fn not_in_force(&self) -> Vec<String> {
        UNIMPLEMENTED_COLUMNS.iter().filter_map(|column| self.use_of(column)).collect()
    }

    fn use_of(&self, UnimplementedColumn { column, is_used, meanwhile }: &UnimplementedColumn) -> Option<String> {
        let mut uses = self.rows().filter(|row| is_used(row));
        let first = uses.next()?.key();
        let place = self.place(&first, column).map_or_else(|| first.to_string(), |place| place.to_string());
        let more = match uses.count() {
            0 => String::new(),
            more => format!(" (and {more} more)"),
        };
        Some(format!("{place}{more}: `{column}` is stored but has no effect yet: {meanwhile}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(text: &str) -> Vec<String> {
        Document::parse(&[("t.toml".into(), text.to_owned())]).expect("it reads").not_in_force()
    }

    #[test]
    fn dormant_settings_are_reported_with_their_location() {
        let text = "[[plan]]\nname = \"p\"\nmargin = \"0.01\"\norder = \"quality\"\n\
                    [[number]]\nnumber = \"+442071230000\"\nto = \"user:x\"\nemergency_address = \"1 High St\"\n\
                    [[number]]\nnumber = \"+442071230001\"\nto = \"user:x\"\nemergency_address = \"2 High St\"\n";
        let messages = messages(text);
        assert_eq!(messages.len(), 1, "{messages:#?}");
        assert!(messages[0].starts_with("t.toml:8 (and 1 more): `emergency_address`"), "{messages:#?}");
    }

    #[test]
    fn active_settings_are_not_reported() {
        assert_eq!(messages("[[plan]]\nname = \"p\"\norder = \"weight\"\n"), [""; 0]);
    }
}
