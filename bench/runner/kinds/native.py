"""Loads of `weir-bench`: produce, fetch, end to end, idle connections."""

from ..cluster import pids
from ..load import Topic, call, on, over_tls
from ..row import duration
from ..warm import warm

FETCHED = 10**9
IDLE_SECONDS = 5
FIRSTS_PER_SECOND = 500
MAX_FIRST_SECONDS = 4
# A follower of Kafka's that asks for a new partition before its leader knows it waits so long: that is not what is measured.
KAFKA_BACKOFF_SECONDS = 1


def produce(arena, name: str, row) -> dict:
    server = _server(arena, name, row)
    with Topic(server, row.partitions) as topic, topic.device_writes() as writes:
        # The first batches of a partition make its files: that is not what is measured.
        first = min(MAX_FIRST_SECONDS, row.partitions / FIRSTS_PER_SECOND)
        load = call("produce", *on(server), *topic.options(), *row.arguments(), *times(arena, first=first),
                    "--max-bytes", arena.max_bytes(), *(over_tls(server) if row.has_tls else ()))
    return load | writes


def fetch(arena, name: str, row) -> dict:
    server = _server(arena, name, row)
    with Topic(server, row.partitions) as topic:
        fill(server, topic, FETCHED)
        return call("fetch", *on(server), *topic.options(), *row.arguments(), *times(arena), *(over_tls(server) if row.has_tls else ()))


def end_to_end(arena, name: str, row) -> dict:
    server = arena.server(name)
    with Topic(server, 1) as topic, topic.device_writes() as writes:
        # A tail needs more samples than a mean.
        load = call("end-to-end", *on(server), "--topic", topic.name, *row.arguments(), *times(arena, 2))
    return load | writes


def keyed(arena, name: str, row) -> dict:
    """At full rate, or at half of Kafka's rate in the row `half_of`; without Kafka, of the `expected` one."""
    server, shape, rate = arena.server(name), row.arguments("half_of", "expected"), []
    if "half_of" in row.load:
        top = arena.median(row.load["half_of"], "kafka", "records_per_s") or row.load["expected"]
        rate = ["--rate", round(top / 2)]
    load = ("keyed", row.partitions, *shape)
    if arena.rehearsals.is_due(name, load):
        # All discarded runs together write no more than a measurement may.
        max_bytes = arena.max_bytes() // (arena.rehearsals.max_runs * len(pids(server)))
        with Topic(server, row.partitions) as topic:
            command = ["keyed", *on(server), *topic.options(), *shape, "--warm-seconds", 0, "--seconds", arena.short_seconds]
            arena.rehearsals.run(load, pids(server), lambda: records_per_second(call(*command, "--max-bytes", max_bytes)))
        arena.recover(name)
    first = row.partitions / FIRSTS_PER_SECOND + (KAFKA_BACKOFF_SECONDS if arena.is_cluster and name == "kafka" else 0)
    with Topic(server, row.partitions) as topic, topic.device_writes() as writes:
        found = call("keyed", *on(server), *topic.options(), *shape, *rate, *times(arena, row.times, first), "--max-bytes", arena.max_bytes())
    return found | writes | arena.rehearsals.note(name, load)


def idle(arena, name: str, row) -> dict:
    return call("idle", *on(arena.server(name)), *row.arguments(), "--seconds", IDLE_SECONDS)


def _server(arena, name: str, row):
    """The server, warmed over TLS before its first row that uses it."""
    server = arena.server(name)
    if row.has_tls and ("tls", name) not in arena.rehearsed:
        arena.rehearsed.add(("tls", name))
        warm(server, arena.is_quick, arena.medium.room(), arena.short_seconds, has_tls=True)
        arena.recover(name)
    return server


def fill(server, topic, payload: int, record_bytes: int = 1000, acks: str = "1") -> None:
    """Fills a topic with batches of 16 KB."""
    call("produce", *on(server), *topic.options(), "--record-bytes", record_bytes, "--batch-bytes", 16384,
         "--acks", acks, "--connections", 4, "--in-flight", 8, "--warm-seconds", 0, "--seconds", 600,
         "--max-bytes", payload, seconds=700)


def times(arena, factor: float = 1, first: float = 0) -> list[object]:
    """The options that say how long a load warms up, and how long it counts."""
    return ["--warm-seconds", min(1, arena.seconds / 3) + first, "--seconds", duration(arena.seconds, factor)]


def records_per_second(found: dict) -> float:
    return found["records"] / found["seconds"]
