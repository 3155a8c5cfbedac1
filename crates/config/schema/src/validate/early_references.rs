//! Early detection of dangling references in large documents, from their first rows, before a million more fill memory.

use crate::document::Document;
use crate::error::Error;
use crate::rows::Name;
use crate::tables::Tables;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Maximum number of names searched for.
const MAX_DANGLING_REFERENCE_SEARCHES: usize = 5;

impl Tables {
    /// Returns errors for the first rows of large files that refer to names defined neither in these tables nor in any
    /// of the files. Small files are skipped, since they are cheap to read completely.
    #[must_use]
    pub fn misfits(&self, files: &[(PathBuf, String)]) -> Vec<Error> {
        for (path, text) in files {
            let Some((document, left)) = Document::begin(path, text) else { continue };
            let mut after = self.clone();
            document.rows().cloned().for_each(|row| after.put(row));
            // Searching all files for a name is slow, and a list of the wrong kind has only a few distinct names.
            let mut known: BTreeMap<Name, bool> = BTreeMap::new();
            let mut is_nowhere = |name: &Name| {
                let is_room = known.len() < MAX_DANGLING_REFERENCE_SEARCHES;
                let look = || !files.iter().any(|(_, text)| defines(text, name));
                known.get(name).copied().unwrap_or_else(|| {
                    let is_nowhere = is_room && look();
                    known.insert(name.clone(), is_nowhere);
                    is_nowhere
                })
            };
            let faults = after.faults().into_iter().filter(|fault| fault.absent.as_ref().is_some_and(&mut is_nowhere));
            let mut errors: Vec<Error> = faults.map(|fault| fault.into_error(Some(&document))).collect();
            if !errors.is_empty() {
                errors.push(left);
                return errors;
            }
        }
        Vec::new()
    }
}

/// Whether `text` defines a row with this name.
fn defines(text: &str, name: &str) -> bool {
    let is_name = |at: usize| {
        let line = text[..at].rfind('\n').map_or(0, |end| end + 1);
        // In an inline table, `name` may follow other keys.
        text[line..at].trim_end_matches([' ', '\t', '=', '"', '\'']).ends_with("name")
    };
    text.match_indices(name).any(|(at, _)| text[..at].ends_with(['"', '\'']) && is_name(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dangling_references_in_a_large_file_are_found_in_its_first_rows() {
        let number = |at: u32| format!("[[number]]\nnumber = \"+44207{at:07}\"\nto = \"user:bob\"\n");
        let numbers: String = (0..40_000).map(number).collect();
        let messages = |files: &[(&str, &str)]| {
            let files: Vec<_> = files.iter().map(|(name, text)| (PathBuf::from(name), (*text).to_owned())).collect();
            Tables::default().misfits(&files).iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let reported = messages(&[("n.toml", &numbers)]);
        assert!(reported[0].starts_with("n.toml:3: number +442070000000: `to` names user `bob`"), "{}", reported[0]);
        assert!(reported[reported.len() - 1].contains("the rest of the file was not read") && reported.len() == 101);
        let bob = "[[user]]\npassword = \"p\"\nname = \"bob\"\n";
        assert_eq!(messages(&[("n.toml", &format!("{numbers}{bob}"))]), [""; 0], "he comes later");
        assert_eq!(messages(&[("n.toml", &numbers), ("u.toml", "user = [{ password = 'p', name = 'bob' }]")]), [""; 0]);
        assert_eq!(messages(&[("n.toml", &numbers[..9_000])]), [""; 0], "a small one is read whole");
        assert_eq!(messages(&[("n.toml", &format!("{numbers}# \"bob\"\nx = \"bob\"\n"))]).len(), 101);
    }
}
