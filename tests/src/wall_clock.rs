//! Shifts the wall clock of nodes with libfaketime.

use std::path::PathBuf;

use crate::{Cluster, Lab};

/// An hour in seconds.
pub const HOUR_SECONDS: i64 = 3_600;

/// Debian's libfaketime, which `scripts/install` installs.
pub fn library() -> PathBuf {
    let mut folders = std::fs::read_dir("/usr/lib").expect("a system").flatten().map(|entry| entry.path());
    let library =
        folders.find_map(|folder| Some(folder.join("faketime/libfaketimeMT.so.1")).filter(|path| path.exists()));
    library.expect("libfaketime is not installed: run scripts/install system")
}

/// A wall clock that a test can set.
pub struct WallClock(PathBuf);

impl WallClock {
    /// Of a node from its next start on, and of all others that were given one. Monotonic time goes on as it does.
    pub fn of(cluster: &mut Cluster<'_>, lab: &Lab, node: &str) -> Self {
        let clock = Self(lab.path("clock"));
        clock.set(0);
        let (library, file) = (library(), clock.0.to_string_lossy().into_owned());
        for (name, value) in [
            ("LD_PRELOAD", &*library.to_string_lossy()),
            ("FAKETIME_TIMESTAMP_FILE", &file),
            ("FAKETIME_NO_CACHE", "1"),
            ("DONT_FAKE_MONOTONIC", "1"),
            ("NO_FAKE_STAT", "1"),
        ] {
            cluster.set_variable(node, name, value);
        }
        clock
    }

    /// So many seconds ahead of the true time.
    pub fn set(&self, ahead: i64) {
        // In one step: a file that is half written would be read.
        let new = self.0.with_extension("new");
        std::fs::write(&new, format!("{ahead:+}\n")).expect("writable");
        std::fs::rename(new, &self.0).expect("the same folder");
    }
}
