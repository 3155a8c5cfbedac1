//! Documents: the tables as an operator writes them, in TOML.
//!
//! Parsing checks each row on its own and records its line. Consistency between rows is checked in `validate`.

mod announcement;
mod chunks;
mod heading;
pub(crate) mod json;
mod located_rows;
mod portable;
mod precheck;
mod schedule;
mod secrets;
mod shapes;
mod source;
mod suggestions;
mod syntax_hints;

use crate::column::fields::{ErrorReporter as _, FieldReader, NESTED_TABLES};
use crate::column::table::DeclaredTable as _;
use crate::column::value::kind_of;
use crate::error::{Error, SourceLine};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Name, Rate, Route};
use chunks::{TomlChunk, TomlChunks, TomlSplitError};
use located_rows::LocatedRows;
use source::{SourceErrors, SourceFile};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

pub use crate::spelling::nearest;
pub use announcement::embed_audio;
pub use portable::PortableDocument;
pub use precheck::{PrecheckError, StreamingValidator};
pub use suggestions::meant;
pub use syntax_hints::{SyntaxHint, slips};

/// How a document affects rows that it does not list.
///
/// In either scope, a listed plan gets exactly the document's routes, and a listed deck exactly its rates. Only a deck
/// without any `rate` keeps its existing rates, because those are usually imported.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum ApplyScope {
    /// Each table that the document names is replaced by the document's rows; other tables are unchanged. `number = []`
    /// names a table and empties it.
    Declare,
    /// The listed rows are added or replaced, and all others are unchanged.
    Merge,
}

/// The parsed contents of one or more files.
#[derive(Clone, Debug, Default)]
pub struct Document {
    /// Whether it replaces the keys that customers and operators have set since they were last applied.
    pub overwrites: bool,
    rows: LocatedRows,
    kinds: BTreeSet<Kind>,
    decks_kept: BTreeSet<Name>,
    /// The last deck and plan read, because the next chunk of a large file may continue one of them.
    last: (ParentRow, ParentRow),
}

/// The deck or plan that a rate or route belongs to.
#[derive(Clone, Debug, Default)]
enum ParentRow {
    #[default]
    Nothing,
    /// The deck or plan had an invalid name, which has already been reported.
    Nameless,
    Named(Name),
}

impl ParentRow {
    fn of(name: Option<&Name>) -> Self {
        name.map_or(Self::Nameless, |name| Self::Named(name.clone()))
    }
}

impl Document {
    /// Parses files, each given as a path for messages and its text. Rows may be spread over the files in any order.
    ///
    /// # Errors
    /// Returns all errors, each with its file and line.
    pub fn parse(files: &[(PathBuf, String)]) -> Result<Self, Vec<Error>> {
        let mut document = Self::default();
        let mut errors = Vec::new();
        for (path, text) in files {
            let (file, mut found, mut left) = (Arc::<Path>::from(path.as_path()), SourceErrors::default(), None);
            document.last = <(ParentRow, ParentRow)>::default();
            let mut pieces = TomlChunks::of(text);
            while let Some(piece) = pieces.next() {
                document.read_piece(&file, piece, &mut found);
                memory_budget::rows_done(document.rows.len());
                if found.is_full() {
                    left = pieces.left();
                    break;
                }
            }
            errors.extend(found.into_errors(&file, left));
        }
        errors.extend(document.rows.settle());
        if errors.is_empty() { Ok(document) } else { Err(errors) }
    }

    /// Parses the first rows of a large file, with an error stating that the rest was not read. `None` for a small
    /// file, or if those rows are invalid themselves.
    pub(crate) fn begin(path: &Path, text: &str) -> Option<(Self, Error)> {
        let (file, mut pieces) = (Arc::<Path>::from(path), TomlChunks::of(text));
        let piece = pieces.next()?;
        let line = pieces.left()?;
        let (mut document, mut found) = (Self::default(), SourceErrors::default());
        document.read_piece(&file, piece, &mut found);
        let what = "the rest of the file was not read".to_owned();
        let left = Error::Written { place: SourceLine { file, line }, what, hint: "fix those first".into() };
        (found.is_empty() && document.rows.settle().is_empty()).then_some((document, left))
    }

    fn read_piece(&mut self, file: &Arc<Path>, piece: Result<TomlChunk<'_>, TomlSplitError>, found: &mut SourceErrors) {
        let piece = match piece {
            Ok(piece) => piece,
            Err(TomlSplitError { line, what, hint }) => {
                return found.push(Error::Written { place: SourceLine { file: Arc::clone(file), line }, what, hint });
            }
        };
        memory_budget::check_room(piece.parser_bytes());
        let source = SourceFile::new(file, piece.text, piece.line);
        let (tables, broken) = DeTable::parse_recoverable(piece.text);
        match piece.within {
            _ if !broken.is_empty() => {}
            Some(name) => self.read_on(&source, name, tables.get_ref()),
            None => self.read_tables(&source, tables.get_ref()),
        }
        source.syntax(piece.text, &broken);
        source.append_to(found);
    }

    /// A document of rows that come from no file, and that names the tables `kinds`. Its warnings have no locations.
    #[must_use]
    pub fn of_rows(rows: Vec<Row>, kinds: BTreeSet<Kind>) -> Self {
        let mut document = Self { kinds, ..Self::default() };
        let nowhere = SourceLine { file: Path::new("").into(), line: 0 };
        rows.into_iter().for_each(|row| document.rows.add(row, nowhere.clone(), Vec::new()));
        document.rows.settle();
        document
    }

