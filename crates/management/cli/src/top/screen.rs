//! The drill-down screens and their selected rows.

/// The current screen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum TopScreen {
    /// Nodes and trunks.
    #[default]
    Overview,
    /// One trunk: its nodes, gateways and calls.
    Trunk(String),
    /// One call with its SIP trace.
    Call(String),
}

/// A selection tracked by name, so that it survives rows being added and removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct SelectedRow {
    name: Option<String>,
    /// The row's last known index.
    index: usize,
}

impl SelectedRow {
    /// The selected row's index, or its former position if it is gone.
    pub(super) fn index(&self, rows: &[&str]) -> Option<usize> {
        let last = rows.len().checked_sub(1)?;
        let found = self.name.as_deref().and_then(|name| rows.iter().position(|row| *row == name));
        Some(found.unwrap_or(self.index).min(last))
    }

    /// The selected row's name.
    pub(super) fn name<'r>(&self, rows: &[&'r str]) -> Option<&'r str> {
        self.index(rows).and_then(|index| rows.get(index).copied())
    }

    /// Moves the selection by `by` rows, clamped to the list.
    pub(super) fn step(&mut self, rows: &[&str], by: isize) {
        let (Some(index), Some(last)) = (self.index(rows), rows.len().checked_sub(1)) else { return };
        self.index = index.saturating_add_signed(by).min(last);
        self.name = rows.get(self.index).map(|row| (*row).to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_survives_added_and_removed_rows() {
        let mut mark = SelectedRow::default();
        assert_eq!((mark.index(&[]), mark.name(&["a", "b"])), (None, Some("a")));
        mark.step(&["a", "b", "c"], 1);
        assert_eq!(mark.name(&["0", "a", "b", "c"]), Some("b"));
        assert_eq!(mark.name(&["a", "c"]), Some("c"), "the one in its place");
        assert_eq!(mark.name(&["a"]), Some("a"));
        mark.step(&["a", "b", "c"], 10);
        assert_eq!(mark.name(&["a", "b", "c"]), Some("c"));
        mark.step(&["a", "b", "c"], -10);
        assert_eq!(mark.name(&["a", "b", "c"]), Some("a"));
        mark.step(&[], 1);
    }
}
