//! Column declarations, and the description of each table that is derived from them.
//!
//! A row type is declared with `table!`. Each field states its description, its `Syntax`, its default, the protocol
//! version that introduced it and what a customer may do with it. The TOML reader and exporter, the version gate, the
//! OpenAPI schemas, the console's forms and `docs/reference/tables.md` all follow from that declaration.

pub(crate) mod field;
pub(crate) mod fields;
mod hours;
mod json;
pub(crate) mod output;
pub(crate) mod partial;
pub(crate) mod syntax;
pub(crate) mod table;
pub(crate) mod value;

pub use json::JsonFieldError;

/// The columns of a table, or of a table nested in a row.
#[derive(Debug)]
pub struct TableDescription {
    /// The heading on the reference page, such as `` `[trunk.ingress]` ``. OpenAPI schemas are named after it.
    pub heading: &'static str,
    /// The description, in Markdown.
    pub about: String,
    /// The columns, in the order of the manual, forms and CSV downloads.
    pub columns: Vec<Column>,
    /// The first inter-node protocol version that stores the table.
    pub since: u32,
    /// Whether it repeats some columns of another table, without their defaults.
    pub is_partial: bool,
    short_form: Option<&'static str>,
    export_order: &'static [&'static str],
}

/// One key of a table.
#[derive(Clone, Debug)]
pub struct Column {
    /// The key in TOML and JSON.
    pub key: &'static str,
    /// The description in Markdown, without a final full stop.
    pub meaning: &'static str,
    /// The type of the value, or of the items of a list.
    pub value: ValueType,
    /// That type for readers of the manual, in Markdown.
    pub label: String,
    /// Whether the value is a list.
    pub is_list: bool,
    /// Whether a new row must have it.
    pub is_required: bool,
    /// The default, if it is a constant.
    pub default: Option<serde_json::Value>,
    /// What the manual says instead of a constant default.
    pub unset: &'static str,
    /// The first inter-node protocol version that stores the column.
    pub since: u32,
    /// Values that were added later: a part of their text, and their first protocol version.
    pub later_values: Vec<(&'static str, u32)>,
    /// What a customer may do with the column in its own rows.
    pub customer: CustomerAccess,
    exported: ColumnExportPolicy,
    /// The most items of a list, and the hint for a longer one.
    most: Option<(usize, &'static str)>,
}

/// The values that a column takes.
#[derive(Clone, Copy, Debug)]
pub struct ValueType {
    /// The JSON type.
    pub kind: JsonType,
    /// The lowest and highest whole number.
    pub range: (u32, u32),
    /// The only allowed strings; empty if there is no such list.
    pub keywords: &'static [&'static str],
    /// The JSON Schema format of a string.
    pub format: Option<&'static str>,
    /// The unit of a number or amount.
    pub unit: Option<&'static str>,
    /// The table whose rows the value names.
    pub table: Option<&'static str>,
    /// How the value names a row whose owner must be that of its own row.
    pub refers: Option<ReferenceKind>,
    /// Whether the value may contain commas and spaces.
    pub is_free_text: bool,
    /// Whether the API never returns the value.
    pub is_secret: bool,
    /// Whether the value is or may contain a secret.
    pub is_sensitive: bool,
}

/// How a value names another row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReferenceKind {
    /// It is the name of a row of this table.
    Table(&'static str),
    /// It is a destination. Anyone may call a `number:`, so that names no row.
    Destination,
    /// It is a caller ID, which must be a DID.
    CallerId,
    /// It is a phone number, which may be a DID.
    Number,
}

/// The JSON type of a column, or of the items of a list.
#[derive(Clone, Copy, Debug)]
pub enum JsonType {
    /// A string.
    Text,
    /// A whole number.
    Integer,
    /// `true` or `false`.
    Boolean,
    /// A nested table.
    Object(&'static TableDescription),
}

/// What a customer may do with a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CustomerAccess {
    /// Nothing, because it reveals the provider's routing, costs, systems or fraud thresholds.
    Hidden,
    /// See it.
    Read,
    /// Change it, if its account has this right.
    Change(CustomerRight),
}

/// Something that the provider can let a customer do, with a key of `[account.self_service]`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CustomerRight {
    /// Change where its DIDs lead.
    Forwarding,
    /// Change the IP addresses of its trunks.
    Addresses,
    /// Change SIP passwords.
    Passwords,
    /// Listen to recordings.
    Recordings,
    /// Manage SIP users.
    Phones,
    /// Manage ring groups, menus, queues, rooms and announcements.
    CallFlows,
    /// Place and control calls.
    CallControl,
    /// Restrict the countries that can be called.
    Countries,
    /// Choose who gets mail, and when.
    Notifications,
    /// Manage API tokens.
    ApiKeys,
    /// Manage logins.
    Colleagues,
    /// Change the account's channels, within a range.
    Channels,
    /// Correct emergency addresses.
    EmergencyAddress,
    /// Block callers.
    BlockedCallers,
    /// Divert all DIDs.
    Diversion,
    /// Delete recordings.
    DeleteRecordings,
    /// Resell: manage customers of its own, and their prices and invoices.
    Customers,
}

