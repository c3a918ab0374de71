"""The optional peer: when it runs, and how it is built and started."""

import io
import json
import os
import sys
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest import mock

import run
from runner import nisshi, paths, servers
from runner.choice import Choice
from runner.row import NISSHI, OPTIONAL
from harness.process import Failure


def options(*arguments: str):
    with mock.patch.object(sys, "argv", ["run.py", *arguments]):
        return run._options()


def measured(*arguments: str) -> set[tuple[str, str]]:
    """The rows and servers of a command line."""
    given = options(*arguments)
    choice = Choice(run._groups(given), given.servers, 1, 1, False)
    return {(group.id(row), name) for group in choice.groups for row, name in choice.pairs(group, 0)}


class Selection(unittest.TestCase):
    def test_it_runs_only_if_it_is_named(self) -> None:
        for arguments in ([], ["--published"], ["--headline"], ["--quick"], ["--cluster"]):
            self.assertFalse({name for _, name in measured(*arguments)} & set(OPTIONAL), arguments)

    def test_it_runs_small_produce_rows(self) -> None:
        rows = {row for row, _ in measured("--servers", NISSHI)}
        self.assertLessEqual({"disk-perf/1k-default-acks-all", "disk-produce/16k-1x5", "disk-end-to-end/1k"}, rows)
        self.assertFalse(rows & {"tls/produce-16k", "at-rest/produce-16k", "partitions/1000", "connections/1000", "start/empty"})

    def test_a_run_with_it_is_a_trial(self) -> None:
        given = options("--published", "--servers", f"weir,{NISSHI}")
        self.assertEqual((given.is_trial, given.out), (True, paths.TRIALS))

    def test_a_cluster_of_it_is_refused(self) -> None:
        with redirect_stderr(io.StringIO()) as said, self.assertRaises(SystemExit):
            options("--cluster", "--servers", NISSHI)
        self.assertIn("Nisshi does not run with --cluster", said.getvalue())


class Program(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="weir-bench-test-")))
        self.binary = self.enterContext(mock.patch.object(nisshi, "BINARY", self.folder / "nisshi"))
        self.enterContext(mock.patch.object(paths, "TARGET", self.folder))

    def test_it_is_built_only_if_it_is_missing(self) -> None:
        with mock.patch("subprocess.run", return_value=mock.Mock(returncode=101)) as cargo, redirect_stdout(io.StringIO()):
            with self.assertRaisesRegex(Failure, "could not build Nisshi"):
                nisshi.install()
            self.assertEqual(list(self.folder.iterdir()), [])
            self.binary.touch()
            nisshi.install()
        cargo.assert_called_once()
        self.assertIn(f"install nisshi --version {nisshi.VERSION} --locked", " ".join(cargo.call_args.args[0]))

    def test_it_listens_on_loopback_and_inherits_no_settings(self) -> None:
        self.binary.write_text(f"#!{sys.executable}\nimport json, os, sys, time\n"
                               "print(json.dumps([sys.argv, list(os.environ), os.getcwd()]), 'ready in 1ms', sep='\\n', flush=True)\n"
                               "time.sleep(60)\n")
        self.binary.chmod(0o755)
        server = servers.make(NISSHI, self.folder / "server")
        self.addCleanup(server.kill)
        with mock.patch.dict(os.environ, OTEL_EXPORTER_OTLP_ENDPOINT="unused"):
            server.start()
        arguments, variables, directory = json.loads(server.log.read_text().splitlines()[0])
        self.assertRegex(server.listens, r"^127\.0\.0\.1:\d+$")
        self.assertEqual(arguments[arguments.index("--listener-url") + 1], f"tcp://{server.listens}")
        self.assertNotIn("OTEL_EXPORTER_OTLP_ENDPOINT", variables)
        self.assertEqual(Path(directory, ".env").read_text(), "")
