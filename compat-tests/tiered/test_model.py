"""The checker accepts a correct read, and finds each kind of wrong one."""

import unittest

from harness.process import Failure

from .model import History, Outcome, Sent, Transaction, table_differences


class Reads(unittest.TestCase):
    def setUp(self):
        outcomes = [None, Outcome.COMMITTED, Outcome.ABORTED, Outcome.UNKNOWN, None, Outcome.OPEN]
        self.sent = [Sent("a", number, outcome and Transaction(outcome), offset=number) for number, outcome in enumerate(outcomes)]
        self.history = History("events-0")
        for sent in self.sent:
            self.history.add(sent)

    def check(self, *read, end=6):
        pairs = [each if isinstance(each, tuple) else (each, each) for each in read]
        return self.history.check(self.history.durable(), [(offset, self.sent[number].value()) for offset, number in pairs], end)

    def test_correct_reads(self):
        self.assertEqual([self.check(0, 1, 4), self.check(0, 1, 3, 4), self.check(0, 1, end=4)], [3, 4, 2])
        self.history.start = 1
        self.assertEqual(self.check(1, 4), 2)

    def test_wrong_reads(self):
        for pattern, read in {"1 acknowledged records are missing": (0, 4), "2 acknowledged records are missing": (0,),
                              "is aborted": (0, 1, 2, 4), "is open": (0, 1, 4, 5), "read after offset 1": (0, 1, 1, 4),
                              "duplicate or out of order": (0, 1, (2, 1), 4), "at another offset": (0, 1, (5, 4))}.items():
            with self.subTest(pattern):
                self.assertRaisesRegex(Failure, pattern, self.check, *read)

    def test_damaged_value(self):
        self.assertRaisesRegex(Failure, "never sent", self.history.check, [], [(0, self.sent[0].value()[:-1])], 1)

    def test_table(self):
        expected = {b"kept": b"2", b"deleted": None}
        self.assertEqual(table_differences(expected, [(b"kept", b"1"), (b"deleted", b"1"), (b"kept", b"2"), (b"deleted", None)]), [])
        self.assertEqual(table_differences(expected, [(b"kept", b"2")]), [])
        self.assertEqual(table_differences(expected, [(b"kept", b"1"), (b"deleted", b"1")]),
                         ["key b'kept': expected b'2', read b'1'", "key b'deleted': expected none, read b'1'"])
