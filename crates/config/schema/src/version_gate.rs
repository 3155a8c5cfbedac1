//! The version gate: refuses the tables, columns and values that some cluster member does not support yet.
//!
//! A member on an older release stores a row without the columns that it does not know, and still lacks them after its
//! own upgrade. An unknown value or table stops it. So whatever is declared with `since` may not be written until every
//! member supports that inter-node protocol version.

use crate::column::output::SchemaAddition;
use crate::document::Document;
use crate::error::Error;
use crate::row::{Kind, Row, all_columns};
use crate::tables::Tables;
use crate::validate::{MAX_VALIDATION_ERRORS, ValidationError};
use placement::Cluster;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// For each table, the first protocol version that supports all of it.
static TABLE_FULL_SUPPORT_PROTOCOLS: LazyLock<BTreeMap<Kind, u32>> = LazyLock::new(|| {
    let newest = |kind: Kind| {
        let columns = kind.section().all_columns();
        let values = columns.iter().flat_map(|column| &column.later_values).map(|(_, since)| *since);
        columns.iter().map(|column| column.since).chain(values).fold(kind.section().since, u32::max)
    };
    Kind::all().map(|kind| (kind, newest(kind))).collect()
});

/// The names and protocol versions of the members that do not support all additions. Empty if all run this release.
#[derive(Clone, Debug, Default)]
pub struct VersionGate(Vec<(String, u32)>);

impl VersionGate {
    /// The additions that some member of this cluster does not support.
    #[must_use]
    pub fn from(cluster: &Cluster) -> Self {
        let members: Vec<_> = cluster.members().values().map(|member| (&*member.name, member.protocol)).collect();
        Self::of(&members)
    }

    /// The additions that a node with this protocol version does not support.
    #[must_use]
    pub fn from_node(name: &str, protocol: u32) -> Self {
        Self::of(&[(name, protocol)])
    }

    /// Whether all members support all additions.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether some cluster member does not support a column yet.
    #[must_use]
    pub fn has(&self, key: &str) -> bool {
        all_columns().iter().any(|column| column.key == key && self.lacks(column.since))
    }

    fn of(nodes: &[(&str, u32)]) -> Self {
        let older =
            nodes.iter().filter(|(_, protocol)| TABLE_FULL_SUPPORT_PROTOCOLS.values().any(|since| protocol < since));
        Self(older.map(|(name, protocol)| ((*name).to_owned(), *protocol)).collect())
    }

    fn lacks(&self, since: u32) -> bool {
        self.0.iter().any(|(_, protocol)| *protocol < since)
    }

    /// Rejects rows that use an addition that some member does not support, with their file and line in the document.
    ///
    /// # Errors
    /// Returns each use, up to a hundred.
    pub fn check<'r>(
        &self,
        rows: impl IntoIterator<Item = &'r Row>,
        document: Option<&Document>,
    ) -> Result<(), Vec<Error>> {
        if self.0.is_empty() {
            return Ok(());
        }
        let faults = rows.into_iter().flat_map(|row| self.faults(row));
        let errors: Vec<Error> = faults.take(MAX_VALIDATION_ERRORS).map(|fault| fault.into_error(document)).collect();
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// Like [`VersionGate::check`], for all rows of the tables.
    ///
    /// # Errors
    /// Returns each use, up to a hundred.
    pub fn check_all(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut errors = Vec::new();
        Tables::default().steps(tables, |step| {
            if let Some(row) = step.row().filter(|_| errors.len() < MAX_VALIDATION_ERRORS) {
                errors.extend(self.check([row], None).err().into_iter().flatten());
            }
        });
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn faults<'w>(&'w self, row: &'w Row) -> impl Iterator<Item = ValidationError> + 'w {
        // There may be millions of rates, so look only at the rows of tables that have changed.
        let additions = if self.lacks(TABLE_FULL_SUPPORT_PROTOCOLS[&row.key().kind()]) {
            row.output().additions
        } else {
            Vec::new()
        };
        additions.into_iter().filter(|addition| self.lacks(addition.since)).map(|addition| self.fault(row, &addition))
    }

    fn fault(&self, row: &Row, &SchemaAddition { key, since, is_value }: &SchemaAddition) -> ValidationError {
        let older = self.0.iter().filter(|(_, protocol)| *protocol < since);
        let nodes = older.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        let part = if is_value { "this value of " } else { "" };
        ValidationError {
            key: row.key(),
            field: key,
            what: format!("{part}`{key}` is not supported by the older release on {nodes}, where it would be lost"),
            hint: format!(
                "upgrade {nodes} first, or remove permanently lost nodes with `tandem cluster remove`, then apply again"
            ),
            other: None,
            absent: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(text: &str) -> Document {
        Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("it reads")
    }

    fn complaint(nodes: &[(&str, u32)], text: &str) -> String {
        let document = document(text);
        let checked = VersionGate::of(nodes).check(document.rows(), Some(&document));
        checked.err().map_or_else(String::new, |errors| errors[0].to_string())
    }

    #[test]
    fn new_column_is_rejected_until_every_member_supports_it() {
        let text = "[[user]]\nname = \"a\"\npassword = \"p\"\n[[trunk]]\nname = \"b\"\nexternal_id = 'x'\n[trunk.ingress]\nfrom = [\"::1\"]\n";
        assert_eq!(complaint(&[("lon-1", 9), ("fra-1", 10)], text), "");
        let older = complaint(&[("lon-1", 8), ("fra-1", 9), ("ams-1", 3)], text);
        for part in ["tables.toml:6: trunk b", "`external_id`", "upgrade lon-1, ams-1 first"] {
            assert!(older.contains(part), "{part}: {older}");
        }
        assert!(!older.contains("fra-1"), "{older}");
    }

    #[test]
    fn rows_without_new_columns_are_accepted_with_older_members() {
        assert_eq!(complaint(&[("lon-1", 1)], "[[user]]\nname = \"a\"\npassword = \"p\"\n"), "");
    }

    #[test]
    fn tables_with_new_columns_are_rejected_for_an_older_node() {
        let mut tables = Tables::default();
        let rows = document("[[trunk]]\nname = \"a\"\nexternal_id = 'x'\n[trunk.ingress]\nfrom = [\"::1\"]\n")
            .rows()
            .cloned()
            .collect();
        tables.apply_unchecked(&crate::Change { put: rows, delete: Vec::new() });
        assert_eq!(VersionGate::of(&[("lon-1", 9)]).check_all(&tables), Ok(()));
        let errors = VersionGate::of(&[("lon-1", 8)]).check_all(&tables).expect_err("it would be lost there");
        assert!(errors[0].to_string().starts_with("trunk a: `external_id`"), "{errors:?}");
    }

    #[test]
    fn current_protocol_version_supports_all_additions() {
        assert_eq!(VersionGate::from_node("lon-1", placement::PROTOCOL_VERSION).0.len(), 0);
        assert!(VersionGate::from_node("lon-1", 4).has("destination"));
    }
}
