"""Transactions, a large group of KIP-848, and a share group: the loads in go/."""

import shutil
import time

from .. import paths
from ..load import PATIENCE_SECONDS, Load, Topic
from ..row import duration
from ..sampler import Sampler
from ..warm import JVM_TIMES

# A group's partitions lie in so many topics.
TOPICS = 10
QUIET_SECONDS = 3


def copy(arena, name: str, row) -> dict:
    """Loops that fetch 100 records and commit them, with their offset, to another topic. Each has a partition."""
    server = arena.server(name)
    with Topic(server, row.partitions) as source, Topic(server, row.partitions) as target:
        return _stretches(server, 1, "copy", server.listens, source.name, target.name, row.partitions,
                          _warming(arena, name, "transactions"), duration(arena.seconds, row.times))[0]


def commit_latency(arena, name: str, row) -> dict:
    """From a transaction's begin until a read_committed consumer has its record."""
    server = arena.server(name)
    with Topic(server, 1) as topic:
        return _stretches(server, 1, "commit", server.listens, topic.name, _warming(arena, name, "transactions"), duration(arena.seconds, row.times))[0]


def large_group(arena, name: str, row) -> dict:
    """All members join at once; then one leaves. A first group warms the server, which is this measurement's own: deleting so
    many partitions would keep it busy during the next one."""
    share = 10 if arena.is_quick else 1
    members, partitions = row.load["members"] // share, row.partitions // share
    server = arena.own(name)
    try:
        with server:
            # The directory goes as a whole.
            topics = [Topic(server, partitions // TOPICS).__enter__().name for _ in range(TOPICS)]
            for _ in range(1 if arena.is_quick else 2):
                time.sleep(QUIET_SECONDS)
                join, leave = _stretches(server, 2, "group", server.listens, members, partitions, *topics)
            server.kill()
    finally:
        shutil.rmtree(server.directory, ignore_errors=True)
    return {"join": join, "leave": leave}


def share_group(arena, name: str, row) -> dict:
    """Members that acknowledge each record by itself."""
    server = arena.server(name)
    with Topic(server, row.partitions) as topic:
        return _stretches(server, 1, "share", server.listens, topic.name, row.load["members"], row.partitions,
                          _warming(arena, name, "shares"), duration(arena.seconds, row.times))[0]


def _warming(arena, name: str, what: str) -> float:
    """What warms a server when it starts has neither transactions nor shares, so a JVM's first such load begins with many."""
    is_first = (what, name) not in arena.rehearsed
    arena.rehearsed.add((what, name))
    return JVM_TIMES * arena.short_seconds if is_first and name == "kafka" and not arena.is_quick else min(1, arena.seconds / 2)


def _stretches(server, count: int, *arguments: object) -> list[dict]:
    """What a load found in each stretch that it measures, with what the server used meanwhile."""
    found = []
    with Load(*arguments, program=paths.GO_LOAD) as load:
        for _ in range(count):
            load.line(PATIENCE_SECONDS)
            with Sampler(server.process.pid) as sampler:
                stretch = load.line(PATIENCE_SECONDS)
            found.append(stretch | {"broker": sampler.broker})
        load.wait()
    return found
