//! Formats a change as human-readable lines, with secrets masked.

use super::Change;
use crate::column::output::TomlOutputEntry;
use crate::export::{ExportSection, sections};
use crate::row::{Row, RowKey};
use crate::tables::Tables;

/// The most bytes shown of one value.
const MAX_DIFF_VALUE_BYTES: usize = 4000;

impl Change {
    /// One line per row: `+ trunk acme-pbx`, `~ trunk alpha: channels 30 -> 40`, `- number +44…`. Secrets are masked.
    /// `before` are the tables that the change applies to.
    #[must_use]
    pub fn lines(&self, before: &Tables) -> Vec<String> {
        self.each_line(before).collect()
    }

    /// The first of [`Change::lines`], up to `most` lines and `bytes` in total. An extra line counts the rest.
    #[must_use]
    pub fn first_lines(&self, before: &Tables, most: usize, bytes: usize) -> Vec<String> {
        let mut room = bytes;
        let fits = |line: &String| {
            let fits = line.len() <= room;
            room = room.saturating_sub(line.len());
            fits
        };
        let mut lines: Vec<String> = self.each_line(before).take(most).take_while(fits).collect();
        let rest = self.delete.len() + self.put.len() - lines.len();
        if rest > 0 {
            lines.push(format!("and {rest} more"));
        }
        lines
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "only plans and decks contain other rows")]
    fn each_line(&self, before: &Tables) -> impl Iterator<Item = String> {
        let deleted = self.delete.iter().map(move |key| match key {
            RowKey::Plan(name) => {
                with_count(key, before.plans().get(name).map_or(0, |plan| plan.iter().count()), "route")
            }
            RowKey::Deck(name) => with_count(key, before.decks().get(name).map_or(0, |deck| deck.len()), "rate"),
            _ => format!("- {key}"),
        });
        let put = self.put.iter().map(move |row| put_line(before, row));
        deleted.chain(put).inspect(|_| memory_budget::check())
    }
}

fn with_count(key: &RowKey, count: usize, what: &str) -> String {
    match count {
        0 => format!("- {key}"),
        1 => format!("- {key} with 1 {what}"),
        _ => format!("- {key} with {count} {what}s"),
    }
}

fn put_line(before: &Tables, row: &Row) -> String {
    let key = row.key();
    match before.get(&key) {
        None => format!("+ {key}"),
        Some(was) => format!("~ {key}: {}", differences(&sections(&was), &sections(row)).join(", ")),
    }
}

/// Lists each key that differs, as in `channels 30 -> 40`.
fn differences(was: &[ExportSection], now: &[ExportSection]) -> Vec<String> {
    let mut names: Vec<&'static str> = now.iter().map(|section| section.name).collect();
    names.extend(was.iter().map(|section| section.name).filter(|name| !now.iter().any(|now| now.name == *name)));
    let mut lines = Vec::new();
    let mut records = Vec::new();
    for name in names {
        let (was, now) = (find(was, name), find(now, name));
        let mut keys: Vec<_> = now.into_iter().flat_map(|section| &section.keys).map(|entry| entry.key).collect();
        let old = was.into_iter().flat_map(|section| &section.keys).map(|entry| entry.key);
        keys.extend(old.filter(|key| now.is_none_or(|now| now.get(key).is_none())).collect::<Vec<_>>());
        for key in keys {
            let (was, now) = (was.and_then(|section| section.get(key)), now.and_then(|section| section.get(key)));
            if was.map(|entry| &entry.value) != now.map(|entry| &entry.value) {
                let path = if name.is_empty() { key.to_owned() } else { format!("{name}.{key}") };
                // Compare before shortening: long values may differ only in the part that is not shown.
                let is_secret = was.map(|entry| &entry.masked) == now.map(|entry| &entry.masked);
                let show =
                    |entry: Option<&TomlOutputEntry>| entry.map_or("(none)".into(), |entry| shortened(&entry.masked));
                let (was, now) = (show(was), show(now));
                let is_record = crate::rows::FieldWriters::RECORD_KEYS.contains(&key) || key == "saved_settings";
                let list = if is_record { &mut records } else { &mut lines };
                list.push(if is_secret {
                    format!("{path} (secret) changed")
                } else {
                    format!("{path} {was} -> {now}")
                });
            }
        }
    }
    // The keys that Tandem maintains are shown only if nothing else explains the change.
    if lines.is_empty() { records } else { lines }
}

/// Truncates a value for display, because a blocklist may have a million numbers.
fn shortened(value: &str) -> String {
    if value.len() <= MAX_DIFF_VALUE_BYTES {
        return value.to_owned();
    }
    let begin = &value[..value.floor_char_boundary(MAX_DIFF_VALUE_BYTES)];
    format!("{begin}… ({} bytes)", value.len())
}

fn find<'s>(sections: &'s [ExportSection], name: &str) -> Option<&'s ExportSection> {
    sections.iter().find(|section| section.name == name)
}
