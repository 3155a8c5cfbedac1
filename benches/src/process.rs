//! A switch as a child process on a core of its own: its CPU time and its memory, all its processes summed.

use anyhow::Result;
use std::ffi::OsStr;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Descriptors for the switch: four ports for each of 20,000 calls, and room.
const MAX_DESCRIPTORS: u64 = 200_000;

/// A running child, killed when it goes out of scope.
pub(crate) struct Process {
    child: local_cluster::Process,
    companion: Option<Box<Process>>,
}

impl Process {
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Starts `program` on `core`; its output goes to `log`.
    pub(crate) fn start<S: AsRef<OsStr>>(core: usize, program: &Path, arguments: &[S], log: &Path) -> Result<Self> {
        let [wrapper, options @ ..] = pinned(core);
        let mut command = Command::new(wrapper);
        command.args(options).arg(program).args(arguments);
        Ok(Self::new(local_cluster::Process::spawn(&program.to_string_lossy(), &mut command, log)?))
    }

    /// Takes over a child that was started with [`pinned`].
    pub(crate) fn new(child: local_cluster::Process) -> Self {
        Self { child, companion: None }
    }

    /// Makes one switch of two programs: they are measured and stopped together.
    pub(crate) fn with(mut self, companion: Self) -> Self {
        self.companion = Some(Box::new(companion));
        self
    }

    /// Waits until `ready` returns true, for at most `limit`.
    pub(crate) fn wait_until(&mut self, limit: Duration, ready: impl FnMut() -> bool) -> Result<()> {
        Ok(self.child.wait_until(limit, ready)?)
    }

    /// User and system time so far, in microseconds, of the process and all its descendants.
    pub(crate) fn cpu_us(&self) -> f64 {
        self.cpu_meter()()
    }

    /// Like [`Self::cpu_us`] for the present descendants, but quick enough to call between two packets.
    pub(crate) fn cpu_meter(&self) -> impl Fn() -> f64 {
        let family = self.family();
        move || family.iter().filter_map(|&id| cpu_us(id)).sum::<f64>()
    }

    /// Ends it without waiting for its calls.
    pub(crate) fn kill(self) {
        self.signal("-KILL");
    }

    /// The proportional set size of all its processes, in KB.
    pub(crate) fn pss_kb(&self) -> f64 {
        self.family().iter().filter_map(|&id| pss_kb(id)).sum()
    }

    /// The number of files that the main process has open.
    pub(crate) fn open_files(&self) -> usize {
        fs::read_dir(format!("/proc/{}/fd", self.child.id())).map_or(0, Iterator::count)
    }

    fn family(&self) -> Vec<u32> {
        let mut family = vec![self.child.id()];
        let all: Vec<(u32, u32)> = processes();
        let mut next = 0;
        while next < family.len() {
            let parent = family[next];
            family.extend(all.iter().filter(|&&(_, of)| of == parent).map(|&(id, _)| id));
            next += 1;
        }
        family.extend(self.companion.iter().flat_map(|companion| companion.family()));
        family
    }

    fn signal(&self, name: &str) {
        let family: Vec<String> = self.family().iter().map(u32::to_string).collect();
        let _ = Command::new("kill").arg(name).args(family).stderr(Stdio::null()).status();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal("-TERM");
        if self.child.wait_exit(Duration::from_secs(3)).is_err() {
            self.signal("-KILL");
        }
    }
}

/// The command prefix that runs a program on `core` with enough descriptors. Both tools replace themselves with the
/// program, so the child's ID is the program's.
pub(crate) fn pinned(core: usize) -> [String; 5] {
    ["prlimit", &format!("--nofile={0}:{0}", descriptors()), "taskset", "-c", &core.to_string()].map(String::from)
}

/// How many descriptors a switch gets: what it needs, or what this machine allows.
pub(crate) fn descriptors() -> u64 {
    let wanted = format!("--nofile={MAX_DESCRIPTORS}:{MAX_DESCRIPTORS}");
    let raised = Command::new("prlimit").args([&wanted, "true"]).stderr(Stdio::null()).status();
    if raised.is_ok_and(|status| status.success()) {
        return MAX_DESCRIPTORS;
    }
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).unwrap_or(1024)
}

/// Whether `program` is to be found on the path.
pub(crate) fn installed(program: &str) -> Option<std::path::PathBuf> {
    let path = std::env::var_os("PATH")?;
    let sbin = [Path::new("/usr/sbin").to_owned(), Path::new("/usr/local/sbin").to_owned()];
    std::env::split_paths(&path).chain(sbin).map(|folder| folder.join(program)).find(|file| file.is_file())
}

/// Every process and its parent.
fn processes() -> Vec<(u32, u32)> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries
        .flatten()
        .filter_map(|entry| {
            let id: u32 = entry.file_name().to_str()?.parse().ok()?;
            Some((id, stat(id)?.get(1)?.parse().ok()?))
        })
        .collect()
}

/// The fields of `/proc/ID/stat` behind the name: state, parent, …
fn stat(id: u32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    Some(text.rsplit_once(')')?.1.split_whitespace().map(str::to_owned).collect())
}

/// Reads a process's CPU clock. The 10 ms ticks of `/proc` are too coarse for a short sample of an idle node.
#[allow(unsafe_code, reason = "the standard library cannot read a CPU clock")]
fn cpu_us(id: u32) -> Option<f64> {
    let id = libc::pid_t::try_from(id).ok()?;
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: each call writes only to the local variable that it is given.
    let is_read =
        unsafe { libc::clock_getcpuclockid(id, &raw mut clock) == 0 && libc::clock_gettime(clock, &raw mut time) == 0 };
    is_read.then_some(time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3)
}

fn pss_kb(id: u32) -> Option<f64> {
    let text = fs::read_to_string(format!("/proc/{id}/smaps_rollup")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("Pss:"))?;
    line.split_whitespace().next()?.parse().ok()
}
