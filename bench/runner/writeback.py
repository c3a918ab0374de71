"""CPU time of the kernel threads that write dirty pages, commit filesystem journals and complete block I/O.

A worker's name shows only its latest job, so all workers count, including what they do for other programs.
"""

import contextlib
from pathlib import Path

PROC = Path("/proc")
NAMES = ("kworker/", "jbd2/", "xfsaild/")
# The parent of all kernel threads.
KTHREADD = "2"


def sample() -> dict[str, float]:
    """CPU seconds so far, by process id. Empty in a container that does not see kernel threads."""
    found = {}
    for process in PROC.glob("[0-9]*"):
        # The process may have exited.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            name, _, fields = (process / "stat").read_text(errors="replace").partition("(")[2].rpartition(")")
            if fields and fields.split()[1] == KTHREADD and name.startswith(NAMES):
                found[process.name] = int((process / "schedstat").read_text().split()[0]) / 1e9
    return found


def since(before: dict[str, float]) -> float:
    """CPU seconds since a sample. Workers exit only after minutes without work, so none is lost."""
    return sum(used - before.get(pid, 0) for pid, used in sample().items())
