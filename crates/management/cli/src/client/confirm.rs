//! Confirmation before destructive changes. Only interactive users are prompted, never scripts.

use super::Client;
use anyhow::bail;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

/// Whether to prompt the user. `yes` confirms in advance.
pub(super) fn is_asked(client: &Client, yes: bool) -> bool {
    !yes && !client.json && io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Lists what will be removed and asks for confirmation.
///
/// # Errors
/// Fails if the user did not confirm. Nothing has changed.
pub(super) fn ask(losses: &[String]) -> anyhow::Result<()> {
    let mut to = io::stderr();
    writeln!(to, "This change takes away:")?;
    losses.iter().try_for_each(|loss| writeln!(to, "  {loss}"))?;
    write!(to, "Continue? (yes or no) ")?;
    to.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if is_yes(&answer) { Ok(()) } else { bail!("nothing has changed; answer `yes` or pass --yes to continue") }
}

pub(super) fn is_yes(answer: &str) -> bool {
    ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_confirms() {
        assert!(["yes\n", " Y\r\n"].into_iter().all(is_yes));
        assert!(["", "\n", "no\n", "yesterday\n"].into_iter().all(|answer| !is_yes(answer)));
    }
}
