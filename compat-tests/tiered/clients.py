"""The load, with librdkafka: three producers and a consumer, each in a thread."""

import itertools
import logging
import math
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from differential.bodies import EARLIEST, LATEST
from harness.process import Failure, ending

from .admin import PATIENCE_SECONDS, Admin
from .model import History, Outcome, Sent, Transaction, table_differences

EVENTS = "events"
# Two compacted topics get the same records. The second keeps its whole log locally until the end, so local cleaners work on it too.
OFFLOADED, CLEANED = "offloaded", "cleaned"
PARTITIONS = {EVENTS: 3, OFFLOADED: 2, CLEANED: 1}
# Between two records of a producer.
PAUSE_SECONDS = 0.01
# Clients find a new leader well within one kill.
COMMON = {"retry.backoff.ms": 20, "retry.backoff.max.ms": 100, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 100,
          "topic.metadata.refresh.interval.ms": 1000, "logger": logging.getLogger("librdkafka")}
PRODUCER = COMMON | {"enable.idempotence": True, "linger.ms": 30, "batch.size": 8000, "message.timeout.ms": 600_000}
# The check fails if the broker answers OFFSET_OUT_OF_RANGE.
CONSUMER = COMMON | {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error", "enable.partition.eof": True,
                     "isolation.level": "read_committed", "check.crcs": True, "fetch.wait.max.ms": 50, "fetch.error.backoff.ms": 50}
# Errors of a consumer that retries.
TRANSIENT = {KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN, KafkaError.KAFKA_STORAGE_ERROR}


