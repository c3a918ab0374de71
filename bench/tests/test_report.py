"""What `bench/run.py --report` writes, shows and refuses."""

import io
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import run
from runner import paths, publish

from .made_up import OLD, load, result, save

PRODUCE, OTHER = "native-produce/one-4x32-acks-1", "native-produce/16k-acks-1"
PERF = "disk-warm/1k"


class Report(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory(prefix="weir-bench-test-")
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.written, self.charts = self.folder / "RESULTS.md", self.folder / "charts"
        for name, path in (("REPORT", self.written), ("CHARTS", self.charts), ("CLUSTER_REPORT", self.folder / "CLUSTER.md")):
            patch = mock.patch.object(paths, name, path)
            patch.start()
            self.addCleanup(patch.stop)

    def report(self, *results: dict[str, Any]) -> tuple[int, str, str]:
        """The exit code, and what it said on stdout and stderr."""
        save(self.folder, *results)
        output, problems = io.StringIO(), io.StringIO()
        arguments = ["run.py", "--report", "--out", str(self.folder)]
        with mock.patch("sys.argv", arguments), redirect_stdout(output), redirect_stderr(problems):
            code = run.main()
        return code, output.getvalue(), problems.getvalue()

    def test_begins_with_the_perf_tool_on_the_disk(self) -> None:
        code, _, problems = self.report(result(PRODUCE, "kafka", load(1)), result(PRODUCE, "weir", load(2)),
                                        result(PERF, "kafka", load(100_000, cpu_seconds=0.5)), result(PERF, "weir", load(250_000)),
                                        result(PERF, "kafka-synced", load(50_000)), result(PERF, "weir-unsynced", load(500_000)))
        self.assertEqual((code, problems), (0, ""))
        lines = self.written.read_text().splitlines()
        self.assertIn("Apache Kafka 4.3.0 and Weir 0.1.0 (commit `aaaaaaa`)", lines[2])
        table = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if line.startswith("|")]
        self.assertEqual([[line[0], *line[2:5]] for line in table[2:5]], [["Perf tool, defaults", "100,000", "250,000", "2.50 ×"],
                                                                          ["Perf tool, both synced", "50,000", "250,000", "5.00 ×"],
                                                                          ["Perf tool, both unsynced", "100,000", "500,000", "5.00 ×"]])
        self.assertEqual(table[2][5:], ["200,000", "250,000", "1.25 ×", "0.5 / 1", "0.5 / 1", "", "1 round of 1 s"])
        first = self.written.read_text().split("\n## ")[1]
        self.assertIn("(charts/headline.svg)", first)
        self.assertIn("bench/run.py --headline", first)
        bars = ElementTree.parse(self.charts / "headline.svg").findall("{*}rect")[1:3]
        self.assertEqual([bar.get("width") for bar in bars], ["104.0", "260.0"])

    def test_states_the_rounds_that_were_measured(self) -> None:
        self.report(*(result("disk-keyed/top", name, load(1000) | {"seconds": seconds}) for name, seconds in (("kafka", 30.02), ("weir", 21))))
        self.assertIn("`bench/run.py --published --only disk-keyed`, 1 round of 21 to 30 s:", self.written.read_text())
        self.assertIn("1 round of 21 to 30 s", (self.charts / "headline.svg").read_text())

    def test_warns_of_a_warm_up_that_was_cut_short(self) -> None:
        self.report(result(PERF, "kafka", load(1) | {"is_still_warming": True}))
        self.assertIn(f"which favours Weir**, in `{PERF}`.", self.written.read_text())

    def test_a_cluster_run_of_the_same_commit_completes_the_headline(self) -> None:
        self.report(result(PERF, "weir", load(1)))
        cluster = self.folder / paths.CLUSTER
        cluster.mkdir()
        for commit, is_same in (("bbbbbbb", False), ("aaaaaaa", True)):
            save(cluster, *(result("disk-warm/1k-rf3", name, load(rate), commit) for name, rate in (("kafka", 1000), ("weir", 4321))))
            with redirect_stdout(io.StringIO()):
                publish.publish_cluster(cluster, False)
            self.assertEqual(["4,321" in file.read_text() for file in (self.written, paths.CLUSTER_REPORT)], [is_same, True])

    def test_the_headline_warns_of_a_slow_kafka_cluster(self) -> None:
        self.report(result(PERF, "weir", load(1)))
        for rate, is_suspect in ((18_000, True), (110_000, False)):
            cluster = self.folder / paths.CLUSTER
            cluster.mkdir(exist_ok=True)
            save(cluster, *(result("disk-warm/1k-rf3", name, load(rate, cpu_seconds=0.1)) for name in ("kafka", "weir")))
            with redirect_stdout(io.StringIO()):
                publish.publish_cluster(cluster, False)
            self.assertEqual("may favour Weir" in " ".join(self.written.read_text().split()), is_suspect)

    def test_a_slow_durable_floor_lowers_the_rate_target(self) -> None:
        for floor, expected in ((1200, "≥ 1 × kafka: 0.80 ×"), (900, "≥ 0.9 × floor-durable: 0.89 ×")):
            rates = {"kafka": 1000, "weir": 800, "floor-durable": floor}
            self.assertIn(expected, self.report(*(result(PERF, name, load(rate)) for name, rate in rates.items()))[1])

    def test_a_costly_durable_floor_raises_the_cpu_target(self) -> None:
        used = {"kafka": 1, "weir": 0.6, "floor-durable": 0.3}
        output = self.report(*(result("disk-keyed/top", name, load(1000, cpu_seconds=cpu)) for name, cpu in used.items()))[1]
        self.assertIn("CPU s/GB ≤ 1.5 × floor-durable: 2.00 ×", output)

    def test_a_latency_of_zero_hides_no_loss(self) -> None:
        _, output, _ = self.report(result(PERF, "kafka", load(1000, p99_ms=0)), result(PERF, "weir", load(1000, p99_ms=2)))
        self.assertIn("p50 ms ≤ 0.000: 1.000 **no**", output)
        self.assertIn("median latency 0.00 ×", self.written.read_text())

    def test_says_where_weir_is_behind_worst_first(self) -> None:
        self.report(result(PRODUCE, "kafka", load(1000, p99_ms=2, cpu_seconds=1)),
                    result(PRODUCE, "weir", load(900, p99_ms=4, cpu_seconds=0.5)))
        behind = self.written.read_text().partition("## Where Weir is behind")[2].partition("\n## ")[0]
        ratios = [line.split("|")[-2].strip() for line in behind.splitlines() if line.startswith("| Produce")]
        self.assertEqual(ratios, ["median latency 0.50 ×; p99 latency 0.50 ×; requests/s 0.90 ×"])

    def test_redis_is_the_peer_in_its_rows(self) -> None:
        self.report(result("disk-redis/set-1", "redis", load(4000)), result("disk-redis/set-1", "weir", load(3000)))
        behind = self.written.read_text().partition("## Where Weir is behind")[2]
        self.assertRegex(behind, r"\(against Redis\) \|.* requests/s 0.75 ×")

    def test_a_test_disk_is_described(self) -> None:
        self.report(result("slow-sync/16k-1x5", "weir", load(1000) | {"device_bytes": 210, "received_bytes": 100}))
        self.assertIn("Each cache flush takes 1 ms", self.written.read_text())
        self.assertRegex(self.written.read_text(), r"\| 16k-1x5 .* 2.10 \|\n")

    def test_nothing_is_said_of_kafka_where_it_was_not_measured(self) -> None:
        self.report(result(PRODUCE, "weir", load(1000)))
        self.assertNotIn("## Where Weir is behind", self.written.read_text())

    def test_takes_the_newest_commit_and_says_how_to_measure_the_rest(self) -> None:
        code, _, problems = self.report(
            result(OTHER, "kafka", load(1), "bbbbbbb", OLD), result(PRODUCE, "kafka", load(1), "bbbbbbb", OLD),
            result(PRODUCE, "weir", load(1), "bbbbbbb", OLD), result(PRODUCE, "weir", load(2)))
        self.assertEqual(code, 0)
        self.assertNotIn("bbbbbbb", self.written.read_text())
        self.assertNotIn("| Kafka", self.written.read_text())
        self.assertIn(f"bench/run.py --only {OTHER} --out {self.folder}\n", problems)
        self.assertIn(f"bench/run.py --only {PRODUCE} --servers kafka --out {self.folder}\n", problems)

    def test_uncommitted_changes_are_shown_and_not_written(self) -> None:
        code, output, problems = self.report(result(PRODUCE, "weir", load(1), "aaaaaaa and changes"))
        self.assertEqual(code, 2)
        self.assertIn("# Weir compared with Apache Kafka", output)
        self.assertIn("RESULTS.md is not written", problems)
        self.assertIn("Commit the changes, then run bench/run.py --published", problems)
        self.assertFalse(self.written.exists() or self.charts.exists())

    def test_charts_are_those_of_the_report(self) -> None:
        self.charts.mkdir()
        (self.charts / "old.svg").touch()
        self.report(*(result(f"connections/{count}", "weir", load(count)) for count in (10, 100)))
        self.assertEqual([file.name for file in self.charts.iterdir()], ["connections-requests_per_s.svg"])
        self.assertIn("(charts/connections-requests_per_s.svg)", self.written.read_text())
