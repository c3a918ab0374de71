"""Each anomaly of transactions is noticed, and what their clients may rightly see is none."""

import unittest

from .checker import Checker
from .history import Event, Kind

COMMITS, ABORTS, UNKNOWN = (Kind.ENDING, Kind.ENDED), (Kind.ABORTED,), (Kind.ENDING,)
REFUSED, CRASHES = (Kind.ENDING, Kind.ABORTED), ()
# Who sends the value at each offset: `a` those below 10, `b` the others.
WRITERS = ("a.1.0", "b.1.0")


def value(offset: int) -> str:
    return f"{WRITERS[offset // 10]}:{offset}"


def transaction(who: str, end: tuple[Kind, ...], sends: tuple[int, ...] = (), polls: tuple[int, ...] = (), ms: int = 0) -> list[Event]:
    """It sends and polls the values of these offsets."""
    marks = [Event(ms, who, kind, "-", -1, "-") for kind in (Kind.BEGIN, *end)]
    steps = [(kind, offset) for offset in sends for kind in (Kind.SEND, Kind.ACKNOWLEDGED)] + [(Kind.POLL, it) for it in polls]
    return [marks[0], *(Event(ms, who, kind, "t-0", offset, value(offset)) for kind, offset in steps), *marks[1:]]


def writes(end: tuple[Kind, ...], *offsets: int, ms: int = 0) -> list[Event]:
    return transaction(WRITERS[offsets[0] // 10], end, sends=offsets, ms=ms)


def reads(*offsets: int, end: tuple[Kind, ...] = COMMITS, who: str = "g.1.0") -> list[Event]:
    return transaction(who, end, polls=offsets, ms=5)


def checked(history: list[Event]) -> Checker:
    checker = Checker()
    for it in history:
        checker.take(it)
    return checker


class Anomalies(unittest.TestCase):
    def finds(self, history: list[Event], *names: str, groups: tuple[str, ...] = ("g",)) -> None:
        self.assertEqual({anomaly.name for anomaly in checked(history).verdict(list(groups))}, set(names))

    def test_markers_and_aborted_values_leave_gaps_in_either_order_of_files(self) -> None:
        written, read = writes(COMMITS, 0, 1) + writes(ABORTS, 3) + writes(COMMITS, 5), reads(0, 1) + reads(5)
        self.finds(written + read)
        self.finds(read + written)

    def test_a_commit_without_an_answer_may_be_there_or_not(self) -> None:
        self.finds(writes(UNKNOWN, 0, 1))
        self.finds(writes(UNKNOWN, 0, 1) + reads(0, 1))

    def test_an_aborted_value_is_read(self) -> None:
        for end in (ABORTS, REFUSED, CRASHES):
            self.finds(writes(end, 0) + reads(0), "aborted-read")

    def test_a_part_of_a_transaction_is_missing(self) -> None:
        history = writes(UNKNOWN, 0, 1) + reads(0)
        self.finds(history, "torn-transaction")
        self.assertEqual(checked(history).unseen("g"), {value(1)})

    def test_a_committed_transaction_is_missing(self) -> None:
        self.finds(writes(COMMITS, 0) + writes(COMMITS, 2) + reads(2), "lost-write")
        self.finds(writes(COMMITS, 0) + writes(COMMITS, 2) + reads(0), "unseen")

    def test_a_value_is_read_before_its_commit(self) -> None:
        self.finds(writes(COMMITS, 0, ms=6) + reads(0), "precommitted-read")
        self.finds(writes(COMMITS, 0, ms=5) + reads(0))

    def test_a_transaction_reads_its_own_value(self) -> None:
        self.finds(transaction(WRITERS[0], COMMITS, sends=(0,), polls=(0,)), "precommitted-read", groups=())

    def test_two_transactions_read_from_each_other(self) -> None:
        one = transaction(WRITERS[0], COMMITS, sends=(0,), polls=(10,))
        other = transaction(WRITERS[1], COMMITS, sends=(10,), polls=(0,))
        self.finds(one + other, "cyclic-reads", "never-consumed", groups=())

    def test_a_consumer_passes_over_what_another_group_reads(self) -> None:
        self.finds(writes(COMMITS, 0, 1, 2) + reads(0, 2, end=ABORTS) + reads(0, 1, 2, who="h.1.0"), "poll-skip", groups=("h",))

    def test_a_consumer_goes_back_after_an_abort_only(self) -> None:
        for end in (ABORTS, UNKNOWN, CRASHES):
            self.finds(writes(COMMITS, 0, 1) + reads(0, 1, end=end) + reads(0, 1))
        self.finds(writes(COMMITS, 0, 1) + reads(0, 1) + reads(1, end=ABORTS), "nonmonotonic-poll")

    def test_offsets_of_a_committed_transaction_are_lost(self) -> None:
        self.finds(writes(COMMITS, 0) + reads(0) + reads(0, who="g.2.0"), "consumed-twice")

    def test_a_transaction_whose_values_are_read_has_committed_its_offsets(self) -> None:
        copy = transaction("b.1.0", UNKNOWN, sends=(10,), polls=(0,))
        self.finds(writes(COMMITS, 0) + copy + reads(0, 10, who="b.2.0"), "consumed-twice", groups=("b",))

    def test_offsets_of_an_aborted_transaction_are_kept(self) -> None:
        self.finds(writes(COMMITS, 0, 1) + reads(0, end=ABORTS) + reads(1), "never-consumed")
        self.finds(writes(COMMITS, 0, 1) + reads(0, end=UNKNOWN) + reads(1))
