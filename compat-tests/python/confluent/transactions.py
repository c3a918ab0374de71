"""The checks of transactions, with librdkafka."""

from contextlib import nullcontext

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, TopicPartition

from common import transactions
from common.checks import PATIENCE_SECONDS, Checks, again, equal
from common.cluster import Cluster, poll, produce, text_of
from common.lines import Record
from common.persistent import is_of_kill


def register(checks: Checks, cluster: Cluster) -> None:
    transactions.register(checks, cluster, Library(cluster))


class Library:
    """`transactions.Library`."""

    error = KafkaException

    def __init__(self, cluster: Cluster):
        self._cluster = cluster

    def transactor(self, name: str, timeout_ms: int) -> nullcontext["Transactor"]:
        return nullcontext(Transactor(self._cluster, name, timeout_ms))

    def reader(self, topic: str, partitions: int, isolation: str) -> "Reader":
        consumer = self._cluster.consumer(isolation_level=isolation, fetch_wait_max_ms=100)
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in range(partitions)])
        return Reader(consumer)

    def member(self, topic: str, group: str) -> "Reader":
        consumer = self._cluster.consumer(group_id=group, auto_offset_reset="earliest", isolation_level="read_committed",
                                          fetch_wait_max_ms=100)
        consumer.subscribe([topic])
        return Reader(consumer)


class Reader:
    """`transactions.Reader`."""

    def __init__(self, consumer: Consumer):
        self.consumer = consumer

    def take(self, count: int) -> list[str]:
        return [text_of(message) for message in poll(self.consumer, count)]

    def is_silent(self) -> bool:
        return self.consumer.poll(0.5) is None

    def stable_end(self, topic: str) -> int:
        return self.consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=PATIENCE_SECONDS)[1]

    def close(self) -> None:
        self.consumer.close()


class Transactor:
    """`transactions.Transactor`."""

    def __init__(self, cluster: Cluster, name: str, timeout_ms: int):
        self._producer = cluster.producer(transactional_id=name, transaction_timeout_ms=timeout_ms)
        self._is_open = False
        _call(self._producer.init_transactions)

    def send(self, topic: str, batch: list[Record]) -> list[str]:
        if not self._is_open:
            self._producer.begin_transaction()
            self._is_open = True
        # Else it asks for a new topic's partitions only at its next look round, up to a second later.
        again(lambda: self._producer.list_topics(topic, PATIENCE_SECONDS), is_of_kill)
        answers: list[tuple] = []
        for record in batch:
            produce(self._producer, topic, record, lambda error, message, record=record: answers.append((error, message, record)))
        equal(0, self._producer.flush(PATIENCE_SECONDS), "records without an answer")
        for error, _, _ in answers:
            if error:
                raise KafkaException(error)
        return [record.line(message.offset()) for _, message, record in answers]

    def send_offset(self, member: Reader, topic: str, offset: int) -> None:
        _call(self._producer.send_offsets_to_transaction, [TopicPartition(topic, 0, offset)],
              member.consumer.consumer_group_metadata())

    def end(self, commits: bool) -> None:
        self._is_open = False
        _call(self._producer.commit_transaction if commits else self._producer.abort_transaction)


def _call(method, *arguments) -> None:
    """The library leaves it to the program to repeat a call whose error says that it may."""
    again(lambda: method(*arguments, PATIENCE_SECONDS),
          lambda problem: isinstance(problem, KafkaException) and problem.args[0].retriable())
