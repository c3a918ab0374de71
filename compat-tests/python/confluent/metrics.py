"""Clients' own metrics (KIP-714): clients speak of them only where the broker takes them, and nothing fails when that
changes under a client."""

import logging

from confluent_kafka.admin import ConfigResource

from common import subscription
from common.checks import PATIENCE_SECONDS, Checks, again, equal, eventually, true
from common.cluster import Cluster


def register(checks: Checks, cluster: Cluster) -> None:
    checks.add("metrics.subscription", lambda: _subscription(cluster))


class _Sender(logging.Handler):
    """A producer, and what it logs."""

    def __init__(self, cluster: Cluster, topic: str, client_id: str):
        super().__init__()
        self.lines: list[str] = []
        logger = logging.Logger(client_id)
        logger.addHandler(self)
        self._topic = topic
        self._producer = cluster.producer(client_id=client_id, logger=logger)

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(record.getMessage())

    def send(self) -> None:
        """Sends a record, which must arrive."""
        errors: list[object] = []
        self._producer.produce(self._topic, b"v", on_delivery=lambda error, _: errors.append(error))
        self._producer.flush(PATIENCE_SECONDS)
        equal([None], errors, "outcome of a record")

    def speaks_of_metrics(self) -> bool:
        """Whether it was given an identity to push with, which it logs."""
        self._producer.poll(0.1)
        return any("telemetry" in line.lower() for line in self.lines)


def _taken(cluster: Cluster) -> set[bool]:
    """What the brokers say to whether they take metrics; one that was killed is waited for."""
    return again(lambda: set(map(subscription.are_metrics_taken, cluster.addresses)),
                 lambda problem: isinstance(problem, ConnectionRefusedError))


def _subscription(cluster: Cluster) -> str:
    """Kafka takes no metrics without a plug-in; Weir does while somebody subscribes."""
    node = ConfigResource(ConfigResource.Type.BROKER, "1")
    is_weir = any(name.startswith("weir.") for name in cluster.admin.describe_configs([node])[node].result())
    topic = cluster.topic("metrics", 1)
    name = cluster.name("subscription")
    wanted = {"interval.ms": "1000", "metrics": "*", "match": f"client_id={name}"}
    before = _Sender(cluster, topic, name)
    before.send()
    equal({False}, _taken(cluster), "metrics are taken without a subscription")
    subscription.change(cluster.addresses[0], name, wanted)
    try:
        eventually("clients are told of the subscription",
                   lambda: _taken(cluster) == {is_weir})
        later = _Sender(cluster, topic, name)
        later.send()
        if is_weir:
            eventually("a client that connects now gets an identity", later.speaks_of_metrics)
        before.send()
    finally:
        subscription.change(cluster.addresses[0], name, dict.fromkeys(wanted))
    eventually("no client is told of metrics any more",
               lambda: _taken(cluster) == {False})
    for sender in (before, later):
        sender.send()
    true(not before.speaks_of_metrics(), f"a client that connected before says: {before.lines}")
    return "metrics are taken while somebody subscribes" if is_weir else "metrics are never taken"
