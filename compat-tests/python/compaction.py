"""The log cleaner: the same keyed records, in the same batches, on each broker; what is left once it has cleaned.

The topics' cleaners are held back while they are written to, so that each phase is one round on every broker; segments
roll at the same records, by size and by the records' own time.
"""

import time
from pathlib import Path

from confluent_kafka import KafkaError, OFFSET_BEGINNING, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

from common.checks import PATIENCE_SECONDS, Checks, equal, eventually, true
from common.cluster import Cluster, text_of
from common.lines import offset_of
from keyed_batches import SEGMENT_MS, START_MS, TransactionWriter, Writer

DAY_MS = 24 * 3_600_000
# Several times `log.cleaner.backoff.ms`.
LOOKS_SECONDS = 2
BATCHES = 250
ROLL_MS = 100
HELD = {"min.cleanable.dirty.ratio": "1.0"}
FREE = {"min.cleanable.dirty.ratio": "0.001"}
TRANSACTIONS = 20
# Markers have the broker's time, so where there are some, segments roll by size alone.
BY_SIZE = {"segment.ms": str(2**62)}


def register(checks: Checks, cluster: Cluster, folder: Path) -> None:
    for name, configs, phases in (
            # Tombstones outlive the check; they go in the round after the one that met them; several segments become one.
            ("long_lived_tombstones", {"delete.retention.ms": "86400000"}, 2),
            ("short_lived_tombstones", {"delete.retention.ms": "1"}, 3),
            ("log_append_time", {"message.timestamp.type": "LogAppendTime"}, 1)):
        checks.add(f"compaction.{name}", lambda name=name, configs=configs, phases=phases: _clean(
            cluster, folder, name, configs, phases))
    checks.add("compaction.records_without_key", lambda: _without_keys(cluster, folder))
    checks.add("compaction.compact_and_delete", lambda: _compact_and_delete(cluster, folder))
    checks.add("compaction.max_compaction_lag", lambda: _max_lag(cluster, folder))
    checks.add("compaction.min_compaction_lag", lambda: _min_lag(cluster, folder))
    for name, retention in (("transactions_long_lived_markers", DAY_MS), ("transactions_short_lived_markers", 1)):
        checks.add(f"compaction.{name}", lambda name=name, retention=retention: _transactions(cluster, folder, name, retention))
    checks.add("compaction.transaction_open", lambda: _open_transaction(cluster, folder))


def _clean(cluster: Cluster, folder: Path, name: str, configs: dict, phases: int) -> str:
    topic = _topic(cluster, name, configs | {"cleanup.policy": "compact"})
    writer = Writer(cluster, topic, name)
    has_own_time = "message.timestamp.type" not in configs
    for _ in range(phases):
        _set(cluster, topic, HELD)
        writer.write(BATCHES)
        if not has_own_time:
            # The segment rolls by the broker's clock: now, and not while it is written.
            _set(cluster, topic, {"segment.ms": str(ROLL_MS)})
            time.sleep(2 * ROLL_MS / 1000)
        end = writer.roll()
        _set(cluster, topic, FREE)
        # The horizon of what the round before has met.
        _await_clean(cluster, topic, end)
    return _note(cluster, folder, name, topic, has_own_time)


def _without_keys(cluster: Cluster, folder: Path) -> str:
    """A topic that becomes compacted loses the records that have no key."""
    topic = _topic(cluster, "without_key", {"cleanup.policy": "delete", "retention.ms": "-1"})
    writer = Writer(cluster, topic, "without_key")
    writer.keyless = 0.2
    writer.write(BATCHES)
    end = writer.roll()
    _set(cluster, topic, FREE | {"cleanup.policy": "compact"})
    _await_clean(cluster, topic, end)
    return _note(cluster, folder, "without_key", topic, True)


