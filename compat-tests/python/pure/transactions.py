"""The checks of transactions, with the clients that are written in Python."""

from collections.abc import Iterator
from contextlib import contextmanager

from common import transactions
from common.checks import Checks
from common.lines import Record
from pure.base import Bench, lines


def register(checks: Checks, bench: Bench) -> None:
    transactions.register(checks, bench.cluster, Library(bench.client))


class Library:
    """`transactions.Library`."""

    def __init__(self, client):
        self._client = client
        self.error = client.error

    @contextmanager
    def transactor(self, name: str, timeout_ms: int) -> Iterator["Transactor"]:
        producer = self._client.producer(transactional_id=name, transaction_timeout_ms=timeout_ms, enable_idempotence=True,
                                         acks="all", linger_ms=5)
        try:
            yield Transactor(producer)
        finally:
            producer.drop()

    def reader(self, topic: str, partitions: int, isolation: str) -> "Reader":
        consumer = self._client.consumer(isolation_level=isolation, auto_offset_reset="earliest", fetch_max_wait_ms=100)
        consumer.assign([(topic, number) for number in range(partitions)])
        return Reader(consumer)

    def member(self, topic: str, group: str) -> "Reader":
        consumer = self._client.consumer(group_id=group, isolation_level="read_committed", auto_offset_reset="earliest",
                                         fetch_max_wait_ms=100)
        consumer.subscribe(topic)
        return Reader(consumer)


class Reader:
    """`transactions.Reader`."""

    def __init__(self, consumer):
        self.consumer = consumer

    def take(self, count: int) -> list[str]:
        return lines(self.consumer, count)

    def is_silent(self) -> bool:
        return not self.consumer.poll(500)

    def stable_end(self, topic: str) -> int:
        return self.consumer.ends([(topic, 0)])[0]

    def close(self) -> None:
        self.consumer.close()


class Transactor:
    """`transactions.Transactor`."""

    def __init__(self, producer):
        self._producer = producer
        self._is_open = False

    def send(self, topic: str, batch: list[Record]) -> list[str]:
        if not self._is_open:
            self._producer.begin()
            self._is_open = True
        sent = [self._producer.send(topic, record) for record in batch]
        return [record.line(self._producer.answer(answer)[1]) for record, answer in zip(batch, sent)]

    def send_offset(self, member: Reader, topic: str, offset: int) -> None:
        self._producer.send_offset(member.consumer, (topic, 0), offset)

    def end(self, commits: bool) -> None:
        self._is_open = False
        self._producer.end(commits)
