"""Gives each node a file system of its own, which a fault can freeze.

They are mounted in an anonymous mount namespace, so a run cannot leave them behind.
"""

import ctypes
import subprocess
from pathlib import Path

from network import SITES

CLONE_NEWNS = 0x00020000
# The images are sparse.
IMAGE_BYTES = 8 << 30
FREEZE_SCRIPT = 'fsfreeze --freeze "$1" && sleep "$2" && fsfreeze --unfreeze "$1"'


class Disks:
    """Moves the process into the namespace. Existing threads would not follow, so create it first."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.stalls: dict[str, subprocess.Popen[bytes]] = {}
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a mount namespace; run the suite as root")
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        for site in SITES:
            image = directory / f"{site}.img"
            with image.open("wb") as file:
                file.truncate(IMAGE_BYTES)
            subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_journal_init", image], check=True)
            (directory / site).mkdir()
            subprocess.run(["mount", "-o", "loop,noatime,noinit_itable", image, directory / site], check=True)
            (directory / site / "lost+found").rmdir()

    def is_stalled(self, site: str) -> bool:
        return site in self.stalls and self.stalls[site].poll() is None

    def stall(self, site: str, seconds: float) -> None:
        # Nothing can kill a process that waits for a frozen disk. So the thaw has a session of its own, and happens
        # even if the run is interrupted.
        command = ["sh", "-c", FREEZE_SCRIPT, "sh", str(self.directory / site), f"{seconds:.2f}"]
        self.stalls[site] = subprocess.Popen(command, start_new_session=True)

    def unmount(self) -> None:
        for stall in self.stalls.values():
            stall.wait()
        for site in SITES:
            subprocess.run(["umount", self.directory / site], check=True)