def _compact_and_delete(cluster: Cluster, folder: Path) -> str:
    """What is clean expires by its records' time; what came after is cleaned, and knows nothing of it."""
    topic = _topic(cluster, "compact_and_delete", {"cleanup.policy": "compact,delete", "retention.ms": "-1"})
    writer = Writer(cluster, topic, "compact_and_delete")
    writer.write(BATCHES)
    first = writer.roll()
    boundary = writer.before_roll()
    _set(cluster, topic, FREE)
    _await_clean(cluster, topic, first)
    _set(cluster, topic, HELD)
    writer.write(BATCHES)
    end = writer.roll()
    _set(cluster, topic, {"retention.ms": str(_now_ms() - boundary)})
    eventually(f"{topic} begins at {first}", lambda: _begin(cluster, topic) == first, PATIENCE_SECONDS)
    _set(cluster, topic, FREE)
    _await_clean(cluster, topic, end)
    equal(first, _begin(cluster, topic), "the log's start")
    return _note(cluster, folder, "compact_and_delete", topic, True)


def _max_lag(cluster: Cluster, folder: Path) -> str:
    """However little is dirty, what is older than the largest lag is cleaned, and nothing else."""
    age = _now_ms() - START_MS
    topic = _topic(cluster, "max_compaction_lag", {
        "cleanup.policy": "compact", "max.compaction.lag.ms": str(age + DAY_MS)})
    writer = Writer(cluster, topic, "max_compaction_lag")
    writer.write(BATCHES)
    end = writer.roll()
    _stays_whole(cluster, topic, 0, end)
    _set(cluster, topic, {"max.compaction.lag.ms": str(age - DAY_MS)})
    _await_clean(cluster, topic, end)
    return _note(cluster, folder, "max_compaction_lag", topic, True)


def _min_lag(cluster: Cluster, folder: Path) -> str:
    """What is younger than the least lag is left alone, though a key in it has several records."""
    topic = _topic(cluster, "min_compaction_lag", {"cleanup.policy": "compact"})
    writer = Writer(cluster, topic, "min_compaction_lag")
    writer.write(BATCHES)
    first = writer.roll()
    boundary = writer.before_roll()
    writer.write(BATCHES)
    end = writer.roll()
    _set(cluster, topic, FREE | {"min.compaction.lag.ms": str(_now_ms() - boundary)})
    _await_clean(cluster, topic, first)
    _stays_whole(cluster, topic, first, end)
    return _note(cluster, folder, "min_compaction_lag", topic, True)


def _transactions(cluster: Cluster, folder: Path, name: str, retention_ms: int) -> str:
    """Aborted records go and displace nothing. A marker gets its horizon once its records are gone, and goes in a later round."""
    topic = _topic(cluster, name, BY_SIZE | {"cleanup.policy": "compact", "delete.retention.ms": str(retention_ms)})
    writer = TransactionWriter(cluster, topic, name)
    for _ in range(3):
        _set(cluster, topic, HELD)
        writer.write_transactions(TRANSACTIONS)
        end = writer.roll()
        _set(cluster, topic, FREE)
        _await_clean(cluster, topic, end)
    equal(_read(cluster, topic), _read(cluster, topic, "read_committed"), "committed records")
    return _note(cluster, folder, name, topic, True)


def _open_transaction(cluster: Cluster, folder: Path) -> str:
    """Nothing is cleaned from an open transaction's first record on, until it ends."""
    topic = _topic(cluster, "transaction_open", BY_SIZE | {"cleanup.policy": "compact"})
    writer = TransactionWriter(cluster, topic, "transaction_open")
    writer.add(0)
    writer.write(BATCHES // 10)
    end = writer.roll()
    _set(cluster, topic, FREE)
    _stays_whole(cluster, topic, 0, end)
    writer.end(0, commits=False)
    _await_clean(cluster, topic, end)
    equal(_read(cluster, topic), _read(cluster, topic, "read_committed"), "committed records")
    return _note(cluster, folder, "transaction_open", topic, True)


def _stays_whole(cluster: Cluster, topic: str, begin: int, end: int) -> None:
    """No offset of these goes while the cleaner looks at the log several times."""
    time.sleep(LOOKS_SECONDS)
    there = {offset_of(text) for text in _read(cluster, topic)}
    missing = [offset for offset in range(begin, end) if offset not in there]
    true(not missing, f"{len(missing)} records from {begin} to {end} are gone, the first at {missing[:1]}")


def _begin(cluster: Cluster, topic: str) -> int:
    consumer = cluster.consumer()
    try:
        return consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=PATIENCE_SECONDS)[0]
    finally:
        consumer.close()


