"""Brokers, stores and topics for the measurements of tiered storage."""

import re
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from differential import bodies, schema
from differential.connection import Connection
from differential.primitives import ZERO_UUID
from differential.schema import Message
from harness import brokers, tiered
from harness import paths as compat
from harness.process import Failure

from . import raw_clients, servers
from .raw_clients import PATIENCE_SECONDS, RECORD_BYTES

SETTINGS = servers.SETTINGS | brokers.TIERING
# With this, the active segment is rolled too, and nothing stays local.
OFFLOAD = {"remote.storage.enable": "true", "local.retention.ms": "1"}
BATCH_RECORDS = 64
VERSIONS = {"AlterPartitionReassignments": 0, "CreateTopics": 7, "IncrementalAlterConfigs": 1, "ListOffsets": 10, "Metadata": 12}
SCHEMAS = schema.load(compat.LIBS)


class Kafka(servers.Kafka):
    """Apache Kafka with the flags of its start script, and LocalTieredStorage."""

    def _java(self, properties: Path) -> list[str]:
        return tiered.with_plugin(super()._java(properties))


@dataclass
class Topic:
    """A topic of one partition, and the broker that leads it."""

    broker: brokers.Broker
    name: str
    end: int = 0

    def create(self, configs: dict[str, Any] | None = None) -> "Topic":
        """Its only replica is on broker 1."""
        body = bodies.create_topic(self.name, -1, -1, configs, assignments={0: [1]})
        wait_for(f"the creation of {self.name}", lambda: self.ask("CreateTopics", body)["Topics"][0], lambda result: not result["ErrorCode"])
        self.await_offset(bodies.LATEST, 0)
        return self

    def fill(self, size: int) -> "Topic":
        batches = max(1, size // (BATCH_RECORDS * RECORD_BYTES))
        raw_clients.produce(self.broker.listens, self.name, batches, BATCH_RECORDS)
        self.end += batches * BATCH_RECORDS
        return self

    @property
    def size(self) -> int:
        return self.end * RECORD_BYTES

    def offload(self) -> "Topic":
        """Moves all records to the store."""
        self.configure(OFFLOAD)
        self.await_offset(bodies.EARLIEST_LOCAL, self.end)
        return self

    def configure(self, configs: dict[str, str]) -> None:
        [result] = self.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.TOPIC, self.name, dict(configs)))["Responses"]
        if result["ErrorCode"]:
            raise Failure(f"cannot configure {self.name}: {result}")

    def reassign(self, nodes: list[int]) -> None:
        body = {"TimeoutMs": 30_000, "Topics": [{"Name": self.name, "Partitions": [{"PartitionIndex": 0, "Replicas": nodes}]}]}
        wait_for(f"the reassignment of {self.name}", lambda: self.ask("AlterPartitionReassignments", body),
                 lambda answer: not (answer["ErrorCode"] or answer["Responses"][0]["Partitions"][0]["ErrorCode"]))

    def await_offset(self, which: int, offset: int) -> None:
        body = bodies.list_offsets(bodies.Topic(self.name, ZERO_UUID), [0], which)
        wait_for(f"ListOffsets {which} of {self.name} to reach {offset}", lambda: self.ask("ListOffsets", body)["Topics"][0]["Partitions"][0],
                 lambda found: not found["ErrorCode"] and found["Offset"] >= offset)

    def move(self, node: int, broker: brokers.Broker) -> float:
        """Moves the replica to another broker. Returns the seconds until that one leads alone."""
        begin = time.monotonic()
        self.reassign([node])
        self.broker = broker
        wait_for(f"the move of {self.name}", lambda: self.ask("Metadata", {"Topics": [{"Name": self.name}]})["Topics"][0]["Partitions"][0],
                 lambda found: (found["LeaderId"], found["ReplicaNodes"]) == (node, [node]))
        self.await_offset(bodies.LATEST, self.end)
        return time.monotonic() - begin

    def ask(self, api: str, body: Message) -> Message:
        host, port = self.broker.listens.rsplit(":", 1)
        connection = Connection((host, int(port)), SCHEMAS, [])
        try:
            return connection.ask(api, VERSIONS[api], body)
        finally:
            connection.close()


def wait_for(what: str, look: Callable[[], Message], is_good: Callable[[Message], bool]) -> None:
    end = time.monotonic() + PATIENCE_SECONDS
    while not is_good(found := look()):
        if time.monotonic() > end:
            raise Failure(f"waited {PATIENCE_SECONDS} s for {what}: {found}")
        time.sleep(0.05)


def pid(broker: brokers.Broker) -> int:
    assert broker.process
    return broker.process.pid


def cpu(process: int) -> float:
    """Seconds of CPU so far, from the process's CPU clock, which is finer than /proc."""
    return time.clock_gettime(~process << 3 | 2)


def reported_requests(broker: brokers.Weir) -> Counter[str]:
    """The requests to the store, by operation, according to Weir's metrics."""
    admin = dict(word.split("=", 1) for word in broker.ready.read_text().split() if "=" in word)["admin"]
    with urlopen(f"http://{admin}/metrics", timeout=PATIENCE_SECONDS) as response:
        found = re.findall(r'^weir_remote_requests_total\{.*operation="(\w+)".*\} (\S+)$', response.read().decode(), re.MULTILINE)
    return sum((Counter({operation: int(float(value))}) for operation, value in found), Counter())
