"""What `bench/run.py --published` and `--write-path` measure, and what the report calls it."""

from . import rows
from .row import BROKERS, DURABLE_FLOOR, HOSTS, REDIS, Group, Row

SERVERS = (*BROKERS, *HOSTS, DURABLE_FLOOR, REDIS)
# The default of --seconds.
SECONDS = 30.0

# For RESULTS.md.
NAMES = {
    "start/empty": "Startup with one partition",
    "memory/idle": "Idle broker",
    "disk-warm/1k": "Kafka's ProducerPerformance, records of 1 KB, warm client, on disk",
    "disk-warm/100b": "Kafka's ProducerPerformance, records of 100 B, warm client, on disk",
    "disk-warm/1k-lz4": "Kafka's ProducerPerformance, records of 1 KB, lz4, warm client, on disk",
    "disk-warm/100b-lz4": "Kafka's ProducerPerformance, records of 100 B, lz4, warm client, on disk",
    "disk-perf/100b-default-acks-all": "Kafka's ProducerPerformance, records of 100 B, cold client, on disk",
    "disk-perf/1k-default-acks-all": "Kafka's ProducerPerformance, records of 1 KB, cold client, on disk",
    "disk-consume/cached": "Kafka's ConsumerPerformance, cached",
    "disk-consume/uncached": "Kafka's ConsumerPerformance, uncached",
    "disk-tls/produce": "Kafka's ProducerPerformance over TLS, records of 1 KB, on disk",
    "disk-tls/produce-100b": "Kafka's ProducerPerformance over TLS, records of 100 B, on disk",
    "disk-tls/consume": "Kafka's ConsumerPerformance over TLS, cached",
    "disk-keyed/top": "50 keyed producers with consumers, at full rate, on disk",
    "disk-keyed/half": "50 keyed producers with consumers, at half of Kafka's top rate, on disk",
    **{group.id(row): f"The keyed load, shape `{row.name}`, on disk" for group in rows.GROUPS if group.name == "disk-shapes"
       for row in group.rows},
    "disk-produce/16k-1x5": "Produce, one connection with five 16 KB requests in flight, on disk",
    "disk-produce/16k-4x8": "Produce, four connections with eight 16 KB requests in flight, on disk",
    "disk-end-to-end/1k": "End-to-end latency, 1,000 records/s, acks=all, on disk",
    "disk-transactions/begin-to-commit": "Transaction latency from begin to consumer, on disk",
    "disk-redis/set-1": "Redis SET, one connection, synced, on disk",
    "disk-redis/set-50": "Redis SET, 50 connections, synced, on disk",
    "xfs/perf-1k": "Kafka's ProducerPerformance, records of 1 KB, acks=all, on XFS",
    "xfs/16k-1x5": "Produce, one connection with five 16 KB requests in flight, on XFS",
    "xfs/end-to-end": "End-to-end latency, 1,000 records/s, acks=all, on XFS",
    "slow-sync/perf-1k": "Kafka's ProducerPerformance, records of 1 KB, acks=all, with 1 ms per sync",
    "slow-sync/16k-1x5": "Produce, one connection with five 16 KB requests in flight, with 1 ms per sync",
    "slow-sync/end-to-end": "End-to-end latency, 1,000 records/s, acks=all, with 1 ms per sync",
    "native-produce/16k-acks-all": "Produce, batches of 16 KB, acks=all, in memory",
    "native-produce/one-4x32-acks-all": "Produce, one record per request, acks=all, in memory",
    "native-fetch/16k-8": "Fetch, 16 KB per request, in memory",
}
# Only a full run has time for the rows in memory. `start/empty` reports idle memory too.
ROWS = tuple(row for row in NAMES if not row.startswith(("native-", "memory/")))

# For CLUSTER.md. The loads in memory are only in a full run: they need Kafka to be warmed a second time.
CLUSTER_ROWS = ("disk-warm/1k-rf3", "disk-perf/100b", "disk-perf/1k", "disk-keyed/top-rf3", "failover/kill", "idle/3000")

# The published rows that have the write path's targets. They compare defaults only.
WRITE_PATH_ROWS = tuple(row for row in ROWS if row.startswith(
    ("disk-warm/", "disk-perf/", "disk-consume/", "disk-tls/produce", "disk-keyed/", "disk-shapes/")))
WRITE_PATH_CLUSTER_ROWS = ("disk-warm/1k-rf3", "disk-keyed/top-rf3")
WRITE_PATH_SERVERS = rows.WITH_FLOOR


def name(group: Group, row: Row) -> str:
    """What a row is in plain words."""
    return NAMES.get(group.id(row)) or f"{group.title} ({row.name})"
