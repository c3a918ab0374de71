"""What `bench/run.py --cluster --report` writes, and which rounds a run has time for."""

import io
import tempfile
import unittest
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any
from unittest import mock

import run
from runner import cluster_report, machine, metrics, paths
from runner.choice import Choice
from runner.cluster_rows import ALONE, GROUPS
from runner.row import NO_FLOOR

from .made_up import OLD, load, result, save


class Cluster(unittest.TestCase):
    def setUp(self) -> None:
        self.saved, self.published = (Path(self.enterContext(tempfile.TemporaryDirectory())) for _ in range(2))
        for name in ("REPORT", "CHARTS", "CLUSTER_REPORT"):
            self.enterContext(mock.patch.object(paths, name, self.published / getattr(paths, name).name))

    def report(self, *results: dict[str, Any]) -> list[list[str]]:
        """The cells of the table of targets."""
        save(self.saved, *results)
        with mock.patch("sys.argv", ["run.py", "--cluster", "--report", "--out", str(self.saved)]), \
                redirect_stdout(io.StringIO()) as output:
            self.assertEqual(run.main(), 0)
        return [[cell.strip() for cell in line.split("|")[1:-1]] for line in output.getvalue().splitlines()]

    def test_says_what_is_reached_and_writes_no_other_report(self) -> None:
        lines = self.report(*(result("produce/16k", server, load(requests))
                              for server, requests in zip(NO_FLOOR, (10_000, 40_000, 60_000))))
        self.assertIn(["produce/16k", "MB/s ≥ 5 × kafka", "10", "4.00 × **no**", "6.00 × yes"], lines)
        self.assertIn(["failover/kill", "p99 ms ≤ 500", "", "not known", "not known"], lines)
        self.assertEqual([file.name for file in self.published.iterdir()], ["CLUSTER.md"])
        self.assertIn("4.00 × **no**", paths.CLUSTER_REPORT.read_text())

    def test_no_ratio_is_of_two_runs(self) -> None:
        lines = self.report(result("produce/16k", "kafka", load(1000), run=OLD), result("produce/16k", "weir", load(9000)))
        self.assertIn(["produce/16k", "MB/s ≥ 5 × kafka", "", "not known"], lines)

    def test_rows_of_other_commits_are_left_out(self) -> None:
        self.report(result("produce/16k", "weir", load(1000), "bbbbbbb", OLD), result("produce/1m", "weir", load(9000)))
        self.assertNotRegex(paths.CLUSTER_REPORT.read_text(), r"bbbbbbb|\| 16k ")

    def test_there_is_no_ratio_to_nothing(self) -> None:
        lines = self.report(result("produce/16k", "kafka", load(0)), result("produce/16k", "weir", load(9000)))
        self.assertIn(["produce/16k", "MB/s ≥ 5 × kafka", "0", "not known"], lines)

    def test_refused_requests_are_named(self) -> None:
        self.report(result("produce/1m", "weir", load(9000) | {"errors": 3, "error_code": 6}))
        self.assertIn("3 requests were rejected, the last with error 6", paths.CLUSTER_REPORT.read_text())

    def test_a_run_in_which_kafka_was_unusually_slow_is_marked(self) -> None:
        for rate, is_suspect in ((18_000, True), (110_000, False)):
            with self.subTest(rate=rate):
                self.report(result("disk-warm/1k-rf3", "kafka", load(rate, cpu_seconds=0.1)))
                self.assertEqual("This run is suspect" in paths.CLUSTER_REPORT.read_text(), is_suspect)

    def test_a_tree_with_changes_is_not_published(self) -> None:
        self.report(result("produce/1m", "weir", load(9000), commit="aaaaaaa" + machine.CHANGES))
        self.assertEqual(list(self.published.iterdir()), [])
        self.assertTrue((self.saved / "CLUSTER.md").exists())

    def test_the_p99_of_few_kills_is_the_slowest(self) -> None:
        self.assertEqual(metrics.of({"outages_ms": [9, 7, 8]}), {"kills": 3, "p50_ms": 8, "p99_ms": 9, "max_ms": 9})
        self.assertEqual(metrics.of({"outages_ms": range(1, 101)})["p99_ms"], 99)

    def test_each_group_has_its_method(self) -> None:
        self.assertEqual(list(cluster_report.METHODS), [group.name for group in (*GROUPS, ALONE)])

    def test_time_is_kept_for_the_groups_to_come(self) -> None:
        choice = Choice(list(GROUPS), NO_FLOOR, 3, 3, False, True, 1200)
        self.assertTrue(choice.has_time(GROUPS[3], 800))
        # The groups in memory need Kafka to be warmed again.
        self.assertFalse(choice.has_time(GROUPS[2], 800))
        self.assertTrue(choice.has_time(GROUPS[-1], 1100))
