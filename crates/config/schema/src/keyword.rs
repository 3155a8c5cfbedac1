//! Enums configured by keyword, and validation of names and free text.

use primitives::secret::DigestAlgorithm;
use std::sync::Arc;

/// The name of a row: a short string shared by many rows.
pub type Name = Arc<str>;

/// An enum that is configured by keyword.
pub(crate) trait Keyword: Copy {
    const KEYWORDS: &'static [&'static str];

    fn of_keyword(word: &str) -> Option<Self>;

    fn keyword(self) -> &'static str;
}

/// Implements [`Keyword`] with an enum's own list, parser and formatter.
macro_rules! keywords {
    ($name:ty, $all:ident, $parse:ident, $show:ident) => {
        impl $crate::keyword::Keyword for $name {
            const KEYWORDS: &'static [&'static str] = Self::$all;

            fn of_keyword(word: &str) -> Option<Self> {
                Self::$parse(word)
            }

            fn keyword(self) -> &'static str {
                self.$show()
            }
        }
    };
}
pub(crate) use keywords;

keywords!(DigestAlgorithm, TOKENS, of_token, token);
keywords!(rules::Action, WORDS, of_word, as_str);
keywords!(rules::MessagePhase, WORDS, of_word, as_str);

/// Declares an enum with a keyword per variant. The first variant is the default.
macro_rules! words {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash, serde::Serialize, serde::Deserialize)]
        pub enum $name {
            $($(#[$doc])* #[serde(rename = $word)] $variant,)+
        }

        impl $name {
            /// All keywords, in documentation order.
            pub const WORDS: &'static [&'static str] = &[$($word),+];

            /// The configuration keyword.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }

            /// Parses a configuration keyword.
            #[must_use]
            pub fn of_word(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }

        $crate::keyword::keywords!($name, WORDS, of_word, as_str);

        impl Default for $name {
            fn default() -> Self {
                [$(Self::$variant),+][0]
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}
pub(crate) use words;

/// Whether `text` is a valid row name.
pub fn is_name(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-' | b'+');
    let begins = text.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'+');
    begins && text.len() <= 64 && text.bytes().all(inner)
}

/// Validates free text for a row. The error is a message and a hint.
pub fn check_words(text: &str) -> Result<(), (&'static str, &'static str)> {
    match text {
        "" => Err(("it is empty", "write it, or leave the key out")),
        text if text.chars().any(char::is_control) => Err(("it holds a control character", "remove it")),
        text if text.len() > 256 => Err(("it is longer than 256 bytes", "shorten it")),
        _ => Ok(()),
    }
}
