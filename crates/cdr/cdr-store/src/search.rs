//! Finds one page of rows, reading segments in the order of the search until no later one can change the page.

use crate::day::{DaySnapshot, SegmentInfo};
use crate::error::Result;
use crate::privacy::NumberErasures;
use crate::term::{ExactMatchValue, IndexTerm};
use cdr::{Cdr, Page, Search, SortOrder, SortPosition};
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A search in progress.
pub(crate) struct PageSearcher<'s> {
    search: &'s Search,
    /// The erasures, which the stored rows may not reflect yet.
    erasures: &'s NumberErasures,
    terms: Vec<IndexTerm>,
    /// The first matching rows so far, with one more than the limit.
    found: BTreeMap<SortPosition, Cdr>,
    /// How many more blocks may be read.
    budget: usize,
    /// Where the search was cut short. All matching rows before this position are found.
    cut: Option<SortPosition>,
}

impl<'s> PageSearcher<'s> {
    pub(crate) fn new(search: &'s Search, erasures: &'s NumberErasures, budget: usize) -> Self {
        Self {
            search,
            erasures,
            terms: IndexTerm::of_filter(&search.filter),
            found: BTreeMap::new(),
            budget,
            cut: None,
        }
    }

    /// The end times that matching rows can have.
    pub(crate) fn times(&self) -> RangeInclusive<Wall> {
        let Search { filter, order, after, .. } = self.search;
        let first = filter.since.unwrap_or_default();
        let last = Wall(filter.until.map_or(u64::MAX, |until| until.0.saturating_sub(1)));
        match (after, order) {
            (None, _) => first..=last,
            (Some(after), SortOrder::Newest) => first..=last.min(after.ended),
            (Some(after), SortOrder::Oldest) => first.max(after.ended)..=last,
        }
    }

    /// Searches the next day. Returns whether further days must be searched.
    pub(crate) fn search(&mut self, day: &DaySnapshot<'_>) -> Result<bool> {
        day.tail(|row| {
            self.offer(row);
            Ok(())
        })?;
        let (times, mut segments) = (self.times(), day.candidates(&self.terms)?);
        segments.retain(|(segment, _)| segment.earliest <= *times.end() && *times.start() <= segment.latest);
        segments.sort_by_key(|(segment, _)| self.start(segment));
        if self.search.order == SortOrder::Newest {
            segments.reverse();
        }
        let needed: Vec<_> = ExactMatchValue::of_filter(&self.search.filter).map(ExactMatchValue::needed).collect();
        for (segment, blocks) in segments {
            let start = self.start(&segment);
            if self.is_full() && self.found.keys().all(|position| self.precedes(position, &start)) {
                break;
            }
            if self.budget == 0 && self.search.after.as_ref().is_none_or(|after| self.precedes(after, &start)) {
                self.cut = Some(start);
                return Ok(false);
            }
            self.budget = self.budget.saturating_sub(blocks.len());
            for block in blocks {
                day.block_with(block, &needed)?.into_iter().for_each(|(_, row)| self.offer(row));
            }
        }
        Ok(!self.is_full())
    }

    pub(crate) fn finish(mut self) -> Page {
        let mut found: Vec<_> = std::mem::take(&mut self.found).into_iter().collect();
        found.retain(|(position, _)| self.cut.as_ref().is_none_or(|cut| self.precedes(position, cut)));
        if self.search.order == SortOrder::Newest {
            found.reverse();
        }
        let has_more = found.len() > self.search.limit;
        found.truncate(self.search.limit);
        let next = if has_more { found.last().map(|(position, _)| position.clone()) } else { self.cut };
        Page { rows: found.into_iter().map(|(_, row)| row).collect(), next }
    }

    /// A position that precedes all rows of a segment.
    fn start(&self, segment: &SegmentInfo) -> SortPosition {
        let ended = match self.search.order {
            SortOrder::Newest => Wall(segment.latest.0 + 1),
            SortOrder::Oldest => segment.earliest,
        };
        SortPosition { ended, id: String::new() }
    }

    fn precedes(&self, one: &SortPosition, other: &SortPosition) -> bool {
        match self.search.order {
            SortOrder::Newest => one > other,
            SortOrder::Oldest => one < other,
        }
    }

    fn is_full(&self) -> bool {
        self.found.len() > self.search.limit
    }

    fn offer(&mut self, row: Cdr) {
        let row = self.erasures.apply(&row).unwrap_or(row);
        if !self.search.filter.matches(&row) {
            return;
        }
        let position = SortPosition::of(&row);
        if self.search.after.as_ref().is_none_or(|after| self.precedes(after, &position)) {
            self.found.insert(position, row);
        }
        if self.found.len() > self.search.limit.saturating_add(1) {
            match self.search.order {
                SortOrder::Newest => self.found.pop_first(),
                SortOrder::Oldest => self.found.pop_last(),
            };
        }
    }
}
