//! A private test disk that fails like a real one. It rejects writes for a while; Linux then discards the rejected
//! data, reports the error once, and reports success for the next sync of the same file. Thin volumes that run out of
//! space and network disks behave this way.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Bytes; a file with holes, of which as much is there as was written.
const DISK_BYTES: u64 = 1 << 30;
const SECTOR_BYTES: u64 = 512;
/// Behind what the file system keeps for itself, and the first folders: content of files is refused, and the file
/// system stays whole.
const METADATA_BYTES: u64 = 20 << 20;

/// It is unmounted when it is dropped, so it must be made after the lab and before the node that writes to it.
pub struct FaultyDisk {
    path: PathBuf,
    /// The block device; what is mounted is its one partition, which can be made smaller while it is used.
    device: String,
}

impl FaultyDisk {
    /// Creates `path` and mounts a disk there, backed by the file `image`. Returns nothing if the machine has no block
    /// devices available, as in most containers.
    #[track_caller]
    pub fn mount(path: &Path, image: &Path) -> Option<Self> {
        std::fs::create_dir_all(path).expect("the lab's folder is writable");
        let file = std::fs::File::create(image).expect("the lab's folder is writable");
        file.set_len(DISK_BYTES).expect("a file can have holes");
        let lent = Command::new("losetup").args(["--find", "--show"]).arg(image).output().ok()?;
        if !lent.status.success() {
            return None;
        }
        let device = String::from_utf8_lossy(&lent.stdout).trim().to_owned();
        let disk = Self { path: path.to_owned(), device };
        let sectors = (DISK_BYTES / SECTOR_BYTES).to_string();
        // One that a test has left behind that was ended.
        let _ = Command::new("delpart").args([&disk.device, "1"]).output();
        run("addpart", &[&disk.device, "1", "0", &sectors]);
        // Without a journal: one that is refused has the whole file system refuse writes from then on.
        let plain = ["-q", "-O", "^has_journal", "-N", "2048", "-E", "lazy_itable_init=0,nodiscard"];
        let made = Command::new("mkfs.ext4").args(plain).arg(disk.partition()).output().ok()?;
        // A container may provide the device but not its partition.
        if !made.status.success() && !Path::new(&disk.partition()).exists() {
            return None;
        }
        assert!(made.status.success(), "mkfs.ext4: {}", String::from_utf8_lossy(&made.stderr));
        disk.attach();
        Some(disk)
    }

    /// From now on it refuses what is written to files.
    #[track_caller]
    pub fn refuse(&self) {
        self.resize(METADATA_BYTES);
    }

    /// From now on it takes everything again.
    #[track_caller]
    pub fn accept(&self) {
        self.resize(DISK_BYTES);
    }

    /// Makes every write wait until the returned value is dropped.
    #[track_caller]
    pub fn stall(&self) -> DiskStall<'_> {
        run("fsfreeze", &["--freeze", &self.path.to_string_lossy()]);
        DiskStall(self)
    }

    /// Drops data that is only in memory, as a reboot would. The disk must not be in use.
    #[track_caller]
    pub fn forget(&self) {
        run("umount", &[&self.path.to_string_lossy()]);
        self.attach();
    }

    fn attach(&self) {
        run("mount", &["-o", "errors=continue", &self.partition(), &self.path.to_string_lossy()]);
    }

    fn resize(&self, bytes: u64) {
        run("resizepart", &[&self.device, "1", &(bytes / SECTOR_BYTES).to_string()]);
    }

    fn partition(&self) -> String {
        format!("{}p1", self.device)
    }
}

/// A stall of a [`FaultyDisk`]. A process that waits for the disk cannot be killed before it ends.
pub struct DiskStall<'disk>(&'disk FaultyDisk);

impl Drop for DiskStall<'_> {
    fn drop(&mut self) {
        let _ = Command::new("fsfreeze").arg("--unfreeze").arg(&self.0.path).status();
    }
}

impl Drop for FaultyDisk {
    fn drop(&mut self) {
        // At once, if nobody has anything open there: the partition can only go after it, and the device has the next
        // disk's then.
        if !Command::new("umount").arg(&self.path).status().is_ok_and(|status| status.success()) {
            let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
        }
        let _ = Command::new("delpart").args([&self.device, "1"]).status();
        let _ = Command::new("losetup").args(["--detach", &self.device]).status();
    }
}

#[track_caller]
fn run(program: &str, arguments: &[&str]) {
    let output = Command::new(program).args(arguments).output().unwrap_or_else(|error| panic!("{program}: {error}"));
    assert!(output.status.success(), "{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}
