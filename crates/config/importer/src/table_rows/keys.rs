//! The columns of a file with rows of a table, derived from the table's declaration.

use crate::columns::FieldSpec;
use crate::spelling::plain;
use schema::Kind;
use schema::column::{Column as Declared, TableDescription};
use std::sync::LazyLock;

pub(super) const IMPORTABLE_KINDS: [Kind; 5] = [Kind::Deck, Kind::Plan, Kind::Account, Kind::Trunk, Kind::Route];

/// Common headers for some keys.
const TABLE_KEY_HEADER_ALIASES: [(Kind, &str, &[&str]); 11] = [
    (Kind::Account, "balance", &["openingbalance"]),
    (Kind::Account, "vendor_balance", &["openingvendorbalance"]),
    (Kind::Account, "invoice.name", &["company", "companyname", "legalname"]),
    (Kind::Account, "channels", &["capacity", "maxcalls"]),
    (Kind::Trunk, "channels", &["capacity", "maxcalls"]),
    (Kind::Trunk, "ingress.from", &["sourceip", "sourceips"]),
    (Kind::Trunk, "egress.gateways", &["gateway"]),
    (Kind::Trunk, "egress.gateways.transport", &["transport"]),
    (Kind::Trunk, "egress.buy_deck", &["buydeck"]),
    (Kind::Route, "prefix", &["prefixes", "code"]),
    (Kind::Route, "trunks", &["trunk"]),
];

static IMPORTABLE_TABLE_KEYS: LazyLock<[ImportableTableKeys; IMPORTABLE_KINDS.len()]> =
    LazyLock::new(|| IMPORTABLE_KINDS.map(ImportableTableKeys::declared));

/// A key that a column can hold.
pub(super) struct ColumnKey {
    /// Its dotted path, such as `ingress.from`.
    pub(super) path: &'static str,
    pub(super) declared: &'static Declared,
    /// Whether it belongs to the items of a list.
    pub(super) is_of_items: bool,
}

/// The keys of a table, and the importer's field for each at the same index.
pub(super) struct ImportableTableKeys {
    pub(super) keys: Vec<ColumnKey>,
    pub(super) columns: Vec<FieldSpec>,
}

impl ImportableTableKeys {
    pub(super) fn of(kind: Kind) -> Option<&'static Self> {
        IMPORTABLE_KINDS.iter().position(|known| *known == kind).map(|at| &IMPORTABLE_TABLE_KEYS[at])
    }

    fn declared(kind: Kind) -> Self {
        let parent = kind.parent().and_then(|it| Some((it.as_str(), it.section().column("name")?)));
        let mut keys = Vec::from_iter(parent.map(|(path, declared)| ColumnKey { path, declared, is_of_items: false }));
        add_keys(kind.section(), "", &mut keys);
        keys.retain(|key| kind.child().is_none_or(|child| key.path != child.as_str()));
        let column = |key: &ColumnKey| {
            let is_unique = keys.iter().filter(|other| other.declared.key == key.declared.key).count() == 1;
            let mut spellings = Vec::from_iter((is_unique && key.path.contains('.')).then(|| plain(key.declared.key)));
            if key.path == "name" {
                spellings.extend([kind.to_string(), format!("{kind}name")]);
            }
            let synonyms =
                TABLE_KEY_HEADER_ALIASES.iter().filter(|it| (it.0, it.1) == (kind, key.path)).flat_map(|it| it.2);
            let spellings = Vec::from_iter(spellings.into_iter().map(|it| &*it.leak()).chain(synonyms.copied())).leak();
            let identifies = matches!((kind, key.path), (_, "name") | (Kind::Route, "plan" | "prefix"));
            if identifies { FieldSpec::needed(key.path, spellings) } else { FieldSpec::optional(key.path, spellings) }
        };
        Self { columns: keys.iter().map(column).collect(), keys }
    }

    /// The key that an unknown header may mean.
    pub(super) fn nearest(&self, header: &str) -> Option<&'static str> {
        let names: Vec<&str> = self.keys.iter().map(|key| key.declared.key).collect();
        let near = schema::document::nearest(&header.replace(' ', "_"), &names)?;
        self.keys.iter().find(|key| key.declared.key == near).map(|key| key.path)
    }
}

fn add_keys(section: &'static TableDescription, above: &str, keys: &mut Vec<ColumnKey>) {
    let item = section.short_form();
    for declared in section.columns.iter().filter(|column| Some(column.key) != item) {
        let path = &*format!("{above}{}", declared.key).leak();
        if declared.is_list || declared.nested().is_none() {
            keys.push(ColumnKey { path, declared, is_of_items: item.is_some() });
        }
        if let Some(inner) = declared.nested().filter(|inner| !declared.is_list || inner.short_form().is_some()) {
            add_keys(inner, &format!("{path}."), keys);
        }
    }
}
