//! Shell completions and man pages, generated from the command definitions.

use anyhow::Context as _;
use clap::Command;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

/// Runs `tandem completions`, which prints a shell's completion script.
pub(super) fn completions(shell: clap_complete::Shell, mut command: Command) -> anyhow::Result<ExitCode> {
    // The generator panics on a write error, such as a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "tandem", &mut script);
    std::io::stdout().write_all(&script).context("failed to write the completion script")?;
    Ok(ExitCode::SUCCESS)
}

/// Runs `tandem man`, which writes one man page per command into `directory`.
pub(super) fn pages(directory: &Path, command: Command) -> anyhow::Result<ExitCode> {
    let written = std::fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(command, directory));
    written.with_context(|| {
        format!("failed to write man pages to {}; choose a writable directory", directory.display())
    })?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    #[test]
    fn every_command_gets_a_man_page() {
        let directory = tempfile::tempdir().expect("a directory");
        super::pages(directory.path(), crate::commands::Cli::command()).expect("writes");
        let page = std::fs::read_to_string(directory.path().join("tandem-cluster-drain.1")).expect("a nested command");
        assert!(page.contains(".TH") && page.contains("NODE"), "{page}");
    }
}
