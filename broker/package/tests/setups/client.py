"""What librdkafka observes on a listener."""

import itertools
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclOperation, AclPermissionType, AdminClient, ConfigResource, NewTopic,
                                   ResourcePatternType, ResourceType)

from ..brokers import SECONDS, until
from . import keys

TOPIC = "orders"
_numbers = itertools.count()


class Client:
    """One login on one listener."""

    def __init__(self, address: str, protocol: str, login: str):
        self.errors: list[KafkaError] = []
        self.name = f"{login} at {address}"
        self.config: dict[str, Any] = {"bootstrap.servers": address, "security.protocol": protocol, "log_level": 0,
                                       "error_cb": self.errors.append}
        words = login.split()
        if protocol.endswith("SSL"):
            self.config["ssl.ca.location"] = str(keys.folder() / "ca.crt")
        if words[-2:-1] == ["certificate"]:
            self.config["ssl.certificate.location"] = str(keys.folder() / f"{words[-1]}.crt")
            self.config["ssl.key.location"] = str(keys.folder() / f"{words[-1]}.key")
        if protocol.startswith("SASL"):
            self.config |= dict(zip(("sasl.mechanism", "sasl.username", "sasl.password"), words))

    def is_admitted(self) -> bool:
        """Whether metadata arrives before an error."""
        admin = AdminClient(self.config)
        outcome = until(lambda: "admitted" if self._brokers(admin) else self.errors and "refused", lambda: self.name)
        return outcome == "admitted"

    def await_brokers(self, expected: list[str]) -> None:
        """Waits until exactly these addresses are advertised."""
        admin = AdminClient(self.config)
        until(lambda: self._brokers(admin) == sorted(expected),
              lambda: f"{self.name}: {self._brokers(admin)}, not {expected}; {self.errors[-1:]}")

    def create_topic(self) -> list[int]:
        """Creates the topic with the broker's defaults, and returns its numbers of partitions and replicas."""
        admin = AdminClient(self.config)
        admin.create_topics([NewTopic(TOPIC)], request_timeout=SECONDS)[TOPIC].result()
        topic = until(lambda: admin.list_topics(timeout=SECONDS).topics.get(TOPIC), lambda: "no topic")
        return [len(topic.partitions), len(topic.partitions[0].replicas)]

    def settings(self) -> dict[str, str | None]:
        """DescribeConfigs of one broker."""
        admin = AdminClient(self.config)
        resource = ConfigResource(ResourceType.BROKER, str(min(admin.list_topics(timeout=SECONDS).brokers)))
        entries = admin.describe_configs([resource], request_timeout=SECONDS)[resource].result()
        return {name: entry.value for name, entry in entries.items()}

    def allow_writes(self, principal: str) -> None:
        """Adds an ACL on the topic."""
        admin = AdminClient(self.config)
        acl = AclBinding(ResourceType.TOPIC, TOPIC, ResourcePatternType.LITERAL, principal, "*", AclOperation.WRITE,
                         AclPermissionType.ALLOW)
        admin.create_acls([acl], request_timeout=SECONDS)[acl].result()

    def produce(self, value: bytes = b"") -> int | None:
        """The offset of a new record in partition 0; None if an ACL is missing."""
        producer, outcomes = Producer(self.config), []
        producer.produce(TOPIC, value, partition=0, on_delivery=lambda error, record: outcomes.append((error, record.offset())))
        assert producer.flush(SECONDS) == 0, f"{self.name} cannot produce: {self.errors[-1:]}"
        ((error, offset),) = outcomes
        if error and error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED:
            return None
        assert not error, f"{self.name}: {error}"
        return int(offset)

    def round_trip(self) -> None:
        """Produces a record, consumes it, and commits its offset."""
        value = f"record-{next(_numbers)}"
        offset = self.produce(value.encode())
        assert offset is not None, f"{self.name} may not produce"
        consumer = Consumer(self.config | {"group.id": value, "enable.auto.commit": False, "fetch.wait.max.ms": 10})
        try:
            consumer.assign([TopicPartition(TOPIC, 0, offset)])
            record = consumer.poll(SECONDS)
            assert record is not None and record.value() == value.encode(), f"{self.name}: {record and record.error()}"
            until(lambda: _commits(consumer, offset + 1), lambda: f"{self.name} cannot commit")
        finally:
            consumer.close()

    def _brokers(self, admin: AdminClient) -> list[str]:
        try:
            return sorted(f"{broker.host}:{broker.port}" for broker in admin.list_topics(timeout=0.3).brokers.values())
        except KafkaException:
            admin.poll(0)
            return []


def _commits(consumer: Consumer, offset: int) -> bool:
    """False while the coordinator is loading."""
    try:
        return not consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)[0].error
    except KafkaException:
        return False