/// When a column appears in exported TOML.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ColumnExportPolicy {
    UnlessDefault,
    Always,
    Never,
}

impl TableDescription {
    /// The first sentence about the table, without links.
    #[must_use]
    pub fn summary(&self) -> String {
        plain(&self.about.replace('\n', " ")).split_inclusive(". ").next().unwrap_or_default().trim_end().to_owned()
    }

    /// The column at a dotted path, such as `ingress.from`.
    #[must_use]
    pub fn column(&self, path: &str) -> Option<&Column> {
        match path.split_once('.') {
            Some((key, rest)) => self.column(key)?.nested()?.column(rest),
            None => self.columns.iter().find(|column| column.key == path),
        }
    }

    /// The columns, including those of nested tables.
    #[must_use]
    pub fn all_columns(&self) -> Vec<&Column> {
        let nested = self.columns.iter().filter_map(Column::nested).flat_map(Self::all_columns);
        let mut all: Vec<&Column> = nested.collect();
        all.extend(&self.columns);
        all
    }

    /// The key whose value may stand for the whole table in a list.
    #[must_use]
    pub const fn short_form(&self) -> Option<&'static str> {
        self.short_form
    }
}

impl Column {
    /// The JSON type of the value, or of its items.
    #[must_use]
    pub const fn kind(&self) -> JsonType {
        self.value.kind
    }

    /// The nested table, if the value is one or a list of them.
    #[must_use]
    pub const fn nested(&self) -> Option<&'static TableDescription> {
        if let JsonType::Object(section) = self.value.kind { Some(section) } else { None }
    }

    /// Whether the API never returns the value.
    #[must_use]
    pub const fn is_secret(&self) -> bool {
        self.value.is_secret
    }

    /// Whether exports have the key even at its default.
    pub(crate) fn is_always_exported(&self) -> bool {
        self.exported == ColumnExportPolicy::Always
    }

    /// The only values of a column that takes a keyword.
    #[must_use]
    pub fn keywords(&self) -> Option<Vec<&'static str>> {
        (!self.value.keywords.is_empty()).then(|| self.value.keywords.to_vec())
    }
}

impl ValueType {
    const fn new(kind: JsonType) -> Self {
        Self {
            kind,
            range: (0, u32::MAX),
            keywords: &[],
            format: None,
            unit: None,
            table: None,
            refers: None,
            is_free_text: false,
            is_secret: false,
            is_sensitive: false,
        }
    }
}

/// Replaces Markdown links by their text, since they point into the manual.
#[must_use]
pub fn plain(markdown: &str) -> String {
    let mut text = markdown.to_owned();
    while let Some(middle) = text.find("](") {
        let end = text[middle..].find(')').map_or(text.len(), |end| middle + end + 1);
        text.replace_range(middle..end, "");
        // The text may itself contain brackets, as in [`[sip.tls]`](…).
        let mut depth = 0;
        let opens = |(_, sign): &(usize, char)| {
            depth += i32::from(*sign == ']') - i32::from(*sign == '[');
            depth < 0
        };
        if let Some((start, _)) = text[..middle].char_indices().rev().find(opens) {
            text.remove(start);
        }
    }
    text
}
