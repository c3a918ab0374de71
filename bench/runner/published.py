"""What `bench/run.py --published` measures for RESULTS.md, and what the report calls it."""

from .row import ENCRYPTED, NO_FLOOR, Group, Row

SERVERS = (*NO_FLOOR, ENCRYPTED)

ROWS = {
    "native-produce/16k-acks-1": "Produce, batches of 16 KB, acks=1, in memory",
    "native-produce/one-4x32-acks-1": "Produce, one record a request, acks=1, in memory",
    "native-produce/16k-acks-all": "Produce, batches of 16 KB, acks=all, in memory",
    "native-produce/1m-acks-all": "Produce, batches of 1 MB, acks=all, in memory",
    "native-produce/one-4x32-acks-all": "Produce, one record a request, acks=all, in memory",
    "native-produce/one-64x1-acks-all": "Produce, one record a request, 64 connections, acks=all, in memory",
    "native-fetch/16k-8": "Fetch, 16 KB a request, in memory",
    "native-fetch/4m-8": "Fetch, 4 MB a request, in memory",
    "tls/produce-16k": "Produce, batches of 16 KB, acks=all, over TLS, in memory",
    "tls/produce-1m": "Produce, batches of 1 MB, acks=all, over TLS, in memory",
    "tls/fetch-16k": "Fetch, 16 KB a request, over TLS, in memory",
    "tls/fetch-4m": "Fetch, 4 MB a request, over TLS, in memory",
    "at-rest/produce-16k": "Produce, batches of 16 KB, acks=all, with encrypted files, in memory",
    "at-rest/produce-1m": "Produce, batches of 1 MB, acks=all, with encrypted files, in memory",
    "at-rest/fetch-16k": "Fetch, 16 KB a request, with encrypted files, in memory",
    "at-rest/fetch-4m": "Fetch, 4 MB a request, with encrypted files, in memory",
    "perf-produce/100b-default-acks-all": "Kafka's ProducerPerformance, records of 100 B, acks=all, in memory",
    "perf-produce/1k-default-acks-all": "Kafka's ProducerPerformance, records of 1 KB, acks=all, in memory",
    "perf-consume/1k": "Kafka's ConsumerPerformance, records of 1 KB, in memory",
    "connections/10": "Produce over 10 connections, in memory",
    "connections/100": "Produce over 100 connections, in memory",
    "connections/1000": "Produce over 1,000 connections, in memory",
    "connections/10000": "Produce over 10,000 connections, in memory",
    "partitions/10": "Produce to 10 partitions, in memory",
    "partitions/100": "Produce to 100 partitions, in memory",
    "partitions/1000": "Produce to 1,000 partitions, in memory",
    "transactions/copy-1": "A copy loop, 100 records a transaction, in memory",
    "transactions/copy-8": "Eight copy loops, 100 records a transaction, in memory",
    "transactions/begin-to-commit": "From a transaction's begin to its consumer, in memory",
    "share-group/8-on-1": "A share group of 8 on one partition, acknowledged one by one, in memory",
    "share-group/8-on-8": "A share group of 8 on 8 partitions, acknowledged one by one, in memory",
    "start/empty": "Start with one partition",
    "start/1000": "Start with 1,000 partitions",
    "memory/idle": "Without any load",
    "memory/1000": "1,000 partitions without any load",
    "recovery/10gb": "Start after a SIGKILL under load, with a log of 10 GB",
    "consumer-group/1000": "A group of KIP-848, 1,000 members over 10,000 partitions",
    "disk-transactions/copy-1": "A copy loop, 100 records a transaction, on the disk",
    "disk-transactions/copy-8": "Eight copy loops, 100 records a transaction, on the disk",
    "disk-transactions/begin-to-commit": "From a transaction's begin to its consumer, on the disk",
    "disk-share-group/8-on-1": "A share group of 8 on one partition, acknowledged one by one, on the disk",
    "disk-share-group/8-on-8": "A share group of 8 on 8 partitions, acknowledged one by one, on the disk",
    "disk-produce/16k-over-10": "Produce to 10 partitions, acks=all, on the disk",
    "disk-produce/16k-over-1000": "Produce to 1,000 partitions, acks=all, on the disk",
    "disk-end-to-end/1k": "From producer to consumer, 1,000 records a second, acks=all, on the disk",
    "disk-perf/100b-default-acks-all": "Kafka's ProducerPerformance, records of 100 B, acks=all, on the disk",
    "disk-perf/1k-default-acks-all": "Kafka's ProducerPerformance, records of 1 KB, acks=all, on the disk",
}


def name(group: Group, row: Row) -> str:
    """What a row is in plain words."""
    return ROWS.get(group.id(row)) or f"{group.title} ({row.name})"
