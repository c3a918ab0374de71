"""The test disk with slow syncs, and the count of bytes written to a device. Needs root, loop devices and FUSE."""

import mmap
import os
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from unittest import mock

from runner import device, disks, paths

SIZE = 32 << 20
DELAY = 0.02


class SlowDisk(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="weir-bench-test-")))

    def test_both_kinds_of_sync_are_delayed(self) -> None:
        with mock.patch.object(disks, "SYNC_SECONDS", DELAY), disks.mounted(disks.SLOW, self.directory, SIZE):
            file, block = self.directory / "file", mmap.mmap(-1, 4096)
            with open(file, "wb", buffering=0) as output:
                output.write(block)
                self.assertGreaterEqual(_seconds(lambda: os.fdatasync(output.fileno())), DELAY)
            with open(os.open(file, os.O_WRONLY | os.O_DIRECT | os.O_DSYNC), "wb", buffering=0) as output:
                self.assertGreaterEqual(_seconds(lambda: output.write(block)), DELAY)
        self.assertEqual(list(self.directory.iterdir()), [])

    def test_dirty_data_is_counted_for_the_load_that_wrote_it(self) -> None:
        with disks.mounted(disks.SLOW, self.directory, SIZE):
            (self.directory / "earlier").write_bytes(bytes(8_000_000))
            (self.directory / "topic-0").mkdir()
            with device.writes([self.directory], "topic") as found:
                (self.directory / "topic-0" / "0.log").write_bytes(bytes(4_000_000))
        self.assertEqual(found["received_bytes"], 4_000_000)
        self.assertAlmostEqual(found["device_bytes"], 4_100_000, delta=100_000)

    def test_a_killed_runner_leaves_no_loop_device(self) -> None:
        program = f"""if True:
            import pathlib, sys
            from runner import disks
            with disks.mounted(disks.SLOW, pathlib.Path(sys.argv[1]), {SIZE}):
                disk = pathlib.Path(sys.argv[1])
                (disk / "dirty").write_text("data")
                print(disk.stat().st_dev, flush=True)
                input()"""
        with subprocess.Popen([sys.executable, "-B", "-c", program, self.directory], cwd=paths.BENCH, stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as runner:
            assert runner.stdout
            number = int(runner.stdout.readline())
            backing = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/loop/backing_file")
            ours = backing.read_text()
            self.assertFalse(self.directory.is_mount())
            runner.kill()
        deadline = time.monotonic() + 60
        while _text(backing) == ours:
            self.assertLess(time.monotonic(), deadline, "the loop device is still attached")
            time.sleep(0.05)


def _text(file: Path) -> str:
    try:
        return file.read_text()
    except OSError:
        return ""


def _seconds(action: Callable[[], object]) -> float:
    begin = time.monotonic()
    action()
    return time.monotonic() - begin
