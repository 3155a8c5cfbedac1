//! The view state, derived from responses and keys. Pure.

use super::ladder::TraceView;
use super::poller::{TopPollResult, TopPollTarget};
use super::rates::CounterHistory;
use super::screen::{SelectedRow, TopScreen};
use super::trunk_issues::TrunkIssue;
use std::ops::ControlFlow;
use std::time::Instant;

/// Rows per page.
const PAGE_SCROLL_ROWS: isize = 10;

/// A key command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum KeyCommand {
    /// A row up.
    Up,
    /// A row down.
    Down,
    /// Ten rows up; one screen in a ladder.
    PageUp,
    /// Ten rows down; one screen in a ladder.
    PageDown,
    /// Go to the first row.
    Home,
    /// Go to the last row.
    End,
    /// Open the selected row.
    Enter,
    /// Go back.
    Back,
    /// Show all calls, including those of phones, which have no trunk.
    Calls,
    /// Show help.
    Help,
    /// Quit.
    Quit,
}

/// The state of `tandem top`.
#[derive(Debug, Default)]
pub(super) struct View {
    /// The last poll result.
    pub(super) answer: TopPollResult,
    /// Since when the node has not responded, and why.
    pub(super) silent: Option<(Instant, String)>,
    pub(super) rates: CounterHistory,
    /// The help is open.
    pub(super) help: bool,
    /// The stack of previous screens, with the overview at the bottom.
    below: Vec<TopScreen>,
    pub(super) screen: TopScreen,
    pub(super) trunk: SelectedRow,
    pub(super) call: SelectedRow,
    /// The SIP trace of the displayed call.
    pub(super) ladder: TraceView,
    /// The screen size, excluding header and footer.
    size: (usize, usize),
}

impl View {
    /// Sets the screen size, which scrolling depends on.
    pub(super) const fn fit(&mut self, columns: usize, rows: usize) {
        self.size = (columns, rows);
    }

    /// Applies a poll result or error.
    pub(super) fn hear(&mut self, now: Instant, heard: Result<TopPollResult, String>) {
        match heard {
            Ok(mut answer) => {
                self.rates.take(now, &answer.trunks.trunks);
                // The sort is stable, so trunks with the same trouble stay in the order of their names.
                answer.trunks.trunks.sort_by_cached_key(|trunk| {
                    let trouble = TrunkIssue::of(trunk, &self.rates);
                    (trouble.is_none(), trouble)
                });
                if let Some((id, trace)) = &answer.call {
                    self.ladder.hear(id, trace);
                }
                self.silent = None;
                self.answer = answer;
            }
            Err(why) => {
                let since = self.silent.take().map_or(now, |(since, _)| since);
                self.silent = Some((since, why));
            }
        }
    }

    /// The detail to fetch for the current screen.
    pub(super) fn wanted(&self) -> TopPollTarget {
        match &self.screen {
            TopScreen::Overview => TopPollTarget::Overview,
            TopScreen::Trunk(name) => TopPollTarget::Trunk(name.clone()),
            TopScreen::Call(id) => TopPollTarget::Call(id.clone()),
        }
    }

    /// Handles a key. Returns `Break` to quit.
    pub(super) fn press(&mut self, key: KeyCommand) -> ControlFlow<()> {
        if key == KeyCommand::Quit {
            return ControlFlow::Break(());
        }
        if self.help {
            // Any key closes the help.
            self.help = false;
            return ControlFlow::Continue(());
        }
        match key {
            KeyCommand::Up => self.step(-1),
            KeyCommand::Down => self.step(1),
            KeyCommand::PageUp => self.step(-self.page()),
            KeyCommand::PageDown => self.step(self.page()),
            KeyCommand::Home => self.step(isize::MIN),
            KeyCommand::End => self.step(isize::MAX),
            KeyCommand::Enter => self.enter(),
            KeyCommand::Calls => self.show(TopScreen::Trunk(String::new())),
            KeyCommand::Back => self.screen = self.below.pop().unwrap_or_default(),
            KeyCommand::Help => self.help = true,
            KeyCommand::Quit => {}
        }
        ControlFlow::Continue(())
    }

