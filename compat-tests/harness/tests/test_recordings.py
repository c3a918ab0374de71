"""The checked-in recordings are current and portable, and a stale or missing one fails."""

import lzma
import os
import re
import shutil
from unittest import mock

from harness import brokers, paths, recordings, suites
from harness.process import Failure

from .test_failures import HarnessTest, suite


class Recordings(HarnessTest):
    def setUp(self) -> None:
        super().setUp()
        for name in ("differential", "harness", "kafka", "python", "recordings"):
            shutil.copytree(paths.SOURCES / name, self.folder / name)
        self.enterContext(mock.patch.object(paths, "SOURCES", self.folder))
        self.enterContext(mock.patch.object(recordings, "FOLDER", self.folder / "recordings"))
        self.enterContext(mock.patch.dict(os.environ, clear=True))

    def assert_refused(self, pattern: str) -> None:
        self.assertRaisesRegex(Failure, pattern, recordings.verify)

    def test_current_in_another_location(self) -> None:
        recordings.verify()

    def test_small_and_free_of_paths_and_ports(self) -> None:
        for file in map(recordings.path, recordings.PROFILES):
            self.assertLess(file.stat().st_size, 1_000_000)
            text = lzma.decompress(file.read_bytes())
            for pattern in (rb"target/compat", rb"127\.0\.0\.1:\d{5}", rb'"Port":\d'):
                self.assertIsNone(re.search(pattern, text))

    def test_changed_sequence(self) -> None:
        with open(self.folder / "differential/sequences/fetch.py", "a") as file:
            file.write("CHANGED = 1\n")
        self.assert_refused("stale.*run.py --record.*sequences/fetch.py")

    def test_changed_settings(self) -> None:
        with mock.patch.dict(brokers.PROFILES["limits"], {"group.max.size": "99"}):
            self.assert_refused("stale.*broker settings")

    def test_other_seed(self) -> None:
        os.environ["WEIR_SEQUENCES_SEED"] = "2"
        self.assert_refused("unset WEIR_SEQUENCES_SEED")

    def test_missing_recording_fails_the_suite(self) -> None:
        recordings.path("limits").unlink()
        self.assertEqual(suites.prepare([suite("limits")], self.new_run(uses_recordings=True)), [])
        self.assertRegex(self.results.failures()[0].detail, "missing.*run.py --record")

    def test_comments_are_not_hashed(self) -> None:
        self.assertEqual(recordings.source_hash('"""A\nb."""\n\n# c\nx = 1\n'), recordings.source_hash("x = 1\n"))
