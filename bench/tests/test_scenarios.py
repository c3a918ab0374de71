"""Starting scenarios through bench/run.py."""

import subprocess
import sys
import unittest

from runner import paths, scenarios
from scenarios import metadata_age, one_table


def _run(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-B", paths.BENCH / "run.py", *arguments], cwd="/", capture_output=True, text=True)


class Scenarios(unittest.TestCase):
    def test_help_lists_every_script(self) -> None:
        names = {file.stem.replace("_", "-") for file in paths.SCENARIOS.glob("*.py") if '"__main__"' in file.read_text()}
        self.assertEqual(names, set(scenarios.SUMMARIES))
        self.assertIn(scenarios.listing(), _run("--help").stdout)

    def test_scenarios_can_import_the_runner_and_their_siblings(self) -> None:
        for name in ("cpu-profile", "two-builds"):
            done = _run(name, "--help")
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertIn(f"usage: bench/run.py {name} ", done.stdout)

    def test_forwards_arguments_and_exit_status(self) -> None:
        done = _run("commits", "--clients", "a few")
        self.assertEqual(done.returncode, 2)
        self.assertIn("invalid int value: 'a few'", done.stderr)

    def test_rejects_unknown_scenario(self) -> None:
        done = _run("one-table")
        self.assertEqual(done.returncode, 2)
        self.assertIn("unknown scenario `one-table`", done.stderr)

    def test_default_binary_is_the_release_build(self) -> None:
        self.assertEqual({one_table.RELEASE, metadata_age.RELEASE}, {paths.PROJECT / "target/release/weir"})
