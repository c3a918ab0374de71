"""What producers were told, and whether a read agrees with it. No I/O."""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum

from harness.process import Failure


class Outcome(Enum):
    OPEN = "open"
    # The commit was requested and not confirmed, so its records may or may not be visible.
    UNKNOWN = "unknown"
    COMMITTED = "committed"
    ABORTED = "aborted"


@dataclass
class Transaction:
    outcome: Outcome = Outcome.OPEN


@dataclass(slots=True)
class Sent:
    """One record. Each writer numbers its records in the order in which it sends them."""

    writer: str
    number: int
    transaction: Transaction | None = None
    # Set by the acknowledgement.
    offset: int | None = None

    def value(self) -> bytes:
        """Between 100 and 900 bytes, about half of which compress away."""
        name = f"{self.writer}:{self.number}:".encode()
        return name + hashlib.shake_128(name).hexdigest(50 + self.number * 37 % 400).encode()

    def is_durable(self) -> bool:
        return self.offset is not None and (self.transaction is None or self.transaction.outcome is Outcome.COMMITTED)


class History:
    """The records sent to one partition. Writers append while a reader checks."""

    def __init__(self, name: str):
        self.name = name
        # Moved only by DeleteRecords.
        self.start = 0
        self._sent: dict[bytes, Sent] = {}

    def add(self, sent: Sent) -> None:
        self._sent[f"{sent.writer}:{sent.number}".encode()] = sent

    def durable(self) -> list[Sent]:
        """The records that any read which begins now must return, up to the offset at which it ends."""
        return [sent for sent in list(self._sent.values()) if sent.is_durable() and (sent.offset or 0) >= self.start]

    def check(self, durable: list[Sent], read: Iterable[tuple[int, bytes]], end: float) -> int:
        """Checks a read_committed read from `start` to `end`, given what was durable before it. Returns its number of records."""
        found: dict[int, Sent] = {}
        numbers: dict[str, int] = {}
        previous = self.start - 1
        for offset, value in read:
            sent = self._sent.get(value.rpartition(b":")[0])
            where = f"{self.name}, offset {offset}"
            if sent is None or sent.value() != value:
                raise Failure(f"{where}: this value was never sent: {value[:60]!r}")
            if offset <= previous:
                raise Failure(f"{where}: read after offset {previous}")
            if sent.number <= numbers.get(sent.writer, -1):
                raise Failure(f"{where}: duplicate or out of order, after number {numbers[sent.writer]}: {sent}")
            if sent.offset not in (None, offset):
                raise Failure(f"{where}: acknowledged at another offset: {sent}")
            if sent.transaction and sent.transaction.outcome in (Outcome.OPEN, Outcome.ABORTED):
                raise Failure(f"{where}: its transaction is {sent.transaction.outcome.value}: {sent}")
            found[offset], numbers[sent.writer], previous = sent, sent.number, offset
        if lost := [sent for sent in durable if sent.offset is not None and sent.offset < end and found.get(sent.offset) is not sent]:
            raise Failure(f"{self.name}: {len(lost)} acknowledged records are missing from a read from {self.start} to {end}: {lost[:3]}")
        return len(found)


def table_differences(expected: dict[bytes, bytes | None], read: Iterable[tuple[bytes, bytes | None]]) -> list[str]:
    """Compares the last value of each key of a compacted topic. A tombstone equals an absent key."""
    found = dict(read)
    return [f"key {key!r}: expected {_short(expected.get(key))}, read {_short(found.get(key))}"
            for key in expected | found if expected.get(key) != found.get(key)]


def _short(value: bytes | None) -> str:
    return "none" if value is None else repr(value[:24])
