"""Each anomaly is noticed, and what clients may rightly see is none."""

import tempfile
import unittest
from pathlib import Path

from .checker import SLOW_COMMIT_MS, Checker
from .history import Event, Kind, Tail


def event(kind: Kind, offset: int = -1, number: int = 0, who: str = "g.1.0", ms: int = 0) -> list[Event]:
    return [Event(ms, who, kind, "t-0", offset, f"g.1:{number}")]


def written(*offsets: int) -> list[Event]:
    """The values from 0 on, acknowledged at these offsets."""
    return [it for number, offset in enumerate(offsets)
            for it in event(Kind.SEND, -1, number) + event(Kind.ACKNOWLEDGED, offset, number)]


def read(*offsets: int, who: str = "g.1.0") -> list[Event]:
    """An assignment, and polls that find at each offset the value of that number."""
    return event(Kind.ASSIGNED, who=who) + [it for offset in offsets for it in event(Kind.POLL, offset, offset, who)]


def committed(offset: int, takes_ms: int = 1) -> list[Event]:
    return event(Kind.COMMIT, offset) + event(Kind.COMMITTED, offset, ms=takes_ms)


class Anomalies(unittest.TestCase):
    def finds(self, history: list[Event], *names: str, groups: tuple[str, ...] = ("g",)) -> None:
        checker = Checker()
        for it in history:
            checker.take(it)
        self.assertEqual({anomaly.name for anomaly in checker.verdict(list(groups))}, set(names))

    def test_a_good_history_in_either_order_of_its_files(self) -> None:
        own, other = written(0, 1) + read(0, 1), read(0, 1, who="h.1.0")
        self.finds(own + other, groups=("g", "h"))
        self.finds(other + own, groups=("g", "h"))

    def test_a_value_without_an_answer_may_be_there_or_not(self) -> None:
        self.finds(event(Kind.SEND))
        self.finds(event(Kind.SEND) + read(0))

    def test_an_answer_without_an_offset_counts(self) -> None:
        self.finds(written(-1, -1) + read(0, 1))
        self.finds(written(-1, -1) + read(0), "unseen")

    def test_two_values_at_one_offset(self) -> None:
        self.finds(written(0, 0) + read(0) + event(Kind.POLL, 0, 1, "g.1.1"), "inconsistent-offsets")

    def test_one_value_at_two_offsets(self) -> None:
        self.finds(written(0) + read(0) + event(Kind.POLL, 1, 0), "duplicate")

    def test_a_refused_value_is_read(self) -> None:
        self.finds(event(Kind.SEND) + event(Kind.FAILED) + read(0), "aborted-read")

    def test_a_value_that_nobody_sent_there(self) -> None:
        self.finds(read(0), "never-sent")
        self.finds([event(Kind.SEND)[0]._replace(partition="t-1")] + read(0), "never-sent")

    def test_a_value_is_missing_below_others(self) -> None:
        self.finds(written(0, 1, 2) + read(0) + read(2), "lost-write")

    def test_the_end_is_missing(self) -> None:
        self.finds(written(0, 1) + read(0), "unseen")

    def test_a_value_was_shown_too_early(self) -> None:
        self.finds(event(Kind.SEND) + read(0), "unseen", groups=("g", "fresh"))

    def test_a_consumer_skips(self) -> None:
        self.finds(written(0, 1, 2) + read(0, 2) + read(1), "poll-skip")

    def test_a_consumer_goes_back_without_a_rebalance(self) -> None:
        self.finds(written(0, 1) + read(0, 1, 1), "nonmonotonic-poll")
        self.finds(written(0, 1) + read(0, 1) + read(1))

    def test_sends_change_places(self) -> None:
        self.finds(written(1, 0) + event(Kind.POLL, 0, 1) + event(Kind.POLL, 1, 0), "nonmonotonic-send")

    def test_a_group_begins_before_its_commit(self) -> None:
        before = written(0, 1, 2) + read(0, 1) + committed(1) + committed(2)
        self.finds(before + read(1, 2, who="g.2.0"), "lost-commit")
        self.finds(before + read(2, who="g.2.0"))

    def test_a_commit_in_doubt_may_arrive_late(self) -> None:
        for doubtful in (event(Kind.COMMIT, 1), committed(1, SLOW_COMMIT_MS)):
            self.finds(written(0, 1) + read(0, 1) + doubtful + committed(2) + read(1))


class Files(unittest.TestCase):
    def test_half_a_line_waits_for_its_end(self) -> None:
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            tail = Tail(Path(file.name))
            file.write(b"0 g.1.0 poll t-0 0 g.1:0\n0 g.1.0 poll t-0 1 g.1:1")
            self.assertEqual(list(tail.news()), event(Kind.POLL, 0, 0))
            file.write(b"2\n")
            self.assertEqual(list(tail.news()), event(Kind.POLL, 1, 12))
