//! The options in the query of a sink's URL.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const URL_ESCAPED_CHARS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_');

/// Decoded options, in their order. As in libpq, `+` is no space.
#[derive(Default)]
pub(crate) struct UrlOptions(Vec<(String, String)>);

impl UrlOptions {
    /// Parses the text after `?`.
    pub(crate) fn parse(query: &str) -> Result<Self, String> {
        let parse = |option: &str| -> Result<(String, String), String> {
            let (name, value) = option.split_once('=').ok_or("write each option of `url` as NAME=VALUE")?;
            Ok((decode(name)?, decode(value)?))
        };
        query.split('&').filter(|option| !option.is_empty()).map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Removes an option, and returns its last value.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.0.extract_if(.., |(other, _)| other == name).last().map(|(_, value)| value)
    }

    /// Adds an option unless it is there.
    pub(crate) fn set_default(&mut self, name: &str, value: &str) {
        if !self.0.iter().any(|(other, _)| other == name) {
            self.0.push((name.to_owned(), value.to_owned()));
        }
    }

    /// The remaining options as a query.
    pub(crate) fn encode(&self) -> String {
        let encode = |text: &str| utf8_percent_encode(text, URL_ESCAPED_CHARS).to_string();
        self.0.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect::<Vec<_>>().join("&")
    }
}

/// Splits a URL at the `?` that follows its credentials.
pub(crate) fn split(url: &str) -> Result<(&str, UrlOptions), String> {
    // A password may contain `/` or `?`, but an `@` after `//HOST/PATH?NAME=` is part of an option.
    let is_in_query = |before: &str| {
        before.split_once('?').is_some_and(|(base, query)| base.matches('/').count() > 2 && query.contains('='))
    };
    let host = url.find('@').filter(|at| !is_in_query(&url[..*at])).unwrap_or(0);
    match url[host..].find('?') {
        Some(mark) => Ok((&url[..host + mark], UrlOptions::parse(&url[host + mark + 1..])?)),
        None => Ok((url, UrlOptions::default())),
    }
}

/// Reverses percent-encoding.
pub(crate) fn decode(text: &str) -> Result<String, String> {
    percent_decode_str(text).decode_utf8().map(String::from).map_err(|_| "`url` encodes invalid UTF-8".to_owned())
}
