"""The Kafka client of the suites `backup`, `adopt`, `link` and `disks`: `client.py COMMAND BOOTSTRAP WORD…`."""

import contextlib
import faulthandler
import itertools
import json
import select
import signal
import sys
import time
from collections.abc import Callable

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SECONDS = 120
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PARTITIONS = 3
QUIET = {"log_level": 0, "retry.backoff.ms": 10, "reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 200}


def fill(bootstrap: str, topic: str, first: str) -> None:
    """Records in each codec, with keys, headers, nulls, and timestamps of their own."""
    for turn, codec in enumerate(CODECS):
        producer = Producer({"bootstrap.servers": bootstrap, "compression.type": codec, "enable.idempotence": turn == 0,
                             "linger.ms": 1000, **QUIET})
        producer.list_topics(topic, SECONDS)
        for number in range(int(first) + 60 * turn, int(first) + 60 * (turn + 1)):
            producer.produce(topic, f"{codec} " * 40 if number % 9 else None, f"key-{number}", partition=number % PARTITIONS,
                             timestamp=1_700_000_000_000 + number, headers=[("n", str(number)), ("none", None)])
        assert producer.flush(SECONDS) == 0


def count(bootstrap: str, topic: str, partitions: str) -> None:
    """Writes 0, 1, 2 and so on to each partition, once each, until its input has a line. Prints each number that all have."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, **QUIET})
    errors: list[KafkaError] = []
    for number in itertools.count():
        for partition in range(int(partitions)):
            producer.produce(topic, f"{number:01000}", partition=partition,
                             on_delivery=lambda error, _: errors.append(error) if error else None)
        assert producer.flush(SECONDS) == 0 and not errors, errors
        print(number, flush=True)
        if select.select([sys.stdin], [], [], 0.01)[0]:
            return


def forget(bootstrap: str, topic: str, below: str) -> None:
    """Deletes the records of a topic's first partition below an offset."""
    admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
    for deleted in admin.delete_records([TopicPartition(topic, 0, int(below))]).values():
        deleted.result(SECONDS)


def read(bootstrap: str, group: str, *topics: str) -> None:
    """Prints what is committed in topics, and what a group has committed for them."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "enable.auto.commit": False, "check.crcs": True,
                         "enable.partition.eof": True, "isolation.level": "read_committed", "fetch.wait.max.ms": 10, **QUIET})
    known = consumer.list_topics(timeout=SECONDS).topics
    partitions = [(topic, index) for topic in topics for index in known[topic].partitions]
    consumer.assign([TopicPartition(*partition, OFFSET_BEGINNING) for partition in partitions])
    records, unread = [], set(partitions)
    while unread:
        message = consumer.poll(SECONDS)
        assert message is not None, f"nothing came of {unread}"
        if (error := message.error()) is None:
            records.append([message.topic(), message.partition(), message.offset(), message.timestamp(),
                            (message.key() or b"").decode(), repr(message.value()), repr(message.headers())])
        elif error.code() == KafkaError._PARTITION_EOF:
            unread -= {(message.topic(), message.partition())}
        else:
            raise KafkaException(error)
    committed = _committed(consumer, [TopicPartition(*partition) for partition in partitions])
    offsets = {f"{it.topic}-{it.partition}": it.offset for it in committed if it.offset >= 0}
    print(json.dumps({"records": sorted(records), "offsets": offsets}))
    consumer.close()


def transfer(bootstrap: str, count: str) -> None:
    """Transactions that write their number to each partition of `ledger`, and commit the next as the offset of `input` for the
    group `bank`. Each fifth is aborted. Prints those that are committed."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "bank", "linger.ms": 0, **QUIET})
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "bank", **QUIET})
    producer.init_transactions(SECONDS)
    producer.list_topics("ledger", SECONDS)
    _await_coordinator(consumer, "ledger")
    for number in itertools.islice(itertools.count(), int(count)):
        producer.begin_transaction()
        try:
            for partition in range(PARTITIONS):
                producer.produce("ledger", b"", str(number), partition=partition)
            offsets = [TopicPartition("input", 0, number + 1)]
            _insist(lambda: producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), SECONDS))
            if number % 5 != 4:
                _insist(lambda: producer.commit_transaction(SECONDS))
                print(number, flush=True)
                continue
            producer.flush()
        except KafkaException as problem:
            if not problem.args[0].txn_requires_abort():
                raise
        _insist(lambda: producer.abort_transaction(SECONDS))


