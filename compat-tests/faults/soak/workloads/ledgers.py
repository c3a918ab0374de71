"""The states that a cluster may be in after an application's writes, including those with an unknown outcome. No I/O."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from harness.process import Failure

Row = dict[str, Any]
Rows = dict[str, Row]

SHOPS = ("lima", "oslo", "rome")
BY_SHOP = ("--group-by", "shop", "--sum", "total", "--max", "id")
MAX_REPORTED_KEYS = 5
# docs/tables/ttl.md allows a node's clock to be off by about 3 seconds.
CLOCK_TOLERANCE = 4


class Mismatch(Failure):
    """A read contradicts the ledger."""


def check(what: str, found: object, expected: object) -> None:
    if found == expected:
        return
    if isinstance(found, Mapping) and isinstance(expected, Mapping):
        keys = sorted(key for key in {*found, *expected} if found.get(key) != expected.get(key))
        details = (f"{key}: expected {expected.get(key)}, found {found.get(key)}" for key in keys[:MAX_REPORTED_KEYS])
        raise Mismatch(f"{what}: {len(keys)} keys differ; {'; '.join(details)}")
    raise Mismatch(f"{what}: expected {expected}, found {found}")


def by_shop(rows: Iterable[Row], earlier: Rows | None = None) -> Rows:
    """The rows of a `BY_SHOP` view that had the rows `earlier` and then read `rows`."""
    groups = dict(earlier or {})
    for row in rows:
        shop = row["shop"]
        group = groups.get(shop, {"count": 0, "sum_total": 0, "max_id": row["id"]})
        groups[shop] = {"shop": shop, "count": group["count"] + 1, "sum_total": group["sum_total"] + row["total"],
                        "max_id": max(group["max_id"], row["id"])}
    return groups


class Views(NamedTuple):
    latest: Rows
    totals: Rows


class Stream:
    """The possible views of one producer's transactions. A transaction with an unknown outcome doubles them until a read."""

    def __init__(self) -> None:
        self._possible = [Views({}, {})]

    def commit(self, rows: Rows, acknowledged: bool = True) -> None:
        applied = [Views(it.latest | rows, by_shop(rows.values(), it.totals)) for it in self._possible]
        self._possible = applied if acknowledged else applied + self._possible

    def observe(self, found: Views) -> None:
        """Call this only after an acknowledged commit, because that implies that all earlier transactions are decided."""
        if found not in self._possible:
            check("the aggregate view", found.totals, self._possible[0].totals)
            check("the latest-value view", found.latest, self._possible[0].latest)
        self._possible = [found]

    def latest(self) -> Rows:
        (views,) = self._possible
        return views.latest


@dataclass
class Counter:
    """A counter without deduplication: an unanswered increment applies at most once, at any later time."""

    value: int = 0
    unknown: int = 0

    def observe(self, found: int, acknowledged: int = 0) -> None:
        least = self.value + acknowledged
        if not least <= found <= least + self.unknown:
            raise Mismatch(f"a counter: expected {least} to {least + self.unknown}, found {found}")
        self.value, self.unknown = found, self.unknown - (found - least)


def check_queue(pushed: int, capacity: int, waiting: list[int], popped_sum: int) -> None:
    """The jobs 1 to `pushed` entered a queue in order, and all but the last `capacity` left it."""
    popped = max(0, pushed - capacity)
    check("the waiting jobs", waiting, list(range(popped + 1, pushed + 1)))
    check("the sum of the finished jobs", popped_sum, popped * (popped + 1) // 2)


class Lease(NamedTuple):
    """A row that expires between two times, because its write took effect between the request and the response."""

    row: Row
    earliest: float
    latest: float

    def observe(self, found: Row | None, read_start: float, read_end: float) -> None:
        if read_start > self.latest + CLOCK_TOLERANCE:
            check("an expired row", found, None)
        elif found is not None or read_end < self.earliest - CLOCK_TOLERANCE:
            check("a row before its expiry", found, self.row)


class WatchedRows:
    """The copy of a table that a watch maintains."""

    def __init__(self) -> None:
        self.rows: Rows = {}
        self._offsets: dict[str, int] = {}

    def apply(self, event: str, data: Row) -> None:
        if event == "restart":
            self.rows, self._offsets = {}, {}
        elif event in ("put", "delete"):
            key, offset = data["key"], int(data["revision"].split(":")[1])
            if offset <= self._offsets.get(key, -1):
                raise Mismatch(f"a watch delivered offset {offset} of {key} after offset {self._offsets[key]}")
            self._offsets[key] = offset
            if event == "put":
                self.rows[key] = data["value"]
            else:
                self.rows.pop(key, None)
        else:
            check("the type of a watch event", event, "place")
