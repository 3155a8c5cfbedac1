//! Enums configured by keyword, and validation of names and free text.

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
