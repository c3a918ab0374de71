"""What a run measures, and how long that takes, about."""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace

from . import kinds, rows
from .disks import SLOW, XFS
from .rehearsal import LIMIT_SECONDS
from .row import HOSTS, SHORT_SECONDS, Group, Row, duration
from .warm import JVMS_TIMES, MAX_TIMES

MEDIA = ("disk", XFS, SLOW, "tmpfs")
BALLAST_SECONDS = 35
TEST_DISK_SECONDS = 15
START_SECONDS, KAFKA_START_SECONDS, KAFKA_CLUSTER_START_SECONDS = 2, 8, 15
QUICK_KAFKA_SECONDS = 20
PROBE_SECONDS = 2
# Discarded runs of a row's own load: for the first such row, per Kafka broker; for each row with Kafka, and with the warm client.
FIRST_REHEARSAL_SECONDS, KAFKA_REHEARSAL_SECONDS, CLIENT_REHEARSAL_SECONDS = 50, 15, 5
# The last sync and the deletion of a topic, as a share of the load's duration.
CLEAN_UP_SHARE = 0.1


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
    # The limit of Kafka's warm-up for a load, per broker.
    warm_up_seconds: float = LIMIT_SECONDS

    def rounds_of(self, row: Row) -> int:
        """How many rounds a row has."""
        return min(row.max_rounds, self.rounds)

    def group_rounds(self, group: Group) -> range:
        """The rounds in which any of a group's rows is measured."""
        return range(max(map(self.rounds_of, group.rows)))

    def pairs(self, group: Group, round_: int) -> list[tuple[Row, str]]:
        """The measurements of a round; every other one has the servers in reverse."""
        found = []
        for row in group.rows:
            chosen = [name for name in row.measured() if name in self.servers]
            if round_ < self.rounds_of(row):
                found += [(row, name) for name in (chosen if round_ % 2 == 0 else reversed(chosen))]
        return found

    def on(self, medium: str) -> list[Group]:
        """The groups that have something to measure on a medium."""
        return [group for group in self.groups if group.medium == medium and self.pairs(group, 0)]

    def running(self, groups: list[Group]) -> list[str]:
        """The servers that must run for these groups."""
        return list(dict.fromkeys(HOSTS.get(name, name) for group in groups for row, name in self.pairs(group, 0)
                                  if row.kind not in kinds.OWN_SERVERS))

    def warms(self, medium: str) -> bool:
        """Whether the free memory is warmed for a medium: a quick look has no time for it."""
        return medium == "tmpfs" and not self.is_quick and self.has_load(medium)

    def has_load(self, medium: str) -> bool:
        """Whether any row on a medium needs warm servers."""
        return any(row.kind not in kinds.UNLOADED for group in self.on(medium) for row in group.rows)

    def warms_servers(self, medium: str) -> bool:
        """Whether any row on a medium relies on the warm-up at a server's start."""
        return any(row.kind not in kinds.UNLOADED | kinds.OWN_SERVERS and not kinds.warms_itself(row)
                   for group in self.on(medium) for row in group.rows)

    def cost(self, row: Row, name: str, round_: int) -> float:
        """One measurement, with its discarded runs."""
        load = duration(self.seconds, row.times) * (1 + CLEAN_UP_SHARE)
        rehearsal = 0.0
        if round_ == 0 and kinds.warms_itself(row):
            of_client = CLIENT_REHEARSAL_SECONDS if "is_warm" in row.load else 0
            rehearsal = KAFKA_REHEARSAL_SECONDS if name == "kafka" and not self.is_quick else of_client
        return rehearsal + load + min(1, self.seconds / 3) + row.extra_seconds + self.seconds * len(row.probes)

    def start(self, name: str, medium: str) -> float:
        """Starting and warming a server."""
        brokers = 3 if self.is_cluster else 1
        if name != "kafka":
            return START_SECONDS
        if self.is_quick:
            return QUICK_KAFKA_SECONDS * brokers
        started, times = (KAFKA_CLUSTER_START_SECONDS, JVMS_TIMES) if self.is_cluster else (KAFKA_START_SECONDS, MAX_TIMES)
        # The cold and the warm producer share one warm-up.
        tools = {row.kind.replace("warm_", "perf_") for group in self.on(medium) for row in group.rows if kinds.warms_itself(row)}
        return (started + self.warms_servers(medium) * times * min(self.seconds, SHORT_SECONDS)
                + len(tools) * brokers * min(FIRST_REHEARSAL_SECONDS, self.warm_up_seconds))

    def has_time(self, group: Group, spent: float) -> bool:
        """Whether each group behind this one gets its first round in time, once so many seconds are spent."""
        later = self.groups[self.groups.index(group) + 1:]
        once = replace(self, groups=later, rounds=1)
        setups = sum(once.setup(medium) for medium in MEDIA if medium != group.medium and once.on(medium))
        return spent + setups + sum(once.group(each) for each in later if once.pairs(each, 0)) <= self.most_seconds

    def warming(self, medium: str) -> float:
        """Warming the memory, or making a test disk."""
        return BALLAST_SECONDS if self.warms(medium) else TEST_DISK_SECONDS if medium in (XFS, SLOW) else 0

    def setup(self, medium: str) -> float:
        """Preparing a medium and its servers."""
        if not self.has_load(medium):
            return KAFKA_CLUSTER_START_SECONDS
        return self.warming(medium) + sum(self.start(name, medium) for name in self.running(self.on(medium)))

    def group(self, group: Group) -> float:
        """All rounds of a group, and the probes before them."""
        measured = sum(self.cost(row, name, round_) for round_ in self.group_rounds(group) for row, name in self.pairs(group, round_))
        return PROBE_SECONDS + measured

    def whole(self) -> float:
        """The run."""
        return sum(self.setup(medium) + sum(map(self.group, groups)) for medium in MEDIA if (groups := self.on(medium)))
