"""The kinds of measurements. Each is a function of the arena, a server's name and the row that returns what it found:

the JSON of `weir-bench`'s loads where it is a load, else other figures under names that `metrics.py` knows.
"""

from ..row import Row
from . import cold, compaction, coordinators, native, noise, rdkafka, recovery, redis, replicated, start, tools

KINDS = {
    "produce": native.produce,
    "fetch": native.fetch,
    "end_to_end": native.end_to_end,
    "keyed": native.keyed,
    "idle": native.idle,
    "perf_produce": tools.produce,
    "warm_produce": tools.warm_produce,
    "perf_consume": tools.consume,
    "rdkafka": rdkafka.produce,
    "redis_set": redis.set_keys,
    "start": start.ready,
    "memory": start.memory,
    "recovery": recovery.recovery,
    "cold": cold.cold,
    "compaction": compaction.compaction,
    "noise": noise.noise,
    "copy": coordinators.copy,
    "commit_latency": coordinators.commit_latency,
    "large_group": coordinators.large_group,
    "share_group": coordinators.share_group,
    "replicated_produce": replicated.produce,
    "tenth": replicated.tenth,
    "catch_up": replicated.catch_up,
    "failover": replicated.failover,
    "idle_partitions": replicated.idle,
}

# These measure timeouts or idle brokers, so neither servers nor memory need warming.
UNLOADED = {"failover", "idle_partitions"}
# These start servers of their own; none of the arena's is needed.
OWN_SERVERS = {"start", "memory", "recovery", "large_group"}


def warms_itself(row: Row) -> bool:
    """Whether Kafka is warmed with the row's own load, instead of a mix of native loads at its start."""
    return row.kind in ("keyed", "perf_produce") or "is_warm" in row.load
