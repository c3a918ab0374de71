"""The broker under test, and clients of it. Names are unique for each run, so that a broker can be used again."""

import time
import uuid
from contextlib import closing
from typing import Callable

from confluent_kafka import (OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, Message, Producer,
                             TopicPartition)
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from .checks import PATIENCE_SECONDS, WITH_KILLS, awaited, equal, eventually, true
from .lines import Record, line, numbered, same
from .persistent import PersistentAdmin, PersistentConsumer
from .raw import partitions_known


class Cluster:
    """The brokers, reached as a client reaches them."""

    def __init__(self, bootstrap: str, prefix: str):
        self.bootstrap = bootstrap
        # All brokers, by their ids; each has a replica of every topic.
        self.addresses = bootstrap.split(",")
        self.replicas = len(self.addresses)
        self.admin = (PersistentAdmin if WITH_KILLS else AdminClient)({"bootstrap.servers": bootstrap})
        self._prefix = prefix
        self._run = uuid.uuid4().hex[:8]

    def name(self, what: str) -> str:
        """A name that no other run uses."""
        return f"{self._prefix}-{what}-{self._run}"

    def topic(self, what: str, partitions: int, configs: dict[str, str] | None = None) -> str:
        """Creates a topic, waits until its partitions answer, and returns its name."""
        name = self.name(what)
        self.admin.create_topics([NewTopic(name, partitions, self.replicas, config=configs or {})])[name].result()
        self.await_partitions(name, partitions)
        return name

    def await_partitions(self, topic: str, partitions: int) -> None:
        """Waits until the partitions lead. Kafka answers CreateTopics before; with acks=0 records would be lost."""

        def lead() -> bool:
            query = {TopicPartition(topic, number): OffsetSpec.latest() for number in range(partitions)}
            try:
                # What librdkafka knows of a topic can be older than the partitions.
                self.admin.list_topics(topic, timeout=PATIENCE_SECONDS)
                return all(answer.result() for answer in self.admin.list_offsets(query).values())
            except Exception:
                return False

        self._await_known(topic, partitions)
        eventually(f"{topic} leads", lead)

    def _await_known(self, topic: str, partitions: int) -> None:
        """Several brokers learn of a change one after the other. One that was killed learns before it serves again."""
        for address in self.addresses if self.replicas > 1 else []:
            try:
                eventually(f"{address} knows {topic}", lambda: partitions_known(address, topic) == partitions)
            except ConnectionError:
                if not WITH_KILLS:
                    raise

    def nodes(self) -> list[int]:
        """The ids of the brokers, once all of them are there."""
        return awaited("all brokers", lambda: sorted(self.admin.list_topics(timeout=PATIENCE_SECONDS).brokers),
                       lambda found: len(found) == self.replicas)

    def expect_brokers(self, describe: Callable[[], tuple[list[tuple[int, str]], int]]) -> str:
        """A client comes to tell the id and address of every broker, and one of them as the controller."""
        nodes = self.nodes()
        awaited(f"brokers {nodes} at {self.bootstrap}", describe,
                lambda found: sorted(found[0]) == list(zip(nodes, self.addresses)) and found[1] in nodes)
        return f"nodes {nodes}"

    def expect_partitions(self, count: int, describe: Callable[[], list[tuple]]) -> str:
        """A client comes to tell of each partition its number, a leader, and all brokers as replicas and as in sync."""
        nodes = self.nodes()
        awaited(f"{count} partitions on {nodes}", describe, lambda found: [
            (number, leader in nodes, sorted(replicas), sorted(in_sync)) for number, leader, replicas, in_sync in found
        ] == [(number, True, nodes, nodes) for number in range(count)])
        return f"{count} partitions"

    def count(self, topic: str) -> int:
        """How many records of the topic can be read."""
        numbers = self.admin.list_topics(topic, timeout=PATIENCE_SECONDS).topics[topic].partitions
        ends = self.admin.list_offsets({TopicPartition(topic, number): OffsetSpec.latest() for number in numbers})
        return sum(end.result().offset for end in ends.values())

    def committed(self, group: str, topic: str, partitions: int) -> dict[int, int]:
        """What a group has committed for each partition, -1 for nothing."""
        if WITH_KILLS:
            # The admin client crashes when this is answered with NOT_COORDINATOR (librdkafka's issue 5040).
            with closing(self.consumer(group_id=group)) as consumer:
                parts = consumer.committed([TopicPartition(topic, number) for number in range(partitions)], PATIENCE_SECONDS)
            return {part.partition: max(-1, part.offset) for part in parts}
        answer = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
        offsets = {part.partition: part.offset for part in answer.topic_partitions if part.topic == topic}
        return {number: offsets.get(number, -1) for number in range(partitions)}

    def producer(self, **configs) -> Producer:
        """Names of settings are written with underscores."""
        if WITH_KILLS and configs.get("acks", "all") == "all":
            # Any other producer may double and reorder what it sends again, on Apache Kafka too.
            configs["enable_idempotence"] = True
        return Producer({"bootstrap.servers": self.bootstrap, "linger.ms": 5} | _dotted(configs))

    def consumer(self, **configs) -> Consumer:
        """Names of settings are written with underscores."""
        defaults = {"bootstrap.servers": self.bootstrap, "group.id": self.name("unused"), "enable.auto.commit": False,
                    "auto.offset.reset": "error"}
        return PersistentConsumer(defaults | _dotted(configs))

    def send(self, topic: str, records: list[Record], **configs) -> list[str]:
        """Produces to empty partitions, checks what was answered, and returns the lines to be read."""
        answers: dict[int, tuple] = {}
        producer = self.producer(**configs)
        for index, record in enumerate(records):
            produce(producer, topic, record,
                    lambda error, message, index=index: answers.__setitem__(index, (error, message)))
            producer.poll(0)
        equal(0, producer.flush(PATIENCE_SECONDS), "records without an answer")
        ends: dict[int, int] = {}
        for index, record in enumerate(records):
            error, message = answers[index]
            true(error is None, f"record {index} failed: {error}")
            if str(configs.get("acks")) != "0":
                equal(ends.get(record.partition, 0), message.offset(), f"offset of record {index}")
            ends[record.partition] = ends.get(record.partition, 0) + 1
        return numbered(records)

    def round_trip(self, topic: str, records: list[Record], **configs) -> str:
        """Produces to an empty topic, reads it whole and compares."""
        expected = self.send(topic, records, **configs)
        if str(configs.get("acks")) in ("0", "1"):
            # Nobody says when the records can be read: with acks=1 they are written, and not yet committed.
            eventually("all records are committed", lambda: self.count(topic) >= len(records))
        return same(expected, self.read(topic))

    def read(self, topic: str, **configs) -> list[str]:
        """Every record of the topic as a line, by partition and offset."""
        return [text_of(message) for message in self.read_messages(topic, **configs)]

    def read_messages(self, topic: str, **configs) -> list[Message]:
        """Every record of the topic, by partition and in the order in which they came."""
        consumer = self.consumer(**configs)
        try:
            partitions = list(consumer.list_topics(topic, timeout=PATIENCE_SECONDS).topics[topic].partitions)
            ends = {number: consumer.get_watermark_offsets(TopicPartition(topic, number), timeout=PATIENCE_SECONDS)[1]
                    for number in partitions}
            consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in partitions])
            return sorted(poll(consumer, sum(ends.values())), key=Message.partition)
        finally:
            consumer.close()


def produce(producer: Producer, topic: str, record: Record, on_delivery) -> None:
    """Hands one record to a producer."""
    producer.produce(topic, value=record.value, key=record.key, partition=record.partition, headers=record.headers,
                     timestamp=record.timestamp, on_delivery=on_delivery)


def poll(consumer: Consumer, count: int) -> list[Message]:
    """Reads exactly so many records; an error of the consumer is raised."""
    messages: list[Message] = []
    end = time.monotonic() + PATIENCE_SECONDS
    while len(messages) < count:
        true(time.monotonic() < end, f"{len(messages)} of {count} records came")
        for message in consumer.consume(min(500, count - len(messages)), timeout=0.2):
            true(message.error() is None, f"consumer error: {message.error()}")
            messages.append(message)
    return messages


def text_of(message: Message) -> str:
    """The line of a record that was read."""
    return line(message.partition(), message.offset(), message.timestamp()[1], message.key(), message.value(),
                message.headers() or [])


def _dotted(configs: dict) -> dict:
    return {name if callable(value) else name.replace("_", "."): value for name, value in configs.items()}