    /// Whether every node has answered.
    pub(super) fn is_well(&self) -> bool {
        self.silent.is_none() && self.answer.cluster.missing.is_empty()
    }

    /// The nodes by site.
    pub(super) fn nodes(&self) -> Vec<&api::Member> {
        let mut nodes: Vec<&api::Member> = self.answer.cluster.nodes.iter().collect();
        nodes.sort_by(|one, other| (&one.site, &one.name).cmp(&(&other.site, &other.name)));
        nodes
    }

    /// The names of all trunks, those in trouble first.
    pub(super) fn trunk_names(&self) -> Vec<&str> {
        self.answer.trunks.trunks.iter().map(|trunk| trunk.name.as_str()).collect()
    }

    /// The trunk of this name, while it is in the tables.
    pub(super) fn trunk_named(&self, name: &str) -> Option<&api::Trunk> {
        self.answer.trunks.trunks.iter().find(|trunk| trunk.name == name)
    }

    /// A trunk's calls, or all calls for an empty name, once received.
    pub(super) fn calls_of(&self, trunk: &str) -> Option<&api::Calls> {
        self.answer.calls.as_ref().filter(|(of, _)| of == trunk).map(|(_, calls)| calls)
    }

    fn step(&mut self, by: isize) {
        match &self.screen {
            TopScreen::Overview => {
                let mut mark = std::mem::take(&mut self.trunk);
                mark.step(&self.trunk_names(), by);
                self.trunk = mark;
            }
            TopScreen::Trunk(name) => {
                let ids = self.calls_of(name).map(ids).unwrap_or_default();
                let mut mark = self.call.clone();
                mark.step(&ids, by);
                self.call = mark;
            }
            TopScreen::Call(_) => {
                let (rows, room) = self.ladder_size();
                self.ladder.scroll(by, rows, room);
            }
        }
    }

    /// Rows per page. In a ladder, pages overlap by one row.
    fn page(&self) -> isize {
        match self.screen {
            TopScreen::Overview | TopScreen::Trunk(_) => PAGE_SCROLL_ROWS,
            TopScreen::Call(_) => {
                isize::try_from(self.ladder_size().1).map_or(PAGE_SCROLL_ROWS, |room| (room - 1).max(1))
            }
        }
    }

    /// The ladder's number of scrollable rows, and how many fit on the screen.
    fn ladder_size(&self) -> (usize, usize) {
        let (above, rows) = self.ladder.rows(self.size.0);
        (rows.len(), self.size.1.saturating_sub(above.len()))
    }

    fn enter(&mut self) {
        let next = match &self.screen {
            TopScreen::Overview => self.trunk.name(&self.trunk_names()).map(|name| TopScreen::Trunk(name.to_owned())),
            TopScreen::Trunk(name) => {
                let ids = self.calls_of(name).map(ids).unwrap_or_default();
                self.call.name(&ids).map(|id| TopScreen::Call(id.to_owned()))
            }
            // The ladder is the deepest screen.
            TopScreen::Call(_) => None,
        };
        next.into_iter().for_each(|next| self.show(next));
    }

    /// Opens another screen. Esc returns to the current one.
    fn show(&mut self, next: TopScreen) {
        if next == self.screen {
            return;
        }
        match &next {
            TopScreen::Overview => {}
            TopScreen::Trunk(_) => self.call = SelectedRow::default(),
            TopScreen::Call(id) => self.ladder = TraceView::of(id),
        }
        self.below.push(std::mem::replace(&mut self.screen, next));
    }
}

/// The ids of calls.
pub(super) fn ids(calls: &api::Calls) -> Vec<&str> {
    calls.calls.iter().map(|call| call.id.as_str()).collect()
}
