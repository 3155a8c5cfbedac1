//! Parses uploaded files in a child process with limits on memory and CPU time.
//!
//! A file of a few hundred bytes can make a parser allocate gigabytes, and a failed allocation aborts the process. The
//! node therefore runs its own executable with a hidden command: the file goes to its standard input, and the result
//! comes back as JSON.

use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufReader, BufWriter, Read as _, Write as _};
use std::process::{Child, Command, ExitCode, Stdio};

/// A function that runs in a child process.
pub(crate) struct Parser<T> {
    /// The hidden command. Its only argument is the memory limit in bytes.
    pub(crate) command: &'static str,
    /// The child's CPU time limit.
    pub(crate) seconds: u64,
    pub(crate) parse: fn(&[u8]) -> T,
}

impl<T: Serialize + DeserializeOwned> Parser<T> {
    /// Parses a file in a child process that may use `memory` bytes, and blocks until it has ended. `None` if it
    /// exceeded a limit or crashed.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub(crate) fn run(&self, file: impl AsRef<[u8]>, memory: u64) -> io::Result<Option<T>> {
        // `/proc/self/exe` still works after an upgrade has replaced the file.
        let mut command = Command::new("/proc/self/exe");
        command.args([self.command, &memory.to_string()]);
        // By default mimalloc reserves address space a gigabyte at a time.
        command.env("MIMALLOC_ARENA_RESERVE", "32MiB").env("RUST_BACKTRACE", "0");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        let answer = Self::exchange(&mut child, file);
        let status = child.wait();
        if let Err(error) = &answer {
            tracing::warn!(?status, %error, "upload: `{}` ended without a result; the file is rejected", self.command);
        }
        Ok(answer.ok())
    }

    /// The child reads all of its input before it writes, so one thread can both send and receive.
    fn exchange(child: &mut Child, file: impl AsRef<[u8]>) -> io::Result<T> {
        let (mut input, output) = child.stdin.take().zip(child.stdout.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all(file.as_ref())?;
        drop((input, file));
        Ok(serde_json::from_reader(BufReader::new(output))?)
    }

    /// Runs the parser, if this process was started as the child process for that.
    pub(crate) fn run_if_child(&self) -> Option<ExitCode> {
        let mut arguments = std::env::args_os().skip(1);
        arguments.next().filter(|command| command == self.command)?;
        let memory = arguments.next()?.to_str()?.parse().ok()?;
        Some(if self.serve(memory).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn serve(&self, memory: u64) -> io::Result<()> {
        let mapped = crate::address_space().unwrap_or(0);
        for (resource, limit) in
            [(Resource::As, mapped.saturating_add(memory)), (Resource::Cpu, self.seconds), (Resource::Core, 0)]
        {
            let limit = Some(getrlimit(resource).maximum.map_or(limit, |inherited| inherited.min(limit)));
            setrlimit(resource, Rlimit { current: limit, maximum: limit })?;
        }
        // Give calls priority for the CPU, and make the OOM killer choose this process first. The limits above hold
        // even if these calls fail.
        let _ = setpriority_process(None, 19);
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
        let mut bytes = Vec::new();
        io::stdin().read_to_end(&mut bytes)?;
        let mut output = BufWriter::new(io::stdout().lock());
        serde_json::to_writer(&mut output, &(self.parse)(&bytes))?;
        output.flush()
    }
}
