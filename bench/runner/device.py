"""Bytes written to a block device for each byte that a broker receives."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.process import Failure

SECTOR_BYTES = 512
# The position of "write sectors" in a device's `stat` file.
WRITE_SECTORS = 6


@contextmanager
def writes(data: list[Path], topic: str) -> Iterator[dict[str, int]]:
    """Counts what the device under these data directories is sent during a load on a new topic.

    The filesystem is synced before and after, so a broker that leaves its data in the page cache is charged for it too. The
    bytes received are the size of the topic's segments, which includes the load's warm-up. The result is filled in at the end
    of the block, and stays empty if the filesystem has no block device of its own.
    """
    number = data[0].stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/stat")
    found: dict[str, int] = {}
    if not counters.exists():
        yield found
        return
    before = _synced_bytes(data[0], counters)
    yield found
    found["device_bytes"] = _synced_bytes(data[0], counters) - before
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
