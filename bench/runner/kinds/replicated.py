"""What only a cluster does: copies of each batch, a leader's death, idle replicas, a new replica."""

import random
import time

from .. import media, sampler
from ..cluster import members, pids
from ..load import Topic, call, on
from ..row import duration
from .native import KAFKA_BACKOFF_SECONDS, times
from harness.process import Failure

IDLE_SETTLE_SECONDS = 3
# Kills fall anywhere between two ticks of a broker's clock.
JITTER_SECONDS = 0.1
RECORD_BYTES = 1000
# A quick look has this part of the kills, the partitions and the bytes.
QUICK = 10


def produce(arena, name: str, row) -> dict:
    """At full rate. A majority may answer while the third broker lags, so it is noted how much that one has."""
    cluster = arena.server(name)
    with Topic(cluster, row.partitions) as topic:
        load = call("produce", *on(cluster), *topic.options(), *row.arguments(), *_times(arena, name, row),
                    "--max-bytes", arena.max_bytes())
        held = [sum(map(media.size, broker.data.glob(f"{topic.name}-*"))) for broker in members(cluster)]
    return load | {"held_bytes": held}


def tenth(arena, name: str, row) -> dict:
    """At a tenth of Kafka's rate in the row `of`, or of the `expected` one where Kafka was not measured."""
    cluster = arena.server(name)
    rate = (arena.median(row.load["of"], "kafka", "requests_per_s") or row.load["expected"]) / 10
    with Topic(cluster, row.partitions) as topic:
        return call("produce", *on(cluster), *topic.options(), *row.arguments("of", "expected"), "--rate", rate,
                    *_times(arena, name, row))


def catch_up(arena, name: str, row) -> dict:
    """A partition of two replicas gets a third, beside a producer to another topic."""
    cluster = arena.server(name)
    with Topic(cluster, 1, replicas=2) as grown, Topic(cluster, row.partitions) as live:
        call("produce", *on(cluster), *grown.options(), "--record-bytes", RECORD_BYTES, "--batch-bytes", 256 << 10,
             "--acks", "all", "--connections", 4, "--in-flight", 2, "--warm-seconds", 0, "--seconds", 120,
             "--max-bytes", min(_sized(arena, row.load["bytes"]), arena.max_bytes()))
        load = call("catch-up", "--grown", grown.name, *on(cluster), *live.options(), *row.arguments("bytes"),
                    "--warm-seconds", 0.3, "--seconds", arena.seconds)
    return load | {"copied_bytes": load["copied_records"] * RECORD_BYTES}


def failover(arena, name: str, row) -> dict:
    """A leader is killed, over and over; before the next one it is back, and in sync."""
    cluster = arena.server(name)
    outages: list[float] = []
    try:
        with Topic(cluster, row.partitions) as topic:
            for _ in range(_sized(arena, row.load["kills"][name])):
                time.sleep(random.uniform(0, JITTER_SECONDS))
                processes = [f"--broker={node}={broker.process.pid}" for node, broker in cluster.brokers.items()]
                found = call("failover", "--server", cluster.listens, *topic.options(), *processes)
                outages.append(found["outage_ms"])
                cluster.brokers[found["killed"]].kill()
                cluster.brokers[found["killed"]].start()
    except Failure as problem:
        raise Failure(f"after {len(outages)} kills: {problem}\nthey took, in ms: {[round(ms) for ms in outages]}") from None
    return {"outages_ms": outages}


def idle(arena, name: str, row) -> dict:
    """What the broker uses that uses most. The cluster is ended after it: that is faster than to delete so much."""
    cluster = arena.server(name)
    with Topic(cluster, _sized(arena, row.partitions)):
        time.sleep(IDLE_SETTLE_SECONDS)
        cores = sampler.cores(pids(cluster), duration(arena.seconds, row.times))
        memory = max(map(sampler.rss_anon, pids(cluster)))
        arena.discard(name)
    return {"idle_cpu_percent": 100 * max(cores), "rss_anon": memory}


def _times(arena, name: str, row) -> list[object]:
    return times(arena, row.times, first=KAFKA_BACKOFF_SECONDS if name == "kafka" else 0)


def _sized(arena, count: int) -> int:
    return max(1, count // QUICK) if arena.is_quick else count