def _await_coordinator(consumer: Consumer, topic: str) -> None:
    """Waits until the group has a coordinator, which on a new cluster first needs `__consumer_offsets`.

    `send_offsets_to_transaction` retries FindCoordinator only a few times, then hangs regardless of its timeout.
    """
    _committed(consumer, [TopicPartition(topic, 0)])


def _committed(consumer: Consumer, partitions: list[TopicPartition]) -> list[TopicPartition]:
    """The group's offsets. librdkafka gives up with NOT_COORDINATOR after a few retries, while the coordinator is still elected."""
    end = time.monotonic() + SECONDS
    while True:
        try:
            return consumer.committed(partitions, 10)
        except KafkaException:
            if time.monotonic() > end:
                raise
            time.sleep(0.1)


def _insist(step: Callable[[], object]) -> None:
    while True:
        try:
            step()
            return
        except KafkaException as problem:
            if not problem.args[0].retriable():
                raise


def echo(bootstrap: str, topic: str) -> None:
    """One idempotent producer for all lines of standard input; prints the offset of each."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, **QUIET})
    producer.list_topics(topic, SECONDS)
    for line in sys.stdin:
        producer.produce(topic, line, partition=0, on_delivery=lambda error, sent: print(error or sent.offset(), flush=True))
        producer.flush(SECONDS)


def hold(bootstrap: str, name: str, topic: str, timeout_ms: str) -> None:
    """One transaction with its name as a record, and offset 7 for the group of this name. A line of standard input commits it."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "transaction.timeout.ms": timeout_ms, **QUIET})
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name, **QUIET})
    producer.init_transactions(SECONDS)
    producer.list_topics(topic, SECONDS)
    _await_coordinator(consumer, topic)
    producer.begin_transaction()
    producer.produce(topic, name, partition=0)
    _insist(lambda: producer.send_offsets_to_transaction([TopicPartition(topic, 0, 7)], consumer.consumer_group_metadata(), SECONDS))
    producer.flush(SECONDS)
    print("open", flush=True)
    sys.stdin.readline()
    _insist(lambda: producer.commit_transaction(SECONDS))
    print("committed", flush=True)


def member(bootstrap: str, group: str, topic: str) -> None:
    """Prints the offsets of a topic's records, as a member of a group of KIP-848, and commits each. It leaves at SIGTERM."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": "consumer", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "fetch.wait.max.ms": 40, **QUIET})
    consumer.subscribe([topic])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with contextlib.closing(consumer):
        while True:
            if (message := consumer.poll(0.1)) is not None and message.error() is None:
                with contextlib.suppress(KafkaException):
                    consumer.commit(message, asynchronous=False)
                print(f"Offset:{message.offset()}", flush=True)


def spread(bootstrap: str, count: str) -> None:
    """Makes so many topics `topic-N` with some records, and for each fourth a group that has committed."""
    names = [f"topic-{number}" for number in range(int(count))]
    admin = AdminClient({"bootstrap.servers": bootstrap, **QUIET})
    for made in admin.create_topics([NewTopic(name, 2) for name in names], operation_timeout=SECONDS).values():
        made.result(SECONDS)
    producer = Producer({"bootstrap.servers": bootstrap, **QUIET})
    for name, number in itertools.product(names, range(20)):
        producer.produce(name, f"{name} {number}", partition=number % 2)
    assert producer.flush(SECONDS) == 0
    for name in names[::4]:
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name, **QUIET})
        consumer.commit(offsets=[TopicPartition(name, 0, 3)], asynchronous=False)
        consumer.close()


if __name__ == "__main__":
    commands: dict[str, Callable[..., None]] = {it.__name__: it for it in (fill, count, forget, read, transfer, echo, hold, member, spread)}
    # Shows where a command hangs before the runner gives up on it.
    faulthandler.dump_traceback_later(1.5 * SECONDS)
    commands[sys.argv[1]](*sys.argv[2:])
