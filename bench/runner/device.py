"""What a load costs below the broker: bytes written to the block device, and the kernel's CPU time for writing them."""

import ctypes
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import writeback
from harness.process import Failure

SECTOR_BYTES = 512
# The position of "write sectors" in a device's `stat` file.
WRITE_SECTORS = 6


@contextmanager
def writes(data: list[Path], topic: str) -> Iterator[dict[str, float]]:
    """Counts what the device under these data directories is sent during a load on a new topic.

    The filesystem is synced before and after, so a broker that leaves its data in the page cache is charged for it too. The
    bytes received are the size of the topic's segments, which includes the load's warm-up. The result is filled in at the end
    of the block, and stays empty if the filesystem has no block device of its own.
    """
    number = data[0].stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/stat")
    found: dict[str, float] = {}
    if not counters.exists():
        yield found
        return
    before = _synced_bytes(data[0], counters)
    threads = writeback.sample()
    yield found
    # A part of the final sync runs in the calling thread.
    begin = time.thread_time()
    found["device_bytes"] = _synced_bytes(data[0], counters) - before
    if threads:
        found["writeback_cpu_seconds"] = time.thread_time() - begin + writeback.since(threads)
    # The bare server has one file for each partition, and no directory.
    found["received_bytes"] = sum(segment.stat().st_size for directory in data for pattern in ("*/*.log", "*.log")
                                  for segment in directory.glob(f"{topic}-{pattern}"))


def _synced_bytes(directory: Path, counters: Path) -> int:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor) != 0:
            raise Failure(f"cannot sync the filesystem of {directory}: {os.strerror(ctypes.get_errno())}")
    finally:
        os.close(descriptor)
    return int(counters.read_text().split()[WRITE_SECTORS]) * SECTOR_BYTES