    /// The rows that the document lists, in key order.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter()
    }

    /// Whether a row of this key is listed.
    #[must_use]
    pub fn lists(&self, key: &RowKey) -> bool {
        self.rows.has(key)
    }

    /// Whether the document names the table, even without rows.
    #[must_use]
    pub fn names(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    /// Whether the document lists the deck without any rates, in which case the deck keeps its existing rates.
    pub(crate) fn keeps_rates_of(&self, deck: &Name) -> bool {
        self.decks_kept.contains(deck)
    }

    /// The location of a row's field, or of the row itself if the field is not written.
    pub(crate) fn place(&self, key: &RowKey, field: &str) -> Option<SourceLine> {
        self.rows.place(key, field).filter(|place| place.line > 0)
    }

    fn read_tables(&mut self, source: &SourceFile, tables: &DeTable<'_>) {
        for (key, value) in tables.iter() {
            let name: &str = key.get_ref();
            match name {
                "node" | "shard" => {
                    let what = format!("`{name}` is managed by the cluster and cannot be applied");
                    source.report(key.span(), what, "remove it; nodes are configured in their node.toml".into());
                }
                _ if TOP_LEVEL_TABLE_NAMES.contains(&name) => self.read_rows(source, name, value),
                _ => match NESTED_TABLES.iter().find(|(within, _)| *within == name) {
                    Some((_, heading)) => {
                        let what = format!("`{name}` is outside any table");
                        source.report(key.span(), what, format!("write `{heading}` below the row that it belongs to"));
                    }
                    None => source.unknown(key, "a document", &TOP_LEVEL_TABLE_NAMES),
                },
            }
        }
    }

    /// Reads more rates of the last deck, or more routes of the last plan.
    fn read_on(&mut self, source: &SourceFile, name: &'static str, tables: &DeTable<'_>) {
        let Some(mut fields) = tables.get(name).and_then(|value| FieldReader::of_value(source, name, value)) else {
            return;
        };
        let above = if name == "deck" { &self.last.0 } else { &self.last.1 };
        let owner = match above {
            ParentRow::Nothing => {
                return fields.wrong(
                    "",
                    "it has no parent row above it",
                    &format!("write `[[{name}]]` with its `name` above"),
                );
            }
            ParentRow::Nameless => None,
            ParentRow::Named(owner) => Some(owner.clone()),
        };
        if name == "deck" {
            if let Some(owner) = &owner {
                self.decks_kept.remove(owner);
            }
            self.read_rates(source, fields.tables("rate"), owner.as_ref());
        } else {
            self.read_routes(source, fields.tables("route"), owner.as_ref());
        }
        fields.finish();
    }

    fn read_rows(&mut self, source: &SourceFile, name: &str, rows: &Spanned<DeValue<'_>>) {
        let Some(kind) = Kind::of_word(name) else { return };
        self.kinds.insert(kind);
        if let Some((child, keys)) = kind.child().zip(rows.get_ref().as_table())
            && keys.len() == 1
            && keys.get(child.as_str()).is_some()
        {
            let what = format!("`[[{name}.{child}]]` has no {name} above it");
            return source.report(rows.span(), what, format!("write `[[{name}]]` with its `name` above"));
        }
        let Some(list) = rows.get_ref().as_array() else {
            let what = format!("`{name}` is {}, not a list of tables", kind_of(rows.get_ref()));
            source.report(rows.span(), what, format!("write each one as `[[{name}]]`"));
            return;
        };
        for row in list.iter() {
            if let Some(fields) = FieldReader::of_value(source, kind.as_str(), row) {
                self.read_row(source, kind, fields);
            }
        }
    }

    fn read_row(&mut self, source: &SourceFile, kind: Kind, mut fields: FieldReader<'_, '_>) {
        if kind == Kind::Trunk && fields.has("profile") {
            fields.allow_partial();
        }
        let row = kind.read(&mut fields);
        let Some(child) = kind.child() else { return self.add(source, row, fields) };
        let name = row.as_ref().map(|head| Name::from(head.key().id()));
        let children = fields.tables(child.as_str());
        self.add(source, row, fields);
        if kind == Kind::Deck {
            self.last.0 = ParentRow::of(name.as_ref());
            self.decks_kept.extend(name.clone().filter(|_| children.is_none()));
            self.read_rates(source, children, name.as_ref());
        } else {
            self.last.1 = ParentRow::of(name.as_ref());
            self.read_routes(source, children, name.as_ref());
        }
    }

    fn read_rates(&mut self, source: &SourceFile, rates: Option<Vec<FieldReader<'_, '_>>>, deck: Option<&Name>) {
        for mut fields in rates.into_iter().flatten() {
            let rate = Rate::read(&mut fields).zip(deck.cloned());
            self.add(source, rate.map(|(rate, deck)| Row::Rate(Rate { deck, ..rate }.into())), fields);
        }
    }

    fn read_routes(&mut self, source: &SourceFile, routes: Option<Vec<FieldReader<'_, '_>>>, plan: Option<&Name>) {
        for mut fields in routes.into_iter().flatten() {
            let route = Route::read(&mut fields).zip(plan.cloned());
            self.add(source, route.map(|(route, plan)| Row::Route(Route { plan, ..route })), fields);
        }
    }

    fn add(&mut self, source: &SourceFile, row: Option<Row>, fields: FieldReader<'_, '_>) {
        let place = source.place(fields.span().start);
        let marks = fields.finish();
        if let Some(row) = row {
            self.rows.add(row, place, marks);
        }
    }
}

/// The tables that are not nested in another.
static TOP_LEVEL_TABLE_NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| Kind::all().filter(|kind| kind.parent().is_none()).map(Kind::as_str).collect());
