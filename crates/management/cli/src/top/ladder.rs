//! The state of the call screen: the last trace received and the scroll position. Pure.

use crate::client::ladder::{Colour, LadderDiagram, StyledLine, wrapped};

/// One call's trace and scroll position.
#[derive(Debug, Default)]
pub(super) struct TraceView {
    /// The call ID.
    id: String,
    /// The last trace received, kept if a later poll fails.
    call: Option<api::Call>,
    /// The last poll's error.
    trouble: Option<String>,
    /// The first visible row; `None` while following the end.
    first: Option<usize>,
}

impl TraceView {
    /// Creates the state for a call with no trace yet.
    pub(super) fn of(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    /// Applies a poll result, if it is for this call.
    pub(super) fn hear(&mut self, id: &str, trace: &Result<api::Call, String>) {
        if id != self.id {
            return;
        }
        match trace {
            Ok(call) => (self.call, self.trouble) = (Some(call.clone()), None),
            Err(why) => self.trouble = Some(why.lines().next().unwrap_or_default().to_owned()),
        }
    }

    /// Whether the view follows the end of the trace.
    pub(super) const fn follows(&self) -> bool {
        self.first.is_none()
    }

    /// The fixed rows (title and error) and the scrollable rows, for this width.
    pub(super) fn rows(&self, columns: usize) -> (Vec<StyledLine>, Vec<StyledLine>) {
        let Self { call, trouble, .. } = self;
        let mut above = call.as_ref().map(|call| LadderDiagram::new(call, columns).rows()).unwrap_or_default();
        let scrolled = above.split_off(above.len().min(1));
        let lines = trouble.iter().flat_map(|why| wrapped(why, columns));
        above.extend(lines.map(|line| StyledLine::default().and(Colour::Red, line)));
        if above.is_empty() {
            above.push(StyledLine::default().and(Colour::Dim, " …"));
        }
        (above, scrolled)
    }

    /// The visible range of `rows` rows in a window of height `room`.
    pub(super) fn window(&self, rows: usize, room: usize) -> std::ops::Range<usize> {
        let last = rows.saturating_sub(room);
        let first = self.first.map_or(last, |first| first.min(last));
        first..rows.min(first + room)
    }

    /// Scrolls by `by` rows in a window of `room`. Reaching the end resumes following it.
    pub(super) fn scroll(&mut self, by: isize, rows: usize, room: usize) {
        let first = self.window(rows, room).start.saturating_add_signed(by);
        self.first = Some(first).filter(|first| first + room < rows);
    }
}
