//! A word before something is taken away: asked of whoever sits at a terminal, never of a script.

use super::Client;
use anyhow::bail;
use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

/// Whether somebody can be asked. `yes`: he has said it already.
pub(super) fn is_asked(client: &Client, yes: bool) -> bool {
    !yes && !client.json && io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Shows what goes, and goes on with a yes.
///
/// # Errors
/// Anything else was answered: nothing has changed.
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

fn is_yes(answer: &str) -> bool {
    ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_goes_on() {
        assert!(["yes\n", " Y\r\n"].into_iter().all(is_yes));
        assert!(["", "\n", "no\n", "yesterday\n"].into_iter().all(|answer| !is_yes(answer)));
    }
}