class Load:
    """Runs the clients until `stop`, and keeps the model of what they wrote."""

    def __init__(self, bootstrap: str, admin: Admin, seed: int):
        self.counts: Counter[str] = Counter()
        self._servers = {"bootstrap.servers": bootstrap}
        self._admin = admin
        self._histories = [History(f"{EVENTS}-{partition}") for partition in range(PARTITIONS[EVENTS])]
        self._table: dict[bytes, bytes | None] = {}
        self._table_lock = threading.Lock()
        self._table_producer = Producer(PRODUCER | self._servers | {"compression.type": "snappy"})
        self._stopping = threading.Event()
        self._problems: list[str] = []
        self._threads = [threading.Thread(target=self._guard, args=(work, random.Random(f"{seed} {work.__name__}")), daemon=True)
                         for work in (self._write_idempotent, self._write_transactions, self._write_table, self._read_and_delete)]
        for thread in self._threads:
            thread.start()

    def raise_problems(self) -> None:
        if self._problems:
            raise Failure(self._problems[0])

    def stop(self) -> None:
        """Waits until each record is acknowledged and each transaction has ended."""
        self._stopping.set()
        for thread in self._threads:
            thread.join()
        self.raise_problems()

    def check_events(self, is_final: bool = False) -> int:
        """Reads every partition from its log start. The final read must reach the last acknowledged record."""
        total = 0
        for partition, history in enumerate(self._histories):
            if (start := self._admin.offset(EVENTS, partition, EARLIEST)) != history.start:
                raise Failure(f"{history.name}: the log start is {start}, but DeleteRecords set it to {history.start}")
            durable = history.durable()
            read, end = self._read(EVENTS, partition, history.start)
            total += history.check(durable, ((offset, value or b"") for offset, _, value in read), math.inf if is_final else end)
        return total

    def check_table(self, topic: str) -> int:
        """Compares a compacted topic with the model, while its producer pauses. Returns the number of records in the topic."""
        with self._table_lock:
            _flush(self._table_producer)
            self.raise_problems()
            # The cleaner may remove a value and its tombstone after a read has passed the value. A second read cannot see that value.
            for _ in range(3):
                read = [(key, value) for partition in range(PARTITIONS[topic])
                        for _, key, value in self._read(topic, partition, OFFSET_BEGINNING)[0]]
                differences = table_differences(self._table, read)
                if not differences or not all("expected none" in difference for difference in differences):
                    break
        if differences:
            raise Failure(f"{topic}: {len(differences)} keys differ from the model: {'; '.join(differences[:5])}")
        return len(read)

    def _guard(self, work: Callable[[random.Random], None], pick: random.Random) -> None:
        try:
            work(pick)
        except Exception as problem:
            self._problems.append(str(problem) if isinstance(problem, Failure) else f"{work.__name__}: {problem!r}")

    def _running(self, pause: float) -> Iterator[int]:
        return itertools.takewhile(lambda _: not (self._stopping.wait(pause) or ending.is_set()), itertools.count())

    def _write_idempotent(self, pick: random.Random) -> None:
        producer = Producer(PRODUCER | self._servers | {"compression.type": "zstd"})
        for number in self._running(PAUSE_SECONDS):
            self._send(producer, pick, Sent("idempotent", number))
        _flush(producer)

    def _write_transactions(self, pick: random.Random) -> None:
        producer = Producer(PRODUCER | self._servers | {"compression.type": "lz4", "transactional.id": "kills", "transaction.timeout.ms": 600_000})
        _retry(producer.init_transactions)
        numbers = itertools.count()
        for _ in self._running(0):
            transaction = Transaction()
            producer.begin_transaction()
            try:
                # The long ones span several segments.
                for _ in range(pick.choice((3, 10, 30, 30, 150))):
                    self._send(producer, pick, Sent("transactional", next(numbers), transaction))
                    time.sleep(PAUSE_SECONDS / 2)
                _flush(producer)
                if pick.random() < 0.7:
                    transaction.outcome = Outcome.UNKNOWN
                    _retry(producer.commit_transaction)
                    transaction.outcome = Outcome.COMMITTED
            except KafkaException as problem:
                if not (problem.args[0].txn_requires_abort() or problem.args[0].code() == KafkaError._STATE):
                    raise
            if transaction.outcome is Outcome.OPEN:
                transaction.outcome = Outcome.ABORTED
            if transaction.outcome is not Outcome.COMMITTED:
                _retry(producer.abort_transaction)
            self.counts[f"{transaction.outcome.value} transactions"] += 1

    def _send(self, producer: Producer, pick: random.Random, sent: Sent) -> None:
        partition = pick.randrange(len(self._histories))
        self._histories[partition].add(sent)
        producer.produce(EVENTS, sent.value(), partition=partition, on_delivery=partial(self._delivered, sent))
        producer.poll(0)

    def _delivered(self, sent: Sent, error: KafkaError | None, message: Any) -> None:
        if error is None:
            sent.offset = message.offset()
            self.counts[f"{sent.writer} records"] += 1
        elif sent.transaction is None:
            self._problems.append(f"a record was not delivered: {sent}: {error}")

    def _write_table(self, pick: random.Random) -> None:
        for number in self._running(PAUSE_SECONDS):
            # The range of keys moves on, so that old values and tombstones are final.
            key = b"%d" % (number // 10 + pick.randrange(60))
            sent = Sent("keyed", number)
            with self._table_lock:
                self._table[key] = None if pick.random() < 0.3 else sent.value()
                for topic in (OFFLOADED, CLEANED):
                    self._table_producer.produce(topic, self._table[key], key, on_delivery=partial(self._delivered, sent))
                self._table_producer.poll(0)

    def _read_and_delete(self, pick: random.Random) -> None:
        """Reads during the faults. Partition 0 keeps its whole history; the others lose part of theirs after each read."""
        for _ in self._running(2):
            self.check_events()
            self.counts["reads during faults"] += 1
            for partition, history in list(enumerate(self._histories))[1:]:
                end = self._admin.offset(EVENTS, partition, LATEST)
                start = history.start + int(max(0, end - history.start) * pick.uniform(0, 0.4))
                if (found := self._admin.delete_records(EVENTS, partition, start)) != start:
                    raise Failure(f"{history.name}: DeleteRecords to {start} answers {found}")
                history.start = start

    def _read(self, topic: str, partition: int, start: int) -> tuple[list[tuple[int, bytes, bytes | None]], int]:
        """Offset, key and value of each record up to the last stable offset, and that offset."""
        read: list[tuple[int, bytes, bytes | None]] = []
        with closing(Consumer(CONSUMER | self._servers)) as consumer:
            consumer.assign([TopicPartition(topic, partition, start)])
            progress = time.monotonic()
            while time.monotonic() < progress + PATIENCE_SECONDS and not ending.is_set():
                for message in consumer.consume(10_000, 0.05):
                    if (error := message.error()) is None:
                        read.append((message.offset(), message.key(), message.value()))
                        progress = time.monotonic()
                    elif error.code() == KafkaError._PARTITION_EOF:
                        return read, message.offset()
                    elif error.code() not in TRANSIENT:
                        raise Failure(f"{topic}-{partition}: a read from {start} failed after {len(read)} records: {error}")
        raise Failure(f"{topic}-{partition}: a read from {start} is stuck after offset {read[-1][0] if read else None}")


def _flush(producer: Producer) -> None:
    if left := producer.flush(PATIENCE_SECONDS):
        raise Failure(f"{left} records were not acknowledged within {PATIENCE_SECONDS} s")


def _retry(call: Callable[[float], None]) -> None:
    end = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return call(PATIENCE_SECONDS)
        except KafkaException as problem:
            if not problem.args[0].retriable() or time.monotonic() > end:
                raise
