//! The outcome of a peer's calls, and the manual's table that lists it.

use std::fmt;
use std::time::Duration;

use tests::{Page, timing};

use crate::sites::{PEER_KINDS, PeerKind};
use crate::trial::Failure;

/// How much longer than documented a silence may be: the machine is shared with other tests.
const SILENCE_TOLERANCE: Duration = Duration::from_secs(5);

/// The longest silence in a partition.
const MAX_PARTITION_SILENCE: Duration = Duration::from_millis(500);

/// From best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum CallOutcome {
    /// Audio resumed in both directions after this silence, and a later BYE reached the other party.
    Continues(Duration),
    /// Both parties received a BYE, or the call was rejected.
    Ends,
    /// The peer is out of reach. The carrier's leg was cleared.
    Lost,
    /// Never acceptable: a silent call that stays up at the carrier, or a wrong CDR.
    Broken,
}

impl CallOutcome {
    pub(crate) fn continues(self) -> bool {
        matches!(self, Self::Continues(_))
    }
}

impl fmt::Display for CallOutcome {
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
pub(crate) struct MatrixCell {
    pub kind: &'static PeerKind,
    pub failure: Failure,
    /// The outcome of each call, with an explanation.
    pub calls: Vec<(CallOutcome, String)>,
}

impl MatrixCell {
    fn worst(&self) -> CallOutcome {
        self.calls.iter().map(|(outcome, _)| *outcome).max().expect("every peer has calls")
    }
}

/// The worst of its calls.
impl fmt::Display for MatrixCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (outcome, explanation) = self.calls.iter().max().expect("every peer has calls");
        write!(f, "{outcome}: {explanation}")
    }
}

/// The cell of the manual's table.
pub(crate) fn documented(kind: &PeerKind, failure: Failure) -> CallOutcome {
    let table = Page::read("operate/failover.md").table("Results");
    let column = table[0].iter().position(|title| title == failure.title());
    let cell = table.iter().find(|row| row[0] == kind.title).zip(column).map(|(row, column)| row[column].as_str());
    match cell.unwrap_or_else(|| panic!("failover.md has no result for `{}` in `{}`", kind.title, failure.title())) {
        "ends" => CallOutcome::Ends,
        "lost" => CallOutcome::Lost,
        silence => {
            let seconds = silence.strip_suffix(" s").and_then(|seconds| seconds.parse().ok());
            CallOutcome::Continues(Duration::from_secs_f64(seconds.expect("a cell is `ends`, `lost` or like `1.5 s`")))
        }
    }
}

#[track_caller]
pub(crate) fn assert_as_documented(cells: &[MatrixCell]) {
    let mut worse = String::new();
    for cell in cells {
        let documented = documented(cell.kind, cell.failure);
        for (outcome, explanation) in &cell.calls {
            if let (CallOutcome::Continues(silence), CallOutcome::Continues(limit)) = (*outcome, documented) {
                let limit = if cell.failure.is_partition() { MAX_PARTITION_SILENCE } else { limit + SILENCE_TOLERANCE };
                timing::within(&format!("silence of {explanation}"), silence, limit);
            } else if *outcome > documented {
                worse += &format!("{outcome} (manual: {documented}): {explanation}\n");
            }
        }
    }
    assert!(worse.is_empty(), "worse than docs/operate/failover.md states:\n{worse}");
}

/// The results in the format of the manual; `?` where a run was aborted.
pub(crate) fn table(failures: &[Failure], cells: &[MatrixCell]) -> String {
    let row = |first: &str, cell: &dyn Fn(Failure) -> String| {
        format!("| {first} | {} |\n", failures.iter().map(|failure| cell(*failure)).collect::<Vec<_>>().join(" | "))
    };
    let mut table = row("Peer", &|failure| failure.title().to_owned());
    table += &format!("|{}\n", "---|".repeat(failures.len() + 1));
    for kind in &PEER_KINDS {
        table += &row(kind.title, &|failure| {
            let cell = cells.iter().find(|cell| cell.kind.name == kind.name && cell.failure == failure);
            cell.map_or_else(|| "?".to_owned(), |cell| cell.worst().to_string())
        });
    }
    table
}
