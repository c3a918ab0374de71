"""What a run measures, and how long that takes, about."""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace

from . import kinds, rows
from .row import ENCRYPTED, OTHER, Group, Row

MEDIA = ("tmpfs", "disk")
BALLAST_SECONDS = 35
START_SECONDS = {"kafka": 35, "weir": 4, OTHER: 4, "weir-caching": 4, ENCRYPTED: 4, "floor": 4}
PROBE_SECONDS = {"tmpfs": 2.2, "disk": 4.4}


def groups(is_wanted: Callable[[Group, Row], bool], among: tuple[Group, ...] = rows.GROUPS) -> list[Group]:
    """The groups that have wanted rows, with these alone."""
    found = [(group, tuple(row for row in group.rows if is_wanted(group, row))) for group in among]
    return [replace(group, rows=wanted) for group, wanted in found if wanted]


@dataclass(frozen=True)
class Choice:
    """Rows, servers and rounds. All durations are guesses, in seconds."""

    groups: list[Group]
    servers: tuple[str, ...]
    rounds: int
    seconds: float
    is_quick: bool
    # Whether each server is three brokers.
    is_cluster: bool = False
    # Rounds after the first are left out where the run would take longer.
    most_seconds: float = math.inf

    def pairs(self, group: Group, round_: int) -> list[tuple[Row, str]]:
        """The measurements of a round; every other one has the servers in reverse."""
        found = []
        for row in group.rows:
            chosen = [name for name in row.measured() if name in self.servers]
            if round_ < row.max_rounds:
                found += [(row, name) for name in (chosen if round_ % 2 == 0 else reversed(chosen))]
        return found

    def on(self, medium: str) -> list[Group]:
        """The groups that have something to measure on a medium."""
        return [group for group in self.groups if group.medium == medium and self.pairs(group, 0)]

    def running(self, groups: list[Group]) -> list[str]:
        """The servers that must run for these groups."""
        return list(dict.fromkeys(name for group in groups for row, name in self.pairs(group, 0)
                                  if row.kind not in kinds.OWN_SERVERS))

    def warms(self, medium: str) -> bool:
        """Whether the free memory is warmed for a medium: a quick look has no time for it."""
        return medium == "tmpfs" and not self.is_quick

    def cost(self, row: Row) -> float:
        """One measurement."""
        return row.times * self.seconds + min(1, self.seconds / 2) + row.extra_seconds + self.seconds * len(row.probes)

    def start(self, name: str) -> float:
        """Starting and warming a server."""
        return START_SECONDS[name] * (3 if self.is_cluster else 1)

    def has_time(self, group: Group, spent: float) -> bool:
        """Whether each group behind this one gets its first round in time, once so many seconds are spent."""
        later = self.groups[self.groups.index(group) + 1:]
        return spent + sum(map(replace(self, rounds=1).group, later)) <= self.most_seconds

    def warming(self, medium: str) -> float:
        """Warming the memory."""
        return BALLAST_SECONDS if self.warms(medium) else 0

    def group(self, group: Group) -> float:
        """All rounds of a group, and the probes before them."""
        measured = sum(self.cost(row) for round_ in range(self.rounds) for row, _ in self.pairs(group, round_))
        return PROBE_SECONDS[group.medium] + measured

    def whole(self) -> float:
        """The run."""
        total = 0.0
        for medium in MEDIA:
            if groups := self.on(medium):
                total += self.warming(medium) + sum(self.start(name) for name in self.running(groups))
                total += sum(map(self.group, groups))
        return total
