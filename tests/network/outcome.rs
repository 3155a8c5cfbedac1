//! The outcome of a peer's calls, and the manual's table that lists it.

use std::fmt;
use std::time::Duration;

use tests::{Page, timing};

use crate::sites::{KINDS, Kind};
use crate::trial::Failure;

/// How much longer than documented a silence may be: the machine is shared with other tests.
const TOLERANCE: Duration = Duration::from_secs(5);

/// The longest silence in a partition.
const IN_PARTITION: Duration = Duration::from_millis(500);

/// From best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Outcome {
    /// Audio resumed in both directions after this silence, and a later BYE reached the other party.
    Continues(Duration),
    /// Both parties received a BYE, or the call was rejected.
    Ends,
    /// The peer is out of reach. The carrier's leg was cleared.
    Lost,
    /// Never acceptable: a silent call that stays up at the carrier, or a wrong CDR.
    Broken,
}

impl Outcome {
    pub(crate) fn continues(self) -> bool {
        matches!(self, Self::Continues(_))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Shorter gaps are within the resolution of the measurement.
            Self::Continues(silence) if *silence < Duration::from_millis(150) => f.write_str("0 s"),
            Self::Continues(silence) => write!(f, "{:.1} s", silence.as_secs_f64()),
            Self::Ends => f.write_str("ends"),
            Self::Lost => f.write_str("lost"),
            Self::Broken => f.write_str("BROKEN"),
        }
    }
}

/// The calls of one kind of peer in one failure.
#[derive(Clone, Debug)]
pub(crate) struct Cell {
    pub kind: &'static Kind,
    pub failure: Failure,
    /// The outcome of each call, with an explanation.
    pub calls: Vec<(Outcome, String)>,
}

impl Cell {
    fn worst(&self) -> Outcome {
        self.calls.iter().map(|(outcome, _)| *outcome).max().expect("every peer has calls")
    }
}

/// The worst of its calls.
impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (outcome, explanation) = self.calls.iter().max().expect("every peer has calls");
        write!(f, "{outcome}: {explanation}")
    }
}

/// The cell of the manual's table.
pub(crate) fn documented(kind: &Kind, failure: Failure) -> Outcome {
    let table = Page::read("operate/failover.md").table("Results");
    let column = table[0].iter().position(|title| title == failure.title());
    let cell = table.iter().find(|row| row[0] == kind.title).zip(column).map(|(row, column)| row[column].as_str());
    match cell.unwrap_or_else(|| panic!("failover.md has no result for `{}` in `{}`", kind.title, failure.title())) {
        "ends" => Outcome::Ends,
        "lost" => Outcome::Lost,
        silence => {
            let seconds = silence.strip_suffix(" s").and_then(|seconds| seconds.parse().ok());
            Outcome::Continues(Duration::from_secs_f64(seconds.expect("a cell is `ends`, `lost` or like `1.5 s`")))
        }
    }
}

#[track_caller]
pub(crate) fn assert_as_documented(cells: &[Cell]) {
    let mut worse = String::new();
    for cell in cells {
        let documented = documented(cell.kind, cell.failure);
        for (outcome, explanation) in &cell.calls {
            if let (Outcome::Continues(silence), Outcome::Continues(limit)) = (*outcome, documented) {
                let limit = if cell.failure.is_partition() { IN_PARTITION } else { limit + TOLERANCE };
                timing::within(&format!("silence of {explanation}"), silence, limit);
            } else if *outcome > documented {
                worse += &format!("{outcome} (manual: {documented}): {explanation}\n");
            }
        }
    }
    assert!(worse.is_empty(), "worse than docs/operate/failover.md states:\n{worse}");
}

/// The results in the format of the manual; `?` where a run was aborted.
pub(crate) fn table(failures: &[Failure], cells: &[Cell]) -> String {
    let row = |first: &str, cell: &dyn Fn(Failure) -> String| {
        format!("| {first} | {} |\n", failures.iter().map(|failure| cell(*failure)).collect::<Vec<_>>().join(" | "))
    };
    let mut table = row("Peer", &|failure| failure.title().to_owned());
    table += &format!("|{}\n", "---|".repeat(failures.len() + 1));
    for kind in &KINDS {
        table += &row(kind.title, &|failure| {
            let cell = cells.iter().find(|cell| cell.kind.name == kind.name && cell.failure == failure);
            cell.map_or_else(|| "?".to_owned(), |cell| cell.worst().to_string())
        });
    }
    table
}
