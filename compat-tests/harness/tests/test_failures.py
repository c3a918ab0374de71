"""A failure stays within its check or suite and leaves no process behind; only known faults are rerun."""

import io
import subprocess
import tempfile
import time
import unittest
from contextlib import redirect_stdout
from pathlib import Path
from unittest import mock

from harness import brokers, install, paths, process, quick, suites
from harness.replicated import matrix
from harness.results import Results
from harness.suite import Options, Run, Suite

PASSES = r"printf 'PLAN\tgood\nCHECK\tgood\tok\t1\t\n'"


def explode(*_: object) -> None:
    raise KeyError("planted")


def shell(script: str) -> list[str]:
    return ["sh", "-c", script]


def suite(name: str, **fields: object) -> Suite:
    return Suite(name, name, str, **{"prepare": lambda: None, "command": lambda _: shell(PASSES), "restarts": False} | fields)


class FakeBroker(brokers.Broker):
    """Fails to start in the profile `limits`, and to stop in `tools`."""

    name = "fake"

    def start(self) -> None:
        self.is_running = True
        if self.directory.name == "limits":
            explode()

    def stop(self) -> str:
        was_running, self.is_running = self.is_running, False
        if was_running and self.directory.name == "tools":
            explode()
        return ""


class HarnessTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(redirect_stdout(io.StringIO()))
        self.enterContext(mock.patch.dict(brokers.BROKERS, weir=FakeBroker))
        self.results = Results()

    def new_run(self, folder: str = "", kind: str = "weir", **options: object) -> Run:
        return Run(kind, self.folder / folder, Options(**options), self.results)

    def failed(self) -> list[str]:
        return sorted(f"{result.suite} {result.check}" for result in self.results.failures())

    def passed(self) -> list[str]:
        return sorted(result.suite for result in self.results.all if result.ok and result.check == "good")

    def assert_child_dies(self) -> None:
        status, end = Path(f"/proc/{(self.folder / 'pid').read_text().strip()}/status"), time.monotonic() + 30
        with self.assertRaises(OSError):
            while "zombie" not in status.read_text():
                self.assertLess(time.monotonic(), end, "the child still runs")
                time.sleep(0.01)
            raise ProcessLookupError


class Checks(HarnessTest):
    def test_any_exception_fails_one_check(self) -> None:
        run = self.new_run()
        run.check("s", "hangs", lambda: subprocess.run(["sleep", "600"], timeout=0.01))
        run.check("s", "raises", explode)
        run.check("s", "good", str)
        self.assertEqual((self.failed(), self.passed()), (["s hangs", "s raises"], ["s"]))
        self.assertRegex(self.results.all[1].detail, r"KeyError: 'planted' at .*test_failures.py:\d+")

    def test_deadline_ends_an_unbounded_wait(self) -> None:
        bystander = process.start(["sleep", "600"], self.folder / "log")
        self.addCleanup(process.stop, bystander, 0)
        self.new_run(timeout=0.2).check("s", "hangs", lambda: process.start(["sleep", "600"], self.folder / "log").wait())
        self.assertIn("timed out", self.results.failures()[0].detail)
        self.assertIsNone(bystander.poll())

    def test_interrupt_is_not_swallowed(self) -> None:
        run = self.new_run()
        with self.assertRaises(KeyboardInterrupt), run.guard("s"):
            run.check("s", "c", mock.Mock(side_effect=KeyboardInterrupt))

    def test_hung_program_fails_only_its_open_check(self) -> None:
        self.new_run(timeout=3).program("s", shell(rf"sleep 600 & echo $! >{self.folder}/pid; printf 'PLAN\thangs\n'; {PASSES}; wait"))
        self.assertEqual((self.failed(), self.passed()), (["s hangs"], ["s"]))
        self.assert_child_dies()

    def test_crashed_program_leaves_no_child(self) -> None:
        self.new_run().program("s", shell(f"sleep 600 & echo $! >{self.folder}/pid; exit 3"))
        self.assertIn("exit code 3", self.results.failures()[0].detail)
        self.assert_child_dies()

    def test_failed_step_leaves_no_child(self) -> None:
        with self.assertRaises(process.Failure):
            process.run(shell(f"sleep 600 & echo $! >{self.folder}/pid; exit 3"), self.folder / "log", "a step")
        self.assert_child_dies()


class Suites(HarnessTest):
    def test_failed_preparation_is_reported_and_not_repeated(self) -> None:
        step = mock.Mock(side_effect=explode)
        chosen = [*(suite(name, prepare=lambda: install.when_changed("planted", [], step)) for name in "ab"), suite("c")]
        with mock.patch.object(paths, "TARGET", self.folder):
            self.assertEqual(suites.prepare(chosen, self.new_run()), chosen[2:])
        self.assertEqual((self.failed(), step.call_count), (["a (preparation)", "b (preparation)"], 1))

    def test_other_suites_still_run(self) -> None:
        suites.run_all([suite("body", command=None, body=explode), suite("before", before=explode), suite("after", after=explode),
                        suite("missing", command=lambda _: [str(self.folder / "none")]), suite("start", profile="limits"),
                        suite("stop", profile="tools"), suite("last", profile="differential")], self.new_run("run"))
        self.assertEqual(self.failed(), ["after (the suite)", "before (the suite)", "body (the suite)", "broker broker.stops_tools",
                                         "missing (the suite)", "start (broker limits)"])
        self.assertEqual(self.passed(), ["after", "before", "last", "stop"])

    def test_other_restart_programs_still_run(self) -> None:
        suites.run_all([suite("a", profile=None, restarts=True, command=lambda _: [str(self.folder / "none")]),
                        suite("b", profile=None, restarts=True)], self.new_run("run"))
        self.assertEqual((self.failed(), self.passed()), (["a (the suite)"], ["b"]))

    def test_cluster_that_does_not_start(self) -> None:
        with mock.patch.object(matrix, "Cluster", explode):
            for mode in matrix.MODES:
                matrix.run_all([suite("a"), suite("b")], mode, self.new_run(mode, jobs=1))
        self.assertEqual(self.failed(), [f"{name}+{mode} (the suite)" for name in "ab" for mode in ("kills", "steady")])

    def test_stages_cover_all_profiles(self) -> None:
        self.assertCountEqual(sum(suites.STAGES, ()), brokers.PROFILES)
        self.assertCountEqual(sum(quick.STAGES, ()), {"restart", *(each.profile for each in quick.SUITES)})


class Reruns(HarnessTest):
    KNOWN = ("differential.fetch", "1: fetch.empty@4 stops: Unready at line 7: ListOffsets still answers {}")
    LOST = ("produce.volume", "record 17 is missing")

    def attempts(self, kind: str, *failures: tuple[str, str]) -> int:
        lines = "".join(f"CHECK\t{check}\tfail\t1\t{detail}\n" for check, detail in failures)
        self.new_run(kind=kind).program("s", shell(f"echo >>{self.folder}/{kind}; printf '{lines}'"))
        self.assertEqual(len(self.results.failures(kind)), len(failures))
        return len((self.folder / kind).read_text())

    def test_known_fault_earns_one_reported_rerun(self) -> None:
        self.assertEqual((self.attempts("kafka", self.KNOWN), len(self.results.reruns)), (2, 1))

    def test_same_symptom_on_weir_earns_none(self) -> None:
        self.assertEqual(self.attempts("weir", self.KNOWN), 1)

    def test_lost_record_earns_none(self) -> None:
        self.assertEqual((self.attempts("weir", self.LOST), self.attempts("kafka", self.KNOWN, self.LOST)), (1, 1))
