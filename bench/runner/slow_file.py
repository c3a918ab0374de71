"""A FUSE server for one file in memory whose fsync takes a fixed time. `disks.py` runs it as a program.

A loop device turns each cache flush into an fsync of its file. It has no FUA writes, so the kernel follows such a write with a
flush: fdatasync and O_DSYNC are delayed alike. Requests are served one at a time. The structures are those of <linux/fuse.h>.
"""

import errno
import mmap
import os
import stat
import struct
import sys
import time

FORGET, GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, FLUSH, INIT, INTERRUPT, BATCH_FORGET = 2, 3, 14, 15, 16, 18, 20, 25, 26, 36, 42
VERSION = (7, 31)
BIG_WRITES, MAX_PAGES = 1 << 5, 1 << 22
FOPEN_DIRECT_IO = 1
MAX_WRITE = 1 << 20
CACHE_SECONDS = 86_400

# Length, opcode, request id; the node and the caller are not needed.
REQUEST = struct.Struct("=IIQ24x")
# Length, negative errno, request id.
REPLY = struct.Struct("=IiQ")
# Offset and size of a read or write.
RANGE = struct.Struct("=8xQI20x")


def serve(device: int, size: int, sync_seconds: float) -> None:
    """Answers requests from /dev/fuse until the file is unmounted."""
    # Populated now, so that no measurement pays for page faults.
    data = memoryview(mmap.mmap(-1, size, mmap.MAP_PRIVATE | mmap.MAP_POPULATE))
    buffer = memoryview(bytearray(MAX_WRITE + mmap.PAGESIZE))
    while True:
        try:
            os.readv(device, [buffer])
        except OSError as error:
            if error.errno == errno.ENODEV:
                return
            raise
        length, opcode, request = REQUEST.unpack_from(buffer)
        if opcode in (FORGET, BATCH_FORGET, INTERRUPT):
            continue
        if opcode == FSYNC:
            time.sleep(sync_seconds)
        body = _answer(opcode, buffer[REQUEST.size:length], data)
        if body is None:
            os.write(device, REPLY.pack(REPLY.size, -errno.ENOSYS, request))
        else:
            os.writev(device, [REPLY.pack(REPLY.size + len(body), 0, request), body])


def _answer(opcode: int, arguments: memoryview, data: memoryview) -> bytes | memoryview | None:
    """The body of the reply, or None if the operation is not supported."""
    if opcode == WRITE:
        offset, size = RANGE.unpack_from(arguments)
        data[offset:offset + size] = arguments[RANGE.size:]
        return struct.pack("=I4x", size)
    if opcode == READ:
        offset, size = RANGE.unpack_from(arguments)
        return data[offset:offset + size]
    if opcode == INIT:
        return struct.pack("=II4xI4xI4xH34x", *VERSION, BIG_WRITES | MAX_PAGES, MAX_WRITE, MAX_WRITE // mmap.PAGESIZE)
    if opcode == GETATTR:
        inode = links = 1
        return struct.pack("=Q8xQQ44xII20x", CACHE_SECONDS, inode, len(data), stat.S_IFREG | 0o600, links)
    if opcode == OPEN:
        return struct.pack("=8xI4x", FOPEN_DIRECT_IO)
    return b"" if opcode in (FSYNC, FLUSH, RELEASE) else None


if __name__ == "__main__":
    serve(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3]))
