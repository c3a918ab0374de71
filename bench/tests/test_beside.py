"""Which rows are reported as worse than with another build."""

import unittest
from typing import Any

from runner import beside, rows
from runner.results import Result
from runner.row import OTHER
from runner.summary import Summary

from .made_up import load, result


def regressions(*pairs: tuple[str, dict[str, Any], dict[str, Any]]) -> str:
    """Each pair is a row, this build's load and the other's."""
    results = [Result(**result(row, server, found)) for row, *loads in pairs for server, found in zip(("weir", OTHER), loads)]
    return beside.regressions(list(rows.GROUPS), Summary(results))


class Regressions(unittest.TestCase):
    def test_a_small_loss_and_a_gain_are_none(self) -> None:
        said = regressions(("disk-produce/16k-1x5", load(960), load(1000)), ("start/empty", {"ready_ms": 5}, {"ready_ms": 10}))
        self.assertEqual(said, "More than 5 % worse than the other build: 0 of 2 rows.")

    def test_a_lower_rate_and_a_longer_time_are_named(self) -> None:
        said = regressions(("disk-produce/16k-1x5", load(900, cpu_seconds=0.9), load(1000)),
                           ("start/empty", {"ready_ms": 11}, {"ready_ms": 10}))
        self.assertRegex(said, r"16k-1x5 \| MB/s +\| +0.90")
        self.assertTrue(said.endswith("--only start/empty,disk-produce/16k-1x5"), said)
