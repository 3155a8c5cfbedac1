//! Finds the word that a misspelling probably means.

/// The known word within an edit distance of two, ignoring case.
#[must_use]
pub fn nearest<'k>(word: &str, known: &[&'k str]) -> Option<&'k str> {
    if word.len() > 64 {
        return None;
    }
    let low = word.to_lowercase();
    let near = known.iter().map(|known| (distance(&low, &known.to_lowercase()), *known)).min()?;
    (near.0 <= 2 && near.0 < word.len()).then_some(near.1)
}

/// The Levenshtein distance between two words.
fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (at, x) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], at + 1);
        for (column, y) in b.bytes().enumerate() {
            let replaced = diagonal + usize::from(x != y);
            diagonal = row[column + 1];
            row[column + 1] = replaced.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row[b.len()]
}
