"""Single requests to a cluster whose brokers come and go."""

import time
from collections.abc import Callable
from typing import Any

from differential import bodies, schema
from differential.bodies import Topic
from differential.connection import Connection
from differential.primitives import ZERO_UUID
from differential.schema import Message
from harness import paths
from harness.process import Failure, ending

PATIENCE_SECONDS = 120
VERSIONS = {"CreateTopics": 7, "DeleteRecords": 2, "IncrementalAlterConfigs": 1, "ListOffsets": 10, "Metadata": 12}
TOPIC_ALREADY_EXISTS = 36


def wait_for(what: str, problem: Callable[[], object]) -> None:
    """Waits until `problem` returns nothing."""
    end = time.monotonic() + PATIENCE_SECONDS
    while found := problem():
        if time.monotonic() > end or ending.is_set():
            raise Failure(f"waited {PATIENCE_SECONDS} s for {what}: {found}")
        time.sleep(0.05)


class Admin:
    def __init__(self, addresses: list[str]):
        self._addresses = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in addresses)]
        self._schemas = schema.load(paths.LIBS)

    def create(self, topic: str, partitions: int, configs: dict[str, Any]) -> None:
        self._ask("CreateTopics", bodies.create_topic(topic, partitions, len(self._addresses), configs), lambda answer: answer["Topics"][0],
                  good=(0, TOPIC_ALREADY_EXISTS))

    def alter(self, topic: str, configs: dict[str, Any]) -> None:
        self._ask("IncrementalAlterConfigs", bodies.alter_config(bodies.TOPIC, topic, configs), lambda answer: answer["Responses"][0])

    def offset(self, topic: str, partition: int, timestamp: int, isolation: int = 0) -> int:
        body = bodies.list_offsets(Topic(topic, ZERO_UUID), [partition], timestamp, isolation)
        return int(self._ask("ListOffsets", body, _partition)["Offset"])

    def delete_records(self, topic: str, partition: int, offset: int) -> int:
        """Returns the new log start."""
        body = {"TimeoutMs": 5000, "Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Offset": offset}]}]}
        return int(self._ask("DeleteRecords", body, _partition)["LowWatermark"])

    def unhealthy(self) -> list[str]:
        """The partitions that, according to any broker, lack a leader or a replica."""
        found = []
        for address in self._addresses:
            if not (answer := self._ask_broker(address, "Metadata", {"Topics": None})):
                return [f"no answer from port {address[1]}"]
            found += [f"{topic['Name']}-{part['PartitionIndex']}" for topic in answer["Topics"] for part in topic["Partitions"]
                      if part["LeaderId"] < 0 or len(part["IsrNodes"]) < len(part["ReplicaNodes"])]
        return found

    def _ask(self, api: str, body: Message, pick: Callable[[Message], Message], good: tuple[int, ...] = (0,)) -> Message:
        """Asks the brokers in turn until one of them succeeds."""
        results: list[Message] = []

        def problem() -> object:
            results.clear()
            for address in self._addresses:
                if answer := self._ask_broker(address, api, body):
                    results.append(pick(answer))
                    if results[-1]["ErrorCode"] in good:
                        return None
            return results or "no broker answers"

        wait_for(f"{api} to succeed", problem)
        return results[-1]

    def _ask_broker(self, address: tuple[str, int], api: str, body: Message) -> Message:
        try:
            connection = Connection(address, self._schemas, [])
        except OSError:
            return {}
        try:
            return connection.send(api, VERSIONS[api], body, seconds=10)
        finally:
            connection.close()


def _partition(answer: Message) -> Message:
    return dict(answer["Topics"][0]["Partitions"][0])
