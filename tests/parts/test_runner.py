"""runner.sh reports every part, whatever happens in the others."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = """#!/usr/bin/env bash
set -euo pipefail
root=$PWD
source "$RUNNER"
part_good() { check true; }
part_stops() { false; echo unreachable; }
part_continues() { check in_folder / part_stops; echo continued; }
part_hangs() { sleep 600; }
part_configurable() { [ -n "${PASS:-}" ]; }
[ "$1" != --inside ] || run_here "$2"
eval "$1"
summary
"""


def run(plan):
    with tempfile.TemporaryDirectory() as folder:
        script = Path(folder, "test")
        script.write_text(SCRIPT)
        script.chmod(0o755)
        environment = os.environ | {"RUNNER": str(Path(__file__).resolve().with_name("runner.sh"))}
        return subprocess.run([script, plan], cwd=folder, env=environment, capture_output=True, text=True, timeout=300)


class RunnerTest(unittest.TestCase):
    def test_success(self):
        self.assertEqual(run("run good").returncode, 0)

    def test_a_failure_hides_no_later_part_or_check(self):
        done = run("run stops continues good")
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stdout, r"\nstops +FAILED +\d+ s\ncontinues +FAILED +\d+ s\ngood +passed")
        self.assertIn("continued", done.stdout)
        self.assertNotIn("unreachable", done.stdout)

    def test_a_failure_in_the_background_counts(self):
        done = run("in_background stops good; wait_for_background")
        self.assertEqual(done.returncode, 1)
        self.assertIn("1 passed, 1 failed", done.stdout)

    def test_a_timeout_fails_one_part(self):
        done = run("WEIR_PART_TIMEOUT=1 run hangs; run good")
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stdout, r"\nhangs +TIMEOUT +\d+ s\ngood +passed")

    def test_another_run_does_not_overwrite_a_failure(self):
        done = run("run configurable; PASS=1 ./test 'run configurable'")
        self.assertEqual(done.returncode, 1)
        self.assertTrue(done.stdout.endswith("parts: 0 passed, 1 failed\n"), done.stdout)

    def test_an_unknown_part_is_rejected(self):
        done = run("require_parts good typo")
        self.assertEqual(done.returncode, 2)
        self.assertIn("unknown part `typo`", done.stderr)
