"""Test disks: filesystems on loop devices that exist only during a run.

They are mounted in a mount namespace of the runner's own, and their loop devices detach when they are unmounted. So the kernel
removes them even if the runner is killed.
"""

import ctypes
import os
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.process import Failure, start, stop

XFS, SLOW = "xfs", "slow-sync"
BYTES = 6 << 30
SYNC_SECONDS = 0.001
CLONE_NEWNS = 0x20000
# Without discard, which would make the image sparse, and without initialization in the background.
MKFS = {XFS: ("mkfs.xfs", "-q", "-K"), SLOW: ("mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0")}
PACKAGES = {XFS: "xfsprogs", SLOW: "e2fsprogs"}

DESCRIPTIONS = {
    XFS: """XFS with its defaults, on a loop device with direct I/O over a fully written file on the machine's disk. A cache flush
        reaches that disk. Each request also passes through the loop driver and the filesystem below, so it takes longer than on a
        partition: compare the brokers with each other, not XFS with the other filesystem.""",
    SLOW: f"""ext4 with its defaults, on a loop device over a FUSE file in memory. Each cache flush takes {SYNC_SECONDS * 1000:g} ms and
        blocks other requests. An O_DSYNC overwrite needs one flush, an append with fdatasync two, because of ext4's journal.
        This shows the effect of slow syncs; it is not a model of a cloud disk. Nothing is durable, a write without a flush has no
        added delay, there is no limit on IOPS or bandwidth, and the FUSE server shares the cores with broker and client.""",
}


def check(name: str) -> None:
    """Fails if this test disk cannot be made here."""
    if os.geteuid() != 0:
        raise Failure(f"the group {name} mounts a loop device: run as root, or choose other groups with --only")
    if not shutil.which(MKFS[name][0]):
        raise Failure(f"the group {name} needs {MKFS[name][0]}: install the Debian package {PACKAGES[name]}")


@contextmanager
def mounted(name: str, directory: Path, size: int = BYTES) -> Iterator[None]:
    """Covers an empty directory with a new filesystem. The image is in that directory, hidden by the mount."""
    check(name)
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise Failure(f"cannot create a mount namespace for the group {name}: {os.strerror(ctypes.get_errno())}")
    _run("mount", "--make-rprivate", "/")
    image = directory / "image"
    with (_written_file if name == XFS else _slow_file)(image, size):
        _run(*MKFS[name], image)
        _run("mount", "-o", "loop", image, directory)
        try:
            if name == XFS:
                # Otherwise the page cache would hold each block twice, and a flush would write it.
                _run("losetup", "--direct-io=on", _run("findmnt", "-no", "SOURCE", directory))
            yield
        finally:
            _run("umount", "--lazy", directory)


@contextmanager
def _written_file(path: Path, size: int) -> Iterator[None]:
    """Written in full: otherwise each flush of the loop device would also sync the allocation of blocks."""
    try:
        _run("dd", "if=/dev/zero", f"of={path}", "bs=16M", f"count={size}B", "oflag=direct", "conv=fsync")
        yield
    finally:
        path.unlink(missing_ok=True)


@contextmanager
def _slow_file(path: Path, size: int) -> Iterator[None]:
    """The root of the FUSE filesystem is the file itself."""
    path.touch()
    with ExitStack() as stack:
        stack.callback(path.unlink)
        with open("/dev/fuse", "r+b", buffering=0) as device:
            fd = device.fileno()
            _run("mount", "-i", "-t", "fuse", "-o", f"fd={fd},rootmode={stat.S_IFREG:o},user_id=0,group_id=0", "weir-bench", path,
                 pass_fds=(fd,))
            stack.callback(_run, "umount", "--lazy", "--no-canonicalize", path)
            # In its own mount namespace: as the last process in the runner's, it would wait for itself to unmount the test disk.
            # In its own process group: after Ctrl-C it is needed to unmount.
            server = start(["unshare", "--mount", sys.executable, "-I", str(Path(__file__).with_name("slow_file.py")),
                            str(fd), str(size), str(SYNC_SECONDS)], Path(os.devnull), stderr=None, pass_fds=(fd,), process_group=0)
            stack.callback(stop, server, 0)
        yield


def _run(*command: str | Path, pass_fds: tuple[int, ...] = ()) -> str:
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, pass_fds=pass_fds)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} failed: {done.stderr.strip()}")
    return done.stdout.strip()
