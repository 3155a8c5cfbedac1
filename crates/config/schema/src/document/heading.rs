//! Classifies the TOML headers at which a large file is split: those that start a row, and those that continue one.

use super::TOP_LEVEL_TABLE_NAMES;
use super::syntax_hints::of_line;
use crate::spelling::nearest;

/// An error message and its suggested fix.
pub(super) type TomlHeaderError = (String, String);

/// The kind of header on a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TomlHeaderKind {
    /// `[[number]]`: starts an independent row. `None` for an unknown table, which is reported when the row is parsed.
    Row(Option<&'static str>),
    /// `[[deck.rate]]` or `[[plan.route]]`, of which there may be a million below one deck.
    Within(&'static str),
    /// `[trunk.ingress]`: a part of the last trunk.
    Below(&'static str),
    None,
}

impl TomlHeaderKind {
    /// Classifies a line by its TOML header.
    ///
    /// # Errors
    /// Fails if the line starts like a header but is not valid in a tables file.
    pub(super) fn of(line: &str) -> Result<Self, TomlHeaderError> {
        let written = line.trim_start();
        if !written.starts_with('[') {
            return Ok(Self::None);
        }
        let heading = written.split('#').next().unwrap_or_default().trim_end();
        let list = heading.strip_prefix("[[").and_then(|rest| rest.strip_suffix("]]"));
        let name = list.or_else(|| heading.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')));
        let Some(name) = name.filter(|name| !name.contains(['[', ']'])) else { return Err(of_line(written)) };
        let (table, within) = name.split_once('.').unwrap_or((name, ""));
        let known = TOP_LEVEL_TABLE_NAMES.iter().copied().find(|known| *known == bare(table));
        let own = match known {
            Some("deck") => "rate",
            Some("plan") => "route",
            Some(_) | None => "",
        };
        match (known, bare(within)) {
            (known, "") => Ok(Self::Row(known)),
            (Some("deck"), "import") => Ok(Self::Below("deck")),
            (Some(table), within) if list.is_some() && !own.is_empty() && !within.contains('.') => {
                // Report this at once: there may be a million such lines, and no row boundary to split at.
                let hint = || match nearest(within, &[own]) {
                    Some(near) => format!("did you mean `{near}`?"),
                    None => format!("write `[[{table}.{own}]]`"),
                };
                if within == own {
                    Ok(Self::Within(table))
                } else {
                    Err((format!("`{table}` has no key `{within}`"), hint()))
                }
            }
            (Some(table), _) => Ok(Self::Below(table)),
            (None, _) => Ok(Self::Row(None)),
        }
    }
}

/// Strips whitespace and quotes from a part of a header.
pub(super) fn bare(part: &str) -> &str {
    part.trim().trim_matches(['"', '\''])
}

/// A set of table kinds.
#[derive(Clone, Copy, Debug)]
pub(super) struct TableKindSet(u64);

const _: () = assert!(crate::Kind::WORDS.len() <= u64::BITS as usize, "each table needs a bit");

impl TableKindSet {
    pub(super) const NONE: Self = Self(0);

    pub(super) fn has(self, name: &str) -> bool {
        self.0 & bit(name) != 0
    }

    pub(super) fn add(&mut self, name: &str) {
        self.0 |= bit(name);
    }
}

fn bit(name: &str) -> u64 {
    TOP_LEVEL_TABLE_NAMES.iter().position(|known| *known == name).map_or(0, |at| 1 << at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_has_its_own_bit() {
        let mut kinds = TableKindSet::NONE;
        for name in TOP_LEVEL_TABLE_NAMES.iter() {
            assert!(!kinds.has(name), "{name}");
            kinds.add(name);
            assert!(kinds.has(name), "{name}");
        }
    }

    #[test]
    fn headings_are_recognised_in_every_notation() {
        for (line, expected) in [
            ("[[deck]] # a remark\n", TomlHeaderKind::Row(Some("deck"))),
            ("  [[ \"deck\" . 'rate' ]]", TomlHeaderKind::Within("deck")),
            ("[[plan.route]]\r\n", TomlHeaderKind::Within("plan")),
            ("[trunk.ingress]", TomlHeaderKind::Below("trunk")),
            ("[[screen.emergency]]", TomlHeaderKind::Below("screen")),
            ("[[nubmer]]", TomlHeaderKind::Row(None)),
            ("[account]", TomlHeaderKind::Row(Some("account"))),
            ("name = \"[[deck]]\"", TomlHeaderKind::None),
        ] {
            assert_eq!(TomlHeaderKind::of(line), Ok(expected), "{line}");
        }
        for (line, message) in [
            ("[INFO] started", "[INFO] started is neither `[section]` nor `key = value`"),
            ("[2026-01-01 10:00] id=5", "is neither"),
            ("[[deck.rates]]", "`deck` has no key `rates`"),
        ] {
            let (what, _) = TomlHeaderKind::of(line).expect_err("it is none");
            assert!(what.contains(message), "{line}: {what}");
        }
    }
}
