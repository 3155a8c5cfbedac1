//! Progress display: a bar redrawn in place on a terminal, otherwise occasional lines. It always goes to standard
//! error, so that standard output can be piped.

use std::io::{IsTerminal as _, Write as _};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The bar's width in characters.
const BAR_WIDTH: usize = 30;
/// The wait before a request without a progress bar shows its elapsed time, and between updates.
const ELAPSED_TIME_DISPLAY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between progress lines without a terminal. Each new stage also prints one.
const PROGRESS_LINE_INTERVAL: Duration = Duration::from_secs(5);

/// A progress update.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct ProgressUpdate {
    /// The current stage.
    pub stage: String,
    /// Progress of this stage from 0 to 1, if known.
    pub share: Option<f64>,
    /// A textual description.
    pub detail: String,
}

/// Displays progress updates.
pub(super) struct ProgressBar {
    terminal: bool,
    began: Instant,
    stage: String,
    printed: Option<Instant>,
}

impl ProgressBar {
    pub(super) fn new() -> Self {
        Self { terminal: std::io::stderr().is_terminal(), began: Instant::now(), stage: String::new(), printed: None }
    }

    /// Displays a progress update.
    pub(super) fn draw(&mut self, step: &ProgressUpdate) {
        let text = line(step, self.began.elapsed());
        if self.terminal {
            return write(&format!("\r\x1b[2K{text}"));
        }
        let due = self.printed.is_none_or(|printed| printed.elapsed() >= PROGRESS_LINE_INTERVAL);
        if due || self.stage != step.stage {
            self.printed = Some(Instant::now());
            self.stage.clone_from(&step.stage);
            write(&format!("{text}\n"));
        }
    }

    /// Clears the bar's line.
    pub(super) fn clear(&self) {
        if self.terminal {
            write("\r\x1b[2K");
        }
    }
}

/// Runs a request that may take long, and meanwhile shows the elapsed time on a terminal.
pub(super) fn while_waiting<T>(request: impl FnOnce() -> T) -> T {
    if !std::io::stderr().is_terminal() {
        return request();
    }
    let (began, (running, ended)) = (Instant::now(), mpsc::channel::<()>());
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut is_shown = false;
            while ended.recv_timeout(ELAPSED_TIME_DISPLAY_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                write(&format!("\r\x1b[2Kthe node is working, {} s", began.elapsed().as_secs()));
                is_shown = true;
            }
            if is_shown {
                write("\r\x1b[2K");
            }
        });
        let _running = running;
        request()
    })
}

/// Writes to standard error, ignoring failures.
fn write(text: &str) {
    let mut error = std::io::stderr();
    let _ = error.write_all(text.as_bytes());
    let _ = error.flush();
}

fn line(step: &ProgressUpdate, elapsed: Duration) -> String {
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "at most the width of the bar")]
    let filled = step.share.map(|share| (share.clamp(0.0, 1.0) * BAR_WIDTH as f64) as usize);
    let bar = filled.map_or(" ".repeat(BAR_WIDTH), |filled| "█".repeat(filled) + &"░".repeat(BAR_WIDTH - filled));
    let share = step.share.map_or("    ".to_owned(), |share| format!("{:>3.0}%", share.clamp(0.0, 1.0) * 100.0));
    format!("{:<9}{bar} {share}  {}  {:.0} s", step.stage, step.detail, elapsed.as_secs_f64())
}

/// Formats a number with thousands separators.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bar_length_is_proportional_to_progress() {
        let step = |share| ProgressUpdate { stage: "reading".into(), share, detail: "4 MB".into() };
        let shown = line(&step(Some(0.5)), Duration::from_secs(7));
        assert_eq!(shown.matches('█').count(), BAR_WIDTH / 2);
        assert!(shown.starts_with("reading  █") && shown.ends_with(" 50%  4 MB  7 s"), "{shown}");
        assert_eq!(line(&step(Some(7.0)), Duration::ZERO).matches('█').count(), BAR_WIDTH);
        assert_eq!(line(&step(None), Duration::ZERO).matches('░').count(), 0);
        let longest = ProgressUpdate { detail: "1,073,741,824 bytes, 10,000,000 rows".into(), ..step(Some(1.0)) };
        assert!(line(&longest, Duration::from_secs(900)).chars().count() <= 100);
    }

    #[test]
    fn numbers_have_thousands_separators() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
    }
}
