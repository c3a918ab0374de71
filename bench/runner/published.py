"""What `bench/run.py --published` measures, and what the report calls it."""

from dataclasses import replace

from . import headlines
from .row import BROKERS, REDIS, Group, Row

SERVERS = (*BROKERS, "floor", REDIS)

# For RESULTS.md.
ROWS = {
    "start/empty": "Start with one partition",
    "memory/idle": "Without any load",
    "disk-perf/100b-default-acks-all": "Kafka's ProducerPerformance, records of 100 B, acks=all, on the disk",
    "disk-perf/1k-default-acks-all": "Kafka's ProducerPerformance, records of 1 KB, acks=all, on the disk",
    "disk-produce/16k-1x5": "Produce, one connection with five 16 KB requests in flight, on the disk",
    "disk-produce/16k-4x8": "Produce, four connections with eight 16 KB requests in flight, on the disk",
    "disk-end-to-end/1k": "From producer to consumer, 1,000 records a second, acks=all, on the disk",
    "disk-transactions/begin-to-commit": "From a transaction's begin to its consumer, on the disk",
    "disk-redis/set-1": "Redis SET, one connection, synced, on the disk",
    "disk-redis/set-50": "Redis SET, 50 connections, synced, on the disk",
    "xfs/perf-1k": "Kafka's ProducerPerformance, records of 1 KB, acks=all, on XFS",
    "xfs/16k-1x5": "Produce, one connection with five 16 KB requests in flight, on XFS",
    "xfs/end-to-end": "From producer to consumer, 1,000 records a second, acks=all, on XFS",
    "slow-sync/perf-1k": "Kafka's ProducerPerformance, records of 1 KB, acks=all, with 1 ms per sync",
    "slow-sync/16k-1x5": "Produce, one connection with five 16 KB requests in flight, with 1 ms per sync",
    "slow-sync/end-to-end": "From producer to consumer, 1,000 records a second, acks=all, with 1 ms per sync",
    "native-produce/16k-acks-all": "Produce, batches of 16 KB, acks=all, in memory",
    "native-produce/one-4x32-acks-all": "Produce, one record a request, acks=all, in memory",
    "native-fetch/16k-8": "Fetch, 16 KB a request, in memory",
}

# For CLUSTER.md.
CLUSTER_ROWS = ("disk-perf/100b", "disk-perf/1k", "produce/16k", "produce/1m", "produce/one-64x1", "tenth/16k",
                "failover/kill", "idle/3000")


def name(group: Group, row: Row) -> str:
    """What a row is in plain words."""
    return ROWS.get(group.id(row)) or f"{group.title} ({row.name})"


def without_spare_floor(group: Group) -> Group:
    """The bare server is published only in the headline, where it shows the client's limit."""
    return replace(group, rows=tuple(
        row if group.id(row) in headlines.ROWS else replace(row, servers=tuple(each for each in row.servers if each != "floor"))
        for row in group.rows))
