//! Serialises a document for another node with its rows and source locations, so that the leader can report errors
//! against the author's files.

use super::Document;
use crate::error::SourceLine;
use crate::row::{Kind, Row, RowKey};
use crate::rows::Name;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;

/// A [`Document`] as plain data.
#[derive(Debug, Serialize, Deserialize)]
pub struct PortableDocument {
    /// The rows, each with the line on which it begins.
    pub rows: Vec<(Row, SourceLine)>,
    /// The lines of the rows' fields.
    pub marks: Vec<(RowKey, Vec<(String, u32)>)>,
    /// The tables that the files name.
    pub kinds: Vec<String>,
    /// The decks that are listed without rates.
    pub decks_kept: Vec<Name>,
    /// See [`Document::overwrites`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrites: bool,
}

impl Serialize for Document {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PortableDocument::from(self).serialize(serializer)
    }
}

impl From<&Document> for PortableDocument {
    fn from(document: &Document) -> Self {
        let (mut rows, mut marks) = (Vec::new(), Vec::new());
        for (row, place, lines) in document.rows.places() {
            if !lines.is_empty() {
                marks.push((row.key(), lines.into_iter().map(|(name, line)| (name.into_owned(), line)).collect()));
            }
            rows.push((row.clone(), place));
        }
        Self {
            rows,
            marks,
            kinds: document.kinds.iter().map(|kind| kind.as_str().to_owned()).collect(),
            decks_kept: document.decks_kept.iter().cloned().collect(),
            overwrites: document.overwrites,
        }
    }
}

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        PortableDocument::deserialize(deserializer).map(Self::from)
    }
}

impl From<PortableDocument> for Document {
    fn from(PortableDocument { rows, marks, kinds, decks_kept, overwrites }: PortableDocument) -> Self {
        let mut document = Self {
            // Skip tables that this version does not know; they have no rows here either.
            kinds: kinds.iter().filter_map(|word| Kind::of_word(word)).collect(),
            decks_kept: decks_kept.into_iter().collect(),
            overwrites,
            ..Self::default()
        };
        let mut marks: FxHashMap<RowKey, Vec<(String, u32)>> = marks.into_iter().collect();
        for (row, place) in rows {
            let lines = marks.remove(&row.key()).unwrap_or_default();
            document.rows.add(row, place, lines.into_iter().map(|(name, line)| (Cow::Owned(name), line)).collect());
        }
        // The sender has already reported any duplicates.
        document.rows.settle();
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ApplyScope, Tables};

    #[test]
    fn a_document_survives_a_round_trip() {
        let text = "[[user]]\nname = \"bob\"\npassword = \"x\"\n\naccount = \"nobody\"\n[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n";
        let written = Document::parse(&[("a.toml".into(), text.into())]).unwrap();
        let body = serde_json::to_string(&written).unwrap();
        let read: Document = serde_json::from_str(&body).unwrap();
        assert!(written.rows().eq(read.rows()));
        assert!(read.names(Kind::User) && !read.names(Kind::Trunk) && read.keeps_rates_of(&"d".into()));
        let refusal = |document| Tables::default().plan_change(document, ApplyScope::Declare).unwrap_err();
        assert_eq!(refusal(&written), refusal(&read));
        assert!(refusal(&read)[0].to_string().starts_with("a.toml:5: "), "{:?}", refusal(&read));
    }
}
