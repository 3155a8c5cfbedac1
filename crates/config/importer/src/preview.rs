//! What the importer saw of a file, and its open questions, as data for a dialogue with the operator.

use schema::ImportProfile;
use schema::error::Error;

/// The start of a file as it is written, and how it was interpreted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FilePreview {
    /// Every column in order: its header, or its number if it has none, and its field if it is imported.
    pub columns: Vec<(String, Option<&'static str>)>,
    /// The cells of the first rows below the header.
    pub rows: Vec<Vec<String>>,
    /// The fields that a column can be mapped to.
    pub fields: Vec<&'static str>,
    /// The file's headers and the options in effect, both stored and given.
    pub profile: ImportProfile,
    /// Everything that stops the import.
    pub questions: Vec<PreviewQuestion>,
}

/// An error, and the options that resolve it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PreviewQuestion {
    /// What is unclear or wrong, and where.
    pub error: Error,
    /// The alternatives. Empty if the file must be corrected.
    pub answers: Vec<ImportQuestionAnswer>,
}

/// An import option that answers a [`PreviewQuestion`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportQuestionAnswer {
    /// The name of the option, as a query parameter.
    pub option: &'static str,
    /// The option's value, or its start if there is an `input`.
    pub value: String,
    /// What the operator must append to `value`, such as `FIELD` or `ZONE`.
    pub input: Option<&'static str>,
    /// Whether the file suggests this answer. It still needs the operator's consent.
    pub is_proposed: bool,
}

impl ImportQuestionAnswer {
    pub(super) fn new(option: &'static str, value: impl Into<String>) -> Self {
        Self { option, value: value.into(), input: None, is_proposed: false }
    }

    /// An answer whose value the operator completes.
    pub(super) fn input(option: &'static str, start: impl Into<String>, input: &'static str) -> Self {
        Self { option, value: start.into(), input: Some(input), is_proposed: false }
    }

    pub(super) fn proposed(self) -> Self {
        Self { is_proposed: true, ..self }
    }

    /// One answer per keyword of an option.
    pub(super) fn each(option: &'static str, words: &[&str]) -> Vec<Self> {
        words.iter().map(|word| Self::new(option, *word)).collect()
    }

    pub(super) fn timezones() -> Vec<Self> {
        vec![Self::new("timezone", "UTC").proposed(), Self::input("timezone", "", "ZONE")]
    }
}
