//! A private test disk that can fill up: an in-memory file system mounted below the lab's directory.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The file that fills a volume.
const BALLAST_FILE: &str = "ballast";

/// It is unmounted when it is dropped, so it must be made after the lab and before the node that writes to it.
pub struct Volume {
    path: PathBuf,
}

impl Volume {
    /// Whether something can be mounted here: it takes root, and a container that may.
    pub fn can_be_mounted() -> bool {
        let tried = Command::new("unshare").args(["--mount", "mount", "-t", "tmpfs", "none", "/mnt"]).output();
        tried.is_ok_and(|tried| tried.status.success())
    }

    /// Mounts one of so many megabytes at `path`, which is made.
    #[track_caller]
    pub fn mount(path: &Path, megabytes: u32) -> Self {
        std::fs::create_dir_all(path).expect("the lab's folder is writable");
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "none"]).arg(path);
        let output = command.output().expect("mount starts");
        assert!(output.status.success(), "mount: {}", String::from_utf8_lossy(&output.stderr));
        Self { path: path.to_owned() }
    }

    /// Takes all the room that is left.
    #[track_caller]
    pub fn fill(&self) {
        let mut file = File::create(self.path.join(BALLAST_FILE)).expect("a file can be made");
        let zeros = vec![0; 1 << 20];
        // The last pieces are small, so that no room is left for anything.
        for size in [zeros.len(), 4_096, 1] {
            let error = loop {
                if let Err(error) = file.write_all(&zeros[..size]) {
                    break error;
                }
            };
            assert_eq!(error.kind(), std::io::ErrorKind::StorageFull, "{error}");
        }
    }

    /// Gives the room back.
    #[track_caller]
    pub fn clear(&self) {
        std::fs::remove_file(self.path.join(BALLAST_FILE)).expect("it was filled");
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // A process with a file still open there keeps it, but the volume is no longer visible to others.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}
