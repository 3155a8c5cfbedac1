//! A digest of the tables per revision, with which nodes detect divergence.

use crate::Revision;
use schema::Row;
use std::collections::VecDeque;

/// The number of past summaries of the tables that are kept for comparison with other nodes.
const MAX_PAST_DIGESTS: usize = 1024;

/// A summary of a node's tables after it applied a given Raft log entry. If two nodes have different summaries for the
/// same entry, their tables have diverged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TablesDigest {
    /// The index of the last applied Raft log entry.
    pub entry: u64,
    /// The tables' revision.
    pub revision: Revision,
    /// [`placement::Cluster::version`] of the cluster state.
    pub cluster: u64,
    /// Order-independent digest of all configuration rows. Comparable only between nodes of the same protocol version.
    pub digest: u64,
}

impl TablesDigest {
    /// Whether two summaries describe the same tables and cluster state, ignoring the log entry index.
    const fn is_same(&self, other: &Self) -> bool {
        self.revision == other.revision && self.cluster == other.cluster && self.digest == other.digest
    }
}

/// The digest of a set of rows: the sum of the row digests, so that it can be updated incrementally.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RowsDigest(pub(crate) u64);

impl RowsDigest {
    /// The digest of complete tables.
    #[cfg(test)]
    pub(crate) fn of(tables: &schema::Tables) -> Self {
        let mut sum = Self::default();
        schema::Tables::default().steps(tables, |step| step.row().into_iter().for_each(|row| sum.add(row)));
        sum
    }

    pub(crate) fn add(&mut self, row: &Row) {
        self.0 = self.0.wrapping_add(row.digest());
    }

    pub(crate) fn take(&mut self, row: &Row) {
        self.0 = self.0.wrapping_sub(row.digest());
    }

    /// Updates the digest with a diff.
    #[cfg(test)]
    fn follow(&mut self, difference: &dyn crate::delta::TablesDiff) {
        let was = difference.back(&mut |step| {
            step.row().into_iter().for_each(|row| self.take(row));
            Ok(())
        });
        let is = difference.there(&mut |step| {
            step.row().into_iter().for_each(|row| self.add(row));
            Ok(())
        });
        was.and(is).expect("nothing fails");
    }
}

/// The recent summaries of this node's tables, by Raft log entry.
#[derive(Debug, Default)]
pub(crate) struct DigestHistory(VecDeque<TablesDigestLogRange>);

/// A summary of the tables that was valid from log entry `first` to `content.entry`.
#[derive(Clone, Copy, Debug)]
struct TablesDigestLogRange {
    first: u64,
    content: TablesDigest,
}

impl DigestHistory {
    /// Records the summary of the tables after a batch of log entries.
    pub(crate) fn note(&mut self, content: TablesDigest) {
        match self.0.back_mut() {
            Some(last) if last.content.entry > content.entry => self.0.clear(),
            Some(last) if last.content.is_same(&content) => {
                last.content.entry = content.entry;
                return;
            }
            Some(_) | None => {}
        }
        if self.0.len() == MAX_PAST_DIGESTS {
            self.0.pop_front();
        }
        self.0.push_back(TablesDigestLogRange { first: content.entry, content });
    }

    /// Whether another node's summary of the tables matches this node's at the same log entry; `None` if that is not
    /// known.
    pub(crate) fn is_same(&self, other: &TablesDigest) -> Option<bool> {
        let then = self.0.iter().rev().find(|held| (held.first..=held.content.entry).contains(&other.entry));
        then.map(|held| held.content.is_same(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delta;
    use schema::{Change, Document, Tables};

    fn change(text: &str) -> Change {
        let document = Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("it reads");
        Change { put: document.rows().cloned().collect(), delete: Vec::new() }
    }

    #[test]
    fn digest_follows_each_change_and_its_inverse() {
        let mut tables = Tables::default();
        let mut sum = RowsDigest::default();
        let plan = "[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"44\"\ntrunks = [\"t\"]\n";
        let deck = "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"0.01\"\n";
        let (mut seen, mut ways_back) = (vec![sum], Vec::new());
        for text in [plan, deck, &deck.replace("0.01", "0.02")] {
            let delta = delta::make(&mut tables, &change(text));
            sum.follow(&delta);
            assert_eq!(sum, RowsDigest::of(&tables));
            assert!(!seen.contains(&sum), "it is another state");
            seen.push(sum);
            ways_back.push(delta.into_inverse());
        }
        for back in ways_back.iter().rev() {
            assert_eq!(Some(sum), seen.pop());
            sum.follow(&delta::make(&mut tables, back));
        }
        assert_eq!(sum, RowsDigest::default());
    }

    #[test]
    fn digest_ignores_trailing_zeros_of_amounts() {
        let with = |rate: &str| {
            let text = "[[deck]]\nname = \"d\"\ncurrency = \"EUR\"\n[[deck.rate]]\nprefix = \"44\"\nrate = \"0.01\"\n";
            let mut tables = Tables::default();
            delta::make(&mut tables, &change(&text.replace("0.01", rate)));
            RowsDigest::of(&tables)
        };
        assert_eq!(with("0.01"), with("0.0100"));
        assert_ne!(with("0.01"), with("0.001"));
    }

    #[test]
    fn digests_are_compared_only_at_the_same_log_entry() {
        let content = |entry, digest| TablesDigest { entry, revision: 1, cluster: 1, digest };
        let mut past = DigestHistory::default();
        for (entry, digest) in [(5, 7), (9, 7), (12, 8), (20, 8)] {
            past.note(content(entry, digest));
        }
        let same = |entry, digest| past.is_same(&content(entry, digest));
        assert_eq!([same(4, 7), same(11, 7), same(21, 8)], [None; 3], "not known");
        assert_eq!([same(5, 7), same(7, 7), same(12, 8), same(20, 8)], [Some(true); 4]);
        assert_eq!([same(9, 8), same(13, 7)], [Some(false); 2]);
    }
}
