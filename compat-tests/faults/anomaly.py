"""What the checker finds."""

from typing import NamedTuple


class Anomaly(NamedTuple):
    """A rule that was broken, and where."""

    name: str
    detail: str


class Place(NamedTuple):
    """Where a record is."""

    partition: str
    offset: int

    def __str__(self) -> str:
        return f"{self.partition}@{self.offset}"
