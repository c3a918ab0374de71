"""When the warm-up of a JVM ends."""

import unittest
from unittest import mock

from runner import warm


def warmed(shares, least, most):
    """Warms a JVM that uses one CPU second per run, of which its compilers take `shares`."""
    done = []
    with mock.patch.multiple(warm, compiler_cpu=lambda _: sum(done), cpu=lambda _: (len(done), 0)):
        line = warm.until_compiled(lambda: done.append(shares[len(done)]), [1], least, most)
    return len(done), line


class UntilCompiled(unittest.TestCase):
    def test_runs_the_minimum_when_nothing_compiles(self):
        self.assertEqual(warmed([0] * 20, 5, 20)[0], 5)

    def test_one_quiet_run_does_not_end_it(self):
        self.assertEqual(warmed([0.4, 0.4, 0, 0.4] + [0] * 16, 2, 20)[0], 7)

    def test_stops_at_the_maximum_and_reports_the_share(self):
        runs, line = warmed([0.4] * 20, 2, 6)
        self.assertEqual(runs, 6)
        self.assertIn("40%", line)
