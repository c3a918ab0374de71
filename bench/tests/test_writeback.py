"""Which kernel threads count as writeback, and how their time enters a server's CPU."""

import tempfile
import unittest
from pathlib import Path
from unittest import mock

from runner import metrics, writeback

from .made_up import load


class Writeback(unittest.TestCase):
    def setUp(self) -> None:
        self.proc = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="weir-bench-test-")))
        self.enterContext(mock.patch.object(writeback, "PROC", self.proc))

    def process(self, pid: int, name: str, seconds: int, parent: int = 2) -> None:
        (folder := self.proc / str(pid)).mkdir(exist_ok=True)
        (folder / "stat").write_text(f"{pid} ({name}) S {parent} 0 0\n")
        (folder / "schedstat").write_text(f"{seconds * 10**9} 0 0\n")

    def test_counts_old_and_new_workers_and_journals(self) -> None:
        self.process(10, "kworker/u8:1-events", 5)
        before = writeback.sample()
        self.process(10, "kworker/u8:1-flush-254:0", 6)
        self.process(11, "jbd2/vda-8", 2)
        self.process(12, "ksoftirqd/0", 10)
        self.process(13, "kworker/) S 2 (", 100, parent=1)
        self.assertEqual(writeback.since(before), 3)

    def test_the_share_of_the_warm_up_is_left_out(self) -> None:
        found = metrics.of(load(1000, cpu_seconds=1.5) | {"warm_seconds": 1, "writeback_cpu_seconds": 1})
        self.assertEqual((found["records_per_cpu_s"], found["writeback_share"], found["cpu_s_per_gb"]), (500, 25, 2000))
