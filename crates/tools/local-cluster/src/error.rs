//! Errors in `cluster/` files, with location and hint.

/// All errors of this crate.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The text is not valid TOML, or has an unknown key.
    #[error("{file}:{line}: {what}")]
    Toml {
        /// The file.
        file: String,
        /// The line, counted from 1.
        line: usize,
        /// The parser's message.
        what: String,
    },
    /// A key is missing or its value is invalid.
    #[error("{file}: {key}: {what}; {hint}")]
    Key {
        /// The file.
        file: String,
        /// Section and key.
        key: String,
        /// What is wrong.
        what: String,
        /// How to fix it.
        hint: String,
    },
    /// The files conflict with each other.
    #[error("{file}: {what}; {hint}")]
    Clash {
        /// The conflicting file.
        file: String,
        /// What is wrong.
        what: String,
        /// How to fix it.
        hint: String,
    },
}

impl Error {
    pub(crate) fn toml(file: &str, text: &str, error: &toml::de::Error) -> Self {
        let before = error.span().map_or("", |span| text.get(..span.start).unwrap_or(text));
        let line = before.matches('\n').count() + 1;
        Self::Toml { file: file.to_owned(), line, what: error.message().replace('\n', "; ") }
    }

    pub(crate) fn key(file: &str, key: impl Into<String>, what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Key { file: file.to_owned(), key: key.into(), what: what.into(), hint: hint.into() }
    }

    pub(crate) fn clash(file: &str, what: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Clash { file: file.to_owned(), what: what.into(), hint: hint.into() }
    }
}
