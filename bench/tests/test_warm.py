"""When the warm-up of a JVM ends."""

import io
import unittest
from contextlib import redirect_stdout
from unittest import mock

from runner import rehearsal


def warmed(rates: list[float], shares: list[float], max_runs: int = 20) -> rehearsal.Outcome:
    """Warms a JVM that uses one CPU second per run, of which its compilers take `shares`."""
    done: list[float] = []

    def once() -> float:
        done.append(shares[len(done)])
        return rates[len(done) - 1]

    with mock.patch.multiple(rehearsal, compiler_cpu=lambda _: sum(done), cpu=lambda _: (len(done), 0)):
        return rehearsal.until_level(once, [1], 3, max_runs)


class UntilLevel(unittest.TestCase):
    def test_a_level_rate_needs_one_run_more_than_the_window(self) -> None:
        self.assertEqual(len(warmed([100] * 20, [0] * 20).rates), 4)

    def test_one_slow_run_does_not_end_it(self) -> None:
        outcome = warmed([10, 20, 30, 25, 40] + [41] * 15, [0] * 20)
        self.assertEqual((len(outcome.rates), outcome.is_rising), (8, False))

    def test_one_run_without_compiling_does_not_end_it(self) -> None:
        self.assertEqual(len(warmed([100] * 20, [0.4, 0.4, 0, 0.4] + [0] * 16).rates), 7)

    def test_stops_at_the_limit_and_says_so(self) -> None:
        outcome = warmed([10, 20, 30, 40, 50, 60, 70], [0.4] * 7, 6)
        self.assertRegex(str(outcome), "^6 discarded runs.* still rising.* 40%")

    def test_only_a_rising_kafka_is_noted(self) -> None:
        rehearsals, rates = rehearsal.Rehearsals(12, 3), iter([1, 2, 3, 4, 5, 5])
        with mock.patch.multiple(rehearsal, compiler_cpu=lambda _: 0, cpu=lambda _: (0, 0)), redirect_stdout(io.StringIO()):
            for shape in (1, 2):
                self.assertTrue(rehearsals.is_due("kafka", ("keyed", shape)))
                rehearsals.run(("keyed", shape), [1], lambda: next(rates))
        self.assertFalse(rehearsals.is_due("kafka", ("keyed", 1)) or rehearsals.is_due("weir", ("keyed", 3)))
        notes = [rehearsals.note(server, ("keyed", shape)) for server, shape in (("kafka", 1), ("kafka", 2), ("weir", 1))]
        self.assertEqual(notes, [{"is_still_warming": True}, {}, {}])