def _now_ms() -> int:
    return int(time.time() * 1000)


def _topic(cluster: Cluster, name: str, configs: dict) -> str:
    # Found by its name when the broker has stopped; that of an earlier try is not.
    topic = cluster.name(name)
    for old in cluster.admin.list_topics(timeout=PATIENCE_SECONDS).topics:
        if old.startswith(f"compaction-{name}-"):
            cluster.admin.delete_topics([old])[old].result()
    defaults = HELD | {"segment.bytes": str(1 << 20), "segment.ms": str(SEGMENT_MS)}
    cluster.admin.create_topics([NewTopic(topic, 1, 1, config=defaults | configs)])[topic].result()
    cluster.await_partitions(topic, 1)
    return topic


def _set(cluster: Cluster, topic: str, configs: dict) -> None:
    """Returns when the settings act. Kafka shows a change a little before that, but acts on it before it shows the next."""
    _show(cluster, topic, configs)
    _show(cluster, topic, {"flush.ms": str(time.time_ns())})


def _show(cluster: Cluster, topic: str, configs: dict) -> None:
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
               for name, value in configs.items()]
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=entries)
    cluster.admin.incremental_alter_configs([resource])[resource].result()

    def is_shown() -> bool:
        found = cluster.admin.describe_configs([resource])[resource].result()
        return all(found[name].value == value for name, value in configs.items())

    eventually(f"{topic} has {configs}", is_shown)


def _await_clean(cluster: Cluster, topic: str, end: int) -> None:
    """Waits until each key stands once below `end`, where the active segment begins."""

    def is_clean() -> bool:
        keys = [text.split(" ")[3] for text in _read(cluster, topic) if offset_of(text) < end]
        return len(keys) == len(set(keys)) and "k-" not in keys

    eventually(f"{topic} is clean below {end}", is_clean, PATIENCE_SECONDS)


def _read(cluster: Cluster, topic: str, isolation: str = "read_uncommitted") -> list[str]:
    """What is left, up to the end; how many records that are nobody knows."""
    consumer = cluster.consumer(enable_partition_eof=True, isolation_level=isolation)
    lines: list[str] = []
    end = time.monotonic() + PATIENCE_SECONDS
    try:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while time.monotonic() < end:
            for message in consumer.consume(500, timeout=0.2):
                if message.error() is None:
                    lines.append(text_of(message))
                    continue
                true(message.error().code() == KafkaError._PARTITION_EOF, f"consumer error: {message.error()}")
                return lines
        raise AssertionError(f"the end of {topic} was not reached")
    finally:
        consumer.close()


def _note(cluster: Cluster, folder: Path, name: str, topic: str, has_own_time: bool) -> str:
    """Writes down what is left, for the other broker's run to compare with."""
    lines = _read(cluster, topic)
    if not has_own_time:
        lines = [" ".join(word for word in text.split(" ") if not word.startswith("t")) for text in lines]
    own = folder / f"{name}.txt"
    own.write_text("".join(text + "\n" for text in lines))
    others = [path for path in folder.parent.glob(f"*/{name}.txt") if path != own]
    for other in others:
        found = other.read_text().splitlines()
        for one, two in zip(found, lines):
            equal(one, two, f"what {other.parent.name} has left")
        equal(len(found), len(lines), "records left")
    tombstones = sum(" v- " in text for text in lines)
    return f"{len(lines)} records left, {tombstones} of them tombstones, compared with {len(others)} other"
